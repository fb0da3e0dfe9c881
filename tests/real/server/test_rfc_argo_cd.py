"""The first worked example of RFC 0004, through a server and the real Argo CD."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from foretell.reasons import Reason
from tests.demo.examples import make_deployment
from tests.demo.rfc_rows import assert_argo_cd_example
from tests.support.argocd.repository import application
from tests.support.argocd.server import ArgoCd
from tests.support.everyday.plans import get_diagnostic, list_diagnostics
from tests.support.forges.ci_jobs import Branches
from tests.support.server.hosted_repository import make_config_map
from tests.support.server.live_server import read_example, run_server

PAYMENT = "/v1/workspaces/platform/deployments/payment"
DEPLOYMENT = make_deployment("payments", "payment-api", "payments:{{ .Values.tag }}")
CHART = {
    "charts/payment/Chart.yaml": "{apiVersion: v2, name: payment, version: 1.0.0}",
    "charts/payment/values.yaml": "tag: v1.2.3",
    "charts/payment/templates/theme.yaml": make_config_map("theme"),
    "charts/payment/templates/api.yaml": (
        '{{ if eq .Values.role "payments" }}' + json.dumps(DEPLOYMENT) + "{{ end }}"
    ),
}


@pytest.fixture
def branches(argo_cd: ArgoCd, tmp_path: Path) -> Iterator[Branches]:
    """A pull request that edits the chart's values, and an Application for each cluster."""
    branches = Branches(
        tmp_path / "platform", CHART, {"charts/payment/values.yaml": "tag: v1.2.4"}, {}
    )
    for resource in yaml.safe_load(read_example("argo-cd"))["resources"]:
        source = {
            "repoURL": branches.directory.as_uri(),
            "path": "charts/payment",
            "targetRevision": branches.merge_base,
            "helm": {"valuesObject": {"role": resource["metadata"]["role"]}},
        }
        name, destination = (
            f"{resource['identifier']}-payment",
            {"name": "in-cluster", "namespace": "payment"},
        )
        argo_cd.kubernetes.apply(application(name, source, destination=destination))
    argo_cd.wait_for_application(name)
    yield branches
    argo_cd.delete_applications()


async def test_argo_cd_changes_4_of_20_clusters(
    argo_cd: ArgoCd, branches: Branches, database: str, tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setenv("ARGOCD_TOKEN", argo_cd.tokens["foretell"])
    inventory = (
        read_example("argo-cd")
        .replace("https://argocd.example.com", argo_cd.address)
        .replace("https://github.com/myorg/platform.git", branches.directory.as_uri())
        .replace('{name: "{{ resource.name }}",', "{name: in-cluster,")  # one API server plays all
    )
    request: dict[str, Any] = {
        "tag": f"pr-456-{branches.head[:7]}",
        "config": {},
        "metadata": {"commit": branches.head, "pr": "456", "branch": "feature"},
        "github": {"owner": "myorg", "repo": "platform", "sha": branches.head, "prNumber": 456},
    }
    async with run_server(database, tmp_path, "myorg/platform") as server:
        pull = server.github.add_pull("myorg/platform", 456, branches.head)
        pull.base_sha = branches.merge_base
        (await server.apply("platform", inventory)).raise_for_status()
        plan = await server.plan(PAYMENT, request)
        comment, conclusions = await server.wait_for_report()

        assert_argo_cd_example(plan, comment)
        assert comment.count(" diff</summary>") == 4
        assert f"the deployed version {branches.merge_base[:7]}" in comment
        assert Reason.BEHIND not in {
            diagnostic.reason for diagnostic in list_diagnostics(*plan["targets"])
        }
        assert "failure" not in conclusions

        # The new revision of an unchanged Application can still be seen.
        unchanged = plan["targets"][1]
        _, cr = unchanged["agents"][0]["results"]
        assert cr["hasChanges"] is False
        assert request["tag"] in cr["diff"]
        page = f"/w/platform/payment/plans/{plan['id']}?group={unchanged['id']}&kind=cr"
        assert "targetRevision" in await server.read_page(page)

        # Any other difference of the Application counts, and Argo CD can't render a merge.
        pull.base_tip = branches.main
        automated = "project: default\n          syncPolicy: {automated: {prune: true}}"
        await server.apply("platform", inventory.replace("project: default", automated))
        request["resourceSelector"] = 'resource.name == "dev-2"'
        (target,) = (await server.plan(PAYMENT, request))["targets"]
        assert target["hasChanges"]
        assert "main" in get_diagnostic(Reason.BEHIND, target).detail

        # A request can't move a revision that the inventory pins, even if its tag is the same.
        await server.apply("platform", inventory.replace("{{ version.tag }}", "main"))
        request = {"tag": "main", "metadata": request["metadata"]}
        request["resourceSelector"] = 'resource.name == "dev-1"'
        (target,) = (await server.plan(PAYMENT, request))["targets"]
        assert target["agents"][0]["results"][0]["hasChanges"] is False
