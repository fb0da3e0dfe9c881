"""The plans of a TerraformCluster: manual approval, the guard, drift, moves and crashes."""

from collections import Counter
from collections.abc import AsyncIterator

import pytest
from prometheus_client import REGISTRY

from foretell.errors import Conflict, InvalidRequest
from foretell.operator.decisions.crd import StoredPlan, parse_plan
from foretell.operator.decisions.decision import MINUTE
from foretell.operator.decisions.names import CLUSTER
from foretell.operator.scope import (
    BLOCK_MOVE,
    FINALIZER,
    encode_secret_data,
    find_condition,
    make_owner_reference,
)
from foretell.terraform.plan.hash import EMPTY_HASH
from tests.support.operator import admission_cases
from tests.support.operator.cluster import write_plan
from tests.support.operator.scenario import (
    DELETES,
    LABELS,
    SPEC,
    UPDATES,
    CrashingScenario,
    Killed,
    Scenario,
    encode_state,
    format_result,
)

GUARDED = "apply guard-deletes"
EXPECTING = "apply guard-deletes expect-plan"
BLOCKED = "False/DestructivePlanBlocked"
AWAITING = "Unknown/PlanAwaitingApproval"
DRIFT = {"detected": True, "create": 0, "update": 1, "replace": 0, "delete": 0, "resources": []}


@pytest.fixture
async def scenario(cluster, manager_client) -> AsyncIterator[Scenario]:
    scenario = Scenario(cluster, manager_client)
    yield scenario
    await scenario.assert_settled()


@pytest.fixture
async def manual(scenario) -> Scenario:
    """A cluster whose plan Job is about to find an update and a deletion."""
    await scenario.provision(applyPolicy="Manual")
    scenario.cloud["disks"] = 0
    await scenario.resize(2)
    return scenario


@pytest.fixture
async def automatic(scenario) -> Scenario:
    """A cluster whose guarded apply is about to find an update and a deletion."""
    await scenario.provision(jobs={"failedJobsHistoryLimit": 2})
    scenario.cloud["disks"] = 0
    await scenario.resize(2)
    return scenario


def count_leases(scenario: Scenario) -> int:
    leases = scenario.namespace.select("Lease").values()
    return sum(lease["spec"].get("holderIdentity") == scenario.job_name for lease in leases)


def count_transitions() -> Counter[str]:
    metric, transitions = "captf_plan_approvals_total", Counter[str]()
    for result in ("created", "approved", "failed", "applied", "superseded"):
        value = REGISTRY.get_sample_value(metric, {"kind": CLUSTER, "result": result})
        transitions[result] = int(value or 0)
    return transitions


def add_plan(scenario: Scenario, name: str, phase: str, **owner: str) -> None:
    plan = admission_cases.plan(phase)
    owners = {"ownerReferences": [make_owner_reference(scenario.document) | owner]}
    scenario.namespace.create("TerraformPlan", name, plan["metadata"] | owners, spec=plan["spec"])


def delete_dependents(scenario: Scenario) -> None:
    """Delete what the garbage collector or the namespace controller would delete."""
    for kind in ("Secret", "Job", "Lease"):
        scenario.namespace.delete(kind, "")


@pytest.mark.parametrize(("old", "new", "is_valid"), admission_cases.WITHOUT_WEBHOOK)
def test_the_crd_alone_keeps_plans_and_approvals_unchanged(cluster, old, new, is_valid):
    assert write_plan(cluster, old, new, "mallory").status_code in (
        (200, 201) if is_valid else (422,)
    )


async def test_the_first_apply_needs_no_approval(scenario):
    await scenario.create(
        applyPolicy="Manual", jobs={"env": [{"name": "TF_LOG"}, {"name": "REGION"}]}
    )
    assert scenario.action == GUARDED
    assert BLOCK_MOVE in scenario.document["metadata"]["annotations"]
    spec, pod = scenario.job["spec"], scenario.job["spec"]["template"]["spec"]
    assert (spec["backoffLimit"], spec["activeDeadlineSeconds"]) == (0, 3600)
    names = {variable["name"] for variable in pod["containers"][0]["env"]}
    assert names & {"TF_LOG", "REGION"} == {"REGION"}


