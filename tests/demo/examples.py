"""The RFCs' examples: their inventories and requests, and the fake services that they plan with."""

import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml

from foretell.system.clock import SystemClock
from foretell.system.net.http_server import serve_app
from tests.support.forges.ci_jobs import Branches
from tests.support.forges.git_server import serve_git
from tests.support.paths import ROOT
from tests.support.server.live_server import LiveServer, read_example, run_server
from tests.support.services.argocd import ADMIN, Chart, FakeArgoCD, RenderInputs
from tests.support.services.github.rate_limits import Limits
from tests.support.services.terraform_cloud.server import FakeTerraformCloud
from tests.support.services.terraform_cloud.state import Access, Script

OWNER = "myorg"
PLATFORM_URL = f"https://github.com/{OWNER}/platform.git"
_TOKEN = "token-of-the-fakes"
Json = dict[str, Any]


@dataclass(frozen=True, kw_only=True)
class Example:
    """One example, in a workspace of its own.

    Attributes:
        request: The body of the plan request, without `github`.
        github: The pull request to comment on, in the form of the request's field.
        base: The commit on which that pull request is based.
    """

    title: str
    workspace: str
    inventory: Json
    request: Json
    github: Json
    base: str

    @property
    def deployment(self) -> str:
        return str(self.inventory["deployments"][0]["name"]).lower()

    @property
    def api_path(self) -> str:
        return f"/v1/workspaces/{self.workspace}/deployments/{self.deployment}"

    @property
    def repository(self) -> str:
        return f"{OWNER}/{self.github['repo']}"

    @property
    def request_with_comment(self) -> Json:
        return {**self.request, "github": self.github}


@dataclass(frozen=True, kw_only=True)
class ExampleServer:
    """A server with all examples, by workspace. `addresses` has the URL of each fake, by name."""

    server: LiveServer
    examples: dict[str, Example]
    addresses: dict[str, str]
    argocd: FakeArgoCD
    cloud: FakeTerraformCloud
    terraform_branches: Branches


@asynccontextmanager
async def serve_examples(
    database: str, directory: Path, *, with_rules: bool = False, **settings: Any
) -> AsyncIterator[ExampleServer]:
    """Start the fakes and a server, and apply each example's inventory.

    Args:
        with_rules: Also set up the example of RFC 0013, which needs OPA.
    """
    argocd = FakeArgoCD({_TOKEN: ADMIN})
    cloud = FakeTerraformCloud(SystemClock(), {_TOKEN: Access.ADMIN})
    branches = _make_terraform_repository(directory / "infra")

    async with AsyncExitStack() as stack:
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        patch.setenv("ARGOCD_TOKEN", _TOKEN)
        patch.setenv("TFC_TOKEN", _TOKEN)
        # At GitHub's pace of one write per second, the examples' checks would take a minute.
        patch.setattr("foretell.forges.github.client.WRITES_PER_SECOND", 100)

        git_url = stack.enter_context(serve_git(directory))
        argocd_url = await stack.enter_async_context(argocd.serve())
        cloud_url = await stack.enter_async_context(serve_app(cloud, "127.0.0.1", 0))
        examples = [
            await _set_up_argo_cd(argocd, argocd_url),
            _set_up_terraform_cloud(cloud, cloud_url, branches, f"{git_url}/infra/.git"),
            _set_up_github_actions(),
        ]
        if with_rules:
            examples.append(await _set_up_multi_kind(argocd, argocd_url))

        settings["terraform_repositories"] = (git_url,)
        settings["terraform_cloud_hosts"] = (cloud_url.removeprefix("http://"),)
        server = await stack.enter_async_context(
            run_server(database, directory, examples[0].repository, **settings)
        )
        server.github.rate_limits.limits = Limits(writes_per_minute=10_000)
        for example in examples:
            await _install(server, example)

        yield ExampleServer(
            server=server,
            examples={example.workspace: example for example in examples},
            addresses={"Argo CD": argocd_url, "HCP Terraform": cloud_url},
            argocd=argocd,
            cloud=cloud,
            terraform_branches=branches,
        )


async def _install(server: LiveServer, example: Example) -> None:
    github = example.github
    server.github.add_repository(example.repository)
    pull = server.github.add_pull(example.repository, github["prNumber"], github["sha"])
    pull.base_sha = example.base

    (deployment,) = example.inventory["deployments"]
    deployment["metadata"] = {"github/owner": OWNER, "github/repo": github["repo"]}
    inventory = json.dumps({**example.inventory, "workspace": example.workspace})
    response = await server.apply(example.workspace, inventory)
    assert response.is_success, response.text


def _make_github_field(repo: str, number: int, sha: str) -> Json:
    return {"owner": OWNER, "repo": repo, "sha": sha, "prNumber": number}


# Argo CD


async def _set_up_argo_cd(argocd: FakeArgoCD, address: str) -> Example:
    inventory = yaml.safe_load(read_example("argo-cd"))
    inventory["jobAgents"][0]["config"]["serverUrl"] = address
    base = commit_payment_chart(argocd, "main", "v1.2.3")
    head = commit_payment_chart(argocd, "bump-payments", "v1.2.4")

    for resource in inventory["resources"]:
        cluster = resource["identifier"]
        source = {
            "repoURL": PLATFORM_URL,
            "path": "charts/payment",
            "targetRevision": base,
            "helm": {"valuesObject": {"role": resource["metadata"]["role"]}},
        }
        destination = {"name": cluster, "namespace": "payment"}
        await argocd.deploy(_make_application(f"{cluster}-payment", source, destination))

    return Example(
        title="RFC 0004, Argo CD: a Helm chart changes",
        workspace="argo-cd",
        inventory=inventory,
        request={
            "tag": f"pr-456-{head[:7]}",
            "config": {},
            "metadata": {"commit": head, "pr": "456", "branch": "bump-payments"},
        },
        github=_make_github_field("platform", 456, head),
        base=base,
    )


