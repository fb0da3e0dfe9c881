"""Sort a repository's files by what they are, and find out which refers to which."""

import posixpath
import re
from collections.abc import Iterator, Sequence, Set
from functools import cached_property, lru_cache

from foretell.discovery.helmfiles import Helmfiles
from foretell.discovery.references import (
    GitOpsObject,
    convert_json_documents,
    find_gitops_objects,
    find_included_paths,
    find_values,
    find_words,
    has_field,
)
from foretell.discovery.units import TerragruntUnits
from foretell.kubernetes.renderers import list_file_renderers
from foretell.kubernetes.sources.directories import KUSTOMIZATION_FILES
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.model.inventory import CLUSTER_LABEL
from foretell.terraform.graph.configuration import marks_root_module
from foretell.text.paths import join, list_parents

_YAML = (".yaml", ".yml")
_SKIPPED_PATH = re.compile(
    r"^docs?/|(^|/)(\.[^/]*(/|$)|_?(vendor|testdata|fixtures|tests|examples?|samples?|starters"
    r"|archived?|deprecated|disabled)/)",
    re.IGNORECASE,
)
_API_VERSION = re.compile(r"(?m)^apiVersion: *[\"']?([\w.-]*)")
_NOT_KUBERNETES = re.compile(r"skaffold|backstage|kind\.x-k8s|k3d\.io|kustomize\.config")
_METADATA = re.compile(r"(?m)^(metadata|items):")
_TEMPLATE_LINE = re.compile(r"(?m)^\{[{%]")


@lru_cache(maxsize=1)
def read_layout(files: RepositoryFiles) -> "RepositoryLayout":
    """Return the layout of these files. Discovery and the fallback renderer share it."""
    return RepositoryLayout(files)


