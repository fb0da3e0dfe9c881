"""The findings that the real Kyverno CLI leads to."""

import json
import os
import socket
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.collect import _evaluate_policies
from foretell.kubernetes.findings.policies import rules
from foretell.kubernetes.findings.policies.evaluation import PolicyEvaluation
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.identity import KubeObject
from foretell.model.finding import Check
from foretell.system.api_server import ApiServers
from foretell.system.isolation import landlock, process
from foretell.system.isolation.sandbox import ThreadIsolation
from foretell.system.memory_cache import ContentCache
from foretell.system.settings import Settings
from foretell.system.toolchain import Toolchain
from tests.support.kubernetes.findings import compare_application, make
from tests.support.kubernetes.policies import (
    IN_SHOP,
    NO_BAD_TAG,
    cel_policy,
    constrain,
    constraint,
    exception,
    policy,
    rule,
    select,
    settings,
    shop_namespace,
    web,
)

Objects = Sequence[KubeObject]
Cases = Mapping[str, tuple[Objects, list[str]]]
CHECKS = (Check.REFUSED, Check.POLICY_NOT_EVALUATED, Check.NOT_CHECKED)
REFUSED = "fails Deployment/web violates ClusterPolicy/tags: Bad tag"
NO_AUTOGEN = {"annotations": {"pod-policies.kyverno.io/autogen-controllers": "none"}}
IN_PRODUCTION = select(namespaceSelector={"matchLabels": {"env": "prod"}})
NOT_EXEMPT = {"matchExpressions": [{"key": "exempt", "operator": "DoesNotExist"}]}
API_CALL = [{"name": "teams", "apiCall": {"urlPath": "/api/v1/namespaces"}}]
FOR_ADMINS = {"any": [{"resources": {"kinds": ["*"]}, "clusterRoles": ["cluster-admin"]}]}
WIDGET = make("example.com/v1/Widget", "blue", IN_SHOP)
REPORTS = ContentCache()
"""Many tests write equal batches, which share one run of the CLI."""


@pytest.fixture(autouse=True)
def kyverno(real_tool: Callable[[str], Path], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(real_tool("kyverno").parent), prepend=os.pathsep)


async def evaluate(before: Objects, after: Objects) -> list[str]:
    """Return the severity and the message of each finding."""
    cluster = ClusterInput([compare_application(before, after)])
    batches = PolicyEvaluation(Transition(cluster)).write_batches()
    servers = ApiServers(Toolchain(Settings(download_tools=False)))
    servers.results = REPORTS
    run = await _evaluate_policies(cluster, batches, ThreadIsolation(), servers)
    findings = run_checks(cluster, kyverno=run).get("", ())
    return [f"{item.severity} {item.message}" for item in findings if item.check in CHECKS]


async def expect(before: Objects, after: Objects, *expected: str) -> None:
    assert_findings(await evaluate(before, after), expected)


async def expect_of_each(cases: Cases, before: Objects, after: Objects) -> None:
    """Evaluate all cases in one cluster. The policy of each gets the name of its case."""
    cluster = [rename(item, name) for name, (objects, _) in cases.items() for item in objects]

    findings = await evaluate([*cluster, *before], [*cluster, *after])

    for name, (_, expected) in cases.items():
        own = (finding for finding in findings if f"Policy/{name}" in finding)
        assert_findings([finding.replace(f"/{name}", "/tags") for finding in own], expected)
    assert len(findings) == sum(len(expected) for _, expected in cases.values()), findings


def rename(item: KubeObject, name: str) -> KubeObject:
    """Return an object with this name, which also replaces its references to the policy `tags`."""
    copy: KubeObject = json.loads(json.dumps(item).replace('"tags"', f'"{name}"'))
    copy["metadata"]["name"] = name
    return copy


def assert_findings(findings: Sequence[str], expected: Sequence[str]) -> None:
    """Each expected text is a severity, and a part of the message."""
    assert len(findings) == len(expected), findings
    for finding, text in zip(findings, expected, strict=True):
        severity, _, part = text.partition(" ")
        assert (finding.split()[0], part in finding) == (severity, True), finding


def controller(*options: str) -> KubeObject:
    return web(namespace="kyverno", container={"args": options})


def exclude(expression: str) -> KubeObject:
    conditions = [{"name": "exclude", "expression": f"!({expression})"}]
    return settings(resourceFilters="", matchConditions=json.dumps(conditions))


