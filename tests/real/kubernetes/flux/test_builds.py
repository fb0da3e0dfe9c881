"""Plan what Flux builds from a commit, with the real kustomize and helm."""

from pathlib import Path
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.kubernetes.source_agents.directory_agent import DirectoryAgent
from foretell.kubernetes.source_agents.helm_agent import HelmAgent
from foretell.model.results.result import Done, get_facts
from foretell.reasons import Reason
from foretell.system.isolation.sandbox import FunctionSandbox
from foretell.testing.agents import plan_until_done
from tests.support.canary import assert_absent
from tests.support.forges.git_server import serve_git
from tests.support.git import Files, commit_files, run_git
from tests.support.helm.remote import FakeRemote, publish_chart
from tests.support.kubernetes.deployers import OWN_SOURCE, ROOT
from tests.support.kubernetes.gitops import (
    CANARY,
    CHART,
    DEPLOYMENT,
    URL,
    Planner,
    describe_preexisting,
    join_details,
    list_changes,
    list_reasons,
    manifest,
)

OWN_CHART = {
    "spec": {"chart": "charts/web", "sourceRef": OWN_SOURCE, "reconcileStrategy": "Revision"}
}
VALUES = "charts/web/values.yaml"
FROM_SECRET = {"substituteFrom": [{"kind": "Secret", "name": "vars"}]}
PASSWORD = [{"kind": "Secret", "name": "vars", "valuesKey": "A", "targetPath": "db.user"}]


def flux(name: str = "apps", **spec: Any) -> str:
    return manifest("Kustomization", name, **{"sourceRef": OWN_SOURCE, "path": name} | spec)


def config_map(name: str = "web", **data: str) -> str:
    return in_namespace(manifest("ConfigMap", name, data=data))


def in_namespace(text: str) -> str:
    return text.replace("metadata: {", "metadata: {namespace: default, ")


def encrypted(**versions: int) -> str:
    data = {key: f"ENC[AES256_GCM,data:{number},type:str]" for key, number in versions.items()}
    return in_namespace(manifest("Secret", "vars", data=data, sops={"mac": "1"}))


def assert_unchanged(done: Done) -> None:
    assert ([result.has_changes for result in done.results], done.failure) == ([False], "")


def assert_complete(done: Done, *changes: str) -> None:
    assert (list_changes(done), len(done.results), done.failure) == (list(changes), 1, "")


async def test_images_are_merged_field_by_field(planner: Planner) -> None:
    spec: Any = {"images": [{"name": "web", "newName": "mirror.test/web"}], "components": ["../x"]}
    kustomization = "{resources: [web.yaml], images: [{name: web, newTag: '%s'}]}"
    files = {
        ROOT: flux(targetNamespace="shop", ignoreMissingComponents=True, **spec),
        "apps/web.yaml": DEPLOYMENT,
        "apps/kustomization.yaml": kustomization % 1,
    }
    done = await planner.commit(files, {"apps/kustomization.yaml": kustomization % 2})
    assert_complete(done, "modify Deployment/shop/web")
    assert "mirror.test/web:2" in done.results[0].proposed
    component = {"x/kustomization.yaml": "{kind: Component, resources: [a.yaml]}"}
    done = await planner.commit(files, component | {"x/a.yaml": config_map()})
    assert_complete(done, "add ConfigMap/shop/web")


async def test_variables_are_substituted_in_the_text(planner: Planner) -> None:
    disabled = "annotations: {kustomize.toolkit.fluxcd.io/substitute: disabled}, name: script"
    files = {
        ROOT: flux(targetNamespace="shop"),
        "apps/web.yaml": DEPLOYMENT.replace("replicas: 1", "replicas: '${COUNT:=2}'"),
        "apps/script.yaml": config_map("script", a="${a.b}").replace("name: script", disabled),
    }
    root = flux(targetNamespace="shop", postBuild={"substituteStrategy": "Always"})
    done = await planner.commit(files, {ROOT: root})
    assert_complete(done, "modify Deployment/shop/web", "modify Kustomization/default/apps")
    assert "replicas: 2\n" in done.results[0].proposed


