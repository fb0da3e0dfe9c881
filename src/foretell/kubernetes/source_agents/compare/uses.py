"""Record how deployers use the changed files.

Some deployers can't be *followed* to their objects. For example, an ApplicationSet may generate an
Application with `path: apps/web` for each cluster, while the clusters aren't in git. With the path
and namespace recorded here, `planning/fallback/` can still render `apps/web` standalone.
"""

import os
import posixpath
from collections.abc import Iterator, Sequence

from foretell.kubernetes.flux.references import FluxReference
from foretell.kubernetes.flux.references import list_paths as list_flux_paths
from foretell.kubernetes.source_agents.compare.applications import ApplicationObjects
from foretell.kubernetes.source_agents.compare.target import ComparedTarget
from foretell.kubernetes.source_agents.git_paths import (
    list_git_paths,
    list_git_repository_references,
)
from foretell.kubernetes.source_agents.pairs import (
    ObjectSource,
    SourcePair,
    SourcePairs,
    list_objects,
)
from foretell.kubernetes.source_agents.problem_changes import list_differing_problems
from foretell.kubernetes.sources.allowed_sources import is_unlisted
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.remotes import is_other_revision, may_be_mirror
from foretell.kubernetes.sources.settings import SourceAccess
from foretell.kubernetes.sources.specs import DeploySpec, GitPath
from foretell.model.diagnostic import Diagnostic, is_unknown
from foretell.model.results.result import Done
from foretell.model.results.round_facts import SourceUse
from foretell.prose import Mask
from foretell.text.nested import find_maps, get_field

_VALUE_KEYS = (
    *("values", "valuesObject", "valuesFrom", "parameters", "fileParameters"),
    *("extVars", "tlas", "templatePatch"),
)
"""The fields by which Flux and Argo CD objects can pass values to a chart or a Jsonnet program."""


def list_uses(
    target: ComparedTarget, pairs: SourcePairs, application: ApplicationObjects, mask: Mask
) -> Iterator[SourceUse]:
    """Yield a record for each directory, chart or file of the application that the change affects.

    A server stores the records, so they're masked, except for paths that exist in the repository.
    """
    changes = target.changes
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
            diagnostic = Diagnostic.of(
                problem.reason, problem.message, pair.source.deployed_by
            ).masked(mask)

        locations = list_git_paths(pair.source)
        missing_source = _find_undefined_git_repository(pairs, pair.source)
        if missing_source and pair.source.deployer and not locations:
            # The spec can't be resolved without its GitRepository, but the manifest has the paths.
            locations = list_flux_paths(pair.source.deployer, ())

        yield SourceUse(
            files=tuple(sorted(pair.changed_files)),
            deployer=deployer,
            deployer_name=mask(pair.source.deployed_by.name) if pair.source.deployed_by else "",
            deployer_key=pair.source.deployed_by and pair.source.deployed_by.masked(mask),
            paths=tuple(mask_path(location.path) for location in locations),
            revision=mask(_find_other_revision(locations, target.side.context.access)),
            namespace=mask(_get_target_namespace(pair.source)),
            diagnostic=diagnostic,
            missing_source=mask(missing_source),
            may_read_mirror=any(
                may_be_mirror(location, target.side.context.access) for location in locations
            ),
            has_unknown_url=bool(locations)
            and is_unlisted(locations[0], target.side.context.access),
            passes_values=any(_passes_values(render.source) for render in pair),
        )


def list_idle_uses(target: ComparedTarget, pairs: SourcePairs) -> Iterator[SourceUse]:
    """Yield records that can explain why a changed file affects nothing.

    These are the other branches and tags that deployers track, and the files that they exclude.
    """
    mask = target.make_mask(target.request.placeholders)
    renders = pairs.sides.head_or_base
    revisions = {
        _find_other_revision(list_git_paths(render.source), target.side.context.access)
        for render in renders
    }
    for revision in sorted(filter(None, revisions)):
        yield SourceUse(files=(), deployer="", revision=mask(revision))

    for pair in pairs.pairs:
        if pair.excluded_files:
            excluded = tuple(sorted(pair.excluded_files))
            yield SourceUse(files=(), deployer=mask(pair.source.title), excluded_files=excluded)


def is_unknown_only_by_unfollowed_deployers(application: ApplicationObjects, outcome: Done) -> bool:
    """Return whether the outcome is Unknown only because some deployers can't be followed.

    A deployer that both revisions have counts only if its render problems are the same in both.
    """
    if outcome.failure:
        return False

    unfollowed = set()
    for pair in application.pairs:
        problems_differ = pair.base and pair.head and list_differing_problems(pair)
        if _find_blocking_problem(pair) and not problems_differ:
            unfollowed.add(pair.source.title)

    diagnostics = outcome.diagnostics
    others = (diagnostic for diagnostic in diagnostics if diagnostic.subject not in unfollowed)
    return is_unknown(diagnostics) and not is_unknown(others)


def _find_blocking_problem(pair: SourcePair) -> RenderProblem | None:
    """Return why the source's deployer can't be followed, if that is so."""
    deployer = pair.source.deployer
    if deployer is None or pair.source.rules is None:
        return None  # the configured path itself, or a step without objects like a helmfile hook

    problems = [problem for problem in pair.problems if problem.lacks_objects]
    if not problems:
        return None

    # Any rendered object shows that the deployer was followed. But an ApplicationSet or ResourceSet
    # may have generated only some of its objects.
    is_generator = deployer.kind.endswith("Set")
    if list_objects(pair) and not is_generator:
        return None
    # If the change adds or fixes an error, the deployer was followed to a source that is invalid.
    if any(problem.is_error for problem in list_differing_problems(pair)):
        return None
    return problems[-1]


def _passes_values(source: ObjectSource) -> bool:
    """Return whether a deployer's manifest has values, or refers to objects that have some."""
    if source.deployer is None:
        return False
    maps = find_maps(source.deployer.value.get("spec"), skipped_keys=("generators",))
    return any(mapping.get(key) for mapping in maps for key in _VALUE_KEYS)


def _find_undefined_git_repository(pairs: SourcePairs, source: ObjectSource) -> str:
    """Return the name of the deployer's GitRepository if no rendered object defines it, or ""."""
    references = list_git_repository_references(source)
    if not references:
        return ""
    renders = pairs.sides.head_or_base
    defined = {FluxReference.to(obj) for obj in list_objects(renders)}
    return min((reference.name for reference in references - defined), default="")


def _get_target_namespace(source: ObjectSource) -> str:
    deployer = source.deployer
    if deployer and deployer.kind == "ApplicationSet":
        path = "spec", "template", "spec", "destination", "namespace"
        return str(get_field(deployer.value, *path) or "")
    if isinstance(source.spec, DeploySpec):
        return source.spec.namespace or ""
    return ""


def _find_other_revision(locations: Sequence[GitPath], access: SourceAccess) -> str:
    """Return the first branch or tag of this repository that isn't the planned one, or ""."""
    for location in locations:
        if is_other_revision(location, access):
            return location.revision
    return ""
