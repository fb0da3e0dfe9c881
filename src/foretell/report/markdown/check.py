"""Build the content of GitHub check runs.

A check covers one of three scopes: a target, the *plan* of all targets of one deployment, or a
*commit*, with the plans of all deployments in a repository.

This module writes the title, summary and conclusion. `check_text.py` formats the diffs of a target
or plan, and `annotations.py` the comments on files. `limit` is in bytes, and applies to the
summary and the text separately. Parts that grow with the plan get a fraction of it, so that none
can displace the others.
"""

import hashlib
from collections.abc import Callable, Sequence
from functools import partial

from foretell.frozen import Frozen
from foretell.model.digest import abbreviate_plan_hashes
from foretell.model.plan import PlanStatus
from foretell.model.status.commit_report import CommitReport, describe_failure
from foretell.model.status.conclusion import Conclusion
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary import Summary, summarize
from foretell.model.status.summary_text import (
    describe_changes,
    describe_unaffected,
    format_summary_line,
)
from foretell.report.changes.target_status import is_breaking, is_failing
from foretell.report.layout import ReportLayout
from foretell.report.markdown.annotations import Annotation, make_annotations
from foretell.report.markdown.budget import fit_bytes, join_paragraphs
from foretell.report.markdown.check_text import format_plan_text, format_target_text
from foretell.report.markdown.comment import format_selectors
from foretell.report.markdown.commit import fold_diffs, format_ending, format_overview
from foretell.report.markdown.escape import escape_inline, to_single_line, truncate_lines
from foretell.report.markdown.findings import format_finding_lines
from foretell.report.markdown.table import format_highlights, format_target_table
from foretell.report.sections.headline.counts import INTERRUPTIONS, summarize_plan
from foretell.report.sections.target_tables import count_violations
from foretell.text.wording import pluralize

CHECK_LIMIT = 65_535
"""The maximum bytes of a check run's summary and text.

GitHub's REST docs give it in characters, but the API counts bytes (github/docs#35252).
"""
NAME_LIMIT = 255
"""The maximum length of a commit status's context, and of a check run's name and title."""
DESCRIPTION_LIMIT = 140
"""The maximum length of a commit status's description."""

_HASH_LENGTH = 8


class CheckContent(Frozen):
    """The content of a check run.

    Attributes:
        conclusion: None while the check is in progress.
        is_urgent: Write it even if it's only progress, or a rate limit has paused other requests.
    """

    title: str
    summary: str
    text: str
    conclusion: Conclusion | None
    annotations: tuple[Annotation, ...] = ()
    url: str = ""
    is_urgent: bool = False


def make_target_check(
    report: PlanReport, rollup: TargetRollup, limit: int = CHECK_LIMIT
) -> CheckContent:
    """Return the check of one target. It concludes without waiting for the plan's other targets."""
    summary = summarize([rollup])
    url = report.url
    if url and rollup.is_affected:
        url += f"?group={rollup.target.id}"  # opens the dialog with the target's diffs

    layout = ReportLayout.of_targets(rollup)
    title = _format_target_title(rollup, summary)
    return CheckContent(
        title=_describe_interruption(report) or abbreviate_plan_hashes(title),
        summary=_fit(partial(_format_summary, report, [rollup], layout), limit),
        text=_fit(partial(format_target_text, rollup), limit),
        conclusion=report.conclude_target(rollup),
        annotations=make_annotations([rollup]),
        url=url,
    )


def make_plan_check(report: PlanReport, limit: int = CHECK_LIMIT) -> CheckContent:
    """Return the check of all targets: a table, and a section for each distinct result."""
    layout = ReportLayout.of_plan(report)
    title = truncate_with_hash(_format_plan_title(report, report.conclusion), NAME_LIMIT)
    return CheckContent(
        title=_describe_interruption(report) or abbreviate_plan_hashes(title),
        summary=_fit(partial(_format_plan_summary, report, layout), limit),
        text=_fit(partial(format_plan_text, layout.groups), limit),
        conclusion=report.conclusion,
        annotations=make_annotations(report.targets),
        url=report.url,
    )


