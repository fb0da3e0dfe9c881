"""Discovery's guesses about a layout choose what to plan, but never prove "No changes"."""

import pytest
import yaml

from foretell.reasons import Reason
from tests.support.everyday.plans import Shop, get_diagnostic
from tests.support.everyday.routes import URL
from tests.support.everyday.server import plan_in_both
from tests.support.kubernetes.gitops import manifest

DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:1"}]}
"""
BASE = {
    "deploy/base/kustomization.yaml": "resources: [web.yaml]",
    "deploy/base/web.yaml": DEPLOYMENT,
}
TEMPLATE = "chart/templates/web.yaml"
CHART = {
    "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0",
    "chart/values.yaml": "tag: '1'",
    "chart/values-staging.yaml": "{tag: next, db: {host: a}, debug: true}",
    TEMPLATE: DEPLOYMENT.replace("web:1", "web:{{ .Values.tag }}"),
}


def overlay(name: str, base: str, replicas: int) -> dict[str, str]:
    text = f"resources: [../{base}]\nreplicas: [{{name: web, count: {replicas}}}]"
    return {f"deploy/{name}/kustomization.yaml": text}


async def test_production_is_planned_although_staging_includes_it(shop: Shop) -> None:
    files = BASE | overlay("production", "base", 6) | overlay("staging", "production", 1)

    result = await shop.plan(files, overlay("production", "base", 0))

    assert result.document["headline"].endswith("replicas 6 → 0 in `deploy/production`")


async def test_a_declared_directory_covers_its_vendor_directory(shop: Shop) -> None:
    files = {
        "foretell.yaml": "discovery: {apps: {paths: {k8s: [prod]}}}",
        "k8s/web.yaml": DEPLOYMENT,
        "k8s/vendor/db.yaml": DEPLOYMENT.replace("web", "db"),
    }
    edits = {"k8s/vendor/db.yaml": files["k8s/vendor/db.yaml"].replace("2", "0")}

    result = await shop.plan(files, edits)

    assert [change["name"] for change in result.changes] == ["db"]
    assert [target["assumptions"] for target in result.targets] == [[]]


async def test_production_may_use_the_defaults_of_a_chart(shop: Shop) -> None:
    result = await shop.plan(CHART, {"chart/values.yaml": "tag: '2'"})

    assert result.document["headline"] == "Image `web` 1 → 2 in `chart`"


@pytest.mark.parametrize(
    ("line", "is_also_on_server"),
    [
        ("{{ if not .Values.db }}{{ fail `choose an environment` }}{{ end }}", True),
        ("{{ if .Values.debug }}{{ .Values.db.host | trunc 0 }}{{ end }}", False),
        ("# {{ required `choose an environment` .Values.debug }}", False),
    ],
    ids=["defaults fail", "defaults render", "defaults need a placeholder"],
)
async def test_unused_defaults_add_no_error_or_unknown(
    shop: Shop, database: str, line: str, is_also_on_server: bool
) -> None:
    template = f"{CHART[TEMPLATE]}{line}\n{{{{ if .Values.db }}}}\n  paused: false\n{{{{ end }}}}"
    branches = shop.propose(
        CHART | {TEMPLATE: template}, {TEMPLATE: template.replace("false", "true")}
    )

    if is_also_on_server:
        result = await plan_in_both(shop, database, branches)
    else:
        result = await shop.plan_pull_request(branches)

    assert (result.code, result.risk) == (0, "review")
    shown = [target for target in result.targets if target["hasChanges"] is not False]
    assert [target["environmentName"] for target in shown] == ["staging"]


async def test_breaking_defaults_that_ci_installs_is_an_error(shop: Shop) -> None:
    workflow = "jobs: {deploy: {steps: [{run: helm upgrade web ./chart}]}}"
    files = CHART | {".github/workflows/deploy.yml": workflow}
    result = await shop.plan(files, {TEMPLATE: CHART[TEMPLATE] + "# {{ .Values.db.host }}"})

    (errored,) = (target for target in result.targets if target["status"] == "errored")
    assert (result.code, errored["resourceName"]) == (1, "web")
    assert "rendered in `chart`" in result.document["headline"]
    assert not get_diagnostic(Reason.NEW_ERROR, errored).is_preexisting


TWO_OVERLAYS = BASE | overlay("production", "base", 6) | overlay("staging", "base", 1)
OVERRIDDEN_EDIT = {"deploy/base/web.yaml": DEPLOYMENT.replace("replicas: 2", "replicas: 3")}
MANDATORY_RULE = """\
policies:
  - name: all
    rules:
      - planValidationOpa:
          name: never
          rego: "package foretell\\ndeny contains 1 if input.resource.name == `other`"
