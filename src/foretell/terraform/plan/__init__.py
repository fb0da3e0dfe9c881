"""Terraform and OpenTofu plans, as `terraform show -json PLANFILE` prints them.

`parse` reads a plan, `verdict` counts its changes, `redaction` masks its secrets, `hash` computes
the plan hash, and `plan_text`, `report` and `result` format the plan for output. Plans with a
`format_version` from 0.1 to 1.x are supported. Start reading at `parse.py`.
"""
