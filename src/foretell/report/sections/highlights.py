"""The short lists at the top of a report: replaced objects, and new images and charts."""

from collections import Counter
from collections.abc import Sequence

from foretell.model.results.change import Action
from foretell.model.results.impact import rank_by_risk
from foretell.report.changes.change_groups import ChangeGroup, list_shared_changes
from foretell.report.changes.counts import count_charts, count_images, list_possible_images
from foretell.report.sections.cells import CellPart, Style, limit_parts
from foretell.text.wording import format_count

_MAX_HIGHLIGHTS = 10


def list_highlights(
    groups: Sequence[ChangeGroup], *, only_images: bool
) -> dict[str, list[CellPart]]:
    """Return the lists that aren't empty, by title."""
    has_one_target = sum(len(group.targets) for group in groups) == 1

    def list_versions(target_counts: Counter[str]) -> list[CellPart]:
        return [
            CellPart(version, Style.NAME, "" if has_one_target else format_count(count, "target"))
            for version, count in target_counts.most_common()
        ]

    images = count_images(groups)
    # These are in changed files that couldn't be rendered, so they may never be deployed.
    possible_images = [
        CellPart(image, Style.NAME, "in a changed input")
        for image in list_possible_images(groups)
        if image not in images
    ]

    lists = {"Images": [*list_versions(images), *possible_images]}
    if not only_images:
        lists = {
            "Replaced": _list_replaced_objects(groups),
            **lists,
            "Charts": list_versions(count_charts(groups)),
            "OCI artifacts": list_versions(count_charts(groups, are_artifacts=True)),
        }
    return {title: limit_parts(parts, _MAX_HIGHLIGHTS) for title, parts in lists.items() if parts}


def _list_replaced_objects(groups: Sequence[ChangeGroup]) -> list[CellPart]:
    changes = sorted((shared.change for shared in list_shared_changes(groups)), key=rank_by_risk)
    parts = (
        CellPart(change.title, Style.NAME, ", ".join(change.tags))
        for change in changes
        if change.action is Action.REPLACE
    )
    return list(dict.fromkeys(parts))
