"""Inspect the files of a chart and of the dependencies in its `charts/`, without running helm."""

import hashlib
import os
import re
from collections.abc import Iterator, Mapping, Sequence, Set
from pathlib import Path
from typing import Any, NamedTuple

from foretell.errors import AgentRejected
from foretell.frozen import Frozen
from foretell.kubernetes.deployers.chart_versions import ValuesFingerprint
from foretell.kubernetes.helm.files.archives import ChartReader, read_chart_files
from foretell.kubernetes.helm.files.metadata import (
    Dependency,
    key_defaults_by_name,
    parse_chart_file,
    read_definitions,
    read_dependencies,
    read_dependency_defaults,
    read_extra_defaults,
)
from foretell.kubernetes.helm.files.values_schema import SCHEMA_FILE, has_external_reference
from foretell.kubernetes.helm.fingerprint import (
    ChartFingerprint,
    fingerprint_chart,
    fingerprint_values,
)
from foretell.kubernetes.helm.templates.apis import list_asked_apis
from foretell.kubernetes.helm.templates.features import TemplateFeature, find_features
from foretell.kubernetes.helm.templates.value_reads import ValueReads, find_value_reads
from foretell.kubernetes.helm.values import list_repeated_keys
from foretell.kubernetes.helm.version_ranges import EXACT_VERSION
from foretell.model.digest import digest
from foretell.text.lfs import is_lfs_pointer


class ChartInfo(Frozen):
    """The properties of a chart that Foretell reads from its files.

    Attributes:
        content_digest: Covers all files, including those that `.helmignore` excludes.
        values: The chart's own values.yaml.
        repeated_keys: The paths of the duplicate keys in that file.
        all_dependency_defaults: The values.yaml of each dependency, at any depth.
        direct_dependency_defaults: The values.yaml of each direct dependency, by name and by alias.
        extra_documents: The documents after the first in any values.yaml, which only Helm 4 reads.
        defaults_fingerprint: Covers all these values, and each `appVersion`.
        defaults_digest: Covers only the values.
        app_versions: The `appVersion` of the chart and of each dependency.
        vendored_names: `NAME` and `NAME-VERSION` of everything in `charts/`.
        asked_apis: The arguments of `.Capabilities.APIVersions.Has`, or None if a template may
            check for any API.
        has_external_schema: A `values.schema.json` may refer to a URL or a file, which helm would
            open.
        has_source_comment_in_crds: A file in `crds/` contains `# Source: `, which looks like the
            comment that helm prints before each file.
        has_pointers: A file is a pointer of Git LFS.
    """

    name: str
    version: str
    content_digest: str
    fingerprint: ChartFingerprint

    values: dict[str, Any]
    repeated_keys: tuple[str, ...]
    all_dependency_defaults: tuple[dict[str, Any], ...]
    direct_dependency_defaults: Mapping[str, dict[str, Any]]
    extra_documents: tuple[dict[str, Any], ...]
    defaults_fingerprint: ValuesFingerprint
    defaults_digest: str
    app_versions: tuple[str, ...]

    dependencies: tuple[Dependency, ...]
    vendored_names: frozenset[str]

    features: frozenset[TemplateFeature]
    value_reads: ValueReads
    asked_apis: frozenset[str] | None
    has_external_schema: bool
    has_source_comment_in_crds: bool
    has_pointers: bool

    @property
    def key_content(self) -> str:
        return self.content_digest

    @property
    def uses_lookup(self) -> bool:
        """Whether a template reads objects from the cluster."""
        return TemplateFeature.LOOKUP in self.features

    @property
    def uses_capabilities(self) -> bool:
        """Whether a template may check for an API that isn't built into Kubernetes."""
        return TemplateFeature.CAPABILITIES in self.features

    @property
    def missing_dependencies(self) -> tuple[Dependency, ...]:
        """Return the dependencies that are not in `charts/`."""
        return _select_missing(self.dependencies, self.vendored_names)


class ChartFiles(Frozen):
    """A copy of a chart, for a cached step to which any equal copy is as good."""

    path: Path
    info: ChartInfo

    @property
    def key_content(self) -> ChartInfo:
        return self.info


class _LoadedChart(NamedTuple):
    content_digest: str
    unpacked: list[tuple[str, bytes]]  # not a dict, because an archive can repeat a name
    vendored_names: frozenset[str]


