"""The agent `helm` with a chart repository, a registry and a cluster."""

import asyncio
import base64
import gzip
import json
import re
import socket
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from uuid import uuid4

import pytest

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected, AgentUnavailable
from foretell.frozen import replace
from foretell.kubernetes.source_agents.helm_agent import HelmAgent
from foretell.model.inputs.context import Checkout
from foretell.model.plan import JsonObject
from foretell.model.results.result import Done, KindResult
from foretell.reasons import Reason
from foretell.testing.agents import make_context, make_side
from tests.support.canary import assert_absent
from tests.support.git import commit_files
from tests.support.helm.remote import (
    CANARY,
    CONFIG_MAP,
    PASSWORD,
    FakeRemote,
    pack_chart,
    publish_chart,
    push_chart,
)
from tests.support.kubernetes.gitops import join_details

HELM_4_ONLY = pytest.mark.parametrize("tools", ["helm4"], indirect=True)
"""For tests of Foretell's own logic, which the other tool would only repeat."""


async def run_plan(tools: AgentTools, config: JsonObject) -> Done:
    context = make_context("helm", current=None, proposed=make_side(config), plan=str(uuid4()))
    outcome = await HelmAgent(tools).plan_masked(context, None)
    assert isinstance(outcome, Done)
    return outcome


def get_manifest(outcome: Done) -> KindResult:
    return outcome.results[0]


@pytest.mark.parametrize(
    ("tools", "revision"), [("helm3", "1.2.3"), ("helm4", None)], indirect=["tools"]
)
async def test_a_chart_comes_from_a_registry(
    tools: AgentTools, remote: FakeRemote, archive: Path, revision: str | None
) -> None:
    config: JsonObject = {"chart": push_chart(remote, archive), "values": {"a": "given"}}
    outcome = await run_plan(tools, {**config, **({"revision": revision} if revision else {})})
    assert "a: given" in get_manifest(outcome).proposed


@HELM_4_ONLY
async def test_a_missing_version_in_a_registry_is_named(
    tools: AgentTools, remote: FakeRemote, archive: Path
) -> None:
    chart = push_chart(remote, archive)
    with pytest.raises((AgentRejected, AgentUnavailable), match=r"9\.9\.9"):
        await run_plan(tools, {"chart": chart, "revision": "9.9.9"})


@HELM_4_ONLY
async def test_credentials_are_sent_to_the_repository_only(
    tools: AgentTools, remote: FakeRemote, archive: Path
) -> None:
    publish_chart(remote, archive)
    config: JsonObject = {"chart": "web", "repoURL": {"env": "REPOSITORY"}, "revision": "1.2.3"}
    outcome = await run_plan(tools, config)
    basic = base64.b64encode(f"reader:{CANARY}".encode()).decode()
    assert f"Basic {basic}" in remote.credentials
    assert CANARY not in repr(outcome)
    remote.pages.clear()
    with pytest.raises(AgentRejected) as caught:
        await run_plan(tools, {**config, "revision": "1.2.4"})
    assert CANARY not in caught.value.message


