"""Write the first line of a report: one clause, whose subject is an application or a stack.

`_Writer.write` tries the forms in order, the most urgent first. docs/reference/reports.md has them.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple

from foretell.model.commit import CommitReport
from foretell.model.finding import Check, Finding, Severity
from foretell.model.impact import (
    MINOR_RANK,
    qualify_kind,
    rank_by_risk,
    scales_to_zero,
    shorten_value,
)
from foretell.model.plan import PlanReason, PlanStatus
from foretell.model.result import Action, Effect, ResourceChange, Status
from foretell.model.rollup import TargetRollup
from foretell.model.summary import Summary, TargetCategory, classify_target
from foretell.model.verdict import VerdictStatus
from foretell.model.versions import NewVersions, is_checksum
from foretell.reasons import Reason
from foretell.report.changes.application_names import is_stack
from foretell.report.changes.applications import ApplicationChange
from foretell.report.changes.destinations import Destinations, join_applications
from foretell.report.changes.quoting import format_code, quote_change, quote_name
from foretell.report.changes.sentences import format_update, is_named_by, name_field
from foretell.report.changes.target_status import (
    fails_on_assumption,
    has_render_finding,
    is_unknown,
)
from foretell.report.changes.updates import Update, find_new_versions, list_other_fields
from foretell.report.sections.deletions import loses_data
from foretell.report.sections.diagnostics import name_cause
from foretell.report.sections.findings import PRIVILEGE_CHECKS, list_unexplained_refusals
from foretell.text.diff.fields import FieldAction
from foretell.text.stages import rank_stage
from foretell.text.wording import format_count

_DATA_NOUNS = (
    (re.compile(r"^namespace$"), "the namespace"),
    (re.compile(r"^custom_resource_definition$"), "the CRD"),
    (re.compile(r"(?i)bucket"), "the bucket"),
    (re.compile(r"(?i)volume|disk"), "the volume"),
    (re.compile(r"(?i)database|postgres|sql|rds|db_|_db"), "the database"),
)
_AND_MORE = ", with other changes"
_TERRAFORM_VERBS = {
    Action.ADD: "add",
    Action.MODIFY: "change",
    Action.REPLACE: "replace",
    Action.DELETE: "destroy",
}


class DisplayStatus(StrEnum):
    """The state of a target or a plan, the worst first. Each has an icon and a filter."""

    BLOCKED = "blocked"
    DELETES = "deletes"
    ERRORED = "errored"
    IMMUTABLE = "immutable"
    UNKNOWN = "unknown"
    COMPUTING = "computing"
    CHANGED = "changed"
    UNDEPLOYED = "undeployed"
    UNSUPPORTED = "unsupported"
    UNCHANGED = "unchanged"

    @property
    def rank(self) -> int:
        """A sort key that puts the worst status first."""
        return list(DisplayStatus).index(self)


class Headline(NamedTuple):
    """A clause without a period. Names that aren't plain words are in backticks.

    The last three fields say what the text mentions, so that the report needn't repeat it.
    `destination` is a phrase from `Destinations.locate`, and `new_value` is what follows an arrow.
    """

    text: str
    status: DisplayStatus = DisplayStatus.CHANGED
    destination: str = ""
    new_value: str = ""
    names_removal: bool = False

    def append(self, text: str) -> "Headline":
        """Return the headline with more text at its end."""
        return self._replace(text=self.text + text)

    def with_status(self, status: DisplayStatus) -> "Headline":
        """Return the headline with another icon."""
        return self._replace(status=status)


_FAILURES: dict[PlanReason | None, Headline] = {
    PlanReason.SUPERSEDED: Headline("A newer plan superseded this one", DisplayStatus.UNKNOWN),
    PlanReason.CANCELED: Headline("This plan was canceled", DisplayStatus.UNKNOWN),
    PlanReason.DEADLINE: Headline("This plan missed its deadline", DisplayStatus.ERRORED),
}


def summarize_plan(
    status: PlanStatus, reason: PlanReason | None, summary: Summary | None
) -> Headline:
    """Return the headline of a plan in a list, which knows only its counts."""
    if status is PlanStatus.FAILED:
        return _FAILURES.get(reason, Headline("This plan failed", DisplayStatus.ERRORED))
    if summary is None:
        return Headline("Computing", DisplayStatus.COMPUTING)
    if status is PlanStatus.COMPUTING:
        text = f"{summary.total - summary.computing:,} of {summary.total:,} planned"
        return Headline(text, DisplayStatus.COMPUTING)
    problems = (
        (summary.blocking, "problem blocks this", "problems block this", DisplayStatus.BLOCKED),
        (summary.validation_errors, "rule fails", "rules fail", DisplayStatus.BLOCKED),
        (summary.errored, "target fails", "targets fail", DisplayStatus.ERRORED),
        (
            summary.resource_changes.delete,
            "object is deleted or replaced",
            "objects are deleted or replaced",
            DisplayStatus.DELETES,
        ),
        (summary.unknown, "target is unknown", "targets are unknown", DisplayStatus.UNKNOWN),
        (summary.changed, "target changes", "targets change", DisplayStatus.CHANGED),
    )
    for count, singular, plural, display_status in problems:
        if count:
            return Headline(format_count(count, singular, plural), display_status)
    return _describe_no_change(summary)


def _describe_no_change(summary: Summary) -> Headline:
    if not summary.total:
        return Headline("No target is selected", DisplayStatus.UNKNOWN)
    if summary.unchanged < summary.total:
        total = format_count(summary.total, "target")
        text = f"{summary.unsupported:,} of {total} can't be planned"
        return Headline(text, DisplayStatus.UNSUPPORTED)
    suppressed = f" ({summary.suppressed:,} suppressed)" if summary.suppressed else ""
    return Headline(f"No changes{suppressed}", DisplayStatus.UNCHANGED)


def write_headline(
    report: CommitReport, destinations: Destinations, applications: Sequence[ApplicationChange]
) -> Headline:
    """Return the first line of a commit's report, or of a plan's page."""
    if len(report.plans) == 1 and (plan := report.plans[0]).status is not PlanStatus.COMPLETED:
        return summarize_plan(plan.status, plan.reason, plan.summary)
    if report.is_computing:
        return summarize_plan(PlanStatus.COMPUTING, None, report.summary)
    return _Writer(report, destinations, applications).write()


def changes_immutable_field(target: TargetRollup) -> bool:
    """Return whether the target gets an update that its API server rejects."""
    return bool(list_unexplained_refusals(target))


class _Problem(NamedTuple):
    """A form of the headline that fits, and how many distinct problems it stands for."""

    headline: Headline
    distinct_count: int = 1


_Hit = tuple[TargetRollup, ResourceChange | None]
"""A target with a problem, and the change that has it, if known."""


class _Writer:
    def __init__(
        self,
        report: CommitReport,
        destinations: Destinations,
        applications: Sequence[ApplicationChange],
    ) -> None:
        self._report, self._destinations, self._applications = report, destinations, applications
        self._targets = [
            rollup for rollup in report.targets if rollup.is_affected and not rollup.is_undeployed
        ]

    def write(self) -> Headline:
        problems = [*self._list_blocks(), *self._list_losses(), *self._list_breaks()]
        diagnostic = self._describe_diagnostic()
        headline = problems[0].headline if problems else self._describe_change()
        if headline is None:
            return diagnostic or self._describe_nothing()
        problem_count = sum(problem.distinct_count for problem in problems)
        if problem_count > 1:
            suffix = f" (and {format_count(problem_count - 1, 'other problem')})"
        else:
            suffix = " (partly unknown)" if diagnostic else ""
        return headline.append(suffix)

    # Subjects and destinations

    def _join(self, names: Iterable[str], targets: Sequence[TargetRollup]) -> tuple[str, bool]:
        """Return the applications as the subject of a clause, and whether they are several."""
        distinct = list(dict.fromkeys(names))
        noun = "stack" if all(map(is_stack, targets)) else "application"
        return join_applications(distinct, noun), len(distinct) > 1

    def _name(self, hits: Sequence[_Hit]) -> tuple[str, bool]:
        names = []
        for rollup, change in hits:
            if change:
                names.append(self._destinations.name_application(rollup, change))
            else:
                names += self._destinations.name_applications([rollup])
        return self._join(names, [rollup for rollup, _ in hits])

    def _locate(
        self, headline: Headline, targets: Sequence[TargetRollup], preposition: str = "on"
    ) -> Headline:
        destination = self._destinations.locate(targets, preposition=preposition)
        return headline.append(destination)._replace(destination=destination)

    def _say(self, hits: Sequence[_Hit], singular: str, plural: str = "") -> Headline:
        """Return "web VERB on staging"."""
        subject, is_plural = self._name(hits)
        verb = plural if is_plural and plural else singular
        return self._locate(Headline(f"{subject} {verb}"), [rollup for rollup, _ in hits])

    def _find(self, findings: Iterable[tuple[TargetRollup, Finding]]) -> tuple[list[_Hit], int]:
        """Return where the findings are, and how many distinct ones there are."""
        hits, messages = list[_Hit](), set()
        for rollup, finding in findings:
            change = next((x for x in rollup.resources if x.title == finding.object), None)
            hits.append((rollup, change))
            messages.add(finding.message)
        return hits, len(messages)

    def _list_findings(self) -> Iterator[tuple[TargetRollup, Finding]]:
        return ((rollup, finding) for rollup in self._targets for finding in rollup.findings)

    # Problems

    def _list_blocks(self) -> Iterator[_Problem]:
        blocked = DisplayStatus.BLOCKED
        hits, count = self._find(
            (rollup, finding)
            for rollup, finding in self._list_findings()
            if any(x.is_finding and x.blocks and x.rule == finding.check for x in rollup.verdicts)
            if finding.severity is Severity.FAILS
        )
        if hits:
            yield _Problem(self._say(hits, "will fail").with_status(blocked), count)
        yield from self._list_rule_problems()
        if errored := [x for x in self._targets if x.status is Status.ERRORED]:
            verb = "can't be planned" if any(map(is_stack, errored)) else "can't be rendered"
            headline = self._say([(rollup, None) for rollup in errored], verb)
            yield _Problem(headline.with_status(DisplayStatus.ERRORED))
        if names := [plan.deployment_name for plan in self._report.failed_plans]:
            text = f"{join_applications(names)} can't be planned"
            yield _Problem(Headline(text, DisplayStatus.ERRORED))
        if files := self._report.blocking_files:
            text = f"No rule can check {_join_files([file.path for file in files])}"
            yield _Problem(Headline(text, blocked))

    def _list_rule_problems(self) -> Iterator[_Problem]:
        hits_by_rule: dict[tuple[str, VerdictStatus], list[_Hit]] = {}
        for rollup in self._targets:
            for verdict in rollup.verdicts:
                has_failed = verdict.blocks or verdict.status is VerdictStatus.ERRORED
                if has_failed and not verdict.is_finding:
                    key = verdict.rule, verdict.status
                    hits_by_rule.setdefault(key, []).append((rollup, None))
        for (rule, status), hits in hits_by_rule.items():
            verb = "can't evaluate" if status is VerdictStatus.ERRORED else "denies"
            text = f"The rule {quote_name(rule)} {verb} {self._name(hits)[0]}"
            targets = [rollup for rollup, _ in hits]
            yield _Problem(self._locate(Headline(text, DisplayStatus.BLOCKED), targets))

    def _list_losses(self) -> Iterator[_Problem]:
        losses = [
            (x, change) for x in self._targets for change in x.resources if loses_data(x, change)
        ]
        if not losses:
            return
        losses.sort(key=lambda loss: loss[1].kind in ("Namespace", "CustomResourceDefinition"))
        rollup, change = losses[0]
        name = self._destinations.name_application(rollup, change)
        if removed := self._list_removed_with(name):
            headline = self._describe_removal(removed)
            if change.kind != "Namespace":
                headline = headline.append(f", with {'their' if removed[1:] else 'its'} data")
            names = {application.name for application in removed}
            others = {
                y.short_title
                for x, y in losses
                if self._destinations.name_application(x, y) not in names
            }
        else:
            kind = qualify_kind(change)
            noun = next((x for pattern, x in _DATA_NOUNS if pattern.search(kind)), "the data of")
            own_name = change.name.rpartition(f"{change.kind}.")[2]
            targets = [x for x, other in losses if other.short_title == change.short_title]
            text = f"{quote_name(name)} loses {noun} {quote_name(own_name)}"
            headline = self._locate(Headline(text, DisplayStatus.DELETES), targets)
            others = {other.short_title for _, other in losses} - {change.short_title}
        yield _Problem(headline, 1 + len(others))

    def _list_removed_with(self, name: str) -> list[ApplicationChange]:
        """Return all removed applications, if this is one of them."""
        removed = [application for application in self._applications if application.is_removed]
        removed.sort(key=lambda application: application.name != name)
        return removed if removed and removed[0].name == name else []

    def _list_breaks(self) -> Iterator[_Problem]:
        hits, count = self._find(
            (rollup, finding)
            for rollup, finding in self._list_findings()
            if finding.severity is not Severity.NOTE and finding.check != Check.LOST_DATA
            if not any(x.blocks and x.rule == finding.check for x in rollup.verdicts)
        )
        if hits:
            yield _Problem(
                self._say(hits, "breaks", "break").with_status(DisplayStatus.DELETES), count
            )
        # Such a source may not be deployed at all, so its error doesn't block.
        failing = [
            rollup
            for rollup in self._targets
            if fails_on_assumption(rollup) and not has_render_finding(rollup)
        ]
        if failing:
            headline = self._say([(rollup, None) for rollup in failing], "can't be rendered")
            yield _Problem(headline.with_status(DisplayStatus.ERRORED))
        refused = [(x, change) for x in self._targets for change in list_unexplained_refusals(x)]
        if refused:
            headline = self._say(refused, "can't be updated in place")
            yield _Problem(headline.with_status(DisplayStatus.IMMUTABLE))

    # Changes

    def _describe_change(self) -> Headline | None:
        applications = self._applications
        if removed := [application for application in applications if application.is_removed]:
            return self._describe_removal(removed).append(self._mention_others(removed))
        if stopped := [(x, y) for x in self._targets for y in x.resources if scales_to_zero(y)]:
            headline = self._say(stopped, "is scaled to 0", "are scaled to 0")
            headline = headline.append(self._mention_others(self._list_applications(stopped)))
            return (self._describe_one_field() or headline).with_status(DisplayStatus.DELETES)
        if repaired := [(rollup, None) for rollup in self._targets if _is_repaired(rollup)]:
            headline = self._say(repaired, "renders again", "render again")
            if any(x.has_changes and not _is_repaired(x) for x in self._targets):
                headline = headline.append(self._mention_privileges() or _AND_MORE)
            return headline
        if not applications:
            return None
        changes = (change for application in applications for change in application.changes)
        deletes = any(x.effect is Effect.DELETED and not x.is_regenerated for x in changes)
        added = [application for application in applications if application.is_added]
        if added and not deletes:
            subject, is_plural, targets = self._describe_subject(added)
            headline = Headline(f"{subject} {'are' if is_plural else 'is'} added")
            return self._locate(headline, targets, "to").append(self._mention_others(added))
        status = DisplayStatus.DELETES if deletes else DisplayStatus.CHANGED
        if versions := self._describe_versions():
            return versions.with_status(status)
        headline = self._describe_one_field() or self._describe_anything()
        return headline.append(self._mention_privileges()).with_status(status)

    def _list_applications(self, hits: Sequence[_Hit]) -> list[ApplicationChange]:
        names = {self._destinations.name_application(*hit) for hit in hits}
        return [application for application in self._applications if application.name in names]

    def _describe_subject(
        self, applications: Sequence[ApplicationChange]
    ) -> tuple[str, bool, list[TargetRollup]]:
        targets = [rollup for application in applications for rollup in application.targets]
        return (*self._join((application.name for application in applications), targets), targets)

    def _describe_removal(self, removed: Sequence[ApplicationChange]) -> Headline:
        subject, is_plural, targets = self._describe_subject(removed)
        # The alerts below name the destinations, so three are already counted.
        destination = self._destinations.locate(targets, limit=2, preposition="from")
        text = f"{subject} {'are' if is_plural else 'is'} removed{destination}"
        return Headline(text, DisplayStatus.DELETES, destination, names_removal=True)

    def _mention_privileges(self) -> str:
        has_more = any(finding.check in PRIVILEGE_CHECKS for _, finding in self._list_findings())
        return ", with more privileges" if has_more else ""

    def _mention_others(self, named: Sequence[ApplicationChange]) -> str:
        has_others = len(named) < len(self._applications) or any(map(_is_repaired, self._targets))
        return self._mention_privileges() or (_AND_MORE if has_others else "")

    def _describe_versions(self) -> Headline | None:
        """Return "web 1.0 → 1.1 on prod" if there is one new version, or None."""
        updates = {item: update for item in self._applications if (update := _choose_update(item))}
        if len({update.new for update in updates.values()}) != 1:
            return None
        targets = [x for item in updates for x in item.list_targets_with(updates[item])]
        changes = [x for item in self._applications for x in item.changes if x.is_object]
        versions = find_new_versions(changes)
        if hits := self._find_bigger_news(targets, versions):
            headline, has_others = self._say(hits, "changes", "change"), True
            targets = [rollup for rollup, _ in hits]
        else:
            headline = self._locate(self._name_versions(updates, targets), targets)
            has_others = any(_has_other_news(change, versions) for change in changes)
            has_others |= bool(self._list_rest(targets))
            for application, update in updates.items():
                others = application.charts or application.images
                has_others |= any(other.new != update.new for other in others)
        elsewhere = self._destinations.locate(self._list_rest(targets), preposition="also on")
        ending = _AND_MORE + elsewhere if has_others else ""
        return headline.append(self._mention_privileges() or ending)

    def _name_versions(
        self, updates: Mapping[ApplicationChange, Update], targets: Sequence[TargetRollup]
    ) -> Headline:
        """Return "web 1.0 → 1.1", or "web goes to 1.1" if the old versions differ."""
        first, update = next(iter(updates.items()))
        subject, is_plural = self._join((item.name for item in updates), targets)
        has_one_name = all(other.name == update.name for other in updates.values())
        if not update.name:
            subject += ": image"
        elif has_one_name and (is_plural or not is_named_by(update, first.name)):
            subject += f": {quote_name(update.name)}"
        old_versions = set[str]()
        for application, chosen in updates.items():
            peers = application.charts if chosen in application.charts else application.images
            old_versions.update(peer.old.lstrip("v") for peer in peers if peer.new == update.new)
        if len(old_versions) > 1:
            verb = "goes" if has_one_name else "go"
            return Headline(f"{subject} {verb} to {quote_name(update.new)}")
        return Headline(f"{subject} {format_update(update, update.name)}", new_value=update.new)

    def _find_bigger_news(
        self, updated: Sequence[TargetRollup], versions: NewVersions
    ) -> list[_Hit]:
        """Return the real changes in destinations closer to production than the new version."""
        stage = max(map(_rank_destination, updated))
        return [
            (rollup, change)
            for rollup in self._list_rest(updated)
            if _rank_destination(rollup) > stage
            for change in rollup.resources
            if rank_by_risk(change) < MINOR_RANK and _has_other_news(change, versions)
        ]

    def _list_rest(self, named: Sequence[TargetRollup]) -> list[TargetRollup]:
        """Return the targets that change in other destinations than the named ones."""
        destinations = set(self._destinations.list_names(named))
        changed = (rollup for item in self._applications for rollup in item.targets)
        return [x for x in changed if destinations.isdisjoint(self._destinations.list_names([x]))]

    def _describe_one_field(self) -> Headline | None:
        """Return "orders: replicas 2 → 3 on prod" if that is all, or None."""
        groups = set()
        for change in (x for item in self._applications for x in item.significant_changes):
            if change.effect is not Effect.UPDATED or not change.fields:
                return None
            for field in (field for field in change.fields if not is_checksum(field)):
                old, new = shorten_value(field.old), shorten_value(field.new)
                if field.action is not FieldAction.MODIFY or field.text_line or old == new:
                    return None
                groups.add((name_field(field.path), old, new))
        if len(groups) != 1:
            return None
        name, old, new = groups.pop()
        if old is None or new is None:
            return None
        subject, _, targets = self._describe_subject(self._applications)
        values = " → ".join(_quote_values(old, new))
        headline = Headline(f"{subject}: {quote_name(name)} {values}", new_value=new)
        return self._locate(headline, targets)

    def _describe_anything(self) -> Headline:
        subject, is_plural, targets = self._describe_subject(self._applications)
        if not is_plural and all(map(is_stack, targets)):
            summaries = set(map(_summarize_terraform, targets))
            if len(summaries) == 1 and (summary := summaries.pop()):
                return self._locate(Headline(subject), targets).append(f": {summary}")
        return self._locate(Headline(f"{subject} {'change' if is_plural else 'changes'}"), targets)

    # No answer, or no change

    def _describe_diagnostic(self) -> Headline | None:
        unknown = [x for x in self._targets if is_unknown(x) and not fails_on_assumption(x)]
        if unknown:
            subject, _ = self._name([(rollup, None) for rollup in unknown])
            cause = next(filter(None, map(name_cause, unknown)), "")
            headline = Headline(f"Can't tell what changes in {subject}", DisplayStatus.UNKNOWN)
            return self._locate(headline, unknown).append(f": {cause}" if cause else "")
        if paths := [file.path for file in self._report.uncovered_files if not file.blocks]:
            text = f"Can't tell what changes: no plan covers {_join_files(paths)}"
            return Headline(text, DisplayStatus.UNKNOWN)
        return None

    def _describe_nothing(self) -> Headline:
        report = self._report
        if report.inventory_changes:
            return Headline("The inventory changes", DisplayStatus.CHANGED)
        if not report.plans:
            return Headline("There is no deployment to plan", DisplayStatus.UNKNOWN)
        unsupported = [x for x in self._targets if classify_target(x) is TargetCategory.UNSUPPORTED]
        if unsupported:
            headline = self._say([(rollup, None) for rollup in unsupported], "can't be planned")
            return headline.with_status(DisplayStatus.UNSUPPORTED)
        if any(rollup.is_undeployed for rollup in report.targets):
            return Headline("No changes from this pull request", DisplayStatus.UNCHANGED)
        return _describe_no_change(report.summary)


def _is_repaired(rollup: TargetRollup) -> bool:
    return any(diagnostic.reason is Reason.REPAIRED for diagnostic in rollup.diagnostics)


def _rank_destination(rollup: TargetRollup) -> int:
    """Return a number that is highest for production, and 0 if the names don't tell."""
    target = rollup.target
    return rank_stage(target.environment_name) or rank_stage(target.resource_name) or 0


