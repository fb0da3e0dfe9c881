"""Find the files of a stack, and copy them. A stack is a root module with everything that it reads.

    live/prod/main.tf         the root module, with `source = "../../modules/db"`
    live/prod/dns/main.tf     left out, if it's a root module of its own
    modules/db/main.tf        included, because the root module names its directory
    live/staging/main.tf      left out, because nothing refers to it

`read_stack` starts at the root module, and follows the paths in the code and the links. Terraform
runs in a copy that has only these files. So an approval covers each file of the repository that
Terraform can read: if the search misses a file, Terraform doesn't get it either.

A *unit* is a directory that Terragrunt runs, and its *upstreams* are the units that it depends on.
"""

import hashlib
import os
import posixpath
import re
import stat
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from pathlib import Path
from typing import Any, Final

from foretell.errors import AgentRejected
from foretell.system.reads import Reads
from foretell.system.tree import copy_entries, is_empty_directory, list_entries, safe_join
from foretell.terraform.graph.configuration import (
    AUTO_VAR_FILE,
    CONFIGURATION_SUFFIXES,
    VAR_FILE_SUFFIXES,
    marks_root_module,
    read_values,
)
from foretell.terraform.graph.expressions import UNKNOWN, is_known, may_be_equal
from foretell.terraform.graph.paths import ModulePaths
from foretell.terraform.graph.syntax import is_too_deep
from foretell.terraform.graph.units import UNIT_FILES, Unit, read_unit
from foretell.terraform.plan.approval import Scope, make_file_scope
from foretell.text.paths import join, list_parents

DATA_DIR: Final = ".terraform"
_UNIT_CACHE: Final = ".terragrunt-cache"
_GENERATED: Final = re.compile(
    r"terraform\.tfstate(?:\.backup|\.d)?|errored\.tfstate|\.terraform\.tfstate\.lock\.info"
)
_HCL_SUFFIXES: Final = (*CONFIGURATION_SUFFIXES, *VAR_FILE_SUFFIXES, ".hcl", ".hcl.json")
_DATA_SUFFIXES: Final = (".json", ".yaml", ".yml", ".csv", ".tftpl", ".tpl", ".tmpl")
_MAX_SEARCHED_BYTES: Final = 16 * 1024**2
_DIRECTORY_DIGEST: Final = "folder"
"""Approvals cover this text; see `digest_entry`."""


@dataclass(frozen=True, slots=True)
class Stack:
    """A stack in the checkout `tree`. All other paths are relative to that.

    Attributes:
        module: The directory of the root module, or "" for the top of the checkout.
        files: A digest for each file, link and empty directory. An approval covers these.
        states: A digest for each local state of another stack, and for those of units. These
            change with each apply, so they're copied, but an approval doesn't cover them.
        unit: Set for a Terragrunt unit.
        read_paths: The paths that functions such as `file` get, whether or not they exist. They
            may contain UNKNOWN for a part that only Terraform can compute.
        backend_config: The settings of `backend_files`, merged with those given directly.
        inputs: The values that the inventory gives to input variables.
    """

    tree: Path
    module: str
    var_files: tuple[str, ...]
    files: Mapping[str, str]
    states: Mapping[str, str] = field(default_factory=dict)
    unit: Unit | None = None
    read_paths: frozenset[str] = frozenset()
    backend_files: tuple[str, ...] = ()
    backend_config: Mapping[str, Any] = field(default_factory=dict, repr=False)
    inputs: Mapping[str, str] = field(default_factory=dict, repr=False)

    @property
    def scope(self) -> Scope:
        """The part of an approval's scope that is known before Terraform runs."""
        return make_file_scope(self.module, self.var_files, self.files, self.inputs)

    def loads_automatically(self, path: str) -> bool:
        """Return whether Terraform reads a variables file without being told to."""
        directory, name = posixpath.split(path)
        return bool(AUTO_VAR_FILE.search(name)) and (
            directory == self.module or self.unit is not None
        )

    def with_backend(self, names: Sequence[str], values: Mapping[str, Any]) -> "Stack":
        """Return the stack with the settings of the backend files `names`, overridden by `values`.

        Raises AgentRejected if a file is missing or invalid.
        """
        paths = [_find_file(self.tree, self.module, name, "backend file") for name in names]
        config: dict[str, Any] = {}
        for path in paths:
            settings = read_values(path, self.read_text(path))
            if settings is None or not is_known(settings):
                raise AgentRejected(f'backend file {path}: expected lines such as key = "value"')
            config |= settings
        files = tuple(map(posixpath.normpath, paths))
        return replace(self, backend_files=files, backend_config={**config, **values})

    def copy_to(self, destination: Path) -> Path:
        """Copy the files to a new directory in a private one, and return the root module.

        They get the modes of a checkout, because `archive_file` stores those in a zip file.
        """
        (destination / self.module).mkdir(parents=True)
        copy_entries(self.tree, [*self.files, *self.states], destination)
        for parent, _, names in os.walk(destination):
            os.chmod(parent, 0o755)
            for path in (Path(parent, name) for name in names):
                if not path.is_symlink():
                    path.chmod(0o755 if path.stat().st_mode & stat.S_IXUSR else 0o644)
        return destination / self.module

    def check_nesting(self) -> None:
        """Raise AgentRejected for a file that Foretell can't read, and that may crash Terraform."""
        for name in self.files:
            is_code = name.endswith(_HCL_SUFFIXES) or name in self.var_files
            if is_code and is_too_deep(self.read_text(name)):
                raise AgentRejected(
                    f"{name} is nested too deeply: flatten its blocks and expressions"
                )

    def read_text(self, path: str) -> str:
        """Return the text of a file, or "" if it's missing or outside of the checkout."""
        return _DiskTree(self.tree).read_text(path) or ""

    def read_directory(self, directory: str) -> dict[str, str]:
        """Return the text of a directory's configuration, variables and backend files, by name."""
        names = map(posixpath.basename, (*self.var_files, *self.backend_files))
        return read_module_files(self.tree, directory, tuple(names))


