"""Set up the copy of a unit so that the driver can run it like a root module.

See docs/adr/0036-a-unit-is-a-stack.md.
"""

import json
import os
import posixpath
import shutil
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from foretell.errors import AgentRejected, InvalidRequest
from foretell.model.digest import digest
from foretell.system.isolation.confinement import Confinement
from foretell.system.tree import safe_join
from foretell.terraform.cli import TerraformCli
from foretell.terraform.driver import Terraform
from foretell.terraform.graph.outputs import PlannedOutputs
from foretell.terraform.graph.units import UNIT_FILE, Unit
from foretell.terraform.installation import LOCK_FILE
from foretell.terraform.plan.approval import LOCAL_BACKEND, StackSetup, StateBackend
from foretell.terraform.plan.parse import parse
from foretell.terraform.stack import DATA_DIR, Stack, digest_directory
from foretell.terraform.terragrunt import wrapper
from foretell.terraform.terragrunt.rewrite import rewrite_config
from foretell.text.nested import find_strings, get_map
from foretell.text.wording import join_names

_VARIABLES: Final = {
    "TG_NON_INTERACTIVE": "true",
    "TG_BACKEND_BOOTSTRAP": "false",
    "TG_NO_AUTO_RETRY": "true",
    "TG_NO_AUTO_PROVIDER_CACHE_DIR": "true",
    "TG_TF_FORWARD_STDOUT": "true",
    "TG_LOG_LEVEL": "error",
    "TG_LOG_CUSTOM_FORMAT": "%msg",
    "TG_NO_COLOR": "true",
    "TG_NO_TIPS": "true",
}
_REMOVED_OPTIONS: Final = frozenset(
    {"ALL", "GRAPH", "FILTER", "CONFIG", "WORKING_DIR", "DOWNLOAD_DIR", "SOURCE", "TFPATH"}
    | {"PROVIDER_CACHE", "EXPERIMENT", "EXPERIMENT_MODE", "LOG_FORMAT", "LOG_DISABLE"}
    | {"DEPENDENCY_FETCH_OUTPUT_FROM_STATE", "FETCH_DEPENDENCY_OUTPUT_FROM_STATE"}
)
"""As `TG_…` or `TERRAGRUNT_…`, these would select other units, or bypass the wrapper."""
_PLANNED_UPSTREAM: Final = 'remote_state {\n  backend = "local"\n  config = {}\n}\n'
"""With this, Terragrunt asks for outputs at once, without the upstream's source and hooks."""
_EXCLUDING_ACTIONS: Final = frozenset({"plan", "apply", "all", "all_except_output"})
_MAX_NAMES: Final = 3
EXCLUDED: Final = "excluded"
"""The reason of the error for a unit that Terragrunt doesn't deploy."""
UNSUPPORTED: Final = "unsupported"
"""The reason of the error for a unit with a `problem`."""


@dataclass(frozen=True, slots=True)
class UnitTools:
    """The executables for a unit. `checkout` is the user's work tree, or else only its name."""

    terragrunt: TerraformCli
    terraform: Path
    checkout: Path
    is_confined: bool


