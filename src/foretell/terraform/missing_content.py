"""Refuse a stack that reads content which Foretell's checkouts don't have.

They have a pointer in place of each file of Git LFS, and an empty directory for each submodule.
Terraform would deploy the pointer, or destroy the resources that it made from the submodule.
Foretell fetches neither, because a pull request can choose their URLs.
"""

import posixpath
import re
from collections.abc import Set
from pathlib import Path

from foretell.errors import AgentRejected
from foretell.system.tree import is_empty_directory
from foretell.terraform.graph.configuration import (
    CONFIGURATION_SUFFIXES,
    VAR_FILE_SUFFIXES,
)
from foretell.terraform.graph.expressions import UNKNOWN, may_be_equal
from foretell.terraform.stack import Stack
from foretell.text.paths import list_parents

_POINTER = b"version https://git-lfs.github.com/spec/"
"""The start of a pointer file (Git LFS, "Specification")."""
_DOCUMENTATION = re.compile(r"(?i)\.(?:png|jpe?g|gif|svg|webp|pdf|drawio|vsdx|psd|mp4|mov)\Z")
_PROSE = re.compile(r"(?m)^[ \t]*+(?:#|//|description\b).*+")
_WORD = re.compile(r"[\w./-]++")
_PATH_PART = re.compile(r'(?<=["/}])[^"/{}$\n]++(?=["/${])')


def require_content(stack: Stack) -> None:
    """Raise AgentRejected if the stack may read a file of Git LFS, or a submodule."""
    for path in stack.files:
        if is_empty_directory(stack.tree / path):
            if _may_read(stack, f"{path}/{UNKNOWN}"):
                raise AgentRejected(
                    f"the stack reads the submodule {path}, which Foretell doesn't check out. "
                    "Commit its files, or load them as a module with a `git::` source"
                )
        elif _is_pointer(stack.tree / path):
            is_picture = _DOCUMENTATION.search(path) and not _may_read(stack, path)
            if not is_picture:
                raise AgentRejected(
                    f"{path} is in Git LFS, so Terraform would get only a pointer to it. Commit "
                    "the file itself, or move it out of the stack, for example to a bucket"
                )


def _is_pointer(path: Path) -> bool:
    if path.is_symlink() or not path.is_file():  # the stack also has the target of a link
        return False
    with path.open("rb") as file:
        return file.read(len(_POINTER)) == _POINTER


def _may_read(stack: Stack, path: str) -> bool:
    """Return False if a path is only in a module's directory, and no code names a part of it."""
    named = _list_named_parts(stack)
    # In `file("${path.module}/${name}")`, the name comes from other code, such as a wildcard.
    has_wildcard = any(part.endswith(("*", "*.")) for part in named)
    patterns = (x for x in stack.read_paths if has_wildcard or not x.endswith(UNKNOWN))
    if any(may_be_equal(pattern, path) for pattern in patterns):
        return True
    suffixes = *CONFIGURATION_SUFFIXES, "terragrunt.hcl"
    modules = {posixpath.dirname(file) for file in stack.files if file.endswith(suffixes)}
    module = next((directory for directory in list_parents(path) if directory in modules), None)
    if module is None:  # the stack has it only because something refers to it
        return True
    parts = *path.removeprefix(module).split("/"), posixpath.splitext(path)[1]
    return not named.isdisjoint(parts)


def _list_named_parts(stack: Stack) -> Set[str]:
    """Return what may be the name of a file or directory in the stack's code, values and links."""
    texts = [f'"{value}"' for value in stack.inputs.values()]
    for name in stack.files:
        if (stack.tree / name).is_symlink():
            texts.append(f'"{(stack.tree / name).readlink()}"')
        if name.endswith((*CONFIGURATION_SUFFIXES, *VAR_FILE_SUFFIXES, ".hcl", *stack.var_files)):
            texts.append(_PROSE.sub("", stack.read_text(name)))
        elif name.endswith((".yaml", ".yml", ".json", ".csv", ".txt")):
            texts += (f'"{word}"' for word in _WORD.findall(stack.read_text(name)))
    return {part for text in texts for part in _PATH_PART.findall(text)}