@pytest.mark.parametrize(
    ("edits", "reason"),
    [
        (
            {"apps/web.yaml": config_map(a="${OLD}")},
            'ConfigMap/default/web: variable not set (strict mode): "OLD"',
        ),
        ({"apps/web.yaml": manifest("ConfigMap", "web")}, "ConfigMap/web namespace not specified"),
        ({"apps/new.yaml": config_map()}, "ConfigMap/default/web is defined twice"),
        ({"apps/new.yaml": encrypted(A=1)}, "Secret/default/vars is SOPS encrypted"),
        ({"apps/values.yaml": "a: b"}, "failed to decode Kubernetes YAML from apps/values.yaml"),
    ],
    ids=["variable", "namespace", "duplicate", "encrypted", "values"],
)
async def test_a_new_fault_is_an_error_and_an_untouched_one_is_omitted(
    planner: Planner, edits: Files, reason: str
) -> None:
    files = {ROOT: flux(postBuild={"substitute": {"A": "a"}}), "apps/web.yaml": config_map()}
    other = {"apps/other.yaml": config_map("other")}
    done = await planner.commit(files, {**edits, **other})
    assert (list_changes(done), reason in done.failure) == ([], True)
    done = await planner.commit({**files, **edits}, other)
    assert_complete(done, "add ConfigMap/default/other")
    assert reason not in describe_preexisting(done)


async def test_another_fault_of_a_tolerated_kind_has_a_conditional_note(planner: Planner) -> None:
    files = {
        ROOT: flux(postBuild={"substitute": {"A": "a"}}),
        "apps/a.yaml": config_map(a="${OLD}"),
    }
    done = await planner.commit(files, {"apps/b.yaml": config_map("b", a="${NEW}")})
    note = describe_preexisting(done)
    assert "depending on its version, Flux may refuse" in note
    assert '"NEW"' in note
    assert '"OLD"' not in note


async def test_only_the_application_with_an_old_fault_has_its_note(planner: Planner) -> None:
    files = {
        ROOT: "\n---\n".join((flux(postBuild={"substitute": {"A": "a"}}), flux("jobs"))),
        "apps/web.yaml": config_map(a="${OLD}"),
        "jobs/a.yaml": config_map("a"),
    }
    edits = {"apps/web.yaml": config_map(a="${OLD}", b="b"), "jobs/c.yaml": config_map("c")}
    applications = (await planner.commit(files, edits, applicationRows=True)).applications
    notes = {
        name: join_details(application, Reason.NOTE, preexisting=True)
        for name, application in applications.items()
    }
    assert [name for name, note in notes.items() if note] == ["apps"]
    assert '"OLD"' in notes["apps"]


async def test_a_field_that_the_crd_lacks_is_an_error_only_if_it_is_new(planner: Planner) -> None:
    files = {ROOT: flux(), "apps/web.yaml": config_map()}
    typo = {ROOT: flux(targetNamspace="shop")}
    assert "spec.targetNamspace: field not declared" in (await planner.commit(files, typo)).failure
    done = await planner.commit(files | typo, {"apps/web.yaml": config_map(a="b")})
    assert (done.failure, done.results[0].has_changes) == ("", None)


async def test_a_custom_kind_without_a_namespace_is_cluster_scoped(planner: Planner) -> None:
    custom = {"apps/a.yaml": "{apiVersion: acme.test/v1, kind: Pool, metadata: {name: a}}"}
    files = {ROOT: flux(), "apps/web.yaml": config_map()}
    assert_complete(await planner.commit(files, custom), "add Pool/a")
    done = await planner.commit(files | custom | {ROOT: flux(targetNamespace="a")}, {ROOT: flux()})
    assert not any("Pool" in change for change in list_changes(done))
    assert "Pool/a" in join_details(done, Reason.CLUSTER_DATA)


async def test_too_large_variables_are_an_error(planner: Planner) -> None:
    edits = {
        ROOT: flux(postBuild={"substitute": {"A": "a" * 200_000}}),
        "apps/web.yaml": config_map(a="${A}" * 5000),
    }
    assert "expand to more than 2 MiB" in (await planner.commit({ROOT: ""}, edits)).failure


async def test_the_kustomization_of_the_planned_path_replaces_it(planner: Planner) -> None:
    root = flux("cluster", postBuild={"substitute": {"STAGE": "prod"}})
    files = {
        ROOT: in_namespace(root + flux("till", path="apps/${STAGE}")),
        "apps/prod/web.yaml": config_map(a="1"),
    }
    done = await planner.commit(files, {"apps/prod/web.yaml": config_map(a="2")})
    assert_complete(done, "modify ConfigMap/default/web")
    assert done.message == ""
    hidden = {ROOT: in_namespace(root), "cluster/a.json": config_map("hidden")}
    done = await planner.commit({"cluster/b.yaml": config_map()}, hidden)
    assert list_reasons(done) == [(Reason.TIMING, "Kustomization/default/cluster")]


