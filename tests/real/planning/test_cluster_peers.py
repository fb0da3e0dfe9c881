"""The listed paths of one cluster are checked together, and stay separate targets."""

import json
from typing import Any
from unittest.mock import AsyncMock

import pytest

from foretell.kubernetes.findings.collect import collect_findings
from foretell.kubernetes.helmfile.build import build_helmfile
from foretell.kubernetes.source_agents.render import render_source
from foretell.reasons import Reason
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
from tests.support.git import Files

READER = write_deployment(envFrom=[{"configMapRef": {"name": "settings"}}])
SETTINGS = write_manifest("v1", "ConfigMap", "settings", data={"color": "red"})
OTHER = write_manifest("v1", "ConfigMap", "other")
CLAIM = write_manifest("v1", "PersistentVolumeClaim", "data", "shop", spec={})
CHART = "{apiVersion: v2, name: a, version: 1.0.0}"
TOGETHER = {"k8s/a": ["prod/west"], "k8s/b": ["prod/west"]}
FILES = {"k8s/a/web.yaml": READER, "k8s/b/settings.yaml": SETTINGS, "k8s/b/other.yaml": OTHER}
DELETION: Files = {"k8s/b/settings.yaml": None}


def lay_out(tool: str, directory: str, objects: dict[str, str]) -> dict[str, str]:
    """Return the files with which a tool deploys some objects, which are given by file name."""
    if tool in ("helm", "helmfile"):
        chart = directory if tool == "helm" else f"{directory}/chart"
        files = {f"{chart}/templates/{name}": text for name, text in objects.items()}
        files[f"{chart}/Chart.yaml"] = CHART
        if tool == "helmfile":
            files[f"{directory}/helmfile.yaml"] = "releases: [{name: a, chart: ./chart}]"
        return files

    files = {f"{directory}/{name}": text for name, text in objects.items()}
    if tool == "kustomize":
        files[f"{directory}/kustomization.yaml"] = json.dumps({"resources": list(objects)})
    return files


def list_breakages(run: Run) -> list[Any]:
    return [finding for finding in run.findings if finding["severity"] in ("breaks", "fails")]


@pytest.mark.parametrize(
    ("reader", "owner"),
    [("manifests", "helm"), ("kustomize", "manifests"), ("helm", "helmfile"), ("helmfile", "helm")],
)
async def test_a_deletion_breaks_a_reader_in_another_path(
    shop: Shop, reader: str, owner: str
) -> None:
    files = lay_out(reader, "k8s/a", {"web.yaml": READER})
    files |= lay_out(owner, "k8s/b", {"settings.yaml": SETTINGS, "other.yaml": OTHER})
    (path,) = (path for path in files if path.endswith("settings.yaml"))

    run = await shop.plan(files | write_inventory(TOGETHER), {path: None})

    (finding,) = list_breakages(run)
    assert "settings" in finding["message"]
    assert list_changes(run) == {"prod: delete ConfigMap/settings"}
    assert len(run.targets) == 1


async def test_a_server_and_a_selected_deployment_find_the_same(shop: Shop, database: str) -> None:
    branches = shop.propose(FILES | write_inventory(TOGETHER), DELETION)

    assert list_breakages(await plan_in_both(shop, database, branches))
    assert list_breakages(await shop.plan_on_laptop("-d", "b"))
    assert not (await shop.plan_on_laptop("-d", "a")).targets


@pytest.mark.parametrize("paths", [TOGETHER | {"k8s/a": ["prod/east"]}, {"k8s/*": ["default"]}])
async def test_other_and_unnamed_clusters_are_not_looked_up(shop: Shop, paths: Any) -> None:
    run = await shop.plan(FILES | write_inventory(paths), DELETION)
    assert not list_breakages(run)


async def test_a_pull_request_cannot_take_a_path_out_of_the_checks(shop: Shop) -> None:
    edits = {**DELETION, **write_inventory({"k8s/b": ["prod/west"]})}
    assert list_breakages(await shop.plan(FILES | write_inventory(TOGETHER), edits))


