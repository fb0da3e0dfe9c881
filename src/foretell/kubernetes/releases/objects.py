"""Parse the output of `helm template` into the objects that a release deploys."""

from collections.abc import Iterator, Mapping
from typing import Any

from foretell.errors import AmbiguousYaml
from foretell.frozen import replace
from foretell.kubernetes.deployers.source_comments import split_crds_directory
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.object_templates import (
    ManifestKey,
    find_template_files,
    identify_manifest,
)
from foretell.kubernetes.objects.identity import CRD, read_hook_phases
from foretell.kubernetes.objects.secret_values import find_repeated_entries
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.malformed_documents import split_off_malformed_documents
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument, parse_objects
from foretell.kubernetes.sources.specs import GitPath, Release
from foretell.text.nested import get_map
from foretell.text.yaml import load_documents

_Manifests = list[dict[str, Any]]

_HELM_GENERATED = {"internal.config.kubernetes.io/helm-generated": "true"}
"""Kustomize 5.8.1 doesn't set the namespace of such objects (see its `NamespaceTransformer`)."""


def read_release_output(text: str, release: Release, chart: Chart) -> RenderResult:
    """Return the objects, without the hooks and CRDs that the release skips.

    If the chart is in a git repository, each object gets the path of its template file. An object
    whose YAML is ambiguous is left out, and reported in the result's `problems`.
    """
    source = f"the output of chart {chart.name}"
    repeated_entries = tuple(find_repeated_entries(text))
    try:
        documents = _read_documents(text, source, release, chart)
        return RenderResult(documents, values=repeated_entries)
    except AmbiguousYaml:
        # Editing one of these can deploy an unchanged ambiguous object, so its problem tracks them.
        options = release.name, release.skips_hooks, release.skips_tests, release.includes_crds
        plain = split_off_malformed_documents(text, source, options)
        documents = _read_documents(plain.text, source, release, chart)
        values = (*plain.values, *repeated_entries)
        return RenderResult(documents, problems=plain.problems, values=values)


def _read_documents(
    text: str, source: str, release: Release, chart: Chart
) -> tuple[YamlDocument, ...]:
    files: Mapping[ManifestKey, str] = {}
    if isinstance(release.chart, GitPath):
        files = find_template_files(text, chart, release.chart.path)
    if release.goes_through_kustomize:
        _reject_repeated_keys(text, source)

    templates, crds = (parse_objects(section, source) for section in split_crds_directory(text))
    deployed_crds = _select_crds(crds, templates, release)

    def make_documents(manifests: _Manifests, *, is_helm_crd: bool) -> Iterator[YamlDocument]:
        for manifest in manifests:
            if not _is_skipped_hook(manifest, release):
                file = files.get(identify_manifest(manifest), "")
                yield _make_document(manifest, file, release, is_helm_crd=is_helm_crd)

    # `crds/` is special only if Helm installs the release. Argo CD applies it like any other file.
    return (
        *make_documents(deployed_crds, is_helm_crd=release.deployer_rules.runs_helm),
        *make_documents(templates, is_helm_crd=False),
    )


def _select_crds(crds: _Manifests, templates: _Manifests, release: Release) -> _Manifests:
    """Return the deployed objects of `crds/`. A template overrides one: Helm applies it later."""
    _, crd_kind = CRD
    templated = {
        _get_kind_and_name(manifest) for manifest in templates if manifest["kind"] == crd_kind
    }
    if not release.includes_crds:
        return []
    return [manifest for manifest in crds if _get_kind_and_name(manifest) not in templated]


def _reject_repeated_keys(text: str, source: str) -> None:
    """Refuse duplicate keys: a patch would edit the first, but the cluster gets the last."""
    for document in load_documents(text, source=source):
        if keys := document.duplicate_keys:
            raise AmbiguousYaml.at(f"{source}, line {keys[0].line}", "a repeated key")


def _make_document(
    manifest: Mapping[str, Any], file: str, release: Release, *, is_helm_crd: bool
) -> YamlDocument:
    if release.is_marked_for_kustomize:
        annotations = get_map(manifest, "metadata", "annotations") | _HELM_GENERATED
        manifest = {**manifest, "metadata": {**manifest["metadata"], "annotations": annotations}}
    # Helm installs `crds/` separately, without a post-renderer: see `installCRDs` (Helm 3.19.0).
    skips = is_helm_crd or (_is_helm_hook(manifest) and not release.post_renders_hooks)
    document = YamlDocument.from_object(manifest, file, is_in_crds=is_helm_crd)
    return replace(document, skips_post_renderers=skips)


def _is_helm_hook(manifest: Mapping[str, Any]) -> bool:
    annotations = Fields(manifest).get_map("metadata").get_map("annotations")
    return bool(annotations.get_str("helm.sh/hook"))


def _get_kind_and_name(manifest: Mapping[str, Any]) -> tuple[str, str]:
    return manifest["kind"], manifest["metadata"].get("name", "")


def _is_skipped_hook(manifest: Mapping[str, Any], release: Release) -> bool:
    is_helm_hook = _is_helm_hook(manifest)
    # Argo CD's own annotation takes precedence, and can run a test in a sync.
    # Mirrors `Types` in pkg/sync/hook/hook.go of Argo CD's gitops-engine (commit c9c369e).
    phases = [phase for entry in read_hook_phases(manifest) for phase in entry.split(",")]
    is_test = bool(phases) and all(phase.strip().startswith("test") for phase in phases)
    return is_helm_hook and (release.skips_hooks or (release.skips_tests and is_test))
