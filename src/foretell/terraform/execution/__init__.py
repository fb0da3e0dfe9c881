"""Run Terraform or OpenTofu, and apply only what was approved.

Start reading at `operations.py`. Its `Runner` runs the commands of one operation, such as plan or
apply. It has two callers: `job.run_job` in a Kubernetes Job of the operator, and
`approved.apply_approved` for `foretell apply`.

    operations     The sequence of commands: init, plan, check, apply.
    job            Prepare the files and the environment in a Job's pod.
    approved       Prepare a clean, confined copy of a stack for `foretell apply`.
    apply_inputs   The inputs of that apply, including what was approved.
    review         Decide whether its plan may be applied.
    state          Make sure that it uses the right state, and doesn't lose it.
    masking        Keep secrets out of the log and the result.
    progress       Track the changes that a failed apply has completed.
    summary        Reduce plans and Terraform's output to addresses and counts.
    result         The result document of a run.
"""
