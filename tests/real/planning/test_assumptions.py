"""If no deployer can be followed, the sources that read a changed file are rendered standalone."""

import asyncio
import json
from collections.abc import Callable, Mapping
from typing import Any

import pytest
import yaml

from foretell.model.diagnostic import is_unknown
from foretell.reasons import Reason
from tests.support.canary import assert_absent
from tests.support.everyday.argocd_files import (
    APP,
    BUMP,
    OVERLAY,
    SWITCHED_OFF,
    application,
    application_set,
    make_spec,
)
from tests.support.everyday.plans import Run, Shop, get_diagnostic, list_diagnostics
from tests.support.everyday.server import plan_in_both
from tests.support.git import Files
from tests.support.kubernetes.gitops import CANARY, CHART, DEPLOYMENT, URL, manifest

JOB = """\
apiVersion: batch/v1
kind: Job
metadata: {name: a}
spec: {template: {spec: {containers: [{image: web}]}}}
"""
RULE = """
policies:
  - name: all
    rules:
      - planValidationOpa:
          name: any
          enforcement: mandatory
          rego: |
            package foretell
            deny contains "no" if input.resource.name == "other"
"""
Outcome = tuple[int, list[Any], list[Any]]
"""The exit code, the affected targets and the changed files."""
Plan = Callable[[Mapping[str, str], Files], Outcome]


OTHER_CLUSTER = {
    "argo/cluster.yaml": """\
apiVersion: v1
kind: Secret
metadata: {name: lab, labels: {argocd.argoproj.io/secret-type: cluster, tier: edge}}
stringData: {name: lab, server: "https://lab.example.com"}
""",
    "apps/web/lab/kustomization.yaml": "resources: [../base]",
}


def check_outcome(run: Run) -> Outcome:
    assert_absent(CANARY, run.text)
    assert not run.plans[0]["ambiguities"]
    return run.code, run.targets, list(run.changed_files.values())


@pytest.fixture
def plan(shop: Shop) -> Plan:
    def run_plan(files: Mapping[str, str], edits: Files) -> Outcome:
        return check_outcome(asyncio.run(shop.plan({**APP, **files}, edits)))

    return run_plan


@pytest.fixture
def plan_with_server(shop: Shop, database: str) -> Plan:
    """Like `plan`, but a server must agree with the pipeline."""

    def run_plan(files: Mapping[str, str], edits: Files) -> Outcome:
        files = {**APP, **files}
        policies = yaml.safe_load(files["foretell.yaml"]).get("policies", ())
        branches = shop.propose(files, edits)
        return check_outcome(asyncio.run(plan_in_both(shop, database, branches, policies)))

    return run_plan


@pytest.mark.parametrize(
    ("deployer", "namespace", "setting"),
    [
        (application_set("apps/web/prod"), "shop", "`clusters`"),
        (application_set("apps/web/{{name}}"), "shop", "`clusters`"),
        (application_set("apps/web/{{name}}") | OTHER_CLUSTER, "default", None),
        (application(plugin={"name": "own"}), "shop", "`plugins`"),
        (SWITCHED_OFF, "default", None),
    ],
    ids=["clusters", "computed path", "other cluster", "plug-in", "switched off"],
)
def test_an_overlay_is_rendered_once_on_its_own(
    plan: Plan, deployer: dict[str, str], namespace: str, setting: str | None
) -> None:
    code, (target,), (file,) = plan(deployer, BUMP)
    (change,), (assumption,) = target["diff"]["resources"], target["assumptions"]
    assert (change["kind"], change["namespace"], change["name"]) == ("Deployment", namespace, "web")
    assert "apps/web/prod" in get_diagnostic(Reason.RENDERED_STANDALONE, target).detail
    for key in ("`clusters`", "`plugins`"):
        assert (key in assumption) == (key == setting)
    assert (code, target["hasChanges"], file["coverage"]) == (0, True, "planned")


@pytest.mark.parametrize(
    ("ref", "name"),
    [
        ({"branch": "release"}, "`release`"),
        ({"tag": "v1.0.0"}, "`v1.0.0`"),
        (None, "`GitRepository/own`"),
    ],
)
def test_a_deployer_with_another_source_is_followed(plan: Plan, ref: Any, name: str) -> None:
    source = {"kind": "GitRepository", "name": "own"}
    spec = {"interval": "1h", "prune": True, "sourceRef": source, "targetNamespace": "shop"}
    variables = {"substitute": {"TAG": "7"}}
    deployers = manifest("GitRepository", "own", url=URL, interval="1h", ref=ref) if ref else ""
    deployers += manifest("Kustomization", "web", path="apps/web/prod", postBuild=variables, **spec)
    edit = {OVERLAY: APP[OVERLAY].replace("'1'", "'v${TAG}'")}
    code, (target,), _ = plan({"flux/web.yaml": deployers}, edit)
    assert (code, target["resourceName"]) == (0, "web")
    assert "web:v7" in json.dumps(target["diff"])
    assert name in get_diagnostic(Reason.ASSUMED_SOURCE, target).detail


