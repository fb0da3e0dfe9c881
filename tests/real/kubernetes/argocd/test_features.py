"""Plan commits that use the features of Applications and ApplicationSets, with the real helm."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.kubernetes.argocd.application_sets import go_templates
from foretell.kubernetes.helm.client import HelmBinary, HelmClient, format_helm_error
from foretell.kubernetes.sources.specs import GoTemplateJob, MissingKey
from foretell.model.inputs.inventory import CLUSTER_LABEL
from foretell.reasons import Reason
from foretell.system.isolation.sandbox import FunctionSandbox
from tests.support.canary import assert_absent
from tests.support.kubernetes.affected import README, assert_unaffected
from tests.support.kubernetes.deployers import ROOT, application
from tests.support.kubernetes.gitops import (
    CANARY,
    CHART,
    DEPLOYMENT,
    URL,
    Planner,
    list_changes,
    list_reasons,
    manifest,
)

PARAMETERS = {"name": "Feature/My_Big.Branch", "size": 2000000, "metadata": {"labels": {"a": ""}}}
TEMPLATES = {
    "{{ .name | normalize }}": "feature-my-big.branch",
    '{{normalize (upper "a_")|quote}}': '"a"',
    "{{ slugify .name }} {{ .name | slugify 12 }}": "feature-my-big-branch feature-my",
    "{{ slugify 12 false .name }} {{ slugify 3 .name }}": "feature-my-b fea",
    "{{ slugify 10 true .name }}": "feature-my",
    '{{ (fromYaml "a: {b: 1}").a | toYaml }} {{ "[x]" | fromYamlArray | first }}': "b: 1 x",
    '{{ "[1]" | fromJson | len }} {{ fromJson "{" | default "none" }}': "1 none",
    'a {{- /* }} */ -}} b {{- "}} normalize" -}} c {{ `.a` }}': "ab}} normalizec .a",
    "{{ range $i, $x := list 1.5 -2 }}{{ $i = add1 $i }}{{ $i }}{{ $x }}{{ end }}": "11.52-2",
    "{{ with $m := .metadata }}{{ $m.labels.a }}{{ len .labels }} {{ $.size }}{{ end }}": "1 2e+06",
    '{{ if not .size }}a{{ else if eq (index .metadata.labels "b") "" }}b{{ end }}': "b",
    '{{ (semver "1.2.3").Minor }} {{ (toDate "2006" "2020").Format "06" }}': "2 20",
}
MISSING_KEYS = {
    "default": {
        '{{ .a.b }} {{ .a.b | default "x" }} {{ hasKey .a "b" }}': "<no value> x false",
    },
    "zero": {"{{ .a }}-{{ .metadata.labels.b }}": "<no value>-"},
    "error": {'{{ dig "a" "x" . }} {{ index . "a" | default "y" }}': "x y"},
}


@pytest.fixture(params=["helm3", "helm4"])
def render(request: Any, real_tool: Callable[[str], Path], tmp_path: Path) -> Any:
    helm = HelmClient(HelmBinary(real_tool(request.param), ""), tmp_path)

    async def run(templates: Any, missing_key: MissingKey) -> Any:
        job = GoTemplateJob(tuple(templates), json.dumps(PARAMETERS), missing_key)
        values = json.dumps(go_templates.make_chart_values([job])).encode()
        chart = str(go_templates.GO_TEMPLATE_CHART)
        completed = await helm.run("template", chart, "--values=-", stdin=values)
        if completed.returncode:
            return go_templates.describe_template_error(format_helm_error(completed))
        return go_templates.read_chart_output(completed.stdout.decode())[0]

    return run


@pytest.mark.parametrize("missing_key", MISSING_KEYS)
async def test_go_templates_render_as_in_argo_cd(render: Any, missing_key: str) -> None:
    expected = TEMPLATES | MISSING_KEYS[missing_key]
    assert await render(expected, missing_key) == list(expected.values())


@pytest.mark.parametrize(
    ("template", "reason"),
    [
        ("{{ .metadata.labels.b }}", 'map has no entry for key "b"'),
        ("{{ unknown .name }}", 'function "unknown" not defined'),
        ('{{ fromYaml "[" }}', "error calling fromYaml"),
    ],
)
async def test_a_template_fails_with_its_reason(render: Any, template: str, reason: str) -> None:
    message = await render([CANARY + template], "error")
    assert reason in message
    assert_absent(CANARY, message)


def cluster_secret(name: str, stage: str = "prod") -> str:
    data = {"name": name, "server": f"https://{name}.k8s.example.test:6443", "config": CANARY}
    labels = json.dumps({CLUSTER_LABEL: "cluster", "stage": stage})
    return manifest("Secret", f"cluster-{name[:2]}, labels: {labels}", stringData=data)


def cluster_set(generator: Any, path: str = "apps/{{ .values.app }}", **spec: Any) -> str:
    destination = {"server": "{{ .server }}", "namespace": "shop"}
    template = {
        "metadata": {"name": "web-{{ .name }}"},
        "spec": {
            "source": {"repoURL": URL, "path": path},
            "destination": destination,
            "syncPolicy": {"automated": {}},
        },
    }
    generators = [{"clusters": {"values": {"app": "{{ `web` }}"}, **generator}}]
    spec = {"generators": generators, "template": template, "goTemplate": True, **spec}
    return manifest("ApplicationSet", "web", **spec)


PROD = {"selector": {"matchLabels": {"stage": "prod"}}}
APP = {"apps/web/web.yaml": DEPLOYMENT}
SCALED = {"apps/web/web.yaml": DEPLOYMENT.replace("replicas: 1", "replicas: 2")}


async def test_a_cluster_secret_of_another_source_selects_applications(planner: Planner) -> None:
    files = APP | {
        ROOT: cluster_set(PROD) + application("clusters", path="secrets"),
        "secrets/eu.yaml": cluster_secret("production-europe"),
        "secrets/us.yaml": cluster_secret("us", "dev"),
    }
    assert_unaffected(await planner.commit(files, README))
    done = await planner.commit(files, SCALED, applicationRows=True)
    (change,) = done.applications["web-production-europe"].results[0].resources
    assert "cluster https://production-europe.k8s.example.test:6443" in change.tags
    done = await planner.commit(files, {"secrets/us.yaml": cluster_secret("us")})
    assert list_changes(done) == [
        "add Application/default/web-us",
        "add Deployment/shop/web",
        "modify Secret/shop/cluster-us",
    ]
    assert_absent(CANARY, repr(done))


async def test_the_last_cluster_secret_takes_its_application_along(planner: Planner) -> None:
    files = APP | {ROOT: cluster_set(PROD), "cluster/eu.yaml": cluster_secret("eu")}
    done = await planner.commit(files, {"cluster/eu.yaml": None})
    assert "delete Application/default/web-eu" in list_changes(done)


async def test_a_secret_that_cannot_be_rendered_is_not_removed(planner: Planner) -> None:
    files = APP | {
        ROOT: cluster_set(PROD) + application("clusters", path="secrets"),
        "secrets/eu.yaml": cluster_secret("eu"),
    }
    root = cluster_set(PROD) + application("clusters", path="secrets", plugin={})
    done = await planner.commit(files, {ROOT: root})
    assert list_changes(done) == ["modify Application/default/clusters"]


@pytest.mark.parametrize(
    "config",
    [
        {"clusters": [{"name": "eu", "server": "https://eu", "labels": {"stage": "prod"}}]},
        {"clusterSecrets": ["elsewhere", "missing"]},
    ],
)
async def test_the_config_can_name_the_clusters(planner: Planner, config: Any) -> None:
    files = APP | {ROOT: cluster_set(PROD), "elsewhere/eu.yaml": cluster_secret("eu")}
    done = await planner.commit(files, SCALED, **config)
    assert (list_changes(done), done.message) == (["modify Deployment/shop/web"], "")


async def test_broken_secrets_of_another_target_are_unknown(planner: Planner) -> None:
    files = APP | {ROOT: cluster_set(PROD), "elsewhere/eu.yaml": cluster_secret("eu")}
    done = await planner.commit(files, {"elsewhere/eu.yaml": "{"}, clusterSecrets=["elsewhere"])
    assert (list_changes(done), done.results[0].has_changes, done.failure) == ([], None, "")


async def test_each_step_can_run_in_the_sandbox_of_a_server(planner: Planner) -> None:
    files = {
        ROOT: cluster_set(PROD) + cluster_secret("eu") + application("chart", path="charts/web"),
        "apps/web/a.jsonnet": "{apiVersion: 'v1', kind: 'Service', metadata: {name: 'web'}}",
    }
    async with FunctionSandbox(max_processes=1) as sandbox:
        planner = replace(planner, tools=replace(planner.tools, isolation=sandbox))
        done = await planner.commit({ROOT: ""}, CHART | files)
    assert {"add ConfigMap/shop/chart", "add Service/shop/web"} <= set(list_changes(done))


async def test_unknown_clusters_leave_the_local_one(planner: Planner) -> None:
    done = await planner.commit(APP | {ROOT: cluster_set({})}, SCALED)
    assert list_changes(done) == ["modify Deployment/shop/web"]
    assert list_reasons(done) == [(Reason.UNKNOWN_CLUSTERS, "ApplicationSet/default/web")]
    done = await planner.commit({ROOT: ""}, {ROOT: cluster_set({}, "apps/{{ .name }}")})
    assert done.failure == ""


async def test_values_in_a_matrix_can_use_the_parameters_of_either_generator(
    planner: Planner,
) -> None:
    values = {"top": "{{ .directory }}", "own": "{{ .path.basename }}"}
    git = {"repoURL": URL, "files": [{"path": "teams/*/a.yaml"}], "values": values}
    generators = [{"list": {"elements": [{"directory": "apps", "name": "eu", "server": "eu"}]}}]
    matrix = {"matrix": {"generators": [*generators, {"git": git}]}}
    root = cluster_set({}, "{{ .values.top }}/{{ .values.own }}", generators=[matrix])
    # An empty list makes no Application, and an empty map makes one.
    files = APP | {ROOT: root, "teams/web/a.yaml": "[]"}
    done = await planner.commit(files, {"teams/web/a.yaml": "{}"})
    assert list_changes(done) == ["add Application/default/web-eu", "add Deployment/shop/web"]


async def test_a_file_that_a_templated_generator_reads_is_an_input(planner: Planner) -> None:
    git = {"repoURL": URL, "files": [{"path": "{{ .directory }}/*.yaml"}]}
    generators = [{"list": {"elements": [{"directory": "teams"}]}}, {"git": git}]
    last = {"list": {"elements": [], "elementsYaml": "{{ .sites | toJson }}"}}
    outer = [{"matrix": {"generators": generators}}, last]
    root = cluster_set({}, "apps/web", generators=[{"matrix": {"generators": outer}}])
    files = APP | {ROOT: root, "teams/red.yaml": "sites: []"}
    assert_unaffected(await planner.commit(files, README))
    done = await planner.commit(files, {"teams/red.yaml": "sites: [{name: eu, server: eu}]"})
    assert list_changes(done) == ["add Application/default/web-eu", "add Deployment/shop/web"]
    assert done.changed_files == ("teams/red.yaml",)


async def test_a_template_with_an_undefined_function_is_an_error(planner: Planner) -> None:
    done = await planner.commit({ROOT: ""}, {ROOT: cluster_set({}, "{{ required `a` .name }}")})
    assert 'function "required" not defined' in done.failure


async def test_a_template_with_a_random_value_is_unknown(planner: Planner) -> None:
    done = await planner.commit({ROOT: ""}, {ROOT: cluster_set({}, "{{ uuidv4 }}")})
    assert list_reasons(done) == [(Reason.RANDOM, "ApplicationSet/default/web")]


@pytest.mark.parametrize(
    ("helm", "file", "content"),
    [
        ({}, "charts/web/.argocd-source.yaml", "helm: {values: 'a: new'}"),
        (
            {"valuesObject": {"list": [{"a": "old", "b": "kept"}]}},
            "charts/web/.argocd-source-web.yaml",
            "helm: {parameters: [{name: 'list[0].a', value: new}]}",
        ),
        ({"valueFiles": ["/env/*.yaml"]}, "env/b.yaml", "a: new"),
        ({"fileParameters": [{"name": "a", "path": "/env/a.yaml"}]}, "env/a.yaml", "new"),
    ],
)
async def test_each_file_of_the_helm_options_is_an_input(
    planner: Planner, helm: Any, file: str, content: str
) -> None:
    files = CHART | {ROOT: application(path="charts/web", helm=helm), "env/a.yaml": ""}
    assert_unaffected(await planner.commit(files, {"env/README.md": ""}))
    done = await planner.commit(files, {file: content})
    assert "a: new" in done.results[0].proposed
    assert done.changed_files == (file,)


async def test_schema_validation_can_be_skipped(planner: Planner) -> None:
    files = CHART | {"charts/web/values.schema.json": '{"required": ["missing"]}', ROOT: ""}
    root = application(path="charts/web", helm={"skipSchemaValidation": True})
    assert (await planner.commit(files, {ROOT: root})).failure == ""


async def test_the_revision_of_the_merge_is_unknown(planner: Planner) -> None:
    helm = {"parameters": [{"name": "a", "value": "$ARGOCD_APP_REVISION"}]}
    root = application(path="charts/web", helm=helm)
    done = await planner.commit(CHART | {ROOT: root}, README)
    assert (done.results[0].has_changes, list_changes(done), done.changed_files) == (None, [], ())
    assert "$ARGOCD_APP_REVISION" in done.message
    annotations = "annotations: {argocd.argoproj.io/manifest-generate-paths: '.;/src/*.go'}"
    files = CHART | {ROOT: root.replace("{name: web}", f"{{name: web, {annotations}}}")}
    assert_unaffected(await planner.commit(files, README))
    assert (await planner.commit(files, {"src/main.go": ""})).results[0].has_changes is None


async def test_a_plugin_is_rendered_as_its_equivalent(planner: Planner) -> None:
    files = CHART | {
        ROOT: application(path=".", plugin={"name": "kustomize-with-helm"}),
        "kustomization.yaml": "helmCharts: [{name: web, releaseName: web}]",
    }
    edits = {"charts/web/values.yaml": "a: new"}
    done = await planner.commit(files, edits, plugins={"kustomize-*": "kustomize"})
    assert (list_changes(done), done.message) == (["modify ConfigMap/shop/web"], "")


async def test_the_last_source_of_an_object_wins(planner: Planner) -> None:
    sources = [{"repoURL": URL, "path": path} for path in ("apps/web", "override")]
    files = APP | {
        ROOT: manifest("Application", "web", sources=sources),
        "override/a.yml": DEPLOYMENT,
    }
    assert (await planner.commit(files, SCALED)).results[0].has_changes is False


async def test_a_preexisting_problem_names_its_application(planner: Planner) -> None:
    root = application("web", path="apps/web", targetRevison="main")
    done = await planner.commit(APP | {ROOT: root}, SCALED, applicationRows=True)
    (diagnostic,) = done.applications["web"].diagnostics
    assert (diagnostic.is_preexisting, diagnostic.subject) == (True, "Application/default/web")


@pytest.mark.parametrize("files", [{}, {"app/kustomization.yaml": "resources: [web.yaml]"}])
async def test_a_new_file_with_the_name_of_a_chart_fails(planner: Planner, files: Any) -> None:
    """Source: `Discover` in util/app/discovery/discovery.go (Argo CD 3.6.7)."""
    files = files | {ROOT: application(path="app"), "app/web.yaml": DEPLOYMENT}
    done = await planner.commit(files, {"app/myChart.yaml": manifest("ConfigMap", "a")})
    assert "myChart.yaml ends in Chart.yaml" in done.failure