async def test_a_chart_repository_cannot_lead_helm_to_a_private_server(
    tools: AgentTools, remote: FakeRemote, archive: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """All hosts resolve to the same server, but only `charts.test` is allowed."""

    async def look_up(self: object, host: str, *_: object, **__: object) -> object:
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", 0))]

    monkeypatch.setattr(asyncio.BaseEventLoop, "getaddrinfo", look_up)
    port = remote.http.server_port
    settings = replace(tools.settings, private_hosts=("charts.test",))
    tools = replace(tools, settings=settings)
    config = {"chart": "web", "repoURL": f"http://charts.test:{port}", "revision": "1.2.3"}
    for host in ("127.0.0.1", "localhost", "2130706433", "elsewhere.test"):
        publish_chart(remote, archive, f"http://{host}:{port}/")
        remote.paths.clear()
        with pytest.raises(AgentRejected, match=r"is not a public server|permission denied"):
            await run_plan(tools, config)
        assert remote.paths == ["/index.yaml"]
    publish_chart(remote, archive)
    assert "a: packed" in get_manifest(await run_plan(tools, config)).proposed


@HELM_4_ONLY
async def test_a_missing_version_in_a_repository_is_named(
    tools: AgentTools, remote: FakeRemote, archive: Path
) -> None:
    publish_chart(remote, archive)
    with pytest.raises(AgentRejected, match=r"chart web 9\.9\.9"):
        await run_plan(tools, {"chart": "web", "repoURL": remote.url, "revision": "9.9.9"})


@pytest.mark.parametrize(
    "config",
    [
        {"chart": "web", "repoURL": "http://127.0.0.1:9"},
        {"chart": "oci://127.0.0.1:9/charts/web", "revision": "1.0.0"},
    ],
)
@HELM_4_ONLY
async def test_an_unreachable_server_is_retryable(tools: AgentTools, config: JsonObject) -> None:
    with pytest.raises(AgentUnavailable, match="cannot pull chart"):
        await run_plan(tools, config)


async def test_errors_do_not_confirm_a_guessed_repository_password(
    tools: AgentTools, remote: FakeRemote, tmp_path: Path
) -> None:
    """A mask in an error would confirm the guess."""
    publish_chart(remote, pack_chart(tmp_path, f'{{{{ fail "is it {PASSWORD}?" }}}}'))
    address = remote.url.replace("://", "://reader:{{ variables.password }}@")
    config = {"chart": "web", "repoURL": address, "revision": "1.2.3"}
    side = make_side(config, variables={"password": {"env": "PASSWORD"}})
    with pytest.raises(AgentRejected, match=rf"is it {PASSWORD}\?"):
        await HelmAgent(tools).plan_masked(make_context("helm", current=None, proposed=side), None)
    assert f"Basic {base64.b64encode(f'reader:{PASSWORD}'.encode()).decode()}" in remote.credentials
    side = replace(side, request_config={"revision": PASSWORD})
    with pytest.raises(AgentRejected, match=rf"chart web {PASSWORD}"):
        await HelmAgent(tools).plan_masked(make_context("helm", current=None, proposed=side), None)


def publish_release(
    remote: FakeRemote, *texts: str, last: str = "deployed", values: JsonObject | None = None
) -> None:
    """Save a revision for each text, as helm does. `last` is the status of the last one."""
    path, secrets = "/api/v1/namespaces/default/secrets", []
    for number, text in enumerate(texts, 1):
        earlier_status = "superseded" if last == "deployed" else "deployed"
        status = last if number == len(texts) else earlier_status
        release = {
            "name": "web",
            "namespace": "default",
            "version": number,
            "manifest": text,
            "info": {"status": status, "last_deployed": "2026-01-01T00:00:00Z"},
            "chart": {"metadata": {"name": "web", "version": "1.2.3"}},
            "config": values or {},
        }
        stored = base64.b64encode(gzip.compress(json.dumps(release).encode()))
        name = f"sh.helm.release.v1.web.v{number}"
        labels = {"name": "web", "owner": "helm", "status": status, "version": str(number)}
        secret = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": name, "labels": labels},
            "type": "helm.sh/release.v1",
            "data": {"release": base64.b64encode(stored).decode()},
        }
        remote.pages[f"{path}/{name}"] = json.dumps(secret).encode()
        secrets.append(secret)
    secret_list = {"kind": "SecretList", "apiVersion": "v1", "metadata": {}, "items": secrets}
    remote.pages["/version"] = json.dumps(
        {"major": "1", "minor": "33", "gitVersion": "v1.33.0"}
    ).encode()
    remote.pages[path] = json.dumps(secret_list).encode()


def make_live_config(archive: Path, reference: str = "KUBECONFIG_TEXT") -> JsonObject:
    return {"chart": archive.name, "kubeconfig": {"env": reference}}


async def test_the_live_release_is_the_current_side(
    tools: AgentTools, remote: FakeRemote, archive: Path
) -> None:
    publish_release(remote, "---\n" + CONFIG_MAP % "deployed")
    outcome = await run_plan(tools, make_live_config(archive))
    (change,) = get_manifest(outcome).resources
    assert str(change.action) == "modify"
    assert "-  a: deployed" in change.diff
    assert [str(result.kind) for result in outcome.results] == ["manifest"]
    assert CANARY not in repr(outcome)


