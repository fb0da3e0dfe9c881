"""A real control plane with the operator's chart, and stand-ins for nodes and Cluster API.

`python -m tests.support.operator.cluster` runs all of it, so you can follow the tutorial.
"""

import itertools
import json
import os
import re
import select
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from uuid import uuid4

import httpx
import yaml

from foretell.operator.client.client import API_VERSIONS, Object
from foretell.operator.client.config import Context, load_context
from foretell.operator.job_result import find_final_condition
from foretell.operator.scope import decode_secret_data, make_owner_reference
from foretell.system.api_server import CERTIFICATE_FILE
from tests.support.kubernetes.api_server import (
    GO_ENVIRONMENT,
    FindTool,
    Kubernetes,
    start_kubernetes,
)
from tests.support.operator.admission_cases import MANAGER
from tests.support.operator.pod import run_container
from tests.support.paths import ROOT
from tests.support.processes import Processes, find_free_ports, is_listening
from tests.support.tools.build import TOOLS, MissingTool, find, find_or_build, is_built
from tests.support.waiting import TIMEOUT
from tests.support.walkthrough import read_section

EXAMPLES = ROOT / "examples/operator"
RUNNER_IMAGE = "foretell:1"
BIN = Path(sys.executable).parent
MERGE = {"Content-Type": "application/merge-patch+json"}
SYSTEM = "captf-system"
_TOOLS = ("kube-controller-manager", "kube-apiserver", "etcd", "kubectl", "helm4", "tofu")
_WEBHOOK_ADDRESS = f"captf-webhook.{SYSTEM}.svc:443"


