"""Prepare the values of a release, and read the objects that helm renders."""

import copy
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from foretell.errors import AmbiguousYaml
from foretell.kubernetes.diff.identity import CRD, read_hook_phases
from foretell.kubernetes.diff.releases import split_crds_directory
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.config import HelmConfig
from foretell.kubernetes.helm.render_inputs import (
    HelmInputs,
    ValuesFile,
    make_helm_inputs,
    read_values_file,
)
from foretell.kubernetes.helm.template_files import find_template_files
from foretell.kubernetes.helm.values import check_value_count
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.malformed_documents import split_off_malformed_documents
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument, parse_objects
from foretell.kubernetes.sources.set_values import set_values
from foretell.kubernetes.sources.specs import PLACEHOLDER_PREFIX, EncryptedValues, GitPath, Release
from foretell.system.tree import safe_join
from foretell.text.nested import get_map
from foretell.text.yaml import load_documents

_HELM_GENERATED = {"internal.config.kubernetes.io/helm-generated": "true"}


def read_inputs(
    release: Release, config: HelmConfig, chart: Chart, checkouts: Mapping[GitPath, Path]
) -> HelmInputs:
    """Read the release's values, and return everything that `helm template` needs.

    `checkouts` maps each values file to the local checkout of its repository.
    """
    layers = []
    for layer in release.values:
        if isinstance(layer, Mapping):
            layers.append(ValuesFile(dict(layer)))
            continue
        file = layer.file if isinstance(layer, EncryptedValues) else layer
        if safe_join(checkouts[file], file.path).exists() or not release.ignores_missing_files:
            content = read_values_file(replace(chart, root=checkouts[file]), file.path)
            if isinstance(layer, EncryptedValues):
                content = ValuesFile(replace_encrypted_values(content.values))
            layers.append(content)
    inputs = make_helm_inputs(config, chart, release.name, layers)
    values = copy.deepcopy(inputs.values) if release.assignments else inputs.values
    for item in release.assignments:
        set_values(values, item.text, item.source, force_string=item.force_string)
    check_value_count(values, f"release {release.name}")
    return replace(inputs, values=values, skips_schema_validation=release.skips_schema_validation)


def replace_encrypted_values(values: Any) -> Any:
    """Return the content of a file of SOPS, with a placeholder for each encrypted value."""
    if isinstance(values, dict):
        return {
            key: replace_encrypted_values(item) for key, item in values.items() if key != "sops"
        }
    if isinstance(values, list):
        return [replace_encrypted_values(item) for item in values]
    is_encrypted = isinstance(values, str) and values.startswith("ENC[")
    return f"{PLACEHOLDER_PREFIX}secret" if is_encrypted else values


def read_release_output(text: str, release: Release, chart: Chart) -> RenderResult:
    """Parse helm's output into the objects that the release deploys.

    If the chart is in a git repository, each object gets the path of its template file. An object
    whose YAML isn't plain becomes a render problem.
    """
    source = f"the output of chart {chart.name}"
    try:
        return RenderResult(_read_documents(text, source, release, chart))
    except AmbiguousYaml:
        options = release.name, release.skips_hooks, release.skips_tests, release.includes_crds
        plain = split_off_malformed_documents(text, source, options)
        documents = _read_documents(plain.text, source, release, chart)
        return RenderResult(documents, problems=plain.problems, values=plain.values)


def _read_documents(
    text: str, source: str, release: Release, chart: Chart
) -> tuple[YamlDocument, ...]:
    files: Mapping[tuple[str, str], str] = {}
    if isinstance(release.chart, GitPath):
        files = find_template_files(text, chart, release.chart.path)
    if release.goes_through_kustomize:
        _reject_repeated_keys(text, source)
    templates, crds = (parse_objects(part, source) for part in split_crds_directory(text))
    # If both directories have a CRD, the template wins.
    in_templates = {key for key in map(_get_kind_and_name, templates) if key[0] == CRD[1]}
    objects = [
        (value, release.deployer_rules.runs_helm)
        for value in crds
        if release.includes_crds and _get_kind_and_name(value) not in in_templates
    ]
    objects += [(value, False) for value in templates]
    return tuple(
        _make_document(value, files.get(_get_kind_and_name(value), ""), is_in_crds, release)
        for value, is_in_crds in objects
        if not _is_skipped_hook(value, release)
    )


def _reject_repeated_keys(text: str, source: str) -> None:
    """A patch edits the first of two equal keys, and the cluster gets the last one."""
    for document in load_documents(text, source=source):
        if keys := document.duplicate_keys:
            raise AmbiguousYaml.at(f"{source}, line {keys[0].line}", "a repeated key")


def _make_document(
    value: Mapping[str, Any], file: str, is_in_crds: bool, release: Release
) -> YamlDocument:
    if release.is_marked_for_kustomize:
        annotations = get_map(value, "metadata", "annotations") | _HELM_GENERATED
        value = {**value, "metadata": {**value["metadata"], "annotations": annotations}}
    # Helm doesn't pass the objects of `crds/` to a post-renderer.
    skips = is_in_crds or (bool(_read_helm_hook(value)) and not release.post_renders_hooks)
    return replace(YamlDocument.from_object(value, file, is_in_crds), skips_post_renderers=skips)


def _read_helm_hook(value: Mapping[str, Any]) -> str:
    return Fields(value).get_map("metadata").get_map("annotations").get_str("helm.sh/hook")


def _get_kind_and_name(value: Mapping[str, Any]) -> tuple[str, str]:
    return value["kind"], value["metadata"].get("name", "")


def _is_skipped_hook(value: Mapping[str, Any], release: Release) -> bool:
    phases = _read_helm_hook(value)
    # Argo CD's own annotation takes precedence, and can run a test in a sync.
    all_phases = ",".join(read_hook_phases(value)).split(",")
    is_test = all(phase.strip().startswith("test") for phase in all_phases)
    return bool(phases) and (release.skips_hooks or (release.skips_tests and is_test))
