"""Find the kustomizations and charts that discovery has only guessed not to be deployed.

Discovery plans overlays and not their bases, and plans a chart with some of its values files. If a
changed file has no effect on those targets, "No changes" would rest on that guess:

    deploy/
    ├── main/       replicas: 6 -> 0     taken for a base, but applied by hand
    └── staging/    replicas: 1          includes ../main, and doesn't change

So the remaining ways to render the file are tried too. This is unnecessary where a rendered Flux,
Argo CD or helmfile definition, or a list, states how a source is deployed.
"""

import posixpath
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set

from foretell.discovery.graph import SourceGraph
from foretell.discovery.layout import is_skipped
from foretell.discovery.overlays import is_included_overlay
from foretell.discovery.standalone_sources import (
    StandaloneSource,
    StandaloneSources,
    collect_sources,
)
from foretell.discovery.target import DiscoveredTarget
from foretell.discovery.targets import PathTargetBuilder, build_graph
from foretell.frozen import replace
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.helm.data_files import is_data_file
from foretell.kubernetes.sources.directories import KUSTOMIZATION_FILES
from foretell.kubernetes.sources.files import BASE, HEAD, RepositoryFiles, is_within
from foretell.model.diagnostic import AssumptionKind
from foretell.model.evidence import SourceUse
from foretell.text.paths import join

_NO_VALUES_FILES: tuple[str, ...] = ()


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
        self._builder = PathTargetBuilder(graph, settings)
        self._always_deployed = set(graph.find_flux_clusters())

    def list_sources(self, file: str, uses: Sequence[SourceUse]) -> Iterator[StandaloneSource]:
        """Yield a source for each revision of each unplanned render of a file."""
        deployed = self._collect_deployed_paths(uses)
        is_values_file = any(file in use.paths[1:] for use in uses)
        for path in sorted(self._graph.find_all_readers(file)):
            if not self._is_renderable(path) or self._needs_no_guess(path, deployed):
                continue
            # A render without this values file could only repeat the effect of other edits.
            is_optional = is_values_file and file != join(path, "values.yaml")
            for source in self._list_renders(path, uses):
                if not is_optional or file in source.guess.files:
                    yield source

    def list_moved_sources(
        self, uses: Mapping[str, Sequence[SourceUse]]
    ) -> Iterator[StandaloneSource]:
        """Yield both revisions of a kustomization, if exactly one is removed and one is added."""
        deployed = self._collect_deployed_paths(use for file in uses for use in uses[file])
        readers = {path for file in uses for path in self._graph.find_all_readers(file)}
        kustomizations = self._layout.kustomizations.keys() - self._layout.components

        removed: list[DiscoveredTarget] = []
        added: list[DiscoveredTarget] = []
        for path in readers & kustomizations:
            if is_skipped(f"{path}/") or self._needs_no_guess(path, deployed):
                continue
            guesses = self._builder.build(path)
            revisions = [guess.revision for guess in guesses]
            if revisions == [BASE]:
                removed += guesses
            elif revisions == [HEAD]:
                added += guesses

        if len(removed) == len(added) == 1:
            new = _make_source(added[0])
            # With the same names, the two are compared as one target.
            old_guess = replace(new.guess, path=removed[0].path, revision=BASE)
            yield new
            yield replace(new, guess=old_guess, new_path=new.guess.path)

    def _collect_deployed_paths(self, uses: Iterable[SourceUse]) -> set[str]:
        """Return the paths that the inventory, Flux, Argo CD or helmfile is known to deploy."""
        paths = {join(path) for use in uses if use.deployer for path in use.paths}
        return self._always_deployed | paths

    def _is_renderable(self, path: str) -> bool:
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

    def _needs_no_guess(self, path: str, deployed: Set[str]) -> bool:
        """Return whether a path is excluded, deployed, or included by a deployed path."""
        if path in deployed or self._builder.is_excluded(path):
            return True

        # An exception to the rule below: `prod` may be deployed itself, even if `staging` uses it.
        if is_included_overlay(self._graph, path):
            return False

        # Flux and Argo CD also apply the kustomizations below a plain directory.
        directories = {other for other in deployed if not self._layout.is_package(other)}
        readers = self._graph.find_all_readers(path)
        return any(reader in deployed or is_within(reader, directories) for reader in readers)

    def _list_renders(self, path: str, uses: Sequence[SourceUse]) -> Iterator[StandaloneSource]:
        """Yield a path as it is, and a chart also with each values file, unless that is planned."""
        guesses = self._builder.build(path)
        one_per_revision = {guess.revision: guess for guess in guesses}

        values_choices = [_NO_VALUES_FILES]
        if guesses[0].is_chart:
            values_choices += [(file,) for file in self._list_values_files(path)]

        planned = {use.paths for use in uses}  # each is a directory, followed by its values files
        for files in values_choices:
            if (path or ".", *files) not in planned:
                for guess in one_per_revision.values():
                    yield _make_source(replace(guess, files=files))

    def _list_values_files(self, chart: str) -> list[str]:
        """Return the files in both revisions that Helm could get as values, whatever their name."""
        layout = self._layout
        files = set(self._graph.values_files[chart])
        for file in layout.data_files:
            is_in_chart = layout.find_chart(file) == chart and not is_skipped(file)
            if is_in_chart and is_data_file(posixpath.relpath(file, chart or ".")):
                files.add(file)

        for revision in layout.files.revisions:
            files &= revision.files
        return sorted(file for file in files if not self._builder.is_excluded(file))


def _make_source(guess: DiscoveredTarget) -> StandaloneSource:
    path = guess.path or "."
    if guess.files:
        label = guess.files[0]
        render = f"{path} was rendered on its own with {label}"
    elif guess.is_chart:
        label = "defaults"
        render = f"{path} was rendered on its own with its default values"
    else:
        label = path
        render = f"{path} was rendered on its own"

    assumption = f"{render}, in case you deploy it that way. No planned target gets this change"
    # The real environment is unknown. The label takes its place, and keeps the renders distinct.
    guess = replace(guess, environment=label, resource="")
    return StandaloneSource(
        guess, guess.deployment, assumption, kind=AssumptionKind.UNPLANNED_SOURCE
    )
