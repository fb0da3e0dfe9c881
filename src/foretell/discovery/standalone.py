"""Choose how to render the changed files that no regular target renders (ADR 41).

A *deployer* is the Flux or Argo CD object that deploys a path, and a `SourceUse` records the paths
that it names. A use has a `diagnostic` if the plan couldn't follow the deployer, for example
because it needs a plug-in. Plain kustomize or helm can still show the change:

    web/base/deployment.yaml    the changed file
    web/overlays/staging        its deployer has rendered it: skipped
    web/overlays/prod           its deployer wasn't followed: rendered in that deployer's namespace
    web/overlays/test           it has no deployer: rendered as it is

Both entry points take the repository's git remote as `url`, and the uses of each changed file.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from fnmatch import fnmatchcase

from foretell.discovery.apps import AppList
from foretell.discovery.graph import SourceGraph
from foretell.discovery.proposals import make_entry
from foretell.discovery.references import simplify
from foretell.discovery.standalone_sources import (
    StandaloneSource,
    StandaloneSources,
    collect_sources,
)
from foretell.discovery.suggestions import declare_path
from foretell.discovery.target import DiscoveredTarget
from foretell.discovery.targets import build_graph, build_targets_at
from foretell.engine.outcomes.source_notes import describe_revisions
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.helm.fingerprint import is_data_file
from foretell.kubernetes.sources.files import HEAD, RepositoryFiles
from foretell.model.diagnostic import make_suggestion
from foretell.model.evidence import SourceUse
from foretell.model.names import is_collection
from foretell.reasons import Reason
from foretell.text.globs import matches_any
from foretell.text.wording import join_names

_LITERAL_NAMESPACE = re.compile(r"[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?")
"""Matches a valid namespace, and so no template."""


def find_standalone_deployers(
    files: RepositoryFiles,
    url: str,
    settings: DiscoveryModel,
    uses: Mapping[str, Sequence[SourceUse]],
) -> StandaloneSources:
    """Return the manifests with deployers of the changed files, in case they're applied by hand."""
    graph, aliases = build_graph(files, url, settings)
    apps = AppList(settings.apps, graph.layout)

    sources: list[StandaloneSource] = []
    for file in uses:
        for manifest in sorted(graph.find_deployers(file)):
            if not matches_any(manifest, settings.exclude):
                targets = build_targets_at(graph, manifest, settings)
                sources += (_make_source(target, file, deployers=()) for target in targets)

    undeclared = [source for source in sources if not apps.is_listed(source.guess.path)]
    return collect_sources(undeclared, settings, aliases, splits_applications=True)


def find_standalone_sources(
    files: RepositoryFiles,
    url: str,
    settings: DiscoveryModel,
    uses: Mapping[str, Sequence[SourceUse]],
) -> StandaloneSources:
    """Return the outermost overlays, charts and manifests that read the changed files."""
    graph, aliases = build_graph(files, url, settings)
    apps = AppList(settings.apps, graph.layout)

    sources: list[StandaloneSource] = []
    strays = set()
    for file, file_uses in uses.items():
        if not file_uses and _is_stray(graph, file):
            strays.add(file)
        else:
            sources += _list_sources(graph, file, file_uses, settings)

    undeclared = [source for source in sources if not apps.is_listed(source.guess.path)]
    return replace(
        collect_sources(undeclared, settings, aliases),
        unlisted=frozenset(filter(graph.is_unlisted, uses)),
        strays=frozenset(strays),
    )


def _is_stray(graph: SourceGraph, file: str) -> bool:
    """Return whether a file is a deleted manifest that was unused, and contained no deployer."""
    layout = graph.layout
    if file in layout.files.revisions[HEAD].files or file in layout.gitops_objects:
        return False

    is_manifest = file.endswith((".yaml", ".yml")) and file not in layout.data_files
    has_no_reader = graph.is_unlisted(file) or graph.find_outermost_readers(file) == {file}
    return is_manifest and has_no_reader and not graph.find_deployers(file)


def _list_sources(
    graph: SourceGraph, file: str, uses: Sequence[SourceUse], settings: DiscoveryModel
) -> Iterator[StandaloneSource]:
    deployed_paths = {path for use in uses for path in use.paths}
    rendered_paths = {path for use in uses if not use.diagnostic for path in use.paths}
    unfollowed = [use for use in uses if use.diagnostic]

    for path in sorted(graph.find_outermost_readers(file, stop_at=deployed_paths) - rendered_paths):
        if matches_any(path, settings.exclude):
            continue

        targets = build_targets_at(graph, path, settings)
        if not unfollowed and _may_be_unused_values_file(graph, file, targets):
            yield from _list_with_values_file(graph, file, targets)
            continue

        deployers = _select_likeliest_deployers(unfollowed, path)
        exact_deployers = [use for use in deployers if path in use.paths]
        for target in targets:
            if target.is_chart and exact_deployers:
                for use in exact_deployers:  # each may pass different values files
                    yield _make_source(_with_deployer_values(graph, target, use), file, [use])
            else:
                yield _make_source(target, file, deployers)


