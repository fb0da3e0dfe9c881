"""A secret that ends up as a Secret's key, or that a later value replaces, is still masked."""

import json

import pytest

from tests.support.canary import assert_absent
from tests.support.everyday.outputs import print_all_formats
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import ROUTES, URL, App

OVERLAY = "overlays/prod/kustomization.yaml"
CANARY = "blue-canary-lantern"
COLORS = ("blue", "gold", "gray", "pink", "teal", "jade", "rust")
SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: db-CASE, namespace: default}\n"
ORIGINAL = f"{SECRET}stringData: {{seat: {CANARY}}}\n"
REPLACEMENT = f"{SECRET}stringData: {{seat: other-value}}\n"
REPEATED = f"{SECRET}stringData:\n  seat: {CANARY}\n  seat: other-value\n"
REPLACE = [{"op": "replace", "path": "/stringData/seat", "value": "other-value"}]


@pytest.mark.parametrize(
    "lines",
    # The last is a part of the one before it, so masking it would also hide that one.
    ["blue-canary-42\nCanary2024!\nmy 2 red canaries\ncanarqzxkvj", "canarqzxk"],
    ids=["long", "short"],
)
async def test_a_secret_alone_on_a_line_of_an_envs_file_is_masked(shop: Shop, lines: str) -> None:
    generator = "secretGenerator: [{name: db, envs: [db.env]}]\n"
    files = {OVERLAY: generator, "overlays/prod/db.env": "old-canary-1\n"}
    edits = {"overlays/prod/db.env": f"{lines}\nS3_BUCKET_2\noptional-flag\noauth2-client=a\n"}

    run = await shop.plan(files, edits)
    output = run.text + await print_all_formats(shop)

    assert_absent("canar", output)
    for key in ("S3_BUCKET_2", "optional-flag", "oauth2-client"):
        assert key in run.comment


async def test_a_replaced_secret_key_is_still_a_change(shop: Shop) -> None:
    options = "generatorOptions: {disableNameSuffixHash: true}\n"
    generator = f"{options}secretGenerator: [{{name: db, envs: [db.env]}}]\n"
    files = {OVERLAY: generator, "overlays/prod/db.env": "old-canary-1\n"}

    run = await shop.plan(files, {"overlays/prod/db.env": "new-canary-2\n"})

    assert_absent("canary", run.text)
    assert [(change["kind"], change["action"]) for change in run.changes] == [("Secret", "modify")]


def make_copy(retries: int) -> str:
    metadata = "metadata: {name: copy-CASE, namespace: default}"
    data = f"data: {{run: go {CANARY} x{retries} for CASE}}"
    return f"apiVersion: v1\nkind: ConfigMap\n{metadata}\n{data}\n"


def make_overlay(base: dict[str, str], **fields: object) -> dict[str, str]:
    """Return an overlay with these fields, and a base with these files."""
    overlay = json.dumps({"resources": ["../../base/CASE", "copy.yaml"], **fields})
    base = {"kustomization.yaml": "resources: [db.yaml]\n"} | base
    return {"overlays/CASE/kustomization.yaml": overlay} | {
        f"base/CASE/{name}": text for name, text in base.items()
    }


def make_generated(source: str, files: dict[str, str]) -> dict[str, str]:
    base = {"kustomization.yaml": f"secretGenerator: [{{name: db-CASE, {source}}}]\n", **files}
    merge = {"name": "db-CASE", "behavior": "merge", "literals": ["seat=other-value"]}
    return make_overlay(base, secretGenerator=[merge])


def make_json_patch(operations: object) -> dict[str, object]:
    return {"target": {"kind": "Secret"}, "patch": json.dumps(operations)}


