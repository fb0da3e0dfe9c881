# See docs/guides/ci.md.
name: Foretell
description: Plan a pull request on every target, apply what it showed, and detect drift.
branding: {icon: eye, color: blue}

inputs:
  command:
    description: plan, apply or drift. By default, a pull request or a merge group is planned, a push or a comment applies, and a schedule detects drift.
    default: ""
  file:
    description: The inventory, a file or a folder. By default, inventory.yaml if it exists.
    default: ""
  deployment:
    description: The slug of one deployment. By default, all are planned, and share the check `foretell / plan`.
    default: ""
  working-directory:
    description: The folder of the checkout.
    default: .
  token:
    description: A token that can write to pull requests, checks and issues.
    default: ${{ github.token }}
  allow-provisioners:
    description: If true, an apply runs Terraform's provisioners.
    default: "false"
  save-terraform:
    description: A folder. Only run Terraform, and save its plans there for a later job.
    default: ""
  load-terraform:
    description: A folder with the plans of an earlier job. Terraform doesn't run in this one.
    default: ""

outputs:
  risk:
    description: After a plan, blocked, unknown, review, routine or none.
    value: ${{ steps.foretell.outputs.risk }}
  commit:
    description: The head of the pull request that was planned.
    value: ${{ steps.foretell.outputs.commit }}

