"""The server's chart, with the real helm, API server and image, and planned by Foretell."""

import json
import os
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import psycopg
import pytest
import yaml

from foretell.server.store.queue import Job, Step, enqueue
from foretell.system.settings import read_settings
from tests.support.kubernetes.api_server import Kubernetes
from tests.support.paths import ROOT
from tests.support.processes import Processes, find_free_ports
from tests.support.tools.build import find_go
from tests.support.tools.image import Image
from tests.support.waiting import TIMEOUT

CHART = ROOT / "charts" / "foretell"
IMAGE = {"repository": "registry.example/foretell"}
CRDS = {
    "github.com/prometheus-operator/prometheus-operator@v0.85.0": [
        "example/prometheus-operator-crd/monitoring.coreos.com_servicemonitors.yaml",
        "example/prometheus-operator-crd/monitoring.coreos.com_podmonitors.yaml",
    ],
    "github.com/kedacore/keda/v2@v2.18.1": [
        "config/crd/bases/keda.sh_scaledobjects.yaml",
        "config/crd/bases/keda.sh_triggerauthentications.yaml",
    ],
}
AUTOSCALING = {"autoscaling": {"enabled": True}}
OPTIONAL_VALUES = {
    "ingress": {"enabled": True, "host": "a.test", "className": "web", "tlsSecretName": "tls"},
    "networkPolicy": {"from": [{"podSelector": {}}]},
    "envFrom": [{"secretRef": {"name": "github"}}],
    "volumes": [{"name": "keys", "secret": {"secretName": "keys"}}],
    "volumeMounts": [{"name": "keys", "mountPath": "/keys"}],
    "imagePullSecrets": [{"name": "registry"}],
    "tolerations": [{"operator": "Exists"}],
    "commonLabels": {"team": "platform"},
    "podAnnotations": {"owner": "platform"},
    "service": {"annotations": {"owner": "platform"}},
    "serviceAccount": {"annotations": {"owner": "platform"}},
}
RULES = (
    "allowed_registries",
    "limits_set",
    "no_latest_tag",
    "no_public_load_balancer",
    "replica_bounds",
    "required_labels",
)


@dataclass(frozen=True)
class Helm:
    tool: Path
    home: Path

    def run(self, *arguments: str, **values: Any) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.tool, *arguments, "foretell", CHART, "--values=-"],
            input=json.dumps({"image": IMAGE, **values}),
            env={"HOME": str(self.home)},
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )

    def render(self, **values: Any) -> dict[str, Any]:
        """Return the `spec` of each object by `KIND/NAME`."""
        process = self.run("template", **values)
        assert process.returncode == 0, process.stderr
        return {
            f"{manifest['kind']}/{manifest['metadata']['name']}": manifest.get("spec")
            for manifest in yaml.safe_load_all(process.stdout)
        }


@pytest.fixture
def helm(real_tool: Callable[[str], Path], tmp_path: Path) -> Helm:
    return Helm(real_tool("helm4"), tmp_path)


@pytest.fixture
def processes(tmp_path: Path) -> Iterator[Processes]:
    processes = Processes(tmp_path)
    yield processes
    processes.stop()


def get_container(specs: Mapping[str, Any], component: str) -> dict[str, Any]:
    return specs[f"Deployment/foretell-{component}"]["template"]["spec"]["containers"][0]


def resolve_env(container: Mapping[str, Any], secret: Mapping[str, str]) -> dict[str, str]:
    return {
        entry["name"]: entry.get("value") or secret[entry["valueFrom"]["secretKeyRef"]["key"]]
        for entry in container["env"]
    }


