"""Hash a chart and its values, to distinguish a plain version update from any other change.

Two versions of a chart always differ in Chart.yaml, and often in their documentation and in the
names of their packed dependencies. None of that changes what the templates can do, so a chart's
fingerprint omits it. Likewise, `tag: 1.0.0` and `tag: 1.1.0` give values the same digest.
deployers/chart_updates.py compares the fingerprints.
"""

import hashlib
import re
from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Any

from foretell.frozen import Frozen
from foretell.kubernetes.deployers.chart_versions import ValuesFingerprint
from foretell.kubernetes.helm.files.data_files import find_unused_data_files
from foretell.kubernetes.helm.files.metadata import Definitions, find_chart_directory
from foretell.kubernetes.helm.templates.cluster_queries import find_queries, find_querying_helpers
from foretell.model.digest import digest
from foretell.text.nested import get_maps
from foretell.text.versions import IMAGE, VERSION

_READ_BY_HELM = re.compile(
    r"(?:Chart|requirements)\.(?:yaml|lock)|values\.(?:yaml|schema\.json)|\.helmignore"
)
_DOCS_AND_TESTS = re.compile(
    r"OWNERS|LICENSE|[^/]*\.md(?:\.gotmpl)?|(?:ci|docs|tests|unittests)/.*"
)
_QUOTED_TOP_NAME = re.compile(
    rb"""
    ["`] ( [\w.-]++/         # a directory: ci/ in "ci/%s.yaml"
         | [\w.-]++(?=["`])  # a file: "README.md"
         )
    """,
    re.VERBOSE,
)
_VERSION_KEY = re.compile(r"(?i)(?:version|tag|revision|digest|sha|sha256)\Z")
_FULL_VERSION = re.compile(r"v?\d++\.\d++\.\d++(?:[-+@]\S*+)?", re.ASCII)


class ChartFingerprint(Frozen):
    """Digests of a chart and its dependencies, without their values.

    Attributes:
        templates_digest: Covers the templates, the files that they may read, `kubeVersion`, and
            how the dependencies are included. Docs and tests count only if a template that uses
            `.Files` quotes their name or top directory.
        cluster_queries: A digest of each use of `lookup` or `.Capabilities`.
        reads_files: A template uses `.Files`.
    """

    templates_digest: str
    cluster_queries: tuple[str, ...]
    reads_files: bool


def fingerprint_chart(files: Mapping[str, bytes], definitions: Definitions) -> ChartFingerprint:
    """Return the fingerprint of a chart's files, in which a packed dependency is a directory."""
    rendered = _list_rendered_files(files)
    helpers = find_querying_helpers(files)
    # With `tpl`, any value can be a template, and so can any file that `.Files` reads.
    readers = _list_file_readers(files)

    hashes = list(_hash_settings(definitions))
    queries: list[str] = []
    for path, content in files.items():
        directory = find_chart_directory(path)
        name = path.removeprefix(directory)
        # Depth and chart identify a file across versions, as in `2:redis/templates/a.yaml`.
        location = f"{directory.count('/')}:{definitions.get(directory, {}).get('name')}/{name}"
        if path in rendered:
            hashes.append((location, hashlib.sha256(content).hexdigest()))
        if readers or path in rendered or name == "values.yaml":
            actions = find_queries(content, helpers)
            queries.extend(digest("query", location, action) for action in actions)
    reads_files = any(b".Files" in text for text in readers)
    return ChartFingerprint(digest("templates", sorted(hashes)), tuple(queries), reads_files)


def _list_rendered_files(files: Mapping[str, bytes]) -> set[str]:
    """Return the templates of a chart and its dependencies, and the files that may be data."""
    unused = find_unused_data_files(files)
    readers = _list_file_readers(files)
    quoted = {name.decode() for text in readers for name in _QUOTED_TOP_NAME.findall(text)}

    names = {path: path.removeprefix(find_chart_directory(path)) for path in files}
    return {
        path
        for path, name in names.items()
        if name not in unused and is_template_or_data(name, quoted)
    }


def _list_file_readers(files: Mapping[str, bytes]) -> list[bytes]:
    return [text for path, text in files.items() if "templates/" in path and b"Files" in text]


def is_template_or_data(name: str, quoted_top_names: Container[str] = ()) -> bool:
    """Return whether a file is a template, or data that a template may read."""
    if _READ_BY_HELM.fullmatch(name):
        return False
    if _DOCS_AND_TESTS.fullmatch(name):
        top_name = name.partition("/")[0] + "/" if "/" in name else name
        return top_name in quoted_top_names
    return True


def _hash_settings(definitions: Definitions) -> Iterator[tuple[str, str]]:
    """Yield (chart name, digest) for each `kubeVersion`, and each dependency minus its version."""
    for definition in definitions.values():
        name = str(definition.get("name"))
        if constraint := definition.get("kubeVersion"):  # helm refuses a cluster outside of it
            yield name, digest("kubeVersion", str(constraint))
        for entry in get_maps(definition, "dependencies"):
            settings = {key: value for key, value in entry.items() if key != "version"}
            yield name, digest("dependency", settings)


def fingerprint_values(all_values: Iterable[Mapping[str, Any]]) -> ValuesFingerprint:
    """Return the versions in some maps of values, in a fixed order, and a digest of the rest."""
    versions: list[str] = []

    def remove_versions(value: object, key: str) -> object:
        if isinstance(value, dict):
            return {name: remove_versions(value[name], name) for name in sorted(value)}
        if isinstance(value, list):
            return [remove_versions(item, key) for item in value]
        if _is_version(value, key):
            versions.append(str(value))
            return ["version"]  # the same placeholder for every version
        return value

    remainder = [remove_versions(dict(values), "") for values in all_values]
    return ValuesFingerprint(digest("values", remainder), tuple(versions))


def _is_version(value: object, key: str) -> bool:
    """Return whether a value is a version, an image with a version, or an image's digest."""
    if _VERSION_KEY.search(key):
        return isinstance(value, str | float) and value != ""  # YAML reads `tag: 1.2` as a float
    if not isinstance(value, str):
        return False
    image = IMAGE.fullmatch(value)
    return bool(VERSION.search(image["tag"]) if image else _FULL_VERSION.fullmatch(value))
