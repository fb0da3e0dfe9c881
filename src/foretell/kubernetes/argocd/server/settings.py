"""The settings of the `argo-cd` agent."""

from pydantic import BaseModel, Field


class ArgoCdSettings(BaseModel):
    """The rate limit for renders. Each Argo CD server has its own, which all workers share."""

    argocd_renders_per_second: float = Field(default=50.0, gt=0)
    """The maximum number of renders per second on each Argo CD server, across all workers."""
