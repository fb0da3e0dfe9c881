"""The agent `helmfile` with the real helmfile and helm."""

import asyncio
import json
import shutil
import socket
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from foretell.frozen import replace
from foretell.kubernetes.helmfile import agent
from foretell.kubernetes.helmfile import inputs as helmfile_inputs
from foretell.kubernetes.helmfile.agent import HelmfileAgent
from foretell.kubernetes.helmfile.build import Build, build_helmfile
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import CompareSettings
from foretell.model.plan import PlanId
from foretell.reasons import Reason
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools, plan_until_done
from tests.support.git import Files, write_files
from tests.support.kubernetes.gitops import (
    CANARY,
    OVERLAY,
    SCALED,
    Planner,
    join_details,
    list_changes,
)
from tests.support.kubernetes.helmfiles import (
    ENVIRONMENTS,
    FILE,
    FILES,
    LARGE,
    helmfile,
    plan,
    release,
)

MIGRATE = "./migrate-{{ `{{ .Release.Name }}` }}.sh"


BOTH_FILES = release(values=["web.yaml.gotmpl", "plain.yaml"])


@pytest.fixture
async def planner(real_tool: Callable[[str], Path], tmp_path: Path) -> AsyncIterator[Planner]:
    settings = make_settings(
        helm=real_tool("helm4"),
        helmfile=real_tool("helmfile"),
        kustomize=real_tool("kustomize"),
        cache_dir=tmp_path / "cache",
    )
    async with agent_tools(settings) as tools:
        yield Planner(tools, tmp_path)


async def test_only_affected_releases_and_environments_are_rendered(planner: Planner) -> None:
    broken = release("other", chart="./missing", values=[])
    files = helmfile(release(), broken)
    done = await plan(planner, files, LARGE)
    assert list_changes(done) == ["modify ConfigMap/default/web"]
    assert (done.changed_files, done.failure, len(done.results)) == (("prod.yaml",), "", 1)
    assert not (await plan(planner, files, LARGE, environment="dev")).is_affected


async def test_it_reads_directories_bases_nested_files_and_charts(planner: Planner) -> None:
    nested = [
        release(chart="../charts/web", values=[], set=[{"name": "a", "file": "a.txt"}]),
        {"name": "overlay", "chart": "../overlays/production"},
    ]
    files = {
        **OVERLAY,
        "helmfile.d/apps.yaml": "bases: [../base.yaml]\n---\nhelmfiles: [../apps/all.yaml]",
        "base.yaml": "environments: {prod: {}}",
        "apps/all.yaml": f"bases: [../base.yaml]\n---\nreleases: {json.dumps(nested)}",
        "apps/a.txt": "one",
    }
    done = await plan(planner, files, {**SCALED, "apps/a.txt": "two"}, path="helmfile.d")
    assert list_changes(done) == ["modify ConfigMap/default/web", "modify Deployment/shop/web"]
    assert done.changed_files == ("apps/a.txt", "base/web.yaml")


async def test_only_installed_false_uninstalls(planner: Planner) -> None:
    start = f"values: [{{old: {{enabled: false}}}}]\n{ENVIRONMENTS}"
    files = helmfile(release(), release("removed"), release("skipped"), start=start)
    edits = helmfile(
        release(installed=False), release("skipped", condition="old.enabled"), start=start
    )
    done = await plan(planner, files, edits)
    kept = {change.name: change.is_kept for change in done.results[0].resources}
    assert kept == {"web": False, "removed": True, "skipped": True}
    assert "removed, skipped" in join_details(done, Reason.NOTE)


async def test_values_files_have_the_types_that_helm_reads(planner: Planner) -> None:
    files = helmfile(release(values=["web.yaml.gotmpl", {"c": "no"}]))
    done = await plan(planner, files, {"web.yaml.gotmpl": "a: no\nb: 2020-01-01"})
    lines = done.results[0].proposed.replace('"', "'").splitlines()
    assert {"  a: false", "  b: '2020-01-01'", "  c: 'no'"} <= set(lines)


