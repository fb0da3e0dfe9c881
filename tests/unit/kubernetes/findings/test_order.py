"""Objects that are applied before what they need."""

from collections.abc import Sequence
from typing import Any

import pytest

from foretell.kubernetes.deployers.releases import HELM, DeployerRules, DeployTool, ReleaseObjects
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.objects.identity import Identity, KubeObject, read_group_kind
from foretell.prose import ObjectKey
from tests.support.kubernetes.findings import compare_application, make, summarize

ARGO, FLUX = DeployerRules(DeployTool.ARGO_CD), DeployerRules(DeployTool.FLUX)
HOOK, WEIGHT, WAVE = "helm.sh/hook", "helm.sh/hook-weight", "argocd.argoproj.io/sync-wave"
BREAKS = ["breaks wrong-order"]
OPERATOR = make("helm.toolkit.fluxcd.io/v2/HelmRelease", "zoo-operator")
CAGE = make("zoo.io/v1/Cage", "lions")
CRD = make(
    "apiextensions.k8s.io/v1/CustomResourceDefinition",
    "cages.zoo.io",
    spec={"group": "zoo.io", "names": {"kind": "Cage"}},
)


def check(
    before: Sequence[KubeObject], after: Sequence[KubeObject], *releases: ReleaseObjects
) -> list[str]:
    application = compare_application(before, after, new_releases=releases, old_releases=releases)
    return summarize(run_checks(ClusterInput([application])).get("", ()))


def owning(
    deployer_rules: DeployerRules, deployer: ObjectKey, *objects: KubeObject, **fields: Any
) -> ReleaseObjects:
    members = (
        Identity(*read_group_kind(item), "" if item is CRD else "app", item["metadata"]["name"])
        for item in objects
    )
    return ReleaseObjects(deployer_rules, deployer=deployer, members=tuple(members), **fields)


@pytest.mark.parametrize(
    ("deployer_rules", "job", "account", "expected"),
    [
        (HELM, {HOOK: "pre-install,pre-upgrade"}, {}, BREAKS),
        (HELM, {HOOK: "pre-upgrade"}, {HOOK: "pre-upgrade", WEIGHT: "1"}, BREAKS),
        (HELM, {HOOK: "pre-upgrade"}, {HOOK: "pre-upgrade", WEIGHT: "-1"}, []),
        (HELM, {HOOK: "pre-install"}, {}, []),
        (HELM, {HOOK: "post-upgrade"}, {}, []),
        (HELM, {WAVE: "-1"}, {}, []),
        (ARGO, {"argocd.argoproj.io/hook": "PreSync"}, {WAVE: "-5"}, BREAKS),
        (ARGO, {HOOK: "pre-install"}, {}, BREAKS),
        (ARGO, {}, {WAVE: "1"}, BREAKS),
        (ARGO, {}, {HOOK: "post-upgrade"}, BREAKS),
        (ARGO, {}, {}, []),
        (FLUX, {HOOK: "pre-upgrade"}, {}, []),
    ],
)
def test_hook(deployer_rules: DeployerRules, job: Any, account: Any, expected: list[str]) -> None:
    spec = {"template": {"spec": {"serviceAccountName": "migrate"}}}
    hook = make("batch/v1/Job", "migrate", {"annotations": job}, spec=spec)
    needed = make("v1/ServiceAccount", "migrate", {"annotations": account})
    assert check([], [hook, needed], ReleaseObjects(deployer_rules)) == expected
    assert check([needed], [hook, needed], ReleaseObjects(deployer_rules)) == []


def test_custom_resource_beside_the_release_of_its_operator() -> None:
    parent = owning(FLUX, ObjectKey("Kustomization", "app", "infra"), OPERATOR, CAGE)
    chart = owning(HELM, ObjectKey("HelmRelease", "app", "zoo-operator"), CRD)
    assert check([], [OPERATOR, CAGE, CRD], parent, chart) == BREAKS
    assert check([OPERATOR, CRD], [OPERATOR, CAGE, CRD], parent, chart) == []
    assert check([], [OPERATOR, CAGE], parent) == ["note wrong-order"]


def test_custom_resource_beside_its_crd() -> None:
    assert check([], [CAGE, CRD], ReleaseObjects(FLUX)) == []
    assert check([], [CAGE, CRD], ReleaseObjects(HELM)) == BREAKS
    assert check([], [CAGE, CRD], ReleaseObjects(HELM, crds_directory="name: cages.zoo.io")) == []


def test_hook_that_needs_a_new_key() -> None:
    env = [{"name": "B", "valueFrom": {"configMapKeyRef": {"name": "flags", "key": "b"}}}]
    spec = {"template": {"spec": {"containers": [{"env": env}]}}}
    hook = make("batch/v1/Job", "migrate", {"annotations": {HOOK: "pre-upgrade"}}, spec=spec)
    old, new = (
        make("v1/ConfigMap", "flags", data=dict.fromkeys(keys, "1")) for keys in ("a", "ab")
    )
    assert check([old], [hook, new], ReleaseObjects(HELM)) == BREAKS