@dataclass(frozen=True, slots=True)
class UnitCopy:
    """A unit in `tree`, the copy of its files. `home` has the wrapper and its records.

    Terragrunt sees the copy at `root`. In isolation, that's the path of the user's checkout.
    """

    unit: Unit
    home: Path
    tree: Path
    root: Path

    @property
    def executable(self) -> Path:
        """What takes Terraform's arguments."""
        return self.home / "unit"

    @property
    def module(self) -> Path:
        """The unit's directory. After `init`, the root module that Terragrunt has put together."""
        return self.home / wrapper.MODULE_LINK

    def adapt_environment(self, variables: Mapping[str, str]) -> dict[str, str]:
        """Return the variables with Terragrunt's options."""
        kept = {
            name: value
            for name, value in variables.items()
            if not name.startswith(("TG_", "TERRAGRUNT_"))
            or name.partition("_")[2] not in _REMOVED_OPTIONS
        }
        return {**kept, **_VARIABLES, "TG_TF_PATH": str(self.home / "terraform")}

    def adapt_confinement(self, confinement: Confinement) -> Confinement:
        """Return the confinement that shows the copy at `root`."""
        if self.root == self.tree:
            return confinement

        def omit_covered(paths: Sequence[Path]) -> tuple[Path, ...]:
            """The copy's own directories stay in view."""
            below = (path for path in paths if path.is_relative_to(self.root))
            covered = {path for path in below if (self.tree / path.relative_to(self.root)).is_dir()}
            return tuple(path for path in paths if path not in covered)

        return replace(
            confinement,
            read_only=omit_covered(confinement.read_only),
            # As a mount point, the copy can't be exchanged for another directory.
            writable=(*omit_covered(confinement.writable), self.tree),
            visible=omit_covered(confinement.visible),
            replaced=(*confinement.replaced, (self.root, self.tree)),
        )

    def use_planned_outputs(self, upstreams: Sequence[PlannedOutputs]) -> None:
        """Make each `dependency` on these upstreams read their planned outputs."""
        for planned in (item for item in upstreams if item.directory in self.unit.dependencies):
            file = self.home / wrapper.OUTPUTS_DIRECTORY / wrapper.name_outputs(planned.directory)
            # Not parsed, because a float would round a number.
            outputs = planned.state.partition('"outputs":')[2].strip().removesuffix("}")
            file.write_text(outputs, encoding="utf-8")
            path = posixpath.join(planned.directory, UNIT_FILE)
            config = safe_join(self.tree, planned.directory) / UNIT_FILE
            if path not in self.unit.configs | self.unit.paths and config.exists():
                config.unlink()  # other units may link to the same file
                config.write_text(_PLANNED_UPSTREAM)

    async def evaluate(self, terraform: Terraform) -> None:
        """Render the configuration if that matters. Raises AgentRejected if it is EXCLUDED."""
        if self.unit.has_exclude or self.unit.has_secret_inputs:
            await terraform.render(self.home / "rendered.json")
        exclude = get_map(_read_json(self.home / "rendered.json"), "exclude")
        if exclude.get("if") and not _EXCLUDING_ACTIONS.isdisjoint(exclude.get("actions") or ()):
            message = "the unit's `exclude` block keeps it from being deployed"
            raise AgentRejected(message, reason=EXCLUDED)

    def read_secrets(self) -> frozenset[str]:
        """Return the secrets that Terragrunt passes on as plain values, as far as it has run."""
        files = (self.home / wrapper.OUTPUTS_DIRECTORY).glob("*")
        outputs = [get_map(read, name) for read in map(_read_json, files) for name in read]
        secrets = set(
            find_strings([item.get("value") for item in outputs if item.get("sensitive")])
        )
        inputs = get_map(_read_json(self.home / "rendered.json"), "inputs")
        if self.unit.has_secret_inputs:
            secrets.update(
                find_strings([inputs[n] for n in inputs.keys() - self.unit.public_inputs])
            )
        return frozenset(secrets - {""})

    def locate_backend(self, backend: StateBackend) -> StateBackend:
        """Return the backend with the path of a state in the checkout relative to the unit."""
        path = Path(os.path.normpath(str(backend.settings.get("path", ""))))
        if backend.type != LOCAL_BACKEND or not path.is_relative_to(self.root):
            return backend
        relative = os.path.relpath(path, self.root / self.unit.directory)
        return replace(backend, settings={**backend.settings, "path": relative})

    def check_module(self) -> None:
        """Raise AgentRejected unless `init` has run in the copy."""
        if not (self.module / DATA_DIR).resolve().is_relative_to(self.tree):
            raise AgentRejected("Terragrunt ran Terraform outside of the unit's copy")
        if wrapper.CACHE_DIRECTORY not in self.module.resolve().parts:
            raise AgentRejected("Terragrunt didn't run `init`: check the unit's `exclude` block")

    def complete_setup(self, setup: StackSetup) -> StackSetup:
        """Add what Terragrunt has set up. Raises AgentRejected for a state that would be lost."""
        unit, backend = self.unit, self.locate_backend(setup.backend)
        state = posixpath.normpath(posixpath.join(unit.directory, backend.relative_state_path))
        if backend.type and setup.backend.relative_state_path:
            raise AgentRejected(
                f"the local state is in {wrapper.CACHE_DIRECTORY}, which is temporary: use an "
                "absolute path, such as ${get_terragrunt_dir()}/terraform.tfstate"
            )
        if backend.type and backend.relative_state_path and state not in unit.states:
            raise AgentRejected(
                f"cannot tell from the configuration that the state is {state}: start its path "
                "with get_repo_root() or get_terragrunt_dir(), and end it with .tfstate"
            )
        source = {"terraform.source": self._digest_source()} if unit.has_remote_source else {}
        return replace(
            setup,
            backend=backend,
            modules={**setup.modules, **source},
            plan_programs=tuple(sorted(unit.plan_programs)),
            apply_hooks=tuple(sorted(unit.apply_hooks)),
        )

    def _digest_source(self) -> str:
        """Return a digest of the download, whose `ref` may be a branch."""
        module = self.module.resolve()
        download = Path(*module.parts[: module.parts.index(wrapper.CACHE_DIRECTORY) + 3])
        # Generated files often name a role, which differs between a plan and an apply.
        skipped = {DATA_DIR, LOCK_FILE, *map(posixpath.basename, self.unit.generated_files)}
        files = digest_directory(
            download, lambda name: name in skipped or name.startswith(".terragr")
        )
        return digest("module1", {p: v for p, v in files.items() if not p.endswith(".hcl")})

    def check_paths(self, document: bytes) -> None:
        """Raise AgentRejected if a plan's changes have the copy's path, which is temporary."""
        path = str(self.tree)
        if path.encode() not in document:
            return
        with suppress(InvalidRequest):
            plan = parse(document)
            values = {change.address: change.after for change in plan.changes}
            values |= {f"output.{output.name}": output.after for output in plan.outputs}
            if names := [name for name in values if path in "".join(find_strings(values[name]))]:
                raise AgentRejected(
                    f"the absolute path of the checkout is in {join_names(names, _MAX_NAMES)}, but "
                    "this plan runs in a temporary copy. Use a relative path"
                )


