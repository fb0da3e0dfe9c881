"""A comment names the setting that resolves a diagnostic, and adding it gives a clean plan."""

import re
from typing import Any

import pytest
import yaml

from foretell.cli.app import run
from foretell.reasons import Reason
from foretell.text.yaml.compact import format_pair
from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.server import plan_in_both
from tests.support.everyday.sources import (
    BLUE,
    CHART,
    DEPLOYER,
    MANIFEST,
    OVERLAY,
    RED,
    TEMPLATE,
    write_object,
)
from tests.support.forges.ci_jobs import Branches
from tests.support.git import Files

OLD_URL = "https://github.example.com/former/name.git"
OPTIONAL = CHART | {TEMPLATE: f"{{{{ if .Values.extra }}}}\n{RED}{{{{ end }}}}"}
NIL = RED + "immutable: {{ eq .Values.image.name .Values.image.tag }}\n"
HELMFILE = """\
environments:
  default: {values: [missing.yaml]}
  prod: {}
---
releases:
  - {name: web, chart: ./chart}
  - {name: old, chart: ./chart, installed: false, values: [env/old.yaml.gotmpl]}
"""
SECRET = """\
apiVersion: v1
kind: Secret
metadata: {name: a, namespace: default}
stringData: {values.yaml: "extra: true"}
"""
STRAY = {"scratch/db/a.yaml": RED}


def make_spec(**source: object) -> dict[str, object]:
    return {
        "project": "default",
        "source": {"repoURL": URL, "path": "apps/web/prod", **source},
        "destination": {"server": "https://kubernetes.default.svc", "namespace": "default"},
    }


def argo(**source: object) -> dict[str, str]:
    return OVERLAY | {
        DEPLOYER: write_object("argoproj.io/v1alpha1", "Application", make_spec(**source))
    }


def generated(generator: object) -> dict[str, str]:
    template = {"metadata": {"name": "web-{{name}}"}, "spec": make_spec()}
    spec = {"generators": [generator], "template": template}
    return OVERLAY | {DEPLOYER: write_object("argoproj.io/v1alpha1", "ApplicationSet", spec)}


def flux(kind: str = "GitRepository", name: str = "tenant") -> dict[str, str]:
    source = {"kind": kind, "name": name}
    spec = {"interval": "1h", "prune": True, "path": "apps/web/prod", "sourceRef": source}
    text = write_object("kustomize.toolkit.fluxcd.io/v1", "Kustomization", spec)
    return OVERLAY | {"clusters/prod/web.yaml": text}


def release(*secrets: str) -> dict[str, str]:
    source = {"kind": "GitRepository", "name": "flux-system"}
    spec = {
        "interval": "1h",
        "chart": {"spec": {"chart": "chart", "reconcileStrategy": "Revision", "sourceRef": source}},
        "valuesFrom": [{"kind": "Secret", "name": name} for name in secrets],
    }
    return {
        "clusters/prod/web.yaml": write_object("helm.toolkit.fluxcd.io/v2", "HelmRelease", spec)
    }


def ask_cluster(condition: str) -> dict[str, str]:
    template = f"{{{{ if {condition} }}}}\n{RED}{{{{ end }}}}"
    return CHART | {"chart/values-prod.yaml": "", TEMPLATE: template}


ARTIFACT = {"interval": "1h", "url": "oci://registry.invalid/acme/shop"}
UNREACHABLE_ARTIFACT = flux("OCIRepository") | {
    "clusters/prod/source.yaml": write_object(
        "source.toolkit.fluxcd.io/v1", "OCIRepository", ARTIFACT, "tenant"
    )
}
DIAGNOSTICS: dict[str, tuple[dict[str, str], str, bool]] = {
    "another branch": (argo(targetRevision="develop"), MANIFEST, True),
    "a former URL": (argo(repoURL=OLD_URL), MANIFEST, True),
    "a plug-in": (argo(plugin={"name": "vault"}), MANIFEST, True),
    "unknown clusters": (
        generated({"clusters": {"selector": {"matchLabels": {"a": "b"}}}}),
        MANIFEST,
        True,
    ),
    "a source that isn't in git": (flux(), MANIFEST, True),
    "APIs": (ask_cluster('.Capabilities.APIVersions.Has "a.io/v1"'), TEMPLATE, True),
    "a version": (ask_cluster('eq .Capabilities.KubeVersion.Minor "1"'), TEMPLATE, True),
}
"""The files, the one that changes, and whether an object changes with the setting."""
SETTINGS: dict[str, dict[str, Any]] = {
    "another branch": {"branch": "develop"},
    "a former URL": {"repoAliases": [OLD_URL]},
    "a plug-in": {"plugins": {"vault": {}}},
    "unknown clusters": {"clusters": [{"name": "a", "server": "https://a", "labels": {"a": "b"}}]},
    "a source that isn't in git": {"repoAliases": ["GitRepository/tenant"]},
    "APIs": {"apiVersions": ["a.io/v1"]},
    "a version": {"kubeVersion": "1.1"},
}

