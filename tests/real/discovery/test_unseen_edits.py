"""An edit without a visible effect gets a note, and blocks only if the plan lacks values."""

from typing import Any

import pytest

from foretell.cli.app import run
from foretell.kubernetes.source_agents.helm_agent import HelmAgent
from foretell.model.diagnostic import is_unknown
from foretell.model.results.result import Done, get_facts
from tests.support.canary import assert_absent
from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.server import plan_in_both
from tests.support.git import Files
from tests.support.kubernetes.gitops import Planner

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


def list_chart(*policies: Any, **options: Any) -> dict[str, str]:
    return write_inventory({"chart": ENTRY | options}, *policies)


def list_unseen(result: Run) -> list[str]:
    paths = [path for path, file in result.changed_files.items() if file.get("isOverridden")]
    assert result.comment.count("No visible effect") == bool(paths)
    return paths


async def plan_chart(planner: Planner, files: Files, edits: Files) -> Done:
    """Plan only the chart's target, which is enough to find out which files it shows."""
    done = await planner.commit(files, edits, HelmAgent, chart="chart", valuesFiles=[PROD])
    assert (done.failure, is_unknown(done.diagnostics)) == ("", False)
    return done


def list_unseen_by_agent(done: Done) -> list[str]:
    facts = get_facts(done)
    return sorted(set(facts.unseen_files).difference(facts.shown_files))


def get_denial(result: Run) -> str:
    assert result.code == 3
    (line,) = (line for line in result.comment.splitlines() if "**Blocked**" in line)
    return line


GUESSED = write_inventory(None, POLICY)
HELPERS = "chart/templates/_helpers.tpl"
SPARE = "chart/templates/spare.yaml"
WITH_SPARE = CHART | {SPARE: CHART[EXTRA].replace("name: extra", "name: spare")}
DEV = {"chart/values-dev.yaml": "extra: {enabled: true}"}
BOTH = {"environments": ["dev", "prod"], "valuesFiles": ["values-{{ environment.name }}.yaml"]}
NEW_IMAGE = edit(PROD, "1.0.0", "1.0.1")
NEW_COLOR = edit(EXTRA, "red", "canary-Zq81")
NEW_SIZE = edit(DEFAULTS, "small", "canary-Zq81")
REFACTORED = edit(WEB, ".Values.replicas", ".Values.replicas | int")
GUARDED = {WEB: "{{ if not .Values.replicas }}{{ fail `no` }}{{ end }}" + CHART[WEB]}
FORMATTED_VALUES = edit(DEFAULTS, "{tag: 0.1.0}", "\n  tag: '0.1.0' # a")
UNSEEN: dict[str, Files] = {
    "disabled template, refactoring, unused value": NEW_COLOR | REFACTORED | NEW_SIZE,
    "indentation, guard, removed template, helper": {
        **edit(EXTRA, "\n  ", "\n    "),
        **GUARDED,
        SPARE: None,
        HELPERS: '{{ define "a" }}a{{ end }}',
    },
    "overridden value": edit(DEFAULTS, "replicas: 1", "replicas: 2"),
}


@pytest.mark.parametrize("name", UNSEEN)
async def test_an_unseen_edit_of_a_listed_chart_passes_with_a_note(shop: Shop, name: str) -> None:
    result = await shop.plan(WITH_SPARE | list_chart(POLICY), UNSEEN[name], "--no-validate")

    assert sorted(list_unseen(result)) == sorted(UNSEEN[name])
    assert (result.code, result.risk) == (0, "review")
    assert result.document["headline"] == "No rendered changes"
    assert_absent("canary-Zq81", result.comment)


async def test_a_file_that_cannot_affect_the_render_is_no_edit(shop: Shop) -> None:
    edits = {
        **edit(EXTRA, "\ndata:", "\n{{/* a */}}\n# b\ndata: # c"),
        **FORMATTED_VALUES,
        "chart/NOTICE": "a",
        "chart/templates/NOTES.txt": "a",
        SPARE: None,
        "chart/templates/renamed.yaml": WITH_SPARE[SPARE],
    }

    result = await shop.plan(WITH_SPARE | GUESSED, edits, "--no-validate")

    assert (result.code, result.document["headline"]) == (0, "No changes")
    assert result.document["conclusion"] == "success"


