"""Tests of the stored state of comments and checks."""

from datetime import timedelta

from foretell.forges.comment import ReportLocation
from foretell.forges.github.checks import PublishedCheck
from foretell.frozen import replace
from foretell.model.inputs.inventory import Deployment
from foretell.model.plan import DeploymentId
from foretell.system.ids import new_id
from tests.support.store_contract.harness import MINUTE, NOW, UNUSUAL_TEXT, StoreHarness, StoreTests

LEASE_TTL = timedelta(minutes=5)
ZERO_TTL = timedelta(0)


def make_location(
    harness: StoreHarness, *, pr: int | None = 7, commit: str = "c1"
) -> ReportLocation:
    return ReportLocation(harness.deployment.id, "Org", "App", pr, commit)


class ReportTests(StoreTests):
    async def test_one_writer_has_the_lease_until_it_finishes_or_times_out(
        self, harness: StoreHarness
    ) -> None:
        plan, location = harness.make_plan(pr=7), make_location(harness)
        async with harness.store.begin() as tx:
            assert await tx.acquire_lease(location, plan, "a", LEASE_TTL)
        async with harness.store.begin() as tx:
            assert await tx.acquire_lease(location, plan, "b", LEASE_TTL) is None
            assert await tx.acquire_lease(location, plan, "a", LEASE_TTL)
            await tx.release_lease(location, "b")
            assert await tx.acquire_lease(location, plan, "b", LEASE_TTL) is None
            await tx.release_lease(location, "a")
            assert await tx.acquire_lease(location, plan, "b", ZERO_TTL)
        async with harness.store.begin() as tx:
            assert await tx.acquire_lease(location, plan, "c", LEASE_TTL)

    async def test_the_newest_plan_owns_the_comment_while_it_waits(
        self, harness: StoreHarness
    ) -> None:
        older, location = harness.make_plan(pr=7), make_location(harness)
        newer = harness.make_plan(pr=7, at=NOW + MINUTE)
        async with harness.store.begin() as tx:
            lease = await tx.acquire_lease(location, older, "a", LEASE_TTL)
            assert lease is not None
            assert lease.is_newest
            assert await tx.renew_lease(location, older.id, "a", LEASE_TTL)
        async with harness.store.begin() as tx:
            assert await tx.acquire_lease(location, newer, "b", LEASE_TTL) is None
            assert not await tx.renew_lease(location, older.id, "a", LEASE_TTL)
            await tx.release_lease(location, "a")
            late_lease = await tx.acquire_lease(location, older, "a", ZERO_TTL)
            assert late_lease is not None
            assert not late_lease.is_newest

    async def test_a_lost_lease_is_not_renewed(self, harness: StoreHarness) -> None:
        plan, location = harness.make_plan(pr=7), make_location(harness)
        async with harness.store.begin() as tx:
            await tx.acquire_lease(location, plan, "a", ZERO_TTL)
            await tx.acquire_lease(location, plan, "b", LEASE_TTL)
            assert not await tx.renew_lease(location, plan.id, "a", LEASE_TTL)

    async def test_a_comment_is_found_by_its_pull_request_ignoring_case(
        self, harness: StoreHarness
    ) -> None:
        plan, location = harness.make_plan(pr=7), make_location(harness)
        async with harness.store.begin() as tx:
            await tx.acquire_lease(location, plan, "a", LEASE_TTL)
            await tx.save_comment(location, 2**40, UNUSUAL_TEXT)
            await tx.release_lease(location, "a")
        same = replace(location, owner="ORG", repo="app", commit="c2")
        other = replace(location, pr_number=8)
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
        plan, location = harness.make_plan(pr=7), make_location(harness)
        async with harness.store.begin() as tx:
            new_lease = await tx.acquire_lease(location, plan, "a", LEASE_TTL)
            assert new_lease is not None
            assert (new_lease.comment_id, new_lease.comment_digest) == (None, "")
            await tx.save_comment(location, None, "begun")
            saved_lease = await tx.acquire_lease(location, plan, "a", LEASE_TTL)
            assert saved_lease is not None
            assert (saved_lease.comment_id, saved_lease.comment_digest) == (None, "begun")

    async def test_a_commit_without_a_pull_request_has_its_own_location(
        self, harness: StoreHarness
    ) -> None:
        plan = harness.make_plan()
        first, second = (
            make_location(harness, pr=None),
            make_location(harness, pr=None, commit="c2"),
        )
        async with harness.store.begin() as tx:
            assert await tx.acquire_lease(first, plan, "a", LEASE_TTL)
            assert await tx.acquire_lease(second, plan, "b", LEASE_TTL)

    async def test_duplicate_deployment_names_count_only_within_a_workspace(
        self, harness: StoreHarness
    ) -> None:
        """Deployments without plans count too, so check names don't depend on the plan order."""
        plan, location = harness.make_plan(pr=7), make_location(harness)
        name = harness.deployment.name
        await StoreHarness(
            harness.store, deployment=Deployment(DeploymentId(new_id()), "x", name)
        ).save_inventory()
        for other_name, has_duplicate_name in ((f"not {name}", False), (name, True)):
            other = Deployment(DeploymentId(new_id()), f"other-{has_duplicate_name}", other_name)
            async with harness.store.begin() as tx:
                await tx.put_items(harness.workspace.id, [other])
                lease = await tx.acquire_lease(location, plan, "a", LEASE_TTL)
            assert lease is not None
            assert lease.has_duplicate_name is has_duplicate_name

    async def test_the_newest_plan_owns_a_check(self, harness: StoreHarness) -> None:
        older, location = harness.make_plan(pr=7), make_location(harness)
        newer = harness.make_plan(pr=7, at=NOW + MINUTE)
        async with harness.store.begin() as tx:
            assert await tx.claim_check(location, older, "x") == PublishedCheck("x", "c1")
            check = PublishedCheck("x", "c1", UNUSUAL_TEXT, 2**40, "d", is_open=True)
            await tx.save_check(location, check)
            assert await tx.claim_check(location, newer, "x") == check
            assert await tx.claim_check(location, older, "x") is None
            assert await tx.claim_check(location, newer, "x") == check

    async def test_checks_of_newer_plans_are_not_claimable(self, harness: StoreHarness) -> None:
        older, location = harness.make_plan(pr=7), make_location(harness)
        newer = harness.make_plan(pr=7, at=NOW + MINUTE)
        async with harness.store.begin() as tx:
            for name in ("b", "a", "still"):
                await tx.claim_check(location, older, name)
                await tx.save_check(location, PublishedCheck(name, "c1", name, 1, "d"))
            await tx.claim_check(location, newer, "still")
            for plan, expected in ((newer, ["a", "b", "still"]), (older, ["a", "b"])):
                checks = await tx.list_claimable_checks(location, plan)
                assert [check.name for check in checks] == expected
            assert await tx.list_claimable_checks(replace(location, commit="c2"), newer) == []

    async def test_open_checks_of_older_commits_are_found_until_they_end(
        self, harness: StoreHarness
    ) -> None:
        older, first = harness.make_plan(pr=7), make_location(harness)
        newer, second = (
            harness.make_plan(pr=7, at=NOW + MINUTE),
            make_location(harness, commit="c2"),
        )
        async with harness.store.begin() as tx:
            for name in ("b", "a", "done"):
                await tx.claim_check(first, older, name)
                await tx.save_check(
                    first, PublishedCheck(name, "c1", name, 1, "d", is_open=name != "done")
                )
            await tx.claim_check(second, newer, "a")
            await tx.save_check(second, PublishedCheck("a", "c2", "a", 2, "d", is_open=True))
            abandoned = await tx.list_abandoned_checks(second, newer, is_plan_superseded=False)
            assert [(check.name, check.commit) for check in abandoned] == [("a", "c1"), ("b", "c1")]
            assert await tx.list_abandoned_checks(first, older, is_plan_superseded=False) == []
            own_checks = await tx.list_abandoned_checks(first, older, is_plan_superseded=True)
            assert [check.name for check in own_checks] == ["a", "b"]
            for check in own_checks:
                await tx.save_check(first, replace(check, is_open=False))
            assert await tx.list_abandoned_checks(second, newer, is_plan_superseded=False) == []
