"""The command line: one module or directory per command.

A command only reads its options, calls the packages below it, and prints the result. Start reading
at `app.py`, the entry point, and then at `plan/command.py`. `commands.py` lists the commands, and
imports one only when it runs.

`shared/` has what several commands need, and `terraform/` the options and output of those for
Terraform.
"""
