"""Identify the tool that renders a path, and the names in that path.

Listed and guessed targets both start here, so listing a path doesn't change its deployment's name.
The result has no values files, and only the environment that the path itself names.

The targets of the base and the head are paired by name, so a path gets the same tool and names in
both revisions.
"""

import posixpath
from collections.abc import Iterable
from contextlib import suppress

from foretell.discovery.names import (
    PathNames,
    is_generic,
    is_in_environments_directory,
    make_slug,
    read_names,
)
from foretell.discovery.scan.layout import RepositoryLayout
from foretell.discovery.scan.packed_charts import has_packed_deployer
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.kubernetes.renderers import find_file_renderer
from foretell.kubernetes.sources.files.both_revisions import (
    HEAD,
    RepositoryFiles,
    RevisionIndex,
    is_within,
)
from foretell.text.nested import get_field
from foretell.text.paths import find_reachable
from foretell.text.yaml.reading import load_documents


def build_path_targets(layout: RepositoryLayout, path: str) -> list[DiscoveredTarget]:
    """Return a target for each revision that has the chart, program, directory or manifest."""
    if path in layout.charts and path not in layout.kustomizations:
        return _build_chart(layout, path)
    return _build_program(layout.files, path) or _build_directory(layout, path)


def _build_chart(layout: RepositoryLayout, chart: str) -> list[DiscoveredTarget]:
    chart_name = _read_chart_name(layout.files, chart)
    names = _name_chart(chart, chart_name)
    release_name = make_slug(chart_name or names.deployment)
    parts = find_reachable(chart, layout.list_parts)
    has_deployer = not parts.isdisjoint(layout.gitops_objects)
    is_app_of_apps = has_deployer or has_packed_deployer(layout.files, chart)
    tool = Tool.APP_OF_APPS if is_app_of_apps else Tool.HELM

    revisions = layout.files.list_revisions(posixpath.join(chart, "Chart.yaml"))
    return [
        replace(make_target(revision, tool, chart, names), release_name=release_name)
        for revision in revisions
    ]


def _build_program(files: RepositoryFiles, path: str) -> list[DiscoveredTarget]:
    """Return the targets of a file such as `web.jsonnet`, or [] if the path is no program.

    A renderer can plan a file as its directory. `path` may then be either of them.
    """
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


def _build_directory(layout: RepositoryLayout, path: str) -> list[DiscoveredTarget]:
    """Return the targets of a kustomization, a Flux cluster or plain manifests."""
    files = layout.files
    kustomization = layout.kustomizations.get(path)
    revisions = files.list_revisions(path)
    tool = Tool.MANIFESTS
    if kustomization and files.list_revisions(kustomization) == revisions:
        tool = Tool.KUSTOMIZE
    elif kustomization:
        # The change adds or removes the kustomization, and `MANIFESTS` renders both forms.
        # A revision gets a target only if it has the kustomization or YAML directly in `path`.
        revisions = files.list_revisions(kustomization)
        yaml_files = _select_yaml(files, files.list_children(path))
        if HEAD in revisions:  # `foretell.yaml` doesn't show that the base deploys the directory
            yaml_files.difference_update(layout.data_files)
        revisions = revisions.union(*map(files.list_revisions, yaml_files))

    names = _read_overlay_names(layout, path)
    return [make_target(revision, tool, path, names) for revision in revisions]


def keeps_only_data_files(layout: RepositoryLayout, path: str) -> bool:
    """Return whether a directory loses its kustomization, and has manifests only further down.

    Its own YAML, such as `foretell.yaml`, doesn't show that a tool deploys all of those manifests.
    Nor does anything show that they're deleted.
    """
    files = layout.files
    kustomization = layout.kustomizations.get(path)
    if not kustomization or HEAD in files.list_revisions(kustomization):
        return False

    def select_remaining(paths: Iterable[str]) -> set[str]:
        return {file for file in _select_yaml(files, paths) if HEAD in files.list_revisions(file)}

    own = select_remaining(files.list_children(path))
    manifests = select_remaining(files.list_files(path)).difference(layout.data_files)
    return bool(own and manifests) and own.isdisjoint(manifests)


def _select_yaml(files: RepositoryFiles, paths: Iterable[str]) -> set[str]:
    return {path for path in paths if path in files.files and path.endswith((".yaml", ".yml"))}


def _read_overlay_names(layout: RepositoryLayout, path: str) -> PathNames:
    """Return the names in a path. Beside `web/production`, `web/north` is an environment too."""
    names = read_names(path)
    if names.environment or path not in layout.kustomizations or not has_base(layout, path):
        return names

    parent, _, name = path.rpartition("/")
    for sibling in layout.files.list_children(parent):
        sibling_names = read_names(sibling)
        is_environment = sibling_names.environment == posixpath.basename(sibling)
        if is_environment and sibling in layout.kustomizations:
            return PathNames(sibling_names.deployment, name)
    return names


def has_base(layout: RepositoryLayout, path: str) -> bool:
    """Return whether a kustomization includes another one from outside its own directory."""
    if not path:
        return False  # nothing is outside the repository root
    outside = (part for part in layout.list_parts(path) if part and not is_within(part, {path}))
    return any(part in layout.kustomizations and part not in layout.components for part in outside)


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
