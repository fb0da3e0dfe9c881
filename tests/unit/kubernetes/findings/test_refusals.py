"""Changes that are refused, as far as that is known without an API server."""

import base64
import random
from typing import Any

import pytest

from foretell.kubernetes.deployers.releases import HELM, DeployerRules, DeployTool, ReleaseObjects
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedApplication
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.findings.validation.dry_run import DryRunResult, StepErrors, Validation
from foretell.kubernetes.objects.identity import KubeObject
from foretell.model.finding import Finding, Severity
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.result import ChangeValues, Unmasked
from tests.support.kubernetes.findings import compare_application, find, make, service, summarize


def test_update_of_an_immutable_field_fails() -> None:
    before, after = (make("v1/Secret", "tls", type=name) for name in ("Opaque", "example.com/a"))
    message = "Secret/tls: `type` is immutable"
    assert find([before], [after]) == (
        Finding(
            Severity.FAILS,
            "immutable-field",
            "Secret/app/tls",
            "type",
            message,
            kind="Secret",
            name="tls",
        ),
    )


@pytest.mark.parametrize(
    ("annotations", "spec", "expected"),
    [
        ({}, {}, ["fails immutable-field"]),
        ({"helm.sh/hook": "pre-upgrade"}, {}, []),
        ({"kustomize.toolkit.fluxcd.io/force": "enabled"}, {}, []),
        ({}, {"ttlSecondsAfterFinished": 60}, ["note immutable-field"]),
    ],
)
def test_job_that_is_recreated_does_not_fail(
    annotations: Any, spec: Any, expected: list[str]
) -> None:
    before, after = (
        make(
            "batch/v1/Job",
            "seed",
            {"annotations": annotations},
            spec={"completions": count, **spec},
        )
        for count in (2, 3)
    )
    assert summarize(find([before], [after])) == expected


def test_manifest_may_spell_out_what_the_cluster_has_assigned() -> None:
    assert summarize(find([service()], [service(clusterIP="10.0.0.9")])) == ["note immutable-field"]


@pytest.mark.parametrize(("version", "count"), [("", 1), ("v1.25.3", 1), ("1.24", 0)])
def test_removed_api_fails_unless_the_base_uses_it(version: str, count: int) -> None:
    old, new = (make("batch/v1beta1/CronJob", "report", spec={"schedule": text}) for text in "ab")
    assert summarize(find([], [new], kube_version=version)) == ["fails removed-api"] * count
    assert not find([old], [new], kube_version=version)


def test_crd_stops_serving_a_version_in_use() -> None:
    def crd(*, served: bool) -> KubeObject:
        spec = {
            "group": "a.example",
            "names": {"kind": "Pet"},
            "versions": [{"name": "v1", "served": served}],
        }
        return make("apiextensions.k8s.io/v1/CustomResourceDefinition", "pets.a.example", spec=spec)

    pet = make("a.example/v1/Pet", "cat")
    assert summarize(find([crd(served=True), pet], [crd(served=False), pet])) == [
        "fails removed-api"
    ]


@pytest.mark.slow
def test_large_objects() -> None:
    small, medium, large = (
        make("v1/ConfigMap", "maps", data={"a": "map " * count}) for count in (1, 70_000, 270_000)
    )
    assert summarize(find([small], [medium])) == ["note too-large"]  # only for client-side apply
    assert summarize(find([medium], [large])) == ["fails too-large"]


@pytest.mark.slow
def test_release_that_helm_cannot_store() -> None:
    noise = random.Random(1)
    objects = [
        make("v1/ConfigMap", name, data={"a": base64.b85encode(noise.randbytes(210_000)).decode()})
        for name in "abcd"
    ]
    changes = [ResourceChange("ConfigMap", "d", Action.ADD)]  # comparing that much noise is slow
    unmasked = Unmasked(objects[:3], objects, (ChangeValues("d", "", [], objects[3:]),))
    application = ComparedApplication(changes, unmasked, new_releases=[ReleaseObjects(HELM)])
    assert summarize(run_checks(ClusterInput([application]))[""]) == ["fails too-large"]


@pytest.mark.parametrize(
    ("is_suspended", "pod", "expected"),
    [
        (False, {"volumes": [{"configMap": {"name": "seed", "defaultMode": 420}}]}, []),
        (True, {"nodeSelector": {"pool": "batch"}}, []),
        (False, {"nodeSelector": {"pool": "batch"}}, ["fails immutable-field"]),
        (True, {"hostname": "seed"}, ["fails immutable-field"]),
    ],
)
def test_what_a_job_may_change(is_suspended: bool, pod: Any, expected: list[str]) -> None:
    volumes = {"volumes": [{"configMap": {"name": "seed"}}]}
    before, after = (
        make("batch/v1/Job", "seed", spec={"suspend": is_suspended, "template": {"spec": spec}})
        for spec in (volumes, volumes | pod)
    )
    assert summarize(find([before], [after])) == expected


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("Prune=false", []),
        ("ServerSideApply=false", ["fails too-large"]),
        ("ServerSideApply=false,Replace=true", []),
    ],
)
def test_a_large_object_can_opt_out_of_server_side_apply(options: str, expected: list[str]) -> None:
    metadata = {"annotations": {"argocd.argoproj.io/sync-options": options}}
    large = make("v1/ConfigMap", "large", metadata, data={"text": "word " * 56_000})
    rules = DeployerRules(DeployTool.ARGO_CD, sync_options=("ServerSideApply=true",))
    application = compare_application([], [large], new_releases=[ReleaseObjects(rules)])

    assert summarize(run_checks(ClusterInput([application])).get("", ())) == expected


def test_an_object_can_opt_in_to_server_side_apply() -> None:
    metadata = {"annotations": {"argocd.argoproj.io/sync-options": "ServerSideApply=true"}}
    typo = make("v1/ConfigMap", "typo", metadata, dtaa={"a": "b"})
    rules = DeployerRules(DeployTool.ARGO_CD, sync_options=("ServerSideApply=false",))
    cluster = ClusterInput([compare_application([], [typo], new_releases=[ReleaseObjects(rules)])])
    failure = StepErrors(server_side='{"message": "field not declared in schema"}')

    (finding,) = run_checks(cluster, Validation(DryRunResult("1.34.3", {0: failure})))[""]

    assert finding.severity is Severity.FAILS


def test_a_claim_can_grow_but_not_shrink() -> None:
    small, large = (
        make("v1/PersistentVolumeClaim", "db", spec={"resources": {"requests": {"storage": size}}})
        for size in ("900Mi", "1Gi")
    )
    (finding,) = find([large], [small])
    assert summarize([finding]) == ["fails immutable-field"]
    assert finding.message.endswith("`spec.resources.requests.storage` can't shrink")
    assert not find([small], [large])
