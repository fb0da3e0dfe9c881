"""Record the *baseline*: the state that the diff of a target is relative to.

Agents return the commits that they have planned. `engine/outcomes/baseline.py` uses them to warn
about an outdated branch or deployment, and reports show them. The values appear in the API and are
stored as JSON: see `server/store/codec.py` before renaming a field.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Final


class Baseline(StrEnum):
    """The state that a target was compared with.

    `deployed` is the version that is recorded as deployed, or that Argo CD has synced. `base` is a
    revision of the repository, usually the target branch. `live` is Terraform's state, or the Helm
    release in the cluster.
    """

    DEPLOYED = "deployed"
    BASE = "base"
    LIVE = "live"


@dataclass(frozen=True, slots=True)
class ComparedRevisions:
    """The two states that one agent has compared for one target. Unknown fields are empty.

    Attributes:
        version: The display name of the baseline: a tag such as `1.4.0`, or a commit id.
        current_commit: The commit on the old side of the diff.
        proposed_commit: The commit on the new side.
        merged_into: If the proposed commit was merged into the target branch for this plan, the
            commit of that branch.
    """

    baseline: Baseline | None = None
    version: str = ""
    current_commit: str = ""
    proposed_commit: str = ""
    merged_into: str = ""


NOT_COMPARED: Final = ComparedRevisions()
