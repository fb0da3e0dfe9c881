"""Classify the changed files of a repository by their role in a chart, and find the real edits.

Paths are relative to the repository. These functions read a pull request's files, so they run in
the sandbox.
"""

import posixpath
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path

from foretell.errors import AgentRejected, ForetellError
from foretell.frozen import Frozen
from foretell.kubernetes.deployers.chart_versions import ClusterRead
from foretell.kubernetes.helm.files.metadata import parse_chart_file
from foretell.kubernetes.helm.fingerprint import is_template_or_data
from foretell.kubernetes.helm.templates.actions import remove_comments
from foretell.kubernetes.helm.templates.features import CLUSTER_READS
from foretell.kubernetes.helm.value_uses import HELPER_START, MANIFEST_TEMPLATE
from foretell.model.sides import Sides
from foretell.system.cache_keys import encode
from foretell.system.tree import safe_join
from foretell.text.paths import is_yaml_name, join, list_parents
from foretell.text.yaml import load_documents


class FileRole(Enum):
    """How a file affects the objects of its chart."""

    TEMPLATE = auto()
    """Its effect is limited to the objects that it renders."""
    HELPER = auto()
    """It defines named templates, so it can affect any object."""
    VALUES = auto()
    """A values file, or a file in `crds/`: neither has logic."""
    DATA = auto()
    """Only a template that uses `.Files` can read it."""
    OTHER = auto()
    """Documentation, tests and the like."""
    PACKAGING = auto()
    """Chart.yaml and the like, and all files of a vendored chart that gets a new version."""


class ChartFile(Frozen):
    """A changed file of a chart.

    Attributes:
        chart: The directory of the nearest Chart.yaml, which may be that of a dependency.
        cluster_reads: The queries in the text of a template, in either revision.
        edits_app_version: It's a Chart.yaml with another `appVersion`, and isn't vendored.
    """

    role: FileRole
    chart: str = ""
    cluster_reads: tuple[ClusterRead, ...] = ()
    edits_app_version: bool = False


def classify_chart_files(roots: Sides[Path], paths: Iterable[str]) -> dict[str, ChartFile]:
    """Classify those of the files that are in the directory of a chart or of a dependency."""
    files = {}
    for path in paths:
        chart = next((parent for parent in list_parents(path) if _is_chart(roots, parent)), None)
        if chart is None:
            continue

        role = _choose_role(posixpath.relpath(path, chart or "."))
        edits_app_version = False
        if _is_vendored_update(roots, chart):
            role = FileRole.PACKAGING
        elif path == join(chart, "Chart.yaml"):
            versions = {_read_field(root, chart, "appVersion") for root in roots}
            edits_app_version = len(versions - {None}) > 1

        reads = []
        if role is FileRole.TEMPLATE:
            code = b"\n".join(remove_comments(_read(root, path) or b"") for root in roots)
            reads = [read for read, feature in CLUSTER_READS.items() if feature.is_used_in(code)]
            if HELPER_START.search(code):
                role = FileRole.HELPER
        files[path] = ChartFile(role, chart, tuple(reads), edits_app_version)
    return files


def _choose_role(name: str) -> FileRole:
    """Return the role of a file, given its path in the chart.

    >>> [_choose_role(name).name for name in ("templates/_a.tpl", "files/a.conf", "README.md")]
    ['HELPER', 'DATA', 'OTHER']
    """
    if name == "values.yaml" or name.startswith("crds/"):
        return FileRole.VALUES
    if name.startswith(("Chart.", "requirements.", "charts/")):
        return FileRole.PACKAGING
    if name.endswith("/NOTES.txt") or not is_template_or_data(name):
        return FileRole.OTHER
    if name.startswith("templates/"):
        return FileRole.TEMPLATE if MANIFEST_TEMPLATE.search(name) else FileRole.HELPER
    return FileRole.DATA


def _is_chart(roots: Sides[Path], directory: str) -> bool:
    return any(_read(root, join(directory, "Chart.yaml")) is not None for root in roots)


def _is_vendored_update(roots: Sides[Path], chart: str) -> bool:
    """Return whether a chart is an unpacked copy, of which the change has another version."""
    versions = {_read_field(root, chart, "version") for root in roots}
    grandparent, parent = posixpath.split(posixpath.dirname(chart))
    is_subchart = parent == "charts" and _is_chart(roots, grandparent) and None not in versions
    # Kustomize unpacks the charts that it downloads into `charts/NAME-VERSION/NAME`.
    is_download = any(parent.endswith(f"-{version}") for version in versions if version)
    return len(versions) > 1 and (is_subchart or is_download)


def _read_field(root: Path, chart: str, key: str) -> str | None:
    """Return a field of Chart.yaml as text, or None if the file is missing or invalid."""
    content = _read(root, join(chart, "Chart.yaml"))
    with suppress(AgentRejected):
        if content is not None:
            return str(parse_chart_file({"Chart.yaml": content}, "Chart.yaml").get(key))
    return None


def select_edited(roots: Sides[Path], paths: Iterable[str]) -> set[str]:
    """Return the files that differ in more than their comments, their YAML style or their name."""
    edited = set()
    removed, added = defaultdict[bytes, set[str]](set), defaultdict[bytes, set[str]](set)
    for path in paths:
        old, new = (_normalize(path, _read(root, path) or b"") for root in roots)
        if old and new and old != new:
            edited.add(path)
        elif old != new:
            (removed if old else added)[old or new].add(path)

    for content in removed.keys() ^ added.keys():  # the others are renamed
        edited |= removed[content] | added[content]
    return edited


def _normalize(path: str, text: bytes) -> bytes:
    """Return the part of a file that can affect a render, which may be nothing."""
    if "/templates/" in f"/{path}":
        code = remove_comments(text)
        # Helm doesn't print the output of `_a.yaml`, so renaming it to `a.yaml` is an edit.
        is_helper = posixpath.basename(path).startswith("_")
        return b"_" + code if is_helper and code else code
    if is_yaml_name(path):
        with suppress(ForetellError):
            documents = (document.value for document in load_documents(text, source=path))
            return "".join(encode(value) for value in documents if value is not None).encode()
    return text


def _read(root: Path, path: str) -> bytes | None:
    with suppress(AgentRejected, OSError):
        return safe_join(root, path).read_bytes()
    return None
