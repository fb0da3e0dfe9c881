"""The agents `kustomize` and `manifests` with the real tools."""

import asyncio
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.diff import compare
from foretell.kubernetes.source_agents.directory_agent import KustomizeAgent
from foretell.model.inputs.inventory import CompareSettings, IgnoreEntry
from foretell.model.plan import CommitRef
from foretell.reasons import Reason
from foretell.system.isolation.sandbox import FunctionSandbox
from foretell.system.settings import make_settings
from foretell.testing.agents import (
    AgentCase,
    AgentContract,
    agent_tools,
    make_context,
    make_side,
    plan_until_done,
)
from foretell.text.yaml import dump
from tests.support.canary import assert_absent
from tests.support.forges.git_server import serve_git
from tests.support.git import commit_files, write_files
from tests.support.kubernetes.gitops import (
    CANARY,
    CHART,
    DEPLOYMENT,
    OVERLAY,
    SCALED,
    Planner,
    list_changes,
    list_reasons,
    manifest,
)
from tests.support.notes import list_notes

KUSTOMIZATION = "overlays/production/kustomization.yaml"
PATCH = "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {%s}}"
PLUGIN = "{apiVersion: builtin, kind: %s, metadata: {name: x}, %s}"
REFERENCES = [
    "bases: ['@']",
    "Bases: ['@']",
    "components: ['@']",
    "crds: ['@']",
    "configurations: ['@']",
    "openapi: {path: '@'}",
    "patches: [{PATH: '@'}]",
    "patchesJson6902: [{path: '@'}]",
    "patchesStrategicMerge: ['@']",
    "replacements: [{path: '@'}]",
    "configMapGenerator: [{name: x, files: ['key=@']}]",
    "configMapGenerator: [{name: x, env: '@'}]",
    "secretGenerator: [{name: x, envs: ['@']}]",
    "generators: ['@']",
    "validators: ['@']",
    'transformers: ["{}"]'.format(PLUGIN % ("PatchTransformer", "path: '@'")),
    'transformers: ["{}"]'.format(PLUGIN % ("PatchStrategicMergeTransformer", "paths: ['@']")),
    "helmCharts: [{name: x, valuesFile: '@'}]",
    'generators: ["{}"]'.format(
        PLUGIN % ("HelmChartInflationGenerator", "name: x, valuesFile: '@'")
    ),
]
"""Every field that names a file or a directory, with `@` in its place."""


def extend_overlay(text: str) -> dict[str, str]:
    return {KUSTOMIZATION: f"{OVERLAY[KUSTOMIZATION]}\n{text}"}


class TestContract(AgentContract):
    @pytest.fixture
    def case(self, planner: Planner) -> AgentCase:
        edits = {"base/web.yaml": manifest("ConfigMap", "web", data={"text": "${word}"})}
        substitute = {"word": {"env": "PASSWORD"}}
        return AgentCase(
            KustomizeAgent(planner.tools),
            planner.make_context(OVERLAY, edits, path="base", substitute=substitute),
            planner.make_context(OVERLAY, {}, path="overlays"),
            (CANARY,),
        )


async def test_a_change_in_a_base_names_its_file(planner: Planner) -> None:
    (change,) = (await planner.kustomize(OVERLAY, SCALED)).results[0].resources
    assert (change.title, change.file) == ("Deployment/shop/web", "base/web.yaml")
    assert "+  replicas: 2" in change.diff
    assert (await planner.kustomize(OVERLAY, {})).results[0].has_changes is False


@pytest.mark.parametrize("tool", ["kustomize", "kubectl"])
async def test_the_copy_builds_the_same_as_the_original(tool, real_tool, tmp_path) -> None:
    files = OVERLAY | {
        "tls/kustomization.yaml": "kind: Component\ncommonAnnotations: {tls: 'on'}",
        "overlays/production/patch.yaml": PATCH % "replicas: 3",
        "overlays/production/config/app.ini": "größe = 1\n",
        "overlays/production/app.env": "A=1\n",
        "plugins/kustomization.yaml": "resources: [inner]",
        "plugins/inner/kustomization.yaml": "resources: [patch.yaml]",
        "plugins/inner/patch.yaml": PLUGIN % ("PatchTransformer", "path: ready.yaml"),
        "overlays/production/ready.yaml": PATCH % "minReadySeconds: 5",
        "overlays/production/prefix.yaml": PLUGIN
        % ("PrefixTransformer", "prefix: eu-, fieldSpecs: [{path: metadata/name}]"),
    }
    files |= extend_overlay(f"""
components: [../../tls]
patches: [{{path: patch.yaml}}]
patchesStrategicMerge: ["{PATCH % "paused: true"}"]
transformers: [prefix.yaml, ../../plugins]
images: [{{name: web, newTag: "1.10"}}]
configMapGenerator: [{{name: app, files: [config/app.ini, other=app.env], envs: [app.env]}}]
""")
    write_files(tmp_path / "original", files)
    command = [real_tool("kustomize"), "build", tmp_path / "original/overlays/production"]
    expected = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    settings = make_settings(kustomize=real_tool(tool), cache_dir=tmp_path / "cache")
    async with agent_tools(settings) as tools:
        done = await Planner(tools, tmp_path).kustomize(files, {})
    assert done.results[0].proposed == compare("", expected).head


