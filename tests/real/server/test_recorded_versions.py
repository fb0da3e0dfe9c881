"""A server compares with the record of a deployment, and shows when it has none."""

import socket
from collections.abc import AsyncIterator, Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from foretell.reasons import Reason
from tests.support.everyday.plans import get_diagnostic
from tests.support.server.database import dump_database
from tests.support.server.hosted_repository import (
    NO_DELETES,
    REPOSITORY,
    WEB,
    HostedRepository,
    host_repository,
    make_config_map,
)

CHART = {
    "web/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0\n",
    "web/values.yaml": "color: red\n",
    "web/templates/theme.yaml": make_config_map("theme", "{{ .Values.color | quote }} "),
    "web/templates/menu.yaml": make_config_map("menu"),
}
ALL_TARGETS = 'environment.name == "production"'


@pytest.fixture
async def shop(
    database: str, tmp_path: Path, real_tool, shared_renders: None
) -> AsyncIterator[HostedRepository]:
    tools = {"helm": real_tool("helm4"), "opa": real_tool("opa")}
    async with host_repository(
        database, tmp_path, CHART, quiet_period=timedelta(0), secret_roots=(tmp_path,), **tools
    ) as shop:
        yield shop


@pytest.fixture
def dead_host() -> Iterator[str]:
    """Return an address that refuses connections."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


async def plan_main(shop: HostedRepository) -> dict[str, Any]:
    return await shop.server.plan(WEB, {"tag": shop.branches.git("rev-parse", "main")})


async def request_for_pull(
    shop: HostedRepository, edits: dict[str, str | None], **fields: Any
) -> dict[str, Any]:
    """Plan a pull request through the API, as a CI job does."""
    pull = shop.propose(edits)
    shop.server.github.add_pull(REPOSITORY, pull.number, pull.sha)
    github = {"owner": "acme", "repo": "shop", "sha": pull.sha, "prNumber": pull.number}
    request = {"tag": "pr-1", "metadata": {"commit": pull.sha[:12]}, "github": github, **fields}
    return await shop.server.plan(WEB, request)


def list_actions(plan: dict[str, Any]) -> dict[str, str]:
    (target,) = plan["targets"]
    return {change["name"]: change["action"] for change in target["diff"]["resources"]}


async def test_a_requested_pull_request_is_compared_with_its_merge_base(
    shop: HostedRepository,
) -> None:
    await shop.apply_agent("helm", {"chart": "web"}, policies=[NO_DELETES])
    overrides = {"values": {"color": "blue"}}

    plan = await request_for_pull(shop, {"web/templates/menu.yaml": None}, jobAgentConfig=overrides)

    assert list_actions(plan) == {"menu": "delete", "theme": "modify"}
    assert plan["conclusion"] == "failure"
    assert "merge base" in get_diagnostic(Reason.NOT_RECORDED, *plan["targets"]).detail


async def test_an_unrecorded_target_is_suggested_without_changes(shop: HostedRepository) -> None:
    await shop.apply_agent("helm", {"chart": "web"}, policies=[NO_DELETES])

    plan = await request_for_pull(shop, {"README.md": "Shop"})

    assert plan["conclusion"] == "success"
    assert plan["summary"]["suggestedTargetSelector"] == ALL_TARGETS


async def test_without_a_pull_request_all_objects_are_new(shop: HostedRepository) -> None:
    await shop.apply_agent("helm", {"chart": "web"})

    plan = await plan_main(shop)

    assert list_actions(plan) == {"menu": "add", "theme": "add"}
    assert plan["headline"].endswith("(no deployed version is recorded)")


@pytest.mark.parametrize("config", [{"chart": "new/web"}, {"chart": "web", "revision": "old"}])
async def test_all_objects_are_new_unless_the_merge_base_is_rendered(
    shop: HostedRepository, config: dict[str, str]
) -> None:
    shop.branches.git("tag", "old", "main")
    shop.commit_to_main({"README.md": "Shop"})
    await shop.apply_agent("helm", config)

    plan = await request_for_pull(shop, {f"new/{path}": text for path, text in CHART.items()})

    assert list_actions(plan) == {"menu": "add", "theme": "add"}
    assert plan["headline"].endswith("(no deployed version is recorded)")


async def apply_color(shop: HostedRepository, color: object, **config: Any) -> None:
    """Upload an inventory whose variable `color` goes to the chart."""
    defaults = {"repoURL": shop.url, "revision": "{{ version.tag }}", "chart": "web"}
    defaults_with_values = {**defaults, "values": {"color": "{{ variables.color }}"}}
    await shop.apply(
        {"variables": [{"key": "color", "default": color}]},
        jobAgents=[{"name": "helm", "type": "helm", "config": defaults_with_values | config}],
        environments=[{"name": "production"}],
        resources=[{"identifier": "eu"}],
        policies=[NO_DELETES],
    )


async def record(shop: HostedRepository, **fields: Any) -> None:
    body = {"tag": shop.branches.git("rev-parse", "main"), **fields}
    (await shop.server.client.put(f"{WEB}/current", json=body)).raise_for_status()


def write_secret(path: Path, text: str) -> dict[str, str]:
    path.write_text(text)
    return {"file": str(path)}


async def test_a_changed_variable_is_shown_until_a_new_snapshot(shop: HostedRepository) -> None:
    await apply_color(shop, "green")
    await record(shop)
    await apply_color(shop, "blue")

    await record(shop, tag=shop.branches.git("rev-parse", "--short", "main"))
    await record(shop, metadata={"run": "2"})
    plan = await plan_main(shop)
    assert "inventory" in get_diagnostic(Reason.NOT_DEPLOYED, *plan["targets"]).detail
    assert "green → blue" in plan["headline"]
    assert plan["summary"]["suggestedTargetSelector"] == ALL_TARGETS

    await record(shop, variables={"size": "large"})
    assert "green → blue" in (await plan_main(shop))["headline"]

    await record(shop, variables={"color": "pink"})
    await record(shop, variables={"size": "small"})
    await record(shop)
    assert "pink → blue" in (await plan_main(shop))["headline"]

    await record(shop, newSnapshot=True)
    assert (await plan_main(shop))["summary"]["suggestedTargetSelector"] == "false"


async def test_a_changed_config_is_shown(shop: HostedRepository) -> None:
    await apply_color(shop, "green")
    await record(shop)

    await apply_color(shop, "green", values={})

    assert "green → red" in (await plan_main(shop))["headline"]


async def test_a_wrong_record_is_unknown_and_can_be_deleted(shop: HostedRepository) -> None:
    await apply_color(shop, "green")
    response = await shop.server.client.put(f"{WEB}/current", json={"tag": "pr-456-170bba8"})
    assert "--commit" in response.json()["warnings"][0]

    plan = await plan_main(shop)

    (target,) = plan["targets"]
    assert (target["status"], target["hasChanges"]) == ("completed", None)
    detail = get_diagnostic(Reason.UNUSABLE_RECORD, target).detail
    assert "foretell record --commit" in detail
    assert "--new-snapshot" not in detail
    assert plan["conclusion"] == "failure", "the rule against deletions can't be evaluated"

    await shop.server.client.delete(f"{WEB}/targets/production/eu/current")
    assert (await plan_main(shop))["conclusion"] == "neutral"


async def test_an_error_of_the_new_version_is_not_blamed_on_the_record(
    shop: HostedRepository,
) -> None:
    await apply_color(shop, "green")
    await record(shop)
    shop.commit_to_main({"web/templates/menu.yaml": "{{ fail `broken` }}"})

    (target,) = (await plan_main(shop))["targets"]

    assert target["status"] == "errored"
    assert "record" not in target["message"]


async def test_another_type_of_agent_cannot_use_the_record(shop: HostedRepository) -> None:
    await apply_color(shop, "green")
    await record(shop)
    await shop.apply_agent("manifests", {"path": "web/templates/menu.yaml"}, policies=[NO_DELETES])

    plan = await plan_main(shop)

    assert "no longer has" in get_diagnostic(Reason.UNUSABLE_RECORD, *plan["targets"]).detail
    assert plan["conclusion"] == "failure"
    assert "no deployed version" not in plan["headline"]


async def test_a_withdrawn_credential_is_not_used(
    shop: HostedRepository, tmp_path: Path, dead_host: str
) -> None:
    await apply_color(
        shop, "green", repoURL=write_secret(tmp_path / "old", f"http://u:p@{dead_host}/x")
    )
    await record(shop)
    await apply_color(shop, "blue", repoURL=write_secret(tmp_path / "new", shop.url))

    plan = await plan_main(shop)

    assert "green → blue" in plan["headline"]
    assert "repoURL" in get_diagnostic(Reason.ASSUMED_INVENTORY, *plan["targets"]).detail


async def test_a_snapshot_has_no_secret(shop: HostedRepository, tmp_path: Path) -> None:
    url = shop.url.replace("://", "://ci:canary-in-url@")
    await apply_color(shop, write_secret(tmp_path / "color", "canary-in-file"), repoURL=url)
    await record(shop)
    await apply_color(shop, "blue")

    plan = await plan_main(shop)

    assert list_actions(plan) == {"theme": "modify"}
    assert "canary" not in str(plan) + str(dump_database(shop.database))


async def test_a_value_that_became_a_secret_is_masked(
    shop: HostedRepository, tmp_path: Path
) -> None:
    await apply_color(shop, "canary")
    await record(shop)
    await apply_color(shop, write_secret(tmp_path / "color", "canary"))

    plan = await plan_main(shop)

    assert plan["headline"] == "No changes"
    assert "canary" not in str(plan)


async def test_a_value_that_a_new_secret_replaced_is_masked(
    shop: HostedRepository, tmp_path: Path
) -> None:
    await apply_color(shop, "old-canary")
    await record(shop)
    await apply_color(shop, write_secret(tmp_path / "color", "new-canary"))

    plan = await plan_main(shop)

    assert list_actions(plan) == {"theme": "modify"}
    assert "canary" not in str(plan)


async def test_nothing_is_recorded_unless_all_targets_can_be(shop: HostedRepository) -> None:
    await shop.apply(
        {"variables": [{"key": "color"}]},
        jobAgents=[{"name": "helm", "type": "helm", "config": {"chart": "web"}}],
        environments=[{"name": "production"}],
        resources=[{"identifier": "eu", "variables": {"color": "red"}}, {"identifier": "us"}],
    )
    client = shop.server.client

    for selector in ("", 'resource.identifier == "ap"', "resource."):
        response = await client.put(
            f"{WEB}/current", json={"tag": "v1", "resourceSelector": selector}
        )
        assert response.status_code == 422
    assert "recordedBy" not in (await client.get(f"{WEB}/targets")).text

    await record(shop, resourceSelector='resource.identifier == "eu"')
    assert (await shop.server.read_page("/w/shop/web")).count(" by admin") == 1


async def test_the_page_of_an_outdated_plan_says_so(shop: HostedRepository) -> None:
    await apply_color(shop, "green")
    path = f"/w/shop/web/plans/{(await plan_main(shop))['id']}"
    await apply_color(shop, "green")
    assert "is outdated" not in await shop.server.read_page(path)

    await apply_color(shop, "blue")

    assert "is outdated" in await shop.server.read_page(path)


async def test_a_denial_ends_when_production_catches_up(shop: HostedRepository) -> None:
    await apply_color(shop, "green")
    await record(shop)
    await shop.wait_for_jobs()
    hours = "web/templates/hours.yaml"
    shop.commit_to_main({"web/templates/menu.yaml": None, hours: make_config_map("hours")})
    pull = await shop.open({hours: make_config_map("hours", "blue")})
    denied = await shop.wait_for_check(pull.sha)
    assert denied.conclusion == "failure"
    comment, _ = await shop.server.wait_for_report()
    assert "deploy the target branch" in comment

    await record(shop)

    assert (await shop.wait_for_check(pull.sha, after=denied)).conclusion == "neutral"


async def test_the_recorded_revision_is_never_replaced(
    shop: HostedRepository, tmp_path: Path
) -> None:
    shop.branches.git("tag", "release-1", "main")
    shop.branches.git("tag", "release-2", shop.commit_to_main({"web/templates/menu.yaml": None}))
    revision = "release-{{ version.tag }}"  # `release` is also a template variable, with all others
    await apply_color(shop, write_secret(tmp_path / "color", "canary"), revision=revision)
    await record(shop, tag="1")
    await apply_color(shop, "blue", revision=revision)

    assert list_actions(await shop.server.plan(WEB, {"tag": "2"}))["menu"] == "delete"


async def test_the_merge_base_replaces_any_revision_of_the_request(shop: HostedRepository) -> None:
    await apply_color(shop, "green", revision="{{ version.config.branch }}")

    plan = await request_for_pull(
        shop, {"web/templates/menu.yaml": None}, config={"branch": "pr-1"}
    )

    assert list_actions(plan) == {"menu": "delete"}


async def test_an_agent_that_is_newer_than_the_record_gets_the_merge_base(
    shop: HostedRepository,
) -> None:
    await shop.apply_agent("github-actions", {})
    await record(shop)
    await apply_color(shop, "green")

    plan = await request_for_pull(shop, {"web/templates/menu.yaml": None})

    assert list_actions(plan) == {"menu": "delete"}


async def test_a_recorded_url_that_is_gone_is_unknown(
    shop: HostedRepository, monkeypatch: pytest.MonkeyPatch, dead_host: str
) -> None:
    monkeypatch.setattr("foretell.engine.agent.errors.MAX_SERVER_ATTEMPTS", 2)
    await apply_color(shop, "green", repoURL=f"http://{dead_host}/shop")
    await record(shop)
    await apply_color(shop, "green")

    assert get_diagnostic(Reason.UNUSABLE_RECORD, *(await plan_main(shop))["targets"])


async def test_a_recorded_variable_is_never_ignored(shop: HostedRepository) -> None:
    shop.commit_to_main(
        {"web/templates/menu.yaml": make_config_map("menu", "{{ .Capabilities.KubeVersion }} ")}
    )
    await apply_color(shop, "1.33", kubeVersion="{{ variables.color }}.0", values={})
    await record(shop, variables={"color": "1.32"})
    assert list_actions(await plan_main(shop)) == {"menu": "modify"}

    await apply_color(shop, "web", chart="{{ variables.color }}", values={})
    await record(shop, variables={"color": "other"}, newSnapshot=True)
    (target,) = (await plan_main(shop))["targets"]
    assert "recorded variables" in get_diagnostic(Reason.UNUSABLE_RECORD, target).detail


async def test_a_recorded_variable_cannot_supply_a_path(shop: HostedRepository) -> None:
    await apply_color(shop, "v1", apiVersions=["{{ variables.color }}"], values={})
    await record(shop, variables={"color": "a/../b"})

    assert get_diagnostic(Reason.UNUSABLE_RECORD, *(await plan_main(shop))["targets"])


async def test_a_default_does_not_replace_a_recorded_value(shop: HostedRepository) -> None:
    await apply_color(shop, "x.io/v2", apiVersions=["{{ variables.color | default('x.io/v2') }}"])
    await record(shop, variables={"color": "x.io/v1"})

    plan = await plan_main(shop)

    assert "apiVersions" in get_diagnostic(Reason.UNUSABLE_RECORD, *plan["targets"]).detail
