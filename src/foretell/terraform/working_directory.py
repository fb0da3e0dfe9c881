"""Set up the directory in which Terraform runs for a stack, in a plan and in an apply.

An apply plans again, and must get the approved hash. So both get their files, their variables and
their backend's settings from this module:

    work/
    ├── tree/            the copy of the stack's files
    ├── home/            HOME, unless the variables have one
    ├── plugins/         the downloaded providers
    ├── backendConfig    the values for `-backend-config`
    └── terragrunt/      only for a Terragrunt unit; see `terragrunt/copy.py`
"""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from foretell.frozen import Frozen, replace
from foretell.system.isolation.confinement import Confinement
from foretell.terraform.driver import RootModule
from foretell.terraform.graph.own_sources import OwnSource
from foretell.terraform.hcl import format_backend_config
from foretell.terraform.history import copy_history
from foretell.terraform.names import CONFIGURATION_SUFFIXES, DATA_DIR
from foretell.terraform.stack import Stack
from foretell.terraform.terragrunt.copy import UnitCopy, UnitTools, prepare_unit
from foretell.text.decoding import decode_for_search


class WorkingDirectory(Frozen):
    """The directory of one plan or apply, deleted afterward. It has secrets in clear text.

    Attributes:
        module: The copy of the root module. `init` writes its lock file there.
        tmp: `TMPDIR`, where providers create their sockets.
        unit: Set only for a Terragrunt stack.
    """

    root: Path
    module: Path
    tmp: Path
    own_sources: frozenset[OwnSource]
    unit: UnitCopy | None = None

    @property
    def tree(self) -> Path:
        """The copy of the stack. For a Terragrunt stack, a link to it."""
        return self.root / "tree"

    @property
    def data_dir(self) -> Path:
        """`TF_DATA_DIR`: providers, modules and the backend's configuration, with its secrets."""
        return self.module / DATA_DIR

    @property
    def home(self) -> Path:
        """An empty home directory, so that Terraform can't find the local user's credentials."""
        return self.root / "home"

    @property
    def plugin_cache(self) -> Path:
        """A private cache, for runs without shared providers."""
        return self.root / "plugins"

    @property
    def plan_file(self) -> Path:
        """The path for `terraform plan -out`."""
        return self.root / "plan"

    def read_configuration(self) -> Iterator[str]:
        """Yield the text of each configuration file of the root module."""
        for path in self.module.glob("*"):
            if path.name.endswith(CONFIGURATION_SUFFIXES) and path.is_file():
                yield decode_for_search(path.read_bytes())

    async def copy_history(self, checkout: Path) -> None:
        """Add the commits that the stack's sources name. Call this before the first command."""
        await copy_history(self.tree.resolve(), self.own_sources, checkout)

    def write_backend_config(self, config: Mapping[str, Any]) -> tuple[str, ...]:
        """Return the files for `-backend-config`. In an argument, `ps` would show the values."""
        if not config:
            return ()
        file = self.root / "backendConfig"
        file.write_text(format_backend_config(config), encoding="utf-8")
        return (str(file),)

    def make_root_module(
        self, executable: Path, variables: Mapping[str, str], confinement: Confinement | None
    ) -> RootModule:
        """Return how to run `executable` here. For a unit, Terragrunt runs it."""
        environment = {
            "HOME": str(self.home),
            # Without this, all runs would write to the cache in the user's CLI config.
            "TF_PLUGIN_CACHE_DIR": str(self.plugin_cache),
            **variables,
            "TMPDIR": str(self.tmp),
            # Relative, because it's part of `path.module`, which must be the same in each run.
            "TF_DATA_DIR": DATA_DIR,
        }
        if unit := self.unit:
            executable = unit.executable
            environment = unit.adapt_environment(environment)
            confinement = unit.adapt_confinement(confinement) if confinement else None
        return RootModule((str(executable),), self.module, environment, confinement)


def set_up_directory(
    parent: Path, tmp: Path, stack: Stack, unit_tools: UnitTools | None
) -> WorkingDirectory:
    """Create `work/` in the private directory `parent`. A Terragrunt unit needs `unit_tools`."""
    root = parent.resolve() / "work"
    directory = WorkingDirectory(root, stack.copy_to(root / "tree"), tmp, stack.own_sources)
    for path in (directory.data_dir, directory.home, directory.plugin_cache):
        path.mkdir()
    if stack.unit and unit_tools:
        unit = prepare_unit(stack, root, tmp, unit_tools)
        return replace(directory, module=unit.module, unit=unit)
    return directory
