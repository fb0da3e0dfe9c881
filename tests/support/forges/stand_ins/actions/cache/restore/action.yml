name: Stand-in for actions/cache/restore
description: Unpack an entry of ~/caches with absolute paths, as the real action does.
inputs:
  path: {description: The cached file.}
  key: {description: The name of the entry.}
runs:
  using: composite
  steps:
    - shell: bash
      env:
        KEY: ${{ inputs.key }}
      run: tar -xf "$HOME/caches/$KEY" -P -C .
