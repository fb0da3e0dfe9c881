"""Format the comment on a pull request, within GitHub's limit.

If the comment is too long, diffs are shortened or left out first. Table rows and alerts are left
out next. The comment says how much is missing.

This is for a plan that was requested through the API. A pipeline and the webhook report a whole
commit, with `commit.py`.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from foretell.model.commit import describe_failure
from foretell.model.drift import DriftReport
from foretell.model.plan import PlanStatus
from foretell.model.result import abbreviate_plan_hashes
from foretell.model.rollup import TargetRollup, select_affected
from foretell.model.summary import (
    PlanReport,
    PushChanges,
    describe_unaffected,
    format_summary_line,
    format_target_name,
)
from foretell.report.changes.change_groups import MANY_TARGETS, group_by_changes
from foretell.report.changes.counts import count_charts
from foretell.report.changes.destinations import Destinations
from foretell.report.comparison import TargetReport
from foretell.report.diffs.diff_groups import DiffGroup, group_diffs
from foretell.report.markdown.budget import join_lines_within_limit
from foretell.report.markdown.escape import escape_html, escape_inline, format_code
from foretell.report.markdown.findings import format_about, format_finding_lines, format_text
from foretell.report.markdown.next_steps import format_manual_apply, format_next_steps
from foretell.report.markdown.table import (
    format_change_table,
    format_highlights,
    format_target_table,
    join_target_names,
)
from foretell.report.markdown.truncation import (
    CollapsibleDiff,
    append_diffs_within_limit,
    describe_omitted_diffs,
    format_diff_block,
)
from foretell.report.sections.alerts import list_alerts
from foretell.report.sections.approvals import APPROVALS, list_approvals
from foretell.report.sections.baselines import describe_baselines
from foretell.report.sections.files import list_commit_notices
from foretell.report.sections.preexisting import list_preexisting_facts

COMMENT_LIMIT = 65_536
"""The maximum length of a comment on GitHub, in characters. Longer ones get a 422."""
RESERVED_DIFF_COUNT = 20
"""If the table of targets doesn't fit in full, it's cut further to fit up to this many diffs."""
MAX_TITLE_TARGETS = 2
SELECTOR_LIMIT = 500
"""The maximum number of characters shown of the plan's environment and resource selectors."""
MAX_PUSH_TARGETS = 10
"""The maximum number of targets listed as new, gone or altered since the last push."""
MAX_NOTES = 20
"""The maximum number of notes for `foretell diff`, which leaves room for the diffs."""
MARKER_LENGTH = 136
"""The space reserved for the hidden line that identifies the comment."""

_MAX_ABOUT_LENGTH = 2000
_TITLE = "### Foretell Deployment Plan"
_DRIFT_ADVICE = (
    "An apply would make the changes below. Either something was changed by hand, or a merged "
    "change isn't applied yet."
)
_DRIFT_STEP = (
    "If a merged pull request still waits for an approval, finish or revert it first, because any "
    "apply of its stacks would include it. "
    "To keep a change that was made by hand, add it to the files. To undo it, open a pull request "
    "that edits any file of the stack, even if only a comment. Its plan shows these "
    "changes, and its merge applies them."
)


