"""What a result says about tools, the backend and the state."""

from foretell.terraform.plan.approval import StackSetup, StateBackend
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.redaction import DEFAULT_RULES
from foretell.terraform.plan.result import PlanResult, make_plan_result
from foretell.terraform.plan.stack_result import BaseComparison, StackRun, add_stack_facts
from tests.support.terraform.plan_samples import change, plan


def describe(parsed: ParsedPlan, base: BaseComparison, backend: StateBackend) -> PlanResult:
    run = StackRun(0, b"", StackSetup(backend), "", base)
    return add_stack_facts(make_plan_result(parsed), parsed, run, DEFAULT_RULES)


def test_names_the_tools_of_all_modules() -> None:
    blocks = [
        {"address": "data.external.a", "type": "external"},
        {"address": "a.moved", "provisioners": [{}]},
        {"address": "a.idle", "provisioners": [{}]},
    ]
    module = {"module_calls": {"m": {"module": {"resources": blocks}}}}
    deletion = {**change("module.m.a.moved[1]", "delete"), "previous_address": "a.old[1]"}
    parsed = plan(deletion, configuration={"root_module": module})
    assert describe(parsed, BaseComparison(), StateBackend()).notes == (
        "provisioners may run during the apply: module.m.a.moved",
        "provisioners run when a later plan creates or destroys: module.m.a.idle",
        "programs run during each plan: module.m.data.external.a",
    )


def test_a_changed_backend_shows_no_credentials() -> None:
    old, new = (
        StateBackend(
            "http", {"address": f"https://me:canary-{n}@{n}.test", "password": f"canary-{n}"}
        )
        for n in ("old", "new")
    )
    described = describe(plan(), BaseComparison(old), new)
    assert described.result.has_changes is True
    assert described.notes[0].startswith("the backend changes (address, password).")
    assert "new.test" in str(described.result.diff)
    assert "canary" not in repr(described)


def test_another_workspace_is_a_change_and_an_unreadable_base_is_unknown() -> None:
    for base, has_changes in (
        (BaseComparison(StateBackend()), False),
        (BaseComparison(StateBackend(workspace="scratch")), True),
        (BaseComparison(is_unreadable=True), None),
    ):
        assert describe(plan(), base, StateBackend()).result.has_changes is has_changes
