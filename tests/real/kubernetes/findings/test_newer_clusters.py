"""A cluster may be newer than the API server that validates its objects.

Source: pkg/features/kube_features.go (Kubernetes 1.37.0).
"""

import json
from typing import Any

import pytest

from foretell.model.finding import Severity
from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Shop
from tests.support.kubernetes.gitops import manifest

RESOURCES = {"resources": {"limits": {"memory": "1Gi"}}}
FILE_KEY = {"fileKeyRef": {"volumeName": "data", "path": "a.env", "key": "A"}}


def job(name: str, **container: Any) -> str:
    pod = {
        "restartPolicy": "Never",
        "containers": [{"name": "app", "image": "app:1", **container}],
        "volumes": [{"name": "data", "emptyDir": {}}],
    }
    spec = {"suspend": True, "template": {"spec": pod}}
    content = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name}, "spec": spec}
    return f"---\n{json.dumps(content)}\n"


OLD = job("resized") + job("edited")
SINCE_35 = job("env", env=[{"name": "A", "valueFrom": FILE_KEY}])
SINCE_36 = job("resized", **RESOURCES) + manifest(
    "Service", "3rail", spec={"ports": [{"port": 80}]}
)
NEVER = job("edited", args=["a"], **RESOURCES) + manifest(
    "Service", "3_rail", spec={"ports": [{"port": 80}]}
)


@pytest.mark.usefixtures("with_validation")
@pytest.mark.parametrize(
    ("version", "failing"),
    [
        ("1.34", {"env", "resized", "3rail"}),
        ("1.35", {"resized", "3rail"}),
        ("1.36", set()),
    ],
)
async def test_a_refusal_that_a_later_release_lifts_is_a_note(
    shop: Shop, version: str, failing: set[str]
) -> None:
    overrides = {"app": {"jobAgentConfig": {"kubeVersion": version}}}
    files = write_inventory({"app": ["prod"]}, overrides=overrides) | {"app/all.yaml": OLD}

    run = await shop.plan(files, {"app/all.yaml": SINCE_35 + SINCE_36 + NEVER})

    failures = [finding for finding in run.findings if finding["severity"] == Severity.FAILS]
    names = {finding["name"] for finding in failures}
    assert names == failing | {"edited", "3_rail"}, run.findings
