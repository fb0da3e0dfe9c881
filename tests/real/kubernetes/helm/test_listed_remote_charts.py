"""An entry of `discovery.apps` can name a chart by its URL."""

import json
import tarfile
from pathlib import Path

import pytest

from foretell.reasons import Reason
from tests.support.everyday.lists import list_changes, write_inventory
from tests.support.everyday.plans import Shop
from tests.support.everyday.server import FLEET, plan_in_both, serve_shop
from tests.support.everyday.sources import OVERLAY
from tests.support.helm.remote import CONFIG_MAP, FakeRemote

VALUES = {"k8s/web-values.yaml": "a: red"}
BEHIND_LOOKUP = '{{ if lookup "v1" "Secret" "shop" "db" }}%s: {{ .Values.b }}{{ end }}'
LOCAL = {"apps/web/prod": ["staging"]}


@pytest.fixture(autouse=True)
def chart_repository(remote: FakeRemote, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Publish two versions of a chart whose ConfigMap has a value and the version."""
    directory = tmp_path / "web"
    (directory / "templates").mkdir(parents=True)
    (directory / "templates/a.yaml").write_text(CONFIG_MAP % "{{ .Values.a }}-{{ .Chart.Version }}")

    entries = []
    for version in ("1.0.0", "2.0.0"):
        chart = {"apiVersion": "v2", "name": "web", "version": version}
        (directory / "Chart.yaml").write_text(json.dumps(chart))
        (directory / "templates/b.yaml").write_text(BEHIND_LOOKUP % version)
        archive = tmp_path / f"web-{version}.tgz"
        with tarfile.open(archive, "w:gz") as tar:
            tar.add(directory, "web")
        remote.pages[f"/{archive.name}"] = archive.read_bytes()
        entries.append({**chart, "urls": [archive.name]})

    index = {"apiVersion": "v1", "entries": {"web": entries}}
    remote.pages["/index.yaml"] = json.dumps(index).encode()
    monkeypatch.setenv("FORETELL_PRIVATE_HOSTS", "127.0.0.1")


def list_chart(remote: FakeRemote, version: str = "1.0.0", **discovery: object) -> dict[str, str]:
    entry = {"environments": ["prod"], "version": version, "valuesFiles": list(VALUES)}
    return write_inventory({**LOCAL, f"{remote.url}/web": entry}, **discovery)


@pytest.mark.parametrize(("color", "version"), [("blue", "1.0.0"), ("red", "2.0.0")])
async def test_an_edit_of_the_values_or_the_version_has_a_diff(
    shop: Shop, database: str, remote: FakeRemote, *, color: str, version: str
) -> None:
    repository = {"url": {"env": "SHOP_REPOSITORY"}, "allowedSources": [remote.url]}
    shop.monkeypatch.setitem(FLEET, "repository", repository)
    edits = {"k8s/web-values.yaml": f"a: {color}"} | list_chart(remote, version)
    branches = shop.propose(OVERLAY | VALUES | list_chart(remote), edits)

    run = await plan_in_both(shop, database, branches)

    assert (run.code, list_changes(run)) == (0, {"prod: modify ConfigMap/web"})
    assert "red-1.0.0" in run.comment
    assert f"{color}-{version}" in run.comment
    assert not run.uncovered_paths


@pytest.mark.parametrize("is_allowed", [False, True])
async def test_a_pipeline_pulls_only_what_the_target_branch_allows(
    shop: Shop, remote: FakeRemote, is_allowed: bool
) -> None:
    shop.monkeypatch.setenv("FORETELL_UNLISTED_SOURCES", "false")
    inventory = write_inventory(LOCAL, allowedSources=[remote.url] if is_allowed else [])
    edits = VALUES | list_chart(remote, allowedSources=[remote.url])

    run = await shop.plan(OVERLAY | inventory, edits)

    assert bool(remote.paths) is is_allowed
    assert (Reason.NOT_ALLOWED in run.reasons) is not is_allowed
    assert list_changes(run) == ({"prod: add ConfigMap/web"} if is_allowed else set())


async def test_a_server_pulls_only_what_the_workspace_allows(
    shop: Shop, database: str, remote: FakeRemote
) -> None:
    files = OVERLAY | write_inventory(LOCAL, allowedSources=[remote.url])
    branches = shop.propose(files, VALUES | list_chart(remote, allowedSources=[remote.url]))

    async with serve_shop(shop, database) as server:
        run = await server.plan(branches)

    assert (remote.paths, run.risk) == ([], "unknown")
    assert Reason.NOT_ALLOWED in run.reasons
