"""The ConfigMaps, Secrets and Flux sources that the renders of one side have shown.

A definition is never removed. Otherwise, a Kustomization that deploys its own `substituteFrom`
ConfigMap would lose it each time that it's found.

But it may have been rendered too early: `A: ${B:=none}` is `A: none` until the walk finds `B`. Its
render then leaves the tree, and the definition is *outdated* until it's rendered again.

A reference gets a new *version* when its definition appears, or replaces a different, outdated one.
The deployers with that reference are then read again. A mere duplicate is no new version.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass, field
from functools import cached_property

from foretell.kubernetes.flux.references import (
    FluxReference,
    can_be_referenced,
    collect_references_to,
    is_own_source,
)
from foretell.kubernetes.sources.objects import RenderedObject

_MAX_VERSIONS = 6
"""Ends cycles, such as a ConfigMap with `A: ${A}x` that its own Kustomization substitutes from."""


@dataclass(frozen=True, eq=False)
class Definitions:
    """The definition of each object that was found last."""

    _by_key: Mapping[tuple[str, ...], RenderedObject] = field(default_factory=dict)
    _versions: Counter[FluxReference] = field(default_factory=Counter)

    @cached_property
    def objects(self) -> list[RenderedObject]:
        return list(self._by_key.values())

    @cached_property
    def references(self) -> frozenset[FluxReference]:
        """The references that lead to a definition."""
        return collect_references_to(self.objects)

    def add(self, objects: Iterable[RenderedObject], outdated: Set[FluxReference]) -> "Definitions":
        """Return a copy with the definitions among these objects, or `self` if there are none."""
        found = {manifest.key: manifest for manifest in objects if can_be_referenced(manifest)}
        if not found:
            return self

        versions = self._versions.copy()
        for key, new in found.items():
            old = self._by_key.get(key)
            if old and _get_content(old) == _get_content(new):
                continue
            for reference in collect_references_to([old or new, new]):
                if reference not in versions or reference in outdated:
                    versions[reference] += 1
        return Definitions({**self._by_key, **found}, versions)

    def have_changed(self, references: Iterable[FluxReference], *, since: "Definitions") -> bool:
        """Return whether a reference has a new version. Those beyond the limit are ignored."""
        return any(
            since._versions[reference] < min(self._versions[reference], _MAX_VERSIONS)
            for reference in references
        )

    def exceed_limit(self, references: Iterable[FluxReference]) -> bool:
        """Return whether a reference has a version that `have_changed` has ignored."""
        return any(self._versions[reference] > _MAX_VERSIONS for reference in references)

    def find_outdated(self, rendered: Iterable[RenderedObject]) -> frozenset[FluxReference]:
        """Return the references to the definitions that the current renders don't have."""
        current = set(map(_get_content, filter(can_be_referenced, rendered)))
        return collect_references_to(
            manifest
            for manifest in self.objects
            if _get_content(manifest) not in current and not is_own_source(manifest)
        )


def _get_content(manifest: RenderedObject) -> tuple[object, ...]:
    """Return all parts of a definition that can affect a spec."""
    return manifest.cluster, manifest.text, manifest.placeholders