@pytest.mark.parametrize(
    ("edits", "reason", "text"),
    [
        ({"plain.yaml": "a: false\n<<: {a: true}"}, Reason.MALFORMED_YAML, "plain.yaml, line 2"),
        (
            {"web.yaml.gotmpl": 'a: 1\n{{ print "--" "-" }}\na: 2'},
            Reason.MALFORMED_YAML,
            "web.yaml.gotmpl, line 2",
        ),
        ({"web.yaml.gotmpl": "a: no # ref+"}, Reason.MALFORMED_YAML, "web.yaml.gotmpl, line 1"),
        (helmfile(BOTH_FILES, helmBinary="./tools/h"), Reason.OLD_ERROR, "tools/h"),
        (
            helmfile(BOTH_FILES, release("tls", installed=False, values=[""])),
            Reason.UNSUPPORTED,
            "empty path",
        ),
        (helmfile(BOTH_FILES, helmBinary="helm3"), Reason.UNSUPPORTED, "helmBinary"),
        (
            helmfile(BOTH_FILES, helmDefaults={"args": ["--dry-run"]}),
            Reason.UNSUPPORTED,
            "helmDefaults.args",
        ),
        (
            helmfile(BOTH_FILES, helmDefaults={"args": ["--kubeconfig=a"]}),
            Reason.UNSUPPORTED,
            "helmDefaults.args",
        ),
        (
            helmfile(BOTH_FILES, helmDefaults={"diffArgs": ["--post-renderer=a"]}),
            Reason.UNSUPPORTED,
            "diffArgs",
        ),
        (helmfile({**BOTH_FILES, "chartPath": "charts/other"}), Reason.UNSEEN_CHANGE, "chartPath"),
    ],
)
async def test_what_a_deployment_does_differently_is_unknown(
    planner: Planner, edits: Files, reason: Reason, text: str
) -> None:
    done = await plan(planner, {**helmfile(BOTH_FILES), "plain.yaml": ""}, edits)
    assert (done.results[0].has_changes, done.failure) == (None, "")
    assert text in join_details(done, reason)


async def test_an_unchanged_helm_binary_and_shared_values_files_work(planner: Planner) -> None:
    start = "environments: {prod: {values: [shared.yaml.gotmpl]}}\n"
    values = ["web.yaml.gotmpl", "missing.yaml", "shar*.gotmpl"]
    web = release(values=values, missingFileHandler="Warn")
    files = {**helmfile(web, start=start, helmBinary="helm3"), "shared.yaml.gotmpl": "size: 1"}
    done = await plan(planner, files, {"shared.yaml.gotmpl": "size: {{ add 1 1 }}"})
    assert {"  a: 2", "  size: 2"} <= set(done.results[0].proposed.splitlines())
    assert (done.changed_files, len(done.results)) == (("shared.yaml.gotmpl",), 1)


async def test_what_cannot_be_rendered_is_unknown_with_its_values(planner: Planner) -> None:
    files = helmfile(
        release(chart="stable/web", values=["web.yaml.gotmpl", {"password": CANARY}]),
        release("patched", jsonPatches=["patch.yaml"], values=[]),
        repositories=[{"name": "stable", "url": "https://charts.example.test"}],
    )
    done = await plan(planner, files, {**LARGE, "patch.yaml": "{}"})
    assert [result.has_changes for result in done.results] == [None, None]
    assert "+  a: large" in (done.results[1].diff or "")
    for name in ("https://charts.example.test", "allowedSources"):
        assert name in join_details(done, Reason.NOT_ALLOWED, "Release/default/web")
    assert "jsonPatches" in join_details(done, Reason.UNSUPPORTED, "Release/default/patched")


