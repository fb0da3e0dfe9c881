"""Production goes last, and a failure stays open until an apply of its stack succeeds."""

import pytest

from tests.support.terraform.rollout import PROD, STAGING, Rollout
from tests.support.terraform.team import Team, resource


@pytest.fixture
def rollout(team: Team) -> Rollout:
    return Rollout(team)


def read_report(rollout: Rollout, number: int = 1) -> str:
    return rollout.team.read_report(number)


def test_production_waits_for_unknown_names_and_for_declared_orders(rollout: Rollout) -> None:
    stacks = "nonprod/weir", "nonprod/sluice", "nonprod/other", "live/weir"
    rollout.start(resource("db"), *stacks)
    for stack in stacks:
        rollout.add(stack, "risky", rollout.make_fragile(stack))
    # The comment follows the order that the pull request itself declares.
    rollout.write(stacks[1], "stack.tm.hcl", 'stack {\nafter = ["../weir", "tag:water"]\n}\n')
    rollout.land()
    rollout.start_outage(stacks[0])

    rollout.run_job(1)

    comment = rollout.read_plan(1)
    assert "Apply order: nonprod, then live." in comment
    assert "tag:water" in comment
    assert [stack for stack in stacks if "risky" in rollout.read(stack)] == ["nonprod/other"]

    # No resource had started, and the report promises that a re-run is enough.
    assert "That applies only the approved changes" in read_report(rollout)
    rollout.end_outage(stacks[0])
    rollout.run_job()
    assert all("risky" in rollout.read(stack) for stack in stacks)


def fail_postcondition(rollout: Rollout) -> None:
    """Let staging fail after its state has got the new value, so that its next plan is empty."""
    rollout.start(resource("db", 'input = "old"'), STAGING, PROD)
    for stack in (STAGING, PROD):
        check = rollout.make_fragile(stack, "postcondition")
        rollout.write(stack, "main.tf", resource("db", f'input = "new"\n{check}'))
    rollout.land()
    rollout.start_outage(STAGING)
    rollout.assert_held(PROD, 1)
    assert rollout.read(STAGING) == {"db": "new"}


@pytest.mark.parametrize("tool", ["tofu", "terraform"])
def test_a_rerun_applies_the_empty_plan(rollout: Rollout, real_tool, tool: str) -> None:
    rollout.team.shop.tool = real_tool(tool)
    rollout.team.shop.setenv("FORETELL_TERRAFORM", str(real_tool(tool)))
    fail_postcondition(rollout)

    rollout.assert_held(PROD, 1)
    assert "The cloud is down." in read_report(rollout)

    rollout.end_outage(STAGING)
    rollout.run_job()
    assert rollout.read(PROD) == {"db": "new"}
    assert not rollout.list_requests()


def test_an_empty_plan_with_unapproved_files_is_not_applied(rollout: Rollout) -> None:
    fail_postcondition(rollout)
    rollout.write(STAGING, "main.tf", resource("db", 'input = "new"'))
    rollout.team.github.push()

    log = rollout.run_job(2, number=1)

    assert "Running apply" not in log
    assert rollout.read(PROD) == {"db": "old"}
    assert "The cloud is down." in read_report(rollout)
    rollout.approve("kim")
    rollout.run_job(number=1)
    assert rollout.read(PROD) == {"db": "new"}

    # The failure is still open, until a reviewed pull request gets the empty plan applied.
    rollout.add(PROD, "cache")
    assert rollout.announces_hold(rollout.propose())
    rollout.write(STAGING, "notes.tf", "# It has recovered.\n")
    rollout.add(PROD, "cache")
    assert "applies the empty plan" in rollout.read_plan(rollout.land())
    rollout.assert_applied_as_reviewed()
    assert "cache" in rollout.read(PROD)


def test_the_hooks_of_an_empty_plan_need_the_option(team: Team) -> None:
    rollout = Rollout(team)
    check = rollout.make_fragile("db", "postcondition")
    hook = 'before_hook "h" {\ncommands = ["apply"]\nexecute = ["true"]\n}'
    team.write_unit("db", resource("db", check), f"terraform {{\n{hook}\n}}\n")
    team.merge()
    rollout.start_outage("db")
    team.shop.run("apply --allow-provisioners", 1)
    rollout.end_outage("db")

    log = team.shop.run("apply", 1)
    assert "--allow-provisioners" in log
    assert "Running apply" not in log

    team.stacks.write("live/dev/db/notes.tf", "# It has recovered.\n")
    assert "--allow-provisioners" in team.merge()
    assert "Running apply" in team.shop.run("apply --allow-provisioners")


def test_a_shared_fix_with_an_empty_plan_in_staging_approves_prod(rollout: Rollout) -> None:
    def write_module(body: str) -> None:
        rollout.team.stacks.write("modules/db/main.tf", resource("db", body))

    write_module('input = "old"')
    rollout.inventory["approvers"] = {name: {"users": ["kim"]} for name in ("staging", "prod")}
    rollout.start('module "db" { source = "../../../modules/db" }\n', STAGING, PROD)
    write_module(f'input = "new"\n{rollout.make_fragile(STAGING, "postcondition")}')
    assert "write access" not in rollout.read_plan(rollout.land())
    rollout.start_outage(STAGING)
    rollout.assert_held(PROD, 1)

    write_module('input = "new"')
    rollout.land()

    rollout.assert_applied_as_reviewed()
    assert rollout.read(PROD) == {"db": "new"}


def test_a_promotion_of_a_failed_change_needs_a_reaction(rollout: Rollout) -> None:
    rollout.start(resource("db"), STAGING, PROD, "prod/dns")
    rollout.add(STAGING, "risky", rollout.make_fragile(STAGING))
    rollout.land()
    rollout.start_outage(STAGING)
    rollout.run_job(1)
    for stack in (PROD, "prod/dns"):
        rollout.add(stack, "risky")
    number = rollout.land()

    rollout.assert_held(PROD)

    comment = rollout.read_plan(number)
    assert "The apply of pull request 1 has failed in db / staging." in comment
    assert "A review doesn't approve db / prod, because" in comment
    assert "risky" in rollout.read("prod/dns")

    # A revert closes the failure, but doesn't release the change that has failed.
    rollout.delete(STAGING, "risky.tf")
    rollout.land()
    rollout.assert_held(PROD, 0)
    assert "❌ Failed | taken over by pull request 3" in read_report(rollout)
    assert "The cloud is down." in read_report(rollout)
    rollout.approve("kim")
    rollout.run_job()
    assert "risky" in rollout.read(PROD)
