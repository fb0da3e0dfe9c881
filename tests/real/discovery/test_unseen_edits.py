"""If a plan may lack some of a chart's values, an edit that no render shows is Unknown."""

import json
from typing import Any

import pytest

from foretell.cli.app import run
from foretell.reasons import Reason
from tests.support.canary import assert_absent
from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Shop
from tests.support.everyday.server import plan_in_both
from tests.support.git import Files

WEB = "chart/templates/web.yaml"
EXTRA = "chart/templates/extra.yaml"
DEFAULTS = "chart/values.yaml"
PROD = "chart/values-prod.yaml"
CHART = {
    "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
    DEFAULTS: "image: {tag: 0.1.0}\nreplicas: 1\nextra: {enabled: false, size: small}\n",
    PROD: "image: {tag: 1.0.0}\nreplicas: 3\n",
    WEB: """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:{{ .Values.image.tag }}"}]}
""",
    EXTRA: """\
{{- if .Values.extra.enabled }}
apiVersion: v1
kind: ConfigMap
metadata: {name: extra}
data:
  color: red
  size: {{ .Values.extra.size }}
{{- end }}
""",
}
ENTRY = {"environments": ["prod"], "valuesFiles": ["values-prod.yaml"]}
RULE = {"name": "any", "enforcement": "mandatory", "rego": "package foretell\ndeny := set()"}
POLICY = {"name": "all", "rules": [{"planValidationOpa": RULE}]}


def edit(path: str, old: str, new: str) -> dict[str, str]:
    assert old in CHART[path]
    return {path: CHART[path].replace(old, new)}


def deploy_with(options: str) -> dict[str, str]:
    command = f"helm upgrade web ./chart -f {PROD} {options}"
    return {".github/workflows/deploy.yml": f"steps:\n  - run: {command}\n"}


NEW_IMAGE = edit(PROD, "1.0.0", "1.0.1")
NEW_COLOR = edit(EXTRA, "red", "canary-Zq81")
UNSEEN: dict[str, Files] = {
    "text": NEW_COLOR,
    "action": edit(EXTRA, "size }}", "size | upper }}"),
    "condition": edit(EXTRA, "if ", "if or .Values.other "),
    "added line": edit(EXTRA, "\ndata:", "\nimmutable: true\ndata:"),
    "removed line": edit(EXTRA, "  color: red\n", ""),
    "added template": {"chart/templates/more.yaml": CHART[EXTRA].replace(": extra", ": more")},
    "removed template": {EXTRA: None},
    "added branch": {WEB: CHART[WEB] + "  paused: false\n{{ if .Values.a }}\n  b: c\n{{ end }}"},
    "new guard": {WEB: "{{ if .Values.replicas }}\n" + CHART[WEB] + "{{ end }}"},
    "renamed to a helper": {EXTRA: None, "chart/templates/_extra.yaml": CHART[EXTRA]},
    "trim marker": edit(EXTRA, "size: {{", "size: {{-"),
    "only a comment shows": {
        WEB: CHART[WEB] + "# a\n{{ ternary `  b: c` `` (not .Values.extra) }}"
    },
    "value": edit(DEFAULTS, "small", "canary-Zq81"),
    "removed value": edit(DEFAULTS, ", size: small", ""),
}
HARMLESS: dict[str, Files] = {
    "comments": edit(EXTRA, "\ndata:", "\n{{/* a */}}\n# b\ndata: # c"),
    "commented code": edit(EXTRA, "  color", "  # a: {{ .Values.a }}\n  color"),
    "separator": edit(EXTRA, "apiVersion", "---\napiVersion"),
    "spacing": edit(EXTRA, "{{ .Values.extra.size }}", " {{.Values.extra.size}} \n"),
    "indentation": edit(EXTRA, "\n  ", "\n    "),
    "renamed template": {EXTRA: None, "chart/templates/more.yaml": CHART[EXTRA]},
    "formatted values": edit(DEFAULTS, "{tag: 0.1.0}", "\n  tag: '0.1.0' # a"),
    "overridden value": edit(DEFAULTS, "replicas: 1", "replicas: 2"),
    "unread value": edit(DEFAULTS, "replicas", "global: {owner: me}\nreplicas"),
    "switch": edit(DEFAULTS, "false, size: small", "true, size: large"),
    "chart version": edit("chart/Chart.yaml", "1.0.0", "1.0.1"),
    "script": {"chart/package.sh": "helm package ."},
}