ARGO_LIST = {"argocd": ["prod"], "apps/web/prod": ["prod"]}
LAYERS = {"environments": ["prod"], "valuesFiles": ["values-common.yaml", "values-prod.yaml"]}
GUESSES: dict[str, tuple[dict[str, str], str, dict[str, Any], bool]] = {
    "no deployer": (argo() | STRAY, "scratch/db/a.yaml", {"scratch/db": ["prod"]}, True),
    "a neighbor without deployer": (
        argo() | {"apps/db/a.yaml": RED.replace("web", "db")},
        "apps/db/a.yaml",
        {"argocd": ["prod"], "apps/db": ["prod"]},
        True,
    ),
    "a tag": (argo(targetRevision="v1.2.3"), MANIFEST, ARGO_LIST, True),
    "unknown clusters": (generated({"clusters": {}}), MANIFEST, ARGO_LIST, True),
    "another service": (generated({"pullRequest": {"github": {}}}), MANIFEST, ARGO_LIST, True),
    "a bucket": (
        flux("Bucket"),
        MANIFEST,
        {"clusters/prod": ["prod"], "apps/web/prod": ["prod"]},
        True,
    ),
    "only defaults": (OPTIONAL, TEMPLATE, {"chart": ["default"]}, False),
    "shared values": (
        CHART | {"chart/values-prod.yaml": "", "chart/values-common.yaml": "a: red"},
        "chart/values-common.yaml",
        {"chart": LAYERS},
        False,
    ),
    "helmfile's default": (CHART | {"helmfile.yaml": HELMFILE}, TEMPLATE, {".": ["prod"]}, True),
}
"""Like `DIAGNOSTICS`, with the list that resolves each."""


def merge_inventory(branches: Branches, text: str) -> None:
    branches.git("switch", "main")
    branches.main = branches.commit({"foretell.yaml": text})
    branches.git("update-ref", "refs/remotes/origin/main", branches.main)
    branches.git("rebase", "main", "feature")
    branches.head = branches.git("rev-parse", "HEAD")


def assert_clean(result: Run) -> None:
    assert result.risk in ("none", "routine", "review"), result.comment
    assert not re.search("```yaml|Ambiguous|Not covered", result.comment), result.comment
    assert not any(target.get("assumptions") for target in result.targets), result.comment


async def plan(shop: Shop, files: Files, edits: Files, paths: str = "") -> Run:
    inventory = {"foretell.yaml": f"discovery: {{apps: {{paths: {{{paths}}}}}}}"} if paths else {}
    shop.propose({**files, **inventory}, edits)
    return await shop.plan_on_laptop("--no-validate")


@pytest.mark.parametrize("name", DIAGNOSTICS)
async def test_the_named_setting_ends_the_diagnostic(shop: Shop, name: str) -> None:
    files, path, has_changes = DIAGNOSTICS[name]
    branches = shop.propose(files, {path: files[path].replace("red", "blue")})
    first = await shop.plan_pull_request(branches, "--no-validate")
    (key,) = settings = SETTINGS[name]
    assert (key if key != "branch" else "once it reaches `develop`") in first.comment
    assert "```yaml" not in first.comment

    if path == TEMPLATE:
        settings = {"overrides": {"agent:helm": {"jobAgentConfig": settings}}}
    merge_inventory(branches, yaml.safe_dump({"discovery": settings}))
    second = await shop.plan_pull_request(branches, "--no-validate")
    assert_clean(second)
    assert bool(second.changes) == has_changes


