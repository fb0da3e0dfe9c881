"""What several commands need. The modules are separate so that a command imports only what it uses.

Start reading at `options.py`, which has the common options and the exit codes.

    output.py                             reports, on standard output
    log.py, progress.py                   warnings and progress, on standard error
    signals.py                            graceful shutdown
    repository.py, local_plan.py          the current repository, and plans on this machine
    client.py, stored_plan.py             a server's API, and its plans
    policy_input.py, terraform_json.py    the files of `--policy-input` and `--terraform-json`
    target_tables.py                      tables of discovered targets
    editor_schema.py                      the JSON Schema of inventory files
"""
