"""Link each stack to its *upstreams*, the stacks whose outputs it reads, and order the stacks.

A stack reads another if the address in one of its `terraform_remote_state` blocks is the address of
the other's state (see `states.py`), or if a dependency is declared. An address that Foretell can't
fully evaluate gives an *uncertain* link to every stack that fits:

    app reads s3:acme/network       certain link to `network`
    app reads s3:acme/<unknown>     uncertain links to `network` and `dns`, if they have the output

A cycle of certain links is an error. Uncertain links are guesses, so they never close a cycle.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter

from msgspec import field

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.terraform.graph.expressions import is_known, may_be_equal
from foretell.terraform.graph.interface import StackInterface
from foretell.terraform.graph.states import merge_output_names
from foretell.text.paths import find_reachable


class StackLink(Frozen):
    """A stack reads `outputs` of the stack named `upstream`, or any output if that is None.

    An uncertain link comes from a `terraform_remote_state` that only Terraform can resolve.
    """

    upstream: str
    outputs: frozenset[str] | None = None
    is_certain: bool = True


class StackNode(Frozen):
    """A stack in the graph.

    Attributes:
        name: Unique, and shown in messages.
        declared: The links that don't come from `terraform_remote_state`. They are always certain.
        is_changed: The stack's own files or config differ between base and head.
        is_removed: The stack only exists at base, and may be destroyed.
    """

    name: str
    interface: StackInterface = field(default_factory=StackInterface)
    declared: tuple[StackLink, ...] = ()
    is_changed: bool = True
    is_removed: bool = False


class StackGraph:
    """The stacks of a repository and their links. All mappings are keyed by stack name.

    Attributes:
        links: One link for each upstream of a stack. These determine the order.
        unordered: The uncertain links that are left out of `links` because they would close a
            cycle. A change can still spread along them.
    """

    def __init__(self, nodes: Iterable[StackNode]) -> None:
        self.nodes = {node.name: node for node in nodes}
        self.links: dict[str, list[StackLink]] = {}
        self.unordered: dict[str, list[StackLink]] = {name: [] for name in self.nodes}

        candidates = {name: self._find_links(node) for name, node in self.nodes.items()}
        for name, links in candidates.items():
            self.links[name] = [link for link in links if link.is_certain]

        # Computed now, while `links` has only the certain links.
        certain_ancestors = {name: self._list_ancestors(name) for name in self.nodes}
        self._add_uncertain_links(candidates, certain_ancestors)
        self._break_unaffected_cycles(certain_ancestors)

    def _add_uncertain_links(
        self,
        candidates: Mapping[str, Sequence[StackLink]],
        certain_ancestors: Mapping[str, Collection[str]],
    ) -> None:
        # Drop a guess that contradicts the certain links: if B reads A, then A can't read B.
        uncertain = [
            (reader, link)
            for reader, links in candidates.items()
            for link in links
            if not link.is_certain and reader not in certain_ancestors[link.upstream]
        ]

        # If two stacks may read each other, the link that is added first sets their order. Start
        # with the links to changed stacks, so that the changed one is planned first.
        uncertain.sort(key=lambda pair: not self.nodes[pair[1].upstream].is_changed)
        for reader, link in uncertain:
            if reader in self._list_ancestors(link.upstream):
                self.unordered[reader].append(link)
            else:
                self.links[reader].append(link)

    def _break_unaffected_cycles(self, certain_ancestors: Mapping[str, Collection[str]]) -> None:
        """Remove the cycles that the change can't reach. They need no order, and are no error."""
        unaffected = [name for name in self.nodes if not self.may_change(name)]
        for name in unaffected:
            self.links[name] = [
                link for link in self.links[name] if name not in certain_ancestors[link.upstream]
            ]

    def list_predecessors(self) -> dict[str, list[str]]:
        """Return the stacks to apply before each stack, in an order in which all can be applied.

        A removed stack comes before its upstreams. Raises InvalidRequest for a cycle.
        """
        before: dict[str, list[str]] = {name: [] for name in self.nodes}
        for name, links in self.links.items():
            for link in links:
                if self.nodes[name].is_removed:
                    before[link.upstream].append(name)
                else:
                    before[name].append(link.upstream)
        return {name: before[name] for name in _sort(before)}

    def list_all_links(self, name: str) -> list[StackLink]:
        """Return a stack's links, including the unordered ones."""
        return self.links[name] + self.unordered[name]

    def list_upstream_interfaces(self, name: str) -> tuple[StackInterface, ...]:
        """Return the interfaces of a stack's upstreams, which say which outputs are sensitive."""
        return tuple(self.nodes[link.upstream].interface for link in self.list_all_links(name))

    def select(self, names: Collection[str]) -> StackGraph:
        """Return the graph of only these stacks."""
        nodes = []
        for name, node in self.nodes.items():
            if name in names:
                declared = tuple(link for link in node.declared if link.upstream in names)
                nodes.append(replace(node, declared=declared))
        return StackGraph(nodes)

    def check_for_cycle(self, name: str) -> None:
        """Raise InvalidRequest if the stack is in a cycle, or reads a stack that is."""
        _sort({stack: self._list_upstreams(stack) for stack in self._list_ancestors(name)})

    def may_change(self, name: str, without: str | None = None) -> bool:
        """Return whether the stack is changed, or may read a changed stack, even indirectly.

        Links to the stack `without` aren't followed.
        """

        def list_next(stack: str) -> Iterator[str]:
            links = self.list_all_links(stack)
            return (link.upstream for link in links if link.upstream != without)

        return any(self.nodes[stack].is_changed for stack in find_reachable(name, list_next))

    def find_stacks_at(self, address: str) -> list[StackNode]:
        """Return the stacks whose state is at an address, or else those whose state may be."""
        nodes = self.nodes.values()
        possible = [node for node in nodes if may_be_equal(node.interface.address, address)]
        if not is_known(address):
            return possible

        exact = [node for node in possible if node.interface.address == address]
        # A stack that moves to another directory is removed and added, with the same state.
        remaining = [node for node in exact if not node.is_removed]
        return remaining or exact or possible

    def _find_links(self, reader: StackNode) -> list[StackLink]:
        """Return one link for each stack that `reader` may read."""
        links: dict[str, StackLink] = {}
        for link in self._find_state_links(reader):
            links[link.upstream] = _merge(link, links.get(link.upstream, link))

        for declared in reader.declared:
            link = links.get(declared.upstream, declared)
            # A declaration without outputs only confirms a link, and keeps that link's outputs.
            if declared.outputs is not None:
                link = _merge(declared, link)
            links[declared.upstream] = replace(
                link, is_certain=link.is_certain or declared.is_certain
            )
        return list(links.values())

    def _find_state_links(self, reader: StackNode) -> Iterator[StackLink]:
        for read in reader.interface.reads:
            for upstream in self.find_stacks_at(read.address):
                if upstream is reader:
                    continue
                is_certain = read.is_certain and is_known(upstream.interface.address)
                if is_certain or _may_have_any_output(upstream, read.outputs):
                    yield StackLink(upstream.name, read.outputs, is_certain)

    def _list_upstreams(self, name: str) -> list[str]:
        return [link.upstream for link in self.links[name]]

    def _list_ancestors(self, name: str) -> Collection[str]:
        """Return the stack itself, and its direct and indirect upstreams in `links`."""
        return find_reachable(name, self._list_upstreams)


def _may_have_any_output(node: StackNode, wanted: frozenset[str] | None) -> bool:
    """Return whether a stack may have one of the `wanted` outputs. None accepts any output."""
    available = node.interface.outputs
    if available is None:
        return True
    return bool(available if wanted is None else available & wanted)


def _merge(first: StackLink, second: StackLink) -> StackLink:
    outputs = merge_output_names(first.outputs, second.outputs)
    return StackLink(first.upstream, outputs, first.is_certain or second.is_certain)


def _sort(predecessors: Mapping[str, Sequence[str]]) -> list[str]:
    try:
        return list(TopologicalSorter(predecessors).static_order())
    except CycleError as error:
        cycle = " -> ".join(reversed(error.args[1]))
        raise InvalidRequest(
            f"stacks depend on each other in a cycle: {cycle}. Remove one of these dependencies"
        ) from None
