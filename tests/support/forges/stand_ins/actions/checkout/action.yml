name: Stand-in for actions/checkout
description: Fetch from ORIGIN_URL into a new or a reused workspace.
inputs:
  ref: {description: What to check out instead of the event's commit., default: ""}
  fetch-depth: {description: The number of commits. 0 fetches all branches., default: "1"}
  persist-credentials: {description: Ignored. Later steps never get the token.}
runs:
  using: composite
  steps:
    - shell: bash
      env:
        REF: ${{ inputs.ref || github.sha }}
        DEPTH: ${{ inputs.fetch-depth }}
        TOKEN: ${{ github.token }}
      run: |
        history=--depth=$DEPTH
        if [ "$DEPTH" = 0 ]; then history='+refs/heads/*:refs/remotes/origin/*'; fi
        header="Authorization: Basic $(printf "x-access-token:$TOKEN" | base64 --wrap=0)"
        git init --quiet
        git clean --quiet -ffdx
        git config remote.origin.url "$ORIGIN_URL"
        git -c http.extraHeader="$header" fetch --quiet --no-tags origin "$history" "+$REF:refs/job"
        git checkout --quiet --force --detach refs/job
