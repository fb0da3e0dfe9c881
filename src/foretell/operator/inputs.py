"""Collect a target's inputs, and render a Terraform root module that passes them to its module."""

import json
import re
from typing import Any, Final

from foretell.errors import InvalidRequest
from foretell.operator.client.client import Object
from foretell.operator.decisions.inputs_hash import CONTRACT, ModuleInputs
from foretell.operator.decisions.names import CLUSTER
from foretell.operator.scope import CLUSTER_LABEL, Scope, decode_secret_data
from foretell.text.nested import get_field

EXPORTS: Final = "captf_cluster_outputs"
"""The Terraform variable that passes a cluster's exports to a machine pool."""
_IDENTIFIER: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_-]*")
_META_ARGUMENTS: Final = {"source", "version", "providers", "count", "for_each", "depends_on"}
_TEMPLATE_ANNOTATION: Final = "cluster.x-k8s.io/cloned-from-name"


async def build_inputs(scope: Scope) -> ModuleInputs:
    """Return the desired inputs. Raises InvalidRequest, which says what is missing or wrong."""
    if not scope.cluster_name:
        raise InvalidRequest(f"waiting for the label {CLUSTER_LABEL}, which names the Cluster")
    is_cluster = scope.target.kind == CLUSTER
    values = _make_target_variables(scope)
    if not is_cluster:
        values |= {EXPORTS: _get_exports(scope), **await _read_machine_pool(scope)}
    elif endpoint := scope.get_setting("controlPlaneEndpoint"):
        values["control_plane_endpoint"] = endpoint
    variables, sensitive_names = await _read_variables(scope)
    for name in variables:
        if name in values or name in _META_ARGUMENTS or not _IDENTIFIER.fullmatch(name):
            raise InvalidRequest(f"the variable name {name!r} is reserved or invalid: rename it")
    role = "cluster" if is_cluster else "machinepool"
    return ModuleInputs(role, scope.get_setting("source.image"), values, variables, sensitive_names)


def render_root_module(inputs: ModuleInputs) -> dict[str, bytes]:
    """Return the files of the Terraform root module by name. The runner gets them as `--config`."""
    values = inputs.values | inputs.variables
    sensitive_names = {*inputs.sensitive, "bootstrap_data"}
    arguments = {name: f"${{var.{name}}}" for name in values}
    root: Object = {
        "terraform": {"backend": {"kubernetes": {}}},
        "variable": {name: {"sensitive": name in sensitive_names} for name in values},
        "module": {"role": {"source": "../../module", **arguments}},
    }
    if inputs.role == "cluster":
        # Exports are copied to the status, where secrets must not appear. This output isn't
        # marked as sensitive, so Terraform fails if it contains a sensitive value.
        root["output"] = {"exports": {"value": "${module.role.exports}"}}
    files = {"main.tf.json": root, "terraform.tfvars.json": values}
    return {name: json.dumps(content).encode() for name, content in files.items()}


def _make_target_variables(scope: Scope) -> dict[str, Any]:
    """Return the `captf_*` Terraform variables that identify the target and its cluster."""
    target_fields = scope.target._asdict()
    template = get_field(scope.document, "metadata", "annotations", _TEMPLATE_ANNOTATION) or ""
    tags = target_fields | {
        "cluster": scope.cluster_name,
        "managed-by": "captf",
        "template": template,
    }
    return {
        "captf_contract": CONTRACT,
        "captf_cluster": {"name": scope.cluster_name, "namespace": scope.target.namespace},
        "captf_object": target_fields,
        "captf_tags": {f"captf.io/{name}": value for name, value in tags.items()},
    }


async def _get_required_object(scope: Scope, kind: str, name: str) -> Object:
    """Return an object and watch it for changes. Raises InvalidRequest if it doesn't exist."""
    scope.subscribe(kind, name)
    if document := await scope.get(kind, name):
        return document
    raise InvalidRequest(f"waiting for {kind} {name}, which doesn't exist")


async def _read_variables(scope: Scope) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Return the variables, and the names of the ones read from Secrets. Later sources win."""
    variables: dict[str, Any] = {}
    sensitive_names: set[str] = set()
    for source in scope.get_setting("variablesFrom", ()):
        if name := get_field(source, "secretRef", "name"):
            data = decode_secret_data(await _get_required_object(scope, "Secret", name))
            try:
                variables |= {key: value.decode() for key, value in data.items()}
            except UnicodeDecodeError:
                raise InvalidRequest(f"Secret {name}: expected UTF-8 text in every key") from None
            sensitive_names.update(data)
        else:
            name = source["configMapRef"]["name"]
            config_map = await _get_required_object(scope, "ConfigMap", name)
            variables |= config_map.get("data", {})
    return variables | scope.get_setting("variables", {}), tuple(sorted(sensitive_names))


def _get_exports(scope: Scope) -> Any:
    """Return the outputs that the cluster shares with pools. Raises InvalidRequest if missing."""
    exports = get_field(scope.terraform_cluster, "status", "exports")
    if exports is None:
        label = f"{CLUSTER_LABEL}={scope.cluster_name}"
        raise InvalidRequest(f"waiting for exactly one {CLUSTER} with {label} and status.exports")
    return exports


async def _read_machine_pool(scope: Scope) -> dict[str, Any]:
    """Return the Terraform variables that come from the MachinePool that owns the target."""
    owners = scope.document["metadata"].get("ownerReferences", ())
    name = next((owner["name"] for owner in owners if owner["kind"] == "MachinePool"), None)
    if name is None:
        raise InvalidRequest("waiting for an owner reference to a MachinePool")
    pool = await _get_required_object(scope, "MachinePool", name)
    machine = get_field(pool, "spec", "template", "spec")
    secret_name = get_field(machine, "bootstrap", "dataSecretName")
    secret = await _get_required_object(scope, "Secret", secret_name) if secret_name else None
    if not (bootstrap_data := get_field(secret, "data", "value")):
        raise InvalidRequest(f"waiting for the bootstrap data of MachinePool {name}")
    return {
        "replicas": pool["spec"].get("replicas", 1),
        "kubernetes_version": machine.get("version", ""),
        "bootstrap_data": bootstrap_data,
        "bootstrap_format": decode_secret_data(secret).get("format", b"cloud-config").decode(),
    }
