"""Choose the tool and the version that a stack runs with.

A *tool* is `terraform` or `tofu`. A *pin* is the request for a version in the file of a version
manager, or in `atlantis.yaml`. A *constraint* is a module's `required_version`. A pull request can
change both, so they only select among installed executables: nothing here downloads one.

Start reading at `choice.py`, which combines the other modules:

    needs         The pin and the constraints of a stack.
    pins          Which of a repository's pins applies to a stack. `pin_files` and `atlantis`
                  parse the files.
    requests      Which versions a pin's text allows.
    constraints   Version numbers, and whether they meet `required_version`.
    installed     The executables on PATH and in the directories of version managers.

`providers.py` compares the versions in two revisions of a lock file, for the report.
"""
