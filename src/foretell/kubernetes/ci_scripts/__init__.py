"""Read the workflows and scripts by which a repository's CI deploys, without running them.

Start reading at `ci_commands.py`, which finds the helm commands and the values that they set.
`deploy_commands.py` selects those of one release, and `ci_edits.py` finds the files that a change
edits. `passed_data.py` finds those that a command passes as data. All use `command_parser.py`,
which gets its scripts from `workflow_steps.py`, and their commands from `shell.py` and
`shell_variables.py`. `set_options.py` and `gitlab_jobs.py` find the options in a variable.
"""