def wait_for[T](read: Callable[[], T | None]) -> T:
    """Return the first true value of `read`."""
    deadline, delay = time.monotonic() + TIMEOUT, 0.01
    while not (value := read()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(delay := min(delay * 2, 0.3))
    return value


def read_commands(document: str, heading: str) -> list[str]:
    """Return the shell blocks of a section of the docs."""
    return re.findall(r"(?ms)^```sh\n(.*?)^```", read_section(document, heading))


@dataclass(frozen=True)
class Namespace:
    """An administrator's access to one namespace."""

    api: Kubernetes
    name: str

    def path(self, kind: str, name: str = "") -> str:
        version = API_VERSIONS[kind]
        root = f"/apis/{version}" if "/" in version else "/api/v1"
        return f"{root}/namespaces/{self.name}/{kind.lower()}s/{name}".rstrip("/")

    def get(self, kind: str, name: str) -> Object:
        return self.api.request_json("GET", self.path(kind, name))

    def select(self, kind: str) -> dict[str, Object]:
        return {item["metadata"]["name"]: item for item in self.get(kind, "")["items"]}

    def create(self, kind: str, name: str, metadata=None, **fields: Any) -> Object:
        header = {"apiVersion": API_VERSIONS[kind], "kind": kind}
        body = header | {"metadata": {"name": name, **(metadata or {})}} | fields
        return self.api.request_json("POST", self.path(kind), json=body)

    def patch(self, kind: str, name: str, **fields: Any) -> Object:
        path = self.path(kind, f"{name}/status" if "status" in fields else name)
        return self.api.request_json("PATCH", path, json=fields, headers=MERGE)

    def delete(self, kind: str, name: str, cascade: str = "Background") -> None:
        self.api.request_json(
            "DELETE", self.path(kind, name), params={"propagationPolicy": cascade}
        )

    def list_startable_jobs(self) -> list[Object]:
        """Return the unfinished Jobs whose Secret exists."""
        jobs = self.select("Job")
        names = [
            name
            for name, job in jobs.items()
            if not (find_final_condition(job) or job["spec"]["suspend"])
        ]
        paths = {name: self.path("Secret", f"captf-run-{name}") for name in names}
        return [jobs[name] for name in names if self.api.http.get(paths[name]).is_success]

    def write_pod_files(self, pod: Object, module: str, root: Path) -> None:
        """Write the volumes of a pod, and the source code of its module, below `root`."""
        (root / "captf/module").mkdir(parents=True)
        (root / "captf/module/main.tf").write_text(module)
        secrets = {volume["name"]: volume.get("secret") for volume in pod["volumes"]}
        for mount in pod["containers"][0]["volumeMounts"]:
            directory, source = root / mount["mountPath"][1:], secrets[mount["name"]]
            directory.mkdir(parents=True)
            secret = source and self.get("Secret", source["secretName"])
            for name, content in decode_secret_data(secret).items():
                (directory / name).write_bytes(content)

    def get_pod(self, job: Object) -> Object:
        """Wait until the Job controller has created a Job's pod, and return it."""
        query = {"labelSelector": f"batch.kubernetes.io/controller-uid={job['metadata']['uid']}"}
        path = self.path("Pod")
        return wait_for(lambda: self.api.request_json("GET", path, params=query)["items"])[0]

    def set_pod_status(self, job: Object, phase: str, state: Object | None, **status: Any) -> str:
        """Write the status that a kubelet would write. Return the pod's name."""
        pod = self.get_pod(job)
        image = pod["spec"]["containers"][0]["image"].partition("@")[0]
        container = {"name": "source", "imageID": f"{image}@sha256:{'0' * 64}", "state": state}
        if state and ("running" in state or "message" in state.get("terminated", ())):
            container["containerID"] = "containerd://1"
        status |= {"phase": phase, "containerStatuses": state and [container]}
        self.patch("Pod", pod["metadata"]["name"], status=status)
        return pod["metadata"]["name"]

    def schedule_pod(self, job: Object, state: Object | None = None) -> str:
        """Assign a Job's pod to a node, which gives it a grace period. By default, it then runs."""
        name = self.get_pod(job)["metadata"]["name"]
        binding = {"metadata": {"name": name}, "target": {"name": "node"}}
        self.api.request_json("POST", self.path("Pod", f"{name}/binding"), json=binding)
        return self.set_pod_status(job, "Pending" if state else "Running", state or {"running": {}})

    def end_pod(self, job: Object, exit_code: int, message: str) -> None:
        terminated = {"exitCode": exit_code, "message": message[:4096]}
        self.set_pod_status(job, "Failed" if exit_code else "Succeeded", {"terminated": terminated})

    def evict_pod(self, name: str) -> None:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        self.api.request_json("POST", self.path("Pod", f"{name}/eviction"), json=eviction)

    def remove_pod(self, name: str) -> None:
        """Delete a pod without a grace period, as a kubelet does when a deleted pod has stopped."""
        self.api.request_json("DELETE", self.path("Pod", name), params={"gracePeriodSeconds": 0})

    def wait_for_job(self, job: Object, *conditions: str) -> None:
        """Wait until the Job controller has set one of `conditions`."""
        name, polls = job["metadata"]["name"], itertools.count()

        def has_condition() -> bool:
            # The controller reacts to a pod after a second, but to a changed spec at once.
            if (poll := next(polls)) % 5 == 0:
                self.patch("Job", name, spec={"ttlSecondsAfterFinished": 10**6 + poll})
                return False
            current = self.get("Job", name)["status"].get("conditions", ())
            return any(condition["type"] in conditions for condition in current)

        wait_for(has_condition)


class _ServiceProxy(socketserver.BaseRequestHandler):
    """Routes the API server's calls to the webhook's Service, in place of a cluster's network."""

    webhook_port: int

    def handle(self) -> None:
        if self.request.recv(4096).split()[:2] != [b"CONNECT", _WEBHOOK_ADDRESS.encode()]:
            return
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.webhook_port)) as pod:
            self.request.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            peers = {pod: self.request, self.request: pod}
            while data := (source := select.select(list(peers), [], [])[0][0]).recv(65536):
                peers[source].sendall(data)


