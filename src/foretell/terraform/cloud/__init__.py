"""Plan in HCP Terraform and Terraform Enterprise; see docs/guides/terraform-cloud.md.

A plan goes through `create_run`, `follow_run` and `read_plan`. They call the API with `client`.
Start reading at `agent.py`.
"""