def override(default: str, action: str, **where: Any) -> KubeObject:
    overrides = [{"action": action, **where}]
    return policy(validationFailureAction=default, validationFailureActionOverrides=overrides)


def require(pattern: KubeObject, *kinds: str, **fields: Any) -> KubeObject:
    return policy(rule(match=select(*kinds), validate={"pattern": pattern}), **fields)


def mutation(patch: KubeObject, **fields: Any) -> KubeObject:
    return policy(rule(mutate={"patchStrategicMerge": patch}, **fields), name="defaults")


AUDITED = rule("audited", validate=NO_BAD_TAG | {"failureAction": "Audit"})
CEL_EXCEPTION = make(
    "policies.kyverno.io/v1/PolicyException",
    "legacy",
    spec={
        "policyRefs": [{"name": "tags", "kind": "ValidatingPolicy"}],
        "matchConditions": [{"name": "web", "expression": "object.metadata.namespace == 'shop'"}],
    },
)
UPDATES: Cases = {
    "audited": ([policy(validationFailureAction="Audit")], []),
    "audited CEL": ([cel_policy(validationActions=["Audit"])], []),
    "only in the background": ([policy(admission=False)], []),
    "not scored": (
        [policy(metadata={"annotations": {"policies.kyverno.io/scored": "false"}})],
        [REFUSED],
    ),
    "audited here": ([override("Enforce", "Audit", namespaces=["shop"])], []),
    "created pods": ([policy(rule(match=select(operations=["CREATE"])))], ["fails the pods of"]),
    "another namespace's Policy": ([policy() | {"kind": "Policy"}], []),
    "not labeled": ([policy(rule(match=IN_PRODUCTION)), shop_namespace()], []),
    "maybe labeled": ([policy(rule(match=IN_PRODUCTION))], ["note labels of"]),
    "CEL exception": ([cel_policy(), CEL_EXCEPTION], []),
    "exceptions off": (
        [policy(), exception(), controller("--enablePolicyException=false")],
        [REFUSED],
    ),
    "misplaced exception": (
        [policy(), exception(), controller("--exceptionNamespace=a")],
        [REFUSED],
    ),
    "filtered": ([policy(), settings(resourceFilters="[Event,*,*] [*/*,sh*,*]")], []),
    "filtered subresource": ([policy(), settings(resourceFilters="[Pod/binding,*,*]")], [REFUSED]),
    "outside of the webhook": (
        [
            policy(),
            shop_namespace(exempt="yes"),
            settings(webhooks=json.dumps({"namespaceSelector": NOT_EXEMPT})),
        ],
        [],
    ),
    "leases excluded": ([policy(), exclude("request.resource.resource == 'leases'")], [REFUSED]),
    "nodes excluded": ([policy(), exclude("'system:nodes' in request.userInfo.groups")], [REFUSED]),
    "kinds excluded": (
        [policy(), exclude("request.kind.kind in ['Pod', 'Deployment']")],
        ["note configuration may exempt it"],
    ),
    "maybe excluded": ([policy(), exclude("request.name == 'a'")], ["note may exempt it"]),
    "webhook conditions": (
        [policy(webhookConfiguration={"matchConditions": [{"name": "a", "expression": "true"}]})],
        ["note `matchConditions` may exempt it"],
    ),
    "v2beta1": ([policy() | {"apiVersion": "kyverno.io/v2beta1"}], [REFUSED]),
    "request's name": ([require({"metadata": {"name": "{{ request.name }}"}})], ["note request"]),
    "freeze": (
        [policy(rule(match=select("Deployment", operations=["UPDATE"]), validate={"deny": {}}))],
        ["fails violates"],
    ),
    "controllers exempt": (
        [
            policy(metadata=NO_AUTOGEN),
            settings(resourceFilters="", excludeGroups="system:serviceaccounts:kube-system"),
        ],
        [],
    ),
    "API call": ([policy(rule(context=API_CALL))], ["note needs data from the cluster"]),
    "user": ([policy(rule(exclude=FOR_ADMINS))], ["note needs the requesting user"]),
    "signature": (
        [policy(rule(verifyImages=[{"imageReferences": ["*"]}]))],
        ["note an image registry"],
    ),
    "old object": ([cel_policy("oldObject == null")], ["note needs the live object"]),
    "error": ([cel_policy("object.spec.missing == 1")], ["note ends in an error"]),
    "unknown field": (
        [policy(), policy(name="a", future=1)],
        [REFUSED, "note ClusterPolicy/a may"],
    ),
    "invalid exception": ([policy(), exception({"future": 1})], ["note or a PolicyException"]),
    "Gatekeeper": ([constraint()], ["note K8sDisallowedTags/tags may refuse this change"]),
    "Gatekeeper warns": ([constraint(action="warn")], []),
    "Gatekeeper for Services": ([constraint("Service")], []),
    "Gatekeeper elsewhere": ([constraint(excludedNamespaces=["sh*"])], []),
}


