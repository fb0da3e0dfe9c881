"""Turn a Terraform plan into the result that reports, policy rules and approvals read.

`make_plan_result` works with three versions of the plan:

- The original is hashed for approvals, and checked for findings.
- The redacted plan has its secrets masked. All texts for reports come from it.
- The plan for rules has real values, except those that `redact_references` masks. Its values go
  into `KindResult.unmasked`, and its changed fields can raise the impact of a change.

`resources` and `unmasked.changes` correspond by position. The order depends on the values, so both
have that of the redacted plan.
"""

import json
import math
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Any, Final

from foretell.frozen import Frozen, replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.digest import Key, abbreviate_plan_hashes
from foretell.model.finding import sort_findings
from foretell.model.inputs.inventory import CompareSettings
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.results.impact import raise_impact
from foretell.model.results.result import PLAN_KIND, ChangeValues, KindResult, PolicySides, Unmasked
from foretell.reasons import Reason
from foretell.terraform.plan.findings import list_findings
from foretell.terraform.plan.hash import hash_plan
from foretell.terraform.plan.labels import describe_reason, format_address, list_change_notes
from foretell.terraform.plan.ordering import list_changed_outputs, list_changed_resources
from foretell.terraform.plan.plan import ActionInvocation, Change, Deferred, FailedCheck, ParsedPlan
from foretell.terraform.plan.plan_text import format_plan_text, format_update
from foretell.terraform.plan.redaction import (
    DEFAULT_RULES,
    MaskingRules,
    redact_and_list_secrets,
    redact_references,
)
from foretell.terraform.plan.sides import format_sides, list_field_changes
from foretell.terraform.plan.value_diff.attributes import list_attributes
from foretell.terraform.plan.value_diff.hcl import ABSENT, escape_text
from foretell.terraform.plan.verdict import PlanCategory, PlanVerdict, classify_plan
from foretell.text.diff.unified import diff_texts
from foretell.text.exact_json import dumps
from foretell.text.wording import join_names, pluralize

_INCOMPLETE_CAUSES: Final = {
    "deferred": "Terraform deferred some changes to a later plan",
    "targeted": "it covers only some resources, as with `-target`",
}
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


class PlanResult(Frozen):
    """A masked result. `errored` means that the plan failed and is incomplete."""

    result: KindResult
    notes: tuple[str, ...] = ()
    errored: bool = False
    diagnostics: tuple[Diagnostic, ...] = ()

    def with_severities(self, settings: CompareSettings) -> PlanResult:
        """Return the result with the severities of the setting `checks`. None turns a check off."""
        severities = dict(settings.checks)
        findings = []
        for finding in self.result.findings:
            if severity := severities.get(finding.check, finding.severity):
                findings.append(replace(finding, severity=severity))
        return replace(self, result=replace(self.result, findings=sort_findings(findings)))


def make_plan_result(
    plan: ParsedPlan,
    *,
    key: Key | None = None,
    rules: MaskingRules = DEFAULT_RULES,
    exit_code: int | None = None,
    unguarded: Collection[str] = (),
) -> PlanResult:
    """Redact a plan and return its result.

    In the result, `diff` is the text of the plan, and `current` and `proposed` are the changed
    objects before and after.

    Args:
        key: The key for the plan hash, `content_hash`. The hash is "" if there is no key, or if
            Foretell or HCP Terraform has already redacted `plan`.
        exit_code: The exit code of `terraform plan`, if known. See `classify_plan`.
        unguarded: The addresses of the resource blocks that have lost their `prevent_destroy`.

    Raises:
        InvalidRequest: The key is shorter than 32 bytes.
    """
    verdict = classify_plan(plan, exit_code)
    hash_key = None if plan.is_hcp_redacted or plan.redacted else key

    redacted, secrets = redact_and_list_secrets(plan, rules)
    masked = list(_make_resource_changes(redacted))
    unmasked = _make_unmasked(redact_references(plan, rules), redacted, masked, secrets)
    resources = tuple(
        raise_impact(change, values.fields)
        for change, values in zip(masked, unmasked.changes, strict=True)
    )

    return PlanResult(
        KindResult(
            kind=PLAN_KIND,
            current="".join(change.before for change in resources),
            proposed="".join(change.after for change in resources),
            has_changes=verdict.has_changes,
            content_hash=hash_plan(plan, hash_key.secret) if hash_key else "",
            plan_key_id=hash_key.id if hash_key else "",
            diff=format_plan_text(redacted, verdict),
            additions=sum(change.additions for change in resources),
            deletions=sum(change.deletions for change in resources),
            resources=resources,
            findings=list_findings(plan, redacted, rules, secrets, unguarded=unguarded),
            policy=_make_policy_sides(redacted),
            unmasked=unmasked,
        ),
        notes=(*_list_notes(redacted, verdict), *_describe_failed_checks(redacted.checks)),
        errored=verdict.category is PlanCategory.ERRORED,
        diagnostics=tuple(_list_diagnostics(verdict)),
    )


