"""Find the kustomizations and charts that discovery has only guessed not to be deployed.

Discovery plans overlays and not their bases, and plans a chart with some of its values files. If a
changed file has no effect on those targets, "No changes" would rest on that guess:

    deploy/
    ├── main/       replicas: 6 -> 0     taken for a base, but applied by hand
    └── staging/    replicas: 1          includes ../main, and doesn't change

So the remaining ways to render the file are tried too. This is unnecessary where a rendered Flux,
Argo CD or helmfile definition, or the inventory, states how a source is deployed.
"""

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from foretell.discovery.apps import AppList
from foretell.discovery.graph import SourceGraph
from foretell.discovery.layout import is_skipped
from foretell.discovery.overlays import is_included_overlay
from foretell.discovery.proposals import make_entry
from foretell.discovery.standalone import StandaloneSource, StandaloneSources, collect_sources
from foretell.discovery.suggestions import declare_path
from foretell.discovery.target import DiscoveredTarget
from foretell.discovery.targets import build_graph, build_targets_at
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.helm.fingerprint import is_data_file
from foretell.kubernetes.sources.directories import KUSTOMIZATION_FILES
from foretell.kubernetes.sources.files import RepositoryFiles, is_within
from foretell.model.diagnostic import AssumptionKind, make_suggestion
from foretell.model.result import SourceUse
from foretell.text.globs import matches_any
from foretell.text.paths import join


def find_unplanned_sources(
    files: RepositoryFiles,
    url: str,
    settings: DiscoveryModel,
    uses: Mapping[str, Sequence[SourceUse]],
) -> StandaloneSources:
    """Return the renders of some changed files that no target has covered.

    Args:
        url: The repository's git remote, or "".
        uses: For each changed file, the planned sources that read it.
    """
    graph, aliases = build_graph(files, url, settings)
    finder = _SourceFinder(graph, settings)

    sources: list[StandaloneSource] = []
    for file, file_uses in uses.items():
        sources += finder.list_sources(file, file_uses)
    sources += finder.list_moved_sources(uses)
    return collect_sources(sources, settings, aliases)


class _SourceFinder:
    def __init__(self, graph: SourceGraph, settings: DiscoveryModel) -> None:
        self._graph = graph
        self._layout = graph.layout
        self._settings = settings
        self._apps = AppList(settings.apps, graph.layout)
        self._known_paths = {
            *self._apps.deployed,
            *graph.layout.files.expand(settings.include),
            *graph.find_flux_clusters(),
        }

    def list_sources(self, file: str, uses: Sequence[SourceUse]) -> Iterator[StandaloneSource]:
        """Yield a source for each revision of each unplanned render of a file."""
        planned = {use.paths for use in uses}
        deployed = {path for use in uses if use.deployer for path in use.paths}
        for path in sorted(self._graph.find_all_readers(file)):
            if self._is_candidate(path) and not self._is_established(path, deployed):
                yield from self._list_renders(path, planned)

    def list_moved_sources(
        self, uses: Mapping[str, Sequence[SourceUse]]
    ) -> Iterator[StandaloneSource]:
        """Yield both revisions of a kustomization, if exactly one is removed and one is added."""
        deployed = {
            path for own in uses.values() for use in own if use.deployer for path in use.paths
        }
        readers = {path for file in uses for path in self._graph.find_all_readers(file)}

        by_revision: tuple[list[DiscoveredTarget], ...] = ([], [])
        kustomizations = self._layout.kustomizations.keys() - self._layout.components
        for path in readers & kustomizations:
            if is_skipped(f"{path}/") or self._is_established(path, deployed):
                continue
            guesses = list(build_targets_at(self._graph, path, self._settings))
            if len(guesses) == 1:
                by_revision[guesses[0].revision].append(guesses[0])

        if all(len(guesses) == 1 for guesses in by_revision):
            (old,), (new,) = by_revision
            source = _make_source(new, make_suggestion(**declare_path(new.path, [])))
            yield source
            old_guess = replace(source.guess, path=old.path, revision=old.revision)
            yield replace(source, guess=old_guess, new_path=new.path)

    def _is_candidate(self, path: str) -> bool:
        """Return whether both revisions have a kustomization or chart that can be rendered here."""
        layout = self._layout
        if path in layout.kustomizations and path not in layout.components:
            markers = [posixpath.join(path, name) for name in KUSTOMIZATION_FILES]
        elif path in self._graph.values_files:
            markers = [posixpath.join(path, "Chart.yaml")]
        else:
            return False

        revisions = layout.files.revisions
        is_in_both = all(not revision.files.isdisjoint(markers) for revision in revisions)
        return is_in_both and not is_skipped(markers[0])

    def _is_in_all_revisions(self, file: str) -> bool:
        return all(file in revision.files for revision in self._layout.files.revisions)

    def _is_left_out(self, path: str) -> bool:
        return matches_any(path, self._settings.exclude) or self._apps.is_undeployed(path)

    def _is_established(self, path: str, deployed: set[str]) -> bool:
        """Return whether a deployer or the inventory states how a path is deployed."""
        known = self._known_paths | set(map(join, deployed))
        if path in known or self._is_left_out(path):
            return True

        # Deploying staging says nothing about the production overlay that it includes.
        if is_included_overlay(self._graph, path):
            return False

        # Flux and Argo CD also apply the kustomizations below a plain directory.
        directories = {item for item in known if not self._layout.is_package(item)}
        readers = self._graph.find_all_readers(path)
        return any(reader in known or is_within(reader, directories) for reader in readers)

    def _list_renders(self, path: str, planned: set[tuple[str, ...]]) -> Iterator[StandaloneSource]:
        guesses = list(build_targets_at(self._graph, path, self._settings))
        by_revision = {guess.revision: guess for guess in guesses}
        is_chart = guesses[0].is_chart
        suggestion = make_suggestion(**declare_path(path, make_entry(guesses) if is_chart else []))

        values_files = self._list_values_files(path) if is_chart else []
        for files in [(), *((name,) for name in values_files)]:
            if (path or ".", *files) in planned:
                continue
            for guess in by_revision.values():
                yield _make_source(replace(guess, files=files), suggestion)

    def _list_values_files(self, chart: str) -> list[str]:
        """Return each file that Helm could get as values, whatever its name."""
        layout = self._layout
        files = set(self._graph.values_files[chart])
        for file in layout.data_files:
            is_in_chart = layout.find_chart(file) == chart and not is_skipped(file)
            if is_in_chart and is_data_file(posixpath.relpath(file, chart or ".")):
                files.add(file)

        usable = (file for file in files if not self._is_left_out(file))
        return sorted(filter(self._is_in_all_revisions, usable))


def _make_source(guess: DiscoveredTarget, suggestion: str) -> StandaloneSource:
    path = guess.path or "."
    if guess.files:
        destination = guess.files[0]
        render = f"{path} was rendered on its own with {destination}"
    elif guess.is_chart:
        destination = "defaults"
        render = f"{path} was rendered on its own with its default values"
    else:
        destination = path
        render = f"{path} was rendered on its own"

    assumption = f"{render}, in case you deploy it that way. No planned target gets this change"
    guess = replace(guess, environment=destination, resource="")
    return StandaloneSource(
        guess, guess.deployment, assumption, suggestion, kind=AssumptionKind.UNPLANNED_SOURCE
    )
