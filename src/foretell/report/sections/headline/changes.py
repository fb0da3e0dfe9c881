"""The headlines for a change that has no problems. The first form that fits is used.

    wiki is removed from staging
    wiki is scaled to 0 on staging
    web renders again on staging
    loyalty is added to staging
    web 1.8.2 → 1.9.0 on prod             (see `versions.py`)
    orders: replicas 2 → 3 on prod
    orders and menu change on prod

A result of None means that the form doesn't fit. The forms are ordered from alarming to routine,
and the last one fits any change, so add a new form above it.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from foretell.model.change import Action, Effect, ResourceChange
from foretell.model.change_summary import shorten_value
from foretell.model.impact import scales_to_zero
from foretell.model.rollup import TargetRollup
from foretell.model.versions import is_checksum
from foretell.reasons import Reason
from foretell.report.changes.application_names import is_stack
from foretell.report.changes.applications import ApplicationChange
from foretell.report.changes.quoting import quote_change, quote_name
from foretell.report.changes.sentences import name_field
from foretell.report.sections.headline.context import (
    WITH_OTHER_CHANGES,
    HeadlineContext,
    HeadlineSubject,
    Occurrence,
    list_targets,
    make_subject,
)
from foretell.report.sections.headline.model import DisplayStatus, Headline
from foretell.report.sections.headline.versions import describe_new_version
from foretell.text.diff.fields import FieldAction, FieldChange

_TERRAFORM_VERBS = {
    Action.ADD: "add",
    Action.MODIFY: "change",
    Action.REPLACE: "replace",
    Action.DELETE: "destroy",
}


class _FieldEdit(NamedTuple):
    name: str
    old: str
    new: str


def describe_main_change(context: HeadlineContext) -> Headline | None:
    """Return the headline for the most serious change, or None if nothing changes."""
    applications = context.applications
    removed = [application for application in applications if application.is_removed]
    if removed:
        return _mention_other_changes(context, describe_removal(context, removed), named=removed)

    if headline := _describe_scale_to_zero(context) or _describe_repair(context):
        return headline
    if not applications:
        return None

    # Kustomize regenerates a ConfigMap under a new name, which isn't a real deletion.
    has_deletions = any(
        change.effect is Effect.DELETED and not change.is_regenerated
        for application in applications
        for change in application.changes
    )
    added = [application for application in applications if application.is_added]
    if added and not has_deletions:
        return _mention_other_changes(context, _describe_addition(context, added), named=added)

    status = DisplayStatus.DELETES if has_deletions else DisplayStatus.CHANGED
    if headline := describe_new_version(context):
        return headline.with_status(status)
    headline = _describe_single_field(context) or _describe_any_change(context)
    return context.add_ending(headline).with_status(status)


def describe_removal(context: HeadlineContext, removed: Sequence[ApplicationChange]) -> Headline:
    """Return "wiki is removed from staging"."""
    # The alerts below list the clusters, so the headline names at most two.
    destination = context.destinations.locate(list_targets(removed), limit=2, preposition="from")
    text = _name_applications(removed).with_verb("is removed", "are removed") + destination
    headline = Headline(text, DisplayStatus.DELETES, destination, names_removal=True)
    if destination:
        return headline
    return context.add_destination(headline, list_targets(removed), preposition="from")


def _describe_scale_to_zero(context: HeadlineContext) -> Headline | None:
    stopped = [
        Occurrence(rollup, change)
        for rollup in context.targets
        for change in rollup.resources
        if scales_to_zero(change)
    ]
    if not stopped:
        return None

    if headline := _describe_single_field(context):  # "wiki: replicas 2 → 0" is more precise
        return headline.with_status(DisplayStatus.DELETES)

    names = {
        context.destinations.namer.name_change(rollup, change)
        for rollup, change in stopped
        if change
    }
    named = [application for application in context.applications if application.name in names]
    headline = context.write_clause(stopped, "is scaled to 0", plural="are scaled to 0")
    return _mention_other_changes(context, headline, named).with_status(DisplayStatus.DELETES)


def _describe_repair(context: HeadlineContext) -> Headline | None:
    repaired = [Occurrence(rollup) for rollup in context.targets if _is_repaired(rollup)]
    if not repaired:
        return None

    headline = context.write_clause(repaired, "renders again", plural="render again")
    if any(rollup.has_changes and not _is_repaired(rollup) for rollup in context.targets):
        return context.add_ending(headline, WITH_OTHER_CHANGES)
    return headline


def _is_repaired(rollup: TargetRollup) -> bool:
    """Return whether the target fails to render at the base, but renders at the head."""
    return any(diagnostic.reason is Reason.REPAIRED for diagnostic in rollup.diagnostics)


def _describe_addition(context: HeadlineContext, added: Sequence[ApplicationChange]) -> Headline:
    text = _name_applications(added).with_verb("is added", "are added")
    return context.add_destination(Headline(text), list_targets(added), preposition="to")


def _describe_single_field(context: HeadlineContext) -> Headline | None:
    edit = _find_only_edit(
        change for application in context.applications for change in application.significant_changes
    )
    if edit is None:
        return None

    # Numbers stay plain. `quote_change` would put 0 in backticks.
    quoted_old, quoted_new = quote_change(edit.old, edit.new)
    old = edit.old if edit.old.isdecimal() else quoted_old
    new = edit.new if edit.new.isdecimal() else quoted_new

    subject = _name_applications(context.applications)
    text = f"{subject.text}: {quote_name(edit.name)} {old} → {new}"
    headline = Headline(text, new_value=edit.new)
    return context.add_destination(headline, list_targets(context.applications))


def _find_only_edit(changes: Iterable[ResourceChange]) -> _FieldEdit | None:
    """Return the one edit that all changes consist of, apart from checksums, or None."""
    edits = set()
    for change in changes:
        if change.effect is not Effect.UPDATED or not change.fields:
            return None
        for field in change.fields:
            if is_checksum(field):
                continue
            edit = _make_short_edit(field)
            if edit is None:
                return None
            edits.add(edit)
    return edits.pop() if len(edits) == 1 else None


def _make_short_edit(field: FieldChange) -> _FieldEdit | None:
    """Return None unless the field changes from one short, unmasked value to another."""
    if field.action is not FieldAction.MODIFY or field.text_line:
        return None

    old = shorten_value(field.old)
    new = shorten_value(field.new)
    if old is None or new is None or old == new:
        return None
    return _FieldEdit(name_field(field.path), old, new)


def _describe_any_change(context: HeadlineContext) -> Headline:
    """Return "web changes on prod", or for one Terraform stack, "shop on prod: 4 to add"."""
    subject = _name_applications(context.applications)
    targets = list_targets(context.applications)
    if not subject.is_plural and all(map(is_stack, targets)):
        summary, *differing = set(map(_summarize_terraform, targets))
        if summary and not differing:
            return context.add_destination(Headline(subject.text), targets).append(f": {summary}")
    return context.add_destination(Headline(subject.with_verb("changes", "change")), targets)


def _summarize_terraform(rollup: TargetRollup) -> str:
    """Return Terraform's own summary: "4 to add, 5 to change"."""
    counts = Counter(change.action for change in rollup.resources)
    parts = (f"{counts[key]:,} to {verb}" for key, verb in _TERRAFORM_VERBS.items() if counts[key])
    return ", ".join(parts)


def _name_applications(applications: Sequence[ApplicationChange]) -> HeadlineSubject:
    names = [application.name for application in applications]
    return make_subject(names, list_targets(applications))


def _mention_other_changes(
    context: HeadlineContext, headline: Headline, named: Sequence[ApplicationChange]
) -> Headline:
    """Add the ending to a headline that describes only the `named` applications."""
    has_others = len(named) < len(context.applications) or any(map(_is_repaired, context.targets))
    return context.add_ending(headline, WITH_OTHER_CHANGES if has_others else "")
