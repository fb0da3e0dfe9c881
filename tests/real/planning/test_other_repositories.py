"""Another repository with the same layout isn't mistaken for the planned one."""

import pytest

from foretell.reasons import Reason
from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Shop, get_diagnostic
from tests.support.everyday.routes import URL
from tests.support.kubernetes.gitops import DEPLOYMENT, manifest

OTHER_URL = "https://github.com/acme/warehouse.git"
SCALED = DEPLOYMENT.replace("replicas: 1", "replicas: 2")
WITH_SELECTOR = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:1.0.0"}]}
"""


def application(name: str, url: str, path: str) -> str:
    source = {"repoURL": url, "path": path}
    return manifest("Application", name, source=source, destination={"namespace": name})


def kustomization(name: str, repository: str) -> str:
    source = {"kind": "GitRepository", "name": repository}
    return manifest(
        "Kustomization", name, sourceRef=source, path="./apps", targetNamespace=name, prune=True
    )


TWO_APPLICATIONS = application("shop", URL, "envs/north") + application(
    "other", OTHER_URL, "envs/north"
)
TWO_KUSTOMIZATIONS = kustomization("shop", "flux-system") + kustomization("other", "warehouse")
WAREHOUSE = manifest("GitRepository", "warehouse", url=OTHER_URL, ref={"branch": "main"})


@pytest.mark.parametrize(
    ("deployers", "path", "is_listed"),
    [
        (TWO_APPLICATIONS, "envs/north/web.yaml", False),
        (TWO_KUSTOMIZATIONS + WAREHOUSE, "apps/web.yaml", True),
        (TWO_KUSTOMIZATIONS, "apps/web.yaml", False),
    ],
    ids=["Argo CD", "Flux, listed", "GitRepository outside of git"],
)
async def test_only_the_own_deployer_of_a_path_changes(
    shop: Shop, deployers: str, path: str, is_listed: bool
) -> None:
    files = {"clusters/prod/apps.yaml": deployers, path: DEPLOYMENT}
    files |= write_inventory({"clusters/prod": ["prod"]} if is_listed else None)

    result = await shop.plan(files, {path: SCALED}, "--no-validate")

    assert [change["namespace"] for change in result.changes] == ["shop"]
    assert ("repoAliases" in result.comment) is not is_listed
    assert result.risk == "review"


@pytest.mark.parametrize("file", ["sites/west/tram.yaml", "sites/west/apps/tram.yaml"])
async def test_a_path_of_another_repository_displaces_no_root(shop: Shop, file: str) -> None:
    path = "sites/west/tram/web.yaml"
    files = {
        "argocd/secrets.yaml": application("secrets", OTHER_URL, "sites/west"),
        file: application("tram", URL, "sites/west/tram"),
        path: WITH_SELECTOR,
    }
    edits = {path: WITH_SELECTOR.replace("app: web", "app: tram")}

    result = await shop.plan(files, edits, "--no-validate")

    assert result.risk == "blocked", result.comment


async def test_a_script_in_a_namesake_of_a_foreign_path_affects_nothing(shop: Shop) -> None:
    deployers = application("root", URL, "argocd") + application("shop", URL, "web")
    files = {
        "argocd/apps.yaml": deployers + application("other", OTHER_URL, "config"),
        "config/test.sh": 'cd "$(dirname "$0")/.."',
        "web/web.yaml": DEPLOYMENT,
    }

    result = await shop.plan(files, {"web/web.yaml": SCALED}, "--no-validate")

    assert result.changes
    assert "warehouse" not in result.comment


async def test_a_mirror_of_the_same_name_is_not_dismissed(shop: Shop) -> None:
    mirror = "https://mirror.example.com/acme/shop.git"
    deployers = application("shop", URL, "web") + application("other", mirror, "web")
    files = {"clusters/prod/apps.yaml": deployers, "web/web.yaml": DEPLOYMENT}

    branches = shop.propose(files, {"web/web.yaml": SCALED})
    result = await shop.plan_pull_request(branches, "--no-validate")

    assert "mirror.example.com/acme/shop" in result.comment
    assert "repoAliases" in result.comment


async def test_a_child_application_shows_the_assumption_of_its_parent(shop: Shop) -> None:
    files = {
        "clusters/prod/root.yaml": application("root", OTHER_URL, "children"),
        "children/web.yaml": application("web", URL, "apps/web"),
        "apps/web/web.yaml": DEPLOYMENT,
    }

    branches = shop.propose(files, {"apps/web/web.yaml": SCALED})
    result = await shop.plan_pull_request(branches, "--no-validate")

    (target,) = result.targets
    assert "warehouse" in get_diagnostic(Reason.ASSUMED_SOURCE, target).detail


@pytest.mark.parametrize(
    ("url", "is_local"), [(URL.replace("shop", "old"), True), (OTHER_URL, False)]
)
async def test_a_child_can_have_the_url_from_before_a_rename(
    shop: Shop, url: str, is_local: bool
) -> None:
    files = {
        "clusters/prod/root.yaml": application("root", URL, "children"),
        "children/web.yaml": application("web", url, "web"),
        "web/web.yaml": DEPLOYMENT,
    }

    result = await shop.plan(files, {"web/web.yaml": SCALED}, "--no-validate")

    assert (Reason.ASSUMED_SOURCE in result.reasons) is is_local


def bootstrap(cluster: str, url: str) -> dict[str, str]:
    source = {"kind": "GitRepository", "name": cluster}
    text = manifest("Kustomization", "flux-system", sourceRef=source, path=f"./clusters/{cluster}")
    text += manifest("GitRepository", cluster, url=url, ref={"branch": "main"})
    return {f"clusters/{cluster}/sync.yaml": text}


@pytest.mark.parametrize(
    ("cluster", "url", "is_alias"),
    [
        ("prod", URL.replace("shop", "warehouse"), False),
        ("prod", "https://mirror.example.com/acme/shop.git", True),
        ("staging", URL.replace("shop", "warehouse"), False),
    ],
)
async def test_a_bootstrap_source_of_any_name_rules_out_other_aliases(
    shop: Shop, cluster: str, url: str, is_alias: bool
) -> None:
    files = bootstrap("prod", URL) | {
        f"clusters/{cluster}/other.yaml": kustomization("other", "second")
        + manifest("GitRepository", "second", url=url, ref={"branch": "main"}),
        "clusters/prod/kustomization.yaml": "resources: [sync.yaml, ../../apps/web"
        + (", other.yaml]" if cluster == "prod" else "]"),
        "apps/web/kustomization.yaml": "resources: [web.yaml]",
        "apps/web/web.yaml": DEPLOYMENT,
    }

    result = await shop.plan(files, {"apps/web/web.yaml": SCALED}, "--no-validate")

    assert result.changes
    assert (Reason.ASSUMED_SOURCE in result.reasons) is is_alias
    # It may still be this repository under an old name, so the report must mention it.
    assert result.risk != "routine"
    assert "repoAliases" in result.comment or is_alias


async def test_another_cluster_can_be_bootstrapped_before_a_rename(shop: Shop) -> None:
    path = "clusters/staging/web.yaml"
    files = bootstrap("prod", URL) | bootstrap("staging", URL.replace("shop", "old"))

    result = await shop.plan(files | {path: DEPLOYMENT}, {path: SCALED}, "--no-validate")

    assert Reason.ASSUMED_SOURCE in result.reasons
