"""The state that a target was compared with."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final


class Baseline(StrEnum):
    """What a target was compared with.

    `deployed` is the version that is recorded as deployed, or that Argo CD has synced. `base` is a
    revision of the repository, usually the target branch. `live` is Terraform's state, or the Helm
    release in the cluster.
    """

    DEPLOYED = "deployed"
    BASE = "base"
    LIVE = "live"


@dataclass(frozen=True, slots=True)
class ComparedRevisions:
    """The two sides of one invocation. What is unknown is empty.

    `version` is the name of the `baseline`: a tag or a commit. If the proposed commit was merged
    into the target branch for the plan, `merged_into` is the commit of that branch.
    """

    baseline: Baseline | None = None
    version: str = ""
    current_commit: str = ""
    proposed_commit: str = ""
    merged_into: str = ""


NOT_COMPARED: Final = ComparedRevisions()