def read_chart(path: Path, reader: ChartReader | None = None) -> ChartInfo:
    """Read a directory or a packed chart. Raises AgentRejected if it's invalid or too large.

    Charts that are read with the same `reader` share its size limits.
    """
    content_digest, unpacked, vendored_names = _load_chart(path, reader or ChartReader())
    files = dict(unpacked)  # keeps only the last file of each name
    if "Chart.yaml" not in files:
        raise AgentRejected(f"there is no chart at {path.name}: it has no Chart.yaml")
    definition = parse_chart_file(files, "Chart.yaml")
    values = parse_chart_file(files, "values.yaml")
    dependency_defaults = read_dependency_defaults(files)
    extra_documents = read_extra_defaults(files)
    definitions = read_definitions(files)

    features: set[TemplateFeature] = set()
    for name, content in unpacked:
        features |= find_features(name, content, candidates=set(TemplateFeature) - features)

    defaults = [values, *dependency_defaults.values(), *extra_documents]
    app_versions = [{"appVersion": chart.get("appVersion")} for chart in definitions.values()]
    possible_templates = (content for name, content in files.items() if not name.endswith(".md"))
    schemas = (content for name, content in files.items() if name.endswith(SCHEMA_FILE))
    # helm prints the name of a CRD file too, so a name can also imitate its comment.
    crds = (os.fsencode(name) + content for name, content in unpacked if "crds/" in name)
    return ChartInfo(
        name=str(definition.get("name") or ""),
        version=str(definition.get("version") or ""),
        content_digest=content_digest,
        fingerprint=fingerprint_chart(files, definitions),
        values=values,
        repeated_keys=list_repeated_keys(files.get("values.yaml", b"")),
        all_dependency_defaults=tuple(dependency_defaults.values()),
        direct_dependency_defaults=key_defaults_by_name(dependency_defaults, files),
        extra_documents=tuple(extra_documents),
        defaults_fingerprint=fingerprint_values([*defaults, *app_versions]),
        defaults_digest=digest("defaults", defaults),
        app_versions=tuple(str(entry["appVersion"]) for entry in app_versions),
        dependencies=read_dependencies(files),
        vendored_names=vendored_names,
        features=frozenset(features),
        value_reads=find_value_reads(unpacked, definitions),
        asked_apis=list_asked_apis(possible_templates),
        has_external_schema=any(map(has_external_reference, schemas)),
        has_source_comment_in_crds=any(b"# Source: " in crd for crd in crds),
        has_pointers=any(map(is_lfs_pointer, files.values())),
    )


def read_missing_dependencies(path: Path) -> tuple[Dependency, ...]:
    """Return the `missing_dependencies` of `read_chart`, without inspecting templates or values."""
    files = read_chart_files(path)
    names = {name for file, data in files.items() for name in _list_vendored_names(file, data)}
    return _select_missing(read_dependencies(files), names)


def _select_missing(
    dependencies: Sequence[Dependency], vendored_names: Set[str]
) -> tuple[Dependency, ...]:
    """Return the dependencies that `charts/` lacks.

    Normally the name is enough. But if the chart needs both redis 1.0.0 and redis 2.0.0, the
    version must match too, because Helm would silently skip the version that is missing
    (`getAliasDependency` in pkg/chartutil/dependencies.go, Helm 3.19.0).
    """

    def is_vendored(dependency: Dependency) -> bool:
        name = dependency.name
        version = dependency.version
        versions = {other.version for other in dependencies if other.name == name}
        if len(versions) > 1 and EXACT_VERSION.fullmatch(version):
            return _format_versioned(name, version.removeprefix("v")) in vendored_names
        return name in vendored_names

    return tuple(dependency for dependency in dependencies if not is_vendored(dependency))


def _load_chart(path: Path, reader: ChartReader) -> _LoadedChart:
    content_hash = hashlib.sha256()
    unpacked: list[tuple[str, bytes]] = []
    vendored_names: set[str] = set()
    for name, data in reader.read_files(path):
        content_hash.update(f"{len(name)}:{name}:{len(data)}:".encode())
        content_hash.update(data)
        unpacked.extend(reader.unpack_nested(name, data))
        vendored_names.update(_list_vendored_names(name, data))
    return _LoadedChart(content_hash.hexdigest(), unpacked, frozenset(vendored_names))


def _list_vendored_names(path: str, data: bytes) -> Iterator[str]:
    """Yield `NAME` and `NAME-VERSION` of the dependency that a file in `charts/` belongs to.

    The file name of a packed chart can be ambiguous, so yield each possible `NAME`: for
    `db-2-1.0.0.tgz`, both `db` and `db-2`. If it has no version number, as in `redis-latest.tgz`,
    yield the text before each dash.
    """
    if not path.startswith("charts/"):
        return

    file_or_directory = path.split("/")[1]
    yield file_or_directory
    if file_or_directory.endswith(".tgz"):
        stem = file_or_directory.removesuffix(".tgz")
        yield stem
        dashes = list(re.finditer(r"-v?\d", stem)) or re.finditer("-", stem)
        yield from (stem[: dash.start()] for dash in dashes)
    elif path == f"charts/{file_or_directory}/Chart.yaml":
        chart = parse_chart_file({path: data}, path)
        name = str(chart.get("name"))
        yield name
        yield _format_versioned(name, str(chart.get("version")))


def _format_versioned(name: str, version: str) -> str:
    """Return a name like that of a packed chart, without `.tgz`."""
    return f"{name}-{version}"
