name: Stand-in for actions/cache/save
description: Pack a file into ~/caches.
inputs:
  path: {description: The cached file.}
  key: {description: The name of the entry.}
runs:
  using: composite
  steps:
    - shell: bash
      env:
        KEY: ${{ inputs.key }}
        CACHED_FILE: ${{ inputs.path }}
      run: tar -cf "$HOME/caches/$KEY" -P "$CACHED_FILE"