def _may_be_unused_values_file(
    graph: SourceGraph, file: str, targets: Sequence[DiscoveredTarget]
) -> bool:
    """Return whether a file in a chart's directory may be values that none of its targets has."""
    chart = graph.layout.find_chart(file)
    if chart is None or file not in graph.layout.data_files:
        return False

    is_rendered = any(target.path == chart for target in targets)
    is_passed = any(file in target.files for target in targets)
    return is_rendered and not is_passed and is_data_file(posixpath.relpath(file, chart or "."))


def _list_with_values_file(
    graph: SourceGraph, file: str, targets: Sequence[DiscoveredTarget]
) -> Iterator[StandaloneSource]:
    """Yield the chart with this file as its values, once for each revision."""
    environment = posixpath.splitext(posixpath.basename(file))[0]
    other_environments = [target for target in targets if target.files]
    one_per_revision = {target.revision: target for target in targets}
    for revision, target in one_per_revision.items():
        if file not in graph.layout.files.revisions[revision].files:
            continue

        guess = replace(target, environment=environment, files=(file,))
        assumption = (
            f"{target.path or 'the chart'} was rendered with {file} as its values, because "
            "nothing else is known to use that file"
        )
        entry = make_entry([*other_environments, guess])
        suggestion = make_suggestion(**declare_path(target.path, entry))
        yield StandaloneSource(guess, _name_application(guess, file), assumption, suggestion)


def _select_likeliest_deployers(uses: Sequence[SourceUse], path: str) -> Sequence[SourceUse]:
    """Return the best matches for a path. A template such as `apps/{{ name }}` can match many."""

    def rank(use: SourceUse) -> tuple[bool, ...]:
        # `simplify` turns templates into globs. One with only wildcards is no evidence.
        patterns = [pattern for pattern in map(simplify, use.paths) if pattern.strip("*/")]
        matches_template = any(fnmatchcase(path, pattern) for pattern in patterns)
        is_named_in_path = _get_deployer_name(use) in path.split("/")
        return path in use.paths, matches_template, is_named_in_path

    best = max(map(rank, uses), default=())
    return [use for use in uses if rank(use) == best]


def _get_deployer_name(use: SourceUse) -> str:
    return use.deployer.rpartition("/")[2]  # `web` in `Application/web`


def _with_deployer_values(
    graph: SourceGraph, target: DiscoveredTarget, use: SourceUse
) -> DiscoveredTarget:
    """Return a chart's target with the values files of its deployer, in place of guessed ones."""
    existing_files = graph.layout.files.revisions[target.revision].files
    values_files = tuple(path for path in use.paths if path in existing_files)
    return replace(target, environment=_get_deployer_name(use), files=values_files)


def _make_source(
    target: DiscoveredTarget, file: str, deployers: Sequence[SourceUse]
) -> StandaloneSource:
    namespaces = {use.namespace for use in deployers if _LITERAL_NAMESPACE.fullmatch(use.namespace)}
    guess = replace(target, namespace=namespaces.pop() if len(namespaces) == 1 else "default")

    can_be_listed = all(use.is_replaced_by_listing for use in deployers)
    suggestions = []
    for diagnostic in filter(None, (use.diagnostic for use in deployers)):
        # An entry in `discovery.apps` is more useful than a made-up list of Argo CD's clusters.
        prefers_entry = can_be_listed and diagnostic.reason is Reason.UNKNOWN_CLUSTERS
        if diagnostic.suggestion and not prefers_entry:
            suggestions.append(diagnostic.suggestion)

    return StandaloneSource(
        guess=guess,
        application=_name_application(target, file),
        assumption=describe_assumption(target.path, deployers),
        suggestion=suggestions[0] if suggestions else "",
        can_be_listed=can_be_listed,
    )


def _name_application(target: DiscoveredTarget, file: str) -> str:
    """Return the name to report, such as `web` for `web/eu-1` if `web/base/app.yaml` changes."""
    if target.is_chart:
        return target.deployment

    # An overlay is often named after its cluster, so prefer the directory shared with its base.
    shared_directory = posixpath.commonpath([target.path, posixpath.dirname(file)])
    for path in (shared_directory, target.path):
        for name in reversed(path.split("/")):
            if not (is_collection(name) or name in (target.environment, target.resource)):
                return name
    return target.path or "."


def describe_assumption(path: str, deployers: Sequence[SourceUse]) -> str:
    """Explain why a path was rendered on its own, given the deployers that weren't followed."""
    start = f"{path or '.'} was rendered on its own"
    if not deployers:
        return f"{start}, because nothing is known to deploy it"

    # They track another branch or a tag, whose name isn't a template.
    if all(use.revision and "*" not in simplify(use.revision) for use in deployers):
        return f"{start}, and {describe_revisions(deployers)}"

    titles = sorted({use.deployer for use in deployers})
    reason = next(
        use.diagnostic.detail for use in deployers if use.diagnostic and use.deployer == titles[0]
    )
    return f"{start}, in place of {join_names(titles, limit=1)}: {reason}"