async def test_a_removed_path_breaks_its_readers(shop: Shop) -> None:
    edits = {**DELETION, "k8s/b/other.yaml": None}
    assert list_breakages(await shop.plan(FILES | write_inventory({"k8s/*": ["prod"]}), edits))


@pytest.mark.parametrize("removes_path", [False, True])
async def test_a_moved_object_is_not_deleted(shop: Shop, removes_path: bool) -> None:
    files = {"k8s/a/web.yaml": write_deployment(), "k8s/b/claim.yaml": CLAIM}
    if not removes_path:
        files["k8s/b/other.yaml"] = OTHER
    edits = {"k8s/b/claim.yaml": None, "k8s/a/claim.yaml": CLAIM}

    run = await shop.plan(files | write_inventory({"k8s/*": ["prod"]}), edits)

    assert (list_changes(run), run.findings) == (set(), [])


async def test_a_moved_object_shows_its_edit(shop: Shop) -> None:
    edits = {**DELETION, "k8s/a/settings.yaml": SETTINGS.replace("red", "blue")}
    run = await shop.plan(FILES | write_inventory(TOGETHER), edits)

    assert list_changes(run) == {"prod: modify ConfigMap/settings"}


@pytest.mark.parametrize("destination", ["a", "new"])
async def test_the_old_path_evaluates_an_object_that_moves(shop: Shop, destination: str) -> None:
    guard = freeze() | {"selector": 'deployment.slug == "b"'}
    files = {"k8s/a/web.yaml": READER, "k8s/b/settings.yaml": SETTINGS}
    edits = {**DELETION, f"k8s/{destination}/settings.yaml": SETTINGS.replace("red", "blue")}

    run = await shop.plan(files | write_inventory({"k8s/*": ["prod"]}, guard), edits)

    assert (run.code, list_changes(run)) == (3, {"prod: modify ConfigMap/settings"})


async def test_a_path_is_renamed_with_its_entry(shop: Shop) -> None:
    files = {"k8s/a/web.yaml": write_deployment(), "k8s/b/claim.yaml": CLAIM}
    edits: Files = {
        "k8s/b/claim.yaml": None,
        "k8s/c/claim.yaml": CLAIM,
        **write_inventory({"k8s/a": ["prod/west"], "k8s/c": ["prod/west"]}),
    }
    run = await shop.plan(files | write_inventory(TOGETHER), edits)

    assert (run.code, list_changes(run)) == (0, set())


async def test_a_renamed_path_stays_in_the_checks(shop: Shop) -> None:
    edits: Files = {
        "k8s/a/web.yaml": None,
        "k8s/c/web.yaml": READER,
        **write_inventory({"k8s/c": ["prod/west"], "k8s/b": ["prod/west"]}),
        **DELETION,
    }
    assert list_breakages(await shop.plan(FILES | write_inventory(TOGETHER), edits))


@pytest.mark.parametrize("tool", ["manifests", "kustomize", "helm"])
async def test_helm_values_mask_the_secret_of_another_path(shop: Shop, tool: str) -> None:
    canary = "q8Zt1VnR4kLwx"
    secret = write_manifest("v1", "Secret", "db", stringData={"a": canary})
    files = lay_out("helm", "k8s/a", {"a.yaml": SETTINGS.replace("red", "{{ .Values.color }}")})
    files |= lay_out(tool, "k8s/b", {"secret.yaml": secret}) | {"k8s/a/values.yaml": "color: red"}
    edits = {"k8s/a/values.yaml": f"color: {canary}"}
    run = await shop.plan(files | write_inventory(TOGETHER), edits)

    assert run.changes
    assert canary not in run.text


