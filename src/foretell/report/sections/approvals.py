"""The approvals of a report: the hashes that `foretell apply` accepts."""

from collections.abc import Sequence
from typing import Final

from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary_text import format_target_names

APPROVALS: Final = "Approvals"


def list_approvals(targets: Sequence[TargetRollup]) -> list[tuple[str, str]]:
    """Return the name of each target that has an approval, and the text that shows the approval."""
    return [
        (name, f"plan hash: {result.approval}")
        for name, rollup in zip(format_target_names(targets), targets, strict=True)
        for result in rollup.results
        if result.approval
    ]
