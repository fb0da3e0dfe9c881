"""Pairing the job agents of the proposed inventory with those of the current inventory."""

from collections.abc import Sequence

from foretell.model.inputs.agent_pairs import pair_agents
from foretell.model.inputs.inventory import AgentSpec
from foretell.model.plan import AgentId


def make_agent(name: str, type: str = "helm", **config: str) -> AgentSpec:
    return AgentSpec(AgentId(f"id of {name}"), name, type, config)


def list_pairs(
    proposed: Sequence[AgentSpec], current: Sequence[AgentSpec]
) -> list[tuple[str, str]]:
    """Return the names of each pair: "" for no agent, "?" for an ambiguous one."""
    return [
        (
            pair.proposed.name if pair.proposed else "",
            "?" if pair.unpaired else pair.current.name if pair.current else "",
        )
        for pair in pair_agents(proposed, current)
    ]


def test_agents_with_the_same_name_are_paired() -> None:
    before = [make_agent("a", chart="x"), make_agent("b", chart="y")]
    after = [make_agent("a", chart="x2"), make_agent("b", chart="y2")]
    assert list_pairs(after, before) == [("a", "a"), ("b", "b")]


def test_the_name_decides_between_agents_with_the_same_config() -> None:
    before = [make_agent("a", chart="x"), make_agent("b", chart="x")]
    assert list_pairs(before, before) == [("a", "a"), ("b", "b")]
    after = [make_agent("a", chart="x2"), make_agent("b", chart="x")]
    assert list_pairs(after, before) == [("a", "a"), ("b", "b")]


def test_agents_that_swap_names_are_paired_by_config() -> None:
    before = [make_agent("a", chart="x"), make_agent("b", chart="y")]
    for chart in ("x", "x2"):
        after = [make_agent("a", chart="y"), make_agent("b", chart=chart)]
        assert list_pairs(after, before) == [("a", "b"), ("b", "a")]


def test_an_agent_can_take_the_name_of_a_renamed_or_removed_agent() -> None:
    single = [make_agent("a", chart="x")]
    two = [make_agent("a", chart="y"), make_agent("b", chart="x")]
    assert list_pairs(two, single) == [("a", ""), ("b", "a")]
    assert list_pairs(single, two) == [("a", "b"), ("", "a")]


def test_a_renamed_agent_is_paired_even_if_its_config_changes() -> None:
    assert list_pairs([make_agent("new")], [make_agent("old")]) == [("new", "old")]
    assert list_pairs([make_agent("new", chart="y")], [make_agent("old", chart="x")]) == [
        ("new", "old")
    ]


def test_split_or_merged_agents_with_the_same_config_are_paired() -> None:
    single, two = [make_agent("all")], [make_agent("eu"), make_agent("us")]
    assert list_pairs(two, single) == [("eu", "all"), ("us", "all")]
    assert list_pairs(single, two) == [("all", "eu")]


def test_an_agent_is_new_or_removed_only_if_it_has_no_possible_match() -> None:
    both = [make_agent("app", chart="x"), make_agent("extras", chart="y")]
    assert list_pairs(both, both[:1]) == [("app", "app"), ("extras", "")]
    assert list_pairs(both[:1], both) == [("app", "app"), ("", "extras")]


def test_agents_of_different_types_are_not_paired() -> None:
    assert list_pairs([make_agent("a", "argo-cd")], [make_agent("a", "helm")]) == [("a", "?")]


def test_several_agents_that_all_changed_are_not_paired() -> None:
    after = [make_agent("c", chart="3"), make_agent("d", chart="4")]
    assert list_pairs(after, [make_agent("a", chart="1")]) == [("c", "?"), ("d", "?")]
    (pair, _) = pair_agents(after, [make_agent("a", chart="1")])
    assert pair.unpaired == "a (helm) -> c (helm), d (helm)"
