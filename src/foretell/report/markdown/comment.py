"""Format the pull request comment for one deployment's plan that was requested through the API.

This module writes about the whole plan, and `body.py` adds the targets' table and diffs. See
tests/golden/rfc/comment.md for an example.

CI pipelines and the webhook report on a whole commit instead, with `commit.py`.
"""

from collections.abc import Iterator, Sequence

from foretell.model.digest import abbreviate_plan_hashes
from foretell.model.plan import PlanStatus
from foretell.model.status.commit_report import describe_failure
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.since_last_push import PushChanges
from foretell.model.status.summary_text import describe_unaffected, format_summary_line
from foretell.report.layout import ReportLayout
from foretell.report.markdown.body import format_body
from foretell.report.markdown.budget import join_lines_within_limit
from foretell.report.markdown.escape import escape_inline, format_code
from foretell.report.markdown.findings import format_text
from foretell.report.markdown.next_steps import format_next_steps
from foretell.report.markdown.table import join_target_names
from foretell.report.sections.approvals import APPROVALS
from foretell.text.wording import format_count, join_names

COMMENT_LIMIT = 65_536
"""The maximum length of a comment or an issue's text on GitHub, in characters.

Even with four bytes each, they fit GitHub's 256 KiB, and the 1 MiB of a job's summary.
"""
MARKER_LENGTH = 136
"""The space reserved for the hidden line that identifies the comment."""
MAX_PUSH_TARGETS = 10
"""The maximum number of targets listed as new, gone or altered since the last push."""

_MAX_EARLIER_PLANS = 10
_TITLE = "### Foretell Deployment Plan"


def format_comment(
    report: PlanReport,
    limit: int = COMMENT_LIMIT - MARKER_LENGTH,
    *,
    footer: str = "",
    next_steps: Sequence[str] = (),
) -> str:
    """Return the comment in at most `limit` characters.

    Args:
        footer: Markdown that points to the full plan, by default a `foretell show` command. Shown
            only if the diffs don't fit in full.
        next_steps: Markdown paragraphs that explain how to unblock the pull request.
    """
    layout = ReportLayout.of_plan(report)
    approvals = format_approvals(layout, limit // 3)
    below_table = list(_format_below_table(report, layout))
    if steps := format_next_steps(next_steps, limit // 8):
        below_table.append(steps)

    body = format_body(
        layout,
        introduction=list(_format_above_table(report)),
        ending=below_table,
        limit=limit - len(approvals),
        footer=footer or _format_show_command(report),
    )
    return body + approvals  # last, so that no untrusted text can follow the hashes


def describe_earlier_plans(plans: Sequence[PlanReport]) -> list[str]:
    """Return a paragraph for each earlier plan whose targets a comment includes."""
    paragraphs = []
    for plan in plans[:_MAX_EARLIER_PLANS]:
        names = escape_inline(join_names([rollup.target.ref for rollup in plan.targets]))
        source = f"[an earlier plan]({plan.url})" if plan.url else "an earlier plan"
        paragraphs.append(
            f"The results for {names} come from {source} of this commit, with the version "
            f"{escape_inline(plan.tag)}."
        )
    if count := len(plans[_MAX_EARLIER_PLANS:]):
        paragraphs.append(f"Other results come from {format_count(count, 'more earlier plan')}.")
    return paragraphs


def _format_above_table(report: PlanReport) -> Iterator[str]:
    yield _TITLE
    name = escape_inline(report.deployment_name)
    title = f"**Deployment:** {name} **Version:** {escape_inline(report.tag)}"
    if report.github:
        timestamp = report.created_at.strftime("%Y-%m-%d %H:%M UTC")
        title += f" **Commit:** {format_short_sha(report.github.sha)} at {timestamp}"
    yield title
    if report.url:
        yield f"[Review this plan in Foretell]({report.url})"

    if selectors := format_selectors(report):
        yield selectors

    if report.status is PlanStatus.FAILED:
        yield f"**Failed:** {escape_inline(describe_failure(report))}"
    elif report.message:
        yield f"> [!WARNING]\n> {escape_inline(report.message)}"


def _format_below_table(report: PlanReport, layout: ReportLayout) -> Iterator[str]:
    if report.summary is not None:
        if unaffected := describe_unaffected(report.summary):
            yield unaffected
        yield f"**Summary:** {format_summary_line(report.targets, report.summary)}"
    elif report.status is PlanStatus.COMPUTING:
        yield "Finding the targets."

    if layout.baselines:
        yield f"**Compared with:** {format_text(layout.baselines)}"
    if report.push is not None:
        yield _describe_push(report.push)


def _describe_push(push: PushChanges) -> str:
    names_by_label = {"new": push.new, "gone": push.gone, "altered": push.altered}
    counts = [
        f"{len(target_names)} {label} ({join_target_names(target_names, MAX_PUSH_TARGETS)})"
        for label, target_names in names_by_label.items()
        if target_names
    ]
    if push.same:
        counts.append(f"{push.same} as before")
    changes = ", ".join(counts) or "no target"
    return f"**Since the last push** ({format_short_sha(push.commit)}): {changes}"


def _format_show_command(report: PlanReport) -> str:
    """Return the command that shows the full plan, or "" if the plan isn't tied to a commit."""
    if report.github is None:
        return ""
    options = f"--workspace {report.workspace} --deployment {report.deployment_slug}"
    return f"*Full plan:* {format_code(f'foretell show {report.id} {options}')}"


def format_approvals(layout: ReportLayout, budget: int) -> str:
    """Return the section with the plan hashes that `foretell apply` accepts, or "" if none exist.

    Append it last, after `abbreviate_plan_hashes` has run on the rest of the comment. It's then the
    only place with full hashes, and escaped text can't imitate its heading.
    """
    lines = {
        index: f"- {abbreviate_plan_hashes(escape_inline(name))}: {approval}"
        for index, (name, approval) in enumerate(layout.approvals)
    }
    if not lines:
        return ""
    return join_lines_within_limit(
        f"\n#### {APPROVALS}\n",
        lines,
        budget,
        total=len(lines),
        describe_omitted=lambda count: f"- … and {count} more, which `--output json` lists",
    )


def format_short_sha(sha: str) -> str:
    """Return a commit's abbreviated hash as a code span."""
    return format_code(sha[:7].lower())


def format_selectors(report: PlanReport) -> str:
    """Return the line that names the request's selectors, or "" if it has none."""
    selector = " and ".join(filter(None, (report.environment_selector, report.resource_selector)))
    if not selector:
        return ""
    return f"**Only targets that match:** {escape_inline(selector)}"