async def test_the_secret_of_another_path_is_masked(shop: Shop) -> None:
    canary = "q8Zt1VnR4kLwx"
    files = {
        "k8s/a/web.yaml": write_deployment(args=[canary, "old"]),
        "k8s/b/secret.yaml": write_manifest("v1", "Secret", "db", "data", stringData={"a": canary}),
    }
    edits = {"k8s/a/web.yaml": write_deployment(args=[canary, "new"])}
    run = await shop.plan(files | write_inventory(TOGETHER), edits)

    assert run.changes
    assert canary not in run.text


async def test_an_object_that_two_paths_define_keeps_its_change(shop: Shop) -> None:
    files = FILES | {"k8s/a/settings.yaml": SETTINGS} | write_inventory(TOGETHER, freeze())
    run = await shop.plan(files, {"k8s/a/settings.yaml": SETTINGS.replace("red", "blue")})

    assert (run.code, list_changes(run)) == (3, {"prod: modify ConfigMap/settings"})


BLUE = SETTINGS.replace("red", "blue")


@pytest.mark.parametrize(
    ("own", "peer", "old", "new"),
    [
        ("manifests", "manifests", None, BLUE),
        ("helm", "kustomize", None, BLUE),
        ("kustomize", "helmfile", BLUE, None),
        ("helmfile", "helm", BLUE, None),
        ("manifests", "helm", SETTINGS, BLUE),
    ],
    ids=["added", "added to a chart", "deleted", "deleted from a chart", "edited"],
)
async def test_an_object_that_another_path_defines_differently_is_unknown(
    shop: Shop, own: str, peer: str, old: str | None, new: str | None
) -> None:
    def write_own(text: str | None) -> dict[str, str]:
        return lay_out(own, "k8s/a", {"a.yaml": f"{OTHER}---\n{text or ''}"})

    files = write_own(old) | lay_out(peer, "k8s/b", {"settings.yaml": SETTINGS})
    run = await shop.plan(files | write_inventory(TOGETHER), write_own(new))

    action = "modify" if new else "replace"  # the path can delete it before its peer is applied
    assert (run.risk, list_changes(run)) == ("unknown", {f"prod: {action} ConfigMap/settings"})
    assert "k8s/b" in run.get_diagnostic(Reason.SEVERAL_DEFINITIONS).detail
    assert "k8s/b" in run.comment


@pytest.mark.parametrize(("old", "new"), [(None, BLUE), (BLUE, None)], ids=["new", "removed"])
async def test_a_whole_path_conflicts_with_another(
    shop: Shop, old: str | None, new: str | None
) -> None:
    files = FILES | write_inventory({"k8s/*": ["prod"]}) | ({"k8s/c/a.yaml": old} if old else {})
    run = await shop.plan(files, {"k8s/c/a.yaml": new})

    assert (run.risk, list_changes(run)) == ("unknown", {"prod: modify ConfigMap/settings"})
    assert "k8s/b" in run.get_diagnostic(Reason.SEVERAL_DEFINITIONS).detail


async def test_two_paths_that_add_different_definitions_are_unknown(shop: Shop) -> None:
    files = {"k8s/a/web.yaml": READER, "k8s/b/other.yaml": OTHER} | write_inventory(TOGETHER)
    run = await shop.plan(files, {"k8s/a/a.yaml": BLUE, "k8s/b/a.yaml": SETTINGS})

    assert (run.risk, list_changes(run)) == ("unknown", {"prod: add ConfigMap/settings"})