"""


async def test_a_base_with_two_overlays_gives_two_targets_and_no_warning(shop: Shop) -> None:
    edits = {"deploy/base/web.yaml": DEPLOYMENT.replace("web:1", "web:2")}

    result = await shop.plan(TWO_OVERLAYS, edits)

    assert [target["environmentName"] for target in result.targets] == ["production", "staging"]
    assert Reason.RENDERED_STANDALONE not in result.reasons
    assert not any(file["note"] for file in result.changed_files.values())
    assert "```yaml" not in result.comment


async def test_a_base_that_changes_only_on_its_own_needs_review(shop: Shop, database: str) -> None:
    branches = shop.propose(TWO_OVERLAYS | {"foretell.yaml": MANDATORY_RULE}, OVERRIDDEN_EDIT)
    policies = yaml.safe_load(MANDATORY_RULE)["policies"]

    result = await plan_in_both(shop, database, branches, policies)

    assert (result.code, result.risk) == (0, "review")
    assert "No visible effect from the edit of `deploy/base/web.yaml`" in result.comment


async def test_a_list_establishes_that_a_base_is_only_a_base(shop: Shop) -> None:
    files = TWO_OVERLAYS | {"foretell.yaml": "discovery: {apps: {paths: {deploy/production: [a]}}}"}

    result = await shop.plan(files, OVERRIDDEN_EDIT)

    assert result.risk == "none"
    assert "No visible effect" not in result.comment
    assert not any(file.get("isOverridden") for file in result.changed_files.values())


async def test_unplanned_defaults_that_stop_rendering_do_not_block(shop: Shop) -> None:
    files = CHART | {"chart/values-prod.yaml": "db: {host: b}"}
    edits = {TEMPLATE: CHART[TEMPLATE] + "{{ .Values.db.host | trunc 0 }}"}

    result = await shop.plan(files, edits)

    assert (result.code, result.risk) == (0, "review")


async def test_a_change_that_reaches_an_application_needs_no_other_render(shop: Shop) -> None:
    source = {"repoURL": URL, "path": "chart", "helm": {"values": "tag: 'TAG'"}}
    application = manifest("Application", "web", source=source, destination={"namespace": "a"})
    files = CHART | {
        "argo/Chart.yaml": "apiVersion: v2\nname: argo\nversion: 1.0.0",
        "argo/values-prod.yaml": "",
        "argo/ci/test.yaml": "a: b",
        "argo/tag": "1",
        "argo/templates/web.yaml": application.replace("TAG", "{{ .Files.Get `tag` }}"),
    }

    result = await shop.plan(files, {"argo/tag": "2"})

    assert result.changes
    assert Reason.RENDERED_STANDALONE not in result.reasons
    assert not any(file["note"] for file in result.changed_files.values())


@pytest.mark.parametrize(
    "staging",
    [
        overlay("staging/eu", "../production", 1),
        overlay("staging", "production", 1)
        | {
            "argo/web.yaml": manifest(
                "Application",
                "web",
                source={"repoURL": URL, "path": "deploy/staging"},
                destination={"namespace": "web"},
            )
        },
    ],
    ids=["nested", "deployed by Argo CD"],
)
async def test_a_change_in_staging_does_not_hide_another_in_production(
    shop: Shop, staging: dict[str, str]
) -> None:
    files = BASE | overlay("production", "base", 6) | staging
    new_image = {"deploy/base/web.yaml": DEPLOYMENT.replace("web:1", "web:2")}

    result = await shop.plan(files, overlay("production", "base", 0) | new_image)

    assert "+  replicas: 0" in result.comment


async def test_a_base_is_compared_although_its_kustomization_is_renamed(shop: Shop) -> None:
    files = BASE | overlay("staging", "base", 1)
    edits = {
        "deploy/base/kustomization.yaml": None,
        "deploy/base/kustomization.yml": "resources: [web.yaml]",
        "deploy/base/web.yaml": DEPLOYMENT.replace("replicas: 2", "replicas: 0"),
    }

    assert (await shop.plan(files, edits)).risk == "review"


async def test_a_resource_that_ci_generates_does_not_block(shop: Shop) -> None:
    files = BASE | overlay("production", "base", 6) | {".gitignore": "generated/"}
    edits = {"deploy/production/kustomization.yaml": "resources: [../base, generated]"}

    result = await shop.plan(files, edits)

    assert (result.code, result.risk) == (0, "unknown")


async def test_a_new_submodule_does_not_block(shop: Shop) -> None:
    edits = {"deploy/production/kustomization.yaml": "resources: [../base, ../../common]"}
    branches = shop.propose(BASE | overlay("production", "base", 6), edits)
    branches.git("update-index", "--add", "--cacheinfo", f"160000,{'a' * 40},common")
    branches.git("commit", "--message", "Add a submodule")

    result = await shop.plan_on_laptop("--no-validate")

    assert (result.code, result.risk) == (0, "unknown")


async def test_an_overlay_that_a_cluster_includes_is_planned_once(shop: Shop) -> None:
    source = {"kind": "GitRepository", "name": "flux-system"}
    deployer = manifest("Kustomization", "apps", sourceRef=source, path="clusters/apps-staging")
    files = BASE | overlay("staging", "base", 1)
    files["clusters/staging/apps.yaml"] = deployer
    files["clusters/apps-staging/kustomization.yaml"] = (
        "namespace: shop\nresources: [../../deploy/staging]"
    )

    result = await shop.plan(files, overlay("staging", "base", 2))

    assert [target["assumptions"] for target in result.targets] == [[]]


async def test_a_base_that_another_base_includes_is_no_target(shop: Shop) -> None:
    files = {
        "deploy/base/main/kustomization.yaml": "resources: [web.yaml]",
        "deploy/base/main/web.yaml": DEPLOYMENT,
        "deploy/base/local/kustomization.yaml": "resources: [../main]",
        **overlay("production", "base/local", 6),
    }

    result = await shop.plan(files, {"deploy/base/main/web.yaml": DEPLOYMENT.replace(":1", ":2")})

    assert len(result.targets) == 1


NEEDS_VALUES = "{{ if not .Values.db }}{{ fail `choose an environment` }}{{ end }}"
NO_PAUSE_RULE = MANDATORY_RULE.replace(
    "1 if input.resource.name == `other`", "`paused` if input.manifest.proposed[_].spec.paused"
)


@pytest.mark.parametrize(
    ("ending", "is_denied"),
    [("  paused: {{ not .Values.db }}", True), (f"  paused: false\n{NEEDS_VALUES}", False)],
    ids=["repaired and denied", "still failing"],
)
async def test_a_rule_denies_defaults_that_failed_only_if_they_have_objects(
    shop: Shop, ending: str, is_denied: bool
) -> None:
    files = CHART | {TEMPLATE: CHART[TEMPLATE] + NEEDS_VALUES, "foretell.yaml": NO_PAUSE_RULE}

    result = await shop.plan(files, {TEMPLATE: CHART[TEMPLATE] + ending})

    assert (": paused" in result.comment) is is_denied, result.comment