async def test_secrets_of_the_live_release_change_only_if_they_differ(
    tools: AgentTools, remote: FakeRemote, tmp_path: Path
) -> None:
    secret = (
        "---\napiVersion: v1\nkind: Secret\nmetadata: {name: s, annotations: {sum: '%s'}}\n"
        "data: {url: %s}\n"
    )
    url = '{{ printf "db:%s" .Values.password | b64enc }}'
    template = secret % ("{{ sha256sum .Values.password }}", url)
    archive = pack_chart(tmp_path, CONFIG_MAP % "password={{ .Values.password }}" + template)
    config = {**make_live_config(archive), "values": {"password": {"env": "PASSWORD"}}}
    for deployed, actions in ((PASSWORD, ["no-op"]), ("older-8c21", ["modify", "modify"])):
        url = base64.b64encode(f"db:{deployed}".encode()).decode()
        text = secret % (sha256(deployed.encode()).hexdigest(), url)
        text = f"---\n{CONFIG_MAP % f'password={deployed}'}{text}"
        publish_release(remote, text, values={"password": deployed})
        outcome = await run_plan(tools, config)
        assert [change.action for change in get_manifest(outcome).resources] == actions
        assert PASSWORD not in repr(outcome)
        assert "older" not in repr(outcome)


async def test_a_chart_cannot_guess_a_secret_of_the_live_release(
    tools: AgentTools, remote: FakeRemote, tmp_path: Path
) -> None:
    archive = pack_chart(tmp_path, CONFIG_MAP % "live-77aa21 or live-77aa22")
    secret = (
        "---\napiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {a: live-77aa21}\n"
    )
    publish_release(remote, "---\n" + CONFIG_MAP % "has live-77aa21" + secret)
    outcome = await run_plan(tools, make_live_config(archive))
    assert "live-77aa21 or live-77aa22" in get_manifest(outcome).proposed
    assert_absent("live-77aa21", get_manifest(outcome).current)


@pytest.mark.parametrize("status", ["failed", "pending-upgrade"])
async def test_a_failed_upgrade_is_not_the_current_side(
    tools: AgentTools, remote: FakeRemote, archive: Path, status: str
) -> None:
    texts = ["---\n" + CONFIG_MAP % value for value in ("deployed", "packed")]
    publish_release(remote, *texts, last=status)
    outcome = await run_plan(tools, make_live_config(archive))
    assert "-  a: deployed" in (get_manifest(outcome).diff or "")
    assert re.search(f"revision 2.*{status}.*revision 1", join_details(outcome, Reason.NOTE))


async def test_an_uninstalled_release_is_a_new_target(
    tools: AgentTools, remote: FakeRemote, archive: Path
) -> None:
    publish_release(remote, "---\n" + CONFIG_MAP % "packed", last="uninstalled")
    (change,) = get_manifest(await run_plan(tools, make_live_config(archive))).resources
    assert "new target" in change.tags


async def test_a_missing_release_is_a_new_target(
    tools: AgentTools, remote: FakeRemote, archive: Path
) -> None:
    publish_release(remote, "")
    remote.pages["/api/v1/namespaces/default/secrets"] = json.dumps(
        {"kind": "SecretList", "apiVersion": "v1", "metadata": {}, "items": []}
    ).encode()
    (change,) = get_manifest(await run_plan(tools, make_live_config(archive))).resources
    assert "new target" in change.tags


@pytest.mark.parametrize(("reference", "key"), [("EXEC", "exec"), ("FILES", "tokenFile")])
async def test_a_kubeconfig_that_runs_commands_or_reads_files_is_refused(
    tools: AgentTools, archive: Path, reference: str, key: str
) -> None:
    with pytest.raises(AgentRejected, match=key):
        await run_plan(tools, make_live_config(archive, reference))


@HELM_4_ONLY
async def test_two_versions_without_a_revision_are_rendered_from_one_chart(
    tools: AgentTools, archive: Path
) -> None:
    config = {"chart": str(archive.parent / "web")}
    old, new = make_side(config, tag="v1"), make_side(config, tag="v2")
    agent = HelmAgent(tools)
    outcome = await agent.plan_masked(make_context("helm", current=old, proposed=new), None)
    same = await agent.plan_masked(
        make_context("helm", current=old, proposed=old, plan="p-2"), None
    )
    assert isinstance(outcome, Done)
    assert isinstance(same, Done)
    assert "both versions are rendered from web as it is now" in outcome.message
    assert same.message == ""


