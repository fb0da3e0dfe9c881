"""Plan Jsonnet, as a source of Argo CD and with the agent `jsonnet`."""

import json
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from foretell.kubernetes.jsonnet import child
from foretell.kubernetes.jsonnet.child import JsonnetRequest
from foretell.kubernetes.source_agents.jsonnet_agent import JsonnetAgent
from foretell.model.results.result import Done
from foretell.reasons import Reason
from foretell.system.isolation.process import Limits, MemoryExceeded, TimeExceeded
from foretell.system.isolation.sandbox import FunctionFailed, Sandbox
from tests.support.canary import assert_absent
from tests.support.git import Files
from tests.support.kubernetes.affected import README, assert_unaffected
from tests.support.kubernetes.deployers import ROOT, application
from tests.support.kubernetes.gitops import CANARY, CHART, Planner, join_details, list_changes

MAIN = "environments/prod/main.jsonnet"
LIBRARY = """function(name, data)
    {apiVersion: 'v1', kind: 'ConfigMap', metadata: {name: name}, data: data}"""
SPEC = {
    "apiServer": "https://prod",
    "namespace": "shop",
    "injectLabels": True,
    "resourceDefaults": {"labels": {"team": "red"}},
}
PROJECT: dict[str, str | Path] = {
    "jsonnetfile.json": "{}",
    "vendor/example.test/k8s/map.libsonnet": LIBRARY,
    "vendor/k8s": Path("example.test/k8s"),
    "vendor/size.txt": "vendor",
    "lib/web.libsonnet": """
        local map = import /* short */ "k8s/map.libsonnet";
        function(name) {nested: [map(name, {size: importstr 'size.txt'})], off: null}""",
}
STATIC = PROJECT | {
    "environments/prod/spec.json": json.dumps({"spec": SPEC}),
    MAIN: "(import 'web.libsonnet')((import 'tk').env.spec.namespace)",
}
INLINE = PROJECT | {
    MAIN: """{
        [name]: {
            apiVersion: 'tanka.dev/v1alpha1', kind: 'Environment', metadata: {name: name},
            spec: {namespace: 'shop'}, data: (import 'web.libsonnet')('web'),
        } for name in ['eu', 'us']
    }"""
}
RESIZED = {"lib/size.txt": "lib"}


async def plan(planner: Planner, files: Files, edits: Files, **config: Any) -> Done:
    return await planner.commit(files, edits, JsonnetAgent, path="environments/prod", **config)


async def test_a_static_environment_is_affected_by_its_imports(planner: Planner) -> None:
    assert_unaffected(await plan(planner, STATIC, README | {"lib/other.libsonnet": ""}))
    done = await plan(planner, STATIC, RESIZED)
    (change,) = done.results[0].resources
    assert (change.title, done.changed_files) == ("ConfigMap/shop/shop", ("lib/size.txt",))
    assert "cluster prod" in change.tags
    assert all(text in change.after for text in ("size: lib", "team: red", "tanka.dev/environment"))


@pytest.mark.parametrize(("config", "names"), [({}, ["eu", "us"]), ({"environment": "us"}, ["us"])])
async def test_inline_environments_are_compared_separately(
    planner: Planner, config: Any, names: list[str]
) -> None:
    done = await plan(planner, INLINE, RESIZED, **config)
    tags = [change.notes for change in done.results[0].resources]
    assert tags == [(f"cluster {name}",) for name in names]


async def test_variables_and_native_functions(planner: Planner) -> None:
    code = r"""function(count) (import 'map.libsonnet')(std.extVar('name'), {
        a: std.native('regexSubst')('(a+)(?P<rest>b)', 'xaab', '${rest}$1$$'),
        b: std.native('parseYaml')('c: d')[0].c + (count + 1),
    })"""
    config = {"extVars": {"name": "web"}, "tlas": {"count": 2}, "libs": ["vendor/k8s"]}
    done = await plan(planner, PROJECT | {MAIN: "[]"}, {MAIN: code}, **config)
    assert "a: xbaa$\n  b: d3\n" in done.results[0].proposed
    assert list_changes(done) == ["add ConfigMap/default/web"]


@pytest.mark.parametrize(
    ("edits", "reason", "names"),
    [
        ({MAIN: "std.extVar('stage')"}, Reason.MISSING_SETTING, ["stage", "`extVars`"]),
        ({MAIN: "{title: 'dashboard'}"}, Reason.UNSUPPORTED, [".title", "string"]),
        ({MAIN: "import 'k.libsonnet'"}, Reason.MISSING_SETTING, ["k.libsonnet", "`libs`"]),
        (
            {MAIN: "import 'k.libsonnet'", "jsonnetfile.json": "{}"},
            Reason.MISSING_SETTING,
            ["k.libsonnet", "vendor"],
        ),
    ],
)
async def test_missing_input_is_unknown(
    planner: Planner, edits: Files, reason: Reason, names: list[str]
) -> None:
    done = await plan(planner, {MAIN: "[]"}, edits)
    assert (done.results[0].has_changes, done.failure) == (None, "")
    for name in names:
        assert name in join_details(done, reason)


