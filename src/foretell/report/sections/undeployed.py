"""Show changes that are merged but not yet deployed, separately from a pull request's own.

If a cluster runs an older version than the target branch, its plan has differences that the pull
request didn't cause. These become notes and collapsed diffs, one set for each change group.
"""

from collections.abc import Sequence

from foretell.frozen import replace
from foretell.model.finding import Severity
from foretell.model.rollup import list_open_diagnostics
from foretell.report.changes.change_groups import ChangeGroup
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.target_status import UNDEPLOYED
from foretell.report.diffs.diff_groups import DiffGroup, group_diffs
from foretell.report.sections.findings import FindingLine


def list_undeployed_notes(
    groups: Sequence[ChangeGroup], destinations: Destinations
) -> list[FindingLine]:
    """Return a line for each change group, with its main change or the reason why it has none."""
    lines = []
    for group in groups:
        where = (
            destinations.locate_applications(group.targets)
            or f" on {destinations.describe(group.targets)}"
        )

        first = group.targets[0]
        if first.has_changes:
            lines.append(FindingLine(Severity.NOTE, UNDEPLOYED, f"{where}: {group.title}"))
        else:
            causes = [diagnostic.detail for diagnostic in list_open_diagnostics(first)]
            text = f"{where}: {causes[0]}" if causes else where
            lines.append(FindingLine(Severity.NOTE, "Pre-existing problem", text))
    return lines


def list_undeployed_diffs(groups: Sequence[ChangeGroup]) -> list[DiffGroup]:
    """Return the diffs of the change groups, labeled and collapsed."""
    return [
        replace(
            diff, title=f"{diff.title} ({UNDEPLOYED.lower()})", target_names=(), is_collapsed=True
        )
        for diff in group_diffs(groups, is_brief=True)
    ]
