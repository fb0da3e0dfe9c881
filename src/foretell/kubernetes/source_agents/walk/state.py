"""The immutable state of the walk, which is also the view that selectors get.

A source is in one of three states, and only moves down this list:

    skipped     isn't rendered
    selected    is rendered once for both sides, for some `RenderReason`
    affected    may have different objects on the two sides, so it's compared

This belongs to a node's fingerprint. If the Kustomization `web` has the same spec on both sides,
its two nodes have one fingerprint, so selecting one selects both. If the change edits the spec,
they are *unpaired*.
"""

import pickle
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property
from typing import Any

from foretell.frozen import Frozen
from foretell.kubernetes.flux.references import FluxReference
from foretell.kubernetes.inputs import InputFinder, TokenIndex
from foretell.kubernetes.source_agents.pairs import DeployerKey, SourcePairs, list_objects
from foretell.kubernetes.source_agents.side import WalkSide
from foretell.kubernetes.source_agents.walk.cluster_facts import ClusterFacts
from foretell.kubernetes.source_agents.walk.pairing import make_pairs
from foretell.kubernetes.source_agents.walk.tree import Node, Tree
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.model.sides import Sides
from foretell.system.isolation.sandbox import Isolation

WordFilter = Callable[[TokenIndex], bool]
"""A test of the words in a source's inputs. It runs in the sandbox, so it must be picklable."""


class RenderReason(StrEnum):
    """Why a source is rendered. The debug log shows this for each run of helm or kustomize.

    Some reasons also change how it's rendered:

        AFFECTED          each side has its own render, with the file of each object
        LOADED            each side has its own render
        UNPAIRED          the render has the file of each object
        `is_for_checks`   random values aren't detected
        `uses_budget`     a remote chart counts towards the limit in `related.py`

    A source that becomes affected after a shared render keeps it. Its spec and the files that it
    has read are the same on both sides, so a second render would have the same objects.
    """

    AFFECTED = "the change affects it"
    LOADED = "its chart has a changed file that no template refers to"
    ALL = "this plan renders all sources"
    DEPLOYS_FILES = "it may deploy other files of this repository"
    UNPAIRED = "the change adds, edits or removes its deployer"
    REFERENCED = "it may define an object that a Flux object refers to"
    REFERS = "it may have a Flux object that refers to a changed object"
    CLUSTERS = "it may define a cluster of Argo CD"
    DELETED_SCOPE = "it may have objects of a deleted Namespace or CRD"
    PROJECT = "it may define the project of a changed Application"
    EXCLUSIONS = "it may have settings by which Argo CD ignores a changed object"
    APIS = "it may define a CRD, and a chart asks for the cluster's APIs"
    RULES = "a mandatory rule reads all objects"
    POLICIES = "it may have admission policies, or exempt objects from them"
    RELATED = "a check needs it, because it may name or define what a changed object does"
    SAME_NAMESPACE = "a check needs it, because it shares a namespace with the change"
    SCHEMA = "it may install the CRD of a changed object"

    @property
    def is_for_checks(self) -> bool:
        return self.uses_budget or self is RenderReason.POLICIES

    @property
    def uses_budget(self) -> bool:
        return self in (RenderReason.RELATED, RenderReason.SAME_NAMESPACE, RenderReason.SCHEMA)


Reasons = dict[str, RenderReason]
"""Some sources by their fingerprint, each with the reason to render it."""


class WalkRequest(Frozen):
    """Which sources a plan needs besides the affected ones.

    Attributes:
        plans_all: Render every source, as for `foretell plan --all`.
        has_mandatory_rules: A policy rule can block the change, so nothing may be hidden from it.
        needs_all_objects: Such a rule reads unchanged objects too.
        only_application: For `foretell render`: the name, namespace or kind of the only
            applications that need their objects.
    """

    plans_all: bool
    has_mandatory_rules: bool
    needs_all_objects: bool
    only_application: str | None