@pytest.mark.usefixtures("shared_renders")
@pytest.mark.parametrize("reads_files", [True, False])
async def test_another_file_is_a_helper_if_the_chart_reads_files(
    planner: Planner, reads_files: bool
) -> None:
    code = "{{ .Files.Get `a` }}" if reads_files else "readOnlyRootFilesystem"
    files = CHART | edit(EXTRA, "red", code)

    done = await plan_chart(planner, files, {"chart/nginx.conf": "a"})

    assert list_unseen_by_agent(done) == (["chart/nginx.conf"] if reads_files else [])


@pytest.mark.parametrize("path", ["chart/docs/a.txt", "chart/README.md"])
async def test_documentation_is_a_helper_only_if_a_template_names_it(shop: Shop, path: str) -> None:
    files = CHART | list_chart() | edit(EXTRA, "red", '{{ .Files.Get "docs/a.txt" }}')

    result = await shop.plan(files, {path: "a"}, "--no-validate")

    assert list_unseen(result) == ([path] if "docs" in path else [])


@pytest.mark.usefixtures("shared_renders")
@pytest.mark.parametrize(
    "web",
    [
        CHART[WEB],
        CHART[WEB].replace("{name: web}", "{name: web, annotations: {a: {{ uuidv4 }} }}"),
    ],
    ids=["plain", "random"],
)
async def test_a_diff_does_not_hide_the_edit_of_another_template(
    planner: Planner, web: str
) -> None:
    files = CHART | {WEB: web}
    edits = {WEB: web.replace("replicas }}", "replicas | int }}")} | edit(DEFAULTS, "false", "true")

    done = await plan_chart(planner, files, edits)

    assert done.results[0].has_changes
    assert list_unseen_by_agent(done) == [WEB]


@pytest.mark.usefixtures("shared_renders")
@pytest.mark.parametrize(
    "template",
    [
        "kind: List\napiVersion: v1\nitems: [{apiVersion: v1, kind: Pod, metadata: {name: red}}]",
        CHART[WEB].replace("{name: web}", "{name: web, namespace: red}"),
        '{{ define "color" }}red{{ end }}',
    ],
    ids=["list", "same name", "defines a helper"],
)
async def test_a_template_with_an_effect_gets_no_note(planner: Planner, template: str) -> None:
    color = '{{ include "color" . }}' if "define" in template else "a"
    web = CHART[WEB].replace("{name: web}", "{name: web, labels: {a: " + color + " }}")
    path = "chart/templates/more.yaml"

    done = await plan_chart(
        planner, CHART | {WEB: web, path: template}, {path: template.replace("red", "blue")}
    )

    assert done.results[0].has_changes
    assert not list_unseen_by_agent(done)


def write_dependency(
    directory: str, version: str = "1.0.0", color: str = "red", enabled: str = "false"
) -> dict[str, str]:
    return {
        f"{directory}/Chart.yaml": f"apiVersion: v2\nname: db\nversion: {version}",
        f"{directory}/values.yaml": f"extra: {{enabled: {enabled}, size: small}}",
        f"{directory}/templates/db.yaml": CHART[EXTRA].replace("red", color),
    }


@pytest.mark.usefixtures("shared_renders")
@pytest.mark.parametrize(
    ("old", "new", "is_edit"),
    [("1.0.0", "1.0.0", True), (None, "1.0.0", True), ("1.0.0", "1.1.0", False)],
)
async def test_a_new_version_of_a_vendored_chart_is_no_edit(
    planner: Planner, old: str | None, new: str, is_edit: bool
) -> None:
    files = CHART | (write_dependency("chart/charts/db", old) if old else {})

    done = await plan_chart(planner, files, write_dependency("chart/charts/db", new, "blue"))

    assert bool(list_unseen_by_agent(done)) is is_edit


