"""The pages of a server that can read TerraformPlans."""

import re
from collections.abc import AsyncIterator
from html import unescape

import pytest

from foretell.operator.client.client import connect
from foretell.operator.client.config import Context
from foretell.operator.decisions.names import POOL
from foretell.operator.decisions.plan import format_approve_command
from foretell.operator.scope import decode_secret_data
from foretell.server.api.approvals import ApprovalReader
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools
from tests.support.operator.admission_cases import plan
from tests.support.operator.scenario import Scenario
from tests.support.paths import ROOT
from tests.support.server.fleet import Fleet, open_fleet
from tests.support.terraform.harness import TerraformHarness, get_result


@pytest.fixture
async def fleet(database: str) -> AsyncIterator[Fleet]:
    async with open_fleet(database) as opened:
        yield opened


async def test_a_workspace_sees_its_own_waiting_plans_in_order(cluster, manager_client, fleet):
    namespace = cluster.create_namespace()
    plans = {
        "approved": plan("Approved", "alice", summary={"delete": 1}),
        "finished": plan("Applied", "alice"),
        "harmless": plan(summary={"resources": ["<b>a.b (update)"], "truncated": True}),
        "replaces": plan(summary={"replace": 1}),
    }
    for name, body in plans.items():
        namespace.create("TerraformPlan", name, body["metadata"], spec=body["spec"])
    cluster.create_namespace().create("TerraformPlan", "foreign", spec=plan()["spec"])
    fleet.api.app.state.approvals = ApprovalReader(manager_client, {"shop": [namespace.name]})
    browser, rival = await fleet.sign_in("viewer"), await fleet.sign_in("rival")

    assert 'href="/approvals/shop"' in (await browser.get("/w/shop")).text
    page = (await browser.get("/approvals/shop")).text
    assert re.findall(r"<h2>(\w+)", page) == ["replaces", "harmless", "approved"]
    assert "&lt;b&gt;a.b (update)" in page
    assert "Only some of the changed resources are listed" in page
    commands = {name: format_approve_command(namespace.name, name) for name in plans}
    assert [name for name in plans if commands[name] in unescape(page)] == ["harmless", "replaces"]
    for workspace in ("shop", "rival"):
        assert (await rival.get(f"/approvals/{workspace}")).status_code == 404

    cluster.shell(commands["harmless"])
    assert namespace.get("TerraformPlan", "harmless")["spec"]["approvedBy"] == "alice"

    anonymous = Context(cluster.api.address, settings={"insecure-skip-tls-verify": True})
    async with connect(anonymous) as client:
        fleet.api.app.state.approvals = ApprovalReader(client, {"shop": [namespace.name]})
        assert "Cannot read the plans" in (await browser.get("/approvals/shop")).text


async def test_the_agent_gets_the_same_hash_and_the_page_and_the_api_link_to_the_plan(
    cluster, manager_client, fleet, real_tool, tmp_path
):
    pool = Scenario(cluster, manager_client, POOL)
    namespace, tofu = pool.namespace, real_tool("tofu")
    await pool.create(source={"image": "pool"}, variables={})
    cluster.run_jobs(namespace)
    await pool.export_network("new")
    files = decode_secret_data(namespace.get("Secret", f"captf-run-{pool.job_name}"))
    cluster.run_jobs(namespace)
    await pool.reconcile()

    key = decode_secret_data(namespace.get("Secret", "captf-plankey-mp-demo"))["key"].decode()
    settings = make_settings(terraform=tofu, cache_dir=tmp_path / "cache")
    async with agent_tools(settings, trusted=True, environ={"PLAN_KEY": key}) as tools:
        harness = TerraformHarness(tofu, tmp_path, tools)
        harness.write((ROOT / "examples/operator/pool/main.tf").read_text(), "module/pool.tf")
        for name, content in files.items():
            harness.write(content.decode(), f"live/pool/{name}")
        fleet.outcome = outcome = await harness.plan(
            repository={"url": str(harness.repository), "path": "live/pool"},
            planKey={"env": "PLAN_KEY"},
            backendConfig={
                "secret_suffix": pool.target.state_suffix,
                "namespace": namespace.name,
                "config_path": str(cluster.kubeconfig),
            },
        )
    assert get_result(outcome).content_hash == pool.plan()["spec"]["planHash"]

    fleet.api.app.state.approvals = ApprovalReader(manager_client, {"shop": [namespace.name]})
    namespace.create("TerraformPlan", "unrelated", spec=plan()["spec"])
    browser, path = await fleet.sign_in(), await fleet.plan()
    links = re.findall('href="/approvals/shop#(.*?)"', (await browser.get(path)).text)
    assert links == [f"{namespace.name}.{pool.pending_plan}"]
    api = fleet.api.client("viewer")
    address = f"/v1/workspaces/shop/deployments/storefront/plan/{path.rpartition('/')[2]}"
    response = await api.get(address)
    assert response.json()["terraformPlans"] == [
        {
            "namespace": namespace.name,
            "name": pool.pending_plan,
            "phase": "Pending",
            "planHash": get_result(outcome).content_hash,
            "url": f"/approvals/shop#{links[0]}",
        }
    ]

    # The stored plan keeps the workspace's old slug.
    admin, approvals = fleet.api.client("admin"), fleet.api.app.state.approvals
    (await admin.put("/v1/workspaces/shop", json={"slug": "store"})).raise_for_status()
    fleet.api.app.state.approvals = ApprovalReader(manager_client, {"store": [namespace.name]})
    [link] = (await api.get(address.replace("/shop/", "/store/"))).json()["terraformPlans"]
    assert link["url"] == f"/approvals/store#{links[0]}"
    (await admin.put("/v1/workspaces/store", json={"slug": "shop"})).raise_for_status()
    fleet.api.app.state.approvals = approvals

    await pool.export_network("old")
    assert "/approvals/" not in (await browser.get(path)).text
    response = await api.get(address, headers={"If-None-Match": response.headers["ETag"]})
    assert response.json()["terraformPlans"] == []
    fleet.api.app.state.approvals = ApprovalReader(manager_client, {"shop": ["not/readable"]})
    assert (await api.get(address + "?diff=none")).json()["terraformPlans"] is None
    fleet.api.app.state.approvals = ApprovalReader(manager_client, {"rival": [namespace.name]})
    assert "terraformPlans" not in (await api.get(address)).json()
