"""The Kubernetes operator, which runs Terraform in Jobs for Cluster API.

A *target* is a TerraformCluster or a TerraformMachinePool. The operator applies the target's
Terraform module when its inputs change. If the change needs an approval, the operator creates a
TerraformPlan object and waits until someone approves it. The `captf` prefix in names comes from
Cluster API Provider Terraform (CAPTF, https://captf.io), whose module contract it follows.

Start reading at `reconcile.py`, which processes one target. It uses these modules:

- `scope`: the target and its settings, passed to nearly every function.
- `decisions/`: pure functions that choose the next operation and check approvals.
- `inputs`, `plans`, `status`: the module's variables, the target's TerraformPlans and its status.
- `record`, `terraform_state`, `storage`: the target's Secrets.
- `job_start`, `job_spec`, `leases`: start a Job.
- `jobs`, `stuck_jobs`, `job_result`, `pods`: follow a Job and read its result.

`setup.run_operator` is the entry point of the process. It serves the admission webhook
(`certificate`). On the leader (`election`), it also runs `manager`, which watches the cluster and
queues the targets to reconcile.
"""
