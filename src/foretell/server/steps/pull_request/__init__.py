"""The `pull_request` step, which turns GitHub's webhook events into plans.

Start reading at `step.py`. It locks, batches and retries events, and passes them to a handler:

    head.py           pushes, labels and comments on a pull request, ordered by `state.py`
    refresh.py        changes of records, the inventory and policies, passed on by `head.py`
    merge_group.py    commits of a merge queue
    rerun.py          clicks on a check's "Re-run" button

The handlers share the other modules:

    filters.py        decides whether forks, drafts and unlabeled pull requests are planned
    changed_files.py  selects deployments by the changed files
    submission.py     builds and submits plan requests
    notices.py        gives a commit a check, even if it has no plan
    stopping.py       stops outdated plans
    services.py       holds the dependencies and settings
"""

from foretell.server.steps.pull_request.services import PullRequestServices
from foretell.server.steps.pull_request.step import DELIVERY_RETENTION, pull_request

__all__ = ["DELIVERY_RETENTION", "PullRequestServices", "pull_request"]
