"""Combine the results of each target into one status and one `has_changes`: its *rollup*.

Several agents can plan a target, and each can return several results. The worst status wins.
`has_changes` is True, False or None (unknown), and unknown must never become "no changes":

    first agent         second agent       target
    completed, False    completed, True    completed, True
    completed, False    errored, None      errored, None
    completed, True     errored, None      errored, True

Each application in a GitOps cluster is a target too, with the cluster as its parent. The entry
point is `aggregate_targets`.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from foretell.frozen import replace
from foretell.model.diagnostic import (
    Diagnostic,
    assess_completeness,
    describe_diagnostics,
    is_unknown,
)
from foretell.model.finding import Check, Finding, Severity, sort_findings
from foretell.model.inputs.context import AgentRef
from foretell.model.invocation import Status
from foretell.model.names import TargetNames
from foretell.model.plan import AgentId, EnvironmentId, InvocationId, ResourceId, TargetId
from foretell.model.results.change import ResourceChange
from foretell.model.results.round_facts import SourceUse
from foretell.model.status.state import InvocationState, ResultState, TargetState, remove_approvals
from foretell.model.verdict import Verdict, evaluate_findings
from foretell.reasons import Consequence
from foretell.text.ordering import make_name_sort_key

ASSUMED = "assumed"
"""The placeholder deployment or environment of a chart or directory that is rendered standalone."""
_STATUSES_WORST_LAST = (Status.COMPLETED, Status.UNSUPPORTED, Status.COMPUTING, Status.ERRORED)


@dataclass(frozen=True, slots=True)
class AgentRollup:
    """The state of one agent for one target."""

    invocation: InvocationState
    status: Status
    has_changes: bool | None


@dataclass(frozen=True)  # no slots, because `cached_property` needs a `__dict__`
class TargetRollup:
    """The combined state of all agents of one target.

    Attributes:
        settled: No agent is still computing.
        reason: The error code of the first agent with the worst status.
        message: The message of that agent.
        is_stopped: The plan failed or was canceled before this target had settled.
        deployment: The deployment's name in a report on several deployments, else "".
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
    def first_agent_name(self) -> str:
        """A name such as `helm`. A target from auto-discovery has no other agent."""
        return self.agents[0].invocation.agent.name

    @property
    def is_affected(self) -> bool:
        """False if every agent has proven that the commit can't change this target."""
        return not self.agents or any(
            agent.invocation.evidence.is_affected for agent in self.agents
        )

    @property
    def is_undeployed(self) -> bool:
        """Whether all differences come from the base branch, which isn't deployed yet.

        Reports list such a target apart from the pull request's changes, unless a rule blocks it.
        """
        differing = [agent for agent in self.agents if agent.has_changes is not False]
        return (
            bool(differing)
            and all(agent.invocation.evidence.matches_target_branch for agent in differing)
            and not any(verdict.blocks for verdict in self.verdicts)
        )

    @cached_property
    def results(self) -> tuple[ResultState, ...]:
        return tuple(result for agent in self.agents for result in agent.invocation.results)

    @property
    def counted_results(self) -> tuple[ResultState, ...]:
        """The results whose lines count as changed. An agent that changes nothing has none."""
        agents = (agent for agent in self.agents if agent.has_changes is not False)
        return tuple(result for agent in agents for result in agent.invocation.results)

    @cached_property
    def deciding_results(self) -> tuple[ResultState, ...]:
        """The results, except for Helm values that are proven to change no object."""
        return tuple(
            result for agent in self.agents for result in agent.invocation.deciding_results
        )

    @cached_property
    def resources(self) -> tuple[ResourceChange, ...]:
        """The changed Kubernetes objects or Terraform resources, not the target's cluster."""
        return tuple(change for result in self.results for change in result.resources)

    @cached_property
    def findings(self) -> tuple[Finding, ...]:
        """The findings of the built-in checks, the worst first."""
        return sort_findings(finding for result in self.results for finding in result.findings)

    @cached_property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """Everything that the agents couldn't determine, or had to assume."""
        return tuple(
            diagnostic
            for agent in self.agents
            for diagnostic in agent.invocation.evidence.diagnostics
        )

    @property
    def consequences(self) -> Consequence:
        """The effects of its diagnostics and unknown results."""
        change_flags = [result.has_changes for result in self.results]
        return assess_completeness(self.diagnostics, change_flags)

    @cached_property
    def names(self) -> TargetNames | None:
        """The names from auto-discovery, if any. An application has those of its cluster."""
        return next((invocation.evidence.names for invocation in self.target.invocations), None)

    @property
    def has_crashed(self) -> bool:
        """Whether a bug or a machine failure ended one of its agents."""
        return any(invocation.has_crashed for invocation in self.target.invocations)

    @property
    def changed_files(self) -> frozenset[str]:
        """The changed files that its agents are known to read."""
        paths = set[str]()
        for invocation in self.target.invocations:
            paths.update(invocation.evidence.changed_files or ())
        return frozenset(paths)

    @property
    def shown_files(self) -> frozenset[str]:
        """The changed files that have a visible effect on it."""
        states = self.target.invocations
        return frozenset(path for state in states for path in state.facts.shown_files)

    @property
    def unseen_files(self) -> frozenset[str]:
        """The edited files that one of its sources reads without a visible effect."""
        states = self.target.invocations
        return frozenset(path for state in states for path in state.facts.unseen_files)

    @property
    def uses(self) -> tuple[SourceUse, ...]:
        """The use of the changed files by each of its Flux and Argo CD objects."""
        return tuple(use for agent in self.agents for use in agent.invocation.facts.uses)

    @property
    def assumptions(self) -> tuple[str, ...]:
        """A sentence for each assumption that was needed to render the target."""
        assumed = (diagnostic for diagnostic in self.diagnostics if diagnostic.is_assumption)
        return tuple(map(str, describe_diagnostics(assumed)))

    @cached_property
    def verdicts(self) -> tuple[Verdict, ...]:
        return tuple(verdict for agent in self.agents for verdict in agent.invocation.verdicts)

    @property
    def diff(self) -> str | None:
        """The concatenated diffs that count as changes, or None if there are none."""
        diffs = []
        for result in self.deciding_results:
            if result.diff and not result.is_only_information:
                diffs.append(result.diff)
        return "".join(diffs) if diffs else None


