"""The action's cache has nothing private, and a pull request can't forge it."""

import asyncio
import hashlib
import io
import os
import subprocess
import sys
import tarfile
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from tests.support.forges.act import STAND_INS
from tests.support.forges.cached_chart import MAIN, PULL, publish_chart
from tests.support.forges.ci_jobs import GITHUB_TOKEN, Branches, make_github, make_github_variables
from tests.support.forges.workflows import ACTION
from tests.support.helm.chart_server import BASIC, CANARY, serve
from tests.support.paths import ROOT
from tests.support.services.github import FakeGithub, Fault, serve_github

STEPS = {
    step.get("id") or step.get("uses", "").split("@")[0]: step for step in ACTION["runs"]["steps"]
}


@dataclass
class Job:
    directory: Path
    github: FakeGithub
    variables: dict[str, str]

    async def run(self, *command: str, **variables: str) -> dict[str, str]:
        """Run a command of the cache, or a script, and return its outputs."""
        if len(command) == 1:
            command = (sys.executable, "-I", f"{ROOT}/tools/action_cache.py", *command)
        (self.directory / "output").write_text("")
        env, directory = self.variables | variables, self.directory / "checkout"
        await asyncio.to_thread(subprocess.run, command, env=env, cwd=directory, check=True)
        return dict(x.split("=", 1) for x in (self.directory / "output").read_text().splitlines())


@pytest.fixture
async def job(tmp_path: Path) -> AsyncIterator[Job]:
    github = make_github("1" * 40)
    (tmp_path / "checkout").mkdir()
    async with serve_github(github) as address:
        variables = make_github_variables(address, tmp_path / "event.json")
        variables |= {"PATH": os.environ["PATH"], "RUNNER_TEMP": str(tmp_path)}
        variables |= {"GITHUB_OUTPUT": f"{tmp_path}/output", "GITHUB_TOKEN": GITHUB_TOKEN}
        variables |= {"MAIN": MAIN, "GITHUB_REF": MAIN, "COMMAND": "none"}
        yield Job(tmp_path, github, variables | {"FILE": "", "DEPLOYMENT": ""})


@pytest.mark.parametrize(
    ("event", "variables", "expected"),
    [
        ("pull_request", {}, "plan restore"),
        ("pull_request_target", {}, "plan restore"),
        ("merge_group", {}, "plan restore"),
        ("push", {"COMMAND": "plan"}, "none save"),
        ("push", {"COMMAND": "plan", "GITHUB_REF": "refs/heads/feature"}, "plan restore"),
        ("schedule", {}, "drift save"),
        ("push", {}, "apply none"),
        ("issue_comment", {}, "apply none"),
        ("issue_comment", {"COMMAND": "drift"}, "drift none"),
        ("pull_request", {"GITEA_ACTIONS": "true"}, "plan none"),
        ("pull_request", {"LOAD_TERRAFORM": "plans"}, "plan none"),
        ("pull_request", {"USES_CACHE": "false"}, "plan none"),
    ],
)
async def test_only_merged_code_saves_the_cache(
    job: Job, event: str, variables: dict[str, str], expected: str
) -> None:
    variables = {"COMMAND": "", "USES_CACHE": "true", "GITHUB_EVENT_NAME": event} | variables
    outputs = await job.run("bash", "-ec", STEPS["job"]["run"], **variables)
    assert f"{outputs['command']} {outputs['cache']}" == expected


async def test_the_key_comes_from_the_default_branch(job: Job) -> None:
    prefix = (await job.run("find", MODE="save"))["prefix"]
    job.github.add_cache(MAIN, f"{prefix}old", age=timedelta(days=3))
    assert await job.run("find", MODE="save") == {"prefix": prefix}
    job.github.add_cache(MAIN, f"{prefix}new")
    job.github.add_cache(PULL, f"{prefix}forged")
    assert await job.run("find", MODE="save") == {}
    assert await job.run("find", MODE="save", COMMAND="drift") == {"prefix": prefix}
    assert await job.run("find", MODE="restore", GITHUB_REF=PULL) == {"key": f"{prefix}new"}
    assert await job.run("find", MODE="restore", FILE="other.yaml") == {"key": ""}
    job.github.add_token("weak", "github-actions[bot]", {"contents": "read"})
    assert await job.run("find", MODE="restore", GITHUB_TOKEN="weak") == {}


