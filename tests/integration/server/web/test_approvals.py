"""The page of TerraformPlans. `tests/real/operator/test_pages.py` reads them from a cluster."""

from typing import Any, cast

import pytest

from foretell.errors import Forbidden
from foretell.model.results.result import Done, Kind, KindResult
from foretell.operator.client.client import KubernetesClient
from foretell.server.api.approvals import ApprovalReader
from tests.support.operator import admission_cases
from tests.support.server.fleet import Fleet
from tests.support.server.pages import read_page

METADATA = {"name": "demo-1", "namespace": "infra", "creationTimestamp": "2026-01-02T03:04:05Z"}
PLAN_HASH = f"p2:{'a' * 64}"


def store_plans(fleet: Fleet, *documents: dict[str, Any], **errors: Exception) -> None:
    """Put the plans into the namespace `infra`. `errors` are the failures by namespace."""

    class Client:
        async def list_objects(self, kind: str, namespace: str, labels: str) -> list[Any]:
            if namespace in errors:
                raise errors[namespace]
            return [plan | {"metadata": METADATA} for plan in documents if namespace == "infra"]

    namespaces = {"shop": ["infra", "edge"], "rival": ["vault"]}
    fleet.api.app.state.approvals = ApprovalReader(cast(KubernetesClient, Client()), namespaces)


async def test_an_empty_page_names_only_the_namespaces_of_its_workspace(fleet: Fleet) -> None:
    store_plans(fleet)

    page = await read_page(await fleet.sign_in(), "/approvals/shop")

    assert "Namespaces that were read: infra, edge" in page
    assert "vault" not in page


async def test_a_card_has_the_age_and_marks_a_moved_replacement(fleet: Fleet) -> None:
    summary = {"replace": 1, "resources": ["a.b (replace, move)"]}
    store_plans(fleet, admission_cases.plan(summary=summary))

    page = (await (await fleet.sign_in()).get("/approvals/shop")).text

    assert '<time datetime="2026-01-02T03:04:05+00:00">' in page
    assert '<li class="notice delete"><code>a.b (replace, move)' in page


async def test_a_card_reports_a_failed_apply(fleet: Fleet) -> None:
    condition = {"type": "ApplyJobSucceeded", "status": "False", "message": "Job <j> failed"}
    store_plans(fleet, admission_cases.plan(by="alice") | {"status": {"conditions": [condition]}})

    page = await read_page(await fleet.sign_in(), "/approvals/shop")

    assert "Phase Approved, but its apply failed" in page
    assert "Job <j> failed" in page


@pytest.mark.parametrize("error", [Forbidden("no role"), TimeoutError()])
async def test_an_unreadable_namespace_is_named_beside_the_readable_plans(
    fleet: Fleet, error: Exception
) -> None:
    result = KindResult(Kind("plan"), "old", "new", True, content_hash=PLAN_HASH)
    fleet.outcome = Done((result,))
    browser, path = await fleet.sign_in(), await fleet.plan()
    address = f"/v1/workspaces/shop/deployments/storefront/plan/{path.rpartition('/')[2]}"
    store_plans(fleet, admission_cases.plan(planHash=PLAN_HASH), edge=error)

    for page in ("/approvals/shop", path):
        text = await read_page(browser, page)
        assert "in the namespace edge." in text
        assert "demo-1" in text
    document = (await fleet.api.client().get(address)).json()
    assert [link["name"] for link in document["terraformPlans"]] == ["demo-1"]
    assert document["unreadableNamespaces"] == ["edge"]

    store_plans(fleet, infra=error)
    document = (await fleet.api.client().get(address)).json()
    assert (document["terraformPlans"], document["unreadableNamespaces"]) == (None, ["infra"])


async def test_an_unreadable_namespace_never_looks_empty(fleet: Fleet) -> None:
    browser, error = await fleet.sign_in(), Forbidden("no role")

    store_plans(fleet, infra=error)
    page = await read_page(browser, "/approvals/shop")
    assert "in the namespace infra." in page
    assert "No plans are waiting in the other namespaces Namespaces that were read: edge" in page

    store_plans(fleet, infra=error, edge=error)
    response = await browser.get("/approvals/shop")
    assert response.status_code == 502
    assert "in the namespaces infra, edge." in response.text
    assert "No plans" not in response.text