async def test_a_change_is_planned_and_waits(manual):
    assert (manual.action, count_leases(manual)) == ("plan", 1)
    assert manual.record["inputs"]["variables"] == {"size": 1}
    job = await manual.run_job()
    *_, status_write, _, job_write = manual.client.writes
    assert ("terraformclusters/demo/status" in status_write, "/jobs/" in job_write) == (True, True)
    await manual.delete_pods()
    plan, annotations = manual.plan(), manual.annotations(job)
    assert manual.pending_plan == manual.target.make_plan_name(job, manual.plan_hash)
    assert plan["spec"] == {
        "targetRef": {"kind": CLUSTER, "name": "demo"},
        "planHash": manual.plan_hash,
        "inputsHash": annotations["inputs-hash"],
        "reason": "Manual",
        "summary": {
            "create": 0,
            "update": 1,
            "replace": 0,
            "delete": 1,
            "resources": [
                "module.role.terraform_data.disk[0] (delete)",
                "module.role.terraform_data.server (update)",
            ],
        },
    }
    assert plan["metadata"]["labels"] == LABELS["labels"] | {
        "captf.io/destructive": "true",
        "captf.io/plan-phase": "Pending",
        "captf.io/plan-reason": "Manual",
    }
    assert (annotations["plan-hash"], annotations["bookkept"]) == (manual.plan_hash, "true")
    assert (manual.action, manual.condition(), manual.condition("Ready")) == (
        "",
        AWAITING,
        "True/Ready",
    )
    assert manual.message.startswith(f"TerraformPlan {manual.pending_plan}")
    assert manual.message.endswith(manual.approve_command)
    [event] = manual.events("PlanReady")
    assert event.endswith(manual.approve_command)
    assert "annotations" not in manual.document["metadata"]
    assert f"captf-run-{job}" not in manual.namespace.select("Secret")


async def test_a_plan_that_changed_needs_a_new_approval(manual):
    before, volumes = count_transitions(), manual.job["spec"]["template"]["spec"]["volumes"]
    await manual.run_job()
    first = await manual.approve()
    assert (manual.action, manual.flags["expect-plan"], count_leases(manual)) == (
        EXPECTING,
        manual.plan_hash,
        2,
    )
    assert (
        manual.annotations().items() >= {"plan": first, "approved-plan": manual.plan_hash}.items()
    )
    assert volumes[-1]["secret"]["secretName"] == "captf-plankey-c-demo"
    assert volumes[-1] in manual.job["spec"]["template"]["spec"]["volumes"]
    assert "alice" in manual.events("PlanApproved")[0]

    manual.cloud["disks"] = 1
    job = await manual.run_job("plan-changed")
    assert manual.plan()["metadata"]["labels"]["captf.io/destructive"] == "false"
    assert (manual.phase(first), manual.condition()) == ("Failed/Approved", "Unknown/PlanChanged")
    assert manual.message.startswith(f"Job {job}: its plan differs from TerraformPlan {first}")
    assert manual.message.endswith(manual.approve_command)
    assert manual.document["status"]["lastRun"]["error"]["kind"] == "plan-changed"
    assert manual.annotations(job)["plan-changed"] == "true"

    second = await manual.approve("bob")
    assert manual.flags["expect-plan"] == manual.plan_hash
    await manual.run_job()
    assert (manual.phase(second), manual.pending_plan) == ("Applied/Approved", "")
    assert manual.condition() == "True/ApplySucceeded"
    reasons = ("InputsChanged", "PlanChanged", "PlanApplied", "JobSucceeded", "JobFailed")
    assert [len(manual.events(reason)) for reason in reasons] == [1, 1, 1, 1, 0]
    assert count_transitions() - before == {"created": 2, "approved": 2, "failed": 1, "applied": 1}


async def test_an_empty_plan_is_applied_only_while_it_stays_empty(manual):
    manual.cloud.update(size=1, disks=1)
    await manual.run_job()
    assert (manual.flags["expect-plan"], manual.list_phases()) == (EMPTY_HASH, [])
    assert "no approval" in manual.events("PlanReady")[0]
    manual.cloud["size"] = 2
    await manual.run_job("plan-changed")
    assert (manual.action, manual.list_phases()) == ("", ["Pending"])


async def test_a_plan_that_became_empty_is_applied_once_and_without_backoff(manual):
    await manual.fake_plan()
    await manual.approve()
    manual.cloud.update(size=1, disks=1)
    await manual.run_job("plan-changed")
    assert (manual.flags["expect-plan"], manual.list_phases()) == (EMPTY_HASH, ["Failed"])
    assert manual.record["history"]["failures"] == {}
    await manual.fake_result("step", "plan")
    assert manual.action == "plan"


async def test_the_longest_target_name_gives_valid_names_and_labels(scenario):
    name = "a" * 241 + "." + "b" * 11
    scenario.target = scenario.target._replace(name=name)
    scenario.namespace.create("Cluster", "demo", spec={})
    scenario.namespace.create(CLUSTER, name, scenario.owned_metadata, spec=SPEC)
    await scenario.reconcile()
    job = await scenario.fake_result("blocked", plan=DELETES)
    assert list(scenario.namespace.select("TerraformPlan")) == [
        scenario.target.make_plan_name(job, "p2:a")
    ]
    assert len(scenario.events("DestructivePlanBlocked")) == 1