async def test_a_new_version_of_a_subchart_does_not_pass_on_guessed_values(shop: Shop) -> None:
    files = CHART | GUESSED | write_dependency("chart/charts/db")
    edits = write_dependency("chart/charts/db", "1.0.1", "blue")

    assert (await shop.plan(files, edits, "--no-validate")).code == 3


@pytest.mark.usefixtures("shared_renders")
@pytest.mark.parametrize("enabled", ["true", "false"])
@pytest.mark.parametrize(
    ("directory", "fields"),
    [("chart/charts/db", ""), ("chart/charts/db", "alias: a"), ("db", "repository: file://../db")],
    ids=["unpacked", "alias", "beside"],
)
async def test_a_diff_does_not_hide_the_edit_of_a_dependency(
    planner: Planner, directory: str, fields: str, enabled: str
) -> None:
    files = CHART | write_dependency(directory, enabled=enabled)
    files["chart/Chart.yaml"] += f"\ndependencies: [{{name: db, version: 1.0.0, {fields} }}]"
    edits = NEW_IMAGE | write_dependency(directory, color="blue", enabled=enabled)

    done = await plan_chart(planner, files, edits)

    assert list_unseen_by_agent(done) == (
        [] if enabled == "true" else [f"{directory}/templates/db.yaml"]
    )


async def test_a_new_image_is_not_routine_without_a_list(shop: Shop) -> None:
    result = await shop.plan(CHART | GUESSED, NEW_IMAGE, "--no-validate")

    assert (result.code, result.risk) == (0, "review")


@pytest.mark.parametrize(
    "edits",
    [edit("chart/Chart.yaml", "1.0.0", "1.1.0"), edit(PROD, "3", "4")],
    ids=["chart", "values"],
)
async def test_an_update_of_a_listed_chart_passes(shop: Shop, edits: Files) -> None:
    files = CHART | list_chart(POLICY) | deploy_with("--set image.tag=$A")

    result = await shop.plan(files, edits, "--no-validate")

    assert result.code == 0
    assert not list_unseen(result)


@pytest.mark.parametrize(
    ("edits", "is_also_on_server"),
    [(edit(WEB, "{name: web}", "{name: shop}"), False), (NEW_SIZE, True)],
    ids=["visible template", "unseen value"],
)
async def test_a_mandatory_rule_does_not_pass_on_guessed_values(
    shop: Shop, database: str, edits: Files, is_also_on_server: bool
) -> None:
    branches = shop.propose(CHART | GUESSED, edits)

    if is_also_on_server:
        result = await plan_in_both(shop, database, branches, [POLICY])
    else:
        result = await shop.plan_pull_request(branches)

    assert "List the chart in `discovery.apps`" in get_denial(result)
    assert_absent("canary-Zq81", result.comment)


async def test_a_pull_request_cannot_list_its_own_chart(shop: Shop) -> None:
    result = await shop.plan(CHART | GUESSED, NEW_COLOR | list_chart(POLICY), "--no-validate")

    assert result.code == 3


@pytest.mark.parametrize(
    ("key", "options", "passes"),
    [
        ("image.tag", {}, False),
        ("image.tag", {"placeholders": ["image.tag"]}, True),
        ("stage", {"placeholders": ["stage"]}, False),
        ("stage", {"values": {"stage": "live"}}, True),
    ],
)
async def test_an_entry_accounts_for_the_keys_from_ci(
    shop: Shop, key: str, options: dict[str, Any], passes: bool
) -> None:
    files = CHART | deploy_with(f"--set {key}=$A") | list_chart(POLICY, **options)
    files[EXTRA] = '{{ $tag := .Values.image.tag }}{{ if eq (print .Values.stage) "dev" }}'
    files[EXTRA] += CHART[EXTRA] + "{{ $tag }}{{ end }}"

    result = await shop.plan(files, {EXTRA: files[EXTRA].replace("red", "blue")}, "--no-validate")

    assert list_unseen(result) == [EXTRA]
    assert result.code == 0 if passes else f"`{key}`" in get_denial(result)


