"""Find the templates whose output may depend on a file in Git LFS.

A template can parse or hash the placeholder, so its objects needn't contain it:

    checksum: {{ .Files.Get "files/model.bin" | sha256sum }}

So this searches the text of the templates for the file's path, or for the key of a value that has
the placeholder, and follows `include` from there.
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from foretell.kubernetes.helm.files.archives import read_loaded_files
from foretell.kubernetes.helm.files.metadata import find_chart_directory
from foretell.kubernetes.helm.templates.actions import remove_comments
from foretell.kubernetes.helm.templates.features import is_template
from foretell.kubernetes.helm.value_uses import HELPER_START
from foretell.text.lfs import PLACEHOLDER
from foretell.text.nested import find_scalars

_FILE_READ = re.compile(rb'[."]Files\b(?:\.\w++ ++(?:\(printf ++)?["`]([^"`*?\[{%\n]{0,200}+))?')
"""Captures the fixed start of the path, which is empty if the template computes all of it."""
_FIELD = re.compile(rb'[."]([\w-]++)')
_STRING = re.compile(rb'"([^"\n]{0,200}+)"')
_SOURCE_COMMENT = re.compile(r"(?m)^# Source: [^/\n]++/(.++)")


def find_placeholder_keys(values: Mapping[str, Any]) -> list[str]:
    r"""Return the last key of each value that has the placeholder.

    >>> find_placeholder_keys({"db": {"dumps": ["git-lfs-content-not-available\n"], "size": 1}})
    ['dumps']
    """
    placeholder = PLACEHOLDER.decode().strip()
    return [
        next(step for step in reversed(path) if isinstance(step, str))
        for path, value in find_scalars(values)
        if isinstance(value, str) and placeholder in value
    ]


def find_pointer_readers(chart: Path, keys: Iterable[str], output: str) -> frozenset[str]:
    """Return the templates that may read a placeholder, and have an object in helm's `output`."""
    files = read_loaded_files(chart)
    pointers = [
        _strip_chart(path).encode(errors="replace") for path in files if files[path] == PLACEHOLDER
    ]
    fields = {key.encode(errors="replace") for key in keys}

    pending = []
    callers = defaultdict[bytes, list[bytes]](list)
    for path in filter(is_template, files):
        # Names and bodies alternate. A body extends to the next `define`, so it may contain the
        # rest of the template too.
        code = remove_comments(files[path])
        _, *parts = HELPER_START.split(code)
        for name, body in (*zip(parts[::2], parts[1::2], strict=True), (_identify(path), code)):
            starts = tuple(_FILE_READ.findall(body))
            reads_file = any(pointer.startswith(starts) for pointer in pointers)
            if reads_file or not fields.isdisjoint(_FIELD.findall(body)):
                pending.append(name)
            # A string may name a helper, or a template: `print $.Template.BasePath "/a.yaml"`.
            for text in _STRING.findall(body):
                callers[posixpath.basename(text)].append(name)

    readers = set()
    while pending:
        name = pending.pop()
        readers.add(name)
        pending += callers.pop(posixpath.basename(name), ())
    return frozenset(path for path in _SOURCE_COMMENT.findall(output) if _identify(path) in readers)


def _identify(path: str) -> bytes:
    """Return a template's path without the name of its dependency, which may have an alias."""
    depth = find_chart_directory(path).count("/")
    return f"{depth}:{_strip_chart(path)}".encode(errors="replace")


def _strip_chart(path: str) -> str:
    return path.removeprefix(find_chart_directory(path))
