"""A state is emptied only on request, and isn't taken over after a review alone."""

import json
import re
import shutil
from pathlib import Path

import pytest

from tests.support.terraform.rollout import shared_start
from tests.support.terraform.team import LIST, ROOT, Team, backend, resource

GUESSES = 'discovery: {overrides: {"agent:terraform": {plan: {enabled: true}}}}\n'
NO_DELETIONS = """\
policies:
  - name: guard
    rules:
      - planValidationOpa:
          name: keep
          rego: |
            package guard
            deny contains "no deletions" if input.plan.changes[_].action == "delete"
"""
OUTPUT = 'output "id" { value = "the id" }\n'


def find_line(comment: str) -> str:
    (line,) = re.findall(r"only if nothing else uses them, add `(.*?)`", comment)
    return f"{line}\n"


def apply_by_hand(team: Team, name: str) -> None:
    team.stacks.apply(team.shop.tool, "dev", [name])
    shutil.rmtree(team.stacks.directory / "live/dev" / name / ".terraform")


def approve_offered(team: Team) -> None:
    """Approve the plans that the last job has offered, and run the job again."""
    for number in range(1, team.number + 1):
        team.github.react(number)
    team.shop.run("apply", None)


@shared_start
def deploy_db(team: Team) -> None:
    team.write("db")
    team.deploy()


@shared_start
def deploy_db_and_dns(team: Team, inventory: str) -> None:
    team.stacks.write("foretell.yaml", inventory)
    team.write("db")
    team.write("dns")
    team.deploy()


@shared_start
def deploy_unit(team: Team) -> None:
    team.write_unit("db")
    team.deploy()


@shared_start
def deploy_unit_with_unknown_key(team: Team) -> None:
    team.write_unit("db", config=team.use_unknown_key("db"))
    team.deploy()


# Without a request.


def test_a_removed_stack_keeps_its_resources(team: Team) -> None:
    guarded = resource("db", "lifecycle { prevent_destroy = true }")
    keyed = resource("user", 'for_each = toset(["canary-1", "canary-2"])')
    team.write("db", guarded + keyed.replace('"canary-', '"${"can"}ary-') + OUTPUT)
    team.stacks.apply(team.shop.tool, "dev", ["db"])
    team.shop.append("foretell.yaml", NO_DELETIONS)
    team.github.push()
    team.stacks.git("clean", "-qfdx")

    team.remove("db")
    report = json.loads(team.shop.run("plan -o json", only_stdout=True))
    comment = team.merge()
    team.approve_all()

    assert report["risk"] == "review"
    assert "### Foretell: db is removed, but not destroyed" in comment
    assert (
        "**Warning**: this stack is removed, and no longer manages `terraform_data.db`, "
        "`terraform_data.user` (2 instances). Nothing is destroyed."
    ) in comment
    assert find_line(comment) == "destroy: [live/dev/db]\n"
    assert "| db / dev | Skipped | removed without a request" in team.read_report()
    assert team.list_resources("db") == ["db", "user"]


def test_a_stack_is_not_removed_while_another_one_reads_it(team: Team) -> None:
    team.write("db", OUTPUT)
    team.write("app", read_state(team.states / "db"))
    team.github.push()

    team.remove("db")

    assert "depends on live/dev/db, which this change removes" in team.propose(code=1)


def read_state(path: Path) -> str:
    settings = f'backend = "local"\nconfig = {{ path = "{path}" }}'
    data = f'data "terraform_remote_state" "a" {{\n{settings}\n}}'
    return f"{data}\n" + resource("app", "input = data.terraform_remote_state.a.outputs.id")


@pytest.mark.parametrize("state", ["unreadable", "missing"])
def test_a_removed_stack_without_a_list_of_resources(team: Team, state: str) -> None:
    team.write("db")
    team.github.push()
    if state == "unreadable":
        (team.states / "db").write_text("canary")

    team.remove("db")
    output = team.shop.run("plan -o markdown")

    assert ("in its state, which Foretell can't read" in output) is (state == "unreadable")
    assert ("Foretell found no resources" in output) is (state == "missing")


