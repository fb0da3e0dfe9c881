"""An object for which the API server reports many problems."""

import json

from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.dry_run import DryRunResult, StepErrors, Validation
from foretell.kubernetes.findings.validation.verdicts import list_verdicts
from tests.support.kubernetes.findings import compare_application, workload


def refuse(count: int) -> DryRunResult:
    causes = [
        {"field": f"spec.field{number}", "message": "Required value"} for number in range(count)
    ]
    status = json.dumps({"details": {"causes": causes}})
    return DryRunResult("1.34.3", {0: StepErrors(server_side=status, client_side=status)})


def list_messages(head_count: int, base_count: int) -> list[str]:
    application = compare_application([workload(replicas=1)], [workload(replicas=2)])
    cluster = Transition(ClusterInput([application]))
    validation = Validation(result=refuse(head_count), baseline=refuse(base_count))
    return [str(finding.message) for finding in list_verdicts(cluster, validation, built_in=[])]


def test_a_new_problem_is_found_after_many_preexisting_ones() -> None:
    (message,) = list_messages(head_count=31, base_count=30)
    assert "spec.field30" in message


def test_problems_beyond_the_limit_are_counted() -> None:
    messages = list_messages(head_count=31, base_count=1)
    assert len(messages) == 20
    assert messages[-1].endswith("The object has 10 more problems")
