"""Build the targets of one path, by guessing its tool, names and environments.

A `DiscoveredTarget` is a target in one revision, with the path that renders it. In each revision:

    web/overlays/prod/eu    one target: deployment web, environment prod, resource eu
    charts/web              one for values-staging.yaml, and one for values-prod.yaml
    helmfile.yaml           one for each environment that it defines

The targets of the base and the head are paired by name, and one without a partner is reported as
created or deleted. So each guess considers both revisions, and applies to both.
"""

from collections.abc import Sequence, Set
from dataclasses import dataclass

from foretell.discovery.guess.values_files import EnvironmentFiles, find_values_files
from foretell.discovery.path_targets import build_path_targets, keeps_only_data_files, make_target
from foretell.discovery.scan.aliases import RepositoryAliases
from foretell.discovery.scan.graph import SourceGraph
from foretell.discovery.scan.helmfiles import DEFAULT_ENVIRONMENT, read_helmfile_names
from foretell.discovery.scan.layout import RepositoryLayout, read_layout
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.frozen import replace
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles, is_within
from foretell.text.globs import matches_any
from foretell.text.stages import is_production


def build_graph(
    files: RepositoryFiles, url: str, settings: DiscoveryModel
) -> tuple[SourceGraph, RepositoryAliases]:
    """Return the graph and the URLs of the repository whose remote is `url`."""
    layout = read_layout(files)
    aliases = RepositoryAliases(layout, url, settings)
    return SourceGraph(layout, aliases, find_values_files(layout)), aliases


def build_targets_at(
    graph: SourceGraph, path: str, settings: DiscoveryModel
) -> Sequence[DiscoveredTarget]:
    """Return the targets that a path would have if it were deployed on its own."""
    return PathTargetBuilder(graph, settings).build(path)


@dataclass(frozen=True)
class PathTargetBuilder:
    """Builds the Kubernetes targets of a repository's paths.

    Attributes:
        gitops_paths: The paths that Flux, Argo CD and helmfile objects deploy.
    """

    graph: SourceGraph
    settings: DiscoveryModel
    gitops_paths: Set[str] = frozenset()

    @property
    def layout(self) -> RepositoryLayout:
        return self.graph.layout

    def is_excluded(self, path: str) -> bool:
        return matches_any(path, self.settings.exclude)

    def build(self, path: str) -> list[DiscoveredTarget]:
        """Return a path's targets in all revisions."""
        if path in self.layout.helmfiles.roots:
            return self._build_helmfile(path)
        if keeps_only_data_files(self.layout, path):
            return []  # either guess would invent changes, so the file stays uncovered
        targets = build_path_targets(self.layout, path)
        if any(target.is_chart for target in targets):
            return self._build_chart(path, defaults=targets)
        return targets

    def _build_helmfile(self, path: str) -> list[DiscoveredTarget]:
        names = read_helmfile_names(path)
        targets = []
        for revision, environments in self.layout.helmfiles.list_environments(path).items():
            for environment in environments:
                target = make_target(revision, Tool.HELMFILE, path, names)
                # The `default` environment of `prod/helmfile.yaml` keeps the name `prod`.
                if environment != DEFAULT_ENVIRONMENT or not names.environment:
                    target = replace(target, environment=environment)
                targets.append(replace(target, helmfile_environment=environment))
        return targets

    def _build_chart(
        self, chart: str, defaults: Sequence[DiscoveredTarget]
    ) -> list[DiscoveredTarget]:
        """Return a target for each environment with a values file, and maybe for the defaults."""
        files = self.layout.files
        values = EnvironmentFiles(chart, self._list_values_files(chart))
        environments_by_revision = {
            target.revision: values.list_files(files.revisions[target.revision])
            for target in defaults
        }
        has_values_files = any(environments_by_revision.values())
        # Production may run on the chart's defaults, so plan them unless every revision has values
        # for it. If each revision decided alone, adding `values-prod.yaml` would delete a target.
        plans_defaults = not all(
            any(map(is_production, environments))
            for environments in environments_by_revision.values()
        )

        targets = []
        for target in defaults:
            if plans_defaults:
                targets.append(replace(target, is_beside_values_files=has_values_files))
            for environment, values_files in environments_by_revision[target.revision].items():
                targets.append(replace(target, environment=environment, files=values_files))
        return targets

    def _list_values_files(self, chart: str) -> list[str]:
        values_files = []
        for file in self.graph.values_files.get(chart, ()):
            if self.is_excluded(file):
                continue
            # Outside the chart, a file that Flux or Argo CD deploys belongs to that application.
            if file.startswith(f"{chart}/") or not is_within(file, self.gitops_paths):
                values_files.append(file)
        return values_files