def aggregate_targets(targets: Sequence[TargetState]) -> tuple[TargetRollup, ...]:
    """Return the rollups of all targets of a plan, sorted by environment and resource."""
    ordered = sorted(_qualify_application_names(targets), key=_get_sort_key)
    return tuple(map(aggregate_target, ordered))


def aggregate_target(target: TargetState) -> TargetRollup:
    """Combine the agents of one target."""
    # A blocked plan must not be applied. Its approval hash is removed here, and not in storage, so
    # that an override can bring it back.
    verdicts = (verdict for invocation in target.invocations for verdict in invocation.verdicts)
    if any(verdict.blocks for verdict in verdicts):
        target = remove_approvals(target)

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


def aggregate_agent(invocation: InvocationState) -> AgentRollup:
    """Aggregate the results of one agent. Missing results count as unknown."""
    change_flags = [result.has_changes for result in invocation.deciding_results]
    status = find_worst_status(
        [invocation.status, *(result.status for result in invocation.results)]
    )
    if status is not Status.COMPLETED or not change_flags:
        change_flags.append(None)
    return AgentRollup(invocation, status, aggregate_has_changes(change_flags))


def aggregate_has_changes(flags: Iterable[bool | None]) -> bool | None:
    """Return True if any flag is True, else None if any is None, else False."""
    seen = set(flags)
    if True in seen:
        return True
    return None if None in seen else False


def find_worst_status(statuses: Iterable[Status]) -> Status:
    """Return the worst status: errored > computing > unsupported > completed."""
    return max(statuses, key=_STATUSES_WORST_LAST.index, default=Status.COMPLETED)