async def test_the_config_sets_values_for_each_target(planner: Planner) -> None:
    done = await planner.kustomize(
        OVERLAY | extend_overlay("commonAnnotations: {note: '${stage} ${HOME}'}"),
        {},
        images=["web=registry.test:5000/web:{{ version.tag }}"],
        kustomization={"nameSuffix": "-{{ resource.name }}"},
        substitute={"stage": "{{ environment.name }}"},
    )
    for text in ("registry.test:5000/web:v1", "name: web-eu-1", "production ${HOME}"):
        assert text in done.results[0].proposed


async def test_the_images_of_the_config_do_not_hide_the_tag_of_an_overlay(planner: Planner) -> None:
    """`kustomize edit set image` sorts the entries, so the one for `web` is applied last."""

    def rename(tag: str) -> dict[str, str]:
        return extend_overlay(f"images: [{{name: web, newName: a.test/web, newTag: {tag}}}]")

    done = await planner.kustomize(OVERLAY | rename("v1"), rename("v2"), images=["a.test/web:v9"])

    assert list_changes(done) == ["modify Deployment/shop/web"]
    assert "image: a.test/web:v2" in done.results[0].proposed


async def test_the_images_of_the_config_apply_last_to_plain_manifests(planner: Planner) -> None:
    done = await planner.commit(
        {},
        {"app/web.yaml": DEPLOYMENT},
        path="app",
        kustomization={"images": [{"name": "web", "newName": "a.test/web", "newTag": "v1"}]},
        images=["web=*:v2"],
    )

    assert "image: a.test/web:v2" in done.results[0].proposed


async def test_ignored_differences_are_no_changes(planner: Planner) -> None:
    settings = CompareSettings(ignore=(IgnoreEntry(pointers=("/spec/replicas",)),))
    context = replace(planner.make_context(OVERLAY, SCALED, path="base"), compare=settings)
    (result,) = (await plan_until_done(KustomizeAgent(planner.tools), context))[0].results
    assert (result.has_changes, result.suppressed) == (False, 1)


async def test_helm_charts_are_rendered_and_transformed_in_child_processes(
    planner: Planner,
) -> None:
    files = OVERLAY | CHART | {"overlays/production/values.yaml": "{b: file, c: file}"}
    files["charts/web/templates/random.yaml"] = manifest(
        "ConfigMap", "random", data={"id": "{{ uuidv4 }}"}
    )
    files |= extend_overlay(
        "helmGlobals: {chartHome: ../../charts}\nhelmCharts:\n"
        "- {name: web, releaseName: api, valuesFile: values.yaml, valuesInline: {c: inline}}"
    )
    async with FunctionSandbox(max_processes=1) as isolation:
        planner = replace(planner, tools=replace(planner.tools, isolation=isolation))
        done = await planner.kustomize(files, {"charts/web/values.yaml": "{a: new, b: new}"})
    assert [c for c in list_changes(done) if "no-op" not in c] == ["modify ConfigMap/default/api"]
    assert "a: new\n  b: file\n  c: inline" in done.results[0].proposed


CHART_IN_BASE = CHART | {
    "base/kustomization.yaml": (
        "resources: [web.yaml]\nhelmGlobals: {chartHome: ../charts}\n"
        "helmCharts: [{name: web, releaseName: a, valuesMerge: merge, valuesInline: {a: x, e: z}}]"
    ),
    "charts/web/templates/a.yaml": manifest(
        "ConfigMap", "b", data={"a": "{{ .Release.Namespace }}"}
    ),
}
CHART_GENERATOR = CHART_IN_BASE | {
    "base/kustomization.yaml": "resources: [web.yaml]\ngenerators: [chart.yaml]",
    "base/chart.yaml": PLUGIN
    % ("HelmChartInflationGenerator", "name: web, releaseName: a, chartHome: ../charts"),
}
ANNOTATED = {
    KUSTOMIZATION: OVERLAY[KUSTOMIZATION]
    + "\nbuildMetadata: [originAnnotations, transformerAnnotations]",
    "base/kustomization.yaml": "resources: [web.yaml]\nconfigMapGenerator: [{name: a}]",
}


