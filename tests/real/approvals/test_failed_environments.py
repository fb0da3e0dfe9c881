"""A change that failed in staging, or that somebody canceled, needs a new approval for prod."""

import pytest

from tests.support.terraform.rollout import PROD, STAGING, Rollout, shared_start
from tests.support.terraform.team import Team, resource

PROD_IS_UNCHANGED = "Nothing changes on prod"


@pytest.fixture
def rollout(team: Team) -> Rollout:
    return Rollout(team)


def start(rollout: Rollout) -> None:
    rollout.start(resource("db", 'input = "old"'), STAGING, PROD)


@shared_start
def merge_change(rollout: Rollout) -> None:
    """Merge a reviewed pull request that adds `first` and `risky` to both environments."""
    start(rollout)
    for stack in (STAGING, PROD):
        risky = resource("risky", rollout.make_fragile(stack))
        rollout.write(stack, "change.tf", resource("first") + risky)
    rollout.land()


@shared_start
def fail_in_staging(rollout: Rollout) -> None:
    """Merge the change, and let its apply fail halfway. The cause is gone afterward."""
    merge_change(rollout)
    rollout.start_outage(STAGING)
    rollout.assert_held(PROD, 1)
    rollout.end_outage(STAGING)
    assert rollout.read(STAGING).keys() == {"db", "first"}


def assert_prod_needs_reaction(rollout: Rollout) -> None:
    """Check that not even the job of the first pull request applies it to prod without a 🚀."""
    log = rollout.run_job(None, number=1)
    assert rollout.read(PROD).keys() == {"db"}, log

    rollout.approve("lee")
    rollout.run_job()
    assert "risky" in rollout.read(PROD)


# What releases prod


@pytest.mark.parametrize("case", ["applied by hand", "expired statuses"])
def test_resuming_releases_prod(rollout: Rollout, case: str) -> None:
    fail_in_staging(rollout)
    if case == "expired statuses":
        # The approval stays used. See GitHub's changelog of 2026-08-27, "Actions retention will
        # cover checks, workflow runs, and statuses". The shortest retention is one day.
        rollout.fake.statuses.clear()
    rollout.team.stacks.write("README.md", "Shop")
    rollout.land()
    rollout.assert_held(PROD, 0)
    assert "risky" not in rollout.read(STAGING)
    if case == "applied by hand":
        rollout.apply_by_hand(STAGING)

    rollout.run_job(number=1)

    assert "risky" in rollout.read(STAGING)
    assert "risky" in rollout.read(PROD)
    assert not rollout.list_requests()


def test_prod_goes_on_if_a_later_merge_applies_the_change_in_staging(rollout: Rollout) -> None:
    merge_change(rollout)
    rollout.add(STAGING, "cache")
    rollout.land()

    rollout.assert_applied_as_reviewed()

    assert rollout.read(STAGING).keys() == {"db", "first", "risky", "cache"}
    assert rollout.read(PROD).keys() == {"db", "first", "risky"}


def test_the_review_of_a_shared_fix_is_a_new_approval_for_prod(rollout: Rollout) -> None:
    start(rollout)
    module = "modules/app/main.tf"
    fragile = rollout.make_fragile(STAGING)
    rollout.team.stacks.write(module, resource("risky", fragile))
    for stack in (STAGING, PROD):
        rollout.write(stack, "app.tf", 'module "app" { source = "../../../modules/app" }\n')
    rollout.land()
    rollout.start_outage(STAGING)
    rollout.assert_held(PROD, 1)

    rollout.team.stacks.write(module, resource("risky", f'input = "still broken"\n{fragile}'))
    rollout.land()
    rollout.assert_held(PROD, 1)

    rollout.team.stacks.write(module, resource("risky", 'input = "fixed"'))
    rollout.land()
    rollout.assert_applied_as_reviewed()
    assert rollout.read(STAGING) == rollout.read(PROD) == {"db": "old", "risky": "fixed"}


# Another pull request takes over staging


def test_a_revert_of_staging_before_any_job_does_not_release_prod(rollout: Rollout) -> None:
    merge_change(rollout)
    rollout.delete(STAGING, "change.tf")
    rollout.land()

    rollout.assert_held(PROD, 0)

    assert rollout.read(STAGING).keys() == {"db"}
    assert_prod_needs_reaction(rollout)


def test_an_unrelated_change_of_the_failed_stack_does_not_release_prod(rollout: Rollout) -> None:
    fail_in_staging(rollout)
    rollout.add(STAGING, "cache")
    rollout.land()

    rollout.assert_held(PROD, 0)

    assert rollout.read(STAGING).keys() == {"db", "first", "risky", "cache"}
    assert_prod_needs_reaction(rollout)


