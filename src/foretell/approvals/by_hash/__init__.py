"""Apply one Terraform stack whose plan was approved by its hash: `foretell apply --expect-plan`.

Start reading at `apply.py`. `source.py` chooses the files to apply, and `rules.py` finds the policy
rules for them.
"""
