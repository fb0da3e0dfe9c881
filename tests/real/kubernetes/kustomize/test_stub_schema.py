"""A build with the stub schema has the output of plain kustomize, or runs again without it."""

import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from foretell.kubernetes.kustomize import cli, renderer, schema_kinds
from foretell.kubernetes.kustomize.build import ROOT_FILE, KustomizeBuild
from foretell.kubernetes.kustomize.stub_schema import add_stub_schema
from foretell.kubernetes.sources.objects import RenderResult
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools
from foretell.text.yaml import dump
from tests.support.git import write_files
from tests.support.kubernetes.gitops import Planner

BUILT_IN = [
    {"apiVersion": f"{group}/{version}".lstrip("/"), "kind": kind}
    for (group, version), kinds in schema_kinds.KINDS.items()
    for kind in kinds
]
THING = "apiVersion: example.test/v1\nkind: Thing\nmetadata: {name: a}\nspec:\n  %s\n"
POD = "pod: {apiVersion: v1, kind: Pod, spec: {containers: [{name: %s}]}}"
COMMENT = 'pod: {containers: [{name: a}]} # {"%s": "#/definitions/io.k8s.api.core.v1.PodSpec"}'


def make_files(old: str, new: str, kind: str = "Thing", base: str = "") -> dict[str, str]:
    patch = {"patch": THING % new, "target": {"kind": kind}}
    return {
        "app/kustomization.yaml": dump(
            {"namespace": "shop", "resources": ["../base"], "patches": [patch]}
        ),
        "base/kustomization.yaml": f"resources: [thing.yaml, others.yaml]\n{base}",
        "base/thing.yaml": THING % old,
        "base/others.yaml": "",
    }


class Builder:
    """Builds with a tool that logs the schema of each run."""

    def __init__(self, tool: Path, directory: Path) -> None:
        self.tool = tool
        self.directory = directory
        self.version_command = f'exec {tool} "$@"'

    async def compare(self, files: dict[str, str]) -> list[str]:
        """Check the objects against those of the plain tool. Return the schema of each run."""
        wrapper = self.directory / self.tool.name
        wrapper.write_text(
            f'#!/bin/sh\n[ "$1" = version ] && {self.version_command}\n'
            f"(grep -o stub k0/kustomization.yaml || echo full) >>{self.directory}/runs\n"
            f'exec {self.tool} "$@"'
        )
        wrapper.chmod(0o700)
        objects = []

        async def record(*arguments: Any) -> RenderResult:
            result = await cli.run_kustomize(*arguments)
            objects.extend(yaml.safe_load(document.text) for document in result.documents)
            return result

        settings = make_settings(kustomize=wrapper, cache_dir=self.directory / "cache")
        with pytest.MonkeyPatch.context() as monkeypatch:
            monkeypatch.setattr(renderer, "run_kustomize", record)
            async with agent_tools(settings, trusted=True) as tools:
                await Planner(tools, self.directory).kustomize(files, {}, path="app")

        assert objects == self.build_plainly(files)
        return (self.directory / "runs").read_text().split()

    def build_plainly(self, files: dict[str, str]) -> list[Any]:
        write_files(self.directory, files)
        command = "kustomize" if self.tool.name == "kubectl" else "build"
        output = subprocess.check_output([self.tool, command, self.directory / "app"])
        return list(yaml.safe_load_all(output))


@pytest.fixture(params=["kustomize", "kubectl"])
def builder(
    request: pytest.FixtureRequest, real_tool: Callable[[str], Path], tmp_path: Path
) -> Builder:
    return Builder(real_tool(request.param), tmp_path)


KUSTOMIZE_ONLY = pytest.mark.parametrize("builder", ["kustomize"], indirect=True)
"""For builds that get no stub, whichever tool runs them."""


def test_the_stub_has_the_kinds_of_the_real_schema(builder: Builder, tmp_path: Path) -> None:
    script = Path(__file__).parents[4] / "tools/update_kustomize_kinds.py"
    subprocess.run([sys.executable, script, builder.tool, tmp_path / "kinds"], check=True)
    assert (tmp_path / "kinds").read_text() == Path(schema_kinds.__file__).read_text()


