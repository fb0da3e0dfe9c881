"""Foretell renders random options of a source as the real Argo CD does."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from foretell.kubernetes.argocd.allow_lists import SOURCE
from tests.support.argocd.repository import Repository, application
from tests.support.argocd.server import ArgoCd
from tests.support.kubernetes.deployers import ROOT
from tests.support.kubernetes.generated_options import (
    CHART,
    LARGE,
    Values,
    assert_same_objects,
    list_cases,
    list_fields,
)
from tests.support.kubernetes.gitops import DEPLOYMENT, URL, Planner, manifest

FLAG = [True, True, False, None]
CAPABILITIES: Values = {"kubeVersion": ["1.30.2", "v1.31", ""], "apiVersions": [["a.test/v1"], []]}
FILES = CHART | {
    "chart/templates/cluster.yaml": manifest("ConfigMap", "cluster")
    + 'data: {api: {{ .Capabilities.APIVersions.Has "a.test/v1" | quote }}}\n',
    "overlay/kustomization.yaml": (
        "resources: [web.yaml]\nnamePrefix: own-\ncommonLabels: {team: own}\n"
        "commonAnnotations: {note: own}\nreplicas: [{name: web, count: 2}]\n"
        "images: [{name: web, newName: a.test/web, newTag: own}]\n"
    ),
    "overlay/web.yaml": DEPLOYMENT,
    "extra/kustomization.yaml": "kind: Component\nresources: [a.yaml]\n",
    "extra/a.yaml": manifest("ConfigMap", "extra"),
    "plain/a.yaml": manifest("ConfigMap", "a"),
    "plain/b.locked": manifest("ConfigMap", "b"),
    "plain/deep/c.json": '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}}',
    "plain/d.jsonnet": (
        "function(a='default') {apiVersion: 'v1', kind: 'ConfigMap', metadata: {name: 'd'}, "
        "data: {a: std.manifestJson(a)}}"
    ),
}
REPLICAS = "- {op: add, path: /spec/replicas, value: 7}"
VALUES: dict[str, Values] = {
    "helm": {
        **CAPABILITIES,
        "releaseName": ["other", "", None],
        "namespace": ["other", ""],
        "valueFiles": [
            ["one.yaml", "two.yaml"],
            ["/chart/one.yaml", ""],
            ["*o*.yaml"],
            ["none.yaml"],
        ],
        "ignoreMissingValueFiles": FLAG,
        "values": [f"size: {LARGE}\nmap: null", "a: x\na: y", "", "strict: 1"],
        "valuesObject": [{"size": LARGE, "map": {"z": ""}}, {"list": [None], "a": None}, {}, None],
        "skipCrds": FLAG,
        "skipSchemaValidation": FLAG,
        "parameters": [
            [{"name": "size", "value": str(LARGE)}, {"name": "a", "value": "null"}],
            [{"name": "a", "value": "1", "forceString": True}, {"name": "a", "value": "2"}],
            [{"name": "a", "value": "x"}, {"name": "a", "value": ""}],
            [{"name": "list", "value": "{x,y}"}, {"name": "map.x", "value": "$ARGOCD_APP_NAME,b"}],
            [{"name": "list[1].a", "value": "007"}],
        ],
        "fileParameters": [[{"name": "a", "path": "text.txt"}], []],
    },
    "kustomize": {
        **CAPABILITIES,
        "namePrefix": ["a-", "1", ""],
        "nameSuffix": ["-b", "", None],
        "namespace": ["other", ""],
        "images": [
            ["web:2", "web:3"],
            ["web=b.test/web", "b.test/web:4"],
            ["a.test/web:1.10"],
            [f"web=*@sha256:{'a' * 64}"],
            [f"web=*:{LARGE}"],
        ],
        "patches": [[{"target": {"kind": "Deployment"}, "patch": REPLICAS}], []],
        "components": [["../extra"], ["../extra", "../extra"], ["../missing"]],
        "ignoreMissingComponents": FLAG,
        "commonLabels": [{"a": str(LARGE), "b": ""}, {"team": "other"}, {"a": "$ARGOCD_APP_NAME"}],
        "forceCommonLabels": FLAG,
        "labelWithoutSelector": FLAG,
        "labelIncludeTemplates": FLAG,
        "commonAnnotations": [{"a": "x:y,z", "b": ""}, {"note": "true"}, {"a": "$ARGOCD_APP_NAME"}],
        "forceCommonAnnotations": FLAG,
        "commonAnnotationsEnvsubst": FLAG,
        "replicas": [[{"name": "web", "count": count} for count in (3, "0")], []],
    },
    "directory": {
        "recurse": FLAG,
        "include": ["*.{yaml,json}", "{b.locked,deep/*}", "", "*"],
        "exclude": ["a.yaml", "deep/*", ""],
        "disableExtensionFilter": FLAG,
        "jsonnet": [
            {"tlas": [{"name": "a", "value": str(LARGE), "code": True}]},
            {"tlas": [{"name": "a", "value": value} for value in ("x", "$ARGOCD_APP_NAME")]},
            {"extVars": [{"name": "b", "value": ""}], "libs": ["extra"]},
        ],
    },
}
PATHS = {"helm": "chart", "kustomize": "overlay", "directory": "plain"}
CASES = {
    f"{tool}-{name}": (tool, options)
    for tool, values in VALUES.items()
    for name, options in list_cases(values).items()
}


@pytest.fixture(scope="module")
def repository(argo_cd: ArgoCd, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Repository]:
    repository = Repository(tmp_path_factory.mktemp("generated"))
    repository.commit(FILES)
    yield repository
    argo_cd.delete_applications()


def test_each_implemented_field_has_values() -> None:
    for tool, values in VALUES.items():
        assert set(values) == list_fields(SOURCE.nested[tool])


@pytest.mark.parametrize("case", CASES)
async def test_the_objects_equal_those_of_argo_cd(
    argo_cd: ArgoCd, repository: Repository, planner: Planner, case: str
) -> None:
    tool, options = CASES[case]
    source = repository.source(PATHS[tool]) | {tool: options}
    argo_cd.kubernetes.create(application(case, source))
    argo_cd.wait_for_application(case)
    with argo_cd.api("foretell") as api:
        response = api.get(f"/applications/{case}/manifests")
    argo_cd.kubernetes.remove("Application", case)
    expected: Any = None
    if response.is_success:
        expected = list(map(json.loads, response.json().get("manifests") or ()))

    deployer = json.dumps(application(case, source | {"repoURL": URL}))
    done = await planner.commit(FILES | {ROOT: ""}, {ROOT: deployer}, apiVersions=["v1"])

    print(options, response.text)
    assert_same_objects(done, expected, "default")
