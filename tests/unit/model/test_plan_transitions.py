"""The status of a plan, and which older plan a newer one supersedes."""

from datetime import UTC, datetime, timedelta
from itertools import combinations

import pytest

from foretell.errors import IllegalTransition
from foretell.frozen import replace
from foretell.model.plan import (
    CommitRef,
    DeploymentId,
    Plan,
    PlanId,
    PlanReason,
    PlanRequest,
    PlanStatus,
    WorkspaceId,
    make_supersede_key,
)

NOW = datetime(2026, 1, 1, tzinfo=UTC)
PLAN = Plan(
    PlanId("p"),
    WorkspaceId("w"),
    DeploymentId("d"),
    PlanRequest("v1"),
    NOW,
    NOW + timedelta(minutes=30),
    NOW + timedelta(hours=1),
)
FANNED_OUT = replace(PLAN, fanned_out_at=NOW)


def test_a_plan_completes_once_and_only_after_it_was_fanned_out() -> None:
    completed = FANNED_OUT.complete(NOW)
    assert (completed.status, completed.completed_at, completed.reason) == (
        PlanStatus.COMPLETED,
        NOW,
        None,
    )
    for plan in (PLAN, completed, FANNED_OUT.fail(PlanReason.CANCELED, NOW)):
        with pytest.raises(IllegalTransition, match="p is"):
            plan.complete(NOW)


@pytest.mark.parametrize("reason", list(PlanReason))
def test_a_plan_fails_once_for_one_reason(reason: PlanReason) -> None:
    for computing in (PLAN, FANNED_OUT):
        failed = computing.fail(reason, NOW)
        assert (failed.status, failed.reason, failed.completed_at) == (
            PlanStatus.FAILED,
            reason,
            NOW,
        )
        for other in PlanReason:
            with pytest.raises(IllegalTransition):
                failed.fail(other, NOW)
    with pytest.raises(IllegalTransition):
        FANNED_OUT.complete(NOW).fail(reason, NOW)


COMMIT = CommitRef("Acme", "shop", "abc", 7)
REQUEST = PlanRequest("v1", github=COMMIT)
DEPLOYMENT_ID = DeploymentId("d")


def test_only_plans_of_pull_requests_are_superseded() -> None:
    assert make_supersede_key(DEPLOYMENT_ID, PlanRequest("v1")) is None
    assert (
        make_supersede_key(DEPLOYMENT_ID, replace(REQUEST, github=replace(COMMIT, pr_number=None)))
        is None
    )
    assert make_supersede_key(DEPLOYMENT_ID, REQUEST) is not None


def test_the_supersede_key_ignores_head_tag_and_case() -> None:
    key = make_supersede_key(DEPLOYMENT_ID, REQUEST)
    for request in (
        replace(REQUEST, tag="v2", config={"a": 1}),
        replace(REQUEST, github=replace(COMMIT, sha="def")),
        replace(REQUEST, github=replace(COMMIT, owner="ACME", repo="Shop")),
    ):
        assert make_supersede_key(DEPLOYMENT_ID, request) == key


def test_plans_of_other_scopes_deployments_or_pull_requests_are_kept() -> None:
    keys = [
        make_supersede_key(DEPLOYMENT_ID, REQUEST),
        make_supersede_key(DeploymentId("d2"), REQUEST),
        make_supersede_key(DEPLOYMENT_ID, replace(REQUEST, environment_selector="x")),
        make_supersede_key(DEPLOYMENT_ID, replace(REQUEST, resource_selector="x")),
        make_supersede_key(DEPLOYMENT_ID, replace(REQUEST, github=replace(COMMIT, pr_number=8))),
        make_supersede_key(DEPLOYMENT_ID, replace(REQUEST, github=replace(COMMIT, repo="shop2"))),
        make_supersede_key(
            DEPLOYMENT_ID, replace(REQUEST, github=replace(COMMIT, owner='acme","shop'))
        ),
    ]
    assert all(first != second for first, second in combinations(keys, 2))