class Cluster:
    """An API server with the operator's chart, installed as the docs say. alice is its admin."""

    def __init__(
        self, api: Kubernetes, processes: Processes, directory: Path, find: FindTool, port: int
    ) -> None:
        self.api, self.processes, self.directory, self.port = api, processes, directory, port
        [self.metrics_port] = find_free_ports(1)
        directories = [BIN, find("kubectl").parent, find("helm4").parent, os.defpath]
        self.path = os.pathsep.join(map(str, directories))
        self.tofu, self._controller_manager = find("tofu"), find("kube-controller-manager")
        self.kubeconfig = self._write_kubeconfig("alice", api.http.headers["Authorization"][7:])
        for kind in ("Cluster", "MachinePool"):
            api.create(_define_cluster_api_kind(kind))
        self.shell(read_commands("reference/operator.md", "Install")[0])
        self.shell("kubectl wait --for condition=Established crd --all")
        self.manager_kubeconfig = self.log_in(SYSTEM, "captf-manager")

    @property
    def manager(self) -> Context:
        return load_context("", {"KUBECONFIG": str(self.manager_kubeconfig)})

    def shell(self, command: str, stdin: str = "", *, check: bool = True) -> str:
        """Run a command as alice, and return its output and errors."""
        completed = subprocess.run(
            ["bash", "-c", f"exec 2>&1; {command}"],
            env={
                "PATH": self.path,
                "KUBECONFIG": str(self.kubeconfig),
                "HOME": str(self.directory),
            },
            cwd=ROOT,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
        )
        assert not (check and completed.returncode), completed.stdout
        return completed.stdout

    def log_in(self, namespace: str, account: str) -> Path:
        """Return a kubeconfig for a ServiceAccount."""
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token"
        response = self.api.request_json("POST", path, json={"spec": {"expirationSeconds": 86400}})
        return self._write_kubeconfig(account, response["status"]["token"])

    def create_namespace(self) -> Namespace:
        """Create a namespace in which Jobs can run."""
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        body = {"metadata": {"generateName": "test-", "labels": labels}}
        name = self.api.request_json("POST", "/api/v1/namespaces", json=body)["metadata"]["name"]
        account, binding = yaml.safe_load_all((EXAMPLES / "access.yaml").read_text())
        self.api.request_json("POST", f"/api/v1/namespaces/{name}/serviceaccounts", json=account)
        path = f"/apis/{binding['apiVersion']}/namespaces/{name}/rolebindings"
        self.api.request_json("POST", path, json=binding)
        return Namespace(self.api, name)

    def start_controllers(self, *names: str) -> None:
        """Run controllers of kube-controller-manager."""
        command = [
            str(self._controller_manager),
            f"--kubeconfig={self.kubeconfig}",
            f"--controllers={','.join(f'{name}-controller' for name in names)}",
            "--leader-elect=false",
            "--secure-port=0",
            "--kube-api-qps=1000",
            "--feature-gates=WatchListClient=false",
        ]
        self.processes.start("kube-controller-manager", command, GO_ENVIRONMENT)

    def start_operator(self) -> None:
        """Run a pod of the chart's Deployment as a process, on free ports."""
        self.shell(
            f"kubectl label namespace {SYSTEM} pod-security.kubernetes.io/enforce=restricted"
        )
        self.start_controllers("deployment", "replicaset", "job", "garbage-collector")
        pod = next(iter(wait_for(lambda: Namespace(self.api, SYSTEM).select("Pod")).values()))
        [container] = pod["spec"]["containers"]
        kubeconfig = self.log_in(SYSTEM, pod["spec"]["serviceAccountName"])
        environment = {variable["name"]: variable["value"] for variable in container["env"]}
        environment |= {"KUBECONFIG": str(kubeconfig), "HOME": str(self.directory)}
        ports = ["--host=127.0.0.1", f"--port={self.port}", f"--metrics-port={self.metrics_port}"]
        command = [str(BIN / "foretell"), *container["args"], *ports]
        self.processes.start("operator", command, environment)
        self.processes.wait_until("operator", lambda: is_listening(self.metrics_port))

    def run_jobs(self, namespace: Namespace) -> int:
        """Run each waiting Job with the example module that its image names. Return their count."""
        _simulate_cluster_api(namespace)
        jobs = namespace.list_startable_jobs()
        for job in jobs:
            image = job["spec"]["template"]["spec"]["containers"][0]["image"]
            module = EXAMPLES / image.partition("@")[0].rpartition("/")[2] / "main.tf"
            self.run_pod(namespace, job, module.read_text(), self.tofu)
            namespace.wait_for_job(job, "Complete", "Failed")
        return len(jobs)

    def run_pod(self, namespace: Namespace, job: Object, module: str, runtime: Path) -> Object:
        """Run a Job's command, write its pod's status, and return the runner's result."""
        pod = namespace.get_pod(job)["spec"]
        kubeconfig = self.log_in(namespace.name, pod["serviceAccountName"])
        with tempfile.TemporaryDirectory(dir=self.directory) as directory:
            root = Path(directory)
            namespace.write_pod_files(pod, module, root)
            (root / "captf/runtime").symlink_to(runtime)
            code = run_container(
                pod["containers"][0], root, kubeconfig, self.directory / "jobs.log"
            )
            message = (root / "result").read_text()
        namespace.end_pod(job, code, message)
        return json.loads(message)

    def _write_kubeconfig(self, name: str, token: str) -> Path:
        authority = str(self.directory / CERTIFICATE_FILE)
        server = {"server": self.api.address, "certificate-authority": authority}
        config = {
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": name, "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": name}}],
            "current-context": "test",
        }
        path = self.directory / f"{name}.kubeconfig"
        path.write_text(json.dumps(config))
        return path


