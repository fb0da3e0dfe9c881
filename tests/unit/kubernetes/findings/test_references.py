"""References that a change breaks, and harmless changes that look similar."""

from typing import Any
from unittest.mock import Mock

import pytest

from foretell.frozen import replace
from foretell.kubernetes.findings.checks import network
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.pods import list_settings
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.objects.identity import KubeObject
from foretell.model.finding import Finding, Severity
from foretell.model.inputs.inventory import CompareSettings
from tests.support.canary import assert_absent
from tests.support.kubernetes.findings import (
    compare_application,
    find,
    make,
    service,
    summarize,
    workload,
)
from tests.support.kubernetes.references import (
    CONFIG,
    EXTERNAL,
    FLUX,
    RBAC,
    SECRET,
    binding,
    ingress,
    mounter,
    reader,
)

NAMESPACE = make("v1/Namespace", "app")
ELSEWHERE = {"namespace": "other"}
MISSING, NO_PART = "breaks missing-object", "breaks missing-key-or-port"


def key_reader(key: str) -> KubeObject:
    source = {"configMapKeyRef": {"name": "flags", "key": key}}
    return workload(container={"env": [{"name": "A", "valueFrom": source}]})


def account(name: str) -> list[KubeObject]:
    return [make("v1/ServiceAccount", name), workload(pod={"serviceAccountName": name})]


SECRET_READER = reader("db", "secretRef")
USERS = {
    "envFrom": (CONFIG, reader()),
    "volume": (SECRET, mounter({"secret": {"secretName": "db"}})),
    "projection": (CONFIG, mounter({"projected": {"sources": [{"configMap": {"name": "flags"}}]}})),
    "claim": (
        make("v1/PersistentVolumeClaim", "disk"),
        mounter({"persistentVolumeClaim": {"claimName": "disk"}}),
    ),
    "account": tuple(account("bot")),
    "class": (
        make("scheduling.k8s.io/v1/PriorityClass", "high"),
        workload(pod={"priorityClassName": "high"}),
    ),
    "backend": (service(), ingress()),
    "route": (
        service(),
        make(
            "gateway.networking.k8s.io/v1/HTTPRoute",
            "edge",
            ELSEWHERE,
            spec={"rules": [{"backendRefs": [{"name": "api", "namespace": "app", "port": 80}]}]},
        ),
    ),
    "webhook": (
        service(),
        make(
            "admissionregistration.k8s.io/v1/ValidatingWebhookConfiguration",
            "guard",
            webhooks=[{"clientConfig": {"service": {"name": "api", "namespace": "app"}}}],
        ),
    ),
    "scale target": (
        workload(),
        make(
            "autoscaling/v2/HorizontalPodAutoscaler",
            "auto",
            spec={"scaleTargetRef": {"kind": "Deployment", "name": "api"}},
        ),
    ),
    "role": (make(f"{RBAC}/ClusterRole", "watcher"), binding("bot")),
    "dependsOn": (make(FLUX, "base"), make(FLUX, "apps", spec={"dependsOn": [{"name": "base"}]})),
    "the Secret of an operator": (EXTERNAL, SECRET_READER),
    "namespace": (NAMESPACE, CONFIG),
}


@pytest.mark.parametrize(("target", "user"), USERS.values(), ids=USERS)
def test_removal_breaks_only_while_the_user_remains(target: KubeObject, user: KubeObject) -> None:
    notes = ["note lost-data"] if target["kind"] == "PersistentVolumeClaim" else []
    first, *others = summarize(find([target, user], [user]))
    assert (first.split()[0], others) == ("breaks", notes)
    assert summarize(find([target, user], [])) == notes
    assert not find([user], [user, make("v1/ConfigMap", "unrelated")])  # it never held


def renamed(item: KubeObject, name: str, **metadata: Any) -> KubeObject:
    return item | {"metadata": {"name": name, **metadata}}


KEPT = renamed(CONFIG, "flags", annotations={"helm.sh/resource-policy": "keep"})
LESS = CONFIG | {"data": {"theme": "dark"}}
UNUSED_VOLUME = mounter({"configMap": {"name": "flags"}}, is_mounted=False)
DATABASE = make("postgresql.cnpg.io/v1/Cluster", "api", spec={"instances": 2})
SINGLE_FILE = workload(
    container={"volumeMounts": [{"name": "files", "mountPath": "/f", "subPath": "beta"}]},
    pod={"volumes": [{"name": "files", "configMap": {"name": "flags"}}]},
)
EXPANDER = workload(
    container={"envFrom": [{"configMapRef": {"name": "flags"}}], "args": ["$(beta)"]}
)
PULLER = workload(pod={"imagePullSecrets": [{"name": "db"}, {"name": "hub"}]})
WEBHOOK, APPS = USERS["webhook"][1], USERS["dependsOn"][1]
ALIAS = make("v1/Service", "alias", ELSEWHERE, spec={"externalName": "api.app.svc.cluster.local"})
LOST = "breaks lost-permissions"