@dataclass(frozen=True, eq=False)
class WalkState:
    """Both trees, and the sources that are selected in them.

    Attributes:
        facts: The facts that the trees' sides have.
        reasons: The reason for each selected fingerprint, even if it's no longer in a tree.
        tracks_origins: For each rendered deployer, whether kustomize records its objects' files.
        recognized_repositories: The undefined GitRepositories for which there is evidence that
            they're this repository.
        restarts: How often the walk has started over with new facts.
        earlier_values: Values from before a restart that must still be masked.
    """

    request: WalkRequest
    trees: Sides[Tree]
    facts: ClusterFacts
    reasons: Mapping[str, RenderReason] = field(default_factory=dict)
    tracks_origins: Mapping[DeployerKey, bool] = field(default_factory=dict)
    recognized_repositories: frozenset[FluxReference] = frozenset()
    restarts: int = 0
    earlier_values: Sequence[Mapping[str, Any]] = field(default=(), repr=False)
    _search_cache: dict[bytes, dict[str, bool]] = field(default_factory=dict, repr=False)

    @property
    def finder(self) -> InputFinder | None:
        """None if the changed files are unknown."""
        return self.trees.head_or_base.finder

    @property
    def isolation(self) -> Isolation:
        return self.trees.head_or_base.context.tools.isolation

    @property
    def sides(self) -> Sides[WalkSide]:
        """The sides for renders outside of the trees, which have a limit of their own."""
        return self.trees.map(lambda tree: tree.side.reset_limit())

    @property
    def renders_all(self) -> bool:
        """Whether no source may be skipped, and the sides share no render."""
        return self.request.plans_all or not (self.finder and self.trees.base and self.trees.head)

    @cached_property
    def nodes(self) -> list[Node]:
        """The nodes of both trees that can be selected: all but the waiting ones."""
        return [node for tree in self.trees for node in tree.admitted]

    @cached_property
    def waiting(self) -> list[Node]:
        return [node for tree in self.trees for node in tree.waiting]

    @cached_property
    def skipped(self) -> list[Node]:
        return [node for node in self.nodes if not self.is_selected(node)]

    @cached_property
    def skipped_with_releases(self) -> list[Node]:
        """The skipped directories that stand in for their HelmReleases: see `local_charts.py`."""
        return [node for node in self.skipped if node.inputs.includes_charts]

    @cached_property
    def pending(self) -> list[Node]:
        """The nodes that are selected, but not rendered yet."""
        return [node for node in self.nodes if self.is_selected(node) and node.render is None]

    @cached_property
    def affected(self) -> list[Node]:
        return list(filter(self.is_affected, self.nodes))

    @cached_property
    def unpaired(self) -> list[Node]:
        """The nodes whose fingerprint only one side has."""
        fingerprints = self.trees.map(lambda tree: {node.fingerprint for node in tree.admitted})
        paired = (fingerprints.base or set()) & (fingerprints.head or set())
        return [node for node in self.nodes if node.fingerprint not in paired]

    @cached_property
    def pairs(self) -> SourcePairs:
        """The renders so far. Those of a skipped source are empty."""
        return make_pairs(self.trees, self.is_affected)

    @cached_property
    def changed_objects(self) -> list[RenderedObject]:
        """The added and removed objects so far, and both versions of each edited one."""
        old = {(obj.key, obj.text): obj for obj in list_objects(self.pairs.base)}
        new = {(obj.key, obj.text): obj for obj in list_objects(self.pairs.head)}
        return [obj for key, obj in (old | new).items() if (key in old) != (key in new)]

    def is_selected(self, node: Node) -> bool:
        """Return whether the node has any reason to be rendered."""
        return node.fingerprint in self.reasons

    def is_affected(self, node: Node) -> bool:
        """Return whether the node's objects may differ between the sides."""
        return self.reasons.get(node.fingerprint) is RenderReason.AFFECTED

    async def search(self, matches: WordFilter, cluster: str | None = None) -> list[Node]:
        """Return the skipped nodes whose words match, in one cluster or in all."""
        if self.finder is None:
            return []
        nodes = [
            node
            for node in self.skipped
            if isinstance(node.source.spec, DeploySpec) and cluster in (None, node.source.cluster)
        ]

        # Selectors repeat their searches in every round, so only new nodes go to the sandbox.
        results = self._search_cache.setdefault(pickle.dumps(matches), {})
        new = {node.fingerprint: node.inputs for node in nodes if node.fingerprint not in results}
        matching = set(await self.finder.select(self.finder.changes.head, new, matches))
        results.update({fingerprint: fingerprint in matching for fingerprint in new})
        return [node for node in nodes if results[node.fingerprint]]


def with_reason(nodes: Iterable[Node], reason: RenderReason) -> Reasons:
    """Return a selector's result, with the same reason for all nodes."""
    return {node.fingerprint: reason for node in nodes}
