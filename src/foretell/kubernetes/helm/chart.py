"""Find a chart, inspect its files, and add its missing dependencies."""

import codecs
import functools
import gzip
import hashlib
import io
import json
import os
import re
import shutil
import tarfile
import time
import zlib
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path, PurePosixPath
from typing import Any

from foretell.errors import AgentRejected, InvalidRequest
from foretell.kubernetes.diff.releases import ValuesFingerprint
from foretell.kubernetes.helm.actions import separate_strings
from foretell.kubernetes.helm.apis import list_asked_apis
from foretell.kubernetes.helm.config import ChartReference
from foretell.kubernetes.helm.fingerprint import (
    ChartFingerprint,
    fingerprint_chart,
    fingerprint_values,
)
from foretell.kubernetes.helm.helmignore import HELMIGNORE, list_chart_files
from foretell.kubernetes.helm.schema import SCHEMA_FILE, has_external_reference
from foretell.kubernetes.helm.value_reads import ReadsCollector, ValueReads
from foretell.kubernetes.helm.version_ranges import EXACT_VERSION, is_in_range
from foretell.system.checkout_provider import CheckoutProvider, CheckoutTree
from foretell.system.sandbox import Isolation
from foretell.system.scratch import make_staging_dir
from foretell.system.tree import remove_read_only, safe_join, safe_join_tree
from foretell.text.nested import get_maps
from foretell.text.urls import HTTP_SCHEMES, UrlOrPath, parse_url_or_path
from foretell.text.yaml import check_key_case, load_documents, load_plain_values
from foretell.text.yaml.scalar import Scalar, format_json_key

MAX_CHART_BYTES = 64 * 1024 * 1024
"""Limit for all files of a chart, unpacked. Helm's own limit is 100 MB."""
MAX_VALUES_BYTES = 5 * 1024 * 1024
"""Size limit for a values file. Helm has the same limit for each file of a chart."""
_MAX_VALUES = 20_000
_MAX_FILES = 20_000
CACHE_TTL = timedelta(days=7)
_ARCHIVE_SUFFIXES = (".tgz", ".tar.gz")
_DOCUMENTATION_SUFFIXES = (".md", "NOTES.txt")
"""All files except these are searched for template functions, even outside of `templates/`,
because a chart can render them with `tpl (.Files.Get …)`."""
_MAX_DEPTH = 8
"""How many levels deep dependencies may be nested."""

_ACTION_START = rb"\{\{[^{}]*(?:(?:\{(?!\{)|\}(?!\}))[^{}]*){0,20}"
"""Matches from `{{` to a function name in the same `{{ … }}`. Allows single braces in between,
as in `{{ printf "{%s}" now }}`."""
RANDOM_FUNCTION = re.compile(
    _ACTION_START + rb"\b(?:now|ago|rand\w*|uuidv4|shuffle|genPrivateKey|genCA\w*|genSelfSigned\w*"
    rb"|genSigned\w*|htpasswd|bcrypt|encryptAES)\b"
)
CLOCK_FUNCTION = re.compile(_ACTION_START + rb"\b(?:now|ago)\b")
LOW_ENTROPY_FUNCTION = re.compile(
    _ACTION_START + rb"(?:\b(?:randInt|shuffle|rand[A-Z]\w*\s+[1-4])\b"
    rb"|(?<![.$\w])(?:keys|values)\s(?![^{}]{0,200}\bsortAlpha\b))"
)
"""Matches random functions with so few possible results that two renders may be equal by chance,
such as `randInt 0 2`. `keys` and `values` count too: without `sortAlpha`, their order is random."""
_KUBERNETES_APIS = (
    rb"v1\b|(?:apps|autoscaling|batch|extensions|policy)/|(?:admissionregistration|apiextensions"
    rb"|authentication|authorization|certificates|coordination|discovery|events|networking|node"
    rb"|rbac\.authorization|scheduling|storage)\.k8s\.io/"
)
"""Helm knows the APIs of Kubernetes itself without a cluster."""
_CAPABILITIES = re.compile(
    rb"\.Capabilities\.APIVersions\b(?!\.Has\s+[\"`](?:" + _KUBERNETES_APIS + rb"))"
    rb"|\.Capabilities\b(?!\.)"
)
_KUBE_VERSION = re.compile(rb"\.KubeVersion\b")
_LOOKUP_FUNCTION = re.compile(_ACTION_START + rb"\blookup\b")
RELEASE_REVISION = re.compile(rb"[.\"`]Revision\b")
_RELEASE_ACTION = re.compile(rb"Is(?:Upgrade|Install)\b")
_RANDOM_PATTERNS = frozenset({RANDOM_FUNCTION, LOW_ENTROPY_FUNCTION, CLOCK_FUNCTION})
_TEMPLATE_PATTERNS = _RANDOM_PATTERNS.union(
    {_CAPABILITIES, _LOOKUP_FUNCTION, RELEASE_REVISION, _RELEASE_ACTION, _KUBE_VERSION}
)
_TEMPLATE_FILE = re.compile(r"(?>charts/[^/]++/)*+templates/")
_DEFAULTS_FILE = re.compile(r"(?>charts/[^/]++/)*+values\.yaml")
_TEMPLATE_COMMENT = re.compile(rb"\{\{(?:- )?/\*(?>[^*{]|\*(?!/)|\{(?!\{))*+\*/(?: -)?\}\}")
"""A comment may have words such as `now` and `values`, which would look like functions."""
_SOURCE_COMMENT = re.compile(rb"# Source: ")
METADATA_FILES = (
    "Chart.yaml",
    "Chart.lock",
    "values.yaml",
    "requirements.yaml",
    "requirements.lock",
)
_DEPENDENCY_FIELDS = ("dependencies", "name", "repository", "version")
_DEPENDENCY_FILE = re.compile(r"(?:charts/[^/]+/)+(?:values|Chart|requirements)\.yaml")
_CHANGED_BY_PACKING = re.compile(r"(?:Chart|requirements)\.(?:yaml|lock)|charts/.*")
_PACKED_DEPENDENCY = re.compile(r"(?:^|/)charts/[^/]+\.tgz\Z")


