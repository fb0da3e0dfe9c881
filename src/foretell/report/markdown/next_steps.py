"""Say what to do about a report that stops somebody. Each step is a paragraph of Markdown."""

import shlex
from collections.abc import Iterable, Sequence
from typing import Final

from foretell.model.commit import CommitReport
from foretell.model.finding import Check
from foretell.model.rollup import TargetRollup
from foretell.model.summary import Conclusion
from foretell.model.verdict import Verdict
from foretell.report.markdown.escape import format_code, format_code_block
from foretell.text.wording import format_count

NEXT: Final = "**Next:** "

_MAX_COMMANDS: Final = 8
_KEY_VARIABLE: Final = "FORETELL_PLAN_KEY"


def format_next_steps(steps: Sequence[str], budget: int) -> str:
    """Return the steps that fit in `budget` characters, or "" if there are none."""
    text = ""
    for step in steps:
        longer = f"{text}\n\n{step}" if text else NEXT + step
        if len(longer) <= budget:
            text = longer
    return text


def has_errors(report: CommitReport) -> bool:
    """Return whether a plan, a target, a rule or a check has failed to give an answer."""
    summary = report.summary
    if report.failed_plans or summary.errored or summary.validation_errors:
        return True
    verdicts = _list_blocking(report.targets)
    return any(verdict.is_finding and verdict.rule == Check.NOT_CHECKED for verdict in verdicts)


def explain_why_no_override_helps(report: CommitReport, retry: str) -> str:
    """Return the step for a report that would stay blocked with all overrides, or else "".

    `retry` says how to plan the commit again, such as "run the job again".
    """
    if has_errors(report):
        return (
            "An error can't be overridden. Fix it and push, or, if its cause is outside of the "
            f"repository, {retry}."
        )
    for verdict in _list_blocking(report.targets):
        if not verdict.override_requirement.role:
            return (
                f"Fix what {format_code(verdict.rule)} denies, and push. Nobody can override it, "
                f"because the policy {format_code(verdict.policy)} has no `overrides`, such as "
                "`overrides: {role: planner}`. A pull request can't change its own policies."
            )
    if report.blocking_files:
        return (
            "A file that no target reads can't be overridden. Merge the change of the inventory "
            "in a pull request of its own, and then update this branch."
        )
    return ""


def list_server_steps(report: CommitReport) -> list[str]:
    """Return what to do about a server's report, or nothing unless its check has failed."""
    if report.conclusion is not Conclusion.FAILURE:
        return []
    if step := explain_why_no_override_helps(report, "run the check again"):
        return [step]
    commands: dict[str, None] = {}
    for plan in report.plans:
        for verdict in _list_blocking(plan.targets):
            words = ["foretell", "policy", "override", plan.id, "-w", plan.workspace]
            words += ["-d", plan.deployment_id, "--policy", verdict.policy, "--rule", verdict.rule]
            required = verdict.override_requirement
            who = (
                f"{format_count(required.count, 'person', 'people')} with the role {required.role}"
            )
            commands[f"# {who}\n{shlex.join(words)} --reason WHY"] = None
    if not commands:
        return []
    block = format_code_block("\n".join(list(commands)[:_MAX_COMMANDS]), "sh")
    return [f"Fix this and push. If it's intended, override it:\n\n{block}"]


def format_manual_apply(apply_commands: Sequence[str]) -> str:
    """Return how to apply stacks without a pull request, given their `Evidence.apply_command`."""
    lines = [
        f"export {_KEY_VARIABLE}=$(openssl rand -hex 32)",
        "foretell plan --base HEAD --all",
    ]
    for command in apply_commands[:_MAX_COMMANDS]:
        lines.append(f"{command} --key-env {_KEY_VARIABLE} --expect-plan HASH")
    if count := len(apply_commands[_MAX_COMMANDS:]):
        lines.append(f"# and likewise for {format_count(count, 'other stack')}")
    return (
        "In an up-to-date clone of the branch, with credentials that can write, run:\n\n"
        + format_code_block("\n".join(lines), "sh")
        + "\n\nAny key will do. The second command shows each stack's plan, and its `HASH`, which "
        "starts with `p2:`. Export "
        "the variables that the inventory lists in `env`, and add your job's `--file` or "
        "`--allow-provisioners`, if it has those."
    )


def _list_blocking(targets: Iterable[TargetRollup]) -> list[Verdict]:
    return [verdict for rollup in targets for verdict in rollup.verdicts if verdict.blocks]