@pytest.mark.parametrize(
    ("paths", "files", "edits"),
    [
        (TOGETHER, {}, {"k8s/a/a.yaml": SETTINGS}),
        (TOGETHER, {"k8s/a/a.yaml": SETTINGS}, {"k8s/a/a.yaml": None}),
        (TOGETHER, {"k8s/a/a.yaml": SETTINGS}, {"k8s/a/a.yaml": BLUE, "k8s/b/settings.yaml": BLUE}),
        (TOGETHER, {}, {"k8s/a/a.yaml": BLUE, **DELETION}),
        (TOGETHER, {"k8s/a/a.yaml": BLUE}, {"k8s/a/web.yaml": write_deployment(replicas=3)}),
        (TOGETHER | {"k8s/a": ["prod/east"]}, {}, {"k8s/a/a.yaml": BLUE}),
    ],
    ids=["equal copy", "removed copy", "equal edits", "move", "other object", "other cluster"],
)
async def test_definitions_without_a_new_conflict_are_known(
    shop: Shop, paths: Any, files: Files, edits: Files
) -> None:
    run = await shop.plan({**FILES, **files, **write_inventory(paths)}, edits)

    assert run.risk == "review"
    assert Reason.SEVERAL_DEFINITIONS not in run.reasons


async def test_the_conflicting_secret_of_another_path_is_masked(shop: Shop) -> None:
    canaries = "q8Zt1VnR4kLwx", "w3Hs7PbK2mYdc"
    own, peer = (write_manifest("v1", "Secret", "db", stringData={"a": one}) for one in canaries)
    files = FILES | {"k8s/b/secret.yaml": peer} | write_inventory(TOGETHER)

    run = await shop.plan(files, {"k8s/a/secret.yaml": own})

    assert run.risk == "unknown"
    assert not any(canary in run.text for canary in canaries)


@pytest.mark.parametrize("has_remote_base", [False, True])
async def test_an_unaffected_path_that_fails_to_download_may_have_an_object(
    shop: Shop, has_remote_base: bool
) -> None:
    with serve_git(shop.directory) as url:
        resources = (
            ["a.yaml", f"{url}/acme/gone.git//base?ref=v1"] if has_remote_base else ["a.yaml"]
        )
        files = FILES | {
            "k8s/c/kustomization.yaml": json.dumps(
                {"namespace": "default", "resources": resources}
            ),
            "k8s/c/a.yaml": OTHER.replace("other", "third"),
        }
        run = await shop.plan(files | write_inventory({"k8s/*": ["prod"]}), DELETION)

    (finding,) = run.findings
    assert finding["severity"] == ("note" if has_remote_base else "breaks")


async def test_a_deleted_namespace_takes_the_objects_of_other_paths(shop: Shop) -> None:
    files = {
        "k8s/a/claim.yaml": CLAIM,
        "k8s/b/namespace.yaml": write_manifest("v1", "Namespace", "shop"),
        "k8s/b/other.yaml": OTHER,
    }
    run = await shop.plan(files | write_inventory(TOGETHER), {"k8s/b/namespace.yaml": None})

    assert "prod: delete PersistentVolumeClaim/data" in list_changes(run)


async def test_a_flux_variable_of_another_path_changes_its_readers(shop: Shop) -> None:
    spec = {
        "path": "./web",
        "sourceRef": {"kind": "GitRepository", "name": "flux-system"},
        "postBuild": {"substituteFrom": [{"kind": "ConfigMap", "name": "settings"}]},
    }
    api = "kustomize.toolkit.fluxcd.io/v1"
    files = FILES | {
        "k8s/a/web.yaml": write_manifest(api, "Kustomization", "web", "default", spec=spec),
        "web/theme.yaml": write_manifest(
            "v1", "ConfigMap", "theme", "shop", data={"a": "${color}"}
        ),
    }
    guard = freeze() | {"selector": 'deployment.slug == "a"'}
    inventory = write_inventory(TOGETHER, guard, repoAliases=["GitRepository/flux-system"])
    run = await shop.plan(
        files | inventory, {"k8s/b/settings.yaml": SETTINGS.replace("red", "blue")}
    )

    assert list_changes(run) == {"prod: modify ConfigMap/settings", "prod: modify ConfigMap/theme"}
    assert run.code == 3


