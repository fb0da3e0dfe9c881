"""The input that all checks for diagnostics share."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from foretell.kubernetes.objects.identity import CRD
from foretell.kubernetes.source_agents.pairs import Render, SourcePair, SourcePairs, list_objects
from foretell.kubernetes.sources.objects import DeployerChain, RenderedObject
from foretell.prose import ObjectKey
from foretell.text.nested import get_field, get_map, get_maps

_FLUX_GROUPS = (".toolkit.fluxcd.io", ".extensions.fluxcd.io", ".fluxcd.controlplane.io")


@dataclass(frozen=True)
class TargetChange:
    """The change to one target, such as a cluster, with indexes that are built on first use.

    Attributes:
        pairs: The renders of each source (a directory, chart or file) in the base and the head.
        compares_revisions: The plan compares two git revisions. If false, the base is the version
            that is recorded as deployed.
        has_mandatory_rules: A policy rule can block the change, so nothing may be hidden from it.
        knows_clusters: The clusters that are registered in Argo CD are known.
        assumed_aliases: The URLs that are only guessed to be the planned repository.
        assumes_sources: The planned revision is rendered in place of other branches and tags.
    """

    pairs: SourcePairs
    compares_revisions: bool
    has_mandatory_rules: bool
    knows_clusters: bool
    assumed_aliases: Sequence[str] = ()
    assumes_sources: bool = False

    @cached_property
    def base_objects(self) -> dict[tuple[str, ...], RenderedObject]:
        """The last definition of each object in the base, by `RenderedObject.key`."""
        return {obj.key: obj for obj in list_objects(self.pairs.base)}

    @cached_property
    def _head_with_peers(self) -> list[Render]:
        return [*self.pairs.head, *(pair.head for pair in self.pairs.peers.pairs if pair.head)]

    @cached_property
    def head_keys(self) -> set[ObjectKey]:
        """The objects in the head of the target and its peers."""
        return {obj.object_key for obj in list_objects(self._head_with_peers)}

    @cached_property
    def incomplete_renders(self) -> list[Render]:
        """The renders in the head of the target and its peers that lack objects."""
        return [render for render in self._head_with_peers if render.lacks_objects]

    @cached_property
    def edited_objects(self) -> list[RenderedObject]:
        """The objects whose text occurs in only one revision."""
        old, new = list_objects(self.pairs.base), list_objects(self.pairs.head)
        texts = {obj.text for obj in old} ^ {obj.text for obj in new}
        return [obj for obj in (*old, *new) if obj.text in texts]

    @cached_property
    def edited_keys(self) -> set[ObjectKey]:
        return {obj.object_key for obj in self.edited_objects}

    @cached_property
    def deployers_with_edits(self) -> set[ObjectKey | None]:
        """The Flux and Argo CD objects that directly deploy an edited object."""
        return {obj.deployed_by for obj in self.edited_objects}

    @cached_property
    def _pairs_by_deployers(self) -> dict[DeployerChain, SourcePair]:
        return {pair.source.deployers: pair for pair in self.pairs.pairs}

    def find_ancestors(self, pair: SourcePair) -> list[SourcePair]:
        """Return the sources above this one, such as an app of apps, the outermost first."""
        deployers = pair.source.deployers
        chains = (deployers[:length] for length in range(1, len(deployers)))
        return [
            self._pairs_by_deployers[chain] for chain in chains if chain in self._pairs_by_deployers
        ]

    def has_declared_field(self, kind: str, *keys: str) -> bool:
        """Return whether a CRD of Flux in the head has a field, in any of its versions."""
        for crd in list_objects(self._head_with_peers):
            is_of_flux = (crd.group, crd.kind) == CRD and crd.name.endswith(_FLUX_GROUPS)
            if not (is_of_flux and get_field(crd.value, "spec", "names", "kind") == kind):
                continue
            for version in get_maps(crd.value, "spec", "versions"):
                schema = get_map(version, "schema", "openAPIV3Schema")
                for key in keys:
                    schema = get_map(get_map(schema, "items") or schema, "properties", key)
                if schema:
                    return True
        return False