@pytest.mark.parametrize("name", UNSEEN | HARMLESS)
async def test_a_new_image_hides_no_other_edit(shop: Shop, name: str) -> None:
    result = await shop.plan(CHART, {**NEW_IMAGE, **(UNSEEN | HARMLESS)[name]}, "--no-validate")

    assert "web:1.0.1" in result.comment
    assert (result.risk == "unknown") is (name in UNSEEN), result.comment
    assert_absent("canary-Zq81", result.messages)


async def test_a_new_image_alone_is_routine(shop: Shop) -> None:
    result = await shop.plan(CHART, NEW_IMAGE, "--no-validate")

    assert result.risk == "routine"


async def test_a_mandatory_rule_does_not_pass_an_unseen_edit(shop: Shop, database: str) -> None:
    files = CHART | {"foretell.yaml": json.dumps({"policies": [POLICY]})}
    branches = shop.propose(files, NEW_IMAGE | NEW_COLOR)

    result = await plan_in_both(shop, database, branches, [POLICY])

    assert result.code == 3
    assert "templates/extra.yaml" in result.get_diagnostic(Reason.UNSEEN_EDIT).detail
    assert_absent("canary-Zq81", result.text)


@pytest.mark.parametrize("name", ["text", "value", "removed template"])
async def test_one_release_that_shows_an_edit_is_enough(shop: Shop, name: str) -> None:
    files = CHART | {"chart/values-dev.yaml": "extra: {enabled: true}"}

    assert (await shop.plan(files, UNSEEN[name], "--no-validate")).risk == "review"


@pytest.mark.parametrize("name", ["text", "value"])
async def test_another_release_does_not_stand_in_for_a_switch_from_ci(
    shop: Shop, name: str
) -> None:
    files = CHART | {"chart/values-dev.yaml": "extra: {enabled: true}"}

    result = await shop.plan(files | deploy_with("--set extra.enabled=true"), UNSEEN[name])

    assert "extra.enabled" in result.get_diagnostic(Reason.UNSEEN_EDIT).detail


async def test_a_random_field_does_not_show_an_edit(shop: Shop) -> None:
    files = CHART | edit(WEB, "{name: web}", "{name: web, annotations: {a: {{ uuidv4 }} }}")

    result = await shop.plan(files, NEW_IMAGE | NEW_COLOR, "--no-validate")

    assert "of `templates/extra.yaml` does" in result.get_diagnostic(Reason.UNSEEN_EDIT).detail


async def test_a_diff_names_the_switch_that_its_render_lacks(shop: Shop) -> None:
    files = CHART | {WEB: "{{ if not .Values.spare }}\n" + CHART[WEB] + "{{ end }}"}

    result = await shop.plan(files | deploy_with("--set spare=true"), NEW_IMAGE, "--no-validate")

    assert "render lacks `spare`" in result.comment


@pytest.mark.parametrize("is_merged", [True, False])
async def test_only_the_target_branch_can_list_the_chart(shop: Shop, is_merged: bool) -> None:
    inventory = write_inventory({"chart": ENTRY})

    result = await shop.plan(CHART | inventory if is_merged else CHART, NEW_COLOR | inventory)

    assert (Reason.UNSEEN_EDIT in result.reasons) is not is_merged


