"""A new stack whose state already has resources needs one 🚀, because they may be another's."""

import shutil

import pytest

from tests.support.terraform.rollout import PROD, Rollout
from tests.support.terraform.team import Team, resource

COPY = "prod/copy"
CODE = resource("db") + resource("cache")


@pytest.fixture
def rollout(team: Team) -> Rollout:
    rollout = Rollout(team)
    rollout.start(CODE, PROD)
    return rollout


def copy_stack(rollout: Rollout, stack: str = COPY) -> None:
    """Add a stack that reaches the state of `PROD` through a symbolic link."""
    alias = rollout.root.parent / "alias"
    alias.symlink_to(rollout.team.states)
    rollout.create(stack, CODE, alias / rollout.locate_state(PROD).name)


def merge_deletion(rollout: Rollout, stack: str) -> None:
    rollout.write(stack, "main.tf", resource("db"))
    rollout.land()


def assert_deletion_needs_reaction(rollout: Rollout, stack: str) -> None:
    merge_deletion(rollout, stack)
    rollout.assert_held(PROD)
    rollout.assert_announced()

    rollout.approve("lee")
    rollout.run_job()
    assert rollout.read(PROD).keys() == {"db"}


def test_a_review_does_not_let_a_copy_delete_the_resources_of_the_original(
    rollout: Rollout,
) -> None:
    copy_stack(rollout)
    rollout.land()
    rollout.run_job(None)

    assert_deletion_needs_reaction(rollout, COPY)


def test_an_empty_plan_needs_the_reaction_and_reviews_are_enough_afterward(
    rollout: Rollout,
) -> None:
    shutil.copy(rollout.locate_state(PROD), rollout.locate_state(COPY))
    rollout.create(COPY, CODE)
    rollout.land()
    rollout.assert_held(COPY)
    rollout.assert_announced()
    rollout.approve("ann")
    rollout.assert_held(COPY)

    rollout.approve("lee")
    rollout.run_job()
    merge_deletion(rollout, COPY)

    rollout.assert_applied_as_reviewed()
    assert rollout.read(COPY).keys() == {"db"}


@pytest.mark.parametrize("route", ["pull request", "push"])
def test_a_stack_that_is_listed_later_is_new(rollout: Rollout, route: str) -> None:
    rollout.write(PROD, "notes.tf", "# This pull request gets the first comment.\n")
    rollout.land()
    copy_stack(rollout, "other/copy")
    rollout.land(code=None)
    rollout.run_job(None)

    rollout.inventory["discovery"]["stacks"]["paths"]["live/other/copy"] = ["prod"]
    rollout.write_inventory()
    if route == "push":
        rollout.team.github.push()
    else:
        rollout.land()
        rollout.run_job(None)

    assert_deletion_needs_reaction(rollout, "other/copy")


def test_a_stack_that_gets_its_backend_is_new(rollout: Rollout) -> None:
    rollout.write(COPY, "main.tf", CODE)
    rollout.team.github.push()
    copy_stack(rollout)
    rollout.land()
    rollout.run_job(None)

    assert_deletion_needs_reaction(rollout, COPY)


def test_a_renamed_copy_stays_new(rollout: Rollout) -> None:
    copy_stack(rollout)
    rollout.land()
    rollout.run_job(None)
    rollout.git("mv", f"live/{COPY}", "live/prod/orders")
    rollout.land()
    rollout.run_job(None)

    assert_deletion_needs_reaction(rollout, "prod/orders")


def test_a_renamed_stack_does_not_become_new(rollout: Rollout) -> None:
    rollout.git("mv", f"live/{PROD}", "live/prod/orders")
    rollout.land()
    rollout.run_job()
    merge_deletion(rollout, "prod/orders")

    rollout.assert_applied_as_reviewed()

    assert rollout.read(PROD).keys() == {"db"}


def test_a_restored_stack_is_not_new(rollout: Rollout) -> None:
    rollout.create("prod/dns", "")
    rollout.team.github.push()
    rollout.delete(PROD)
    rollout.land()
    rollout.run_job()
    rollout.create(PROD, CODE + resource("queue"))
    rollout.land()

    rollout.assert_applied_as_reviewed()

    assert rollout.read(PROD).keys() == {"db", "cache", "queue"}


def test_a_stack_from_before_the_first_comment_is_not_new(rollout: Rollout) -> None:
    rollout.create("prod/orders", CODE)
    rollout.land(is_planned=False)
    rollout.apply_by_hand("prod/orders")
    merge_deletion(rollout, "prod/orders")

    rollout.assert_applied_as_reviewed()

    assert rollout.read("prod/orders").keys() == {"db"}


def test_imports_and_its_own_creations_do_not_count(rollout: Rollout) -> None:
    imported = 'import {\n  to = terraform_data.db\n  id = "orders"\n}\n'
    rollout.create("prod/orders", imported + CODE)
    rollout.land()
    rollout.assert_applied_as_reviewed()
    assert rollout.read("prod/orders").keys() == {"db", "cache"}

    merge_deletion(rollout, "prod/orders")
    rollout.assert_applied_as_reviewed()
    assert rollout.read("prod/orders").keys() == {"db"}


@pytest.mark.parametrize("recovery", ["resume", "fix"])
def test_the_resources_of_its_own_failed_apply_do_not_count(
    rollout: Rollout, recovery: str
) -> None:
    stack = "prod/orders"
    rollout.create(stack, resource("db") + resource("cache", rollout.make_fragile(stack)))
    rollout.land()
    rollout.start_outage(stack)
    rollout.run_job(1)
    assert rollout.read(stack).keys() == {"db"}

    if recovery == "resume":
        rollout.end_outage(stack)
    else:
        rollout.write(stack, "main.tf", CODE)
        rollout.land()

    rollout.assert_applied_as_reviewed()
    assert rollout.read(stack).keys() == {"db", "cache"}
