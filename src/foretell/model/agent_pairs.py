"""Pair the agents of two revisions."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from foretell.model.inventory import AgentSpec


@dataclass(frozen=True, slots=True)
class AgentPair:
    """A target's job agent in the proposed inventory, and its counterpart in the current one.

    `current` is None for a new agent, and `proposed` is None for a removed one. If it's unclear
    which agent replaces which, `unpaired` lists the candidates: "web (helm) -> app (kustomize)".
    """

    proposed: AgentSpec | None
    current: AgentSpec | None
    unpaired: str = ""


def pair_agents(
    proposed: Sequence[AgentSpec], current: Sequence[AgentSpec]
) -> tuple[AgentPair, ...]:
    """Match the agents of a target in two revisions of an inventory.

    Each proposed agent is paired with a current agent of the same type. In order of preference:

    1. The agent with the same config.
    2. Among the remaining agents, the one with the same name.
    3. The only agent of that type that is left, if only one is left in each revision.

    So renaming, splitting or merging agents isn't a change. If both revisions still have unmatched
    agents, it's unclear which replaces which: they're marked `unpaired` instead of new and removed.
    """
    config_matches = [_find_by_config(agent, current) for agent in proposed]
    unmatched = {(old.type, old.name): old for old in current if old not in config_matches}
    pairs = [
        AgentPair(agent, match or unmatched.get((agent.type, agent.name)))
        for agent, match in zip(proposed, config_matches, strict=True)
    ]
    paired = [pair.current for pair in pairs if pair.current]
    removed = [
        agent for agent in current if not any(_has_same_config(agent, old) for old in paired)
    ]
    added = [pair.proposed for pair in pairs if pair.proposed and not pair.current]
    for agent in tuple(added):
        same_type = [other for other in removed if other.type == agent.type]
        if len(same_type) == 1 and [other.type for other in added].count(agent.type) == 1:
            pairs[proposed.index(agent)] = AgentPair(agent, same_type[0])
            removed.remove(same_type[0])
            added.remove(agent)
    if not (added and removed):
        return (*pairs, *(AgentPair(None, agent) for agent in removed))
    unpaired = f"{_format_agent_list(removed)} -> {_format_agent_list(added)}"
    return tuple(pair if pair.current else replace(pair, unpaired=unpaired) for pair in pairs)


def _find_by_config(agent: AgentSpec, others: Sequence[AgentSpec]) -> AgentSpec | None:
    """Return an agent in `others` with the same type and config, preferably with the same name."""
    matches = (other for other in others if _has_same_config(agent, other))
    return max(matches, key=lambda other: other.name == agent.name, default=None)


def _has_same_config(agent: AgentSpec, other: AgentSpec) -> bool:
    return (agent.type, agent.config) == (other.type, other.config)


def _format_agent_list(agents: Iterable[AgentSpec]) -> str:
    return ", ".join(f"{agent.name} ({agent.type})" for agent in agents)
