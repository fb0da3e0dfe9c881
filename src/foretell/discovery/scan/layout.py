"""Classify a repository's files, and resolve the direct references between them.

    charts/web/Chart.yaml           chart
    apps/web/kustomization.yaml     kustomization
    argocd/web.yaml                 manifest, with a GitOps object (an Application)
    envs/prod.yaml                  data file: no `apiVersion`, so possibly Helm values
    jobs/backup.jsonnet             program
    infra/main.tf                   Terraform root module

The base and head revisions are read as one tree, so a file has the same role in both.
Paths are relative to the repository root, which is "".
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence, Set
from functools import cached_property, lru_cache

from foretell.discovery.scan.helmfiles import Helmfiles, is_helmfile
from foretell.discovery.scan.references import (
    GitOpsObject,
    convert_json_documents,
    find_gitops_objects,
    find_kustomization_paths,
    find_values,
    find_words,
    has_field,
)
from foretell.discovery.scan.terragrunt_units import TerragruntUnits
from foretell.kubernetes.renderers import load_renderer
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles, RevisionIndex
from foretell.kubernetes.sources.files.directories import KUSTOMIZATION_FILES
from foretell.model.file_formats import FILE_FORMATS
from foretell.model.inputs.inventory import CLUSTER_LABEL
from foretell.terraform.names import marks_root_module
from foretell.text.paths import is_yaml_name, join, list_parents

_YAML = (".yaml", ".yml")
_SKIPPED_PATH = re.compile(
    r"^docs?/|(^|/)(\.[^/]*(/|$)|_?(vendor|testdata|fixtures|tests|examples?|samples?|starters"
    r"|archived?|deprecated|disabled)/)",
    re.IGNORECASE,
)
_HIDDEN_SOURCES = re.compile(r"(?<![^/])\.(?=(?:charts?|deploy|(?:git)?ops|helm|infra|k8s)/)")
"""Matches the dot of a hidden directory that is named for deployment files, such as `.helm`."""
_API_VERSION = re.compile(r"(?m)^apiVersion: *[\"']?([\w.-]*)")
# Files such as `skaffold.yaml` have an `apiVersion`, but are never applied to a cluster.
_NOT_KUBERNETES = re.compile(r"skaffold|backstage|kind\.x-k8s|k3d\.io|kustomize\.config")
_PLUGIN_GROUPS = frozenset({"builtin", "viaduct.ai"})
_METADATA = re.compile(r"(?m)^(metadata|items):")
# A line that starts with a Go or Jinja template tag.
_TEMPLATE_LINE = re.compile(r"(?m)^\{[{%]")

_RevisionsByPath = dict[str, set[RevisionIndex]]


@lru_cache(maxsize=1)
def read_layout(files: RepositoryFiles) -> RepositoryLayout:
    """Return the layout of these files. It's cached, because a plan needs it several times."""
    return RepositoryLayout(files)


