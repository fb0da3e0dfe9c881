"""Identify a state by its address, and redirect `terraform_remote_state` to other states.

An *address* is a string that names the location of one state. A stack reads another stack if the
address of one of its `terraform_remote_state` blocks equals the address of the other's backend.
Addresses may contain secrets, so messages never show them.

An address omits the server, because a reader can reach the same one under another name. To compare
the states of two stacks, use `StateLocation`, which has the server too. The exception is HCP
Terraform, whose hostname is a part of a workspace's identity.

>>> make_address("s3", {"bucket": "acme", "key": "vpc"}, "prod", module="vpc")
's3:acme/env:/prod/vpc'
>>> make_address("local", {}, "default", module="vpc")
'local:/<repository>/vpc/terraform.tfstate'
"""

from collections.abc import Mapping
from typing import Any, Final

from msgspec import field

from foretell.frozen import Frozen, NoRepr
from foretell.terraform.graph.expressions import (
    UNKNOWN,
    Evaluator,
    convert_to_text,
    is_known,
    may_be_equal,
)
from foretell.terraform.graph.hcp import HCP_BACKENDS, find_hcp_workspace
from foretell.terraform.graph.syntax import HclBlock, get_text, parse_expression
from foretell.terraform.hcl import format_literal
from foretell.terraform.names import DEFAULT_WORKSPACE
from foretell.terraform.plan.approval import LOCAL_BACKEND, StateBackend
from foretell.terraform.plan.plan import REMOTE_STATE
from foretell.text.nested import find_scalars

TREE: Final = "/<repository>"
"""Stands for the top of the repository in absolute paths, which differs between checkouts."""
_PREFIXED_KEY: Final = (
    '"${c.bucket}/${trim(lookup(c, "prefix", "env:"), "/")}/${w == "default" ? "" : "${w}/"}'
    '${lookup(c, "key", "terraform.tfstate")}"'
)
_LOCATIONS: Final = {
    LOCAL_BACKEND: 'abspath(w == "default" ? lookup(c, "path", "terraform.tfstate") : '
    '"${lookup(c, "workspace_dir", "terraform.tfstate.d")}/${w}/terraform.tfstate")',
    "s3": '"${c.bucket}/${w == "default" ? "" : '
    '"${lookup(c, "workspace_key_prefix", "env:")}/${w}/"}${c.key}"',
    "gcs": '"${c.bucket}/${trim(lookup(c, "prefix", ""), "/")}/${w}"',
    "azurerm": '"${c.storage_account_name}/${c.container_name}/${c.key}'
    '${w == "default" ? "" : "env:${w}"}"',
    "consul": '"${c.path}${w == "default" ? "" : "-env:${w}"}"',
    "http": "c.address",
    "pg": '"${c.conn_str}/${lookup(c, "schema_name", "terraform_remote_state")}/${w}"',
    "kubernetes": '"${try(c.host, c.config_context)}/${lookup(c, "namespace", "default")}/'
    '${c.secret_suffix}/${w}"',
    "oss": _PREFIXED_KEY,
    "cos": _PREFIXED_KEY,
    "remote": '"${c.organization}/${try(c.workspaces.name, c.workspaces.prefix)}'
    '${try(c.workspaces.name, "") == "" ? w : ""}@'
    '${lower(lookup(c, "hostname", "app.terraform.io"))}"',
}
"""An HCL expression for each backend: the location of the workspace `w`, given the config `c`.

They are in HCL because they are evaluated twice: by `make_address`, and by Terraform in the file
from `format_override`. Source: Terraform's docs, "Backend block".
"""
_SERVERS: Final = {
    "s3": ["endpoints.s3 endpoint endpoints AWS_ENDPOINT_URL_S3 AWS_S3_ENDPOINT AWS_ENDPOINT_URL"],
    "gcs": [
        "storage_custom_endpoint GOOGLE_BACKEND_STORAGE_CUSTOM_ENDPOINT "
        "GOOGLE_STORAGE_CUSTOM_ENDPOINT"
    ],
    "azurerm": ["environment ARM_ENVIRONMENT", "metadata_host ARM_METADATA_HOSTNAME"],
    "consul": ["address CONSUL_HTTP_ADDR", "datacenter"],
    "http": ["address TF_HTTP_ADDRESS"],
    "pg": [
        *("conn_str PG_CONN_STR", "conn_str PGHOST", "conn_str PGPORT", "conn_str PGDATABASE"),
        "schema_name PG_SCHEMA_NAME",
    ],
    "kubernetes": [
        "host KUBE_HOST config_path KUBE_CONFIG_PATH KUBE_CONFIG_PATHS",
        "host KUBE_HOST config_context KUBE_CTX",
        "namespace KUBE_NAMESPACE",
    ],
    "oss": ["endpoint ALICLOUD_OSS_ENDPOINT OSS_ENDPOINT"],
    "cos": ["endpoint TENCENTCLOUD_ENDPOINT"],
}
"""The settings and environment variables that select a backend's server, or a part of it.

Each string lists alternatives, of which the first that is set counts. Source: as for `_LOCATIONS`.
"""


