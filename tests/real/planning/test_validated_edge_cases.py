"""An API server gets counters, guessed values and hooks, and the report blames none of them."""

import os

import pytest

from foretell.reasons import Reason
from tests.support.everyday.lists import write_deployment, write_inventory, write_manifest
from tests.support.everyday.manifests import write
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL

pytestmark = pytest.mark.usefixtures("with_validation")

CHART = {"chart/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}"}
REVISION = "{{ .Release.Revision }}"


async def test_an_api_server_accepts_the_counter(shop: Shop) -> None:
    pod = {
        "restartPolicy": "Never",
        "nodeSelector": {"pool": "{{ .Values.pool }}"},
        "containers": [{"name": "job", "image": "job:1"}],
    }
    template = {"metadata": {"labels": {"run": REVISION}}, "spec": pod}
    job = write_manifest("batch/v1", "Job", f"schema-{REVISION}", spec={"template": template})
    pods = write_deployment(args=["{{ .Values.pool }}"]).replace(
        '"metadata": {"labels": {', f'"metadata": {{"labels": {{"run": "{REVISION}", '
    )
    files = CHART | write_inventory({"chart": ["prod"]})
    files |= {"chart/values.yaml": "pool: slow", "chart/templates/a.yaml": f"{job}---\n{pods}"}

    run = await shop.plan(files, {"chart/values.yaml": "pool: fast"})

    assert len(run.changes) == 2
    assert run.code == 0
    assert {finding["check"] for finding in run.findings} <= {"not-checked", "restart"}


async def test_an_object_that_is_refused_with_the_defaults_is_unknown(
    shop: Shop, api_server_tools, monkeypatch
) -> None:
    monkeypatch.delenv("KUBEBUILDER_ASSETS")  # the tools can also be on PATH
    monkeypatch.setenv("PATH", str(api_server_tools), prepend=os.pathsep)
    files = CHART | {"chart/templates/web.yaml": write_deployment()}
    spec = {"type": "ExternalName", "externalName": "_{{ .Values.host }}"}

    run = await shop.plan(
        files, {"chart/templates/a.yaml": write_manifest("v1", "Service", "a", spec=spec)}
    )

    assert (run.code, run.risk) == (0, "unknown")
    assert "externalName" in run.get_diagnostic(Reason.ONLY_DEFAULTS).detail


async def test_two_applications_may_run_a_hook_of_the_same_name(shop: Shop) -> None:
    def write_hook(name: str, memory: str) -> str:
        container = {"name": name, "image": "db", "resources": {"limits": {"memory": memory}}}
        pod = {"restartPolicy": "Never", "containers": [container]}
        annotations = {"argocd.argoproj.io/hook": "PreSync"}
        metadata = {"name": "migrate", "namespace": "shop", "annotations": annotations}
        return write("batch/v1", "Job", "", metadata=metadata, spec={"template": {"spec": pod}})

    files = write_inventory({"argo": ["prod"]})
    edits = {}
    for name in ("web", "blog"):
        spec = {"source": {"repoURL": URL, "path": name}, "destination": {"namespace": "shop"}}
        files[f"argo/{name}.yaml"] = write("argoproj.io/v1alpha1", "Application", name, spec=spec)
        files[f"{name}/job.yaml"] = write_hook(name, "1Gi")
        edits[f"{name}/job.yaml"] = write_hook(name, "2Gi")

    run = await shop.plan(files, edits)
    assert run.changes
    assert "immutable" not in run.comment