@pytest.mark.parametrize("name", ["helm3", "helm4"])
def test_it_installs_and_upgrades_in_a_restricted_namespace(
    real_tool: Callable[[str], Path], kubernetes: Kubernetes, tmp_path: Path, name: str
) -> None:
    helm, namespace = Helm(real_tool(name), tmp_path), f"foretell-{name}"
    metadata = {"name": namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}
    kubernetes.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    options = f"--namespace={namespace}", f"--kubeconfig={kubernetes.kubeconfig}"

    installed = helm.run("install", *options)
    assert installed.returncode == 0, installed.stderr
    upgraded = helm.run("upgrade", *options, **OPTIONAL_VALUES)
    assert upgraded.returncode == 0, upgraded.stderr

    # Pod security is enforced on pods, and there is no controller here that creates them.
    pods = f"/api/v1/namespaces/{namespace}/pods?dryRun=All"
    for component in ("server", "worker"):
        path = f"/apis/apps/v1/namespaces/{namespace}/deployments/foretell-{component}"
        spec = kubernetes.request_json("GET", path)["spec"]["template"]["spec"]
        assert spec["tolerations"] == OPTIONAL_VALUES["tolerations"]
        assert spec["enableServiceLinks"] is False
        pod = {"metadata": {"name": component}, "spec": spec}
        kubernetes.request_json("POST", pods, json=pod)
        del spec["securityContext"]
        assert "violates PodSecurity" in kubernetes.http.post(pods, json=pod).text


def read_crds(directory: Path, module: str, *files: str) -> str:
    """Return definitions from the Go module of their operator."""
    command = [find_go(), "mod", "download", "-json", module]
    root = Path(json.loads(subprocess.check_output(command, cwd=directory))["Dir"])
    return "\n---\n".join((root / file).read_text() for file in files)


def test_the_objects_for_other_operators_match_their_schemas(
    helm: Helm, kubernetes: Kubernetes, real_tool: Callable[[str], Path]
) -> None:
    def kubectl(*arguments: str, text: str) -> str:
        command = [
            str(real_tool("kubectl")),
            f"--kubeconfig={kubernetes.kubeconfig}",
            *arguments,
        ]
        return subprocess.run([*command, "-f-"], input=text, capture_output=True, text=True).stderr

    crds = "\n---\n".join(read_crds(helm.home, module, *files) for module, files in CRDS.items())
    assert "error" not in kubectl("create", text=crds).lower()
    kubectl("wait", "--for=condition=Established", text=crds)
    objects = helm.run(
        "template",
        "--show-only=templates/servicemonitor.yaml",
        "--show-only=templates/autoscaling.yaml",
        serviceMonitor={"enabled": True, "labels": {"team": "metrics"}},
        worker=AUTOSCALING,
        commonLabels={"team": "platform"},
    ).stdout
    assert (objects.count("team: metrics"), objects.count("team: platform")) == (2, 2)
    create = ("create", "--dry-run=server", "--validate=strict")
    assert kubectl(*create, text=objects) == ""
    for field in ("interval", "minReplicaCount", "secretTargetRef"):
        assert "unknown field" in kubectl(*create, text=objects.replace(field, "other"))


async def test_keda_scales_the_workers_by_a_query_that_counts_jobs(
    helm: Helm, database: str
) -> None:
    specs = helm.render(worker=AUTOSCALING)
    scaler = specs["ScaledObject/foretell-worker"]
    assert "replicas" not in specs[f"Deployment/{scaler['scaleTargetRef']['name']}"]
    (trigger,) = scaler["triggers"]
    authentication = specs[f"TriggerAuthentication/{trigger['authenticationRef']['name']}"]
    assert authentication["secretTargetRef"] == [
        {"parameter": "connection", "name": "foretell", "key": "database-url"}
    ]
    async with await psycopg.AsyncConnection.connect(database) as connection:
        await enqueue(connection, [Job(Step.INVOKE, id) for id in "abc"])
        cursor = await connection.execute(trigger["metadata"]["query"])
        assert await cursor.fetchall() == [(3,)]


def test_a_default_postgresql_has_enough_connections_for_an_upgrade(helm: Helm) -> None:
    specs, connections = helm.render(), 0
    # The numbers are those of docs/reference/settings.md. An upgrade adds one pod of each kind.
    for component, overhead in (("server", 15), ("worker", 4)):
        env = resolve_env(get_container(specs, component), defaultdict(str))
        pods = specs[f"Deployment/foretell-{component}"]["replicas"] + 1
        connections += pods * (int(env["FORETELL_WORKER_CONCURRENCY"]) + overhead)
    assert connections <= 97  # PostgreSQL reserves 3 of 100


