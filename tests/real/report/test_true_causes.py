"""A report names the target and the cause that a statement is about, and no other."""

import json
from typing import Any

import pytest

from tests.support.everyday.outputs import print_all_formats
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.kubernetes.gitops import manifest

FLAGS = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: flags}\ndata: {mode: old}\n"
GUESSED = "Foretell guessed what you deploy"


def list_paths(paths: dict[str, Any], **settings: Any) -> dict[str, str]:
    return {"foretell.yaml": json.dumps({"discovery": {"apps": {"paths": paths}, **settings}})}


def make_application_set(generator: Any, name: str) -> str:
    source = {"repoURL": URL, "path": "apps/web"}
    spec = {"source": source, "destination": {"name": name, "namespace": "shop"}}
    template = {"metadata": {"name": f"web-{name}"}, "spec": spec}
    return manifest("ApplicationSet", "web", generators=[generator], template=template)


def list_errors(run: Any) -> dict[str, str]:
    return {target["environmentName"]: json.dumps(target["agents"]) for target in run.targets}


async def test_equal_overlays_each_name_their_own_path(shop: Shop) -> None:
    files = list_paths({f"over/{name}": [name] for name in ("staging", "prod")})
    files |= {"base/kustomization.yaml": "resources: [flags.yaml]", "base/flags.yaml": FLAGS}
    for name in ("staging", "prod"):
        files[f"over/{name}/kustomization.yaml"] = "resources: [../../base]"

    run = await shop.plan(files, {"base/flags.yaml": f"{FLAGS}---\n{FLAGS}"}, "--no-validate")

    errors = list_errors(run)
    for own, other in (("staging", "prod"), ("prod", "staging")):
        assert f"could not build over/{own}" in errors[own]
        assert f"over/{other}" not in errors[own]
    assert "could not build over/&lt;env&gt;" in run.comment


async def test_equal_charts_each_name_their_own_path(shop: Shop) -> None:
    stages = ("staging", "prod")
    files = list_paths({f"{name}/web": [name] for name in stages})
    for name in stages:
        files[f"{name}/web/Chart.yaml"] = "apiVersion: v2\nname: web\nversion: 1.0.0\n"
        files[f"{name}/web/templates/flags.yaml"] = FLAGS
    files["foretell.yaml"] = files["foretell.yaml"].replace(
        '"paths"', '"releaseName": "web", "paths"'
    )
    edits = {f"{name}/web/templates/flags.yaml": "{{ if }}" for name in stages}

    errors = list_errors(await shop.plan(files, edits, "--no-validate"))

    for own, other in (stages, reversed(stages)):
        assert f"could not render chart {own}/web" in errors[own]
        assert f"{other}/web" not in errors[own]


@pytest.mark.parametrize("parent", ["site/overlays", "tenants"])
async def test_the_changed_overlays_of_a_pattern_are_named(shop: Shop, parent: str) -> None:
    base = "../" * parent.count("/") + "../../base"
    files = list_paths({f"{parent}/*": ["live"]})
    files |= {"base/kustomization.yaml": "resources: [flags.yaml]", "base/flags.yaml": FLAGS}
    for name, number in (("blue", 1), ("green", 2), ("red", 3)):
        overlay = f"resources: [{base}]\nnamespace: n{number}\n"
        files[f"{parent}/{name}/kustomization.yaml"] = overlay
    changed = (f"{parent}/{name}/kustomization.yaml" for name in ("blue", "green"))
    edits = {path: files[path] + "commonAnnotations: {team: shop}\n" for path in changed}

    run = await shop.plan(files, edits, "--no-validate")

    end = parent.rpartition("/")[2]
    assert run.document["headline"].endswith(f" in `{end}/blue` and `{end}/green` on live")
    assert "/red" not in run.comment
    assert GUESSED not in run.comment + await print_all_formats(shop)


async def test_a_listed_root_that_exceeds_a_limit_is_not_called_guessed(shop: Shop) -> None:
    lists = [{"list": {"elements": [{key: str(n)} for n in range(40)]}} for key in "ab"]
    files = list_paths({"argo": ["live"]}) | {"apps/web/flags.yaml": FLAGS}
    files["argo/web.yaml"] = make_application_set({"matrix": {"generators": lists}}, "{{a}}-{{b}}")

    run = await shop.plan(files, {"apps/web/flags.yaml": FLAGS.replace("old", "new")})

    assert "generates more than 1,000 Applications" in run.comment
    assert GUESSED not in run.comment