SOPS = {
    ROOT: flux(postBuild=FROM_SECRET) + flux("vars", decryption={"provider": "sops"}),
    "vars/vars.yaml": encrypted(A=1, B=1),
    "apps/web.yaml": config_map("a", host="web.${A}") + config_map("b", host="${B}"),
}


@pytest.mark.parametrize("plans_all", [False, True])
async def test_an_unchanged_secret_is_not_unknown(planner: Planner, plans_all: bool) -> None:
    new_keys = {"vars/vars.yaml": SOPS["vars/vars.yaml"].replace('"mac": "1"', '"mac": "2"')}
    assert_unchanged(await planner.commit(SOPS, new_keys, plans_all=plans_all))
    edits = {"apps/new.yaml": config_map("new", host="api.${A}", size="${SIZE:=small}")}
    done = await planner.commit(SOPS, edits, plans_all=plans_all)
    assert_complete(done, "add ConfigMap/default/new")
    assert "host: api.${A}\n  size: small" in done.results[0].proposed


async def test_variables_artifacts_and_templates_work_in_child_processes(planner: Planner) -> None:
    release = manifest("HelmRelease", "web", chart=OWN_CHART, valuesFrom=PASSWORD)
    files = CHART | SOPS | TENANTS | {"cluster/more.yaml": release + resource_set("red")}
    edits = {"vars/vars.yaml": encrypted(A=2, B=1), ".sourceignore": "values.yaml"}
    async with FunctionSandbox(max_processes=1) as isolation:
        planner = replace(planner, tools=replace(planner.tools, isolation=isolation))
        done = await planner.commit(files, edits | {"tenants/red/b.yaml": "a: b"})
    assert "Secret/default/vars" in join_details(done, Reason.HIDDEN_VALUE, "ConfigMap/default/a")
    assert "failed to decode Kubernetes YAML from tenants/red/b.yaml" in done.failure


async def test_a_mandatory_rule_cannot_evaluate_a_new_use_of_a_secret(planner: Planner) -> None:
    async def plan(**data: str) -> Done:
        edits = {"apps/web.yaml": config_map("a", host="web.${A}", **data)}
        context = planner.make_context(SOPS, edits, path="cluster")
        context = replace(context, has_mandatory_rules=True)
        return (await plan_until_done(DirectoryAgent(planner.tools), context))[0]

    assert (await plan(role="view")).message == ""
    assert "Secret/default/vars" in join_details(await plan(role="${A}"), Reason.NEW_USE)


async def test_only_the_users_of_a_changed_key_are_unknown(planner: Planner) -> None:
    child = flux("child", postBuild={"substitute": {"HOST": "api.${A}"}})
    files = SOPS | {"apps/child.yaml": in_namespace(child)}
    files["child/c.yaml"] = config_map("c", host="${HOST^^}") + config_map("d")
    done = await planner.commit(files, {"vars/vars.yaml": encrypted(A=2, B=1)})
    assert list_changes(done) == ["modify Secret/default/vars"]
    users = ["ConfigMap/default/a", "ConfigMap/default/c", "Kustomization/default/child"]
    assert list_reasons(done) == [(Reason.HIDDEN_VALUE, user) for user in users]
    (note,) = done.message.splitlines()
    assert "Secret/default/vars" in note


async def test_a_secret_outside_of_git_matters_only_to_a_new_use(planner: Planner) -> None:
    files = SOPS | {ROOT: flux(postBuild=FROM_SECRET)}
    done = await planner.commit(files, {"apps/new.yaml": config_map("new")})
    assert_complete(done, "add ConfigMap/default/new")
    done = await planner.commit(files, {"apps/new.yaml": config_map("new", a="${C:=c}")})
    assert "Secret/default/vars" in join_details(done, Reason.HIDDEN_VALUE, "ConfigMap/default/new")


