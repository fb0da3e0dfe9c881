"""Foretell uploads the same files to HCP Terraform as `terraform plan` does."""

import asyncio
import io
import os
import stat
import subprocess
import tarfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from foretell.system.clock import SystemClock
from foretell.system.net.http_server import serve_app
from tests.support.git import run_git
from tests.support.services.terraform_cloud.faults import Fault
from tests.support.services.terraform_cloud.server import FakeTerraformCloud
from tests.support.services.terraform_cloud.state import Access
from tests.support.terraform.cloud_harness import TOKEN, commit, open_terraform_cloud

CLOUD_BLOCK = "terraform {\n  cloud {}\n}\n"
FILES = (
    *("app/a.tf", "app/b.tf", "app/c.tf", "app/notes.md", "app/run.sh"),
    *("app/legacy/main.tf", "app/legacy/deep/main.tf", "app/legacy/keep/main.tf"),
    *("app/modules/legacy/main.tf", "app/modules/db/main.tf", "app/modules/db/notes.md"),
    *("app/files/legacy", "app/files/a+b.txt", "app/files/aab.txt", "app/files/(1).txt"),
    *("app/files/!x", "app/files/#x", "app/files/with space", "app/files/é.txt", "app/c++/x"),
    *("app/old/.terraform/providers/x", "app/old/.terraform/modules/m/main.tf"),
    *("common/versions.tf", "common/run.sh", "common/db/main.tf", "common/db/notes.md"),
    *("common/db/tests/a.tf", "live/prod/a.tf", "live/prod/tests/a.tf", "live/modules/a.tf"),
)


@dataclass(frozen=True)
class Layout:
    """Additions to `FILES`. Terraform runs in `path`, and `ignore` is its `.terraformignore`."""

    ignore: str | None = None
    links: Mapping[str, str] = field(default_factory=dict)
    files: Mapping[str, str] = field(default_factory=dict)
    path: str = "app"
    working_directory: str = ""


LAYOUTS = {
    "defaults": Layout(),
    "directory-without-slash": Layout("legacy\n"),
    "directory-with-slash": Layout("legacy/\n"),
    "anchors": Layout("/legacy/\n/notes.md\n/modules\n./a.tf\n"),
    "inner-slash": Layout("db/main.tf\nlegacy/deep\n"),
    "star": Layout("legacy/*\n*.md\n"),
    "star-before-a-negation": Layout("legacy/*\n!other\n"),
    "negation-in-a-directory": Layout("legacy/\n!legacy/keep/\n!modules/legacy\n"),
    "last-rule-wins": Layout("!legacy/keep/\nlegacy/\n*.md\n!notes.md\n/notes.md\n"),
    "only-listed-files": Layout("*\n!*.tf\n!files\n"),
    "top-level": Layout("/*\n!/*.tf\n"),
    "double-star": Layout("modules/**/main.tf\n**/deep/**\n/files/**.txt\nleg**cy\n"),
    "classes": Layout("[!a].tf\n[b-b].tf\n?x\n"),
    "negated-class": Layout("/[^a].tf\n"),
    "regular-expression": Layout("a+b.txt\n(1).txt\n(b|c).tf\n"),
    "invalid-rules": Layout("c++/\n[z-a]\n[a\nnotes.md\n"),
    "escapes": Layout("\\!x\n\\#x\na\\+b.txt\n\\(1\\).txt\n\\w.tf\n"),
    "spaces": Layout("# a.tf\r\n\r\n  b.tf  \r\n\tlegacy/\r\nwith space\r\nc.tf # old\r\né.txt"),
    "only-lf-ends-a-line": Layout("a.tf\rb.tf\nc.tf\fnotes.md\n"),
    "byte-order-mark": Layout("\ufefflegacy/\nnotes.md\n"),
    "negated-default": Layout("!.terraform/\n.terraform/modules/\n"),
    "code-named-like-state": Layout(files={"app/s3.tfstate.tf": "", "app/a.tfstate.d/b.tf": ""}),
    "nested-ignore-file": Layout(files={"app/legacy/.terraformignore": "*\n"}),
    "linked-ignore-file": Layout(
        links={"app/.terraformignore": "files/rules"}, files={"app/files/rules": "legacy/\n"}
    ),
    "links-inside": Layout(
        "legacy/\nalias/\nhidden\n",
        {
            "app/files/a": "../a.tf",
            "app/alias": "modules/db",
            "app/hidden": "modules",
            "app/to-excluded": "legacy/main.tf",
            "app/dangling": "nowhere",
        },
    ),
    "links-to-files-outside": Layout(
        "versions.tf\nexcluded\n",
        {
            "app/v.tf": "../common/versions.tf",
            "app/files/script": "../../common/run.sh",
            "app/chain.tf": "../common/next.tf",
            "common/next.tf": "db/main.tf",
            "app/second.tf": "v.tf",
            "app/excluded": "../common/run.sh",
        },
    ),
    "links-to-directories-outside": Layout(
        links={
            "app/db": "../common/db",
            "app/modules/all": "../../common",
            "common/db/versions.tf": "../versions.tf",
            "common/db/same.tf": "main.tf",
            "app/through.tf": "db/main.tf",
        }
    ),
    "rules-in-a-linked-directory": Layout("db/\n/tests/\n*.md\n", {"app/db": "../common/db"}),
    "working-directory": Layout(
        "a.tf\n",
        links={"app/v.tf": "../common/versions.tf", "app/db": "../common/db"},
        files={".terraformignore": "/live/\n/app/b.tf\n"},
        working_directory="app",
    ),
    "deep-working-directory": Layout(path="live/prod", working_directory="./live/prod/"),
    "working-directory-ends-the-path": Layout(
        links={"live/prod/v.tf": "../../common/versions.tf", "live/prod/m": "../modules"},
        files={"live/.terraformignore": "tests/\n", ".terraformignore": "modules/\n"},
        path="live/prod",
        working_directory="prod",
    ),
    "working-directory-below-the-path": Layout(path="live", working_directory="prod"),
    "working-directory-is-a-dot": Layout(working_directory="."),
    "working-directory-is-a-link": Layout(
        links={"current": "live/prod"}, path="", working_directory="current"
    ),
}


