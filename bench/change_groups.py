"""Group 1,000 targets by their changes, and write titles. Baseline: hashing their diffs once."""

import hashlib
import time
from collections.abc import Iterator

from bench import Line
from foretell.frozen import replace
from foretell.model.change import Action, ResourceChange
from foretell.model.change_summary import assess_change
from foretell.model.rollup import TargetRollup, aggregate_targets
from foretell.report.changes.change_groups import group_by_changes
from tests.support.report.golden_plans import make_change, make_invocation, make_result, make_target

TARGETS = 1_000
OBJECTS = 20
LINES = 50
"""Changed lines of each object, so that a target has 100 kB of diffs."""
GROUPS = 6
ROUNDS = 3


def run() -> Iterator[Line]:
    grouping, hashing = map(min, zip(*(_measure() for _ in range(ROUNDS)), strict=True))
    note = (
        f"CPU time: grouping and titles {grouping * 1000:.0f} ms, SHA-256 {hashing * 1000:.0f} ms"
    )
    yield Line("change groups of 1,000 targets with 100 kB each", grouping / hashing, 2, note)


def _measure() -> tuple[float, float]:
    """Return the seconds for grouping and for hashing."""
    targets = _make_targets()
    started = time.process_time()
    assert len([group.title for group in group_by_changes(targets)]) == GROUPS
    grouped = time.process_time()
    for row in targets:
        for resource in row.resources:
            hashlib.sha256(resource.diff.encode()).digest()
    return grouped - started, time.process_time() - grouped


def _make_targets() -> tuple[TargetRollup, ...]:
    common = [_make_change(f"app-{number}", "new") for number in range(1, OBJECTS)]
    variants = [_make_change("app-0", f"new-{number}") for number in range(GROUPS)]
    targets = []
    for number in range(TARGETS):
        # Each target has its own copy of the texts, as after reading them from the database.
        changes = (
            replace(resource, diff=resource.diff.encode().decode())
            for resource in (variants[number % GROUPS], *common)
        )
        targets.append(
            make_target(
                "production", f"c{number}", make_invocation(make_result("manifest", *changes))
            )
        )
    return aggregate_targets(targets)


def _make_change(name: str, value: str) -> ResourceChange:
    sides = (
        "".join(f"{name}-key-{line:02}: {text:x<34}\n" for line in range(LINES))
        for text in ("old", value)
    )
    return assess_change(make_change(Action.MODIFY, f"ConfigMap/shop/{name}", *sides))