class RepositoryLayout:
    """The charts, kustomizations and other deployment files of all revisions.

    Attributes:
        charts: The text of Chart.yaml, by directory.
        kustomizations: The path of the kustomization file, by directory.
        components: The kustomization directories with `kind: Component`.
        programs: Entry points of other renderers, such as Jsonnet, with the files that each reads.
        manifests: Files with Kubernetes objects, outside of charts and kustomizations.
        data_files: YAML files without an `apiVersion`, except helmfiles.
        gitops_objects: The Flux and Argo CD objects, by file.
        cluster_secrets: Files with a Secret that registers a cluster with Argo CD.
    """

    def __init__(self, files: RepositoryFiles) -> None:
        self.files = files
        self.units = TerragruntUnits(files, is_skipped_for_terraform)
        paths = sorted(files.files)
        self.root_modules = {
            posixpath.dirname(path) for path in paths if marks_root_module(path, files.read)
        }

        self.charts: dict[str, str] = {}
        self.kustomizations: dict[str, str] = {}
        self.components: set[str] = set()
        self._includes: dict[str, _RevisionsByPath] = {}  # by kustomization directory
        for path in paths:
            directory, _, name = path.rpartition("/")
            if name == "Chart.yaml":
                self.charts[directory] = files.read(path)
            elif name in KUSTOMIZATION_FILES:
                self._add_kustomization(directory, path)

        # Programs and manifests come second, because a file inside a chart is neither.
        self.programs = _find_programs(files, paths, self.charts.keys())
        self.gitops_objects: dict[str, list[GitOpsObject]] = {}
        for path in self.programs:
            if objects := list(find_gitops_objects(files.read(path))):
                self.gitops_objects[path] = objects

        self.manifests: list[str] = []
        self.data_files: list[str] = []
        self.cluster_secrets: set[str] = set()
        packages = {*self.charts, *self.kustomizations}
        helmfiles = []
        for path in paths:
            if is_yaml_name(path.removesuffix(".gotmpl")):
                text = files.read(path)
                self._add_yaml_file(path, text, packages)
                if is_helmfile(path, text) and not is_skipped(path):
                    helmfiles.append(path)

        self.helmfiles = Helmfiles(files, helmfiles)
        parts = self.helmfiles.paths
        self.manifests = [path for path in self.manifests if path not in parts]
        self.data_files = [path for path in self.data_files if path not in parts]

        self._mentioned_directories: dict[str, set[str]] = {}  # a cache, by file

    def _add_kustomization(self, directory: str, file: str) -> None:
        self.kustomizations[directory] = file
        includes = self._includes.setdefault(directory, {})

        # Search an unchanged file only once.
        revisions_by_text = defaultdict(set)
        for index, revision in enumerate(self.files.revisions):
            revisions_by_text[revision.read_text(file)].add(index)

        for text, revisions in revisions_by_text.items():
            if has_field(text, "kind", "Component"):
                self.components.add(directory)
            paths = [join(directory, name) for name in find_kustomization_paths(text)]
            if "generators" in text or "transformers" in text:
                paths += self._list_plugin_files(directory, paths)
            for path in paths:
                if path in self.files.paths and path != directory:
                    includes.setdefault(path, set()).update(revisions)

    def _list_plugin_files(self, directory: str, includes: Sequence[str]) -> list[str]:
        """Return the files that the configs of a kustomization's plug-ins name, as for ksops."""
        paths: list[str] = []
        for config in includes:
            text = self.files.read(config) if config in self.files.files else ""
            if not _PLUGIN_GROUPS.isdisjoint(_API_VERSION.findall(text)):
                paths += (join(directory, name) for name in find_kustomization_paths(text))
        return [path for path in paths if path in self.files.files]

    def _add_yaml_file(self, path: str, text: str, packages: Set[str]) -> None:
        text = convert_json_documents(text)
        if objects := list(find_gitops_objects(text)):
            self.gitops_objects[path] = objects
        if CLUSTER_LABEL in text and "cluster" in find_values(re.escape(CLUSTER_LABEL), text):
            self.cluster_secrets.add(path)

        if is_yaml_name(path):
            api_version = _API_VERSION.search(text)
            if not api_version:
                self.data_files.append(path)
            elif packages.isdisjoint(list_parents(path)) and _is_manifest(
                path, text, api_version[1]
            ):
                self.manifests.append(path)

    def is_package(self, directory: str) -> bool:
        """Return whether the directory is a chart or a kustomization."""
        return directory in self.charts or directory in self.kustomizations

    def find_chart(self, path: str) -> str | None:
        """Return the innermost chart that contains a path."""
        return next((parent for parent in list_parents(path) if parent in self.charts), None)

    def find_deployed_paths(
        self, file: str, obj: GitOpsObject, values_files: Sequence[str] = ()
    ) -> set[str]:
        """Return the existing paths that an object in `file` may deploy.

        If `file` is a chart's template, `values_files` are additional values for that chart.
        """
        files = self.files
        paths = {path for pattern in obj.paths for path in files.find(pattern)}
        excluded = {path for pattern in obj.excluded for path in files.find(pattern)}
        paths -= excluded.difference(obj.paths)  # exclusions only apply to wildcard matches

        # A wildcard only matches data files and components. Otherwise, the values file
        # `live/{{name}}/{{file}}` would match the manifests of other clusters.
        for pattern in obj.values_and_components:
            for path in files.find(pattern):
                if "*" not in pattern or path in self._data_files_and_components:
                    paths.add(path)

        # `path: {{ .path }}` can be any directory that the file or its chart's values mention.
        if obj.has_computed_path:
            chart = self.find_chart(file)
            chart_values = [] if chart is None else files.find(join(chart, "values*.y*ml"))
            for source in {file, *chart_values, *values_files}:
                paths |= self._find_mentioned_directories(source)

        # `path: .` counts only if the repository root is a chart or a kustomization.
        return paths if self.is_package("") else paths - {""}

    @cached_property
    def _data_files_and_components(self) -> set[str]:
        return {*self.data_files, *self.components}

    def _find_mentioned_directories(self, file: str) -> set[str]:
        if file not in self._mentioned_directories:
            words = find_words(self.files.read(file))
            paths = {path for word in words for path in self.files.find(word)}
            self._mentioned_directories[file] = paths - self.files.files
        return self._mentioned_directories[file]

    def list_parts(self, path: str) -> Iterator[str]:
        """Yield the files and directories that rendering this path reads directly."""
        if path in self.kustomizations:
            yield self.kustomizations[path]
            yield from self._includes[path]
        elif path in self.charts:
            yield from self.files.find(join(path, "templates"))
            yield from self._list_local_dependencies(path)
        else:
            yield from self.programs.get(path) or self.files.list_children(path)

    def _list_local_dependencies(self, chart: str) -> Iterator[str]:
        for url in find_values("repository", self.charts[chart]):
            if url.startswith("file://"):
                yield from self.files.find(join(chart, url.removeprefix("file://")))

    def _is_tanka_chart(self, chart: str) -> bool:
        """Return whether Tanka has vendored a chart, for use by its Jsonnet programs."""
        files = self.files.files
        return any(join(directory, "chartfile.yaml") in files for directory in list_parents(chart))

    def find_included_paths(self) -> set[str]:
        """Return the bases, patches, chart dependencies and files that programs import."""
        paths = {path for chart in self.charts for path in self._list_local_dependencies(chart)}
        paths.update(filter(self._is_tanka_chart, self.charts))
        for imports in self.programs.values():
            paths.update(path for path in imports if path not in self.programs)

        included: _RevisionsByPath = defaultdict(set)
        for directory, includes in self._includes.items():
            if not is_skipped(self.kustomizations[directory]):
                for path, revisions in includes.items():
                    included[path] |= revisions

        # A kustomization counts only if every revision that has it includes it. Otherwise, adding
        # `overlays/canary` on top of `overlays/production` would hide the changes to production.
        for path, revisions in included.items():
            kustomization = self.kustomizations.get(path)
            if kustomization is None or revisions >= self.files.list_revisions(kustomization):
                paths.add(path)
        return paths