async def test_hooks_commands_and_backends_are_placeholders(
    planner: Planner, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TOKEN", CANARY)
    touch = shutil.which("touch")
    hooks = [{"events": ["prepare", "cleanup"], "command": touch, "args": [f"{tmp_path}/ran"]}]
    start = "environments:\n  prod:\n    values: [prod.yaml]\n    secrets: [secrets.yaml]\n"
    files = {
        **helmfile(release(hooks=hooks, secrets=["plain.yaml"]), hooks=hooks, start=start),
        "secrets.yaml": "key: ENC[AES256_GCM,data:x,type:str]",
        "plain.yaml": f"hidden: {CANARY}",
        "web.yaml.gotmpl": (
            'a: {{ .Values.size }}\nb: {{ requiredEnv "TOKEN" }} {{ env "TOKEN" | default "-" }}\n'
            f'c: {{{{ exec "{touch}" (list "{tmp_path}/ran") }}}}\n'
            'd: {{ .Values.key }} {{ fetchSecretValue "ref+vault://db" }}'
        ),
    }
    done = await plan(planner, files, LARGE)
    assert list_changes(done) == ["modify ConfigMap/default/web"]
    for text in ("b: placeholder-token -", "c: placeholder-exec", "placeholder-vault://db"):
        assert text in done.results[0].proposed
    for name in ("web.yaml.gotmpl", "`exec`"):
        assert name in join_details(done, Reason.PLUGIN)
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    ("files", "edits"),
    [
        ({"web.yaml.gotmpl": '{{ if env "CI" }}a: {{ .Values.size }}{{ end }}'}, LARGE),
        (
            helmfile(release(hooks=[{"events": ["postsync"], "command": MIGRATE}])),
            {"migrate-web.sh": "true"},
        ),
        ({"web.yaml.gotmpl": "a: ref+sops://keys.yaml#/a"}, {"keys.yaml": "a: 1"}),
        (
            {"web.yaml.gotmpl": 'a: {{ requiredEnv "PORT" }}'},
            {"charts/web/values.schema.json": '{"properties": {"a": {"type": "integer"}}}'},
        ),
    ],
)
async def test_a_placeholder_never_proves_no_changes(
    planner: Planner, files: Files, edits: Files
) -> None:
    done = await plan(planner, {**helmfile(release()), **files}, edits)
    assert (done.results[0].has_changes, done.failure) == (None, "")
    assert done.changed_files == tuple(edits)


@pytest.mark.parametrize(
    "attack",
    [
        '{{ readFile "DIRECTORY/outside" }}',
        '{{ readFile "link" }}',
        '{{ readFile "/proc/self/environ" }}',
        '{{ tpl (print "{" "{ex" "ec `/bin/sh` (list `-c` `>DIRECTORY/ran`)}" "}") . }}',
        '{{ fetchSecretValue (print "ref" "+httpjson://127.0.0.1:PORT/#/a") }}',
    ],
)
async def test_helmfile_is_confined(planner: Planner, tmp_path: Path, attack: str) -> None:
    (tmp_path / "outside").write_text(CANARY)
    with socket.create_server(("127.0.0.1", 0)) as server:
        attack = attack.replace("DIRECTORY", str(tmp_path))
        attack = attack.replace("PORT", str(server.getsockname()[1]))
        files = {**helmfile(release()), "link": tmp_path / "outside"}
        done = await plan(planner, files, {"web.yaml.gotmpl": f"a: {attack}"})
    assert (done.results[0].has_changes, done.failure) == (None, "")
    assert "permission denied" in done.message
    assert not (tmp_path / "ran").exists()


async def test_a_broken_helmfile_is_an_error(planner: Planner) -> None:
    edits = {"prod.yaml": f"password: {CANARY}\nsize: ["}
    done = await plan(planner, helmfile(release()), edits)
    assert "helmfile failed" in done.failure
    assert "prod.yaml" in done.failure


async def test_an_error_is_masked_with_the_configured_names(planner: Planner) -> None:
    files = {**FILES, **helmfile(release()), "prod.yaml": f"size: small\ngreeting: {CANARY}"}
    edits = {"web.yaml.gotmpl": '{{ fail (print "invalid greeting " .Values.greeting) }}'}
    context = planner.make_context(files, edits, path=FILE, environment="prod")
    context = replace(context, compare=CompareSettings(mask_names=("greeting",)))

    done, _ = await plan_until_done(HelmfileAgent(planner.tools), context)
    assert "invalid greeting ***" in done.failure
    assert CANARY not in repr(done)


