"""Approvals on a pull request, and the apply after its merge (docs/guides/apply.md).

The apply job plans each Terraform stack again, and applies that plan only if somebody else with
write access has approved the same plan, and no earlier run has used the approval. The author may
be hostile, and can push, start jobs, and edit or delete comments (ADR 15).

To audit this, start reading at the top of this list:

    records       Plans are kept in signed comments. Receipts make an approval single-use.
    discussion    Which comments of a merged pull request are valid.
    decisions     Which reviews and reactions approve which plan.
    finder        Apply job: find the unfinished pull requests (`MergeFinder.find`).
    reader        Apply job: read the commits and the approvals of one of them.
    unapproved    Apply job: find other pull requests' changes that nobody has approved.
    run           Apply job: process their stacks in order (`ApplyRun.execute`).
    permits       Turn a stack's approvals into a permit, and use them up.
    applier       Pass the permit to `terraform.execution.approved`, which compares the plans.

The plan job reads the open pull request with `conversation`, signs its plans with `plan_record`,
and lifts blocks with `overrides`. `publish` runs these steps, and `merged` those of the apply job.
`by_hash/` is the alternative without a pull request: it applies the plan that has a given hash.

`contributors` and `protection` determine whose approvals count, and `resume` which job may continue
a failed apply. `stacks` lists the stacks, `skips` rules some out, `schedule` orders the others,
`reporter` posts the results, and `comments` formats them.
"""
