"""Compute approvals: plan hashes whose key is derived from everything else that an apply uses.

See docs/adr/0032-an-approval-covers-the-stack.md.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from foretell.model.digest import derive_key, digest
from foretell.terraform.plan.hash import hash_plan
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.redaction import list_resources
from foretell.text.nested import get_map

DEFAULT_WORKSPACE: Final = "default"
LOCAL_BACKEND: Final = "local"
LINEAGE: Final = "lineage of the state"
_LOCATION_SETTINGS: Final = frozenset(
    {"path", "workspace_dir", "address", "bucket", "key", "prefix", "workspace_key_prefix"}
    | {"region", "endpoint", "endpoints", "storage_account_name", "container_name"}
    | {"host", "namespace", "secret_suffix", "datacenter", "schema_name", "table_name"}
)
"""The settings that say where a state is (Terraform's docs, "Backend block", all types).

The others are mostly credentials, which differ between a job that plans and one that applies.
"""

Scope = Mapping[str, Any]
"""What an approval covers besides the plan's changes: JSON values, by a name for messages."""


@dataclass(frozen=True, slots=True)
class StateBackend:
    """Where a stack keeps its state. `type` is "" if the configuration has no backend block."""

    type: str = ""
    settings: Mapping[str, Any] = field(default_factory=dict, repr=False)
    workspace: str = DEFAULT_WORKSPACE

    @property
    def location(self) -> dict[str, Any]:
        """The type, the workspace, and the settings that aren't credentials."""
        settings = {name: self.settings[name] for name in _LOCATION_SETTINGS & self.settings.keys()}
        return {"type": self.type or LOCAL_BACKEND, "workspace": self.workspace, **settings}

    @property
    def relative_state_path(self) -> str:
        """The path of a local state that is relative to the root module, or else ""."""
        if self.type not in ("", LOCAL_BACKEND):
            return ""
        path = str(self.settings.get("path", "terraform.tfstate"))
        if self.workspace != DEFAULT_WORKSPACE:
            directory = self.settings.get("workspace_dir", "terraform.tfstate.d")
            path = f"{directory}/{self.workspace}/terraform.tfstate"
        return "" if path.startswith("/") else path


@dataclass(frozen=True, slots=True)
class StackSetup:
    """What `init` has set up.

    `providers` has the version and checksums of each provider. `modules` has a digest of each
    downloaded module. `has_removed_provisioner` says whether a `removed` block may have one.
    `plan_programs` and `apply_hooks` name what Terragrunt runs for a unit.
    """

    backend: StateBackend = field(default_factory=StateBackend)
    providers: Mapping[str, Sequence[str]] = field(default_factory=dict)
    modules: Mapping[str, str] = field(default_factory=dict)
    has_removed_provisioner: bool = False
    plan_programs: tuple[str, ...] = ()
    apply_hooks: tuple[str, ...] = ()


def make_file_scope(
    module: str, var_files: Sequence[str], files: Mapping[str, str], inputs: Mapping[str, str]
) -> Scope:
    """Return the part of a scope that is known before Terraform runs.

    `files` has a digest of each file, and `inputs` the values of variables such as those of `-var`.
    """
    return {
        "root module": module,
        "list of variables files": var_files,
        **{f"file {path}": content for path, content in files.items()},
        **{f"variable {name}": value for name, value in inputs.items()},
    }


def select_file_scope(scope: Mapping[str, str]) -> dict[str, str]:
    """Return the entries that `make_file_scope` has named."""
    names = tuple(make_file_scope("", (), {"": ""}, {"": ""}))
    return {name: value for name, value in scope.items() if name.startswith(names)}


def make_scope(
    plan: ParsedPlan, file_scope: Scope, installation: StackSetup, lineage: str
) -> Scope:
    """Return a whole scope. `lineage` is the id of the plan's state, or "" if it's unknown.

    The lineage also tells apart two states that the environment selects, as `PG_CONN_STR` does.
    An empty state gets a new one in each plan.
    """
    location = installation.backend.location
    return {
        **file_scope,
        "workspace": location.pop("workspace"),
        "backend": location,
        LINEAGE: "" if is_state_empty(plan) else lineage,
        **{f"provider {name}": lock for name, lock in installation.providers.items()},
        **{f"module {name}": content for name, content in installation.modules.items()},
    }


def is_state_empty(plan: ParsedPlan) -> bool:
    """Return whether the plan's state has no managed resources."""
    resources = list_resources(get_map(plan.document, "prior_state", "values", "root_module"))
    return all(resource.get("mode") == "data" for resource in resources)


def builds_from_nothing(plan: ParsedPlan) -> bool:
    """Return whether a plan fills a state that has no managed resources."""
    managed = (change for change in plan.changes if change.mode == "managed")
    is_filled = any("create" in change.actions or change.is_imported for change in managed)
    imported = {change.address for change in plan.changes if change.is_imported}
    # The prior state of a plan already has the objects that the plan imports.
    resources = list_resources(get_map(plan.document, "prior_state", "values", "root_module"))
    existing = {x.get("address") for x in resources if x.get("mode") != "data"} - imported
    return is_filled and not existing


def compute_approval(plan: ParsedPlan, plan_key: bytes, scope: Scope) -> str:
    """Return the approval of a plan, `p2:` and 64 hex digits. Raises as `hash_plan` does."""
    return hash_plan(plan, derive_key(plan_key, "approval", digest("scope1", scope)))
