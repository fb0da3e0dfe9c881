"""Translate the `helmCharts` of a kustomization into releases that Foretell renders itself.

Mirrors internal/builtins/HelmChartInflationGenerator.go, and `AsHelmArgs` in
types/helmchartargs.go (Kustomize 5.8.1). Known difference: kustomize merges `valuesInline` with
kyaml's `merge2`, and we merge it as Helm merges values files.
"""

import posixpath
from collections.abc import Mapping
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import Frozen, replace
from foretell.kubernetes.kustomize.kustomization import KustomizationDirectory
from foretell.kubernetes.kustomize.plugins import load_plugin_configs
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import GitPath, Release, RemoteChart
from foretell.text.yaml import check_key_case

_CASE_CHECKED_FIELDS = (
    "name", "repo", "version", "releaseName", "namespace", "valuesFile", "valuesInline",
    "valuesMerge", "additionalValuesFiles", "includeCRDs", "skipHooks", "skipTests", "kubeVersion",
    "apiVersions", "nameTemplate", "devel",
)  # fmt: skip


class ChartNamespaces(Frozen):
    """The `namespace` of a chart's kustomization, and that of the nearest one above it."""

    own: str
    inherited: str

    def apply(self, release: Release, version: tuple[int, ...]) -> Release:
        """Return the release as this version of kustomize renders it.

        Since 5.8, kustomize passes its namespace to Helm, and doesn't set it on Helm's output.
        Since 5.8.1, that includes the namespace of a parent (`helmRootNamespace` upstream).
        """
        if version < (5, 8, 0):
            return release
        namespace = release.namespace or self.own
        if not namespace and version >= (5, 8, 1):
            namespace = self.inherited
        return replace(release, namespace=namespace, is_marked_for_kustomize=True)


def read_helm_charts(directory: KustomizationDirectory, kustomization: Fields) -> list[Release]:
    """Return a release for each entry of `helmCharts`."""
    if directory.is_built_by_flux:
        raise AgentRejected(
            f"{directory.name} has helmCharts, but Flux runs kustomize without --enable-helm: "
            "use a HelmRelease"
        )

    settings = kustomization.get_map("helmGlobals")
    check_key_case(settings.value, ["chartHome"], f"kustomization {directory.name}")
    chart_home = settings.get_str("chartHome") or "charts"
    return [
        _read_release(directory, entry, _find_chart(directory, entry, chart_home))
        for entry in kustomization.get_maps("helmCharts")
    ]


def read_chart_generators(directory: KustomizationDirectory, entry: str) -> list[Release] | None:
    """Return the releases of an entry of `generators`, or None if it has other generators.

    A HelmChartInflationGenerator has the fields of `helmGlobals` and of one `helmCharts` entry.
    """
    releases = []
    for config in load_plugin_configs(directory, entry):
        match config:
            case {"apiVersion": "builtin", "kind": "HelmChartInflationGenerator", "name": str()}:
                fields = Fields({"helmGlobals": config, "helmCharts": [config]})
                releases += read_helm_charts(directory, fields)
            case _:
                return None
    return releases


def _find_chart(
    directory: KustomizationDirectory, entry: Fields, chart_home: str
) -> GitPath | RemoteChart:
    """Prefer a committed copy, such as `charts/web-1.0.0/web`, as `chartExistsLocally` does."""
    name, url, version = map(entry.get_str, ("name", "repo", "version"))
    if url and version:
        chart_home = f"{chart_home}/{name}-{version}"
    path = posixpath.join(directory.name, chart_home, name)
    if url and not directory.reader.find(path).is_dir():
        return RemoteChart(url, name, version)
    return replace(directory.repository, path=path)


def _read_release(
    directory: KustomizationDirectory, entry: Fields, chart: GitPath | RemoteChart
) -> Release:
    check_key_case(entry.value, _CASE_CHECKED_FIELDS, entry.prefix.rstrip("."))
    entry.reject_unsupported("nameTemplate", "devel")
    values = _read_values(directory, entry, chart)
    return Release(
        chart=chart,
        name=entry.get_str("releaseName") or "release-name",
        namespace=entry.get_str("namespace"),
        values=(*values, *map(directory.to_git_path, entry.get_strs("additionalValuesFiles"))),
        includes_crds=entry.get_bool("includeCRDs"),
        skips_hooks=entry.get_bool("skipHooks"),
        skips_tests=entry.get_bool("skipTests"),
        goes_through_kustomize=True,
        capabilities=entry.pick("kubeVersion", "apiVersions"),
    )


def _read_values(
    directory: KustomizationDirectory, entry: Fields, chart: GitPath | RemoteChart
) -> list[GitPath | Mapping[str, Any]]:
    """Order `valuesFile` and `valuesInline` according to `valuesMerge`. The later one wins."""
    inline = entry.get_map("valuesInline").value
    mode = entry.get_str("valuesMerge") or "override"
    file_name = entry.get_str("valuesFile")

    if inline and mode == "replace":
        return [inline]
    files = [directory.to_git_path(file_name)] if file_name else []
    if mode != "merge":
        return [*files, inline]
    if files or not inline:
        return [inline, *files]

    # `valuesFile` defaults to the chart's own file, which then overrides the inline values.
    if isinstance(chart, GitPath):
        return [inline, replace(chart, path=f"{chart.path}/values.yaml")]
    raise NotRenderable(f"{entry.prefix}valuesMerge: merge isn't supported without valuesFile")
