"""Inputs that are equal after merging give no change, although the chart's output varies."""

import json
from typing import Any

import pytest

from foretell.kubernetes.source_agents.helm_agent import HelmAgent
from foretell.model.diagnostic import is_unknown
from foretell.model.results.result import Done
from foretell.reasons import Reason
from tests.support.everyday.lists import freeze, write_inventory
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.kubernetes.gitops import Planner, list_reasons, manifest

Files = dict[str, str]

DEFAULTS, PRODUCTION, TEMPLATE = "web/values.yaml", "web/production.yaml", "web/templates/a.yaml"
DB_DEFAULTS = "web/charts/db/values.yaml"


def write_template(expression: str) -> str:
    return "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata:\n  a: " + expression


def hide(expression: str) -> str:
    """Return a template whose only field is a salted hash, which hides every edit."""
    return write_template("{{ print uuidv4 (" + expression + ") | sha256sum | quote }}")


def write_chart(**dependency: Any) -> str:
    dependencies = [{"name": "db", "version": "1.0.0", **dependency}]
    return json.dumps(
        {"apiVersion": "v2", "name": "web", "version": "1.0.0", "dependencies": dependencies}
    )


CHART = {
    "web/Chart.yaml": write_chart(),
    "web/charts/db/Chart.yaml": "{apiVersion: v2, name: db, version: 1.0.0}",
    TEMPLATE: hide("toJson .Values"),
    DEFAULTS: "{}",
    DB_DEFAULTS: "{}",
    PRODUCTION: "size: 3",
}
MOVE = {DEFAULTS: "size: 3", PRODUCTION: "{}"}
NEW_APP_VERSION = {"web/Chart.yaml": write_chart().replace("{", '{"appVersion": "2", ', 1)}
DB_SIZE = {PRODUCTION: "db: {size: 3}"}
IMPORT = {"import-values": [{"child": "export", "parent": "imported"}]}
REGO = 'package keep\ndeny contains "deleted" if input.manifest.changes[_].action == "delete"'
POLICY = {"name": "keep", "rules": [{"planValidationOpa": {"name": "keep", "rego": REGO}}]}

EQUAL: dict[str, tuple[Files, Files]] = {
    "a global": ({PRODUCTION: "global: {a: 1}"}, MOVE | {DEFAULTS: "global: {a: 1}"}),
    "a dependency's value": (DB_SIZE, {PRODUCTION: "{}", DB_DEFAULTS: "size: 3"}),
    "a null": ({DEFAULTS: "{size: 3, a: 1}", PRODUCTION: "a: null"}, MOVE),
    "values.yaml is no file": ({TEMPLATE: hide('.Files.Get "values.yaml"')}, MOVE),
    "an appVersion that isn't read": ({}, MOVE | NEW_APP_VERSION),
    "a new version": ({}, MOVE | {"web/Chart.yaml": write_chart().replace("1.0.0", "1.0.1", 1)}),
}
DIFFERENT: dict[str, tuple[Files, Files]] = {
    "another value": ({}, MOVE | {DEFAULTS: "size: 4"}),
    "a null without a default": ({}, {PRODUCTION: "{size: 3, a: null}"}),
    "a disabled dependency": (
        DB_SIZE | {"web/Chart.yaml": write_chart(condition="on"), DEFAULTS: '"on": false'},
        {PRODUCTION: "{}", DB_DEFAULTS: "size: 3"},
    ),
    "an imported value": (
        {"web/Chart.yaml": write_chart(**IMPORT), PRODUCTION: "db: {export: {a: 1}}"},
        {PRODUCTION: "{}", DEFAULTS: "db: {export: {a: 1}}"},
    ),
    "a file that is read": ({TEMPLATE: hide('.Files.Get "production.yaml"')}, MOVE),
    "a computed path": ({TEMPLATE: hide('.Files.Get (print "production" ".yaml")')}, MOVE),
    "an index": ({TEMPLATE: hide('(index . "Files").Get "production.yaml"')}, MOVE),
    "a file that a value reads": (
        {
            TEMPLATE: hide("tpl .Values.db.a ."),
            DB_DEFAULTS: "a: '{{ .Files.Get `production.yaml` }}'",
        },
        MOVE,
    ),
    "an appVersion": ({TEMPLATE: hide(".Chart.AppVersion")}, MOVE | NEW_APP_VERSION),
}


async def plan_chart(planner: Planner, files: Files, edits: Files) -> Done:
    return await planner.commit(
        CHART | files, edits, HelmAgent, chart="web", releaseName="web", valuesFiles=[PRODUCTION]
    )


@pytest.mark.parametrize(("files", "edits"), EQUAL.values(), ids=EQUAL)
async def test_equal_inputs_are_no_change(planner: Planner, files: Files, edits: Files) -> None:
    done = await plan_chart(planner, files, edits)

    assert done.results[0].has_changes is False
    assert not is_unknown(done.diagnostics)


