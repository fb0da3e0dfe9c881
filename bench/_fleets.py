"""Generate the repositories of the benchmark `fleet`. Each change is a branch off `main`."""

import json
import subprocess
import tarfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from foretell.text.yaml import dump

CLUSTERS = ("east", "west", "test")
UPGRADED_APPS = 60
APPS_WITH_BACKUP = 12
URL = "https://git.example.test/acme/fleet"
_VERSIONS = ("1.0.0", "1.1.0")
_METADATA = """\
metadata:
  name: {{ .Release.Name }}
  labels: {app: {{ .Release.Name }}, chart: {{ .Chart.Name }}-{{ .Chart.Version }}}
"""
_BODIES = {
    "v1 ServiceAccount": "",
    "v1 ConfigMap": "data: {{ toJson .Values.settings }}",
    "v1 Service": "spec: {selector: {app: {{ .Release.Name }} }, ports: [{port: 80}]}",
    "networking.k8s.io/v1 Ingress": """\
spec:
  rules:
    - host: {{ .Values.host }}
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}""",
    "apps/v1 Deployment": """\
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: {{ .Release.Name }} }}
  template:
    metadata:
      labels: {app: {{ .Release.Name }} }
      annotations: {settings: {{ toJson .Values.settings | sha256sum | quote }} }
    spec:
      serviceAccountName: {{ .Release.Name }}
      containers:
        - name: web
          image: {{ .Values.image }}
          envFrom: [{configMapRef: {name: {{ .Release.Name }} }}]
          ports: [{containerPort: 80}]
          livenessProbe: {httpGet: {path: {{ .Values.probe }}, port: 80}}
          resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {memory: 128Mi}}""",
}
_LIBRARY_TEMPLATE = """\
{{- define "library.partNUMBER" -}}
{{- range $name := keys .Values.settings }}{{ if hasPrefix "EXTRA_" $name }}{{ $name }}{{ end }}
{{- end }}
{{- end -}}
"""
_LIBRARY_PARTS, _CRDS = 100, 10
_HELMFILE = """\
{{ $release := readFile "../apps/operator/release/release.yaml" | fromYaml }}
repositories: [{name: charts, url: "URL"}]
releases:
  - name: operator
    namespace: shop
    chart: charts/operator
    version: {{ $release.spec.chart.spec.version }}
"""
_GENERATED_PASSWORD = {"v1 Secret": "stringData: {password: {{ randAlphaNum 20 | quote }} }"}

_Edit = tuple[str, str, str]
"""A file, a text in it, and its replacement."""


@dataclass(frozen=True, slots=True)
class Fleet:
    """A repository. `commands` render one cluster, or all overlays, with helm and kustomize.

    `changed_targets` is the number of targets that each branch changes.
    """

    path: Path
    commands: Sequence[Sequence[str]]
    changed_targets: Mapping[str, int]


@contextmanager
def make_flux_fleet(directory: Path, app_count: int) -> Iterator[Fleet]:
    """Yield three clusters with a Kustomization and a HelmRelease per app, and serve the charts.

    As in public repositories, the apps share a namespace and a large library chart with a schema.
    An operator has many CRDs, and a helmfile installs it first. The branches change the same number
    of apps, however many there are.
    """
    apps = [f"app{number}" for number in range(app_count)]
    with _serve_charts(directory / "charts") as chart_url:
        files = _make_clusters([*apps, "operator"], chart_url)
        files["bootstrap/helmfile.yaml.gotmpl"] = _HELMFILE.replace("URL", chart_url)
        commands = [["kustomize", "build", path] for path in ("clusters/east", "apps", "sources")]
        charts = {app: "web" if number % 10 else "store" for number, app in enumerate(apps)}
        for number, (app, chart) in enumerate((charts | {"operator": "operator"}).items()):
            files |= _make_app(app, chart, has_backup=number < APPS_WITH_BACKUP)
            values = directory / f"{app}.json"
            values.write_text(json.dumps(_make_values(app)))
            archive = directory / f"charts/{chart}-{_VERSIONS[0]}.tgz"
            commands.append(["kustomize", "build", f"apps/{app}/release"])
            commands.append(["helm", "template", app, str(archive), f"--values={values}"])
        upgraded = apps[:UPGRADED_APPS]
        branches: dict[str, list[_Edit]] = {
            "readme": [("README.md", "clusters", "three clusters")],
            "one-app": [("apps/app1/release/release.yaml", "app1:1", "app1:2")],
            "component": [("components/backup/objects.yaml", "@daily", "@hourly")],
            "probe": [("apps/app1/release/release.yaml", "/healthy", "/ready")],
            "operator": [("apps/operator/release/release.yaml", *_VERSIONS)],
            "removal": [("apps/kustomization.yaml", "- app1/flux.yaml\n", "")],
            "upgrades": [(f"apps/{app}/release/release.yaml", *_VERSIONS) for app in upgraded],
        }
        _commit(directory / "repository", files, branches)
        counts = (0, 1, len(apps[:APPS_WITH_BACKUP]), 1, 1, 1, len(upgraded))
        changed_targets = {
            branch: count * len(CLUSTERS) for branch, count in zip(branches, counts, strict=True)
        }
        changed_targets["operator"] += 1  # the helmfile
        yield Fleet(directory / "repository", commands, changed_targets)