@dataclass(frozen=True, slots=True)
class Dependency:
    """An entry of `dependencies` in Chart.yaml.

    `version` comes from Chart.lock. If that file is missing or out of date, `version` comes from
    Chart.yaml, and may be a range.
    """

    name: str
    repository: str
    version: str = ""

    @property
    def location(self) -> UrlOrPath | None:
        """Return the parsed `repository`, None if it's an alias such as `@stable`."""
        with suppress(InvalidRequest):
            return parse_url_or_path(self.repository) if "://" in self.repository else None
        return None


@dataclass(frozen=True, slots=True)
class ChartInfo:
    """The properties of a chart that Foretell reads from its files.

    `content_digest` covers all files. `vendored_names` has `NAME` and `NAME-VERSION` of everything
    in `charts/`. `may_repeat_random_values` means that two renders may be equal by chance.
    `uses_capabilities` means that a template reads `.Capabilities.APIVersions`, other than to check
    for a built-in API. `has_external_schema` means that a `values.schema.json` may refer to a URL
    or a file, which Helm would open. `dependency_values` are the defaults of all dependencies.
    """

    content_digest: str
    values: dict[str, Any]
    uses_random_functions: bool
    dependencies: tuple[Dependency, ...]
    vendored_names: frozenset[str]
    uses_capabilities: bool = False
    uses_lookup: bool = False
    reads_kube_version: bool = False
    reads_clock: bool = False
    may_repeat_random_values: bool = False
    asked_apis: frozenset[str] | None = None
    """The APIs that its templates ask the cluster for, or None if they may ask for any."""
    has_external_schema: bool = False
    dependency_values: tuple[dict[str, Any], ...] = ()
    name: str = ""
    version: str = ""
    reads_revision: bool = False
    reads_is_upgrade: bool = False
    has_source_comment_in_crds: bool = False
    fingerprint: ChartFingerprint = field(default_factory=ChartFingerprint)
    defaults: ValuesFingerprint = field(default_factory=ValuesFingerprint)
    """Stands for `values`, `dependency_values` and each `appVersion`."""
    values_by_dependency: Mapping[str, dict[str, Any]] = field(default_factory=dict)
    """The defaults of each direct dependency, under its name or alias."""
    value_reads: ValueReads = field(default_factory=ValueReads)
    repeated_keys: tuple[str, ...] = ()
    """The paths that its own values.yaml has twice."""

    @property
    def missing_dependencies(self) -> tuple[Dependency, ...]:
        """Return the dependencies that are not in `charts/`."""
        return tuple(entry for entry in self.dependencies if not self._is_vendored(entry))

    def _is_vendored(self, dependency: Dependency) -> bool:
        """Return whether `charts/` has the dependency.

        Normally the name is enough. But if the chart needs both redis 1.0.0 and redis 2.0.0, the
        version must match too, because Helm would silently skip the version that is missing.
        """
        name, version = dependency.name, dependency.version
        versions = {other.version for other in self.dependencies if other.name == name}
        if len(versions) > 1 and EXACT_VERSION.fullmatch(version):
            return f"{name}-{version.removeprefix('v')}" in self.vendored_names
        return name in self.vendored_names


