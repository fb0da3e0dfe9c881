"""Which files of a directory Flux and kubectl read."""

from pathlib import Path

import pytest

from foretell.errors import AgentRejected
from foretell.kubernetes.kustomize.prepare import prepare_directory
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.specs import Artifact, Directory, GitPath
from foretell.kubernetes.sources.steps import StepContext
from foretell.system.reads import Reads
from tests.support.git import Files, write_files
from tests.support.kubernetes.gitops import manifest

NAMES = [".gitops.yaml", ".sops.yaml", ".yaml", "a.yaml", "b.json", "old/a.yaml", "old/b.yml"]
FILES = {f"apps/{name}": manifest("Service", "web") for name in NAMES}


def list_files(root: Path, files: Files, artifact: Artifact | None) -> str:
    write_files(root, {**FILES, **files})
    source = Directory(GitPath("apps", artifact=artifact))
    result = prepare_directory(StepContext(Reads(root), ()), source, root=root)
    assert isinstance(result, RenderResult)
    return " ".join(document.file.removeprefix("apps/") for document in result.documents)


def test_kubectl_reads_hidden_files(tmp_path: Path) -> None:
    assert list_files(tmp_path, {".sourceignore": "*"}, None).split() == NAMES


@pytest.mark.parametrize(
    ("files", "artifact", "expected"),
    [
        (
            {"apps/link.yaml": Path("a.yaml")},
            Artifact(),
            ".gitops.yaml .yaml a.yaml old/a.yaml old/b.yml",
        ),
        (
            {"docs/.sourceignore": "x"},
            Artifact(ignore=""),
            ".gitops.yaml .sops.yaml .yaml a.yaml old/a.yaml old/b.yml",
        ),
        ({".sourceignore": "# b.yml\r\n.*\r\na.yaml \r\n"}, Artifact(), "old/b.yml"),
        ({"apps/.sourceignore": ".*\n/a.yaml"}, Artifact(), "old/a.yaml old/b.yml"),
        ({".sourceignore": ".*\nold/\na.yaml/"}, Artifact(), "a.yaml"),
        ({".sourceignore": ".*\na.yaml\n**//b.yml"}, Artifact(), "old/b.yml"),
        ({".sourceignore": "*.y*ml", "apps/old/.sourceignore": "![^a]*"}, Artifact(), "old/b.yml"),
        ({".sourceignore": "!a.yaml"}, Artifact(ignore="/*\n!/apps/**/b.*"), "old/b.yml"),
        (
            {".sourceignore": "a.yaml"},
            Artifact(sparse_directories=("apps/old",)),
            "old/a.yaml old/b.yml",
        ),
        (
            {"apps/kustomization.yaml": "", "apps/old/Kustomization": ""},
            Artifact(".*\n?ustom*"),
            "a.yaml old/a.yaml old/b.yml",
        ),
    ],
    ids=[
        "defaults",
        "no defaults",
        "names",
        "anchor",
        "directory",
        "empty segment",
        "nearest",
        "spec",
        "sparse",
        "kustomization",
    ],
)
def test_flux_reads_the_yaml_files_of_the_artifact(
    tmp_path: Path, files: Files, artifact: Artifact, expected: str
) -> None:
    assert list_files(tmp_path, files, artifact) == expected


@pytest.mark.parametrize(
    ("files", "artifact", "message"),
    [
        ({}, Artifact(ignore="apps"), "apps isn't in Flux's artifact"),
        ({}, Artifact(sparse_directories=("apps", "x")), "sparse checkout dir 'x' does not exist"),
        ({"apps/kustomization.yaml": "resources: [a.yaml]"}, Artifact("a.*"), "apps/a.yaml isn't"),
        (
            {"apps/kustomization.yaml": "resources: [new/a.yaml]", "apps/new": Path("old")},
            Artifact(),
            "apps/new/a.yaml isn't in Flux's artifact",
        ),
        ({"apps/kustomization.yaml": "helmCharts: [{name: a}]"}, Artifact(), "--enable-helm"),
        ({"apps/kustomization.yaml": "generators: [a.yaml]"}, Artifact(), "plugins disabled"),
    ],
)
def test_what_flux_cannot_build_is_an_error(
    tmp_path: Path, files: Files, artifact: Artifact, message: str
) -> None:
    with pytest.raises(AgentRejected, match=message):
        list_files(tmp_path, files, artifact)


def test_the_files_with_rules_are_inputs(tmp_path: Path) -> None:
    write_files(tmp_path, FILES | {"docs/.sourceignore": "x"})
    reads = Reads(tmp_path.resolve())
    source = Directory(GitPath("apps", artifact=Artifact()))
    prepare_directory(StepContext(reads, ()), source, root=tmp_path, records_inputs=True)
    assert {".sourceignore", "apps/old/.sourceignore", "docs/.sourceignore"} <= reads.paths
