"""New references to nothing, and references in annotations."""

import pytest

from foretell.kubernetes.deployers.releases import DeployerRules, DeployTool, ReleaseObjects
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.lookup_keys import list_lookup_keys
from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.objects.identity import KubeObject
from tests.support.kubernetes.findings import compare_application, find, make, summarize, workload
from tests.support.kubernetes.references import CONFIG, EXTERNAL, FLUX, SECRET, reader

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
        ([make("v1/Namespace", "app")], workload(pod={"serviceAccountName": "bot"}), NOTE),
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


@pytest.mark.parametrize(("has_render_problems", "expected"), [(False, BREAKS), (True, NOTE)])
def test_new_dependency(has_render_problems: bool, expected: list[str]) -> None:
    releases = [ReleaseObjects(DeployerRules(DeployTool.FLUX))]
    application = compare_application(
        [flux("shop")], [flux("shop", "queue")], new_releases=releases
    )
    assert (
        summarize(
            run_checks(ClusterInput([application], has_render_problems=has_render_problems))[""]
        )
        == expected
    )


def test_a_namesake_in_another_namespace_is_rendered_and_named() -> None:
    before, after = [flux("shop")], [flux("shop", "queue")]
    assert LookupKey(("Kustomization", "", "queue")) in list_lookup_keys(
        before, after, validates=False
    )
    (finding,) = find(before, after, related_objects=[make(FLUX, "queue", {"namespace": "infra"})])
    assert finding.message.endswith("They have Kustomization/infra/queue")
    assert "Kustomization/queue in Namespace/app," in finding.message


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


def test_a_new_secret_that_nothing_uses_was_meant() -> None:
    (finding,) = find([], [EXTERNAL, reader("database", "secretRef")])
    assert finding.message.endswith("They have Secret/app/db")


@pytest.mark.parametrize(
    ("type_", "spec", "is_missing"),
    [
        ("bitnami.com/v1alpha1/SealedSecret", {"encryptedData": {"USER": "x"}}, True),
        ("bitnami.com/v1alpha1/SealedSecret", {"encryptedData": {"user": "x"}}, False),
        ("external-secrets.io/v1/ExternalSecret", {"data": [{"secretKey": "USER"}]}, True),
        ("external-secrets.io/v1/ExternalSecret", {"dataFrom": [{"extract": {}}]}, False),
    ],
)
def test_key_of_a_generated_secret(type_: str, spec: KubeObject, is_missing: bool) -> None:
    maker, source = make(type_, "db", spec=spec), {"secretKeyRef": {"name": "db", "key": "user"}}
    user = workload(container={"env": [{"name": "A", "valueFrom": source}]})
    assert summarize(find([maker], [maker, user])) == ["breaks missing-key-or-port"] * is_missing
