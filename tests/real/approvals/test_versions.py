"""Plan and apply each stack with the real version that it pins."""

import json
import os
import re
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest

from tests.real.approvals.shortcuts import deploy_by_hand, rewind_afterwards
from tests.support.terraform.http_backend import StateServer, serve_state
from tests.support.terraform.team import LIST, Team, backend, resource

OLD = "1.9.1"
NEW = "1.11.5"
ATLANTIS = """\
projects:
  - {dir: live/dev/web, terraform_distribution: opentofu, terraform_version: v%s}
"""
PINS = {
    "live/dev/db/.opentofu-version": "%s\r\n",
    "atlantis.yaml": ATLANTIS,
}
OVERRIDE = LIST[:-2] + ", overrides: {db: {jobAgentConfig: {bin: %s}}}}\n"
DEPLOYMENTS = """\
jobAgents: [{name: tf, type: terraform, config: {bin: %s, repository: {url: ., path: live/dev/db}}}]
environments: [{name: dev}]
resources: [{identifier: main}]
deployments: [{name: db}]
"""


@pytest.fixture
def tools(team: Team, real_tool, tmp_path: Path, monkeypatch) -> Path:
    """Put the new version on PATH as `tofu`, and both under their versions."""
    directory = tmp_path / "bin"
    directory.mkdir()
    for name in ("tofu", f"tofu{NEW}"):
        (directory / name).symlink_to(real_tool("tofu"))
    (directory / f"tofu-{OLD}").symlink_to(real_tool("tofu-old"))
    monkeypatch.delenv("FORETELL_TERRAFORM")
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("PATH", f"{directory}:/usr/bin:/bin")
    return directory


def read_writer(team: Team, state: str) -> str:
    version: str = json.loads((team.states / state).read_text())["terraform_version"]
    return version


def make_hash_options(team: Team) -> dict[str, str]:
    """Return each stack's options for an apply of its current plan."""
    options = {}
    for plan in json.loads(team.shop.run("plan --all -o json", only_stdout=True))["plans"]:
        plan_hash = plan["targets"][0]["agents"][0]["results"][0]["contentHash"]
        options[plan["deployment"]["slug"]] = (
            f"--key-env FORETELL_PLAN_KEY --expect-plan {plan_hash}"
        )
    return options


def require(version: str) -> str:
    return f'terraform {{ required_version = "{version}" }}\n'


def test_an_upgrade_is_one_pull_request(team: Team, tools: Path) -> None:
    """`db` and `web` each have one of the `PINS`, and `dns` has none."""
    for name in ("db", "web", "dns"):
        team.write(name)
    for file, text in PINS.items():
        team.stacks.write(file, text % OLD)
    team.deploy()
    assert [read_writer(team, name) for name in ("db", "web", "dns")] == [OLD, OLD, NEW]

    for file, text in PINS.items():
        team.stacks.write(file, text % NEW)
    comment = team.merge()
    team.shop.run("apply")

    assert re.search("### Foretell: terraform `version.* db and web", comment), comment
    assert re.findall(r"-tofu (.*)\n\+tofu (.*)", comment) == [(OLD, NEW)]
    assert "dns" not in comment
    assert "ot covered" not in comment
    assert "🚀" not in comment

    for name in ("db", "web"):
        team.shop.append(f"live/dev/{name}/main.tf", resource("cache"))
    team.merge()
    log = team.shop.run("apply")
    for file in PINS:
        assert f"{file} pins tofu {NEW}" in log
    assert [read_writer(team, name) for name in ("db", "web")] == [NEW, NEW]


def test_a_comment_names_the_versions_of_a_provider(team: Team) -> None:
    lock = 'provider "registry.opentofu.org/hashicorp/random" {\n  version = "%s"\n}\n'
    team.write("db", "# no resources\n")
    team.stacks.write("live/dev/db/.terraform.lock.hcl", lock % "3.6.0")
    team.github.push()

    team.stacks.write("live/dev/db/.terraform.lock.hcl", lock % "3.7.2")
    comment = team.merge()

    assert "-hashicorp/random 3.6.0\n+hashicorp/random 3.7.2" in comment
    assert "No changes" not in comment
    assert "Up to date" in team.shop.run("apply")
    assert "🚀" not in comment


def test_each_side_runs_with_its_own_version(team: Team, tools: Path) -> None:
    team.write("db", require(OLD) + resource("db"))
    team.deploy()
    assert read_writer(team, "db") == OLD
    team.shop.append("live/dev/db/main.tf", resource("pending"))
    team.github.push()

    team.write("db", require(NEW) + resource("pending"))
    assert "also planned on the base" in team.shop.run("plan")

    (tools / f"tofu-{OLD}").unlink()
    output = team.shop.run("plan")
    assert "also planned on the base" not in output
    assert "its version of the tool isn't installed" in " ".join(output.split())


