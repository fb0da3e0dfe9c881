"""A fake chart repository, OCI registry and cluster for the real helm."""

import hashlib
import json
import subprocess
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

CANARY = "canary-77aa-secret"
PASSWORD = "newest-4f7a"
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata: {a: %s}\n"


class FakeRemote:
    """A server that responds to GET and HEAD with JSON, or with the type in `types`.

    Other paths are 404. Records the requests.
    """

    def __init__(self) -> None:
        self.pages: dict[str, bytes] = {}
        self.types: dict[str, str] = {}
        self.credentials: set[str] = set()
        self.paths: list[str] = []
        self.redirects: dict[str, str] = {}
        self.authorization = ""
        remote = self

        class Handler(BaseHTTPRequestHandler):
            def do_HEAD(self) -> None:
                self.send_head()

            def do_GET(self) -> None:
                self.wfile.write(self.send_head())

            def send_head(self) -> bytes:
                remote.credentials.add(self.headers.get("Authorization", ""))
                path = self.path.partition("?")[0]
                remote.paths.append(path)
                page = remote.pages.get(path)
                if remote.authorization not in self.headers.get("Authorization", ""):
                    self.send_response(401)
                    self.send_header("WWW-Authenticate", 'Basic realm="site"')
                elif path in remote.redirects:
                    self.send_response(302)
                    self.send_header("Location", remote.redirects[path])
                else:
                    self.send_response(404 if page is None else 200)
                body = page or b'{"kind":"Status","apiVersion":"v1","code":404}'
                self.send_header("Content-Type", remote.types.get(path, "application/json"))
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                return body

            def log_message(self, format: str, *args: Any) -> None:
                """Print nothing."""

        self.http = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.http.server_port}"


def pack_chart(tmp_path: Path, template: str) -> Path:
    directory = tmp_path / "web"
    (directory / "templates").mkdir(parents=True)
    (directory / "Chart.yaml").write_text("apiVersion: v2\nname: web\nversion: 1.2.3\n")
    (directory / "values.yaml").write_text("a: packed\n")
    (directory / "templates" / "c.yaml").write_text(template)
    path = tmp_path / "web-1.2.3.tgz"
    subprocess.run(["tar", "czf", str(path), "-C", str(tmp_path), "web"], check=True)
    return path


def kubeconfig(url: str) -> str:
    return (
        "apiVersion: v1\nkind: Config\ncurrent-context: c\n"
        f"clusters: [{{name: c, cluster: {{server: '{url}'}}}}]\n"
        "contexts: [{name: c, context: {cluster: c, user: u}}]\n"
        f"users:\n- name: u\n  user:\n    token: {CANARY}\n"
    )


def push_chart(remote: FakeRemote, archive: Path) -> str:
    """Publish the chart in an OCI registry."""
    config = json.dumps({"apiVersion": "v2", "name": "web", "version": "1.2.3"}).encode()
    prefix = "/v2/charts/web"

    def add_blob(content: bytes, kind: str) -> dict[str, Any]:
        digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
        remote.pages[f"{prefix}/blobs/{digest}"] = content
        remote.types[f"{prefix}/blobs/{digest}"] = "application/octet-stream"
        return {"mediaType": kind, "digest": digest, "size": len(content)}

    media_type = "application/vnd.oci.image.manifest.v1+json"
    layer = "application/vnd.cncf.helm.chart.content.v1.tar+gzip"
    oci_manifest = {
        "schemaVersion": 2,
        "mediaType": media_type,
        "config": add_blob(config, "application/vnd.cncf.helm.config.v1+json"),
        "layers": [add_blob(archive.read_bytes(), layer)],
    }
    text = json.dumps(oci_manifest).encode()
    for name in ("1.2.3", f"sha256:{hashlib.sha256(text).hexdigest()}"):
        remote.pages[f"{prefix}/manifests/{name}"] = text
        remote.types[f"{prefix}/manifests/{name}"] = media_type
    remote.pages["/v2/"] = b"{}"
    remote.pages[f"{prefix}/tags/list"] = json.dumps(
        {"name": "charts/web", "tags": ["1.2.3"]}
    ).encode()
    return remote.url.replace("http://127.0.0.1", "oci://localhost") + "/charts/web"


def publish_chart(remote: FakeRemote, archive: Path, address: str = "") -> None:
    chart = {"apiVersion": "v2", "name": "web", "version": "1.2.3"}
    entry = {**chart, "urls": [address + archive.name]}
    index = {"apiVersion": "v1", "entries": {"web": [entry]}}
    remote.pages["/index.yaml"] = json.dumps(index).encode()
    remote.pages[f"/{archive.name}"] = archive.read_bytes()