@pytest.mark.parametrize("error", ["step", ""], ids=["failed", "unreadable"])
async def test_a_plan_job_without_a_plan_backs_off(manual, error):
    job = await (manual.run_failing_job("plan") if error else manual.fake_result())
    assert (manual.action, manual.delay, manual.condition()) == ("", MINUTE, "False/ApplyFailed")
    assert job in manual.message
    assert (len(manual.events("JobFailed")), manual.list_phases()) == (1, [])
    assert "plan-hash" not in manual.annotations(job)
    assert ("plan-unreadable" in manual.annotations(job)) == (not error)


async def test_another_pod_cannot_make_a_plan_look_harmless(manual):
    namespace, pod = manual.namespace, manual.namespace.get_pod(manual.job)
    labels, harmless = pod["metadata"]["labels"], UPDATES | {"hash": DELETES["hash"]}
    state = {"terminated": {"exitCode": 0, "message": format_result(plan=harmless)}}
    status = {"phase": "Succeeded", "containerStatuses": [{"name": "source", "state": state}]}

    def forge(name: str, labels: dict[str, str]) -> None:
        namespace.create("Pod", name, {"labels": labels}, spec=pod["spec"])
        namespace.patch("Pod", name, status=status)

    forge("before", {key: value for key, value in labels.items() if "uid" not in key})
    namespace.end_pod(manual.job, 0, format_result(plan=DELETES))
    namespace.wait_for_job(manual.job, "Complete")
    forge("later", labels)
    await manual.end_job()
    assert manual.plan()["spec"]["summary"]["delete"] == 1


async def test_a_change_of_only_an_output_waits(manual):
    manual.cloud.update(size=1, disks=1, exports={"zone": "a"})
    await manual.run_job()
    counts = {"create": 0, "update": 0, "replace": 0, "delete": 0, "outputChanges": 1}
    assert (manual.plan()["spec"]["summary"], manual.condition()) == (counts, AWAITING)


async def test_a_drift_check_refreshes_the_exports_without_approval(scenario):
    await scenario.provision(applyPolicy="Manual")
    scenario.cloud["exports"] = {"zone": "a"}
    await scenario.wait(30)
    await scenario.run_drift_check(False)
    assert (scenario.document["status"]["exports"], scenario.list_phases()) == ({"zone": "a"}, [])


async def test_a_large_summary_fits_the_crd(manual):
    await manual.fake_result(
        plan=UPDATES | {"outputChanges": 2, "resources": ["a" * 599 + "é" * 100] + ["b"] * 52}
    )
    counts = {"create": 0, "update": 1, "replace": 0, "delete": 0, "outputChanges": 2}
    resources = {"resources": ["a" * 599] + ["b"] * 49, "truncated": True}
    assert manual.plan()["spec"]["summary"] == counts | resources
    assert "2 output(s) to change" in manual.message


async def test_a_result_is_read_again_if_its_plan_cannot_be_created(manual):
    manual.namespace.end_pod(manual.job, 0, format_result(plan=DELETES))
    job, name = manual.job_name, manual.target.make_plan_name(manual.job_name, "p2:a")
    add_plan(manual, name, "Pending", uid="earlier")
    add_plan(manual, "older", "Pending")
    with pytest.raises(Conflict):
        await manual.end_job()
    assert "bookkept" not in manual.annotations(job)
    assert "status" not in manual.plan(name)
    assert manual.list_phases() == ["Pending", "Pending"]
    await manual.delete("TerraformPlan", name)
    assert (manual.pending_plan, len(manual.events("PlanReady"))) == (name, 1)


async def test_a_new_plan_supersedes_the_previous_one_and_a_late_approval_is_ignored(manual):
    add_plan(manual, "older", "Pending")
    await manual.fake_plan()
    assert manual.phase("older") == "Superseded/NotApproved"
    await manual.approve(name="older")
    assert (manual.phase("older"), manual.action) == ("Superseded/ApprovalIgnored", "")
    note = f"TerraformPlan older is superseded: the current plan is {manual.pending_plan}"
    assert sorted(manual.events("PlanSuperseded")) == [
        f"Normal: {note}",
        f"Warning: {note}. The approval by alice is ignored",
    ]


