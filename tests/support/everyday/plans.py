"""Plan a change from the command line, on a laptop and as a pull request."""

import asyncio
import json
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import jsonschema_rs
import msgspec
import pytest

from foretell.cli.app import run
from foretell.model.diagnostic import Diagnostic
from foretell.model.status.changed_file import Coverage
from foretell.reasons import Reason
from foretell.report.document.decoding import read_commit_report
from foretell.report.markdown.commit import format_commit_comment
from tests.support.everyday.routes import URL
from tests.support.forges.ci_jobs import (
    GITHUB_TOKEN,
    Branches,
    make_github,
    make_github_variables,
    write_event,
)
from tests.support.git import Files
from tests.support.paths import ROOT
from tests.support.services.github import serve_github

_MAX_UNCUT_COMMENT = 20_000


def validate_plan_output(document: Any) -> None:
    """Fail unless the output of a local plan matches the published JSON Schema."""
    _load_validator().validate(document)


@cache
def _load_validator() -> jsonschema_rs.Draft202012Validator:
    schema = json.loads((ROOT / "docs" / "reference" / "plan.schema.json").read_text())
    return jsonschema_rs.Draft202012Validator(schema)


def list_diagnostics(*targets: Any) -> list[Diagnostic]:
    """Return the diagnostics of targets from a JSON report, including pre-existing ones."""
    agents = (agent for target in targets for agent in target["agents"])
    return [
        Diagnostic(
            msgspec.convert(entry["reason"], Reason),
            entry["detail"],
            entry["subject"],
            entry["preexisting"],
        )
        for agent in agents
        for entry in agent["diagnostics"]
    ]


def get_diagnostic(reason: Reason, *targets: Any) -> Diagnostic:
    """Return the only distinct diagnostic with this reason in targets from a JSON report."""
    diagnostics = list_diagnostics(*targets)
    matches = {diagnostic for diagnostic in diagnostics if diagnostic.reason is reason}
    assert len(matches) == 1, diagnostics
    return matches.pop()


@dataclass(frozen=True)
class Run:
    """The exit code, the JSON of a local or a stored plan, the log and the comment."""

    code: int
    document: dict[str, Any]
    log: str
    comment: str = ""

    @property
    def plans(self) -> list[Any]:
        return self.document.get("plans", [self.document])

    @property
    def risk(self) -> str:
        return str(self.document["risk"])

    @property
    def targets(self) -> list[Any]:
        return [target for plan in self.plans for target in plan["targets"] if target["affected"]]

    @property
    def changes(self) -> list[Any]:
        diffs = (target.get("diff") or {} for target in self.targets)
        changes = (change for diff in diffs for change in diff.get("resources") or ())
        return [change for change in changes if change["action"] != "no-op"]

    @property
    def findings(self) -> list[Any]:
        return [finding for target in self.targets for finding in target["findings"]]

    @property
    def diagnostics(self) -> list[Diagnostic]:
        return list_diagnostics(*self.targets)

    @property
    def reasons(self) -> set[Reason]:
        """The reasons of all diagnostics, including pre-existing ones."""
        return {diagnostic.reason for diagnostic in self.diagnostics}

    @property
    def changed_files(self) -> dict[str, Any]:
        """The entries of `changedFiles`, by path."""
        return {file["path"]: file for file in self.document["changedFiles"]}

    @property
    def uncovered_paths(self) -> list[str]:
        files = self.changed_files.values()
        return [file["path"] for file in files if file["coverage"] == Coverage.NOT_COVERED]

    @property
    def messages(self) -> str:
        return "\n".join(target["message"] or "" for target in self.targets)

    @property
    def text(self) -> str:
        """All that it has printed or posted."""
        return json.dumps(self.document) + self.log + self.comment

    def get_diagnostic(self, reason: Reason) -> Diagnostic:
        """Return the only distinct diagnostic with this reason."""
        return get_diagnostic(reason, *self.targets)


@dataclass(frozen=True)
class Shop:
    """Makes a repository with a pull request, and plans it."""

    directory: Path
    monkeypatch: pytest.MonkeyPatch
    capsys: pytest.CaptureFixture[str]

    def propose(self, files: Files, edits: Files, upstream: Files | None = None) -> Branches:
        """Make the repository, and enter it. The target branch's last commit is `upstream`."""
        branches = Branches(self.directory / "shop", files, {}, upstream or {})
        branches.git("remote", "add", "origin", URL)
        branches.git("checkout", "-B", "feature", "main")
        branches.head = branches.commit(edits)
        self.monkeypatch.chdir(branches.directory)
        return branches

    async def plan(self, files: Files, edits: Files, *options: str) -> Run:
        """Make a repository with `files`, and plan a pull request with `edits`."""
        return await self.plan_pull_request(self.propose(files, edits), *options)

    async def plan_on_laptop(self, *options: str) -> Run:
        return await self._plan("--base", "main", "--head", "HEAD", *options)

    async def plan_work_tree(self, *options: str) -> Run:
        return await self._plan("--base", "main", *options)

    async def plan_pull_request(self, branches: Branches, *options: str) -> Run:
        github, event = make_github(branches.head), self.directory / "event.json"
        write_event(event, branches.head)
        async with serve_github(github) as address:
            with self.monkeypatch.context() as patch:
                variables = make_github_variables(address, event) | {"GITHUB_TOKEN": GITHUB_TOKEN}
                for name, value in variables.items():
                    patch.setenv(name, value)
                result = await self._plan("--local", "--comment", *options)
        comment = "".join(comment.body for comment in github.comments.values())
        if 0 < len(comment) < _MAX_UNCUT_COMMENT:  # a loaded report formats like the original
            loaded = format_commit_comment(read_commit_report(result.document), has_hashes=False)
            assert set(loaded.splitlines()) <= set(comment.splitlines())
        return Run(result.code, result.document, result.log, comment)

    async def _plan(self, *options: str) -> Run:
        code = await asyncio.to_thread(run, ["plan", *options, "-o", "json"])
        output = self.capsys.readouterr()
        assert output.out, output.err
        document = json.loads(output.out)
        validate_plan_output(document)
        return Run(code, document, output.err)


def make_shop(
    directory: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Shop:
    """Return a shop with its own cache, outside of any CI system."""
    monkeypatch.setenv("FORETELL_DATA_DIR", str(directory / "data"))
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(directory / "cache"))
    for name in ("GITHUB_ACTIONS", "GITEA_ACTIONS", "GITLAB_CI"):
        monkeypatch.delenv(name, raising=False)
    return Shop(directory, monkeypatch, capsys)