@pytest.mark.parametrize(
    ("release", "edits"),
    [("$NAME", NEW_IMAGE), ("web-$NUMBER", REFACTORED)],
    ids=["visible", "unseen"],
)
async def test_a_listed_entry_ignores_the_keys_and_names_of_another_command(
    shop: Shop, release: str, edits: Files
) -> None:
    preview = {"name": "preview", "releaseName": "web-1", "values": {"extra": {"enabled": True}}}
    files = CHART | list_chart(POLICY, environments=["prod", preview], releaseName="web")
    files |= deploy_with("")
    files[".github/workflows/preview.yml"] = (
        f"run: helm upgrade {release} chart -f {PROD} --set extra.enabled=true"
    )

    result = await shop.plan(files, edits, "--no-validate")

    assert result.code == 0
    assert "your CI" not in result.comment


async def test_a_pull_request_cannot_account_for_a_key(shop: Shop) -> None:
    files = CHART | deploy_with("--set image.tag=$A") | list_chart(POLICY)
    edits = NEW_COLOR | list_chart(POLICY, placeholders=["image.tag"])

    assert (await shop.plan(files, edits, "--no-validate")).code == 3


@pytest.mark.parametrize(("key", "code"), [("image.tag", 0), ("extra.enabled", 3)])
async def test_one_target_that_shows_an_edit_is_enough_except_for_a_switch(
    shop: Shop, database: str, key: str, code: int
) -> None:
    files = CHART | DEV | list_chart(POLICY, **BOTH) | deploy_with(f"--set {key}=$A")
    branches = shop.propose(files, edit(EXTRA, "red", "blue"))

    result = await plan_in_both(shop, database, branches, [POLICY])

    assert result.code == code
    assert not list_unseen(result)


async def test_a_new_target_does_not_show_an_edit_to_the_rules_of_another(shop: Shop) -> None:
    result = await shop.plan(CHART | GUESSED, NEW_SIZE | DEV, "--no-validate")

    assert result.code == 3


async def test_nor_does_an_entry_that_the_pull_request_edits(shop: Shop) -> None:
    def list_with_dev(**dev: Any) -> dict[str, str]:
        return list_chart(POLICY, environments=["prod", {"name": "dev", **dev}])

    files = CHART | list_with_dev() | deploy_with("--set image.tag=$A")
    edits = NEW_COLOR | list_with_dev(values={"extra": {"enabled": True}})

    assert (await shop.plan(files, edits, "--no-validate")).code == 3


async def test_the_keys_of_a_test_installation_are_not_missing(shop: Shop) -> None:
    test = "run: |\n  kind create cluster\n  helm install web ./chart --set image.tag=test"
    files = CHART | list_chart(POLICY) | {".github/workflows/test.yml": test}

    assert (await shop.plan(files, REFACTORED, "--no-validate")).code == 0


async def test_a_guessed_diff_names_the_switch_that_its_render_lacks(shop: Shop) -> None:
    files = CHART | {WEB: "{{ if not .Values.spare }}\n" + CHART[WEB] + "{{ end }}"}

    result = await shop.plan(files | deploy_with("--set spare=true"), NEW_IMAGE, "--no-validate")

    assert "with `--set`: `spare`" in result.log


async def test_a_listed_placeholder_passes_a_mandatory_rule(shop: Shop) -> None:
    files = CHART | deploy_with("--set password=$A") | list_chart(POLICY, placeholders=["password"])
    files[WEB] += "# {{ required `it` .Values.password | sha256sum }}"

    result = await shop.plan(files, NEW_IMAGE, "--no-validate")

    assert (result.code, result.risk) == (0, "routine")


