"""The `kustomize` options of an Application go through the real `kustomize edit`.

Source: `Build` in util/kustomize/kustomize.go (Argo CD 3.6.7).
"""

import json
from pathlib import Path
from typing import Any

import pytest

from foretell.model.results.result import Done
from foretell.system.settings import make_settings
from foretell.system.toolchain import Toolchain
from foretell.testing.agents import agent_tools
from tests.support.canary import assert_absent
from tests.support.kubernetes.deployers import ROOT, application
from tests.support.kubernetes.gitops import CANARY, DEPLOYMENT, Planner, list_changes

FILE = "app/kustomization.yaml"
WEB = {"app/web.yaml": DEPLOYMENT}


def kustomization(**fields: Any) -> dict[str, str]:
    return {FILE: json.dumps({"resources": ["web.yaml"], **fields})}


def deploy(**options: Any) -> dict[str, str]:
    return {ROOT: application(path="app", kustomize=options)}


async def add_options(planner: Planner, fields: dict[str, Any], **options: Any) -> Done:
    return await planner.commit(WEB | kustomization(**fields) | deploy(), deploy(**options))


async def test_sorted_images_let_the_overlay_win(planner: Planner) -> None:
    def rename(tag: str) -> dict[str, str]:
        return kustomization(images=[{"name": "web", "newName": "a.test/web", "newTag": tag}])

    done = await planner.commit(WEB | rename("v1") | deploy(images=["a.test/web:v9"]), rename("v2"))

    assert list_changes(done) == ["modify Deployment/shop/web"]
    assert "image: a.test/web:v2" in done.results[0].proposed


@pytest.mark.parametrize(
    ("fields", "options", "line"),
    [
        ({"namePrefix": "a-"}, {"namePrefix": "b-", "nameSuffix": "-c"}, "name: b-web-c"),
        ({"namespace": "a"}, {"namespace": "b"}, "namespace: b"),
        (
            {"imageTags": [{"name": "web", "newName": "a.test/web"}]},
            {"images": ["web=*:v2"]},
            "image: a.test/web:v2",
        ),
        ({}, {"replicas": [{"name": "web", "count": n} for n in (2, "3")]}, "replicas: 3"),
        ({}, {"commonAnnotations": {"a": '"quoted"'}}, "a: quoted"),
        (
            {"commonLabels": {"team": "a"}},
            {"commonLabels": {"team": "b"}, "forceCommonLabels": True},
            "team: b",
        ),
        ({"kind": "Kustomization"}, {"images": ["--help=web:v1", "web:v3"]}, "image: web:v3"),
    ],
)
async def test_an_option_edits_the_kustomization(
    planner: Planner, fields: dict[str, Any], options: dict[str, Any], line: str
) -> None:
    done = await add_options(planner, fields, **options)

    assert not done.failure
    diff = done.results[0].diff or ""
    added = [text[1:].strip(" -") for text in diff.splitlines() if text[:1] == "+"]
    assert line in added


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"commonLabels": {"team": CANARY}}, "team is already in the kustomization file"),
        ({"images": [CANARY]}, "spec.source.kustomize.images: invalid format of image"),
        ({"commonLabels": {"a": "b"}, "labelIncludeTemplates": True}, "needs labelWithoutSelector"),
        ({"replicas": [{"name": f"{CANARY}=", "count": 1}]}, "`kustomize edit set replicas` fails"),
        ({"commonAnnotations": {"a": "x" * 200_000}}, "too long for a command"),
    ],
)
async def test_a_refused_edit_names_its_field_and_no_value(
    planner: Planner, options: dict[str, Any], message: str
) -> None:
    done = await add_options(planner, {"commonLabels": {"team": "a"}}, **options)

    assert message in done.failure
    assert_absent(CANARY, done.failure)


async def test_a_directory_needs_a_kustomization_for_an_edit(planner: Planner) -> None:
    done = await planner.commit(WEB | {ROOT: ""}, deploy(namePrefix="a-"))
    assert "has no kustomization.yaml" in done.failure


async def test_kubectl_leaves_the_edits_to_kustomize(
    real_tool, tmp_path: Path, monkeypatch
) -> None:
    async def download(*_: object) -> Path:
        return real_tool("kustomize")

    monkeypatch.setattr(Toolchain, "find_pinned", download)
    settings = make_settings(kustomize=real_tool("kubectl"), cache_dir=tmp_path / "cache")
    async with agent_tools(settings) as tools:
        done = await add_options(Planner(tools, tmp_path), {}, images=["web:v2"])

    assert "image: web:v2" in done.results[0].proposed