@dataclass(frozen=True, slots=True)
class Chart:
    """A chart with all its dependencies.

    `path` is a directory or a packed chart. The paths of values files are relative to `root`, which
    is None if there is no repository. `name` is for messages: the chart's path or URL, and
    revision.
    """

    name: str
    path: Path
    root: Path | None
    info: ChartInfo
    warnings: tuple[str, ...] = ()
    may_deploy_other_dependencies: bool = False
    """One dependency in `charts/` is outdated, and another is missing. To deploy the chart, you or
    Argo CD must run `helm dependency build`, which also replaces the outdated one."""


PulledCharts = Mapping[Dependency, Path]
"""The packed chart of each dependency that was pulled."""


@dataclass(frozen=True, slots=True)
class ChartLoader:
    """Opens the charts of a checkout.

    `pulls_dependencies` is false on a Foretell server. Otherwise, the author of a pull request
    could make the server connect to any host by adding a dependency to Chart.yaml.
    """

    checkouts: CheckoutProvider
    cache: Path
    pull: Callable[[ChartReference], Awaitable[Path]]
    isolation: Isolation
    pulls_dependencies: bool = False

    async def open(self, tree: CheckoutTree) -> Chart:
        """Return the chart of a source tree, with its dependencies."""
        pulled: PulledCharts = {}
        if self.pulls_dependencies:
            references = await self.isolation.run(_find_dependencies_to_pull, tree)
            pulled = {
                dependency: await self.pull(reference)
                for dependency, reference in references.items()
            }
        await self.checkouts.cache_limit.evict_if_full()
        return await self.isolation.run(open_chart, tree, self.cache, pulled)


def open_chart(tree: CheckoutTree, cache: Path, pulled: PulledCharts) -> Chart:
    """Return the chart of a source tree with its missing dependencies added."""
    path = tree.resolve()
    if path.is_file():
        if not path.name.endswith(_ARCHIVE_SUFFIXES):
            raise AgentRejected(
                f"{tree.name} is a file: expected a directory or a packed chart (.tgz)"
            )
        return Chart(tree.name, path, tree.root, read_chart(path))
    if not path.is_dir():
        raise AgentRejected(f"there is no chart {tree.name}: check the path and the revision")
    root = tree.root.resolve()
    complete_chart, info = add_dependencies(path, root, cache, pulled)
    outdated = _describe_outdated_copies(path, root, set()) if info.dependencies else ()
    warnings = tuple(dict.fromkeys(outdated))
    has_missing_dependencies = complete_chart != path
    return Chart(
        tree.name,
        complete_chart,
        tree.root,
        info,
        warnings,
        may_deploy_other_dependencies=has_missing_dependencies and bool(warnings),
    )


def read_chart(path: Path, reader: "_ChartReader | None" = None) -> ChartInfo:
    """Read a directory or a packed chart. Raises AgentRejected if it's invalid or too large.

    Charts that are read with the same `reader` share its size limits.
    """
    digest = hashlib.sha256()
    files: dict[str, bytes] = {}
    metadata: dict[str, bytes] = {}
    vendored_names: set[str] = set()
    matched: set[re.Pattern[bytes]] = set()
    reader, reads = reader or _ChartReader(), ReadsCollector()
    for name, data in reader.read_files(path):
        digest.update(f"{len(name)}:{name}:{len(data)}:".encode())
        digest.update(data)
        for inner_name, content in reader.unpack_nested(name, data):
            if inner_name in METADATA_FILES or _DEPENDENCY_FILE.fullmatch(inner_name):
                metadata[inner_name] = content
            files[inner_name] = content
            reads.add(inner_name, content)
            matched |= _search_file(inner_name, content, _TEMPLATE_PATTERNS - matched)
        if name.startswith("charts/"):
            vendored_names.update(_list_vendored_names(name, data))
    if "Chart.yaml" not in metadata:
        raise AgentRejected(f"there is no chart at {path.name}: it has no Chart.yaml")
    definition = _parse_yaml_map(metadata["Chart.yaml"], "Chart.yaml")
    values = _parse_yaml_map(metadata.get("values.yaml", b""), "values.yaml")
    defaults, definitions = (
        dict(_read_dependency_values(metadata)),
        dict(_read_definitions(metadata)),
    )
    app_versions = [{"appVersion": item.get("appVersion")} for item in definitions.values()]
    schemas = (content for name, content in files.items() if name.endswith(SCHEMA_FILE))
    return ChartInfo(
        content_digest=digest.hexdigest(),
        fingerprint=fingerprint_chart(files, definitions),
        defaults=fingerprint_values([values, *defaults.values(), *app_versions]),
        values=values,
        uses_random_functions=RANDOM_FUNCTION in matched or LOW_ENTROPY_FUNCTION in matched,
        dependencies=read_dependencies(metadata),
        vendored_names=frozenset(vendored_names),
        uses_capabilities=_CAPABILITIES in matched,
        uses_lookup=_LOOKUP_FUNCTION in matched,
        reads_kube_version=_KUBE_VERSION in matched,
        reads_clock=CLOCK_FUNCTION in matched,
        may_repeat_random_values=LOW_ENTROPY_FUNCTION in matched,
        asked_apis=list_asked_apis(
            content for name, content in files.items() if not name.endswith(".md")
        ),
        has_external_schema=any(map(has_external_reference, schemas)),
        dependency_values=tuple(defaults.values()),
        values_by_dependency=_name_defaults(defaults, metadata),
        name=str(definition.get("name") or ""),
        version=str(definition.get("version") or ""),
        reads_revision=RELEASE_REVISION in matched,
        reads_is_upgrade=_RELEASE_ACTION in matched,
        has_source_comment_in_crds=_SOURCE_COMMENT in matched,
        value_reads=reads.finish(definitions),
        repeated_keys=list_repeated_keys(metadata.get("values.yaml", b"")),
    )