@pytest.mark.parametrize("name", ["no deployer", "a bucket", "shared values", "helmfile's default"])
async def test_no_report_suggests_an_entry(shop: Shop, name: str) -> None:
    files, path, _, _ = GUESSES[name]
    result = await shop.plan(files, {path: files[path].replace("red", "blue")}, "--no-validate")
    assert "  apps:" not in result.comment + result.log


@pytest.mark.parametrize("name", GUESSES)
async def test_a_list_ends_the_diagnostic(shop: Shop, name: str) -> None:
    files, path, paths, has_changes = GUESSES[name]
    edits = {path: files[path].replace("red", "blue")}
    result = await shop.plan(files | write_inventory(paths), edits, "--no-validate")
    assert_clean(result)
    assert bool(result.changes) == has_changes


async def test_a_server_names_and_accepts_the_same_settings(shop: Shop, database: str) -> None:
    paths = {"clusters/prod": ["prod"], "argocd": ["hub"], "chart": ["eu"]}
    inventory = write_inventory(paths, repoAliases=["GitRepository/tenant"])
    files = flux() | argo(path="scratch/db", targetRevision="develop") | STRAY | CHART | inventory
    branches = shop.propose(files, dict.fromkeys((MANIFEST, TEMPLATE, *STRAY), BLUE))
    comment = (await plan_in_both(shop, database, branches)).comment
    assert "once it reaches `develop`" in comment
    assert "GitRepository" not in comment


@pytest.mark.parametrize(
    ("files", "path", "file"),
    [
        (CHART, "chart", TEMPLATE),
        (OVERLAY, "apps/*/prod", MANIFEST),
        ({"examples/db/a.yaml": RED}, "examples", "examples/db/a.yaml"),
        (CHART | {"helmfile.yaml": "releases: [{name: a, chart: ./chart}]"}, ".", TEMPLATE),
    ],
)
async def test_a_line_names_its_path(shop: Shop, files: Files, path: str, file: str) -> None:
    line = "{name: till, environments: [live], namespace: 'shop-{{ environment.name }}'}"
    result = await plan(shop, files, {file: BLUE}, f"'{path}': {line}")
    assert result.document["headline"].endswith(" on live")
    assert [plan["deployment"]["slug"] for plan in result.plans] == ["till"]
    assert [change["namespace"] for change in result.changes] == ["shop-live"]


async def test_not_deployed_never_hides_what_a_deployer_reads(shop: Shop) -> None:
    files = argo() | write_inventory(None, exclude=["apps"])
    assert (await plan(shop, files, {MANIFEST: BLUE})).changes


async def test_a_pull_request_cannot_mark_its_own_change_as_not_deployed(shop: Shop) -> None:
    edits = {MANIFEST: BLUE, "foretell.yaml": "discovery: {exclude: [apps]}"}
    assert (await shop.plan_pull_request(shop.propose(OVERLAY, edits), "--no-validate")).changes


async def test_a_line_leaves_other_diagnostics(shop: Shop) -> None:
    paths = "argocd: [prod], apps/web/prod: [prod]"
    result = await plan(shop, argo(plugin={"name": "a"}), {MANIFEST: BLUE}, paths)
    assert result.risk == "unknown"


async def test_a_values_file_can_be_renamed_with_its_line(shop: Shop) -> None:
    line = "discovery: {apps: {paths: {chart: [{name: prod, valuesFiles: [/a.yaml]}]}}}"
    edits = {"a.yaml": None, "b.yaml": "extra: true", "foretell.yaml": line.replace("/a.", "/b.")}
    branches = shop.propose(OPTIONAL | {"a.yaml": "extra: true", "foretell.yaml": line}, edits)
    result = await shop.plan_pull_request(branches, "--no-validate")
    assert (result.risk, result.changes) == ("review", [])


PAINTED = CHART | {TEMPLATE: RED.replace("red", "'{{ .Values.color }}'")}


