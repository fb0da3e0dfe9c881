"""The order in which stacks are applied. Both jobs get it from `ApplyOrder.sequence`.

There are three kinds of rules, and each yields to those above it:

1. A stack comes after its *dependencies*: the stacks whose outputs it reads, and those that it
   declares for Atlantis or Terramate. For a destruction, this order is reversed.
2. It comes after the earlier environments that the same pull request changes.
3. It comes after the lower `execution_order_group` of Atlantis in its own environment.

So production waits for staging, except for a stack of production that staging reads. Declared
dependencies that form a cycle are a *contradiction*, and the stacks in it are held.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import lru_cache, reduce
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise

from msgspec import field

from foretell.approvals.schedule import Graph, extend_order, list_reachable, merge_graphs
from foretell.frozen import Frozen
from foretell.model.inputs.apply_order import EnvironmentOrder, OrderEntry, OrderSettings
from foretell.terraform.names import DEFAULT_WORKSPACE
from foretell.text.paths import find_reachable


class OrderedStack(Frozen):
    """What decides about a stack's position. It has no `directory` if it can't be read."""

    deployment: str
    environment: str
    resource: str = ""
    directory: str | None = None
    workspace: str | None = None
    is_removed: bool = False

    def has_deployment_of(self, other: OrderedStack) -> bool:
        """Return whether both have one deployment, or names that differ only by the environment.

        Discovery keeps an unusual environment in a deployment's name, as in `pilot-db`.
        """
        return self.deployment == other.deployment or any(
            _omit_word(own, self.environment) & _omit_word(theirs, other.environment)
            for own, theirs in (
                (self.deployment, other.deployment),
                (self.directory, other.directory),
            )
        )


@lru_cache(maxsize=4096)
def _omit_word(text: str | None, word: str) -> frozenset[str]:
    """Return the text with `*` in place of each occurrence of a word, one at a time.

    >>> sorted(_omit_word("live/live/delivery", "live"))
    ['*/live/delivery', 'live/*/delivery']
    """
    text = text or ""
    matches = re.finditer(rf"(?i)(?<![a-z0-9]){re.escape(word)}(?![a-z0-9])", text)
    return frozenset(f"{text[: match.start()]}*{text[match.end() :]}" for match in matches)


class ApplyOrder(Frozen):
    """The rules for the stacks of one change. All keys are stack names.

    Attributes:
        unresolved: A clause for each part of a stack's declared order that isn't followed.
        contradictions: For each stack in a contradiction, all stacks in that one.
    """

    stacks: Mapping[str, OrderedStack] = field(default_factory=dict)
    environments: EnvironmentOrder = EnvironmentOrder()
    dependencies: Graph = field(default_factory=dict)
    groups: Graph = field(default_factory=dict)
    unresolved: Mapping[str, Collection[str]] = field(default_factory=dict)
    contradictions: Mapping[str, Sequence[str]] = field(default_factory=dict)

    @classmethod
    def from_settings(
        cls, stacks: Mapping[str, OrderedStack], upstreams: Graph, settings: OrderSettings
    ) -> ApplyOrder:
        """Return the order of all stacks. `upstreams` has the dependencies in their own code."""
        remaining = {name: stack for name, stack in stacks.items() if not stack.is_removed}
        head = _Declarations.match(settings.entries, remaining)
        declared = head.link_dependencies()
        contradictions = _find_cycles(merge_graphs([upstreams, declared]))
        consistent = {
            name: earlier.difference(contradictions.get(name, ()))
            for name, earlier in declared.items()
        }

        dependencies = merge_graphs([dict.fromkeys(stacks, ()), upstreams, consistent])
        groups = head.link_groups()
        if removed := stacks.keys() - remaining.keys():
            base = _Declarations.match(settings.base_entries, stacks)
            dependencies = extend_order(dependencies, _reverse(base.link_dependencies(), removed))
            groups = merge_graphs([groups, _reverse(base.link_groups(), removed)])
        return cls(
            stacks,
            settings.environments,
            dependencies=dependencies,
            groups=groups,
            unresolved=head.list_problems(),
            contradictions=contradictions,
        )

    def sequence(self, names: Collection[str]) -> Graph:
        """Return the order of all stacks, for a pull request that changes those with `names`."""
        edges = self._link_environments(names)
        # If a dependency contradicts several edges together, those of production are kept.
        is_production = self.environments.is_production
        first = {
            name: edges[name] for name in edges if is_production(self.stacks[name].environment)
        }
        return reduce(extend_order, (first, edges, self.groups), self.dependencies)

    def list_earlier(self, names: Collection[str]) -> Graph:
        """Return for each of some stacks those of the others that have to get a change first."""
        graph = self.sequence(names)
        remaining = {
            name for name in self.stacks.keys() & names if not self.stacks[name].is_removed
        }

        earlier = {}
        for name, wanted in self._link_environments(names).items():
            kept = set(wanted).intersection(graph[name])
            earlier[name] = sorted(remaining & (kept | self._list_stages(name)))
        return earlier

    def list_precursors(self, name: str) -> list[str]:
        """Return the stacks of the same deployment in earlier environments, changed or not."""
        stack = self.stacks[name]
        if stack.is_removed:
            return []

        stages = self._list_stages(name)
        return [
            other_name
            for other_name, other in self.stacks.items()
            if not other.is_removed and stack.has_deployment_of(other)
            if other_name in stages
            or self.environments.precedes(other.environment, stack.environment)
        ]

    def _list_stages(self, name: str) -> set[str]:
        """Return a stack's dependencies that are its own deployment in another environment."""
        stack = self.stacks[name]
        others = self.stacks.keys() & list_reachable([name], self.dependencies)
        return {
            other
            for other in others
            if self.stacks[other].environment != stack.environment
            if stack.has_deployment_of(self.stacks[other])
        }

    def _link_environments(self, names: Collection[str]) -> Graph:
        members = defaultdict[str, list[str]](list)
        for name in sorted(self.stacks.keys() & names):
            members[self.stacks[name].environment].append(name)

        edges: dict[str, Collection[str]] = {}
        for environment, own in members.items():
            earlier = (one for one in members if self.environments.precedes(one, environment))
            edges |= dict.fromkeys(own, tuple(name for one in earlier for name in members[one]))
        return edges