def write_layout(repository: Path, layout: Layout) -> None:
    files = {name: f"# {name}\n" for name in FILES}
    files |= {os.path.join(layout.path, "cloud.tf"): CLOUD_BLOCK, **layout.files}
    if layout.ignore is not None:
        files[os.path.join(layout.path, ".terraformignore")] = layout.ignore

    for name, text in files.items():
        file = repository / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(text.encode())
        file.chmod(0o755 if name.endswith(".sh") else 0o644)
    for name, target in layout.links.items():
        (repository / name).symlink_to(target)


def describe_entries(archive: bytes) -> dict[str, str]:
    """Return the files and links. Directories don't count: the server creates them as needed."""
    entries = {}
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        for entry in tar:
            if entry.issym():
                entries[entry.name] = f"link to {entry.linkname}"
            elif file := tar.extractfile(entry):
                entries[entry.name] = f"{stat.filemode(entry.mode)} {file.read()!r}"
    return entries


@pytest.fixture(scope="module")
def data_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Share the result of `init`, which only records the empty `cloud` block."""
    return tmp_path_factory.mktemp("terraform") / "data"


async def upload_with_terraform(
    terraform: Path, directory: Path, working_directory: str, *, home: Path, data_dir: Path
) -> bytes:
    """Return the archive that `terraform plan` uploads from `directory`."""
    cloud = FakeTerraformCloud(SystemClock(), {TOKEN: Access.ADMIN})
    cloud.add("acme", "web").working_directory = working_directory
    cloud.faults.append(Fault("POST", "/runs$", 422))  # ends Terraform after the upload

    async with serve_app(cloud, "127.0.0.1", 0) as address:
        cloud.state.archivist = address
        host = address.removeprefix("http://")
        # The block `host` replaces service discovery, which needs TLS.
        (home / ".terraformrc").write_text(
            f'host "{host}" {{\n  services = {{ "tfe.v2" = "{address}/api/v2/" }}\n}}\n'
            f'credentials "{host}" {{\n  token = "{TOKEN}"\n}}\n'
        )
        environment = {
            "HOME": str(home),
            "CHECKPOINT_DISABLE": "1",
            "TF_DATA_DIR": str(data_dir),
            "TF_CLOUD_HOSTNAME": host,
            "TF_CLOUD_ORGANIZATION": "acme",
            "TF_WORKSPACE": "web",
        }
        for command in ("plan",) if data_dir.exists() else ("init", "plan"):
            process = await asyncio.to_thread(
                subprocess.run,
                [str(terraform), command, "-input=false", "-no-color"],
                cwd=directory,
                env=environment,
                capture_output=True,
                text=True,
                check=False,
            )
            assert process.returncode == 0 or cloud.find_calls("POST", "/runs"), process.stderr

    (version,) = cloud.state.configuration_versions.values()
    return version.content


@pytest.mark.parametrize("layout", LAYOUTS.values(), ids=LAYOUTS)
async def test_the_upload_equals_that_of_terraform(
    real_tool: Callable[[str], Path], tmp_path: Path, data_dir: Path, layout: Layout
) -> None:
    terraform = real_tool("terraform")
    async with open_terraform_cloud(tmp_path) as harness:
        run_git(harness.repository, "rm", "-rq", ".")
        write_layout(harness.repository, layout)
        harness.sha = commit(harness.repository)
        expected = await upload_with_terraform(
            terraform,
            harness.repository / layout.path,
            layout.working_directory,
            home=tmp_path,
            data_dir=data_dir,
        )

        harness.workspace.working_directory = layout.working_directory
        await harness.plan(repository={"url": ".", "path": layout.path})

    uploaded = harness.fake.runs[0].configuration_version.content
    assert describe_entries(uploaded) == describe_entries(expected)
