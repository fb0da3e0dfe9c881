"""Read and merge the values of a Helm release."""

import copy
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.config import HelmConfig
from foretell.kubernetes.helm.render_inputs import (
    HelmInputs,
    ValuesFile,
    make_helm_inputs,
    read_values_file,
)
from foretell.kubernetes.helm.values import check_value_count
from foretell.kubernetes.sources.set_values import set_values
from foretell.kubernetes.sources.specs import PLACEHOLDER_PREFIX, EncryptedValues, GitPath, Release
from foretell.system.tree import safe_join


def read_inputs(
    release: Release, config: HelmConfig, chart: Chart, checkouts: Mapping[GitPath, Path]
) -> HelmInputs:
    """Read the release's values, and return everything that `helm template` needs.

    Files apply before `--set`, as in `MergeValues` in pkg/cli/values/options.go (Helm 3.19.0).

    `checkouts` maps each values file to the local checkout of its repository.
    """
    layers = []
    for layer in release.values:
        if isinstance(layer, Mapping):
            layers.append(ValuesFile(dict(layer)))
            continue

        file = layer.file if isinstance(layer, EncryptedValues) else layer
        if not safe_join(checkouts[file], file.path).exists() and release.ignores_missing_files:
            continue

        # The file may be in another repository than the chart.
        content = read_values_file(replace(chart, root=checkouts[file]), file.path)
        if isinstance(layer, EncryptedValues):
            content = ValuesFile(_replace_encrypted_values(content.values))
        layers.append(content)

    inputs = make_helm_inputs(config, chart, release.name, layers)
    # `set_values` edits in place, and the merged values can share maps with the release.
    values = copy.deepcopy(inputs.values) if release.assignments else inputs.values
    for assignment in release.assignments:
        set_values(values, assignment.text, assignment.source, force_string=assignment.force_string)
    check_value_count(values, f"release {release.name}")
    return replace(inputs, values=values, skips_schema_validation=release.skips_schema_validation)


def _replace_encrypted_values(values: Any) -> Any:
    """Return the content of a SOPS file, with a placeholder for each encrypted value."""
    if isinstance(values, dict):
        return {
            key: _replace_encrypted_values(child) for key, child in values.items() if key != "sops"
        }
    if isinstance(values, list):
        return [_replace_encrypted_values(child) for child in values]
    is_encrypted = isinstance(values, str) and values.startswith("ENC[")
    return f"{PLACEHOLDER_PREFIX}secret" if is_encrypted else values
