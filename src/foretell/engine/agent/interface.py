"""The interface of agents, and the tools and settings that they get.

An *agent* is a plug-in that plans one type of deployment. The engine calls `plan` again for as long
as it returns `Pending`.

An agent's config comes from a trusted inventory. The `*_keys` attributes limit which keys less
trusted parties can set: API callers, and the authors of pull requests.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Protocol, final

from foretell.engine.agent.errors import mask_errors, mask_outcome
from foretell.frozen import replace
from foretell.inventory.load.agent_checks import describe_load_error
from foretell.inventory.secrets import SecretResolver
from foretell.inventory.template import Templates
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import TYPES_WITHOUT_PLAN
from foretell.model.invocation import Leftovers
from foretell.model.plan import InvocationId, JsonObject
from foretell.model.results.result import Done, Outcome
from foretell.system.agent_settings import AgentSettings
from foretell.system.api_server import ApiServers
from foretell.system.clock import Clock
from foretell.system.git.versions import GitSource
from foretell.system.isolation.sandbox import Isolation, Sandbox
from foretell.system.memory_cache import (
    ContentCache,
    PlanCache,
    RunCache,
    ToolCache,
    log_cache_counts,
)
from foretell.system.net.rate_limit import RateLimiter
from foretell.system.toolchain import Toolchain

EQUAL_INPUTS = Done((), is_affected=False, changed_files=())
"""The result of `compare_with_target_branch` if both revisions provably have the same inputs."""
EQUAL_CONFIG = Done((), is_affected=False, changed_files=None)
"""Its result if the config is the same for both, so that the agent hasn't read any file.

