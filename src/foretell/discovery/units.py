"""Find Terragrunt's units (the directories that it deploys), and the modules that they use.

live/terragrunt.hcl             no unit: shared settings that others include
live/prod/vpc/terragrunt.hcl    a unit, with `source = "../../../aws//vpc"`
aws/vpc/main.tf                 a module, which is planned only through that unit
"""

import posixpath
import re
from collections.abc import Callable

from foretell.discovery.unit_cache import read_units
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.terraform.graph.configuration import CONFIGURATION_SUFFIXES
from foretell.terraform.graph.units import UNIT_FILE, UNIT_FILES, Unit
from foretell.text.paths import join

# A backend block with settings. An empty `backend "s3" {}` is left for Terragrunt to fill in.
_CONFIGURED_BACKEND = re.compile(r'(?m)^[ \t]*+backend +"\w+" *+\{\s*+\w')


class TerragruntUnits:
    """The units of all revisions.

    Attributes:
        revisions: For each unit's directory, the indexes of the revisions that deploy it.
        managed: The directories that plain Terraform must not plan: those with a Terragrunt file,
            and the sources of units, unless they configure a backend of their own.
        inputs: The files and directories that each unit reads.
    """

    def __init__(self, files: RepositoryFiles, is_skipped: Callable[[str], bool]) -> None:
        self.revisions: dict[str, set[int]] = {}
        self.managed: set[str] = set()
        self.inputs: dict[str, set[str]] = {}
        paths = (path for path in files.files if posixpath.basename(path) in UNIT_FILES)
        directories = sorted({posixpath.dirname(path) for path in paths if not is_skipped(path)})

        for revision in files.revisions:
            units = list(read_units(files, revision, directories))
            # These are shared files, and the templates that a `terragrunt.stack.hcl` instantiates.
            included = {path for unit in units for path in unit.includes}
            for unit in units:
                directory = unit.directory
                self.managed.add(directory)
                self.managed.update(path for path in unit.sources if not _has_state(path, files))

                is_included = directory in included or join(directory, UNIT_FILE) in included
                if not is_included and _may_have_code(unit, files):
                    self.revisions[directory] = _list_revisions(directory, files)
                    inputs = self.inputs.setdefault(directory, set())
                    inputs.update(unit.configs, unit.paths, unit.sources)


def _list_revisions(directory: str, files: RepositoryFiles) -> set[int]:
    """Return the indexes of the revisions that deploy a directory, with or without Terragrunt.

    Deleting `vpc/terragrunt.hcl` doesn't destroy anything if `vpc/main.tf` has its own backend.
    """
    suffixes = (*UNIT_FILES, ".tf") if _has_state(directory, files) else UNIT_FILES
    paths = (path for path in files.list_children(directory) if path.endswith(suffixes))
    return {position for path in paths for position in files.list_revisions(path)}


def _has_state(directory: str, files: RepositoryFiles) -> bool:
    """Return whether a module configures its own backend, and so is also applied on its own."""
    paths = (path for path in files.list_children(directory) if path.endswith(".tf"))
    return any(_CONFIGURED_BACKEND.search(files.read(path)) for path in paths)


def _may_have_code(unit: Unit, files: RepositoryFiles) -> bool:
    if unit.is_template:  # as with `source = values.source`, which a stack file fills in
        return False

    # The source may be set in an included file, or in one that couldn't be evaluated.
    may_read_any_file = "" in unit.paths  # the repository root
    if unit.problem or unit.includes or may_read_any_file:
        return True

    names = files.list_children(unit.directory)
    has_module = any(name.endswith(CONFIGURATION_SUFFIXES) for name in names)
    return has_module or unit.has_remote_source or bool(unit.sources)