@pytest.mark.parametrize(
    ("file", "paths"),
    [
        ("chart/values-prod-us.yaml", "chart: [prod/us]"),
        ("chart/values-prod.yaml", "chart: [production]"),
        ("chart/envs/values-prod.yaml", "chart: [prod]"),
    ],
)
async def test_a_short_line_hides_no_values(shop: Shop, file: str, paths: str) -> None:
    result = await plan(shop, PAINTED | {file: "color: red"}, {file: "color: blue"}, paths)

    assert (result.code, result.uncovered_paths) == (1, [file])
    (problem,) = result.document["entryProblems"]
    assert file in problem["message"]


async def test_a_renamed_values_file_brings_no_other_option(shop: Shop) -> None:
    line = "discovery: {apps: {paths: {chart: [{name: prod, valuesFiles: [/a.yaml]}]}}}"
    forged = line.replace("/a.yaml]", "/b.yaml], values: {color: red}")
    edits = {"a.yaml": None, "b.yaml": "color: blue", "foretell.yaml": forged}
    branches = shop.propose(PAINTED | {"a.yaml": "color: red", "foretell.yaml": line}, edits)
    assert (await shop.plan_pull_request(branches, "--no-validate")).changes


RISKS: dict[str, tuple[Files, Files, str]] = {
    "a template that is off": (
        OPTIONAL,
        {TEMPLATE: OPTIONAL[TEMPLATE].replace("red", "blue")},
        "review",
    ),
    "a comment": (OPTIONAL, {TEMPLATE: "{{/* a */}}\n# b\n" + OPTIONAL[TEMPLATE]}, "review"),
    "a new nil pointer": (
        CHART | {"foretell.yaml": "discovery: {apps: {paths: {chart: [prod]}}}"},
        {TEMPLATE: NIL},
        "blocked",
    ),
    "a recording": (CHART, {"spec/cassettes/a/expected_values.yml": "a: b"}, "review"),
    "Markdown": (flux(), {"apps/web/prod/README.md": ""}, "none"),
    "a changed URL": (argo(repoURL=OLD_URL), argo(), "unknown"),
    "a deleted stray file": (argo() | STRAY, dict.fromkeys(STRAY), "review"),
    "an unlisted manifest": (argo(), {"apps/web/prod/b.yaml": BLUE}, "unknown"),
    "exclude": (
        OVERLAY | {"foretell.yaml": "discovery: {exclude: [gen]}"},
        {"gen/a.tpl": RED},
        "review",
    ),
    "values beside a Secret's": (CHART | release("a"), {"chart/values.yaml": "b: c"}, "review"),
    "values under git-crypt": (
        CHART | {"chart/values-prod.yaml": "\0GITCRYPT\0a"},
        {"chart/values-prod.yaml": "\0GITCRYPT\0b"},
        "unknown",
    ),
    "a manifest that a new kustomization leaves out": (
        {"k8s/a.yaml": RED},
        {"k8s/x/b.yaml": BLUE, "k8s/x/kustomization.yaml": "resources: []"},
        "unknown",
    ),
    "values beside an encrypted Secret's": (
        CHART
        | release("a")
        | {
            "clusters/prod/secret.yaml": SECRET.replace(
                "extra: true", "ENC[AES256_GCM,data:YQ==,type:str]"
            )
        },
        {"chart/values.yaml": "b: c"},
        "review",
    ),
    "another Secret": (
        OPTIONAL | release("a") | {"clusters/prod/secret.yaml": SECRET},
        release("b"),
        "unknown",
    ),
}


@pytest.mark.parametrize("name", RISKS)
async def test_nothing_is_invented_or_assumed_away(shop: Shop, name: str) -> None:
    files, edits, risk = RISKS[name]
    result = await plan(shop, files, edits)
    assert result.risk == risk, result.messages
    assert risk == "blocked" or "ConfigMap" not in [change["kind"] for change in result.changes]


async def test_a_chart_is_rendered_without_a_secret_that_is_not_in_git(shop: Shop) -> None:
    result = await plan(shop, CHART | release("a"), {TEMPLATE: BLUE})
    assert (result.risk, len(result.changes)) == ("review", 1)
    assert Reason.PLACEHOLDER in result.reasons


