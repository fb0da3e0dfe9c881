"""Find the installed agents by entry point."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from importlib.metadata import EntryPoint
from operator import attrgetter
from typing import Self

from foretell.engine.agent.interface import Agent, AgentTools
from foretell.secrets.masking import mask_credentials
from foretell.system.quiet import get_log
from foretell.system.settings.agents import find_entry_points

GROUP = "foretell.agents"


class Registry:
    """The installed agents. Each is loaded on first use, because some take a second to import.

    If an agent fails to load, `list_problems` returns its error, and the other agents still work.
    """

    def __init__(self, tools: AgentTools, installed: Iterable[EntryPoint] | None = None) -> None:
        self._tools = tools
        self._entry_points: dict[str, EntryPoint] = {}
        self._agents: dict[str, Agent] = {}
        self._load_errors: dict[str, str] = {}
        entry_points = find_entry_points(GROUP) if installed is None else installed
        for entry_point in sorted(entry_points, key=attrgetter("name", "value")):
            if entry_point.name in self._entry_points:
                self._load_errors[_format_entry_point(entry_point)] = (
                    f"another agent already has the type {entry_point.name!r}: "
                    "uninstall one of them"
                )
            else:
                self._entry_points[entry_point.name] = entry_point

    def find(self, type: str) -> Agent | None:
        """Return the agent for a job agent's `type`, or None if it's missing or fails to load."""
        entry_point = self._entry_points.get(type)
        if entry_point is None or _format_entry_point(entry_point) in self._load_errors:
            return None
        if type not in self._agents:
            self._load(entry_point)
        return self._agents.get(type)

    def list_types(self) -> Sequence[str]:
        """Return the types of all agents that load without errors, in alphabetical order."""
        return [type for type in sorted(self._entry_points) if self.find(type)]

    def list_problems(self) -> Mapping[str, str]:
        """Return the error message of each entry point that failed to load."""
        self.list_types()  # loads all agents
        return dict(self._load_errors)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close every agent, even if another one fails to close."""
        agents = list(self._agents.items())
        errors = await asyncio.gather(
            *(agent.close() for _, agent in agents), return_exceptions=True
        )
        for (type, _), error in zip(agents, errors, strict=True):
            if error is not None:
                get_log().warning("agent.not_closed", type=type, error=mask_credentials(str(error)))

    def _load(self, entry_point: EntryPoint) -> None:
        try:
            self._agents[entry_point.name] = _make_agent(entry_point, self._tools)
        except Exception as error:  # a plug-in may raise anything
            message = mask_credentials(str(error)) or "no message"
            self._load_errors[_format_entry_point(entry_point)] = (
                f"{type(error).__name__}: {message}"
            )


def has_plugin_agents() -> bool:
    """Return whether another package has installed an agent."""
    return any(not point.module.startswith("foretell.") for point in find_entry_points(GROUP))


def _format_entry_point(entry_point: EntryPoint) -> str:
    return f"{entry_point.name} = {entry_point.value}"


def _make_agent(entry_point: EntryPoint, tools: AgentTools) -> Agent:
    agent = entry_point.load()(tools)
    if not isinstance(agent, Agent):
        raise TypeError(f"{entry_point.value} is not a subclass of {Agent.__module__}.Agent")
    if agent.type != entry_point.name:
        raise TypeError(
            f"its type is {agent.type!r}, but its entry point is {entry_point.name!r}: "
            "use the same name for both"
        )
    return agent