@pytest.fixture
def umbrella(tmp_path: Path, remote: FakeRemote, archive: Path) -> Callable[[str], JsonObject]:
    """Return a function that writes a chart that depends on `web`, and returns its config."""

    def write_chart(repository: str) -> JsonObject:
        directory = tmp_path / "umbrella"
        directory.mkdir()
        dependency = {"name": "web", "version": ">=1.0.0", "repository": repository}
        chart = {
            "apiVersion": "v2",
            "name": "umbrella",
            "version": "0.1.0",
            "dependencies": [dependency],
        }
        (directory / "Chart.yaml").write_text(json.dumps(chart))
        lock = {"dependencies": [dependency | {"version": "1.2.3"}]}
        (directory / "Chart.lock").write_text(json.dumps(lock))
        return {"chart": str(directory), "values": {"web": {"a": "given"}}}

    return write_chart


@pytest.mark.parametrize(
    ("tools", "source"), [("helm3", "repository"), ("helm4", "registry")], indirect=["tools"]
)
async def test_dependencies_are_pulled_as_the_lock_file_pins_them_on_a_command_line(
    tools: AgentTools,
    remote: FakeRemote,
    archive: Path,
    umbrella: Callable[[str], JsonObject],
    source: str,
) -> None:
    publish_chart(remote, archive)
    registry = push_chart(remote, archive).removesuffix("/web")
    config = umbrella(remote.url if source == "repository" else registry)
    trusted = replace(tools, settings=replace(tools.settings, trusted=True))
    assert "a: given" in get_manifest(await run_plan(trusted, config)).proposed
    assert not (Path(str(config["chart"])) / "charts").exists()


@HELM_4_ONLY
async def test_a_target_that_may_not_pull_does_not_get_the_dependencies_of_another(
    tools: AgentTools, remote: FakeRemote, archive: Path, umbrella: Callable[[str], JsonObject]
) -> None:
    publish_chart(remote, archive)
    chart = Path(str(umbrella(remote.url)["chart"]))
    side = make_side({"chart": "."}, checkout=Checkout(str(chart), commit_files(chart)))
    context = make_context("helm", current=None, proposed=side)
    trusted = replace(tools, settings=replace(tools.settings, trusted=True))
    await HelmAgent(trusted).plan_masked(context, None)

    with pytest.raises(AgentRejected, match="needs web from"):
        await HelmAgent(tools).plan_masked(context, None)


@HELM_4_ONLY
async def test_a_server_pulls_no_dependencies(
    tools: AgentTools, remote: FakeRemote, archive: Path, umbrella: Callable[[str], JsonObject]
) -> None:
    publish_chart(remote, archive)
    with pytest.raises(AgentRejected, match=r"umbrella needs web from .*helm dependency build"):
        await run_plan(tools, umbrella(remote.url))
    assert remote.credentials == set()


@pytest.mark.parametrize("is_dependency", [False, True])
@HELM_4_ONLY
async def test_a_version_range_is_resolved_once_for_both_sides(
    tools: AgentTools, remote: FakeRemote, archive: Path, tmp_path: Path, is_dependency: bool
) -> None:
    publish_chart(remote, archive)
    config: JsonObject = {"chart": "web", "repoURL": remote.url, "revision": "^1"}
    if is_dependency:
        config = {"chart": "."}
    dependency = {"name": "web", "version": "^1", "repository": remote.url}
    chart = {"apiVersion": "v2", "name": "shop", "version": "0.1.0", "dependencies": [dependency]}
    sides = []
    for directory in (tmp_path / "base", tmp_path / "head"):
        directory.mkdir()
        (directory / "Chart.yaml").write_text(json.dumps(chart))
        sides.append(make_side(config, checkout=Checkout(str(directory), "")))
    agent = HelmAgent(replace(tools, settings=replace(tools.settings, unlisted_sources=True)))
    for plan_count, plan in enumerate(("p-1", "p-2"), start=1):
        await agent.plan_masked(
            make_context("helm", current=sides[0], proposed=sides[1], plan=plan), None
        )
        assert remote.paths.count("/index.yaml") == plan_count
