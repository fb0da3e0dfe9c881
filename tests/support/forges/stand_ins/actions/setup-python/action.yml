name: Stand-in for actions/setup-python
description: Return the system's Python, or one that installs nothing if TEST_ENVIRONMENT is set.
inputs:
  python-version: {description: The version.}
outputs:
  python-path:
    description: The executable.
    value: ${{ steps.find.outputs.path }}
runs:
  using: composite
  steps:
    - id: find
      shell: bash
      run: |
        path=/usr/bin/python${{ inputs.python-version }}
        if [ -n "$TEST_ENVIRONMENT" ]; then path=$GITHUB_ACTION_PATH/python-without-installs; fi
        echo "path=$path" >> "$GITHUB_OUTPUT"
