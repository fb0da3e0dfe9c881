"""The complete input of one run of kustomize, held in memory.

Each kustomization gets a numbered directory, with copies of the files that it refers to:

    k0/kustomization.yaml    apps/prod, with `resources: [../k1, chart-0.yaml]`
    k0/chart-0.yaml          the output of its first `helmCharts` entry
    k1/kustomization.yaml    apps/base, with `resources: [file-3fa9…]`
    k1/file-3fa9…            apps/base/deployment.yaml
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Self

from foretell.frozen import DERIVED, Frozen, replace
from foretell.kubernetes.kustomize.deployer_patches import DeployerPatches
from foretell.kubernetes.kustomize.helm_charts import ChartNamespaces
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import Release

ROOT_DIRECTORY = "k0"
ROOT_FILE = f"{ROOT_DIRECTORY}/kustomization.yaml"


class BuildChart(Frozen):
    """A chart whose output kustomize reads. Only an entry of `helmCharts` has `namespaces`."""

    release: Release
    namespaces: ChartNamespaces | None = None


class BuildBase(Frozen):
    """A directory in `resources`. Unlike a component, it builds independently of its parent.

    Attributes:
        name: Its name in messages.
        directories: Its own copy and those of all that it includes, such as `k1` and `k2`.
        problems: The build's problems that come from these directories.
    """

    name: str
    directories: frozenset[str]
    problems: tuple[RenderProblem, ...]

    def contains(self, file: str) -> bool:
        return file.partition("/")[0] in self.directories

    def includes(self, other: Self) -> bool:
        return other.directories <= self.directories


@dataclass(slots=True)
class KustomizeBuild:
    """The files for kustomize, and the data that maps its output back to the repository.

    Attributes:
        files: The content of each path in the build.
        charts: The charts that Helm has yet to render, by the path for their output.
        directories: The names to show for `k0`, `k1` and so on.
        bases: The bases at any depth, by the name of their copy.
        generators: The names of the ConfigMap and Secret generators.
        name_affixes: The prefixes and suffixes that kustomize may add to object names.
        origins: For each copy of a local file, the original's path from the outermost
            kustomization: `k1/file-3fa9…` maps to `../base/deployment.yaml`.
        file_names: For each copy named `file-…` or `remote-…`, the original's path in its
            repository: `file-3fa9…` maps to `apps/base/deployment.yaml`.
        annotation_options: The user's `buildMetadata` options whose annotations stay in the
            output, such as `originAnnotations`.
        copies_fields: It may copy a field from one object to another, as `replacements` do.
        has_own_schema: One of its kustomizations has `openapi` or `crds`.
        patched_kinds: The regular expression in each patch's `target.kind`, or `.*` without one.
            They only select a faster way to the same output: see `stub_schema.py`.
        deployer_patches: Set if the cached output of the same build without the patches of its
            Flux or Argo CD object may be reusable.
    """

    files: dict[str, bytes] = field(default_factory=dict, repr=False)
    charts: dict[str, BuildChart] = field(default_factory=dict)
    directories: list[str] = field(default_factory=list)
    bases: dict[str, BuildBase] = field(default_factory=dict)
    problems: list[RenderProblem] = field(default_factory=list)
    generators: list[str] = field(default_factory=list)
    name_affixes: list[str] = field(default_factory=list)
    origins: dict[str, str] = field(default_factory=dict)
    file_names: dict[str, str] = field(default_factory=dict)
    annotation_options: list[str] = field(default_factory=list)
    copies_fields: bool = False
    has_own_schema: bool = False
    patched_kinds: list[str] = field(default_factory=list, metadata=DERIVED)
    deployer_patches: DeployerPatches | None = None

    @property
    def is_post_renderer(self) -> bool:
        """Whether it patches a HelmRelease. Any other build copies a file from the repository."""
        return not self.origins

    @property
    def has_only_local_files(self) -> bool:
        """Whether each input is a copy of a local file, and not rendered, inline or downloaded."""
        return not self.charts and self.files.keys() <= self.origins.keys()

    def for_kustomize(self, files: dict[str, bytes]) -> KustomizeBuild:
        """Return only what a run with these files needs, so that other builds can share it."""
        return KustomizeBuild(
            files,
            origins=self.origins if self.annotation_options else {},
            file_names=self.file_names,
            annotation_options=self.annotation_options,
            copies_fields=self.copies_fields,
            has_own_schema=self.has_own_schema,
            patched_kinds=self.patched_kinds,
        )

    def override_capabilities(self, overrides: Mapping[str, Any]) -> None:
        """Set `kubeVersion` or `apiVersions` for all charts."""
        for file, chart in self.charts.items():
            capabilities = {**chart.release.capabilities, **overrides}
            release = replace(chart.release, capabilities=capabilities)
            self.charts[file] = replace(chart, release=release)

    def add_directory(self, shown_name: str) -> str:
        """Reserve the next numbered directory, and return its name."""
        self.directories.append(shown_name)
        return f"k{len(self.directories) - 1}"