def test_a_rename_with_an_edit_leaves_the_old_copy_of_the_state_alone(team: Team) -> None:
    deploy_unit(team)

    shutil.copy(team.states / "db", team.states / "orders")
    team.remove("db")
    team.write_unit("orders", resource("db") + "# Renamed.\n")
    comment = team.merge()
    team.approve_all()

    assert "no longer manages `terraform_data.db`" in comment
    assert team.list_resources("db") == team.list_resources("orders") == ["db"]


def test_an_older_pull_request_does_not_destroy_what_a_newer_one_removes(team: Team) -> None:
    team.stacks.write("foretell.yaml", LIST.replace("*", "db"))
    team.write("db")
    team.deploy()
    team.write("db", resource("db", "input = 1"))
    team.number += 1
    team.github.open(team.number, is_planned=False)
    team.github.merge(team.number)
    team.shop.run("apply", 2)

    team.stacks.write("foretell.yaml", LIST.replace("*", "other"))
    team.write("other")
    team.merge()
    team.remove("db")
    team.merge()
    team.approve_all()

    assert "this pull request doesn't destroy it" in team.read_report(2)
    assert team.list_resources("db") == ["db"]


def test_the_original_of_a_copy_with_an_unknown_address_is_not_destroyed(team: Team) -> None:
    deploy_unit_with_unknown_key(team)
    config = team.use_unknown_key("db")
    team.write_unit("copy", resource("db"), config=config)
    team.merge()

    team.remove("db")
    team.merge()
    team.approve_all()

    assert team.list_resources("db") == ["db"]


# With a request.


@pytest.mark.parametrize("inventory", [LIST, GUESSES], ids=["listed", "detected"])
def test_the_line_of_the_warning_destroys_the_stack(team: Team, inventory: str) -> None:
    deploy_db_and_dns(team, inventory)
    team.remove("db", "dns")
    warning = next(line for line in team.propose().splitlines() if "live/dev/db" in line)

    line = find_line(warning)
    comment = team.github.plan_again(2, {"foretell.yaml": inventory + line})
    team.github.merge(2, "--squash")
    team.shop.run("apply", 2)
    assert team.list_resources("db") == ["db"], "a review isn't enough"
    approve_offered(team)

    assert "### Foretell: db is destroyed\n" in comment
    assert re.match(r"### Foretell: plan \w+ to destroy db / dev\n", team.github.read(2)[-1])
    assert "A review isn't enough to destroy db / dev" in comment
    assert "the inventory or its rules change" not in comment
    assert team.list_resources("db") == []
    assert team.list_resources("dns") == ["dns"]


@pytest.mark.parametrize("is_listed", [True, False], ids=["listed", "detected"])
def test_one_environment_is_destroyed(team: Team, is_listed: bool) -> None:
    listed = (
        "discovery: {stacks: {backendFiles: ['{{ environment.name }}.tfbackend'], "
        "paths: {db: [dev, staging, prod]}}}\n"
    )
    team.stacks.write("foretell.yaml", listed if is_listed else GUESSES)
    team.stacks.write("db/main.tf", 'terraform {\n  backend "local" {}\n}\n' + resource("db"))
    for name in ("dev", "staging", "prod"):
        team.stacks.write(f"db/{name}.tfbackend", f'path = "{team.states / name}"\n')
    team.deploy()

    team.stacks.git("rm", "-q", "db/dev.tfbackend", "db/staging.tfbackend")
    inventory = listed.replace("dev, staging, ", "") if is_listed else GUESSES
    team.stacks.write("foretell.yaml", inventory + "destroy: [{path: db, environment: dev}]\n")
    comment = team.merge()
    team.approve_all()

    assert find_line(comment) == "destroy: [{path: db, environment: staging}]\n"
    assert list(map(team.list_resources, ("dev", "staging", "prod"))) == [[], ["db"], ["db"]]


