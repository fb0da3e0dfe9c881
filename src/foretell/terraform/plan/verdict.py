"""Count the changes of a plan, and classify it. The entry point is `classify_plan`.

A wrong "No changes" is the worst result, so an empty list of changes isn't enough for that
category. A plan made with `-target` is "incomplete". And if Terraform reports that a plan needs an
apply, but the plan lists nothing to do, its category is "needs-attention".
"""

import re
from collections import Counter
from collections.abc import Iterator
from enum import StrEnum
from typing import Final

from foretell.frozen import Frozen, asdict
from foretell.terraform.plan.plan import (
    FORGET_AND_CREATE_ACTIONS,
    Change,
    ParsedPlan,
    list_child_objects,
    list_prior_resources,
)
from foretell.text.nested import get_map

_COUNT_FIELD_BY_ACTIONS: Final[dict[tuple[str, ...], str]] = {
    ("create",): "create",
    ("update",): "update",
    ("delete",): "delete",
}

# The exit codes of `terraform plan -detailed-exitcode`.
_EXIT_NO_CHANGES: Final = 0
_EXIT_ERROR: Final = 1
_EXIT_NEEDS_APPLY: Final = 2

_FIRST_VERSION_WITH_FULL_ADDRESSES: Final = (0, 13)
"""Older Terraform versions omit the module and the index from resource addresses in the state."""
_FIRST_VERSION_WITH_ALL_OUTPUTS: Final = (1, 6)
"""A missing output counts as a sign of a partial plan only from this version on."""


class Counts(Frozen):
    """The number of changes of each type in a plan.

    One change can count twice: for example, as `move` and as `update`.

    Attributes:
        actions: The provider actions to invoke.
        unknown: The changes with an action that Foretell doesn't recognize.
    """

    create: int = 0
    update: int = 0
    replace: int = 0
    delete: int = 0
    import_: int = 0
    move: int = 0
    forget: int = 0
    read: int = 0
    outputs: int = 0
    deferred: int = 0
    actions: int = 0
    unknown: int = 0

    def to_dict(self) -> dict[str, int]:
        """Return the counts by field name, with `import_` renamed to `import`."""
        return {name.rstrip("_"): value for name, value in asdict(self).items()}

    @property
    def changes(self) -> int:
        """The number of changes that an apply would make, without reads and deferred changes."""
        return sum(self.to_dict().values()) - self.read - self.deferred

    @property
    def add(self) -> int:
        """The number that Terraform prints as "to add": creations and replacements."""
        return self.create + self.replace

    @property
    def destroy(self) -> int:
        """The number that Terraform prints as "to destroy": deletions and replacements."""
        return self.delete + self.replace


class PlanCategory(StrEnum):
    """The category of a plan. If several apply, the plan gets the first one in this list."""

    ERRORED = "errored"
    INCOMPLETE = "incomplete"
    NEEDS_ATTENTION = "needs-attention"
    DESTRUCTIVE = "destructive"
    CHANGES = "changes"
    DRIFT_ONLY = "drift-only"
    NO_CHANGES = "no-changes"


class PlanVerdict(Frozen):
    """A plan's category and counts.

    Attributes:
        destructive: Whether the plan destroys anything, even if it has another category.
        incomplete_because: "targeted" or "deferred". It is empty for a complete plan.
        drift_count: The number of resources that changed outside of Terraform.
        notes: Messages to show, such as "failed checks: 2".
    """

    category: PlanCategory
    counts: Counts
    destructive: bool
    incomplete_because: tuple[str, ...]
    drift_count: int
    notes: tuple[str, ...] = ()

    @property
    def has_changes(self) -> bool | None:
        """Whether an apply would change anything, or None if that's unknown."""
        if self.counts.changes > self.counts.unknown:  # at least one change is recognized
            return True
        if self.category in (PlanCategory.NO_CHANGES, PlanCategory.DRIFT_ONLY):
            return False
        return None


def classify_plan(plan: ParsedPlan, exit_code: int | None = None) -> PlanVerdict:
    """Return the plan's category and counts.

    `exit_code` is the exit code of `terraform plan -detailed-exitcode`, if known: 0 means no
    changes, 1 an error, and 2 changes.
    """
    counts = count_changes(plan)
    incomplete_reasons = _list_incomplete_reasons(plan)
    drift_count = sum(change.has_effect for change in plan.drift)
    category = _choose_category(
        plan, exit_code, counts, is_incomplete=bool(incomplete_reasons), has_drift=drift_count > 0
    )
    return PlanVerdict(
        category=category,
        counts=counts,
        destructive=any(change.is_destructive for change in plan.changes),
        incomplete_because=incomplete_reasons,
        drift_count=drift_count,
        notes=tuple(_list_notes(plan, category, counts)),
    )


def _choose_category(
    plan: ParsedPlan,
    exit_code: int | None,
    counts: Counts,
    *,
    is_incomplete: bool,
    has_drift: bool,
) -> PlanCategory:
    if exit_code == _EXIT_ERROR or plan.errored is True:
        return PlanCategory.ERRORED
    if is_incomplete:
        return PlanCategory.INCOMPLETE
    if counts.unknown:
        return PlanCategory.NEEDS_ATTENTION
    if any(change.is_destructive for change in plan.changes):
        return PlanCategory.DESTRUCTIVE
    if counts.changes:
        return PlanCategory.CHANGES

    if not _proves_no_changes(plan, exit_code, has_drift=has_drift):
        return PlanCategory.NEEDS_ATTENTION
    return PlanCategory.DRIFT_ONLY if has_drift else PlanCategory.NO_CHANGES


