"""Foretell builds its copy of a random kustomization as kustomize builds the original."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from foretell.errors import AgentRejected
from foretell.kubernetes.kustomize.copier import _KUSTOMIZATION_FIELDS
from tests.support.git import write_files
from tests.support.kubernetes.generated_options import (
    LARGE,
    Values,
    assert_same_objects,
    list_cases,
)
from tests.support.kubernetes.gitops import DEPLOYMENT, Planner, manifest

WEB = {"kind": "Deployment", "name": "web"}
OPERATIONS = f"- {{op: add, path: /spec/replicas, value: {LARGE}}}"
MERGE = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: null}}"
PLUGIN = "{apiVersion: builtin, kind: %s, metadata: {name: x}, %s}"
PREFIXER = PLUGIN % ("PrefixSuffixTransformer", "prefix: p-, fieldSpecs: [{path: metadata/name}]")
FILES = {
    "app/web.yaml": DEPLOYMENT,
    "app/a.yaml": manifest("ConfigMap", "a", data={"a": "$(NAME)"}),
    "app/a.env": "A=1\nB=\n",
    "app/merge.yaml": MERGE,
    "app/operations.yaml": OPERATIONS,
    "app/prefixer.yaml": PREFIXER,
    "app/variables.yaml": "varReference: [{kind: ConfigMap, path: data}]",
    "app/schema.json": '{"definitions": {}}',
    "app/crds.json": "{}",
    "base/kustomization.yaml": "resources: [b.yaml]\nnamePrefix: base-",
    "base/b.yaml": manifest("ConfigMap", "b"),
    "extra/kustomization.yaml": "kind: Component\nimages: [{name: web, newTag: extra}]",
}
GENERATORS = [
    [{"name": "made", "literals": ["a=", f"b={LARGE}"], "files": ["key=a.env"]}],
    [{"name": "made", "envs": ["a.env"]}, {"name": "made", "behavior": "merge", "env": "a.env"}],
    [{"name": "made", "literals": ["a=1", "a=2"]}],
]
VALUES: Values = {
    "apiVersion": ["kustomize.config.k8s.io/v1beta1", ""],
    "kind": ["Kustomization", None],
    "metadata": [{"name": "x"}, None],
    "namespace": ["shop", "", None],
    "namePrefix": ["1", "a-", ""],
    "nameSuffix": ["-null", None],
    "labels": [[{"pairs": {"a": "", "b": str(LARGE)}, "includeSelectors": True}], []],
    "commonLabels": [{"a": "true"}, {}, None],
    "commonAnnotations": [{"a": "1e3", "b": "", "c": "on"}, {"a": None}],
    "images": [
        [{"name": "web", "newName": "a.test/web"}, {"name": "a.test/web", "newTag": "1.10"}],
        [{"name": "web", "newTag": tag} for tag in ("2", "")],
    ],
    "imageTags": [[{"name": "web", "newTag": str(LARGE)}], None],
    "replicas": [[{"name": "web", "count": count} for count in (LARGE, 0)], []],
    "vars": [[{"name": "NAME", "objref": {"apiVersion": "apps/v1", **WEB}}], []],
    "sortOptions": [{"order": "fifo"}, None],
    "generatorOptions": [{"disableNameSuffixHash": True, "labels": {"a": ""}}, {"immutable": True}],
    "buildMetadata": [["managedByLabel"], ["originAnnotations"], []],
    "resources": [["web.yaml", "a.yaml", "../base"], ["./web.yaml"], ["web.yaml", "web.yaml"]],
    "bases": [["../base"], [], None],
    "components": [["../extra"], ["../extra", "../extra/"], []],
    "crds": [["crds.json"], []],
    "configurations": [["variables.yaml"], None],
    "openapi": [{"path": "schema.json"}, {}],
    "patchesStrategicMerge": [["merge.yaml"], [MERGE, "merge.yaml"]],
    "patches": [[{"path": "merge.yaml"}, {"target": WEB, "patch": OPERATIONS}], [], None],
    "patchesJson6902": [[{"target": WEB, "path": "operations.yaml"}], []],
    "replacements": [
        [{"source": WEB, "targets": [{"select": {"name": "a"}, "fieldPaths": ["data.a"]}]}],
        [],
    ],
    "configMapGenerator": GENERATORS,
    "secretGenerator": GENERATORS,
    "generators": [[PLUGIN % ("ConfigMapGenerator", "envs: [a.env]")], []],
    "transformers": [["prefixer.yaml"], [PREFIXER], None],
    "validators": [["prefixer.yaml"], []],
}
CASES = list_cases(VALUES)


def test_each_field_has_values() -> None:
    assert set(map(str.lower, VALUES)) == set(_KUSTOMIZATION_FIELDS)


@pytest.mark.parametrize("case", CASES)
async def test_the_objects_equal_those_of_kustomize(
    planner: Planner, real_tool: Callable[[str], Path], case: str
) -> None:
    content = {"resources": ["web.yaml", "a.yaml"], **CASES[case]}
    edits = {"app/kustomization.yaml": json.dumps(content)}
    write_files(planner.directory / "real", FILES | edits)
    command: list[str | Path] = [real_tool("kustomize"), "build", planner.directory / "real/app"]
    real = subprocess.run(command, capture_output=True, text=True, check=False)
    files = FILES | {"app/kustomization.yaml": "resources: []"}

    print(content, real.stderr)
    expected = None if real.returncode else yaml.safe_load_all(real.stdout)
    try:
        done = await planner.kustomize(files, edits, path="app")
    except AgentRejected:
        assert expected is None
    else:
        assert_same_objects(done, expected, "default")
