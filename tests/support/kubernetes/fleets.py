"""Generate small GitOps repositories, and random changes to them."""

import json
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from random import Random
from typing import Any

from tests.support.kubernetes.gitops import URL, manifest

Tree = dict[str, str | Path]
"""The text of each file, or the target of a link."""
_APPS = ("ant", "bee", "cat", "dog")
_GIT = {"kind": "GitRepository", "name": "fleet"}
_CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\ndata: %s\n"
_CHARTS: Tree = {
    "charts/web/Chart.yaml": (
        "{apiVersion: v2, name: web, version: 1.0.0, "
        "dependencies: [{name: base, version: 1.0.0, repository: 'file://../base'}]}"
    ),
    "charts/web/values.yaml": "{size: value-1}",
    "charts/web/large.yaml": "{size: value-2}",
    "charts/web/templates/main.yaml": _CONFIG_MAP
    % ("{{ .Release.Name }}-web", '{size: {{ .Values.size }}, base: {{ include "base" . }} }'),
    "charts/base/Chart.yaml": "{apiVersion: v2, name: base, version: 1.0.0, type: library}",
    "charts/base/templates/_base.tpl": '{{ define "base" }}value-3{{ end }}',
    "charts/files/Chart.yaml": "{apiVersion: v2, name: files, version: 1.0.0}",
    "charts/files/.helmignore": "ignored.txt\n",
    "charts/files/data/ignored.txt": "value-4",
    "charts/files/data/text.txt": "value-5",
    "charts/files/data/link.txt": Path("../../../common/text.txt"),
    "charts/files/templates/main.yaml": _CONFIG_MAP
    % ("{{ .Release.Name }}-files", '{{ (.Files.Glob "data/*").AsConfig | fromYaml | toJson }}'),
}
_COMMON: Tree = {
    "README.md": "value-6",
    "common/text.txt": "value-7",
    "common/base/kustomization.yaml": (
        "configMapGenerator: [{name: base, files: [../text.txt]}]\n"
        "generatorOptions: {disableNameSuffixHash: true}"
    ),
    "common/component/kustomization.yaml": (
        "{apiVersion: kustomize.config.k8s.io/v1alpha1, kind: Component, "
        "commonAnnotations: {component: value-8}}"
    ),
}


def make_fleet(random: Random) -> Tree:
    """Return a repository whose directory `cluster` deploys some apps with Flux or Argo CD."""
    make = random.choice([_make_flux_fleet, _make_argo_fleet])
    return _CHARTS | _COMMON | make(random)


def _make_directory(random: Random, app: str, objects: str = "") -> Tree:
    """Return `apps/APP` with plain manifests or a kustomization."""
    files: Tree = {
        f"apps/{app}/main.yaml": manifest("ConfigMap", app, data={"a": "value-9", "b": "${SIZE}"}),
        f"apps/{app}/more/service.yaml": manifest("Service", app, spec={"type": "value-10"}),
        f"apps/{app}/values.yaml": "{size: value-11}",
    }
    if objects:
        files[f"apps/{app}/objects.yaml"] = objects
    if random.random() < 0.5:
        resources = ["main.yaml", "more/service.yaml", *["objects.yaml"] * bool(objects)]
        resources += ["../../common/base"] * (random.random() < 0.4)
        files[f"apps/{app}/kustomization.yaml"] = json.dumps({"resources": resources})
    return files


def _make_flux_fleet(random: Random) -> Tree:
    common: dict[str, Any] = {"sourceRef": _GIT, "targetNamespace": "default"}
    files: Tree = {
        "cluster/source.yaml": manifest("GitRepository", "fleet", url=URL),
        "cluster/settings.yaml": manifest("Kustomization", "settings", path="vars", **common),
        "vars/variables.yaml": manifest("ConfigMap", "variables", data={"SIZE": "value-12"}),
        "vars/secret.yaml": manifest("Secret", "variables", stringData={"SIZE": "value-17"}),
        "vars/values.yaml": manifest("ConfigMap", "sizes", data={"values.yaml": "size: value-13"}),
    }
    for app in _APPS:
        spec: dict[str, Any] = {**common, "path": f"apps/{app}"}
        if random.random() < 0.6:
            kind = random.choice(["ConfigMap", "ConfigMap", "Secret"])
            spec["postBuild"] = {"substituteFrom": [{"kind": kind, "name": "variables"}]}
        if random.random() < 0.4:
            spec["components"] = ["../../common/component"]
        chart = {
            "spec": {"chart": random.choice(["charts/web", "charts/files"]), "sourceRef": _GIT}
        }
        values: Any = random.choice(
            [
                {"values": {"size": "${SIZE}"}},
                {"valuesFrom": [{"kind": "ConfigMap", "name": "sizes"}]},
            ]
        )
        release = manifest("HelmRelease", app, chart=chart, **values)
        files |= _make_directory(random, app, release if random.random() < 0.6 else "")
        files[f"cluster/{app}.yaml"] = manifest("Kustomization", app, **spec)
    return files