@pytest.mark.parametrize(
    ("edit", "cause", "action"),
    [
        ({"variables": {"size": 3}}, "inputs changed", "plan"),
        ({"variables": {"size": 1}}, "inputs changed", ""),
        ({"applyPolicy": "Automatic"}, "no longer Manual", GUARDED),
    ],
)
async def test_an_outdated_plan_is_superseded(manual, edit, cause, action):
    await manual.fake_plan()
    await manual.edit(**edit)
    assert (manual.list_phases(), manual.pending_plan, manual.action) == (
        ["Superseded"],
        "",
        action,
    )
    assert cause in manual.events("PlanSuperseded")[0]
    assert manual.events("JobSucceeded") == []


async def test_an_ignored_approval_names_the_new_plan_and_changed_labels_are_restored(manual):
    await manual.fake_plan()
    await manual.resize(3)
    await manual.fake_plan()
    assert len(manual.events("PlanSuperseded")) == 1
    await manual.pause()
    approved = await manual.approve()
    await manual.resize(4)
    await manual.pause(False)
    await manual.fake_plan()
    note = f"TerraformPlan {approved} is superseded: the current plan is {manual.pending_plan}"
    assert f"Warning: {note}. The approval by alice is ignored" in manual.events("PlanSuperseded")

    labels = manual.plan()["metadata"]["labels"]
    edits = {"captf.io/destructive": "false", "captf.io/plan-reason": None, "team": "a"}
    await manual.patch("TerraformPlan", manual.pending_plan, metadata={"labels": edits})
    assert manual.plan()["metadata"]["labels"] == labels | {"team": "a"}


@pytest.mark.parametrize("approved", ["a", "b"])
async def test_an_ignored_approval_names_the_new_plan_after_two_plans_in_one_second(
    manual, approved
):
    creation_times = set()
    while len(creation_times) != 1:  # the API server sets the time, so try until it's the same
        manual.namespace.delete("TerraformPlan", "")
        add_plan(manual, "a", "Superseded")
        add_plan(manual, "b", "Superseded")
        creation_times = {manual.plan(name)["metadata"]["creationTimestamp"] for name in "ab"}
    await manual.approve(name=approved)
    await manual.fake_plan()
    note = f"TerraformPlan {approved} is superseded: the current plan is {manual.pending_plan}"
    assert f"Warning: {note}. The approval by alice is ignored" in manual.events("PlanSuperseded")


@pytest.mark.parametrize("paused", [True, False], ids=["paused", "running"])
async def test_a_plan_is_kept_while_paused_or_running(manual, paused):
    await manual.fake_plan()
    await manual.pause(paused)
    await manual.approve()
    await manual.edit(applyPolicy="Automatic")
    assert (manual.list_phases(), manual.action) == (["Approved"], "" if paused else EXPECTING)


async def test_old_finished_plans_are_pruned_unless_paused(manual):
    await manual.fake_plan()
    names = [f"finished-{number:02}" for number in range(13)]
    for name in names:
        add_plan(manual, name, "Applied")
    await manual.pause()
    assert len(manual.list_phases()) == 14
    await manual.pause(False)
    assert set(manual.namespace.select("TerraformPlan")) == {manual.pending_plan, *names[3:]}


async def test_drift_checks_continue_while_a_remediation_waits(scenario):
    await scenario.provision(applyPolicy="Manual", drift={"action": "Remediate"})
    scenario.cloud["size"] = 2
    await scenario.wait(30)
    assert "@sha256:" in scenario.flags["image"]
    await scenario.run_drift_check()
    assert (scenario.action, scenario.events("DriftRemediationStarted")) == ("plan", [])
    await scenario.run_job()
    await scenario.wait(30)
    assert (scenario.action, scenario.condition()) == ("drift", AWAITING)
    await scenario.approve()
    assert (scenario.action, scenario.list_phases(), len(scenario.events("PlanApproved"))) == (
        "drift",
        ["Approved"],
        1,
    )
    await scenario.fake_result(drift=DRIFT)
    assert (scenario.action, scenario.condition("DriftDetected")) == (
        EXPECTING,
        "True/DriftRemediating",
    )
    await scenario.run_job()
    assert scenario.condition("DriftDetected") == "False/NoDrift"
    assert len(scenario.namespace.select("Job")) == 3


async def test_a_blocked_remediation_waits(scenario):
    await scenario.provision()
    await scenario.wait(30)
    await scenario.fake_result(drift=DRIFT)
    assert (scenario.action, scenario.condition("DriftDetected")) == ("", "True/DriftReported")
    await scenario.edit(drift={"action": "Remediate"})
    job = await scenario.fake_block()
    assert (scenario.action, scenario.condition(), scenario.condition("DriftDetected")) == (
        "",
        BLOCKED,
        "True/DriftPending",
    )
    assert job in find_condition(scenario.document, "DriftDetected")["message"]
    await scenario.approve()
    assert (scenario.action, scenario.annotations()["drift-remediation"]) == (EXPECTING, "true")


