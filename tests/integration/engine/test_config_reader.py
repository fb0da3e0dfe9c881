"""Reading an agent's config: secrets, templates and what a request can choose."""

import re

import pytest
from pydantic import BaseModel

from foretell.engine.agent.config import ConfigReader
from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.model.plan import WorkspaceId
from foretell.testing.agents import agent_tools, make_side


class TokenConfig(BaseModel):
    token: str


class AddressConfig(BaseModel):
    """A config with an address, and values that a request may choose."""

    address: str
    values: dict[str, str] = {}


ADDRESS_READER = ConfigReader(
    "example", AddressConfig, version_keys=("values",), connection_keys=("address",)
)
TOKEN_READER = ConfigReader("example", TokenConfig, secrets=(("token",),))
WORKSPACE = WorkspaceId("w-1")


async def test_a_rendered_secret_field_is_a_secret() -> None:
    side = make_side(
        {"token": "{{ resource.config.key }}"}, resource={"config": {"key": "canary-1"}}
    )
    async with agent_tools() as tools:
        resolved = await TOKEN_READER.resolve(side, tools, WORKSPACE)
    assert resolved.value == {"token": "canary-1"}
    assert resolved.secrets == {"canary-1"}


async def test_a_secret_in_plain_text_is_refused_and_not_quoted() -> None:
    async with agent_tools() as tools:
        with pytest.raises(AgentRejected, match=r"token: expected a reference") as caught:
            await TOKEN_READER.resolve(make_side({"token": "canary-1"}), tools, WORKSPACE)
    assert "canary" not in str(caught.value)


@pytest.mark.parametrize(
    "template",
    [
        "{{ version.config.address }}",
        "{{ .release.version.config.address }}",
        "{{ version['config'].address }}",
        "http://{{ version.name }}",
        "{% set v = version %}{{ v.config.address }}",
        "charts/{{ version.tag }}",
    ],
)
async def test_no_address_on_a_server_comes_from_the_version(template: str) -> None:
    config = {"address": template}
    side = make_side(config, tag="../other", version_config={"address": "http://127.0.0.1"})
    async with agent_tools() as tools:
        with pytest.raises(AgentRejected, match=r"address: .*write the value into the inventory"):
            await ADDRESS_READER.resolve(side, tools, WORKSPACE)
    async with agent_tools(trusted=True) as tools:
        assert (await ADDRESS_READER.resolve(side, tools, WORKSPACE)).value["address"]


async def test_version_keys_and_plain_tags_can_use_the_version() -> None:
    config = {"address": "charts/{{ version.tag }}", "values": {"a": "{{ version.config.a }}"}}
    async with agent_tools() as tools:
        side = make_side(config, tag="v1.2-rc.1+5", version_config={"a": "b"})
        resolved = await ADDRESS_READER.resolve(side, tools, WORKSPACE)
    assert resolved.value == {"address": "charts/v1.2-rc.1+5", "values": {"a": "b"}}


async def test_an_address_uses_the_variables_of_the_inventory_and_not_recorded_ones() -> None:
    config = {"address": "{{ variables.host }}", "values": {"a": "{{ variables.host }}"}}
    side = make_side(config, variables={"host": "recorded"})
    async with agent_tools() as tools:
        side = replace(side, inventory_variables={"host": "inventory"})
        resolved = await ADDRESS_READER.resolve(side, tools, WORKSPACE)
    assert resolved.value == {"address": "inventory", "values": {"a": "recorded"}}


async def test_values_of_a_request_are_text() -> None:
    text = "{{ variables.password }} {% for x in y %} {# {{ .Values.a }}"
    side = replace(
        make_side(
            {"address": "a", "values": {"a": "{{ version.missing }}", "b": "{{ version.tag }}"}},
            variables={"password": {"env": "PASSWORD"}},
        ),
        request_config={"values": {"a": text}},
    )
    async with agent_tools(environ={"PASSWORD": "canary-1"}) as tools:
        resolved = await ADDRESS_READER.resolve(side, tools, WORKSPACE)
    assert resolved.value == {"address": "a", "values": {"a": text, "b": "v1"}}


async def test_a_request_cannot_make_a_reference_of_a_map_in_the_inventory() -> None:
    side = replace(
        make_side({"address": "a", "values": {"a": {"env": "PASSWORD", "b": "c"}}}),
        request_config={"values": {"a": {"b": None}}},
    )
    async with agent_tools(environ={"PASSWORD": "canary-1"}) as tools:
        resolved = await ADDRESS_READER.resolve(side, tools, WORKSPACE)
    assert resolved.value["values"] == {"a": {"env": "PASSWORD"}}


async def test_only_connections_get_secrets() -> None:
    secret = {"env": "PASSWORD"}
    config = {
        "address": "http://me:{{ variables.password | urlencode }}@host/{{ variables.password }}",
        "values": {"a": secret, "b": "{{ variables.password }}", "c": "{{ variables.other }}"},
    }
    side = make_side(config, variables={"password": secret, "other": {"env": "OTHER"}})
    async with agent_tools(environ={"PASSWORD": "can@ry-1", "OTHER": "canary-2"}) as tools:
        resolved = await ADDRESS_READER.resolve(side, tools, WORKSPACE)
        repeated = await ADDRESS_READER.resolve(side, tools, WORKSPACE)
        other_workspace = await ADDRESS_READER.resolve(side, tools, WorkspaceId("w-2"))
    assert resolved.value["address"] == "http://me:can%40ry-1@host/can@ry-1"
    assert resolved.secrets == {"can@ry-1"}
    values = resolved.value["values"]
    assert "can" not in repr(values)
    assert values["a"] == values["b"] != values["c"]
    assert repeated.value["values"] == values
    assert other_workspace.value["values"]["a"] != values["a"]


async def test_a_request_cannot_put_a_secret_into_an_address() -> None:
    side = make_side({"address": "{{ version.config.a }}", "values": {"a": {"env": "PASSWORD"}}})
    reader = ConfigReader(
        "example", AddressConfig, version_keys=("address",), connection_keys=("address",)
    )
    async with agent_tools(environ={"PASSWORD": "canary-1"}) as tools:
        placeholder = (
            await ADDRESS_READER.resolve(
                make_side({"values": side.agent_config["values"]}), tools, WORKSPACE
            )
        ).value["values"]["a"]
        side = replace(side, version=replace(side.version, config={"a": placeholder}))
        resolved = await reader.resolve(side, tools, WORKSPACE)
    assert resolved.value["address"] == placeholder


async def test_the_inventory_can_choose_the_form_of_a_placeholder() -> None:
    form = "https://me:?????###@host/"
    config = {"address": "a", "values": {"a": {"env": "PASSWORD", "placeholder": form}}}
    async with agent_tools(environ={"PASSWORD": "canary-1"}) as tools:
        resolved = await ADDRESS_READER.resolve(make_side(config), tools, WORKSPACE)
        assert re.fullmatch(r"https://me:[a-z]{5}\d{3}@host/", resolved.value["values"]["a"])
        config["values"] = {"a": {"env": "PASSWORD", "placeholder": "####"}}
        with pytest.raises(AgentRejected, match="expected at least 8 of #"):
            await ADDRESS_READER.resolve(make_side(config), tools, WORKSPACE)