def make_overlays(directory: Path) -> Fleet:
    """Return 20 deployments with 10 Kustomize overlays each. The branch changes one overlay."""
    apps, sites = [f"app{number}" for number in range(20)], [f"site{n}" for n in range(10)]
    files = {}
    for app in apps:
        variables = [{"name": f"SETTING_{number}", "value": "on"} for number in range(10)]
        pod = {"spec": {"containers": [{"name": app, "image": f"{app}:1", "env": variables}]}}
        files[f"{app}/base/kustomization.yaml"] = "resources: [objects.yaml]\n"
        files[f"{app}/base/objects.yaml"] = _make_object(
            "apps/v1 Deployment", app, spec={"replicas": 1, "template": pod}
        ) + _make_object("v1 Service", app, spec={"ports": [{"port": 80}]})
        for site in sites:
            files[f"{app}/{site}/kustomization.yaml"] = (
                f"namespace: {site}\nresources: [../base]\nreplicas: [{{name: {app}, count: 2}}]\n"
                f"configMapGenerator: [{{name: {app}, literals: [site={site}]}}]\n"
            )
    deployments = [
        {"name": app, "jobAgentConfig": {"path": f"{app}/{{{{ resource.name }}}}"}} for app in apps
    ]
    files["foretell.yaml"] = _make_inventory([{"type": "kustomize"}], sites, deployments)
    _commit(
        directory, files, {"one-app": [("app1/site1/kustomization.yaml", "count: 2", "count: 3")]}
    )
    commands = [["kustomize", "build", f"{app}/{site}"] for app in apps for site in sites]
    return Fleet(directory, commands, {"one-app": 1})


def make_list(directory: Path, count: int, *, has_charts: bool, unrelated: int = 0) -> Fleet:
    """Return a cluster of listed charts or plain directories. The branch `all` changes each.

    `unrelated` is the number of other files, which no target reads.
    """
    apps = [f"app{number}" for number in range(count)]
    paths = {"apps/*": ["east"]}
    files = {"foretell.yaml": dump({"discovery": {"apps": {"paths": paths}}})}
    for number in range(unrelated):
        files[f"src/{number // 20}/{number}.{'yaml' if number % 2 else 'py'}"] = f"a: {number}\n"
    edits = []
    for app in apps:
        path = f"apps/{app}/objects.yaml"
        if has_charts:
            path = f"apps/{app}/templates/objects.yaml"
            files[f"apps/{app}/Chart.yaml"] = f"{{apiVersion: v2, name: {app}, version: 1.0.0}}"
        pod = {"spec": {"containers": [{"name": app, "image": "web:1"}]}}
        files[path] = _make_object("apps/v1 Deployment", app, spec={"template": pod})
        files[path] += _make_object("v1 Service", app, spec={"ports": [{"port": 80}]})
        edits.append((path, "web:1", "web:2"))
    _commit(directory, files, {"all": edits})
    return Fleet(directory, [], {"all": count})