def _list_diagnostics(verdict: PlanVerdict) -> Iterator[Diagnostic]:
    if verdict.incomplete_because:
        causes = ", ".join(_INCOMPLETE_CAUSES[cause] for cause in verdict.incomplete_because)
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
    """Return whether a drift entry is more than a difference between unset and empty values.

    A provider's first refresh turns the attributes that weren't set into empty ones.
    """
    if change.actions != ("update",):
        return change.has_effect

    empty_values: tuple[object, ...] = (ABSENT, "", [], {})
    return any(
        attribute.before not in empty_values or attribute.after not in empty_values
        for attribute in list_attributes(change)
        if attribute.differs
    )


def _describe_failed_checks(checks: Sequence[FailedCheck]) -> Iterator[str]:
    """Yield the address and first message of the first few failed checks, and count the rest."""
    for check in checks[:_MAX_IN_NOTES]:
        message = next(iter(check.messages), check.status)
        yield abbreviate_plan_hashes(f"{check.address}: {' '.join(message.split())}")
    if count := len(checks[_MAX_IN_NOTES:]):
        yield pluralize(count, "more check has failed", "more checks have failed")


def pair_with_originals(plan: ParsedPlan, redacted: ParsedPlan) -> Callable[[Change], Change]:
    """Return a function that finds the change of `plan` for one of `redacted`."""
    pairs = zip((*redacted.changes, *redacted.outputs), (*plan.changes, *plan.outputs), strict=True)
    originals = {id(masked): original for masked, original in pairs}
    return lambda masked: originals[id(masked)]


def _make_unmasked(
    plan: ParsedPlan,
    redacted: ParsedPlan,
    masked: Sequence[ResourceChange],
    secrets: frozenset[str],
) -> Unmasked:
    """Return the real values of `plan` for the `masked` changes, which are those of `redacted`."""
    get_original = pair_with_originals(plan, redacted)
    real = list(masked)
    for index, reported in enumerate(list_reported_changes(redacted)):
        if (original := get_original(reported)) != reported:
            real[index] = make_resource_change(original, masked[index].notes)

    changes = tuple(
        ChangeValues(
            change.name,
            change.namespace,
            change.before or [],
            change.after or [],
            fields=change.fields,
        )
        for change in real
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
    except TypeError, ValueError:  # the document contains an `ExactNumber`
        converted: dict[str, Any] = json.loads(dumps(document), parse_float=_parse_float)
        return converted
    return document


def _parse_float(text: str) -> float | str:
    """Return a float, or the text if the number is too large for one."""
    number = float(text)
    return number if math.isfinite(number) else text


def list_reported_changes(redacted: ParsedPlan) -> list[Change]:
    """Return the changes of resources and outputs, in the order of a result's `resources`."""
    resources = list_changed_resources(redacted)
    outputs = list_changed_outputs(redacted)
    # A data source in a `check` block is read during every apply. That alone is no change.
    if not outputs and all(change.actions == ("read",) for change in resources):
        return []
    return [*resources, *outputs]


def _make_resource_changes(redacted: ParsedPlan) -> Iterator[ResourceChange]:
    """Yield the changed resources, then outputs, deferred changes and provider actions."""
    for change in list_reported_changes(redacted):
        notes = list_change_notes(change)
        if change.mode == "output":
            action = f"output {escape_text('+'.join(change.actions))}"
            yield make_resource_change(change, (action, *notes))
        else:
            yield replace(make_resource_change(change, notes), plan_text=format_update(change))

    yield from map(_make_deferred_change, redacted.deferred)
    yield from map(_make_provider_action_change, redacted.action_invocations)


def make_resource_change(
    change: Change, notes: tuple[str, ...], context: int = 3
) -> ResourceChange:
    """Convert a change to a `ResourceChange` with a unified diff. This masks nothing.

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


def _make_deferred_change(deferred: Deferred) -> ResourceChange:
    note = f"deferred: {escape_text(describe_reason(deferred.reason))}"
    return _make_one_line_change(deferred.change.type, format_address(deferred.change), note)


def _make_provider_action_change(action: ActionInvocation) -> ResourceChange:
    return _make_one_line_change(action.type, escape_text(action.address), "action to invoke")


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
