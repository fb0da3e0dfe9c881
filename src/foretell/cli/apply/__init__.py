"""`foretell apply`.

The command plans a Terraform stack again, and applies it only if that plan was approved. Start
reading at `command.py`. With a hash, it applies one stack. Without one, `merged.py` applies the
merged pull requests, with the decisions of `foretell.approvals`.
"""
