"""Two clusters that have objects of the same name never hide each other's changes."""

import pytest

from foretell.reasons import Reason
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.server import plan_in_both
from tests.support.git import Files
from tests.support.kubernetes.gitops import DEPLOYMENT, manifest

CLAIM = manifest("PersistentVolumeClaim", "data", spec={"accessModes": ["ReadWriteOnce"]})
DELETE_IN_PROD = {"m/web/prod/claim.yaml": None}


def application(name: str, path: str) -> str:
    return manifest(
        "Application",
        name,
        source={"repoURL": URL, "path": path},
        destination={"name": "in-cluster", "namespace": "shop"},
        syncPolicy={"automated": {"prune": True}},
    )


def make_files(root_file: str = "m/root-{}.yaml", root_name: str = "root") -> dict[str, str]:
    files = {}
    for cluster in ("dev", "prod"):
        files |= {
            root_file.format(cluster): application(root_name.format(cluster), f"m/apps/{cluster}"),
            f"m/apps/{cluster}/web.yaml": application("web", f"m/web/{cluster}"),
            f"m/web/{cluster}/claim.yaml": CLAIM,
            f"m/web/{cluster}/flags.yaml": manifest("ConfigMap", "flags", data={"a": cluster}),
        }
    return files


def list_changes(result: Run) -> list[str]:
    return sorted(
        f"{target['environmentName']} {change['action']} {change['name']}"
        for target in result.targets
        for change in (target.get("diff") or {}).get("resources") or ()
    )


async def test_roots_of_the_same_name_are_two_clusters(shop: Shop, database: str) -> None:
    branches = shop.propose(make_files("root-{}.yaml"), DELETE_IN_PROD)

    result = await plan_in_both(shop, database, branches)

    assert list_changes(result) == ["prod delete data"]


async def test_a_deployment_in_another_cluster_can_have_another_selector(shop: Shop) -> None:
    old = DEPLOYMENT + "  selector: {matchLabels: {app: old}}\n"
    edits = {"m/web/dev/web.yaml": None, "m/web/prod/web.yaml": old.replace("old", "new")}

    result = await shop.plan(make_files() | {"m/web/dev/web.yaml": old}, edits, "--no-validate")

    assert list_changes(result) == ["dev delete web", "prod add web"]
    assert "immutable-field" not in {finding["check"] for finding in result.findings}


@pytest.mark.parametrize("new_file", ["m/root-prod.yaml", "m/main.yaml", "boot/main.yaml"])
async def test_an_edited_or_moved_root_keeps_its_cluster(shop: Shop, new_file: str) -> None:
    edits: Files = {
        "m/root-prod.yaml": None,
        "m/apps/prod/web.yaml": None,
        new_file: application("root", "m/next"),
        "m/next/web.yaml": application("web", "m/web/prod"),
    }

    result = await shop.plan(make_files(), edits, "--no-validate")

    assert list_changes(result) == ["prod modify root"]


async def test_a_move_to_another_cluster_is_a_change(shop: Shop) -> None:
    moves = {
        "stage": ("envs/dev/stage.yaml", "envs/prod/stage.yaml"),
        "region": ("clusters/prod/eu/region.yaml", "clusters/prod/us/region.yaml"),
        "city": ("paris/city.yaml", "tokyo/city.yaml"),
        "suffix": ("m/suffix-dev.yaml", "m/suffix-prod.yaml"),
    }
    files = make_files() | {"paris/api.yaml": application("api", "api")}
    files |= {f"{name}/all.yaml": manifest("ConfigMap", name) for name in (*moves, "api")}
    edits: dict[str, str | None] = {}
    for name, (old, new) in moves.items():
        files[old] = application(name, name)
        edits |= {old: None, new: files[old]}

    result = await shop.plan(files, edits, "--no-validate")

    actions = {(change["name"], change["action"]) for change in result.changes}
    assert actions == {(name, action) for name in moves for action in ("add", "delete")}


async def test_a_second_root_leaves_the_first_cluster_unchanged(shop: Shop) -> None:
    files = {path: text for path, text in make_files().items() if "prod" not in path}

    result = await shop.plan(files, make_files(), "--no-validate")

    assert list_changes(result) == [f"prod add {name}" for name in ("data", "flags", "root", "web")]
    assert "overwrite each other" in result.comment


async def test_a_change_that_merging_drops_needs_review(shop: Shop, database: str) -> None:
    files = make_files(root_name="root-{}") | {"other/claim.yaml": CLAIM}

    result = await plan_in_both(shop, database, shop.propose(files, DELETE_IN_PROD))

    assert (result.code, result.risk) == (0, "review")
    assert "root-prod; unchanged in" in result.get_diagnostic(Reason.SHARED_OBJECT).detail
    assert "PersistentVolumeClaim" in result.comment
    assert "No changes" not in result.comment


async def test_swapping_two_definitions_is_a_change(shop: Shop) -> None:
    files = make_files(root_name="root-{}")
    dev, prod = "m/web/dev/flags.yaml", "m/web/prod/flags.yaml"

    result = await shop.plan(files, {dev: files[prod], prod: files[dev]}, "--no-validate")

    assert result.risk == "unknown"


async def test_a_move_between_two_roots_with_the_same_application_needs_review(shop: Shop) -> None:
    files = {**make_files(root_name="root-{}"), "m/web/dev/claim.yaml": ""}

    result = await shop.plan(
        files, {**DELETE_IN_PROD, "m/web/dev/claim.yaml": CLAIM}, "--no-validate"
    )

    assert Reason.SHARED_OBJECT in result.reasons


@pytest.mark.parametrize("edits_copy", [False, True])
async def test_a_render_error_replaces_no_shared_object(shop: Shop, edits_copy: bool) -> None:
    files = {}
    for name in ("web", "api"):
        files[f"m/{name}.yaml"] = application(name, name)
        files[f"{name}/kustomization.yaml"] = "resources: [claim.yaml]"
        files[f"{name}/claim.yaml"] = CLAIM
    edits = {"web/kustomization.yaml": "resources: [claim.yaml, missing.yaml]"}
    edits["api/claim.yaml"] = CLAIM.replace("Once", "Many") if edits_copy else f"# Data\n{CLAIM}"

    result = await shop.plan(files, edits, "--no-validate")

    assert "can't be rendered" in result.comment
    assert "delete it first" not in result.comment
    assert ("may be modified" in result.comment) == edits_copy
