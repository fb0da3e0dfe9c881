"""Quotas and lifetimes of plans. `server/steps/submit.py` applies them to each new plan."""

from dataclasses import dataclass
from datetime import timedelta


@dataclass(frozen=True, slots=True)
class PlanLimits:
    """The limits. Their defaults are also those of the server's settings.

    Attributes:
        deployment_running: The maximum number of concurrent plans for one deployment.
        workspace_per_minute: The maximum number of new plans per minute in a workspace (a tenant).
        deadline: How long a plan may run before it times out.
        retention: How long a plan stays available, counted from its creation.
        github_retention: Replaces `retention` for plans that are reported on GitHub.
    """

    deployment_running: int = 10
    workspace_per_minute: int = 120
    deadline: timedelta = timedelta(minutes=30)
    retention: timedelta = timedelta(hours=1)
    github_retention: timedelta = timedelta(days=14)


@dataclass(frozen=True, slots=True)
class PlanUsage:
    """The number of a deployment's running plans, and of its workspace's recent plans."""

    deployment_running: int
    workspace_last_minute: int