async def test_a_destructive_change_waits_for_approval(automatic):
    inputs_hash = automatic.flags["inputs-hash"]
    job = await automatic.run_blocked_job()
    await automatic.delete_pods()
    await automatic.wait(60)
    spec = automatic.plan()["spec"]
    assert (spec["reason"], spec["inputsHash"]) == ("Destructive", inputs_hash)
    assert (automatic.action, automatic.condition()) == ("", BLOCKED)
    assert automatic.message.startswith(f"Job {job}: the plan deletes or replaces 1 resource")
    assert automatic.message.endswith(automatic.approve_command)
    assert {"destructive-plan-blocked", "bookkept", "plan-hash"} <= set(automatic.annotations(job))
    reasons = ("DestructivePlanBlocked", "JobFailed", "PlanReady")
    assert [len(automatic.events(reason)) for reason in reasons] == [1, 0, 0]
    await automatic.approve()
    assert (automatic.action, automatic.flags["inputs-hash"]) == (EXPECTING, inputs_hash)
    await automatic.run_job()
    assert automatic.list_phases() == ["Applied"]


@pytest.mark.parametrize(
    ("edit", "action"), [({"variables": {"size": 3}}, GUARDED), ({"applyPolicy": "Manual"}, "plan")]
)
async def test_a_destructive_plan_does_not_cover_an_edit(automatic, edit, action):
    await automatic.fake_block()
    await automatic.edit(**edit)
    assert (automatic.action, automatic.list_phases()) == (action, ["Superseded"])


async def test_a_block_without_a_plan_is_retried_after_ten_minutes(automatic):
    await automatic.fake_result("blocked")
    await automatic.wait(4)
    assert (automatic.action, automatic.delay, automatic.condition()) == ("", 6 * MINUTE, BLOCKED)
    assert automatic.message.endswith("no plan to approve, and runs again after 10 minutes")
    await automatic.wait(6)
    assert automatic.action == GUARDED


async def test_an_approval_survives_a_failure_but_not_a_changed_plan(automatic):
    await automatic.run_blocked_job()
    plan, plan_hash = await automatic.approve(), automatic.plan_hash
    await automatic.run_failing_job()
    assert (automatic.list_phases(), automatic.action, automatic.delay) == (
        ["Approved"],
        "",
        MINUTE,
    )
    await automatic.wait(1)
    assert (automatic.flags["expect-plan"], automatic.annotations()["plan"]) == (plan_hash, plan)
    automatic.cloud["size"] = 3
    await automatic.run_job("plan-changed")
    assert (automatic.list_phases(), automatic.action) == (["Failed"], GUARDED)
    assert "plans again" in automatic.events("PlanChanged")[0]


async def test_an_approved_plan_reports_its_failed_apply_until_a_retry_succeeds(automatic):
    await automatic.fake_block()
    name = await automatic.approve()

    def read_plan() -> StoredPlan:
        return parse_plan(automatic.namespace.get("TerraformPlan", name))

    assert (read_plan().details["Phase"], read_plan().caveats) == ("Approved", [])
    job = await automatic.fake_result("step", "apply")
    await automatic.assert_settled()
    await automatic.wait(1)
    assert read_plan().details["Phase"] == "Approved, but its apply failed"
    [caveat] = read_plan().caveats
    assert caveat.startswith(f"Job {job} failed, and may have applied some of the changes")
    assert "it stopped" not in str(read_plan().document)

    await automatic.fake_result()
    assert (read_plan().details["Phase"], read_plan().caveats) == ("Applied", [])
    assert "ApplyJobSucceeded" not in str(read_plan().document["status"])


async def test_a_failed_apply_is_remembered_after_its_job_is_pruned(automatic):
    await automatic.edit(jobs={"failedJobsHistoryLimit": 1})
    failed = await automatic.fake_result("step", "apply")
    await automatic.resize(3)
    await automatic.wait(10)
    await automatic.fake_block()
    await automatic.resize(1)
    await automatic.fake_block()
    assert failed not in automatic.namespace.select("Job")
    applied_hash = automatic.record["history"]["applied"]["inputs_hash"]
    assert (automatic.action, automatic.plan()["spec"]["inputsHash"]) == ("", applied_hash)
    await automatic.approve()
    assert automatic.action == EXPECTING