@pytest.mark.parametrize(
    ("tool", "files"),
    [
        ("kustomize", CHART_IN_BASE),
        ("kubectl", CHART_IN_BASE),
        ("kustomize", ANNOTATED),
        ("kustomize", CHART_GENERATOR),
        ("kubectl", CHART_GENERATOR),
    ],
    ids=["charts in 5.8", "charts in 5.7", "buildMetadata", "generator in 5.8", "generator in 5.7"],
)
async def test_the_output_is_that_of_the_installed_kustomize(
    real_tool: Callable[[str], Path], tmp_path: Path, tool: str, files: dict[str, str]
) -> None:
    kustomize, helm, files = real_tool(tool), real_tool("helm3"), OVERLAY | files
    write_files(tmp_path / "repository", files)
    command = [kustomize, "build" if tool == "kustomize" else "kustomize", "overlays/production"]
    command += ["--enable-helm", f"--helm-command={helm}", "--load-restrictor=LoadRestrictionsNone"]
    output = await asyncio.to_thread(subprocess.check_output, command, cwd=tmp_path / "repository")
    settings = make_settings(helm=helm, kustomize=kustomize, cache_dir=tmp_path / "cache")
    async with agent_tools(settings) as tools:
        done = await Planner(tools, tmp_path).kustomize(files, {})

    expected = list(yaml.safe_load_all(output))
    for item in expected:
        item["metadata"].setdefault("namespace", "default")
    assert done.results[0].has_changes is False
    assert sorted(yaml.safe_load_all(done.results[0].proposed), key=dump) == sorted(
        expected, key=dump
    )


@pytest.mark.parametrize("field", [*REFERENCES, "helmCharts: [{name: '@'}]"])
async def test_no_field_leads_out_of_the_repository(planner: Planner, field: str) -> None:
    outside = planner.directory / "outside.yaml"
    outside.write_text(DEPLOYMENT)
    links = {"overlays/production/link": outside, "overlays/production/charts/link": outside}
    for path in (str(outside), "../../../../outside.yaml", "link"):
        with pytest.raises(AgentRejected, match="leads outside the repository"):
            await planner.kustomize(OVERLAY, {**links, **extend_overlay(field.replace("@", path))})


@pytest.mark.parametrize(
    "field",
    [
        *(field.replace("@", f"http://me:{CANARY}@127.0.0.1:1/x") for field in REFERENCES),
        "bases: ['file:///srv/other.git']",
        "generators: ['{apiVersion: viaduct.ai/v1, kind: ksops}']",
        "generators: ['{apiVersion: builtin, kind: HelmChartInflationGenerator}']",
        "transformers: [.]",
        "helmChartInflationGenerator: [{helmBin: /bin/sh}]",
        "helmCharts: [{name: web, repo: 'http://127.0.0.1:1'}]",
    ],
)
async def test_addresses_and_plugins_are_unknown(planner: Planner, field: str) -> None:
    done = await planner.kustomize(OVERLAY, extend_overlay(field))
    assert (done.results[0].has_changes, list_changes(done)) == (None, [])
    reasons = {reason for reason, _ in list_reasons(done)}
    assert reasons & {Reason.NOT_ALLOWED, Reason.UNSUPPORTED, Reason.PLUGIN}
    assert list_notes(done) == (), "no note may claim that all objects are deleted"
    assert_absent(CANARY, repr(done))


async def test_changes_next_to_a_remote_base_are_shown(planner: Planner) -> None:
    files = OVERLAY | extend_overlay("bases: ['http://127.0.0.1:1/base']")
    done = await planner.kustomize(files, {"base/web.yaml": manifest("Service", "web")})
    assert list_changes(done) == ["add Service/shop/web", "delete Deployment/shop/web"]
    assert [result.kind for result in done.results] == ["manifest", "unrendered"]


async def test_a_patch_cannot_choose_the_file_of_a_change(planner: Planner) -> None:
    edits = extend_overlay(
        "commonAnnotations: {a: b, config.kubernetes.io/origin: 'path: file-0123'}"
    )
    (change,) = (await planner.kustomize(OVERLAY, edits)).results[0].resources
    assert change.file == ""


