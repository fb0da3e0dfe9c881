"""Plan a commit: choose its targets and its rules, and cover each changed file.

Start reading at `plan_commit` in `commit.py`, whose options are in `options.py`. These modules read
a change and call it:

    local.py            two revisions that the user trusts
    job.py              a pull request in a CI job. Like a server, it uses `pull_request.py`
    argocd/             the Applications of an Argo CD server, without an inventory
    drift.py            a commit's Terraform files, against the real infrastructure

`destroy.py` marks the removed Terraform stacks that the change asks to destroy. `stacked.py`
separates a pull request's own change from those of the pull requests below it.

`exports.py` adds the exports of the clusters. `render.py` and `environments.py` render one
revision, without a plan.

After `planner.py` has planned the known targets, these run in order:

    unseen_edits.py     accepts the edits that another target shows
    missing_sources.py  makes a stack Unknown if its `prepared` entry may miss an edit
    reverts.py          unblocks the revert of a change that the cluster has refused
    other_policies.py   notes the admission policies that other deployments may enforce
    guessed_targets.py  removes the targets that discovery guessed wrongly
    coverage.py         finds the changed files that no target reads
    fallback/           renders those files on assumptions
    risk.py             rates the commit in one word

These modules serve other commands:

    render.py           renders one revision
    example_change.py   chooses the first change to plan in a new repository
"""
