"""Plan the stacks that a change affects, each with the planned outputs of its upstreams.

Whichever invocation needs a stack first starts its plan. So a reader never waits for a queued
invocation, and an upstream is planned even if its deployment isn't selected.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected, AgentUnavailable, InvalidRequest, MachineFailure
from foretell.model.context import DispatchContext
from foretell.model.diagnostic import Diagnostic
from foretell.reasons import Reason
from foretell.secrets.names import get_name_patterns
from foretell.terraform.graph.order import StackLink
from foretell.terraform.graph.outputs import (
    PlannedOutputs,
    UpstreamEffect,
    assess_upstreams,
    find_read_secrets,
    list_read_states,
    read_planned_outputs,
)
from foretell.terraform.graph.states import REMOTE_STATE, make_address
from foretell.terraform.local.commands import locate_planned_state
from foretell.terraform.local.stacks import RepositoryStacks
from foretell.terraform.plan.approval import builds_from_nothing
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.stack_result import StackOutcome, StackRun
from foretell.terraform.terragrunt.copy import EXCLUDED

RunStack = Callable[[DispatchContext, UpstreamEffect], Awaitable[StackRun]]
_UNKNOWN_OUTPUTS = PlannedOutputs(problem="has an unknown result")
_UNPLANNED_OUTPUTS = PlannedOutputs(problem="may change, but isn't planned by this agent")


class UpstreamUnavailableError(AgentUnavailable):
    """The plan of an upstream failed, but may work on the next attempt."""


@dataclass(frozen=True, slots=True)
class _RunFacts:
    """A plan's outputs, the states that it has read, and their sensitive outputs."""

    outputs: PlannedOutputs = field(default_factory=PlannedOutputs)
    addresses: Sequence[str] = field(default=(), repr=False)
    secrets: frozenset[str] = field(default=frozenset(), repr=False)


