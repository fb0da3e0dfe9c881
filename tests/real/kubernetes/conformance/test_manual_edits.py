"""Deploy, edit by hand, export, plan, and deploy again. The findings must name what happened."""

import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from foretell.kubernetes.diff import CompareOptions, compare
from foretell.model.inputs.exports import ExportFile
from foretell.planning.local import plan_locally
from foretell.planning.options import LocalPlanOptions, PlanObserver
from foretell.system.settings import make_settings
from tests.real.kubernetes.conformance import argo_scenarios, flux_scenarios
from tests.real.kubernetes.conformance.controllers import ArgoController, FluxController, commit
from tests.real.kubernetes.conformance.scenario import NS, ROOT, Json, Scenario, crd
from tests.real.kubernetes.conformance.servers import Servers, start_servers
from tests.support.canary import assert_absent
from tests.support.git import commit_files, run_git
from tests.support.kubernetes.api_server import FindTool
from tests.support.kubernetes.findings import join, make, service, workload
from tests.support.kubernetes.gitops import CANARY
from tests.support.waiting import TIMEOUT


def make_web(name: str, *, env: str | None = "info") -> Json:
    container = {
        "env": [{"name": "A", "value": "a"}, *([{"name": "LOG", "value": env}] if env else [])],
        "resources": {"limits": {"memory": "1024Mi", "cpu": 0.5}},
        "readinessProbe": {"httpGet": {"port": "web"}},
    }
    return workload(name, container=container, replicas=2, selector={"matchLabels": {"app": name}})


def make_queue(name: str, size: int = 1) -> Json:
    return make("example.com/v1/Queue", name, spec={"size": size})


@dataclass(frozen=True)
class Edit:
    """An object in both commits, and the arguments of the kubectl command in between."""

    old: Json
    command: str
    new: Json | None = None

    @property
    def name(self) -> str:
        return str(self.old["metadata"]["name"])


RESIZE = """patch queue NAME --type=merge -p={"spec":{"size":5}}"""
EDITS = [
    Edit(make_web("untouched"), "get deployment NAME"),
    Edit(make_web("edited"), f"set env deployment NAME LOG={CANARY}"),
    Edit(make_web("scaled"), "scale deployment NAME --replicas=5"),
    Edit(make_web("added"), f"set env deployment NAME EXTRA={CANARY}"),
    Edit(
        make_web("adopted"), "set env deployment NAME LOG=debug", make_web("adopted", env="debug")
    ),
    Edit(
        make_web("dropped"), f"set env deployment NAME LOG={CANARY}", make_web("dropped", env=None)
    ),
    Edit(make_queue("resized"), RESIZE),
    Edit(make_queue("contested"), RESIZE, make_queue("contested", 2)),
]
OLD = [edit.old for edit in EDITS]
NEW = [*(edit.new or edit.old for edit in EDITS), make("v1/ConfigMap", "flags")]


