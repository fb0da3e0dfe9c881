"""Add the files that a job *prepares* to a commit's files: generated, ignored or decrypted ones.

    prepared:
      live/*/backend.tf: [templates/backend.tf]     the pattern, and its *sources*

Foretell reads a stack from an *overlay*: a private copy of the commit, plus the matching files of
the job's checkout. Every commit gets the same ones, so they only describe another commit as long as
their *origins* are the same there. Those are a file's sources, and its committed version, if any.

A prepared file may be secret. So only keyed hashes cover its content, and a published digest of a
stack's files has its origins instead.
"""

import os
import posixpath
import shutil
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, takewhile
from pathlib import Path
from typing import Final

from foretell.errors import AgentRejected
from foretell.frozen import Frozen, replace
from foretell.model.digest import digest
from foretell.system.isolation.scratch import get_scratch_directory
from foretell.system.reads import Reads
from foretell.system.tree import is_inside_any, link_tree, safe_join
from foretell.terraform.graph.configuration import have_same_backend, parse_module
from foretell.terraform.graph.syntax import HclBlock, convert_to_native, get_text, parse_file
from foretell.terraform.names import CONFIGURATION_SUFFIXES, is_generated
from foretell.terraform.stack import (
    HCL_SUFFIXES,
    PreparedFile,
    Stack,
    digest_entry,
    list_unused_var_files,
)
from foretell.text.globs import compile_path_pattern, has_wildcard, matches_any
from foretell.text.paths import join

OPTION: Final = "`discovery.stacks.prepared` on the target branch"
UNPREPARED: Final = "unprepared"
"""The reason of the error for a missing file."""


class JobFiles(Frozen):
    """The prepared files in the work tree `checkout`.

    Attributes:
        sources: The patterns of the sources, for each pattern of prepared files.
        private: The files with Foretell's own secrets, to which no link may lead.
    """

    checkout: Path
    sources: Mapping[str, Sequence[str]]
    private: tuple[Path, ...] = ()

    def make_overlay(self, tree: Path) -> Path:
        """Return a copy of `tree` with the prepared files. It's deleted when this process ends.

        Raises AgentRejected if a prepared file leads to one that Terraform must not get.
        """
        overlay = Path(tempfile.mkdtemp(dir=get_scratch_directory()), "tree")
        link_tree(tree, overlay)

        for path in {path for pattern in self.sources for path in _find(self.checkout, pattern)}:
            original = self._resolve(path)
            directory, name = posixpath.split(path)
            # A generated `backend.tf` must not add a stack to a commit that lacks it.
            if name.endswith(CONFIGURATION_SUFFIXES) and not (tree / directory).is_dir():
                continue

            copy = safe_join(overlay, directory) / name
            if original.is_file() and not copy.is_dir():
                copy.parent.mkdir(parents=True, exist_ok=True)
                copy.unlink(missing_ok=True)  # it's a hard link to the commit's file
                shutil.copy(original, copy)
        return overlay

    def _resolve(self, path: str) -> Path:
        file = safe_join(self.checkout, path)
        names = file.relative_to(self.checkout.resolve()).parts
        if ".git" in map(str.lower, names) or is_inside_any(file, self.private):
            raise AgentRejected(
                f"the prepared file {path} leads into .git or to a secret of Foretell: write the "
                "file itself to that path"
            )
        return file

    def mark(self, stack: Stack, committed: Path) -> Stack:
        """Return a stack that was read from an overlay of `committed`, with its `prepared`."""
        paths = {*stack.files, *stack.backend_files, *self._list_expected(stack, committed)}
        prepared = {
            path: PreparedFile(self.read_origins(path, committed), self._digest(stack, path))
            for path in sorted(paths)
            if matches_any(path, self.sources)
        }
        return replace(stack, committed_tree=committed, prepared=prepared)

    def _list_expected(self, stack: Stack, committed: Path) -> Iterator[str]:
        """Yield the files that a stack's modules must have. A missing one could delete resources.

        A name with a wildcard needs one match, unless git shows which files it stands for.
        """
        modules = {posixpath.dirname(path) for path in stack.files if path.endswith(HCL_SUFFIXES)}
        for pattern in map(_normalize, self.sources):
            directory, name = posixpath.split(pattern)
            if directory not in modules:
                directory = stack.module
            path = join(directory, name)
            if not matches_any(path, [pattern]):
                continue
            has_match = any(map(compile_path_pattern(pattern), stack.files))
            if not (has_wildcard(name) and (has_match or any(_find(committed, pattern)))):
                yield path

    def read_origins(self, path: str, committed: Path) -> dict[str, str]:
        """Return the digests of a prepared file's origins in the checkout of a commit."""
        reads = Reads(committed.resolve())
        reads.add(path)
        for pattern, sources in self.sources.items():
            if matches_any(path, [pattern]):
                for file in chain.from_iterable(_find(committed, source) for source in sources):
                    reads.add(file)
        files = (name for name in reads.paths if os.path.isfile(committed / name))
        return {name: digest_entry(committed / name) for name in files}

    def _digest(self, stack: Stack, path: str) -> str | None:
        """Return the `PreparedFile.content`."""
        if not (os.path.exists(self.checkout / path) and os.path.exists(stack.tree / path)):
            return None
        # A backend's credentials differ between the jobs, and an approval covers its location.
        if path in stack.backend_files or path.endswith(".tfbackend"):
            return "backend"
        if path.endswith(CONFIGURATION_SUFFIXES):
            file = parse_file(convert_to_native(path, stack.read_text(path)))
            if file is not None:
                return digest("prepared1", _describe_without_backend(file))
        return digest_entry(stack.tree / path)


