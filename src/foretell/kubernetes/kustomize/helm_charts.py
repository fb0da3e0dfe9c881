"""Translate an entry of `helmCharts`. Source: kustomize's HelmChartInflationGenerator."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from foretell.errors import NotRenderable
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import GitPath, Release, RemoteChart
from foretell.text.yaml import check_key_case

_FIELDS = (
    "name", "repo", "version", "releaseName", "namespace", "valuesFile", "valuesInline",
    "valuesMerge", "additionalValuesFiles", "includeCRDs", "skipHooks", "skipTests", "kubeVersion",
    "apiVersions", "nameTemplate", "devel",
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class ChartNamespaces:
    """The `namespace` of a chart's kustomization, and that of the nearest one above it."""

    own: str
    inherited: str

    def apply(self, release: Release, version: tuple[int, ...]) -> Release:
        """Return the release as this version of kustomize renders it.

        Since 5.8, kustomize passes its namespace to Helm, and doesn't set it on Helm's output.
        """
        if version < (5, 8):
            return release
        namespace = release.namespace or self.own or (self.inherited if version > (5, 8, 0) else "")
        return replace(release, namespace=namespace, is_marked_for_kustomize=True)


def read_helm_chart(
    entry: Fields, chart: GitPath | RemoteChart, find_file: Callable[[str], GitPath]
) -> Release:
    """Return the release of an entry. `find_file` resolves a path of the kustomization."""
    check_key_case(entry.value, _FIELDS, entry.prefix.rstrip("."))
    entry.reject_unsupported("nameTemplate", "devel")
    values: list[GitPath | Mapping[str, Any]] = []
    inline, mode = entry.get_map("valuesInline").value, entry.get_str("valuesMerge")
    if entry.get_str("valuesFile") and not (inline and mode == "replace"):
        values.append(find_file(entry.get_str("valuesFile")))
    elif inline and mode == "merge" and isinstance(chart, GitPath):
        values.append(replace(chart, path=f"{chart.path}/values.yaml"))
    elif inline and mode == "merge":
        raise NotRenderable(f"{entry.prefix}valuesMerge: merge isn't supported without valuesFile")
    # Later values win. With "merge", the file overrides the inline values.
    values.insert(0 if mode == "merge" else len(values), inline)
    return Release(
        chart=chart,
        name=entry.get_str("releaseName") or "release-name",
        namespace=entry.get_str("namespace"),
        values=(*values, *map(find_file, entry.get_strs("additionalValuesFiles"))),
        includes_crds=entry.get_bool("includeCRDs"),
        skips_hooks=entry.get_bool("skipHooks"),
        skips_tests=entry.get_bool("skipTests"),
        goes_through_kustomize=True,
        capabilities=entry.pick("kubeVersion", "apiVersions"),
    )
