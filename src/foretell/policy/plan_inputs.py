"""Collect the documents that rules get as `input` in a finished plan.

Each invocation that completed with results has one policy input.
"""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from typing import Any

from foretell.errors import Conflict, InvalidRequest
from foretell.frozen import Frozen
from foretell.model.invocation import Status
from foretell.model.plan import InvocationId
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.state import InvocationState
from foretell.model.status.summary_text import format_target_name

ReadInput = Callable[[InvocationId], Awaitable[Mapping[str, Any]]]
"""Returns an invocation's policy input. Raises Conflict or InvalidRequest if there is none."""


class PolicyInput(Frozen):
    """The policy input of one invocation.

    Attributes:
        target_name: The target as reports show it, with the agent's name if it has several agents.
        file_stem: A name for files, such as `production-eu-1`. Two targets can have the same one.
        scope: The variables for the selectors of policies.
        document: The value of `input` in a rule.
    """

    target_name: str
    file_stem: str
    scope: Mapping[str, Any]
    document: Mapping[str, Any]


class UnavailableInput(Frozen):
    """An invocation whose policy input couldn't be read."""

    target_name: str
    error: str


async def read_report_inputs(
    report: PlanReport, read_input: ReadInput, target: str = ""
) -> AsyncIterator[PolicyInput | UnavailableInput]:
    """Yield the input of each invocation that has results.

    `target` is an id or `environment/resource`, or "" for all targets.
    """
    for rollup, invocation in _find_completed_invocations(report, target):
        yield await _read_input(read_input, rollup, invocation)


def has_inputs(report: PlanReport, target: str) -> bool:
    """Return whether `read_report_inputs` would yield anything."""
    return any(_find_completed_invocations(report, target))


def _find_completed_invocations(
    report: PlanReport, target: str
) -> Iterator[tuple[TargetRollup, InvocationState]]:
    for rollup in report.targets:
        for invocation in rollup.target.invocations:
            has_results = invocation.status is Status.COMPLETED and invocation.results
            if has_results and (not target or rollup.target.has_name(target)):
                yield rollup, invocation


async def _read_input(
    read_input: ReadInput, rollup: TargetRollup, invocation: InvocationState
) -> PolicyInput | UnavailableInput:
    agent = invocation.agent
    target_name = format_target_name(rollup)
    stem_parts = [rollup.target.environment_name, rollup.target.resource_identifier]
    if len(rollup.target.invocations) > 1:
        target_name = f"{target_name} ({agent.name})"
        stem_parts.append(agent.name)

    try:
        document = await read_input(invocation.id)
    except (Conflict, InvalidRequest) as error:
        return UnavailableInput(target_name, error.message)

    scope = {key: document[key] for key in ("deployment", "environment", "resource")}
    scope["jobAgent"] = {"id": agent.id, "name": agent.name, "type": agent.type}
    return PolicyInput(target_name, _make_file_stem(stem_parts), scope, document)


def _make_file_stem(names: list[str]) -> str:
    """Join names with dashes, and keep only their ASCII letters and digits.

    >>> _make_file_stem(["production", "../eu.1"])
    'production-eu-1'
    >>> _make_file_stem(["production", "***"])
    'production-x'
    """
    return "-".join(re.sub(r"[^A-Za-z0-9]+", "-", name).strip("-") or "x" for name in names)
