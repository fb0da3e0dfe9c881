"""Aggregate states: from results to agents, and from agents to targets.

`has_changes` is True, False or None (unknown). Unknown must never be reported as "no changes".
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from foretell.model.change import ResourceChange
from foretell.model.diagnostic import Diagnostic, describe_diagnostics
from foretell.model.evidence import SourceUse
from foretell.model.finding import Check, Finding, Severity, sort_findings
from foretell.model.invocation import Status
from foretell.model.names import TargetNames
from foretell.model.state import (
    InvocationState,
    ResultState,
    TargetState,
    remove_approvals,
)
from foretell.model.verdict import Verdict

ASSUMED = "assumed"
"""The deployment or environment of a source that is rendered on its own, and has none."""
_STATUSES_BY_SEVERITY = (Status.COMPLETED, Status.UNSUPPORTED, Status.COMPUTING, Status.ERRORED)


def find_worst_status(statuses: Iterable[Status]) -> Status:
    """Return the worst status: errored > computing > unsupported > completed."""
    return max(statuses, key=_STATUSES_BY_SEVERITY.index, default=Status.COMPLETED)


def are_settled(statuses: Iterable[Status]) -> bool:
    """Return whether all statuses are final."""
    return all(status is not Status.COMPUTING for status in statuses)


def aggregate_has_changes(flags: Iterable[bool | None]) -> bool | None:
    """Return True if any flag is True, else None if any is None, else False."""
    seen = set(flags)
    if True in seen:
        return True
    return None if None in seen else False


@dataclass(frozen=True, slots=True)
class AgentRollup:
    """The state of one agent for one target."""

    invocation: InvocationState
    status: Status
    has_changes: bool | None


@dataclass(frozen=True, slots=True)
class TargetRollup:
    """The state of one target over all its agents.

    `is_stopped` means that the plan failed or was canceled before this target had settled.
    `deployment` is the name of its deployment in a report on several deployments, else "".
    """

    target: TargetState
    agents: tuple[AgentRollup, ...]
    status: Status
    settled: bool
    has_changes: bool | None
    reason: str = ""
    message: str = ""
    is_stopped: bool = False
    deployment: str = ""

    @property
    def is_affected(self) -> bool:
        """Return False if every agent has proven that the commit can't change this target."""
        return not self.agents or any(
            agent.invocation.evidence.is_affected for agent in self.agents
        )

    @property
    def is_undeployed(self) -> bool:
        """Return whether it may differ from what is deployed, but not due to the pull request."""
        differing = [agent for agent in self.agents if agent.has_changes is not False]
        return (
            bool(differing)
            and all(agent.invocation.evidence.matches_target_branch for agent in differing)
            and not any(verdict.blocks for verdict in self.verdicts)
        )

    @property
    def results(self) -> tuple[ResultState, ...]:
        """Return the results of all agents."""
        return tuple(result for agent in self.agents for result in agent.invocation.results)

    @property
    def deciding_results(self) -> tuple[ResultState, ...]:
        """Return the results of all agents, without those that are only information."""
        return tuple(item for agent in self.agents for item in agent.invocation.deciding_results)

    @property
    def resources(self) -> tuple[ResourceChange, ...]:
        """Return the changed objects of all results."""
        return tuple(change for result in self.results for change in result.resources)

    @property
    def findings(self) -> tuple[Finding, ...]:
        """Return the findings of all results, the worst first."""
        return sort_findings(finding for result in self.results for finding in result.findings)

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """Return the diagnostics of all agents."""
        return tuple(
            diagnostic
            for agent in self.agents
            for diagnostic in agent.invocation.evidence.diagnostics
        )

    @property
    def names(self) -> TargetNames | None:
        """Return what discovery calls it, or for an application, the target that has planned it."""
        return next((item.evidence.names for item in self.target.invocations), None)

    @property
    def has_crashed(self) -> bool:
        """Return whether a bug or the machine has ended one of its invocations."""
        return any(invocation.has_crashed for invocation in self.target.invocations)

    @property
    def changed_files(self) -> frozenset[str]:
        """Return the changed files that its agents are known to read."""
        paths = set[str]()
        for invocation in self.target.invocations:
            paths.update(invocation.evidence.changed_files or ())
        return frozenset(paths)

    @property
    def uses(self) -> tuple[SourceUse, ...]:
        """Return what its Flux and Argo CD objects do with the changed files."""
        return tuple(use for agent in self.agents for use in agent.invocation.evidence.uses)

    @property
    def assumptions(self) -> tuple[str, ...]:
        """Return a sentence for each assumption on which it was rendered."""
        return tuple(
            describe_diagnostics(
                diagnostic for diagnostic in self.diagnostics if diagnostic.is_assumption
            )
        )

    @property
    def verdicts(self) -> tuple[Verdict, ...]:
        """Return the verdicts of all rules."""
        return tuple(verdict for agent in self.agents for verdict in agent.invocation.verdicts)

    @property
    def diff(self) -> str | None:
        """Return the joined diffs of the deciding results, None if there is none."""
        diffs = []
        for result in self.deciding_results:
            if result.diff and not result.is_only_information:
                diffs.append(result.diff)
        return "".join(diffs) if diffs else None