@shared_start
def remove_dependent_units(team: Team) -> None:
    team.write_unit("network", resource("network") + OUTPUT)
    team.deploy()
    team.write_unit("db", 'variable "id" {}\n' + resource("db") + OUTPUT, depend_on("network"))
    team.deploy()
    team.remove("network", "db", request="live/dev/network, live/dev/db")
    team.merge()


def depend_on(name: str) -> str:
    dependency = f'dependency "a" {{ config_path = "../{name}" }}\n'
    return dependency + "inputs = { id = dependency.a.outputs.id }\n"


def test_dependent_units_are_destroyed_in_reverse_order(team: Team) -> None:
    remove_dependent_units(team)

    assert "### Foretell: db and network: 2 to destroy" in team.github.read(3)[0]
    assert re.findall(r"(\w+): Destruction complete", team.approve_all()) == ["db", "network"]


@shared_start
def deploy_db_and_reader(team: Team) -> None:
    team.write("db", resource("db") + OUTPUT)
    team.write("app", read_state(team.states / "db"))
    team.deploy()


@pytest.mark.parametrize("pulls", [1, 2])
def test_keeping_a_reader_keeps_its_upstream(team: Team, pulls: int) -> None:
    deploy_db_and_reader(team)
    if pulls == 2:
        team.remove("app", request="live/dev/app")
        team.merge()
        team.stacks.write("foretell.yaml", LIST)
    team.remove(*("db", "app")[: 3 - pulls], request="live/dev/app, live/dev/db")
    team.merge()
    team.shop.run("apply", 2)

    for number in range(2, team.number + 1):
        for comment in team.github.fake.list_comments("acme/shop", number):
            if "reacts to this comment" in comment.body:
                comment.reactions = [("kim", "-1" if "**app" in comment.body else "rocket")]
    team.shop.run("apply", 2)
    approve_offered(team)

    assert "| db / dev | Waiting | for app / dev, whose destruction" in team.read_report()
    assert list(map(team.list_resources, ("app", "db"))) == [["app"], ["db"]]


@shared_start
def request_destruction(team: Team) -> None:
    """Merge pull request 2, whose plan to destroy `db` then waits for its 🚀."""
    team.write("db", resource("db") + OUTPUT)
    team.deploy()
    team.remove("db", request="live/dev/db")
    team.merge()
    team.shop.run("apply", 2)


@pytest.mark.parametrize("is_listed", [True, False], ids=["listed", "unlisted"])
def test_a_late_reader_holds_the_destruction(team: Team, is_listed: bool) -> None:
    request_destruction(team)

    reader = "live/dev/app" if is_listed else "app"
    code = backend(team.states / "app") + read_state(team.states / "db")
    team.stacks.write(f"{reader}/main.tf", code)
    team.merge()
    team.approve_all()

    name = "app / dev" if is_listed else "app"
    assert f"| Waiting | for {name}, which depends on its state" in team.read_report(2)
    assert team.list_resources("db") == ["db"]
    assert not is_listed or team.list_resources("app") == ["app"]

    team.stacks.write(f"{reader}/main.tf", backend(team.states / "app"))
    team.merge()
    team.approve_all()
    assert team.list_resources("db") == []


def test_a_held_unit_holds_its_upstream_too(team: Team) -> None:
    remove_dependent_units(team)

    team.write_unit("app", 'variable "id" {}', depend_on("db"))
    team.github.push()
    team.approve_all()

    assert "| network / dev | Waiting | for app / dev, which depends on" in team.read_report()
    assert team.list_resources("network") == ["network"]
    assert team.list_resources("db") == ["db"]


def test_a_request_does_not_lift_prevent_destroy(team: Team) -> None:
    team.write("db", resource("db", "lifecycle { prevent_destroy = true }"))
    apply_by_hand(team, "db")
    team.github.push()

    team.remove("db", request="live/dev/db")

    assert "cannot be destroyed" in team.propose(code=1)