class StateLocation(Frozen):
    """Where a stack keeps its state.

    Attributes:
        selectors: The settings that can tell apart two states with this address, such as the
            server. Their values may have unknown parts.
    """

    address: NoRepr[str] = UNKNOWN
    selectors: NoRepr[Mapping[str, str]] = field(default_factory=dict)

    def may_be(self, other: StateLocation) -> bool:
        """Return whether the addresses are the same text, and no selector that both have differs.

        The unknown parts must be in the same places. Otherwise, one stack with an unknown address
        would cast doubt on all others.
        """
        return self.address == other.address and all(
            may_be_equal(self.selectors[name], other.selectors[name])
            for name in self.selectors.keys() & other.selectors.keys()
        )

    def is_certainly(self, other: StateLocation) -> bool:
        """Return whether the known addresses are equal, and don't have different servers."""
        return is_known(self.address) and self.may_be(other)


def flatten_settings(config: Any) -> dict[str, str]:
    """Return a backend's settings as texts, which may have unknown parts.

    >>> flatten_settings({"endpoints": {"s3": "minio"}, "encrypt": True, "acl": None})
    {'endpoints.s3': 'minio', 'encrypt': 'true'}
    """
    return {
        ".".join(map(str, path)): convert_to_text(value)
        for path, value in find_scalars(config)
        if path and value is not None
    }


def select_server(
    address: str, settings: Mapping[str, str], values: Mapping[str, str], sources: Mapping[str, str]
) -> dict[str, str]:
    """Return the `StateLocation.selectors` of a backend.

    Args:
        settings: From `flatten_settings`.
        values: The environment variables whose values are in the inventory.
        sources: For each other variable, the job's variable that it's copied from. Not every job
            has those values, so their names are compared instead.

    >>> select_server("consul:db", {"address": "eu:8500"}, {"CONSUL_HTTP_ADDR": "us:8500"}, {})
    {'CONSUL_HTTP_ADDR': 'eu:8500'}
    >>> select_server(f"http:{UNKNOWN}", {}, {}, {"TF_HTTP_ADDRESS": "PROD_STATE"})
    {'source of TF_HTTP_ADDRESS': 'PROD_STATE'}
    """
    backend = address.partition(":")[0]
    if backend not in _LOCATIONS:  # the address has none of the settings, so any may matter
        return dict(settings)

    selectors = {}
    for names in map(str.split, _SERVERS.get(backend, ())):
        for name in names:
            if value := settings.get(name) or values.get(name):
                selectors[names[-1]] = value
                break
            if name in sources:
                selectors[f"source of {names[-1]}"] = sources[name]
                break
    return selectors


def make_tree_path(path: str) -> str:
    """Turn a path relative to the repository's top into an absolute path below TREE."""
    return f"{TREE}/{path}".rstrip("/")