def _proves_no_changes(plan: ParsedPlan, exit_code: int | None, *, has_drift: bool) -> bool:
    """Return whether a plan with `Counts.changes == 0` really changes nothing."""
    if plan.applyable is True or exit_code == _EXIT_NEEDS_APPLY:
        # Terraform needs an apply to save drift to the state, or to read or drop a data source.
        # Without one of these, the plan has a change that Foretell doesn't recognize.
        return has_drift or any(change.has_effect for change in plan.changes)
    if plan.applyable is False or exit_code == _EXIT_NO_CHANGES:
        return True

    # Terraform has reported neither, so rely on the JSON, unless it may be missing changes.
    return _has_resource_sections(plan) and not plan.is_hcp_redacted


def _has_resource_sections(plan: ParsedPlan) -> bool:
    return "resource_changes" in plan.document or "planned_values" in plan.document


def _list_incomplete_reasons(plan: ParsedPlan) -> tuple[str, ...]:
    if plan.deferred or plan.deferred_action_invocations:
        return ("deferred",)
    if not plan.errored and is_partial(plan):
        return ("targeted",)
    return ()


def _list_notes(plan: ParsedPlan, category: PlanCategory, counts: Counts) -> Iterator[str]:
    if category is PlanCategory.NEEDS_ATTENTION and not counts.unknown:
        yield _explain_inconclusive_plan(plan)
    if plan.checks:
        yield f"failed checks: {len(plan.checks)}"


def _explain_inconclusive_plan(plan: ParsedPlan) -> str:
    """Return why the result is unknown although the plan lists no changes."""
    if plan.is_hcp_redacted:
        return "the plan lists no changes, but HCP Terraform's redacted JSON is not complete"
    if _has_resource_sections(plan):
        return "the plan needs an apply, but lists no changes"
    return "this JSON lists no resources: pass the output of `terraform show -json PLANFILE`"


def count_changes(plan: ParsedPlan) -> Counts:
    """Count the changes of a plan."""
    counts: Counter[str] = Counter()
    for change in plan.changes:
        if field_name := _choose_count_field(change):
            counts[field_name] += 1
        counts["move"] += change.is_moved
        counts["import_"] += change.is_imported
        counts["forget"] += "forget" in change.actions

    for output in plan.outputs:
        if not output.is_no_op:
            counts["outputs"] += 1
            counts["unknown"] += not output.has_known_actions

    return Counts(
        **counts,
        deferred=len(plan.deferred) + len(plan.deferred_action_invocations),
        actions=len(plan.action_invocations),
    )


def _choose_count_field(change: Change) -> str | None:
    """Return the field of `Counts` for the change's main action, or None if it isn't counted."""
    if not change.has_known_actions:
        return "unknown"
    if change.actions == ("read",):
        return "read"
    if change.mode == "data" or change.is_ephemeral:
        return None  # these don't create, change or destroy anything
    if change.is_replace:
        return "replace"
    if change.actions in FORGET_AND_CREATE_ACTIONS:
        return "create"
    return _COUNT_FIELD_BY_ACTIONS.get(change.actions)


def is_partial(plan: ParsedPlan) -> bool:
    """Return whether the plan lacks resources or outputs, as after `-target` or `-exclude`.

    Terraform 1.8 and newer report this in `complete`. For older versions and OpenTofu, look for
    missing entries: a full plan lists every resource of the prior state and every output, changed
    or not.
    """
    if plan.complete is not None:
        return not plan.complete
    return not plan.is_hcp_redacted and (_lacks_resources(plan) or _lacks_outputs(plan))


def _read_terraform_version(plan: ParsedPlan) -> tuple[int, int]:
    """Return (major, minor), or (0, 0) if the plan doesn't say."""
    match = re.match(r"(\d+)\.(\d+)", plan.terraform_version)
    return (int(match[1]), int(match[2])) if match else (0, 0)


def _lacks_resources(plan: ParsedPlan) -> bool:
    """Return whether the changes omit a resource of the prior state.

    Returns False if the plan lists no changes at all, as in a refresh-only plan.
    """
    if _read_terraform_version(plan) < _FIRST_VERSION_WITH_FULL_ADDRESSES:
        return False
    planned_addresses = {change.address for change in plan.changes}
    return bool(planned_addresses) and any(
        resource.get("mode") == "managed" and resource.get("address") not in planned_addresses
        for resource in list_prior_resources(plan)
    )


def _lacks_outputs(plan: ParsedPlan) -> bool:
    """Return whether the plan omits an output that a full plan would list."""
    if _read_terraform_version(plan) < _FIRST_VERSION_WITH_ALL_OUTPUTS:
        return False
    listed = {output.name for output in plan.outputs}
    return any(name not in listed for name, _ in list_child_objects(_list_expected_outputs(plan)))


def _list_expected_outputs(plan: ParsedPlan) -> object:
    """Return the outputs that a full plan would list.

    These are the outputs in the configuration. If the plan looks like one from `plan -destroy`,
    they're the outputs in the prior state.
    """
    prior_state = get_map(plan.document, "prior_state", "values")
    only_deletes = all("delete" in change.actions for change in plan.changes)
    # Without any changes, it can only be a destroy plan if there is nothing to destroy.
    looks_like_destroy = only_deletes if plan.changes else not prior_state
    if looks_like_destroy:
        return prior_state.get("outputs")
    return get_map(plan.document, "configuration", "root_module", "outputs")