def prepare_unit(stack: Stack, work: Path, tmp: Path, unit_tools: UnitTools) -> UnitCopy:
    """Set up the copy in `work/tree`, of a stack that is a unit. Raises AgentRejected."""
    unit, checkout = stack.unit, unit_tools.checkout
    assert unit is not None, "the stack is a unit"
    if unit.problem:
        raise AgentRejected(unit.problem, reason=UNSUPPORTED)
    # State keys often have `basename(get_repo_root())`.
    home, tree = work.resolve() / "terragrunt", work.resolve() / "copy" / (checkout.name or "tree")
    for directory in (home / wrapper.OUTPUTS_DIRECTORY, tree.parent):
        directory.mkdir(parents=True)
    (work / "tree").rename(tree)
    (work / "tree").symlink_to(tree)
    for name in ("objects", "refs"):  # `get_repo_root()` asks git
        (tree / ".git" / name).mkdir(parents=True)
    (tree / ".git" / "HEAD").write_text("ref: refs/heads/main\n")
    _rewrite_configs(stack, tree, unit_tools.terragrunt)
    # An apply has to reach a state in the checkout, so the copy can't cover that.
    covers_checkout = unit_tools.is_confined and checkout.is_absolute() and not unit.states
    if checkout.is_absolute():
        _copy_ignored_states(unit, checkout, tree)
    copy = UnitCopy(unit, home, tree, checkout if covers_checkout else tree)
    _install_wrapper(copy, tmp, unit_tools)
    return copy


def _rewrite_configs(stack: Stack, tree: Path, terragrunt: TerraformCli) -> None:
    assert stack.unit is not None, "the stack is a unit"
    names = (name for name in stack.files if name.endswith(".hcl") or name in stack.unit.configs)
    files = {safe_join(tree, name) for name in names if not name.endswith(LOCK_FILE)}
    texts = {file: file.read_text("utf-8", "replace") for file in files if file.is_file()}
    readers = [text for text in texts.values() if "dependency" in text]
    unset = ["download_dir", *(() if terragrunt.version else ["terragrunt_version_constraint"])]
    for file, text in texts.items():
        if any(word in text for word in ("dependency", *unset)):
            path = str(file.relative_to(tree))
            file.write_text(rewrite_config(path, text, readers, unset), "utf-8")


def _copy_ignored_states(unit: Unit, checkout: Path, tree: Path) -> None:
    for name in unit.states:
        state, copy = safe_join(checkout, name), safe_join(tree, name)
        if state.suffix == ".tfstate" and state.is_file() and not copy.exists():
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(state, copy)


def _install_wrapper(copy: UnitCopy, tmp: Path, unit_tools: UnitTools) -> None:
    python = tmp / "python"  # the interpreter's own path may be too long for `#!`, or have spaces
    python.symlink_to(os.path.realpath(sys.executable))
    for script in (copy.executable, copy.home / "terraform"):
        script.write_text(f"#!{python} -IS\n{Path(wrapper.__file__).read_text('utf-8')}", "utf-8")
        script.chmod(0o700)
    copy.module.symlink_to(copy.tree / copy.unit.directory)
    config = {
        "terragrunt": str(unit_tools.terragrunt.path),
        "terraform": str(unit_tools.terraform),
        "root": str(copy.root),
        "copy": str(copy.tree),
        "unit": copy.unit.directory,
        "has_apply_hooks": bool(copy.unit.apply_hooks),
    }
    (copy.home / wrapper.CONFIG_FILE).write_text(json.dumps(config))


def _read_json(file: Path) -> Mapping[str, Any]:
    """Return the object in a file, or else nothing."""
    with suppress(OSError, ValueError, RecursionError):
        return get_map(json.loads(file.read_bytes()))
    return {}