def aggregate_agent(invocation: InvocationState) -> AgentRollup:
    """Aggregate the results of one agent. Missing results count as unknown."""
    change_flags = [result.has_changes for result in invocation.deciding_results]
    status = find_worst_status(
        [invocation.status, *(result.status for result in invocation.results)]
    )
    if status is not Status.COMPLETED or not change_flags:
        change_flags.append(None)
    return AgentRollup(invocation, status, aggregate_has_changes(change_flags))


def aggregate_target(target: TargetState) -> TargetRollup:
    """Aggregate a target's agents. Use the reason and message of the one with the worst status."""
    target = _withhold_approvals(target)
    agents = tuple(aggregate_agent(invocation) for invocation in target.invocations)
    status = find_worst_status(agent.status for agent in agents)
    has_changes = aggregate_has_changes(agent.has_changes for agent in agents)
    worst_invocation = next((agent.invocation for agent in agents if agent.status is status), None)
    return TargetRollup(
        target=target,
        agents=agents,
        status=status,
        settled=are_settled(agent.status for agent in agents),
        has_changes=has_changes if agents else None,
        reason=worst_invocation.reason if worst_invocation else "",
        message=worst_invocation.message if worst_invocation else "",
        deployment=target.deployment,
    )


def _withhold_approvals(target: TargetState) -> TargetState:
    """Remove the hashes that could apply a result, if a rule blocks the target."""
    verdicts = (verdict for invocation in target.invocations for verdict in invocation.verdicts)
    return remove_approvals(target) if any(verdict.blocks for verdict in verdicts) else target


def aggregate_targets(targets: Sequence[TargetState]) -> tuple[TargetRollup, ...]:
    """Aggregate all targets of a plan, ordered by environment and resource.

    In an environment with several clusters, an application is named `CLUSTER/NAME`, unless the
    inventory names it.
    """
    cluster_counts = Counter(
        (target.deployment, target.environment_name) for target in targets if not target.parent_id
    )
    names = {target.id: target.resource_name for target in targets}

    def add_cluster_name(target: TargetState) -> TargetState:
        if not target.cluster or cluster_counts[target.deployment, target.environment_name] < 2:
            return target
        cluster = names.get(target.parent_id or target.id, target.cluster)
        name = cluster + target.resource_identifier.removeprefix(target.cluster)
        return replace(target, resource_name=name)

    named_targets = map(add_cluster_name, targets)
    return tuple(map(aggregate_target, sorted(named_targets, key=_get_sort_key)))


def arrange_targets(targets: Iterable[TargetRollup]) -> tuple[TargetRollup, ...]:
    """Sort the targets of several rounds. An application whose cluster is missing is standalone."""
    rollups = sorted(targets, key=lambda rollup: _get_sort_key(rollup.target))
    ids = {rollup.target.id for rollup in rollups}
    return tuple(
        rollup if rollup.target.parent_id in ids else detach_application(rollup)
        for rollup in rollups
    )


def detach_application(rollup: TargetRollup) -> TargetRollup:
    """Return the target without a parent."""
    if rollup.target.parent_id is None:
        return rollup
    return replace(rollup, target=replace(rollup.target, parent_id=None))


def group_applications(
    targets: Sequence[TargetRollup],
) -> list[tuple[TargetRollup, Sequence[TargetRollup]]]:
    """Return the targets that are known since the fan-out, in order, each with its applications."""
    applications = defaultdict(list)
    for rollup in targets:
        applications[rollup.target.parent_id].append(rollup)
    return [(rollup, applications[rollup.target.id]) for rollup in applications[None]]


def select_affected(targets: Iterable[TargetRollup]) -> list[TargetRollup]:
    """Return the targets that reports list. They only count the unaffected ones."""
    return [rollup for rollup in targets if rollup.is_affected]


def _get_sort_key(target: TargetState) -> tuple[str, ...]:
    return (
        target.environment_name,
        target.resource_name,
        target.resource_identifier,
        target.deployment,
    )


def pair_findings_with_files(rollup: TargetRollup) -> Iterator[tuple[Finding, str]]:
    """Yield each finding to annotate, with the file of its object or of another changed object."""
    files = {change.title: change.file for change in rollup.resources if change.file}
    for finding in rollup.findings:
        is_note = finding.severity is Severity.NOTE
        file = files.get(finding.object) or (None if is_note else next(iter(files.values()), None))
        if file and not (is_note and finding.check in (Check.RESTART, Check.NOT_CHECKED)):
            yield finding, file