class RepositoryLayout:
    """The charts, kustomizations and other deployment files of all revisions.

    `manifests` are files with Kubernetes objects outside of charts and kustomizations, and
    `data_files` are YAML files without such objects. `gitops_objects` maps a file to what it
    deploys. `root_modules` are Terraform directories.
    """

    def __init__(self, files: RepositoryFiles) -> None:
        self.files = files
        self.charts: dict[str, str] = {}
        """The text of Chart.yaml, by directory."""
        self.kustomizations: dict[str, str] = {}
        """The path of the kustomization file, by directory."""
        self.manifests: list[str] = []
        self.data_files: list[str] = []
        self.gitops_objects: dict[str, list[GitOpsObject]] = {}
        self.helmfiles = Helmfiles(files, is_skipped)
        self.units = TerragruntUnits(files, is_skipped)
        self.root_modules: set[str] = set()
        self.components: set[str] = set()
        self.cluster_secrets: set[str] = set()
        self._included: dict[str, dict[str, set[int]]] = {}
        self._mentioned_directories: dict[str, set[str]] = {}
        paths = sorted(files.files)
        for path in paths:
            directory, _, name = path.rpartition("/")
            if name == "Chart.yaml":
                self.charts[directory] = files.read(path)
            elif name in KUSTOMIZATION_FILES:
                self._add_kustomization(directory, path)
        self.programs = self._find_programs(paths)
        """The sources that other renderers recognize, each with the files that it reads."""
        for path in paths:
            if path.endswith((*_YAML, ".yaml.gotmpl", ".yml.gotmpl")):
                self._add_yaml_file(path)
            elif marks_root_module(path, files.read):
                self.root_modules.add(posixpath.dirname(path))

    def _find_programs(self, paths: Sequence[str]) -> dict[str, Set[str]]:
        programs: dict[str, Set[str]] = {}
        for renderer in list_file_renderers():
            claimed = filter(renderer.claims, paths)
            own = [x for x in claimed if not is_skipped(x) and self.find_chart(x) is None]
            programs |= renderer.recognize(self.files, own)
        for path in programs:
            if objects := list(find_gitops_objects(self.files.read(path))):
                self.gitops_objects[path] = objects
        return programs

    def _add_kustomization(self, directory: str, file: str) -> None:
        self.kustomizations[directory] = file
        revisions_by_path = self._included.setdefault(directory, {})
        paths_by_content: dict[bytes, list[str]] = {}
        for position, revision in enumerate(self.files.revisions):
            content = revision.read(file) or b""
            if content not in paths_by_content:
                text = content.decode(errors="replace")
                paths_by_content[content] = [
                    join(directory, name) for name in find_included_paths(text)
                ]
                if has_field(text, "kind", "Component"):
                    self.components.add(directory)
            for path in paths_by_content[content]:
                if path in self.files.paths and path != directory:
                    revisions_by_path.setdefault(path, set()).add(position)

    def _add_yaml_file(self, path: str) -> None:
        text = convert_json_documents(self.files.read(path))
        if objects := list(find_gitops_objects(text)):
            self.gitops_objects[path] = objects
        if CLUSTER_LABEL in text and "cluster" in find_values(re.escape(CLUSTER_LABEL), text):
            self.cluster_secrets.add(path)
        if path in self.helmfiles.paths or not path.endswith(_YAML):
            return
        if not (api_version := _API_VERSION.search(text)):
            self.data_files.append(path)
        elif (
            not any(self.is_package(directory) for directory in list_parents(path))
            and not _NOT_KUBERNETES.match(api_version[1])
            and _METADATA.search(text)
            and not _TEMPLATE_LINE.search(text)
            and not ("templates/" in path and "{{" in text)
        ):
            self.manifests.append(path)

    def is_package(self, directory: str) -> bool:
        """Return whether the directory is a chart or a kustomization."""
        return directory in self.charts or directory in self.kustomizations

    def find_chart(self, path: str) -> str | None:
        """Return the innermost chart that contains a path."""
        return next(
            (directory for directory in list_parents(path) if directory in self.charts), None
        )

    def find_deployed_paths(
        self, file: str, item: GitOpsObject, values_files: Sequence[str] = ()
    ) -> set[str]:
        """Return the existing paths that an object in `file` may deploy.

        If a template computes its path, that is every directory which the file, the values in its
        chart or `values_files` mention.
        """
        files = self.files
        paths = {path for name in item.paths for path in files.find(name)}
        paths -= {path for name in item.excluded for path in files.find(name)} - {*item.paths}
        for name in item.other_paths:
            # A pattern such as `*/*` also matches other clusters, which can't be meant.
            paths.update(x for x in files.find(name) if "*" not in name or x in self._side_inputs)
        if item.has_computed_path:
            chart = self.find_chart(file)
            own_values = [] if chart is None else files.find(join(chart, "values*.y*ml"))
            for source in {file, *own_values, *values_files}:
                paths |= self._find_mentioned_directories(source)
        return {path for path in paths if path or self.is_package(path)}

    @cached_property
    def _side_inputs(self) -> set[str]:
        """The paths that can be values files or components."""
        return {*self.data_files, *self.components}

    def _find_mentioned_directories(self, file: str) -> set[str]:
        if file not in self._mentioned_directories:
            words = find_words(self.files.read(file))
            paths = {path for word in words for path in self.files.find(word)}
            self._mentioned_directories[file] = paths - self.files.files
        return self._mentioned_directories[file]

    def list_parts(self, path: str) -> Iterator[str]:
        """Yield the files and directories that are rendered as a part of this directory."""
        if path in self.kustomizations:
            yield self.kustomizations[path]
            yield from self._included[path]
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
        files = self.files.files
        return any(join(directory, "chartfile.yaml") in files for directory in list_parents(chart))

    def find_included_paths(self) -> set[str]:
        """Return the bases, patches, chart dependencies and files that programs import.

        A kustomization that stands on its own in one revision isn't among them. Otherwise, a new
        overlay on top of it would hide its changes.
        """
        paths = {path for chart in self.charts for path in self._list_local_dependencies(chart)}
        paths |= set[str]().union(*self.programs.values()) - self.programs.keys()
        paths |= set(filter(self._is_tanka_chart, self.charts))
        revisions_by_path: dict[str, set[int]] = {}
        for directory, included in self._included.items():
            if not is_skipped(self.kustomizations[directory]):
                for path, revisions in included.items():
                    revisions_by_path.setdefault(path, set()).update(revisions)
        return paths | {
            path
            for path, revisions in revisions_by_path.items()
            if path not in self.kustomizations
            or revisions >= self.files.list_revisions(self.kustomizations[path])
        }


def is_skipped(file: str) -> bool:
    """Return whether a file is hidden, or in a directory for things like tests and examples."""
    return bool(_SKIPPED_PATH.search(file))