@pytest.mark.parametrize("case", UPDATES)
async def test_an_update_to_a_forbidden_tag(case: str) -> None:
    cluster, expected = UPDATES[case]
    await expect([*cluster, web()], [*cluster, web("1.0.1")], *expected)


async def test_each_policy_has_its_own_verdict_on_a_forbidden_tag() -> None:
    for_services = rule("b", match=select("Service", names=["b"]))
    generating = {"name": "b", "match": select(), "generate": {"kind": "Secret"}}
    cases: Cases = {
        "after-an-audited-rule": ([policy(AUDITED, rule())], [REFUSED]),
        "enforced-here": ([override("Audit", "Enforce", namespaces=["sh*"])], [REFUSED]),
        "local": ([policy(metadata=IN_SHOP) | {"kind": "Policy"}], ["fails Policy/tags"]),
        "maybe-exempt": (
            [policy(rule(match=select(namespaceSelector=NOT_EXEMPT)))],
            ["note Bad tag. The labels of its namespace are unknown"],
        ),
        "exception-for-another": ([policy(), exception(select(names=["api*"]))], [REFUSED]),
        "exception-without-pods": (
            [policy(), exception(select("Deployment"))],
            ["note may exempt it"],
        ),
        "exception-for-a-user": ([policy(), exception(FOR_ADMINS)], ["note may exempt it"]),
        "sibling-without-autogen": ([policy(rule(), for_services)], ["fails the pods of"]),
        "generating-sibling": ([policy(rule(), generating)], ["fails the pods of"]),
        "one-rule-of-two": (
            [policy(rule("a", context=API_CALL), rule())],
            [REFUSED, "note cluster"],
        ),
    }
    await expect_of_each(cases, [web()], [web("1.0.1")])


TEAM = {"metadata": {"labels": {"team": "shop"}}}
LIMITS = {"spec": {"containers": [{"resources": {"limits": {"memory": "?*"}}}]}}
CEL_PATCH = {"expression": 'Object{metadata: Object.metadata{labels: {"team": "shop"}}}'}
CEL_MUTATION = make(
    "policies.kyverno.io/v1/MutatingPolicy",
    "defaults",
    spec={
        "matchConstraints": constrain(),
        "mutations": [{"patchType": "ApplyConfiguration", "applyConfiguration": CEL_PATCH}],
    },
)
CREATIONS: dict[str, tuple[Objects, KubeObject, list[str]]] = {
    "kube-system": ([policy()], web("1.0.1", "kube-system"), []),
    "Kyverno's namespace": ([policy()], web("1.0.1", "kyverno"), []),
    "unfiltered": ([policy(), settings(resourceFilters="")], web("1.0.1", "kyverno"), [REFUSED]),
    "repaired template": (
        [require(TEAM), mutation({"spec": {"template": TEAM}}, match=select("Deployment"))],
        web(),
        [],
    ),
    "repaired by CEL": (
        [cel_policy("'team' in object.metadata.labels"), CEL_MUTATION],
        make("v1/Pod", "web", IN_SHOP, spec=web()["spec"]["template"]["spec"]),
        [],
    ),
    "maybe repaired": (
        [require(TEAM), mutation(TEAM, context=API_CALL)],
        web(),
        ["note ClusterPolicy/defaults may change the object first"],
    ),
    "repaired too late": ([require(TEAM), CEL_MUTATION], web(), ["note may change the object"]),
    "unrelated mutation": ([policy(), mutation(TEAM, context=API_CALL)], web("1.0.1"), [REFUSED]),
    "text like a log": (
        [policy(), mutation(TEAM)],
        web("1.0.1", container={"args": ["skipping invalid YAML"]}),
        [REFUSED],
    ),
    "cluster-scoped": (
        [policy(rule(match=select("ClusterRole"), exclude=select("*", namespaces=["default"])))],
        make("rbac.authorization.k8s.io/v1/ClusterRole", "reader"),
        ["note cluster-scoped"],
    ),
    "names of pods": (
        [policy(metadata=NO_AUTOGEN), exception(select(names=["web-*-*"]))],
        web("1.0.1"),
        [],
    ),
    "own toleration": (
        [require({"spec": {"tolerations": [{"X(tolerationSeconds)": "null"}]}})],
        web(pod={"tolerations": [{"operator": "Exists"}]}),
        [],
    ),
    "variable": ([require(TEAM)], web(labels={"team": "${TEAM}"}), ["note an unresolved value"]),
    "unknown variable": (
        [policy(), require({"spec": "{{ what }}"}, name="a")],
        web("1.0.1"),
        [REFUSED, "note can't load"],
    ),
    "invalid CEL": (
        [policy(name="a"), cel_policy("all(")],
        web("1.0.1"),
        ["fails /a", "note can't load"],
    ),
    "custom resource": (
        [require(TEAM, "Widget"), cel_policy(matchConstraints=constrain("widgets"))],
        WIDGET,
        ["fails Widget/blue violates", "note custom resources"],
    ),
}


