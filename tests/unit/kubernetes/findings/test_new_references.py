"""New references to nothing, and references in annotations."""

import pytest

from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.diff.releases import Deployer, DeployTool, ReleaseObjects
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.findings.topics import list_topics
from tests.unit.kubernetes.findings.objects import compare_row, find, make, summarize
from tests.unit.kubernetes.findings.test_references import CONFIG, EXTERNAL, FLUX, SECRET, reader

NOTE, BREAKS = ["note missing-object"], ["breaks missing-object"]
DATABASE = make("postgresql.cnpg.io/v1/Cluster", "orders")
AUTH = make("traefik.io/v1alpha1/Middleware", "auth", {"namespace": "edge"})


def flux(name: str, *dependencies: str) -> KubeObject:
    return make(FLUX, name, spec={"dependsOn": [{"name": item} for item in dependencies]})


def guarded(middlewares: str) -> KubeObject:
    annotations = {"traefik.ingress.kubernetes.io/router.middlewares": middlewares}
    return make("networking.k8s.io/v1/Ingress", "shop", {"annotations": annotations})


@pytest.mark.parametrize(
    ("existing", "added", "expected"),
    [
        ([CONFIG], reader("limits"), NOTE),
        ([], reader("limits"), []),
        ([CONFIG], reader("limits", optional=True), []),
        ([CONFIG], reader("kube-root-ca.crt"), []),
        ([CONFIG, DATABASE], reader("orders-ca"), []),
        ([CONFIG, reader("limits") | {"kind": "DaemonSet"}], reader("limits"), []),
        ([SECRET], reader("token", "secretRef"), []),
        ([EXTERNAL], reader("db", "secretRef"), []),
        ([make("v1/Secret", "tokens")], reader("token", "secretRef"), NOTE),
        ([AUTH], guarded("edge-auth@kubernetescrd, gzip@file"), []),
        ([AUTH], guarded("auth@kubernetescrd"), BREAKS),
        ([AUTH], guarded("edge-auth"), BREAKS),
        ([AUTH], guarded("edge-limit@kubernetescrd"), NOTE),
        ([AUTH], guarded("other-limit@kubernetescrd"), []),
    ],
)
def test_new_reference(existing: list[KubeObject], added: KubeObject, expected: list[str]) -> None:
    assert summarize(find(existing, [*existing, added])) == expected


@pytest.mark.parametrize(("has_gaps", "expected"), [(False, BREAKS), (True, NOTE)])
def test_new_dependency(has_gaps: bool, expected: list[str]) -> None:
    releases = [ReleaseObjects(Deployer(DeployTool.FLUX))]
    row = compare_row([flux("shop")], [flux("shop", "queue")], releases=releases)
    assert summarize(run_checks(ClusterInput([row], has_gaps=has_gaps))[""]) == expected


def test_a_namesake_in_another_namespace_is_rendered_and_named() -> None:
    before, after = [flux("shop")], [flux("shop", "queue")]
    assert ("Kustomization", "", "queue") in list_topics(before, after, validates=False)
    (finding,) = find(before, after, neighbors=[make(FLUX, "queue", {"namespace": "infra"})])
    assert finding.message.endswith("They have Kustomization/infra/queue")


def test_removed_middleware() -> None:
    ingress = guarded("edge-auth@kubernetescrd")
    assert summarize(find([AUTH, ingress], [ingress])) == BREAKS


def test_renamed_address_pool() -> None:
    user = make("v1/Service", "dns", {"annotations": {"metallb.io/address-pool": "lan"}})
    old, new = (
        make("metallb.io/v1beta1/IPAddressPool", name, {"namespace": "metallb"})
        for name in ("lan", "office")
    )
    assert summarize(find([old, user], [new, user])) == BREAKS