def _make_argo_fleet(random: Random) -> Tree:
    destination = {"namespace": "default"}
    template = {
        "metadata": {"name": "set-{{path.basename}}"},
        "spec": {"source": {"repoURL": URL, "path": "{{path}}"}, "destination": destination},
    }
    generator = {"git": {"repoURL": URL, "directories": [{"path": "generated/*"}]}}
    parent = {"repoURL": URL, "path": "charts/parent"}
    files: Tree = {
        "cluster/set.yaml": manifest(
            "ApplicationSet", "set", generators=[generator], template=template
        ),
        "generated/eel/main.yaml": manifest("ConfigMap", "eel", data={"a": "value-14"}),
        "cluster/parent.yaml": manifest(
            "Application", "parent", source=parent, destination=destination
        ),
        "charts/parent/Chart.yaml": "{apiVersion: v2, name: parent, version: 1.0.0}",
    }
    for app in _APPS:
        values = random.choice(["large.yaml", f"../../apps/{app}/values.yaml"])
        source: Any = random.choice(
            [
                {"path": f"apps/{app}"},
                {"path": f"apps/{app}", "directory": {"recurse": True, "exclude": "kust*"}},
                {"path": "charts/files"},
                {
                    "path": "charts/web",
                    "helm": {"valueFiles": [values], "ignoreMissingValueFiles": True},
                },
            ]
        )
        directory = random.choice(["cluster", "charts/parent/templates"])
        files |= _make_directory(random, app)
        files[f"{directory}/{app}.yaml"] = manifest(
            "Application", app, source={"repoURL": URL, **source}, destination=destination
        )
    return files


def mutate(random: Random, files: Tree) -> Tree:
    """Return a copy of the repository with one random change."""
    files = dict(files)
    random.choice(_MUTATIONS)(random, files)
    return files


def _pick_file(random: Random, files: Tree, pattern: str = "") -> str:
    names = [name for name, text in files.items() if re.search(pattern, f"{name}\n{text}")]
    return random.choice(sorted(names or files))


def _pick_directory(random: Random, files: Tree) -> str:
    return _pick_file(random, files, "^[^\n]*/").rpartition("/")[0]


def _edit_value(random: Random, files: Tree) -> None:
    name = _pick_file(random, files, "value-")
    files[name] = str(files[name]).replace("value-", f"value-{random.randrange(100)}", 1)


def _edit_path(random: Random, files: Tree) -> None:
    name = _pick_file(random, files, '"apps/')
    files[name] = re.sub(r'"apps/\w+', f'"apps/{random.choice(_APPS)}', str(files[name]))


def _add_file(random: Random, files: Tree) -> None:
    name, text = random.choice(
        [
            ("notes.txt", "value-15"),
            ("kustomization.yaml", "resources: [main.yaml]"),
            (".helmignore", "text.txt\n"),
            (".sourceignore", random.choice(["main.yaml", "text.txt", "new*"])),
            ("new.yaml", manifest("ConfigMap", "new", data={"a": "value-16"})),
            ("new/new.yaml", manifest("Service", "new")),
        ]
    )
    files[f"{_pick_directory(random, files)}/{name}"] = text


def _add_generated_app(random: Random, files: Tree) -> None:
    files["generated/fox/main.yaml"] = manifest("ConfigMap", random.choice(["fox", *_APPS]))


def _remove_file(random: Random, files: Tree) -> None:
    del files[_pick_file(random, files)]


def _remove_directory(random: Random, files: Tree) -> None:
    directory = _pick_directory(random, files)
    for name in [name for name in files if name.startswith(f"{directory}/")]:
        del files[name]


def _copy_file(random: Random, files: Tree) -> str:
    name = _pick_file(random, files, "\n---\n")
    directory = random.choice(["cluster", "vars", *(f"apps/{app}" for app in _APPS)])
    files[f"{directory}/copy-{random.randrange(100)}.yaml"] = files[name]
    return name


def _move_file(random: Random, files: Tree) -> None:
    del files[_copy_file(random, files)]


def _rename_directory(random: Random, files: Tree) -> None:
    old = random.choice(["common", "charts/web", "generated/eel", f"apps/{random.choice(_APPS)}"])
    new, updates_references = f"{old}2", random.random() < 0.7
    for name, text in list(files.items()):
        del files[name]
        is_edited = updates_references and isinstance(text, str)
        files[name.replace(f"{old}/", f"{new}/")] = (
            str(text).replace(old, new) if is_edited else text
        )


def _replace_with_link(random: Random, files: Tree) -> None:
    name = _pick_file(random, files, "value-")
    target = f"linked/{random.randrange(100)}{Path(name).suffix}"
    files[target], files[name] = files[name], Path("../" * name.count("/") + target)


_MUTATIONS: Sequence[Callable[[Random, Tree], object]] = (
    *[_edit_value] * 5,
    *[_add_file, _remove_file, _copy_file] * 2,
    _edit_path,
    _add_generated_app,
    _remove_directory,
    _move_file,
    _rename_directory,
    _replace_with_link,
)
