"""Say what the sources of a row do with the changed files, and which owners can't be followed.

`gate/assumptions.py` uses that to render those files by other means.
"""

import posixpath
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from foretell.kubernetes.argocd.source import list_named_paths
from foretell.kubernetes.argocd.translate import list_paths
from foretell.kubernetes.flux.references import FluxReference, list_references
from foretell.kubernetes.gitops.applications import Row
from foretell.kubernetes.gitops.incomparable import list_own_gaps
from foretell.kubernetes.gitops.pairs import ObjectSource, SourcePair, SourcePairs, list_objects
from foretell.kubernetes.sources.config import FolderConfig
from foretell.kubernetes.sources.remotes import is_other_revision
from foretell.kubernetes.sources.specs import ArgoSource, DeploySpec, GitPath, Release, RenderGap
from foretell.model.doubt import Doubt, is_unknown
from foretell.model.result import SourceUse
from foretell.text.nested import get_field

Mask = Callable[[str], str]


def list_uses(
    pairs: SourcePairs, config: FolderConfig, row: Row, mask: Mask
) -> Iterator[SourceUse]:
    """Yield what each affected source of the row does with the changed files that it may read."""
    for pair in row.pairs:
        if pair.is_affected and pairs.tracks_files:
            source = pair.source
            use = SourceUse(tuple(sorted(pair.changed_files)), mask(source.title))
            use = replace(use, missing_source=mask(_find_missing_source(pairs, source)))
            if gap := _find_obstacle(pair):
                use = replace(use, obstacle=Doubt(gap.reason, mask(gap.message), use.owner))
            yield _describe(source, config, use)


def list_idle_uses(pairs: SourcePairs, config: FolderConfig, mask: Mask) -> Iterator[SourceUse]:
    """Yield each other branch or tag that an owner tracks, and the files that owners exclude."""
    uses = (_describe(render.source, config, SourceUse((), "")) for render in pairs.sides[-1])
    for revision in sorted({use.revision for use in uses} - {""}):
        yield SourceUse((), "", revision=mask(revision))
    for pair in pairs.pairs:
        if pair.excluded_files:
            excluded = tuple(sorted(pair.excluded_files))
            yield SourceUse((), mask(pair.source.title), excluded_files=excluded)


def lacks_only_owners(row: Row, doubts: Sequence[Doubt]) -> bool:
    """Return whether a row is unknown only because owners can't be followed, on either side."""
    blocked = set()
    for pair in row.pairs:
        differs = list_own_gaps(pair.before, pair.after) or list_own_gaps(pair.after, pair.before)
        if _find_obstacle(pair) and not (pair.before and pair.after and differs):
            blocked.add(pair.source.title)
    others = (doubt for doubt in doubts if doubt.subject not in blocked)
    return is_unknown(doubts) and not is_unknown(others)


def _find_obstacle(pair: SourcePair) -> RenderGap | None:
    """Return why an owner can't be followed. One whose source is invalid has been followed."""
    owner = pair.source.owner
    gaps = [gap for render in pair.renders for gap in render.gaps if gap.lacks_objects]
    if owner is None or not gaps or pair.source.rules is None:
        return None
    is_generator = owner.kind.endswith("Set")
    if list_objects(pair.renders) and not is_generator:
        return None
    own_gaps = (*list_own_gaps(pair.before, pair.after), *list_own_gaps(pair.after, pair.before))
    return None if any(gap.is_error for gap in own_gaps) else gaps[-1]


def _find_missing_source(pairs: SourcePairs, source: ObjectSource) -> str:
    """Return the name of an owner's GitRepository, if no object defines it."""
    references = list_references(source.owner, ()) if source.owner else ()
    missing = {item for item in references if item.kind == "GitRepository"}
    if missing:
        missing -= set(map(FluxReference.to, list_objects(pairs.sides[-1])))
    return min((item.name for item in missing), default="")


def _describe(source: ObjectSource, config: FolderConfig, use: SourceUse) -> SourceUse:
    owner = source.owner
    if owner and owner.kind == "ApplicationSet":
        locations = list_paths(owner)
        namespace = get_field(owner.value, "spec", "template", "spec", "destination", "namespace")
    elif isinstance(source.spec, DeploySpec):
        locations, namespace = list(_list_locations(source.spec)), source.spec.namespace
    else:
        return use
    return replace(
        use,
        paths=tuple(posixpath.normpath(location.path) for location in locations),
        namespace=str(namespace or ""),
        revision=next((x.revision for x in locations if is_other_revision(x, config)), ""),
    )


def _list_locations(spec: DeploySpec) -> Iterator[GitPath]:
    """Yield the folders and charts in git, each with its values files after it."""
    for part in spec.sources:
        if isinstance(part, ArgoSource):
            yield from list_named_paths(part)
        elif isinstance(part.location, GitPath):
            yield part.location
            yield from part.values_files if isinstance(part, Release) else ()
