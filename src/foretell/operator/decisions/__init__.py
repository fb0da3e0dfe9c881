"""The rules for approving and applying Terraform plans in Kubernetes, as pure functions.

A *target* is a TerraformCluster or a TerraformMachinePool (a *pool*). Kubernetes Jobs run Terraform
for it, and a TerraformPlan object requests an approval. `operator/reconcile.py` reads these
objects, calls this package, and writes the results.

Start reading at `decision.py`, which chooses a target's next Job, and `next_job.py`, which
describes it. `lifecycle.py` moves TerraformPlans through their phases, and `admission.py` decides
who may approve one. `history.py` records the results of Jobs, and `messages.py` words the events
and conditions.

Names, labels and phases are those of Cluster API Provider Terraform (https://captf.io).
"""
