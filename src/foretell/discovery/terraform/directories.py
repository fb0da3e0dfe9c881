"""Find the directories that can be stacks, and read their code."""

import posixpath
import re
from functools import cached_property

from foretell.discovery.layout import RepositoryLayout, is_skipped
from foretell.discovery.names import PathNames, read_stack_names, read_unit_names
from foretell.terraform.graph.configuration import AUTO_VAR_FILE, CONFIGURATION_SUFFIXES
from foretell.terraform.graph.units import UNIT_FILES
from foretell.terraform.stack import is_generated
from foretell.text.paths import find_reachable, join

_LOCAL_SOURCE = re.compile(r'\bsource"? *+[=:] *+"(\.\.?/[^"]*+)"')
_BACKEND = re.compile(r'\bbackend(?: ++"?\w++"? *+\{|" *+:)')
_INPUT_NAME = re.compile(r"\.(?:tf|tofu)|terragrunt\.")


class StackDirectories:
    """The root modules and Terragrunt units of all revisions."""

    def __init__(self, layout: RepositoryLayout) -> None:
        self.files, self._layout = layout.files, layout
        self.units = layout.units
        self._sources: dict[tuple[str, int], list[str]] = {}

    @cached_property
    def usual(self) -> set[str]:
        """The units, and the root modules that aren't among examples, tests or shared modules."""
        directories = set(self.units.revisions)
        for directory in self._layout.root_modules - self.units.modules:
            if "modules" not in directory.split("/") and not is_skipped(f"{directory}/"):
                directories.add(directory)
        return directories

    @cached_property
    def unusual(self) -> set[str]:
        """The other directories that may have a state, such as `.bootstrap`."""
        directories = set()
        for directory in self._layout.root_modules - self.usual - self.units.modules:
            if any(
                self.has_backend(directory, revision) for revision in self.list_revisions(directory)
            ):
                directories.add(directory)
        for path in self.files.files:
            if posixpath.basename(path) in UNIT_FILES and is_skipped(path):
                directories.add(posixpath.dirname(path))
        return {
            directory
            for directory in directories
            if not any(map(is_generated, directory.split("/")))
        }

    def is_unit(self, directory: str) -> bool:
        """Return whether Terragrunt runs in a directory."""
        return any(join(directory, name) in self.files.files for name in UNIT_FILES)

    def read_names(self, directory: str) -> PathNames:
        """Return the deployment, environment and region that a directory's path names."""
        return (
            read_unit_names(directory) if self.is_unit(directory) else read_stack_names(directory)
        )

    def list_revisions(self, directory: str) -> list[int]:
        """Return the positions of the revisions in which a directory has code."""
        if directory in self.units.revisions:
            return sorted(self.units.revisions[directory])
        revisions: set[int] = set()
        for path in self.files.list_children(directory):
            if path.endswith((*CONFIGURATION_SUFFIXES, *UNIT_FILES)):
                revisions |= self.files.list_revisions(path)
        return sorted(revisions)

    def read_code(self, directory: str, revision: int) -> dict[str, str]:
        """Return the text of the files that Terraform loads from a directory, by name."""
        tree, texts = self.files.revisions[revision], {}
        for path in self.files.list_children(directory):
            if path in tree.files and (path.endswith(CONFIGURATION_SUFFIXES) or is_automatic(path)):
                content = tree.read(path) or b""
                texts[posixpath.basename(path)] = content.decode("utf-8-sig", "replace")
        return texts

    def has_backend(self, directory: str, revision: int) -> bool:
        """Return whether the code has a backend block."""
        return any(map(_BACKEND.search, self.read_code(directory, revision).values()))

    def find_modules(self, directory: str, revision: int) -> set[str]:
        """Return the directory, and the local modules that it calls at any depth."""

        def list_sources(module: str) -> list[str]:
            if (module, revision) not in self._sources:
                names = _LOCAL_SOURCE.findall("\n".join(self.read_code(module, revision).values()))
                self._sources[module, revision] = [join(module, name) for name in names]
            return self._sources[module, revision]

        return find_reachable(directory, list_sources)

    def list_inputs(self, directory: str) -> set[str]:
        """Return the files and directories with a stack's code, including the shared ones."""
        own = self.files.list_children(directory)
        paths = {path for path in own if _INPUT_NAME.search(posixpath.basename(path))}
        paths |= self.units.inputs.get(directory, set())
        sources = {directory, *(paths - self.files.files)}
        for revision in self.list_revisions(directory):
            for source in sources:
                paths |= self.find_modules(source, revision)
        return paths - {directory, ""}


def is_automatic(path: str) -> bool:
    """Return whether Terraform loads a variables file without being told to."""
    return bool(AUTO_VAR_FILE.search(posixpath.basename(path)))
