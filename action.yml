# See docs/howto/ci.md.
name: Foretell plan
description: Show what a pull request changes on every target, as one comment and one check.
branding: {icon: eye, color: blue}

inputs:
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
    description: A token that can write to pull requests and checks.
    default: ${{ github.token }}
  save-terraform:
    description: A folder. Only run Terraform, and save its plans there for a later job.
    default: ""
  load-terraform:
    description: A folder with the plans of an earlier job. Terraform doesn't run in this one.
    default: ""

runs:
  using: composite
  steps:
    - id: checkout
      name: Look for a checkout
      shell: bash
      working-directory: .
      # actions/checkout would delete the files of earlier steps.
      run: |
        if [ -n "$(ls -A)" ]; then exists=true; else exists=false; fi
        echo "exists=$exists" >> "$GITHUB_OUTPUT"
        # Gitea and Forgejo have no merge commit, so the merge base needs the history.
        if [ -n "${GITEA_ACTIONS:-}" ]; then depth=0; else depth=2; fi
        echo "depth=$depth" >> "$GITHUB_OUTPUT"

    - uses: actions/checkout@d23441a48e516b6c34aea4fa41551a30e30af803 # v6.1.0
      if: steps.checkout.outputs.exists != 'true'
      with:
        fetch-depth: ${{ steps.checkout.outputs.depth }}
        persist-credentials: false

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

    # The job that ran Terraform could have written to the cache.
    - id: cache
      if: inputs.load-terraform == ''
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
      if: steps.cache.outputs.cache-hit != 'true'
      with:
        path: ${{ runner.temp }}/foretell
        key: ${{ steps.key.outputs.key }}

    # By default, actions/checkout fetches the merge commit without its parents.
    - name: Fetch the base
      shell: bash
      working-directory: ${{ inputs.working-directory }}
      env:
        DEPTH: ${{ steps.checkout.outputs.depth }}
      run: |
        if [ "$DEPTH" = 0 ]; then
          [ "$(git rev-parse --is-shallow-repository)" = false ] ||
            git fetch --quiet --no-tags --unshallow origin "$(git rev-parse HEAD)" \
              "+refs/heads/$GITHUB_BASE_REF:refs/remotes/origin/$GITHUB_BASE_REF"
        else
          git rev-parse --quiet --verify HEAD^ > /dev/null ||
            git fetch --quiet --no-tags --depth=2 origin "$(git rev-parse HEAD)"
        fi || {
          echo "::error::Cannot fetch the base. Run actions/checkout first, with fetch-depth: $DEPTH"
          exit 1
        }

    - name: Plan
      shell: bash
      working-directory: .
      env:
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
        "$RUNNER_TEMP/foretell/bin/foretell" plan --local --comment \
          ${FILE:+--file "$FILE"} --deployment "$DEPLOYMENT" 2>&1
