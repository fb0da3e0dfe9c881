"""The examples of RFC 0004, through a server and its real agents, compared row by row.

`tests/real/server/test_rfc_argo_cd.py` repeats the first one with the real Argo CD.
"""

import asyncio
import gc
import io
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from foretell.system.net.http import HttpClient
from tests.demo.examples import ExampleServer, serve_examples
from tests.demo.rfc_rows import assert_argo_cd_example, list_rows
from tests.support.forges.github_events import Pull, send_event
from tests.support.paths import ROOT
from tests.support.server.live_server import read_code_block, read_example
from tests.support.waiting import TIMEOUT

IAM = "/v1/workspaces/terraform-cloud/deployments/iam"


@pytest.fixture(autouse=True)
async def _close_clients(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[None]:
    """Close the agent's connections, which otherwise last as long as the server's process."""
    clients = []

    def make_client(*args: Any) -> HttpClient:
        clients.append(HttpClient(*args))
        return clients[-1]

    monkeypatch.setattr("foretell.terraform.cloud.client.HttpClient", make_client)
    monkeypatch.setattr("foretell.terraform.cloud.signed_urls.HttpClient", make_client)
    yield
    for client in clients:
        await client.close()
    gc.collect()  # a socket that is still open fails this test, and not a later one


@pytest.fixture
async def demo(database: str, tmp_path: Path) -> AsyncIterator[ExampleServer]:
    async with serve_examples(database, tmp_path) as demo:
        yield demo


def list_uploads(demo: ExampleServer) -> list[list[str]]:
    """Return the names of the files in each configuration that HCP Terraform has received."""
    uploads = []
    for version in demo.cloud.state.configuration_versions.values():
        with tarfile.open(fileobj=io.BytesIO(version.content)) as archive:
            uploads.append(sorted(archive.getnames()))
    return uploads


async def open_terraform_pull_request(demo: ExampleServer, head: str) -> str:
    """Send the pull request through the webhook, and return its comment."""
    server = demo.server
    server.github.repo("myorg/infra").git = demo.terraform_branches.git
    server.github.add_pull("myorg/infra", 789, head)
    await send_event(server.client, Pull("myorg", "infra", 789, head).event("opened"))
    comment, _ = await server.wait_for_report()
    return comment


@pytest.mark.slow
async def test_argo_cd_checks_annotate_the_chart(demo: ExampleServer) -> None:
    example = demo.examples["argo-cd"]
    github = demo.server.github

    def list_annotations() -> list[tuple[str, str]]:
        return [
            (annotation["path"], annotation["title"])
            for check in github.checks.values()
            for annotation in check.annotations
        ]

    await demo.server.plan(example.api_path, example.request_with_comment)
    async with asyncio.timeout(TIMEOUT):  # annotations follow a check's conclusion
        while len(list_annotations()) < 4:
            github.responded.clear()
            await github.responded.wait()

    expected = ("charts/payment/Chart.yaml", "Deployment/payments/payment-api modified")
    assert set(list_annotations()) == {expected}


async def test_argo_cd_modifies_one_deployment_on_4_of_20_clusters(demo: ExampleServer) -> None:
    example = demo.examples["argo-cd"]

    plan = await demo.server.plan(example.api_path, example.request_with_comment)
    comment, _ = await demo.server.wait_for_report()

    assert_argo_cd_example(plan, comment)
    assert "targetRevision" not in str(
        [check.output for check in demo.server.github.checks.values()]
    )
    dialog = f"/w/argo-cd/payment/plans/{plan['id']}/dialog?group={plan['targets'][0]['id']}"
    assert '<option value="manifest" selected>' in await demo.server.read_page(dialog)


async def test_terraform_cloud_changes_1_of_3_regions(demo: ExampleServer) -> None:
    # The agent pauses between its polls, so these runs take longer than a request waits.
    for workspace in demo.cloud.state.organizations["acme"].workspaces.values():
        workspace.script.statuses = (*["planning"] * 5, "planned_and_finished")
    request = demo.examples["terraform-cloud"].request
    response = await demo.server.client.post(f"{IAM}/plan", json=request)
    assert (response.status_code, response.json()["status"]) == (202, "computing")

    plan = await demo.server.wait_for_plan(response.headers["Location"])
    summary = plan["summary"]
    assert [summary[key] for key in ("total", "changed", "unchanged", "errored")] == [3, 1, 2, 0]
    assert [summary["resourceChanges"][key] for key in ("add", "modify", "delete")] == [0, 2, 0]
    attachment = "aws_iam_role_policy_attachment"
    changes = [
        ("aws_iam_policy", "", "module.auth.aws_iam_policy.service_policy", "modify"),
        (attachment, "", f"module.auth.{attachment}.service", "modify"),
    ]
    assert list_rows(plan) == [
        ("production", "ap-south-1", False, None),
        ("production", "eu-west-1", False, None),
        ("production", "us-east-1", True, changes),
    ]

    *unchanged, changed = plan["targets"]
    assert [target["message"] for target in unchanged] == [None, None]
    assert '+ "s3:GetObject",' in changed["diff"]["raw"]
    assert "Plan: 0 to add, 2 to change, 0 to destroy." in changed["diff"]["raw"]
    assert changed["agents"][0]["compared"]["proposedCommit"] == demo.terraform_branches.head
    assert list_uploads(demo) == [["main.tf", "policy.tf"]] * 3


async def test_terraform_never_plans_the_pull_request_of_a_fork(demo: ExampleServer) -> None:
    demo.terraform_branches.git("checkout", "main")
    demo.terraform_branches.git("branch", "-D", "feature", "merge")
    plan = await demo.server.plan(IAM, demo.examples["terraform-cloud"].request)
    assert ["may come from a fork" in target["message"] for target in plan["targets"]] == [True] * 3
    assert list_uploads(demo) == []


@pytest.mark.slow
async def test_the_webhook_uploads_the_merge(demo: ExampleServer) -> None:
    comment = await open_terraform_pull_request(demo, demo.terraform_branches.head)
    assert list_uploads(demo) == [["later.tf", "main.tf", "policy.tf"]] * 3
    assert "behind" not in comment
    assert "not yet deployed" not in comment


@pytest.mark.slow
async def test_a_stack_with_equal_inputs_needs_no_extra_run(demo: ExampleServer) -> None:
    branches = demo.terraform_branches
    branches.git("checkout", "-B", "feature", branches.merge_base)

    comment = await open_terraform_pull_request(demo, branches.commit({"README.md": "IAM"}))

    assert "not yet deployed" in comment
    assert len(list_uploads(demo)) == 3


async def test_github_actions_has_5_unsupported_targets(demo: ExampleServer) -> None:
    example = demo.examples["github-actions"]

    plan = await demo.server.plan(example.api_path, example.request)

    assert plan["status"] == "completed"
    expected = {"total": 5, "changed": 0, "unchanged": 0, "errored": 0, "unsupported": 5}
    assert plan["summary"].items() >= expected.items()
    assert plan["summary"]["suggestedTargetSelector"] == 'environment.name == "production"'
    assert list_rows(plan) == [("production", f"cluster-{n}", None, None) for n in range(1, 6)]
    assert {target["status"] for target in plan["targets"]} == {"unsupported"}

    typo = read_example("github-actions").replace("github-app", "hlem")
    assert (await demo.server.apply("platform", typo)).status_code == 422


@pytest.mark.parametrize(
    ("guide", "example"),
    [
        ("argo-cd-server", "rfc-0004/argo-cd.yaml"),
        ("terraform-cloud", "terraform-cloud/foretell.yaml"),
    ],
)
def test_the_examples_have_the_inventories_of_the_guides(guide: str, example: str) -> None:
    block = read_code_block(f"guides/{guide}.md", "jobAgents:")
    assert block.removeprefix("# foretell.yaml\n") in (ROOT / "examples" / example).read_text()