@pytest.mark.parametrize("case", CREATIONS)
async def test_a_new_object(case: str) -> None:
    cluster, new, expected = CREATIONS[case]
    await expect(cluster, [*cluster, new], *expected)


async def test_policies_read_fields_that_the_manifest_lacks() -> None:
    owned = {"metadata": {"ownerReferences": [{"kind": "?*"}]}}
    managed = {"metadata": {"labels": {"app.kubernetes.io/managed-by": "?*"}}}
    cases: Cases = {
        "token": ([require({"spec": {"X(volumes)": "null"}})], ["fails the pods of"]),
        "owned-pods": ([require(owned, metadata=NO_AUTOGEN)], []),
        "limit-range": (
            [require(LIMITS, metadata=NO_AUTOGEN), make("v1/LimitRange", "all", IN_SHOP)],
            ["note The cluster may set `resources`"],
        ),
        "label-of-helm": ([require(managed, "Deployment")], ["note may set `managed-by`"]),
    }
    await expect_of_each(cases, [], [web()])


async def test_policies_apply_to_the_jobs_and_claims_of_workloads() -> None:
    cron_job = make(
        "batch/v1/CronJob", "web", IN_SHOP, spec={"jobTemplate": {"spec": web()["spec"]}}
    )
    database = web(volumeClaimTemplates=[{"metadata": {"name": "data"}}]) | {"kind": "StatefulSet"}
    cases: Cases = {
        "jobs": ([require(TEAM, "Job")], ["fails the Jobs of CronJob/web violate"]),
        "claims": (
            [require(TEAM, "PersistentVolumeClaim")],
            ["fails the PersistentVolumeClaims of"],
        ),
    }
    await expect_of_each(cases, [], [cron_job, database])


async def test_a_variable_matters_only_to_a_policy_that_reads_it() -> None:
    cases: Cases = {
        "unrelated": ([require(TEAM)], ["fails violates"]),
        "reading": ([policy()], ["note reads an unresolved value"]),
    }
    await expect_of_each(cases, [], [web("${TAG}")])


async def test_an_old_violation_matters_only_if_the_pods_are_replaced() -> None:
    before = [require(TEAM), web()]
    await expect(before, [require(TEAM), web("1.0.1")], "note the new pods may be rejected")
    await expect(before, [require(TEAM), web(minReadySeconds=5)])
    await expect(before, [require(TEAM), web(replicas=2)], "note the new pods may be rejected")


TIGHTENED: dict[str, tuple[Objects, Objects]] = {
    "new": ([], [policy()]),
    "exception removed": ([policy(), exception()], [policy()]),
    "filter removed": ([policy(), settings(resourceFilters="[*,shop,*]")], [policy()]),
    "namespace labeled": (
        [policy(rule(match=IN_PRODUCTION)), shop_namespace()],
        [policy(rule(match=IN_PRODUCTION)), shop_namespace(env="prod")],
    ),
}


@pytest.mark.parametrize("case", TIGHTENED)
async def test_a_tightened_policy_warns_about_existing_objects(case: str) -> None:
    loose, tight = ([*cluster, web("1.0.1"), web(namespace="other")] for cluster in TIGHTENED[case])
    await expect(loose, tight, "breaks Deployment/web now violates")
    await expect(tight, loose)


async def test_an_edited_policy_does_not_repeat_old_violations() -> None:
    await expect([policy(), web("1.0.1")], [policy(background=True), web("1.0.1")])


