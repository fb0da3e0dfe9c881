"""The interface of agents, and the tools and settings that they get."""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any, Protocol, TypeVar

from foretell.domain.context import DispatchContext
from foretell.domain.plan import (
    InvocationId,
    JsonObject,
)
from foretell.domain.result import (
    Leftovers,
    Outcome,
)
from foretell.ports.services import Clock, RateLimiter

T = TypeVar("T")


class Agent(ABC):
    """Plans what a deployment would change on one target.

    An agent is an entry point in `foretell.agents`, is created with `AgentTools`, and passes
    `foretell.testing.agents.AgentContract`:

    - `plan` finishes after a limited number of calls, even if a call repeats an earlier `state`.
    - The same context gives the same `Done`, so results contain no temporary names or timestamps.
    - Each result has a different kind. A kind isn't empty or one of `RESERVED_INPUT_KEYS`.
    - It raises only `AgentUnavailable` and `AgentRejected`.
    - No secret of the config is in results, messages or state.
    """

    type: str
    timeout: timedelta = timedelta(minutes=10)
    opt_in: bool = False
    """Plan only deployments with `plan.enabled: true`, for example because a plan costs money."""
    request_keys: frozenset[str] = frozenset()
    """Config keys that a plan request may set in `jobAgentConfig` by default.

    `requestKeys` in the inventory replaces this default.

    Never add a key that holds a URL, a host, a path or a credential, here or in
    `optional_request_keys`: anyone who can request a plan could then choose where the server
    connects and what it reads.
    """
    optional_request_keys: frozenset[str] = frozenset()
    """Config keys that a request may set only if the inventory allows it."""

    @abstractmethod
    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        """Start or continue planning. `state` is from the last `Pending` outcome, or None."""

    async def list_secrets(self, context: DispatchContext) -> frozenset[str]:
        """Return the secret values that this invocation uses.

        The engine calls this if the invocation ends without results, so that it can still mask
        these secrets in the results of other targets.
        """
        return frozenset()

    async def abandon(  # noqa: B027 (optional for subclasses)
        self, context: DispatchContext, state: JsonObject | None
    ) -> None:
        """Stop this invocation's work and delete the temporary objects it created. Idempotent."""

    async def sweep(
        self, config: JsonObject, older_than: timedelta, live: frozenset[InvocationId]
    ) -> Leftovers:
        """Delete leftover temporary objects, unless their invocation is in `live` (running)."""
        return Leftovers()

    async def close(self) -> None:  # noqa: B027 (optional for subclasses)
        """Stop all work and delete temporary objects. Called before the process ends."""


class Agents(Protocol):
    """The installed agents. A plug-in that fails to load doesn't affect the others."""

    def find(self, type: str) -> Agent | None: ...

    def list_types(self) -> Sequence[str]: ...

    def list_problems(self) -> Mapping[str, str]:
        """Return the error message of each entry point that fails to load."""


@dataclass(frozen=True, slots=True)
class MaskedSecret:
    """A secret that is replaced with a placeholder before rendering.

    `other_placeholder` is a second placeholder in the same format. Rendering with both shows which
    values are derived from the secret, such as checksums.
    """

    value: str = field(repr=False)
    other_placeholder: str


@dataclass(frozen=True, slots=True)
class ResolvedValue:
    """A value with resolved references, and the secrets that it now contains.

    `placeholders` maps each placeholder that the value may contain to the secret that it replaces.
    """

    value: Any
    secrets: frozenset[str] = field(default=frozenset(), repr=False)
    placeholders: Mapping[str, MaskedSecret] = field(default_factory=dict, repr=False)


class Secrets(Protocol):
    """Resolves references to secrets (`{env: NAME}`, `{file: PATH}`) right before their use."""

    def resolve(self, value: Any) -> ResolvedValue:
        """Return `value` with secret references resolved. Raises AgentRejected if one fails."""


class Templates(Protocol):
    """Renders templates in a sandboxed child process."""

    async def render(self, value: Any, variables: JsonObject) -> Any:
        """Render the templates in `value`. Raises AgentRejected if one fails."""


class Cache(Protocol):
    """Computes each value only once: callers with the same key share the result.

    Results stay in the memory of this process, because they contain secrets.
    """

    async def get_or_create(self, key: str, create: Callable[[], Awaitable[T]]) -> T: ...


class Isolation(Protocol):
    """Runs functions that parse untrusted content, such as charts and plans.

    On a server, they run in child processes with limits on time, memory and output. So a function
    has to be defined at module level, and its arguments and result are copies.
    """

    async def run(self, function: Callable[..., T], *args: Any, **kwargs: Any) -> T:
        """Return the function's result, or raise its ForetellError."""


@dataclass(frozen=True, slots=True)
class AgentSettings:
    """The settings that an agent can read.

    `trusted` is true only on a person's own machine. There, an agent may read files, run programs
    and connect to servers as that person may. On a server, an agent may only use what the lists in
    the settings allow, and an empty list allows nothing.

    `chart_roots` are the folders in which a server may read files by path. `private_hosts` are the
    names and networks that it may connect to besides public servers. `declared` holds an instance
    of each settings class that an agent declares.
    """

    trusted: bool
    cache_dir: Path
    max_cache_bytes: int | None = None
    chart_roots: tuple[Path, ...] = ()
    private_hosts: tuple[str, ...] = ()
    declared: Mapping[type[Any], Any] = field(default_factory=dict)

    def get(self, model: type[T]) -> T:
        """Return the instance of `model`, an agent's settings class.

        Raises LookupError if the class isn't an entry point of `foretell.agent_settings`.
        """
        if model not in self.declared:
            raise LookupError(
                f"the settings {model.__name__} are not installed: register the class as an entry "
                "point in foretell.agent_settings, and install the package again (make setup)"
            )
        settings: T = self.declared[model]
        return settings


@dataclass(frozen=True, slots=True)
class AgentTools:
    """The tools that every agent gets.

    `secret_key` is the installation's secret key of at least 32 bytes, to derive keys from
    (`domain.digest`).
    """

    clock: Clock
    secrets: Secrets
    templates: Templates
    cache: Cache
    isolation: Isolation
    rate_limiter: RateLimiter
    secret_key: bytes = field(repr=False)
    settings: AgentSettings
