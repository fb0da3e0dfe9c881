"""The input of agents: merged config, variables and sides."""

from collections.abc import Mapping
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.errors import InvalidRequest
from foretell.model.inputs.config_merge import merge_config
from foretell.model.inputs.context import AgentRef, Version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import (
    AgentSpec,
    Deployment,
    Environment,
    Resource,
    Variable,
    VariableValue,
)
from foretell.model.inputs.side_builder import SideBuilder, resolve_variables
from foretell.model.inputs.target import Target
from foretell.model.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    InvocationId,
    PlanId,
    ResourceId,
    WorkspaceId,
)

keys = st.sampled_from("abc")
scalars = st.integers(0, 3) | st.lists(st.integers(0, 3), max_size=2) | st.booleans()
layers = st.recursive(
    st.dictionaries(keys, scalars, max_size=3),
    lambda inner: st.dictionaries(keys, scalars | st.none() | inner, max_size=3),
    max_leaves=6,
)
# Layers without nulls, in which a key is either always a map or never a map.
plain_layers = st.fixed_dictionaries(
    {},
    optional={
        "a": scalars,
        "b": scalars,
        "m": st.fixed_dictionaries({}, optional={"a": scalars, "b": scalars}),
    },
)


@given(layers)
def test_merging_a_single_layer_only_removes_nulls(layer: dict[str, Any]) -> None:
    def remove_nulls(value: Any) -> Any:
        if not isinstance(value, Mapping):
            return value
        return {key: remove_nulls(item) for key, item in value.items() if item is not None}

    assert merge_config(layer) == remove_nulls(layer)
    assert merge_config({}, layer, {}) == merge_config(layer)
    assert merge_config(layer, layer) == merge_config(layer)


@given(layers, layers, layers)
def test_merging_layers_is_associative(
    low: dict[str, Any], middle: dict[str, Any], high: dict[str, Any]
) -> None:
    assert merge_config(merge_config(low, middle), high) == merge_config(low, middle, high)


@given(plain_layers, plain_layers, plain_layers)
def test_without_null_upper_layers_can_be_merged_first(
    low: dict[str, Any], middle: dict[str, Any], high: dict[str, Any]
) -> None:
    assert merge_config(low, merge_config(middle, high)) == merge_config(low, middle, high)


@given(layers, layers)
def test_the_later_layer_wins_at_every_key(low: dict[str, Any], high: dict[str, Any]) -> None:
    merged = merge_config(low, high)
    for key, value in high.items():
        if value is None:
            assert key not in merged
        elif not isinstance(value, Mapping):
            assert merged[key] == value
    for key in low.keys() - high.keys():
        assert merged.get(key) == merge_config({key: low[key]}).get(key)


@given(layers, layers)
def test_merging_changes_no_layer(low: dict[str, Any], high: dict[str, Any]) -> None:
    before = repr((low, high))
    merge_config(low, high)["a"] = "changed"
    assert repr((low, high)) == before


def test_maps_are_merged_deep_lists_replaced_and_null_removes() -> None:
    low = {"m": {"a": 1, "b": {"c": 1}}, "l": [1, 2], "gone": 1, "s": {"x": 1}}
    high = {"m": {"b": {"d": 2}}, "l": [3], "gone": None, "s": "text", "m2": {"n": None}}
    assert merge_config(low, high) == {
        "m": {"a": 1, "b": {"c": 1, "d": 2}},
        "l": [3],
        "s": "text",
        "m2": {},
    }


RESOURCE = Resource(ResourceId("r"), "eu-1", "eu-1", metadata={"tier": "prod"})


def matches_tier(text: str, scope: Mapping[str, Any]) -> bool:
    """Treat the selector as the name of a tier. An empty selector matches every resource."""
    return not text or scope["resource"]["metadata"]["tier"] == text


def resolve_variable(definition: Variable, resource: Resource = RESOURCE) -> Any:
    return resolve_variables([definition], resource, matches_tier)[definition.key]


values = st.lists(
    st.builds(
        VariableValue,
        st.integers(),
        st.sampled_from(["", "prod", "dev"]),
        st.integers(-3, 3),
    ),
    max_size=5,
)


