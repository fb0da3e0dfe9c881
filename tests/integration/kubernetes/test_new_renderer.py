"""The recipe in CONTRIBUTING.md: a renderer is one class, and one line that registers it."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from foretell.cli.app import run
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.sources.directories import RepositoryReader
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument
from foretell.kubernetes.sources.rendering import FileRenderer, RenderContext, SourceInspector
from foretell.kubernetes.sources.specs import GitPath
from foretell.model.file_formats import FILE_FORMATS, FileFormat
from foretell.system.reads import Reads
from tests.support.git import GitRepository


@dataclass(frozen=True)
class FlagsFile:
    location: GitPath


def read_flags(reads: Reads, source: FlagsFile) -> YamlDocument:
    """Turn the lines `KEY=VALUE` of a file into a ConfigMap."""
    path = source.location.path
    lines = RepositoryReader(reads.root, reads=reads).read(reads.root / path).decode().splitlines()
    data = dict(line.split("=") for line in lines)
    config_map = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": Path(path).stem}}
    return YamlDocument.from_object(config_map | {"data": data}, path)


class FlagsRenderer(FileRenderer[FlagsFile]):
    source_type = FlagsFile

    def make_source(self, location: GitPath) -> FlagsFile:
        return FlagsFile(location)

    async def find_inputs(self, inspector: SourceInspector, source: FlagsFile) -> Inputs:
        return (await inspector.record(read_flags, source))[0]

    async def render(self, context: RenderContext, source: FlagsFile) -> RenderResult:
        reads = Reads((await context.check_out(source.location)).resolve())
        return RenderResult((await context.tools.isolation.run(read_flags, reads, source),))


FLAGS = FileFormat(name="Flags", renderer=f"{__name__}:FlagsRenderer", suffix=".flags")


@pytest.fixture(autouse=True)
def repository(work_tree: GitRepository) -> Iterator[None]:
    files = {"web.flags": "beta=off", "api.flags": "beta=off", "old.flags": "beta=off"}
    files["foretell.yaml"] = "discovery: {exclude: [old.flags]}"
    work_tree.commit(files)
    FILE_FORMATS.append(FLAGS)
    yield
    FILE_FORMATS.remove(FLAGS)


def plan(capsys: pytest.CaptureFixture[str]) -> Any:
    assert run(["plan", "--base", "HEAD", "--no-validate", "-o", "json"]) == 0
    return json.loads(capsys.readouterr().out)


def test_its_files_are_discovered_planned_and_covered(
    capsys: pytest.CaptureFixture[str],
) -> None:
    Path("web.flags").write_text("beta=on")
    Path("old.flags").write_text("beta=on")
    document = plan(capsys)
    api, web = document["plans"]
    assert [target["affected"] for target in (*api["targets"], *web["targets"])] == [False, True]
    (change,) = web["targets"][0]["diff"]["resources"]
    assert (change["kind"], change["name"]) == ("ConfigMap", "web")
    coverage = {file["path"]: file["coverage"] for file in document["changedFiles"]}
    assert coverage == {"web.flags": "planned", "old.flags": "no-input"}