def test_an_entry_that_stays_behind_fails_only_the_return_of_its_stack(team: Team) -> None:
    deploy_db(team)
    team.remove("db", request="live/dev/db")
    team.merge()
    team.write("dns")
    team.merge()

    team.write("db")
    comment = team.propose(code=1)
    team.github.merge(team.number)  # despite the failed check
    team.remove("db")
    team.merge()
    team.approve_all()

    assert "`live/dev/db` matches a stack that this change adds. Remove the entry" in comment
    assert team.list_resources("db") == ["db"]


def test_a_destruction_is_skipped_if_the_tip_lacks_the_entry(team: Team) -> None:
    request_destruction(team)
    team.github.react(2)

    team.stacks.write("foretell.yaml", LIST)
    team.merge()
    team.approve_all()

    assert "the destruction is skipped, because the branch no longer has" in team.read_report(2)
    assert team.list_resources("db") == ["db"]


def test_a_later_unit_with_the_same_files_does_not_stop_a_destruction(team: Team) -> None:
    deploy_unit(team)
    team.remove("db", request="live/dev/db")
    team.merge()
    team.shop.run("apply", 2)

    team.write_unit("orders", resource("db"))
    team.merge()
    team.approve_all()

    assert list(map(team.list_resources, ("db", "orders"))) == [[], ["db"]]


def test_only_the_pull_request_with_the_request_destroys(team: Team) -> None:
    deploy_db_and_dns(team, LIST)
    team.remove("dns")
    team.propose()
    team.remove("db", request="live/dev/db")
    team.merge("--squash")
    team.github.merge(2, "--squash")

    team.shop.run("apply")
    team.approve_all()

    assert "db / dev" not in team.read_report(2)
    assert "| db / dev | ✅ Applied | 0 added, 0 changed, 1 destroyed" in team.read_report(3)


@shared_start
def merge_guard_after_request(team: Team) -> None:
    def write_module(body: str) -> None:
        team.stacks.write("modules/db/main.tf", resource("db", body))

    write_module("")
    team.write("db", 'module "db" { source = "../../../modules/db" }\n')
    team.deploy()
    team.remove("db", request="live/dev/db")
    team.propose()
    write_module("lifecycle { prevent_destroy = true }")
    team.merge()


@pytest.mark.parametrize("method", ["--squash", "--rebase"])
def test_a_guard_that_is_merged_after_the_plan_stops_the_destruction(
    team: Team, method: str
) -> None:
    merge_guard_after_request(team)
    team.github.merge(2, method)

    assert "cannot be destroyed" in team.approve_all() + team.read_report(2)
    assert team.list_resources("db") == ["db"]


def test_a_pushed_request_is_not_offered_on_the_next_pull_request(team: Team) -> None:
    deploy_db(team)
    team.remove("db", request="live/dev/db")
    team.github.push()

    team.stacks.write("README.md", "")
    team.merge("--squash")
    team.approve_all()

    assert team.list_resources("db") == ["db"]


def test_a_shared_state_is_destroyed_only_if_both_stacks_are_requested(team: Team) -> None:
    deploy_db(team)
    team.write("copy", resource("db"), state="db")
    team.github.push()

    team.remove("db", "copy", request="live/dev/copy")
    comment = team.merge()
    team.approve_all()

    assert "the same state as live/dev/db in dev, which the change doesn't ask" in comment
    assert team.list_resources("db") == ["db"]


# The state of another stack.

TAKEOVER = "The state may be another stack's"


@pytest.mark.parametrize("code", [resource("cache"), resource("db", "input = 1")])
def test_a_review_does_not_let_a_pasted_unit_take_over_a_state(team: Team, code: str) -> None:
    deploy_unit_with_unknown_key(team)
    config = team.use_unknown_key("db")
    before = (team.states / "db").read_text()

    team.write_unit("cache", code, config)
    comment = team.merge()
    team.shop.run("apply", 2)

    assert TAKEOVER in comment
    assert "A review doesn't approve cache / dev" in comment
    assert TAKEOVER in team.github.read(2)[-1]
    assert (team.states / "db").read_text() == before

    approve_offered(team)
    assert (team.states / "db").read_text() != before


