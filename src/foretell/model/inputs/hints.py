"""What the rounds of a commit's plan tell the engine and the built-in agents (see `planning/`).

Unlike the rest of a `DispatchContext`, these are no public API. A server stores them, though. The
answer is in `RoundFacts`.
"""

from dataclasses import dataclass
from functools import cached_property
from operator import attrgetter
from typing import NamedTuple

from foretell.model.digest import digest
from foretell.model.inputs.exports import ExportFile
from foretell.model.plan import JsonObject


@dataclass(frozen=True)
class ListedPath:
    """A path that `discovery.apps` lists for a cluster. The cluster's other paths are its *peers*.

    Attributes:
        path: Unique in the cluster, so a release has its name appended: `charts/service (orders)`.
        config: The config of its agent, with the values of its resource filled in.
    """

    path: str
    agent_type: str
    config: JsonObject
    is_in_base: bool
    is_in_head: bool

    @cached_property
    def key_content(self) -> str:
        """A digest of all fields. It's cached, because each of its peers needs it."""
        return digest("listed-path", repr(self))


class ClusterMember(NamedTuple):
    """A listed target, and its peers."""

    listed_as: ListedPath
    peers: tuple[ListedPath, ...]


@dataclass(frozen=True, slots=True)
class RoundHints:
    """The hints for one invocation.

    Attributes:
        is_base_config: Only the base's inventory defines the invocation. It's never applied.
        has_trusted_inventory: No pull request has edited the inventory that defines it.
        listed_as: The target as its peers see it, if it has any.
        cluster_peers: The paths whose objects the checks look up too.
        enforcing_deployments: The slugs of other deployments that may enforce admission policies
            in the same cluster.
        shown_files: The changed files that an earlier round has seen an effect of, on any target.
        uncertain_prepared: The patterns of `prepared` whose files the change may affect through a
            source that their entry gets wrong.
        exports: Those of all clusters, because an Argo CD hub deploys to several.
    """

    is_base_config: bool = False
    has_trusted_inventory: bool = False
    listed_as: ListedPath | None = None
    cluster_peers: tuple[ListedPath, ...] = ()
    enforcing_deployments: tuple[str, ...] = ()
    shown_files: tuple[str, ...] = ()
    uncertain_prepared: tuple[str, ...] = ()
    exports: tuple[ExportFile, ...] = ()

    @property
    def own_path(self) -> str:
        """The target's `ListedPath.path`, or "" if it has no peers."""
        return self.listed_as.path if self.listed_as else ""

    @property
    def cluster_paths(self) -> list[ListedPath]:
        """The target and its peers, in an order that is the same for all of them."""
        paths = filter(None, (self.listed_as, *self.cluster_peers))
        return sorted(paths, key=attrgetter("path"))


@dataclass(frozen=True, slots=True)
class RenderHints(RoundHints):
    """The hints of a command that renders one revision. A server never stores these.

    Attributes:
        application: The name, namespace or kind of the only applications that need their objects,
            or None for all.
        compares_environments: The objects aren't printed, but compared with another target's.
    """

    application: str | None = None
    compares_environments: bool = False


NO_HINTS = RoundHints()
