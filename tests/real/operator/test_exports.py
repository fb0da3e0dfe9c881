"""A machine pool whose cluster's exports change."""

import json
from collections.abc import AsyncIterator

import pytest

from foretell.operator.decisions.decision import MINUTE
from foretell.operator.decisions.inputs_hash import hash_exports
from foretell.operator.decisions.names import CLUSTER, POOL
from foretell.operator.manager import Manager
from tests.support.operator.cluster import RUNNER_IMAGE
from tests.support.operator.scenario import CrashingScenario, Scenario

GUARDED = "apply guard-deletes"
ALLOWED = "apply guard-deletes allow-deletes-hash"
BLOCKED = "False/DestructivePlanBlocked"


@pytest.fixture
async def pool(cluster, manager_client) -> AsyncIterator[Scenario]:
    scenario = Scenario(cluster, manager_client, POOL)
    await scenario.provision()
    yield scenario
    await scenario.assert_settled()


@pytest.fixture
async def held(pool) -> Scenario:
    await pool.export_network("new")
    await pool.fake_block()
    return pool


@pytest.fixture
async def partial(held) -> Scenario:
    """A pool whose approved apply has failed halfway."""
    await held.approve()
    await held.run_failing_job("apply-end")
    return held


async def rewrite_record(pool: Scenario, **changes) -> None:
    data = {"record.json": json.dumps(pool.record | changes)}
    await pool.patch("Secret", pool.target.make_secret_name("inputs"), stringData=data)


async def test_the_first_apply_is_unguarded_and_a_harmless_change_needs_no_approval(
    cluster, manager_client
):
    pool = Scenario(cluster, manager_client, POOL)
    await pool.create()
    await pool.run_job()
    [first] = pool.namespace.select("Job").values()
    assert "guard-deletes" not in str(first)
    assert "plan-key" not in str(first)
    assert pool.record["applied_exports"] == {"network": "old"}
    assert pool.record_annotations == {
        "applied": "true",
        "image": "module:1",
        "image-digest": f"module:1@sha256:{'0' * 64}",
        "applied-cluster-outputs-hash": hash_exports({"network": "old"}),
    }
    exports = {"network": "old", "zone": "a"}
    await pool.patch(CLUSTER, status={"exports": exports})
    assert pool.action == GUARDED
    await pool.run_job()
    assert (pool.list_phases(), pool.record["applied_exports"]) == ([], exports)


async def test_a_pool_keeps_the_old_exports_until_the_approval(pool):
    await pool.export_network("new")
    approval_hash = pool.annotations()["approval-hash"]
    assert pool.flags["inputs-hash"] == approval_hash != pool.annotations()["inputs-hash"]
    job = await pool.run_blocked_job()
    assert json.loads(pool.record_annotations["pending-cluster-outputs"]) == {
        "exportsHash": hash_exports({"network": "new"}),
        "approvalHash": approval_hash,
        "job": job,
        "summary": pool.result["error"]["tail"],
    }
    spec = pool.plan()["spec"]
    assert (spec["reason"], spec["inputsHash"]) == ("ExportsChange", approval_hash)
    assert pool.condition() == pool.condition("Ready") == BLOCKED

    await pool.rotate_token()
    assert (pool.action, pool.network, pool.variables["bootstrap_data"]) == (
        "apply",
        "old",
        "c2Vjb25k",
    )
    assert pool.annotations()["held-cluster-outputs"] == "true"
    await pool.run_job()
    await pool.wait(30)
    assert (pool.action, pool.network) == ("drift", "old")
    await pool.run_drift_check(False)
    await pool.edit(membershipRefreshIntervalSeconds=120)
    assert (pool.action, pool.delay) == ("", 2 * MINUTE)
    await pool.wait(2)
    assert (pool.action, pool.network, pool.condition()) == ("refresh", "old", BLOCKED)
    await pool.run_job()
    assert (pool.action, pool.delay) == ("", 2 * MINUTE)

    await pool.approve()
    assert (pool.action, pool.network) == (ALLOWED, "new")
    assert pool.flags["allow-deletes-hash"] == pool.flags["inputs-hash"] == approval_hash
    await pool.run_job()
    assert (pool.list_phases(), pool.pending_plan, pool.action) == (["Applied"], "", "")
    assert pool.record["applied_exports"] == {"network": "new"}
    assert "pending-cluster-outputs" not in pool.record_annotations


