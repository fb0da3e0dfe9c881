"""A snapshot restores the config of its time, but never access that has been withdrawn."""

from typing import Any

import pytest

from foretell.engine.targets.revisions import RevisionTarget
from foretell.engine.targets.snapshots import (
    CurrentSide,
    SnapshotKeys,
    borrow_settings,
    build_recorded_side,
    take_snapshot,
)
from foretell.model.diagnostic import is_unknown
from foretell.model.inputs.context import Deployed, Version
from foretell.model.inputs.inventory import AgentSpec, Deployment, Environment, Resource
from foretell.model.inputs.side_builder import SideBuilder
from foretell.model.inputs.target import Target
from foretell.model.plan import AgentId, DeploymentId, EnvironmentId, ResourceId
from foretell.reasons import Reason

KEYS = SnapshotKeys(unrecorded=frozenset({"allowed"}), connection=frozenset({"url"}))
UNDECLARED = SnapshotKeys(unrecorded=None, connection=frozenset())
TOKEN = {"env": "TOKEN"}


def define(config: dict[str, Any], **resource_config: Any) -> RevisionTarget:
    resource = Resource(ResourceId("eu"), "eu", "eu", config=resource_config)
    builder = SideBuilder(Deployment(DeploymentId("web"), "web", "Web"), lambda *_: True)
    agent = AgentSpec(AgentId("agent"), "agent", "tool", config)
    return RevisionTarget(
        Target(Environment(EnvironmentId("prod"), "prod"), resource), builder, [agent]
    )


def restore(old: RevisionTarget, today: RevisionTarget, keys: SnapshotKeys = KEYS) -> CurrentSide:
    record = Deployed(Version("v1"), take_snapshot(old, {"tool": keys}), "pipeline")
    return build_recorded_side(record, today, today.all_agents[0], {"tool": keys})


@pytest.mark.parametrize(
    ("old", "today", "expected"),
    [
        ({"allowed": ["a"]}, {"allowed": ["b"]}, {"allowed": ["b"]}),
        ({"allowed": ["a"]}, {}, {}),
        ({"url": "https://old@a"}, {"url": "https://new@a"}, {"url": "https://new@a"}),
        ({"url": "https://old@a"}, {"url": "https://new@b"}, {"url": "https://a"}),
        ({"url": "https://old@a"}, {"url": "https://a"}, {"url": "https://a"}),
        ({}, {"url": "https://new@a"}, {}),
    ],
)
def test_access_comes_from_today(
    old: dict[str, Any], today: dict[str, Any], expected: dict[str, Any]
) -> None:
    side, diagnostics = restore(define(old), define(today))

    assert side is not None
    assert borrow_settings(side.agent_config, today, side.borrowed_keys) == expected
    assert {diagnostic.reason for diagnostic in diagnostics} <= {Reason.NOT_DEPLOYED}


def test_a_template_does_not_send_a_credential_to_its_earlier_host() -> None:
    config = {"url": "https://{{ resource.config.token }}@{{ resource.config.host }}"}

    side, diagnostics = restore(
        define(config, host="a", token=TOKEN), define(config, host="b", token=TOKEN)
    )

    assert side is not None
    assert (side.agent_config, side.borrowed_keys) == ({}, ("allowed", "url"))
    assert side.resource["config"] == {"host": "a", "token": {}}
    assert is_unknown(diagnostics)


@pytest.mark.parametrize(("token", "expected_host"), [(TOKEN, "b"), ("none", "a")])
def test_a_plug_in_gets_its_earlier_config_only_without_secrets(
    token: object, expected_host: str
) -> None:
    old, today = (define({"host": host, "token": token}) for host in "ab")

    side, diagnostics = restore(old, today, UNDECLARED)

    assert side is not None
    assert side.agent_config["host"] == expected_host
    assert is_unknown(diagnostics) == (expected_host == "b")


def test_a_withdrawn_password_in_plain_text_is_not_used() -> None:
    old = define({"url": "https://ci:{{ resource.config.password }}@a"}, password="canary")

    side, _ = restore(old, define({"url": "https://b"}))

    assert side is not None
    assert "url" not in side.agent_config