def caller(url: str) -> KubeObject:
    return workload("client", container={"args": [url]})


CASES: dict[str, tuple[list[KubeObject], list[KubeObject], list[str]]] = {
    "optional": ([CONFIG, reader(optional=True)], [reader(optional=True)], []),
    "no pods": ([CONFIG, reader(replicas=0)], [reader(replicas=0)], []),
    "not mounted": ([CONFIG, UNUSED_VOLUME], [UNUSED_VOLUME], []),
    "left behind": ([KEPT, reader()], [reader()], []),
    "an operator takes over": ([SECRET, SECRET_READER], [EXTERNAL, SECRET_READER], []),
    "an operator's Service": (
        [service("api-rw"), ingress("api-rw")],
        [DATABASE, ingress("api-rw")],
        [],
    ),
    "a variable as the name": ([CONFIG, reader()], [renamed(CONFIG, "${NAME}"), reader()], []),
    "default account": (account("default"), account("default")[1:], []),
    "new hash": (
        [renamed(CONFIG, "flags-5g2kd7t9bm"), reader("flags-5g2kd7t9bm")],
        [renamed(LESS, "flags-h84fc6m2tk"), reader("flags-h84fc6m2tk")],
        [],
    ),
    "an operator's Secret is renamed": (
        [EXTERNAL, SECRET_READER],
        [EXTERNAL | {"spec": {"target": {"name": "sql"}}}, SECRET_READER],
        [MISSING],
    ),
    "an operator's Secret stays": (
        [EXTERNAL, SECRET_READER],
        [renamed(EXTERNAL, "safe"), SECRET_READER],
        [],
    ),
    "two new names": ([CONFIG, reader()], [renamed(CONFIG, "toggles"), reader("knobs")], [MISSING]),
    "typo": ([CONFIG, reader()], [CONFIG, reader("flagss")], [MISSING]),
    "to an unknown object": (
        [CONFIG, reader()],
        [CONFIG, reader("shared")],
        ["note missing-object"],
    ),
    "user moves away": ([CONFIG, reader()], [CONFIG, reader(metadata=ELSEWHERE)], [MISSING]),
    "key": ([CONFIG, key_reader("beta")], [LESS, key_reader("beta")], [NO_PART, "note no-restart"]),
    "other key": ([CONFIG, key_reader("theme")], [LESS, key_reader("theme")], []),
    "new use of no key": ([LESS, workload()], [LESS, key_reader("beta")], [NO_PART]),
    "key that was missing": ([CONFIG, key_reader("gone")], [LESS, key_reader("gone")], []),
    "port": ([service(), ingress()], [service(port=81), ingress()], [NO_PART]),
    "port on both": ([service(), ingress()], [service(port=81), ingress(port=81)], []),
    "binding stays behind": (
        [*account("bot"), binding("bot")],
        [*account("robot"), binding("bot")],
        [LOST],
    ),
    "binding has a typo": (
        [*account("builder"), binding("builder")],
        [*account("builder"), binding("biulder")],
        [LOST],
    ),
    "binding goes": ([*account("bot"), binding("bot")], account("bot"), ["note lost-permissions"]),
    "account without pods": (
        [account("bot")[0], binding("bot")],
        [account("ci")[0], binding("bot")],
        [LOST],
    ),
    "binding outlives its account": ([*account("bot"), binding("bot")], [binding("bot")], []),
    "to a sibling": ([CONFIG, reader()], [CONFIG, reader("flags-eu")], ["note missing-object"]),
    "to a variant of a Service": (
        [service(), ingress()],
        [service(), ingress("api-v2")],
        [MISSING],
    ),
    "one of two pull secrets": (
        [SECRET, renamed(SECRET, "hub"), PULLER],
        [SECRET, PULLER],
        ["note missing-object"],
    ),
    "subPath": ([CONFIG, SINGLE_FILE], [LESS, SINGLE_FILE], [NO_PART, "note no-restart"]),
    "subPath that never held": ([LESS], [LESS, SINGLE_FILE], []),
    "variable": ([CONFIG, EXPANDER], [LESS, EXPANDER], [NO_PART, "note no-restart"]),
    "variable that never held": ([LESS], [LESS, EXPANDER], []),
    "default port": ([service(port=443), WEBHOOK], [service(), WEBHOOK], [NO_PART]),
    "cycle": (
        [make(FLUX, "base"), APPS],
        [make(FLUX, "base", spec={"dependsOn": [{"name": "apps"}]}), APPS],
        ["breaks dependency-cycle"],
    ),
    "no cycle": ([make(FLUX, "base")], [make(FLUX, "base"), APPS], []),
    "alias": ([service(), ALIAS], [ALIAS], [MISSING]),
    "host": ([service(), caller("http://api/")], [caller("http://api/")], ["note missing-object"]),
    "other host": ([service(), caller("api.app.io:80/api")], [caller("api.app.io:80/api")], []),
    "binding follows": ([*account("bot"), binding("bot")], [*account("ci"), binding("ci")], []),
}