async def test_an_optional_object_is_found_in_a_later_source(planner: Planner) -> None:
    optional = {"substituteFrom": [{"kind": "ConfigMap", "name": "sizes", "optional": True}]}
    files = {
        ROOT: flux(postBuild=optional) + flux("late", postBuild=FROM_SECRET),
        "late/sizes.yaml": config_map("sizes", SIZE="large"),
        "apps/web.yaml": config_map(),
    }
    done = await planner.commit(files, {"apps/web.yaml": config_map(a="${SIZE:=small}")})
    assert_complete(done, "modify ConfigMap/default/web")
    assert "a: large" in done.results[0].proposed


async def test_a_release_is_rendered_with_a_placeholder(planner: Planner) -> None:
    secret = manifest("Secret", "vars", stringData={"A": CANARY})
    release = manifest("HelmRelease", "web", chart=OWN_CHART, valuesFrom=PASSWORD)
    files = CHART | {ROOT: secret + release}
    done = await planner.commit(files, {VALUES: "a: new"})
    assert_complete(done, "modify ConfigMap/default/web")
    assert "user: placeholder-for-db-user" in done.results[0].proposed
    assert_absent(CANARY, repr(done))
    overridden = {VALUES: CHART[VALUES].replace("a: chart", "db: {user: x}, a: chart")}
    assert_unchanged(await planner.commit(files, overridden))
    done = await planner.commit(files, {ROOT: secret.replace(CANARY, "other") + release})
    users = ["ConfigMap/default/web", "HelmRelease/default/web"]
    assert list_reasons(done) == [(Reason.HIDDEN_VALUE, user) for user in users]
    assert "Secret/default/vars" in join_details(done, Reason.HIDDEN_VALUE)


@pytest.mark.parametrize(
    "template",
    [
        '{{ if eq .Values.db.user "admin" }}' + config_map("a") + "{{ end }}",
        "{{ fail .Values.db.user }}",
    ],
    ids=["branch", "error"],
)
async def test_a_placeholder_causes_no_error_and_hides_no_change(
    planner: Planner, template: str
) -> None:
    files = CHART | {ROOT: manifest("HelmRelease", "web", chart=OWN_CHART, valuesFrom=PASSWORD)}
    done = await planner.commit(files, {"charts/web/templates/new.yaml": template})
    assert not done.failure
    assert done.results[0].has_changes is None or get_facts(done).unseen_files


async def test_an_ignored_file_is_not_deployed(planner: Planner) -> None:
    files = CHART | {
        ROOT: flux() + manifest("HelmRelease", "chart", chart=OWN_CHART),
        "apps/web.yaml": config_map(),
        "apps/draft.yaml": config_map("draft"),
        "charts/web/templates/draft.yaml": config_map("template"),
    }
    ignore = {".sourceignore": "draft.yaml"}
    done = await planner.commit(files, ignore)
    assert_complete(done, "delete ConfigMap/default/draft", "delete ConfigMap/default/template")
    assert done.changed_files == (".sourceignore",)
    edits = dict.fromkeys(["apps/draft.yaml", "charts/web/templates/draft.yaml"], config_map("x"))
    assert_unchanged(await planner.commit(files | ignore, edits))


async def test_an_included_directory_is_part_of_the_source(planner: Planner) -> None:
    include = [{"repository": {"name": "library"}, "fromPath": "base", "toPath": "vendor/web"}]
    files = {
        ROOT: flux()
        + manifest("GitRepository", "flux-system", url=URL, include=include)
        + manifest("GitRepository", "library", url=URL),
        "apps/kustomization.yaml": "resources: [../vendor/web/web.yaml]",
        "base/web.yaml": config_map(a="1"),
    }
    assert not (await planner.commit(files, {"README.md": ""})).is_affected
    done = await planner.commit(files, {"base/web.yaml": config_map(a="2")})
    assert_complete(done, "modify ConfigMap/default/web")
    assert (done.changed_files, done.results[0].resources[0].file) == (("base/web.yaml",), ROOT)


async def test_values_files_replace_the_defaults_of_a_chart(planner: Planner) -> None:
    names = {"valuesFiles": ["prod.yaml", "missing.yaml"], "ignoreMissingValuesFiles": True}
    chart = {"spec": OWN_CHART["spec"] | names}
    files = CHART | {ROOT: manifest("HelmRelease", "web", chart=chart), "prod.yaml": "e: one"}
    assert_unchanged(await planner.commit(files, {VALUES: "a: new"}))
    done = await planner.commit(files, {"missing.yaml": "f: two"})
    assert "data:\n  e: one\n  f: two\nkind" in done.results[0].proposed