def test_each_branch_gets_the_change(plan_with_server: Plan) -> None:
    later = manifest("Application", "later", **make_spec(targetRevision="release"))
    later = later.replace("shop", "other")
    _, targets, _ = plan_with_server(application() | {"argo/later.yaml": later}, BUMP)
    rows = {x["resourceName"]: (x["hasChanges"], bool(x["assumptions"])) for x in targets}
    assert rows == {"web": (True, False), "later": (True, True)}


def test_an_edit_of_such_a_deployer_shows_its_objects(plan: Plan) -> None:
    edit = application(targetRevision="release", kustomize={"images": ["web:2"]})
    _, targets, _ = plan(application(targetRevision="release"), edit)
    (target,) = (item for item in targets if item["hasChanges"] is not False)
    assert {x["kind"] for x in target["diff"]["resources"]} == {"Application", "Deployment"}
    assert "`release`" in get_diagnostic(Reason.ASSUMED_SOURCE, target).detail


def test_a_change_of_the_branch_stays_unknown(plan: Plan) -> None:
    edits = BUMP | application(targetRevision="next")
    _, targets, _ = plan(application(targetRevision="release"), edits)
    diagnostics = list_diagnostics(*(target for target in targets if not target["assumptions"]))
    assert is_unknown(
        diagnostic for diagnostic in diagnostics if diagnostic.reason is Reason.OTHER_REVISION
    )


def test_the_path_of_an_unused_deployer_is_rendered_without_its_options(plan: Plan) -> None:
    deployer = application(kustomize={"namePrefix": "eu-"})
    other = {"argo/other.yaml": manifest("Application", "other", **make_spec(path="apps/other"))}
    other |= {"apps/other/job.yaml": JOB, "argo/kustomization.yaml": "resources: [other.yaml]"}
    _, (target,), _ = plan(deployer | other, BUMP)
    (change,) = target["diff"]["resources"]
    assert (change["namespace"], change["name"]) == ("default", "web")
    assert "apps/web/prod" in get_diagnostic(Reason.RENDERED_STANDALONE, target).detail


def test_a_wildcard_swallows_no_root_that_it_excludes(plan: Plan) -> None:
    def own(name: str, *rules: dict[str, Any]) -> dict[str, str]:
        generators = [{"git": {"repoURL": URL, "revision": "main", "directories": rules}}]
        template = {"metadata": {"name": "{{path}}"}, "spec": make_spec(path="{{path}}")}
        text = manifest("ApplicationSet", name, generators=generators, template=template)
        return {f"{name}/set.yaml": text}

    excluded = [{"path": name, "exclude": True} for name in ("apps", "hub", "edge*")]
    files = own("hub", {"path": "*"}, *excluded) | own("edge", {"path": "edge-*"})
    files |= {"edge-web/web.yaml": DEPLOYMENT, "shop/web.yaml": DEPLOYMENT}
    edits = dict.fromkeys(("edge-web/web.yaml", "shop/web.yaml"), DEPLOYMENT.replace("1", "3"))
    _, targets, _ = plan(files, edits)
    assert {x["resourceName"]: x["assumptions"] for x in targets} == {"edge-web": [], "shop": []}


def test_a_deployer_that_can_be_followed_needs_no_assumption(plan: Plan) -> None:
    _, (target,), _ = plan(application(), {"apps/web/base/web.yaml": DEPLOYMENT.replace("1", "3")})
    assert (target["hasChanges"], target["assumptions"]) == (True, [])


def test_a_chart_gets_the_values_files_of_its_deployer(plan_with_server: Plan) -> None:
    helm = {"valueFiles": ["../../sizes/large.yaml"]}
    deployer = application(path="charts/web", targetRevision="release", helm=helm)
    files = {**CHART, **deployer, "sizes/large.yaml": f"{{a: deployer, password: {CANARY}}}"}
    _, (target,), _ = plan_with_server(files, {"charts/web/values.yaml": "{a: hidden, b: shown}"})
    assert "shown" in json.dumps(target["diff"])
    assert "hidden" not in json.dumps(target["diff"])


