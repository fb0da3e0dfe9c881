"""Link each stack to its *upstreams*, the stacks whose outputs it reads, and order them."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from graphlib import CycleError, TopologicalSorter

from foretell.errors import InvalidRequest
from foretell.terraform.graph.expressions import is_known, may_be_equal
from foretell.terraform.graph.interface import StackInterface


@dataclass(frozen=True, slots=True)
class StackLink:
    """A stack reads `outputs` of the stack named `upstream`, or any output if that is None.

    An uncertain link comes from a `terraform_remote_state` that only Terraform can resolve.
    """

    upstream: str
    outputs: frozenset[str] | None = None
    is_certain: bool = True


@dataclass(frozen=True, slots=True)
class StackNode:
    """A stack. `name` is unique, and shown in messages.

    `declared` has the links that don't come from `terraform_remote_state`. `is_changed` says
    whether the stack's own files or config differ between the revisions.
    """

    name: str
    interface: StackInterface = field(default_factory=StackInterface)
    declared: tuple[StackLink, ...] = ()
    is_changed: bool = True
    is_removed: bool = False


class StackGraph:
    """The stacks of a repository, by name.

    `links` has one link for each upstream of a stack. An uncertain link that would close a cycle
    is in `unordered` instead.
    """

    def __init__(self, nodes: Iterable[StackNode]) -> None:
        self.nodes = {node.name: node for node in nodes}
        candidates = {name: self._find_links(node) for name, node in self.nodes.items()}
        self.links = {
            name: [link for link in links if link.is_certain] for name, links in candidates.items()
        }
        self.unordered: dict[str, list[StackLink]] = {name: [] for name in self.nodes}
        # A stack can't read one that certainly reads it.
        readers = {name: self._list_ancestors(name) for name in self.nodes}
        uncertain = [
            (name, link)
            for name, links in candidates.items()
            for link in links
            if not link.is_certain and name not in readers[link.upstream]
        ]
        uncertain.sort(key=lambda pair: not self.nodes[pair[1].upstream].is_changed)
        for name, link in uncertain:
            closes_cycle = name in self._list_ancestors(link.upstream)
            (self.unordered if closes_cycle else self.links)[name].append(link)
        # A cycle that the change can't reach needs no order.
        for name in [name for name in self.nodes if not self.may_change(name)]:
            links = self.links[name]
            self.links[name] = [link for link in links if name not in readers[link.upstream]]

    def list_predecessors(self) -> dict[str, list[str]]:
        """Return the stacks to apply before each stack, in an order in which all can be applied.

        A removed stack is destroyed before its upstreams change. Raises InvalidRequest for a cycle.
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

    def check_for_cycle(self, name: str) -> None:
        """Raise InvalidRequest if the stack is in a cycle, or reads a stack that is."""
        _sort({item: self._list_upstreams(item) for item in self._list_ancestors(name)})

    def may_change(self, name: str, without: str = "") -> bool:
        """Return whether the stack or any that it may read is changed, apart from `without`."""

        def list_next(item: str) -> Iterator[str]:
            links = self.list_all_links(item)
            return (link.upstream for link in links if link.upstream != without)

        return any(self.nodes[item].is_changed for item in _walk(name, list_next))

    def find_owners(self, address: str) -> list[StackNode]:
        """Return the stacks that may have their state at an address."""
        nodes = self.nodes.values()
        owners = [node for node in nodes if may_be_equal(node.interface.address, address)]
        exact = [node for node in owners if is_known(address) and node.interface.address == address]
        # A stack that moves to another directory is removed and added, with the same state.
        return [node for node in exact if not node.is_removed] or exact or owners

    def _find_links(self, node: StackNode) -> list[StackLink]:
        links: dict[str, StackLink] = {}
        for read in node.interface.reads:
            for owner in self.find_owners(read.address):
                is_certain = read.is_certain and is_known(owner.interface.address)
                if owner is not node and (is_certain or _may_have(owner, read.outputs)):
                    link = StackLink(owner.name, read.outputs, is_certain)
                    links[owner.name] = _merge(link, links.get(owner.name, link))
        for link in node.declared:
            known = links.get(link.upstream, link)
            merged = known if link.outputs is None else _merge(link, known)
            links[link.upstream] = replace(merged, is_certain=True)
        return list(links.values())

    def _list_upstreams(self, name: str) -> list[str]:
        return [link.upstream for link in self.links[name]]

    def _list_ancestors(self, name: str) -> Mapping[str, None]:
        return _walk(name, self._list_upstreams)


def _may_have(node: StackNode, outputs: frozenset[str] | None) -> bool:
    declared = node.interface.outputs
    return declared is None or bool(declared if outputs is None else declared & outputs)


def _merge(first: StackLink, second: StackLink) -> StackLink:
    is_any = first.outputs is None or second.outputs is None
    outputs = None if is_any else frozenset((*(first.outputs or ()), *(second.outputs or ())))
    return StackLink(first.upstream, outputs, first.is_certain or second.is_certain)


def _walk(start: str, list_next: Callable[[str], Iterable[str]]) -> dict[str, None]:
    """Return `start` and all that it leads to."""
    seen, pending = {start: None}, [start]
    while pending:
        new = [name for name in list_next(pending.pop()) if name not in seen]
        seen |= dict.fromkeys(new)
        pending += new
    return seen


def _sort(predecessors: Mapping[str, Sequence[str]]) -> list[str]:
    try:
        return list(TopologicalSorter(predecessors).static_order())
    except CycleError as error:
        cycle = " -> ".join(reversed(error.args[1]))
        raise InvalidRequest(
            f"stacks depend on each other in a cycle: {cycle}. Remove one of these dependencies"
        ) from None
