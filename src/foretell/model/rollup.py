"""Aggregate states: from results to agents, and from agents to targets.

`has_changes` is True, False or None (unknown). Unknown must never be reported as "no changes".
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace

from foretell.errors import MachineFailure
from foretell.model.change import ResourceChange
from foretell.model.context import AgentRef
from foretell.model.diagnostic import Diagnostic, describe_diagnostics
from foretell.model.evidence import NO_EVIDENCE, Evidence, SourceUse
from foretell.model.finding import Check, Finding, Severity, sort_findings
from foretell.model.invocation import Status
from foretell.model.names import TargetNames
from foretell.model.override import PlanOverride
from foretell.model.plan import (
    EnvironmentId,
    InvocationId,
    PlanReason,
    ResourceId,
    ResultId,
    TargetId,
)
from foretell.model.result import VALUES, Kind, KindChanges, KindResult
from foretell.model.verdict import Verdict

ASSUMED = "assumed"
"""The deployment or environment of a source that is rendered on its own, and has none."""
CRASH_REASONS = (PlanReason.INTERNAL, MachineFailure.reason, "timeout")
"""The reasons of errors that a bug or the machine has caused, and not the planned files."""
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
class ResultState(KindChanges):
    """A stored result without its current and proposed content, which is loaded on demand."""

    id: ResultId
    kind: Kind
    status: Status
    has_changes: bool | None

    @property
    def is_only_information(self) -> bool:
        """Whether its diff isn't a change, as for an Application that only gets a new revision."""
        return self.has_changes is False and not self.resources

    @classmethod
    def from_result(cls, id: ResultId, result: KindResult) -> "ResultState":
        """Convert an agent's result to a ResultState with the status `completed`."""
        return cls(
            id=id,
            kind=result.kind,
            status=Status.COMPLETED,
            has_changes=result.has_changes,
            content_hash=result.content_hash,
            plan_key_id=result.plan_key_id,
            approval=result.approval,
            diff=result.diff,
            additions=result.additions,
            deletions=result.deletions,
            resources=strip_before_after(result.resources),
            suppressed=result.suppressed,
            fields=result.fields,
            findings=result.findings,
        )


def strip_before_after(changes: Iterable[ResourceChange]) -> tuple[ResourceChange, ...]:
    """Return the changes without `before` and `after`, which are large and loaded on demand."""
    return tuple(replace(change, before="", after="") for change in changes)


@dataclass(frozen=True, slots=True)
class InvocationState:
    """One invocation. `results` is empty until the agent has finished.

    `seconds` is the time from its first attempt until the agent finished. It's set only if the
    invocation was loaded from the database.
    """

    id: InvocationId
    agent: AgentRef
    status: Status
    reason: str = ""
    message: str = ""
    evidence: Evidence = NO_EVIDENCE
    results: tuple[ResultState, ...] = ()
    verdicts: tuple[Verdict, ...] = ()
    seconds: float | None = field(default=None, compare=False)

    @property
    def has_crashed(self) -> bool:
        """Whether a bug or the machine ended it. Nothing is then known about what it reads."""
        return self.status is Status.ERRORED and self.reason in CRASH_REASONS

    @property
    def deciding_results(self) -> tuple[ResultState, ...]:
        """Return the results, without Helm values if the objects are proven equal."""
        others = tuple(result for result in self.results if result.kind != VALUES)
        return others if {result.has_changes for result in others} == {False} else self.results


@dataclass(frozen=True, slots=True)
class TargetState:
    """One target. `change` is "new" or "removed" if the inventory adds or drops it, else "".

    For an application, `parent_id` is the target whose agent planned it. If the inventory doesn't
    list the application, `cluster` is the identifier of that target's resource. In the plan of a
    whole repository, `deployment` is the slug of the target's deployment. `is_base_config` marks
    the second plan of a target, with the config that the change replaces.
    """

    id: TargetId
    environment_id: EnvironmentId
    environment_name: str
    resource_id: ResourceId
    resource_name: str
    resource_identifier: str
    invocations: tuple[InvocationState, ...]
    change: str = ""
    parent_id: TargetId | None = None
    cluster: str = ""
    deployment: str = ""
    is_base_config: bool = False

    @property
    def ref(self) -> str:
        """The name of the target on the command line: `ENVIRONMENT/IDENTIFIER`."""
        return f"{self.environment_name}/{self.resource_identifier}"

    def has_name(self, name: str) -> bool:
        """Return whether `name` is the target's id or its `ENVIRONMENT/RESOURCE`."""
        names = (self.environment_name, self.resource_name)
        return name in (self.id, self.ref, "/".join(names), " / ".join(names))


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


def remove_approvals(target: TargetState) -> TargetState:
    """Return the target without the hashes that could apply its results."""

    def withhold(result: ResultState) -> ResultState:
        return replace(result, approval="", content_hash="") if result.approval else result

    invocations = tuple(
        replace(invocation, results=tuple(map(withhold, invocation.results)))
        for invocation in target.invocations
    )
    return replace(target, invocations=invocations)


def add_overrides(
    targets: Sequence[TargetState], overrides: Sequence[PlanOverride]
) -> tuple[TargetState, ...]:
    """Add the overrides to the verdicts of the targets."""
    if not overrides:
        return tuple(targets)
    return tuple(_add_target_overrides(target, overrides) for target in targets)


def _add_target_overrides(target: TargetState, overrides: Sequence[PlanOverride]) -> TargetState:
    def attach_overrides(verdict: Verdict) -> Verdict:
        rule_overrides = tuple(
            plan_override.override
            for plan_override in overrides
            if plan_override.applies_to(verdict.policy, verdict.rule, target.id)
        )
        return replace(verdict, overrides=rule_overrides)

    invocations = tuple(
        replace(invocation, verdicts=tuple(map(attach_overrides, invocation.verdicts)))
        for invocation in target.invocations
    )
    return replace(target, invocations=invocations)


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
