"""Run Terraform or OpenTofu, and apply only what was approved.

Start reading at `apply_approved` for `foretell apply`, or at `run_job` for a Kubernetes Job of the
operator. Both run their commands through `operations.Runner`.

    operations     Run and record commands, and the sequence of each operation of a Job.
    job            Prepare the files and the environment in a Job's pod.
    approved       The sequence of `foretell apply`: init, plan, review, announce, apply.
    apply_inputs   The inputs of that apply.
    directory      Its clean, confined copy of a stack.
    review         The interface of an approval, and the checks that all of them share.
    by_hash        The approvals that a user passes as a hash.
    merged         The approval of a merged pull request.
    state          Make sure that it uses the right state, and doesn't lose it.
    masking        Keep secrets out of the log and the result.
    progress       Track the changes that a failed apply has completed.
    summary        Reduce plans and Terraform's output to addresses and counts.
    result         The result document of a run.
"""
