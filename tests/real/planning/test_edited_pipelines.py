"""An edit of a workflow or script that deploys is not covered, and blocks nothing."""

from collections.abc import Mapping

import pytest

from tests.support.canary import assert_absent
from tests.support.everyday.lists import freeze, write_deployment, write_inventory
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.server import plan_in_both
from tests.support.everyday.sources import CHART

WORKFLOW = ".github/workflows/%s.yml"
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
Versions = Mapping[str, tuple[str, str | None]]
"""The old and the new text of each edited file."""


def run_in_job(*lines: str) -> str:
    steps = "".join(f"      - run: {line}\n" for line in lines)
    return f"jobs:\n  deploy:\n    steps:\n{steps}"


NEW_COMMAND = run_in_job("true"), run_in_job("helm upgrade --install db acme/db")
PIPELINES = {
    WORKFLOW % "deploy-replicas": (run_in_job(YQ), run_in_job(YQ.replace("3", "canary-Zq81"))),
    WORKFLOW % "deploy-image": (run_in_job("true"), run_in_job("sed -i s/a/b/ base/web.yaml")),
    WORKFLOW % "deploy-db": NEW_COMMAND,
    WORKFLOW % "deploy-old": (run_in_job("kubectl apply -k overlay"), None),
    "ops/ship": ("#!/bin/sh", "#!/bin/sh\nhelmfile -e prod apply"),
}
SCRIPTS_IN_TARGETS = {
    "chart/ship.sh": ("helm upgrade a .", "helm upgrade b ."),
    "overlay/ship.sh": ("kubectl apply -k .", "kubectl delete -k ."),
}


async def plan(shop: Shop, versions: Versions) -> Run:
    old = {path: text for path, (text, _) in versions.items()}
    new = {path: text for path, (_, text) in versions.items()}
    return await shop.plan(FILES | old, new, "--no-validate")


@pytest.mark.parametrize("versions", [PIPELINES, SCRIPTS_IN_TARGETS], ids=["CI", "in a target"])
async def test_an_edited_pipeline_is_not_covered(shop: Shop, versions: Versions) -> None:
    result = await plan(shop, versions)

    assert sorted(result.uncovered_paths) == sorted(versions)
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
    result = await plan(shop, {WORKFLOW % "deploy": (old, new)})

    assert (result.uncovered_paths, result.risk) == ([], "review")


async def test_a_manifest_that_looks_like_a_script_still_blocks(shop: Shop) -> None:
    manifest = f"#!/bin/sh\n{write_deployment('cart')}\nstatus: {{note: kubectl apply }}"

    result = await shop.plan(FILES, {"unlisted/cart.yaml": manifest}, "--no-validate")

    assert result.code == 3


async def test_a_server_reports_it_too(shop: Shop, database: str) -> None:
    path, (old, new) = WORKFLOW % "deploy", NEW_COMMAND
    branches = shop.propose(FILES | {path: old}, {path: new})

    assert (await plan_in_both(shop, database, branches, [freeze()])).uncovered_paths == [path]
