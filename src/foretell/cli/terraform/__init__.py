"""Options and output that `foretell apply`, `tfplan` and `runner` share. This isn't a command.

Start reading at `secret_options.py`, which has the options for the plan key and for masking.
`plan_output.py` formats a plan, and `runs.py` has the options and the log of a run of Terraform.
They are separate modules so that `foretell runner` imports only `runs.py`.
"""
