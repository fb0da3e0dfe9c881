"""Only a real revert ends a hold, and only an environment that has a change releases the next."""

import pytest
from msgspec import structs

from foretell.approvals import plan_record
from tests.support.terraform.rollout import PROD, STAGING, Rollout
from tests.support.terraform.team import Team, resource

DB = resource("db", 'input = "old"')
MODULE = "modules/app/main.tf"
USES_MODULE = 'module "app" { source = "../../../modules/app" }\n'


@pytest.fixture
def rollout(team: Team) -> Rollout:
    return Rollout(team)


def fail_in_staging(rollout: Rollout) -> None:
    for stack in (STAGING, PROD):
        rollout.add(stack, "risky", rollout.make_fragile(stack))
    rollout.land()
    rollout.start_outage(STAGING)
    rollout.run_job(1)


@pytest.mark.parametrize("is_planned", [True, False])
def test_renaming_its_file_does_not_undo_a_change(rollout: Rollout, is_planned: bool) -> None:
    rollout.start(DB, PROD)
    if not is_planned:  # a pull request from before Foretell's first comment doesn't count
        rollout.add(PROD, "cache")
        rollout.land()
        rollout.run_job()
    rollout.add(PROD, "backdoor")
    rollout.land("ann", (), is_planned=is_planned)

    rollout.git("mv", f"live/{PROD}/backdoor.tf", f"live/{PROD}/iam.tf")
    rollout.land("kim", ["ann"])

    rollout.assert_announced()
    rollout.assert_held(PROD)


def test_moving_the_stack_does_not_undo_a_change(rollout: Rollout) -> None:
    rollout.start(DB, STAGING, PROD)
    fail_in_staging(rollout)

    rollout.git("mv", f"live/{PROD}", "live/prod/orders")
    rollout.land()

    rollout.assert_held(PROD, code=None)


def test_a_canceled_change_can_hide_in_a_value_that_is_edited_again(rollout: Rollout) -> None:
    rollout.start(resource("db", 'input = jsonencode(["read"])'), PROD)
    admin = 'input = jsonencode(["read", "admin"])\n' + rollout.make_fragile(PROD)
    rollout.write(PROD, "main.tf", resource("db", admin))
    rollout.land()
    rollout.start_outage(PROD)
    rollout.run_job(1)
    rollout.cancel(1)
    rollout.end_outage(PROD)

    rollout.replace(PROD, '["read"', '["list", "read"')
    rollout.land()

    rollout.assert_announced()
    rollout.assert_held(PROD)


def test_an_edit_of_a_shared_module_is_no_fix_after_a_revert(rollout: Rollout) -> None:
    rollout.team.stacks.write(MODULE, resource("app", 'input = "1"'))
    rollout.start(DB + USES_MODULE, STAGING, PROD)
    fail_in_staging(rollout)
    rollout.delete(STAGING, "risky.tf")
    rollout.land()

    rollout.team.stacks.write(MODULE, resource("app", 'input = "2"'))
    rollout.land()

    rollout.assert_held(PROD)


def test_staging_is_not_up_to_date_with_a_change_that_a_push_reverts(rollout: Rollout) -> None:
    rollout.start(DB, STAGING, PROD)
    fail_in_staging(rollout)

    rollout.delete(STAGING, "risky.tf")
    rollout.team.github.push()

    rollout.assert_held(PROD)


def test_an_empty_plan_needs_an_approval_if_it_reverts_a_pending_change(rollout: Rollout) -> None:
    rollout.start(resource("db", 'input = "public"'), PROD)
    rollout.replace(PROD, "public", "private")
    rollout.land()
    rollout.replace(PROD, "private", "public")
    revert = rollout.propose("ann", ())
    rollout.run_job()
    rollout.merge(revert)

    rollout.add(PROD, "cache")
    rollout.land("kim", ["ann"])

    rollout.assert_announced()
    rollout.assert_held(PROD)


def test_staging_lacks_a_change_without_parts_if_it_leaves_the_module(
    rollout: Rollout, monkeypatch
) -> None:
    for name in ("app", "stable"):
        rollout.team.stacks.write(f"modules/{name}/main.tf", resource("app", 'input = "old"'))
    rollout.start(USES_MODULE, STAGING, PROD)
    rollout.team.stacks.write(MODULE, resource("app", 'input = "risky"'))
    with monkeypatch.context() as patch:  # as in a comment that has no room for them
        patch.setattr(
            plan_record, "shrink_record", lambda record, _: structs.replace(record, parts={})
        )
        rollout.land()

    rollout.replace(STAGING, "modules/app", "modules/stable")
    rollout.land()

    rollout.assert_held(PROD, code=0)
    assert len(rollout.list_requests()) == 1