def read_module_files(tree: Path, directory: str, suffixes: Sequence[str] = ()) -> dict[str, str]:
    """Return the text of a directory's configuration and variables files, by name.

    Files with one of the `suffixes` are read too. Links that leave `tree` are left out.
    """
    all_suffixes = *CONFIGURATION_SUFFIXES, *VAR_FILE_SUFFIXES, *suffixes
    files = (file for file in (tree / directory).glob("*") if file.name.endswith(all_suffixes))
    return {
        file.name: file.read_text("utf-8-sig", "replace")
        for file in files
        if os.path.isfile(file) and file.resolve().is_relative_to(tree.resolve())
    }


def is_generated(name: str) -> bool:
    """Return whether a root module's entry is Terraform's own: its data directory or a state."""
    return name in (DATA_DIR, _UNIT_CACHE) or bool(_GENERATED.fullmatch(name))


def read_stack(
    tree: Path,
    module_path: str,
    var_files: Sequence[str] = (),
    *,
    is_standalone: bool = False,
    environment: Mapping[str, str] | None = None,
) -> Stack:
    """Return the stack of a root module.

    It has the module's directory without nested stacks, the variables files, and each path that the
    code or a link refers to. Terragrunt evaluates a unit's upstreams, so it has their files too.

    Args:
        var_files: Paths relative to the root module.
        is_standalone: Whether to leave out the files of a unit's upstreams.
        environment: The environment variables that a unit's paths may depend on. If None, the
            stack has the files for all of their possible values.

    Raises:
        AgentRejected: The module or a variables file is missing.
    """
    tree = tree.resolve()
    directory = safe_join(tree, module_path)
    if not directory.is_dir():
        raise AgentRejected(
            f"directory {module_path} not found in the repository: check repository.path"
        )
    module = "/".join(directory.relative_to(tree).parts)
    var_paths = tuple(_find_file(tree, module, name, "variables file") for name in var_files)

    reads = Reads(tree)
    search = _StackSearch(reads, module, var_paths)
    search.visit([module, *var_paths, *find_version_files(tree, module)])

    unit = read_unit(_DiskTree(tree), module, environment)
    units = []  # the unit and its upstreams
    if unit:
        _visit_unit(reads, unit)
        upstreams = [] if is_standalone else list(_list_upstreams(_DiskTree(tree), unit))
        for upstream in upstreams:
            _visit_unit(reads, upstream)
        units = [unit, *upstreams]

    files: dict[str, str] = {}
    states: dict[str, str] = {}
    for path in sorted(reads.paths):
        if not _is_left_out(path, module) and _is_copied(tree / path):
            digests = states if _is_other_state(path, module) else files
            digests[path] = digest_entry(tree / path)

    stack = Stack(
        tree=tree,
        module=module,
        var_files=tuple(map(posixpath.normpath, var_paths)),
        files=files,
        states=states,
        read_paths=frozenset(search.read_paths),
    )
    return _add_unit(stack, unit, units) if unit else stack


