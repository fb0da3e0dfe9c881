"""Start the controllers that all scenarios share, on one API server."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import yaml

from tests.real.kubernetes.conformance.scenario import KINDS
from tests.support.argocd.server import ArgoCd, start_argo_cd
from tests.support.forges.git_server import serve_git
from tests.support.kubernetes.api_server import GO_ENVIRONMENT, FindTool, Kubernetes


@dataclass(frozen=True, slots=True)
class Servers:
    """The running servers. In `directory`, `git_url` serves repositories, and `files_url` files."""

    kubernetes: Kubernetes
    helm: Path
    directory: Path
    git_url: str
    files_url: str


class _QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: object) -> None:
        pass


@contextmanager
def start_servers(find: FindTool, directory: Path) -> Iterator[Servers]:
    """Start Argo CD, kustomize-controller and Kubernetes' garbage collector."""
    served = directory / "served"
    served.mkdir()
    handler = partial(_QuietHandler, directory=str(served))
    with (
        start_argo_cd(find, directory, {}) as argo_cd,
        serve_git(served) as git_url,
        ThreadingHTTPServer(("127.0.0.1", 0), handler) as server,
    ):
        _install_flux_crds(find("flux-crds"), argo_cd)
        _start_controllers(find, argo_cd, directory)
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            url = f"http://127.0.0.1:{server.server_port}"
            yield Servers(argo_cd.kubernetes, find("helm4"), served, git_url, url)
        finally:
            server.shutdown()


def _install_flux_crds(directory: Path, argo_cd: ArgoCd) -> None:
    kubernetes = argo_cd.kubernetes
    for name in ("source", "kustomize", "helm"):
        text = (directory / f"{name}-controller.yaml").read_bytes()
        documents = yaml.load_all(text, yaml.CSafeLoader)
        kubernetes.apply(
            *(item for item in documents if item["kind"] == "CustomResourceDefinition")
        )
    paths = [f"/apis/{version}/{plural}" for version, plural in KINDS.values() if "/" in version]
    argo_cd.wait_until(lambda: all(kubernetes.http.get(path).is_success for path in paths))


def _start_controllers(find: FindTool, argo_cd: ArgoCd, directory: Path) -> None:
    kubeconfig = str(argo_cd.kubernetes.kubeconfig)
    argo_cd.processes.start(
        "kustomize-controller",
        [
            str(find("kustomize-controller")),
            "--metrics-addr=0",
            "--health-addr=0",
            "--concurrent=8",
            # Otherwise, it may answer a request with the previous revision from its cache.
            "--feature-gates=DirectSourceFetch=true",
        ],
        {**GO_ENVIRONMENT, "KUBECONFIG": kubeconfig, "TMPDIR": str(directory / "tmp")},
    )
    # Argo CD deletes in the foreground, which only the garbage collector can finish.
    argo_cd.processes.start(
        "kube-controller-manager",
        [
            str(find("kube-controller-manager")),
            f"--kubeconfig={kubeconfig}",
            "--controllers=garbage-collector-controller,namespace-controller",
            "--leader-elect=false",
            "--secure-port=0",
            "--kube-api-qps=200",
            "--feature-gates=WatchListClient=false",
        ],
        GO_ENVIRONMENT,
    )