def test_an_assumed_render_never_proves_no_changes(plan: Plan) -> None:
    _, (target,), _ = plan(application(plugin={}), {OVERLAY: f"{APP[OVERLAY]}\n# a comment"})
    assert (target["hasChanges"], target["assumptions"]) == (None, [])


def test_its_findings_do_not_block(plan: Plan) -> None:
    path = "apps/web/base/web.yaml"
    frozen = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\nimmutable: true\ndata: {a: b}"
    code, (target,), _ = plan({**SWITCHED_OFF, path: frozen}, {path: frozen.replace("b}", "c}")})
    assert (code, target["findings"][0]["severity"]) == (0, "fails")


@pytest.mark.parametrize(
    ("files", "edits", "code"),
    [
        (application(), {}, 0),
        ({}, {}, 3),
        ({}, application(), 3),
        (application() | {"foretell.yaml": "discovery: {apps: {paths: {setup: [prod]}}}"}, {}, 3),
    ],
    ids=["beside a deployer", "no deployers", "new deployer", "listed"],
)
def test_a_directory_that_no_deployer_names_is_an_assumption(
    plan: Plan, files: dict[str, str], edits: dict[str, str], code: int
) -> None:
    edits = edits | {"setup/job.yaml": JOB.replace("web", "shop")}
    result, targets, _ = plan(files | {"setup/job.yaml": JOB}, edits)
    assert (result, any(target["assumptions"] for target in targets)) == (code, code == 0)


@pytest.mark.parametrize(
    ("edits", "reason"),
    [
        ({"setup/job.yaml": f"# a comment\n{JOB}"}, "on its own shows no change"),
        ({"apps/web/prod/new.yaml": DEPLOYMENT}, "no kustomization lists it"),
    ],
)
def test_what_is_still_not_covered_says_why(plan: Plan, edits: dict[str, str], reason: str) -> None:
    code, targets, (file,) = plan(application() | {"setup/job.yaml": JOB}, edits)
    assert (code, targets, file["coverage"]) == (0, [], "not-covered")
    assert reason in file["note"]


def test_files_that_nothing_would_deploy_need_no_cover(plan: Plan) -> None:
    catalog = "apiVersion: backstage.io/v1alpha1\nkind: Group\nmetadata: {name: a}"
    edits = {"apps/web/prod/tests/pod.yaml": DEPLOYMENT, "catalog/group.yaml": catalog}
    _, _, files = plan(application(), edits)
    assert {file["coverage"] for file in files} == {"no-input"}


@pytest.mark.parametrize(
    ("files", "path"),
    [
        (SWITCHED_OFF, OVERLAY),
        (application(plugin={}), OVERLAY),
        (application() | {"setup/kustomization.yaml": "resources: []"}, "setup/kustomization.yaml"),
    ],
    ids=["unread", "plug-in", "ownerless"],
)
def test_a_certain_error_is_a_finding(plan: Plan, files: dict[str, str], path: str) -> None:
    code, targets, _ = plan(files, {path: "resources: [missing.yaml]"})

    (target,) = (target for target in targets if target["assumptions"])
    assert (code, target["hasChanges"]) == (3, None)
    (finding,) = target["findings"]
    assert (finding["severity"], finding["check"]) == ("fails", "render-error")
    assert "missing.yaml" in finding["message"]


@pytest.mark.parametrize(
    ("edits", "expected_code"),
    [
        ({OVERLAY: "resources: [../base]\npatches: [{path: a.yaml}]"}, 3),
        ({"apps/web/base/web.yaml": DEPLOYMENT + "a: b: c"}, 3),
        ({OVERLAY: "resources: [../base, key.yaml]", ".gitignore": "key.yaml"}, 0),
        ({OVERLAY: "resources: [../base, built]", ".gitignore": "built/"}, 0),
        ({OVERLAY: "resources: [../base, '${REGION}.yaml']"}, 0),
        ({OVERLAY: "resources: [../base]\nreplicas: [{name: web, count: '${COUNT}'}]"}, 0),
    ],
    ids=["missing patch", "invalid YAML", "ignored file", "ignored directory", "path", "number"],
)
def test_an_error_is_tolerated_only_if_a_deployer_could_avoid_it(
    plan: Plan, edits: dict[str, str], expected_code: int
) -> None:
    code, (target,), _ = plan(SWITCHED_OFF, edits)

    assert (code, target["hasChanges"]) == (expected_code, None)