def test_only_servers_get_traffic_and_each_component_has_a_disruption_budget(helm: Helm) -> None:
    specs = helm.render()

    def select(selector: Mapping[str, str]) -> list[str]:
        return [
            name.removeprefix("Deployment/")
            for name, spec in specs.items()
            if name.startswith("Deployment/")
            and selector.items() <= spec["template"]["metadata"]["labels"].items()
        ]

    assert select(specs["Service/foretell"]["selector"]) == ["foretell-server"]
    for name in ("foretell-server", "foretell-worker"):
        assert select(specs[f"PodDisruptionBudget/{name}"]["selector"]["matchLabels"]) == [name]
        assert select(specs[f"NetworkPolicy/{name}"]["podSelector"]["matchLabels"]) == [name]
    (rule,) = specs["NetworkPolicy/foretell-server"]["ingress"]
    assert rule["ports"][0]["port"] == get_container(specs, "server")["ports"][0]["containerPort"]
    assert "ingress" not in specs["NetworkPolicy/foretell-worker"]


def test_settings_can_be_numbers_and_lists_and_null_removes_one(helm: Helm) -> None:
    env = {"ID": 1234567, "HOSTS": ["a", "b"], "FORETELL_LOG_FORMAT": None}
    assert get_container(helm.render(env=env), "worker")["env"][3:] == [
        {"name": "HOSTS", "value": '["a","b"]'},
        {"name": "ID", "value": "1234567"},
    ]


def test_only_servers_get_the_documented_settings_for_signing_in(helm: Helm) -> None:
    section = (ROOT / "docs/guides/kubernetes.md").read_text().partition("## Configure")[2]
    specs = helm.render(**yaml.safe_load(section.partition("```yaml")[2].partition("```")[0]))
    secret = defaultdict(str, {"client-secret": "canary"})
    server, worker = (
        read_settings(resolve_env(get_container(specs, component), secret))
        for component in ("server", "worker")
    )
    assert [grant.group for grant in server.sign_in_grants] == ["sre"]
    assert (server.list_secrets(), worker.list_secrets()) == (["canary"], [])


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"image": {}}, "image.repository is required"),
        ({"ingress": {"enabled": True}}, "ingress.host is required"),
        ({"signIn": {"issuer": "https://a.test"}}, "also needs signIn.clientId"),
        ({"env": {"FORETELL_PORT": 80}}, "set service.port"),
        ({"worker": {"replicaCount": 3}}, "'replicaCount' not allowed"),
        ({"env": {"FORETELL_GITHUB_TOKEN": "canary"}}, "env.FORETELL_GITHUB_TOKEN is secret"),
    ],
)
def test_invalid_values_are_rejected(helm: Helm, values: dict[str, Any], message: str) -> None:
    process = helm.run("template", **values)
    assert process.returncode == 1
    assert message in process.stderr
    assert "canary" not in process.stdout + process.stderr


def start_container(
    processes: Processes, image: Image, container: Mapping[str, Any], env: Mapping[str, str]
) -> None:
    command = image.make_command(*image.config["Entrypoint"], *container["args"], **env)
    processes.start(container["name"], command, os.environ)


def start_server(
    processes: Processes, image: Image, container: Mapping[str, Any], secret: Mapping[str, str]
) -> str:
    """Start the container on a free port, check its probes, and return its URL."""
    (port,) = find_free_ports(1)
    address = {"FORETELL_HOST": "127.0.0.1", "FORETELL_PORT": str(port)}
    start_container(processes, image, container, resolve_env(container, secret) | address)
    processes.wait_until("server", lambda: "Foretell listens" in processes.read_log_tail("server"))
    url = f"http://127.0.0.1:{port}"
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        httpx.get(url + container[probe]["httpGet"]["path"], timeout=TIMEOUT).raise_for_status()
    return url


