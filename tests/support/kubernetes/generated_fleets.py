"""Generate Flux and Argo CD repositories, and render their clusters without Foretell.

    ROOT FILE                      deploys apps/CLUSTER, perhaps through a second app of apps
    apps/CLUSTER/NAME.yaml         an application, which deploys one of:
    src/NAME/CLUSTER/                  plain manifests, or an overlay of src/NAME/base
    charts/NAME/                       a chart, with inline values

All applications deploy ConfigMaps to one namespace. Their names are unique within a cluster, and
repeat across clusters.
"""

import os
import subprocess
from copy import deepcopy
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from typing import Any

import yaml

from tests.support.everyday.routes import URL
from tests.support.git import write_files

Colors = dict[str, str]
"""The only value of each ConfigMap, by the ConfigMap's name."""

BASE = "base"
COLORS = ["red", "green", "blue"]
FLUX_SOURCE = {"kind": "GitRepository", "name": "flux-system"}
ROOT_FILES = ["roots/root-{}.yaml", "roots/{}.yaml", "clusters/{}/root.yaml"]
TEMPLATE = """\
{{- range $name, $color := .Values.colors }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ $name }}, namespace: shop}
data: {color: {{ $color }}}
{{- end }}
"""


@dataclass
class App:
    """An application. `colors` has the objects of each cluster, and under `BASE` those of all."""

    renderer: str
    colors: dict[str, Colors] = field(default_factory=dict)


@dataclass
class Fleet:
    tool: str
    root_files: dict[str, str]
    has_equal_root_names: bool
    is_nested: bool
    is_bootstrapped: bool
    apps: dict[str, App]

    @property
    def determines_clusters(self) -> bool:
        """Roots of different names in one directory could be applied to a single cluster."""
        share_directory = sum("roots/root-" in file for file in self.root_files.values()) > 1
        return self.has_equal_root_names or not share_directory


def generate_fleet(random: Random) -> Fleet:
    clusters = random.sample(["dev", "staging", "prod"], random.choice([1, 2, 2, 3]))
    (root_file,) = random.choices(ROOT_FILES, weights=[3, 1, 1])
    tool = random.choice(["flux", "argo"])
    is_bootstrapped = tool == "flux" and random.random() < 0.3
    if is_bootstrapped:
        root_file = ROOT_FILES[-1]

    apps = {}
    for name in ("web", "api"):
        app = apps[name] = App(random.choice(["plain", "overlay", "chart"]))
        if app.renderer != "plain":
            app.colors[BASE] = {f"{name}-shared": random.choice(COLORS)}
        for cluster in clusters:
            numbers = random.sample([1, 2], random.choice([1, 2, 2]))
            app.colors[cluster] = {f"{name}-{number}": random.choice(COLORS) for number in numbers}

    return Fleet(
        tool=tool,
        is_bootstrapped=is_bootstrapped,
        root_files={cluster: root_file.format(cluster) for cluster in clusters},
        has_equal_root_names=random.random() < 0.6,
        is_nested=random.random() < 0.3,
        apps=apps,
    )


def edit_fleet(random: Random, base: Fleet) -> Fleet:
    """Return a copy in which objects are added, deleted, moved or changed, and a root may move."""
    head = deepcopy(base)
    for _ in range(random.randint(1, 3)):
        app, other_app = random.sample(list(head.apps.values()), 2)
        layer = random.choice(list(app.colors))
        colors = app.colors[layer]
        action = random.choice(["add", "delete", "move", "change"]) if colors else "add"

        if action == "add":
            name = "new-shared" if layer == BASE else random.choice(["web-1", "api-2", "new"])
            if name not in other_app.colors.get(layer, {}):
                colors[name] = random.choice(COLORS)
            continue

        name = random.choice(list(colors))
        color = colors.pop(name)
        if action == "change":
            colors[name] = random.choice([other for other in COLORS if other != color])
        elif action == "move" and layer in other_app.colors:
            other_app.colors[layer][name] = color

    if random.random() < 0.2 and not head.is_bootstrapped:
        cluster = random.choice(list(head.root_files))
        head.root_files[cluster] = f"moved/{head.root_files[cluster]}"
    return head


