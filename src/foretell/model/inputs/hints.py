"""What the rounds of a commit's plan tell the engine and the built-in agents (see `planning/`).

Unlike the rest of a `DispatchContext`, these are no public API. A server stores them, though.
"""

from dataclasses import dataclass

from foretell.model.finding import Amendment
from foretell.model.plan import JsonObject


@dataclass(frozen=True, slots=True)
class ClusterPeer:
    """Another path that `discovery.apps` lists for a target's cluster.

    Attributes:
        path: Identifies the peer, so a release has its name appended: `charts/service (orders)`.
        config: The config of its agent, with the values of its resource filled in.
    """

    path: str
    agent_type: str
    config: JsonObject
    is_in_base: bool
    is_in_head: bool


@dataclass(frozen=True, slots=True)
class RoundHints:
    """The hints for one invocation.

    Attributes:
        is_base_config: Only the base's inventory defines the invocation. It's never applied.
        amendments: Replacements that the engine applies to the agent's findings.
        cluster_peers: The paths whose objects the checks look up too.
        searches_policies: Only `Evidence.enforces_policies` is needed.
        enforcing_deployments: The slugs of other deployments that may enforce admission policies
            in the same cluster.
        shown_files: The changed files that an earlier round has seen an effect of, on any target.
    """

    is_base_config: bool = False
    amendments: tuple[Amendment, ...] = ()
    cluster_peers: tuple[ClusterPeer, ...] = ()
    searches_policies: bool = False
    enforcing_deployments: tuple[str, ...] = ()
    shown_files: tuple[str, ...] = ()


NO_HINTS = RoundHints()