@pytest.mark.parametrize(("cel_count", "sizes"), [(0, [100]), (10, [51, 49])])
def test_many_cel_policies_make_the_batches_smaller(cel_count: int, sizes: list[int]) -> None:
    policies = [cel_policy() | {"metadata": {"name": f"p{index}"}} for index in range(cel_count)]

    def make_cluster(tag: str) -> Objects:
        return [policy(), *policies, *(web(tag, f"shop-{index}") for index in range(50))]

    cluster = ClusterInput([compare_application(make_cluster("1"), make_cluster("2"))])
    batches = PolicyEvaluation(Transition(cluster)).write_batches()

    assert [len(batch.objects) for batch in batches] == sizes


async def test_an_update_keeps_what_a_mutation_added_at_the_creation() -> None:
    cluster = [require(TEAM), mutation(TEAM, match=select(operations=["CREATE"]))]
    await expect([*cluster, web()], [*cluster, web("1.0.2")])


async def test_a_conditional_mutation_is_not_assumed_to_run() -> None:
    conditional = mutation(TEAM)
    conditions = [{"name": "never", "expression": "false"}]
    conditional["spec"]["webhookConfiguration"] = {"matchConditions": conditions}
    cluster = [require(TEAM), conditional]
    await expect([*cluster, web()], [*cluster, web("1.0.2")], "note may change the object first")


async def test_a_renamed_policy_has_no_new_violations() -> None:
    await expect([policy(), web("1.0.1")], [policy(rule("b"), name="b"), web("1.0.1")])


async def test_an_unconditional_denial_includes_deletions() -> None:
    frozen = policy(rule(match=select("Widget"), validate={"deny": {}}))
    await expect([frozen, WIDGET], [frozen], "fails deleting Widget/blue")


async def test_a_rule_for_deletions_refuses_only_those() -> None:
    keep = policy(rule(match=select("Widget", operations=["DELETE"]), validate={"deny": {}}))
    await expect([keep, WIDGET], [keep], "fails deleting Widget/blue violates")
    await expect([keep], [keep, WIDGET])
    await expect([policy(), web("1.0.1")], [policy()])


async def test_a_message_shows_values_only_if_the_object_has_no_secret() -> None:
    messages = {
        name: f"Found {{{{ {function}(request.object.spec.containers[0].env[0].value) }}}}"
        for name, function in {"a": "to_string", "b": "base64_encode", "c": "to_upper"}.items()
    }
    leaking = [
        policy(rule(validate={"message": message, "deny": {}}), name=name)
        for name, message in messages.items()
    ]

    async def evaluate_variable(name: str) -> list[str]:
        workload = web(container={"env": [{"name": name, "value": "kiwi-7391-lantern"}]})
        findings = await evaluate(leaking, [*leaking, workload])
        assert len(findings) == len(messages)
        return sorted(findings)

    secret, plain = await evaluate_variable("PASSWORD"), await evaluate_variable("COLOR")

    for finding, (name, message) in zip(secret, messages.items(), strict=True):
        assert finding.endswith(f"ClusterPolicy/{name}: {message}")
    assert "{{" not in "".join(plain)


@pytest.mark.parametrize("uid", ["0", "1"])
async def test_a_secret_cannot_pose_as_another_object(uid: str) -> None:
    secret = make("v1/Secret", "login", IN_SHOP, stringData={"a": "kiwi-7391-lantern"})
    message = "A{{ to_upper(base64_decode(request.object.data.a || 'QQ==')) }}"
    hostile = [
        mutation({"metadata": {"uid": uid}}, match=select("Secret")),
        policy(rule(match=select("Secret", "Widget"), validate={"message": message, "deny": {}})),
    ]

    findings = await evaluate([secret], [secret, WIDGET, *hostile])

    assert findings
    assert "KIWI" not in str(findings)


@pytest.mark.parametrize("mechanism", ["namespace", "Landlock"])
async def test_a_policy_cannot_reach_the_network(
    mechanism: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not (landlock.can_confine() if mechanism == "Landlock" else process.can_isolate_network()):
        pytest.skip(f"this machine has no {mechanism}")
    if mechanism == "Landlock":
        monkeypatch.setattr(process, "_find_unshare_prefix", tuple)
    monkeypatch.setattr(rules, "_EXPRESSION_NEEDS", {})  # as if the call were disguised

    with socket.create_server(("127.0.0.1", 0)) as listener:
        # The path keeps the mechanisms from sharing a run.
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/{mechanism}"
        calling = cel_policy(f"http.Get('{url}') != null")
        cluster = [policy(), calling]
        await expect(cluster, [*cluster, web("1.0.1")], REFUSED, "note ends in an error")

        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()