def test_a_new_application_without_its_directory_blocks(plan: Plan) -> None:
    """The overlay that gets the Application is rendered standalone."""
    files = application(plugin={})
    edits = {
        OVERLAY: "resources: [../base, db.yaml]",
        "apps/web/prod/db.yaml": manifest("Application", "db", **make_spec(path="apps/db")),
    }

    code, _, _ = plan(files, edits)

    assert code == 3


def test_a_deployer_of_another_revision_keeps_its_deleted_directory(plan: Plan) -> None:
    code, _, _ = plan(application(targetRevision="v1.0.0"), {OVERLAY: None})

    assert code == 0


async def test_a_certain_error_is_reported_once_and_can_be_overridden(shop: Shop) -> None:
    branches = shop.propose(APP | SWITCHED_OFF, {OVERLAY: "resources: [missing.yaml]"})

    result = await shop.plan_pull_request(branches, "--no-validate")

    assert result.comment.count("missing.yaml doesn't exist") == 1
    assert "An override needs a key" in result.comment


def test_too_many_sources_leave_the_deployer_unknown(plan: Plan) -> None:
    files = application_set("apps/web/{{name}}")
    for number in range(200):
        files[f"apps/web/edge-{number}/kustomization.yaml"] = "resources: [../base]"
    _, targets, _ = plan(files, {"apps/web/base/web.yaml": DEPLOYMENT.replace("1", "3")})
    assert [(target["hasChanges"], target["assumptions"]) for target in targets] == [(None, [])]


def test_a_source_that_renders_does_not_hide_one_that_fails(plan_with_server: Plan) -> None:
    patch = "patches: [{patch: '{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}}'}]"
    files = application_set("apps/web/{{name}}")
    files["apps/web/edge/kustomization.yaml"] = f"resources: [../base]\n{patch}"
    renamed = DEPLOYMENT.replace("name: web", "name: shop", 1)
    _, targets, _ = plan_with_server(files, {"apps/web/base/web.yaml": renamed})
    rows = {target["resourceName"]: target["hasChanges"] for target in targets}
    assert rows == {"apps/web/prod": True, "apps/web/edge": None}


@pytest.mark.parametrize(
    "deployer", [SWITCHED_OFF, application(plugin={})], ids=["unread", "plug-in"]
)
def test_it_is_incomplete_input_for_a_mandatory_rule(
    plan_with_server: Plan, deployer: dict[str, str]
) -> None:
    code, targets, _ = plan_with_server(
        deployer | {"foretell.yaml": APP["foretell.yaml"] + RULE}, BUMP
    )
    (assumed,) = (target for target in targets if target["assumptions"])
    assert (code, assumed["agents"][0]["validations"][0]["status"]) == (3, "denied")


def test_a_failed_render_is_only_called_an_attempt(plan_with_server: Plan) -> None:
    path = "setup/kustomization.yaml"
    files = application() | {path: "resources: [job.yaml]", "setup/job.yaml": JOB}
    _, (target,), _ = plan_with_server(files, {path: "resources: [absent.yaml]"})
    assert "Foretell tried to render setup on its own" in str(target["assumptions"])


def test_the_path_of_a_deployer_in_a_failed_build_is_still_rendered(plan: Plan) -> None:
    ((path, text),) = ((path, text) for path, text in application().items() if "kind: App" in text)
    directory, _, name = path.rpartition("/")
    kustomization = f"resources: [{name}, 'https://example.test/a.yaml']\nreplicas: [{{name: a}}]"
    _, targets, _ = plan({path: text, f"{directory}/kustomization.yaml": kustomization}, BUMP)
    assert "apps/web/prod was rendered on its own" in str(targets)


@pytest.mark.parametrize(
    ("addition", "expected"),
    [
        ("# a comment", "on its own shows no change"),
        ("components: ['https://example.test/a.git']", "tried to render apps/web/prod on its own"),
    ],
)
def test_a_failed_build_may_deploy_a_path(plan: Plan, addition: str, expected: str) -> None:
    root = "resources: [web.yaml, 'https://example.test/a.yaml']\nreplicas: [{name: a}]"
    files = application() | {"argo/kustomization.yaml": root}
    result = str(plan(files, {OVERLAY: f"{APP[OVERLAY]}\n{addition}"}))
    assert expected in result
    assert "found nothing" not in result


def test_a_deleted_file_need_not_be_listed(plan_with_server: Plan) -> None:
    path = "apps/web/prod/old.yaml"
    _, _, (file,) = plan_with_server(application() | {path: DEPLOYMENT}, {path: None})
    assert file["note"].endswith("no kustomization lists it")
