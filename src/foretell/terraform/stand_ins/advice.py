"""Word the message for opened stand-ins, with the comments that add them to the stack."""

import os
import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Final

from foretell.terraform.names import UNIT_FILE
from foretell.terraform.stack import Stack
from foretell.text.paths import join, list_parents
from foretell.text.wording import join_names

_MAX_NAMES: Final = 5
_SPECIAL_CHARACTERS: Final = re.compile(r"[^\w.@+/-]++")
"""A `# reads` comment can't have spaces, for example. A wildcard stands for them."""
_WORD: Final = re.compile(r"[\w.@+/-]++")


def describe_opened_files(stack: Stack, paths: Collection[str]) -> str:
    """Return which files the stack lacks, and how to add them."""
    groups = _group_paths(stack, paths)
    comments = [f"`# reads {_format_path(path, stack.module)}`" for path in groups]
    file = join(stack.module, UNIT_FILE) if stack.unit else f"a .tf file in {stack.module or '.'}"
    return (
        f"a tool that this stack runs opens {join_names(groups, _MAX_NAMES)}, which the stack's "
        f"files don't include. Add {join_names(comments, _MAX_NAMES)} to {file}"
    )


def find_named_paths(error: str, tree: Path, directories: Iterable[str]) -> set[str]:
    """Return the paths in `tree` that an error may name, if a tool has run in `directories`.

    A name without a slash doesn't count, because most errors of Terraform have `main.tf`.

    >>> find_named_paths("on main.tf: cannot open ../a.txt.", Path("/copy"), ["live/app"])
    {'live/a.txt'}
    """
    names = [word.rstrip(".") for word in _WORD.findall(error) if "/" in word]
    paths = (tree / directory / name for directory in directories for name in names)
    return {os.path.relpath(os.path.realpath(path), tree) for path in paths}


def _group_paths(stack: Stack, paths: Collection[str]) -> list[str]:
    """Replace several paths with their common directory, unless that contains the root module."""
    module_and_parents = {stack.module, *list_parents(stack.module)}
    groups = defaultdict(list)
    for path in paths:
        parents = (parent for parent in list_parents(path) if parent not in module_and_parents)
        groups[min(parents, key=len, default=path)].append(path)
    return sorted(map(posixpath.commonpath, groups.values()))


def _format_path(path: str, module: str) -> str:
    """Return a path as a comment in the root module has to name it.

    >>> _format_path("data/my list.txt", "live/app"), _format_path("live/app/dns", "live/app")
    ('../../data/my*list.txt', './dns')
    """
    relative = _SPECIAL_CHARACTERS.sub("*", posixpath.relpath(f"/{path}", f"/{module}"))
    return relative if relative.startswith("../") else f"./{relative}"
