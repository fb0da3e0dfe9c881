"""Find charts, kustomizations, manifests and Terraform configurations by the usual layouts."""

import os
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from foretell.agents.gitops.folders import KUSTOMIZATION_FILES
from foretell.kit.tree import is_inside_any

ENVIRONMENT = "{{ environment.name }}"
_YAML = (".yaml", ".yml")
_SKIPPED_FOLDER = re.compile(r"\..+|node_modules|vendor|testdata|fixtures|tests|docs")
_GROUP_FOLDER = re.compile(r"overlays?|envs?|environments?|clusters|stages|values")
_STAGE = re.compile(
    r"(dev|develop|development|test|qa|uat|stage|staging|preprod|prod|production|sandbox)([-_].+)?"
)
_VALUES_FILE = re.compile(r"values[-._](.+)\.ya?ml|(.+)[-._]values\.ya?ml")
_SHARED_FILE = re.compile(r"(values[-._])?(base|common|global|shared)([-._]values)?")
_CHART_CONTENT = re.compile(
    r"templates|charts|ci|crds|(Chart|kustomization|values|requirements)\.yaml"
)
_GENERIC_FOLDER = re.compile(r"apps|charts|deploy|k8s|kubernetes|kustomize|manifests")
_MANIFEST = re.compile(
    r"^apiVersion: *[\"']?(?!skaffold|backstage|kind\.x-k8s|kustomize\.config)\w", re.M
)
_ROOT_MODULE = re.compile(r'^[ \t]*(backend|provider) +"', re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Target:
    """A chart, folder or file to plan in one environment.

    `config` has the template `ENVIRONMENT` in place of `environment`, so it's equal for all targets
    of a deployment. `files` are its plain manifests, values files or variable files. `unused`
    are files that seem to belong to the deployment, but fit none of its targets. `applications`
    are the names of the Argo CD Applications and Flux Kustomizations that it deploys.
    """

    agent: str
    path: Path
    name: str
    environment: str = "default"
    config: Mapping[str, Any] = field(default_factory=dict)
    files: tuple[Path, ...] = ()
    unused: tuple[Path, ...] = ()
    applications: tuple[str, ...] = ()


class Layout:
    """The YAML and Terraform files of a repository. All paths are relative to its top."""

    def __init__(self, root: Path) -> None:
        paths = (
            path.relative_to(root)
            for path in sorted(root.rglob("*"))
            if _is_file_inside(path, root)
        )
        self.contents = {
            path: (root / path).read_text("utf-8", "replace")
            for path in paths
            if (path.suffix in (*_YAML, ".tf", ".tfvars") or path.name in KUSTOMIZATION_FILES)
            and not any(map(_SKIPPED_FOLDER.fullmatch, path.parts))
        }
        self._charts = {path.parent for path in self.contents if path.name == "Chart.yaml"}
        self._kustomizations = {
            path.parent: text
            for path, text in self.contents.items()
            if path.name in KUSTOMIZATION_FILES
        }
        self._clusters = {
            path.parent.parent for path in self.contents if path.match("flux-system/gotk-sync.yaml")
        }
        self._referenced = {
            reference
            for folder, text in self._kustomizations.items()
            for reference in _list_references(folder, text)
        }

    def list_targets(self) -> list[Target]:
        """Return everything that isn't a part of something else, such as a base or a subchart."""
        return [
            *(_make_folder_target("manifests", cluster) for cluster in sorted(self._clusters)),
            *self._find_manifests(),
            *self._find_overlays(),
            *self._find_charts(),
            *self._find_root_modules(),
        ]

    def _find_overlays(self) -> Iterator[Target]:
        """Yield a target for each kustomization, except bases, components and cluster folders."""
        for folder, text in self._kustomizations.items():
            is_part = folder in self._referenced or re.search(r"(?m)^kind: *Component", text)
            if not is_part and self._clusters.isdisjoint((folder, *folder.parents)):
                yield _make_folder_target("kustomize", folder)

    def _find_manifests(self) -> Iterator[Target]:
        """Yield targets for plain Kubernetes YAML outside of charts and kustomizations."""
        excluded_folders = {*self._charts, *self._kustomizations, *self._clusters}
        files = [
            path
            for path, text in self.contents.items()
            if path.suffix in _YAML
            and _MANIFEST.search(text)
            and re.search(r"(?m)^(metadata|items):", text)
            and excluded_folders.isdisjoint(path.parents)
            and path not in self._referenced
        ]
        # The top of a repository has all kinds of files, so its manifests are planned one by one.
        folders = {file.parent for file in files} - {Path()}
        groups = defaultdict(list)
        for file in files:
            environment = _split_environment(file.parent)[0]
            ancestors = (top for top in reversed(file.parents) if top in folders)
            top = next(
                (top for top in ancestors if _split_environment(top)[0] == environment), file
            )
            groups[top].append(file)
        for top, group in groups.items():
            target = _make_folder_target("manifests", top)
            inner = [path for path in sorted({*excluded_folders, *groups}) if top in path.parents]
            exclude = {"exclude": [str(path.relative_to(top)) for path in inner]} if inner else {}
            yield replace(target, config={**target.config, **exclude}, files=tuple(group))

    def _find_charts(self) -> Iterator[Target]:
        inflating = {path for path, text in self._kustomizations.items() if "helmCharts:" in text}
        charts = [
            chart
            for chart in sorted(self._charts)
            if (self._charts | inflating).isdisjoint(chart.parents)
            and not re.search(r"(?m)^type: *library", self.contents[chart / "Chart.yaml"])
        ]
        for chart in charts:
            match = re.search(r"(?m)^name: *[\"']?([\w.-]+)", self.contents[chart / "Chart.yaml"])
            name = match[1] if match and chart.name in ("chart", "helm") else chart.name
            target = Target("helm", chart, name, config={"chart": str(chart)})
            files = (
                file for file in self.contents if self._is_values_file(file, chart, len(charts))
            )
            yield from _split_by_files(target, "valuesFiles", files, Path())

    def _is_values_file(self, file: Path, chart: Path, chart_count: int) -> bool:
        """Guess whether a file has values for `chart`, one of `chart_count` in the repository."""
        if file.suffix not in _YAML or re.search(r"(?m)^apiVersion:", self.contents[file]):
            return False
        if chart in file.parents:
            name = file.relative_to(chart)
            is_likely = file.parent == chart or "values" in str(name) or _split_environment(name)[0]
            return bool(is_likely) and not _CHART_CONTENT.fullmatch(name.parts[0])
        if any(folder in self._charts or folder in self._kustomizations for folder in file.parents):
            return False
        is_named = "values" in str(file) or any(map(_GROUP_FOLDER.fullmatch, file.parts))
        return chart.name in (*file.parts, file.stem) or (chart_count == 1 and is_named)

    def _find_root_modules(self) -> Iterator[Target]:
        folders = {
            path.parent
            for path, text in self.contents.items()
            if path.suffix == ".tf" and "modules" not in path.parts and _ROOT_MODULE.search(text)
        }
        for folder in sorted(folders):
            target = _make_folder_target("terraform", folder)
            target = replace(target, config={"repository": {"url": ".", **target.config}})
            files = [
                file
                for file in self.contents
                if file.suffix == ".tfvars"
                and next((parent for parent in file.parents if parent in folders), None) == folder
                and not (file.parent == folder and _is_loaded_automatically(file))
            ]
            if _split_environment(folder)[0]:
                yield replace(target, unused=tuple(files))
            else:
                yield from _split_by_files(target, "varFiles", files, folder)


def _is_file_inside(path: Path, root: Path) -> bool:
    return path.is_file() and (not path.is_symlink() or is_inside_any(path, [root]))


def _is_loaded_automatically(file: Path) -> bool:
    return file.name == "terraform.tfvars" or file.name.endswith(".auto.tfvars")


def _list_references(folder: Path, kustomization: str) -> set[Path]:
    """Return the paths that a kustomization may refer to: its list items and `path` fields."""
    text = re.sub(r"#.*", "", kustomization)
    words = re.findall(r"(?:- |path:|[\[,]) *[\"']?([\w./@+-]++)(?!:)", text)
    return {Path(os.path.normpath(folder / word)) for word in words} - {folder}


def _split_environment(path: Path) -> tuple[str, str]:
    """Return the environment that a path names or "", and the path with a template for it."""
    parts = list(path.parts)
    for index, part in reversed(list(enumerate(parts))):
        name = re.sub(r"\.(ya?ml|tfvars)$", "", part)
        is_grouped = index > 0 and _GROUP_FOLDER.fullmatch(parts[index - 1])
        if match := _VALUES_FILE.fullmatch(part):
            start, end = match.span(match.lastindex or 0)
        elif name not in ("values", "base", "common") and (is_grouped or _STAGE.fullmatch(name)):
            start, end = 0, len(name)
        else:
            continue
        parts[index] = part[:start] + ENVIRONMENT + part[end:]
        return part[start:end], "/".join(parts)
    return "", str(path)


def _make_folder_target(agent: str, path: Path) -> Target:
    """Return a target whose name and environment are derived from the folder's path."""
    environment, template = _split_environment(path)
    words = [
        re.sub(r"\.ya?ml$", "", part)
        for part in Path(template).parts
        if not (
            ENVIRONMENT in part or _GROUP_FOLDER.fullmatch(part) or _GENERIC_FOLDER.fullmatch(part)
        )
    ]
    return Target(agent, path, "-".join(words), environment or "default", {"path": template})


def _split_by_files(target: Target, key: str, files: Iterable[Path], base: Path) -> list[Target]:
    """Return a target for each environment of the most common pattern among the files.

    The config gets the pattern, relative to `base`, under `key`. Shared files in the same folder,
    such as `values-common.yaml`, come before it.
    """
    patterns: dict[str, dict[str, Path]] = defaultdict(dict)
    candidates = list(files)
    for file in candidates:
        environment, pattern = _split_environment(file.relative_to(base))
        if environment and not _SHARED_FILE.fullmatch(file.stem):
            patterns[pattern][environment] = file
    if not patterns:
        return [replace(target, unused=tuple(candidates))]
    pattern, chosen = max(patterns.items(), key=lambda entry: len(entry[1]))
    folder = (base / pattern).parent
    shared = [
        file for file in candidates if file.parent == folder and _SHARED_FILE.fullmatch(file.stem)
    ]
    config = {**target.config, key: [*(str(file.relative_to(base)) for file in shared), pattern]}
    unused = tuple(file for file in candidates if file not in (*shared, *chosen.values()))
    return [
        replace(target, environment=name, config=config, files=(*shared, file), unused=unused)
        for name, file in chosen.items()
    ]
