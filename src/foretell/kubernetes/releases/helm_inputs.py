"""Prepare helm's input for a release: merge its values, and repackage its chart as Flux does."""

import copy
import posixpath
from collections.abc import Mapping, Set
from pathlib import Path
from typing import Any, NamedTuple

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.helm.cache import store_chart
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.config import HelmConfig
from foretell.kubernetes.helm.files.archives import read_chart_files
from foretell.kubernetes.helm.files.helmignore import HELMIGNORE
from foretell.kubernetes.helm.integers import check_option_size, format_set_options, select_integers
from foretell.kubernetes.helm.render_inputs import (
    HelmInputs,
    ValuesFile,
    make_helm_inputs,
    read_input_file,
    read_values_file,
)
from foretell.kubernetes.helm.values import check_value_count, merge_values, parse_values
from foretell.kubernetes.lfs import ReplacedPointer
from foretell.kubernetes.sources.files.artifacts import ArtifactFiles
from foretell.kubernetes.sources.files.directories import RepositoryReader
from foretell.kubernetes.sources.set_values import decode_set_file, set_text, set_values
from foretell.kubernetes.sources.specs import PLACEHOLDER_PREFIX, EncryptedValues, GitPath, Release
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames
from foretell.system.reads import Reads
from foretell.system.tree import safe_join
from foretell.text.lfs import PLACEHOLDER, is_lfs_pointer
from foretell.text.nested import FieldPath, find_strings, get_at, replace_at
from foretell.text.paths import join, list_parents
from foretell.text.yaml import dump


class ArtifactChart(NamedTuple):
    """The chart's files that an artifact lacks, and the `valuesFiles` that it has."""

    excluded: set[str]
    values_files: list[str]


def read_inputs(
    release: Release,
    config: HelmConfig,
    chart: Chart,
    checkouts: Mapping[GitPath, Path],
    *,
    names: SecretNames,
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
    has_edits = release.assignments or release.set_files
    values = copy.deepcopy(inputs.values) if has_edits else inputs.values
    integers = set(release.integers)
    for assignment in release.assignments:
        paths = set_values(
            values, assignment.text, assignment.source, force_string=assignment.force_string
        )
        integers.update(paths)

    pointers = list(chart.pointers.read)
    for key, file in sorted(release.set_files.items()):
        set_file = read_input_file(replace(chart, root=checkouts[file]), file.path)
        if is_lfs_pointer(set_file):
            pointers.append(ReplacedPointer(join(file.path), set_file))
            set_file = PLACEHOLDER
        set_text(values, key, decode_set_file(set_file, file.path))
    check_value_count(values, f"release {release.name}")
    if chart.pointers.unnamed and any(".Files" in text for text in find_strings(values)):
        pointers += chart.pointers.unnamed

    inputs = replace(
        inputs,
        values=values,
        skips_schema_validation=release.skips_schema_validation,
        pointers=tuple(pointers),
    )
    return _add_integers(inputs, integers, names) if integers else inputs


def _add_integers(inputs: HelmInputs, paths: Set[FieldPath], names: SecretNames) -> HelmInputs:
    """Mark the paths that still have an integer, unless it's a secret or a copy of one."""
    secrets = Secrets(names)
    secrets.collect(inputs.values_to_mask)
    masked = secrets.mask_value(inputs.values)

    numbers = {path: get_at(inputs.values, path) for path in select_integers(inputs.values, paths)}
    hidden = {number for path, number in numbers.items() if get_at(masked, path) != number}
    public = tuple(path for path, number in numbers.items() if number not in hidden)
    check_option_size(format_set_options(inputs.values, public))

    # A secret reaches the chart as a float. If that rounds it, an edit could vanish, so use text.
    texts = {
        path: str(number)
        for path, number in numbers.items()
        if number in hidden and float(number) != number
    }
    values = replace_at(inputs.values, texts)
    return replace(inputs, values=values, integers=public, secret_integers=tuple(hidden))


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


def build_chart(chart: Chart, release: Release, cache: Path) -> Chart:
    """Return the chart without the files that its artifact lacks, and with its `valuesFiles`.

    Flux reads a chart in git from the GitRepository's *artifact*, an archive that lacks ignored
    files such as those in `.sourceignore`. It also replaces values.yaml with the merged
    `valuesFiles`, which are in `Release.default_values`.

    Mirrors `mergeFileValues` and `mergeChartValues` in internal/helm/chart
    (source-controller 1.10.3).
    """
    # A downloaded chart has no `root`, and no artifact that could exclude files.
    artifact = read_artifact(Reads(chart.root.resolve()), release) if chart.root else None
    excluded = set(artifact.excluded if artifact else ())
    if not (excluded or release.default_values):
        return chart

    if chart.path.is_file():
        # Helm doesn't apply .helmignore to an archive, but would apply it to our unpacked copy.
        excluded.add(HELMIGNORE)
    files = {
        name: content
        for name, content in read_chart_files(chart.path).items()
        if excluded.isdisjoint((name, *list_parents(name)))
    }

    if release.default_values:
        if artifact:
            layers = {name: read_values_file(chart, name).values for name in artifact.values_files}
        else:
            layers = _read_packed_values(files, release)
        files["values.yaml"] = dump(_merge_default_values(layers, release)).encode()

    path, info = store_chart(files, cache)
    return replace(chart, path=path, info=info)


def read_artifact(reads: Reads, release: Release) -> ArtifactChart:
    """Look up a chart in its artifact. Raises AgentRejected if the whole chart is missing."""
    location = release.chart
    assert isinstance(location, GitPath)
    assert location.artifact
    files = ArtifactFiles(location.artifact, reads)
    reader = RepositoryReader(reads.root, artifact=files)
    reader.resolve(reader.root, location.path)
    values_files = [name for name in release.default_values if reader.exists(reader.root, name)]
    return ArtifactChart(set(files.list_excluded(location.path)), values_files)


def _read_packed_values(files: Mapping[str, bytes], release: Release) -> dict[str, dict[str, Any]]:
    layers = {}
    for name in release.default_values:
        content = files.get(posixpath.normpath(name))
        if content is not None:
            layers[name] = parse_values(content, f"values file {name}")
    return layers


def _merge_default_values(layers: Mapping[str, dict[str, Any]], release: Release) -> dict[str, Any]:
    values: dict[str, Any] = {}
    for name in release.default_values:
        if name not in layers and not release.ignores_missing_files:
            raise AgentRejected(f"no values file found at path '{name}': check valuesFiles")
        values = merge_values(values, layers.get(name, {}))
    return values
