"""Find the YAML and JSON files in a chart that no template reads, such as `values-prod.yaml`."""

import re
from collections.abc import Mapping, Set

from foretell.kubernetes.helm.files.metadata import find_chart_directory

_DATA_FILE = re.compile(
    r"(?!templates/|crds/|charts/|(?:Chart|requirements|values)\.yaml\Z|values\.schema\.json\Z)"
    r".*\.(?:ya?ml|json)"
)
_USE_OF_FILES = re.compile(rb'\.Files|"Files"')
_GLOB_OF_TOP_DIRECTORY = re.compile(rb"""Files\.Glob\s++["`]\*""")
READ_OF_ANY_PATH = re.compile(rb'\bFiles\b(?!\.\w{1,20}+ (?:\(printf )?"\w[\w.-]{0,100}+[/"])')
"""Matches `.Files.Get .Values.path`, but not `.Files.Get (printf "config/%s" $name)`."""


def is_data_file(path: str) -> bool:
    """Return whether a path in a chart is YAML or JSON that Helm only offers to the templates."""
    return bool(_DATA_FILE.fullmatch(path))


def find_unused_data_files(files: Mapping[str, bytes]) -> set[str]:
    """Return the data files of a chart that its templates don't seem to read.

    Such a file is usually for `helm --values`. To read a file, a chart has to use `.Files`, and
    mention the file in a template or in its default values.
    """
    candidates = {path for path in files if is_data_file(path)}
    if not candidates:
        return set()

    text = _join_readers(files)
    if b"Files" not in text:
        return candidates

    # If a value can choose any file, a comment may be the only hint at which ones.
    code = b"\n".join(line for line in text.splitlines() if not _is_comment(line))
    if not READ_OF_ANY_PATH.search(code):
        text = code
    return {path for path in candidates if not _is_mentioned(path, text)}


def select_readable_files(paths: Set[str], files: Mapping[str, bytes]) -> set[str]:
    """Return those of a chart's files that a template may read with `.Files`."""
    text = _join_readers(files)
    if not _USE_OF_FILES.search(text):
        return set()

    def is_named(path: str) -> bool:
        return _is_mentioned(path.removeprefix(find_chart_directory(path)), text)

    # With `tpl`, a file that a template reads can read further files.
    others = (path for path in files if not _is_reader(path) and _USE_OF_FILES.search(files[path]))
    if READ_OF_ANY_PATH.search(text) or any(map(is_named, others)):
        return set(paths)
    return set(filter(is_named, paths))


def _is_reader(path: str) -> bool:
    return "templates/" in path or path == "values.yaml"


def _join_readers(files: Mapping[str, bytes]) -> bytes:
    return b"\n".join(files[path] for path in filter(_is_reader, files))


def _is_comment(line: bytes) -> bool:
    return line.lstrip().startswith(b"#") and b"{{" not in line


def _is_mentioned(path: str, text: bytes) -> bool:
    # The top directory is enough, because `printf "config/%s.yaml"` can build the rest of a path.
    first_name, slash, _ = path.partition("/")
    prefix = (first_name + slash).encode(errors="replace")
    if any(delimiter + prefix in text for delimiter in (b'"', b"`", b"'", b" ")):
        return True

    # `.Files.Glob "*.json"` reads files next to Chart.yaml without naming them.
    return not slash and bool(_GLOB_OF_TOP_DIRECTORY.search(text))