async def test_a_values_file_of_a_packed_chart_must_exist(
    planner: Planner, remote: FakeRemote, archive: Path
) -> None:
    publish_chart(remote, archive)
    source = {"kind": "HelmRepository", "name": "charts"}

    def make_root(*names: str) -> Files:
        chart = {"spec": {"chart": "web", "sourceRef": source, "valuesFiles": names}}
        repository = manifest("HelmRepository", "charts", url=remote.url)
        return {ROOT: repository + manifest("HelmRelease", "web", chart=chart)}

    edits = make_root("values.yaml", "values.yaml")
    done = await planner.commit(make_root(), edits, allowedSources=[remote.url])
    assert_complete(done, "modify HelmRelease/default/web")
    done = await planner.commit(make_root(), make_root("x.yaml"), allowedSources=[remote.url])
    assert "no values file found at path 'x.yaml'" in done.failure


async def test_hooks_can_skip_the_post_renderers(planner: Planner) -> None:
    hook = config_map("hook").replace("name:", "annotations: {helm.sh/hook: pre-upgrade}, name:")
    patch = {"target": {"kind": "ConfigMap"}, "patch": "- {op: add, path: /data/e, value: f}"}
    spec: Any = {"chart": OWN_CHART, "postRenderers": [{"kustomize": {"patches": [patch]}}]}
    files = CHART | {ROOT: manifest("HelmRelease", "web", **spec)}
    edits = {ROOT: manifest("HelmRelease", "web", postRenderStrategy="nohooks", **spec)}
    done = await planner.commit(files | {"charts/web/templates/hook.yaml": hook}, edits)
    assert_complete(done, "modify ConfigMap/default/hook", "modify HelmRelease/default/web")


def resource_set(*teams: str, **spec: Any) -> str:
    tenant = {
        "apiVersion": "kustomize.toolkit.fluxcd.io/v1",
        "kind": "Kustomization",
        "metadata": {"name": "<< inputs.team | slugify >>", "namespace": "default"},
        "spec": {"path": "tenants/<< lower inputs.team >>", "sourceRef": OWN_SOURCE},
    }
    inputs = [{"team": team, "tags": {"a": 1}} for team in teams]
    return manifest("ResourceSet", "tenants", **{"inputs": inputs, "resources": [tenant]} | spec)


TENANTS = {f"tenants/{team}/a.yaml": config_map(team) for team in ("red", "blue")}


async def test_a_resource_set_is_rendered_and_followed(planner: Planner) -> None:
    files = TENANTS | {ROOT: resource_set("Red", "Blue")}
    assert_complete(
        await planner.commit(files, {ROOT: resource_set("Red")}),
        "delete ConfigMap/default/blue",
        "delete Kustomization/default/blue",
        "modify ResourceSet/default/tenants",
    )
    done = await planner.commit(files, {"tenants/red/a.yaml": config_map("red", a="b")})
    assert_complete(done, "modify ConfigMap/default/red")


async def test_the_template_of_a_resource_set_is_a_go_template(planner: Planner) -> None:
    template = config_map("<< inputs.provider.name >>", a="{{ b }}") + (
        "<<- range $key, $value := inputs.tags >>\n<< $key >>: << addf 0.5 $value >><< end >>\n"
        'spec: << inputs.tags | toYaml | nindent 2 >><< if false >><< inputs.x >><< end ->>c: ">>"'
    )
    root = resource_set("red", "blue", resources=[], resourcesTemplate=template)
    done = await planner.commit({ROOT: ""}, {ROOT: root})
    assert_complete(done, "add ConfigMap/default/tenants", "add ResourceSet/default/tenants")
    assert "a: 1.5\n" in done.results[0].proposed
    assert "a: '{{ b }}'" in done.results[0].proposed
    done = await planner.commit({ROOT: root}, {ROOT: root.replace("if false", "if true")})
    assert 'map has no entry for key "x"' in done.failure


