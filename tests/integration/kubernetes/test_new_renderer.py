"""The example for "Add a renderer" in docs/contributing/recipes.md.

A `.flags` file has lines such as `beta=on  # comment`, and renders to a ConfigMap. `sed` stands in
for the language's compiler: it removes the comments.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from foretell.cli import app
from foretell.errors import AgentRejected
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.sources.files.directories import RepositoryReader
from foretell.kubernetes.sources.files.scanning import scan_manifests
from foretell.kubernetes.sources.inspection import SourceInspector
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument
from foretell.kubernetes.sources.renderer import FileRenderer
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import Directory, GitPath
from foretell.model.file_formats import FILE_FORMATS, FileFormat
from foretell.system.isolation.process import Limits, run
from foretell.system.reads import Reads
from foretell.system.toolchain import ExternalTool
from tests.support.git import GitRepository

SED = ExternalTool("sed", "Install sed on PATH")


@dataclass(frozen=True)
class FlagsFile:
    location: GitPath


def read_flags(reads: Reads, source: FlagsFile) -> bytes:
    """Read the file, and record it as an input. The reader refuses links out of the checkout."""
    reader = RepositoryReader(reads.root, reads=reads)
    return reader.read(reads.root / source.location.path)


async def compile_flags(context: RenderContext, code: bytes, path: str) -> bytes:
    """Run the tool with fixed arguments, and without the network or Foretell's environment."""
    tool = await context.tools.toolchain.find(SED)
    limits = Limits(
        context.settings.timeout, memory_bytes=1024**3, output_bytes=1024**2, network=False
    )
    async with context.services.shared.tool_semaphore:
        completed = await run([str(tool), "s/ *#.*//"], limits=limits, stdin=code)

    if completed.returncode != 0:
        # The tool's own message may quote a secret from the file.
        raise AgentRejected(f"cannot compile {path}: run sed on it to see the error")
    return completed.stdout


def parse_output(output: bytes, path: str) -> YamlDocument:
    try:
        data = dict(line.split("=") for line in output.decode().splitlines())
    except ValueError:  # includes UnicodeDecodeError
        raise AgentRejected(f"{path}: expected lines such as beta=on, in UTF-8") from None
    config_map = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": Path(path).stem}}
    return YamlDocument.from_object(config_map | {"data": data}, path)


class FlagsRenderer(FileRenderer[FlagsFile]):
    source_type = FlagsFile

    def make_source(self, location: GitPath) -> FlagsFile:
        return FlagsFile(location)

    async def find_inputs(self, inspector: SourceInspector, source: FlagsFile) -> Inputs:
        inputs, _ = await inspector.record(read_flags, source)
        return inputs

    async def render(self, context: RenderContext, source: FlagsFile) -> RenderResult:
        sandbox = context.tools.isolation
        checkout = await context.check_out(source.location)

        code = await sandbox.run(read_flags, Reads(checkout.resolve()), source)
        output = await compile_flags(context, code, source.location.path)
        document = await sandbox.run(parse_output, output, source.location.path)
        return RenderResult((document,))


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
    assert app.run(["plan", "--base", "HEAD", "--no-validate", "-o", "json"]) == 0
    return json.loads(capsys.readouterr().out)


@pytest.mark.slow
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
    assert coverage == {"web.flags": "planned", "old.flags": "excluded"}


def test_the_plan_compares_the_output_of_its_tool(capsys: pytest.CaptureFixture[str]) -> None:
    Path("web.flags").write_text("beta=off  # until June")
    _, web = plan(capsys)["plans"]
    (target,) = web["targets"]
    assert target["affected"]
    assert target["hasChanges"] is False


@pytest.mark.parametrize("output", [b"beta", b"beta=\xff"])
def test_invalid_output_is_rejected(output: bytes) -> None:
    with pytest.raises(AgentRejected, match="expected lines such as beta=on"):
        parse_output(output, "web.flags")


def test_a_link_out_of_the_repository_is_not_read(tmp_path: Path) -> None:
    root = tmp_path / "checkout"
    root.mkdir()
    (tmp_path / "secret").write_text("password=canary")
    (root / "web.flags").symlink_to("../secret")
    with pytest.raises(AgentRejected):
        read_flags(Reads(root), FlagsFile(GitPath("web.flags")))


def test_a_directory_of_manifests_does_not_hide_its_files() -> None:
    reader = RepositoryReader(Path.cwd())
    assert not scan_manifests(reader, reader.root, Directory(GitPath("."))).resources
    assert "web.flags needs Flags" in [problem.message for problem in reader.problems]
