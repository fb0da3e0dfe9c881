"""The links between stacks, and their order."""

from typing import Any

import pytest

from foretell.errors import InvalidRequest
from foretell.terraform.graph.expressions import UNKNOWN
from foretell.terraform.graph.interface import StackInterface, StateRead
from foretell.terraform.graph.order import StackGraph, StackLink, StackNode

ID = frozenset({"id"})


def stack(name: str, *keys: str, outputs: frozenset[str] = ID, **fields: Any) -> StackNode:
    reads = (StateRead(f"s3:{key}".replace("?", UNKNOWN), ID, "?" not in key) for key in keys)
    return StackNode(name, StackInterface(f"s3:{name}", tuple(reads), outputs), **fields)


def test_upstreams_come_first_and_other_states_are_ignored() -> None:
    graph = StackGraph([stack("app", "db", "elsewhere"), stack("db", "net"), stack("net")])
    assert list(graph.list_predecessors().items()) == [
        ("net", []),
        ("db", ["net"]),
        ("app", ["db"]),
    ]


def test_a_removed_stack_is_destroyed_before_its_upstream_changes() -> None:
    graph = StackGraph([stack("net"), stack("db", "net", is_removed=True)])
    assert graph.list_predecessors() == {"db": [], "net": ["db"]}


def test_a_cycle_is_named_and_spares_other_stacks() -> None:
    graph = StackGraph([stack("a", "b"), stack("b", declared=(StackLink("a"),)), stack("c")])
    with pytest.raises(InvalidRequest, match=r"cycle: (a -> b -> a|b -> a -> b)\."):
        graph.check_for_cycle("a")
    graph.check_for_cycle("c")


def test_a_cycle_that_the_change_cannot_reach_is_no_error() -> None:
    cycle = [stack("a", "b", is_changed=False), stack("b", "a", is_changed=False)]
    assert StackGraph([*cycle, stack("c", "a")]).list_predecessors()["c"] == ["a"]


def test_an_unresolved_state_may_be_any_that_fits_and_has_the_output() -> None:
    others = [stack("dev/net"), stack("dev/dns", outputs=frozenset()), stack("prod/net")]
    graph = StackGraph([stack("dev/db", "dev/?"), stack("dev/app", "dev/db"), *others])
    assert graph.links["dev/db"] == [StackLink("dev/net", ID, is_certain=False)]
    assert not graph.unordered["dev/db"]


def test_of_two_stacks_that_may_read_each_other_the_changed_one_comes_first() -> None:
    graph = StackGraph([stack("a", "?"), stack("b", "?", is_changed=False)])
    assert graph.list_predecessors() == {"a": [], "b": ["a"]}
    assert [link.upstream for link in graph.unordered["a"]] == ["b"]
    assert graph.may_change("b")
    assert not graph.may_change("b", without="a")


def test_a_declared_link_settles_the_order() -> None:
    graph = StackGraph([stack("a", "?", declared=(StackLink("b"),)), stack("b", "?")])
    assert graph.links == {"a": [StackLink("b", ID)], "b": []}
    assert graph.unordered == {"a": [], "b": []}