async def test_the_error_of_one_path_does_not_fail_another(shop: Shop) -> None:
    edits = {"k8s/a/web.yaml": "kind: [", "k8s/b/settings.yaml": SETTINGS.replace("red", "blue")}
    run = await shop.plan(FILES | write_inventory(TOGETHER), edits)

    statuses = {plan["deployment"]["slug"]: plan["targets"][0]["status"] for plan in run.plans}
    assert statuses == {"a": "errored", "b": "completed"}


async def test_an_unrelated_path_is_not_rendered(shop: Shop, monkeypatch) -> None:
    monkeypatch.setenv("FORETELL_KUSTOMIZE", "/bin/false")
    unrelated = write_manifest("v1", "ConfigMap", "jobs", "batch")
    files = {
        path: text.replace("metadata: {", 'metadata: {"namespace": "shop", ')
        for path, text in FILES.items()
    }
    files |= lay_out("kustomize", "k8s/c", {"jobs.yaml": unrelated})
    inventory = write_inventory({"k8s/*": ["prod"]}, freeze("other"))

    run = await shop.plan(files | inventory, DELETION)

    assert list_breakages(run)
    assert (run.code, run.reasons) == (0, set())


async def test_an_unaffected_application_does_not_open_its_peers(shop: Shop, monkeypatch) -> None:
    monkeypatch.setenv("FORETELL_LOG_LEVEL", "debug")
    spec = {"source": {"repoURL": URL, "path": "web"}, "destination": {"name": "in-cluster"}}
    files = lay_out("helmfile", "k8s/b", {"other.yaml": OTHER}) | {
        "k8s/a/web.yaml": write_manifest("argoproj.io/v1alpha1", "Application", "web", spec=spec),
        "web/web.yaml": write_deployment(),
        "dev/web.yaml": write_deployment(),
    }
    inventory = write_inventory(TOGETHER | {"dev": ["dev"]})

    run = await shop.plan(files | inventory, {"dev/web.yaml": write_deployment(replicas=5)})

    assert "tool.ran" in run.log
    assert "tool='helmfile" not in run.log


async def test_a_helmfile_is_evaluated_once_as_a_target_and_as_a_peer(
    shop: Shop, monkeypatch
) -> None:
    build = AsyncMock(wraps=build_helmfile)
    monkeypatch.setattr("foretell.kubernetes.helmfile.agent.build_helmfile", build)
    files = lay_out("helmfile", "k8s/a", {"web.yaml": READER})
    files |= lay_out("helmfile", "k8s/b", {"settings.yaml": SETTINGS, "other.yaml": OTHER})
    edits = {
        "k8s/a/chart/templates/web.yaml": READER.replace("1.0.0", "1.0.1"),
        "k8s/b/chart/templates/settings.yaml": None,
    }

    run = await shop.plan(files | write_inventory(TOGETHER), edits)

    assert list_breakages(run)
    assert list_changes(run) == {"prod: delete ConfigMap/settings", "prod: modify Deployment/web"}
    assert build.call_count == 4  # two helmfiles at two revisions


def write_workloads(count: int, **container: Any) -> dict[str, str]:
    """Return a path for each of some Deployments, which share a namespace."""
    text = write_deployment(**container)
    return {f"k8s/p{n}/web.yaml": text.replace("web", f"web{n}") for n in range(count)}


async def test_a_cluster_is_walked_once_and_the_checks_get_no_unrelated_peer(
    shop: Shop, monkeypatch
) -> None:
    render, collect = AsyncMock(wraps=render_source), AsyncMock(wraps=collect_findings)
    monkeypatch.setattr("foretell.kubernetes.source_agents.walk.loop.render_source", render)
    monkeypatch.setattr(
        "foretell.kubernetes.source_agents.compare.comparer.collect_findings", collect
    )
    files = write_workloads(4) | write_inventory({"k8s/*": ["prod"]})

    run = await shop.plan(files, write_workloads(4, args=["--verbose"]))

    assert len(list_changes(run)) == 4
    assert render.call_count == 4 * 4  # each revision once in the cluster, and once as a target
    assert [call.args[0].related_objects for call in collect.call_args_list] == [[], [], [], []]


