"""The worked examples of RFC 0004, through a server. That for Argo CD is in tests/real."""

import gc
import io
import tarfile
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from foretell.system.clock import SystemClock
from foretell.system.http import HttpClient
from foretell.system.http_server import serve_app
from tests.ci_jobs import Branches
from tests.integration.server.api.github_events import Pull, send_event
from tests.live_server import LiveServer, read_code_block, read_example, run_server
from tests.real.git_server import serve_git
from tests.services.terraform_cloud.server import FakeTerraformCloud
from tests.services.terraform_cloud.state import Access, Script

IAM = "/v1/workspaces/platform/deployments/iam"
REQUEST = {"tag": "pr-789-abc123", "config": {}, "metadata": {"pr": "789"}}
CHANGED = [
    "module.auth.aws_iam_policy.service_policy",
    "module.auth.aws_iam_role_policy_attachment.service",
]


def make_plan(addresses: list[str]) -> dict[str, Any]:
    """Return the output of `terraform show -json` for updates of these resources."""
    resources = []
    for address in addresses:
        module, type, name = address.rsplit(".", 2)
        change = {"actions": ["update"], "before": {"name": "list"}, "after": {"name": "read"}}
        identity = {"address": address, "module_address": module, "type": type, "name": name}
        resources.append({**identity, "mode": "managed", "change": change})
    return {
        "format_version": "1.2",
        "terraform_version": "1.11.4",
        "planned_values": {"root_module": {}},
        "resource_changes": resources,
    }


@dataclass
class Infrastructure:
    """The example's server, and pull request 789, which is behind main."""

    server: LiveServer
    cloud: FakeTerraformCloud
    branches: Branches

    def list_uploads(self) -> list[list[str]]:
        """Return the names of the files in each configuration that HCP Terraform has got."""
        uploads = []
        for version in self.cloud.state.configuration_versions.values():
            with tarfile.open(fileobj=io.BytesIO(version.content)) as archive:
                uploads.append(sorted(archive.getnames()))
        return uploads