async def test_an_edit_while_held_is_blocked_and_then_applied_with_the_old_exports(held):
    await held.set_version()
    assert held.network == "new"
    await held.fake_block()
    assert held.list_phases() == ["Pending", "Superseded"]
    assert (held.action, held.network, held.variables["kubernetes_version"]) == (
        "apply",
        "old",
        "v2",
    )
    assert len(held.events("DestructivePlanBlocked")) == 2


async def test_a_withdrawn_change_leaves_nothing_pending(held):
    await held.export_network("newer")
    await held.fake_block()
    await held.export_network("old")
    assert (held.list_phases(), held.action) == (["Superseded", "Superseded"], "")
    assert "pending-cluster-outputs" not in held.record_annotations
    message, events = held.message, held.list_events()
    assert message.endswith("no longer needed")
    await held.patch(CLUSTER, status={"exports": None})
    assert (held.condition(), held.message) == ("True/ApplySucceeded", message)
    assert held.list_events() == events
    await held.export_network("old")
    await held.rotate_token()
    assert held.action == "apply"


@pytest.mark.parametrize("network", ["old", "newer"])
async def test_a_change_that_returns_needs_a_new_approval(held, network):
    await held.pause()
    first = await held.approve()
    await held.export_network(network)
    await held.pause(False)
    [event] = held.events("PlanSuperseded")
    assert held.phase(first) == "Superseded/ApprovalIgnored"
    assert event.startswith("Warning")
    if network == "newer":
        await held.fake_block()
    await held.export_network("new")
    assert held.action == GUARDED
    await held.fake_block()
    assert held.pending_plan not in ("", first)
    await held.rotate_token()
    assert (held.action, held.network) == ("apply", "old")


async def test_a_revert_shows_and_retries_the_failure_before_the_block(pool):
    await pool.set_version()
    failed = await pool.fake_result("step", "apply")
    await pool.set_version("v1")
    await pool.export_network("new")
    await pool.wait(1)
    await pool.export_network("old")
    await pool.fake_block()
    assert (pool.action, pool.condition()) == ("apply", "False/ApplyFailed")
    assert failed in pool.message


@pytest.mark.parametrize(("network", "action"), [("new", ALLOWED), ("old", GUARDED)])
async def test_a_deleted_job_counts_as_a_partial_apply(held, network, action):
    await held.approve()
    job = held.job_name
    running = held.job
    held.namespace.schedule_pod(running)
    await held.delete("Job", job)
    await held.export_network(network)
    await held.wait(2)
    assert held.action == ""  # its pod still runs
    held.namespace.end_pod(running, 1, "")
    await held.reconcile()
    assert (held.action, held.network) == (action, network)
    assert held.annotations()["after-interrupted-apply"] == job
    assert held.record_annotations["interrupted-apply"] == job
    assert json.loads(held.record_annotations["partial-cluster-outputs"])["job"] == job


async def test_a_deleted_held_job_is_not_partial(held):
    await held.rotate_token()
    job = held.job_name
    await held.delete("Job", job)
    history = held.record["history"]
    assert (history["vanished"]["name"], history["partial"]) == (job, None)
    assert held.message.endswith(held.approve_command)


async def test_a_job_that_never_got_its_secret_is_replaced_and_not_recorded(pool):
    await pool.export_network("new")
    await pool.delete("Secret", f"captf-run-{pool.job_name}")
    await pool.wait(5)
    history = pool.record["history"]
    assert (pool.action, history["vanished"], history["partial"]) == (GUARDED, None, None)


