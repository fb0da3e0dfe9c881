"""A new object in a namespace that its cluster's manifests don't define."""

import pytest

from tests.support.everyday.lists import write_inventory, write_manifest
from tests.support.everyday.manifests import config_map, write
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL

SHOP, BARN = (write_manifest("v1", "Namespace", name) for name in ("shop", "barn"))
FLUX = "kustomize.toolkit.fluxcd.io/v1"
SOURCE = {"kind": "GitRepository", "name": "flux-system"}
CHART = {"chart/Chart.yaml": "apiVersion: v2\nname: hay\nversion: 1.0.0\n"}


def list_notes(run: Run) -> list[tuple[str, str]]:
    return [
        (target["environmentName"], finding["severity"])
        for target in run.targets
        for finding in target["findings"]
        if finding["check"] == "missing-object"
    ]


def write_cluster(name: str, namespaces: str) -> dict[str, str]:
    """Return a Flux cluster whose namespaces are in another Kustomization than `apps`."""
    files = {f"namespaces/{name}/all.yaml": namespaces, "apps/a.yaml": config_map("a")}
    for title, path in {"namespaces": f"namespaces/{name}", "apps": "apps"}.items():
        spec = {"path": path, "prune": True, "sourceRef": SOURCE}
        manifest = write(FLUX, "Kustomization", title, "flux-system", spec=spec)
        files[f"clusters/{name}/{title}.yaml"] = manifest
    return files | write_inventory({"clusters/dev": ["dev"], "clusters/prod": ["prod"]})


@pytest.mark.parametrize(
    ("existing", "namespace", "is_missing"),
    [
        (SHOP, "barn", True),
        (SHOP, "default", False),
        (SHOP, "kube-system", False),
        (SHOP + config_map("old", "barn"), "barn", False),
        (config_map("old"), "barn", False),
    ],
)
async def test_only_one_cluster_defines_the_namespace(
    shop: Shop, existing: str, namespace: str, is_missing: bool
) -> None:
    files = write_cluster("dev", f"{SHOP}---\n{BARN}") | write_cluster("prod", existing)

    run = await shop.plan(files, {"apps/b.yaml": config_map("hay", namespace)}, "--no-validate")

    assert list_notes(run) == [("prod", "note")] * is_missing
    assert ("the namespace `barn`" in run.comment) is is_missing


@pytest.mark.parametrize(("namespace", "is_missing"), [("flux-system", False), ("barn", True)])
async def test_helm_creates_a_namespace_unless_its_release_needs_it(
    shop: Shop, namespace: str, is_missing: bool
) -> None:
    files = write_cluster("dev", BARN) | write_cluster("prod", SHOP)
    spec = {
        "chart": {"spec": {"chart": "chart", "sourceRef": SOURCE | {"namespace": "flux-system"}}},
        "targetNamespace": "barn",
        "install": {"createNamespace": True},
    }
    release = write("helm.toolkit.fluxcd.io/v2", "HelmRelease", "hay", namespace, spec=spec)
    edits = CHART | {"chart/templates/a.yaml": config_map("hay", "barn"), "apps/b.yaml": release}

    run = await shop.plan(files, edits, "--no-validate")

    assert list_notes(run) == [("prod", "note")] * is_missing


@pytest.mark.parametrize("creates", [True, False])
async def test_argo_cd_creates_a_namespace_on_request(shop: Shop, creates: bool) -> None:
    spec = {
        "project": "default",
        "source": {"repoURL": URL, "path": "hay"},
        "destination": {"name": "in-cluster", "namespace": "barn"},
        "syncPolicy": {"syncOptions": ["CreateNamespace=true"] * creates},
    }
    application = write("argoproj.io/v1alpha1", "Application", "hay", "shop", spec=spec)
    files = {"prod/shop.yaml": SHOP} | write_inventory({"prod": ["prod"]})
    edits = {"prod/hay.yaml": application, "hay/a.yaml": config_map("hay", "barn")}

    run = await shop.plan(files, edits, "--no-validate")

    assert len(list_notes(run)) == (not creates)
