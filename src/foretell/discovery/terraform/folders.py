"""Find the folders that can be stacks, and read their code."""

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


class StackFolders:
    """The root modules and Terragrunt units of all revisions."""

    def __init__(self, layout: RepositoryLayout) -> None:
        self.files, self._layout = layout.files, layout
        self.units = layout.units
        self._sources: dict[tuple[str, int], list[str]] = {}

    @cached_property
    def usual(self) -> set[str]:
        """The units, and the root modules that aren't among examples, tests or shared modules."""
        folders = set(self.units.revisions)
        for folder in self._layout.root_modules - self.units.modules:
            if "modules" not in folder.split("/") and not is_skipped(f"{folder}/"):
                folders.add(folder)
        return folders

    @cached_property
    def unusual(self) -> set[str]:
        """The other folders that may have a state, such as `.bootstrap`."""
        folders = set()
        for folder in self._layout.root_modules - self.usual - self.units.modules:
            if any(self.has_backend(folder, revision) for revision in self.list_revisions(folder)):
                folders.add(folder)
        for path in self.files.files:
            if posixpath.basename(path) in UNIT_FILES and is_skipped(path):
                folders.add(posixpath.dirname(path))
        return {folder for folder in folders if not any(map(is_generated, folder.split("/")))}

    def is_unit(self, folder: str) -> bool:
        """Return whether Terragrunt runs in a folder."""
        return any(join(folder, name) in self.files.files for name in UNIT_FILES)

    def read_names(self, folder: str) -> PathNames:
        """Return the deployment, environment and region that a folder's path names."""
        return read_unit_names(folder) if self.is_unit(folder) else read_stack_names(folder)

    def list_revisions(self, folder: str) -> list[int]:
        """Return the positions of the revisions in which a folder has code."""
        if folder in self.units.revisions:
            return sorted(self.units.revisions[folder])
        revisions: set[int] = set()
        for path in self.files.list_children(folder):
            if path.endswith((*CONFIGURATION_SUFFIXES, *UNIT_FILES)):
                revisions |= self.files.list_revisions(path)
        return sorted(revisions)

    def read_code(self, folder: str, revision: int) -> dict[str, str]:
        """Return the text of the files that Terraform loads from a folder, by name."""
        tree, texts = self.files.revisions[revision], {}
        for path in self.files.list_children(folder):
            if path in tree.files and (path.endswith(CONFIGURATION_SUFFIXES) or is_automatic(path)):
                content = tree.read(path) or b""
                texts[posixpath.basename(path)] = content.decode("utf-8-sig", "replace")
        return texts

    def has_backend(self, folder: str, revision: int) -> bool:
        """Return whether the code has a backend block."""
        return any(map(_BACKEND.search, self.read_code(folder, revision).values()))

    def find_modules(self, folder: str, revision: int) -> set[str]:
        """Return the folder, and the local modules that it calls at any depth."""

        def list_sources(module: str) -> list[str]:
            if (module, revision) not in self._sources:
                names = _LOCAL_SOURCE.findall("\n".join(self.read_code(module, revision).values()))
                self._sources[module, revision] = [join(module, name) for name in names]
            return self._sources[module, revision]

        return find_reachable(folder, list_sources)

    def list_inputs(self, folder: str) -> set[str]:
        """Return the files and folders with a stack's code, including the shared ones."""
        own = self.files.list_children(folder)
        paths = {path for path in own if _INPUT_NAME.search(posixpath.basename(path))}
        paths |= self.units.inputs.get(folder, set())
        sources = {folder, *(paths - self.files.files)}
        for revision in self.list_revisions(folder):
            for source in sources:
                paths |= self.find_modules(source, revision)
        return paths - {folder, ""}


def is_automatic(path: str) -> bool:
    """Return whether Terraform loads a variables file without being told to."""
    return bool(AUTO_VAR_FILE.search(posixpath.basename(path)))