class _Declarations(Frozen):
    """The entries of one revision, and for each the names of the stacks that it describes."""

    entries: Sequence[OrderEntry]
    stacks: Mapping[str, OrderedStack]
    members: Sequence[Sequence[str]]

    @classmethod
    def match(
        cls, entries: Sequence[OrderEntry], stacks: Mapping[str, OrderedStack]
    ) -> _Declarations:
        by_directory = defaultdict[str | None, dict[int, OrderEntry]](dict)
        for index, entry in enumerate(entries):
            by_directory[entry.directory][index] = entry

        members: list[list[str]] = [[] for _ in entries]
        for name, stack in stacks.items():
            for index in _select_entries(stack, by_directory[stack.directory]):
                members[index].append(name)
        return cls(entries, stacks, members)

    def link_dependencies(self) -> dict[str, set[str]]:
        """Return the stacks that each one declares, also through entries without a stack."""

        def pass_through(index: int) -> Sequence[int]:
            return () if self.members[index] else self.entries[index].after

        edges = defaultdict[str, set[str]](set)
        for entry, name in self._list_members():
            environment = self.stacks[name].environment
            for index in find_reachable(list(entry.after), pass_through):
                # An entry can stand for several environments, like a directory in `dependsOn`.
                others = self.members[index]
                same = [one for one in others if self.stacks[one].environment == environment]
                edges[name].update(one for one in same or others if one != name)
        return edges

    def link_groups(self) -> Graph:
        """Return edges from each stack to the next lower group of its own environment."""
        groups = {name: one.group for one, name in self._list_members() if one.group is not None}
        members = defaultdict[tuple[str, int], list[str]](list)
        for name, group in groups.items():
            members[self.stacks[name].environment, group].append(name)

        edges: dict[str, Collection[str]] = {}
        for lower, higher in pairwise(sorted(members)):
            if lower[0] == higher[0]:
                edges |= dict.fromkeys(members[higher], members[lower])
        return edges

    def list_problems(self) -> dict[str, list[str]]:
        problems = defaultdict[str, list[str]](list)
        for entry, name in self._list_members():
            problems[name] += entry.problems
        return {name: clauses for name, clauses in problems.items() if clauses}

    def _list_members(self) -> Iterator[tuple[OrderEntry, str]]:
        for entry, names in zip(self.entries, self.members, strict=True):
            yield from ((entry, name) for name in names)


def _select_entries(stack: OrderedStack, entries: Mapping[int, OrderEntry]) -> list[int]:
    """Narrow a directory's projects by workspace and then by name, as far as any of them match."""
    projects = [index for index, entry in entries.items() if entry.workspace is not None]
    others = [index for index in entries if index not in projects]

    workspace = stack.workspace or DEFAULT_WORKSPACE
    projects = [index for index in projects if entries[index].workspace == workspace] or projects
    names = stack.environment, stack.resource
    exact = [index for index in projects if entries[index].name in names]
    similar = [index for index in projects if _omit_word(entries[index].name, stack.environment)]
    # `db-prod` is closer to `prod` than `db-non-prod` is.
    closest = sorted(similar, key=lambda index: len(entries[index].name))[:1]
    return [*(exact or closest or projects), *others]


def _find_cycles(graph: Graph) -> dict[str, list[str]]:
    """Return each stack that comes before itself, with all stacks on its cycles."""
    try:
        TopologicalSorter(graph).prepare()
    except CycleError:
        earlier = {name: list_reachable([name], graph) for name in graph}
        return {
            name: sorted(one for one in others if name in earlier.get(one, ()))
            for name, others in earlier.items()
            if name in others
        }
    return {}


def _reverse(graph: Graph, removed: Collection[str]) -> Graph:
    """Return edges that put a removed stack before its dependencies, and after its dependents."""
    edges = defaultdict[str, set[str]](set)
    for name in graph:
        earlier = list_reachable([name], graph)
        for other in earlier if name in removed else earlier.intersection(removed):
            edges[other].add(name)
    return edges
