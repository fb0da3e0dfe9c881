"""`discovery.apps` gives exact plans, never hides a change, and can be edited by a pull request."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable

import pytest

from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import SourceSpec
from foretell.system.git.mirrors import Mirrors
from foretell.text.urls import Url
from tests.support.everyday.lists import (
    freeze,
    list_changes,
    write_deployment,
    write_inventory,
    write_manifest,
)
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.server import plan_in_both
from tests.support.forges.git_server import serve_git
from tests.support.git import Files, commit_files

WEB, SCALED = write_deployment(), write_deployment(replicas=5)
PROD = {"k8s/prod/web.yaml": WEB}
EDIT = {"k8s/prod/web.yaml": SCALED}
STAGING = {"k8s/staging/web.yaml": WEB}
LIST = {"k8s/prod": ["prod"], "k8s/staging": ["staging"]}
TYPO = {"k8s/prodd": ["prod"], "k8s/staging": ["staging"]}
CHART = {
    "chart/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
    "chart/values.yaml": "color: white",
    "chart/values-prod.yaml": "color: red",
    "chart/values-staging.yaml": "color: blue",
    "chart/templates/a.yaml": write_manifest(
        "v1", "ConfigMap", "web", data={"color": "{{ .Values.color }}"}
    ),
}
Plan = Callable[[Files, Files], Awaitable[Run]]


def list_chart(*environments: str, **options: object) -> dict[str, object]:
    files = ["values-{{ environment.name }}.yaml"]
    return {"chart": {"environments": environments, "valuesFiles": files, **options}}


@pytest.fixture(params=["pipeline", "laptop"])
def plan(request: pytest.FixtureRequest, shop: Shop) -> Plan:
    """Plan in a pipeline and on a laptop, which treat an edited inventory differently."""

    async def plan_on_laptop(files: Files, edits: Files) -> Run:
        shop.propose(files, edits)
        return await shop.plan_on_laptop()

    return plan_on_laptop if request.param == "laptop" else shop.plan


# The list replaces auto-detection


async def test_an_unlisted_path_is_rendered_but_not_covered(shop: Shop) -> None:
    run = await shop.plan(PROD | STAGING | write_inventory({"k8s/staging": ["staging"]}), EDIT)

    assert (run.code, run.uncovered_paths) == (0, ["k8s/prod/web.yaml"])
    assert "(if deployed)" in run.document["headline"]
    assert "`discovery.apps`" in run.changed_files["k8s/prod/web.yaml"]["advice"]


async def test_a_pattern_matches_an_application_beside_its_kustomization(shop: Shop) -> None:
    spec = {"source": {"repoURL": URL, "path": "k8s/prod"}, "destination": {"namespace": "shop"}}
    files = PROD | {
        "k8s/prod/kustomization.yaml": "resources: [web.yaml]",
        "k8s/prod/app.yaml": write_manifest("argoproj.io/v1alpha1", "Application", "a", spec=spec),
    }

    run = await shop.plan(files | write_inventory({"k8s/*/app.yaml": ["live"]}), EDIT)

    assert list_changes(run) == {"live: modify Deployment/web"}


async def test_the_error_of_a_listed_path_is_no_assumption(shop: Shop) -> None:
    files = PROD | STAGING | write_inventory({"k8s/staging": ["staging"]})
    run = await shop.plan(files, EDIT | {"k8s/staging/web.yaml": WEB + "a: ["})

    assert "can't be rendered" in run.document["headline"]
    assert "if deployed" not in run.document["headline"]


async def test_an_unlisted_path_blocks_under_a_mandatory_rule(plan: Plan) -> None:
    inventory = write_inventory({"k8s/staging": ["staging"]}, freeze("other"))
    assert (await plan(PROD | STAGING | inventory, EDIT)).code == 3


async def test_an_unlisted_values_file_is_not_covered(shop: Shop) -> None:
    run = await shop.plan(
        CHART | write_inventory(list_chart("staging")), {"chart/values-prod.yaml": "color: pink"}
    )

    assert run.uncovered_paths == ["chart/values-prod.yaml"]
    assert "pink" in run.text


async def test_a_chart_must_say_which_values_files_it_uses(shop: Shop) -> None:
    run = await shop.plan(
        CHART | write_inventory({"chart": ["prod"]}), {"chart/values.yaml": "color: pink"}
    )

    assert run.code == 1
    assert "must set `valuesFiles`" in run.text


async def test_no_values_files_is_an_answer(shop: Shop) -> None:
    inventory = write_inventory(list_chart("prod", valuesFiles=[]))
    run = await shop.plan(CHART | inventory, {"chart/values.yaml": "color: pink"})

    assert (run.code, list_changes(run)) == (0, {"prod: modify ConfigMap/web"})


async def test_ci_adds_no_target_and_no_value(shop: Shop) -> None:
    command = "helm upgrade web ./chart -f chart/values-prod.yaml -f chart/values-staging.yaml"
    files = CHART | write_inventory(list_chart("prod")) | {"Makefile": f"deploy:\n\t{command}\n"}
    run = await shop.plan(files, {"chart/values-prod.yaml": "color: pink"})

    assert list_changes(run) == {"prod: modify ConfigMap/web"}
    assert len(run.targets) == 1


def write_application(name: str, path: str, url: str = URL) -> str:
    destination = {"server": "https://kubernetes.default.svc", "namespace": "default"}
    spec = {"source": {"repoURL": url, "path": path}, "destination": destination}
    return write_manifest("argoproj.io/v1alpha1", "Application", name, "argocd", spec=spec)


async def test_a_new_application_below_a_root_needs_no_entry(shop: Shop) -> None:
    files = {"argocd/web.yaml": write_application("web", "k8s/prod")}
    edits = {
        "argocd/api.yaml": write_application("api", "api"),
        "api/api.yaml": write_deployment("api"),
    }
    run = await shop.plan(PROD | files | write_inventory({"argocd": ["prod"]}), edits)

    assert list_changes(run) == {"prod: add Application/api", "prod: add Deployment/api"}
    assert not run.uncovered_paths


async def test_another_repository_is_not_taken_for_this_one(shop: Shop) -> None:
    other_url = f"{URL.rpartition('/')[0]}/secrets.git"
    files = {
        "argocd/secrets.yaml": write_application("secrets", "sites/west", other_url),
        "argocd/tram.yaml": write_application("tram", "sites/west/tram"),
        "sites/west/tram/web.yaml": WEB,
    }
    edits = {"sites/west/tram/web.yaml": WEB.replace('{"app": "web"}', '{"app": "tram"}')}
    run = await shop.plan(files | write_inventory({"argocd": ["prod"]}), edits)

    assert run.code == 3
    assert "if deployed" not in run.text


async def test_a_flux_object_beside_a_listed_kustomization_must_be_listed(shop: Shop) -> None:
    def write_sync(size: str) -> str:
        spec = {
            "path": "./roots/core",
            "sourceRef": {"kind": "GitRepository", "name": "flux-system"},
            "postBuild": {"substitute": {"size": size}},
        }
        return write_manifest("kustomize.toolkit.fluxcd.io/v1", "Kustomization", "core", spec=spec)

    claim = {"resources": {"requests": {"storage": "${size}"}}}
    files = {
        "roots/core/kustomization.yaml": "resources: [claim.yaml]",
        "roots/core/claim.yaml": write_manifest("v1", "PersistentVolumeClaim", "data", spec=claim),
        "roots/core/sync.yaml": write_sync("9Gi"),
    }
    inventory = write_inventory({"roots/core": ["prod"]})
    run = await shop.plan(files | inventory, {"roots/core/sync.yaml": write_sync("1Gi")})

    assert run.risk == "unknown"
    assert "`discovery.apps`" in run.changed_files["roots/core/sync.yaml"]["advice"]


async def test_a_headline_counts_only_the_releases_whose_objects_change(shop: Shop) -> None:
    names = ("a", "b", "c", "d")
    files = {f"chart/values-{name}.yaml": "color: red" for name in names}
    edits = {f"chart/values-{name}.yaml": "color: red\nunused: 1" for name in names}
    edits |= {"chart/values-a.yaml": "color: pink", "chart/values-b.yaml": "color: green"}
    run = await shop.plan(CHART | files | write_inventory(list_chart(*names)), edits)

    assert run.document["headline"] == "ConfigMap `web` changes on a and b"


# An entry that matches nothing


async def test_a_typo_fails_a_change_that_the_list_does_not_cover(
    shop: Shop, database: str
) -> None:
    branches = shop.propose(PROD | STAGING | write_inventory(TYPO, exclude=["k8s"]), EDIT)

    for run in (await shop.plan_on_laptop(), await plan_in_both(shop, database, branches)):
        assert (run.code, run.document["conclusion"]) == (1, "failure")
        (problem,) = run.document["entryProblems"]
        assert "`k8s/prodd`" in problem["message"]
        assert problem["message"].endswith("The closest path is `k8s/prod`")


async def test_a_typo_only_warns_other_changes(shop: Shop) -> None:
    run = await shop.plan(PROD | STAGING | write_inventory(TYPO), {"k8s/staging/web.yaml": SCALED})

    assert run.code == 0
    assert [problem["fails"] for problem in run.document["entryProblems"]] == [False]


@pytest.mark.parametrize(
    ("plan", "edits"),
    [
        ("pipeline", write_inventory(TYPO)),
        ("laptop", write_inventory(TYPO)),
        ("pipeline", {"k8s/prod/web.yaml": None}),
    ],
    ids=["mistyped entry", "mistyped entry on a laptop", "deleted path"],
    indirect=["plan"],
)
async def test_the_change_that_breaks_an_entry_fails(plan: Plan, edits: Files) -> None:
    assert (await plan(PROD | STAGING | write_inventory(LIST), edits)).code == 1


async def test_a_chart_that_loses_its_chart_yaml_is_not_its_own_closest_path(shop: Shop) -> None:
    run = await shop.plan(CHART | write_inventory(list_chart("prod")), {"chart/Chart.yaml": None})

    assert "the entry `chart` has no chart, kustomization or manifest" in run.text


async def test_a_repair_passes(plan: Plan) -> None:
    broken = TYPO | {"chart": ["prod"]}
    files = PROD | STAGING | CHART | write_inventory(broken, freeze())
    run = await plan(files, write_inventory(LIST | list_chart("prod"), freeze()))

    assert (run.code, list_changes(run)) == (0, set())
    assert "entryProblems" not in run.document


async def test_a_repair_does_not_lift_the_failure_from_other_edits(plan: Plan) -> None:
    edits = EDIT | write_inventory(LIST | {"k8s/prod": ["dev"]})
    assert (await plan(PROD | STAGING | write_inventory(TYPO), edits)).code == 1


async def test_a_missing_values_file_names_the_closest_one(shop: Shop) -> None:
    edits = write_inventory(list_chart("prod", valuesFiles=["values-prd.yaml"]))
    run = await shop.plan(CHART | write_inventory(list_chart("prod")), edits)

    assert run.code == 1
    assert "The closest path is `chart/values-prod.yaml`" in run.text


# A pull request edits the list


async def test_a_new_path_is_planned_with_its_entry(shop: Shop, database: str) -> None:
    files = PROD | write_inventory({"k8s/prod": ["prod"]}, freeze("north"), exclude=["k8s"])
    paths = {"k8s/prod": ["prod"], "k8s/north": ["north"]}
    edits = {"k8s/north/web.yaml": WEB} | write_inventory(paths, freeze("north"), exclude=["k8s"])
    branches = shop.propose(files, edits)

    in_both = await plan_in_both(shop, database, branches, [freeze("north")])
    for run in (await shop.plan_on_laptop(), in_both):
        assert (run.code, list_changes(run)) == (3, {"north: add Deployment/web"})


async def test_an_edited_entry_shows_its_effect(shop: Shop) -> None:
    edits = write_inventory(list_chart("prod", values={"color": "pink"}))
    run = await shop.plan(CHART | write_inventory(list_chart("prod")), edits)

    assert list_changes(run) == {"prod: modify ConfigMap/web"}


async def test_a_new_environment_is_added(shop: Shop) -> None:
    edits = write_inventory(list_chart("prod", "staging"))
    run = await shop.plan(CHART | write_inventory(list_chart("prod")), edits)

    assert list_changes(run) == {"staging: add ConfigMap/web"}


@pytest.mark.parametrize(
    ("plan", "old", "new", "line"),
    [
        ("pipeline", LIST, {"k8s/staging": ["staging"]}, "on prod (k8s/prod) is no longer planned"),
        ("laptop", LIST, LIST | {"k8s/prod": ["live"]}, "on prod (k8s/prod) becomes shop on live"),
        ("pipeline", None, {"k8s/staging": ["staging"]}, "on prod (k8s/prod) is no longer planned"),
        ("laptop", None, {"k8s/staging": ["staging"]}, "on prod (k8s/prod) is no longer planned"),
    ],
    ids=["dropped", "renamed on a laptop", "first list", "first list on a laptop"],
    indirect=["plan"],
)
async def test_an_edit_of_only_the_list_passes_and_names_what_it_drops(
    plan: Plan, old: dict[str, object] | None, new: dict[str, object], line: str
) -> None:
    run = await plan(
        PROD | STAGING | write_inventory(old, freeze()), write_inventory(new, freeze())
    )

    assert (run.code, list_changes(run)) == (0, set())
    assert any(line in change for change in run.document["inventoryChanges"])


async def test_a_path_is_removed_with_its_entry(plan: Plan) -> None:
    edits: Files = {"k8s/prod/web.yaml": None, **write_inventory({"k8s/staging": ["staging"]})}
    run = await plan(PROD | STAGING | write_inventory(LIST), edits)

    assert (run.code, list_changes(run)) == (0, {"prod: delete Deployment/web"})


@pytest.mark.parametrize(
    ("plan", "old", "entry"),
    [
        pytest.param("pipeline", LIST, {}, id="listed, dropped"),
        pytest.param("pipeline", LIST, {"k8s/prod": ["dev"]}, id="listed, renamed"),
        pytest.param("pipeline", None, {}, id="guessed, dropped"),
        pytest.param("pipeline", None, {"k8s/prod": ["dev"]}, id="guessed, renamed"),
        pytest.param("laptop", LIST, {"k8s/prod": ["dev"]}, id="listed, renamed, on a laptop"),
        pytest.param("laptop", None, {}, id="guessed, dropped, on a laptop"),
    ],
    indirect=["plan"],
)
async def test_the_targets_of_the_target_branch_are_still_evaluated(
    plan: Plan, old: dict[str, object] | None, entry: dict[str, object]
) -> None:
    edited = write_inventory({"k8s/staging": ["staging"]} | entry, exclude=["k8s/prod"])
    run = await plan(PROD | STAGING | write_inventory(old, freeze("prod")), EDIT | edited)

    assert run.code == 3
    assert "prod: modify Deployment/web" in list_changes(run)


@pytest.mark.parametrize(
    ("paths", "edits"),
    [
        (list_chart("staging") | {"k8s/prod": ["dev"]}, EDIT),
        (
            list_chart("staging", valuesFiles=["values-prod.yaml"]),
            {"chart/values-prod.yaml": "color: pink"},
        ),
    ],
    ids=["new entry", "new values file"],
)
async def test_an_entry_of_the_pull_request_lifts_no_block(
    plan: Plan, paths: dict[str, object], edits: dict[str, str]
) -> None:
    files = PROD | CHART | write_inventory(list_chart("staging"), freeze("prod"))
    run = await plan(files, edits | write_inventory(paths, freeze("prod")))

    assert (run.code, run.uncovered_paths) == (3, list(edits))


@pytest.mark.parametrize(
    "files",
    [
        {"k8s/prod/api/kustomization.yaml": "resources: []"},
        {"k8s/staging/api.yaml": write_application("api", "k8s/prod/api")},
    ],
    ids=["kustomization", "Application"],
)
async def test_new_files_cannot_take_a_part_out_of_a_listed_directory(
    shop: Shop, files: dict[str, str]
) -> None:
    api = {"k8s/prod/api/api.yaml": write_deployment("api")}
    inventory = write_inventory(LIST, freeze("prod"), exclude=["k8s"])
    edits = files | {"k8s/prod/api/api.yaml": write_deployment("api", replicas=0)}

    assert (await shop.plan(PROD | STAGING | api | inventory, edits)).code == 3


PROD_CHART = {path: text for path, text in CHART.items() if "staging" not in path}


def move_chart(files: dict[str, str]) -> dict[str, str | None]:
    moved = {path.replace("chart/", "moved/"): text for path, text in files.items()}
    return dict.fromkeys(files) | moved


async def test_a_moved_chart_shows_its_new_release_name(shop: Shop) -> None:
    files = PROD_CHART | {"chart/templates/b.yaml": write_deployment("{{ .Release.Name }}")}
    old = write_inventory(list_chart("prod", releaseName="old"))
    new = write_inventory({"moved": list_chart("prod", releaseName="new")["chart"]})

    run = await shop.plan(files | old, {**move_chart(files), **new})

    assert list_changes(run) == {"prod: delete Deployment/old", "prod: add Deployment/new"}


async def test_a_chart_is_moved_and_edited(plan: Plan) -> None:
    entry = list_chart("prod", name="web")
    edits = {
        **move_chart(PROD_CHART),
        **write_inventory({"moved": entry["chart"]}),
        "moved/values-prod.yaml": "color: pink",
    }
    run = await plan(PROD_CHART | write_inventory(entry), edits)

    assert len(run.targets) == 1
    assert list_changes(run) == {"prod: modify ConfigMap/web"}


@pytest.mark.parametrize(("color", "code"), [("red", 0), ("pink", 3)])
async def test_a_moved_chart_keeps_the_policies_of_its_old_name(
    shop: Shop, color: str, code: int
) -> None:
    values_files = ["values-prod.yaml", "/prod.yaml"]
    entry = {"environments": ["prod"], "releaseName": "web", "valuesFiles": values_files}
    policy = freeze() | {"selector": 'deployment.slug == "old"'}
    old = write_inventory({"chart": entry | {"name": "old"}}, policy) | {"prod.yaml": "color: red"}
    new = write_inventory({"moved": entry | {"name": "new"}}, policy)
    edits = move_chart(PROD_CHART) | new | {"prod.yaml": f"color: {color}"}

    run = await shop.plan(PROD_CHART | old, edits)

    assert run.code == code


def list_values(*names: str) -> dict[str, str]:
    files = [f"/{name}.yaml" for name in names]
    return write_inventory(list_chart("prod", valuesFiles=files), freeze())


async def test_renamed_values_files_keep_their_order(shop: Shop) -> None:
    files = {"a.yaml": "color: red", "b.yaml": "color: blue", "c.yaml": "color: pink"}
    renames = {"a.yaml": None, "a2.yaml": "color: red", "c.yaml": None, "c2.yaml": "color: pink"}

    run = await shop.plan(
        CHART | files | list_values("a", "b", "c"), {**renames, **list_values("a2", "b", "c2")}
    )

    assert (run.code, list_changes(run)) == (0, set())


async def test_a_new_values_file_does_not_mask_the_edit_of_another(plan: Plan) -> None:
    files = {"a.yaml": "color: red", "b.yaml": "size: 1"}
    edits = {"a.yaml": "color: pink", "b.yaml": None, "mask.yaml": "color: red"}

    run = await plan(CHART | files | list_values("a", "b"), {**edits, **list_values("a", "mask")})

    assert run.code == 3


async def test_without_rules_an_edited_values_file_is_followed(plan: Plan) -> None:
    def list_file(name: str) -> dict[str, str]:
        return write_inventory(list_chart("prod", valuesFiles=[f"/{name}"]))

    edits = {"a.yaml": None, "b.yaml": "{color: pink}", "chart/values.yaml": "color: gray"}

    run = await plan(
        CHART | {"a.yaml": "color: pink"} | list_file("a.yaml"), {**edits, **list_file("b.yaml")}
    )

    assert (run.code, list_changes(run)) == (0, set())


# Exclusions


@pytest.mark.parametrize("paths", [{"k8s/staging": ["staging"]}, None], ids=["listed", "guessed"])
async def test_an_excluded_change_passes_as_not_planned(
    plan: Plan, paths: dict[str, object] | None
) -> None:
    run = await plan(PROD | STAGING | write_inventory(paths, freeze(), exclude=["k8s/prod"]), EDIT)

    assert (run.code, run.document["conclusion"]) == (0, "success")
    assert run.document["headline"] == "No rendered changes"
    assert not run.comment or "Excluded, and not planned: `k8s/prod/web.yaml`" in run.comment
    assert "No changes" not in run.comment + run.log


async def test_an_entry_outranks_exclusions_and_skipped_directories(shop: Shop) -> None:
    paths = {"a": "k8s/prod", "b": "examples/prod", "c": ".hidden/prod", "d": "tests/prod"}
    entries = {path: [environment] for environment, path in paths.items()}
    inventory = write_inventory(entries, exclude=["k8s", *entries])
    manifests = [f"{path}/web.yaml" for path in entries]

    run = await shop.plan(
        dict.fromkeys(manifests, WEB) | inventory, dict.fromkeys(manifests, SCALED)
    )

    assert list_changes(run) == {f"{environment}: modify Deployment/web" for environment in paths}


async def test_a_helmfile_is_listed_in_a_skipped_directory(shop: Shop) -> None:
    helmfile = {"examples/helmfile.yaml": "releases: [{name: web, chart: ../chart}]"}
    inventory = write_inventory({"examples": ["prod"]})
    run = await shop.plan(CHART | helmfile | inventory, {"chart/values.yaml": "color: pink"})

    assert list_changes(run) == {"prod: modify ConfigMap/web"}


async def test_an_exclusion_does_not_hide_the_base_of_an_overlay(shop: Shop) -> None:
    files = {
        "base/web.yaml": WEB,
        "base/kustomization.yaml": "resources: [web.yaml]",
        "prod/kustomization.yaml": "resources: [../base]",
    }
    inventory = write_inventory({"prod": ["prod"]}, exclude=["base"])
    run = await shop.plan(files | inventory, {"base/web.yaml": SCALED})

    assert list_changes(run) == {"prod: modify Deployment/web"}


# Shared renders


async def test_each_listed_chart_is_rendered_once_for_all_paths_of_its_cluster(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    rendered = list[object]()
    dispatch = RenderContext._fetch_and_dispatch

    async def record(context: RenderContext, source: SourceSpec) -> RenderResult:
        rendered.append(source)
        return await dispatch(context, source)

    monkeypatch.setattr(RenderContext, "_fetch_and_dispatch", record)
    names = [f"app{number}" for number in range(6)]
    files = write_inventory({name: {"environments": ["prod"], "valuesFiles": []} for name in names})
    for name in names:
        files |= {
            f"{name}/Chart.yaml": f"{{apiVersion: v2, name: {name}, version: 1.0.0}}",
            f"{name}/values.yaml": "color: white",
            f"{name}/templates/a.yaml": write_manifest(
                "v1", "ConfigMap", name, data={"color": "{{ .Values.color }}"}
            ),
        }

    run = await shop.plan(files, {f"{name}/values.yaml": "color: pink" for name in names})

    assert list_changes(run) == {f"prod: modify ConfigMap/{name}" for name in names}
    assert len(rendered) <= 4 * len(names), "each revision once as a target, and once as a peer"


async def test_a_push_to_a_remote_base_during_the_command_invents_no_change(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    remote = shop.directory / "acme/base"
    commit_files(remote, {"app/kustomization.yaml": "resources: [web.yaml]", "app/web.yaml": WEB})
    list_refs, one_at_a_time, replicas = Mirrors._list_refs, asyncio.Lock(), itertools.count(10)

    async def push_afterward(mirrors: Mirrors, url: Url) -> dict[str, str]:
        async with one_at_a_time:
            refs = await list_refs(mirrors, url)
            commit_files(remote, {"app/web.yaml": write_deployment(replicas=next(replicas))})
            return refs

    monkeypatch.setattr(Mirrors, "_list_refs", push_afterward)
    with serve_git(shop.directory) as host:
        on_main = f"resources: ['{host}/acme/base//app?ref=main']\n"
        files = {"k8s/a/kustomization.yaml": on_main, "k8s/b/kustomization.yaml": on_main}
        paths = {"k8s/a": ["a"], "k8s/b": ["b"]}
        edits = {
            "k8s/a/kustomization.yaml": f"{on_main}# A comment.\n",
            "k8s/b/kustomization.yaml": on_main.replace("ref=main", "ref=HEAD"),
        }
        shop.propose(files | write_inventory(paths, allowedSources=[f"{host}/acme/base"]), edits)
        run = await shop.plan_on_laptop()

    assert run.document["headline"].startswith("No changes")
