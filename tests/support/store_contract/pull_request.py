"""Tests of pull requests and their events."""

from datetime import timedelta

from foretell.forges.comment import ReportLocation
from foretell.frozen import replace
from foretell.model.plan import CommitRef, Plan, PlanReason, PlanRequest
from foretell.model.pull_request import (
    CheckRerequested,
    Event,
    PlanComment,
    PullRequest,
    PullRequestEvent,
)
from foretell.server.store.pull_requests import Delivery, PullRequestState
from foretell.server.store.queue import Job, Step
from foretell.system.ids import new_id
from tests.support.store_contract.harness import (
    MINUTE,
    NOW,
    UNUSUAL_TEXT,
    QueueReader,
    StoreHarness,
    StoreTests,
)

SUBJECT = "github.com/org/app#7"
PULL_REQUEST = PullRequest(
    "github.com",
    "org",
    "app",
    7,
    "a" * 40,
    UNUSUAL_TEXT,
    UNUSUAL_TEXT,
    NOW,
    labels=("x", UNUSUAL_TEXT),
)
STATE = PullRequestState(PULL_REQUEST, "b" * 40, "c" * 40, "d" * 40)
EVENTS: tuple[Event, ...] = (
    PullRequestEvent(PULL_REQUEST, "b" * 40, UNUSUAL_TEXT, "dora"),
    PlanComment("github.com", "org", "app", 7, 2**53, "dora", NOW, ("web", UNUSUAL_TEXT), False),
    CheckRerequested("github.com", "org", "app", "a" * 40, UNUSUAL_TEXT),
)


def make_delivery(event: Event = EVENTS[0], *, subject: str = SUBJECT) -> Delivery:
    return Delivery(new_id(), new_id(), subject, event, NOW)


