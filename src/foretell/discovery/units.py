"""Find Terragrunt's units, and the modules that only they deploy."""

import posixpath
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import lru_cache

from foretell.kubernetes.sources.files import RepositoryFiles, RevisionTree
from foretell.terraform.graph.configuration import CONFIGURATION_SUFFIXES
from foretell.terraform.graph.units import UNIT_FILE, UNIT_FILES, Unit, read_unit
from foretell.text.paths import join

_BACKEND = re.compile(r'(?m)^[ \t]*+backend +"\w+" *+\{\s*+\w')


class TerragruntUnits:
    """`revisions` has the positions of the revisions in which a directory is a unit.

    `modules` are the directories that are a unit's source, or have a file of Terragrunt. `inputs`
    has the files and directories that each unit reads.
    """

    def __init__(self, files: RepositoryFiles, is_skipped: Callable[[str], bool]) -> None:
        self.revisions: dict[str, set[int]] = {}
        self.modules: set[str] = set()
        self.inputs: dict[str, set[str]] = {}
        paths = (path for path in files.files if posixpath.basename(path) in UNIT_FILES)
        directories = sorted({posixpath.dirname(path) for path in paths if not is_skipped(path)})
        for revision in files.revisions:
            tree = _Tree(files, revision)
            units = list(
                filter(None, (_read_unit_once(tree, directory) for directory in directories))
            )
            # A root `terragrunt.hcl` is included, and a stack file's templates are its sources.
            included = {path for unit in units for path in unit.includes}
            for unit in units:
                self.modules.update(
                    [unit.directory], (f for f in unit.sources if not _has_state(f, files))
                )
                is_included = not included.isdisjoint(
                    (unit.directory, join(unit.directory, UNIT_FILE))
                )
                if not is_included and _has_code(unit, tree):
                    self.revisions[unit.directory] = _list_revisions(unit.directory, files)
                    inputs = self.inputs.setdefault(unit.directory, set())
                    inputs |= unit.configs | unit.paths | unit.sources


@dataclass(frozen=True, slots=True)
class _Tree:
    """Implements `TextTree`, and keeps its answers."""

    files: RepositoryFiles
    revision: RevisionTree
    texts: dict[str, str | None] = field(default_factory=dict)
    listings: dict[str, list[str]] = field(default_factory=dict)

    def read_text(self, path: str) -> str | None:
        if path not in self.texts:
            content = self.revision.read(path)
            self.texts[path] = None if content is None else content.decode("utf-8-sig", "replace")
        return self.texts[path]

    def list_files(self, directory: str) -> Iterable[str]:
        if directory not in self.listings:
            paths = self.files.list_files(directory)
            self.listings[directory] = [
                x for x in paths if x in self.revision.files and x != directory
            ]
        return self.listings[directory]


@dataclass(slots=True)
class _UnitInputs:
    """Implements `TextTree` for one unit, and records what it reads."""

    tree: _Tree
    texts: dict[str, str | None] = field(default_factory=dict)
    listings: dict[str, Iterable[str]] = field(default_factory=dict)

    def read_text(self, path: str) -> str | None:
        return self.texts.setdefault(path, self.tree.read_text(path))

    def list_files(self, directory: str) -> Iterable[str]:
        return self.listings.setdefault(directory, self.tree.list_files(directory))

    def are_same_in(self, tree: _Tree) -> bool:
        has_same_texts = all(tree.read_text(path) == text for path, text in self.texts.items())
        return has_same_texts and all(
            tree.list_files(directory) == files for directory, files in self.listings.items()
        )


@lru_cache(maxsize=1)
def _get_known_units(base: RevisionTree) -> dict[str, tuple[_UnitInputs, Unit | None]]:
    """Return the units that were read since this base was opened, by directory."""
    return {}


def _read_unit_once(tree: _Tree, directory: str) -> Unit | None:
    """Return a unit. Evaluating one is slow, and most are the same in both revisions."""
    known = _get_known_units(tree.files.revisions[0])
    if directory not in known or not known[directory][0].are_same_in(tree):
        inputs = _UnitInputs(tree)
        known[directory] = inputs, read_unit(inputs, directory)
    return known[directory][1]


def _list_revisions(directory: str, files: RepositoryFiles) -> set[int]:
    """Return the revisions in which the directory is a stack.

    A directory that only becomes or stops being a unit is the same target, and isn't destroyed.
    """
    suffixes = (*UNIT_FILES, ".tf") if _has_state(directory, files) else UNIT_FILES
    paths = (path for path in files.list_children(directory) if path.endswith(suffixes))
    return {position for path in paths for position in files.list_revisions(path)}


def _has_state(directory: str, files: RepositoryFiles) -> bool:
    """Return whether a module configures its own backend, and so is also applied on its own."""
    paths = (path for path in files.list_children(directory) if path.endswith(".tf"))
    return any(_BACKEND.search(files.read(path)) for path in paths)


def _has_code(unit: Unit, tree: _Tree) -> bool:
    """Return whether there is something to deploy. A file that can't be read may have it."""
    if unit.is_template:
        return False
    if unit.problem or unit.includes or "" in unit.paths:
        return True
    names = tree.files.list_children(unit.directory)
    has_module = any(name.endswith(CONFIGURATION_SUFFIXES) for name in names)
    return has_module or unit.has_remote_source or bool(unit.sources)
