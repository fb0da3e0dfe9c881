"""Without a list, a report names what was rendered, and a guess neither blocks nor approves."""

import pytest

from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.server import plan_in_both
from tests.support.everyday.sources import BLUE, CHART, RED, TEMPLATE
from tests.support.kubernetes.gitops import manifest

DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  replicas: 6
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:1.0.0"}]}
"""


def overlays(*names: str) -> dict[str, str]:
    files = {"web/base/kustomization.yaml": "resources: [a.yaml]", "web/base/a.yaml": RED}
    paths = (f"web/overlays/{name}/kustomization.yaml" for name in names)
    return files | dict.fromkeys(paths, "resources: [../../base]")


def values(*names: str) -> dict[str, str]:
    return CHART | {f"chart/{name}": "" for name in names}


@pytest.mark.parametrize(
    ("files", "ending"),
    [
        (overlays("prod"), " in `overlays/prod`"),
        (overlays("prod", "a", "b", "c"), " in 4 paths"),
        (values("values-prod.yaml"), " with `values-prod.yaml`"),
    ],
)
async def test_a_guessed_target_is_named_by_its_input(
    shop: Shop, files: dict[str, str], ending: str
) -> None:
    edits = {path: BLUE for path, text in files.items() if text == RED}

    result = await shop.plan(files, edits, "--no-validate")

    assert result.document["headline"].endswith(ending)
    assert "prod" in [target["environmentName"] for target in result.targets]
    assert result.comment.count("foretell init") == 1
    assert "?" not in result.comment


@pytest.mark.parametrize("is_listed", [True, False])
async def test_only_listed_targets_are_called_unchanged(
    shop: Shop, database: str, is_listed: bool
) -> None:
    files = {"web/a.yaml": RED, "db/a.yaml": DEPLOYMENT}
    if is_listed:
        files |= write_inventory({"web": ["prod"], "db": ["dev"]})

    result = await plan_in_both(shop, database, shop.propose(files, {"web/a.yaml": BLUE}))

    assert ("Nothing changes on dev" in result.comment) is is_listed
    assert ("foretell init" in result.comment) is not is_listed


MAIN_SITE = "helm upgrade web chart -f chart/values-$STAGE.yaml"
SECOND_SITE = f"{MAIN_SITE} -f chart/values-$STAGE-dr.yaml"


@pytest.mark.parametrize(
    ("old", "new", "code"),
    [
        (SECOND_SITE, SECOND_SITE, 0),
        ("", SECOND_SITE, 1),
        (SECOND_SITE, f"{SECOND_SITE}; helm upgrade dr chart -f chart/values-prod-dr.yaml", 1),
    ],
    ids=["layer", "only in the pull request", "also alone"],
)
async def test_a_layer_is_not_rendered_alone(shop: Shop, old: str, new: str, code: int) -> None:
    workflow = ".github/workflows/deploy.yml"
    steps = f"steps:\n  - run: {MAIN_SITE}\n  - run: "
    files = values("values-prod.yaml", "values-prod-dr.yaml") | {workflow: steps + old}
    edits = {
        workflow: steps + new,
        TEMPLATE: RED.replace("red", "'{{ required `it` .Values.color }}'"),
        "chart/values-prod.yaml": "color: blue",
    }

    result = await shop.plan(files, edits, "--no-validate")

    assert result.code == code, result.comment
    assert "prod-dr" in [target["environmentName"] for target in result.targets]


SOURCE = {"kind": "GitRepository", "name": "flux-system"}
CLUSTER = "clusters/prod/kustomization.yaml"
WITH_BUS = "resources:\n- sync.yaml\n- ../../apps/bus"
WITHOUT_BUS = WITH_BUS.replace("- ../", "# - ../")
FLUX = CHART | {
    "clusters/prod/sync.yaml": manifest("GitRepository", "flux-system", url=URL)
    + manifest("Kustomization", "flux-system", path="clusters/prod", sourceRef=SOURCE),
    "apps/bus/kustomization.yaml": "resources: [release.yaml, web.yaml]",
    "apps/bus/web.yaml": DEPLOYMENT,
    "apps/bus/release.yaml": manifest(
        "HelmRelease", "bus", chart={"spec": {"chart": "chart", "sourceRef": SOURCE}}
    ),
}


@pytest.mark.parametrize(
    ("old", "new", "code", "is_assumed"),
    [
        (WITHOUT_BUS, WITHOUT_BUS, 0, True),
        (WITH_BUS, WITH_BUS, 3, False),
        (WITHOUT_BUS, WITH_BUS, 0, False),
    ],
    ids=["unreferenced", "referenced", "added"],
)
async def test_an_unreferenced_release_does_not_block(
    shop: Shop, old: str, new: str, code: int, is_assumed: bool
) -> None:
    edits = {CLUSTER: new, "apps/bus/web.yaml": DEPLOYMENT.replace("app: web", "app: bus")}
    edits["clusters/prod/sync.yaml"] = "# a\n" + FLUX["clusters/prod/sync.yaml"]

    result = await shop.plan(FLUX | {CLUSTER: old}, edits, "--no-validate")

    assert result.code == code, result.comment
    assert ("(if deployed)" in result.document["headline"]) is (is_assumed or old != new)


@pytest.mark.parametrize(("replicas", "risk"), [("0", "review"), ("6 # six", "none")])
async def test_an_overridden_edit_needs_review(shop: Shop, replicas: str, risk: str) -> None:
    files = {
        "k8s/app/kustomization.yaml": "resources: [web.yaml]",
        "k8s/app/web.yaml": DEPLOYMENT,
        "k8s/staging/kustomization.yaml": "resources: [../app]\nreplicas: [{name: web, count: 1}]",
    }
    edits = {"k8s/app/web.yaml": DEPLOYMENT.replace("6", replicas)}

    result = await shop.plan(files, edits, "--no-validate")

    assert result.risk == risk
    assert ("`k8s/app/web.yaml`" in result.comment) is (risk == "review")
    unseen = [path for path, file in result.changed_files.items() if file.get("isOverridden")]
    assert unseen == (["k8s/app/web.yaml"] if risk == "review" else [])
    assert result.comment.count("No visible effect") == len(unseen)
