"""Read the values files of releases as helm does.

In a deployment, helmfile only evaluates a file's templates, and helm parses the text. To embed the
values in its output, helmfile parses it itself, with another YAML library. So Foretell takes plain
files from the copy, and makes helmfile embed the text of each template instead of its values:

1. `helmfile build` lists the values files of each release.
2. `wrap_templates` renames `web.yaml.gotmpl`, and puts a wrapper in its place.
3. `helmfile build --embed-values` evaluates the wrapper, which outputs the text as base64.
4. `embed_values` decodes and parses that text.

`copy` is always the root of the checkout's copy in which helmfile runs.
"""

import base64
import glob
import json
import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected, AmbiguousYaml, InvalidRequest, NotRenderable
from foretell.frozen import Frozen
from foretell.kubernetes.file_search import read_input_text
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.artifacts import is_ignored_by_git
from foretell.kubernetes.sources.problems import (
    MissingFile,
    RenderProblem,
    make_placeholder_problem,
)
from foretell.kubernetes.sources.specs import PLACEHOLDER_PREFIX
from foretell.model.digest import digest
from foretell.system.cache_keys import encode
from foretell.system.reads import Reads
from foretell.system.tree import safe_join
from foretell.text.yaml import load_plain_values

ORIGINAL_SUFFIX = ".original"
UNREADABLE_KEY = "foretell: unreadable values"
"""The extra field of a release that holds its `UnreadableValues`."""
REQUIRED_FILES_KEY = "foretell: required files"
"""The extra field of a release that lists the paths of the values files that must exist."""
_WORD = re.compile(r"""[^\s"',\[\]]++""")
_VALUES_FIELDS = ("values", "secrets")
_REFERENCE = rf"ref\+|{PLACEHOLDER_PREFIX}[\w%]{{1,40}}://"
"""If a file has a secret reference, helmfile parses it in a deployment too."""
_TEXT_KEY = "foretellText"
_PARSED_KEY = "parsed"
_WRAPPER = """\
{{- $text := tpl (readFile %(path)s) . }}
{{- if hasSuffix "releaseTemplateData" (typeOf .) }}
%(text_key)s: {{ b64enc $text | quote }}
%(parsed_key)s: {{ if regexMatch `%(reference)s` $text }}{{ fromYaml $text | toJson }}{{ end }}
{{- else }}{{ $text }}{{ end -}}
"""
"""Outputs base64 only for a release (`releaseTemplateData` in helmfile 1.5.2). An environment can
use the same file, and must get its real values."""


class State(Frozen):
    """One helmfile, with its bases merged and its templates evaluated."""

    file: str
    fields: Fields


class UnreadableValues(Frozen):
    """Why a release's values can't be read, their `files`, and a `digest` of their content."""

    error: NotRenderable | InvalidRequest
    files: tuple[str, ...]
    digest: str


def has_prepare_hook(fields: Fields) -> bool:
    """Return whether a hook runs before the render, so that it may generate missing files."""
    events = (event for hook in fields.get_maps("hooks") for event in hook.get_strs("events"))
    return any(event.startswith("prepare") for event in events)


def create_missing_files(
    root: Path, copy: Path, states: Sequence[State], *, has_placeholders: bool
) -> dict[str, RenderProblem]:
    """Create empty values files for missing ones, which would fail the run for all releases.

    If a deployment chooses another path, an empty file would hide the edits of the real one. So
    none is created if the helmfile `has_placeholders`, and a computed path gets one only if it
    isn't expected in git. A release with `installed: false` is exempt: a deployment never opens
    its files, but `--embed-values` does.

    Returns:
        The problem of each created file, by its path in the checkout `root`.
    """
    reads = Reads(root.resolve())
    paths = set[str]()
    deployed = set[str]()
    computed = set[str]()
    may_generate_files = False
    for state in states:
        words = set(_WORD.findall(read_input_text(root, state.file)))
        releases = state.fields.get_maps("releases")
        may_generate_files |= any(map(has_prepare_hook, (state.fields, *releases)))
        for release in releases:
            entries = _map_required_files(state, release)
            paths.update(entries)
            if release.value.get("installed") is not False:
                deployed.update(entries)
                computed.update(path for path, entry in entries.items() if entry not in words)
    if has_placeholders:
        paths -= deployed

    problems = {}
    for path in sorted(paths):
        with suppress(AgentRejected, OSError):  # helmfile will report the error
            file = safe_join(copy, path)
            if os.path.lexists(file):
                continue
            is_expected = may_generate_files or is_ignored_by_git(reads, path)
            if path in computed and not is_expected:
                continue

            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text("{}\n")
            problems[path] = make_placeholder_problem(
                f"{path} doesn't exist: check the path", MissingFile(path), is_expected=is_expected
            )
    return problems


def _map_required_files(state: State, release: Fields) -> dict[str, str]:
    """Map the path of each file that `--embed-values` requires to its entry, except for globs."""
    if release.get_str("missingFileHandler") not in ("", "Error"):
        return {}

    directory = os.path.dirname(state.file)
    prefix = release.get_str("valuesPathPrefix")
    return {
        os.path.normpath(os.path.join(directory, prefix + entry)): prefix + entry
        for key in _VALUES_FIELDS
        for entry in release.value.get(key) or ()
        if isinstance(entry, str) and set(prefix + entry).isdisjoint("*?[:")  # `:` is in URLs
    }