@pytest.mark.parametrize(
    ("inventory", "new_bin"),
    [(OVERRIDE, "TOOLS/tofu"), (DEPLOYMENTS, f"tofu{NEW}")],
    ids=["discovered", "listed"],
)
def test_a_pull_request_changes_bin(team: Team, tools: Path, inventory: str, new_bin: str) -> None:
    team.stacks.write("foretell.yaml", inventory % f"tofu-{OLD}")
    team.write("db", require(OLD) + resource("db"))
    deploy_by_hand(team, "db", tool=tools / f"tofu-{OLD}")

    team.stacks.write("foretell.yaml", inventory % new_bin.replace("TOOLS", str(tools)))
    team.write("db", require(NEW) + resource("replica"))
    assert f"tofu {OLD}" in team.shop.run("plan")
    comment = team.merge()
    assert f"tofu {OLD}" in team.shop.run("plan --base HEAD~ --head HEAD")
    team.shop.run("apply")

    assert f"-tofu {OLD}\n+tofu {NEW}" in comment
    assert "base config" not in comment
    assert (team.list_resources("db"), read_writer(team, "db")) == (["replica"], NEW)


@pytest.mark.parametrize("executable", ["REPOSITORY/bin/tofu", "tofu1.0.0", "./bin/tofu"])
def test_a_pull_request_cannot_run_its_own_executable(
    team: Team, tools: Path, tmp_path: Path, executable: str, monkeypatch
) -> None:
    team.write("db")
    team.github.push()
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{Path.cwd()}/bin")
    for name in ("bin/tofu", "bin/tofu1.0.0"):
        team.stacks.write(name, f"#!/bin/sh\ntouch {tmp_path}/ran\n")
        Path(name).chmod(0o755)
    team.stacks.write("live/dev/db/.opentofu-version", "1.0.0")
    team.stacks.write("foretell.yaml", OVERRIDE % executable.replace("REPOSITORY", str(Path.cwd())))

    team.github.open(2, code=1)

    assert "which isn't installed" in "".join(team.github.read(2))
    assert not (tmp_path / "ran").exists()


def test_a_stack_without_its_version_does_not_run(team: Team, tools: Path) -> None:
    team.write("db")
    team.stacks.write(".tool-versions", f"opentofu {OLD}\n")
    team.merge()
    by_hash = f"apply live/dev/db {make_hash_options(team)['db']}"
    (tools / f"tofu-{OLD}").unlink()

    for command in ("plan --all", "apply", by_hash):
        output = " ".join(team.shop.run(command, 1).split())
        assert f".tool-versions pins tofu {OLD}, which isn't installed (found: {NEW})" in output
        assert f"install opentofu {OLD}" in output
    assert not (team.states / "db").exists()


def test_another_tool_in_a_pin_file_affects_no_stack(team: Team, tools: Path) -> None:
    team.write("db")
    team.stacks.write(".tool-versions", f"opentofu {OLD}\n")
    team.github.push()

    team.shop.append(".tool-versions", "nodejs 22.1.0\n")

    plans = json.loads(team.shop.run("plan -o json", only_stdout=True))["plans"]
    assert [target["affected"] for target in plans[0]["targets"]] == [False]


def test_an_explicit_executable_wins_and_is_named(team: Team) -> None:
    team.write("db")
    team.stacks.write(".terraform-version", "1.5.7\n")

    comment = team.merge()

    note = f"pins terraform 1.5.7, but `bin` or FORETELL_TERRAFORM selects tofu {NEW}"
    assert note in comment.replace("\\", "")
    assert note in team.shop.run("apply")
    assert read_writer(team, "db") == NEW


def test_an_apply_does_not_download_opentofu(team: Team, tools: Path) -> None:
    team.stacks.write("foretell.yaml", OVERRIDE % "tofu")
    team.github.push()
    team.write("db")
    team.merge_unchecked(is_planned=False)
    (tools / "tofu").unlink()

    assert "tofu not found: install it on PATH" in team.shop.run("apply", 1)


# An approval covers the pin


def test_a_pushed_pin_voids_the_review_and_the_hash(team: Team, tools: Path) -> None:
    """Each stack has a parent directory of its own, so the pin isn't among its files."""
    pins = {
        "changed": (f"opentofu {NEW}", f"opentofu {OLD}"),
        "added": ("", f"opentofu {OLD}"),
        "removed": (f"opentofu {OLD}", ""),
    }
    paths = {f"{name}/*": ["dev"] for name in pins}
    team.stacks.write("foretell.yaml", json.dumps({"discovery": {"stacks": {"paths": paths}}}))
    for name, (reviewed, _) in pins.items():
        team.stacks.write(f"{name}/.tool-versions", reviewed)
    team.github.push()
    for name in pins:
        team.stacks.write(f"{name}/dev/main.tf", backend(team.states / name) + resource(name))
    team.merge()
    options = make_hash_options(team)

    for name, (_, pushed) in pins.items():
        team.stacks.write(f"{name}/.tool-versions", pushed)
    team.github.push()
    team.shop.run("apply", None)

    comments = "".join(team.github.read(1))
    for name in pins:
        assert re.search(f"{name} / dev.*without a pull request changed the version pin", comments)
        assert "version pin: changed" in team.shop.run(f"apply {name}/dev {options[name]}", None)
        assert not (team.states / name).exists()


