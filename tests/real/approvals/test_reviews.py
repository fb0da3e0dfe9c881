"""A review covers only what its pull request causes."""

import json
import re
import shutil
from collections.abc import Callable, Mapping

import pytest

from tests.real.approvals.shortcuts import deploy_by_hand, rewind_afterwards
from tests.support.terraform.http_backend import serve_state
from tests.support.terraform.team import LIST, Team, backend, resource

UNPROVEN = "may not be the reason"


def edit_state(
    team: Team, state: str, name: str, edit: Callable[[dict[str, object]], None]
) -> None:
    document = json.loads((team.states / state).read_text())
    (entry,) = (entry for entry in document["resources"] if entry["name"] == name)
    edit(entry["instances"][0])
    (team.states / state).write_text(json.dumps(document))


def assert_needs_reaction(team: Team, comment: str, states: Mapping[str, str]) -> None:
    """Check that the comment announces a 🚀 for each stack, whose state changes only after one."""
    before = {state: (team.states / state).read_text() for state in states.values()}
    announced = " ".join(re.findall(r"A review doesn't approve (.*?), because", comment))
    log = team.shop.run("apply", 2)
    for stack, state in states.items():
        assert stack in announced
        assert f"{stack}: Needs approval: a review isn't enough" in log
        assert (team.states / state).read_text() == before[state]

    team.github.react(team.number)
    team.shop.run("apply")
    for state, text in before.items():
        assert (team.states / state).read_text() != text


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
    deploy_by_hand(team, "db", "app")
    edit_state(team, "db", "broken", lambda instance: instance.update(status="tainted"))

    moved = "moved {\nfrom = terraform_data.old\nto = terraform_data.new\n}\n"
    new = resource("node", "count = 1") + resource("new", "triggers_replace = 2") + moved
    team.write("db", new + stamp + 'output "size" { value = 2 }')
    comment = team.merge()
    log = team.shop.run("apply")

    assert "🚀" not in comment
    assert "db / dev: Applied: 3 added, 0 changed, 4 destroyed" in log
    assert "app / dev: Applied: 1 added, 0 changed, 1 destroyed" in log


def test_a_review_does_not_cover_a_deletion_that_the_base_may_cause(team: Team) -> None:
    """`cache` and `queue` have foreign states, and the base of `web` can't be planned."""
    team.write("db")
    team.write("dns")
    team.write("web", resource("web") + resource("proxy"))
    deploy_by_hand(team, "db", "dns", "web")
    for state in ("db", "dns"):
        shutil.copy(team.states / state, team.states / f"foreign-{state}")
    # The base of `cache` deletes the foreign object too. That of `queue` only updates it.
    team.write("cache", state="foreign-db")
    team.write("queue", resource("dns", "input = 1"), state="foreign-dns")
    team.shop.append("live/dev/web/main.tf", resource("typo", "input = var.missing"))
    team.github.push()

    team.write("cache", resource("cache", "input = 2"), state="foreign-db")
    team.write("queue", resource("queue", "input = 2"), state="foreign-dns")
    team.write("web")
    comment = team.merge()

    assert f"{UNPROVEN} why the plan deletes or replaces `terraform_data.db`" in comment
    assert f"{UNPROVEN} why the plan deletes or replaces `terraform_data.dns`" in comment
    assert "`terraform_data.proxy`: the base has no plan" in comment
    states = {"cache / dev": "foreign-db", "queue / dev": "foreign-dns", "web / dev": "web"}
    assert_needs_reaction(team, comment, states)


def test_a_review_does_not_cover_the_deletions_of_a_move(team: Team) -> None:
    """`db` gets another name, and `dns` another parent directory."""
    team.stacks.write("foretell.yaml", LIST.replace("live/", "*/"))
    team.write("db")
    team.write("dns")
    deploy_by_hand(team, "db", "dns")

    team.remove("db", "dns")
    team.write("cache", state="db")
    team.stacks.write("other/dev/dns/main.tf", backend(team.states / "dns") + resource("zone"))
    comment = team.merge()

    assert f"{UNPROVEN} why the plan deletes or replaces `terraform_data.db`" in comment
    assert f"{UNPROVEN} why the plan deletes or replaces `terraform_data.dns`" in comment
    assert_needs_reaction(team, comment, {"cache / dev": "db", "other / dev / dns": "dns"})


def test_a_plan_of_all_stacks_does_not_let_a_review_delete_more(team: Team) -> None:
    team.write("db", resource("db") + resource("cache"))
    deploy_by_hand(team, "db")
    team.write("db")
    team.github.push()
    assert UNPROVEN not in team.shop.run("plan --base HEAD --all")

    team.write("dns")
    team.github.open(2, is_planned=False)
    team.stacks.git("switch", "-q", "pull-2")

    assert UNPROVEN in team.shop.run("plan --local --comment --all")


# Stacks that may have one state

TWO_RESOURCES = resource("db") + resource("cache")


def deploy_unit(team: Team) -> str:
    """Deploy the unit `db` with a key that Foretell can't evaluate, and return its config."""
    team.write("db", TWO_RESOURCES)
    deploy_by_hand(team, "db")
    config = team.use_unknown_key("db")
    team.write_unit("db", TWO_RESOURCES, config)
    team.github.push()
    return config


