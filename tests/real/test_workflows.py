"""The workflows in the docs and in `.github` are valid, and keep credentials apart."""

import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from tests.ci_jobs import read_component
from tests.real.action_runner import PROJECT, evaluate, expand_expressions, read_documented_workflow

WORKFLOW = read_documented_workflow("Terraform")


def test_actionlint_accepts_all_workflows(
    real_program: Callable[[str], Path], tmp_path: Path
) -> None:
    # As a local action, its inputs and outputs are checked too.
    (tmp_path / "action.yml").symlink_to(PROJECT / "action.yml")
    (tmp_path / ".git").mkdir()
    folder = tmp_path / ".github/workflows"
    folder.mkdir(parents=True)
    for heading in ("GitHub Actions", "Gitea and Forgejo", "Terraform"):
        text = re.sub(r"\S*OWNER/foretell@COMMIT", "./", read_documented_workflow(heading))
        (folder / f"{heading}.yml").write_text(text)
    merge = (PROJECT / "docs/guides/updates.md").read_text().split("```")[1].removeprefix("yaml")
    (folder / "merge.yml").write_text(merge.replace("OWNER/foretell@COMMIT", "./"))
    for workflow in PROJECT.glob(".github/workflows/*.yml"):
        (folder / workflow.name).write_text(workflow.read_text())
    process = subprocess.run([real_program("actionlint")], cwd=tmp_path, capture_output=True)
    assert process.returncode == 0, (process.stdout + process.stderr).decode()


def test_the_workflow_for_terraform_is_short() -> None:
    lines = WORKFLOW.splitlines()
    assert len(lines) <= 30
    assert max(map(len, lines)) <= 100
    assert not re.search(r"\{[^}\n]*: \{", WORKFLOW), "flow style must not be nested"


@pytest.mark.parametrize(
    ("event", "comment", "environment", "group"),
    [
        ("pull_request", "", "", "foretell-refs/pull/7/merge"),
        ("push", "", "apply", "foretell-refs/heads/main"),
        ("issue_comment", "foretell apply", "apply", "foretell-refs/heads/main"),
        ("issue_comment", "Looks good", None, None),
        ("schedule", "", "", "foretell-daily"),
    ],
)
def test_only_an_apply_gets_the_credentials_that_write(
    event: str, comment: str, environment: str | None, group: str | None
) -> None:
    job = yaml.safe_load(WORKFLOW)["jobs"]["foretell"]
    context = {
        "github.event_name": event,
        "github.event.comment": comment,
        "github.event.comment.body": comment,
        "github.event.schedule": "daily" if event == "schedule" else "",
        "github.ref": "refs/pull/7/merge" if event == "pull_request" else "refs/heads/main",
    }
    actual = [expand_expressions(job[key], context) for key in ("environment", "concurrency")]
    assert (actual if evaluate(job["if"], context) else [None, None]) == [environment, group]


@pytest.mark.parametrize(
    ("terraform", "source", "branch", "environments"),
    [
        ("false", "merge_request_event", "", ["foretell/plan"]),
        ("false", "push", "main", []),
        ("false", "schedule", "main", []),
        ("true", "merge_request_event", "", ["", "foretell/plan"]),
        ("true", "push", "main", ["foretell/apply"]),
        ("true", "push", "feature", []),
        ("true", "schedule", "main", ["foretell/drift"]),
    ],
)
def test_the_component_runs_the_jobs_of_each_pipeline(
    terraform: str, source: str, branch: str, environments: list[str]
) -> None:
    variables = {
        "ci.PIPELINE_SOURCE": source,
        "ci.COMMIT_BRANCH": branch,
        "ci.DEFAULT_BRANCH": "main",
        "ci.MERGE_REQUEST_TARGET_BRANCH_PROTECTED": "true",
    }
    actual = []
    for job in read_component(terraform=terraform).values():
        for rule in job["rules"]:  # the first match decides
            if evaluate(rule["if"].replace("$CI_", "ci.").replace('"', "'"), variables):
                if rule.get("when") != "never":
                    actual.append(job.get("environment", {}).get("name", ""))
                break
    assert actual == environments


def test_the_projects_own_actions_are_pinned_by_commit() -> None:
    files = [PROJECT / "action.yml", *PROJECT.glob(".github/workflows/*.yml")]
    actions = [name for file in files for name in re.findall(r"uses: (\w.*)", file.read_text())]
    assert len(actions) > 10
    assert [name for name in actions if not re.search(r"@[0-9a-f]{40} # v\d", name)] == []