def list_repeated_keys(content: bytes) -> tuple[str, ...]:
    """Return the paths that a valid values file has twice."""
    documents = load_documents(content, source="the values")
    return tuple(key.path for document in documents for key in document.duplicate_keys)


def _read_definitions(metadata: dict[str, bytes]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the directory of the chart and of each dependency, with its Chart.yaml."""
    for name in (name for name in metadata if name.endswith("Chart.yaml")):
        directory, definition = name.removesuffix("Chart.yaml"), dict[str, Any]()
        with suppress(AgentRejected):  # helm reports an invalid file when it renders the chart
            for file in (f"{directory}requirements.yaml", name):
                definition |= _parse_yaml_map(metadata.get(file, b""), file)
        yield directory, definition


def _search_file(
    name: str, content: bytes, template_patterns: Iterable[re.Pattern[bytes]]
) -> set[re.Pattern[bytes]]:
    """Return the patterns that match in a file of a chart, of those that apply to its name."""
    matched = set()
    if "crds/" in name and _SOURCE_COMMENT.search(os.fsencode(name) + content):
        matched.add(_SOURCE_COMMENT)
    is_plain_crd = "crds/" in name and b"{{" not in content
    if not (name.endswith(_DOCUMENTATION_SUFFIXES) or is_plain_crd):
        code = _TEMPLATE_COMMENT.sub(b"", content)
        matched.update(pattern for pattern in template_patterns if pattern.search(code))
    if suspects := matched & _RANDOM_PATTERNS:
        code = _remove_prose(name, content)
        matched -= {pattern for pattern in suspects if not pattern.search(code)}
    return matched


def _remove_prose(name: str, content: bytes) -> bytes:
    """Return a text in which words such as `now` and `values` are functions, as far as known."""
    if is_template(name):
        return separate_strings(content)  # dashboards and error messages
    if _DEFAULTS_FILE.fullmatch(name):  # templates can't read it as a file, with its comments
        with suppress(AgentRejected):
            return encode_templates(_parse_yaml_map(content, name))
    return content


def encode_templates(values: dict[str, Any]) -> bytes:
    """Return values as a text to search for template functions, which `tpl` can evaluate."""
    return re.sub(rb"\\[nrt]", b" ", json.dumps(values).encode())


def is_template(name: str) -> bool:
    """Return whether Helm itself parses this file of a chart as a template."""
    return bool(_TEMPLATE_FILE.match(name))


def read_chart_files(path: Path) -> dict[str, bytes]:
    """Return the files of a directory or packed chart by their path in it. Raises AgentRejected."""
    return dict(_ChartReader().read_files(path))


def read_loaded_files(path: Path) -> dict[str, bytes]:
    """Return the files that Helm loads, with those of packed dependencies. Raises AgentRejected."""
    reader, files = _ChartReader(), dict[str, bytes]()
    loaded = set(list_chart_files(path)) if path.is_dir() else None
    for name, data in reader.read_files(path):
        if loaded is None or name in loaded:
            files.update(reader.unpack_nested(name, data))
    return files


def may_repeat_random_values(name: str, content: bytes) -> bool:
    """Return whether a file of a chart has a random function with few possible results."""
    return LOW_ENTROPY_FUNCTION in _search_file(name, content, [LOW_ENTROPY_FUNCTION])


def _read_dependency_values(metadata: dict[str, bytes]) -> Iterator[tuple[str, dict[str, Any]]]:
    for name in (name for name in metadata if name.endswith("/values.yaml")):
        with suppress(AgentRejected):  # helm reports an invalid file when it renders the chart
            yield name.removesuffix("/values.yaml"), _parse_yaml_map(metadata[name], name)


def _name_defaults(by_directory: Mapping[str, Any], metadata: dict[str, bytes]) -> dict[str, Any]:
    by_name = {}
    for directory in (directory for directory in by_directory if directory.count("/") == 1):
        with suppress(AgentRejected):
            chart = _parse_yaml_map(metadata.get(f"{directory}/Chart.yaml", b""), "Chart.yaml")
            by_name[str(chart.get("name"))] = by_directory[directory]
    entries = _parse_dependency_entries(metadata, "Chart.yaml")
    aliases = {
        str(x["alias"]): by_name.get(str(x.get("name")), {}) for x in entries if "alias" in x
    }
    return by_name | aliases


class _ChartReader:
    """Reads the files of a chart. The limits also cover its packed dependencies."""

    def __init__(self, *, has_top_directory: bool = True) -> None:
        self._skipped_levels = int(has_top_directory)
        self._bytes_left, self._files_left = MAX_CHART_BYTES, _MAX_FILES

    def read_files(self, path: Path) -> Iterator[tuple[str, bytes]]:
        """Yield the name and content of each file of a directory or packed chart."""
        if path.is_dir():
            # Helm follows links to directories. Directories count as files, so a loop hits the
            # limit.
            for directory, directories, files in os.walk(path, followlinks=True):
                directories.sort()
                self._consume_quota(0, path.name)
                for file in filter(Path.is_file, (Path(directory, name) for name in sorted(files))):
                    self._consume_quota(file.stat().st_size, path.name)
                    yield file.relative_to(path).as_posix(), file.read_bytes()
            return
        self._consume_quota(path.stat().st_size, path.name)
        yield from self._unpack(path.read_bytes(), path.name)

    def unpack_nested(self, name: str, data: bytes, depth: int = 0) -> Iterator[tuple[str, bytes]]:
        """Yield (name, content) of the file, or of each file in it if it's a `charts/*.tgz`.

        An archive counts as a directory in the names: `charts/redis.tgz/values.yaml`.
        """
        if _PACKED_DEPENDENCY.search(name):
            if depth > _MAX_DEPTH:
                raise AgentRejected(f"packed charts are nested more than {_MAX_DEPTH} levels deep")
            for inner_name, inner_data in self._unpack(data, PurePosixPath(name).name):
                yield from self.unpack_nested(f"{name}/{inner_name}", inner_data, depth + 1)
        else:
            yield name, data

    def _unpack(self, data: bytes, name: str) -> Iterator[tuple[str, bytes]]:
        """Yield the files of a packed chart, without the name of their common directory."""
        try:
            with gzip.open(io.BytesIO(data)) as file:
                content = file.read(self._bytes_left + 1)
            self._consume_quota(len(content), name)
            with tarfile.open(fileobj=io.BytesIO(content), mode="r:") as archive:
                for member in archive:
                    self._consume_quota(0, name)
                    if member.issparse():
                        raise AgentRejected(f"chart {name} has a sparse file: pack it again")
                    is_link = member.issym() or member.islnk()
                    unpacked = None if is_link else archive.extractfile(member)
                    if unpacked is not None:
                        yield self._read_path(member), unpacked.read()
                # Reject archives that Helm would read differently: `tarfile` silently stops at an
                # invalid header, and applies global PAX headers, which Helm ignores.
                if content[archive.offset :].strip(b"\0") or {*archive.pax_headers} - {"comment"}:
                    raise AgentRejected(f"chart {name} has unusual headers: pack it again")
        except (tarfile.TarError, EOFError, OSError, ValueError, zlib.error) as error:
            raise AgentRejected(f"{name} is not a packed chart: {error}") from error

    def _read_path(self, member: tarfile.TarInfo) -> str:
        """Return the path in the chart as Helm reads it, also from an archive made on Windows."""
        separator = "\\" if "\\" in member.name and self._skipped_levels else "/"
        return os.path.normpath("/".join(member.name.split(separator)[self._skipped_levels :]))

    def _consume_quota(self, size: int, name: str) -> None:
        """Count one file of `size` bytes. Raises AgentRejected if the chart exceeds a limit."""
        self._bytes_left -= size
        self._files_left -= 1
        if self._bytes_left < 0:
            raise AgentRejected(
                f"chart {name} unpacks to more than {MAX_CHART_BYTES // 1024**2} MB"
            )
        if self._files_left < 0:
            raise AgentRejected(f"chart {name} has more than {_MAX_FILES:,} files")


def _parse_yaml_map(data: bytes, name: str) -> dict[str, Any]:
    if len(data) > MAX_VALUES_BYTES:
        raise AgentRejected(f"the chart's {name} is over {MAX_VALUES_BYTES // 1024**2} MB")
    # Helm itself reads the chart's values, so a render doesn't depend on how Foretell reads them.
    load = load_documents if name.endswith("values.yaml") else load_plain_values
    try:
        documents = load(data, source=f"the chart's {name}")
    except InvalidRequest as error:
        raise AgentRejected(str(error)) from error
    value = documents[0].value if documents else {}
    if not isinstance(value, dict):
        raise AgentRejected(f"the chart's {name} is invalid: expected a map")
    check_value_count(value, f"the chart's {name}")
    return value


def check_value_count(values: dict[str, Any], source: str) -> None:
    """Raise AgentRejected for too many values: merging them would block the worker."""
    pending: list[Any] = [values]
    for _ in range(_MAX_VALUES + 1):
        value = pending.pop()
        if isinstance(value, dict | list):
            pending.extend(value.values() if isinstance(value, dict) else value)
        if not pending:
            return
    raise AgentRejected(
        f"{source} has more than {_MAX_VALUES:,} values: move large data into a file of the chart"
    )


def read_dependencies(metadata: dict[str, bytes]) -> tuple[Dependency, ...]:
    """Return a chart's dependencies, given the content of its `METADATA_FILES` by name."""
    entries = _parse_dependency_entries(metadata, "Chart.yaml")
    entries = entries or _parse_dependency_entries(metadata, "requirements.yaml")
    locked = _parse_dependency_entries(metadata, "Chart.lock")
    locked = locked or _parse_dependency_entries(metadata, "requirements.lock")
    # Names aren't unique: a chart may list redis twice, under different aliases. So pair each entry
    # with the lock file's entry at the same position. Ignore the lock file if the names differ.
    locked_names = [entry.get("name") for entry in locked]
    if locked_names != [entry.get("name") for entry in entries]:
        locked = entries
    return tuple(
        Dependency(
            name=str(entry.get("name", "")),
            repository=str(entry.get("repository") or ""),
            version=_choose_version(
                str(entry.get("version") or ""), str(locked_entry.get("version") or "")
            ),
        )
        for entry, locked_entry in zip(entries, locked, strict=True)
    )


def _choose_version(constraint: str, locked: str) -> str:
    """Return the `locked` version if Chart.yaml's `constraint` allows it, else `constraint`."""
    return locked if not constraint or is_in_range(locked, constraint) else constraint


def _parse_dependency_entries(files: Mapping[str, bytes], file_name: str) -> list[dict[str, Any]]:
    content = _parse_yaml_map(files.get(file_name, b""), file_name)
    entries = get_maps(content, "dependencies")
    for fields in (content, *entries):
        check_key_case(fields, _DEPENDENCY_FIELDS, f"the chart's {file_name}")
    return entries


def _list_vendored_names(path: str, data: bytes) -> Iterator[str]:
    """Yield `NAME` and `NAME-VERSION` of the dependency that a file in `charts/` belongs to.

    The file name of a packed chart can be ambiguous, so yield each possible `NAME`: for
    `db-2-1.0.0.tgz`, both `db` and `db-2`. If it has no version number, as in `redis-latest.tgz`,
    yield the text before each dash.
    """
    file_or_directory = path.split("/")[1]
    yield file_or_directory
    if file_or_directory.endswith(".tgz"):
        stem = file_or_directory.removesuffix(".tgz")
        yield stem
        dashes = list(re.finditer(r"-v?\d", stem)) or re.finditer("-", stem)
        yield from (stem[: dash.start()] for dash in dashes)
    elif path == f"charts/{file_or_directory}/Chart.yaml":
        chart = _parse_yaml_map(data, path)
        yield from (str(chart.get("name")), f"{chart.get('name')}-{chart.get('version')}")


def _describe_outdated_copies(chart: Path, root: Path, visited: set[Path]) -> Iterator[str]:
    """Yield a warning for each dependency whose copy in `charts/` is out of date.

    Helm and Argo CD use such a copy silently. Also checks the charts at `file://` paths.
    """
    visited.add(chart)
    files = dict(_ChartReader().read_files(chart))
    name = _extract_content(files).name
    reader = _ChartReader()
    paths = [*chart.glob("charts/[!_.]*/"), *filter(Path.is_file, chart.glob("charts/[!_.]*.tgz"))]
    copies = [copy for path in paths if (copy := _read_content(path, reader))]

    @functools.cache  # a chart can list one source under many aliases
    def has_identical_copy(source: Path) -> bool:
        return _read_content(source, _ChartReader()) in copies

    for dependency in read_dependencies(files):
        source = None
        with suppress(AgentRejected):  # the dependency is remote, or only its copy is available
            source = _find_local_chart(chart, root, dependency)
        if expected := _describe_mismatch(dependency, copies, source, has_identical_copy):
            yield (
                f"the copy of {dependency.name} in charts/ of chart {name} doesn't match "
                f"{expected}, and the plan uses that copy, as helm does: "
                "run `helm dependency update` and commit charts/"
            )
        if source and source not in visited:
            with suppress(AgentRejected):  # helm renders the copy, so its source may be invalid
                yield from _describe_outdated_copies(source, root, visited)


@dataclass(frozen=True, slots=True)
class _ChartContent:
    """The parts of a chart that are equal in its directory and in its packed copy."""

    name: str
    version: str
    app_version: str
    dependency_versions: list[str]
    files: dict[str, bytes]


def _describe_mismatch(
    dependency: Dependency,
    copies: Sequence[_ChartContent],
    source: Path | None,
    has_identical_copy: Callable[[Path], bool],
) -> str:
    """Return what the dependency's copy in `charts/` differs from, such as "its file:// source".

    Return "" if the copy is up to date, or if there is no copy.
    """
    copies = [copy for copy in copies if copy.name == dependency.name]
    if not copies:
        return ""
    if not any(is_in_range(copy.version, dependency.version or copy.version) for copy in copies):
        return "its version in Chart.yaml or Chart.lock"
    if source and not has_identical_copy(source):
        return "its file:// source"
    return ""


def _read_content(path: Path, reader: _ChartReader) -> _ChartContent | None:
    """Return the content of a directory or packed chart, or None if it isn't a valid chart."""
    with suppress(AgentRejected):
        files = dict(reader.read_files(path))
        names = files.keys() & set(list_chart_files(path)) if path.is_dir() else files
        return _extract_content({name: files[name] for name in names})
    return None


def _extract_content(files: Mapping[str, bytes]) -> _ChartContent:
    """Return a chart's content, normalized as by `helm package`."""

    def get_text(fields: dict[str, Any], key: str) -> str:
        value = fields.get(key)
        # Helm formats a number here like a map key: 1.0 becomes "1".
        return (format_json_key(value) or "") if isinstance(value, Scalar) else ""

    chart = _parse_yaml_map(files.get("Chart.yaml", b""), "Chart.yaml")
    # Packing strips `dependencies` from a v1 Chart.yaml, and adds requirements.yaml to a v2 chart.
    dependencies = _parse_dependency_entries(files, "requirements.yaml")
    if not dependencies and chart.get("apiVersion") == "v2":
        dependencies = get_maps(chart, "dependencies")
    return _ChartContent(
        name=get_text(chart, "name"),
        version=get_text(chart, "version"),
        app_version=get_text(chart, "appVersion"),
        dependency_versions=[get_text(item, "version") for item in dependencies],
        files={
            name: data.removeprefix(codecs.BOM_UTF8)
            for name, data in files.items()
            if not _CHANGED_BY_PACKING.fullmatch(name)
        },
    )


def _find_dependencies_to_pull(tree: CheckoutTree) -> dict[Dependency, ChartReference]:
    """Return the missing remote dependencies of the chart and of its local dependencies."""
    path = tree.resolve()
    return dict(_list_remote_dependencies(path, tree.root.resolve(), ())) if path.is_dir() else {}


def _list_remote_dependencies(
    chart: Path, root: Path, parents: Sequence[Path]
) -> Iterator[tuple[Dependency, ChartReference]]:
    _check_dependency_nesting(chart, parents)
    for dependency in read_chart(chart).missing_dependencies:
        name, location = dependency.name, dependency.location
        if isinstance(location, Path):
            yield from _list_remote_dependencies(
                _find_local_chart(chart, root, dependency), root, (*parents, chart)
            )
        elif location is not None and location.scheme == "oci":
            yield dependency, ChartReference(location.add_path(name), "", dependency.version)
        elif location is not None and location.scheme in HTTP_SCHEMES:
            yield dependency, ChartReference(location, name, dependency.version)


def add_dependencies(
    chart: Path, root: Path, cache: Path, pulled: PulledCharts
) -> tuple[Path, ChartInfo]:
    """Return the chart with all dependencies in `charts/`, as after `helm dependency build`.

    The repository isn't changed: if anything is missing, the result is a copy in `cache`, and
    cached charts that were unused for a week are deleted.

    Raises AgentRejected for a remote dependency that was not pulled.
    """
    info = read_chart(chart)
    if not info.missing_dependencies:
        return chart, info
    with make_staging_dir(cache) as staging_dir:
        copy = staging_dir / "chart"
        _copy_with_dependencies(chart, root, copy, pulled, (), _ChartReader())
        return _add_to_cache(copy, cache)


def store_chart(files: Mapping[str, bytes], cache: Path) -> tuple[Path, ChartInfo]:
    """Return a chart in `cache` that has these files. Raises AgentRejected if it's invalid."""
    with make_staging_dir(cache) as staging_dir:
        copy = staging_dir / "chart"
        _write_files(files.items(), copy)
        return _add_to_cache(copy, cache)


def unpack_artifact(archive: Path) -> Path:
    """Return a directory with the files of an archive in the cache. Like Flux, it skips links."""
    directory = archive.with_suffix(".files")
    if not directory.is_dir():
        with make_staging_dir(archive.parent) as staging_dir:
            copy = staging_dir / "files"
            _write_files(_ChartReader(has_top_directory=False).read_files(archive), copy)
            _move_into_cache(copy, directory)
    os.utime(directory)
    return directory


def _write_files(files: Iterable[tuple[str, bytes]], directory: Path) -> None:
    directory.mkdir(mode=0o700)
    for name, content in files:
        path = safe_join(directory, name)
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        except (FileExistsError, IsADirectoryError, NotADirectoryError):
            raise AgentRejected(f"{name} of a chart is both a file and a directory") from None


def _add_to_cache(copy: Path, cache: Path) -> tuple[Path, ChartInfo]:
    info = read_chart(copy)
    cached = cache / info.content_digest
    if not cached.is_dir():
        _move_into_cache(copy, cached)
    os.utime(cached)
    prune_charts(cache)
    return cached, info


def prune_charts(cache: Path) -> None:
    """Delete the cached charts that were unused for a week."""
    for path in cache.iterdir():
        with suppress(OSError):  # another process deleted it first
            if time.time() - path.stat().st_mtime > CACHE_TTL.total_seconds():
                remove_read_only(path)


def _copy_with_dependencies(
    chart: Path,
    root: Path,
    copy: Path,
    pulled: PulledCharts,
    parents: Sequence[Path],
    reader: _ChartReader,
) -> None:
    """Copy `chart` to `copy`, and add its missing dependencies to `charts/`, recursively."""
    _check_dependency_nesting(chart, parents)
    # Read before copying: `reader` limits the total size, so the copies can't fill the disk.
    missing = read_chart(chart, reader).missing_dependencies
    copy.mkdir(mode=0o700, parents=True)
    for name in list_chart_files(chart):
        (copy / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(chart / name, copy / name)
    charts = copy / "charts"
    local_charts: set[Path] = set()
    for dependency in missing:
        if archive_path := pulled.get(dependency):
            charts.mkdir(exist_ok=True)
            shutil.copyfile(archive_path, charts / f"{dependency.name}-{archive_path.name}")
        else:
            local_charts.add(_find_local_chart(chart, root, dependency))
    if local_charts and not parents:
        # The ignored files weren't copied, so .helmignore is no longer needed. If it stayed, Helm
        # would also apply its patterns to the dependency directories that are added below.
        (copy / HELMIGNORE).unlink(missing_ok=True)
    # Copy each dependency once, even if it's listed under several aliases. The directory's name
    # doesn't matter, because Helm reads the dependency's name from its Chart.yaml.
    for number, source in enumerate(sorted(local_charts)):
        destination = charts / f"local-{number}-{source.name}"
        _copy_with_dependencies(source, root, destination, pulled, (*parents, chart), reader)


def _check_dependency_nesting(chart: Path, parents: Sequence[Path]) -> None:
    if chart in parents or len(parents) >= _MAX_DEPTH:
        raise AgentRejected(
            f"chart {chart.name} depends on itself, or is nested {_MAX_DEPTH} dependencies deep"
        )


def _find_local_chart(chart: Path, root: Path, dependency: Dependency) -> Path:
    if not isinstance(dependency.location, Path):
        raise AgentRejected(
            f"chart {chart.name} needs {dependency.name} from "
            f"{dependency.repository or 'an unknown repository'}, which is not in its charts/ "
            "directory: run 'helm dependency build' and commit charts/, or use a packed chart"
        )
    relative = os.path.relpath(chart / dependency.location, root)
    path = safe_join_tree(root, relative)
    if not path.is_dir():
        raise AgentRejected(
            f"chart {chart.name} needs {dependency.name}, but there is no directory {relative}"
        )
    return path


def _move_into_cache(copy: Path, destination: Path) -> None:
    try:
        copy.rename(destination)
    except OSError:
        # It's not an error if another process has cached the same chart in the meantime.
        if not destination.is_dir():
            raise
