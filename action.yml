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
  terraform-json:
    description: A directory. A plan saves each stack's masked plan there, in Terraform's JSON format.
    default: ""
  export:
    description: Files with the output of kubectl get, which a plan checks against. One CLUSTER=FILE on each line.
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
  headline:
    description: The first line of the plan's report. A pull request chooses parts of it, so pass it to a script in a variable.
    value: ${{ steps.foretell.outputs.headline }}
  report:
    description: The path of the plan's JSON report.
    value: ${{ steps.foretell.outputs.report }}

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
        USES_CACHE: ${{ inputs.cache }}
        MAIN: refs/heads/${{ github.event.repository.default_branch || github.ref_name }}
      run: |
        case "${COMMAND:-$GITHUB_EVENT_NAME}" in
          plan | pull_request* | merge_group) command=plan ;;
          apply | push | issue_comment) command=apply ;;
          drift | schedule) command=drift ;;
          *)
            echo "::error::Cannot choose a command for ${COMMAND:-$GITHUB_EVENT_NAME}. Set the input command to plan, apply or drift"
            exit 1 ;;
        esac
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
        printf '%s\n' "command=$command" "cache=$cache" >> "$GITHUB_OUTPUT"

    - name: Fetch the history
      shell: bash
      working-directory: ${{ inputs.working-directory }}
      env:
        COMMAND: ${{ steps.job.outputs.command }}
        BRANCH: ${{ github.event.pull_request.base.ref || github.event.merge_group.base_ref || github.ref_name }}
        # For a stacked pull request, Foretell needs the trunk too. The first event doesn't name it.
        TRUNK: ${{ github.event.pull_request.stack.base.ref || github.event.pull_request.base.ref && github.event.repository.default_branch || '' }}
        # Otherwise, the merge commit may have an old tip, or the old target branch.
        HAS_NEW_MERGE: ${{ github.event_name == 'pull_request' && github.event.action != 'edited' && github.run_attempt == 1 && !github.event.pull_request.stack }}
        TOKEN: ${{ github.token }}
        HELPER: '!f() { echo username=x-access-token; echo "password=$TOKEN"; }; f'
        GIT_TERMINAL_PROMPT: "0"
      run: |
        # The empty helper keeps the machine's own helpers from storing the token.
        git() { command git -c safe.directory='*' -c credential.helper= -c "credential.$GITHUB_SERVER_URL.helper=$HELPER" "$@"; }
        fail() { echo "::error::$1"; exit 1; }
        # In a subdirectory, a pull request's files could pose as a bare repository with a config.
        until [ -e .git ] || [ "$PWD" = / ]; do cd ..; done
        head=$(git rev-parse HEAD) || fail "The workspace has no clone. Install git, and run actions/checkout before Foretell"
        branch=${BRANCH#refs/heads/}
        history=--unshallow
        # This is enough to recognize a revert. Gitea has no merge commit.
        if [[ $HAS_NEW_MERGE = true && $head = "$GITHUB_SHA" && -z ${GITEA_ACTIONS:-} ]]; then history=--depth=22; fi
        # A plan of Terraform stacks reads the earlier merges, as their apply does.
        if [[ -n ${FORETELL_PLAN_KEY:-} && -n $(git ls-files '*.tf' '*.tf.json' '*.tofu' '*terragrunt.hcl') ]]; then history=--unshallow; fi
        if [[ $COMMAND =~ drift|none || $(git rev-parse --is-shallow-repository) = false ]]; then history=; fi
        git fetch --quiet --no-tags $history origin "$head" "+refs/heads/$branch:refs/remotes/origin/$branch" \
          ${TRUNK:+"+refs/heads/$TRUNK:refs/remotes/origin/$TRUNK"} ||
          fail "Cannot fetch the branch $branch. The job must run on a branch or a pull request, with the permission contents: read"
        # Foretell checks the commit of a plan, and applies the tip in any case.
        if [[ $COMMAND =~ plan|apply || ($head = "$GITHUB_SHA" && ${GITHUB_RUN_ATTEMPT:-1} = 1) ]]; then exit 0; fi
        [ "$head" = "$(git rev-parse "refs/remotes/origin/$branch")" ] ||
          fail "The checkout isn't the tip of $branch. Start a new job, and run actions/checkout before Foretell, with ref: $branch"

    # Ubuntu 24.04 restricts the user namespaces that keep this job's secrets from Terraform. Only a
    # machine that is discarded after the job is changed. Without them, Foretell says what to do.
    - name: Allow isolation
      if: runner.environment == 'github-hosted'
      shell: bash
      working-directory: .
      run: |
        setting=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
        if [ -e "$setting" ]; then echo 0 | sudo -n tee "$setting" > /dev/null || true; fi

    - id: setup
      uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
      continue-on-error: true # it has no build for most Linux distributions
      with:
        python-version: "3.14"
        update-environment: false # Terraform's scripts and later steps keep the job's Python

    - id: python
      name: Choose Python
      shell: bash
      working-directory: .
      env:
        PYTHON: ${{ steps.setup.outputs.python-path }}
      run: |
        # Outside of the hosted tool cache, that build needs the path of its library.
        libraries=${PYTHON%/bin/*}/lib${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}
        if ! LD_LIBRARY_PATH=$libraries "$PYTHON" -V 2> /dev/null; then
          libraries=${LD_LIBRARY_PATH:-}
          # In the workspace, a `.python-version` could choose it.
          PYTHON=$(cd / && python3 -I -c 'import sys; print(sys.executable)')
        fi
        printf '%s\n' "python-path=$PYTHON" "libraries=$libraries" >> "$GITHUB_OUTPUT"

    - id: cache
      name: Find the cache
      if: steps.job.outputs.cache != 'none'
      shell: bash
      working-directory: .
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        LD_LIBRARY_PATH: ${{ steps.python.outputs.libraries }}
        MODE: ${{ steps.job.outputs.cache }}
        COMMAND: ${{ steps.job.outputs.command }}
        MAIN: refs/heads/${{ github.event.repository.default_branch || github.ref_name }}
        DIRECTORY: ${{ inputs.working-directory }}
        FILE: ${{ inputs.file }}
        DEPLOYMENT: ${{ inputs.deployment }}
        GITHUB_TOKEN: ${{ inputs.token }}
      run: '"$PYTHON" -I "$GITHUB_ACTION_PATH/tools/action_cache.py" find'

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
      working-directory: .
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        LD_LIBRARY_PATH: ${{ steps.python.outputs.libraries }}
        KEY: ${{ steps.cache.outputs.key }}
      run: '"$PYTHON" -I "$GITHUB_ACTION_PATH/tools/action_cache.py" unpack'

    - id: install
      name: Install Foretell
      if: steps.unpack.outputs.installed != 'true' && (steps.job.outputs.command != 'none' || steps.cache.outputs.prefix)
      shell: bash
      working-directory: .
      env:
        PYTHON: ${{ steps.python.outputs.python-path }}
        LD_LIBRARY_PATH: ${{ steps.python.outputs.libraries }}
        UV_SYSTEM_CERTS: "1"
        # One job imports few of the modules, so compiling all of them pays off only in a cache.
        UV_COMPILE_BYTECODE: ${{ steps.cache.outputs.prefix != '' }}
      run: |
        cd "$GITHUB_ACTION_PATH"
        "$PYTHON" -I -m pip install --quiet --disable-pip-version-check --no-cache-dir --upgrade \
          --target "$RUNNER_TEMP/foretell-installer" uv==0.14.1
        "$PYTHON" -I -m venv --clear --without-pip "$RUNNER_TEMP/foretell"
        "$RUNNER_TEMP/foretell-installer/bin/uv" pip install --quiet --no-cache \
          --python "$RUNNER_TEMP/foretell" --constraints requirements.lock .

    - id: foretell
      name: Run Foretell
      if: steps.job.outputs.command != 'none'
      shell: bash
      working-directory: .
      env:
        COMMAND: ${{ steps.job.outputs.command }}
        LD_LIBRARY_PATH: ${{ steps.python.outputs.libraries }}
        PYTHONDONTWRITEBYTECODE: ""
        CACHE_KEY: ${{ steps.cache.outputs.key || steps.cache.outputs.prefix }}
        ALLOW_PROVISIONERS: ${{ inputs.allow-provisioners }}
        DIRECTORY: ${{ inputs.working-directory }}
        FILE: ${{ inputs.file }}
        DEPLOYMENT: ${{ inputs.deployment }}
        TERRAFORM_JSON: ${{ inputs.terraform-json }}
        EXPORTS: ${{ inputs.export }}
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
          plan)
            while read -r export; do set -- "$@" ${export:+--export "$export"}; done <<< "$EXPORTS"
            "$foretell" plan --local --comment "$@" ${TERRAFORM_JSON:+--terraform-json "$TERRAFORM_JSON"} 2>&1 ;;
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
        LD_LIBRARY_PATH: ${{ steps.python.outputs.libraries }}
        PREFIX: ${{ steps.cache.outputs.prefix }}
        FILE: ${{ inputs.file }}
        DEPLOYMENT: ${{ inputs.deployment }}
      run: '"$PYTHON" -I "$GITHUB_ACTION_PATH/tools/action_cache.py" fill'

    - uses: actions/cache/save@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      if: ${{ !cancelled() && steps.fill.outputs.key }}
      with:
        path: ${{ runner.temp }}/foretell.tar
        key: ${{ steps.fill.outputs.key }}