async def test_a_chart_of_tanka_is_an_input_that_is_not_rendered(planner: Planner) -> None:
    files = CHART | {MAIN: "std.native('helmTemplate')('web', '../../charts/web', {})"}
    done = await plan(planner, files, {"charts/web/values.yaml": "a: new"})
    assert "helmTemplate" in done.message
    assert done.changed_files == ("charts/web/values.yaml",)


@pytest.mark.parametrize(
    ("code", "reason"),
    [
        ("importstr '/etc/hostname'", "cannot find the import /etc/hostname"),
        ("importstr '../../../outside'", "cannot find the import"),
        ("importstr 'link'", "cannot find the import link"),
        (f"{{password: '{CANARY}' 1}}", f"{MAIN}:1:"),
        (f"local c = {{\npassword: '{CANARY}',\n}}; error 'no ' + c.password", f"(at {MAIN}:3:"),
        ("std.foldl(function(a, _) a + a, std.range(1, 25), 'x')", "cannot evaluate"),
    ],
)
async def test_an_error_shows_no_secret(planner: Planner, code: str, reason: str) -> None:
    (planner.directory / "outside").write_text(CANARY)
    files: dict[str, Any] = {**PROJECT, MAIN: "[]", "lib/link": planner.directory / "outside"}
    done = await plan(planner, files, {MAIN: code})
    assert reason in done.failure
    assert_absent(CANARY, repr(done))


def make_request(root: Path, code: str) -> JsonnetRequest:
    (root / "main.jsonnet").write_text(code)
    imports = {"": {"main.jsonnet": "main.jsonnet"}}
    return JsonnetRequest(
        root=str(root), file="main.jsonnet", imports=imports, variables={}, has_tanka_builtins=False
    )


@pytest.mark.parametrize(
    ("code", "error"),
    [
        ("local f(n) = if n == 0 then 1 else f(n - 1) + f(n - 1); f(60)", TimeExceeded),
        ("std.length(std.foldl(function(a, _) a + a, std.range(1, 29), [1]))", MemoryExceeded),
    ],
)
async def test_a_process_evaluates_many_programs_until_one_exceeds_a_limit(
    tmp_path: Path, code: str, error: type[Exception]
) -> None:
    timeout = timedelta(seconds=1 if error is TimeExceeded else 60)
    limits = Limits(timeout, 200 * 1024**2, 1024, network=False)
    async with Sandbox(f"{child.__name__}:evaluate", limits, go_env={"GOGC": "100"}) as sandbox:
        response = await sandbox.call(make_request(tmp_path, "importstr 'other'"))
        assert response == {"status": "missing import", "text": "other"}
        with pytest.raises(FunctionFailed, match="No such file"):
            await sandbox.call(make_request(tmp_path, "1") | {"root": str(tmp_path / "gone")})
        with pytest.raises(error):
            await sandbox.call(make_request(tmp_path, code))
        assert await sandbox.call(make_request(tmp_path, "6 * 7")) == {
            "status": "done",
            "text": "42\n",
        }


async def test_argo_cd_evaluates_each_file_of_a_directory(planner: Planner) -> None:
    jsonnet = {
        "libs": ["/vendor/k8s"],
        "extVars": [{"name": "app", "value": "$ARGOCD_APP_NAME"}],
        "tlas": [{"name": "data", "value": "import 'data.json'", "code": True}],
    }
    files = PROJECT | {
        ROOT: application(path="app", directory={"jsonnet": jsonnet}),
        "app/one.jsonnet": "function(data) (import 'map.libsonnet')(std.extVar('app'), data)",
        "app/list.jsonnet": "[(import 'map.libsonnet')('other', import 'data.json')]",
        "vendor/example.test/k8s/data.json": "{}",
    }
    assert_unaffected(await planner.commit(files, RESIZED))
    done = await planner.commit(files, {"vendor/example.test/k8s/data.json": '{"a": "b"}'})
    assert list_changes(done) == ["modify ConfigMap/shop/other", "modify ConfigMap/shop/web"]


async def test_a_plugin_can_be_equivalent_to_tanka(planner: Planner) -> None:
    plugin = {"name": "tanka", "env": [{"name": "TK_ENV", "value": "prod"}]}
    files = STATIC | {ROOT: application(path=".", plugin=plugin)}
    plugins = {"tanka": {"jsonnet": {"path": "environments/$ARGOCD_ENV_TK_ENV"}}}
    done = await planner.commit(files, RESIZED, plugins=plugins)
    assert (list_changes(done), done.message) == (["modify ConfigMap/shop/shop"], "")
