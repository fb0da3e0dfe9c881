"""Match the agents of a target between the current and the proposed inventory.

`engine/targets/builder.py` plans one diff for each pair. Matching by name alone would make a
renamed agent appear to delete and recreate all of its objects, so the config counts first.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from foretell.frozen import replace
from foretell.model.inputs.inventory import AgentSpec
from foretell.model.plan import JsonObject


@dataclass(frozen=True, slots=True)
class AgentPair:
    """An agent in both inventories.

    Attributes:
        proposed: None for a removed agent.
        current: None for a new agent, or if its predecessor is ambiguous.
        unpaired: If it's ambiguous, the candidates for the message, such as
            `web (helm) -> app (kustomize)`. The result is then reported as unknown. Otherwise "".
    """

    proposed: AgentSpec | None
    current: AgentSpec | None
    unpaired: str = ""


def pair_agents(
    proposed: Sequence[AgentSpec], current: Sequence[AgentSpec]
) -> tuple[AgentPair, ...]:
    """Return a pair for each proposed agent in order, followed by the removed agents.

    A proposed agent is paired with a current agent of the same type. In order of preference:

    1. The agent with the same config. Several agents can share it, as after a split.
    2. Among the remaining agents, the one with the same name.
    3. The only remaining agent of that type, if each inventory has exactly one.

    If both inventories still have unmatched agents, it's unclear which replaces which. The proposed
    ones are then marked `unpaired`, and none is reported as removed.
    """
    pairs = _pair_by_config_or_name(proposed, current)
    added = [pair.proposed for pair in pairs if pair.proposed and not pair.current]
    # If `eu` and `us` have the same config and are merged into one agent, neither is removed.
    kept_configs = [_type_and_config(pair.current) for pair in pairs if pair.current]
    removed = [old for old in current if _type_and_config(old) not in kept_configs]

    # Rule 3, for an agent whose name and config both change.
    for agent_type in {new.type for new in added}:
        new_agents = [new for new in added if new.type == agent_type]
        old_agents = [old for old in removed if old.type == agent_type]
        if len(new_agents) == 1 and len(old_agents) == 1:
            new = new_agents[0]
            old = old_agents[0]
            pairs[proposed.index(new)] = AgentPair(proposed=new, current=old)
            added.remove(new)
            removed.remove(old)

    if added and removed:
        unpaired = f"{_format_agent_list(removed)} -> {_format_agent_list(added)}"
        return tuple(pair if pair.current else replace(pair, unpaired=unpaired) for pair in pairs)

    removals = [AgentPair(proposed=None, current=old) for old in removed]
    return (*pairs, *removals)


def _pair_by_config_or_name(
    proposed: Sequence[AgentSpec], current: Sequence[AgentSpec]
) -> list[AgentPair]:
    # Match all configs before any name, because two agents may have swapped their names.
    config_matches = [_find_by_config(new, current) for new in proposed]
    remaining = {(old.type, old.name): old for old in current if old not in config_matches}
    return [
        AgentPair(proposed=new, current=config_match or remaining.get((new.type, new.name)))
        for new, config_match in zip(proposed, config_matches, strict=True)
    ]


def _find_by_config(agent: AgentSpec, others: Sequence[AgentSpec]) -> AgentSpec | None:
    """Return an agent in `others` with the same type and config, preferably with the same name."""
    matches = (other for other in others if _type_and_config(other) == _type_and_config(agent))
    return max(matches, key=lambda other: other.name == agent.name, default=None)


def _type_and_config(agent: AgentSpec) -> tuple[str, JsonObject]:
    return agent.type, agent.config


def _format_agent_list(agents: Iterable[AgentSpec]) -> str:
    return ", ".join(f"{agent.name} ({agent.type})" for agent in agents)