@given(values, st.booleans())
def test_the_matching_value_of_highest_priority_wins_and_a_tie_is_an_error(
    candidates: list[VariableValue], has_default: bool
) -> None:
    definition = Variable("size", tuple(candidates), "default", has_default)
    matching = [value for value in candidates if value.resource_selector in ("", "prod")]
    top_priority = max((value.priority for value in matching), default=None)
    best = [value for value in matching if value.priority == top_priority]
    if len(best) == 1:
        assert resolve_variable(definition) == best[0].value
    elif not best and has_default:
        assert resolve_variable(definition) == "default"
    else:
        with pytest.raises(InvalidRequest, match="'size'"):
            resolve_variable(definition)


@given(values)
def test_a_value_on_the_resource_takes_precedence(candidates: list[VariableValue]) -> None:
    resource = Resource(ResourceId("r"), "eu-1", "eu-1", variables={"size": None})
    assert resolve_variable(Variable("size", tuple(candidates)), resource) is None


def test_null_is_a_valid_value_and_default() -> None:
    assert resolve_variable(Variable("size", (VariableValue(None),), "default", True)) is None
    assert resolve_variable(Variable("size", (), None, True)) is None
    with pytest.raises(InvalidRequest, match="has no value"):
        resolve_variable(Variable("size"))


def test_a_tie_names_both_selectors() -> None:
    tied = Variable("size", (VariableValue(1, "prod", 2), VariableValue(2, "", 2)))
    with pytest.raises(InvalidRequest, match=r"prod and \(all resources\)"):
        resolve_variable(tied)


def test_a_side_separates_the_config_of_the_request_from_the_inventory() -> None:
    deployment = Deployment(
        DeploymentId("d"), "web", "Web", job_agent_config={"b": "deployment", "c": "deployment"}
    )
    target = Target(Environment(EnvironmentId("e"), "production"), RESOURCE)
    agent = AgentSpec(AgentId("a"), "agent", "scripted", {"a": "agent", "b": "agent", "c": "agent"})
    side = SideBuilder(deployment, matches_tier).build_side(
        target, agent, Version("v1"), request_config={"c": "request"}
    )
    assert side.agent_config == {"a": "agent", "b": "deployment", "c": "deployment"}
    assert side.request_config == {"c": "request"}


def test_templates_see_the_version_under_both_of_its_names() -> None:
    target = Target(Environment(EnvironmentId("e"), "production"), RESOURCE)
    agent = AgentSpec(AgentId("a"), "agent", "scripted")
    side = (
        SideBuilder(Deployment(DeploymentId("d"), "web", "Web"), matches_tier)
        .build_side(target, agent, Version("v1"))
        .with_reported_variables({"x": 1})
    )
    variables = side.build_template_variables()
    assert variables["version"] == variables["release"]["version"]
    assert variables["version"]["name"] == "v1"
    assert variables["release"]["variables"] == variables["variables"] == {"x": 1}


def test_a_context_uses_the_side_that_exists() -> None:
    target = Target(Environment(EnvironmentId("e"), "production"), RESOURCE)
    agent = AgentSpec(AgentId("a"), "agent", "scripted")
    builder = SideBuilder(Deployment(DeploymentId("d"), "web", "Web"), matches_tier)
    old, new = (builder.build_side(target, agent, Version(tag)) for tag in ("v1", "v2"))

    def make_context(proposed: Any, current: Any) -> DispatchContext:
        ref = AgentRef(agent.id, agent.name, agent.type)
        return DispatchContext(
            InvocationId("i"), PlanId("p"), WorkspaceId("w"), ref, proposed, current
        )

    assert make_context(new, old).side is new
    assert make_context(None, old).side is old
    with pytest.raises(InvalidRequest):
        _ = make_context(None, None).side


@pytest.mark.parametrize(("agent_type", "expected"), [("tfe", True), ("terrarium", False)])
def test_a_terraform_agent_is_known_by_its_whole_type(agent_type: str, expected: bool) -> None:
    assert AgentRef(AgentId("a"), "agent", agent_type).is_terraform is expected
