"""Choose how to render the changed files that no regular target renders.

A `SourceUse` records the paths that a deployer names. A use has a `diagnostic` if the plan couldn't
follow the deployer, for example because it needs a plug-in. Plain kustomize or helm can still show
the change:

    web/base/deployment.yaml    the changed file
    web/overlays/staging        its deployer has rendered it: skipped
    web/overlays/prod           its deployer wasn't followed: rendered in that deployer's namespace
    web/overlays/test           it has no deployer: rendered as it is
"""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import NamedTuple

from foretell.discovery.fallback.moved_manifests import build_shared_targets
from foretell.discovery.fallback.standalone_sources import (
    StandaloneSource,
    StandaloneSources,
    collect_sources,
)
from foretell.discovery.guess.environments import PathTargetBuilder, build_graph, build_targets_at
from foretell.discovery.guess.values_files import has_other_purpose, may_be_values
from foretell.discovery.listed import read_app_list
from foretell.discovery.scan.graph import SourceGraph
from foretell.discovery.scan.references import simplify
from foretell.discovery.target import DiscoveredTarget
from foretell.engine.outcomes.source_notes import describe_revisions
from foretell.frozen import replace
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.helm.files.data_files import is_data_file
from foretell.kubernetes.sources.files.both_revisions import BASE, RepositoryFiles
from foretell.model.names import is_collection
from foretell.model.results.round_facts import SourceUse
from foretell.prose import ObjectKey, Text, compose, join_facts
from foretell.text.globs import matches_any

_LITERAL_NAMESPACE = re.compile(r"[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?")
"""Matches a valid namespace, and so no template."""


def find_standalone_sources(
    files: RepositoryFiles,
    url: str,
    settings: DiscoveryModel,
    uses: Mapping[str, Sequence[SourceUse]],
    *,
    has_declared_targets: bool = False,
) -> StandaloneSources:
    """Return the outermost overlays, charts and manifests that read the changed files.

    Args:
        url: The repository's git remote, or "".
        uses: The deployers that may read each changed file.
        has_declared_targets: A list or the inventory's deployments replace auto-detection.
    """
    graph, aliases = build_graph(files, url, settings)
    unused_files = {file for file in uses if not uses[file]}
    shared_targets = build_shared_targets(PathTargetBuilder(graph, settings), unused_files)

    sources: list[StandaloneSource] = []
    strays = set()
    for file, file_uses in uses.items():
        if targets := shared_targets.get(file):
            sources += (_make_source_without_deployer(target, file) for target in targets)
        elif not file_uses and _is_stray(graph, file):
            strays.add(file)
        else:
            sources += _list_sources(graph, file, file_uses, settings)

    sources = _omit_listed(sources, graph, settings, uses)
    return replace(
        collect_sources(sources, settings, aliases, is_unlisted=has_declared_targets),
        unlisted=frozenset(filter(graph.is_unlisted, uses)),
        strays=frozenset(strays),
        deleted=frozenset(uses.keys() - graph.layout.files.sides.head_or_base.files),
    )


def _omit_listed(
    sources: Sequence[StandaloneSource],
    graph: SourceGraph,
    settings: DiscoveryModel,
    uses: Mapping[str, Sequence[SourceUse]],
) -> list[StandaloneSource]:
    """Omit the paths that have a listed target, except for a chart with an unread values file."""
    apps = read_app_list(graph, settings, BASE)
    listed = apps.paths if apps else set()
    unread = {file for file in uses if not uses[file]}
    return [
        source
        for source in sources
        if source.guess.path not in listed or not unread.isdisjoint(source.guess.files)
    ]


def _is_stray(graph: SourceGraph, file: str) -> bool:
    """Return whether a file is a deleted manifest that was unused, and contained no deployer."""
    layout = graph.layout
    if file in layout.files.sides.head_or_base.files or file in layout.gitops_objects:
        return False

    is_manifest = file.endswith((".yaml", ".yml")) and file not in layout.data_files
    has_no_reader = graph.is_unlisted(file) or graph.find_outermost_readers(file) == {file}
    return is_manifest and has_no_reader and not graph.find_deployers(file)


def _list_sources(
    graph: SourceGraph, file: str, uses: Sequence[SourceUse], settings: DiscoveryModel
) -> Iterator[StandaloneSource]:
    unfollowed = [use for use in uses if use.diagnostic]
    for path in sorted(_find_unrendered_readers(graph, file, uses)):
        if matches_any(path, settings.exclude):
            continue

        targets = build_targets_at(graph, path, settings)
        if unfollowed:
            yield from _list_in_place_of_deployers(
                graph, file, path, targets=targets, unfollowed=unfollowed
            )
        elif _may_be_unused_values_file(graph, file, targets):
            yield from _list_with_values_file(graph, file, targets)
        else:
            yield from (_make_source_without_deployer(target, file) for target in targets)