def test_a_later_review_does_not_cover_a_takeover_that_waits(team: Team) -> None:
    deploy_unit_with_unknown_key(team)
    config = team.use_unknown_key("db")
    team.write_unit("cache", config=config)
    team.merge()

    team.write_unit("cache", resource("cache", "input = 1"), config)
    team.merge()
    team.shop.run("apply", 2)

    assert team.list_resources("db") == ["db"]
    assert TAKEOVER in team.github.read(3)[-1]


def test_an_edit_of_an_unknown_key_may_take_over_a_state(team: Team) -> None:
    def use_state(name: str) -> str:
        return re.sub(
            r"config .*", f'config = {{ path = run_cmd("echo", "{team.states / name}") }}', ROOT
        )

    deploy_unit(team)
    team.write("cache")
    apply_by_hand(team, "cache")
    team.write_unit("cache", config=use_state("cache"))
    team.github.push()

    team.write_unit("cache", config=use_state("db"))

    assert TAKEOVER in team.propose()


def test_a_request_in_the_first_inventory_is_announced(team: Team) -> None:
    deploy_db(team)
    team.stacks.git("rm", "-q", "foretell.yaml")
    team.github.push()

    team.remove("db")
    team.stacks.write("foretell.yaml", f"{LIST}destroy: [live/dev/db]\n")

    assert "A review isn't enough to destroy db / dev" in team.propose()


def test_a_move_is_not_destroyed_on_request(team: Team) -> None:
    deploy_db(team)

    team.remove("db", request="live/dev/db")
    team.write("orders", resource("db"), state="db")

    assert "This one is moved" in team.propose(code=1)


def test_a_review_covers_a_move_and_an_import(team: Team) -> None:
    deploy_db(team)

    team.remove("db")
    team.write("orders", resource("db", "input = 1"), state="db")
    imported = 'import {\n  to = terraform_data.dns\n  id = "zone"\n}\n'
    team.write("dns", imported + resource("dns", "input = 1"))
    comment = team.merge()

    assert "Warning" not in comment
    assert "2 applied, 1 skipped" in team.shop.run("apply")


def share_a_state(team: Team) -> None:
    deploy_unit(team)
    config = ROOT.replace("STATES/${basename(get_terragrunt_dir())}", str(team.states / "db"))
    team.write_unit("cache", config=config)
    team.github.push()


def test_a_review_does_not_cover_stacks_that_already_share_a_state(team: Team) -> None:
    share_a_state(team)
    before = (team.states / "db").read_text()

    team.shop.append("live/dev/db/main.tf", resource("more"))
    team.shop.append("live/dev/cache/main.tf", resource("more"))
    comment = team.merge()

    assert "in cache: this stack has the same state as live/dev/db in dev" in comment
    assert "in db: this stack has the same state as live/dev/cache in dev" in comment
    assert "2 to approve" in team.shop.run("apply", 2)
    assert (team.states / "db").read_text() == before


def test_a_shared_state_is_reported_without_changes_and_can_be_separated(team: Team) -> None:
    share_a_state(team)
    team.shop.append("live/dev/db/main.tf", "# Edited.\n")
    assert "the same state as live/dev/cache" in team.propose()

    team.write_unit("cache")
    comment = team.merge()
    team.shop.run("apply")

    assert "Warning" not in comment
    assert list(map(team.list_resources, ("db", "cache"))) == [["db"], ["cache"]]


def test_a_review_does_not_cover_a_state_that_is_shared_since(team: Team) -> None:
    deploy_db(team)
    team.write("db", resource("db", "input = 1"))
    team.merge()

    team.write("cache", state="db")
    team.github.push()

    assert "1 to approve" in team.shop.run("apply")
    assert "the same state as live/dev/cache" in team.github.read(2)[-1]


def test_a_stack_does_not_share_its_state_with_its_old_name(team: Team) -> None:
    team.stacks.write("foretell.yaml", GUESSES)
    team.write("db")
    apply_by_hand(team, "db")
    team.github.push()

    team.stacks.write("foretell.yaml", LIST.replace("[dev]", "[dev/eu]"))
    team.write("db", resource("db", "input = 1"))

    assert "the same state" not in team.propose()
