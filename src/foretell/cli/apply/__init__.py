"""`foretell apply`: plan a Terraform stack again, and apply it only if that plan was approved.

Start reading at `command.py`, which has the options. With `--expect-plan HASH`, it applies one
stack through `foretell.approvals.by_hash`. Without a hash, `merged.py` applies the merged pull
requests of a CI job through `foretell.approvals.merged`.
"""