def _add_unit(stack: Stack, unit: Unit, all_units: Sequence[Unit]) -> Stack:
    """Return the stack with its `unit`, and the required directories and states of `all_units`."""
    markers = {path: _DIRECTORY_DIGEST for member in all_units for path in member.markers}
    state_paths = {path for member in all_units for path in member.states}
    disk = _DiskTree(stack.tree)
    states = {path: digest_entry(stack.tree / path) for path in state_paths if disk.find_file(path)}
    return replace(
        stack,
        files={**stack.files, **markers},
        states={**stack.states, **states},
        unit=replace(unit, states=state_paths),
    )


def find_version_files(tree: Path, module: str) -> Iterator[str]:
    """Yield the nearest file of each name in which a version manager looks for the version."""
    for name in (".terraform-version", ".opentofu-version"):
        paths = (join(directory, name) for directory in (module, *list_parents(module)))
        yield from islice(filter(_DiskTree(tree).find_file, paths), 1)


@dataclass(frozen=True, slots=True)
class _DiskTree:
    """Implements `TextTree` for a checkout. A path that leads out of `root` counts as missing."""

    root: Path

    def find_file(self, path: str) -> Path | None:
        real_path = Reads(self.root).add(path)
        if real_path and os.path.isfile(self.root / real_path):
            return self.root / real_path
        return None

    def read_text(self, path: str) -> str | None:
        real_path = self.find_file(path)
        if real_path is None:
            return None
        with open(real_path, "rb") as file:
            return file.read(_MAX_SEARCHED_BYTES).decode("utf-8-sig", "replace")

    def list_files(self, directory: str) -> Iterable[str]:
        is_outside = Reads(self.root).add(directory) is None
        return () if is_outside else list_entries(self.root, directory)


def _list_upstreams(tree: _DiskTree, unit: Unit) -> Iterator[Unit]:
    """Yield the units that a unit depends on, at any distance."""
    pending = list(unit.dependencies)
    seen = {unit.directory}
    while pending:
        directory = pending.pop()
        if directory in seen:
            continue
        seen.add(directory)
        if upstream := read_unit(tree, directory):
            pending += upstream.dependencies
            yield upstream


def _visit_unit(reads: Reads, unit: Unit) -> None:
    _StackSearch(reads, unit.directory).visit([unit.directory, *unit.configs, *unit.paths])
    for source in unit.sources:
        _StackSearch(reads, source).visit([source])


def digest_directory(
    directory: Path, skips: Callable[[str], bool] = lambda _: False
) -> dict[str, str]:
    """Return a digest for each file and link below `directory`, except git's and skipped names."""
    digests = {}
    for parent, directories, files in os.walk(directory):
        for names in (directories, files):  # In place, so that `os.walk` skips them too.
            names[:] = (name for name in names if name != ".git" and not skips(name))
        for path in (Path(parent, name) for name in (*directories, *files)):
            if path.is_symlink() or path.is_file():
                digests[str(path.relative_to(directory))] = digest_entry(path)
    return digests


def _find_file(tree: Path, module: str, name: str, noun: str) -> str:
    if posixpath.isabs(name):
        raise AgentRejected(f"{noun} {name}: use a path relative to repository.path")
    path = posixpath.join(module, name)
    if not safe_join(tree, path).is_file():
        raise AgentRejected(f"{noun} {name} not found below repository.path")
    return path


def _is_left_out(path: str, module: str) -> bool:
    """Return whether a path is in a data directory, or is the root module's default state."""
    prefix = posixpath.join(module, "")
    top_entry = path.removeprefix(prefix).partition("/")[0]
    if path.startswith(prefix) and is_generated(top_entry):
        return True
    return not {DATA_DIR, _UNIT_CACHE}.isdisjoint(path.split("/"))


def _is_other_state(path: str, module: str) -> bool:
    is_state = path.endswith((".tfstate", ".tfstate.backup"))
    return is_state and not path.startswith(posixpath.join(module, ""))


def _is_copied(path: Path) -> bool:
    return os.path.islink(path) or os.path.isfile(path) or is_empty_directory(path)


def digest_entry(path: Path) -> str:
    """Return a text that differs whenever the file, link or empty directory does.

    Plan hashes and signed overrides cover this text, so rewording it voids them.
    """
    if path.is_symlink():
        return f"link to {os.readlink(path)}"
    if path.is_dir():
        return _DIRECTORY_DIGEST
    with path.open("rb") as file:
        content = hashlib.file_digest(file, "sha256").hexdigest()
    return f"program {content}" if path.stat().st_mode & stat.S_IXUSR else f"file {content}"


