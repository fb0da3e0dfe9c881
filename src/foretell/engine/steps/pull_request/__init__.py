"""The `pull_request` step, which turns webhook events into plans.

Events can arrive late, twice or out of order. So `state.py` folds them into one stored state for
each pull request, and `step.py` requests the plans that this state lacks. Start reading at
`step.py`.
"""

from foretell.engine.steps.pull_request.services import PullRequestServices
from foretell.engine.steps.pull_request.step import DELIVERY_RETENTION, pull_request

__all__ = ["DELIVERY_RETENTION", "PullRequestServices", "pull_request"]