async def test_a_chart_of_a_helmfile_that_is_already_broken_is_unknown(planner: Planner) -> None:
    files = {**helmfile(release()), "prod.yaml": "size: ["}
    done = await plan(planner, files, {"charts/web/values.yaml": "a: edited"})
    assert (done.is_affected, done.failure) == (True, "")
    assert None in [item.has_changes for item in done.results]


async def test_a_hook_that_a_template_hides_does_not_run(planner: Planner, tmp_path: Path) -> None:
    hook = {"events": ["{{ print `pre` `pare` }}"], "command": shutil.which("touch")}
    edits = helmfile(release(), hooks=[{**hook, "args": [f"{tmp_path}/ran"]}])
    done = await plan(planner, helmfile(release()), edits)
    assert "permission denied" in done.message
    assert not (tmp_path / "ran").exists()


async def test_the_copy_has_no_executable_for_the_loader(planner: Planner) -> None:
    files = {**helmfile(release()), "tool": "\x7fELF"}
    done = await plan(planner, files, {"web.yaml.gotmpl": 'a: {{ isFile "tool" }}'})
    assert "a: false" in done.results[0].proposed


NESTED: Files = {
    "web/helmfile.yaml": "{bases: [../common/base.gotmpl], helmfiles: [../db/helmfile.yaml]}",
    "common/base.gotmpl": "environments: {prod: {values: ['../env-{{ .Environment.Name }}.yaml']}}",
    "env-prod.yaml": "a: 1",
    "db/helmfile.yaml": "releases: [{name: db, chart: ../charts/web, values: [own.yaml]}]",
    "db/own.yaml": "a: old",
    "other/own.yaml": "a: old",
}


@pytest.mark.parametrize(
    ("path", "is_run"),
    [
        ("other/own.yaml", False),
        ("db/own.yaml", True),
        ("env-prod.yaml", True),
        ("charts/web/values.yaml", True),
    ],
)
async def test_an_untouched_helmfile_is_not_run(
    planner: Planner, monkeypatch: pytest.MonkeyPatch, path: str, is_run: bool
) -> None:
    runs = []

    async def build(*arguments: Any, **options: Any) -> Build:
        runs.append(arguments)
        return Build()

    monkeypatch.setattr(agent, "build_helmfile", build)
    done = await plan(planner, NESTED, {path: "a: new"}, path="web/helmfile.yaml")
    assert bool(runs) == is_run
    assert is_run or not done.is_affected


async def test_templates_for_helmfile_before_version_1_are_evaluated(planner: Planner) -> None:
    text = str(helmfile(release())[FILE]) + "{{ if false }}\nhelmBinary: other\n{{ end }}\n"
    done = await plan(planner, {"helmfile.yaml": text}, LARGE, path="helmfile.yaml")
    assert (list_changes(done), done.message) == (["modify ConfigMap/default/web"], "")
    for name in ("helmfile.yaml", ".gotmpl"):
        assert name in join_details(done, Reason.NOTE, preexisting=True)
    edit = {"helmfile.yaml": text.replace("web.yaml.gotmpl", "plain.yaml"), "plain.yaml": "a: 1"}
    done = await plan(planner, {"helmfile.yaml": text}, edit, path="helmfile.yaml")
    assert done.changed_files == ("helmfile.yaml", "plain.yaml")


async def test_set_counts_for_a_release_with_unreadable_values(planner: Planner) -> None:
    old, new = (
        helmfile(release(values=["two.yaml"], set=[{"name": "a", "value": value}]))
        for value in ("old", "new")
    )
    done = await plan(planner, {**old, "two.yaml": "a: 1\n---\nb: 2"}, new)
    assert done.results[0].has_changes is None


async def test_environment_values_count_for_a_templated_patch(planner: Planner) -> None:
    files = helmfile(release(values=[], strategicMergePatches=["web.yaml.gotmpl"]))
    done = await plan(planner, files, LARGE)
    assert done.results[0].has_changes is None