@pytest.mark.parametrize(
    ("key", "options", "is_exact"),
    [
        ("image.tag", {}, False),
        ("image.tag", {"placeholders": ["image.tag"]}, True),
        ("stage", {"placeholders": ["stage"]}, False),
        ("stage", {"values": {"stage": "live"}}, True),
    ],
)
async def test_an_entry_accounts_for_the_keys_from_ci(
    shop: Shop, key: str, options: dict[str, Any], is_exact: bool
) -> None:
    files = CHART | deploy_with(f"--set {key}=$A") | write_inventory({"chart": ENTRY | options})
    files[EXTRA] = '{{ $tag := .Values.image.tag }}{{ if eq (print .Values.stage) "dev" }}'
    files[EXTRA] += CHART[EXTRA] + "{{ $tag }}{{ end }}"

    result = await shop.plan(files, {EXTRA: files[EXTRA].replace("red", "blue")}, "--no-validate")

    assert (result.document["headline"] == "No changes") is is_exact
    assert (result.risk == "unknown") is not is_exact


async def test_a_pull_request_cannot_account_for_a_key(shop: Shop) -> None:
    files = CHART | deploy_with("--set image.tag=$A") | write_inventory({"chart": ENTRY})
    inventory = write_inventory({"chart": ENTRY | {"placeholders": ["image.tag"]}})

    result = await shop.plan(files, NEW_COLOR | inventory, "--no-validate")

    assert Reason.UNSEEN_EDIT in result.reasons


async def test_a_listed_placeholder_passes_a_mandatory_rule(shop: Shop) -> None:
    paths = {"chart": ENTRY | {"placeholders": ["password"]}}
    inventory = {"discovery": {"apps": {"paths": paths}}, "policies": [POLICY]}
    files = CHART | deploy_with("--set password=$A") | {"foretell.yaml": json.dumps(inventory)}
    files[WEB] += "# {{ required `it` .Values.password | sha256sum }}"

    result = await shop.plan(files, NEW_IMAGE, "--no-validate")

    assert (result.code, result.risk) == (0, "routine")


@pytest.mark.parametrize(
    ("key", "problem"),
    [("extra.enabled", "switch"), ("a=b", "invalid key"), ("app.env", "secret reference")],
)
def test_a_wrong_placeholder_is_an_error(shop: Shop, key: str, problem: str) -> None:
    shop.propose(CHART, write_inventory({"chart": ENTRY | {"placeholders": [key]}}))

    assert run(["inventory", "validate"]) == 1
    assert problem in shop.capsys.readouterr().err


def test_init_writes_placeholders_only_for_text(shop: Shop) -> None:
    options = "--set image.tag=$A,password=canary-Zq81,replicas=$B,extra.enabled=$C,pull=Always"
    branches = shop.propose(CHART | deploy_with(options), {})

    assert run(["init", "--no-plan"]) == 0

    draft = (branches.directory / "foretell.yaml").read_text()
    assert "placeholders: [image.tag, password]" in draft
    assert "CI also sets extra.enabled, pull and" in draft
    assert_absent("canary-Zq81", draft)


@pytest.mark.parametrize("prefix", ["/tmp/", "{{ .Release.Namespace }}"])
async def test_a_space_inside_a_value_is_not_formatting(shop: Shop, prefix: str) -> None:
    old, new = (
        CHART[EXTRA].replace("red", "'rm -r " + prefix + space + "{{ .Release.Name }}'")
        for space in ("", " ")
    )

    result = await shop.plan(CHART | {EXTRA: old}, {EXTRA: new}, "--no-validate")

    assert result.risk == "unknown"


async def test_an_empty_map_inside_a_printed_value_is_an_edit(shop: Shop) -> None:
    path = "chart/values-prod.yaml"
    template = CHART[EXTRA].replace("red", "'{{ toJson .Values.peer }}'")
    files = CHART | {EXTRA: template, path: "peer: {podSelector: {}}"}
    edits = {path: "peer: {podSelector: {}, namespaceSelector: {}}"}

    result = await shop.plan(files, edits, "--no-validate")

    assert result.risk == "unknown"