def format_comment(
    report: PlanReport,
    limit: int = COMMENT_LIMIT - MARKER_LENGTH,
    *,
    footer: str = "",
    next_steps: Sequence[str] = (),
) -> str:
    """Return the comment in at most `limit` characters.

    `footer` is Markdown that says where to find the full plan. It's shown only if not everything
    fits. The default is a `foretell show` command.
    """
    targets = select_affected(report.targets)
    approvals = format_approvals(targets, limit // 3)
    below_table = list(_format_below_table(report))
    if steps := format_next_steps(next_steps, limit // 8):
        below_table.append(steps)
    text = _format_comment(
        targets,
        Destinations(report.targets, report.deployment_name),
        list(_format_above_table(report)),
        below_table,
        limit - len(approvals),
        footer or _format_show_command(report),
    )
    return text + approvals


def format_drift_issue(drift: DriftReport, limit: int = COMMENT_LIMIT, footer: str = "") -> str:
    """Return the text of the issue about drift. It doesn't list the targets without drift."""
    report = drift.report
    introduction = [f"**{drift.headline}** at commit {_format_short_sha(report.tag)}."]
    if report.summary.changed:
        introduction.append(_DRIFT_ADVICE)
    introduction.append(format_finding_lines(list(list_commit_notices(report)), limit // 8))
    targets = [rollup for rollup in report.targets if rollup.has_changes is not False]
    ending = [escape_inline(drift.describe_unchecked())] if drift.unchecked else []
    if report.summary.changed:
        ending.append(format_next_steps(_list_drift_steps(targets), limit // 8))
    return _format_comment(
        targets, Destinations(report.targets, report.title), introduction, ending, limit, footer
    )


def _list_drift_steps(targets: Sequence[TargetRollup]) -> list[str]:
    commands = []
    for rollup in targets:
        for agent in rollup.agents:
            if agent.has_changes and agent.invocation.evidence.apply_command:
                commands.append(agent.invocation.evidence.apply_command)
    if not commands:
        return [_DRIFT_STEP]
    return [_DRIFT_STEP, f"You can also undo it yourself. {format_manual_apply(commands)}"]


def _format_comment(
    targets: Sequence[TargetRollup],
    destinations: Destinations,
    above_table: list[str],
    below_table: Sequence[str],
    limit: int,
    footer: str,
) -> str:
    """Fill the space that the given paragraphs leave with the targets' risks, table and diffs."""
    longest_footer = describe_omitted_diffs(estimate_diff_count(targets)) + footer
    budget = limit - len("\n\n".join([*above_table, *below_table, longest_footer])) - 1
    groups = group_by_changes(targets)
    alerts = format_finding_lines(list_alerts(targets, destinations), budget // 2)
    highlights = format_highlights(groups, budget // 4)
    above_table += [alerts, highlights]
    budget -= sum(len(text) + len("\n\n") for text in (alerts, highlights) if text)
    diffs = [make_collapsible(group) for group in group_diffs(groups)]
    # If the table must be truncated anyway, leave room for the most important diffs.
    reserved = min(sum(diff.measure() for diff in diffs[:RESERVED_DIFF_COUNT]), budget // 4)
    table = format_target_table(targets, groups, budget - len("\n\n"), reserved) if groups else ""
    overview = "\n\n".join(part for part in [*above_table, table, *below_table] if part)
    by_target = _fold_by_target(targets, limit - len(overview)) if diffs else ""
    if by_target:
        return abbreviate_plan_hashes(overview + by_target)
    return abbreviate_plan_hashes(append_diffs_within_limit(overview, diffs, limit, footer))


def _fold_by_target(targets: Sequence[TargetRollup], budget: int) -> str:
    """Return a folded section for each target, as RFC 0004 has it.

    Return "" for many targets, or if the diffs don't fit. It's then better to show each distinct
    change only once, and the most dangerous one first.
    """
    if len(targets) > MANY_TARGETS:
        return ""
    name_counts = Counter(rollup.target.resource_name for rollup in targets)
    text = ""
    for rollup in targets:
        groups = group_diffs(group_by_changes([rollup]))
        if len(text) + sum(len(group.diff) for group in groups) > budget:
            return ""
        name = rollup.target.resource_name
        if name_counts[name] > 1:
            name = format_target_name(rollup)
        parts = [part for group in groups for part in _list_parts(group)]
        if parts:
            summary = f"<details>\n<summary>{escape_html(name)} diff</summary>"
            text += "\n\n".join(["", summary, *parts, "</details>"])
    return f"{text}\n" if text and len(text) < budget else ""


def _list_parts(group: DiffGroup) -> list[str]:
    """Return the title, the note and the code block of a diff."""
    title = f"Helm {group.title}" if group.is_helm_values else group.title
    parts = f"**{escape_inline(title)}**", escape_inline(group.note), format_diff_block(group.diff)
    return [part for part in parts if part]


def format_approvals(targets: Sequence[TargetRollup], budget: int) -> str:
    """Return the last section of the comment, or "". Escaped text can't add a heading."""
    lines = {
        index: f"- {abbreviate_plan_hashes(escape_inline(name))}: {approval}"
        for index, (name, approval) in enumerate(list_approvals(targets))
    }
    if not lines:
        return ""
    return join_lines_within_limit(
        f"\n#### {APPROVALS}\n",
        lines,
        budget,
        len(lines),
        lambda count: f"- … and {count} more, which `--output json` lists",
    )


def _format_show_command(report: PlanReport) -> str:
    """Return the command that shows the full plan, if a server stores it."""
    if report.github is None:
        return ""
    options = f"--workspace {report.workspace} --deployment {report.deployment_slug}"
    return f"*Full plan:* {format_code(f'foretell show {report.id} {options}')}"


def estimate_diff_count(targets: Iterable[TargetRollup]) -> int:
    """Return an upper limit for the number of diffs."""
    return sum(len(result.resources) + 1 for rollup in targets for result in rollup.results)


def _format_above_table(report: PlanReport) -> Iterator[str]:
    """Yield the paragraphs above the table: title, version, link, selectors and any failure."""
    yield _TITLE
    name, tag = escape_inline(report.deployment_name), escape_inline(report.tag)
    title = f"**Deployment:** {name} **Version:** {tag}"
    if report.github:
        timestamp = report.created_at.strftime("%Y-%m-%d %H:%M UTC")
        title += f" **Commit:** {_format_short_sha(report.github.sha)} at {timestamp}"
    yield title
    if report.url:
        yield f"[Review this plan in Foretell]({report.url})"
    selectors = (report.environment_selector, report.resource_selector)
    if any(selectors):
        selector = " and ".join(filter(None, selectors))
        ellipsis = "…" if len(selector) > SELECTOR_LIMIT else ""
        yield f"**Only targets that match:** {escape_inline(selector[:SELECTOR_LIMIT])}{ellipsis}"
    if report.status is PlanStatus.FAILED:
        yield f"**Failed:** {escape_inline(describe_failure(report))}"
    elif report.message:
        yield f"> [!WARNING]\n> {escape_inline(report.message)}"


def _format_below_table(report: PlanReport) -> Iterator[str]:
    """Yield the paragraphs below the table: the summary, and changes since the last push."""
    if report.summary is None:
        if report.status is PlanStatus.COMPUTING:
            yield "Finding the targets."
    else:
        if unaffected := describe_unaffected(report.summary):
            yield unaffected
        yield f"**Summary:** {format_summary_line(report.targets, report.summary)}"
    destinations = Destinations(report.targets, report.deployment_name)
    if baselines := describe_baselines(report.targets, destinations):
        yield f"**Compared with:** {format_text(baselines)}"
    if report.push is not None:
        yield _describe_push(report.push)
    if about := format_about(list_preexisting_facts(report.targets), _MAX_ABOUT_LENGTH):
        yield about.rstrip()


def _describe_push(push: PushChanges) -> str:
    """List the targets whose results differ from the plan of the previous push."""
    parts = (("new", push.new), ("gone", push.gone), ("altered", push.altered))
    counts = [
        f"{len(target_names)} {label} ({join_target_names(target_names, MAX_PUSH_TARGETS)})"
        for label, target_names in parts
        if target_names
    ]
    if push.same:
        counts.append(f"{push.same} as before")
    changes = ", ".join(counts) or "no target"
    return f"**Since the last push** ({_format_short_sha(push.commit)}): {changes}"


def _format_short_sha(sha: str) -> str:
    return format_code(sha[:7].lower())


def make_collapsible(group: DiffGroup) -> CollapsibleDiff:
    """Return a collapsible diff whose title names the object and its first targets."""
    names, notes = group.target_names, [escape_inline(group.note)]
    targets = ", ".join(names)
    if len(names) > MAX_TITLE_TARGETS:
        targets = f"{names[0]} and {len(names) - 1} more"
        notes.insert(0, f"*Targets:* {join_target_names(names)}")
    subject = f"Helm {group.title}" if group.is_helm_values else group.title
    title = f"{subject}: {targets}" if targets else subject
    return CollapsibleDiff(title, group.diff, "\n\n".join(filter(None, notes)), group.ranks)


def format_comparison_comment(report: TargetReport, limit: int = COMMENT_LIMIT) -> str:
    """Return the Markdown of `foretell diff`: counts, notes, a table of objects and their diffs."""
    paragraphs = [
        f"**{escape_inline(report.headline)}**",
        format_finding_lines(report.finding_lines, limit // 8),
        "\n".join(f"- {escape_inline(note)}" for note in report.list_notes(MAX_NOTES)),
        format_highlights(report.groups, limit // 8, count_charts(report.groups)),
    ]
    if rows := report.list_rows():
        budget = limit - len("\n\n".join(paragraphs))
        paragraphs.append(format_change_table(rows, len(rows), budget - budget // 4))
    diffs = [make_collapsible(group) for group in report.list_diffs()]
    return append_diffs_within_limit("\n\n".join(filter(None, paragraphs)), diffs, limit)
