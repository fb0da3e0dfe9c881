"""Plan and apply Terraform and OpenTofu configurations.

Start reading at `local/agent.py`, which plans the stacks of a change with a local executable.
`cloud/` plans in HCP Terraform instead. Both pass the plan to `plan/`, which masks and hashes it.
`execution/` applies a plan if its hash was approved. `driver.py` runs the commands.
"""