def test_removing_the_failed_stack_does_not_release_prod(rollout: Rollout) -> None:
    fail_in_staging(rollout)
    rollout.create("staging/dns", "")
    rollout.team.github.push()
    rollout.delete(STAGING)
    rollout.land()

    rollout.assert_held(PROD, 0)

    assert_prod_needs_reaction(rollout)


def test_neither_a_revert_of_staging_nor_a_later_review_releases_prod(rollout: Rollout) -> None:
    fail_in_staging(rollout)
    rollout.delete(STAGING, "change.tf")
    assert PROD_IS_UNCHANGED not in rollout.read_plan(rollout.land())
    rollout.assert_held(PROD, 0)
    assert rollout.read(STAGING).keys() == {"db"}

    rollout.add(PROD, "cache")
    rollout.land()

    rollout.assert_held(PROD)
    rollout.assert_announced()
    assert_prod_needs_reaction(rollout)
    assert "cache" in rollout.read(PROD)


@pytest.mark.parametrize("order", ["prod first", "together"])
def test_a_review_for_prod_does_not_cover_a_change_that_staging_reverts(
    rollout: Rollout, order: str
) -> None:
    fail_in_staging(rollout)
    rollout.add(PROD, "cache")
    if order == "prod first":
        rollout.land()
        rollout.assert_held(PROD, None)
    rollout.delete(STAGING, "change.tf")
    rollout.land()

    rollout.assert_held(PROD, 0 if order == "prod first" else 2)

    assert_prod_needs_reaction(rollout)
    assert "cache" in rollout.read(PROD)


def test_a_comment_says_that_nothing_changes_on_prod_if_nothing_waits(rollout: Rollout) -> None:
    start(rollout)
    rollout.add(STAGING, "cache")

    assert PROD_IS_UNCHANGED in rollout.read_plan(rollout.propose())


# Cancellations


@shared_start
def cancel_after_failure(rollout: Rollout) -> None:
    fail_in_staging(rollout)
    rollout.cancel(1)
    rollout.assert_held(PROD, 0)


def test_a_canceled_change_needs_a_reaction_once(rollout: Rollout) -> None:
    cancel_after_failure(rollout)
    rollout.add(PROD, "cache")
    rollout.land()

    rollout.assert_held(PROD)
    rollout.assert_announced()
    assert_prod_needs_reaction(rollout)

    rollout.delete(STAGING, "change.tf")  # this closes the failure
    rollout.add(PROD, "queue")
    rollout.land()
    rollout.assert_applied_as_reviewed()
    assert "queue" in rollout.read(PROD)


def test_a_canceled_change_holds_each_stack_until_it_is_reverted(rollout: Rollout) -> None:
    cancel_after_failure(rollout)
    rollout.add(STAGING, "cache")
    rollout.land()
    rollout.assert_held(STAGING)

    for stack in (STAGING, PROD):
        rollout.delete(stack, "change.tf")
    rollout.add(PROD, "cache")
    rollout.land()

    rollout.assert_applied_as_reviewed()
    assert rollout.read(STAGING).keys() == rollout.read(PROD).keys() == {"db", "cache"}


def test_a_canceled_change_that_is_no_longer_pending_holds_nothing(rollout: Rollout) -> None:
    cancel_after_failure(rollout)
    rollout.apply_by_hand(PROD)
    rollout.delete(STAGING, "change.tf")  # this closes the failure
    rollout.add(PROD, "cache")
    rollout.land()

    rollout.assert_applied_as_reviewed()

    assert "cache" in rollout.read(PROD)


def test_a_rejected_plan_holds_the_stack_until_it_is_reverted(rollout: Rollout) -> None:
    start(rollout)
    rollout.add(PROD, "unwanted")
    rollout.land()
    rollout.hotfix(PROD, "db", '"failover"')
    rollout.assert_held(PROD)
    (request,) = rollout.list_requests()
    request.reactions.append(("lee", "-1"))
    rollout.assert_held(PROD, 0)
    rollout.hotfix(PROD, "db", '"old"')

    rollout.add(PROD, "cache")
    rollout.land()
    rollout.assert_held(PROD)
    rollout.assert_announced()

    rollout.delete(PROD, "unwanted.tf")
    rollout.land()
    rollout.assert_applied_as_reviewed()
    assert rollout.read(PROD).keys() == {"db", "cache"}