def make_programs(directory: Path, count: int) -> Fleet:
    """Return the objects of `make_list` as Jsonnet programs. The branch `all` changes each."""
    library = """function(name) [
      {apiVersion: 'apps/v1', kind: 'Deployment', metadata: {name: name},
       spec: {template: {spec: {containers: [{name: name, image: 'web:1'}]}}}},
      {apiVersion: 'v1', kind: 'Service', metadata: {name: name}, spec: {ports: [{port: 80}]}},
    ]"""
    files = {"lib/app.libsonnet": library}
    for number in range(count):
        code = f"(import '../../lib/app.libsonnet')('app{number}')"
        files[f"apps/app{number}/main.jsonnet"] = code
    _commit(directory, files, {"all": [("lib/app.libsonnet", "web:1", "web:2")]})
    return Fleet(directory, [], {"all": count})


def make_operator(directory: Path) -> Fleet:
    """Return large CRDs and one object. The branches `object` and `crds` change one of the two."""
    crds = {path: text for path, text in _make_crds().items() if path.startswith("crds/")}
    files = crds | {
        "foretell.yaml": dump({"discovery": {"apps": {"paths": {"crds": ["east"]}}}}),
        "crds/thing.yaml": _make_object("example.test/v1 Thing0", "a", section0={"field0": "old"}),
    }
    branches = {
        "object": [("crds/thing.yaml", "field0", "field1")],
        "crds": [(path, "field9", "field10") for path in crds],
    }
    _commit(directory, files, branches)
    return Fleet(directory, [], dict.fromkeys(branches, 1))


def make_bundle(directory: Path) -> Fleet:
    """Return a cluster with large CRDs, and a policy that guards them, as Gateway API has.

    The branch changes one image, which that policy can't refuse.
    """
    rule = {key: ["*"] for key in ("apiVersions", "operations", "resources")}
    rules = {"resourceRules": [rule | {"apiGroups": ["apiextensions.k8s.io"]}]}
    policy = "admissionregistration.k8s.io/v1 ValidatingAdmissionPolicy"
    pod = {"spec": {"containers": [{"name": "web", "image": "web"}]}}
    config = {"path": "cluster", "repoAliases": [URL]}
    agents = [{"type": "manifests", "config": config}]
    files = _make_crds(field_count=3000) | {
        "foretell.yaml": _make_inventory(agents, ["east"], [{"name": "fleet"}]),
        "crds/policy.yaml": _make_object(policy, "crds", spec={"matchConstraints": rules}),
        "web/kustomization.yaml": "resources: [web.yaml]\n",
        "web/web.yaml": _make_object("apps/v1 Deployment", "web", spec={"template": pod}),
        "cluster/flux.yaml": (
            _make_object("source.toolkit.fluxcd.io/v1 GitRepository", "fleet", spec={"url": URL})
            + _make_kustomization("crds", "crds")
            + _make_kustomization("web", "web", images=[{"name": "web", "newTag": "v1.0"}])
        ),
    }
    names = [path.removeprefix("crds/") for path in files if path.startswith("crds/")]
    files["crds/kustomization.yaml"] = dump({"resources": names})
    _commit(directory, files, {"one-app": [("cluster/flux.yaml", "v1.0", "v1.1")]})
    commands = [["kustomize", "build", path] for path in ("crds", "web")]
    return Fleet(directory, commands, {"one-app": 1})