@pytest.mark.parametrize(
    ("edits", "code"),
    [(FORMATTED_VALUES | {PROD: "# a\n" + CHART[PROD]}, 0), (NEW_SIZE, 3)],
    ids=["formatting", "unseen value"],
)
async def test_secrets_of_a_helmfile_make_no_edit_unknown(
    shop: Shop, edits: Files, code: int
) -> None:
    release = f"name: web, chart: ./chart, values: [{PROD}], secrets: [secrets.yaml]"
    files = write_inventory({"helmfile.yaml": ["default"]}, POLICY) | {
        "helmfile.yaml": f"releases: [{{{release}}}]",
        "secrets.yaml": "password: ENC[AES256_GCM,data:a,type:str]\nsops: {version: 3.9.0}",
    }

    result = await shop.plan(CHART | files, edits, "--no-validate")

    assert result.code == code
    assert all(target["hasChanges"] is False for target in result.targets)


async def test_another_release_does_not_show_an_edit_for_one_with_secrets(shop: Shop) -> None:
    releases = (
        "{name: web, chart: ./chart, secrets: [secrets.yaml]}",
        "{name: dev, namespace: dev, chart: ./chart, values: [{extra: {enabled: true}}]}",
    )
    files = write_inventory({"helmfile.yaml": ["default"]}, POLICY) | {
        "helmfile.yaml": f"releases: [{', '.join(releases)}]",
        "secrets.yaml": "password: ENC[AES256_GCM,data:a,type:str]\nsops: {version: 3.9.0}",
    }

    result = await shop.plan(CHART | files, edit(EXTRA, "red", "blue"), "--no-validate")

    assert "the values from" in get_denial(result)


async def test_an_unseen_value_in_a_helmfile_gets_the_note(shop: Shop) -> None:
    helmfile = "releases: [{name: web, chart: ./chart, values: [{extra: {size: tiny}}]}]"
    files = CHART | write_inventory({"helmfile.yaml": ["default"]}) | {"helmfile.yaml": helmfile}

    result = await shop.plan(files, {"helmfile.yaml": helmfile.replace("tiny", "huge")})

    assert list_unseen(result) == ["helmfile.yaml"]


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


LABELS = "\n  labels: {helm.sh/chart: 'web-{{ .Chart.Version }}'}"
CHECKSUM = '{{ include (print .Template.BasePath "/flags.yaml") . | sha256sum }}'
LABELED = CHART | {
    WEB: CHART[WEB]
    .replace("metadata: {name: web}", f"metadata:\n  name: web{LABELS}")
    .replace("metadata: {labels", f"metadata: {{annotations: {{checksum/a: {CHECKSUM} }}, labels")
    + "  {{ if .Values.extra.enabled }}minReadySeconds: 5{{ end }}\n",
    "chart/templates/flags.yaml": f"apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: a{LABELS}",
}
BUMP = edit("chart/Chart.yaml", "1.0.0", "1.0.1")
SWITCHED_OFF = {WEB: LABELED[WEB].replace("Seconds: 5", "Seconds: 9")}
NEW_FLAG = {"chart/templates/flags.yaml": LABELED["chart/templates/flags.yaml"] + "\ndata: {a: b}"}


@pytest.mark.usefixtures("shared_renders")
@pytest.mark.parametrize(
    ("edits", "unseen"),
    [
        (BUMP | SWITCHED_OFF | NEW_SIZE, [WEB, DEFAULTS]),
        (BUMP | {WEB: LABELED[WEB].replace(".Values.replicas", "7")}, []),
        (BUMP | {WEB: LABELED[WEB].replace("'web-", "'shop-")}, []),
    ],
    ids=["switched off", "shown", "edited label"],
)
async def test_a_new_version_label_is_not_the_effect_of_an_edit(
    planner: Planner, edits: Files, unseen: list[str]
) -> None:
    done = await plan_chart(planner, LABELED, edits)

    assert list_unseen_by_agent(done) == unseen


async def test_an_unseen_edit_gets_its_note_beside_a_shown_edit(shop: Shop) -> None:
    result = await shop.plan(
        LABELED | list_chart(), BUMP | SWITCHED_OFF | NEW_FLAG, "--no-validate"
    )

    assert result.changes
    assert list_unseen(result) == [WEB]
