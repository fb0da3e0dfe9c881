"""A review outlasts the approved merges since its plan, and nothing else that changes the stack."""

import json
from collections.abc import Callable
from datetime import timedelta

import pytest

from tests.support.git import commit_files
from tests.support.terraform.rollout import PROD, Rollout
from tests.support.terraform.shop import MERGE_METHODS
from tests.support.terraform.team import Team, resource

GAP = "\n" * 4
"""Keeps the edits on both sides from conflicting."""


@pytest.fixture
def rollout(team: Team) -> Rollout:
    return Rollout(team)


@pytest.mark.parametrize("method", MERGE_METHODS)
@pytest.mark.parametrize("has_job", [True, False], ids=["two jobs", "one job"])
def test_two_pull_requests_edit_one_file(rollout: Rollout, method: str, has_job: bool) -> None:
    rollout.start(resource("a", 'input = "a1"') + GAP + resource("b", 'input = "b1"'), PROD)
    rollout.replace(PROD, "a1", "a2")
    first = rollout.propose("ann", ["kim"])
    rollout.replace(PROD, "b1", "b2")
    second = rollout.propose("kim", ["ann"])

    rollout.merge(first, method)
    if has_job:
        rollout.assert_applied_as_reviewed()
    rollout.merge(second, method)

    rollout.assert_applied_as_reviewed()
    assert rollout.read(PROD) == {"a": "a2", "b": "b2"}


def test_a_review_outlasts_an_edit_of_the_readme(rollout: Rollout) -> None:
    rollout.start(resource("db"), PROD)
    rollout.add(PROD, "cache")
    number = rollout.propose()
    rollout.write(PROD, "README.md", "The database.\n")
    rollout.land()
    rollout.run_job()
    rollout.merge(number)

    rollout.assert_applied_as_reviewed()

    assert "cache" in rollout.read(PROD)


def merge_after_the_pending_apply(rollout: Rollout) -> None:
    """Plan the work tree, run the job of the previous merge, and only then merge."""
    number = rollout.propose()
    rollout.run_job()
    rollout.merge(number)


def test_a_review_outlasts_the_apply_of_a_pending_change(rollout: Rollout) -> None:
    rollout.start(resource("clock", "input = timestamp()"), PROD)
    rollout.add(PROD, "cache")
    rollout.land()
    rollout.add(PROD, "queue")
    merge_after_the_pending_apply(rollout)

    rollout.assert_applied_as_reviewed()

    assert rollout.read(PROD).keys() == {"clock", "cache", "queue"}


def test_one_update_has_two_origins(rollout: Rollout) -> None:
    rollout.start(resource("db", 'input = { size = "small", owner = "sales" }'), PROD)
    rollout.replace(PROD, "small", "large")
    rollout.land()
    rollout.replace(PROD, "sales", "support")
    merge_after_the_pending_apply(rollout)

    rollout.assert_applied_as_reviewed()

    assert rollout.read(PROD) == {"db": {"size": "large", "owner": "support"}}


def test_a_hotfix_of_another_attribute_of_the_update_is_not_covered(rollout: Rollout) -> None:
    rollout.start(resource("db", 'input = { size = "small", owner = "sales" }'), PROD)
    rollout.replace(PROD, "sales", "support")
    rollout.land()
    rollout.hotfix(PROD, "db", '{ size = "large", owner = "sales" }')

    rollout.assert_held(PROD)


def test_a_new_resource_refers_to_one_whose_creation_is_pending(rollout: Rollout) -> None:
    rollout.start(resource("db"), PROD)
    rollout.add(PROD, "network")
    rollout.land()
    rollout.add(PROD, "subnet", "input = terraform_data.network.id")
    merge_after_the_pending_apply(rollout)

    rollout.assert_applied_as_reviewed()

    assert rollout.read(PROD)["subnet"]


# Between the review and the merge


LOCALS = f'locals {{\nlevel = "read"\n{GAP}size = "small"\n{GAP}unused = "before"\n}}\n'
ROLE = """\
resource "terraform_data" "user" { input = local.size }
resource "terraform_data" "role" {
  input = "${terraform_data.user.id}-${local.level}-${var.scope}"
}
"""
"""The input of `role` is unknown in the plan, so its edits leave the planned changes equal."""
REVIEWERS = ("kim", "lee")


def propose_role(rollout: Rollout) -> int:
    """Open a reviewed pull request, and then merge a harmless edit of the stack."""
    rollout.inventory["discovery"]["stacks"]["vars"] = {"scope": "team"}
    code = 'variable "scope" { default = "team" }\n' + resource("db", 'input = "old"') + LOCALS
    rollout.start(code, PROD, approvers=2)
    rollout.write(PROD, "role.tf", ROLE)
    number = rollout.propose(reviewers=REVIEWERS)
    rollout.replace(PROD, "before", "after")
    rollout.land(reviewers=REVIEWERS)
    return number


