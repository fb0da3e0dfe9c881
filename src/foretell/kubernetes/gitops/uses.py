"""Record how an application's sources use changed files, and which deployers can't be followed.

`planning/fallback/` uses that to render those files by other means.
"""

import os
import posixpath
from collections.abc import Callable, Iterator, Sequence

from foretell.kubernetes.argocd.source import list_named_paths
from foretell.kubernetes.argocd.translate import list_paths
from foretell.kubernetes.flux.references import FluxReference, list_references
from foretell.kubernetes.flux.references import list_paths as list_flux_paths
from foretell.kubernetes.gitops.applications import ApplicationObjects
from foretell.kubernetes.gitops.incomparable import list_own_problems
from foretell.kubernetes.gitops.pairs import ObjectSource, SourcePair, SourcePairs, list_objects
from foretell.kubernetes.sources.config import DirectoryConfig
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.remotes import is_other_revision, may_be_mirror
from foretell.kubernetes.sources.specs import ArgoSource, DeploySpec, GitPath, Release
from foretell.model.diagnostic import Diagnostic, is_unknown
from foretell.model.evidence import SourceUse
from foretell.system.reads import Changes
from foretell.text.nested import find_maps, get_field

Mask = Callable[[str], str]
_VALUE_KEYS = (
    *("values", "valuesObject", "valuesFrom", "parameters", "fileParameters"),
    *("extVars", "tlas", "templatePatch"),
)
"""The fields by which Flux and Argo CD objects can pass values to a chart or a Jsonnet program."""


def list_uses(
    pairs: SourcePairs,
    config: DirectoryConfig,
    application: ApplicationObjects,
    mask: Mask,
    changes: Changes | None,
) -> Iterator[SourceUse]:
    """Yield how each affected source of the application uses the changed files.

    A server stores them, so they're masked, except for the paths that the repository has.
    """
    if changes is None:
        return

    def mask_path(path: str) -> str:
        exists = any(os.path.lexists(root / path) for root in (changes.base, changes.head))
        return posixpath.normpath(path if exists else mask(path))

    for pair in application.pairs:
        if not pair.is_affected:
            continue
        deployer = mask(pair.source.title)
        diagnostic = None
        if problem := _find_blocking_problem(pair):
            diagnostic = Diagnostic(
                problem.reason, mask(problem.message), deployer, suggestion=mask(problem.suggestion)
            )

        locations, namespace = _locate(pair.source)
        missing_source = _find_missing_source(pairs, pair.source)
        if missing_source and pair.source.deployer and not locations:
            locations = list_flux_paths(pair.source.deployer, ())

        yield SourceUse(
            files=tuple(sorted(pair.changed_files)),
            deployer=deployer,
            paths=tuple(mask_path(item.path) for item in locations),
            revision=mask(_find_other_revision(locations, config)),
            namespace=mask(namespace),
            diagnostic=diagnostic,
            missing_source=mask(missing_source),
            may_read_mirror=any(may_be_mirror(location, config) for location in locations),
            passes_values=any(_passes_values(render.source) for render in pair.renders),
        )


def list_idle_uses(pairs: SourcePairs, config: DirectoryConfig, mask: Mask) -> Iterator[SourceUse]:
    """Yield the other branches and tags that deployers track, and the files that they exclude."""
    revisions = set()
    for render in pairs.sides[-1]:
        locations, _ = _locate(render.source)
        revisions.add(_find_other_revision(locations, config))
    for revision in sorted(revisions - {""}):
        yield SourceUse((), "", revision=mask(revision))
    for pair in pairs.pairs:
        if pair.excluded_files:
            excluded = tuple(sorted(pair.excluded_files))
            yield SourceUse((), mask(pair.source.title), excluded_files=excluded)


def lacks_only_deployers(
    application: ApplicationObjects, diagnostics: Sequence[Diagnostic]
) -> bool:
    """Return whether an application is unknown only because deployers can't be followed.

    The deployers of both sides count.
    """
    blocked = set()
    for pair in application.pairs:
        differs = list_own_problems(pair.before, pair.after) or list_own_problems(
            pair.after, pair.before
        )
        if _find_blocking_problem(pair) and not (pair.before and pair.after and differs):
            blocked.add(pair.source.title)
    others = (diagnostic for diagnostic in diagnostics if diagnostic.subject not in blocked)
    return is_unknown(diagnostics) and not is_unknown(others)


def _passes_values(source: ObjectSource) -> bool:
    """Return whether a deployer's manifest has values, or refers to objects that have some."""
    if source.deployer is None:
        return False
    fields = find_maps(source.deployer.value.get("spec"), skipped_keys=("generators",))
    return any(field.get(key) for field in fields for key in _VALUE_KEYS)


def _find_blocking_problem(pair: SourcePair) -> RenderProblem | None:
    """Return why a deployer can't be followed. One whose source is invalid has been followed."""
    deployer = pair.source.deployer
    problems = [problem for problem in pair.problems if problem.lacks_objects]
    if deployer is None or not problems or pair.source.rules is None:
        return None
    is_generator = deployer.kind.endswith("Set")
    if list_objects(pair.renders) and not is_generator:
        return None
    own_problems = (
        *list_own_problems(pair.before, pair.after),
        *list_own_problems(pair.after, pair.before),
    )
    return None if any(problem.is_error for problem in own_problems) else problems[-1]


def list_git_sources(source: ObjectSource) -> set[tuple[str, str]]:
    """Return the URL and the revision of each repository that a deployer names.

    Its GitRepository is among them as `GitRepository/NAME`.
    """
    locations, _ = _locate(source)
    sources = {(location.url, location.revision) for location in locations}
    references = list_references(source.deployer, ()) if source.deployer else ()
    return sources | {(item.alias, "") for item in references if item.kind == "GitRepository"}


def list_source_paths(source: ObjectSource) -> list[str]:
    """Return the directories, charts and values files in git that a source names itself."""
    locations, _ = _locate(source)
    return [location.path for location in locations]


def _find_missing_source(pairs: SourcePairs, source: ObjectSource) -> str:
    """Return the name of a deployer's GitRepository, if no object defines it."""
    references = list_references(source.deployer, ()) if source.deployer else ()
    missing = {item for item in references if item.kind == "GitRepository"}
    if missing:
        missing -= set(map(FluxReference.to, list_objects(pairs.sides[-1])))
    return min((item.name for item in missing), default="")


def _locate(source: ObjectSource) -> tuple[Sequence[GitPath], str]:
    """Return the paths that a source names, and the namespace that it deploys them to."""
    deployer = source.deployer
    if deployer and deployer.kind == "ApplicationSet":
        namespace = get_field(
            deployer.value, "spec", "template", "spec", "destination", "namespace"
        )
        return list_paths(deployer), str(namespace or "")
    if isinstance(source.spec, DeploySpec):
        return list(_list_locations(source.spec)), source.spec.namespace or ""
    return [], ""


def _find_other_revision(locations: Sequence[GitPath], config: DirectoryConfig) -> str:
    for location in locations:
        if is_other_revision(location, config):
            return location.revision
    return ""


def _list_locations(spec: DeploySpec) -> Iterator[GitPath]:
    """Yield the directories and charts in git, each with its values files after it."""
    for part in spec.sources:
        if isinstance(part, ArgoSource):
            yield from list_named_paths(part)
        elif isinstance(part.location, GitPath):
            yield part.location
            if isinstance(part, Release):
                yield from part.values_files