@pytest.mark.parametrize(("before", "after", "expected"), CASES.values(), ids=CASES)
def test_case(before: list[KubeObject], after: list[KubeObject], expected: list[str]) -> None:
    assert summarize(find(before, after)) == expected


def test_finding_names_the_user_and_its_field() -> None:
    assert find([CONFIG, reader()], [renamed(CONFIG, "toggles"), reader()]) == (
        Finding(
            Severity.BREAKS,
            "missing-object",
            "Deployment/app/api",
            "spec.template.spec.containers[app].envFrom[0].configMapRef.name",
            "Deployment/api still reads ConfigMap/flags, which this change renames",
            kind="Deployment",
            name="api",
        ),
    )


def test_finding_has_the_kind_and_name_that_locate_it() -> None:
    (finding,) = find([CONFIG, reader()], [reader()])

    assert (finding.kind, finding.name) == ("Deployment", "api")


def test_unrendered_source_may_have_the_object() -> None:
    assert summarize(find([CONFIG, reader()], [reader()], has_render_problems=True)) == [
        "note missing-object"
    ]


@pytest.mark.parametrize("is_incomplete", [True, False])
def test_an_unknown_name_may_be_in_an_unrendered_source(is_incomplete: bool) -> None:
    (finding,) = find(
        [CONFIG, reader()], [CONFIG, reader("shared")], has_render_problems=is_incomplete
    )[:1]
    assert ("unless a source that isn't rendered" in finding.message) is is_incomplete


def test_application_that_removes_the_object_gets_the_finding() -> None:
    applications = [
        compare_application([], [SECRET], name="first"),
        compare_application([CONFIG], [], name="second"),
    ]
    cluster = ClusterInput(applications, related_objects=[reader(metadata={"namespace": "app"})])
    assert {name: summarize(items) for name, items in run_checks(cluster).items()} == {
        "second": [MISSING]
    }
    assert not run_checks(
        replace(
            cluster, applications=[*applications, compare_application([], [CONFIG], name="third")]
        )
    )


@pytest.mark.parametrize(
    ("severity", "expected"), [(Severity.FAILS, ["fails missing-object"]), (None, [])]
)
def test_settings_change_the_severity(severity: Severity | None, expected: list[str]) -> None:
    settings = CompareSettings(checks=(("missing-object", severity),))
    assert summarize(find([CONFIG, reader()], [reader()], settings=settings)) == expected


def test_secret_in_a_name_is_masked() -> None:
    canary = "Zq8vK2mXw9Lp4TnR7yHc"
    secret = make("v1/Secret", "db", stringData={"password": canary})
    user = key_reader(canary)
    findings = find([secret, CONFIG | {"data": {canary: "x"}}, user], [secret, CONFIG, user])
    assert NO_PART in summarize(findings)
    assert_absent(canary, repr(findings))


def test_each_client_is_read_once_for_all_removed_services(monkeypatch: pytest.MonkeyPatch) -> None:
    read = Mock(wraps=list_settings)
    monkeypatch.setattr(network, "list_settings", read)
    services = [make("v1/Service", f"api-{number}") for number in range(20)]
    client = caller("http://api-3/ api-7.app.svc api-9")

    findings = run_checks(ClusterInput([compare_application([*services, client], [client])]))

    assert len(findings[""]) == 2
    assert read.call_count == 1