async def test_a_changed_peer_shows_that_a_removed_api_is_served(shop: Shop) -> None:
    def write_job(namespace: str, schedule: str) -> str:
        spec = {"schedule": schedule}
        return write_manifest("batch/v1beta1", "CronJob", namespace, namespace, spec=spec)

    files = {"k8s/a/other.yaml": OTHER, "k8s/b/job.yaml": write_job("old", "@daily")}
    edits = {
        "k8s/a/job.yaml": write_job("fresh", "@daily"),
        "k8s/b/job.yaml": write_job("old", "@hourly"),
    }
    run = await shop.plan(files | write_inventory(TOGETHER), edits)

    assert [(f["check"], f["severity"]) for f in run.findings] == [("removed-api", "note")]


async def test_a_chart_gets_the_apis_of_another_path(shop: Shop) -> None:
    spec = {
        "group": "a.example",
        "names": {"kind": "Pet"},
        "versions": [{"name": "v1", "served": True, "schema": {"openAPIV3Schema": {}}}],
    }
    crd = write_manifest("apiextensions.k8s.io/v1", "CustomResourceDefinition", "pets", spec=spec)
    template = '{{ if .Capabilities.APIVersions.Has "a.example/v1" }}\n%s\n{{ end }}'
    files = lay_out("helm", "k8s/a", {"a.yaml": template % SETTINGS}) | {"k8s/b/crd.yaml": crd}
    edits = {"k8s/a/templates/a.yaml": template % SETTINGS.replace("red", "blue")}

    run = await shop.plan(files | write_inventory(TOGETHER), edits)

    assert list_changes(run) == {"prod: modify ConfigMap/settings"}


async def test_an_edited_entry_finds_the_peers_that_its_own_render_needs(shop: Shop) -> None:
    def list_paths(name: str) -> dict[str, str]:
        entry = {"environments": ["prod/west"], "values": {"name": name}}
        return write_inventory({"k8s/a": ["prod/west"], "k8s/b": entry})

    template = SETTINGS.replace("settings", "{{ .Values.name }}")
    files = {"k8s/a/web.yaml": READER} | lay_out("helm", "k8s/b", {"a.yaml": template})

    assert list_breakages(await shop.plan(files | list_paths("settings"), list_paths("options")))


@pytest.mark.parametrize("word", ["old", "new"])
async def test_a_finding_masks_the_secret_of_a_peer_that_no_lookup_matches(
    shop: Shop, word: str
) -> None:
    canary = "q8zt1vnr4klwx"
    secret = write_manifest("v1", "Secret", "db", "data", stringData={"a": canary, "b": "old"})
    files = FILES | {"k8s/a/web.yaml": READER.replace("web", f"web-{canary}")}
    files |= {"k8s/c/secret.yaml": secret} | write_inventory({"k8s/*": ["prod"]})

    run = await shop.plan(files, {**DELETION, "k8s/c/secret.yaml": secret.replace("old", word)})

    assert list_breakages(run)
    assert canary not in run.text


async def test_a_target_is_walked_to_its_end_if_its_peers_exceed_a_limit(
    shop: Shop, monkeypatch
) -> None:
    async def exceed_limit(roots: Any, sides: Any, *_: Any, **__: Any) -> None:
        while True:  # until it raises
            await sides.head.context.render(roots.head[-1].spec.sources[0])

    monkeypatch.setattr("foretell.kubernetes.source_agents.peers.walk_sources", exceed_limit)
    spec = {"source": {"repoURL": URL, "path": "web"}, "destination": {"name": "in-cluster"}}
    files = {
        "k8s/a/other.yaml": OTHER,
        "k8s/b/web.yaml": write_manifest("argoproj.io/v1alpha1", "Application", "web", spec=spec),
        "k8s/b/settings.yaml": SETTINGS,
        "web/web.yaml": READER,
    }

    run = await shop.plan(files | write_inventory(TOGETHER), DELETION)

    assert list_breakages(run)
    assert list_changes(run) == {"prod: delete ConfigMap/settings"}
    assert "too large" in run.get_diagnostic(Reason.NOT_CHECKED).detail


