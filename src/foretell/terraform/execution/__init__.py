"""Run Terraform or OpenTofu, and apply only what was approved.

`operations` runs the commands of an operation, such as plan or apply, and checks the approval.
`job` prepares the files and the environment if the operation runs in a Kubernetes Job. Start
reading at `operations.py`.
"""