@pytest.mark.parametrize(("host", "lock_id"), [("captf-c-demo-apply", "1234"), ("laptop", None)])
async def test_only_the_state_lock_of_a_job_is_removed(automatic, host, lock_id):
    metadata = {"annotations": {"app.terraform.io/lock-info": f'{{"Who":"user@{host}"}}'}}
    automatic.namespace.create(
        "Lease", f"lock-{automatic.state}", metadata, spec={"holderIdentity": "1234"}
    )
    await automatic.fake_result("interrupted")
    assert automatic.flags.get("force-unlock") == lock_id


async def test_a_moved_plan_still_blocks_and_a_moved_approval_is_applied(automatic):
    add_plan(automatic, "finished", "Superseded")
    await automatic.fake_block()
    await automatic.move()
    assert (automatic.action, automatic.condition()) == ("", BLOCKED)
    assert automatic.message.startswith(f"TerraformPlan {automatic.pending_plan}: 0 to create")
    assert automatic.phase("finished") == "Superseded/NotApproved"
    assert not automatic.list_events()
    await automatic.pause()
    await automatic.approve()
    await automatic.move()
    assert (automatic.flags["expect-plan"], automatic.events("PlanApproved")) == (
        DELETES["hash"],
        [],
    )


async def test_nothing_starts_while_the_owning_cluster_cannot_be_read(scenario):
    owner = {
        "apiVersion": "cluster.x-k8s.io/v1beta1",
        "kind": "Cluster",
        "name": "demo",
        "uid": "1",
    }
    scenario.namespace.create(CLUSTER, "demo", {**LABELS, "ownerReferences": [owner]}, spec=SPEC)
    await scenario.reconcile()
    assert (scenario.action, scenario.condition("Paused")) == ("", "True/Paused")


async def test_a_target_that_is_deleted_for_a_move_is_not_destroyed(scenario):
    await scenario.provision()
    annotations = {"clusterctl.cluster.x-k8s.io/delete-for-move": ""}
    scenario.namespace.patch(CLUSTER, "demo", metadata={"annotations": annotations})
    await scenario.delete(CLUSTER)
    assert scenario.action == ""


async def test_deletion_destroys_with_the_applied_inputs(manual):
    await manual.fake_result(plan=UPDATES)
    await manual.delete(CLUSTER)
    assert (manual.action, manual.variables["size"]) == ("destroy", 1)
    await manual.fake_result("step", "destroy")
    await manual.wait(1)
    await manual.run_job()
    assert not manual.namespace.select(CLUSTER)
    manual.namespace.create(CLUSTER, "demo", manual.owned_metadata, spec=SPEC)
    await manual.reconcile()
    assert "belongs to an earlier TerraformCluster" in manual.message
    delete_dependents(manual)
    await manual.reconcile()
    assert manual.action == GUARDED


@pytest.mark.parametrize(
    ("error", "step", "size"), [("blocked", None, 1), ("step", "plan", 1), ("step", "apply", 2)]
)
async def test_a_destroy_ignores_inputs_that_were_never_applied(automatic, error, step, size):
    automatic.namespace.delete(CLUSTER, "demo")
    await automatic.fake_result(error, step)
    assert (automatic.action, automatic.variables["size"]) == ("destroy", size)


async def test_the_state_outlives_a_target_whose_finalizer_was_removed(scenario):
    await scenario.provision()
    scenario.namespace.patch(CLUSTER, "demo", metadata={"finalizers": None})
    await scenario.delete(CLUSTER)
    delete_dependents(scenario)
    scenario.namespace.create(CLUSTER, "demo", LABELS, spec=SPEC)
    for name in (scenario.target.make_secret_name("inputs"), scenario.state):
        with pytest.raises(InvalidRequest, match=f"{name} belongs to an earlier TerraformCluster"):
            await scenario.reconcile()
        scenario.namespace.patch("Secret", name, metadata={"ownerReferences": None})
    await scenario.reconcile()
    assert (scenario.action, scenario.condition()) == ("", "True/ApplySucceeded")


async def test_the_finalizer_is_restored_unless_paused(scenario):
    await scenario.provision()
    await scenario.pause()
    await scenario.patch(CLUSTER, metadata={"finalizers": None})
    assert "finalizers" not in scenario.document["metadata"]
    await scenario.pause(False)
    assert scenario.document["metadata"]["finalizers"]


