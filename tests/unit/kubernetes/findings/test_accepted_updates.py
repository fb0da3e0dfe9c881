"""When the API server overrules the diff about an immutable field."""

import pytest

from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.validation.dry_run import (
    DryRunResult,
    MissingApi,
    StepErrors,
    StepFailure,
)
from foretell.kubernetes.findings.validation.verdicts import find_accepted_updates
from tests.support.kubernetes.findings import compare_application, workload


@pytest.mark.parametrize(
    ("api_version", "failures", "is_accepted"),
    [
        ("apps/v1", {}, True),
        ("apps/v1", {0: StepErrors(pod="{}")}, True),
        ("apps/v1", {0: StepErrors(server_side="{}")}, False),
        ("apps/v2", {0: MissingApi.UNSERVED}, False),
    ],
)
def test_only_an_applied_update_counts(
    api_version: str, failures: dict[int, StepFailure], is_accepted: bool
) -> None:
    old = workload(selector={"matchLabels": {"app": "old"}})
    new = workload(selector={"matchLabels": {"app": "api"}}) | {"apiVersion": api_version}
    cluster = ClusterInput([compare_application([old], [new])])
    result = DryRunResult("1.34.3", failures, stored=frozenset({0}))

    assert bool(find_accepted_updates(cluster, result)) == is_accepted
