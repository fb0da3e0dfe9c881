"""Turn a plan into the result that reports, rules and approvals read."""

import json
import math
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from foretell.model.change import Action, ResourceChange
from foretell.model.change_summary import assess_change
from foretell.model.diagnostic import Diagnostic
from foretell.model.digest import Key, abbreviate_plan_hashes
from foretell.model.finding import sort_findings
from foretell.model.impact import raise_impact
from foretell.model.inventory import CompareSettings
from foretell.model.result import PLAN_KIND, ChangeValues, KindResult, PolicySides, Unmasked
from foretell.reasons import Reason
from foretell.terraform.plan.attributes import list_attributes
from foretell.terraform.plan.findings import list_findings
from foretell.terraform.plan.hash import hash_plan
from foretell.terraform.plan.plan import ActionInvocation, Change, Deferred, FailedCheck, ParsedPlan
from foretell.terraform.plan.plan_text import (
    describe_reason,
    format_address,
    format_plan_text,
    format_update,
    list_change_notes,
    list_changed_outputs,
    list_changed_resources,
)
from foretell.terraform.plan.redaction import (
    DEFAULT_RULES,
    MaskingRules,
    redact_and_list_secrets,
    redact_references,
)
from foretell.terraform.plan.sides import format_sides, list_field_changes
from foretell.terraform.plan.values import ABSENT, escape_text
from foretell.terraform.plan.verdict import (
    PlanCategory,
    PlanVerdict,
    classify_plan,
)
from foretell.text.diff.unified import diff_texts
from foretell.text.exact_json import dumps
from foretell.text.wording import join_names, pluralize

_MAX_IN_NOTES: Final = 5
_RESULT_ACTIONS: Final = {
    ("create",): Action.ADD,
    ("update",): Action.MODIFY,
    ("delete",): Action.DELETE,
    ("delete", "create"): Action.REPLACE,
    ("create", "delete"): Action.REPLACE,
    ("create", "forget"): Action.ADD,
    ("forget", "create"): Action.ADD,
}


@dataclass(frozen=True, slots=True)
class PlanResult:
    """A masked result. `errored` means that the plan failed and is incomplete."""

    result: KindResult
    notes: tuple[str, ...] = ()
    errored: bool = False
    diagnostics: tuple[Diagnostic, ...] = ()

    def with_severities(self, settings: CompareSettings) -> "PlanResult":
        """Return the result with the severities of the setting `checks`. None turns a check off."""
        severities = dict(settings.checks)
        pairs = ((x, severities.get(x.check, x.severity)) for x in self.result.findings)
        findings = sort_findings(replace(x, severity=severity) for x, severity in pairs if severity)
        return replace(self, result=replace(self.result, findings=findings))


def make_plan_result(
    plan: ParsedPlan,
    *,
    key: Key | None = None,
    rules: MaskingRules = DEFAULT_RULES,
    exit_code: int | None = None,
    unguarded: Collection[str] = (),
) -> PlanResult:
    """Redact a plan and return its result.

    In the result, `content_hash` is the plan hash, or "" if there is no key or `plan` is already
    redacted. `diff` is the text of the plan, `current` and `proposed` are the changed objects, and
    `unmasked` is the input of the rules. For `exit_code`, see `classify_plan`, and for
    `unguarded`, `list_findings`. Raises InvalidRequest for a key under 32 bytes.
    """
    verdict = classify_plan(plan, exit_code)
    can_hash = key is not None and not plan.is_hcp_redacted and not plan.redacted
    redacted, secrets = redact_and_list_secrets(plan, rules)
    unmasked = _make_unmasked(redact_references(plan, rules), redacted, secrets)
    resources = tuple(
        raise_impact(change, values.fields)
        for change, values in zip(_make_resource_changes(redacted), unmasked.changes, strict=True)
    )
    return PlanResult(
        KindResult(
            kind=PLAN_KIND,
            current="".join(change.before for change in resources),
            proposed="".join(change.after for change in resources),
            has_changes=verdict.has_changes,
            content_hash=hash_plan(plan, key.secret) if key and can_hash else "",
            plan_key_id=key.id if key and can_hash else "",
            diff=format_plan_text(redacted, verdict),
            additions=sum(change.additions for change in resources),
            deletions=sum(change.deletions for change in resources),
            resources=resources,
            findings=list_findings(plan, redacted, rules, secrets, unguarded),
            policy=_make_policy_sides(redacted),
            unmasked=unmasked,
        ),
        notes=(*_list_notes(redacted, verdict), *_describe_failed_checks(redacted.checks)),
        errored=verdict.category is PlanCategory.ERRORED,
        diagnostics=tuple(_list_diagnostics(verdict)),
    )


def _list_diagnostics(verdict: PlanVerdict) -> Iterator[Diagnostic]:
    if verdict.incomplete_because:
        causes = ", ".join(verdict.incomplete_because)
        yield Diagnostic(Reason.INCOMPLETE_PLAN, f"the plan is incomplete: {causes}")
    if verdict.category is PlanCategory.NEEDS_ATTENTION:
        detail = "the plan has unknown actions, or does not prove that nothing changes"
        yield Diagnostic(Reason.INCOMPLETE_PLAN, detail)


