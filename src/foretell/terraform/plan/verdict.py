"""Count what a plan changes, and classify it.

An empty list of changes isn't enough for the category "no-changes". For example, if Terraform says
that a plan needs an apply, but the plan lists nothing to do, its category is "needs-attention".
"""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import Final

from foretell.terraform.plan.plan import FORGET_AND_CREATE_ACTIONS, Change, ParsedPlan
from foretell.terraform.plan.redaction import list_child_objects, list_resources
from foretell.text.nested import get_map

_COUNT_FIELD_BY_ACTIONS: Final[dict[tuple[str, ...], str]] = {
    ("create",): "create",
    ("update",): "update",
    ("delete",): "delete",
}


_FIRST_VERSION_WITH_FULL_ADDRESSES: Final = (0, 13)
"""Older Terraform versions omit the module and the index from resource addresses in the state."""
_FIRST_VERSION_WITH_ALL_OUTPUTS: Final = (1, 6)


@dataclass(frozen=True, slots=True)
class Counts:
    """The number of changes of each type in a plan.

    `actions` counts the provider actions to invoke. `unknown` counts changes with an action that
    Foretell doesn't recognize.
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
    resources = list_resources(get_map(plan.document, "prior_state", "values", "root_module"))
    return bool(planned_addresses) and any(
        resource.get("mode") == "managed" and resource.get("address") not in planned_addresses
        for resource in resources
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
    if only_deletes and (plan.changes or not prior_state):
        return prior_state.get("outputs")
    return get_map(plan.document, "configuration", "root_module", "outputs")


class PlanCategory(StrEnum):
    """The category of a plan. If several apply, the plan gets the first one in this list."""

    ERRORED = "errored"
    INCOMPLETE = "incomplete"
    NEEDS_ATTENTION = "needs-attention"
    DESTRUCTIVE = "destructive"
    CHANGES = "changes"
    DRIFT_ONLY = "drift-only"
    NO_CHANGES = "no-changes"


@dataclass(frozen=True, slots=True)
class PlanVerdict:
    """A plan's category and counts. `notes` are messages to show, such as `failed checks: 2`."""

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
    category = _choose_category(plan, exit_code, counts, incomplete_reasons, drift_count)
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
    incomplete_reasons: tuple[str, ...],
    drift_count: int,
) -> PlanCategory:
    if exit_code == 1 or plan.errored is True:
        return PlanCategory.ERRORED
    if incomplete_reasons:
        return PlanCategory.INCOMPLETE
    if counts.unknown:
        return PlanCategory.NEEDS_ATTENTION
    if any(change.is_destructive for change in plan.changes):
        return PlanCategory.DESTRUCTIVE
    if counts.changes:
        return PlanCategory.CHANGES
    if not _proves_no_changes(plan, exit_code, drift_count):
        return PlanCategory.NEEDS_ATTENTION
    return PlanCategory.DRIFT_ONLY if drift_count else PlanCategory.NO_CHANGES


def _proves_no_changes(plan: ParsedPlan, exit_code: int | None, drift_count: int) -> bool:
    """Return whether a plan with `Counts.changes == 0` really changes nothing.

    With `-detailed-exitcode`, Terraform exits with 0 for an empty plan, and 2 if it needs an apply.
    """
    if plan.applyable is True or exit_code == 2:
        return _has_state_only_changes(plan, drift_count)
    is_reported_empty = plan.applyable is False or exit_code == 0
    return is_reported_empty or (_has_resource_sections(plan) and not plan.is_hcp_redacted)


def _has_state_only_changes(plan: ParsedPlan, drift_count: int) -> bool:
    """Return whether the plan has drift, or reads or drops a data source.

    Call this only if `Counts.changes` is 0. Terraform needs an apply to save these to the state.
    If it needs an apply for another reason, the plan has a change that Foretell doesn't recognize.
    """
    return drift_count > 0 or any(change.has_effect for change in plan.changes)


def _has_resource_sections(plan: ParsedPlan) -> bool:
    return "resource_changes" in plan.document or "planned_values" in plan.document


def _list_incomplete_reasons(plan: ParsedPlan) -> tuple[str, ...]:
    deferred = bool(plan.deferred or plan.deferred_action_invocations)
    targeted = not deferred and not plan.errored and is_partial(plan)
    reasons = {"targeted": targeted, "deferred": deferred}
    return tuple(reason for reason, applies in reasons.items() if applies)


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
