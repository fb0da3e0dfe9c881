"""Tests of the stored state of comments and checks."""

from dataclasses import replace
from datetime import timedelta

from foretell.domain.inventory import Deployment
from foretell.domain.plan import DeploymentId
from foretell.ports.reports import PublishedCheck, ReportThread
from tests.contract.store.harness import MINUTE, NOW, UNUSUAL_TEXT, StoreHarness, StoreTests, new_id

LEASE_TTL = timedelta(minutes=5)
ZERO_TTL = timedelta(0)


def make_thread(harness: StoreHarness, *, pr: int | None = 7, commit: str = "c1") -> ReportThread:
    return ReportThread(harness.deployment.id, "Org", "App", pr, commit)


class ReportTests(StoreTests):
    async def test_one_writer_has_the_lease_until_it_finishes_or_times_out(
        self, harness: StoreHarness
    ) -> None:
        plan, thread = harness.make_plan(pr=7), make_thread(harness)
        async with harness.store.begin() as tx:
            assert await tx.acquire_lease(thread, plan, "a", LEASE_TTL)
        async with harness.store.begin() as tx:
            assert await tx.acquire_lease(thread, plan, "b", LEASE_TTL) is None
            assert await tx.acquire_lease(thread, plan, "a", LEASE_TTL)
            await tx.release_lease(thread, "b")
            assert await tx.acquire_lease(thread, plan, "b", LEASE_TTL) is None
            await tx.release_lease(thread, "a")
            assert await tx.acquire_lease(thread, plan, "b", ZERO_TTL)
        async with harness.store.begin() as tx:
            assert await tx.acquire_lease(thread, plan, "c", LEASE_TTL)

    async def test_the_newest_plan_owns_the_comment_while_it_waits(
        self, harness: StoreHarness
    ) -> None:
        older, thread = harness.make_plan(pr=7), make_thread(harness)
        newer = harness.make_plan(pr=7, at=NOW + MINUTE)
        async with harness.store.begin() as tx:
            lease = await tx.acquire_lease(thread, older, "a", LEASE_TTL)
            assert lease is not None
            assert lease.is_newest
            assert await tx.renew_lease(thread, older.id, "a", LEASE_TTL)
        async with harness.store.begin() as tx:
            assert await tx.acquire_lease(thread, newer, "b", LEASE_TTL) is None
            assert not await tx.renew_lease(thread, older.id, "a", LEASE_TTL)
            await tx.release_lease(thread, "a")
            late_lease = await tx.acquire_lease(thread, older, "a", ZERO_TTL)
            assert late_lease is not None
            assert not late_lease.is_newest

    async def test_a_lost_lease_is_not_renewed(self, harness: StoreHarness) -> None:
        plan, thread = harness.make_plan(pr=7), make_thread(harness)
        async with harness.store.begin() as tx:
            await tx.acquire_lease(thread, plan, "a", ZERO_TTL)
            await tx.acquire_lease(thread, plan, "b", LEASE_TTL)
            assert not await tx.renew_lease(thread, plan.id, "a", LEASE_TTL)

    async def test_a_comment_is_found_by_its_pull_request_ignoring_case(
        self, harness: StoreHarness
    ) -> None:
        plan, thread = harness.make_plan(pr=7), make_thread(harness)
        async with harness.store.begin() as tx:
            await tx.acquire_lease(thread, plan, "a", LEASE_TTL)
            await tx.save_comment(thread, 2**40, UNUSUAL_TEXT)
            await tx.release_lease(thread, "a")
        same = replace(thread, owner="ORG", repo="app", commit="c2")
        other = replace(thread, pr_number=8)
        async with harness.store.begin() as tx:
            saved_lease = await tx.acquire_lease(same, plan, "a", LEASE_TTL)
            assert saved_lease is not None
            assert (saved_lease.comment_id, saved_lease.comment_digest) == (2**40, UNUSUAL_TEXT)
            new_lease = await tx.acquire_lease(other, plan, "a", LEASE_TTL)
            assert new_lease is not None
            assert new_lease.comment_id is None

    async def test_a_comment_without_an_id_is_saved_before_it_is_created(
        self, harness: StoreHarness
    ) -> None:
        plan, thread = harness.make_plan(pr=7), make_thread(harness)
        async with harness.store.begin() as tx:
            new_lease = await tx.acquire_lease(thread, plan, "a", LEASE_TTL)
            assert new_lease is not None
            assert (new_lease.comment_id, new_lease.comment_digest) == (None, "")
            await tx.save_comment(thread, None, "begun")
            saved_lease = await tx.acquire_lease(thread, plan, "a", LEASE_TTL)
            assert saved_lease is not None
            assert (saved_lease.comment_id, saved_lease.comment_digest) == (None, "begun")

    async def test_a_commit_without_a_pull_request_has_its_own_thread(
        self, harness: StoreHarness
    ) -> None:
        plan = harness.make_plan()
        first, second = make_thread(harness, pr=None), make_thread(harness, pr=None, commit="c2")
        async with harness.store.begin() as tx:
            assert await tx.acquire_lease(first, plan, "a", LEASE_TTL)
            assert await tx.acquire_lease(second, plan, "b", LEASE_TTL)

    async def test_duplicate_deployment_names_count_only_within_a_workspace(
        self, harness: StoreHarness
    ) -> None:
        """Deployments without plans count too, so check names don't depend on the plan order."""
        plan, thread = harness.make_plan(pr=7), make_thread(harness)
        name = harness.deployment.name
        await StoreHarness(
            harness.store, deployment=Deployment(DeploymentId(new_id()), "x", name)
        ).save_inventory()
        for other_name, has_duplicate_name in ((f"not {name}", False), (name, True)):
            other = Deployment(DeploymentId(new_id()), f"other-{has_duplicate_name}", other_name)
            async with harness.store.begin() as tx:
                await tx.put_items(harness.workspace.id, [other])
                lease = await tx.acquire_lease(thread, plan, "a", LEASE_TTL)
            assert lease is not None
            assert lease.has_duplicate_name is has_duplicate_name

    async def test_the_newest_plan_owns_a_check(self, harness: StoreHarness) -> None:
        older, thread = harness.make_plan(pr=7), make_thread(harness)
        newer = harness.make_plan(pr=7, at=NOW + MINUTE)
        async with harness.store.begin() as tx:
            assert await tx.claim_check(thread, older, "x") == PublishedCheck("x", "c1")
            check = PublishedCheck("x", "c1", UNUSUAL_TEXT, 2**40, "d", is_open=True)
            await tx.save_check(thread, check)
            assert await tx.claim_check(thread, newer, "x") == check
            assert await tx.claim_check(thread, older, "x") is None
            assert await tx.claim_check(thread, newer, "x") == check

    async def test_checks_of_older_plans_only_are_dropped(self, harness: StoreHarness) -> None:
        older, thread = harness.make_plan(pr=7), make_thread(harness)
        newer = harness.make_plan(pr=7, at=NOW + MINUTE)
        async with harness.store.begin() as tx:
            for name in ("b", "a", "still"):
                await tx.claim_check(thread, older, name)
                await tx.save_check(thread, PublishedCheck(name, "c1", name, 1, "d"))
            await tx.claim_check(thread, newer, "still")
            assert [check.name for check in await tx.list_dropped_checks(thread, newer)] == [
                "a",
                "b",
            ]
            assert await tx.list_dropped_checks(thread, older) == []
            assert await tx.list_dropped_checks(replace(thread, commit="c2"), newer) == []

    async def test_the_reported_head_is_that_of_the_newest_plan(
        self, harness: StoreHarness
    ) -> None:
        older = harness.make_plan(pr=7)
        assert older.request.github is not None
        owner, repo = older.request.github.owner, older.request.github.repo
        thread = replace(make_thread(harness), owner=owner, repo=repo)
        newer = harness.make_plan(pr=7, at=NOW + MINUTE)
        async with harness.store.begin() as tx:
            assert await tx.get_reported_commit(older) == ""
            await tx.acquire_lease(thread, older, "a", ZERO_TTL)
            await tx.acquire_lease(replace(thread, commit="c2"), older, "a", ZERO_TTL)
            assert await tx.get_reported_commit(older) == "c1"
            await tx.acquire_lease(replace(thread, commit="c3"), newer, "a", ZERO_TTL)
            assert [await tx.get_reported_commit(plan) for plan in (older, newer)] == ["", "c3"]

    async def test_open_checks_of_older_commits_are_found_until_they_end(
        self, harness: StoreHarness
    ) -> None:
        older, first = harness.make_plan(pr=7), make_thread(harness)
        newer, second = harness.make_plan(pr=7, at=NOW + MINUTE), make_thread(harness, commit="c2")
        async with harness.store.begin() as tx:
            for name in ("b", "a", "done"):
                await tx.claim_check(first, older, name)
                await tx.save_check(
                    first, PublishedCheck(name, "c1", name, 1, "d", is_open=name != "done")
                )
            await tx.claim_check(second, newer, "a")
            await tx.save_check(second, PublishedCheck("a", "c2", "a", 2, "d", is_open=True))
            outdated = await tx.list_outdated_checks(second, newer, is_superseded=False)
            assert [(check.name, check.commit) for check in outdated] == [("a", "c1"), ("b", "c1")]
            assert await tx.list_outdated_checks(first, older, is_superseded=False) == []
            own_checks = await tx.list_outdated_checks(first, older, is_superseded=True)
            assert [check.name for check in own_checks] == ["a", "b"]
            for check in own_checks:
                await tx.save_check(first, replace(check, is_open=False))
            assert await tx.list_outdated_checks(second, newer, is_superseded=False) == []
