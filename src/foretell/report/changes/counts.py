"""Count a plan's targets by status and by new version.

A `ChangeGroup` holds the targets that have the same changes.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence

from foretell.model.results.change import ResourceChange
from foretell.model.results.images import list_new_images
from foretell.model.results.result import UNRENDERED, VALUES
from foretell.model.status.summary import TargetCategory
from foretell.model.status.summary_text import describe_unsettled
from foretell.report.changes.change_groups import ChangeGroup, list_shared_changes
from foretell.report.changes.updates import list_declared_updates
from foretell.text.wording import pluralize


def describe_groups(groups: Sequence[ChangeGroup]) -> str:
    """Count the targets: `Of 197 targets, 181 change, 16 don't change`."""
    counts = Counter[TargetCategory]()
    for group in groups:
        counts[group.category] += len(group.targets)

    wait_state = describe_unsettled(group.targets[0] for group in groups)
    parts = (
        (counts[TargetCategory.CHANGED], "changes", "change"),
        (counts[TargetCategory.UNCHANGED], "doesn't change", "don't change"),
        (counts[TargetCategory.ERRORED], "has an error", "have errors"),
        (counts[TargetCategory.UNKNOWN], "is unknown", "are unknown"),
        (counts[TargetCategory.UNSUPPORTED], "isn't supported", "aren't supported"),
        (counts[TargetCategory.COMPUTING], f"is {wait_state}", f"are {wait_state}"),
    )
    phrases = [pluralize(count, singular, plural) for count, singular, plural in parts if count]
    return f"Of {counts.total()} targets, {', '.join(phrases)}"


def count_images(groups: Sequence[ChangeGroup]) -> Counter[str]:
    """Count the targets that get each new image, such as `prometheus v3.8.0 → v3.14.0`."""

    def list_images(change: ResourceChange) -> Iterable[str]:
        is_input = change.result_kind in (UNRENDERED, VALUES)
        return () if is_input else list_new_images(change)

    return _count_targets(groups, list_images)


def list_possible_images(groups: Sequence[ChangeGroup]) -> list[str]:
    """Return the new images in changed inputs that weren't rendered. Targets may not get them."""
    changes = (entry.change for entry in list_shared_changes(groups))
    inputs = (change for change in changes if change.result_kind == UNRENDERED)
    return list(dict.fromkeys(image for change in inputs for image in list_new_images(change)))


def count_charts(groups: Sequence[ChangeGroup], *, are_artifacts: bool = False) -> Counter[str]:
    """Count the targets that get each new version of a chart, such as `redis 19.6.4 → 20.0.1`.

    Flux's OCI artifacts are counted separately, because they may also hold plain manifests.
    """

    def list_updates(change: ResourceChange) -> Iterable[str]:
        is_artifact = change.kind == "OCIRepository"
        return map(str, list_declared_updates(change)) if is_artifact == are_artifacts else ()

    return _count_targets(groups, list_updates)


def _count_targets(
    groups: Sequence[ChangeGroup], describe: Callable[[ResourceChange], Iterable[str]]
) -> Counter[str]:
    """Count the targets for each text that `describe` returns for one of their changes."""
    texts = {entry: list(describe(entry.change)) for entry in list_shared_changes(groups)}
    counts = Counter[str]()
    for group in groups:
        # A text counts once per target, even if several of its objects have it.
        counts.update(
            {text: len(group.targets) for entry in group.changes for text in texts[entry]}
        )
    return counts