def wrap_templates(copy: Path, states: Sequence[State]) -> None:
    """Replace each values template in the copy with one whose only value is its text."""
    files = set[Path]()
    for state in states:
        for release in state.fields.get_maps("releases"):
            for key in _VALUES_FIELDS:
                layers = _list_layers(copy, state, release, key)
                files.update(layer for layer in layers if isinstance(layer, Path))

    for path in files:
        if path.suffix == ".gotmpl":
            original = path.rename(f"{path}{ORIGINAL_SUFFIX}")
            parameters = {
                "path": json.dumps(str(original), ensure_ascii=False),
                "text_key": _TEXT_KEY,
                "parsed_key": _PARSED_KEY,
                "reference": _REFERENCE,
            }
            path.write_text(_WRAPPER % parameters)


def embed_values(
    copy: Path, states: Sequence[State], embedded_states: Sequence[State]
) -> list[State]:
    """Return the states with the content of each values file in place of its name.

    `embedded_states` are the same states, built with `--embed-values` after `wrap_templates`.
    A release whose values are unknown or invalid gets `UNREADABLE_KEY`. Raises NotRenderable if the
    releases are unknown.
    """
    results = []
    for state, embedded_state in _pair(states, embedded_states):
        pairs = _pair(state.fields.get_maps("releases"), embedded_state.fields.get_maps("releases"))
        releases = [_embed_release(copy, state, release, embedded) for release, embedded in pairs]
        results.append(State(state.file, Fields({**state.fields.value, "releases": releases})))
    return results


def _embed_release(copy: Path, state: State, release: Fields, embedded: Fields) -> dict[str, Any]:
    fields = dict(release.value)
    fields.pop(UNREADABLE_KEY, None)  # only this function may set it
    fields[REQUIRED_FILES_KEY] = []
    # A deployment falls back to the top-level handler, which `--embed-values` ignores.
    handler = release.get_str("missingFileHandler") or state.fields.get_str("missingFileHandler")
    if handler in ("", "Error"):
        fields[REQUIRED_FILES_KEY] = list(_map_required_files(state, release))

    files: list[str] = []
    try:
        for key in filter(release.value.get, _VALUES_FIELDS):
            layers = list(_list_layers(copy, state, release, key))
            files += (str(layer.relative_to(copy)) for layer in layers if isinstance(layer, Path))
            fields[key] = [
                _read(copy, layer, embedded_layer) if isinstance(layer, Path) else layer
                for layer, embedded_layer in _pair(layers, embedded.get_maps(key))
            ]
    except (NotRenderable, InvalidRequest) as error:
        values_digest = digest("values", encode(embedded.pick(*_VALUES_FIELDS)))
        unreadable = UnreadableValues(error, tuple(files), values_digest)
        return {**fields, "values": [], "secrets": [], UNREADABLE_KEY: unreadable}
    return fields


def _list_layers(copy: Path, state: State, release: Fields, key: str) -> Iterator[Any]:
    """Yield each inline map, and the path of each file that exists."""
    directory = glob.escape(str((copy / state.file).parent))
    for entry in release.value.get(key) or ():
        if not isinstance(entry, str):
            yield entry
            continue

        pattern = release.get_str("valuesPathPrefix") + entry
        if "[" in pattern or "\\" in pattern:  # Go and Python match these differently
            raise NotRenderable(f"{state.file}: [ or \\ in a values file's name isn't supported")
        matches = glob.glob(os.path.normpath(os.path.join(directory, pattern)), include_hidden=True)
        for match in map(Path, matches):
            with suppress(AgentRejected):  # helmfile can't read outside of the copy either
                if match.suffix != ORIGINAL_SUFFIX:
                    yield safe_join(copy, str(match.parent)) / match.name


def _read(copy: Path, path: Path, embedded: Fields) -> Any:
    source = str(path.relative_to(copy))
    if path.suffix != ".gotmpl":
        return _parse(safe_join(copy, source).read_bytes(), source, embedded)

    text = base64.b64decode(embedded.get_str(_TEXT_KEY))
    # A template that includes another one with `readFile` gets the wrapper instead of its text.
    if _TEXT_KEY not in embedded or _TEXT_KEY.encode() in text:
        raise NotRenderable(f"{source}: including a release's values template isn't supported")
    return _parse(text, f"the output of {source}", embedded.get_map(_PARSED_KEY))


def _parse(text: bytes, source: str, embedded_values: Fields) -> Any:
    documents = load_plain_values(text, source=source)
    if not documents:
        return {}

    values = documents[0].value
    location = f"{source}, line {documents[-1].line}"
    if len(documents) > 1:
        raise AmbiguousYaml.at(location, "a second document of values")
    if not isinstance(values, dict):
        raise InvalidRequest(f"{location}: expected a map")
    if re.search(_REFERENCE.encode(), text) and values != embedded_values.value:
        raise AmbiguousYaml.at(location, "an unquoted `no` or date beside a secret reference")
    return values


def _pair[A, B](first: Sequence[A], second: Sequence[B]) -> Iterator[tuple[A, B]]:
    if len(first) != len(second):
        raise NotRenderable("helmfile failed: two runs found different releases or values files")
    return zip(first, second, strict=True)
