"""A deployer that isn't valid YAML may deploy the paths that it names."""

import json

import pytest

from tests.support.everyday.lists import list_changes, write_inventory, write_manifest
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL

IF = "  {{- if .enabled }}\n  suspend: true\n  {{- end }}\n"
ARGO = "apiVersion: argoproj.io/v1alpha1\nmetadata: {name: broken}\n"
OWN_SOURCE = "sourceRef: {kind: GitRepository, name: flux-system}"
APPLICATION_SET = f"""{ARGO}kind: ApplicationSet
spec:
{IF}  template:
    spec:
      source:
        repoURL: {URL}
        path: charts/shop
"""
BROKEN = {
    "variable": APPLICATION_SET.replace("charts/shop", "'charts/{{ .name }}'"),
    "Application": f"{ARGO}kind: Application\nspec:\n"
    f"\tsource: {{repoURL: {URL}, path: charts/shop}}",
    "Kustomization": "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nspec:\n"
    f"{IF}  path: ./charts\n  {OWN_SOURCE}\n",
}
SETTINGS = write_manifest("v1", "ConfigMap", "settings", data={"color": "red"})
OPTIONAL = f"{{{{ if .Values.extra }}}}\n{SETTINGS.replace('settings', 'extra')}{{{{ end }}}}"
EDIT = {"charts/shop/templates/extra.yaml": OPTIONAL.replace("red", "blue")}


def write_application(name: str, path: str, **source: object) -> str:
    spec = {
        "source": {"repoURL": URL, "path": path, **source},
        "destination": {"name": "in-cluster", "namespace": name},
    }
    return write_manifest("argoproj.io/v1alpha1", "Application", name, "argocd", spec=spec)


FILES = write_inventory({"apps": ["prod"]}) | {
    "apps/shop.yaml": write_application("shop", "charts/shop", helm={"valueFiles": ["/a.yaml"]}),
    "a.yaml": "color: red",
    "charts/shop/Chart.yaml": "{apiVersion: v2, name: shop, version: 1.0.0}",
    "charts/shop/templates/settings.yaml": SETTINGS.replace("red", "{{ .Values.color }}"),
    "charts/shop/templates/extra.yaml": OPTIONAL,
}


@pytest.mark.parametrize("kind", BROKEN)
async def test_a_change_below_its_path_is_unknown(shop: Shop, kind: str) -> None:
    run = await shop.plan(FILES | {"apps/broken.yaml": BROKEN[kind]}, EDIT)

    assert run.risk == "unknown"
    assert "apps/broken.yaml" in run.comment


@pytest.mark.parametrize("kustomization", [{}, {"more/kustomization.yaml": "resources: [a.yaml]"}])
async def test_it_can_be_below_another_deployer(shop: Shop, kustomization: dict[str, str]) -> None:
    files = {"apps/more.yaml": write_application("more", "more"), "more/a.yaml": APPLICATION_SET}
    run = await shop.plan(FILES | files | kustomization, EDIT)

    assert run.risk == "unknown"
    assert "a.yaml" in run.comment


async def test_a_change_of_its_values_is_unknown_and_keeps_its_diff(shop: Shop) -> None:
    files = "\n          - b.yaml\n          - ../a.yaml"
    broken = APPLICATION_SET.replace(
        "charts/shop", f"other\n        helm:\n          valueFiles: {files}"
    )
    run = await shop.plan(FILES | {"apps/broken.yaml": broken}, {"a.yaml": "color: blue"})

    assert (run.risk, list_changes(run)) == ("unknown", {"prod: modify ConfigMap/settings"})
    assert "apps/broken.yaml" in run.comment


async def test_a_change_of_another_path_is_known(shop: Shop) -> None:
    broken = APPLICATION_SET.replace("charts/shop", "charts/other")
    run = await shop.plan(FILES | {"apps/broken.yaml": broken}, EDIT)

    assert run.risk == "review"
    assert "broken.yaml" not in run.comment


async def test_a_secret_in_it_is_not_printed(shop: Shop) -> None:
    canary = "q8Zt1VnR4kLwx"
    broken = f"{APPLICATION_SET}        helm: {json.dumps({'valuesObject': {'token': canary}})}"
    run = await shop.plan(FILES | {"apps/broken.yaml": broken}, EDIT)

    assert run.risk == "unknown"
    assert "apps/broken.yaml" in run.comment
    assert canary not in run.text
