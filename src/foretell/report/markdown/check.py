"""Format checks, commit statuses and annotations for GitHub.

The check of a target has a section for each agent. The section has a block for each kind of diff,
such as `manifest` or `values`. The check of a plan has the same sections, but targets with
identical results share them.

Annotations point to files in the repository. A rule can return `file` and `line` next to its `msg`,
and an agent can report the file that an object comes from.
"""

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import chain
from typing import Any

from foretell.model.commit import ChangedFile, CommitReport, describe_failure, find_causes
from foretell.model.finding import Severity
from foretell.model.impact import PAST_TENSE
from foretell.model.plan import PlanStatus
from foretell.model.result import Action, Status
from foretell.model.rollup import (
    AgentRollup,
    ResultState,
    TargetRollup,
    pair_findings_with_files,
    select_affected,
)
from foretell.model.summary import (
    Conclusion,
    PlanReport,
    Summary,
    choose_conclusion,
    describe_changes,
    describe_unaffected,
    format_summary_line,
    format_target_name,
    format_target_names,
    summarize,
)
from foretell.model.verdict import Verdict
from foretell.report.changes.change_groups import ChangeGroup, group_by_changes
from foretell.report.changes.destinations import Destinations
from foretell.report.comparison import list_object_diffs
from foretell.report.layout import ReportLayout
from foretell.report.markdown.budget import render_within_budget
from foretell.report.markdown.commit import append_diffs, format_ending, format_overview
from foretell.report.markdown.escape import (
    escape_inline,
    replace_invisible,
    to_single_line,
    truncate_lines,
)
from foretell.report.markdown.excerpts import RankedDiff, select_hunks
from foretell.report.markdown.findings import format_finding_lines
from foretell.report.markdown.table import (
    format_highlights,
    format_target_table,
    join_target_names,
)
from foretell.report.markdown.truncation import format_truncated_diff
from foretell.report.sections.alerts import list_alerts
from foretell.report.sections.findings import LABELS, is_breaking, is_failing
from foretell.report.sections.headline.counts import summarize_plan
from foretell.report.sections.target_tables import count_violations
from foretell.text.wording import format_count, join_names, pluralize

CHECK_LIMIT = 65_535
"""The maximum length of a check run's summary and text (GitHub's REST docs, "Check runs")."""
NAME_LIMIT = 255
"""The maximum length of a commit status's context, and of a check run's name and title."""
DESCRIPTION_LIMIT = 140
"""The maximum length of a commit status's description."""

_HASH_LENGTH = 8
_OMISSION_NOTE_LENGTH = len("# … 1,000,000 more lines\n")
ANNOTATIONS_LIMIT = 500
"""The maximum number of annotations per check. GitHub accepts 50 per request."""
MESSAGE_LIMIT = 8_000
"""The maximum length of an annotation's message. GitHub accepts 64 KB."""
PATH_LIMIT = 1_000
"""The maximum length of an annotation's path. A file with a longer one gets no annotation."""


class Level(StrEnum):
    """GitHub's annotation levels."""

    FAILURE = "failure"
    WARNING = "warning"
    NOTICE = "notice"


@dataclass(frozen=True, slots=True)
class Annotation:
    """A comment on lines of a file, counted from 1. `title` and `message` are plain text."""

    path: str
    line: int
    end_line: int
    level: Level
    title: str
    message: str


@dataclass(frozen=True, slots=True)
class CheckContent:
    """The content of a check run. `conclusion` is None while it is in progress."""

    title: str
    summary: str
    text: str
    conclusion: Conclusion | None
    annotations: tuple[Annotation, ...] = ()
    url: str = ""


