"""Find the directories that Terraform or Terragrunt can plan, and read their code.

live/db/main.tf            has a provider or a backend    likely deployed
live/vpc/terragrunt.hcl    a Terragrunt unit              likely deployed
.bootstrap/main.tf         hidden, but has a backend      skipped, with a note
modules/db/main.tf         has no backend                 ignored
"""

import posixpath
import re
from functools import cached_property

from foretell.discovery.names import PathNames, read_stack_names, read_unit_names
from foretell.discovery.scan.layout import RepositoryLayout, is_skipped_for_terraform
from foretell.kubernetes.sources.files.both_revisions import RevisionIndex
from foretell.terraform.names import AUTO_VAR_FILE, CONFIGURATION_SUFFIXES, UNIT_FILES, is_generated
from foretell.text.paths import find_reachable, join

# `source = "../lib"` and `backend "s3" {`, in HCL or JSON.
_LOCAL_SOURCE = re.compile(r'\bsource"? *+[=:] *+"(\.\.?/[^"]*+)"')
_BACKEND = re.compile(r'\bbackend(?: ++"?\w++"? *+\{|" *+:)')
# Not anchored, so it also matches `prod.tfvars` and `main.tf.json`.
_INPUT_NAME = re.compile(r"\.(?:tf|tofu)|terragrunt\.")


class StackDirectories:
    """The root modules and Terragrunt units of all revisions."""

    def __init__(self, layout: RepositoryLayout) -> None:
        self.files = layout.files
        self.units = layout.units
        self._root_modules = layout.root_modules - layout.units.managed
        self._called_modules: dict[tuple[str, RevisionIndex], list[str]] = {}

    @cached_property
    def likely(self) -> set[str]:
        """The units, and the root modules that aren't among examples, tests or shared modules."""
        directories = set(self.units.revisions)
        for directory in self._root_modules:
            if "modules" not in directory.split("/") and not is_skipped_for_terraform(
                f"{directory}/"
            ):
                directories.add(directory)
        return directories

    @cached_property
    def skipped(self) -> set[str]:
        """The directories that may have a state, but are left out because of their path."""
        directories = set()
        for directory in self._root_modules - self.likely:
            revisions = self.list_revisions(directory)
            if any(self.has_backend(directory, revision) for revision in revisions):
                directories.add(directory)

        for path in self.files.files:
            if posixpath.basename(path) in UNIT_FILES and is_skipped_for_terraform(path):
                directories.add(posixpath.dirname(path))

        # Caches such as `.terragrunt-cache` contain copies of real modules.
        return {path for path in directories if not any(map(is_generated, path.split("/")))}

    def is_unit(self, directory: str) -> bool:
        """Return whether Terragrunt runs in a directory."""
        return any(join(directory, name) in self.files.files for name in UNIT_FILES)

    def read_names(self, directory: str) -> PathNames:
        """Return the deployment, environment and region that a directory's path names."""
        if self.is_unit(directory):
            return read_unit_names(directory)
        return read_stack_names(directory)

    def has_code(self, directory: str) -> bool:
        """Return whether any revision has Terraform or Terragrunt code in a directory."""
        return bool(self.list_revisions(directory))

    def list_revisions(self, directory: str) -> list[RevisionIndex]:
        """Return the revisions in which a directory has code, oldest first."""
        if directory in self.units.revisions:
            return sorted(self.units.revisions[directory])
        revisions: set[RevisionIndex] = set()
        for path in self.list_code(directory):
            revisions |= self.files.list_revisions(path)
        return sorted(revisions)

    def list_code(self, directory: str) -> list[str]:
        """Return a directory's Terraform and Terragrunt files, in any revision."""
        suffixes = *CONFIGURATION_SUFFIXES, *UNIT_FILES
        return [path for path in self.files.list_children(directory) if path.endswith(suffixes)]

    def read_code(self, directory: str, revision: RevisionIndex) -> dict[str, str]:
        """Return the text of the files that Terraform loads from a directory, by name."""
        tree = self.files.revisions[revision]
        texts = {}
        for path in self.files.list_children(directory):
            if path in tree.files and (path.endswith(CONFIGURATION_SUFFIXES) or is_automatic(path)):
                texts[posixpath.basename(path)] = tree.read_text(path)
        return texts

    def has_backend(self, directory: str, revision: RevisionIndex) -> bool:
        return any(map(_BACKEND.search, self.read_code(directory, revision).values()))

    def find_modules(self, directory: str, revision: RevisionIndex) -> set[str]:
        """Return the directory, and the local modules that it calls at any depth."""

        def list_called(module: str) -> list[str]:
            if (module, revision) not in self._called_modules:
                names = _LOCAL_SOURCE.findall("\n".join(self.read_code(module, revision).values()))
                self._called_modules[module, revision] = [join(module, name) for name in names]
            return self._called_modules[module, revision]

        return set(find_reachable(directory, list_called))

    def list_inputs(self, directory: str) -> set[str]:
        """Return the files and directories with a stack's code, including the shared ones."""
        children = self.files.list_children(directory)
        paths = {path for path in children if _INPUT_NAME.search(posixpath.basename(path))}
        paths |= self.units.inputs.get(directory, set())

        # A unit's inputs include directories, such as its `source`, which can call more modules.
        modules = {directory, *(paths - self.files.files)}
        for revision in self.list_revisions(directory):
            for module in modules:
                paths |= self.find_modules(module, revision)

        # The stack's directory and the repository root ("") also contain unrelated files.
        return paths - {directory, ""}


def is_automatic(path: str) -> bool:
    """Return whether Terraform loads a variables file by itself, such as `a.auto.tfvars`."""
    return bool(AUTO_VAR_FILE.search(posixpath.basename(path)))