# Breaks that several paths cause together


def write_service(app: str, **fields: Any) -> str:
    spec = {"selector": {"app": app}, "ports": [{"port": 80}], **fields}
    return write_manifest("v1", "Service", "shop", spec=spec)


def write_pods(app: str, name: str = "web", **container: Any) -> str:
    """Return a Deployment whose pods have the label `app`, which its selector doesn't use."""
    text = write_deployment(name, **container).replace('"app"', '"name"')
    return text.replace('"metadata": {"labels": {', f'"metadata": {{"labels": {{"app": "{app}", ')


def list_blamed(run: Run) -> dict[str, list[str]]:
    """Return the checks that each deployment breaks or fails."""
    blamed = {}
    for plan in run.plans:
        findings = (finding for target in plan["targets"] for finding in target["findings"])
        if checks := [finding["check"] for finding in findings if finding["severity"] != "note"]:
            blamed[plan["deployment"]["slug"]] = checks
    return blamed


SHOP = {
    "k8s/a/other.yaml": write_pods("other", "other"),
    "k8s/b/service.yaml": write_service("shop"),
    "k8s/c/web.yaml": write_pods("shop"),
    "k8s/d/other.yaml": OTHER,
    **write_inventory({"k8s/*": ["prod"]}),
}
BYSTANDERS = {
    "k8s/a/other.yaml": write_pods("another", "other"),
    "k8s/d/settings.yaml": SETTINGS,
}


async def test_two_paths_report_a_break_that_each_would_also_cause_alone(
    shop: Shop, database: str
) -> None:
    edits = {"k8s/b/service.yaml": write_service("store"), "k8s/c/web.yaml": write_pods("stroe")}
    run = await plan_in_both(shop, database, shop.propose(SHOP, edits | BYSTANDERS))

    assert list_blamed(run) == {"b": ["empty-selector"], "c": ["empty-selector"]}


async def test_two_paths_that_change_together_break_nothing(shop: Shop) -> None:
    edits = {"k8s/b/service.yaml": write_service("store"), "k8s/c/web.yaml": write_pods("store")}
    assert list_blamed(await shop.plan(SHOP, edits | BYSTANDERS)) == {}


async def test_a_harmless_edit_of_the_broken_object_is_not_blamed(shop: Shop) -> None:
    edits = {
        "k8s/b/service.yaml": write_service("shop", sessionAffinity="ClientIP"),
        "k8s/c/web.yaml": write_pods("stroe"),
    }
    assert list_blamed(await shop.plan(SHOP, edits)) == {"c": ["empty-selector"]}


async def test_a_peer_that_fails_to_render_breaks_no_other_path(shop: Shop) -> None:
    edits = {"k8s/b/service.yaml": write_service("store"), "k8s/c/web.yaml": "kind: ["}
    assert "b" not in list_blamed(await shop.plan(SHOP, edits))


async def test_two_paths_do_not_excuse_each_others_removed_api(shop: Shop) -> None:
    edits = {
        f"k8s/{name}/job.yaml": write_manifest("batch/v1beta1", "CronJob", name, spec={})
        for name in "ab"
    }
    assert list_blamed(await shop.plan(SHOP, edits)) == {"a": ["removed-api"], "b": ["removed-api"]}


async def test_a_break_that_needs_only_some_of_five_paths_is_reported(shop: Shop) -> None:
    def scale(replicas: int) -> dict[str, str]:
        return {f"k8s/p{n}/web.yaml": write_deployment(f"web{n}", replicas) for n in range(5)}

    quota = write_manifest("v1", "ResourceQuota", "pods", spec={"hard": {"pods": 10}})
    inventory = json.loads(write_inventory({"k8s/*": ["prod"]})["foretell.yaml"])
    inventory["checks"] = {"refused-pods": "breaks"}
    files = scale(1) | {"k8s/q/quota.yaml": quota, "foretell.yaml": json.dumps(inventory)}

    assert list_blamed(await shop.plan(files, scale(3))) == {"p2": ["refused-pods"]}


