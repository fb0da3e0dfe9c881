"""Each change in a plan needs the approvers of the pull request that it comes from."""

import pytest

from tests.support.services.github import Fault
from tests.support.terraform.rollout import PROD, STAGING, Rollout, shared_start
from tests.support.terraform.team import Team, resource

DB = resource("db", 'input = "old"')


@pytest.fixture
def rollout(team: Team) -> Rollout:
    return Rollout(team)


# Changes that the base has pending


def test_a_review_covers_the_pending_updates_and_creations_that_it_saw(rollout: Rollout) -> None:
    """They come from a hotfix, a push, and a reviewed merge whose job didn't run."""
    rollout.start(DB, PROD)
    rollout.hotfix(PROD, "db", '"failover"')
    rollout.add(PROD, "pushed")
    rollout.team.github.push()
    rollout.add(PROD, "merged")
    rollout.land()
    rollout.add(PROD, "cache")
    rollout.land()

    rollout.assert_applied_as_reviewed()

    assert rollout.read(PROD) == {"db": "old", "pushed": None, "merged": None, "cache": None}


def test_a_review_does_not_cover_a_pending_deletion(rollout: Rollout) -> None:
    rollout.start(DB + resource("old"), PROD)
    rollout.write(PROD, "main.tf", DB)
    rollout.land()
    rollout.add(PROD, "cache")
    rollout.land()

    rollout.assert_held(PROD)
    rollout.assert_announced()


def test_neither_a_permanent_diff_nor_a_smaller_module_needs_a_reaction(rollout: Rollout) -> None:
    rollout.team.stacks.write("modules/v1/main.tf", DB + resource("old"))
    rollout.team.stacks.write("modules/v2/main.tf", DB)
    module = 'module "db" { source = "../../../modules/v1" }\n'
    rollout.start(resource("clock", "input = timestamp()") + module, PROD)
    rollout.add(PROD, "cache")
    rollout.land()
    rollout.assert_applied_as_reviewed()

    rollout.replace(PROD, "modules/v1", "modules/v2")
    rollout.land()
    rollout.assert_applied_as_reviewed()

    assert rollout.read(PROD).keys() == {"clock", "cache", "db"}


# Unapproved changes


@shared_start
def merge_unreviewed(rollout: Rollout) -> None:
    rollout.start(DB, PROD)
    rollout.add(PROD, "by_ann")
    rollout.land("ann", ())


def test_an_unreviewed_change_stops_counting_once_all_its_files_are_reverted(
    rollout: Rollout,
) -> None:
    rollout.start(DB, PROD)
    rollout.add(PROD, "backdoor")
    rollout.write(PROD, "locals.tf", 'locals { level = "admin" }\n')
    rollout.land(reviewers=())
    rollout.add(PROD, "cache")
    rollout.land()
    rollout.delete(PROD, "backdoor.tf")
    rollout.land()
    rollout.assert_held(PROD)

    rollout.delete(PROD, "locals.tf")
    rollout.land()

    rollout.assert_applied_as_reviewed()
    assert rollout.read(PROD).keys() == {"db", "cache"}


def test_an_unreviewed_setting_counts_until_it_is_reverted_too(rollout: Rollout) -> None:
    settings = rollout.inventory["discovery"]["stacks"]
    settings["vars"] = {"level": "read"}
    rollout.start('variable "level" { default = "read" }\n' + DB, PROD)
    settings["vars"] = {"level": "admin"}
    rollout.write_inventory()
    rollout.add(PROD, "backdoor")
    rollout.land(reviewers=())
    rollout.delete(PROD, "backdoor.tf")
    rollout.add(PROD, "cache")
    rollout.land()
    rollout.assert_held(PROD)

    settings["vars"] = {"level": "read"}
    rollout.write_inventory()
    rollout.land()
    rollout.add(PROD, "queue")
    rollout.land()

    rollout.assert_applied_as_reviewed()
    assert rollout.read(PROD).keys() == {"db", "cache", "queue"}


# Promises


def test_a_comment_does_not_promise_an_apply_that_a_provisioner_fails(rollout: Rollout) -> None:
    rollout.start(DB, PROD)
    rollout.add(PROD, "script", 'provisioner "local-exec" { command = "true" }')
    number = rollout.land()

    rollout.assert_held(PROD, 1)

    assert not rollout.promises_apply(number)


def test_a_comment_promises_nothing_if_earlier_merges_cannot_be_read(rollout: Rollout) -> None:
    merge_unreviewed(rollout)
    for path in ("/issues/1/comments", "/pulls/1/reviews"):
        rollout.fake.faults.append(Fault("GET", path, 403, times=100))
    rollout.add(PROD, "cache")

    number = rollout.propose()

    assert "terraform_data.cache" in rollout.read_plan(number)
    assert not rollout.promises_apply(number)


# Counting approvers


@shared_start
def merge_with_one_of_two_reviews(rollout: Rollout) -> None:
    rollout.start(DB, PROD, approvers=2)
    rollout.add(PROD, "by_ann")
    rollout.land("ann", ["kim"])


def test_an_author_is_not_the_second_approver_of_their_own_change(rollout: Rollout) -> None:
    merge_with_one_of_two_reviews(rollout)
    rollout.assert_held(PROD)
    rollout.add(PROD, "by_lee")
    rollout.land("lee", ["kim"])
    rollout.assert_held(PROD)

    rollout.approve("kim", "ann")
    rollout.assert_held(PROD)

    rollout.approve("lee")
    rollout.run_job()
    assert rollout.read(PROD).keys() == {"db", "by_ann", "by_lee"}


def test_reviews_count_for_their_own_change_while_another_one_holds_the_stack(
    rollout: Rollout,
) -> None:
    merge_with_one_of_two_reviews(rollout)
    rollout.add(PROD, "by_kim")
    rollout.land("kim", ["ann", "lee"])
    rollout.assert_held(PROD)

    rollout.approve("lee")
    rollout.run_job()

    assert rollout.read(PROD).keys() == {"db", "by_ann", "by_kim"}


@pytest.mark.parametrize("is_reviewed", [True, False], ids=["one review", "no review"])
def test_a_team_of_two_approves_each_others_changes(rollout: Rollout, is_reviewed: bool) -> None:
    merge_unreviewed(rollout)
    rollout.add(PROD, "by_kim")
    rollout.land("kim", ["ann"] if is_reviewed else ())
    rollout.assert_held(PROD)
    rollout.assert_announced()

    first, second = ("ann", "kim") if is_reviewed else ("kim", "ann")
    rollout.approve(first)
    rollout.assert_held(PROD)

    rollout.approve(second)
    rollout.run_job()
    assert rollout.read(PROD).keys() == {"db", "by_ann", "by_kim"}


@pytest.mark.parametrize("actor", ["dependabot[bot]", "ann"])
def test_a_job_without_the_key_says_that_a_review_will_not_count(
    rollout: Rollout, actor: str
) -> None:
    rollout.start(resource("db"), STAGING, PROD)
    rollout.add(STAGING, "cache")
    rollout.team.shop.setenv("GITHUB_ACTOR", actor)
    rollout.team.shop.setenv("FORETELL_PLAN_KEY", "")

    comment = rollout.read_plan(rollout.propose(actor))

    assert "A review doesn't approve these Terraform plans" in comment
    assert ("--app dependabot" in comment) == (actor != "ann")
    assert "Nothing changes on" not in comment
