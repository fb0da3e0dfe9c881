"""A source that exceeds a limit fails the check only if the change edits its inputs."""

from pathlib import Path

import pytest

from foretell.reasons import Reason
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import App, write_flux

ENDLESS = "endless-build"
CLUSTERS = "clusters/prod: [prod], clusters/staging: [staging]"
INVENTORY = f"""\
discovery:
  apps:
    paths: {{{CLUSTERS}}}
  overrides:
    "*":
      jobAgentConfig:
        timeout: 1s
"""
FLAGS = (
    "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: flags, namespace: shop}\ndata: {a: old}\n"
)
EDIT = FLAGS.replace("old", "new")
PLAIN_CLUSTERS = {
    "foretell.yaml": INVENTORY,
    "clusters/staging/kustomization.yaml": "resources: [flags.yaml]",
    "clusters/staging/flags.yaml": FLAGS,
    "clusters/prod/kustomization.yaml": f"resources: [flags.yaml]\nnamePrefix: {ENDLESS}-",
    "clusters/prod/flags.yaml": FLAGS,
}


@pytest.fixture
def endless_builds(shop: Shop, real_tool, tmp_path: Path, monkeypatch) -> Path:
    """Make kustomize loop if its files have the word `ENDLESS`. Return the log of those runs."""
    log, wrapper = tmp_path / "endless.log", tmp_path / "kustomize"
    log.touch()
    wrapper.write_text(f"""\
#!/bin/sh
if [ "$1" = build ] && grep -rq {ENDLESS} .; then echo run >>{log}; while :; do :; done; fi
exec {real_tool("kustomize")} "$@"
""")
    wrapper.chmod(0o755)
    monkeypatch.setenv("FORETELL_KUSTOMIZE", str(wrapper))
    return log


def make_flux_cluster() -> dict[str, str]:
    """In production, the root that leads to the release `web` never finishes."""
    files = write_flux({"web": App({"tag": "1.0.0"})})
    root = f"resources: [flux-system/gotk-sync.yaml, web.yaml]\nnameSuffix: -{ENDLESS}"
    return files | PLAIN_CLUSTERS | {"clusters/prod/kustomization.yaml": root}


async def test_an_unchanged_root_does_not_fail_an_edit_elsewhere(shop: Shop, endless_builds: Path):
    run = await shop.plan(make_flux_cluster(), {"clusters/staging/flags.yaml": EDIT}, "--all")

    assert run.code == 0, run.comment
    assert [change["name"] for change in run.changes] == ["flags"]
    assert "Unknown" not in run.comment
    assert endless_builds.read_text()


async def test_an_edit_below_such_a_root_is_unknown(shop: Shop, endless_builds: Path):
    files, release = make_flux_cluster(), "apps/web/release.yaml"

    run = await shop.plan(files, {release: files[release].replace("1.0.0", "1.0.1")})

    diagnostic = run.get_diagnostic(Reason.LIMIT)
    assert not diagnostic.is_preexisting
    assert "with or without this change, kustomize did not finish within 1 s" in diagnostic.detail
    assert r"FORETELL\_LIMIT\_FACTOR=2" in run.comment
    assert run.code == 0, run.comment
    assert endless_builds.read_text() == "run\n"


async def test_an_edited_source_that_exceeds_a_limit_fails(shop: Shop, endless_builds: Path):
    run = await shop.plan(PLAIN_CLUSTERS, {"clusters/prod/flags.yaml": EDIT})

    assert run.code == 1
    assert "kustomize did not finish within 1 s of CPU time" in run.messages


async def test_the_repair_of_such_a_source_is_unknown(shop: Shop, endless_builds: Path):
    repair = {"clusters/prod/kustomization.yaml": "resources: [flags.yaml]"}

    run = await shop.plan(PLAIN_CLUSTERS, repair)

    assert run.code == 0, run.comment
    assert "before this change, kustomize did not" in run.get_diagnostic(Reason.LIMIT).detail
    assert run.changes == []


@pytest.mark.parametrize(("edited", "code"), [("values-staging.yaml", 0), ("values.yaml", 1)])
async def test_only_a_file_that_a_chart_reads_is_an_edited_input(
    shop: Shop, edited: str, code: int
):
    entry = "chart: {environments: [prod], valuesFiles: []}"
    inventory = INVENTORY.replace(CLUSTERS, entry)
    files = {
        "foretell.yaml": f"{inventory}  exclude: [chart/values-staging.yaml]",
        "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
        "chart/templates/loop.yaml": "{{ range until 99999 }}" * 2 + "{{ end }}" * 2,
        f"chart/{edited}": "size: 1",
    }

    run = await shop.plan(files, {f"chart/{edited}": "size: 2"})

    assert run.code == code, run.comment
    assert ("did not finish" in run.messages) == bool(code)
