"""A file gives the same report however an editor has saved it, if the real tools read it alike."""

import codecs
import json
from base64 import b64encode
from collections.abc import Callable, Mapping

import pytest

from foretell.frozen import replace
from foretell.reasons import Reason
from tests.support.canary import assert_absent
from tests.support.everyday.lists import list_changes, write_inventory, write_manifest
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import ROUTES, App, write_flux
from tests.support.everyday.table import CANARY, EDITS, summarize
from tests.support.git import Files


def save_as_utf16(text: str) -> bytes:
    """Save as PowerShell's `>` does."""
    return codecs.BOM_UTF16_LE + text.replace("\n", "\r\n").encode("utf-16-le")


FORMS: Mapping[str, Callable[[str], bytes]] = {
    "bom and crlf": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "utf-16": save_as_utf16,
}


REFUSAL = "Foretell doesn't accept "


def save_file(path: str, text: str, form: str) -> bytes:
    """Apply the part of a form that helm 4.2, kustomize 5.8 and helmfile 1.5 read alike."""
    if path == "helmfile.yaml":
        return (text if form == "utf-16" else text.replace("\n", "\r\n")).encode()
    if form == "utf-16" and path.startswith("charts/") and "values-prod" not in path:
        return text.encode()
    return FORMS[form](text)


def save(files: Mapping[str, str], form: str) -> dict[str, bytes]:
    return {path: save_file(path, text, form) for path, text in files.items()}


def list_unknowns(run: Run) -> str:
    return "\n".join(d.detail for d in run.diagnostics if d.reason is Reason.MALFORMED_YAML)


SAME_FILES = {"major image", "reference to a neighbor", "port name", "selector"}
"""These set another value in the same file, and on the same route, as `image` or `replicas`."""
UTF16_EDITS = [
    *("image", "replicas", "value", "secret", "reference to nothing"),  # one for each route
    *("values file that only CI knows", "documentation", "added", "removed", "renamed"),
]


@pytest.mark.parametrize(
    ("edit_name", "form"),
    [(name, "bom and crlf") for name in EDITS if name not in SAME_FILES]
    + [(name, "utf-16") for name in UTF16_EDITS],
)
async def test_everyday_edit(shop: Shop, edit_name: str, form: str) -> None:
    edit = EDITS[edit_name]
    route = edit.routes[0]
    apps = {"web": App(), "api": App(), **edit.before}
    proposed = {name: app for name, app in {**apps, **edit.after}.items() if app}
    before, after = (save(ROUTES[route](side), form) for side in (apps, proposed))

    run = await shop.plan(before, dict.fromkeys(before.keys() - after.keys()) | after)

    _, differences = edit.differences.get(route, ("", {}))
    if summarize(run) != replace(edit.answer, **differences):
        assert form == "utf-16", run.comment
        assert run.risk == "unknown", run.comment
        assert any(f"{path}: {REFUSAL}" in run.comment for path in before | after), run.comment
    assert_absent(CANARY, run.text)


def write_flux_with_variable(tag: str) -> dict[str, str]:
    files = write_flux({"web": App({"tag": "${TAG}"})})
    variables = '"postBuild": {"substituteFrom": [{"kind": "ConfigMap", "name": "vars"}]}, "prune"'
    kustomization = files["clusters/prod/web.yaml"].replace('"prune"', variables)
    config_map = write_manifest("v1", "ConfigMap", "vars", "flux-system", data={"TAG": tag})
    return files | {"clusters/prod/web.yaml": kustomization, "clusters/prod/vars.yaml": config_map}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("path", ["clusters/prod/web.yaml", "apps/web/release.yaml"])
async def test_an_unchanged_file_uses_an_edited_variable(shop: Shop, path: str, form: str) -> None:
    files = write_flux_with_variable("v1")
    edit = {"clusters/prod/vars.yaml": write_flux_with_variable("v2")["clusters/prod/vars.yaml"]}
    run = await shop.plan({**files, path: FORMS[form](files[path])}, edit)
    assert "prod: modify Deployment/web" in list_changes(run)
    assert "app:v2" in run.comment


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("is_listed", [True, False])
async def test_the_only_object_of_a_file(shop: Shop, form: str, is_listed: bool) -> None:
    def write(value: str) -> dict[str, bytes]:
        text = write_manifest("v1", "ConfigMap", "web", data={"a": value})
        return {"k8s/prod/web.yaml": FORMS[form](text)}

    inventory = save(write_inventory({"k8s/prod": ["prod"]}), form) if is_listed else {}
    run = await shop.plan(write("old") | inventory, write("new"))
    assert list_changes(run) == {"prod: modify ConfigMap/web"}