def test_the_containers_run_in_the_image_and_log_no_secret(
    helm: Helm, image: Image, server_postgres: str, processes: Processes
) -> None:
    with psycopg.connect(server_postgres, autocommit=True) as connection:
        connection.execute("CREATE DATABASE chart")
    database_url = server_postgres.removesuffix("postgres") + "chart"
    secret = {"database-url": database_url, "secret-key": "canary" * 8}
    specs = helm.render(serviceMonitor={"enabled": True})
    url = start_server(processes, image, get_container(specs, "server"), secret)
    worker = get_container(specs, "worker")
    # The container uses the network of this machine, where the chart's port may be taken.
    env = resolve_env(worker, secret) | {"FORETELL_METRICS_PORT": "0"}
    start_container(processes, image, worker, env)
    processes.wait_until(
        "worker", lambda: "The worker is running" in processes.read_log_tail("worker")
    )

    create_token = image.make_command("foretell", "token", "create", "me", "--role=admin", **env)
    token = subprocess.check_output(create_token, text=True).strip()
    (endpoint,) = specs["ServiceMonitor/foretell"]["endpoints"]
    assert endpoint["authorization"]["credentials"] == {"name": "foretell-metrics", "key": "token"}
    metrics = httpx.get(url + endpoint["path"], headers={"Authorization": f"Bearer {token}"})
    assert "# TYPE foretell_" in metrics.text

    processes.stop()
    logs = processes.read_log_tail("server") + processes.read_log_tail("worker")
    assert "Foretell has stopped" in logs
    assert [text for text in ("ft_", "canary", database_url) if text in logs] == []


def test_an_embedded_database_runs_in_one_pod_without_secrets(
    helm: Helm, image: Image, processes: Processes
) -> None:
    specs = helm.render(database={"embedded": True})
    assert specs["Deployment/foretell-server"]["replicas"] == 1
    assert specs["Deployment/foretell-server"]["strategy"]["rollingUpdate"]["maxSurge"] == 0
    assert "Deployment/foretell-worker" not in specs
    start_server(processes, image, get_container(specs, "server"), secret={})


def test_foretell_plans_the_chart_and_its_example_rules_deny_only_a_bad_change(
    helm: Helm, real_tool: Callable[[str], Path], tmp_path: Path
) -> None:
    repository = tmp_path / "repository"
    shutil.copytree(CHART, repository / "chart")
    shutil.copytree(ROOT / "examples" / "policies", repository / "policies")
    config = {"chart": "chart", "values": {"image": IMAGE, **OPTIONAL_VALUES}}
    rules = [
        {"planValidationOpa": {"name": name, "file": f"policies/{name}.rego"}} for name in RULES
    ]
    inventory = {
        "jobAgents": [{"name": "helm", "type": "helm", "config": config}],
        "environments": [{"name": "production"}],
        "resources": [{"identifier": "eu-1"}],
        "deployments": [{"name": "Foretell"}],
        "policies": [{"name": "examples", "selector": "true", "rules": rules}],
    }
    (repository / "foretell.yaml").write_text(json.dumps(inventory))
    git = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.invalid"]
    for arguments in (["init"], ["add", "."], ["commit", "--message=first"]):
        subprocess.run([*git, *arguments], cwd=repository, check=True)
    values = repository / "chart" / "values.yaml"
    values.write_text(values.read_text().replace("replicas: 2", "replicas: 1", 1))

    settings = {
        "FORETELL_HELM": str(helm.tool),
        "FORETELL_OPA": str(real_tool("opa")),
        "FORETELL_CACHE_DIR": str(tmp_path / "cache"),
    }
    process = subprocess.run(
        [Path(sys.executable).with_name("foretell"), "plan", "--local"],
        cwd=repository,
        env=os.environ | settings,
        capture_output=True,
        text=True,
    )

    assert process.returncode == 3, process.stdout + process.stderr
    assert "+  replicas: 1" in process.stdout
    assert "Deployment/foretell-server has 1 replicas" in process.stdout
    assert [name for name in RULES if name in process.stdout] == ["replica_bounds"]
