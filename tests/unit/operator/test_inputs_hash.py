import pytest

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.operator.decisions.inputs_hash import (
    ModuleInputs,
    hash_exports,
    hash_for_approval,
    hash_inputs,
)
from foretell.text.exact_json import dump_canonical, loads

MACHINE = ModuleInputs(
    "machine",
    "ghcr.io/example/machine-module:v1.2.3",
    {
        "captf_contract": "v1alpha1",
        "captf_cluster": {"name": "prod", "namespace": "team-a"},
        "captf_object": {
            "kind": "TerraformMachine",
            "name": "prod-md-0-abcde",
            "namespace": "team-a",
        },
        "captf_tags": {
            "captf.io/cluster": "prod",
            "captf.io/kind": "TerraformMachine",
            "captf.io/managed-by": "captf",
            "captf.io/name": "prod-md-0-abcde",
            "captf.io/namespace": "team-a",
            "captf.io/template": "prod-md-0",
        },
        "captf_cluster_outputs": {"network_id": "net-1", "subnets": ["a", "b"], "mtu": 1500},
        "machine_name": "prod-md-0-abcde-xyz12",
        "bootstrap_data": "I2Nsb3VkLWNvbmZpZw==",
        "bootstrap_format": "cloud-config",
        "failure_domain": "zone-a",
        "kubernetes_version": "v1.36.2",
        "control_plane": False,
    },
)
POOL = replace(MACHINE, role="machinepool").with_values(replicas=3)


def test_the_reference_vector_in_any_key_order():
    expected = "h2:e10a5fcbec6ca2745898f8cae279211c217179b1d90afa7e2ce09fb3e24b64b4"
    assert hash_inputs(MACHINE) == hash_for_approval(MACHINE) == expected
    assert hash_inputs(replace(MACHINE, values=dict(reversed(MACHINE.values.items())))) == expected


@pytest.mark.parametrize("name", POOL.values)
def test_every_value_is_hashed_and_an_approval_ignores_only_bootstrap_data(name):
    changed = POOL.with_values(**{name: "other"})
    assert hash_inputs(changed) != hash_inputs(POOL)
    assert (hash_for_approval(changed) == hash_for_approval(POOL)) == (name == "bootstrap_data")


def test_image_variables_and_sensitivity_are_hashed():
    variants = [
        POOL,
        replace(POOL, image="other"),
        replace(POOL, variables=loads('{"a": 0.5}')),
        replace(POOL, variables=loads('{"a": 0.50}')),
        replace(POOL, variables=loads('{"a": 0.5}'), sensitive=("a",)),
    ]
    assert len({hash_for_approval(inputs) for inputs in variants}) == len(variants)


def test_replicas_are_not_hashed_with_autoscaling():
    pool = POOL.with_values(autoscaling={"enabled": True})
    assert hash_inputs(pool) == hash_inputs(pool.with_values(replicas=9))


def test_fractions_and_unknown_roles_are_refused():
    with pytest.raises(InvalidRequest, match=r"inputs\.a\.0: expected an integer"):
        hash_inputs(POOL.with_values(a=loads("[1e3]")))
    with pytest.raises(InvalidRequest, match="unknown role"):
        hash_inputs(replace(POOL, role="other"))


def test_exports_are_hashed_as_written():
    assert hash_exports(None) == hash_exports({})
    assert hash_exports(loads('{"a": 0.5}')) != hash_exports(loads('{"a": 0.50}'))
    assert dump_canonical("<\u2028", escape_html=False) == '"<\\u2028"'
