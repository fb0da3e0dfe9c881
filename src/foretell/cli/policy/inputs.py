"""Get the policy input of a plan, and save it to files, for example to test rules."""

import re
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import typer

from foretell.cli.client import DeploymentRef, open_client
from foretell.cli.options import Server
from foretell.errors import Conflict, InvalidRequest
from foretell.model.invocation import Invocation, Status
from foretell.model.plan import InvocationId, PlanId
from foretell.model.plan_report import PlanReport
from foretell.model.rollup import TargetRollup
from foretell.model.state import InvocationState
from foretell.model.summary_text import format_target_name
from foretell.model.verdict import Rule, VerdictStatus
from foretell.policy.input import make_policy_input
from foretell.policy.opa import Opa
from foretell.report.document.schema import DiffMode
from foretell.text.wording import pluralize
from foretell.text.yaml import dump

ReadInput = Callable[[InvocationId], Awaitable[Mapping[str, Any]]]
"""Returns an invocation's policy input. Raises Conflict or InvalidRequest if there is none."""


@dataclass(frozen=True, slots=True)
class PlanRef:
    """A plan on a server; `target` is an id or `environment/resource`, "" for all targets."""

    deployment: DeploymentRef
    plan_id: PlanId
    target: str = ""


@dataclass(frozen=True, slots=True)
class PolicyInput:
    """The policy input of one agent on one target.

    `target_name` is the target as reports show it, and `file_stem` identifies it in file names.
    `scope` has the variables for policy selectors. `error` explains why `document` is empty.
    """

    target_name: str
    file_stem: str
    scope: Mapping[str, Any]
    document: Mapping[str, Any]
    error: str = ""


async def fetch_policy_inputs(server: Server, plan: PlanRef) -> AsyncIterator[PolicyInput]:
    """Yield the policy input of each agent on each target.

    Raises InvalidRequest if no agent has completed any of the targets.
    """
    async with open_client(server.url, server.token) as client:
        (report,) = (await client.read_plan(plan.deployment, plan.plan_id, DiffMode.NONE)).plans
        if not any(_find_completed_invocations(report, plan.target)):
            target = f"target {plan.target!r}" if plan.target else "any target"
            raise InvalidRequest(f"plan {plan.plan_id} has no result for {target}")
        read_input = partial(client.read_policy_input, plan.deployment, plan.plan_id)
        async for policy_input in read_report_inputs(report, read_input, plan.target):
            yield policy_input


async def read_report_inputs(
    report: PlanReport, read_input: ReadInput, target: str = ""
) -> AsyncIterator[PolicyInput]:
    """Yield one input for each completed invocation, optionally only for one `target`."""
    for row, invocation in _find_completed_invocations(report, target):
        yield await _read_input(read_input, row, invocation)


def _find_completed_invocations(
    report: PlanReport, target: str
) -> Iterator[tuple[TargetRollup, InvocationState]]:
    for row in report.targets:
        for invocation in row.target.invocations:
            has_results = invocation.status is Status.COMPLETED and invocation.results
            if has_results and (not target or row.target.has_name(target)):
                yield row, invocation


async def _read_input(
    read_input: ReadInput, row: TargetRollup, invocation: InvocationState
) -> PolicyInput:
    """Fetch one invocation's policy input. If it's unavailable, set `error`."""
    agent, target = invocation.agent, row.target
    parts = [target.environment_name, target.resource_identifier]
    target_name = format_target_name(row)
    if len(target.invocations) > 1:
        parts.append(agent.name)
        target_name = f"{target_name} ({agent.name})"
    file_stem = "-".join(re.sub(r"[^A-Za-z0-9]+", "-", part).strip("-") or "x" for part in parts)
    try:
        document = await read_input(invocation.id)
    except (Conflict, InvalidRequest) as error:
        return PolicyInput(target_name, file_stem, {}, {}, error.message)
    scope = {key: document[key] for key in ("deployment", "environment", "resource")}
    scope["jobAgent"] = {"id": agent.id, "name": agent.name, "type": agent.type}
    return PolicyInput(target_name, file_stem, scope, document)


async def record_examples(
    opa: Opa, directory: Path, rules: Mapping[str, str], inputs: AsyncIterator[PolicyInput]
) -> list[Path]:
    """Write a test case ("example") for each rule and each input, and return the new files.

    `rules` maps paths in `directory` to Rego source. Each test case expects the denials and
    warnings that the rule produces now. Raises InvalidRequest if a file already exists or a rule
    fails.
    """
    new_files = []
    stem_counts: Counter[str] = Counter()
    async for policy_input in inputs:
        if policy_input.error:
            raise InvalidRequest(f"{policy_input.target_name}: {policy_input.error}")
        stem = policy_input.file_stem
        stem_counts[stem] += 1
        if stem_counts[stem] > 1:  # "a.b" and "a-b" get the same file name
            stem = f"{stem}_{stem_counts[stem]}"
        for name, rego in rules.items():
            path = directory / f"{name.removesuffix('.rego')}.{stem}.yaml"
            if path.exists():
                raise InvalidRequest(f"{path} already exists: remove it to record it again")
            path.write_text(await _make_example(opa, name, rego, policy_input), encoding="utf-8")
            new_files.append(path)
    return new_files


async def _make_example(opa: Opa, name: str, rego: str, policy_input: PolicyInput) -> str:
    """Return a test case in YAML: the input, and the rule's messages as the expected result."""
    (verdict,) = await opa.evaluate([Rule("", name, rego)], policy_input.document)
    if verdict.status is VerdictStatus.ERRORED:
        raise InvalidRequest(f"{policy_input.target_name}: {name} failed: {verdict.message}")
    example: dict[str, Any] = {
        "input": dict(policy_input.document),
        "deny": [denial.message for denial in verdict.denials],
    }
    if verdict.warnings:
        example["warn"] = list(verdict.warnings)
    return dump(example)


async def write_policy_inputs(
    plans: Iterable[PlanReport], invocations: Mapping[InvocationId, Invocation], directory: Path
) -> None:
    """Write each invocation's policy input to a YAML file for `foretell policy test`."""
    written: set[Path] = set()

    async def read_input(id: InvocationId) -> Mapping[str, Any]:
        return make_policy_input(invocations[id].context, invocations[id].results)

    for plan in plans:
        async for policy_input in read_report_inputs(plan, read_input):
            if policy_input.error:
                typer.echo(f"warning: {policy_input.target_name}: {policy_input.error}", err=True)
                continue
            name = f"{plan.deployment_slug}-{policy_input.file_stem}"
            if directory / f"{name}.yaml" in written:  # "a.b" and "a-b" get the same file name
                name = f"{name}-{len(written)}"
            path = directory / f"{name}.yaml"
            path.write_text(dump({"input": policy_input.document}), encoding="utf-8")
            written.add(path)
    typer.echo(
        f"wrote the policy input to {directory} ({pluralize(len(written), 'file')})", err=True
    )
