"""The names, versions and conditions of a comment come from the rendered objects and the list."""

import re

import pytest

from tests.support.everyday.lists import write_inventory
from tests.support.everyday.manifests import config_map, workload, write
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.git import Files

CLUSTERS = ("east", "north", "west")
LISTED = write_inventory({f"argo/{name}": [name] for name in CLUSTERS})
CHART = "apiVersion: v2\nname: tram\nversion: {}\n"
LABELED = config_map("tram").replace(
    "metadata:", "metadata:\n  labels: {helm.sh/chart: 'tram-{{ .Chart.Version }}'}"
)


async def plan(shop: Shop, files: Files, edits: Files) -> Run:
    return await shop.plan(files, edits, "--no-validate")


def application(name: str, **spec: object) -> str:
    spec |= {"project": "default", "destination": {"name": "in-cluster", "namespace": "shop"}}
    return write("argoproj.io/v1alpha1", "Application", name, "argocd", spec=spec)


def deploy_tram(**revisions: str) -> dict[str, str]:
    """Return an Application for each cluster. It tracks `HEAD`, unless it has a keyword."""
    return {
        f"argo/{name}/tram.yaml": application(
            "tram",
            source={"repoURL": URL, "path": "tram", "targetRevision": revisions.get(name, "HEAD")},
        )
        for name in CLUSTERS
    }


def list_alerts(run: Run) -> list[str]:
    return re.findall(r"(?m)^> - \*\*.*", run.comment)


async def test_a_version_is_claimed_only_where_an_object_gets_it(shop: Shop) -> None:
    chart = {"tram/Chart.yaml": CHART.format("1.0.0"), "tram/templates/a.yaml": LABELED}
    edits = deploy_tram() | {"tram/Chart.yaml": CHART.format("2.0.0")}

    run = await plan(shop, LISTED | chart | deploy_tram(west="feature"), edits)

    assert run.document["headline"].startswith(
        "Application `tram` changes on west, and ConfigMap `tram` changes on east and north"
    )


async def test_the_headline_has_a_condition_only_for_the_clusters_that_need_it(shop: Shop) -> None:
    files = LISTED | deploy_tram(east="stable") | {"tram/a.yaml": config_map("tram")}

    run = await plan(shop, files, {"tram/a.yaml": config_map("tram", color="blue")})

    assert run.document["headline"] == "ConfigMap `tram`: color red → blue on north and west"
    assert "on east: the application gets this change only once it reaches `stable`" in run.comment


async def test_a_change_for_another_branch_is_conditional(shop: Shop) -> None:
    files = LISTED | deploy_tram(**dict.fromkeys(CLUSTERS, "stable"))
    files["tram/a.yaml"] = config_map("tram")

    run = await plan(shop, files, {"tram/a.yaml": config_map("tram", color="blue")})

    assert run.document["headline"].endswith(" on east, north and west (once it reaches `stable`)")
    assert "discovery.branch" not in run.comment


async def test_a_new_application_without_its_chart_shows_only_real_files(shop: Shop) -> None:
    chart = {"repoURL": "https://charts.invalid", "chart": "db", "targetRevision": "1.0.0"}
    sources = [chart | {"helm": {"valueFiles": ["$git/db.yaml"]}}, {"repoURL": URL, "ref": "git"}]
    clusters = "clusters: [{name: edge, server: 'https://a.test'}]"
    files = {
        "foretell.yaml": f"discovery:\n  {clusters}\n  apps: {{paths: {{argo/east: [east]}}}}",
        "argo/east/web.yaml": application("web", source={"repoURL": URL, "path": "web"}),
        "web/a.yaml": config_map("a"),
    }
    edits = {"argo/east/db.yaml": application("db", sources=sources), "db.yaml": "size: 1\n"}

    run = await plan(shop, files, edits)

    assert run.document["headline"] == "Application `db` is added to east (partly unknown)"
    assert re.findall(r"(\S+) \(changed input\)", run.comment) == ["db.yaml"]
    assert "agent's config" not in run.text


@pytest.mark.parametrize("path", ["apps/tram/secrets/key.yaml", "apps/base/heavy/tram.yaml"])
async def test_no_directory_names_the_change(shop: Shop, path: str) -> None:
    files = write_inventory({"apps": ["prod"]}) | {path: config_map("key")}
    files["apps/kustomization.yaml"] = f"resources: [{path.removeprefix('apps/')}]"

    run = await plan(shop, files, {path: config_map("key", color="blue")})

    assert run.document["headline"] == "ConfigMap `key`: color red → blue on prod"


