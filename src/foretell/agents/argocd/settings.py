"""The settings of the `argo-cd` agent."""

from pydantic import BaseModel, Field


class ArgoCdSettings(BaseModel):
    """The limit applies to each Argo CD server, across all workers."""

    argocd_renders_per_second: float = Field(default=50.0, gt=0)
