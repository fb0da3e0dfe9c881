"""The inputs of a Terraform module under Cluster API, and their `h2:` hashes.

The hash of the applied inputs is stored with the Terraform state, and a different hash causes an
apply. So a change to the hashed document makes every existing cluster and pool look edited.

The hashes are computed as in Cluster API Provider Terraform (https://captf.io).
"""

import hashlib
from decimal import Decimal
from typing import Any, Final, Self

from msgspec import field

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, NoRepr, replace
from foretell.text.exact_json import dump_canonical

CONTRACT: Final = "v1alpha1"
_ROLES: Final = ("cluster", "machine", "machinepool")


class ModuleInputs(Frozen):
    """The inputs of a Terraform module.

    `values` come from Cluster API, and `variables` from the user. `sensitive` has the names of the
    sensitive variables.
    """

    role: str
    image: str
    values: NoRepr[dict[str, Any]]
    variables: NoRepr[dict[str, Any]] = field(default_factory=dict)
    sensitive: tuple[str, ...] = ()

    def with_values(self, **values: Any) -> Self:
        return replace(self, values=self.values | values)


def hash_inputs(inputs: ModuleInputs) -> str:
    """Return the hash of a Terraform module's image, Cluster API values and variables.

    Raises InvalidRequest if the role is unknown, or if `inputs.values` has a number such as 1.5.
    """
    if inputs.role not in _ROLES:
        raise InvalidRequest(f"unknown role {inputs.role!r}: expected {', '.join(_ROLES)}")
    _reject_fractions(inputs.values, "inputs")

    if inputs.values.get("autoscaling", {}).get("enabled"):
        inputs = inputs.with_values(replicas=0)  # autoscaling must not change the hash

    document = {
        "scheme": "h2",
        "contract": CONTRACT,
        "role": inputs.role,
        "image": inputs.image,
        "inputs": inputs.values,
    }
    if inputs.variables:
        variables = {"sensitive": sorted(inputs.sensitive), "values": inputs.variables}
        document["variables"] = dump_canonical(variables, escape_html=False)
    return _hash(document)


def hash_for_approval(inputs: ModuleInputs) -> str:
    """Return the inputs hash, ignoring a machine pool's bootstrap data, which rotates."""
    is_pool = inputs.role == "machinepool"
    return hash_inputs(inputs.with_values(bootstrap_data="") if is_pool else inputs)


def hash_exports(exports: Any) -> str:
    """Return the hash of a cluster's exports. None counts as an empty object."""
    return _hash({} if exports is None else exports)


def _hash(document: Any) -> str:
    """Return the SHA-256 of the canonical JSON, prefixed with the name of the hash scheme."""
    return "h2:" + hashlib.sha256(dump_canonical(document, escape_html=False).encode()).hexdigest()


def _reject_fractions(value: Any, path: str) -> None:
    if isinstance(value, float | Decimal):
        raise InvalidRequest(f"{path}: expected an integer. Pass other numbers as strings")
    if isinstance(value, dict | list):
        children = value.items() if isinstance(value, dict) else enumerate(value)
        for key, child in children:
            _reject_fractions(child, f"{path}.{key}")