def raise_level(rollout: Rollout) -> None:
    rollout.replace(PROD, '"read"', '"admin"')


def test_a_review_outlasts_merges_with_enough_approvers(rollout: Rollout) -> None:
    number = propose_role(rollout)
    raise_level(rollout)
    rollout.land(reviewers=REVIEWERS)
    rollout.merge(number)

    rollout.assert_applied_as_reviewed()

    assert rollout.read(PROD)["role"].endswith("-admin-team")


def direct_push(rollout: Rollout) -> None:
    raise_level(rollout)
    rollout.team.github.push()


def unreviewed_merge_with_an_empty_plan(rollout: Rollout) -> None:
    raise_level(rollout)
    rollout.land(reviewers=())
    rollout.run_job(None)


def merge_with_too_few_approvers(rollout: Rollout) -> None:
    raise_level(rollout)
    rollout.land(reviewers=["kim"])


def edit_in_another_merge_commit(rollout: Rollout) -> None:
    rollout.write(PROD, "notes.tf", "# Harmless.\n")
    number = rollout.propose(reviewers=REVIEWERS)
    raise_level(rollout)
    rollout.merge(number)


def edit_in_its_own_merge_commit(rollout: Rollout) -> None:
    raise_level(rollout)


def merge_that_alters_its_changes(rollout: Rollout) -> None:
    rollout.replace(PROD, "small", "large")
    rollout.land(reviewers=REVIEWERS)


def hotfix(rollout: Rollout) -> None:
    rollout.hotfix(PROD, "db", '"failover"')


def changed_variable(rollout: Rollout) -> None:
    rollout.inventory["discovery"]["stacks"]["vars"] = {"scope": "company"}
    rollout.write_inventory()
    rollout.land(reviewers=REVIEWERS)


def another_state(rollout: Rollout) -> None:
    state = rollout.locate_state(PROD)
    state.write_text(json.dumps(json.loads(state.read_text()) | {"lineage": "another"}))


def expiry(rollout: Rollout) -> None:
    age = timedelta(days=8)
    (comment,) = rollout.fake.list_comments("acme/shop", 1)
    comment.created_at = comment.updated_at = comment.created_at - age
    pull = rollout.get_pull(1)
    pull.reviews = [(person, state, sha, time - age) for person, state, sha, time in pull.reviews]


@pytest.mark.parametrize(
    "event",
    [
        direct_push,
        unreviewed_merge_with_an_empty_plan,
        merge_with_too_few_approvers,
        edit_in_another_merge_commit,
        edit_in_its_own_merge_commit,
        merge_that_alters_its_changes,
        hotfix,
        changed_variable,
        another_state,
        expiry,
    ],
)
def test_a_review_does_not_outlast(rollout: Rollout, event: Callable[[Rollout], None]) -> None:
    number = propose_role(rollout)
    event(rollout)
    rollout.merge(number)

    rollout.assert_held(PROD)

    assert rollout.list_requests()


def test_a_review_does_not_outlast_another_download_of_a_module(rollout: Rollout) -> None:
    library = rollout.root.parent / "library"
    commit_files(library, {"main.tf": 'output "level" { value = "read" }'})
    rollout.start(f'module "levels" {{ source = "git::file://{library}" }}\n', PROD)
    rollout.add(PROD, "user")
    rollout.add(PROD, "role", 'input = "${terraform_data.user.id}-${module.levels.level}"')
    number = rollout.propose()
    rollout.write(PROD, "notes.tf", "# Harmless.\n")
    rollout.land()
    commit_files(library, {"main.tf": 'output "level" { value = "admin" }'})
    rollout.merge(number)

    rollout.assert_held(PROD)


def test_a_reader_has_the_pending_output_of_its_upstream(rollout: Rollout) -> None:
    outputs = f'output "size" {{ value = "small" }}{GAP}output "zone" {{ value = "east" }}\n'
    rollout.start(outputs, PROD)
    config = f'backend = "local"\nconfig = {{ path = "{rollout.locate_state(PROD)}" }}'
    code = f'data "terraform_remote_state" "db" {{\n{config}\n}}\n'
    for name in ("size", "zone"):
        code += resource(name, f"input = data.terraform_remote_state.db.outputs.{name}")
    rollout.start(code, "prod/app")
    rollout.replace(PROD, "small", "large")
    rollout.land()
    rollout.replace(PROD, "east", "west")
    merge_after_the_pending_apply(rollout)

    rollout.assert_applied_as_reviewed()

    assert rollout.read("prod/app") == {"size": "large", "zone": "west"}


def test_a_refusal_names_the_file_of_a_push(rollout: Rollout) -> None:
    rollout.start(resource("db"), PROD)
    rollout.add(PROD, "cache")
    number = rollout.propose()
    rollout.write(PROD, "README.md", "The database.\n")
    rollout.team.github.push()
    rollout.merge(number)

    assert "without a pull request changed live/prod/db/README.md" in rollout.run_job(2)