def _list_notes(plan: ParsedPlan, verdict: PlanVerdict) -> Iterator[str]:
    if names := [format_address(change) for change in plan.drift if _is_real_drift(change)]:
        objects_were = pluralize(len(names), "object was", "objects were")
        yield f"{objects_were} changed outside of Terraform: {join_names(names, _MAX_IN_NOTES)}"
    yield from verdict.notes


def _is_real_drift(change: Change) -> bool:
    """A provider's first refresh turns the attributes that weren't set into empty ones."""
    sides = ((item.before, item.after) for item in list_attributes(change) if item.differs)
    has_values = any(side not in (ABSENT, "", [], {}) for pair in sides for side in pair)
    return has_values if change.actions == ("update",) else change.has_effect


def _describe_failed_checks(checks: Sequence[FailedCheck]) -> Iterator[str]:
    """Yield the address and first message of the first few failed checks."""
    for check in checks[:_MAX_IN_NOTES]:
        message = next(iter(check.messages), check.status)
        yield abbreviate_plan_hashes(f"{check.address}: {' '.join(message.split())}")


def _make_unmasked(plan: ParsedPlan, redacted: ParsedPlan, secrets: frozenset[str]) -> Unmasked:
    """Return the real values of `plan`, with its changes in the same order as for `redacted`."""
    pairs = zip((*redacted.changes, *redacted.outputs), (*plan.changes, *plan.outputs), strict=True)
    originals = {id(masked): original for masked, original in pairs}
    changes = tuple(
        ChangeValues(
            change.name, change.namespace, change.before or [], change.after or [], change.fields
        )
        for change in _make_resource_changes(redacted, lambda masked: originals[id(masked)])
    )
    sides = _make_policy_sides(plan)
    return Unmasked(sides.current, sides.proposed, changes, secrets)


def _make_policy_sides(plan: ParsedPlan) -> PolicySides:
    """Return the prior state and the plan as policy input. Omit the timestamp, which varies."""
    sections = {name: part for name, part in plan.document.items() if name != "timestamp"}
    document = _convert_to_native_numbers(sections)
    return PolicySides(document.get("prior_state"), document)


def _convert_to_native_numbers(document: dict[str, Any]) -> dict[str, Any]:
    """Return the document with `int` and `float` numbers, which policy rules can compare."""
    try:
        json.dumps(document)
    except (TypeError, ValueError):  # the document contains an `ExactNumber`
        converted: dict[str, Any] = json.loads(dumps(document), parse_float=_parse_float)
        return converted
    return document


def _parse_float(text: str) -> float | str:
    """Return a float, or the text if the number is too large for one."""
    number = float(text)
    return number if math.isfinite(number) else text


def _make_resource_changes(
    plan: ParsedPlan, substitute: Callable[[Change], Change] = lambda change: change
) -> Iterator[ResourceChange]:
    resources = list_changed_resources(plan)
    # A data source in a `check` block is read during every apply. That alone is no change.
    if all(change.actions == ("read",) for change in resources) and not list_changed_outputs(plan):
        resources = []
    for change in resources:
        real = substitute(change)
        text = format_update(change) if real is change else ""  # rules don't read it
        yield replace(make_resource_change(real, list_change_notes(change)), plan_text=text)
    for output in list_changed_outputs(plan):
        notes = (f"output {escape_text('+'.join(output.actions))}", *list_change_notes(output))
        yield make_resource_change(substitute(output), notes)
    yield from (_make_deferred_change(item) for item in plan.deferred)
    yield from (_make_provider_action_change(item) for item in plan.action_invocations)


def make_resource_change(
    change: Change, notes: tuple[str, ...], context: int = 3
) -> ResourceChange:
    """Convert a change of a redacted plan to a `ResourceChange` with a unified diff.

    `context` is the number of unchanged lines that the diff shows around each changed line.
    """
    before, after = format_sides(change)
    fields = list_field_changes(change)
    diff = diff_texts(before, after, names=("before", "after"), context=context, fields=fields)
    is_output = change.mode == "output"
    resource = ResourceChange(
        kind="output" if is_output else change.type,
        name=change.name if is_output else format_address(change),
        action=Action.NO_OP if is_output else _RESULT_ACTIONS.get(change.actions, Action.NO_OP),
        before=before,
        after=after,
        diff=diff.text,
        additions=diff.additions,
        deletions=diff.deletions,
        notes=notes,
        fields=fields,
        is_regenerated=change.is_routine,
        is_forgotten="forget" in change.actions,
        result_kind=PLAN_KIND,
    )
    return assess_change(resource)


def _make_deferred_change(item: Deferred) -> ResourceChange:
    name = format_address(item.change)
    return _make_one_line_change(
        item.change.type, name, f"deferred: {escape_text(describe_reason(item.reason))}"
    )


def _make_provider_action_change(item: ActionInvocation) -> ResourceChange:
    return _make_one_line_change(item.type, escape_text(item.address), "action to invoke")


def _make_one_line_change(kind: str, name: str, note: str) -> ResourceChange:
    """Return a change whose diff is one added comment line, `# <name> <note>`."""
    after = f"# {name} {note}\n"
    diff = diff_texts("", after, names=("before", "after"))
    return ResourceChange(
        kind=kind,
        name=name,
        action=Action.NO_OP,
        after=after,
        diff=diff.text,
        additions=diff.additions,
        notes=(note,),
        result_kind=PLAN_KIND,
    )
