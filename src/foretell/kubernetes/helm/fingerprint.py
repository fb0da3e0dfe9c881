"""Reduce a chart and its values to what tells a plain version update from any other change.

Two versions of a chart always differ in Chart.yaml, and often in their documentation and in the
names of their packed dependencies. None of that changes what the templates can do.
"""

import hashlib
import posixpath
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from foretell.kubernetes.diff.releases import ValuesFingerprint
from foretell.model.digest import digest
from foretell.text.nested import find_strings, get_maps
from foretell.text.versions import IMAGE, VERSION

_CHART_DIRECTORY = re.compile(r"(?>charts/[^/]++/)*+")
_NOT_FOR_TEMPLATES = re.compile(
    r"(?:Chart|requirements)\.(?:yaml|lock)|values\.(?:yaml|schema\.json)|\.helmignore|OWNERS"
    r"|LICENSE|[^/]*\.md(?:\.gotmpl)?|(?:ci|docs|tests|unittests)/.*"
)
"""Helm reads these files itself, or they only document or test the chart."""
_DATA_FILE = re.compile(
    r"(?!templates/|crds/|charts/|(?:Chart|requirements|values)\.yaml\Z|values\.schema\.json\Z)"
    r".*\.(?:ya?ml|json)"
)
_GLOB_OF_TOP_DIRECTORY = re.compile(rb"""Files\.Glob\s++["`]\*""")
_LITERAL = rb'"(?>[^"\\\n]|\\.)*+"?|`[^`]*+`?|/\*(?>[^*]|\*(?!/))*+(?:\*/)?' + rb"|'[^'\n]*+'?"
ACTION = re.compile(rb"\{\{(?>" + _LITERAL + rb"|[^}]|\}(?!\}))*+")
"""Matches from `{{` to its `}}`. A string or a comment in between can have those braces too."""
_GO_COMMENT = re.compile(rb"\{\{(?:- )?/\*(?>[^*]|\*(?!/))*+(?:\*/(?: -)?\}\})?")
_QUERY = re.compile(rb"(?<![.$\w])lookup\b|\bCapabilities\b")
_DEFINITION = re.compile(rb'\bdefine\s++"([^"\n]{1,200}+)"')
_HELPER_CALL = re.compile(rb'\b(?:include|template)\s++"([^"\n]{1,200}+)"')
_VERSION_KEY = re.compile(r"(?i)(?:version|tag|revision|digest|sha|sha256)\Z")
_FULL_VERSION = re.compile(r"v?\d++\.\d++\.\d++(?:[-+@]\S*+)?", re.ASCII)


@dataclass(frozen=True, slots=True)
class ChartFingerprint:
    """What a chart and its dependencies can do, apart from their values.

    `templates_digest` covers the templates, the files that they may read, and how the dependencies
    are included. `cluster_queries` identifies each use of `lookup` or `.Capabilities`.
    """

    templates_digest: str = ""
    cluster_queries: tuple[str, ...] = ()
    code_digest: str = ""
    """Like `templates_digest`, but the same after an edit of a comment or of NOTES.txt."""


def fingerprint_chart(
    files: Mapping[str, bytes], definitions: Mapping[str, Mapping[str, Any]]
) -> ChartFingerprint:
    """Return the fingerprint of a chart's files, in which a packed dependency is a directory.

    `definitions` has the content of each Chart.yaml by its directory.
    """
    parts: list[tuple[str, str]] = []
    code: dict[tuple[str, str], str] = {}
    queries: list[str] = []
    unused, helpers = find_unused_data_files(files), _find_asking_helpers(files)
    # With `tpl`, any value can be a template, and so can any file that `.Files` reads.
    reads_files = any(
        b"Files" in content for path, content in files.items() if "templates/" in path
    )
    for path, content in files.items():
        directory = _CHART_DIRECTORY.findall(path)[0]
        name = path.removeprefix(directory)
        location = f"{directory.count('/')}:{definitions.get(directory, {}).get('name')}/{name}"
        is_code = not (_NOT_FOR_TEMPLATES.fullmatch(name) or name in unused)
        if is_code:
            parts.append((location, hashlib.sha256(content).hexdigest()))
            if name.startswith("templates/"):
                text = b"" if name == "templates/NOTES.txt" else remove_comments(content)
                code[parts[-1]] = hashlib.sha256(text).hexdigest()
        if is_code or reads_files or name == "values.yaml":
            queries += (digest("query", location, x) for x in _find_queries(content, helpers))
    for definition in definitions.values():
        if constraint := definition.get("kubeVersion"):  # helm refuses a cluster outside of it
            parts.append((str(definition.get("name")), digest("kubeVersion", str(constraint))))
        for entry in get_maps(definition, "dependencies"):
            settings = {key: value for key, value in entry.items() if key != "version"}
            parts.append((str(definition.get("name")), digest("dependency", settings)))
    code_digest = digest("code", sorted((part[0], code.get(part, part[1])) for part in parts))
    return ChartFingerprint(digest("templates", sorted(parts)), tuple(queries), code_digest)


