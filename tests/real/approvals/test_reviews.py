"""A review covers only what its pull request causes."""

import json
import shutil
from collections.abc import Callable

import pytest

from tests.support.terraform.team import LIST, Team, backend, resource

UNPROVEN = "may not be the reason"


def edit_state(
    team: Team, state: str, name: str, edit: Callable[[dict[str, object]], None]
) -> None:
    document = json.loads((team.states / state).read_text())
    (entry,) = (entry for entry in document["resources"] if entry["name"] == name)
    edit(entry["instances"][0])
    (team.states / state).write_text(json.dumps(document))


def assert_needs_reaction(team: Team, comment: str, state: str) -> None:
    """Check that the comment announces a 🚀, and that the state changes only after one."""
    before = (team.states / state).read_text()
    assert "A review doesn't approve" in comment
    assert "a review isn't enough" in team.shop.run("apply", 2)
    assert (team.states / state).read_text() == before

    team.github.react(team.number)
    team.shop.run("apply")
    assert (team.states / state).read_text() != before


# Deletions


def test_a_review_covers_the_deletions_of_ordinary_work(team: Team) -> None:
    stamp = resource("stamp", "triggers_replace = [timestamp()]") + resource("broken")
    reader = (
        f'data "terraform_remote_state" "db" {{\nbackend = "local"\n'
        f'config = {{ path = "{team.states / "db"}" }}\n}}\n'
    ) + resource("app", "triggers_replace = data.terraform_remote_state.db.outputs.size")
    old = resource("node", "count = 2") + resource("old", "triggers_replace = 1")
    team.write("db", old + stamp + 'output "size" { value = 1 }')
    team.write("app", reader)
    team.deploy()
    edit_state(team, "db", "broken", lambda instance: instance.update(status="tainted"))

    moved = "moved {\nfrom = terraform_data.old\nto = terraform_data.new\n}\n"
    new = resource("node", "count = 1") + resource("new", "triggers_replace = 2") + moved
    team.write("db", new + stamp + 'output "size" { value = 2 }')
    comment = team.merge()
    log = team.shop.run("apply")

    assert "🚀" not in comment
    assert "db / dev: Applied: 3 added, 0 changed, 4 destroyed" in log
    assert "app / dev: Applied: 1 added, 0 changed, 1 destroyed" in log


@pytest.mark.parametrize("code", [resource("cache"), resource("db", "input = 1")])
def test_a_review_does_not_delete_the_objects_of_a_foreign_state(team: Team, code: str) -> None:
    """The code on the base deletes the object too, or only updates it."""
    team.write("db", resource("db"))
    team.deploy()
    shutil.copy(team.states / "db", team.states / "foreign")
    team.write("cache", code, state="foreign")
    team.github.push()

    team.write("cache", resource("cache", "input = 2"), state="foreign")
    comment = team.merge()

    assert f"{UNPROVEN} why the plan deletes or replaces `terraform_data.db`" in comment
    assert_needs_reaction(team, comment, "foreign")


@pytest.mark.parametrize("directory", ["live/dev/cache", "other/dev/db"])
def test_a_review_does_not_cover_the_deletions_of_a_move(team: Team, directory: str) -> None:
    team.stacks.write("foretell.yaml", LIST.replace("live/", "*/"))
    team.write("db")
    team.deploy()

    team.remove("db")
    team.stacks.write(f"{directory}/main.tf", backend(team.states / "db") + resource("cache"))
    comment = team.merge()

    assert UNPROVEN in comment
    assert_needs_reaction(team, comment, "db")


def test_a_deletion_needs_a_reaction_if_the_base_cannot_be_planned(team: Team) -> None:
    team.write("db", resource("db") + resource("cache"))
    team.deploy()
    team.shop.append("live/dev/db/main.tf", resource("typo", "input = var.missing"))
    team.github.push()

    team.write("db")
    comment = team.merge()

    assert "the base has no plan" in comment
    assert_needs_reaction(team, comment, "db")


def test_a_plan_of_all_stacks_does_not_let_a_review_delete_more(team: Team) -> None:
    team.write("db", resource("db") + resource("cache"))
    team.deploy()
    team.write("db")
    team.github.push()
    assert UNPROVEN not in team.shop.run("plan --base HEAD --all")

    team.write("dns")
    team.github.open(2, is_planned=False)
    team.stacks.git("switch", "-q", "pull-2")

    assert UNPROVEN in team.shop.run("plan --local --comment --all")