async def test_the_environment_can_move_a_release_to_another_cluster(planner: Planner) -> None:
    old, new = (
        helmfile(release(values=[]), start=f"environments:\n  prod:\n    kubeContext: {name}\n")
        for name in ("eu", "us")
    )
    done = await plan(planner, old, new)
    assert done.results[0].has_changes


@pytest.mark.parametrize("ignored", ["vault", ""])
async def test_a_missing_file_affects_only_its_release(planner: Planner, ignored: str) -> None:
    db = release("db", values=["db.yaml"], secrets=["vault/db.yaml"])
    files = {**helmfile(release(), db), "db.yaml": "a: old", ".gitignore": ignored}
    done = await plan(planner, files, LARGE)
    assert (list_changes(done), done.message) == (["modify ConfigMap/default/web"], "")
    assert "vault/db.yaml" not in repr(done)

    done = await plan(planner, files, {"db.yaml": "a: new"})
    assert (list_changes(done), done.failure) == (["modify ConfigMap/default/db"], "")
    assert "vault/db.yaml" in join_details(done, Reason.PLACEHOLDER, preexisting=True)


async def test_a_missing_file_never_proves_no_changes(planner: Planner) -> None:
    files = {**helmfile(release(secrets=["vault/web.yaml"])), ".gitignore": "vault"}
    done = await plan(planner, files, helmfile(release(secrets=["vault/other.yaml"])))
    assert (done.results[0].has_changes, done.failure) == (None, "")


@pytest.mark.parametrize(
    ("fields", "ignored"),
    [({}, ""), ({}, "plain.yaml"), ({"jsonPatches": ["patch.yaml"]}, "plain.yaml")],
)
async def test_deleting_a_needed_values_file_is_an_error(
    planner: Planner, fields: dict[str, Any], ignored: str
) -> None:
    files = {**helmfile(BOTH_FILES | fields), "plain.yaml": "a: b"}
    done = await plan(planner, files, {"plain.yaml": None, ".gitignore": ignored})
    assert "plain.yaml doesn't exist" in done.failure


async def test_a_computed_path_gets_no_empty_file(planner: Planner) -> None:
    files = {**helmfile(release(values=["{{ requiredEnv `SITE` }}.yaml"])), "eu.yaml": "a: old"}
    done = await plan(planner, files, {"eu.yaml": "a: new"})
    assert (done.results[0].has_changes, done.failure) == (None, "")


async def test_the_name_of_a_secrets_file_is_not_masked(planner: Planner) -> None:
    done = await plan(planner, helmfile(release(secrets=["../vault/web.yaml"])), LARGE)
    assert "../vault/web.yaml" in done.message
    await plan(planner, helmfile(release(secrets=[f"../{CANARY}"])), LARGE)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("{{ if true }}\nbases: [absent.yaml]\n{{ end }}", "absent.yaml"),
        (f"releases: [{release(values=['{{`{{ .Release.Name }}`}}.yaml'])}]", "add .gotmpl"),
    ],
)
async def test_an_old_helmfile_fails_with_the_real_cause(
    planner: Planner, text: str, expected: str
) -> None:
    files = {"helmfile.yaml": f"{ENVIRONMENTS}---\n{text}"}
    done = await plan(planner, files, LARGE, path="helmfile.yaml")
    assert expected in done.message
    assert ".foretell" not in done.message


@pytest.mark.parametrize("ignored", ["own.yaml", ""])
async def test_a_path_that_a_variable_chooses_gets_no_empty_file(
    planner: Planner, ignored: str
) -> None:
    web = '{name: web, chart: charts/web, values: [{{ env "SITE" | default "own.yaml" }}]}'
    chosen = {FILE: f"{ENVIRONMENTS}---\nreleases: [{web}]\n"}
    files = {**helmfile(release()), "eu.yaml": "a: old", ".gitignore": ignored}

    done = await plan(planner, files | chosen, {"eu.yaml": "a: new"})
    assert (done.results[0].has_changes, done.failure) == (None, "")
    assert (await plan(planner, files, chosen)).failure == ""