def test_a_twin_needs_a_reaction_only_for_deletions(team: Team) -> None:
    config = deploy_unit(team)
    team.write_unit("copy", TWO_RESOURCES, config)
    team.merge()
    assert "it's a new stack" in team.approve_all()

    team.write_unit("copy", TWO_RESOURCES + resource("more"), config)
    team.merge()
    assert "1 applied" in team.shop.run("apply")

    team.write_unit("copy", resource("cache") + resource("more"), config)
    comment = team.merge()

    assert "this backend from that of live/dev/db in dev" in comment
    assert_needs_reaction(team, comment, {"copy / dev": "db"})
    assert "this backend from that of live/dev/db in dev" in team.github.read(team.number)[-1]


@pytest.mark.parametrize("removed", [["copy"], ["copy", "db"]], ids=" and ".join)
def test_a_twin_is_not_destroyed(team: Team, removed: list[str]) -> None:
    team.write_unit("copy", TWO_RESOURCES, deploy_unit(team))
    team.github.push()

    team.remove(*removed, request="live/dev/copy")
    comment = team.merge()
    team.approve_all()

    assert "isn't destroyed, because its state may be that of live/dev/db" in comment
    assert "The apply job will skip copy / dev" in comment
    assert team.list_resources("db") == ["cache", "db"]


def test_a_twin_that_is_merged_after_the_plan_holds_its_deletion(team: Team) -> None:
    config = deploy_unit(team)
    team.write_unit("db", resource("db"), config)
    team.propose()
    team.write_unit("copy", TWO_RESOURCES, config)
    team.merge()
    team.github.merge(1)

    assert "its state may be another stack's" in team.shop.run("apply", 2)
    assert team.list_resources("db") == ["cache", "db"]


def test_one_key_on_two_servers_is_not_shared(team: Team) -> None:
    """The backend `http` has no key, so its stacks differ only in the server."""
    team.write("db", TWO_RESOURCES)
    deploy_by_hand(team, "db")
    with serve_state() as dev, serve_state() as prod:
        dev.state = prod.state = (team.states / "db").read_bytes()
        env = [
            {"name": "TF_HTTP_ADDRESS", "value": server.url, "environments": [name]}
            for name, server in {"dev": dev, "prod": prod}.items()
        ]
        paths = {"live/dev/*": ["dev"], "live/prod/*": ["prod"]}
        team.stacks.write(
            "foretell.yaml", json.dumps({"discovery": {"stacks": {"env": env, "paths": paths}}})
        )

        def write(code: str) -> None:
            for name in ("dev", "prod"):
                team.stacks.write(
                    f"live/{name}/db/main.tf", 'terraform {\nbackend "http" {}\n}\n' + code
                )

        write(TWO_RESOURCES)
        team.github.push()
        write(resource("db"))
        comment = team.merge()

        assert "🚀" not in comment
        assert "2 applied" in team.shop.run("apply")
        assert b"cache" not in dev.state + prod.state


# Changes that nobody has approved


def test_an_older_removal_does_not_take_over_an_unreviewed_change(team: Team) -> None:
    team.write("db")
    team.write("dns")
    deploy_by_hand(team, "db", "dns")
    team.remove("dns")
    team.propose()
    team.write("db", resource("db") + resource("backdoor"))
    team.merge_unchecked(author="kim", reviewer=None)

    for method in ("--squash", "--rebase"):
        with rewind_afterwards(team.github):
            team.github.merge(1, method)
            team.approve_all()

            assert "db / dev" not in team.read_report(1), method
            assert team.list_resources("db") == ["db"], method


def test_a_second_review_does_not_update_a_foreign_state(team: Team) -> None:
    team.write("db")
    team.deploy()
    shutil.copy(team.states / "db", team.states / "foreign")
    team.write("cache", resource("db", "input = 1"), state="foreign")
    team.merge_unchecked(is_planned=False)

    team.write("cache", resource("db", "input = 2"), state="foreign")
    team.merge()
    team.shop.run("apply", 2)

    assert (team.states / "foreign").read_text() == (team.states / "db").read_text()
    assert "unapproved changes from pull request 2" in team.github.read(3)[-1]
    assert "The state may be another stack's" in team.github.read(3)[-1]


def test_an_unreviewed_change_does_not_ride_along_with_a_rename(team: Team) -> None:
    code = resource("db") + resource("backdoor")
    team.write("db")
    deploy_by_hand(team, "db")
    team.write("db", code)
    team.merge_unchecked(author="kim", reviewer=None)

    team.remove("db")
    team.write("orders", code + "# Renamed.\n", state="db")
    team.merge()
    team.approve_all()

    assert "kim can't approve it" in team.read_report()
    assert team.list_resources("db") == ["db"]


def test_an_unreviewed_revert_of_a_partly_applied_change_does_not_ride_along(team: Team) -> None:
    check = 'condition = terraform_data.db.output == ""\nerror_message = "Down."'
    failing = f"lifecycle {{\nprecondition {{\n{check}\n}}\n}}"
    team.write("db", resource("db", 'input = "open"'))
    deploy_by_hand(team, "db")
    team.write("db", resource("db", 'input = "closed"') + resource("more", failing))
    team.merge()
    team.shop.run("apply", 1)
    team.write("db", resource("db", 'input = "open"'))
    team.merge_unchecked(author="kim", reviewer=None)

    team.shop.append("live/dev/db/main.tf", resource("cache"))
    team.merge()
    team.approve_all()

    assert "kim can't approve it" in team.read_report()
    assert "closed" in (team.states / "db").read_text()