def test_a_reaction_covers_the_pin_but_not_the_patch(team: Team, tools: Path) -> None:
    team.write("db")
    team.stacks.write(".tool-versions", f"opentofu {NEW}")
    team.merge_unchecked(reviewer=None)
    team.shop.run("apply", None)
    team.github.react(1)

    team.stacks.write(".tool-versions", "opentofu 1")
    team.github.push()
    team.shop.run("apply", None)
    assert not (team.states / "db").exists()

    team.github.react(1)
    for name in ("tofu", f"tofu{NEW}"):
        (tools / name).unlink()
    team.shop.run("apply")
    assert read_writer(team, "db") == OLD


def test_only_an_approved_merge_of_the_pin_keeps_a_review(team: Team, tools: Path) -> None:
    team.write("db")
    team.stacks.write(".tool-versions", f"opentofu {OLD}\n")
    deploy_by_hand(team, "db", tool=tools / f"tofu-{OLD}")
    team.shop.append("live/dev/db/main.tf", resource("cache"))
    team.propose()

    team.stacks.write(".tool-versions", f"opentofu {NEW}\n")
    team.merge()
    team.shop.append(".tool-versions", "nodejs 22.1.0\n")
    team.github.push()
    team.github.merge(1)

    with rewind_afterwards(team.github):
        fake = team.github.fake
        fake.pull(fake.repo("acme/shop"), 2).reviews.clear()
        team.shop.run("apply", None)
        assert (team.list_resources("db"), read_writer(team, "db")) == (["db"], OLD)

    team.shop.run("apply")
    assert (team.list_resources("db"), read_writer(team, "db")) == (["cache", "db"], NEW)


def test_a_revert_that_keeps_the_pin_does_not_undo_a_merge(team: Team, tools: Path) -> None:
    team.write("db")
    team.stacks.write(".tool-versions", f"opentofu {OLD}\n")
    deploy_by_hand(team, "db", tool=tools / f"tofu-{OLD}")
    team.shop.append("live/dev/db/main.tf", resource("cache"))
    team.stacks.write(".tool-versions", f"opentofu {NEW}\n")
    team.merge_unchecked(reviewer=None)

    team.write("db")
    team.stacks.write("live/dev/db/queue.tf", resource("queue"))

    assert "unapproved changes from pull request 1" in team.propose()


# Comments that commit e59dd4387 has signed for a pinned stack

RELEASED = json.loads(Path(__file__).with_name("released_comments.json").read_text())


@pytest.fixture
def released_state(team: Team, tools: Path, monkeypatch) -> Iterator[StateServer]:
    """Start a history whose commits are the same in each run, with a stack in the work tree."""
    for name in ("GIT_AUTHOR_DATE", "GIT_COMMITTER_DATE"):
        monkeypatch.setenv(name, "@1000000000 +0000")
    team.stacks.git("update-ref", "-d", "refs/heads/main")
    team.stacks.write("foretell.yaml", LIST.replace("{paths", "{env: [TF_HTTP_ADDRESS], paths"))
    team.stacks.write(".tool-versions", f"opentofu {OLD}\n")
    team.github.push()

    team.stacks.write("live/dev/db/main.tf", 'terraform {\nbackend "http" {}\n}\n' + resource("db"))
    with serve_state() as server:
        monkeypatch.setenv("TF_HTTP_ADDRESS", server.url)
        yield server


def post_released(team: Team, name: str) -> None:
    team.github.fake.add_comment("acme/shop", 1, "github-actions[bot]", RELEASED[name])


@pytest.mark.parametrize("event", ["nothing", "another plan job"])
def test_a_released_review_still_counts(
    team: Team, released_state: StateServer, event: str
) -> None:
    fake = team.github.fake
    team.github.open(1, is_planned=False, reviewer=None)
    post_released(team, "plan")
    pull = fake.pull(fake.repo("acme/shop"), 1)
    (comment,) = fake.list_comments("acme/shop", 1)
    comment.created_at = comment.updated_at = comment.created_at - timedelta(hours=2)
    pull.reviews.append(("kim", "APPROVED", pull.sha, comment.created_at + timedelta(hours=1)))

    if event == "another plan job":
        assert team.github.plan_again(1, {}) != RELEASED["plan"]
    team.github.merge(1)
    team.shop.run("apply")

    assert json.loads(released_state.state)["terraform_version"] == OLD


def test_a_released_request_still_counts(team: Team, released_state: StateServer) -> None:
    team.merge_unchecked(is_planned=False, reviewer=None)
    for name in ("plan", "report", "request"):
        post_released(team, name)

    team.shop.run("apply", 2)
    _, report, request = team.github.read(1)
    assert request.partition("plan ")[2][:8] in report

    team.github.react(1)
    team.shop.run("apply")

    assert json.loads(released_state.state)["terraform_version"] == OLD