def _has_other_news(change: ResourceChange, versions: NewVersions) -> bool:
    """Return whether more happens to an object than that it gets new charts or images."""
    if not change.is_object_update or change.immutable_fields:
        return True
    others = list_other_fields(change, versions)
    return all(map(is_checksum, change.fields)) or not all(map(is_checksum, others))


def _choose_update(application: ApplicationChange) -> Update | None:
    """Prefer a major upgrade, then the version of a chart, and then one with its own name."""

    def rank(update: Update) -> tuple[bool, ...]:
        return update.is_major, update in application.charts, is_named_by(update, application.name)

    return max((*application.charts, *application.images), key=rank, default=None)


def _quote_values(old: str, new: str) -> tuple[str, str]:
    quoted_old, quoted_new = quote_change(old, new)
    return old if old.isdecimal() else quoted_old, new if new.isdecimal() else quoted_new


def _summarize_terraform(rollup: TargetRollup) -> str:
    """Return Terraform's own summary: "4 to add, 5 to change"."""
    counts = Counter(change.action for change in rollup.resources)
    parts = (f"{counts[key]:,} to {verb}" for key, verb in _TERRAFORM_VERBS.items() if counts[key])
    return ", ".join(parts)


def _join_files(paths: Sequence[str]) -> str:
    first = format_code(paths[0])
    return f"{first} and {format_count(len(paths) - 1, 'other file')}" if paths[1:] else first