async def test_the_footer_names_the_unchanged_clusters(shop: Shop) -> None:
    files = LISTED | {f"argo/{name}/a.yaml": workload("web") for name in CLUSTERS}

    run = await plan(shop, files, {"argo/east/a.yaml": workload("web", image="app:1.1")})

    assert re.search(r"<sub>Nothing changes on north and west · \w{7} compared with ", run.comment)
    assert "restart" not in run.comment
    assert "outine" not in run.comment
    assert "Risk: routine" in run.log


async def test_one_version_in_a_set_and_its_application_is_one_change(shop: Shop) -> None:
    def write_set(version: str) -> dict[str, str]:
        source = {"repoURL": "https://a.invalid", "chart": "redis", "targetRevision": "{{version}}"}
        spec = {"project": "default", "source": source, "destination": {"name": "in-cluster"}}
        generators = [{"list": {"elements": [{"version": version}]}}]
        body = {"generators": generators, "template": {"metadata": {"name": "db"}, "spec": spec}}
        return {"argo/a.yaml": write("argoproj.io/v1alpha1", "ApplicationSet", "db", spec=body)}

    run = await plan(
        shop, write_inventory({"argo": ["prod"]}) | write_set("1.0.0"), write_set("2.0.0")
    )

    assert run.document["headline"] == "Chart `redis` 1.0.0 → 2.0.0 on prod (partly unknown)"


async def test_a_failed_download_is_one_line(shop: Shop) -> None:
    def write_base(version: str) -> dict[str, str]:
        return {"base/kustomization.yaml": f"resources: [https://a.invalid/{version}.yaml, a.yaml]"}

    files = LISTED | write_base("v1") | {"base/a.yaml": config_map("a")}
    files |= {f"argo/{name}/kustomization.yaml": "resources: [../../base]" for name in CLUSTERS}

    run = await plan(shop, files, write_base("v2") | {"base/a.yaml": config_map("b")})

    assert len(list_alerts(run)) == 1, run.comment
    assert run.document["headline"].startswith("Can't tell: ")
    assert ">   - 1 object may be deleted on east, north and west: ConfigMap `a`" in run.comment


async def test_a_workload_of_another_kind_has_one_diff(shop: Shop) -> None:
    files = write_inventory({"web": ["prod"]}) | {"web/a.yaml": workload("web")}

    run = await plan(
        shop, files, {"web/a.yaml": workload("web").replace("Deployment", "DaemonSet")}
    )

    assert {change["action"] for change in run.changes} == {"add", "delete"}
    assert "**Deletes**: Deployment `web`" in run.comment
    assert re.findall(r"(?m)^[-+]\S.*", run.comment) == ["-kind: Deployment", "+kind: DaemonSet"]


async def test_the_advice_on_the_key_is_in_the_jobs_log(shop: Shop) -> None:
    files = write_inventory({"web": ["prod"]}) | {"web/a.yaml": workload("web")}

    run = await plan(shop, files, {"web/a.yaml": workload("web").replace("app: web", "app: www")})

    assert run.risk == "blocked"
    assert "PLAN_KEY" not in run.comment
    assert "PLAN_KEY" in run.log


@pytest.mark.parametrize(("key", "is_unseen"), [("unused", True), ("color", False)])
async def test_an_edit_is_traced_beside_a_source_that_is_not_downloaded(
    shop: Shop, key: str, is_unseen: bool
) -> None:
    sources = [
        {"repoURL": "https://charts.invalid", "chart": "db", "targetRevision": "1.0.0"},
        {"repoURL": URL, "path": "tram"},
    ]
    files = write_inventory({"argo": ["prod"]}) | {
        "argo/tram.yaml": application("tram", sources=sources),
        "tram/Chart.yaml": CHART.format("1.0.0"),
        "tram/templates/a.yaml": config_map("a", color="'{{ .Values.color }}'"),
        "tram/values.yaml": "color: red\nunused: red\n",
    }
    values = files["tram/values.yaml"].replace(f"{key}: red", f"{key}: blue")

    run = await plan(shop, files, {"tram/values.yaml": values})

    assert (run.document["headline"] == "No rendered changes") == is_unseen
    assert ("No visible effect" in run.comment) == is_unseen
