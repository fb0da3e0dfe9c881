"""Terraform and OpenTofu plans, as `terraform show -json PLANFILE` prints them.

`parse` reads a plan, `verdict` counts its changes, `redaction` masks its secrets, `hash` digests
what it does, and `plan_text`, `report` and `result` show it. Formats 0.1 to 1.x.
"""