def _normalize(pattern: str) -> str:
    return join(pattern).lstrip("/")


def _find(root: Path, pattern: str) -> Iterator[str]:
    """Yield the files and links that match a pattern, except those of git and Terraform."""
    matches = compile_path_pattern(pattern)
    names = _normalize(pattern).split("/")
    top = "/".join(takewhile(lambda name: not has_wildcard(name), names))
    if not safe_join(root, top).is_dir():
        if os.path.lexists(root / top) and matches(top):
            yield top
        return

    for parent, directories, files in os.walk(root / top):
        directories[:] = (name for name in directories if name != ".git" and not is_generated(name))
        paths = (join(os.path.relpath(parent, root), name) for name in files if name != ".git")
        yield from filter(matches, paths)


def _describe_without_backend(block: HclBlock) -> list[object]:
    attributes = {name: get_text(node) for name, node in block.attributes.items()}
    children = [
        _describe_without_backend(child)
        for child in block.blocks
        if not (block.type == "terraform" and child.type in ("backend", "cloud"))
    ]
    return [block.type, block.labels, attributes, children]


def list_outdated(base: Stack, head: Stack) -> set[str]:
    """Return the prepared files that are unknown for the base, because their origins differ."""
    unused = {*list_unused_var_files(base), *list_unused_var_files(head)}
    unused -= {*base.var_files, *base.backend_files, *head.var_files, *head.backend_files}
    old = {path: file.origins for path, file in base.prepared.items()}
    new = {path: file.origins for path, file in head.prepared.items()}
    return {path for path in (old | new).keys() - unused if old.get(path, {}) != new.get(path, {})}


def may_prepare_backend(base: Stack, head: Stack) -> bool:
    """Return whether one of the `list_outdated` files may have given the base another backend."""
    paths = list_outdated(base, head)
    if not paths:
        return False
    # Terragrunt can compute a backend from any file.
    if head.unit or not paths.isdisjoint((*base.backend_files, *head.backend_files)):
        return True

    code = head.read_directory(head.module)
    if not have_same_backend(code, code):  # OpenTofu allows variables there
        return True
    paths = {path for path in paths if path.endswith(CONFIGURATION_SUFFIXES)}
    others = {name: text for name, text in code.items() if join(head.module, name) not in paths}
    is_in_others = bool(parse_module(others).backend_blocks)
    return any("override" in path or not is_in_others for path in paths)


def make_missing_error(path: str) -> AgentRejected:
    """Return the error for a prepared file that the checkout lacks."""
    return AgentRejected(
        f"the prepared file {path} is missing. Create it before Foretell runs, also for a stack "
        f"that is being destroyed, or correct {OPTION}",
        reason=UNPREPARED,
    )