@pytest.mark.parametrize(
    ("field", "message"),
    [
        ("bases: [missing]", "overlays/production/missing doesn't exist"),
        ("bases: [.]", "includes itself"),
        ("bases: base", "kustomization.yaml: bases: expected a list"),
        ("secretGenerator: [{file\u017f: [x]}]", "unknown field"),
        ("bases: [../../base]", "already registered id: Deployment"),
        (f"secretGenerator: [{{name: x, literals: [a={CANARY}, b]}}]", "literal sources"),
        (f"patches: [{{patch: 'stringData: {CANARY}'}}]", "unable to parse"),
        ("helmCharts: [{name: web, releaseName: --post-renderer=sh}]", "releaseName"),
    ],
)
async def test_errors_have_a_reason_and_no_secret(planner: Planner, field, message) -> None:
    with pytest.raises(AgentRejected, match=message) as error:
        await planner.kustomize(OVERLAY, extend_overlay(field))
    assert CANARY not in error.value.message
    assert "foretell-process" not in error.value.message


async def test_errors_are_masked_with_the_names_of_each_plan(planner: Planner) -> None:
    replacement = {
        "source": {
            "kind": "ConfigMap",
            "fieldPath": "data.greeting",
            "options": {"delimiter": "/", "index": 1},
        },
        "targets": [{"select": {"kind": "ConfigMap"}}],
    }
    files = {
        "app/kustomization.yaml": "resources: [web.yaml]",
        "app/web.yaml": manifest("ConfigMap", "web", data={"greeting": CANARY}),
    }
    edits = {
        "app/kustomization.yaml": dump({"resources": ["web.yaml"], "replacements": [replacement]})
    }
    context = planner.make_context(files, edits, path="app")

    async def get_error(settings: CompareSettings) -> str:
        with pytest.raises(AgentRejected, match="out of bounds") as error:
            await plan_until_done(KustomizeAgent(planner.tools), replace(context, compare=settings))
        return error.value.message

    # Concurrent plans share a run of kustomize, and its error, if their cache keys are equal.
    plain, masked = await asyncio.gather(
        get_error(CompareSettings()), get_error(CompareSettings(mask_names=("greeting",)))
    )
    assert CANARY in plain
    assert CANARY not in masked


async def test_a_directory_of_manifests_is_read_with_its_subdirectories(planner: Planner) -> None:
    files = {"cluster/web.yaml": DEPLOYMENT, "cluster/values.yaml": "replicas: 1"}
    edits = {
        "cluster/web.yaml": None,
        "cluster/db/secret.yml": manifest("Secret", "db", stringData={"word": CANARY}),
        "cluster/drafts/service.yaml": manifest("Service", "web"),
    }
    done = await planner.manifests(files, edits, namespace="shop", exclude=["drafts"])
    assert list_changes(done) == ["add Secret/shop/db", "delete Deployment/shop/web"]
    assert done.results[0].resources[0].file == "cluster/db/secret.yml"
    assert_absent(CANARY, repr(done))


async def test_no_link_leads_out_of_a_directory_of_manifests(planner: Planner) -> None:
    with pytest.raises(AgentRejected, match="leads outside the repository"):
        await planner.manifests({"cluster/hosts.yaml": Path("/etc/hosts")}, {})


async def test_a_second_definition_does_not_hide_a_change(planner: Planner) -> None:
    files = {"cluster/a.yaml": DEPLOYMENT, "cluster/b.yaml": DEPLOYMENT}
    done = await planner.manifests(files, {"cluster/a.yaml": SCALED["base/web.yaml"]})
    assert done.results[0].has_changes is None
    assert (Reason.SEVERAL_DEFINITIONS, "Deployment/default/web") in list_reasons(done)


@pytest.mark.parametrize(("repository", "file"), [("fleet", "base/web.yaml"), ("other", "")])
async def test_a_server_plans_two_versions_from_git(planner: Planner, repository, file) -> None:
    commit_files(planner.directory / "acme/fleet", OVERLAY, tag="v1")
    commit_files(planner.directory / "acme/fleet", SCALED, tag="v2")
    with serve_git(planner.directory) as url:
        config = {"path": "base", "repoURL": f"{url}/acme/fleet", "revision": "{{ version.tag }}"}
        current, proposed = (make_side(config, tag=tag) for tag in ("v1", "v2"))
        context = make_context("kustomize", current=current, proposed=proposed)
        head = CommitRef(owner="acme", repo=repository, sha="a" * 40)
        done, _ = await plan_until_done(
            KustomizeAgent(planner.tools), replace(context, github=head)
        )
    assert [change.file for change in done.results[0].resources] == [file]


async def test_an_edit_of_a_chart_affects_its_generator(planner: Planner) -> None:
    edits = {"charts/web/templates/new.yaml": manifest("ConfigMap", "new, namespace: shop")}
    done = await planner.kustomize(OVERLAY | CHART_GENERATOR, edits)
    assert (list_changes(done), list_reasons(done)) == (["add ConfigMap/shop/new"], [])
