"""Files that are named after stages are for different clusters if they conflict in the base."""

import pytest

from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.kubernetes.gitops import manifest

TEMPLATE = "chart/templates/flags.yaml"


def application(name: str, namespace: str) -> str:
    return manifest(
        "Application",
        name,
        source={"repoURL": URL, "path": "chart"},
        destination={"name": "in-cluster", "namespace": namespace},
        syncPolicy={"automated": {"prune": True}},
    )


def flags(value: str, namespace: str = "{{ .Release.Namespace }}") -> str:
    metadata = f"metadata:\n  name: flags\n  namespace: {namespace}\n"
    return f"apiVersion: v1\nkind: ConfigMap\n{metadata}data:\n  a: {value}\n"


def make_files(dev_namespace: str) -> dict[str, str]:
    return {
        "argo/web-dev.yaml": application("web-dev", dev_namespace),
        "argo/web-prod.yaml": application("web-prod", "shop"),
        "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0\n",
        TEMPLATE: flags("old-{{ .Release.Name }}"),
    }


def list_changed(result: Run) -> list[str]:
    changed = (target for target in result.targets if (target.get("diff") or {}).get("resources"))
    return sorted(target["environmentName"] for target in changed)


async def test_applications_that_conflict_are_two_clusters(shop: Shop) -> None:
    namespace = "{{ .Release.Namespace }}"
    files = make_files("shop") | {TEMPLATE: flags("old", namespace)}

    result = await shop.plan(files, {TEMPLATE: flags("new", namespace)}, "--no-validate")

    assert list_changed(result) == ["dev", "prod"]
    assert "overwrite each other" not in result.comment


@pytest.mark.parametrize("stage", ["dev", "pre-prod"])
async def test_plain_objects_that_conflict_are_two_clusters(shop: Shop, stage: str) -> None:
    files = {f"config/flags-{name}.yaml": flags(name, "shop") for name in (stage, "prod")}
    edits = {f"config/flags-{stage}.yaml": flags("new", "shop")}

    result = await shop.plan(files, edits, "--no-validate")

    assert list_changed(result) == [stage]
    assert "defined twice" not in result.comment


@pytest.mark.parametrize(
    ("dev_namespace", "name"), [("lab", "web-dev"), ("shop", "copy-prod"), ("shop", "copy")]
)
async def test_a_new_conflict_is_reported(shop: Shop, dev_namespace: str, name: str) -> None:
    edits = {f"argo/{name}.yaml": application(name, "shop")}

    result = await shop.plan(make_files(dev_namespace), edits, "--no-validate")

    assert "overwrite each other" in result.comment


async def test_a_renamed_file_keeps_its_cluster(shop: Shop) -> None:
    edits = {"argo/web-prod.yaml": None, "argo/main.yaml": application("web-prod", "shop")}

    result = await shop.plan(make_files("shop"), edits, "--no-validate")

    assert list_changed(result) == []


async def test_a_new_stage_takes_no_file_out_of_its_clusters(shop: Shop) -> None:
    files = make_files("shop") | {"argo/load-test.yaml": flags("old", "load")}
    edits = {"argo/load-test.yaml": flags("new", "load"), "argo/load-dev.yaml": flags("a", "lab")}

    result = await shop.plan(files, edits, "--no-validate")

    assert list_changed(result) == ["dev", "prod"]