async def test_an_apply_stays_due_after_its_job_is_deleted(pool):
    await pool.set_version()
    await pool.set_version("v1")
    await pool.delete("Job", pool.job_name)
    await pool.wait(2)
    assert pool.action == "apply"
    assert "must run again" in pool.message
    await pool.fake_result()
    assert (pool.action, pool.condition()) == ("", "True/ApplySucceeded")


async def test_the_condition_returns_to_held_after_a_retry(held):
    blocked = held.document["status"]["lastRun"]["job"]
    await held.patch("Job", blocked, metadata={"annotations": None})
    await held.rotate_token()
    await held.fake_result("step", "apply")
    assert held.condition() == "False/ApplyFailed"
    await held.wait(1)
    await held.fake_result()
    assert "held at the previous exports" in held.message
    assert len(held.events("DestructivePlanBlocked")) == 1


async def test_a_partly_applied_change_is_never_held(partial):
    failed = partial.document["status"]["lastRun"]["job"]
    await partial.set_version()
    await partial.wait(1)
    assert (partial.action, partial.network) == (GUARDED, "new")
    await partial.fake_block()
    await partial.rotate_token()
    assert partial.action == ""
    assert f"can't fall back to the previous exports: Job {failed}" in partial.message
    await partial.approve()
    await partial.run_job()
    assert (partial.action, partial.record["history"]["partial"]) == ("", None)


@pytest.mark.parametrize("is_destructive", [False, True])
async def test_the_revert_of_a_partly_applied_change_is_guarded(held, is_destructive):
    await held.approve()
    await held.run_failing_job("apply-end" if is_destructive else "apply")
    await held.export_network("old")
    await held.wait(1)
    assert (held.action, held.network) == (GUARDED, "old")
    if is_destructive:
        await held.run_blocked_job()
        assert "The exports are unchanged" in held.message
        assert "pending-cluster-outputs" not in held.record_annotations
        await held.approve()
        assert (held.action, held.list_phases()) == (ALLOWED, ["Approved", "Superseded"])
    await held.run_job()
    await held.rotate_token()
    assert (held.action, held.pending_plan) == ("apply", "")


async def test_a_failure_before_the_apply_step_is_not_partial(held):
    await held.approve()
    await held.run_failing_job("init")
    await held.set_version()
    await held.wait(1)
    assert (held.action, held.record["history"]["partial"]) == (GUARDED, None)


@pytest.mark.parametrize(
    ("state", "is_partial"),
    [
        ({"terminated": {"exitCode": 137}}, True),
        ({"waiting": {"reason": "ImagePullBackOff"}}, False),
        (None, False),
    ],
    ids=["killed", "no image", "unscheduled"],
)
async def test_a_job_without_a_result_is_partial_if_it_may_have_run(pool, state, is_partial):
    await pool.export_network("new")
    pool.namespace.get_pod(pool.job)
    pool.expire_job()
    await pool.reconcile()
    pool.namespace.set_pod_status(pool.job, "Failed", state)
    await pool.end_job()
    assert bool(pool.record["history"]["partial"]) == is_partial
    await pool.wait(1)
    assert (pool.action, pool.network) == (GUARDED, "new")


async def test_exports_that_do_not_fit_the_record_cannot_be_held(pool):
    await pool.patch(CLUSTER, status={"exports": {"padding": "a" * 60_000}})
    await pool.rotate_token("b" * 670_000)
    await pool.fake_result()
    await pool.fake_result()
    assert pool.record["applied_exports"] is None
    await pool.export_network("new")
    await pool.fake_block()
    await pool.rotate_token()
    assert pool.action == ""
    assert "only a hash" in pool.message
    await pool.export_network("old")
    assert pool.action == "apply"


async def test_exports_are_recorded_only_from_the_inputs_of_the_job(pool):
    await pool.patch(CLUSTER, status={"exports": {"zone": "a"}})
    await rewrite_record(pool, inputs=pool.record["inputs"] | {"image": "other"})
    await pool.fake_result()
    assert pool.record["applied_exports"] is None