@pytest.mark.parametrize("is_terminating", [False, True])
async def test_retain_keeps_the_state_for_the_next_target(scenario, is_terminating):
    await scenario.provision(deletionPolicy="Retain")
    namespace = scenario.namespace
    if is_terminating:
        namespace.delete("Secret", scenario.state)
    await scenario.delete(CLUSTER)
    metadata = namespace.get("Secret", scenario.state)["metadata"]
    assert ("ownerReferences" in metadata, "finalizers" in metadata) == (False, is_terminating)
    target = namespace.create(
        CLUSTER, "demo", LABELS, spec=SPEC | {"drift": {"intervalSeconds": 0}}
    )
    await scenario.reconcile()
    metadata = namespace.get("Secret", scenario.state)["metadata"]
    assert (scenario.action, metadata["ownerReferences"]) == ("", [make_owner_reference(target)])


async def test_foreground_deletion_keeps_the_state_until_the_destroy_succeeds(manual):
    manual.namespace.delete(CLUSTER, "demo", "Foreground")
    delete_dependents(manual)
    await manual.reconcile()
    assert manual.action == ""
    await manual.patch(CLUSTER, metadata={"finalizers": [FINALIZER]})  # the collector is done
    assert (manual.action, manual.variables["size"]) == ("destroy", 1)
    await manual.run_job()
    assert manual.namespace.select(CLUSTER) == manual.namespace.select("Secret") == {}


@pytest.mark.parametrize("runtime", ["tofu", "terraform"])
async def test_deleting_the_namespace_keeps_the_first_state(scenario, cluster, real_tool, runtime):
    await scenario.create()
    # The Job has written the state, but the operator hasn't seen the Job end.
    result = cluster.run_pod(scenario.namespace, scenario.job, scenario.module, real_tool(runtime))
    assert result["changes"]["add"] == 3
    cluster.api.request_json("DELETE", f"/api/v1/namespaces/{scenario.namespace.name}")
    path, probe = scenario.namespace.path("ConfigMap"), {"metadata": {"generateName": "probe"}}
    cluster.processes.wait_until(
        "kube-apiserver", lambda: cluster.api.http.post(path, json=probe).is_error
    )
    delete_dependents(scenario)
    await scenario.delete(CLUSTER)
    assert scenario.condition("Ready") == "False/JobNotCreated"
    assert "is being terminated" in scenario.message
    await scenario.edit(deletionPolicy="Retain")
    assert (scenario.namespace.select(CLUSTER), list(scenario.namespace.select("Secret"))) == (
        {},
        [scenario.state],
    )


async def test_a_target_whose_first_apply_never_ran_needs_no_destroy(scenario):
    await scenario.create()
    scenario.namespace.set_pod_status(scenario.job, "Failed", None)
    await scenario.end_job()
    await scenario.delete(CLUSTER)
    assert not scenario.namespace.select(CLUSTER)
    assert scenario.state not in scenario.namespace.select("Secret")


async def test_deleting_the_state_does_not_bypass_the_approval(manual):
    await manual.fake_result(plan=UPDATES)
    await manual.delete("Secret", manual.state)
    await manual.patch("Secret", manual.state, metadata={"finalizers": None})
    assert (manual.action, manual.condition("Ready")) == ("", "False/StateLost")
    await manual.delete("Secret", manual.target.make_secret_name("inputs"))
    assert manual.action == GUARDED


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"variables": {"source": "other"}}, "'source' is reserved"),
        ({"variablesFrom": [{"configMapRef": {"name": "absent"}}]}, "waiting for ConfigMap absent"),
        ({"variablesFrom": [{"secretRef": {"name": "../../other/secrets/a"}}]}, "not a valid name"),
        ({"jobs": {"activeDeadlineSeconds": 300}}, "lockTimeoutSeconds must be less"),
        ({"jobs": {"serviceAccountName": "absent"}}, "ServiceAccount absent doesn't exist"),
        ({"variables": {"captf_future": 1}}, "'captf_future' is reserved"),
    ],
)
async def test_a_target_says_why_nothing_runs(scenario, spec, message):
    await scenario.create(**spec)
    assert scenario.action == ""
    assert message in find_condition(scenario.document, "Ready")["message"]
    assert message in scenario.message
    assert [message in event["note"] for event in scenario.list_events()] == [True]


async def test_exports_are_read_from_all_chunks_and_cleared_if_too_large(automatic):
    namespace, state = automatic.namespace, encode_state({"zones": ["a"], "vpn": None})
    namespace.patch("Secret", automatic.state, data=encode_secret_data({"tfstate": state[:20]}))
    namespace.create(
        "Secret", f"{automatic.state}-part-1", data=encode_secret_data({"tfstate": state[20:]})
    )
    await automatic.fake_result()
    assert automatic.document["status"]["exports"] == {"zones": ["a"], "vpn": None}
    await automatic.resize(3)
    namespace.delete("Secret", f"{automatic.state}-part-1")
    await automatic.fake_result()
    assert f"{automatic.state}-part-1" in namespace.select("Secret")  # the state still needs it
    await automatic.resize(4)
    namespace.patch(
        "Secret",
        automatic.state,
        data=encode_secret_data({"tfstate": encode_state({"a": "a" * 66_000})}),
    )
    await automatic.fake_result()
    assert "exports" not in automatic.document["status"]
    assert automatic.events("ExportsUnavailable")
    assert f"{automatic.state}-part-1" not in namespace.select("Secret")


