"""Write a masked plan as text, in the style of `terraform plan`.

Unlike Terraform, the text starts with the riskiest changes, and shows an update that many resources
share only once (see `ordering.py`). `format_plan_lines` lists the sections. A resource looks like:

      # aws_instance.web must be replaced
      # (cannot be updated in place)
    -/+ resource "aws_instance" "web" {
          ~ ami = "ami-1" -> "ami-2" # forces replacement
        }

Every string from the plan must go through `escape_text` or a function that calls it, such as
`format_address`. Otherwise a newline in a `for_each` key could forge a line of the text.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final

from foretell.errors import InvalidRequest
from foretell.model.results.change_summary import describe_outliers
from foretell.terraform.plan.labels import (
    describe_import,
    describe_reason,
    format_address,
    format_block_header,
    list_action_notes,
)
from foretell.terraform.plan.ordering import (
    group_moves,
    group_resources,
    have_identical_diffs,
    list_changed_outputs,
    make_action_sort_key,
    make_impact_sort_key,
)
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.terraform.plan.value_diff.attributes import (
    NO_DIFFERENCE_NOTE,
    find_tag_only_changes,
    format_block_body,
    is_update_without_difference,
    list_attributes,
    list_changed_paths,
)
from foretell.terraform.plan.value_diff.hcl import Line, escape_text
from foretell.terraform.plan.value_diff.value_changes import make_comment_line
from foretell.terraform.plan.verdict import PlanCategory, PlanVerdict
from foretell.text.wording import join_names, pluralize

_MAX_LISTED: Final = 20
_MAX_SIMILAR_LISTED: Final = 5
_SIGNS: Final = {
    ("delete", "create"): "-/+",
    ("create", "delete"): "+/-",
    ("create",): "+",
    ("update",): "~",
    ("delete",): "-",
    ("read",): "<=",
    ("create", "forget"): "+/.",
    ("forget", "create"): "./+",
}
_ACTION_PHRASES: Final = {
    ("delete", "create"): "must be replaced",
    ("create", "delete"): "must be replaced (the new object is created first)",
    ("create",): "will be created",
    ("update",): "will be updated in place",
    ("delete",): "will be destroyed",
    ("read",): "will be read during apply",
    ("create", "forget"): "will be created; the old object is removed from state and kept",
    ("forget", "create"): "will be created; the old object is removed from state and kept",
    ("forget",): "removed from state, object is kept",
    ("no-op",): "will be imported",
}
_BANNERS: Final = {
    PlanCategory.ERRORED: "The plan FAILED, so this is incomplete.",
    PlanCategory.INCOMPLETE: "PARTIAL plan",
    PlanCategory.NEEDS_ATTENTION: (
        "This plan NEEDS ATTENTION: Foretell does not understand all of it."
    ),
    PlanCategory.NO_CHANGES: "No changes.",
    PlanCategory.DRIFT_ONLY: "No changes, but objects have changed outside of this plan.",
}


def format_plan_text(
    plan: ParsedPlan, verdict: PlanVerdict, format_line: Callable[[Line], str] = Line.format_plain
) -> str:
    """Return a redacted plan as text, destructive changes first.

    Raises InvalidRequest if the plan isn't redacted, so no secret is printed by mistake.
    """
    return "\n".join(format_line(line) for line in format_plan_lines(plan, verdict)) + "\n"


def format_plan_lines(plan: ParsedPlan, verdict: PlanVerdict) -> Iterator[Line]:
    """Yield the lines of `format_plan_text`."""
    if not plan.redacted:
        raise InvalidRequest("only a redacted plan can be shown")

    blocks = (
        *_format_banner(verdict),
        _format_replacements(plan),
        *_format_resources(plan),
        _format_moves(plan),
        _format_outputs(plan),
        *_format_other_sections(plan),
        *_format_drift(plan, verdict),
        [Line(format_counts(verdict))],
    )

    separator: list[Line] = []  # an empty line before each block except the first
    for block in blocks:
        if lines := list(block):
            yield from separator + lines
            separator = [Line("")]


def _format_banner(verdict: PlanVerdict) -> Iterator[Iterable[Line]]:
    """Yield the blocks above the changes: the verdict's headline, if any, and its notes."""
    reasons = f" ({', '.join(verdict.incomplete_because)})" if verdict.incomplete_because else ""
    if verdict.category in _BANNERS:
        yield [Line(_BANNERS[verdict.category] + reasons)]
    yield [Line(f"Note: {escape_text(note)}.") for note in verdict.notes]