def write_plan(
    cluster: Cluster, old, new, user: str, group="system:masters", namespace="kube-public"
) -> httpx.Response:
    """Let the manager create `old`, if there is one, and `user` write `new`."""
    http, path = cluster.api.http, Namespace(cluster.api, namespace).path("TerraformPlan")
    metadata = {"name": uuid4().hex}
    if old:
        body = old | {"metadata": old["metadata"] | metadata}
        stored = cluster.api.request_json(
            "POST", path, json=body, headers={"Impersonate-User": MANAGER}
        )
        metadata["resourceVersion"] = stored["metadata"]["resourceVersion"]
        path += f"/{metadata['name']}"
    body = new | {"metadata": new["metadata"] | metadata}
    headers = {"Impersonate-User": user, "Impersonate-Group": group}
    return http.request("PUT" if old else "POST", path, json=body, headers=headers)


def _define_cluster_api_kind(kind: str) -> Object:
    plural = f"{kind.lower()}s"
    labels = {"clusterctl.cluster.x-k8s.io": ""}
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.cluster.x-k8s.io", "labels": labels},
        "spec": {
            "group": "cluster.x-k8s.io",
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1beta2", "served": True, "storage": True, "schema": schema}],
        },
    }


def _simulate_cluster_api(namespace: Namespace) -> None:
    """Set owner references and the status of each Cluster, as Cluster API's controllers do."""

    def set_owner(kind: str, name: str, owner: Object) -> None:
        patch = {"metadata": {"ownerReferences": [make_owner_reference(owner)]}}
        namespace.api.http.patch(namespace.path(kind, name), json=patch, headers=MERGE)

    clusters = namespace.select("Cluster")
    status = {
        "initialization": {"infrastructureProvisioned": True},
        "conditions": [{"type": "ControlPlaneInitialized", "status": "True"}],
    }
    for name, cluster in clusters.items():
        set_owner("TerraformCluster", name, cluster)
        path = namespace.path("Cluster", name)
        namespace.api.http.patch(path, json={"status": status}, headers=MERGE)
    for name, pool in namespace.select("MachinePool").items():
        set_owner("TerraformMachinePool", name, pool)
        if owner := clusters.get(pool["spec"].get("clusterName")):
            set_owner("MachinePool", name, owner)


@contextmanager
def start_cluster(find_tool: FindTool = find, *, has_operator: bool = False) -> Iterator[Cluster]:
    """Start a cluster. Without the operator, it has no webhook and only the Job controller."""
    [port] = find_free_ports(1)
    handler = type("Proxy", (_ServiceProxy,), {"webhook_port": port})
    with ExitStack() as stack:
        directory = Path(
            stack.enter_context(tempfile.TemporaryDirectory(prefix="foretell-operator-"))
        )
        proxy = stack.enter_context(socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler))
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        stack.callback(proxy.shutdown)
        processes = Processes(directory)
        stack.callback(processes.kill)
        proxy_url = f"http://127.0.0.1:{proxy.server_address[1]}"
        api = start_kubernetes(find_tool, processes, directory, HTTPS_PROXY=proxy_url)
        stack.callback(api.http.close)
        cluster = Cluster(api, processes, directory, find_tool, port)
        if has_operator:
            cluster.start_operator()
        else:
            cluster.shell("kubectl delete validatingwebhookconfiguration captf-webhook")
            cluster.start_controllers("job")
        yield cluster


def download_tools() -> None:
    """Download what a cluster needs. Exit with an explanation if that isn't possible."""
    for name in _TOOLS:
        try:
            if not is_built(name):
                print(f"Downloading {name} {TOOLS[name].version}.", flush=True)
            find_or_build(name)
        except MissingTool as error:
            sys.exit(
                f"Cannot run the operator on this machine, because it needs {name}: {error}.\n"
                "It runs on Linux on x86-64, also in a container. The output of a run is in "
                "docs/guides/kubernetes-approvals.md."
            )


def format_export(first: Cluster, second: Cluster, clusterctl: Path | None) -> str:
    """Return the shell command that sets the tutorial's variables."""
    path = f"{clusterctl.parent}:{first.path}" if clusterctl else first.path
    return (
        f"export KUBECONFIG={first.kubeconfig} NEW_KUBECONFIG={second.kubeconfig} "
        f"PATH={path}:$PATH CLUSTERCTL_DISABLE_VERSIONCHECK=true"
    )


def main() -> None:
    download_tools()
    clusterctl = find("clusterctl") if is_built("clusterctl") else None
    with (
        suppress(KeyboardInterrupt),
        start_cluster(has_operator=True) as first,
        start_cluster(has_operator=True) as second,
    ):
        print("Ready. Press Ctrl-C to stop. In another terminal, run:\n")
        print(format_export(first, second, clusterctl), flush=True)
        while True:
            for cluster in (first, second):
                cluster.run_jobs(Namespace(cluster.api, "default"))
            time.sleep(0.5)


if __name__ == "__main__":
    main()
