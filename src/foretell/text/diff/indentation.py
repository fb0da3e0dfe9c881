"""Find the YAML path of each line by its indentation, even inside a block scalar.

A parser sees `values.yaml` in a ConfigMap as one string, and can't read a Go template at all.
"""

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from foretell.text.diff.fields import append_key

_LINE = re.compile(r"(?P<indent> *+)(?P<dash>-(?: ++|\Z))?(?P<content>.*+)")
_PARENT_KEY = re.compile(
    r"""
    (?: "([^"]++)" | '([^']++)' | ([\w$@./*-]++) ) :
    (?: [ ]++ (?: [|>][-+\d]*+ | &\S++ ) )?   # a block scalar or an anchor
    \s*+ (?: \# .*+ )?
    """,
    re.VERBOSE,
)
"""Matches a key whose value is on the next lines."""
_NAME = re.compile(r"""name: ++(["']?)([\w./-]++)\1\s*+""")


class _Parent(NamedTuple):
    """A key or a list element, whose children are indented further than `indent`.

    Attributes:
        path: None if the line has a scalar, or isn't YAML.
        position: An element's index in its list.
    """

    indent: int
    path: str | None
    position: int = -1


def list_parent_paths(lines: Iterable[str]) -> Iterator[str | None]:
    """Yield the path of the map or list that has each line, or None if that is unknown.

    >>> lines = ["data:", "  a.yaml: |", "    jobs:", "    - name: x", "      size: 1"]
    >>> list(list_parent_paths(lines))[2:]
    ['data["a.yaml"]', 'data["a.yaml"].jobs', 'data["a.yaml"].jobs[x]']
    """
    parents = [_Parent(-1, "")]
    for line in lines:
        match = _LINE.match(line)
        assert match
        content = match["content"]
        if not match["dash"] and (not content or content.startswith(("#", "{{"))):
            yield None
            continue

        # A list may be as far to the left as its key, so its dashes count as indented.
        indent = len(match["indent"]) + bool(match["dash"])
        index = 0
        while parents[-1].indent >= indent:
            index = parents.pop().position + 1
        path = parents[-1].path
        yield path

        if match["dash"]:
            name = _NAME.fullmatch(content)
            path = None if path is None else f"{path}[{name[2] if name else index}]"
            parents.append(_Parent(indent, path, index))
        key = _PARENT_KEY.fullmatch(content)
        own_path = append_key(path, "".join(key.groups(""))) if key and path is not None else None
        if content:
            parents.append(_Parent(match.start("content"), own_path))