def list_replacements(plan: ParsedPlan) -> list[tuple[str, str]]:
    """Return (address, reason) for up to 20 replaced resources, then ("", "and N more").

    Return [] if the plan has only one change, which needs no summary.
    """
    shown = [change for change in plan.changes if change.is_shown]
    if len(shown) <= 1:
        return []

    replaced = sorted((change for change in shown if change.is_replace), key=make_impact_sort_key)
    entries = [
        (format_address(change), ", ".join(list_action_notes(change)))
        for change in replaced[:_MAX_LISTED]
    ]
    if len(replaced) > _MAX_LISTED:
        entries.append(("", f"and {len(replaced) - _MAX_LISTED} more"))
    return entries


def _format_replacements(plan: ParsedPlan) -> Iterator[Line]:
    if replacements := list_replacements(plan):
        yield Line("Replaced:")
        for address, reason in replacements:
            separator = ", " if address and reason else ""
            yield Line(f"  {address}{separator}{reason}")


def _format_resources(plan: ParsedPlan) -> Iterator[Iterable[Line]]:
    """Yield a block of lines for each resource, or each group of resources with the same update."""
    groups = [group for group in group_resources(plan) if not is_move_only(group[0])]
    paths_by_resource = {
        format_address(first): set(list_changed_paths(first))
        for first, *others in groups
        if not others
    }
    for group in groups:
        if len(group) == 1:
            yield format_resource(group[0])
        else:
            yield _format_similar_updates(group, paths_by_resource)


def is_move_only(change: Change) -> bool:
    """Return whether the resource only moves. Also True if it doesn't change at all."""
    return change.is_no_op and not change.is_imported


def format_resource(change: Change) -> Iterator[Line]:
    """Yield one change: what happens and why, then its attributes."""
    fallback_phrase = f"has unknown actions: {escape_text(', '.join(change.actions) or 'none')}"
    yield from _format_heading(change, _ACTION_PHRASES.get(change.actions, fallback_phrase))
    if change.actions != ("forget",) and not change.is_no_op:
        yield from _format_resource_block(change, _SIGNS.get(change.actions, "?"))


def format_update(change: Change) -> str:
    """Return the block of an updated or replaced resource for a diff viewer, or else "".

    Unlike a diff of two texts, it pairs the elements of a set, whose order changes with them.
    """
    if change.mode == "output" or not (change.is_replace or change.actions == ("update",)):
        return ""
    lines = _format_resource_block(change, _SIGNS[change.actions])
    return "".join(f"{line.format_diff()}\n" for line in lines)


def _format_similar_updates(
    changes: Sequence[Change], paths_by_resource: Mapping[str, set[str]]
) -> Iterator[Line]:
    """Yield the first update and the total count, then one line for the others.

    `paths_by_resource` has the changed paths of each resource outside the groups. If one changes
    this group's attributes and others too, a note says so: `x.a also changes timeout`.
    """
    first, *others = changes
    note = f"the same change on {len(changes)} resources"
    if find_tag_only_changes(first):
        note = f"only these tags change, on {len(changes)} resources"
        if not have_identical_diffs(changes):
            note += ". Values are from the first resource"

    yield from _format_heading(first, _ACTION_PHRASES[first.actions])
    yield Line(f"({note})", "#")
    if outliers := describe_outliers(set(list_changed_paths(first)), paths_by_resource):
        yield Line(f"({outliers})", "#")
    yield from _format_resource_block(first, "~")
    addresses = join_names([format_address(change) for change in others], _MAX_SIMILAR_LISTED)
    yield Line(f"the same for {addresses}", "#")


def _format_heading(change: Change, action_phrase: str) -> Iterator[Line]:
    """Yield the comment above a resource's diff, such as `# x.a will be created`, with reasons."""
    yield Line(f"{format_address(change)} {action_phrase}", "#", is_heading=True)
    if change.reason:
        yield Line(f"({escape_text(describe_reason(change.reason))})", "#")
    if change.is_moved:
        yield Line(f"(moved from {escape_text(change.previous_address)})", "#")
    if change.is_imported:
        yield Line(f"(imported from {describe_import(change)})", "#")


def _format_resource_block(change: Change, sign: str) -> Iterator[Line]:
    yield Line(format_block_header(change), sign)
    collapse_unknown = change.is_replace or "create" in change.actions
    attributes = list_attributes(change)
    if is_update_without_difference(change, attributes):
        yield make_comment_line(NO_DIFFERENCE_NOTE).indent()
    yield from (
        line.indent() for line in format_block_body(attributes, collapse_unknown=collapse_unknown)
    )
    yield Line("}", "")


