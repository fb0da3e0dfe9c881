"""Write the same applications as a repository of each tool. None of them has an inventory."""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

URL = "https://github.example.com/acme/shop.git"
NAMESPACE = "default"
Files = dict[str, str]

DEFAULTS = {
    "tag": "1.0.0",
    "replicas": 2,
    "greeting": "hello",
    "settingsName": "",
    "portName": "http",
    "tier": "app",
    "fixedName": "",
    "password": "initial-Password-1",
    "metrics": {"enabled": False, "interval": "30s"},
}
TEMPLATE = """\
{{- $name := .Values.fixedName | default .Release.Name }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: {{ $name }}, tier: {{ .Values.tier }}}}
  template:
    metadata: {labels: {app: {{ $name }}, tier: {{ .Values.tier }}}}
    spec:
      containers:
        - name: app
          image: registry.example.com/app:{{ .Values.tag }}
          ports: [{name: {{ .Values.portName }}, containerPort: 8080}]
          envFrom:
            - configMapRef: {name: {{ .Values.settingsName | default $name }}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ $name }}}
data:
  GREETING: {{ .Values.greeting }}
  {{- if .Values.metrics.enabled }}
  INTERVAL: {{ .Values.metrics.interval }}
  {{- end }}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}}
stringData: {password: {{ .Values.password | quote }}}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}}
spec:
  selector: {app: {{ $name }}}
  ports: [{port: 80, targetPort: http}]
"""


@dataclass(frozen=True)
class App:
    """A chart in `charts/NAME` with its values for production. `files` are more of the chart's."""

    values: Mapping[str, Any] = field(default_factory=lambda: {"replicas": 2})
    version: str = "1.0.0"
    files: Mapping[str, str] = field(default_factory=dict)


Apps = Mapping[str, App]


def _dump(*documents: object) -> str:
    return "\n---\n".join(json.dumps(document, indent=1) for document in documents) + "\n"


def _write_charts(apps: Apps) -> Files:
    files = {}
    for name, app in apps.items():
        own = {
            "Chart.yaml": f"apiVersion: v2\nname: {name}\nversion: {app.version}\n",
            "values.yaml": _dump(DEFAULTS),
            "templates/app.yaml": TEMPLATE,
            **app.files,
        }
        files |= {f"charts/{name}/{path}": text for path, text in own.items()}
    return files


def _write_values(apps: Apps) -> Files:
    return {f"charts/{name}/values-prod.yaml": _dump(app.values) for name, app in apps.items()}


def _write_object(api_version: str, kind: str, name: str, spec: object, namespace: str) -> str:
    metadata = f"{{name: {name}, namespace: {namespace}}}"
    return f"apiVersion: {api_version}\nkind: {kind}\nmetadata: {metadata}\nspec: {_dump(spec)}"


def write_helm(apps: Apps) -> Files:
    return _write_charts(apps) | _write_values(apps)


def write_kustomize(apps: Apps) -> Files:
    files = _write_charts(apps)
    for name, app in apps.items():
        chart = {"name": name, "releaseName": name, "valuesInline": app.values}
        files[f"apps/{name}/kustomization.yaml"] = (
            f"helmGlobals: {{chartHome: ../../charts}}\nhelmCharts: {_dump([chart])}"
        )
    resources = "".join(f"  - ../../apps/{name}\n" for name in apps)
    return files | {"overlays/prod/kustomization.yaml": f"resources:\n{resources}"}


def write_flux(apps: Apps) -> Files:
    source = {"kind": "GitRepository", "name": "flux-system", "namespace": "flux-system"}

    def write_kustomization(name: str, path: str) -> str:
        spec = {"interval": "1h", "path": path, "prune": True, "sourceRef": source}
        api_version = "kustomize.toolkit.fluxcd.io/v1"
        return _write_object(api_version, "Kustomization", name, spec, "flux-system")

    repository = _write_object(
        "source.toolkit.fluxcd.io/v1",
        "GitRepository",
        "flux-system",
        {"interval": "1m", "url": URL, "ref": {"branch": "main"}},
        "flux-system",
    )
    files = _write_charts(apps)
    files["clusters/prod/flux-system/gotk-sync.yaml"] = (
        f"{repository}---\n{write_kustomization('flux-system', './clusters/prod')}"
    )
    for name, app in apps.items():
        chart = {"chart": f"charts/{name}", "reconcileStrategy": "Revision", "sourceRef": source}
        spec = {"interval": "1h", "chart": {"spec": chart}, "values": app.values}
        files[f"clusters/prod/{name}.yaml"] = write_kustomization(name, f"./apps/{name}")
        files[f"apps/{name}/release.yaml"] = _write_object(
            "helm.toolkit.fluxcd.io/v2", "HelmRelease", name, spec, NAMESPACE
        )
    return files


def write_argo_cd(apps: Apps) -> Files:
    files = _write_charts(apps) | _write_values(apps)
    for name in apps:
        spec = {
            "project": "default",
            "source": {
                "repoURL": URL,
                "path": f"charts/{name}",
                "helm": {"valueFiles": ["values-prod.yaml"]},
            },
            "destination": {"server": "https://kubernetes.default.svc", "namespace": NAMESPACE},
            "syncPolicy": {"automated": {"prune": True}},
        }
        text = _write_object("argoproj.io/v1alpha1", "Application", name, spec, "argocd")
        finalizer = "finalizers: [resources-finalizer.argocd.argoproj.io], name:"
        files[f"argocd/prod/{name}.yaml"] = text.replace("name:", finalizer, 1)
    resources = "".join(f"  - {name}.yaml\n" for name in apps)
    return files | {"argocd/prod/kustomization.yaml": f"resources:\n{resources}"}


def write_helmfile(apps: Apps) -> Files:
    releases = "".join(
        f"  - name: {name}\n    chart: ./charts/{name}\n"
        f"    values: [charts/{name}/values-prod.yaml]\n"
        for name in apps
    )
    return _write_charts(apps) | _write_values(apps) | {"helmfile.yaml": f"releases:\n{releases}"}


ROUTES: Mapping[str, Callable[[Apps], Files]] = {
    "helm": write_helm,
    "kustomize": write_kustomize,
    "flux": write_flux,
    "argo-cd": write_argo_cd,
    "helmfile": write_helmfile,
}