class StackSchedule:
    """The plans of one repository's stacks. With `plans_all`, unaffected stacks are planned too."""

    def __init__(
        self, stacks: RepositoryStacks, tools: AgentTools, run: RunStack, *, plans_all: bool
    ) -> None:
        self.stacks, self._graph = stacks, stacks.graph
        self._tools, self._run, self._plans_all = tools, run, plans_all
        self._upstreams = {link.upstream for links in self._graph.links.values() for link in links}
        self._tasks: dict[str, asyncio.Task[PlannedOutputs]] = {}
        self._outcomes: dict[str, StackOutcome] = {}
        self._taken: set[str] = set()

    async def take_outcome(self, name: str) -> StackOutcome:
        """Return a stack's outcome, and forget its plan. Raises AgentError."""
        if name in self._taken:  # the invocation is tried again
            self._tasks.pop(name, None)
        await self._wait_for(name)
        self._taken.add(name)
        return self._outcomes.pop(name)

    async def close(self) -> None:
        """Stop the plans that are still running."""
        for task in self._tasks.values():
            task.cancel()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    async def _wait_for(self, name: str) -> PlannedOutputs:
        task = self._tasks.get(name)
        if task is None or (task.done() and isinstance(task.exception(), AgentUnavailable)):
            task = self._tasks[name] = asyncio.create_task(self._plan(name))
        return await asyncio.shield(task)

    async def _plan(self, name: str) -> PlannedOutputs:
        stack, effect = self.stacks.stacks[name], await self._assess(name)
        is_affected = stack.is_changed or bool(effect.reasons or effect.problems)
        if not stack.is_target:
            return _UNPLANNED_OUTPUTS if is_affected else PlannedOutputs()
        if not (is_affected or self._plans_all):
            self._outcomes[name] = StackOutcome()
            return PlannedOutputs()
        heirs = self.stacks.find_heirs(name)
        if any(heirs.values()) and not stack.problems:
            note = f"{next(iter(heirs))} now has this state, so its plan shows what changes"
            self._outcomes[name] = StackOutcome(None, (note,))
            return PlannedOutputs()
        if diagnostics := self._diagnose(name, heirs, effect):
            self._outcomes[name] = StackOutcome(diagnostics=diagnostics)
            return _UNKNOWN_OUTPUTS
        try:
            run = await self._run(stack.context, effect)
        except (AgentRejected, MachineFailure) as error:
            if error.reason == EXCLUDED:
                self._outcomes[name] = StackOutcome(None, (error.message,))
                return PlannedOutputs()
            message = "\n".join((error.message, *(f"This stack {item}" for item in effect.reasons)))
            raise AgentRejected(message, reason=error.reason) from error
        return await self._record(name, run, effect, is_affected=is_affected)

    def _diagnose(
        self, name: str, heirs: Iterable[str], effect: UpstreamEffect
    ) -> tuple[Diagnostic, ...]:
        """Return why a plan of the stack would be misleading, so that it isn't made."""
        stack = self.stacks.stacks[name]
        if stack.unit and stack.unit.problem:
            return (Diagnostic(Reason.UNSUPPORTED, stack.unit.problem),)
        if stack.problems:
            return tuple(Diagnostic(Reason.MISSING_SETTING, detail) for detail in stack.problems)
        unsure = [f"cannot tell whether {heir} takes over this state" for heir in heirs]
        return tuple(Diagnostic(Reason.OTHER_STACK, detail) for detail in unsure or effect.problems)

    async def _record(
        self, name: str, run: StackRun, effect: UpstreamEffect, *, is_affected: bool
    ) -> PlannedOutputs:
        """Keep the outcome of a finished plan, and return the outputs that its readers get."""
        ambiguity = self.stacks.stacks[name].ambiguity_if_no_state
        lacks_state = False
        if ambiguity:
            lacks_state = await self._tools.isolation.run(_has_no_state, run.document)
        if lacks_state:
            self._outcomes[name] = StackOutcome(
                diagnostics=(Diagnostic(Reason.MISSING_SETTING, ambiguity),)
            )
            return _UNKNOWN_OUTPUTS
        facts = await self._inspect(name, run)
        run, outputs = replace(run, secrets=run.secrets | facts.secrets), facts.outputs
        details = self._list_diagnostics(name, effect, facts.addresses)
        diagnostics = tuple(Diagnostic(Reason.OTHER_STACK, detail) for detail in details)
        self._outcomes[name] = StackOutcome(run, effect.reasons, diagnostics)
        if diagnostics:
            return _UNKNOWN_OUTPUTS
        # An unaffected stack isn't applied, so its drift doesn't reach its readers.
        return outputs if is_affected else PlannedOutputs()

    async def _inspect(self, name: str, run: StackRun) -> _RunFacts:
        reads_states = run.previous_outputs or REMOTE_STATE.encode() in run.document
        if name not in self._upstreams and not reads_states:
            return _RunFacts()
        stack, graph = self.stacks.stacks[name], self._graph
        rules = MaskingRules(get_name_patterns(stack.context.compare), run.secrets)
        upstreams = (graph.nodes[link.upstream] for link in graph.list_all_links(name))
        sensitive = {output for node in upstreams for output in node.interface.sensitive}
        arguments = run, stack.directory or "", rules, sensitive, name in self._upstreams
        return await self._tools.isolation.run(_inspect_run, *arguments)

    async def _assess(self, name: str) -> UpstreamEffect:
        """Wait for the upstreams. A removed stack is destroyed before they change."""
        if self._graph.nodes[name].is_removed:
            return UpstreamEffect()
        if error := self.stacks.stacks[name].error:
            raise AgentRejected(error)
        if not self._graph.may_change(name):
            return UpstreamEffect()
        try:
            self._graph.check_for_cycle(name)
        except InvalidRequest as cycle:
            raise AgentRejected(cycle.message) from cycle
        links = self._graph.links[name]
        effect = assess_upstreams(await asyncio.gather(*map(self._read_upstream, links)))
        unordered = (
            f"may read the state of {link.upstream}, and that stack may read this one's. Set "
            "`dependsOn` for the stack that does"
            for link in self._graph.unordered[name]
            if self._graph.may_change(link.upstream, without=name)
        )
        return replace(effect, problems=(*effect.problems, *unordered))

    async def _read_upstream(self, link: StackLink) -> tuple[StackLink, PlannedOutputs]:
        if not self._graph.may_change(link.upstream):
            return link, PlannedOutputs()
        try:
            return link, await self._wait_for(link.upstream)
        except (AgentRejected, MachineFailure):
            return link, PlannedOutputs(problem="failed to plan")
        except AgentUnavailable as error:
            message = f"depends on {link.upstream}, which failed to plan"
            raise UpstreamUnavailableError(message) from error

    def _list_diagnostics(
        self, name: str, effect: UpstreamEffect, addresses: Sequence[str]
    ) -> Iterator[str]:
        """Compare the states that the plan has read with those that it was expected to read."""
        graph, directory = self._graph, self.stacks.stacks[name].directory or ""
        linked = {link.upstream: link for link in graph.list_all_links(name)}
        unit = self.stacks.stacks[name].unit
        for upstream, outputs in effect.changed.items():
            config = {"path": locate_planned_state(outputs)}
            is_read = make_address("local", config, None, directory) in addresses
            is_read |= unit is not None and outputs.directory in unit.dependencies
            if linked[upstream].is_certain and not is_read:
                yield f"this plan lacks the new outputs of {upstream}: apply that stack first"
        for other in graph.nodes.keys() - linked.keys() - {name}:
            is_read = graph.nodes[other].interface.address in addresses
            if is_read and not graph.nodes[name].is_removed and graph.may_change(other, name):
                yield f"reads the state of {other} as it is before this change: set `dependsOn`"


def _has_no_state(document: bytes) -> bool:
    try:
        return builds_from_nothing(parse(document))
    except InvalidRequest as error:
        raise AgentRejected(f"the plan can't be read: {error}") from error


def _inspect_run(
    run: StackRun, module: str, rules: MaskingRules, sensitive: set[str], is_upstream: bool
) -> _RunFacts:
    try:
        plan, backend = parse(run.document), run.installation.backend
    except InvalidRequest as error:
        raise AgentRejected(f"the plan can't be read: {error}") from error
    address = make_address(backend.type, dict(backend.settings), backend.workspace, module)
    secrets = find_read_secrets(plan, sensitive, run.previous_outputs)
    rules = replace(rules, secrets=rules.secrets | secrets)
    outputs = read_planned_outputs(plan, address, rules) if is_upstream else PlannedOutputs()
    return _RunFacts(replace(outputs, directory=module), list_read_states(plan, module), secrets)