@pytest.mark.parametrize(("event", "fails"), [("prepare", False), ("postsync", True)])
async def test_a_hook_may_generate_a_values_file(planner: Planner, event: str, fails: bool) -> None:
    hooks = [{"events": [event], "command": "make"}]
    done = await plan(
        planner, helmfile(release(hooks=hooks)), helmfile(BOTH_FILES | {"hooks": hooks})
    )
    assert bool(done.failure) is fails
    assert fails or done.results[0].has_changes is None


@pytest.mark.parametrize("url", ["https://a.invalid/a.yaml", "git::https://a.invalid/a.git@a.yaml"])
async def test_new_remote_values_are_unknown(planner: Planner, url: str) -> None:
    done = await plan(planner, helmfile(release()), helmfile(release(values=[url])))
    assert not done.failure
    assert "a remote file" in join_details(done, Reason.UNSUPPORTED)


async def test_a_result_is_shared_only_for_equal_inputs_of_one_plan(
    planner: Planner, monkeypatch: pytest.MonkeyPatch
) -> None:
    build = AsyncMock(wraps=build_helmfile)
    monkeypatch.setattr(agent, "build_helmfile", build)
    files = {**FILES, **helmfile(release()), "dev.yaml": "size: tiny"}
    context = replace(planner.make_context(files, {}, path=FILE, environment="prod"), current=None)
    side = context.side

    async def render(context: DispatchContext, **config: str) -> str:
        proposed = replace(side, agent_config={**side.agent_config, **config})
        context = replace(context, proposed=proposed)
        done, _ = await plan_until_done(HelmfileAgent(planner.tools), context)
        return done.results[0].proposed

    assert "small" in await render(context)
    assert "small" in await render(context)
    assert build.call_count == 1

    assert "tiny" in await render(context, environment="dev")
    assert "namespace: shop" in await render(context, namespace="shop")
    await render(replace(context, compare=CompareSettings(mask_names=("size",))))
    await render(replace(context, has_mandatory_rules=True))
    assert build.call_count == 5

    assert side.checkout
    write_files(Path(side.checkout.repository), LARGE)
    assert "large" in await render(replace(context, plan_id=PlanId("p-2")))


async def test_the_base_is_not_searched_if_the_head_reads_a_changed_file(
    planner: Planner, monkeypatch: pytest.MonkeyPatch
) -> None:
    search = Mock(wraps=helmfile_inputs._Search)
    monkeypatch.setattr(helmfile_inputs, "_Search", search)
    monkeypatch.setattr(agent, "build_helmfile", AsyncMock(return_value=Build()))
    await plan(planner, NESTED, {"db/own.yaml": "a: new"}, path="web/helmfile.yaml")
    assert search.call_count == 1


async def test_a_file_that_only_the_base_reads_is_noticed(planner: Planner) -> None:
    files = {
        "web/helmfile.yaml": 'environments: {prod: {}}\n---\nhelmfiles: ["../apps/*.yaml"]',
        "apps/a.yaml": "releases: [{name: a, chart: ../charts/web}]",
        "apps/b.yaml": "releases: [{name: b, chart: ../charts/web}]",
    }
    done = await plan(planner, files, {"apps/b.yaml": None}, path="web/helmfile.yaml")
    assert done.changed_files == ("apps/b.yaml",)


async def test_canceling_a_plan_stops_its_evaluations(
    planner: Planner, monkeypatch: pytest.MonkeyPatch
) -> None:
    evaluations = asyncio.Queue[asyncio.Task[Any] | None]()

    async def hang(*_: object, **__: object) -> None:
        evaluations.put_nowait(asyncio.current_task())
        await asyncio.Event().wait()

    monkeypatch.setattr(agent, "build_helmfile", hang)
    context = planner.make_context({**FILES, **helmfile(release())}, LARGE, path=FILE)
    plan = asyncio.create_task(plan_until_done(HelmfileAgent(planner.tools), context))
    evaluation = await evaluations.get()

    plan.cancel()
    await asyncio.wait([plan])

    assert evaluation
    assert evaluation.cancelled()