That proves less: a typo can be the reason why the config ignores the pull request.
"""


class Agent(ABC):
    """Plans what a deployment would change on one target.

    An agent is an entry point in `foretell.agents`, is created with `AgentTools`, and passes
    `foretell.testing.agents.AgentContract`:

    - `plan` finishes after a limited number of calls, even if a call repeats an earlier `state`.
    - The same context gives the same `Done`, so results contain no temporary names or timestamps.
    - Each result has a different kind. A kind isn't empty or one of `RESERVED_INPUT_KEYS`.
    - It raises only `AgentUnavailable` and `AgentRejected`.
    - No secret of the config is in results or state. `plan_masked` masks the messages.
    """

    type: str
    timeout: timedelta = timedelta(minutes=10)
    opt_in: bool = False
    """Plan only deployments with `plan.enabled: true`, for example because a plan costs money."""
    detects_drift: bool = False
    """Whether a plan reads the real objects, so that it shows changes that were made by hand."""
    always_reads_live_state: bool = False
    """Whether the old side of a diff comes from the target, even if a version is recorded.
    `detects_drift` implies this."""
    shares_renders: bool = False
    """Whether targets with the same config reuse cached work. One worker then plans them."""
    needs_all_targets: bool = False
    """Whether one target's plan can depend on another's, even in another deployment."""

    request_keys: frozenset[str] = frozenset()
    """Config keys that a plan request may set in `jobAgentConfig` by default.

    `requestKeys` in the inventory replaces this default.

    Never add a key that holds a URL, a host, a path or a credential, here or in
    `optional_request_keys`: anyone who can request a plan could then choose where the server
    connects and what it reads.
    """
    optional_request_keys: frozenset[str] = frozenset()
    """Config keys that a request may set only if the inventory allows it."""
    repository_keys: frozenset[str] = frozenset()
    """Config keys that a repository's own inventory may set on a server, or in a pull request.

    Leave it empty if the agent runs code from the repository, or doesn't call `fetch_revisions`.
    Never add a key that makes the server connect to a URL, or that holds a credential.
    """
    connection_keys: frozenset[str] = frozenset()
    """Config keys that get real secrets. A pull request can't put a new URL or secret there."""
    unrecorded_keys: frozenset[str] | None = None
    """Config keys that always have today's value, even for a version that was deployed earlier.

    For subclasses of `KubernetesAgent`. List restrictions, time limits, and each credential
    together with the URL that gets it. A URL that has its own credentials (`user:password@`) only
    needs to be in `connection_keys`. With None, an earlier config is used only if it has no secret.
    """
    code_keys: frozenset[str] = frozenset()
    """Config keys that a pull request may set if the agent runs that pull request's code anyway.

    For example, Terraform code can already read any directory, state or workspace. These keys apply
    only if `repository.url` is `.`, and only to values without secrets. `a.b` is the key `b` of the
    map `a`, and `a.*` is any of its keys.
    """
    source_keys: tuple[str, ...] = ()
    """The config keys on which `find_git_source` depends. Empty if the agent doesn't have it."""

    @property
    def renders_records(self) -> bool:
        """Whether the old side of a diff is rendered from the record of a deployment."""
        return not (self.always_reads_live_state or self.detects_drift)

    @property
    def is_costly(self) -> bool:
        """Whether a plan costs money or runs Terraform, so that the server never repeats it."""
        return self.opt_in or self.detects_drift

    @abstractmethod
    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        """Start or continue planning. `state` is from the last `Pending` outcome, or None."""

    @final
    async def plan_masked(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        """Call `plan`, and mask the target's secrets in its errors and messages."""
        with mask_errors():
            outcome: object = await self.plan(context, state)
            if not isinstance(outcome, Outcome):  # a third-party agent can return anything
                raise TypeError
            return mask_outcome(outcome)

    async def compare_with_target_branch(self, context: DispatchContext) -> Done | None:
        """Compare a pull request with its target branch, which is `context.current`.

        A server calls this after `plan`, to find the targets that the pull request doesn't change
        (see `engine/outcomes/undeployed.py`). It must not start a run that costs money.

        Returns:
            `EQUAL_INPUTS`, `EQUAL_CONFIG`, the comparison of both renders, or else None.
        """
        return None

    async def find_git_source(self, context: DispatchContext) -> GitSource | None:
        """Return the repository that `plan` would read, or None if there is none.

        A server uses it to find out which commit a version means. Raises AgentError.
        """
        return None

    def set_targets(self, contexts: Sequence[DispatchContext]) -> None:  # noqa: B027 (optional)
        """Receive the contexts of its targets before a local plan, with `needs_all_targets`."""

    def reads_live_state(self, config: JsonObject) -> bool:
        """Return whether the agent queries the target for its state when no version is recorded.

        If it doesn't, a pull request is compared with its merge base.
        """
        return False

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
        """Return the error message of each entry point that fails to load, by `TYPE = VALUE`."""


def describe_missing_agent(type: str, agents: Agents) -> str:
    """Return the message for a job agent whose type isn't available."""
    if type in TYPES_WITHOUT_PLAN:
        return f"{type} agents can't plan"
    installed = ", ".join(agents.list_types()) or "none"
    return describe_load_error(type, agents) or (
        f"no agent of type {type!r} is installed. Change the job agent's `type`, or install its "
        f"plug-in. Installed: {installed}"
    )


def _make_run_cache(*, is_one_run: bool) -> RunCache:
    return RunCache(4000, 32 * 1024**2, is_one_run=is_one_run)


def _make_download_cache(*, is_one_run: bool) -> RunCache:
    return RunCache(10_000, 256 * 1024**2, is_one_run=is_one_run)


@dataclass(frozen=True, slots=True)
class AgentTools:
    """The tools that every agent gets.

    Attributes:
        isolation: Runs functions that parse untrusted input.
        secret_key: The installation's key of at least 32 bytes. `model.digest` derives others.
        api_servers: Private Kubernetes API servers for validation, or None if that is turned off.
        cache: The output of tools such as helm. `memory_cache.py` describes the lifetimes.
        derived: Results that are cheap to compute. In `cache`, they would evict a tool's output.
        downloads: Separate from `run_cache`, so that nothing evicts a resolved version range.
        sandboxes: The child processes that renderers have started, by their entry point.
        is_one_run: These tools serve one local command. See `RunCache`.
    """

    clock: Clock
    secrets: SecretResolver
    templates: Templates
    cache: ContentCache
    isolation: Isolation
    toolchain: Toolchain
    rate_limiter: RateLimiter
    secret_key: bytes = field(repr=False)
    settings: AgentSettings
    api_servers: ApiServers | None = None
    facts: ToolCache = field(default_factory=ToolCache)
    derived: ContentCache = field(default_factory=lambda: ContentCache(2000, 64 * 1024**2))
    plan_cache: PlanCache = field(default_factory=lambda: PlanCache(10_000, 32 * 1024**2))
    run_cache: RunCache = field(default_factory=lambda: _make_run_cache(is_one_run=False))
    downloads: RunCache = field(default_factory=lambda: _make_download_cache(is_one_run=False))
    sandboxes: dict[str, Sandbox] = field(default_factory=dict)
    is_one_run: bool = False

    @property
    def key_content(self) -> AgentSettings:
        """In a cache key, the tools stand for the trust and the hosts that their settings allow."""
        return replace(self.settings, declared={})

    def for_one_run(self) -> AgentTools:
        """Return the tools of a local command, whose plans all read the same files."""
        return replace(
            self,
            run_cache=_make_run_cache(is_one_run=True),
            downloads=_make_download_cache(is_one_run=True),
            is_one_run=True,
        )

    async def aclose(self) -> None:
        """Stop the processes that the tools have started."""
        log_cache_counts()
        while self.sandboxes:
            await self.sandboxes.popitem()[1].aclose()
        if self.api_servers:
            await self.api_servers.aclose()