@dataclass(frozen=True, slots=True)
class _StackSearch:
    """Records in `reads` the paths that the root module `module` may read.

    Attributes:
        reads: Collects the existing paths. Its `add` records a path and the links that lead to it,
            and returns the real path, or None for a path outside of the checkout.
        read_paths: Collects `Stack.read_paths`.
    """

    reads: Reads
    module: str
    var_paths: Sequence[str] = ()
    read_paths: set[str] = field(default_factory=set)

    def visit(self, paths: Iterable[str]) -> None:
        """Record these paths, and everything that they lead to."""
        pending = list(paths)
        seen: set[str] = set()
        while pending:
            path = pending.pop()
            if _is_left_out(path, self.module):
                continue
            real_path = self.reads.add(path)
            if real_path is None or real_path in seen:
                continue

            seen.add(real_path)
            if os.path.isdir(self.reads.root / real_path):
                pending += self._visit_directory(real_path)

    def _visit_directory(self, directory: str) -> Iterator[str]:
        """Yield the files below a directory. For a module, also yield the paths in its code."""
        all_files = self.reads.list_files(directory)
        top_files = [file for file in all_files if posixpath.dirname(file) == directory]
        code_files = [file for file in top_files if file.endswith(CONFIGURATION_SUFFIXES)]

        nested_stacks: set[str] = set()
        if code_files or directory == self.module:
            nested_stacks = self._find_stack_directories(set(all_files) - set(top_files))
        files = [file for file in all_files if nested_stacks.isdisjoint(list_parents(file))]
        yield from files

        if directory == self.module:
            code_files += (
                file for file in top_files if AUTO_VAR_FILE.search(posixpath.basename(file))
            )
            code_files += self.var_paths
        paths = self._find_paths(
            directory, code_files, files, has_nested_stacks=bool(nested_stacks)
        )
        self.read_paths.update(map(join, paths.read))
        for path in paths.named:
            if is_known(path):
                yield path
            else:
                yield from self._list_matches(path)

    def _find_stack_directories(self, files: Iterable[str]) -> set[str]:
        """Return the directories that one of these files marks as a root module or a unit."""
        disk = _DiskTree(self.reads.root)
        return {
            posixpath.dirname(file)
            for file in files
            if file.endswith(UNIT_FILES) or marks_root_module(file, disk.read_text)
        }

    def _find_paths(
        self,
        directory: str,
        code_files: Iterable[str],
        all_files: Iterable[str],
        *,
        has_nested_stacks: bool,
    ) -> ModulePaths:
        """Return the paths that a module's code, and possibly its data files, refer to."""
        disk = _DiskTree(self.reads.root)
        paths = ModulePaths(directory, self.module)
        texts = {file: disk.read_text(file) or "" for file in code_files}
        # Paths within the directory matter only if a part of it was left out as a nested stack.
        paths.search_code(texts, in_subdirectories=has_nested_stacks)

        # A computed path, as in `file(local.config.path)`, may come from a data file.
        if paths.is_computed:
            for file in all_files:
                if file.endswith(_DATA_SUFFIXES) and not file.endswith(_HCL_SUFFIXES):
                    paths.search_text(disk.read_text(file) or "")
        return paths

    def _list_matches(self, named_path: str) -> Iterator[str]:
        """Yield the files and directories that a path with unknown parts can lead to.

        For example, `config/${var.env}.json` leads to the JSON files in `config`.
        """
        known_directory = posixpath.dirname(named_path.partition(UNKNOWN)[0])
        directory = self.reads.add(known_directory)
        if directory is None or not os.path.isdir(self.reads.root / directory):
            return

        rest = named_path.removeprefix(known_directory).strip("/")
        if ".." in rest.split("/"):
            # `${var.dir}/../a.json` can lead anywhere, so search the whole checkout for its end.
            directory = ""
            rest = UNKNOWN + rest.rpartition("..")[2].lstrip("/")
        pattern = join(directory, rest)

        prefix = pattern.partition(UNKNOWN)[0]
        files = (file for file in self.reads.list_files(directory) if file.startswith(prefix))
        candidates = {path for file in files for path in (file, *list_parents(file))}
        for path in candidates - {directory}:
            if may_be_equal(pattern, path) or self._may_match_in_submodule(pattern, path):
                yield path

    def _may_match_in_submodule(self, pattern: str, path: str) -> bool:
        """Return whether `path` is a git submodule, which is empty here, that code may read."""
        return pattern in self.read_paths and is_empty_directory(self.reads.root / path)