OVERWRITES = {
    "patch": make_overlay({"db.yaml": ORIGINAL}, patches=[{"patch": REPLACEMENT}]),
    "deletion": make_overlay({"db.yaml": ORIGINAL}, patches=[{"patch": f"{SECRET}$patch: delete"}]),
    "two-patches": make_overlay(
        {"db.yaml": REPLACEMENT}, patches=[{"patch": ORIGINAL}, make_json_patch(REPLACE)]
    ),
    "two-json-patches": make_overlay(
        {"db.yaml": REPLACEMENT},
        patches=[make_json_patch([REPLACE[0] | {"value": CANARY}]), make_json_patch(REPLACE)],
    ),
    "literal": make_generated(f"literals: [seat={CANARY}]", {}),
    "envs": make_generated("envs: [db.env]", {"db.env": f"seat={CANARY}\n"}),
    "file": make_generated("files: [seat]", {"seat": CANARY}),
}


async def check_copies_are_masked(shop: Shop, cases: dict[str, dict[str, str]], path: str) -> None:
    """Edit each case's copy at `path`. A case gets its own canary, and its name for `CASE`."""
    files: dict[str, str] = {}
    edits: dict[str, str] = {}
    canaries = {
        case: CANARY.replace("blue", color) for case, color in zip(cases, COLORS, strict=False)
    }
    for case, own in cases.items():
        for side, texts in ((files, own | {path: make_copy(1)}), (edits, {path: make_copy(2)})):
            for name, text in texts.items():
                own_text = text.replace("CASE", case).replace(CANARY, canaries[case])
                side[name.replace("CASE", case)] = own_text

    run = await shop.plan(files, edits, "--no-validate")

    output = run.text + await print_all_formats(shop)
    for case, canary in canaries.items():
        assert_absent(canary, output)
        assert f"go *** x2 for {case}\n" in run.comment


async def test_a_copy_of_a_value_that_kustomize_replaces_is_masked(shop: Shop) -> None:
    await check_copies_are_masked(shop, OVERWRITES, "overlays/CASE/copy.yaml")


@pytest.mark.parametrize("route", ["helm", "argo-cd"])
async def test_a_copy_of_a_key_that_a_chart_repeats_is_masked(shop: Shop, route: str) -> None:
    files = ROUTES[route]({"web": App(files={"templates/db.yaml": REPEATED})})

    await check_copies_are_masked(shop, {"web": files}, "charts/web/templates/copy.yaml")


def make_application(*paths: str) -> dict[str, str]:
    """Return an Application whose sources are these plain directories."""
    sources = [{"repoURL": URL, "path": path} for path in paths]
    destination = {"server": "https://kubernetes.default.svc", "namespace": "default"}
    application = {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {"name": paths[0], "namespace": "argocd"},
        "spec": {"project": "default", "sources": sources, "destination": destination},
    }
    return {f"argocd/prod/{paths[0]}.yaml": json.dumps(application)}


async def test_a_copy_of_a_value_that_argo_cd_discards_is_masked(shop: Shop) -> None:
    web, db = "web-CASE", "db-CASE"
    cases = {
        "repeated-key": make_application(web) | {f"{web}/db.yaml": REPEATED},
        "skipped": make_application(web) | make_application(db) | {f"{db}/db.yaml": REPEATED},
        "later-source": make_application(web, db)
        | {f"{web}/db.yaml": ORIGINAL, f"{db}/db.yaml": REPLACEMENT},
    }

    await check_copies_are_masked(shop, cases, f"{web}/copy.yaml")


async def test_a_copy_of_a_value_that_a_post_renderer_replaces_is_masked(shop: Shop) -> None:
    files = ROUTES["flux"]({"web": App(files={"templates/db.yaml": ORIGINAL})})
    renderers = json.dumps([{"kustomize": {"patches": [{"patch": REPLACEMENT}]}}])
    path = "apps/web/release.yaml"
    files[path] = files[path].replace('"interval"', f'"postRenderers": {renderers}, "interval"')

    await check_copies_are_masked(shop, {"web": files}, "charts/web/templates/copy.yaml")