async def test_the_status_says_why_the_init_container_failed(scenario):
    await scenario.create()
    [init] = scenario.job["spec"]["template"]["spec"]["initContainers"]
    assert init["terminationMessagePolicy"] == "FallbackToLogsOnError"
    state = {"terminated": {"exitCode": 1, "message": "cp: No space left on device\n"}}
    waiting, init_status = (
        {"waiting": {"reason": "PodInitializing"}},
        {"name": "runner", "state": state},
    )
    scenario.namespace.set_pod_status(
        scenario.job, "Failed", waiting, initContainerStatuses=[init_status]
    )
    await scenario.end_job()
    assert scenario.message.endswith("(init container runner failed: cp: No space left on device)")


async def test_the_status_names_the_failed_resources(scenario):
    await scenario.create()
    command = 'provisioner "local-exec" { command = "exit 1" }'
    module = f'{scenario.module}\nresource "terraform_data" "broken" {{\n{command}\n}}'
    scenario.cluster.run_pod(scenario.namespace, scenario.job, module, scenario.runtime)
    await scenario.end_job()
    error = scenario.document["status"]["lastRun"]["error"]
    assert error["resources"] == ["module.role.terraform_data.broken"]


@pytest.mark.parametrize("endpoint", [None, {"port": 443}])
async def test_an_endpoint_cannot_be_removed_or_changed(scenario, endpoint):
    await scenario.create(controlPlaneEndpoint={"host": "example.com", "port": 6443})
    with pytest.raises(AssertionError, match="is immutable"):
        await scenario.edit(controlPlaneEndpoint=endpoint)


async def test_fields_of_other_controllers_are_kept(manual):
    conditions = manual.document["status"]["conditions"]
    foreign = conditions[0] | {"type": "Foreign"}
    await manual.patch(CLUSTER, status={"conditions": [foreign, *conditions]})
    await manual.patch(CLUSTER, metadata={"annotations": {"other": "kept"}})
    await manual.fake_result(plan=UPDATES)
    assert foreign in manual.document["status"]["conditions"]
    assert manual.document["metadata"]["annotations"] == {"other": "kept"}


async def test_a_kill_that_leaves_two_unfinished_plans_does_not_apply_the_older_one(manual):
    namespace, older = manual.namespace, "sorts-last"  # it wins a tie of the creation times
    add_plan(manual, older, "Pending")
    namespace.end_pod(manual.job, 0, format_result(plan=DELETES))
    manual.client.kill_points = set()
    with pytest.raises(Killed):
        await manual.end_job()
    assert manual.list_phases() == ["Pending", "Pending"]
    manual.client.kill_points = None
    await manual.approve(name=older)
    assert (manual.phase(older), manual.action) == ("Superseded/ApprovalIgnored", "")
    assert manual.plan()["spec"]["planHash"] == DELETES["hash"]


async def test_a_kill_between_any_two_writes_does_not_change_the_result(cluster, manager_client):
    scenario = CrashingScenario(cluster, manager_client)
    await scenario.provision(drift={"intervalSeconds": 0})
    await scenario.resize(2)
    await scenario.fake_block()
    await scenario.edit(applyPolicy="Manual")
    await scenario.fake_plan()
    await scenario.approve()
    await scenario.fake_result("plan-changed", plan=UPDATES)
    await scenario.approve()
    assert scenario.flags["expect-plan"] == UPDATES["hash"]
    await scenario.fake_result()
    assert (scenario.action, scenario.condition()) == ("", "True/ApplySucceeded")
    await scenario.delete(CLUSTER)
    await scenario.fake_result()
    assert not scenario.namespace.select(CLUSTER)
    assert scenario.list_phases() == ["Applied", "Failed", "Superseded"]
    events = Counter(event["reason"] for event in scenario.list_events())
    assert events == Counter(
        JobSucceeded=3,
        InputsChanged=1,
        DestructivePlanBlocked=1,
        PlanSuperseded=1,
        PlanReady=1,
        PlanApproved=2,
        PlanChanged=1,
        PlanApplied=1,
    )
    assert scenario.kills > 80