async def test_a_joint_break_masks_the_secrets_in_the_values_of_a_peer(shop: Shop) -> None:
    canary = "q8zt1vnr4klwx"

    def write_chart(app: str) -> dict[str, str]:
        pods = write_pods(app).replace(
            '{"name": "web"}', '{"name": "web-{{ .Values.password }}"}', 1
        )
        return lay_out("helm", "k8s/c", {"web.yaml": pods})

    files = {path: text for path, text in SHOP.items() if path != "k8s/c/web.yaml"}
    files |= write_chart("shop") | {"k8s/c/values.yaml": f"password: {canary}"}

    run = await shop.plan(
        files, {"k8s/b/service.yaml": write_service("store")} | write_chart("stroe")
    )

    assert list_blamed(run).keys() == {"b", "c"}
    assert canary not in run.text


async def test_a_path_whose_change_a_peer_makes_safe_is_not_blamed(shop: Shop) -> None:
    edits = {
        "k8s/a/other.yaml": write_pods("shop", "other"),
        "k8s/b/service.yaml": write_service("sohp"),
        "k8s/c/web.yaml": write_pods("retired"),
    }
    files = {path.replace("k8s/a", "k8s/e"): text for path, text in SHOP.items()}
    edits = {path.replace("k8s/a", "k8s/e"): text for path, text in edits.items()}

    assert list_blamed(await shop.plan(files, edits)) == {"b": ["empty-selector"]}


async def test_a_break_that_no_order_of_the_paths_shows_is_reported(shop: Shop) -> None:
    def write_paths(app: str, port_name: str) -> dict[str, str]:
        return {
            "k8s/b/service.yaml": write_service(app, ports=[{"port": 80, "targetPort": "http"}]),
            "k8s/c/web.yaml": write_pods(app, ports=[{"name": port_name, "containerPort": 3000}]),
        }

    run = await shop.plan(
        SHOP | write_paths("shop", "http"), write_paths("store", "main") | BYSTANDERS
    )

    assert list_blamed(run) == {"b": ["missing-key-or-port"], "c": ["missing-key-or-port"]}


async def test_a_path_that_only_shifts_the_broken_field_is_not_blamed(shop: Shop) -> None:
    def write_paths(port_name: str, *other_ports: Any) -> dict[str, str]:
        ports = [*other_ports, {"name": "web", "port": 80, "targetPort": "http"}]
        return {
            "k8s/b/service.yaml": write_service("shop", ports=ports),
            "k8s/c/web.yaml": write_pods(
                "shop", ports=[{"name": port_name, "containerPort": 3000}]
            ),
        }

    edits = write_paths("main", {"name": "direct", "port": 3000})
    run = await shop.plan(SHOP | write_paths("http"), edits)

    assert list_blamed(run) == {"c": ["missing-key-or-port"]}


async def test_an_object_that_a_peer_does_not_prune_is_no_joint_break(shop: Shop) -> None:
    source = {"repoURL": URL, "path": "config"}
    destination = {"name": "in-cluster", "namespace": "default"}
    spec = {"source": source, "destination": destination, "syncPolicy": {"automated": {}}}
    files = write_inventory(TOGETHER) | {
        "k8s/a/app.yaml": write_manifest("argoproj.io/v1alpha1", "Application", "app", spec=spec),
        "k8s/b/other.yaml": OTHER.replace("other", "third"),
        "config/settings.yaml": SETTINGS,
        "config/other.yaml": OTHER,
    }
    edits = {"config/settings.yaml": None, "k8s/b/web.yaml": READER}

    assert list_blamed(await shop.plan(files, edits)) == {}
