"""Show changes that are merged but not yet deployed, separately from a pull request's own.

If a cluster runs an older version than the target branch, its plan has differences that the pull
request didn't cause. These become notes and collapsed diffs, one set for each change group.
"""

from collections.abc import Sequence

from foretell.frozen import replace
from foretell.model.finding import Severity
from foretell.model.status.rollup import list_open_diagnostics
from foretell.report.changes.change_groups import ChangeGroup
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.target_status import UNDEPLOYED
from foretell.report.diffs.diff_groups import DiffGroup, group_diffs
from foretell.report.sections.commit_diffs import title_diffs
from foretell.report.sections.findings import FindingLine
from foretell.text.wording import join_names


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
            lines.append(
                FindingLine(Severity.NOTE, "Note", f"{where}: {UNDEPLOYED}: {group.title}")
            )
        else:
            causes = dict.fromkeys(one.detail for one in list_open_diagnostics(first))
            parts = [where, "Pre-existing problem", join_names(list(causes), limit=1)]
            text = ": ".join(filter(None, parts))
            lines.append(FindingLine(Severity.NOTE, "Note", text))
    return lines


def list_undeployed_diffs(
    groups: Sequence[ChangeGroup], destinations: Destinations
) -> list[DiffGroup]:
    """Return the diffs of the change groups, labeled and collapsed."""
    return [
        replace(diff, title=f"{diff.title} ({UNDEPLOYED.lower()})", is_collapsed=True)
        for diff in title_diffs(group_diffs(groups, is_brief=True), destinations, implied=None)
    ]
