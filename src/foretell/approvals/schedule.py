"""Decide in which order stacks are applied, and which ones have to wait."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from graphlib import CycleError, TopologicalSorter

from foretell.errors import InvalidRequest
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.terraform.plan.remainder import ChangePattern

Graph = Mapping[str, Collection[str]]
"""The names of the stacks that come before each stack."""


class StackState(StrEnum):
    """What has become of a stack of a merged pull request."""

    PENDING = "Not started"
    RUNNING = "Running"
    FAILED = "Failed"
    FAILED_EARLIER = "Failed earlier"
    NEEDS_APPROVAL = "Needs approval"
    HELD = "Waiting"
    APPLIED = "Applied"
    UP_TO_DATE = "Up to date"
    SKIPPED = "Skipped"
    GUESSED = "Skipped as a guess"


@dataclass(frozen=True, slots=True)
class StackProgress:
    """The state of a stack, and a masked `detail`, which can have several lines if it failed.

    After a failure, `is_state_saved` says that Terraform's state has all that was created.
    """

    state: StackState
    detail: str = ""
    is_state_saved: bool = False
    plan: str = ""
    """Names the plan that the run has applied, has tried to apply, or asks to approve."""
    remaining: tuple[ChangePattern, ...] = ()
    """After a failure, the changes that are known not to have completed."""

    @property
    def has_failed(self) -> bool:
        """Whether `detail` is an error, of this run or an earlier one."""
        return self.state in (StackState.FAILED, StackState.FAILED_EARLIER)

    @property
    def is_finished(self) -> bool:
        """Whether no later run has to look at this stack."""
        return self.state in (StackState.APPLIED, StackState.UP_TO_DATE, StackState.SKIPPED)


@dataclass(frozen=True, slots=True)
class ShownPlan:
    """A plan that needs an approval. `text` and `notes` are masked."""

    digests: PlanDigests
    text: str
    notes: tuple[str, ...] = ()
    changes_outputs: bool = False
    apply_command: str = ""


def name_stacks(invocations: Sequence[tuple[str, str, str, str]]) -> list[str]:
    """Return a unique name for each deployment's slug, environment, resource and job agent."""
    # The identifier of a discovered resource repeats the deployment and the environment.
    names = [
        f"{slug} / {environment} / {identifier.removeprefix(f'{slug}/{environment}/')}"
        for slug, environment, identifier, _ in invocations
    ]
    counts, pairs = Counter(names), zip(names, invocations, strict=True)
    return [name if counts[name] == 1 else " / ".join(parts) for name, parts in pairs]


def format_stack_name(name: str, repository: str) -> str:
    """Return a stack's name for people. Signed records and receipts keep the full name.

    Discovery fills in a missing resource with the deployment's name, and a missing environment with
    the repository's. So in `acme/shop`, `db / prod / db` is shown as `db / prod`, and
    `db / shop / db` as `db`.
    """
    match name.split(" / "):
        case [deployment, environment, resource] if resource == deployment:
            is_unnamed = environment.lower() == repository.rpartition("/")[2].lower()
            return deployment if is_unnamed else f"{deployment} / {environment}"
        case _:
            return name


def merge_graphs(graphs: Iterable[Graph]) -> Graph:
    """Return a graph with the edges of all."""
    merged: dict[str, set[str]] = {}
    for graph in graphs:
        for name, earlier in graph.items():
            merged.setdefault(name, set()).update(earlier)
    return merged


def list_reachable(names: Iterable[str], graph: Graph) -> set[str]:
    """Return the stacks that come before any of `names`, directly or not."""
    found, pending = set[str](), list(names)
    while pending:
        new = set(graph.get(pending.pop(), ())) - found
        found |= new
        pending += new
    return found


def order_by_rank(graph: Graph, ranks: Mapping[str, int]) -> Graph:
    """Return edges that make each stack of `ranks` wait for those with a lower rank.

    They add no cycle to `graph`: a stack that an earlier environment reads moves up to that one.
    """
    moved = dict(ranks)
    for name, rank in ranks.items():
        for upstream in list_reachable([name], graph) & ranks.keys():
            moved[upstream] = min(moved[upstream], rank)
    return {name: [other for other in moved if moved[other] < moved[name]] for name in moved}


def sort_stacks(graph: Graph) -> list[str]:
    """Return the names in a stable order that respects the graph. Raises InvalidRequest."""
    try:
        sorter = TopologicalSorter({name: sorted(graph[name]) for name in sorted(graph)})
        return list(sorter.static_order())
    except CycleError as error:
        cycle = " → ".join(error.args[1])
        raise InvalidRequest(f"the stacks depend on each other: {cycle}") from None


def find_blocking_stacks(
    name: str, graph: Graph, outcomes: Mapping[str, StackProgress]
) -> list[str]:
    """Return the stacks that hold up a stack. Those that only wait for others aren't named."""
    earlier = list_reachable([name], graph) & outcomes.keys()
    passive = StackState.HELD, StackState.GUESSED
    unfinished = (other for other in earlier if not outcomes[other].is_finished)
    return sorted(other for other in unfinished if outcomes[other].state not in passive)


def choose_apply_exit_code(
    own: Collection[StackProgress], others: Collection[StackProgress] = ()
) -> int:
    """Return 0 if the job's `own` stacks are finished, 2 if they only lack approvals, or else 1.

    The stacks of other pull requests fail the job only if they fail in it, or if it is stopped.
    """
    waiting = {StackState.NEEDS_APPROVAL, StackState.HELD}
    own_states = {outcome.state for outcome in own if not outcome.is_finished}
    other_states = {outcome.state for outcome in others if not outcome.is_finished}
    tolerated_in_others = {*waiting, StackState.GUESSED, StackState.FAILED_EARLIER}
    if own_states - waiting or other_states - tolerated_in_others:
        return 1
    return 2 if own_states else 0