def _find_unrendered_readers(graph: SourceGraph, file: str, uses: Sequence[SourceUse]) -> set[str]:
    deployed = {path for use in uses for path in use.paths}
    rendered = {path for use in uses if not use.diagnostic for path in use.paths}
    return graph.find_outermost_readers(file, stop_at=deployed) - rendered


def _make_source_without_deployer(target: DiscoveredTarget, file: str) -> StandaloneSource:
    if file in target.files:  # the plan may deploy the chart with other values
        manner = compose(
            t"with {file} as its values, because Foretell found no other use of that file"
        )
    else:
        # Don't claim that it has no deployer: one may be in a source that failed to render.
        manner = compose(t"on its own, because nothing in the plan deploys it")
    return StandaloneSource(target, _name_application(target, file), manner)


def _may_be_unused_values_file(
    graph: SourceGraph, file: str, targets: Sequence[DiscoveredTarget]
) -> bool:
    """Return whether a file in a chart's directory may be values that none of its targets has."""
    chart = graph.layout.find_chart(file)
    if chart is None or file not in graph.layout.data_files or has_other_purpose(file, chart):
        return False

    is_rendered = any(target.path == chart for target in targets)
    is_passed = any(file in target.input_files for target in targets)
    is_unused = (
        is_rendered and not is_passed and is_data_file(posixpath.relpath(file, chart or "."))
    )
    return is_unused and may_be_values(graph.layout.files, file, chart)


def _list_with_values_file(
    graph: SourceGraph, file: str, targets: Sequence[DiscoveredTarget]
) -> Iterator[StandaloneSource]:
    """Yield the chart with this file as its values, once for each revision."""
    environment = posixpath.splitext(posixpath.basename(file))[0]
    one_per_revision = {target.revision: target for target in targets}
    for revision, target in one_per_revision.items():
        if file not in graph.layout.files.revisions[revision].files:
            continue

        guess = replace(target, environment=environment, files=(file,))
        yield _make_source_without_deployer(guess, file)


def _list_in_place_of_deployers(
    graph: SourceGraph,
    file: str,
    path: str,
    *,
    targets: Sequence[DiscoveredTarget],
    unfollowed: Sequence[SourceUse],
) -> Iterator[StandaloneSource]:
    """Yield the targets of `path`, with the settings of the deployers that match it best."""
    best = max(_match_path(use, path) for use in unfollowed)
    likeliest = [use for use in unfollowed if _match_path(use, path) == best]
    for target in targets:
        if target.is_chart and best.is_exact:
            # Each deployer's own values files replace the guessed ones.
            existing = graph.layout.files.revisions[target.revision].files
            for use in likeliest:
                values_files = tuple(name for name in use.paths if name in existing)
                release = replace(target, environment=use.deployer_name, files=values_files)
                yield _make_source_for_deployers(release, file, [use])
        else:
            yield _make_source_for_deployers(target, file, likeliest)


class _PathMatch(NamedTuple):
    """The evidence that a deployer deploys `apps/web`. Earlier fields outweigh later ones."""

    is_exact: bool  # `path: apps/web`
    fits_template: bool  # `path: apps/{{ name }}`
    has_same_name: bool  # `Application/web`


def _match_path(use: SourceUse, path: str) -> _PathMatch:
    # `simplify` turns templates into globs. One with only wildcards is no evidence.
    patterns = [pattern for pattern in map(simplify, use.paths) if pattern.strip("*/")]
    return _PathMatch(
        is_exact=path in use.paths,
        fits_template=any(fnmatchcase(path, pattern) for pattern in patterns),
        has_same_name=use.deployer_name in path.split("/"),
    )


def _make_source_for_deployers(
    target: DiscoveredTarget, file: str, uses: Sequence[SourceUse]
) -> StandaloneSource:
    """Return a source that stands in for one or more deployers that weren't followed."""
    namespaces = {use.namespace for use in uses if _LITERAL_NAMESPACE.fullmatch(use.namespace)}
    namespace = namespaces.pop() if len(namespaces) == 1 else "default"

    problems: dict[ObjectKey | None, Text] = {}  # by deployer
    for use in uses:
        assert use.diagnostic  # every unfollowed deployer has one
        problems.setdefault(use.diagnostic.about, use.diagnostic.text)

    # `revision` is set if a deployer tracks another branch or a tag. A template simplifies to `*`.
    if all(use.revision and "*" not in simplify(use.revision) for use in uses):
        reason = compose(t"and {describe_revisions(uses)}")
    else:
        deployers = sorted(problems, key=str)
        reason = compose(t"in place of {join_facts(deployers, limit=1)}: {problems[deployers[0]]}")

    return StandaloneSource(
        guess=replace(target, namespace=namespace),
        application=_name_application(target, file),
        manner=compose(t"on its own, {reason}"),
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
