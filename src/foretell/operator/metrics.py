"""The operator's Prometheus metrics."""

from prometheus_client import Counter

PLANS = Counter("captf_plan_approvals", "Transitions of TerraformPlans", ["kind", "result"])
JOBS = Counter("captf_jobs", "Finished Jobs", ["kind", "op", "result"])
JOB_ERRORS = Counter("captf_job_errors", "Jobs that ended with an error", ["kind", "error_kind"])
DECISIONS = Counter(
    "captf_reconcile_op_decisions", "Operations that reconciles chose", ["kind", "op", "reason"]
)
INPUT_CHANGES = Counter("captf_inputs_hash_changes", "Changes of a target's inputs", ["kind"])