def _find_programs(
    files: RepositoryFiles, paths: Sequence[str], charts: Set[str]
) -> dict[str, Set[str]]:
    programs: dict[str, Set[str]] = {}
    for file_format in FILE_FORMATS:
        candidates = [
            path
            for path in filter(file_format.includes, paths)
            if not is_skipped(path) and charts.isdisjoint(list_parents(path))
        ]
        if candidates:
            programs |= load_renderer(file_format).recognize(files, candidates)
    return programs


def _is_manifest(path: str, text: str, api_group: str) -> bool:
    if _NOT_KUBERNETES.match(api_group) or not path.endswith(_YAML):
        return False
    is_template = _TEMPLATE_LINE.search(text) or ("templates/" in path and "{{" in text)
    return bool(_METADATA.search(text)) and not is_template


def is_skipped(file: str) -> bool:
    """Return whether a file is hidden, or in a directory for things like tests and examples.

    To check a directory, add a trailing slash. One such as `.helm` doesn't count as hidden.

    >>> is_skipped(".github/ci.yaml"), is_skipped("web/examples/"), is_skipped("web/test/a.yaml")
    (True, True, False)
    """
    return bool(_SKIPPED_PATH.search(_HIDDEN_SOURCES.sub("", file)))


def is_skipped_for_terraform(file: str) -> bool:
    """Like `is_skipped`, but for every hidden directory, because a plan runs with credentials."""
    return bool(_SKIPPED_PATH.search(file))