@pytest.mark.parametrize(
    ("files", "runs"),
    [
        (make_files("env: [{name: a}]", "env: [{name: b}]"), ["stub"]),
        (make_files(POD % "a", POD % "b"), ["stub", "full"]),
    ],
)
async def test_only_a_list_in_a_built_in_kind_needs_a_second_run(
    builder: Builder, files: dict[str, str], runs: list[str]
) -> None:
    assert await builder.compare(files) == runs


@KUSTOMIZE_ONLY
@pytest.mark.parametrize(
    "files",
    [
        make_files(COMMENT % "$ref", "pod: {containers: [{name: b}]}"),
        make_files(COMMENT % r"\u0024ref", "pod: {containers: [{name: b}]}"),
        make_files("a: 1", "a: 2", base="openAPI: {version: v1.21.2}"),
        make_files("a: 1", "a: 2", base="crds: []"),
        make_files("a: 1", "a: 2", kind="Pod"),
        make_files("a: 1", "a: 2", kind="Thing|Pod"),
    ],
)
async def test_the_stub_is_used_only_if_the_schema_has_no_effect(
    builder: Builder, files: dict[str, str]
) -> None:
    assert await builder.compare(files) == ["full"]


async def test_all_kinds_keep_their_scope(builder: Builder) -> None:
    files = make_files("a: 1", "a: 2")
    files["base/others.yaml"] = "---\n".join(
        dump({**header, "metadata": {"name": f"object{number}"}})
        for number, header in enumerate(BUILT_IN)
        if not header["kind"].endswith("List")
    )
    assert await builder.compare(files) == ["stub"]


async def test_scalars_keep_their_type(builder: Builder) -> None:
    def write_deployments(*scalars: str) -> str:
        deployment = (
            "{apiVersion: apps/v1, kind: Deployment, metadata: {labels: {a: @}}, "
            "spec: {paused: @, replicas: @, strategy: {rollingUpdate: {maxSurge: @}}}}"
        )
        return "\n  ".join(
            f"web{number}: {deployment.replace('@', scalar)}"
            for number, scalar in enumerate(scalars)
        )

    files = make_files(
        old=write_deployments("a", '"1"', "1", "1", "a"),
        new=write_deployments('"true"', "2", '"2"', "25%", "true"),
    )
    assert await builder.compare(files) == ["stub"]


def test_a_list_in_any_built_in_kind_fails_with_the_stub(
    real_tool: Callable[[str], Path], tmp_path: Path
) -> None:
    kustomization = {"resources": ["thing.yaml"], "patches": [{"patch": THING % "a: 1"}]}
    build = add_stub_schema(KustomizeBuild(files={ROOT_FILE: dump(kustomization).encode()}))
    write_files(tmp_path, {name: content.decode() for name, content in build.files.items()})

    stub = json.loads(build.files["k0/stub-schema.json"])["definitions"]["stub"]
    covered = [
        {"apiVersion": "{group}/{version}".format(**entry).lstrip("/"), "kind": entry["kind"]}
        for entry in stub["x-kubernetes-group-version-kind"]
    ]
    assert covered == BUILT_IN

    # All kinds share that definition, so a few of them are enough.
    for header in (
        {"apiVersion": "v1", "kind": "Pod"},
        {"apiVersion": "v1", "kind": "PodList"},
        {"apiVersion": "apps/v1", "kind": "Deployment"},
        {"apiVersion": "batch/v1beta1", "kind": "CronJob"},
        {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition"},
    ):
        nested = json.dumps({**header, "any": {"field": []}})
        (tmp_path / "k0/thing.yaml").write_text(THING % f"nested: {nested}")
        command = [str(real_tool("kustomize")), "build", "k0"]
        completed = subprocess.run(command, cwd=tmp_path, capture_output=True, check=False)
        assert completed.returncode != 0, header
        assert b"PatchStrategyAndKey" in completed.stderr, header


@KUSTOMIZE_ONLY
@pytest.mark.parametrize("version", ["v5.99.0", "(devel)"])
async def test_other_versions_get_no_stub(builder: Builder, version: str) -> None:
    builder.version_command = f"exec echo '{version}'"
    assert await builder.compare(make_files("a: 1", "a: 2")) == ["full"]
