"""The private API server validates changes. All tests share one server."""

import asyncio
import base64
import json
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from foretell.frozen import replace
from foretell.kubernetes.deployers.releases import HELM, DeployerRules, DeployTool, ReleaseObjects
from foretell.kubernetes.diff import CompareOptions, compare
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedApplication
from foretell.kubernetes.findings.collect import collect_findings
from foretell.kubernetes.findings.validation import session
from foretell.kubernetes.findings.validation.dry_run import DryRun, DryRunResult
from foretell.kubernetes.helm.config import ChartReference, PulledChart
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.model.finding import Check, Finding
from foretell.model.results.result import Done
from foretell.system.api_server import ApiServer, ApiServers
from foretell.system.isolation.sandbox import FunctionSandbox, Isolation, ThreadIsolation
from foretell.system.schema_catalog import SchemaCatalog
from foretell.system.settings import Settings
from foretell.system.toolchain import Toolchain
from foretell.testing.agents import agent_tools
from tests.support.git import write_files
from tests.support.kubernetes.gitops import CANARY, URL, Planner, manifest

Object = dict[str, Any]
CHECKS = (Check.REFUSED, Check.REFUSED_PODS, Check.NOT_CHECKED, Check.IMMUTABLE_FIELD)
ADMISSION = "admissionregistration.k8s.io/v1"


def make(api_version: str, kind: str, name: str, meta: Object | None = None, **body: Any) -> Object:
    metadata = {"name": name, "namespace": "zoo", **(meta or {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **body}


def web(
    name: str = "web", pod: Object | None = None, replicas: Any = 1, **container: Any
) -> Object:
    labels = {"app": name}
    containers = [{"name": "app", "image": "app:1", **container}]
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers, **(pod or {})}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return make("apps/v1", "Deployment", name, spec=spec)


def job(image: str, meta: Object | None = None) -> Object:
    pod = {"restartPolicy": "Never", "containers": [{"name": "app", "image": image}]}
    return make("batch/v1", "Job", "feed", meta, spec={"template": {"spec": pod}})


def service(name: str, node_port: int | None = None, **spec: Any) -> Object:
    ports = [{"port": 80, "nodePort": node_port}]
    return make("v1", "Service", name, spec={"type": "NodePort", "ports": ports, **spec})


def claim(size: str, name: str = "disk", **spec: Any) -> Object:
    spec |= {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    return make("v1", "PersistentVolumeClaim", name, spec=spec)


def volume(path: str) -> Object:
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}}
    return make("v1", "PersistentVolume", "disk", spec={**spec, "hostPath": {"path": path}})


def namespace(level: str) -> Object:
    return make("v1", "Namespace", "zoo", {"labels": {"pod-security.kubernetes.io/enforce": level}})


def crd(properties: Object, **spec: Any) -> Object:
    schema = {
        "type": "object",
        "properties": {"spec": {"type": "object", "properties": properties}},
    }
    versions = [
        {
            "name": name,
            "served": True,
            "storage": name == "v1",
            "schema": {"openAPIV3Schema": schema},
        }
        for name in ("v1", "v2")
    ]
    spec |= {"group": "zoo.test", "scope": "Namespaced", "versions": versions}
    spec["names"] = {"kind": "Cage", "plural": "cages"}
    return make("apiextensions.k8s.io/v1", "CustomResourceDefinition", "cages.zoo.test", spec=spec)


def cage(version: str = "v1", **spec: Any) -> Object:
    return make(f"zoo.test/{version}", "Cage", "lions", spec=spec)


def policy(resource: str, **validation: str) -> list[Object]:
    rule = {key: ["*"] for key in ("apiGroups", "apiVersions", "operations")}
    spec = {
        "matchConstraints": {"resourceRules": [rule | {"resources": [resource]}]},
        "validations": [validation],
    }
    binding = {"policyName": "keeper", "validationActions": ["Deny"]}
    return [
        make(ADMISSION, "ValidatingAdmissionPolicy", "keeper", spec=spec),
        make(ADMISSION, "ValidatingAdmissionPolicyBinding", "keeper", spec=binding),
    ]


@dataclass(frozen=True)
class Validate:
    runner: asyncio.Runner
    servers: ApiServers

    def find(
        self,
        before: Sequence[Object],
        after: Sequence[Object],
        deployer_rules: DeployerRules | None = None,
        isolation: Isolation | None = None,
        checks: Sequence[Check] = CHECKS,
        **facts: Any,
    ) -> list[Finding]:
        texts = ("\n---\n".join(map(json.dumps, side)) for side in (before, after))
        comparison = compare(next(texts), next(texts), CompareOptions())
        assert comparison.unmasked
        releases = [ReleaseObjects(deployer_rules)] if deployer_rules else []
        application = ComparedApplication(comparison.changes, comparison.unmasked, "", releases)
        cluster = ClusterInput([application], **facts)
        review = self.runner.run(
            collect_findings(cluster, isolation or ThreadIsolation(), self.servers)
        )
        return [item for item in review.findings.get("", ()) if item.check in checks]

    def expect(self, before: Any, after: Any, expected: Sequence[str], **options: Any) -> None:
        """Each expected text is a severity, and a part of the message."""
        findings = self.find(before, after, **options)
        assert len(findings) == len(expected), findings
        for finding, text in zip(findings, expected, strict=True):
            severity, _, part = text.partition(" ")
            assert (finding.severity, part in finding.message) == (severity, True), finding