def commit_payment_chart(argocd: FakeArgoCD, branch: str, image_tag: str) -> str:
    """Commit the chart of the Argo CD example with this image, and return the commit."""
    chart = Chart(partial(_render_payment_chart, image_tag))
    return argocd.repository(PLATFORM_URL).commit(branch, {"charts/payment": chart})


def _render_payment_chart(image_tag: str, inputs: RenderInputs) -> list[Json]:
    objects = [_make_config_map("currencies")]
    if inputs.values["role"] == "payments":
        objects.append(make_deployment("payments", "payment-api", f"payments:{image_tag}"))
    return objects


async def _set_up_multi_kind(argocd: FakeArgoCD, address: str) -> Example:
    inventory = yaml.safe_load((ROOT / "examples/rfc-0013/argo-cd.yaml").read_text())
    config = inventory["jobAgents"][0]["config"]
    config["serverUrl"] = address

    source = config["template"]["spec"]["source"]
    repository = argocd.repository(source["repoURL"])
    old = [make_deployment("checkout", "cart", "cart:2.0.0"), _make_config_map("legacy-flags")]
    new = [make_deployment("checkout", "cart", "cart:2.1.0")]
    base = repository.release("v2.0.0", {"chart": Chart(lambda _: old)})
    head = repository.commit("cleanup", {"chart": Chart(lambda _: new)})

    destination = {"name": "us-east-1", "namespace": "checkout"}
    live = _make_application("checkout", {**source, "targetRevision": base}, destination)
    live["spec"]["syncPolicy"] = {"automated": {"selfHeal": True}}
    await argocd.deploy(live)

    return Example(
        title="RFC 0013, Argo CD: one rule reads the kinds `cr` and `manifest`",
        workspace="multi-kind",
        inventory=inventory,
        request={"tag": f"pr-13-{head[:7]}", "metadata": {"commit": head}},
        github=_make_github_field("checkout", 13, head),
        base=base,
    )


def _make_application(name: str, source: Json, destination: Json) -> Json:
    return {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {"name": name},
        "spec": {"project": "default", "source": source, "destination": destination},
    }


def _make_config_map(name: str) -> Json:
    metadata = {"name": name}
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"eur": "on"}}


def make_deployment(namespace: str, name: str, image: str) -> Json:
    pod = {
        "metadata": {"labels": {"app": name}},
        "spec": {"containers": [{"name": name, "image": image}]},
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"replicas": 3, "selector": {"matchLabels": {"app": name}}, "template": pod},
    }


# Terraform Cloud


def _make_terraform_repository(directory: Path) -> Branches:
    """Return a repository whose pull request 789 is behind main."""
    branches = Branches(
        directory,
        files={"iam/main.tf": ""},
        changes={"iam/policy.tf": "# The fake returns a scripted plan."},
        upstream={"iam/later.tf": "# Merged after the pull request was opened."},
    )
    branches.git("update-ref", "refs/pull/789/head", branches.head)
    return branches


def _set_up_terraform_cloud(
    cloud: FakeTerraformCloud, address: str, branches: Branches, repository_url: str
) -> Example:
    inventory = yaml.safe_load(read_example("terraform-cloud"))
    config = inventory["jobAgents"][0]["config"]
    config["address"] = address
    config["repository"]["url"] = repository_url

    cloud.state.archivist = address
    for region in ("us-east-1", "eu-west-1", "ap-south-1"):
        plan = {
            "format_version": "1.2",
            "terraform_version": "1.11.4",
            "planned_values": {"root_module": {}},
            "resource_changes": _list_iam_changes() if region == "us-east-1" else [],
        }
        workspace = cloud.add("acme", f"iam-{region}", Script(("planned_and_finished",), plan=plan))
        workspace.variables["region"] = region

    return Example(
        title="RFC 0004, Terraform Cloud: an IAM policy changes",
        workspace="terraform-cloud",
        inventory=inventory,
        request={"tag": "pr-789-abc123", "config": {}, "metadata": {"pr": "789"}},
        github=_make_github_field("infra", 789, branches.head),
        base=branches.merge_base,
    )


def _list_iam_changes() -> list[Json]:
    def allow(*actions: str) -> Json:
        return {"policy": json.dumps({"Statement": [{"Effect": "Allow", "Action": actions}]})}

    return [
        _make_update(
            "aws_iam_policy.service_policy",
            before=allow("s3:ListBucket"),
            after=allow("s3:ListBucket", "s3:GetObject"),
        ),
        _make_update(
            "aws_iam_role_policy_attachment.service",
            before={"role": "service"},
            after={"role": "service-reader"},
        ),
    ]


def _make_update(address: str, *, before: Json, after: Json) -> Json:
    """Return an entry of `resource_changes` in the output of `terraform show -json`."""
    type, name = address.split(".")
    return {
        "address": f"module.auth.{address}",
        "module_address": "module.auth",
        "mode": "managed",
        "type": type,
        "name": name,
        "change": {"actions": ["update"], "before": before, "after": after},
    }


# GitHub Actions


def _set_up_github_actions() -> Example:
    return Example(
        title="RFC 0004, GitHub Actions: the agent can't plan",
        workspace="github-actions",
        inventory=yaml.safe_load(read_example("github-actions")),
        request={"tag": "pr-123-abc123", "config": {}, "metadata": {"pr": "123"}},
        github=_make_github_field("website", 123, "abc123def456".ljust(40, "0")),
        base="0" * 40,
    )