def _make_clusters(apps: Sequence[str], chart_url: str) -> dict[str, str]:
    component = "{apiVersion: kustomize.config.k8s.io/v1alpha1, kind: Component, "
    component += "resources: [objects.yaml]}\n"
    container = {"name": "backup", "image": "backup:1"}
    pod = {"spec": {"restartPolicy": "Never", "containers": [container]}}
    job = {"schedule": "@daily", "jobTemplate": {"spec": {"template": pod}}}
    policy = {"podSelector": {"matchLabels": {"app": "${APP}"}}, "policyTypes": ["Ingress"]}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    config = {
        "path": "clusters/{{ resource.name }}",
        "repoAliases": [URL],
        "applicationRows": True,
    }
    agent = {"type": "manifests", "config": config}
    bootstrap = {"type": "helmfile", "config": {"path": "bootstrap/helmfile.yaml.gotmpl"}}
    deployments = [
        {"name": "fleet", "jobAgentSelector": 'jobAgent.type == "manifests"'},
        {
            "name": "bootstrap",
            "jobAgentSelector": 'jobAgent.type == "helmfile"',
            "resourceSelector": f'resource.identifier == "{CLUSTERS[0]}"',
        },
    ]
    files = {
        "README.md": "Our clusters.\n",
        "foretell.yaml": _make_inventory([agent, bootstrap], CLUSTERS, deployments),
        "apps/kustomization.yaml": dump({"resources": [f"{app}/flux.yaml" for app in apps]}),
        "components/policy/kustomization.yaml": component,
        "components/policy/objects.yaml": _make_object(
            "networking.k8s.io/v1 NetworkPolicy", "${APP}", spec=policy
        ),
        "components/backup/kustomization.yaml": component,
        "components/backup/objects.yaml": _make_object(
            "batch/v1 CronJob", "${APP}-backup", spec=job
        )
        + _make_object("v1 PersistentVolumeClaim", "${APP}-backup", spec=claim),
        "sources/kustomization.yaml": "namespace: flux-system\nresources: [charts.yaml]\n",
        "sources/charts.yaml": _make_object(
            "source.toolkit.fluxcd.io/v1 HelmRepository", "charts", spec={"url": chart_url}
        ),
    }
    for cluster in CLUSTERS:
        variables = {"CLUSTER": cluster, "REPLICAS": "1" if cluster == "test" else "2"}
        files[f"clusters/{cluster}/kustomization.yaml"] = (
            "namespace: flux-system\nresources: [flux.yaml]\n"
        )
        files[f"clusters/{cluster}/flux.yaml"] = (
            _make_object("source.toolkit.fluxcd.io/v1 GitRepository", "fleet", spec={"url": URL})
            + _make_object("v1 ConfigMap", "variables", data=variables)
            + _make_kustomization("flux-system", f"clusters/{cluster}")
            + _make_kustomization("sources", "sources")
            + _make_kustomization("apps", "apps", targetNamespace="flux-system")
        )
    return files


def _make_app(app: str, chart: str, *, has_backup: bool) -> dict[str, str]:
    components = ["policy", "backup"] if has_backup else ["policy"]
    variables = {
        "substitute": {"APP": app},
        "substituteFrom": [{"kind": "ConfigMap", "name": "variables"}],
    }
    source = {"kind": "HelmRepository", "name": "charts", "namespace": "flux-system"}
    release = {
        "interval": "1h",
        "chart": {"spec": {"chart": chart, "version": _VERSIONS[0], "sourceRef": source}},
        "values": _make_values(app),
    }
    return {
        f"apps/{app}/flux.yaml": _make_kustomization(
            app,
            f"apps/{app}/release",
            targetNamespace="shop",
            components=[f"../../../components/{name}" for name in components],
            postBuild=variables,
        ),
        f"apps/{app}/release/kustomization.yaml": "resources: [release.yaml]\n",
        f"apps/{app}/release/release.yaml": _make_object(
            "helm.toolkit.fluxcd.io/v2 HelmRelease", app, spec=release
        ),
    }


def _make_values(app: str) -> dict[str, Any]:
    settings = {f"SETTING_{number}": f"value-{number}" for number in range(9)}
    return {
        "image": f"registry.example.test/{app}:1",
        "host": f"{app}.${{CLUSTER}}.example.test",
        "probe": "/healthy",
        "replicas": "${REPLICAS}",
        "settings": settings | {"CLUSTER": "${CLUSTER}"},
    }


def _make_kustomization(name: str, path: str, **spec: object) -> str:
    source = {"kind": "GitRepository", "name": "fleet"}
    spec |= {"interval": "1h", "prune": True, "path": path, "sourceRef": source}
    return _make_object("kustomize.toolkit.fluxcd.io/v1 Kustomization", name, spec=spec)


def _make_object(type: str, name: str, **fields: object) -> str:
    version, kind = type.split()
    return "---\n" + dump(
        {"apiVersion": version, "kind": kind, "metadata": {"name": name}} | fields
    )