def _format_plan_summary(report: PlanReport, layout: ReportLayout, limit: int) -> str:
    details = [format_selectors(report)]  # the check's name has only their hash
    if report.status is PlanStatus.FAILED:
        details.append(f"**Failed:** {escape_inline(describe_failure(report))}")
    elif report.message:
        details.append(f"**Warning:** {escape_inline(report.message)}")
    if layout.targets:
        details.append(format_target_table(layout, limit // 3))
    return _format_summary(report, report.targets, layout, limit, details=details)


def make_commit_check(
    report: CommitReport, limit: int = CHECK_LIMIT, *, note: str = ""
) -> CheckContent:
    """Return the check of a commit, built from the same parts as its pull request comment.

    `note` is a paragraph of Markdown for the end of the summary.
    """
    layout = ReportLayout(report)
    ending = f"\n\n{join_paragraphs(note, format_ending(layout))}"

    def format_summary(budget: int) -> str:
        return (format_overview(layout, budget - len(ending)) + ending).lstrip()

    return CheckContent(
        title=abbreviate_plan_hashes(truncate_with_hash(layout.headline.text, NAME_LIMIT)),
        summary=_fit(format_summary, limit),
        text=_fit(lambda budget: fold_diffs("", layout.diffs, budget).text.strip(), limit),
        conclusion=report.conclusion,
        annotations=make_annotations(layout.targets, report.files),
        url=_choose_details_url(report),
    )


def _fit(render: Callable[[int], str], limit: int) -> str:
    """Render a text in `limit` bytes, given a function that counts characters.

    Plan hashes are shortened, so that nobody copies a forged one from a diff to `foretell apply`.
    """
    return fit_bytes(lambda budget: abbreviate_plan_hashes(render(budget)), limit)


def _choose_details_url(report: CommitReport) -> str:
    """Return the URL of the plan with the worst status, or "". A check can have only one URL."""

    def rank(plan: PlanReport) -> int:
        return summarize_plan(plan.status, plan.reason, plan.summary).status.rank

    return min(report.plans, key=rank).url if report.plans else ""


def _describe_interruption(report: PlanReport) -> str | None:
    """Return the title for all checks of a plan that was stopped early, such as a canceled one."""
    if report.reason not in INTERRUPTIONS:
        return None
    return summarize_plan(report.status, report.reason, report.summary).text


def _format_plan_title(report: PlanReport, conclusion: Conclusion | None) -> str:
    summary = report.summary
    if summary is None:
        return report.status.capitalize()
    if conclusion is Conclusion.SUCCESS and not summary.violations and not summary.suppressed:
        # Success means that no target changes, so the first one stands for all.
        return describe_changes(report.targets[0])
    return format_summary_line(report.targets, summary)


def _format_target_title(rollup: TargetRollup, summary: Summary) -> str:
    """Return the title of a target's check, such as `1 added, 2 modified, 1 violation`."""
    parts = [describe_changes(rollup)]
    if is_failing(rollup):
        parts.insert(0, "Will fail")
    elif is_breaking(rollup):
        parts.insert(0, "Breaks something")
    if count := count_violations(rollup):
        parts.append(pluralize(count, "violation"))
    if summary.validation_errors:
        parts.append(f"{pluralize(summary.validation_errors, 'rule')} errored")
    return truncate_with_hash(", ".join(parts), NAME_LIMIT)


def _format_summary(
    report: PlanReport,
    targets: Sequence[TargetRollup],
    layout: ReportLayout,
    limit: int,
    *,
    details: Sequence[str] = (),
) -> str:
    """Return the summary of a target's or plan's check. `details` are additional paragraphs."""
    name = escape_inline(report.deployment_name)
    summary = summarize(targets)
    summary_line = format_summary_line(targets, summary) if report.summary else report.status
    text = join_paragraphs(
        f"**Deployment:** {name} **Version:** {escape_inline(report.tag)}",
        format_finding_lines(layout.target_alerts, limit // 2),
        f"**Summary:** {summary_line}",
        format_highlights(layout.list_highlights(only_images=True), limit // 8),
        *details,
        describe_unaffected(summary),
    )
    return truncate_lines(text, limit)


def truncate_with_hash(text: str, limit: int) -> str:
    """Return `text` on one line of at most `limit` characters.

    If that cuts the text or replaces invisible characters, a hash of the original is appended. Two
    checks whose long names differ only at the end thus keep distinct names.
    """
    if len(text) <= limit:
        one_line = " ".join(text.split())
        if to_single_line(one_line) == one_line:
            return one_line

    digest = hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()
    suffix = f"… {digest[:_HASH_LENGTH]}"
    return to_single_line(text)[: limit - len(suffix)] + suffix