def are_settled(statuses: Iterable[Status]) -> bool:
    """Return whether all statuses are final."""
    return all(status is not Status.COMPUTING for status in statuses)


def _qualify_application_names(targets: Sequence[TargetState]) -> Iterator[TargetState]:
    """Rename discovered applications to `CLUSTER/NAME` in environments with several clusters."""
    cluster_counts = Counter(
        (target.deployment, target.environment_name) for target in targets if not target.parent_id
    )
    names_by_id = {target.id: target.resource_name for target in targets}

    for target in targets:
        if target.cluster and cluster_counts[target.deployment, target.environment_name] > 1:
            # The identifier `clusters/eu/web`, in a cluster named `eu`, gives `eu/web`.
            cluster_name = names_by_id.get(target.parent_id or target.id, target.cluster)
            suffix = target.resource_identifier.removeprefix(target.cluster)
            yield replace(target, resource_name=cluster_name + suffix)
        else:
            yield target


def _get_sort_key(target: TargetState) -> tuple[object, ...]:
    return (
        make_name_sort_key(target.environment_name),
        make_name_sort_key(target.resource_name),
        target.resource_identifier,
        target.deployment,
    )


def arrange_targets(targets: Iterable[TargetRollup]) -> tuple[TargetRollup, ...]:
    """Sort separately planned targets into one report.

    An application whose cluster isn't among them becomes a top-level target.
    """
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
    """Return the top-level targets in order, each with its applications."""
    by_parent = defaultdict(list)
    for rollup in targets:
        by_parent[rollup.target.parent_id].append(rollup)
    top_level = by_parent[None]
    return [(rollup, by_parent[rollup.target.id]) for rollup in top_level]


def select_affected(targets: Iterable[TargetRollup]) -> list[TargetRollup]:
    """Return the targets that the commit may affect. Reports only count the others."""
    return [rollup for rollup in targets if rollup.is_affected]


def pair_findings_with_files(rollup: TargetRollup) -> Iterator[tuple[Finding, str]]:
    """Yield each finding to annotate in the pull request, with the file to attach it to."""
    files = {change.title: change.file for change in rollup.resources if change.file}
    first_file = next(iter(files.values()), None)

    for finding in rollup.findings:
        is_note = finding.severity is Severity.NOTE
        if is_note and finding.check in (Check.RESTART, Check.NOT_CHECKED):
            continue

        if finding.object in files:
            yield finding, files[finding.object]
        elif first_file and not is_note:
            # The broken object may itself be unchanged, like a Deployment whose Secret is deleted.
            yield finding, first_file


def is_blocked(rollup: TargetRollup) -> bool:
    """Return whether a rule blocks the target."""
    return any(verdict.blocks for verdict in rollup.verdicts)


def list_open_diagnostics(rollup: TargetRollup) -> list[Diagnostic]:
    """Return the diagnostics that make a target unknown, in whole or in part."""
    return [diagnostic for diagnostic in rollup.diagnostics if is_unknown([diagnostic])]


def make_unnamed_target(result: ResultState) -> TargetRollup:
    """Wrap a result in a target, so that the code for plan reports can show it."""
    invocation = InvocationState(
        id=InvocationId(""),
        agent=AgentRef(AgentId(""), name="", type=""),
        status=Status.COMPLETED,
        results=(result,),
        verdicts=evaluate_findings([result]),
    )
    target = TargetState(
        id=TargetId(""),
        environment_id=EnvironmentId(""),
        environment_name="",
        resource_id=ResourceId(""),
        resource_name="",
        resource_identifier="",
        invocations=(invocation,),
    )
    return aggregate_target(target)


def list_blocking_verdicts(targets: Iterable[TargetRollup]) -> list[Verdict]:
    """Return the verdicts of rules and findings that fail the check."""
    return [verdict for rollup in targets for verdict in rollup.verdicts if verdict.blocks]
