"""An edit of a workflow or script that deploys is not covered, and blocks nothing."""

import pytest

from tests.support.canary import assert_absent
from tests.support.everyday.lists import freeze, write_deployment, write_inventory
from tests.support.everyday.plans import Shop
from tests.support.everyday.server import plan_in_both
from tests.support.everyday.sources import CHART

WORKFLOW = ".github/workflows/deploy.yml"
ENTRY = {"environments": ["prod"], "valuesFiles": ["prod.yaml"]}
FILES = {
    **CHART,
    **write_inventory({"chart": ENTRY, "overlay": ["prod"]}, freeze()),
    "chart/prod.yaml": "replicas: 3",
    "overlay/kustomization.yaml": "resources: [../base]",
    "base/kustomization.yaml": "resources: [web.yaml]",
    "base/web.yaml": write_deployment("shop"),
}
YQ = "yq -i '.replicas = 3' chart/prod.yaml"


def run_in_job(*lines: str) -> str:
    steps = "".join(f"      - run: {line}\n" for line in lines)
    return f"jobs:\n  deploy:\n    steps:\n{steps}"


UNCOVERED = {
    "values file": (WORKFLOW, run_in_job(YQ), run_in_job(YQ.replace("3", "canary-Zq81"))),
    "base of an overlay": (WORKFLOW, run_in_job("true"), run_in_job("sed -i s/a/b/ base/web.yaml")),
    "new command": (WORKFLOW, run_in_job("true"), run_in_job("helm upgrade --install db acme/db")),
    "removed workflow": (WORKFLOW, run_in_job("kubectl apply -k overlay"), None),
    "script of another pipeline": ("ops/ship", "#!/bin/sh", "#!/bin/sh\nhelmfile -e prod apply"),
    "script in a chart": ("chart/ship.sh", "helm upgrade a .", "helm upgrade b ."),
    "script in an overlay": ("overlay/ship.sh", "kubectl apply -k .", "kubectl delete -k ."),
}


@pytest.mark.parametrize("name", UNCOVERED)
async def test_an_edited_pipeline_is_not_covered(shop: Shop, name: str) -> None:
    path, old, new = UNCOVERED[name]

    result = await shop.plan(FILES | {path: old}, {path: new}, "--no-validate")

    assert result.uncovered_paths == [path]
    assert (result.code, result.risk) == (0, "unknown")
    assert_absent("canary-Zq81", result.text)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (run_in_job(YQ), "# Scales up.\n" + run_in_job(YQ)),
        (run_in_job("helm lint chart"), run_in_job("helm lint --strict chart")),
    ],
    ids=["comment", "no deployment"],
)
async def test_another_edit_only_needs_review(shop: Shop, old: str, new: str) -> None:
    result = await shop.plan(FILES | {WORKFLOW: old}, {WORKFLOW: new}, "--no-validate")

    assert (result.uncovered_paths, result.risk) == ([], "review")


async def test_a_manifest_that_looks_like_a_script_still_blocks(shop: Shop) -> None:
    manifest = f"#!/bin/sh\n{write_deployment('cart')}\nstatus: {{note: kubectl apply }}"

    result = await shop.plan(FILES, {"unlisted/cart.yaml": manifest}, "--no-validate")

    assert result.code == 3


async def test_a_server_reports_it_too(shop: Shop, database: str) -> None:
    path, old, new = UNCOVERED["new command"]
    branches = shop.propose(FILES | {path: old}, {path: new})

    assert (await plan_in_both(shop, database, branches, [freeze()])).uncovered_paths == [path]