async def test_several_documents_in_utf16_are_unknown(shop: Shop) -> None:
    def write(value: str) -> dict[str, bytes]:
        objects = (write_manifest("v1", "ConfigMap", name, data={"a": value}) for name in "xy")
        return {"k8s/prod/all.yaml": save_as_utf16("---\n".join(objects))}

    run = await shop.plan(write("old"), write("new"))
    assert run.risk == "unknown"
    assert "k8s/prod/all.yaml" in list_unknowns(run)


async def test_a_helmfile_with_a_byte_order_mark_keeps_its_environments(shop: Shop) -> None:
    def write(tag: str) -> dict[str, bytes]:
        value = '{{ if eq .Environment.Name "prod" }}TAG{{ else }}v0{{ end }}'.replace("TAG", tag)
        text = (
            "environments:\n  prod: {}\n  default: {}\n---\n"
            "releases:\n  - name: web\n    chart: ./charts/web\n    values:\n"
            f"      - tag: {value}\n"
        )
        return {"helmfile.yaml.gotmpl": text.encode("utf-8-sig")}

    chart = {path: text for path, text in ROUTES["helm"]({"web": App()}).items() if "-" not in path}
    inventory = write_inventory({"helmfile.yaml.gotmpl": ["prod"]})
    files: Files = {**chart, **inventory, **write("v1")}
    run = await shop.plan(files, write("v2"))
    assert list_changes(run) == {"prod: modify Deployment/web"}


async def test_an_edit_of_bytes_that_are_not_text_is_not_hidden(shop: Shop) -> None:
    files = ROUTES["argo-cd"]({"web": App()})
    parameters = json.dumps([{"name": "greeting", "path": "greeting.txt"}])
    application = files["argocd/prod/web.yaml"]
    files["argocd/prod/web.yaml"] = application.replace(
        '"valueFiles"', f'"fileParameters": {parameters}, "valueFiles"'
    )
    path = "charts/web/greeting.txt"
    run = await shop.plan({**files, path: b"caf\xe9"}, {path: b"caf\xe8"})
    assert run.risk == "unknown"
    assert "greeting.txt is set as a value, but isn't UTF-8 text" in run.messages


@pytest.mark.parametrize("form", FORMS)
async def test_a_secret_of_an_unchanged_file_is_masked_in_its_copy(shop: Shop, form: str) -> None:
    secret = write_manifest("v1", "Secret", "db", stringData={"dsn": CANARY})
    apps = write_flux({"web": App(), "db": App()})
    files: Files = {**apps, "apps/db/secret.yaml": FORMS[form](secret)}
    edit = write_flux({"web": App({"greeting": CANARY})})["apps/web/release.yaml"]
    run = await shop.plan(files, {"apps/web/release.yaml": edit})
    assert "prod: modify ConfigMap/web" in list_changes(run)
    assert_absent(CANARY, run.text)


async def test_a_password_in_binary_data_is_masked(shop: Shop) -> None:
    old, new = (
        {
            f"k8s/prod/{name}.properties": f"# café\ndb.password={password}{number}\n".encode(name)
            for name, password in (("utf-16", CANARY), ("latin-1", "other-27c4-Canary"))
        }
        for number in (1, 2)
    )
    generators = [{"name": name, "files": [f"{name}.properties"]} for name in ("utf-16", "latin-1")]
    kustomization = json.dumps({"configMapGenerator": generators})

    run = await shop.plan({"k8s/prod/kustomization.yaml": kustomization, **old}, new)

    assert {change["kind"] for change in run.changes} == {"ConfigMap"}
    assert {change["name"].partition("-")[0] for change in run.changes} == {"utf", "latin"}
    for content in (*old.values(), *new.values()):
        assert b64encode(content).decode()[:40] not in run.text
