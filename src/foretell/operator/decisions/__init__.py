"""The rules for approving and applying Terraform plans in Kubernetes, as pure functions.

`lifecycle` combines the other modules. Names, labels and phases are those of the `TerraformPlan`
API of Cluster API Provider Terraform (https://captf.io). Start reading at `lifecycle.py`.
"""