def _format_moves(plan: ParsedPlan) -> Iterator[Line]:
    moves = [change for change in plan.changes if change.is_moved and is_move_only(change)]
    if moves:
        yield Line("Moved, otherwise unchanged:")
        yield from map(Line, _describe_moves(moves))


def _describe_moves(moves: list[Change]) -> Iterator[str]:
    """Yield `old -> new` for each move. Resources that move with their module share a line."""
    for (old, new), group in sorted(group_moves(moves).items()):
        if len(group) == 1:
            (move,) = group
            yield f"  {escape_text(move.previous_address)} -> {escape_text(move.address)}"
        else:
            prefixes = (escape_text(prefix) or "the root module" for prefix in (old, new))
            yield f"  {' -> '.join(prefixes)} ({len(group)} objects)"


def _format_outputs(plan: ParsedPlan) -> Iterator[Line]:
    changed = list_changed_outputs(plan)
    if changed:
        yield Line("Changes to outputs:")
        for output in changed:
            yield from _format_output(output)


def _format_output(change: Change) -> Iterator[Line]:
    """Yield the lines of one output, starting with its name."""
    (attribute,) = list_attributes(change)
    if not attribute.differs:
        yield Line(f"{escape_text(change.name)} = (unchanged value)", "~")
        return
    first, *others = format_block_body([attribute], collapse_unknown=False)
    yield first._replace(text=f"{escape_text(change.name)} = {first.text}")
    yield from others


def _format_other_sections(plan: ParsedPlan) -> Iterator[Iterable[Line]]:
    """Yield the lists of provider actions, deferred changes and failed checks."""
    actions = [escape_text(action.address) for action in plan.action_invocations]
    deferred = [
        f"{escape_text(deferral.change.address)} ({escape_text(describe_reason(deferral.reason))})"
        for deferral in plan.deferred
    ]
    deferred += [escape_text(action.address) for action in plan.deferred_action_invocations]
    failed_checks = [
        f"{escape_text(check.address)} ({escape_text(check.status)}): {escape_text(message)}"
        for check in plan.checks
        for message in check.messages or ("no message",)
    ]
    yield _format_titled_list("Actions to invoke:", actions)
    yield _format_titled_list("Deferred to a later plan:", deferred)
    yield _format_titled_list("Failed checks:", failed_checks)


def _format_drift(plan: ParsedPlan, verdict: PlanVerdict) -> Iterator[Iterable[Line]]:
    """Yield the list of drifted objects, or their diffs if the plan has drift but no changes."""
    drifted = [change for change in plan.drift if change.has_effect]
    if verdict.category is not PlanCategory.DRIFT_ONLY:
        yield _format_titled_list(
            "Changed outside of this plan:", [escape_text(change.address) for change in drifted]
        )
        return

    for change in sorted(drifted, key=make_action_sort_key):
        if change.is_no_op:
            yield _format_heading(change, "has moved")
        else:
            action_phrase = "has been deleted" if change.is_destructive else "has changed"
            block = _format_resource_block(change, _SIGNS.get(change.actions, "~"))
            yield [*_format_heading(change, action_phrase), *block]


def _format_titled_list(title: str, items: list[str]) -> Iterator[Line]:
    if items:
        yield Line(title)
        yield from (Line(f"  {item}") for item in items[:_MAX_LISTED])
    if len(items) > _MAX_LISTED:
        yield Line(f"  and {len(items) - _MAX_LISTED} more")


def format_counts(verdict: PlanVerdict) -> str:
    """Return Terraform's "Plan: …" line, with additional counts if they aren't 0."""
    counts = verdict.counts
    totals = f"{counts.add} to add, {counts.update} to change, {counts.destroy} to destroy"
    if counts.replace:
        totals += f" (with {pluralize(counts.replace, 'replacement')})"
    other_counts = {
        "to import": counts.import_,
        "to move": counts.move,
        "to forget": counts.forget,
        "to read": counts.read,
        "deferred": counts.deferred,
        "unknown": counts.unknown,
    }
    parts = [totals, *(f"{number} {label}" for label, number in other_counts.items() if number)]
    if counts.outputs:
        parts.append(f"{pluralize(counts.outputs, 'output')} to change")
    if counts.actions:
        parts.append(f"{pluralize(counts.actions, 'action')} to invoke")
    return f"Plan: {', '.join(parts)}."