def test_init_reports_a_broken_chart(shop: Shop) -> None:
    shop.propose(CHART | {TEMPLATE: "{{ if }}"}, {})
    assert run(["init"]) == 1
    assert "can't be rendered" in shop.capsys.readouterr().out


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ("stacks: {paths: {dns: [prod]}}", "dns has no Terraform code"),
        ("stacks: {workspace: '{{ env.name }}', paths: {db: [prod]}}", "env"),
        ("apps: {paths: {chrat: [prod]}}", "`chrat` matches nothing"),
        ("apps: {valuesFiles: [a.yaml], paths: {chart: [prod]}}", "`chart/a.yaml`, which"),
        ("apps: {paths: {'oci://example.com/web': [prod]}}", "must set `version`"),
        ("apps: {paths: {chart: [{name: a, version: 1.0.0}]}}", "takes no `version`"),
        ("apps: {namespace: '{{ env.name }}', paths: {chart: [prod]}}", "invalid template"),
        ("apps: {paths: {apps/web/prod: [{name: a, values: {b: c}}]}}", "only a chart"),
    ],
)
def test_validate_checks_the_lists(shop: Shop, settings: str, problem: str) -> None:
    shop.propose(
        CHART | OVERLAY | {"db/main.tf": ""}, {"foretell.yaml": f"discovery: {{{settings}}}"}
    )
    assert run(["inventory", "validate"]) == 1
    assert problem in shop.capsys.readouterr().err


async def test_a_file_can_be_left_out_of_a_deployed_directory(shop: Shop) -> None:
    files = {"k8s/a.yaml": RED, "k8s/old.yaml": RED}
    inventory = write_inventory({"k8s": ["prod"]}, exclude=["k8s/old.yaml"])
    result = await plan(shop, files | inventory, {"k8s/a.yaml": BLUE})
    assert (result.risk, len(result.changes)) == ("review", 1)


def generate_release(**helm: object) -> dict[str, str]:
    """Return a chart with an optional template, and an ApplicationSet for unknown clusters."""
    template = {"metadata": {"name": "web-{{name}}"}, "spec": make_spec(path="chart", helm=helm)}
    generator = {"clusters": {"selector": {"matchLabels": {"a": "b"}}}}
    spec = {"generators": [generator], "template": template}
    deployer = write_object("argoproj.io/v1alpha1", "ApplicationSet", spec)
    return OPTIONAL | {DEPLOYER: deployer, "chart/extra.yaml": "extra: true"}


OPTIONAL_EDIT = {TEMPLATE: OPTIONAL[TEMPLATE].replace("red", "blue")}


@pytest.mark.parametrize(
    "helm",
    [
        {"valuesObject": {"extra": True}},
        {"values": "extra: true"},
        {"parameters": [{"name": "extra", "value": "true"}]},
        {"valueFiles": ["extra.yaml"]},
    ],
    ids=str,
)
async def test_an_entry_does_not_discard_the_values_of_a_deployer(
    shop: Shop, helm: dict[str, object]
) -> None:
    paths = "argocd: [prod], chart: [{name: prod, valuesFiles: []}]"

    result = await plan(shop, generate_release(**helm), OPTIONAL_EDIT, paths)

    assert result.risk == "unknown"


async def test_an_entry_with_the_values_file_of_a_deployer_replaces_it(shop: Shop) -> None:
    files = generate_release(valueFiles=["extra.yaml"])
    entry = "argocd: [prod], chart: [{name: prod, valuesFiles: [extra.yaml]}]"

    result = await plan(shop, files, OPTIONAL_EDIT, entry)

    assert (result.risk, len(result.changes)) == ("review", 1)


async def test_an_entry_replaces_an_artifact_that_ci_builds(shop: Shop) -> None:
    paths = "clusters/prod: [prod], apps/web/prod: [prod]"

    result = await plan(shop, UNREACHABLE_ARTIFACT, {MANIFEST: BLUE}, paths)

    assert_clean(result)
    assert result.changes


def test_a_long_setting_is_spread_over_short_lines() -> None:
    files = [f"/environments/shared/part-{number}.tfvars" for number in range(5)]
    environments = [{"name": "prod", "varFiles": files, "vars": {}}, "dev"]

    lines = format_pair("db", environments, width=60)

    assert max(map(len, lines)) <= 60
    assert yaml.safe_load("\n".join(lines)) == {"db": environments}