class PullRequestTests(StoreTests):
    async def test_events_are_kept_in_order_until_they_are_processed(
        self, harness: StoreHarness
    ) -> None:
        deliveries = [make_delivery(event) for event in EVENTS]
        other = make_delivery(subject="github.com/org/app#8")
        for delivery in (*deliveries[:1], other, *deliveries[1:]):
            async with harness.store.begin() as tx:
                assert await tx.insert_delivery(delivery)
        async with harness.store.begin() as tx:
            assert list(await tx.list_pending_deliveries(SUBJECT)) == deliveries
            await tx.finish_deliveries(deliveries[:2])
            assert list(await tx.list_pending_deliveries(SUBJECT)) == deliveries[2:]
            assert list(await tx.list_pending_deliveries(other.pr_or_commit)) == [other]

    async def test_a_delivery_with_a_known_id_or_body_is_ignored(
        self, harness: StoreHarness
    ) -> None:
        first, second = make_delivery(), make_delivery()
        async with harness.store.begin() as tx:
            assert await tx.insert_delivery(first)
            assert not await tx.insert_delivery(replace(second, id=first.id))
            assert not await tx.insert_delivery(replace(second, digest=first.digest))
            await tx.finish_deliveries([first])
            assert not await tx.insert_delivery(first)
            assert await tx.insert_delivery(second)

    async def test_a_delivery_and_its_job_are_saved_together(
        self, harness: StoreHarness, read_queue: QueueReader
    ) -> None:
        delivery = make_delivery()
        try:
            async with harness.store.begin() as tx:
                await tx.insert_delivery(delivery)
                await tx.enqueue([Job(Step.PULL_REQUEST, SUBJECT)])
                raise InterruptedError
        except InterruptedError:
            pass
        assert (Step.PULL_REQUEST, SUBJECT) not in await read_queue()
        async with harness.store.begin() as tx:
            assert await tx.insert_delivery(delivery)
            await tx.enqueue([Job(Step.PULL_REQUEST, SUBJECT)])
        assert (Step.PULL_REQUEST, SUBJECT) in await read_queue()

    async def test_an_event_without_a_job_is_enqueued_again(
        self, harness: StoreHarness, read_queue: QueueReader
    ) -> None:
        waiting, finished = make_delivery(), make_delivery(subject="github.com/org/app#8")
        async with harness.store.begin() as tx:
            await tx.insert_delivery(waiting)
            await tx.insert_delivery(finished)
            await tx.finish_deliveries([finished])
            assert await tx.enqueue_missing_jobs() == 1
        assert list(await read_queue()) == [(Step.PULL_REQUEST, SUBJECT)]
        async with harness.store.begin() as tx:
            assert await tx.enqueue_missing_jobs() == 0

    async def test_only_old_deliveries_are_deleted(self, harness: StoreHarness) -> None:
        old, young = make_delivery(), replace(make_delivery(), received_at=NOW + MINUTE)
        async with harness.store.begin() as tx:
            for delivery in (old, young):
                await tx.insert_delivery(delivery)
            await tx.save_pull_request_state("old", STATE, NOW)
            await tx.save_pull_request_state("young", STATE, NOW + MINUTE)
            await tx.prune_pull_requests(NOW + timedelta(seconds=1))
            assert list(await tx.list_pending_deliveries(SUBJECT)) == [young]
            assert await tx.insert_delivery(old)
            assert await tx.get_pull_request_state("old") is None
            assert await tx.get_pull_request_state("young") == STATE

    async def test_the_last_saved_state_of_a_pull_request_is_returned(
        self, harness: StoreHarness
    ) -> None:
        async with harness.store.begin() as tx:
            assert await tx.get_pull_request_state(SUBJECT) is None
            await tx.save_pull_request_state(SUBJECT, STATE, NOW)
            assert await tx.get_pull_request_state(SUBJECT) == STATE
            newer = PullRequestState(replace(PULL_REQUEST, is_open=False))
            await tx.save_pull_request_state(SUBJECT, newer, NOW)
            assert await tx.get_pull_request_state(SUBJECT) == newer

    async def test_a_subject_is_locked_until_the_transaction_ends(
        self, harness: StoreHarness
    ) -> None:
        async with harness.store.begin() as first:
            assert await first.lock_pr_or_commit(SUBJECT)
            assert await first.lock_pr_or_commit(SUBJECT)
            async with harness.store.begin() as second:
                assert not await second.lock_pr_or_commit(SUBJECT)
                assert await second.lock_pr_or_commit("github.com/org/app#8")
        async with harness.store.begin() as third:
            assert await third.lock_pr_or_commit(SUBJECT)

    async def test_items_are_found_by_a_text_that_they_contain(self, harness: StoreHarness) -> None:
        url = {"repoURL": "https://github.com/Org/Special-App"}
        changed = replace(harness.deployment, job_agent_config=url)
        agent = replace(harness.agent, config={"owner": "special", "repo": "per%cent_app"})
        async with harness.store.begin() as tx:
            assert await tx.search_inventories("special-app") == {}
            resource = replace(harness.resources[0], config={"repo": "of-a-resource"})
            await tx.put_items(harness.workspace.id, [changed, agent, resource])
            for query, ids in (
                ("of-a-resource", {resource.id}),
                ("special-app", {changed.id}),
                ("per%cent", {agent.id}),
                ("SPECIAL", {changed.id, agent.id}),
            ):
                assert await tx.search_inventories(query) == {
                    harness.workspace.id: frozenset(ids)
                }, query
            for query in ("per_cent", "percent", "special.app"):
                assert await tx.search_inventories(query) == {}, query

    async def test_stopped_plans_of_a_pull_request_are_left_out(
        self, harness: StoreHarness
    ) -> None:
        older, newer = harness.make_plan(pr=7), harness.make_plan(pr=7, at=NOW + MINUTE)
        others = [harness.make_plan(pr=8), harness.make_plan(), harness.make_plan(pr=7)]
        async with harness.store.begin() as tx:
            await tx.insert_plan(newer, idempotency_key="webhook:1")
            await tx.insert_plan(older)
            for other_plan in others:
                await tx.insert_plan(other_plan)
            await tx.save_failed_plan(others[2].fail(PlanReason.CANCELED, NOW))
            all_plans = await tx.list_plans_of_pull_request("ORG", "App", 7)
            webhook_plans = await tx.list_plans_of_pull_request(
                "org", "app", 7, key_prefix="webhook:"
            )
        assert [list(all_plans), list(webhook_plans)] == [[older, newer], [newer]]

    async def test_a_commit_has_the_newest_plan_of_each_scope(self, harness: StoreHarness) -> None:
        def make_plan(minutes: int, sha: str = "s1", pr: int | None = 7, scope: str = "") -> Plan:
            github = CommitRef("Org", "app", sha, pr)
            request = PlanRequest("v2", github=github, environment_selector=scope)
            return harness.make_plan(at=NOW + minutes * MINUTE, request=request)

        first, second, other = make_plan(0), make_plan(1), make_plan(2, sha="s2")
        scoped, without_pr, expired = (
            make_plan(3, scope="x"),
            make_plan(4, pr=None),
            make_plan(5, scope="y"),
        )
        async with harness.store.begin() as tx:
            for new_plan in (first, second, other, scoped, without_pr, expired):
                await tx.insert_plan(new_plan)
            stopped = expired.fail(PlanReason.SUPERSEDED, NOW)
            await tx.save_failed_plan(stopped)
            await tx.mark_superseded(expired.id, NOW)
            plans = await tx.list_plans_of_commit("org", "APP", "s1")
            assert list(await tx.list_plans_of_commit("org", "app", "s")) == []
        assert sorted(plan.id for plan in plans) == sorted([second.id, scoped.id, without_pr.id])

    async def test_a_plan_is_found_by_the_commit_that_has_its_check(
        self, harness: StoreHarness
    ) -> None:
        plan = harness.make_plan(
            request=PlanRequest("v2", github=CommitRef("Org", "app", "merge", 7))
        )
        async with harness.store.begin() as tx:
            await tx.insert_plan(plan)
            await tx.claim_check(
                ReportLocation(plan.deployment_id, "Org", "app", 7, "head"), plan, "x"
            )
            for sha in ("merge", "head"):
                assert [
                    listed.id for listed in await tx.list_plans_of_commit("org", "app", sha)
                ] == [plan.id]