def merge_output_names(
    first: frozenset[str] | None, second: frozenset[str] | None
) -> frozenset[str] | None:
    """Return the union of the outputs that two readers use. None stands for all outputs."""
    return None if first is None or second is None else first | second


def make_address(backend: Any, config: Any, workspace: Any, module: str) -> str:
    """Return the address of a state. The arguments and the result may have unknown parts.

    `module` is the directory of the root module, against which a local path is resolved.
    """
    backend_type = convert_to_text(backend) or LOCAL_BACKEND
    if backend_type in HCP_BACKENDS and isinstance(config, dict):
        selected = convert_to_text(workspace or DEFAULT_WORKSPACE)
        return find_hcp_workspace(StateBackend(backend_type, config, selected), {}).address
    if backend_type not in _LOCATIONS:
        return f"{backend_type}:{UNKNOWN}"

    if isinstance(config, dict):
        config = {name: value for name, value in config.items() if value is not None}
    names = {"c": config or {}, "w": workspace or DEFAULT_WORKSPACE}
    scope = Evaluator(names, directory=f"{TREE}/{module}")
    location = scope.evaluate(parse_expression(_LOCATIONS[backend_type]))
    return f"{backend_type}:{convert_to_text(location)}"


def may_take_over(old_address: str, new_address: str) -> bool:
    """Return whether a new stack may have the state of a removed one."""
    may_have_moved = TREE in old_address and TREE in new_address  # in git, with its directory
    return may_have_moved or may_be_equal(old_address, new_address)


def format_override(blocks: Mapping[str, HclBlock], files: Mapping[str, str], tree: str) -> str:
    """Return an override file that makes a module read local files in place of some states.

    Terraform itself computes the address of each instance of a block, and looks it up in `files`.
    So this also works for expressions that Foretell can't evaluate.

    Args:
        blocks: The module's `terraform_remote_state` blocks, by name.
        files: The path of the replacing state file, by the address of the replaced state.
        tree: The real path that TREE stands for in this plan.
    """
    files_by_backend: dict[str, dict[str, str]] = {}
    for address, file in files.items():
        backend, _, location = address.partition(":")
        files_by_backend.setdefault(backend, {})[location.replace(TREE, tree, 1)] = file
    return "".join(_format_block(name, block, files_by_backend) for name, block in blocks.items())


def _format_block(
    name: str, block: HclBlock, files_by_backend: Mapping[str, Mapping[str, str]]
) -> str:
    backend = _copy_expression(block, "backend", default="null")
    config = _copy_expression(block, "config", default="{}")
    workspace = _copy_expression(block, "workspace", default="null")

    # In effect, `file` is `files_by_backend[backend][location]`. It fails for a state that isn't
    # replaced, and then `can` and `try` fall back to the block's original settings.
    locations = ", ".join(f'{key} = try({_LOCATIONS[key]}, "")' for key in files_by_backend)
    lookup = f"{format_literal(files_by_backend, 'state')}[{backend}][{{ {locations} }}[{backend}]]"
    lookup = _bind("w", f'coalesce({workspace}, "default")', lookup)
    file = _bind("c", f"{{ for k, v in {config} : k => v if v != null }}", lookup)

    return (
        f'data "{REMOTE_STATE}" "{name}" {{\n'
        f'  backend = can({file}) ? "local" : {backend}\n'
        f"  config = try({{ path = {file} }}, {config})\n"
        f"  workspace = can({file}) ? null : {workspace}\n"
        "}\n"
    )


def _copy_expression(block: HclBlock, attribute: str, *, default: str) -> str:
    """Return the source of an attribute in parentheses. The line break would end a heredoc."""
    node = block.attributes.get(attribute)
    return f"({get_text(node)}\n)" if node else default


def _bind(name: str, value: str, expression: str) -> str:
    """Return HCL that evaluates `expression` with a variable. Only `for` can define one."""
    return f"[for {name} in [{value}] : {expression}][0]"