@pytest.mark.parametrize(
    ("root", "reason", "name"),
    [
        (resource_set(inputsFrom=[{"name": "a"}]), Reason.UNSUPPORTED, "spec.inputsFrom"),
        (
            flux(path="./", sourceRef={**OWN_SOURCE, "name": "all"}),
            Reason.MISSING_SOURCE,
            "GitRepository/default/all",
        ),
        (
            flux(path="./")
            + manifest("GitRepository", "flux-system", url=URL, ref={"future": "*"}),
            Reason.UNKNOWN_FIELD,
            "spec.ref.future",
        ),
    ],
    ids=["inputs", "undefined source", "unsupported source"],
)
async def test_a_deployer_that_cannot_be_rendered_may_read_its_paths(
    planner: Planner, root: str, reason: Reason, name: str
) -> None:
    done = await planner.commit(TENANTS | {ROOT: root}, {"tenants/red/a.yaml": config_map()})
    assert done.results[0].has_changes is None
    assert name in join_details(done, reason)


async def test_an_object_that_deploys_with_another_tool_is_unknown(planner: Planner) -> None:
    chart = "{apiVersion: helm.cattle.io/v1, kind: HelmChart, metadata: {name: a}, spec: {b: %d}}"
    assert not (await planner.commit({ROOT: chart % 1}, {"README.md": ""})).is_affected
    done = await planner.commit({ROOT: chart % 1}, {ROOT: chart % 2})
    assert list_reasons(done) == [(Reason.UNSUPPORTED, "HelmChart/default/a")]


async def test_a_chart_sees_the_apis_of_its_cluster(planner: Planner) -> None:
    template = """
        {{- if not (.Capabilities.APIVersions.Has "acme.test/v1") }}{{ fail "no CRD" }}{{ end -}}
        {{- $kinds := list "acme.test/v1/Probe" "acme.test/v2" "batch/v1/CronJob" -}}
        {apiVersion: v1, kind: ConfigMap, metadata: {name: web}, data: {a: {{ .Values.a }}
        {{- range append $kinds "resource.k8s.io/v1/DeviceClass" -}}
        -{{ $.Capabilities.APIVersions.Has . }}{{ end }} } }"""
    crd = """{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
        metadata: {name: probes.acme.test}, spec: {group: acme.test, names: {kind: Probe},
        versions: [{name: v1, served: true, schema: {openAPIV3Schema: {}}}, {name: v2}]}}"""
    source = {"kind": "GitRepository", "name": "flux-system"}
    chart = {"spec": {"chart": "charts/web", "sourceRef": source}}
    crds = manifest("Kustomization", "crds", path="crds", sourceRef=source)
    before, after = (
        {"cluster/web.yaml": manifest("HelmRelease", "web", chart=chart, values={"a": value})}
        for value in ("old", "new")
    )
    files = {
        **CHART,
        "charts/web/templates/values.yaml": template,
        "crds/probe.yaml": crd,
        **before,
    }
    done = await planner.commit({**files, "cluster/crds.yaml": crds}, after, kubeVersion="1.33")
    assert "a: new-true-false-true-false" in done.results[0].proposed
    installed = await planner.commit(
        {**files, "cluster/web.yaml": None, "cluster/c.yaml": crds}, after
    )
    assert "a: new-true-false-true-true" in installed.results[0].proposed
    assert "`apiVersions`" in join_details(await planner.commit(files, after), Reason.OLD_ERROR)


async def test_a_new_lookup_is_a_finding(planner: Planner) -> None:
    edits = {"charts/web/templates/a.yaml": '{{ if lookup "v1" "Node" "" "" }}{{ end }}'}
    done = await planner.commit(CHART, edits, HelmAgent, chart="charts/web")
    assert [finding.check for finding in done.results[0].findings] == ["asks-cluster"]


@pytest.mark.parametrize("name", ["stable", "v1.2.3"])
async def test_a_branch_is_not_a_tag_of_the_same_name(planner: Planner, name: str) -> None:
    repository = planner.directory / "acme/base"
    commit_files(repository, {"app/a.yaml": config_map("tagged")}, tag=name)
    commit_files(repository, {"app/a.yaml": config_map("newest")})
    run_git(repository, "branch", name)

    with serve_git(planner.directory) as server:
        url = f"{server}/acme/base"
        source = {"kind": "GitRepository", "name": "base"}
        app = manifest(
            "Kustomization", "app", path="app", sourceRef=source, targetNamespace="default"
        )
        base, head = (
            {ROOT: manifest("GitRepository", "base", url=url, ref={key: name}) + app}
            for key in ("tag", "branch")
        )
        done = await planner.commit(base, head, allowedSources=[url])

    assert "add ConfigMap/default/newest" in list_changes(done)
