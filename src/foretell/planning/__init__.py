"""Plan a commit: choose its targets and its rules, and cover each changed file.

Start reading at `commit.py`. Its `plan_commit` takes a `PlannedChange` (`change.py`), which comes
from one of these entry points:

    local.py            two revisions that the user trusts
    pull_request.py     a pull request, which must not choose the rules that evaluate it
    job.py              a pull request in a CI job

After `planner.py` has planned the known targets, these run in order:

    reverts.py          unblocks the revert of a change that the cluster has refused
    guessed_targets.py  removes the targets that discovery guessed wrongly
    coverage.py         finds the changed files that no target reads
    fallback/           renders those files on assumptions
    suggestions.py      proposes the settings that would resolve the warnings

Other commands have their own entry point:

    argocd/             plans on the Applications of an Argo CD server, without an inventory
    drift.py            compares a commit's Terraform files with the real infrastructure
    render.py           renders one revision
    example_change.py   chooses the first change to plan in a new repository
"""
