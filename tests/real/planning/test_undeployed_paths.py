"""Reports about paths for which discovery finds no deployer."""

import pytest

from tests.support.everyday.argocd_files import APP, application, make_spec
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.kubernetes.gitops import DEPLOYMENT, manifest

FLEET = {
    **APP,
    **application(),
    "argo/db.yaml": manifest("Application", "db", **make_spec(path="apps/db")),
    "apps/db/db.yaml": manifest("ConfigMap", "db"),
}


async def test_a_render_can_reveal_a_deployer(shop: Shop) -> None:
    template = {"metadata": {"name": "mail"}, "spec": make_spec(path="{{a}}{{b}}")}
    generators = [{"list": {"elements": [{"a": "ap", "b": "ps/mail"}]}}]
    deployer = manifest("ApplicationSet", "set", generators=generators, template=template)
    files = {
        "argo/mail.yaml": deployer,
        "apps/mail/kustomization.yaml": "resources: [mail.yaml]",
        "apps/mail/mail.yaml": manifest("ConfigMap", "mail"),
    }
    edits = {"apps/mail/mail.yaml": manifest("ConfigMap", "mail", data={"a": "b"})}

    result = await shop.plan(FLEET | files, edits)

    assert [change["name"] for change in result.changes] == ["mail"]
    assert "if deployed" not in result.text


LAB = manifest("Namespace", "lab")
WIKI = manifest("Namespace", "wiki")
MAIL = manifest("Namespace", "mail")


@pytest.mark.parametrize(
    ("directory", "edits", "changed"),
    [
        ("setup", {"a.yaml": None, "b.yaml": LAB + WIKI}, []),
        ("apps/setup", {"a.yaml": LAB, "b.yaml": WIKI}, []),
        ("apps/setup", {"a.yaml": None, "b.yaml": LAB + WIKI + MAIL}, ["mail"]),
        ("setup", {"a.yaml": None, "b.yaml": LAB}, ["wiki"]),
    ],
    ids=["renamed", "split", "extended", "shortened"],
)
async def test_an_object_that_moves_to_another_file_is_not_added(
    shop: Shop, directory: str, edits: dict[str, str | None], changed: list[str]
) -> None:
    files = FLEET | {f"{directory}/a.yaml": LAB + WIKI}

    result = await shop.plan(files, {f"{directory}/{name}": edits[name] for name in edits})

    assert [change["name"] for change in result.changes] == changed
    assert result.risk == ("review" if changed else "unknown")


@pytest.mark.parametrize(
    ("files", "path", "is_conditional"),
    [
        (FLEET, "setup/a.yaml", True),
        ({"setup/kustomization.yaml": "resources: [a.yaml]"}, "setup/a.yaml", True),
        (
            {"db/Chart.yaml": "apiVersion: v2\nname: db\nversion: 1.0.0"},
            "db/templates/a.yaml",
            False,
        ),
        (FLEET, "apps/db/a.yaml", False),
    ],
    ids=["manifests", "Kustomize", "Helm", "Argo CD"],
)
async def test_a_deletion_by_an_unknown_tool_states_its_condition(
    shop: Shop, files: dict[str, str], path: str, is_conditional: bool
) -> None:
    result = await shop.plan(files | {path: LAB + WIKI + MAIL}, {path: LAB})

    statements = [line for line in result.comment.splitlines() if line.startswith(("###", "> -"))]
    losses = [line for line in statements if "delete" in line.lower()]
    assert losses or not is_conditional
    assert all(("if your deployment prunes" in line) is is_conditional for line in losses)


def make_flux_sync(name: str, path: str) -> str:
    source = {"kind": "GitRepository", "name": "flux-system"}
    return manifest("Kustomization", name, path=path, sourceRef=source)


SELF_DEPLOYED = {
    "ops/flux-system/kustomization.yaml": "resources: [gotk-sync.yaml, web.yaml]",
    "ops/flux-system/web.yaml": DEPLOYMENT,
    "ops/flux-system/gotk-sync.yaml": make_flux_sync("flux-system", "ops/flux-system")
    + manifest("GitRepository", "flux-system", url=URL, ref={"branch": "live"}),
}


async def test_a_cluster_that_tracks_another_branch_shows_a_change_once(shop: Shop) -> None:
    edits = {"ops/flux-system/web.yaml": DEPLOYMENT.replace("1", "3")}

    result = await shop.plan(SELF_DEPLOYED, edits)

    assert len(result.changes) == 1
    assert "only once it reaches" in result.text


async def test_a_cluster_that_tracks_another_branch_still_blocks(shop: Shop) -> None:
    path = "ops/flux-system/web.yaml"
    old, new = (manifest("ConfigMap", "web", immutable=True, data={"a": value}) for value in "xy")

    result = await shop.plan(SELF_DEPLOYED | {path: old}, {path: new})

    assert result.risk == "blocked"


async def test_an_unplanned_deployer_is_not_denied(shop: Shop) -> None:
    files = {
        "lab/sync.yaml": make_flux_sync("lab", "lab"),
        "lab/kustomization.yaml": "resources: [a.yaml]",
        "lab/a.yaml": LAB,
    }
    edits = {"lab/kustomization.yaml": "resources: [b.yaml]", "lab/a.yaml": None, "lab/b.yaml": LAB}

    result = await shop.plan(SELF_DEPLOYED | files, edits)

    assert "rendering lab on its own" in result.changed_files["lab/b.yaml"]["note"]


async def test_a_file_of_any_type_is_rendered_with_its_undeployed_chart(shop: Shop) -> None:
    template = manifest("ConfigMap", "lab", data={"a": "{{ .Files.Get `notes/a` }}"})
    files = {
        "apps/lab/Chart.yaml": "apiVersion: v2\nname: lab\nversion: 1.0.0",
        "apps/lab/templates/a.yaml": template,
        "apps/lab/notes/a": "red",
    }

    result = await shop.plan(FLEET | files, {"apps/lab/notes/a": "blue"})

    assert [change["name"] for change in result.changes] == ["lab"]