def remove_comments(template: bytes) -> bytes:
    """Return a template without the comments of Go and YAML, and without empty lines."""
    lines, may_be_in_scalar = [], False
    for line in _GO_COMMENT.sub(b"", template).splitlines():
        before, separator, comment = line.partition(b"#")
        is_comment = separator and not before[-1:].strip() and b"{{" not in comment
        is_quoted = before.count(b'"') % 2 or before.count(b"'") % 2
        if is_comment and not is_quoted and not (may_be_in_scalar and before):
            line = before.rstrip()
        may_be_in_scalar = may_be_in_scalar or line.rstrip(b"+- 0123456789").endswith((b"|", b">"))
        if line.strip():
            lines.append(line)
    return b"\n".join(lines)


def is_data_file(path: str) -> bool:
    """Return whether a path in a chart is YAML or JSON that Helm only offers to the templates."""
    return bool(_DATA_FILE.fullmatch(path))


def find_unused_data_files(files: Mapping[str, bytes]) -> set[str]:
    """Return the YAML and JSON files of a chart that its templates don't seem to read.

    Such a file is usually for `helm --values`. A template reads a file through `.Files`, and has
    the file's name or its directory in its own text or in the default values.
    """
    candidates = [path for path in files if is_data_file(path)]
    if not candidates:
        return set()
    readers = (path for path in files if "templates/" in path or path == "values.yaml")
    text = b"\n".join(files[path] for path in readers)
    if b"Files" not in text:
        return set(candidates)
    unused = set()
    for path in candidates:
        directory, separator, _ = path.partition("/")
        start = (directory + separator).encode(errors="replace")
        is_named = any(before + start in text for before in (b'"', b"`", b"'", b" "))
        if not (is_named or (not posixpath.dirname(path) and _GLOB_OF_TOP_DIRECTORY.search(text))):
            unused.add(path)
    return unused


def find_value_queries(values: Mapping[str, Any]) -> tuple[str, ...]:
    """Identify each use of `lookup` or `.Capabilities` in values, which `tpl` would run."""
    templates = (text.encode(errors="replace") for text in find_strings(values) if "{{" in text)
    return tuple(digest("query", query) for text in templates for query in _find_queries(text))


def _find_queries(content: bytes, helpers: frozenset[bytes] = frozenset()) -> Iterator[str]:
    """Yield each action that asks the cluster, or that calls one of these `helpers`."""
    if b"{{" not in content:  # much faster than the patterns, for megabytes of CRDs
        return
    if not (_QUERY.search(content) or helpers.intersection(_HELPER_CALL.findall(content))):
        return
    for action in ACTION.findall(content):
        code = action.strip(b"{- \t\r\n")
        asks = _QUERY.search(code) or helpers.intersection(_HELPER_CALL.findall(code))
        if asks and not code.startswith(b"/*"):
            yield " ".join(code.decode(errors="replace").split())


def _find_asking_helpers(files: Mapping[str, bytes]) -> frozenset[bytes]:
    """Return the named templates that ask the cluster, themselves or through others."""
    pending, callers = [], defaultdict[bytes, list[bytes]](list)
    for content in (content for path, content in files.items() if "templates/" in path):
        _, *parts = _DEFINITION.split(content)
        for name, body in zip(parts[::2], parts[1::2], strict=True):
            if any(_find_queries(body)):
                pending.append(name)
            for called in _HELPER_CALL.findall(body):
                callers[called].append(name)
    helpers = set()
    while pending:
        name = pending.pop()
        helpers.add(name)
        pending += callers.pop(name, ())
    return frozenset(helpers)


def fingerprint_values(all_values: Iterable[Mapping[str, Any]]) -> ValuesFingerprint:
    """Return the versions in some maps of values, in a fixed order, and a digest of the rest."""
    versions: list[str] = []

    def remove_versions(value: Any, key: str) -> Any:
        if isinstance(value, dict):
            return {name: remove_versions(value[name], name) for name in sorted(value)}
        if isinstance(value, list):
            return [remove_versions(item, key) for item in value]
        if _is_version(value, key):
            versions.append(str(value))
            return ["version"]
        return value

    remainder = [remove_versions(dict(values), "") for values in all_values]
    return ValuesFingerprint(digest("values", remainder), tuple(versions))


def _is_version(value: Any, key: str) -> bool:
    """Return whether a value is a version, an image with a version, or an image's digest."""
    if _VERSION_KEY.search(key):
        return isinstance(value, str | float) and value != ""
    if not isinstance(value, str):
        return False
    image = IMAGE.fullmatch(value)
    return bool(VERSION.search(image["tag"]) if image else _FULL_VERSION.fullmatch(value))
