"""Detect the ConfigMaps, Secrets and Flux sources that were rendered too early.

A Kustomization renders `A: ${B:=none}` as `A: none` until the walk finds the ConfigMap with `B`.
Its node is then discarded, and its objects are *stale* until they're rendered again. If they then
differ, the Flux objects that have used them must be read again too.
"""

from collections import Counter
from typing import NamedTuple

from foretell.kubernetes.flux.references import FluxReference
from foretell.kubernetes.gitops.walk.node import Node
from foretell.kubernetes.sources.objects import RenderedObject

_MAX_REDEFINITIONS = 5
"""Ends cycles, such as a ConfigMap with `A: ${A}x` that its own Kustomization substitutes from."""


class _Definition(NamedTuple):
    """The latest version of a referable object, and the node that has rendered it."""

    manifest: RenderedObject
    node: Node


class LatestDefinitions:
    """The objects of one revision that Flux objects can refer to, by cluster and title."""

    def __init__(self) -> None:
        self._latest: dict[tuple[str, str], _Definition] = {}
        self._redefinitions = Counter[tuple[str, str]]()

    def record(self, manifest: RenderedObject, node: Node) -> bool:
        """Record a rendered object, and return whether its users must be read again."""
        key = manifest.cluster, manifest.title
        old = self._latest.get(key)
        self._latest[key] = _Definition(manifest, node)
        if old is None or not old.node.is_discarded:
            return False
        if (old.manifest.text, old.manifest.placeholders) == (manifest.text, manifest.placeholders):
            return False

        self._redefinitions[key] += 1
        return self._redefinitions[key] <= _MAX_REDEFINITIONS

    @property
    def exceeds_limit(self) -> bool:
        """Whether an object has changed so often that its users weren't read again."""
        return any(count > _MAX_REDEFINITIONS for count in self._redefinitions.values())

    def find_stale(self) -> set[FluxReference]:
        """Return a reference to each object whose node was discarded."""
        latest = self._latest.values()
        return {FluxReference.to(manifest) for manifest, node in latest if node.is_discarded}
