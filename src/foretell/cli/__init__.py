"""The command line: one module or directory per command.

A command only reads its options, calls the packages below it, and prints the result. Start reading
at `app.py`, the entry point, and then at `plan/command.py`. `commands.py` lists the commands, and
imports one only when it runs.

The commands share these modules. They are separate so that a command imports only what it needs.

    options.py                      common options and exit codes
    output.py                       reports, on standard output
    log.py, progress.py             warnings and progress, on standard error
    signals.py                      graceful shutdown
    repository.py, local_plan.py    the current repository, and plans on this machine
    client.py, stored_plan.py       a server's API, and its plans
    policy_input.py                 the files of `--policy-input`
    target_tables.py                tables of discovered targets
    editor_schema.py                the JSON Schema of inventory files
    terraform/                      options and output of the Terraform commands
"""