@pytest.mark.parametrize("status", [0, 502], ids=["broken connection", "error"])
async def test_a_job_goes_on_if_the_caches_cannot_be_listed(job: Job, status: int) -> None:
    job.github.faults.append(Fault(status=status))
    assert await job.run("find", MODE="restore") == {}


async def test_a_forged_cache_writes_no_file_and_is_ignored(job: Job) -> None:
    victim, forged = job.directory / "victim", job.directory / "caches/forged"
    forged.parent.mkdir()
    victim.write_text("intact")
    members = {
        "link": (tarfile.SYMTYPE, job.directory / "foretell.tar"),
        "hard link": (tarfile.LNKTYPE, job.directory / "foretell.tar"),
        "directory": (tarfile.DIRTYPE, job.directory / "foretell"),
        "file": (tarfile.REGTYPE, victim),
    }
    with tarfile.open(forged, "w:gz") as archive:
        for kind, path in members.values():
            member = tarfile.TarInfo(str(path))
            member.type, member.linkname = kind, str(victim)
            member.size = 6 if member.isfile() else 0
            archive.addfile(member, io.BytesIO(b"forged"))
    options = STEPS["actions/cache/restore"]["env"]
    restore = yaml.safe_load((STAND_INS / "actions/cache/restore/action.yml").read_text())
    script = restore["runs"]["steps"][0]["run"]
    await job.run("bash", "-ec", script, HOME=str(job.directory), KEY=forged.name, **options)
    assert await job.run("unpack", KEY=f"foretell-x-{hashlib.sha256().hexdigest()}") == {}
    assert victim.read_text() == "intact"
    assert not (job.directory / "foretell").exists()


async def test_the_cache_has_providers_and_public_charts_but_nothing_private(
    job: Job, real_tool
) -> None:
    downloads, temporary = job.directory / "foretell-downloads", job.directory
    for name in ("terraform/providers/a/provider", "charts/earlier.tgz", "fingerprints/a.json"):
        (downloads / name).parent.mkdir(parents=True)
        (downloads / name).write_text("" if "provider" in name else CANARY)
    (temporary / "foretell").symlink_to(sys.prefix)
    with serve() as public, serve() as private:
        private.credentials = BASIC
        files = {
            "foretell.yaml": "{}",
            **publish_chart(public, "public"),
            **publish_chart(private, "private"),
        }
        (temporary / "checkout").rmdir()
        Branches(temporary / "checkout", files, {}, {"README.md": ""})
        candidates = temporary / ".config/helm/repositories.yaml"
        candidates.parent.mkdir(parents=True)
        candidates.write_text(
            f"repositories: [{{url: '{private.url}', username: me, password: {CANARY}}}]"
        )
        variables = {"HOME": str(temporary), "HELM_REPOSITORY_CONFIG": str(candidates)}
        variables["PATH"] = f"{real_tool('helm4').parent}:{os.environ['PATH']}"
        outputs = await job.run("fill", PREFIX="a-", FORETELL_DOWNLOAD_TOOLS="false", **variables)
    assert {credentials for _, credentials in private.requests} == {""}
    content = (temporary / "foretell.tar").read_bytes()
    assert CANARY.encode() not in content
    assert outputs == {"key": f"a-{hashlib.sha256(content).hexdigest()}"}
    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        names = [member.name for member in archive if member.isfile()]
    assert "foretell-downloads/terraform/providers/a/provider" in names
    chart = hashlib.sha256(public.pages["/part.tgz"]).hexdigest()  # type: ignore[arg-type]
    assert [x for x in names if x.endswith(".tgz")] == [f"foretell-downloads/charts/{chart}.tgz"]
