"""Convert a comparison of manifests to a report on one target, for `foretell diff`."""

from dataclasses import replace
from typing import Any

from foretell.domain.context import AgentRef
from foretell.domain.edits import Edit, count_images, group_edits
from foretell.domain.plan import (
    AgentId,
    EnvironmentId,
    InvocationId,
    ResourceId,
    ResultId,
    TargetId,
)
from foretell.domain.result import Kind, ResourceChange, Status
from foretell.domain.rollup import InvocationState, KindState, TargetState, aggregate_target
from foretell.domain.summary import ResourceCounts, count_changes, describe_counts
from foretell.formats.diff_groups import DiffGroup, group_diffs
from foretell.formats.document import make_change_document
from foretell.formats.kubernetes import Comparison


def make_comparison_document(comparison: Comparison, *, full: bool = False) -> dict[str, Any]:
    """Return the JSON document; with `full` each change has its texts `before` and `after`.

    Changes are in the order of group, kind, namespace and name, and counted as in a plan: a kept
    object doesn't count as deleted, and a no-op isn't counted.
    """
    counts = count_changes(comparison.changes)
    return {
        "images": list(count_images(make_single_edit(comparison.changes))),
        "changes": [make_change_document(change, texts=full) for change in comparison.changes],
        "summary": {
            "add": counts.add,
            "modify": counts.modify,
            "delete": counts.delete,
            "kept": counts.kept,
            "additions": comparison.additions,
            "deletions": comparison.deletions,
            "suppressed": comparison.suppressed,
            "unknown": comparison.incomparable,
        },
        "warnings": list_comparison_notes(comparison),
    }


def write_headline(comparison: Comparison) -> str:
    """Return `1 added, 2 modified (+12 -3 lines), 1 object with only suppressed changes`.

    Returns "No changes" only if that is proven for every object.
    """
    counts = count_changes(comparison.changes)
    lines = f"(+{comparison.additions} -{comparison.deletions} lines)"
    parts = [f"{describe_counts(counts)} {lines}"] if counts != ResourceCounts() else []
    if comparison.suppressed:
        noun = "object" if comparison.suppressed == 1 else "objects"
        parts.append(f"{comparison.suppressed} {noun} with only suppressed changes")
    if comparison.incomparable:
        parts.append(f"{comparison.incomparable} unknown")
    return ", ".join(parts) or "No changes"


def list_comparison_notes(comparison: Comparison) -> list[str]:
    """Return the most important notes, the worst first, then the warnings."""
    notes = []
    if comparison.deletes_everything:
        notes.append("deletes everything: none of the current objects remain")
    elif comparison.empty:
        notes.append("renders no objects: both sides are empty")
    elif comparison.changes and not comparison.current:
        notes.append("everything is new: the current side is empty")
    return [*notes, *comparison.warnings]


def list_object_diffs(changes: tuple[ResourceChange, ...]) -> list[DiffGroup]:
    """Return the diffs of one target's changes, without the name of a target."""
    return [replace(group, target_names=()) for group in group_diffs(make_single_edit(changes))]


def make_single_edit(changes: tuple[ResourceChange, ...]) -> tuple[Edit, ...]:
    """Return the edits of a plan whose only target gets `changes`."""
    kind = KindState(
        id=ResultId(""),
        kind=Kind("manifest"),
        status=Status.COMPLETED,
        has_changes=True,
        resources=changes,
    )
    agent = AgentRef(AgentId(""), "", "")
    target = TargetState(
        id=TargetId(""),
        environment_id=EnvironmentId(""),
        environment_name="",
        resource_id=ResourceId(""),
        resource_name="",
        resource_identifier="",
        invocations=(InvocationState(InvocationId(""), agent, Status.COMPLETED, results=(kind,)),),
    )
    return group_edits([aggregate_target(target)])
