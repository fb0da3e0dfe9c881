"""Write the "Next:" advice of a report, such as how to unblock a pull request.

Each step is a paragraph of Markdown. If a verdict blocks the pull request, people with the role
that its policy names can *override* it. Errors can't be overridden.
"""

import shlex
from collections.abc import Sequence
from typing import Final

from foretell.model.status.commit_report import CommitReport
from foretell.model.status.conclusion import Conclusion
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import list_blocking_verdicts
from foretell.model.verdict import Verdict
from foretell.reasons import Reason
from foretell.report.markdown.escape import format_code, format_code_block
from foretell.text.wording import format_count

NEXT: Final = "**Next:** "
_ADD_DEPLOYMENT_STEP: Final = (
    "Add a deployment for these files to the server's inventory, with `github/paths` so that it "
    "doesn't block other pull requests. If nothing deploys them, list them in the policy's "
    "`undeployedPaths`. After `foretell inventory apply`, this check updates by itself."
)

_STEPS_BY_CAUSE: Final = {
    Reason.UNUSABLE_RECORD: "First replace or delete the record that can't be rendered.",
    Reason.NOT_DEPLOYED: (
        "Check that this pull request causes the blocked change. If it doesn't, deploy the target "
        "branch with today's inventory, and record that, instead of the following."
    ),
}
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


def explain_why_no_override_helps(report: CommitReport, retry: str) -> str:
    """Return advice if the report `needs_fix`, or else "".

    The conditions are independent. Their order only selects the one that is mentioned.

    Args:
        retry: How to plan the commit again, such as "run the job again".
    """
    if report.has_errors:
        return (
            "An error can't be overridden. Fix it and push, or, if its cause is outside of the "
            f"repository, {retry}."
        )
    for verdict in list_blocking_verdicts(report.targets):
        if not verdict.override_requirement.role:
            verb = "can't see" if verdict.only_lacks_input else "denies"
            return (
                f"Fix what {format_code(verdict.rule)} {verb}, and push. Nobody can override it, "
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
    """Return the advice for a commit that a Foretell server planned, if its check failed."""
    if report.conclusion is not Conclusion.FAILURE:
        return []

    blocked = [
        rollup for rollup in report.targets if any(verdict.blocks for verdict in rollup.verdicts)
    ]
    reasons = {diagnostic.reason for rollup in blocked for diagnostic in rollup.diagnostics}
    causes = [step for reason, step in _STEPS_BY_CAUSE.items() if reason in reasons]
    return [*causes[:1], *_list_fix_or_override(report)]


def _list_fix_or_override(report: CommitReport) -> list[str]:
    if report.blocking_files and not report.lists_files:
        return [_ADD_DEPLOYMENT_STEP]
    if step := explain_why_no_override_helps(report, retry="run the check again"):
        return [step]

    commands = [
        _format_override_command(plan, verdict)
        for plan in report.plans
        for verdict in list_blocking_verdicts(plan.targets)
    ]
    if not commands:
        return []
    # A rule that blocks many targets needs only one command.
    distinct_commands = list(dict.fromkeys(commands))
    lines = distinct_commands[:_MAX_COMMANDS]
    if count := len(distinct_commands) - len(lines):
        lines.append(f"# and {format_count(count, 'more override')}")
    block = format_code_block("\n".join(lines), "sh")
    return [f"Fix this and push. If it's intended, override it:\n\n{block}"]


def _format_override_command(plan: PlanReport, verdict: Verdict) -> str:
    words = ["foretell", "policy", "override", plan.id, "-w", plan.workspace]
    words += ["-d", plan.deployment_id, "--policy", verdict.policy, "--rule", verdict.rule]
    requirement = verdict.override_requirement
    people = format_count(requirement.count, "person", "people")
    return f"# {people} with the role {requirement.role}\n{shlex.join(words)} --reason WHY"


def format_manual_apply(apply_commands: Sequence[str]) -> str:
    """Return instructions for applying Terraform stacks by hand, given each stack's command."""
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
        "starts with `p2:`. Export the variables that the inventory lists in `env`, and add your "
        "job's `--file` or `--allow-provisioners`, if it has those."
    )