@pytest.mark.parametrize(("files", "edits"), DIFFERENT.values(), ids=DIFFERENT)
async def test_different_inputs_stay_unknown(planner: Planner, files: Files, edits: Files) -> None:
    done = await plan_chart(planner, files, edits)
    assert Reason.UNSEEN_CHANGE in dict(list_reasons(done))


@pytest.mark.parametrize(
    ("read", "path"),
    [('tpl (.Files.Get "config/main") .', "web/a.json"), ("toJson . | sha256sum", "web/a.json")],
    ids=["by another file", "with the whole context"],
)
async def test_a_file_that_is_read_without_its_name_is_an_input(
    planner: Planner, read: str, path: str
) -> None:
    files = {
        TEMPLATE: write_template("{{ uuidv4 }}\n  b: {{ " + read + " }}"),
        "web/config/main": '{{ .Files.Get "a.json" }}',
        path: "old",
    }

    done = await plan_chart(planner, files, {path: "new"})

    assert "+  b: " in str(done.results[0].diff)


async def test_a_moved_value_passes_a_mandatory_rule(shop: Shop) -> None:
    entry = {"environments": ["production"], "valuesFiles": ["production.yaml"]}
    files = CHART | write_inventory({"web": entry}, freeze())
    files[TEMPLATE] = write_template("{{ now | unixEpoch | quote }}\n  b: n{{ .Values.size }}")

    run = await shop.plan(files, MOVE)

    assert (run.code, run.changes) == (0, []), run.comment
    assert "Unknown" not in run.comment


def write_cluster(secret: str = "a", **values: Any) -> Files:
    """Return a HelmRelease that also takes a value from an encrypted Secret."""
    source = {"kind": "GitRepository", "name": "own"}
    release = manifest(
        "HelmRelease",
        "web",
        interval="1m",
        chart={"spec": {"chart": "web", "sourceRef": source, "reconcileStrategy": "Revision"}},
        valuesFrom=[{"kind": "Secret", "name": "db", "valuesKey": "key", "targetPath": "key"}],
        values=values,
    )
    data = {"key": f"ENC[AES256_GCM,data:{secret},type:str]"}
    return {
        "cluster/source.yaml": manifest("GitRepository", "own", url=URL, ref={"branch": "main"}),
        "cluster/secret.yaml": manifest("Secret", "db", stringData=data, sops={"version": "3.9"}),
        "cluster/web.yaml": release,
    }


@pytest.mark.parametrize("secret", ["a", "b"], ids=["same secret", "edited secret"])
async def test_a_hidden_value_is_equal_only_if_its_source_is(shop: Shop, secret: str) -> None:
    files = CHART | write_inventory({"cluster": ["prod"]}, POLICY)
    files[TEMPLATE] = hide("tpl .Values.token .")
    token = "{{ .Values.key }}{{ uuidv4 }}{{ .Capabilities.KubeVersion }}"

    run = await shop.plan(
        files | write_cluster(token=token),
        write_cluster(secret) | {DEFAULTS: json.dumps({"token": token})},
        "--no-validate",
    )

    is_same = secret == "a"
    assert (run.code == 0, "Unknown" not in run.comment) == (is_same, is_same), run.comment
    assert (Reason.UNSEEN_CHANGE in run.reasons) is not is_same


PINNED = '{{ if eq .Values.key "on" }}{{ .Chart.AppVersion }}{{ end }}'


@pytest.mark.parametrize(
    ("template", "version", "is_blocked"),
    [
        (write_template(f"v{PINNED}"), "1.0.0", True),
        (write_template(f"v{PINNED}\n  chart: web-{{{{ .Chart.Version }}}}"), "1.0.1", True),
        (write_template("v{{ .Values.key }}"), "1.0.0", False),
        (
            write_template("v\n  app.kubernetes.io/version: v{{ .Chart.AppVersion }}"),
            "1.0.1",
            False,
        ),
    ],
    ids=["behind a secret", "beside a chart label", "never read", "shown in a label"],
)
async def test_an_app_version_is_treated_like_a_value(
    shop: Shop, template: str, version: str, is_blocked: bool
) -> None:
    files = CHART | write_inventory({"cluster": ["prod"]}, POLICY) | write_cluster()
    chart = NEW_APP_VERSION["web/Chart.yaml"].replace("1.0.0", version, 1)

    run = await shop.plan(files | {TEMPLATE: template}, {"web/Chart.yaml": chart}, "--no-validate")

    assert (Reason.MISSING_VALUES in run.reasons) is is_blocked, run.comment
    assert (run.code != 0, "no visible effect" in run.text.lower()) == (is_blocked, is_blocked)


async def test_a_value_that_changes_its_type_is_not_equal(planner: Planner) -> None:
    def write_application(**helm: Any) -> Files:
        source = {"repoURL": URL, "path": "web", "helm": helm}
        return {"cluster/web.yaml": manifest("Application", "web", source=source)}

    before = write_application(parameters=[{"name": "size", "value": "3"}])
    after = write_application(valuesObject={"size": 3})

    done = await planner.commit(CHART | before, after, repoAliases=[URL])

    assert Reason.UNSEEN_CHANGE in dict(list_reasons(done))