runs:
  using: composite
  steps:
    - id: job
      name: Choose the command
      shell: bash
      working-directory: .
      env:
        COMMAND: ${{ inputs.command }}
        LOAD_TERRAFORM: ${{ inputs.load-terraform }}
      run: |
        # Apply and drift need the tip of the branch, also when an old job is run again.
        case "${COMMAND:-$GITHUB_EVENT_NAME}" in
          plan | pull_request* | merge_group) command=plan depth=2 ref= ;;
          apply | push | issue_comment) command=apply depth=0 ref=$GITHUB_REF ;;
          drift | schedule) command=drift depth=1 ref=$GITHUB_REF ;;
          *)
            echo "::error::Cannot choose a command for ${COMMAND:-$GITHUB_EVENT_NAME}. Set the input command to plan, apply or drift"
            exit 1 ;;
        esac
        # Gitea and Forgejo have no merge commit, so the merge base needs the history.
        if [ -n "${GITEA_ACTIONS:-}" ] && [ "$command" = plan ]; then depth=0; fi
        # So does a merge group, which can contain several pull requests.
        if [ "${GITHUB_EVENT_NAME:-}" = merge_group ]; then depth=0; fi
        # actions/checkout would delete the files of earlier steps.
        if [ -n "$(ls -A)" ]; then checkout=false; else checkout=true; fi
        # A job that ran Terraform could have written to the cache.
        if [ "$command" = apply ] || [ -n "$LOAD_TERRAFORM" ]; then cache=false; else cache=true; fi
        printf '%s\n' "command=$command" "depth=$depth" "ref=$ref" "checkout=$checkout" \
          "cache=$cache" >> "$GITHUB_OUTPUT"

    - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
      if: steps.job.outputs.checkout == 'true'
      with:
        ref: ${{ steps.job.outputs.ref }}
        fetch-depth: ${{ steps.job.outputs.depth }}
        persist-credentials: false

    # Ubuntu 24.04 restricts the user namespaces that keep this job's secrets from Terraform. Only a
    # machine that is discarded after the job is changed. Without them, Foretell says what to do.
    - name: Allow isolation
      if: runner.environment == 'github-hosted'
      shell: bash
      working-directory: .
      run: |
        setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
        if [ -e "$setting" ]; then echo 0 | sudo -n tee "$setting" > /dev/null || true; fi

    - id: python
      uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
      with:
        python-version: "3.13"
        update-environment: false

    # hashFiles() can't read the action's own files.
    - id: key
      name: Compute the cache key
      shell: bash
      working-directory: ${{ github.action_path }}
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
      run: |
        files=$(find action.yml pyproject.toml requirements.lock src -type f -exec cksum {} + | sort)
        hash=$(git hash-object --stdin <<< "$PYTHON $files")
        echo "key=foretell-${ImageOS:-$RUNNER_OS}-$RUNNER_ARCH-$hash" >> "$GITHUB_OUTPUT"

    - id: cache
      if: steps.job.outputs.cache == 'true'
      uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: ${{ runner.temp }}/foretell
        key: ${{ steps.key.outputs.key }}

    - name: Install Foretell
      if: steps.cache.outputs.cache-hit != 'true'
      shell: bash
      working-directory: ${{ github.action_path }}
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        VIRTUAL_ENV: ${{ runner.temp }}/foretell
        UV_SYSTEM_CERTS: "1"
      run: |
        "$PYTHON" -I -m venv --clear "$VIRTUAL_ENV"
        "$VIRTUAL_ENV/bin/pip" install --quiet --disable-pip-version-check uv==0.13.9
        "$VIRTUAL_ENV/bin/uv" pip install --quiet --no-cache --python "$VIRTUAL_ENV" \
          --constraints requirements.lock .

    # Save before the plan, which can fail, and can run code of the pull request.
    - uses: actions/cache/save@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      if: steps.job.outputs.cache == 'true' && steps.cache.outputs.cache-hit != 'true'
      with:
        path: ${{ runner.temp }}/foretell
        key: ${{ steps.key.outputs.key }}

    # By default, actions/checkout fetches the merge commit without its parents.
    - name: Fetch the base
      if: steps.job.outputs.command != 'drift'
      shell: bash
      working-directory: ${{ inputs.working-directory }}
      env:
        DEPTH: ${{ steps.job.outputs.depth }}
      run: |
        if [ "$DEPTH" = 0 ]; then
          [ "$(git rev-parse --is-shallow-repository)" = false ] ||
            git fetch --quiet --no-tags --unshallow origin "$(git rev-parse HEAD)" \
              ${GITHUB_BASE_REF:+"+refs/heads/$GITHUB_BASE_REF:refs/remotes/origin/$GITHUB_BASE_REF"}
        else
          git rev-parse --quiet --verify HEAD^ > /dev/null ||
            git fetch --quiet --no-tags --depth=2 origin "$(git rev-parse HEAD)"
        fi || {
          echo "::error::Cannot fetch the base. Run actions/checkout first, with fetch-depth: $DEPTH"
          exit 1
        }

    - id: foretell
      name: Run Foretell
      shell: bash
      working-directory: .
      env:
        COMMAND: ${{ steps.job.outputs.command }}
        ALLOW_PROVISIONERS: ${{ inputs.allow-provisioners }}
        FOLDER: ${{ inputs.working-directory }}
        FILE: ${{ inputs.file }}
        DEPLOYMENT: ${{ inputs.deployment }}
        GITHUB_TOKEN: ${{ inputs.token }}
        FORETELL_SAVE_TERRAFORM: ${{ inputs.save-terraform }}
        FORETELL_LOAD_TERRAFORM: ${{ inputs.load-terraform }}
      run: |
        # The runner would read a line of a diff that starts with :: as a command.
        resume=$(head -c 32 /dev/urandom | git hash-object --stdin)
        echo "::stop-commands::$resume"
        trap 'echo "::$resume::"' EXIT
        # Unlike `working-directory`, this keeps the folder's name if it has become a link.
        cd -- "$FOLDER"
        foretell=$RUNNER_TEMP/foretell/bin/foretell
        set -- ${FILE:+--file "$FILE"} --deployment "$DEPLOYMENT"
        case $COMMAND in
          plan) "$foretell" plan --local --comment "$@" 2>&1 ;;
          drift) "$foretell" drift --issue "$@" 2>&1 ;;
          apply)
            if [ "$ALLOW_PROVISIONERS" = true ]; then set -- "$@" --allow-provisioners; fi
            # With exec, the signal of a canceled job reaches Foretell, which lets Terraform save its state.
            exec "$foretell" apply "$@" 2>&1 ;;
        esac
