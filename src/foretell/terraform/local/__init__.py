"""Plan Terraform configurations with a local executable; see docs/guides/terraform.md.

Start reading at `agent.py`. `stacks.py` reads the stacks of both revisions, and `schedule.py` plans
those that the change affects, in order. `runs.py` runs Terraform for one of them. `preflight.py`
finds the reasons why a plan would be wrong.
"""