def _make_inventory(
    agents: Sequence[Mapping[str, object]], resources: Sequence[str], deployments: object
) -> str:
    return dump(
        {
            "jobAgents": [{"name": agent["type"], **agent} for agent in agents],
            "environments": [{"name": "all"}],
            "resources": [{"identifier": name} for name in resources],
            "deployments": deployments,
        }
    )


def _make_schema(field_count: int) -> dict[str, Any]:
    def make_section(number: int) -> dict[str, Any]:
        text = {"type": "string", "description": f"A setting of the section {number}."}
        return {"type": "object", "properties": {f"field{n}": dict(text) for n in range(10)}}

    sections = {f"section{n}": make_section(n) for n in range(field_count // 10)}
    return {"type": "object", "properties": sections}


def _make_library() -> dict[str, str]:
    """Return a dependency with many helpers, and a schema for the values."""
    library = {"apiVersion": "v2", "name": "library", "version": "1.0.0", "type": "library"}
    files = {
        "charts/library/Chart.yaml": dump(library),
        "values.schema.json": json.dumps(_make_schema(2000)),
        "values.yaml": "{settings: {}, image: none, host: none, probe: /, replicas: 1}",
    }
    for number in range(_LIBRARY_PARTS):
        template = _LIBRARY_TEMPLATE.replace("NUMBER", str(number))
        files[f"charts/library/templates/_part{number}.tpl"] = template
    return files


def _make_crds(field_count: int = 500) -> dict[str, str]:
    files = {"values.yaml": "{settings: {}, image: none, host: none, probe: /, replicas: 1}"}
    for number in range(_CRDS):
        version = {"name": "v1", "served": True, "storage": True}
        spec = {
            "group": "example.test",
            "names": {"kind": f"Thing{number}", "plural": f"things{number}"},
            "scope": "Namespaced",
            "versions": [version | {"schema": {"openAPIV3Schema": _make_schema(field_count)}}],
        }
        files[f"crds/things{number}.yaml"] = _make_object(
            "apiextensions.k8s.io/v1 CustomResourceDefinition",
            f"things{number}.example.test",
            spec=spec,
        )
    return files


class _QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: Any) -> None:
        pass


@contextmanager
def _serve_charts(directory: Path) -> Iterator[str]:
    """Serve two versions of `web`, of `store`, which generates a password, and of `operator`."""
    entries: dict[str, list[object]] = {"web": [], "store": [], "operator": []}
    for name, version in ((name, version) for name in entries for version in _VERSIONS):
        chart = {"apiVersion": "v2", "name": name, "version": version}
        files = {"Chart.yaml": dump(chart)}
        files |= _make_crds() if name == "operator" else _make_library()
        for type, body in (_BODIES | (_GENERATED_PASSWORD if name == "store" else {})).items():
            api_version, kind = type.split()
            header = f"apiVersion: {api_version}\nkind: {kind}\n"
            files[f"templates/{kind}.yaml"] = f"{header}{_METADATA}{body}\n"
        _write(directory / version / name, files)
        with tarfile.open(directory / f"{name}-{version}.tgz", "w:gz") as archive:
            archive.add(directory / version / name, name)
        entries[name].append(chart | {"urls": [f"{name}-{version}.tgz"]})
    _write(directory, {"index.yaml": dump({"apiVersion": "v1", "entries": entries})})
    with ThreadingHTTPServer(
        ("127.0.0.1", 0), partial(_QuietHandler, directory=directory)
    ) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def _commit(directory: Path, files: Mapping[str, str], branches: Mapping[str, list[_Edit]]) -> None:
    def git(*arguments: str) -> None:
        author = ("-c", "user.name=bench", "-c", "user.email=bench@example.test")
        subprocess.run(["git", *author, *arguments], cwd=directory, check=True, capture_output=True)

    _write(directory, files)
    git("init", "--initial-branch=main")
    git("add", "--all")
    git("commit", "--message=main")
    for branch, edits in branches.items():
        git("switch", "--create", branch, "main")
        _write(directory, {path: files[path].replace(old, new) for path, old, new in edits})
        git("commit", "--all", f"--message={branch}")
    git("switch", "main")


def _write(directory: Path, files: Mapping[str, str]) -> None:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
