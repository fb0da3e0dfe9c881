name: Stand-in for actions/checkout
description: Fetch from ORIGIN_URL, as if it were a private repository.
inputs:
  ref: {description: What to check out instead of the event's commit., default: ""}
  fetch-depth: {description: The number of commits. 0 fetches all branches., default: "1"}
  persist-credentials: {description: Whether later steps can fetch., default: "true"}
runs:
  using: composite
  steps:
    - shell: bash
      env:
        REF: ${{ inputs.ref || github.sha }}
        DEPTH: ${{ inputs.fetch-depth }}
        PERSIST_CREDENTIALS: ${{ inputs.persist-credentials }}
      run: |
        history=--depth=$DEPTH
        if [ "$DEPTH" = 0 ]; then history='+refs/heads/*:refs/remotes/origin/*'; fi
        git init --quiet
        git remote add origin "$ORIGIN_URL"
        git fetch --quiet --no-tags origin "$history" "+$REF:refs/job"
        git checkout --quiet --detach refs/job
        # This affects only file:// URLs. The repositories on Gitea are public.
        if [ "$PERSIST_CREDENTIALS" = false ]; then git config protocol.file.allow never; fi