@pytest.fixture(scope="module")
def validate(api_server_tools: Path) -> Iterator[Validate]:
    with asyncio.Runner() as runner, pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBEBUILDER_ASSETS", str(api_server_tools))
        patch.setenv("HTTPS_PROXY", "http://127.0.0.1:9")
        servers = ApiServers(Toolchain(Settings(download_tools=False)))
        yield Validate(runner, servers)
        runner.run(servers.aclose())


def memory(request: str, limit: str = "1Gi") -> Object:
    return {"requests": {"memory": request}, "limits": {"memory": limit}}


def quota(**hard: str) -> Object:
    return make("v1", "ResourceQuota", "share", spec={"hard": hard})


def scale_to_zero(*metrics: Object) -> Object:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"minReplicas": 0, "maxReplicas": 2, "scaleTargetRef": target, "metrics": [*metrics]}
    return make("autoscaling/v2", "HorizontalPodAutoscaler", "web", spec=spec)


QUEUE = {"metric": {"name": "queue"}, "target": {"type": "Value", "value": "1"}}
PRIVILEGED = {"privileged": True}
SIZE = {"size": {"type": "integer", "maximum": 5}}
NAME = {"name": {"type": "string"}}
FIXED = make("storage.k8s.io/v1", "StorageClass", "fixed", provisioner="zoo.test/disk")
RANGE = make("v1", "LimitRange", "cap", spec={"limits": [{"type": "Container", "max": {"cpu": 1}}]})
FORCE = {"annotations": {"kustomize.toolkit.fluxcd.io/force": "enabled"}}
ROLE = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "elsewhere"}
ELSEWHERE = {"serviceAccountName": "a", "priorityClassName": "b", "runtimeClassName": "c"}
CASES: dict[str, tuple[list[Object], list[Object], list[str]]] = {
    "invalid": (
        [web()],
        [web(resources=memory("2Gi"))],
        ["fails `spec.template.spec.containers[app].resources.requests`: invalid value"],
    ),
    "unknown field hides nothing": (
        [web()],
        [web(prots=[1], imagePullPolicy="never")],
        ["fails imagePullPolicy`: unsupported", "fails [app].prots`: unknown field"],
    ),
    "scale to zero behind a feature gate": (
        [web()],
        [web(), scale_to_zero({"type": "External", "external": QUEUE})],
        ["note A feature gate of your cluster may allow it"],
    ),
    "scale to zero without a metric for it": (
        [web()],
        [web(), scale_to_zero()],
        ["fails `spec.minReplicas`: invalid value 0", "fails one Object or External metric"],
    ),
    "wrong type": ([], [web(env=[{"name": "N", "value": 1}])], ["fails env[N].value`: expected"]),
    "wrong kind": ([], [web() | {"apiVersion": "v1"}], ["fails `v1` has no kind `Deployment`"]),
    "wrong namespace": (
        [],
        [make("v1", "ConfigMap", "a", {"namespace": "Zoo"})],
        ["fails `metadata.namespace`"],
    ),
    "built-in check has it": ([job("a")], [job("b")], ["fails `spec.template` is immutable"]),
    "volume source": ([volume("/a")], [volume("/b")], ["fails `spec.hostPath` is immutable"]),
    "recreated": ([job("a", FORCE)], [job("b", FORCE)], []),
    "old problem": ([web(resources=memory("2Gi"))], [web(resources=memory("3Gi"))], []),
    "old unknown field": ([web(a=1, b=1)], [web(a=1, b=1, c=1)], ["note [app].c`: unknown"]),
    "problem of a peer": (
        [service("a", 80)],
        [service("a", 80), service("b", 81)],
        ["note The current Service/a has this problem too"],
    ),
    "port in use": (
        [service("a", 30001)],
        [service("a", 30001), service("b", 30001)],
        ["fails already allocated"],
    ),
    "port is handed over": (
        [service("a", 30001), service("b", 30002)],
        [service("a", 30002), service("b", 30003)],
        [],
    ),
    "any address range": ([], [service("dns", clusterIP="172.20.0.10")], []),
    "objects that the cluster has": (
        [],
        [web(pod=ELSEWHERE), make(f"{ROLE['apiGroup']}/v1", "RoleBinding", "a", roleRef=ROLE)],
        [],
    ),
    "claim grows": ([claim("1Gi")], [claim("2Gi")], []),
    "claim can't grow": (
        [FIXED, claim("1Gi", storageClassName="fixed")],
        [FIXED, claim("2Gi", storageClassName="fixed")],
        ["fails must support resize"],
    ),
    "namespace gets stricter": (
        [namespace("privileged"), web(securityContext=PRIVILEGED)],
        [namespace("baseline"), web(securityContext=PRIVILEGED)],
        ["fails Deployment/web can't create pods: violates PodSecurity"],
    ),
    "namespace gets laxer": (
        [namespace("baseline"), web()],
        [namespace("privileged"), web(securityContext=PRIVILEGED)],
        [],
    ),
    "limit range": ([web()], [RANGE, web(resources={"limits": {"cpu": 2}})], ["fails maximum cpu"]),
    "quota counts": (
        [quota(persistentvolumeclaims="1"), claim("1Gi")],
        [quota(persistentvolumeclaims="1"), claim("1Gi"), claim("1Gi", "more")],
        ["fails exceeded quota: share"],
    ),
    "custom resource": (
        [crd(SIZE), cage(size=1)],
        [crd(SIZE), cage(size=9)],
        ["fails `spec.size`"],
    ),
    "CRD changes too": ([crd(NAME), cage()], [crd(SIZE), cage(size=1)], []),
    "CRD drops a field": (
        [crd(SIZE), cage(size=1)],
        [crd(NAME), cage(size=1)],
        ["fails unknown field"],
    ),
    "no CRD": ([cage(size=1)], [cage(size=9)], ["note Cage/lions: no CRD"]),
    "prerelease API": (
        [],
        [make(f"{ADMISSION}alpha9", "MutatingAdmissionPolicy", "a")],
        ["note doesn't serve"],
    ),
    "variable": ([web()], [web(replicas="${COUNT}")], ["note values are unresolved"]),
    "variable in a quantity": ([], [web(resources=memory("${A}"))], ["note are unresolved"]),
    "variable in a script": (
        [],
        [web(args=["cd ${HOME}"], resources=memory("1GB"))],
        ["fails quantities must match"],
    ),
    "encrypted": (
        [],
        [make("v1", "Secret", "key", data={"a": "ENC[AES256_GCM,data:x]"}, sops={"version": "3"})],
        ["note Secret/key is encrypted"],
    ),
    "Secret isn't JSON": (
        [],
        [
            make(
                "v1",
                "Secret",
                "pull",
                type="kubernetes.io/dockerconfigjson",
                stringData={".dockerconfigjson": "user=me"},
            )
        ],
        ["fails .dockerconfigjson"],
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_verdict(validate: Validate, name: str) -> None:
    validate.expect(*CASES[name])


@pytest.mark.parametrize(
    ("deployer_rules", "severity"),
    [
        (HELM, "note"),
        (DeployerRules(DeployTool.APPLY), "fails"),
        (DeployerRules(DeployTool.FLUX), "note"),
        (DeployerRules(DeployTool.ARGO_CD), "note"),
        (DeployerRules(DeployTool.ARGO_CD, sync_options=("ServerSideApply=true",)), "fails"),
    ],
)
def test_deployer_decides_about_an_unknown_field(
    validate: Validate, deployer_rules: DeployerRules, severity: str
) -> None:
    validate.expect(
        [web()], [web(prots=[1])], [f"{severity} unknown field"], deployer_rules=deployer_rules
    )


TWICE = [{"name": "DIET", "value": diet} for diet in ("hay", "oats")]


@pytest.mark.parametrize(
    ("tool", "old", "severity"),
    [
        (DeployTool.HELM, {}, "note"),
        (DeployTool.APPLY, {}, "note"),
        (DeployTool.FLUX, {}, "fails"),
        (DeployTool.FLUX, {"prots": [1]}, "fails"),
        (DeployTool.FLUX, {"env": TWICE}, "note"),
    ],
)
def test_a_duplicate_key_fails_only_with_evidence_of_server_side_apply(
    validate: Validate, tool: DeployTool, old: Object, severity: str
) -> None:
    new = web(pod={"initContainers": [{"name": "prepare", "image": "app:1", "env": TWICE}]})
    expected = [f"{severity} duplicate entries"]
    validate.expect([web(**old)], [new], expected, deployer_rules=DeployerRules(tool))


def stamp(value: Object, text: object, *path: str | int, key: str = "helm.sh/chart") -> Object:
    """Return a copy with an entry in the map at `path`, by default a label."""
    node = copy = json.loads(json.dumps(value))
    for step in path or LABELS:
        node = node[step] if isinstance(step, int) else node.setdefault(step, {})
    node[key] = text
    return dict(copy)


def bump(
    value: Object, *path: str | int, to: object = "2", key: str = "helm.sh/chart"
) -> tuple[Object, Object]:
    return stamp(value, "1", *path, key=key), stamp(value, to, *path, key=key)


def keep(*values: Object) -> list[tuple[Object, Object]]:
    return [(value, value) for value in values]


def retag(schema: Object, **siblings: Any) -> list[tuple[Object, Object]]:
    """Return an update of `spec.ref.tag`, given the schema of `tag` and more keywords for `ref`."""
    ref = {"type": "object", "properties": {"tag": {"type": "string"} | schema}} | siblings
    return [*keep(crd({"ref": ref})), bump(cage(), "spec", "ref", key="tag")]


def break_profile(prefix: str) -> list[tuple[Object, Object]]:
    """Return an update to an invalid security profile, for a container named `chart`."""
    workload = web(pod={"containers": [{"name": "chart", "image": "app:1"}]})
    path = ("spec", "template", *ANNOTATIONS)
    key = f"container.{prefix}.kubernetes.io/chart"
    return [(stamp(workload, "unconfined", *path, key=key), stamp(workload, "a", *path, key=key))]


def cel(rule: str) -> Object:
    return {"x-kubernetes-validations": [{"rule": rule}]}


LABELS = ("metadata", "labels")
ANNOTATIONS = ("metadata", "annotations")
POD_LABELS = ("spec", "template", *LABELS)
SETTINGS = make("v1", "ConfigMap", "settings")
HOOK = {"annotations": {"helm.sh/hook": "pre-upgrade"}}
DATABASE = stamp(
    web() | {"kind": "StatefulSet"}, [claim("1Gi")], "spec", key="volumeClaimTemplates"
)
NOT_TWO = [{"key": "helm.sh/chart", "operator": "NotIn", "values": ["2"]}]
NEARLY_FULL = stamp(SETTINGS, "x" * (256 * 1024 - 20), *ANNOTATIONS, key="a")
EMBEDDED = {"x-kubernetes-embedded-resource": True, "x-kubernetes-preserve-unknown-fields": True}
PINNED = policy("configmaps", expression="object.metadata.labels['helm.sh/chart'] == '1'")


def limit_to(group: str, resource: str, **spec: Any) -> list[Object]:
    """Return a policy that denies everything that it matches, and its binding."""
    denial, binding = policy(resource, expression="false")
    denial["spec"]["matchConstraints"]["resourceRules"][0]["apiGroups"] = [group]
    denial["spec"] |= spec
    return [denial, binding]


FOR_CRDS = limit_to("apiextensions.k8s.io", "*")
WITH_PARAMETER = limit_to("zoo.test", "*", paramKind={"apiVersion": "v1", "kind": "ConfigMap"})
URGENT = make("scheduling.k8s.io/v1", "PriorityClass", "a", value=1, globalDefault=True)
Edits = Sequence[tuple[Object | None, Object | None]]
UPGRADES: dict[str, tuple[Edits, int, str]] = {
    # The old and new objects, how many the first dry run validates, and the expected severities.
    "labels": ([bump(SETTINGS), bump(job("a")), bump(service("a")), bump(claim("1Gi"))], 0, ""),
    "pod label": ([bump(web(), *POD_LABELS), bump(DATABASE, *POD_LABELS)], 0, ""),
    "checksum": ([bump(web(), "spec", "template", *ANNOTATIONS, key="checksum/a")], 0, ""),
    "label and image": ([(stamp(web(), "1"), stamp(web(image="app:2"), "2"))], 0, ""),
    "app version": ([bump(web(), *POD_LABELS, key="app.kubernetes.io/version")], 0, ""),
    "AppArmor": (break_profile("apparmor.security.beta"), 1, "fails"),
    "seccomp": (break_profile("seccomp.security.alpha"), 1, "fails"),
    "number": ([bump(SETTINGS, to=1.20)], 1, "fails"),
    "build number": ([bump(SETTINGS, to="1+2")], 1, "fails"),
    "long label": ([bump(SETTINGS, to="1" * 64)], 1, "fails"),
    "newline": ([bump(SETTINGS, to="2\n")], 1, "fails"),
    "invalid key": ([(SETTINGS, stamp(SETTINGS, "1", key="A_/version"))], 1, "fails"),
    "size limit": ([bump(NEARLY_FULL, *ANNOTATIONS, to="2" * 20)], 1, "fails"),
    "own selector": (
        [bump(stamp(web(), "1", "spec", "selector", "matchLabels"), *POD_LABELS)],
        1,
        "fails",
    ),
    "own expression": (
        [bump(stamp(web(), NOT_TWO, "spec", "selector", key="matchExpressions"), *POD_LABELS)],
        1,
        "fails",
    ),
    "other selector": (
        [*keep(stamp(service("a"), "1", "spec", "selector")), bump(web(), *POD_LABELS)],
        0,
        "",
    ),
    "Job": ([bump(job("a"), *POD_LABELS)], 1, "fails"),
    "hook": ([bump(job("a", HOOK), *POD_LABELS)], 0, ""),
    "claim template": ([bump(DATABASE, "spec", "volumeClaimTemplates", 0, *LABELS)], 1, "fails"),
    "unserved API": ([bump(web() | {"apiVersion": "apps/v2"})], 1, "note"),
    "policy": ([*keep(*PINNED), bump(SETTINGS)], 1, "fails"),
    "policy for CRDs": ([*keep(*FOR_CRDS), bump(SETTINGS), bump(web(), *POD_LABELS)], 0, ""),
    "policy for a CRD": ([*keep(*FOR_CRDS), bump(crd(SIZE))], 1, ""),
    "policy for pods": ([*keep(*limit_to("", "pods")), bump(web(), *POD_LABELS)], 1, "note"),
    "policy for Jobs": ([*keep(*limit_to("batch", "jobs")), bump(web(), *POD_LABELS)], 1, ""),
    "policy with a variable": ([*keep(*limit_to("${GROUP}", "*")), bump(SETTINGS)], 1, ""),
    "parameter": ([*keep(*WITH_PARAMETER), bump(SETTINGS)], 1, ""),
    "binding of an unknown policy": ([*keep(FOR_CRDS[1]), bump(SETTINGS)], 1, ""),
    "new binding": ([*keep(PINNED[0]), (None, PINNED[1]), bump(SETTINGS)], 3, "fails"),
    "refused pods": ([*keep(namespace("restricted")), bump(web(), *POD_LABELS)], 1, "note"),
    "stricter namespace": (
        [(namespace("privileged"), namespace("restricted")), bump(web())],
        2,
        "fails",
    ),
    "quota": ([*keep(quota(cpu="1")), bump(web(), *POD_LABELS)], 1, "note"),
    "invalid pods": ([bump(web(image="a "), *POD_LABELS), (None, SETTINGS)], 2, "note"),
    "old problem": ([bump(web(resources=memory("2Gi")), *POD_LABELS)], 0, ""),
    "old problem of another kind": (
        [bump(SETTINGS | {"a": 1}), (None, web() | {"a": 1})],
        1,
        "note",
    ),
    "mistake among labels": ([bump(SETTINGS), (web(), web(replicas=-1))], 1, "fails"),
    "port in use": ([bump(service("a", 30001)), (None, service("b", 30001))], 2, "fails"),
    "class": ([bump(URGENT)], 1, ""),
    "variable": ([bump(web(replicas="${COUNT}"))], 0, "note"),
    "variable in a script": ([bump(web(args=["${HOME}"]))], 0, ""),
    "refused variable": (
        [bump(web(pod={"tolerations": [{"key": "a", "value": "${A}"}]}))],
        1,
        "note",
    ),
    "no CRD": ([(None, cage(size=9)), bump(SETTINGS)], 0, "note"),
    "no CRD, but a policy": ([*keep(*PINNED), (None, cage())], 0, "note"),
    "no CRD, but a server": ([bump(SETTINGS), (None, web()), (None, cage())], 2, "note"),
    "misspelled group": ([(None, web() | {"apiVersion": "app/v1"})], 1, "fails"),
    "label of a CRD": ([bump(crd(SIZE)), *keep(cage(size=1))], 0, ""),
    "label of a custom resource": ([bump(crd(SIZE)), bump(cage(size=9))], 0, ""),
    "skipped CRD is needed": ([bump(crd(SIZE)), (cage(size=1), cage(size=9))], 1, "fails"),
    "stricter CRD": ([(crd(SIZE), crd(NAME)), bump(cage(size=1))], 2, "fails"),
    "unserved version": ([*keep(crd(SIZE)), bump(cage("v3"))], 1, "note"),
    "free string": (retag({}, **cel("has(self.tag)")), 0, ""),
    "pattern": (retag({"pattern": "^1"}), 1, "fails"),
    "rule": (retag(cel("self == oldSelf")), 1, "fails"),
    "rule of a parent": (retag({}, **cel("has(self.tag) && self == oldSelf")), 1, "fails"),
    "allOf": (retag({}, allOf=[{"properties": {"tag": {"enum": ["1"]}}}]), 1, "fails"),
    "embedded resource": (
        [
            *keep(crd({"inner": {"type": "object"} | EMBEDDED})),
            bump(cage(inner=SETTINGS), "spec", "inner", *LABELS, to="1+2"),
        ],
        1,
        "fails",
    ),
}


@pytest.fixture
def dry_runs(monkeypatch: pytest.MonkeyPatch) -> list[DryRun]:
    recorded: list[DryRun] = []
    perform = session.perform_dry_run

    async def record(servers: ApiServers, dry_run: DryRun) -> DryRunResult:
        recorded.append(dry_run)
        return await perform(servers, dry_run)

    monkeypatch.setattr(session, "perform_dry_run", record)
    return recorded


@pytest.mark.parametrize("name", UPGRADES)
def test_skipping_objects_changes_no_finding(
    validate: Validate, dry_runs: list[DryRun], name: str
) -> None:
    edits, sent, severities = UPGRADES[name]
    before = [old for old, _ in edits if old]
    after = [new for _, new in edits if new]

    findings = validate.find(before, after)
    assert bool(dry_runs) == bool(sent)
    assert sum(bool(step.after) for run in dry_runs[:1] for step in run.steps) == sent

    assert findings == validate.find(before, after, validates_all=True)
    assert dry_runs
    assert {finding.severity for finding in findings} == set(severities.split())


def test_the_crds_of_flux_accept_any_chart_version(
    validate: Validate, dry_runs: list[DryRun], real_tool: Callable[[str], Path]
) -> None:
    files = (real_tool("flux-crds") / f"{name}-controller.yaml" for name in ("helm", "source"))
    flux = [value for file in files for value in yaml.safe_load_all(file.read_text()) if value]
    chart = {"spec": {"chart": "web", "sourceRef": {"kind": "HelmRepository", "name": "web"}}}
    release = make(
        "helm.toolkit.fluxcd.io/v2", "HelmRelease", "web", spec={"interval": "1h", "chart": chart}
    )
    source = make(
        "source.toolkit.fluxcd.io/v1",
        "OCIRepository",
        "web",
        spec={"interval": "1h", "url": "oci://zoo.test/web"},
    )
    before, after = zip(
        bump(release, "spec", "chart", "spec", key="version"),
        bump(source, "spec", "ref", key="tag"),
        strict=True,
    )

    validate.expect(before, after, [], related_objects=flux)
    assert not dry_runs
    validate.expect(before, after, [], related_objects=flux, validates_all=True)
    assert len(dry_runs) == 1


def test_the_crd_of_flux_accepts_any_image(
    validate: Validate, dry_runs: list[DryRun], real_tool: Callable[[str], Path]
) -> None:
    text = (real_tool("flux-crds") / "kustomize-controller.yaml").read_text()
    flux = list(filter(None, yaml.safe_load_all(text)))
    source = {"kind": "GitRepository", "name": "web"}
    spec = {"interval": "1h", "prune": True, "sourceRef": source, "images": [{"name": "web"}]}
    deployer = make("kustomize.toolkit.fluxcd.io/v1", "Kustomization", "web", spec=spec)
    before, after = bump(deployer, "spec", "images", 0, key="newTag", to="!" * 200)

    validate.expect([before], [after], [], related_objects=flux)
    assert not dry_runs
    # The new object makes the server start, and it then gets all objects.
    validate.expect([before], [after, SETTINGS], [], related_objects=flux, validates_all=True)
    assert sum(bool(step.after) for step in dry_runs[0].steps) == 2


def test_a_newer_cluster_may_know_the_field(validate: Validate) -> None:
    expected = ["note Your cluster is newer", "note because kube-apiserver 1.34.3 validated"]
    validate.expect([web()], [web(prots=[1])], expected, kube_version="1.99.0")


def test_a_refused_name_is_explained_without_a_regular_expression(validate: Validate) -> None:
    (finding,) = validate.find([], [make("v1", "ConfigMap", "My_Settings")])
    assert "must start and end with an alphanumeric character (kube-apiserver" in finding.message


def test_a_placeholder_is_not_validated(validate: Validate) -> None:
    after, placeholders = [web(imagePullPolicy="c3RhbmQ=")], frozenset({"c3RhbmQ="})
    validate.expect([web()], after, ["note unresolved"], placeholders=placeholders)


def test_policy_denies_and_is_gone_afterwards(validate: Validate) -> None:
    rules = policy("deployments", expression="object.spec.replicas < 3", message="too many")
    validate.expect([*rules, web()], [*rules, web(replicas=3)], ["fails denied request: too many"])
    validate.expect([web()], [web(replicas=4)], [])


def test_messages_have_no_secrets(validate: Validate) -> None:
    password = f'{CANARY}"\n<'
    env = [{"name": "DB_PASSWORD", "value": password}]
    secret = make("v1", "Secret", "key", stringData={"a": password})
    schema = crd({"password": {"type": "string", "enum": ["none"]}})
    pod = make("v1", "Pod", "solo", spec=web()["spec"]["template"]["spec"])
    before = [schema, pod, web("typed"), web("whole", env=env)]
    after = [
        schema,
        cage(password="xq7"),
        secret | {"data": {"b": CANARY}},
        pod | {"spec": web(env=env)["spec"]["template"]["spec"]},
        web("typed", env=[{"name": "API_TOKEN", "value": 918273645546}]),
        web("whole", env=env, ports="many", workingDir=1),
        web("copy", imagePullPolicy=password),
    ]
    findings = validate.find(before, after)
    assert len({item.object for item in findings if item.severity == "fails"}) == 6
    for text in (CANARY, base64.b64encode(CANARY.encode()).decode()[:16], "918273645546", "xq7"):
        assert text not in repr(findings)


def test_manifests_open_no_connection(validate: Validate) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        client = {"url": f"https://127.0.0.1:{port}"}
        rule = {key: ["*"] for key in ("apiGroups", "apiVersions", "operations", "resources")}
        webhook = {"name": "a.zoo.test", "clientConfig": client, "rules": [rule]}
        versions = {"admissionReviewVersions": ["v1"], "sideEffects": "None"}
        conversion = {"clientConfig": client, "conversionReviewVersions": ["v1"]}
        backend = {"name": "out", "namespace": "zoo", "port": port}
        api = {"group": "a.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
        after = [
            make(ADMISSION, "ValidatingWebhookConfiguration", "a", webhooks=[webhook | versions]),
            make(
                "v1", "Service", "out", spec={"type": "ExternalName", "externalName": "localhost"}
            ),
            make(
                "apiregistration.k8s.io/v1",
                "APIService",
                "v1.a.test",
                spec=api | {"service": backend},
            ),
            crd(SIZE, conversion={"strategy": "Webhook", "webhook": conversion}),
            cage("v2", size=1),
            service("out/proxy"),
        ]
        validate.expect([], after, ["fails Service/out/proxy: `metadata.name`"])
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()


def test_equal_edits_in_other_namespaces_need_no_server(validate: Validate) -> None:
    def move(item: Object) -> Object:
        return item | {"metadata": item["metadata"] | {"namespace": "farm"}}

    before, after = web(), web(resources=memory("5Gi"))
    validate.find([before], [after])
    offline = ApiServers(Toolchain(Settings(download_tools=False)))
    offline.results = validate.servers.results
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("KUBEBUILDER_ASSETS")
        (finding,) = Validate(validate.runner, offline).find([move(before)], [move(after)])
    assert (finding.severity, finding.object) == ("fails", "Deployment/farm/web")


@pytest.mark.parametrize("is_borrowed", [True, False])
async def test_an_early_start_serves_the_first_borrower_or_ends_with_the_plan(
    api_server_tools: Path, monkeypatch: pytest.MonkeyPatch, *, is_borrowed: bool
) -> None:
    monkeypatch.setenv("KUBEBUILDER_ASSETS", str(api_server_tools))
    ended: list[str] = []
    monkeypatch.setattr("foretell.system.isolation.process.log_tool", lambda n, _: ended.append(n))
    tasks = asyncio.all_tasks()

    async with aclosing(ApiServers(Toolchain(Settings(download_tools=False)))) as servers:
        servers.start_early("")
        servers.start_early("")
        await asyncio.sleep(0.5)
        if is_borrowed:
            async with servers.borrow("") as server:
                assert server.version

    assert sorted(ended) == ["etcd", "kube-apiserver"]
    assert asyncio.all_tasks() == tasks


def test_it_works_with_the_sandbox_of_a_server(validate: Validate) -> None:
    sandbox = FunctionSandbox()
    try:
        validate.expect(*CASES["invalid"], isolation=sandbox)
    finally:
        validate.runner.run(sandbox.aclose())


def test_an_unaffected_application_provides_the_crd(validate: Validate, tmp_path: Path) -> None:
    applications = (
        manifest(
            "Application",
            name,
            source={"repoURL": URL, "path": name},
            destination={"name": "in-cluster"},
        )
        for name in ("platform", "cages")
    )
    files = {
        "cluster/apps.yaml": "".join(applications),
        "platform/crd.yaml": json.dumps(crd(SIZE)),
        "cages/empty.yaml": manifest("ConfigMap", "empty"),
    }

    async def plan() -> Done:
        async with agent_tools(Settings(cache_dir=tmp_path / "cache")) as tools:
            planner = Planner(replace(tools, api_servers=validate.servers), tmp_path)
            edits = {"cages/lions.yaml": json.dumps(cage(size=9))}
            return await planner.manifests(files, edits)

    findings = validate.runner.run(plan()).results[0].findings
    assert [item.field for item in findings if item.severity == "fails"] == ["spec.size"]


def test_objects_do_not_get_in_the_way_of_the_markers(validate: Validate) -> None:
    limits = [{"type": "PersistentVolumeClaim", "max": {"storage": "1"}}]
    default = {"annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    objects = [
        make("storage.k8s.io/v1", "StorageClass", "0", default, provisioner="zoo.test/disk"),
        make(
            "v1",
            "LimitRange",
            "a",
            {"namespace": "foretell-marker-resourcequota"},
            spec={"limits": limits},
        ),
        quota(pods="0") | {"metadata": {"name": "a", "namespace": "foretell-marker-namespace"}},
    ]
    validate.expect([], objects, [])


def test_the_server_overrules_the_table_of_immutable_fields(validate: Validate) -> None:
    def reader(**field_ref: str) -> Object:
        field_ref["fieldPath"] = "metadata.name"
        variable = {"name": "POD", "valueFrom": {"fieldRef": field_ref}}
        value = job("app:1")
        value["spec"]["template"]["spec"]["containers"][0]["env"] = [variable]
        return value

    comparison = compare(
        json.dumps(reader()), json.dumps(reader(apiVersion="v1")), CompareOptions()
    )
    assert comparison.unmasked
    assert comparison.changes[0].is_refused
    cluster = ClusterInput([ComparedApplication(comparison.changes, comparison.unmasked)])
    review = validate.runner.run(collect_findings(cluster, ThreadIsolation(), validate.servers))
    assert not review.findings
    assert not review.correct(comparison.changes)[0].is_refused


def test_the_kinds_of_deployers_need_no_crd(validate: Validate) -> None:
    release = make("helm.toolkit.fluxcd.io/v2", "HelmRelease", "web")
    validate.expect([], [release, make("argoproj.io/v1alpha1", "AppProject", "zoo")], [])


@pytest.mark.parametrize(("spec", "pulls"), [({"size": 9}, ["zoo-keeper"]), ({"image": "b"}, [])])
def test_a_remote_chart_provides_the_crd(
    validate: Validate,
    real_tool: Callable[[str], Path],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    spec: Object,
    pulls: list[str],
) -> None:
    chart = {"Chart.yaml": "{apiVersion: v2, name: keeper, version: 1.0.0}"}
    schema = SIZE | {"image": {"type": "string"}}
    write_files(tmp_path / "chart", chart | {"crds/cage.yaml": json.dumps(crd(schema))})
    pulled = []

    async def pull(context: RenderContext, reference: ChartReference, **_: str) -> PulledChart:
        pulled.append(next(name for name in ("zoo-keeper", "web") if name in reference.name))
        return PulledChart(tmp_path / "chart", reference.describe("1.0.0"))

    monkeypatch.setattr(RenderContext, "pull_with_details", pull)
    sources = {
        name: {"repoURL": "https://charts.test", "chart": name, "targetRevision": "1.0.0"}
        for name in ("web", "zoo-keeper")
    }
    sources["cages"] = {"repoURL": URL, "path": "cages"}
    applications = (
        manifest("Application", name, source=source, destination={"name": "in-cluster"})
        for name, source in sources.items()
    )
    place = {"metadata": {"name": "lions", "namespace": "savanna"}}
    before, after = (
        {"cages/a.yaml": json.dumps(x | place)} for x in (cage(image="a"), cage(**spec))
    )

    async def plan() -> Done:
        settings = Settings(cache_dir=tmp_path / "cache", helm=real_tool("helm4"))
        async with agent_tools(settings) as tools:
            planner = Planner(replace(tools, api_servers=validate.servers), tmp_path)
            return await planner.commit(before | {"cluster/a.yaml": "".join(applications)}, after)

    findings = validate.runner.run(plan()).results[0].findings
    assert sorted(set(pulled)) == pulls
    assert any(item.severity == "fails" for item in findings) == bool(pulls)


def test_a_catalog_stands_in_for_a_crd(
    validate: Validate, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    port = {"oneOf": [{"type": "string"}, {"type": "integer"}]}
    properties = SIZE | {"port": port, "extra": {"type": "object"}}
    spec = {"type": "object", "properties": properties, "additionalProperties": False}
    write_files(tmp_path, {"zoo.test/cage_v1.json": json.dumps({"properties": {"spec": spec}})})
    monkeypatch.setattr(validate.servers, "catalog", SchemaCatalog(str(tmp_path)))
    validate.expect([], [cage(size=1, port="web", extra={"a": 1})], [])
    validate.expect([], [cage(size=9)], ["note may describe another version"])
    validate.expect([], [cage(sise=1)], ["note `spec.sise`: unknown field"])
    validate.expect([], [cage("v2")], ["note no CRD"])
    monkeypatch.setattr(validate.servers, "catalog", SchemaCatalog(str(tmp_path / "missing")))
    validate.expect([], [cage()], ["note no CRD", "note FORETELL_CRD_SCHEMAS can't be read"])


@pytest.mark.parametrize("tool", [DeployTool.APPLY, DeployTool.UNKNOWN])
def test_a_forced_job_of_an_undetected_deployer_is_recreated(
    validate: Validate, tool: DeployTool
) -> None:
    def make_job(image: str) -> Object:
        metadata = {"name": "seed", "annotations": {"kustomize.toolkit.fluxcd.io/force": "enabled"}}
        pod = {"restartPolicy": "Never", "containers": [{"name": "seed", "image": image}]}
        spec = {"template": {"spec": pod}}
        return {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec}

    findings = validate.find([make_job("seed:1")], [make_job("seed:2")], DeployerRules(tool))

    assert "fails" not in [finding.severity for finding in findings]


def test_a_refused_workload_keeps_its_endpoints(validate: Validate) -> None:
    front = service("front", selector={"app": "web"})
    relabeled = stamp(web(), "other", "spec", "template", "metadata", "labels", key="app")
    before = [front, web()]
    checks = [Check.EMPTY_SELECTOR, Check.RESTART]
    validate.expect(before, [front, relabeled], [], checks=checks)

    misdirected = service("front", selector={"app": "typo"})
    validate.expect(before, [misdirected, relabeled], ["breaks no endpoints"], checks=checks)


def test_each_unchecked_object_is_named(validate: Validate) -> None:
    cages = [make("zoo.test/v1", "Cage", name) for name in ("bears", "lions")]
    assert [finding.name for finding in validate.find([], cages)] == ["bears", "lions"]


def test_parameters_of_a_policy_count_and_cost_the_server(validate: Validate) -> None:
    """This is the last test, because it stops the server."""
    rule, binding = policy("deployments", expression="params.data.mode == 'open'")
    rule["spec"]["paramKind"] = {"apiVersion": "v1", "kind": "ConfigMap"}
    binding["spec"]["paramRef"] = {"name": "gate", "parameterNotFoundAction": "Deny"}
    closed, opened = (
        make("v1", "ConfigMap", "gate", data={"mode": mode}) for mode in ("shut", "open")
    )

    async def borrow() -> ApiServer:
        async with validate.servers.borrow("") as server:
            return server

    server = validate.runner.run(borrow())
    validate.expect([rule, binding, closed], [rule, binding, web(), opened], [])
    assert not server.is_reusable
