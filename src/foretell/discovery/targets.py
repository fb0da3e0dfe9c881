"""Build the targets of one path, by guessing its tool, names and environments.

A `DiscoveredTarget` is a target in one revision, with the path that renders it. In each revision:

    web/overlays/prod/eu    one target: deployment web, environment prod, resource eu
    charts/web              one for values-staging.yaml, and one for values-prod.yaml
    helmfile.yaml           one for each environment that it defines

The targets of the base and the head are paired by name, and one without a partner is reported as
created or deleted. So each guess considers both revisions, and applies to both (ADR 25).
"""

import posixpath
from collections.abc import Sequence, Set
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property

from foretell.discovery.aliases import RepositoryAliases
from foretell.discovery.ambiguities import Ambiguity
from foretell.discovery.apps import AppList
from foretell.discovery.graph import SourceGraph
from foretell.discovery.helmfiles import DEFAULT_ENVIRONMENT, read_helmfile_names
from foretell.discovery.layout import RepositoryLayout, read_layout
from foretell.discovery.names import (
    PathNames,
    is_generic,
    is_in_environments_directory,
    make_slug,
    read_names,
)
from foretell.discovery.overlays import read_overlay_names
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.discovery.values import EnvironmentFiles, find_values_files
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.renderers import find_file_renderer
from foretell.kubernetes.sources.files import RepositoryFiles, RevisionIndex, is_within
from foretell.text.globs import matches_any
from foretell.text.nested import get_field
from foretell.text.stages import is_production
from foretell.text.yaml.reading import load_documents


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
    return PathTargetBuilder(graph, settings).build(path).targets


class GuessedTargets(Frozen):
    """Targets with the names from their paths, and the uncertain guesses behind them."""

    targets: Sequence[DiscoveredTarget]
    ambiguities: Sequence[Ambiguity] = ()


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

    @cached_property
    def apps(self) -> AppList:
        return AppList(self.settings.apps, self.layout)

    def is_excluded(self, path: str) -> bool:
        """Return whether `discovery.exclude` or `discovery.apps` marks a path as not deployed."""
        return matches_any(path, self.settings.exclude) or self.apps.is_undeployed(path)

    def build(self, path: str) -> GuessedTargets:
        """Return a path's targets. The first matching kind wins, and the last accepts any path."""
        if path in self.layout.helmfiles.roots:
            return GuessedTargets(self._build_helmfile(path))
        if path in self.layout.charts and path not in self.layout.kustomizations:
            return self._build_chart(path)
        return GuessedTargets(self._build_program(path) or self._build_directory(path))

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

    def _build_chart(self, chart: str) -> GuessedTargets:
        """Return a target for each environment with a values file, and maybe for the defaults."""
        files = self.layout.files
        chart_name = _read_chart_name(files, chart)
        names = _name_chart(chart, chart_name)
        release_name = make_slug(chart_name or names.deployment)
        gitops_objects = self.graph.list_objects(chart)
        tool = Tool.APP_OF_APPS if gitops_objects else Tool.HELM

        values = EnvironmentFiles(files, chart, self._list_values_files(chart))
        environments_by_revision = {
            revision: values.list_files(files.revisions[revision])
            for revision in files.list_revisions(posixpath.join(chart, "Chart.yaml"))
        }
        has_values_files = any(environments_by_revision.values())
        # Production may run on the chart's defaults, so plan them unless every revision has values
        # for it. If each revision decided alone, adding `values-prod.yaml` would delete a target.
        plans_defaults = not all(
            any(map(is_production, environments))
            for environments in environments_by_revision.values()
        )

        targets = []
        for revision, environments in environments_by_revision.items():
            target = replace(make_target(revision, tool, chart, names), release_name=release_name)
            if plans_defaults:
                targets.append(replace(target, is_beside_values_files=has_values_files))
            for environment, values_files in environments.items():
                targets.append(replace(target, environment=environment, files=values_files))
        return GuessedTargets(targets, values.ambiguities)

    def _list_values_files(self, chart: str) -> list[str]:
        values_files = []
        for file in self.graph.values_files.get(chart, ()):
            if matches_any(file, self.settings.exclude):
                continue
            # In `discovery.apps`, `charts: []` marks all files below `charts` as not deployed. That
            # doesn't apply if the chart is listed as deployed, as in `charts/web: [prod]`.
            if chart not in self.apps.deployed and self.apps.is_undeployed(file):
                continue
            # Outside the chart, a file that Flux or Argo CD deploys belongs to that application.
            if file.startswith(f"{chart}/") or not is_within(file, self.gitops_paths):
                values_files.append(file)
        return values_files

    def _build_program(self, path: str) -> list[DiscoveredTarget]:
        """Return the targets of a file such as `web.jsonnet`, or [] if the path is no program.

        A renderer can plan a file as its directory. `path` may then be either of them.
        """
        files = self.layout.files
        targets = []
        for file in files.list_children(path) or [path]:
            renderer = find_file_renderer(file)
            if renderer is None:
                continue
            target_path = renderer.get_target_path(file)
            if path not in (file, target_path):
                continue

            names = read_names(posixpath.splitext(file)[0] if target_path == file else target_path)
            for revision in files.list_revisions(file):
                targets.append(make_target(revision, Tool(renderer.agent_type), target_path, names))
        return targets

    def _build_directory(self, path: str) -> list[DiscoveredTarget]:
        """Return the targets of a kustomization, a Flux cluster or plain manifests."""
        files = self.layout.files
        kustomization = self.layout.kustomizations.get(path)
        revisions = files.list_revisions(path)
        tool = Tool.MANIFESTS
        if kustomization and files.list_revisions(kustomization) == revisions:
            tool = Tool.KUSTOMIZE
        elif kustomization:
            # The change adds or removes the kustomization, and `MANIFESTS` renders both forms.
            # A revision gets a target only if it has the kustomization or YAML directly in `path`.
            revisions = files.list_revisions(kustomization)
            for child in files.list_children(path):
                if child in files.files and child.endswith((".yaml", ".yml")):
                    revisions |= files.list_revisions(child)

        names = read_overlay_names(self.layout, path)
        return [make_target(revision, tool, path, names) for revision in revisions]


def make_target(
    revision: RevisionIndex, tool: Tool, path: str, names: PathNames
) -> DiscoveredTarget:
    return DiscoveredTarget(
        revision,
        tool,
        path,
        deployment=names.deployment,
        environment=names.environment,
        resource=names.cluster,
    )


def _name_chart(directory: str, chart_name: str) -> PathNames:
    """Name a chart after its directory, unless that is an environment, or generic like `helm`."""
    parent, name = posixpath.split(directory)
    # A chart called `sandbox` isn't an environment, but `envs/sandbox` is.
    environment_path = directory if is_in_environments_directory(directory) else parent
    environment = read_names(environment_path).environment
    if name in ("", environment) or is_generic(name):
        name = chart_name
    return PathNames(name, environment)


def _read_chart_name(files: RepositoryFiles, chart: str) -> str:
    """Return the name in the first valid version of Chart.yaml, or ""."""
    for revision in files.revisions:
        content = revision.read(posixpath.join(chart, "Chart.yaml")) or b""
        with suppress(InvalidRequest):
            for document in load_documents(content, source=chart):
                return str(get_field(document.value, "name") or "")
    return ""
