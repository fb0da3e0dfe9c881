# See docs/guides/github-actions.md.
name: Foretell
description: Plan a pull request on every target, apply what it showed, and detect drift.
branding: {icon: eye, color: blue}

inputs:
  command:
    description: plan, apply or drift. By default, a pull request or a merge group is planned, a push or a comment applies, and a schedule detects drift. On the default branch, plan only fills the cache.
    default: ""
  file:
    description: The inventory, a file or a directory. By default, foretell.yaml if it exists.
    default: ""
  deployment:
    description: The slug of one deployment. By default, all are planned, and share the check `foretell / plan`.
    default: ""
  working-directory:
    description: The directory of the checkout.
    default: .
  token:
    description: A token that can write to pull requests, commit statuses and issues.
    default: ${{ github.token }}
  allow-provisioners:
    description: If true, an apply runs Terraform's provisioners.
    default: "false"
  save-terraform:
    description: A directory. Only run Terraform, and save its plans there for a later job.
    default: ""
  load-terraform:
    description: A directory with the plans of an earlier job. Terraform doesn't run in this one.
    default: ""
  cache:
    description: If false, the action neither restores nor saves its cache.
    default: "true"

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
        EVENT_ACTION: ${{ github.event.action }}
        USES_CACHE: ${{ inputs.cache }}
        MAIN: refs/heads/${{ github.event.repository.default_branch || github.ref_name }}
      run: |
        # A plan needs the merge commit, and 21 commits of the target branch to recognize a revert.
        # Apply and drift need the tip of the branch, also when an old job is run again.
        case "${COMMAND:-$GITHUB_EVENT_NAME}" in
          plan | pull_request* | merge_group) command=plan depth=22 ref= ;;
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
        # And an edit, after which the merge commit may still have the old target branch.
        if [ "$command ${EVENT_ACTION:-}" = "plan edited" ]; then depth=0; fi
        # actions/checkout would delete the files of earlier steps.
        if [ -n "$(ls -A)" ]; then checkout=false; else checkout=true; fi
        # An apply has the credentials that write, so it trusts no cache.
        case "$command $GITHUB_EVENT_NAME $GITHUB_REF" in
          apply*) cache=none ;;
          *" push $MAIN" | *" schedule $MAIN" | *" workflow_dispatch $MAIN") cache=save ;;
          plan*) cache=restore ;;
          *) cache=none ;;
        esac
        if [ "$command $cache" = "plan save" ]; then
          command=none
          echo "This job has no pull request to plan. It only keeps the cache up to date."
        fi
        # Gitea doesn't say who saved a cache. Terraform without isolation could have saved one.
        if [ "$USES_CACHE" != true ] || [ -n "${GITEA_ACTIONS:-}$LOAD_TERRAFORM" ]; then cache=none; fi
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

    - id: cache
      name: Find the cache
      if: steps.job.outputs.cache != 'none'
      shell: bash
      working-directory: ${{ github.action_path }}
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        MODE: ${{ steps.job.outputs.cache }}
        COMMAND: ${{ steps.job.outputs.command }}
        MAIN: refs/heads/${{ github.event.repository.default_branch || github.ref_name }}
        DIRECTORY: ${{ inputs.working-directory }}
        FILE: ${{ inputs.file }}
        DEPLOYMENT: ${{ inputs.deployment }}
        GITHUB_TOKEN: ${{ inputs.token }}
      run: '"$PYTHON" -I tools/action_cache.py find'

    # A forged cache could write any file. So tar writes only this one, which the next step checks.
    - uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      if: steps.cache.outputs.key
      env:
        TAR_OPTIONS: --to-command=cat>$RUNNER_TEMP/foretell.tar # quotes crash tar 1.35
      with:
        path: ${{ runner.temp }}/foretell.tar
        key: ${{ steps.cache.outputs.key }}

    - id: unpack
      name: Unpack the cache
      if: steps.cache.outputs.key
      shell: bash
      working-directory: ${{ github.action_path }}
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        KEY: ${{ steps.cache.outputs.key }}
      run: '"$PYTHON" -I tools/action_cache.py unpack'

    - id: install
      name: Install Foretell
      if: steps.unpack.outputs.installed != 'true' && (steps.job.outputs.command != 'none' || steps.cache.outputs.prefix)
      shell: bash
      working-directory: ${{ github.action_path }}
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        INSTALLER: ${{ runner.temp }}/foretell-installer
        VIRTUAL_ENV: ${{ runner.temp }}/foretell
        UV_SYSTEM_CERTS: "1"
      run: |
        "$PYTHON" -I -m venv --clear "$INSTALLER"
        "$INSTALLER/bin/pip" install --quiet --disable-pip-version-check uv==0.13.9
        "$PYTHON" -I -m venv --clear --without-pip "$VIRTUAL_ENV"
        "$INSTALLER/bin/uv" pip install --quiet --no-cache --compile-bytecode \
          --python "$VIRTUAL_ENV" --constraints requirements.lock .

    # By default, actions/checkout fetches the merge commit without its parents.
    - name: Fetch the base
      if: steps.job.outputs.command == 'plan' || steps.job.outputs.command == 'apply'
      shell: bash
      working-directory: ${{ inputs.working-directory }}
      env:
        DEPTH: ${{ steps.job.outputs.depth }}
        GIT_TERMINAL_PROMPT: "0"
      run: |
        if [ "$(git rev-parse --is-shallow-repository)" = false ]; then exit 0; fi
        if [ "$DEPTH" = 0 ]; then
          git fetch --quiet --no-tags --unshallow origin "$(git rev-parse HEAD)" \
            ${GITHUB_BASE_REF:+"+refs/heads/$GITHUB_BASE_REF:refs/remotes/origin/$GITHUB_BASE_REF"}
        elif [ "$(git rev-list --first-parent --count HEAD --)" -lt "$DEPTH" ]; then
          # The clone may have no credentials. Then the base is enough for all plans but a revert's.
          git fetch --quiet --no-tags --depth="$DEPTH" origin "$(git rev-parse HEAD)" ||
            git rev-parse --quiet --verify HEAD^ > /dev/null
        fi || {
          echo "::error::Cannot fetch the base. Run actions/checkout first, with fetch-depth: $DEPTH"
          exit 1
        }

    - id: foretell
      name: Run Foretell
      if: steps.job.outputs.command != 'none'
      shell: bash
      working-directory: .
      env:
        COMMAND: ${{ steps.job.outputs.command }}
        CACHE_KEY: ${{ steps.cache.outputs.key || steps.cache.outputs.prefix }}
        ALLOW_PROVISIONERS: ${{ inputs.allow-provisioners }}
        DIRECTORY: ${{ inputs.working-directory }}
        FILE: ${{ inputs.file }}
        DEPLOYMENT: ${{ inputs.deployment }}
        GITHUB_TOKEN: ${{ inputs.token }}
        FORETELL_SAVE_TERRAFORM: ${{ inputs.save-terraform }}
        FORETELL_LOAD_TERRAFORM: ${{ inputs.load-terraform }}
      run: |
        # The runner would read a line of a diff that starts with :: as a command.
        resume=$(head -c 32 /dev/urandom | git hash-object --stdin)
        echo "::stop-commands::$resume"
        trap 'printf "\n::%s::\n" "$resume"; sed -n "s/^annotation=//p" "$GITHUB_OUTPUT"' EXIT
        # Unlike `working-directory`, this keeps the directory's name if it has become a link.
        cd -- "$DIRECTORY"
        foretell=$RUNNER_TEMP/foretell/bin/foretell
        if [ -n "$CACHE_KEY" ]; then
          export FORETELL_CACHE_DIR=${FORETELL_CACHE_DIR:-$RUNNER_TEMP/foretell-downloads}
        fi
        set -- ${FILE:+--file "$FILE"} --deployment "$DEPLOYMENT"
        case $COMMAND in
          plan) "$foretell" plan --local --comment "$@" 2>&1 ;;
          drift) "$foretell" drift --issue "$@" 2>&1 ;;
          apply)
            if [ "$ALLOW_PROVISIONERS" = true ]; then set -- "$@" --allow-provisioners; fi
            # With exec, the signal of a canceled job reaches Foretell, which lets Terraform save its state.
            exec "$foretell" apply "$@" 2>&1 ;;
        esac

    # A stack that can't be checked fails the job for drift, but the other downloads still help.
    - id: fill
      name: Fill the cache
      if: ${{ !cancelled() && steps.cache.outputs.prefix && steps.install.outcome == 'success' }}
      shell: bash
      working-directory: ${{ inputs.working-directory }}
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        ACTION: ${{ github.action_path }}
        PREFIX: ${{ steps.cache.outputs.prefix }}
        FILE: ${{ inputs.file }}
        DEPLOYMENT: ${{ inputs.deployment }}
      run: '"$PYTHON" -I "$ACTION/tools/action_cache.py" fill'

    - uses: actions/cache/save@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      if: ${{ !cancelled() && steps.fill.outputs.key }}
      with:
        path: ${{ runner.temp }}/foretell.tar
        key: ${{ steps.fill.outputs.key }}