@dataclass(frozen=True)
class Cluster:
    """The API server, as a user with kubectl and helm sees one namespace."""

    servers: Servers
    find: FindTool
    namespace: str
    directory: Path

    def run(
        self, tool: str, *arguments: str, check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        kubeconfig = self.servers.kubernetes.kubeconfig
        process = subprocess.run(
            [self.find(tool), *arguments, f"--namespace={self.namespace}"],
            env={"HOME": str(kubeconfig.parent / "home"), "KUBECONFIG": str(kubeconfig)},
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )
        assert not (check and process.returncode), process.stderr
        return process

    def export(self, kinds: str = "deployments,queues,configmaps", output: str = "json") -> str:
        return self.run("kubectl", "get", kinds, "--show-managed-fields", "-o", output).stdout

    def edit(self) -> None:
        for edit in EDITS:
            self.run("kubectl", *edit.command.replace("NAME", edit.name).split())

    def read_specs(self) -> dict[str, object]:
        items = json.loads(self.export("deployments,queues"))["items"]
        return {item["metadata"]["name"]: item["spec"] for item in items}

    async def plan(self, repository: Path, base: str, head: str, output: str) -> dict[str, str]:
        """Return the message about each object that the export causes."""
        (self.directory / "export").write_text(self.export(output=output))
        export = ExportFile("prod", "export", str(self.directory / "export"))
        settings = make_settings(
            helm=self.find("helm4"),
            kustomize=self.find("kustomize"),
            cache_dir=self.directory / "cache",
            validate_objects=False,
        )
        options = LocalPlanOptions(None, base, head, exports=(export,))
        report = await plan_locally(options, settings, PlanObserver(print), repository)
        findings = [finding for target in report.targets for finding in target.findings]
        assert_absent(CANARY, repr(findings))
        checks = ("manual-edit", "several-owners")
        return {finding.name: finding.message for finding in findings if finding.check in checks}


def list_undone(edited: dict[str, object], deployed: dict[str, object]) -> set[str]:
    return {name for name in edited if edited[name] != deployed[name]}


@pytest.fixture(scope="module")
def servers(
    find_real_tool: FindTool, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Servers]:
    with start_servers(find_real_tool, tmp_path_factory.mktemp("edits")) as started:
        definition = yaml.safe_load(crd("queues").replace(f"{NS}.test", "example.com"))
        schema = definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
        schema["x-kubernetes-preserve-unknown-fields"] = True
        started.kubernetes.apply(definition)
        yield started


def write_chart(namespace: str, objects: list[Json]) -> dict[str, str]:
    entry = {"environments": ["prod"], "namespace": namespace}
    return {
        "foretell.yaml": json.dumps({"discovery": {"apps": {"paths": {"web": entry}}}}),
        "web/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0\n",
        "web/templates/all.yaml": yaml.safe_dump_all(objects),
    }


@pytest.mark.parametrize("helm", ["helm3", "helm4"])
async def test_helm(servers: Servers, real_tool: FindTool, tmp_path: Path, helm: str) -> None:
    cluster = Cluster(servers, real_tool, helm, tmp_path)
    repository = tmp_path / "shop"
    upgrade = (helm, "upgrade", "web", str(repository / "web"), "--install", "--create-namespace")
    base = commit_files(repository, write_chart(helm, OLD))
    cluster.run(*upgrade)
    cluster.edit()
    cluster.run("kubectl", "create", "configmap", "flags")
    head = commit_files(repository, write_chart(helm, NEW))

    messages = await cluster.plan(repository, base, head, "json")

    assert "belongs to no release" in messages.pop("flags")
    assert "invalid ownership metadata" in cluster.run(*upgrade, check=False).stderr
    cluster.run("kubectl", "delete", "configmap", "flags")
    edited = cluster.read_specs()
    errors = cluster.run(*upgrade, check=False).stderr
    if helm == "helm3":
        assert (errors, set(messages)) == ("", list_undone(edited, cluster.read_specs()))
        assert messages["edited"] == (
            "This deployment undoes `kubectl-set`'s edit of `env[LOG]` in Deployment/edited"
        )
    else:
        assert set(messages) == {edit.name for edit in EDITS if f"{helm}/{edit.name} " in errors}
        assert messages["scaled"] == (
            "Helm fails without --force-conflicts, because `kubectl` owns `spec.replicas` of "
            "Deployment/scaled"
        )


@pytest.mark.parametrize("tool", ["argo", "argo-ssa", "argo-healing", "flux-resumed"])
async def test_controllers(
    servers: Servers, real_tool: FindTool, tmp_path: Path, tool: str
) -> None:
    cluster = Cluster(servers, real_tool, tool, tmp_path)
    options = ["ServerSideApply=true"] if tool == "argo-ssa" else []
    deployer = argo_scenarios.application(syncPolicy=argo_scenarios.make_policy(*options))
    if tool == "flux-resumed":
        deployer = flux_scenarios.kustomization()
    scenario = Scenario({ROOT: deployer, "app/all.yaml": yaml.safe_dump_all(OLD)}, {})
    controller = (FluxController if "flux" in tool else ArgoController)(servers, tool, scenario)
    repository = controller.repository
    repository.mkdir()
    run_git(repository, "init", "--initial-branch=main")
    run_git(repository, "remote", "add", "origin", controller.url)
    inventory = json.dumps({"discovery": {"apps": {"paths": {"cluster": ["prod"]}}}})
    base = commit(controller, {**scenario.files, "foretell.yaml": inventory})
    controller.bootstrap()
    assert controller.deploy(base) == []
    controller.wait_until_synced()

    # The cluster keeps its deployer. Flux waits for its interval, as if it were suspended.
    if tool == "flux-resumed":
        base = commit(controller, {ROOT: flux_scenarios.kustomization(suspend=True)})
    elif tool == "argo-healing":
        deployer = argo_scenarios.application(syncPolicy=argo_scenarios.make_policy(selfHeal=True))
        base = commit(controller, {ROOT: deployer})
    run_git(repository, "switch", "--create", "feature")  # or Argo CD could sync it too early
    head = commit(controller, {ROOT: deployer, "app/all.yaml": yaml.safe_dump_all(NEW)})
    cluster.edit()
    edited = cluster.read_specs()

    messages = await cluster.plan(repository, base, head, "yaml")

    run_git(repository, "switch", "--force-create", "main")
    assert controller.deploy(head) == []
    undone = list_undone(edited, cluster.read_specs())
    if tool == "argo-healing":
        assert messages == {}
    else:
        assert (set(messages), "edited" in undone) == (undone, True)


@pytest.mark.parametrize("helm", ["helm3", "helm4"])
def test_an_untouched_release_has_no_live_diff(
    servers: Servers, real_tool: FindTool, tmp_path: Path, helm: str
) -> None:
    cluster = Cluster(servers, real_tool, f"live-{helm}", tmp_path)
    web = make_web("web")
    pod = web["spec"]["template"]
    volumes = [
        {"name": "a", "configMap": {"name": "a"}},
        {"name": "b", "secret": {"secretName": "b"}},
    ]
    pod["spec"] |= {"volumes": volumes, "serviceAccountName": "web", "hostNetwork": False}
    controlled = {"selector": web["spec"]["selector"], "template": pod}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1024Mi"}}}
    volume = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "1Gi"},
        "hostPath": {"path": "/a"},
    }
    job = {"template": {"spec": pod["spec"] | {"restartPolicy": "Never"}}}
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    objects = [
        web,
        service(),
        make_queue("q"),
        make("v1/Secret", "b", stringData={"a": "b"}),
        make("v1/PersistentVolumeClaim", "c", spec=claim),
        make("storage.k8s.io/v1/CSIDriver", helm, spec={"attachRequired": False}),
        make("v1/PersistentVolume", helm, spec=volume),
        make("apps/v1/DaemonSet", "d", spec=controlled),
        make(
            "apps/v1/StatefulSet",
            "s",
            spec=controlled
            | {"volumeClaimTemplates": [{"metadata": {"name": "c"}, "spec": claim}]},
        ),
        make("batch/v1/Job", "j", spec=job),
        make("batch/v1/CronJob", "c", spec={"schedule": "@daily", "jobTemplate": {"spec": job}}),
        make(
            "autoscaling/v2/HorizontalPodAutoscaler",
            "h",
            spec={"scaleTargetRef": target, "maxReplicas": 3},
        ),
        make(
            "networking.k8s.io/v1/NetworkPolicy",
            "net",
            spec={"podSelector": {}, "ingress": [{"ports": [{"port": 80}]}]},
        ),
        make(
            "rbac.authorization.k8s.io/v1/RoleBinding",
            "r",
            roleRef={"kind": "ClusterRole", "name": "view"},
            subjects=[{"kind": "Group", "name": "g"}],
        ),
    ]
    commit_files(tmp_path, write_chart(cluster.namespace, objects))
    cluster.run(helm, "install", "web", str(tmp_path / "web"), "--create-namespace")
    names = [f"{one['kind']}/{one['metadata']['name']}" for one in objects]
    live = cluster.run("kubectl", "get", *names, "--show-managed-fields", "-o", "yaml").stdout
    options = CompareOptions(default_namespace=cluster.namespace, live=True)

    comparison = compare(live, join(objects), options)
    assert (comparison.diff, comparison.changes) == ("", ())

    del web["spec"]["replicas"], pod["spec"]["containers"][0]["readinessProbe"]
    changed = {change.kind for change in compare(live, join(objects), options).changes}
    assert changed == {"Deployment", "DaemonSet", "StatefulSet", "Job", "CronJob"}