def write_fleet(fleet: Fleet) -> dict[str, str]:
    """Return the repository's files."""
    documents: dict[str, Any] = {}
    for cluster, file in fleet.root_files.items():
        path = f"apps/{cluster}"
        if fleet.is_nested:
            documents[f"layers/{cluster}/apps.yaml"] = _make_deployer(fleet.tool, "apps", path)
            path = f"layers/{cluster}"
        name = "root" if fleet.has_equal_root_names else f"root-{cluster}"
        documents[file] = _make_deployer(fleet.tool, name, path)
        if fleet.is_bootstrapped:
            sync = _make_deployer("flux", "flux-system", f"./clusters/{cluster}")
            documents[f"clusters/{cluster}/flux-system/gotk-sync.yaml"] = sync

    templates = {}
    for name, app in fleet.apps.items():
        documents |= _write_app(fleet, name, app)
        if app.renderer == "chart":
            templates[f"charts/{name}/templates/all.yaml"] = TEMPLATE
    return {path: yaml.safe_dump(document) for path, document in documents.items()} | templates


def _write_app(fleet: Fleet, name: str, app: App) -> dict[str, Any]:
    documents: dict[str, Any] = {}
    if app.renderer == "chart":
        chart = f"charts/{name}"
        documents[f"{chart}/Chart.yaml"] = {"apiVersion": "v2", "name": name, "version": "1.0.0"}
        documents[f"{chart}/values.yaml"] = {"colors": app.colors[BASE]}
        for cluster in fleet.root_files:
            values = {"colors": app.colors[cluster]}
            documents[f"apps/{cluster}/{name}.yaml"] = _make_deployer(
                fleet.tool, name, chart, values
            )
        return documents

    for layer, colors in app.colors.items():
        directory = f"src/{name}/{layer}"
        colors = {f"{name}-{layer}": "white", **colors}  # git can't store an empty directory
        for key, color in colors.items():
            config_map = _make_object("v1", "ConfigMap", key, "shop", data={"color": color})
            documents[f"{directory}/{key}.yaml"] = config_map

        resources = [f"{key}.yaml" for key in sorted(colors)]
        if layer != BASE:
            resources.append("../base")
            documents[f"apps/{layer}/{name}.yaml"] = _make_deployer(fleet.tool, name, directory)
        if app.renderer == "overlay":
            documents[f"{directory}/kustomization.yaml"] = {"resources": resources}
    return documents


def _make_deployer(tool: str, name: str, path: str, values: Any = None) -> dict[str, Any]:
    spec: dict[str, Any]
    if tool == "argo":
        helm = {"helm": {"valuesObject": values}} if values else {}
        spec = {
            "project": "default",
            "source": {"repoURL": URL, "path": path, **helm},
            "destination": {"server": "https://kubernetes.default.svc", "namespace": "shop"},
            "syncPolicy": {"automated": {"prune": True, "allowEmpty": True}},
        }
        return _make_object("argoproj.io/v1alpha1", "Application", name, "argocd", spec=spec)

    if values:
        api, kind = "helm.toolkit.fluxcd.io/v2", "HelmRelease"
        spec = {"chart": {"spec": {"chart": path, "sourceRef": FLUX_SOURCE}}, "values": values}
    else:
        api, kind = "kustomize.toolkit.fluxcd.io/v1", "Kustomization"
        spec = {"path": path, "prune": True, "sourceRef": FLUX_SOURCE}
    return _make_object(api, kind, name, "flux-system", spec={"interval": "1m", **spec})


def _make_object(api: str, kind: str, name: str, namespace: str, **body: Any) -> dict[str, Any]:
    metadata = {"name": name, "namespace": namespace}
    return {"apiVersion": api, "kind": kind, "metadata": metadata, **body}


def render_fleet(fleet: Fleet, directory: Path) -> dict[tuple[str, str], Any]:
    """Return each object by its cluster and `KIND/NAME`, as plain kustomize and helm render it."""
    files = write_fleet(fleet)
    write_files(directory, files)

    def run(tool: str, *arguments: str, stdin: str = "") -> str:
        command = [os.environ[f"FORETELL_{tool.upper()}"], *arguments]
        return subprocess.check_output(command, cwd=directory, input=stdin, text=True)

    objects = {}
    for cluster, root_file in fleet.root_files.items():
        texts = [files[root_file]]
        plain_directories = [f"layers/{cluster}/", f"apps/{cluster}/"]
        for name, app in fleet.apps.items():
            if app.renderer == "chart":
                values = yaml.safe_dump({"colors": app.colors[cluster]})
                texts.append(run("helm", "template", f"charts/{name}", "-f", "-", stdin=values))
            elif app.renderer == "overlay":
                texts.append(run("kustomize", "build", f"src/{name}/{cluster}"))
            else:
                plain_directories.append(f"src/{name}/{cluster}/")
        texts += [text for path, text in files.items() if path.startswith(tuple(plain_directories))]

        for obj in filter(None, yaml.safe_load_all("\n---\n".join(texts))):
            objects[cluster, f"{obj['kind']}/{obj['metadata']['name']}"] = obj
    return objects