def make_target_check(
    report: PlanReport, rollup: TargetRollup, limit: int = CHECK_LIMIT
) -> CheckContent:
    """Return the check of one target. Once the target is settled, the check has a conclusion."""
    summary = summarize([rollup])
    return CheckContent(
        title=_format_target_title(rollup, summary),
        summary=_format_summary(report, [rollup], group_by_changes([rollup]), [], limit),
        text=_format_sections([_AgentSection((), agent) for agent in rollup.agents], limit),
        conclusion=_choose_conclusion(report, summary, settled=rollup.settled),
        annotations=make_annotations([rollup]),
        url=report.url
        and report.url + (f"?group={rollup.target.id}" if rollup.is_affected else ""),
    )


def make_plan_check(report: PlanReport, limit: int = CHECK_LIMIT) -> CheckContent:
    """Return the check of all targets: a table, and a section for each distinct result."""
    is_finished = report.status is not PlanStatus.COMPUTING
    summary = report.summary
    conclusion = _choose_conclusion(report, summary, settled=is_finished)
    status = report.status.capitalize()
    title = _format_plan_title(report.targets, summary, conclusion) if summary else status
    affected = select_affected(report.targets)
    groups = group_by_changes(affected)
    table = format_target_table(affected, groups, limit // 3) if affected else ""
    failure = f"**Failed:** {escape_inline(describe_failure(report))}"
    warning = report.message and f"**Warning:** {escape_inline(report.message)}"
    paragraphs = [failure if report.status is PlanStatus.FAILED else warning, table]
    return CheckContent(
        title=truncate_with_hash(title, NAME_LIMIT),
        summary=_format_summary(report, report.targets, groups, paragraphs, limit),
        text=_format_sections(list(_list_sections(groups)), limit),
        conclusion=conclusion,
        annotations=make_annotations(report.targets),
        url=report.url,
    )


def make_commit_check(report: CommitReport, limit: int = CHECK_LIMIT) -> CheckContent:
    """Return the one check for all deployments. Its title is the headline."""
    layout = ReportLayout(report)
    ending = f"\n\n{format_ending(layout, limit // 16)}"
    return CheckContent(
        title=truncate_with_hash(layout.headline.text, NAME_LIMIT),
        summary=(format_overview(layout, limit - len(ending)) + ending).lstrip(),
        text=append_diffs("", layout.diffs, limit).strip(),
        conclusion=report.conclusion,
        annotations=make_annotations(layout.targets, report.files),
        url=_choose_page(report),
    )


def _choose_page(report: CommitReport) -> str:
    """Return the page of the plan that needs attention most, or "". The summary links to all."""

    def rank(plan: PlanReport) -> int:
        return summarize_plan(plan.status, plan.reason, plan.summary).status.rank

    return min(report.plans, key=rank).url if report.plans else ""


def _format_plan_title(
    targets: Sequence[TargetRollup], summary: Summary, conclusion: Conclusion | None
) -> str:
    """Return the summary line, or `No changes` if there is nothing to report."""
    if conclusion is Conclusion.SUCCESS and not (summary.violations or summary.suppressed):
        return describe_changes(targets[0])
    return format_summary_line(targets, summary)


def _format_target_title(rollup: TargetRollup, summary: Summary) -> str:
    """Return the title of a target's check, such as `1 added, 2 modified, 1 violation`."""
    parts = [describe_changes(rollup)]
    if is_failing(rollup) or is_breaking(rollup):
        parts.insert(0, "Will fail" if is_failing(rollup) else "Breaks something")
    if count := count_violations(rollup):
        parts.append(pluralize(count, "violation"))
    if summary.validation_errors:
        parts.append(f"{pluralize(summary.validation_errors, 'rule')} errored")
    return truncate_with_hash(", ".join(parts), NAME_LIMIT)


def truncate_with_hash(text: str, limit: int) -> str:
    """Return `text` on one line. If it exceeds `limit`, cut it and add a hash for uniqueness."""
    one_line = " ".join(text.split()) if len(text) <= limit else text
    if len(one_line) <= limit and to_single_line(one_line) == one_line:
        return one_line
    digest = hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()[:_HASH_LENGTH]
    beginning = to_single_line(text)[: limit - _HASH_LENGTH - 2]
    return f"{beginning}… {digest}"


def _choose_conclusion(
    report: PlanReport, summary: Summary | None, *, settled: bool
) -> Conclusion | None:
    """Return the check's conclusion, or None if it's still in progress.

    `settled` means that the check's targets have finished, even if the plan hasn't.
    """
    if report.status is PlanStatus.COMPUTING:
        return choose_conclusion(PlanStatus.COMPLETED, None, summary) if settled else None
    return choose_conclusion(report.status, report.reason, summary)


def _format_summary(
    report: PlanReport,
    targets: Sequence[TargetRollup],
    groups: Sequence[ChangeGroup],
    extra_paragraphs: Sequence[str],
    limit: int,
) -> str:
    """Return a check's summary in at most `limit` characters."""
    name, tag = escape_inline(report.deployment_name), escape_inline(report.tag)
    title = f"**Deployment:** {name} **Version:** {tag}"
    summary = summarize(targets)
    line = format_summary_line(targets, summary) if report.summary else report.status
    highlights = format_highlights(groups, limit // 8)
    destinations = Destinations(targets, report.deployment_name)
    alerts = format_finding_lines(list_alerts(targets, destinations), limit // 2)
    paragraphs = [title, alerts, f"**Summary:** {line}", highlights, *extra_paragraphs]
    paragraphs.append(describe_unaffected(summary))
    return truncate_lines("\n\n".join(filter(None, paragraphs)), limit)


def _list_sections(change_groups: Sequence[ChangeGroup]) -> Iterator["_AgentSection"]:
    """Yield one section per agent. Targets with identical results share their sections."""
    has_several_targets = sum(len(change_group.targets) for change_group in change_groups) > 1
    for change_group in change_groups:
        groups: dict[tuple[object, ...], list[TargetRollup]] = {}
        for rollup in change_group.targets:
            groups.setdefault(tuple(map(_make_agent_key, rollup.agents)), []).append(rollup)
        for rollups in groups.values():
            for index, agent in enumerate(rollups[0].agents):
                is_first = index == 0 and has_several_targets
                yield _AgentSection(tuple(rollups) if is_first else (), agent)


def _make_agent_key(agent: AgentRollup) -> tuple[object, ...]:
    return (agent.invocation.agent, agent.status, agent.invocation.message)


def _format_sections(sections: Sequence["_AgentSection"], limit: int) -> str:
    """Return the sections that fit in `limit` characters, and a count of the omitted ones."""
    longest_note = f"*{len(sections):,} sections left out to fit.*"
    budget = limit - len(longest_note) - len("\n\n")
    parts = list(
        render_within_budget(sections, budget, _AgentSection.measure, _AgentSection.render)
    )
    omitted = len(sections) - len(parts)
    notes = [f"*{format_count(omitted, 'section')} left out to fit.*"] if omitted else []
    return "\n\n".join([*parts, *notes])


@dataclass(frozen=True, slots=True)
class _AgentSection:
    """The section of a check that shows the results of one agent.

    If `targets` isn't empty, the section starts with a heading of their names.
    """

    targets: tuple[TargetRollup, ...]
    agent: AgentRollup

    def _format_heading(self) -> str:
        agent = self.agent.invocation.agent
        omit_type = agent.type in ("", agent.name)
        title = agent.name if omit_type else f"{agent.name or 'no agent'} ({agent.type})"
        paragraphs = []
        if self.targets:
            paragraphs.append(f"### {join_target_names(format_target_names(self.targets))}")
        paragraphs.append(f"#### {escape_inline(title) or 'No agent'}")
        message = self.agent.invocation.message
        lines = message.split("\n") if self.agent.status is Status.COMPLETED else [message]
        paragraphs += [escape_inline(line) for line in lines if line]
        return "\n\n".join(paragraphs)

    def measure(self) -> int:
        """Return the length of the untruncated Markdown, including a trailing blank line."""
        results = self.agent.invocation.results
        lengths = (
            len(_format_result_heading(result)) + _measure_result(result) for result in results
        )
        return len(self._format_heading()) + len("\n\n") + sum(lengths)

    def render(self, budget: int) -> str:
        """Return the heading and the diffs in `budget` characters, or "" if nothing fits."""
        heading = self._format_heading()
        if len(heading) > budget:
            return ""
        results = self.agent.invocation.results
        blocks = render_within_budget(
            results, budget - len(heading), _measure_result, _format_result
        )
        parts = [heading, *blocks]
        omitted = len(results) + 1 - len(parts)
        if omitted:
            note = f"*{format_count(omitted, 'kind')} left out to fit.*"
            paragraphs = list(_take_fitting_paragraphs(parts, budget - len(note)))
            # Without its heading, a section would seem to belong to another agent.
            parts = [*paragraphs, note] if paragraphs else []
        return "\n\n".join(parts)


def _take_fitting_paragraphs(paragraphs: Sequence[str], budget: int) -> Iterator[str]:
    """Yield the first paragraphs that fit in `budget` characters, including separators."""
    for paragraph in paragraphs:
        budget -= len(paragraph) + len("\n\n")
        if budget < 0:
            return
        yield paragraph


def _has_counted_diff(result: ResultState) -> bool:
    return bool(result.diff) and not result.is_only_information


def _format_result_heading(result: ResultState) -> str:
    counts = f" +{result.additions} -{result.deletions}" if _has_counted_diff(result) else ""
    return f"**{escape_inline(result.kind or 'Manifest')}**{counts}"


def _measure_result(result: ResultState) -> int:
    """Return the number of characters that a result needs as Markdown."""
    return (
        len(_format_result_heading(result))
        + len(result.diff or _explain_missing_diff(result))
        + len("\n\n```diff\n\n```\n\n")
    )


def _format_result(result: ResultState, budget: int) -> str:
    """Return a result's heading and diff in `budget` characters, or "" if they don't fit."""
    heading = _format_result_heading(result)
    body_budget = budget - len(heading) - len("\n\n")
    diff = _join_object_diffs(result, body_budget) if _has_counted_diff(result) else None
    body = format_truncated_diff(diff, body_budget) if diff else _explain_missing_diff(result)
    return f"{heading}\n\n{body}" if body and len(body) <= body_budget else ""


def _join_object_diffs(result: ResultState, budget: int) -> str | None:
    """Return the diffs of a result's objects, the most dangerous first, shortened to `budget`.

    In two cases the text isn't shortened, and the caller must cut it: if not even one hunk fits,
    and if the result has no unified diffs, as with a Terraform plan.
    """
    if not _has_object_diffs(result):
        return result.diff
    groups = list_object_diffs(result.resources)
    notes = [f"# {to_single_line(group.note)}\n" if group.note else "" for group in groups]
    pairs = list(zip(groups, notes, strict=True))
    full_diff = "".join(group.diff + note for group, note in pairs)
    if len(full_diff) + len("```diff\n```") <= budget:
        return full_diff
    diffs = (
        RankedDiff(group.diff, group.ranks, len(note) + _OMISSION_NOTE_LENGTH)
        for group, note in pairs
    )
    excerpts = select_hunks(diffs, budget - 2 * _OMISSION_NOTE_LENGTH)
    parts = [
        excerpt.text + _format_omission(excerpt.omitted_lines, "more line") + note
        for excerpt, note in zip(excerpts, notes, strict=False)
        if excerpt.text
    ]
    if not parts:
        return full_diff
    return "".join(parts) + _format_omission(len(groups) - len(parts), "more diff")


def _has_object_diffs(result: ResultState) -> bool:
    """Return whether the result's diff consists of one unified diff per object."""
    return (result.diff or "").startswith("--- ") and any(item.diff for item in result.resources)


def _format_omission(count: int, noun: str) -> str:
    return f"# … {format_count(count, noun)}\n" if count else ""


def _explain_missing_diff(result: ResultState) -> str:
    if result.has_changes:
        return "Changed. This agent can't show a diff."
    return "No changes" if result.has_changes is False else "Unknown"


# Annotations


def make_annotations(
    targets: Sequence[TargetRollup], files: Sequence[ChangedFile] = ()
) -> tuple[Annotation, ...]:
    """Return a GitHub annotation for each finding, denial and changed object whose file is known.

    The message names the first affected target and counts the others. A finding's line comes
    from `files`.
    """
    lines = {
        (file.path, title, field): line
        for file in files
        for title, field, line in file.finding_lines
    }
    causes = find_causes(files)
    targets_by_annotation: dict[Annotation, list[str]] = {}
    for rollup in targets:
        denials = map(_make_denial_annotations, rollup.verdicts)
        for annotation in chain(_make_finding_annotations(rollup, lines, causes), *denials):
            targets_by_annotation.setdefault(annotation, []).append(format_target_name(rollup))
    for rollup in targets:
        for change in rollup.resources:
            if change.action is not Action.NO_OP and (path := _parse_repository_path(change.file)):
                title = f"{change.title} {PAST_TENSE[change.action]}"
                annotation = Annotation(path, 1, 1, Level.NOTICE, title, title)
                targets_by_annotation.setdefault(annotation, []).append(format_target_name(rollup))
    annotations = list(targets_by_annotation)[:ANNOTATIONS_LIMIT]
    return tuple(_add_target_names(item, targets_by_annotation[item]) for item in annotations)


def _make_finding_annotations(
    rollup: TargetRollup,
    lines: Mapping[tuple[str, str, str], int],
    causes: Mapping[str, Sequence[tuple[str, int]]],
) -> Iterator[Annotation]:
    blocking = {
        verdict.rule for verdict in rollup.verdicts if verdict.is_finding and verdict.blocks
    }
    files = dict(pair_findings_with_files(rollup))
    for finding in rollup.findings:
        destinations = [x for x in causes.get(finding.message, ()) if _parse_repository_path(x[0])]
        if not destinations and (path := _parse_repository_path(files.get(finding))):
            destinations = [(path, lines.get((path, finding.object, finding.field), 1))]
        for path, line in destinations:
            level = Level.NOTICE if finding.severity is Severity.NOTE else Level.WARNING
            if finding.severity is Severity.FAILS and finding.check in blocking:
                level = Level.FAILURE
            title = f"{LABELS[finding.severity]}: {finding.check}"
            yield Annotation(path, line, line, level, title, finding.message)


def _make_denial_annotations(verdict: Verdict) -> Iterator[Annotation]:
    for denial in verdict.denials:
        if path := _parse_repository_path(denial.details.get("file")):
            line = _parse_line_number(denial.details.get("line"), default=1)
            end_line = max(_parse_line_number(denial.details.get("endLine"), line), line)
            level = Level.FAILURE if verdict.blocks else Level.WARNING
            yield Annotation(path, line, end_line, level, verdict.rule, denial.message)


def _add_target_names(annotation: Annotation, target_names: Sequence[str]) -> Annotation:
    targets = join_names(target_names, limit=1)
    message = replace_invisible(f"{annotation.message}\n{targets}")[:MESSAGE_LIMIT]
    return replace(annotation, title=replace_invisible(annotation.title), message=message)


def _parse_repository_path(value: Any) -> str:
    """Return a path below the repository's root, "" for anything else."""
    if not isinstance(value, str) or not value.isprintable() or len(value) > PATH_LIMIT:
        return ""
    is_relative = "\\" not in value and {"", ".", ".."}.isdisjoint(value.split("/"))
    return value if is_relative else ""


def _parse_line_number(value: Any, default: int) -> int:
    is_valid = isinstance(value, int) and not isinstance(value, bool) and 0 < value < 2**31
    return value if is_valid else default