@pytest.fixture(autouse=True)
async def _close_clients(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[None]:
    """Close the agent's connections, which otherwise last as long as the server's process."""
    clients = []

    def make_client(*args: Any) -> HttpClient:
        clients.append(HttpClient(*args))
        return clients[-1]

    monkeypatch.setattr("foretell.terraform.cloud.client.HttpClient", make_client)
    yield
    for client in clients:
        await client.close()
    gc.collect()  # a socket that is still open fails this test, and not a later one


@pytest.fixture
async def infrastructure(
    database: str, tmp_path: Path, monkeypatch
) -> AsyncIterator[Infrastructure]:
    branches = Branches(
        tmp_path / "infra", {"iam/main.tf": ""}, {"iam/policy.tf": "# a"}, {"iam/later.tf": "# b"}
    )
    branches.git("update-ref", "refs/pull/789/head", branches.head)
    cloud = FakeTerraformCloud(SystemClock(), {"cloud-token": Access.ADMIN})
    for region, addresses in {"us-east-1": CHANGED, "eu-west-1": [], "ap-south-1": []}.items():
        cloud.add(
            "acme", f"iam-{region}", Script(("planned_and_finished",), plan=make_plan(addresses))
        )
    with serve_git(tmp_path) as git_url:
        async with serve_app(cloud, "127.0.0.1", 0) as address:
            cloud.state.archivist = address
            monkeypatch.setenv("TFC_TOKEN", "cloud-token")
            settings = {
                "terraform_repositories": (git_url,),
                "terraform_cloud_hosts": (address.removeprefix("http://"),),
            }
            inventory = (
                read_example("terraform-cloud")
                .replace("https://github.com/acme/infra.git", f"{git_url}/infra/.git")
                .replace("organization:", f"address: {address}\n      organization:")
                .replace("plan:", "metadata: {github/owner: acme, github/repo: infra}\n    plan:")
            )
            async with run_server(database, tmp_path, "acme/infra", **settings) as server:
                (await server.apply("platform", inventory)).raise_for_status()
                yield Infrastructure(server, cloud, branches)


async def test_terraform_cloud_changes_1_of_3_regions(infrastructure: Infrastructure) -> None:
    server = infrastructure.server
    # The agent pauses between its polls, so these runs take longer than a request waits.
    for workspace in infrastructure.cloud.state.organizations["acme"].workspaces.values():
        workspace.script.statuses = (*["planning"] * 5, "planned_and_finished")
    response = await server.client.post(f"{IAM}/plan", json=REQUEST)
    assert (response.status_code, response.json()["status"]) == (202, "computing")

    plan = await server.wait_for_plan(response.headers["Location"])
    summary = plan["summary"]
    assert [summary[key] for key in ("total", "changed", "unchanged", "errored")] == [3, 1, 2, 0]
    assert [summary["resourceChanges"][key] for key in ("add", "modify", "delete")] == [0, 2, 0]
    *unchanged, changed = plan["targets"]
    assert [(target["hasChanges"], target["diff"]) for target in unchanged] == [(False, None)] * 2
    assert (changed["resourceName"], changed["hasChanges"]) == ("us-east-1", True)
    assert [change["name"] for change in changed["diff"]["resources"]] == CHANGED
    assert changed["agents"][0]["compared"]["proposedCommit"] == infrastructure.branches.head
    assert infrastructure.list_uploads() == [["main.tf", "policy.tf"]] * 3


async def test_terraform_never_plans_the_pull_request_of_a_fork(
    infrastructure: Infrastructure,
) -> None:
    infrastructure.branches.git("checkout", "main")
    infrastructure.branches.git("branch", "-D", "feature", "merge")
    plan = await infrastructure.server.plan(IAM, REQUEST)
    assert ["may come from a fork" in target["message"] for target in plan["targets"]] == [True] * 3
    assert infrastructure.list_uploads() == []


async def test_the_webhook_uploads_the_merge(infrastructure: Infrastructure) -> None:
    server, branches = infrastructure.server, infrastructure.branches
    pull = server.github.add_pull("acme/infra", 789, branches.head)
    pull.base_sha, pull.base_tip = branches.merge_base, branches.main
    await send_event(server.client, Pull("acme", "infra", 789, branches.head).event("opened"))
    comment, _ = await server.wait_for_report()
    assert infrastructure.list_uploads() == [["later.tf", "main.tf", "policy.tf"]] * 3
    assert "behind" not in comment


@pytest.mark.parametrize(("path", "matches"), [("README.md", True), ("iam/main.tf", None)])
async def test_terraform_cloud_compares_its_inputs_with_the_target_branch(
    infrastructure: Infrastructure, path: str, matches: bool | None
) -> None:
    server = infrastructure.server
    branches = infrastructure.branches
    branches.git("checkout", "-B", "feature", branches.merge_base)
    head = branches.commit({path: "# edited"})
    server.github.repo("acme/infra").git = branches.git
    server.github.add_pull("acme/infra", 789, head)

    await send_event(server.client, Pull("acme", "infra", 789, head).event("opened"))
    await server.wait_for_report()

    (listed,) = (await server.client.get(f"{IAM}/plans")).json()["plans"]
    *_, changed = (await server.wait_for_plan(f"{IAM}/plan/{listed['id']}"))["targets"]
    assert changed["agents"][0].get("matchesTargetBranch") is matches
    assert len(infrastructure.list_uploads()) == 3


async def test_github_actions_has_5_unsupported_targets(database: str, tmp_path: Path) -> None:
    inventory, website = (
        read_example("github-actions"),
        "/v1/workspaces/platform/deployments/website",
    )
    async with run_server(database, tmp_path) as server:
        typo = await server.apply("platform", inventory.replace("github-app", "hlem"))
        assert typo.status_code == 422
        (await server.apply("platform", inventory)).raise_for_status()
        plan = await server.plan(website, REQUEST)
    assert plan["status"] == "completed"
    expected = {"total": 5, "changed": 0, "unchanged": 0, "errored": 0, "unsupported": 5}
    assert plan["summary"].items() >= expected.items()
    assert plan["summary"]["suggestedTargetSelector"] == 'environment.name == "production"'
    for target in plan["targets"]:
        assert (target["status"], target["hasChanges"], target["diff"]) == (
            "unsupported",
            None,
            None,
        )


@pytest.mark.parametrize(
    ("guide", "example"), [("argo-cd-server", "argo-cd"), ("terraform-cloud", "terraform-cloud")]
)
def test_the_examples_have_the_inventories_of_the_guides(guide: str, example: str) -> None:
    assert read_code_block(f"guides/{guide}.md", "jobAgents:") in read_example(example)