async def test_a_deleted_pool_offers_nothing_to_approve(held):
    await held.delete(POOL)
    assert held.action == "destroy"
    assert held.message.endswith("No apply runs, because the object is being deleted")


async def test_a_pool_waits_while_its_cluster_applies(pool):
    await Manager(pool.client, pool.clock, RUNNER_IMAGE).reconcile(
        pool.target._replace(kind=CLUSTER)
    )
    await pool.rotate_token()
    assert pool.job_name.startswith("captf-c-")
    assert pool.condition() == "Unknown/WaitingForLease"
    await pool.fake_result()
    assert pool.job_name.startswith("captf-mp-")


async def test_a_pool_inherits_the_defaults_of_its_cluster(pool):
    def get_identity() -> str:
        [container] = pool.job["spec"]["template"]["spec"]["containers"]
        return container["envFrom"][0]["secretRef"]["name"]

    defaults = {"jobs": {"activeDeadlineSeconds": 900, "lockTimeoutSeconds": 20}}
    await pool.patch(CLUSTER, spec={"identityRef": {"name": "cluster"}, "defaults": defaults})
    await pool.edit(jobs={"lockTimeoutSeconds": 0}, variables={"size": 2})
    assert (pool.job["spec"]["activeDeadlineSeconds"], pool.flags["lock-timeout"]) == (900, "0s")
    assert get_identity() == "cluster"
    await pool.patch(CLUSTER, spec={"defaults": {"identityRef": {"name": "pools"}}})
    await pool.fake_result("interrupted")
    assert get_identity() == pool.record_annotations["identity"] == "pools"
    await pool.fake_result()
    await pool.delete(CLUSTER)
    await pool.delete(POOL)
    assert (pool.action, get_identity()) == ("destroy", "pools")


async def test_a_pool_that_outlives_its_cluster_is_destroyed_with_its_last_defaults(pool):
    region = {"name": "REGION", "value": "north"}
    defaults = {"identityRef": {"name": "rotated"}, "jobs": {"env": [region]}}
    await pool.patch(CLUSTER, spec={"defaults": defaults})
    await pool.wait(30)
    await pool.fake_result("step", "init")  # a drift check
    await pool.delete(CLUSTER)
    await pool.delete(POOL)
    [container] = pool.job["spec"]["template"]["spec"]["containers"]
    assert (pool.action, container["env"][-1]) == ("destroy", region)
    assert container["envFrom"] == [{"secretRef": {"name": "rotated"}}]


async def test_refresh_jobs_do_not_displace_the_apply_job_and_its_log(pool):
    await pool.rotate_token()
    await pool.fake_result()
    await pool.edit(membershipRefreshIntervalSeconds=15, jobs={"successfulJobsHistoryLimit": 2})
    for _ in range(3):
        await pool.wait(1)
        await pool.fake_result()
    operations = sorted(name.split("-")[3] for name in pool.namespace.select("Job"))
    assert operations == ["apply", "refresh", "refresh"]


async def test_a_kill_between_any_two_writes_keeps_the_guard(cluster, manager_client):
    pool = CrashingScenario(cluster, manager_client, POOL)
    await pool.provision(drift={"intervalSeconds": 10**9}, deletionPolicy="Retain")
    await pool.export_network("new")
    assert pool.action == GUARDED
    await pool.fake_block()
    await pool.rotate_token()
    assert (pool.action, pool.network) == ("apply", "old")
    await pool.approve()
    await pool.fake_result()
    assert (pool.action, pool.network) == (ALLOWED, "new")
    await pool.run_job()
    assert (pool.list_phases(), pool.record["applied_exports"]) == (["Applied"], {"network": "new"})
    await pool.delete(POOL)
    assert not pool.namespace.select(POOL)
    assert "ownerReferences" not in pool.namespace.get("Secret", pool.state)["metadata"]
