"""A diagnostic stays where it is, and only one about the change makes it Unknown."""

import json
from pathlib import Path

import pytest

from foretell.frozen import replace
from foretell.reasons import Reason
from tests.support.canary import assert_absent
from tests.support.everyday.plans import Run, Shop
from tests.support.everyday.routes import (
    ROUTES,
    TEMPLATE,
    URL,
    App,
    Apps,
    Files,
    write_argo_cd,
    write_flux,
    write_helm,
    write_helmfile,
)
from tests.support.everyday.table import CANARY, GUESSED_ROUTES
from tests.support.kubernetes.gitops import manifest

APPS = {"web": App({"tag": "1.0.0"}), "api": App()}
BUMPED = {**APPS, "web": App({"tag": "1.0.1"})}
MALFORMED_OBJECT = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: alerts}
data:
  matchType: !=
  limit: "%s"
"""
DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: app, image: "web:%s"}]}
"""


def with_files(apps: Apps, files: Files) -> Apps:
    return {**apps, "web": replace(apps["web"], files=files)}


def list_diagnostics(run: Run) -> set[tuple[str, bool]]:
    """Return the reason of each diagnostic, and whether it's pre-existing."""
    return {(diagnostic.reason, diagnostic.is_preexisting) for diagnostic in run.diagnostics}


def list_changes(run: Run) -> list[str]:
    return [
        f"{x['kind']}/{x['name']}" for x in run.changes if x["kind"] in ("Deployment", "Secret")
    ]


def get_headline(run: Run) -> str:
    return next(line for line in run.comment.split("\n") if line.startswith("###"))


@pytest.mark.parametrize("route", ["helm", "flux", "argo-cd", "helmfile"])
async def test_a_malformed_object_does_not_hide_the_others(shop: Shop, route: str) -> None:
    malformed = {"templates/alerts.yaml": MALFORMED_OBJECT % 1}
    before, after = (ROUTES[route](with_files(apps, malformed)) for apps in (APPS, BUMPED))
    run = await shop.plan_pull_request(shop.propose(before, after))
    risk = "review" if route in GUESSED_ROUTES else "routine"
    assert (run.risk, list_changes(run)) == (risk, ["Deployment/web"])
    assert list_diagnostics(run) == {("malformed-yaml", True)}
    assert "unknown" not in get_headline(run).lower()
    detail = run.get_diagnostic(Reason.MALFORMED_YAML).detail
    assert detail not in run.comment
    assert detail in run.log


async def test_a_malformed_object_that_changes_is_unknown(shop: Shop) -> None:
    before = write_helm(with_files(APPS, {"templates/alerts.yaml": MALFORMED_OBJECT % 1}))
    after = write_helm(with_files(BUMPED, {"templates/alerts.yaml": MALFORMED_OBJECT % 2}))
    shop.propose(before, after)
    run = await shop.plan_on_laptop()
    assert (run.risk, list_changes(run)) == ("unknown", ["Deployment/web"])
    assert list_diagnostics(run) == {("malformed-yaml", False)}


async def test_the_secret_of_a_malformed_object_stays_masked(shop: Shop) -> None:
    secret = (
        f"apiVersion: v1\nkind: Secret\nmetadata: {{name: a}}\nstringData:\n  a: !=\n  b: {CANARY}"
    )
    malformed = {"templates/malformed.yaml": secret}
    after = with_files({**APPS, "web": App({"greeting": CANARY})}, malformed)
    run = await shop.plan_pull_request(
        shop.propose(write_helm(with_files(APPS, malformed)), write_helm(after))
    )
    assert "GREETING" in run.comment
    assert_absent(CANARY, run.text)


async def test_a_preexisting_diagnostic_blocks_under_a_mandatory_rule(shop: Shop) -> None:
    rule = {"name": "any", "rego": "package any\n\ndeny contains 1 if false"}
    policies = {"policies": [{"name": "all", "rules": [{"planValidationOpa": rule}]}]}
    inventory = {"foretell.yaml": json.dumps(policies | {"discovery": {}})}
    malformed = {"templates/alerts.yaml": MALFORMED_OBJECT % 1}
    before, after = (write_helm(with_files(apps, malformed)) for apps in (APPS, BUMPED))
    shop.propose(before | inventory, after)
    run = await shop.plan_on_laptop()
    assert (run.code, run.risk) == (3, "blocked")


@pytest.mark.parametrize("text", ["greeting: !=\n", " greeting: hi\nreplicas: 2\n"])
async def test_a_malformed_values_file_does_not_hide_other_releases(shop: Shop, text: str) -> None:
    malformed = {"charts/api/values-prod.yaml": text}
    shop.propose(write_helmfile(APPS) | malformed, write_helmfile(BUMPED) | malformed)
    run = await shop.plan_on_laptop()
    assert (run.risk, list_changes(run)) == ("review", ["Deployment/web"])


async def test_a_broken_helmfile_adds_no_diagnostic_to_an_update_of_flux(shop: Shop) -> None:
    bootstrap = {
        "bootstrap/helmfile.yaml": (
            "bases: [https://bases.example.com/defaults.yaml]\n"
            "releases: [{name: api, chart: ../charts/api}]\n"
        )
    }
    shop.propose(write_flux(APPS) | bootstrap, write_flux(BUMPED))
    run = await shop.plan_on_laptop()
    assert (run.risk, list_changes(run)) == ("routine", ["Deployment/web"])


async def test_harmless_arguments_of_helm_are_followed(shop: Shop) -> None:
    before, after = write_helmfile(APPS), write_helmfile(BUMPED)
    del after["helmfile.yaml"]
    before["helmfile.yaml"] += "helmDefaults: {args: [--include-crds, --no-hooks]}\n"
    shop.propose(before, after)
    run = await shop.plan_on_laptop()
    assert (run.risk, list_changes(run), list_diagnostics(run)) == (
        "review",
        ["Deployment/web"],
        set(),
    )


async def test_a_field_of_an_old_version_of_flux_is_followed(shop: Shop) -> None:
    before, after = write_flux(APPS), write_flux(BUMPED)
    deployer = after.pop("clusters/prod/web.yaml").replace("fluxcd.io/v1\n", "fluxcd.io/v1beta2\n")
    before["clusters/prod/web.yaml"] = deployer.replace(
        '"prune"', '"validation": "client", "prune"'
    )
    shop.propose(before, after)
    run = await shop.plan_on_laptop()
    assert (run.risk, list_changes(run)) == ("routine", ["Deployment/web"])


GENERATOR = "resources: [web.yaml]\nsecretGenerator: [{name: web, envs: [.env]}]\n"
OVERLAY = {"prod/kustomization.yaml": GENERATOR, "prod/web.yaml": DEPLOYMENT % "1.0"}


async def test_a_file_that_git_lacks_gets_a_placeholder(shop: Shop) -> None:
    shop.propose(OVERLAY | {".gitignore": ".env"}, {"prod/web.yaml": DEPLOYMENT % "1.1"})
    run = await shop.plan_on_laptop()
    assert (run.code, run.risk, list_changes(run)) == (0, "review", ["Deployment/web"])
    assert list_diagnostics(run) == {("placeholder", True)}


async def test_a_file_that_the_change_loses_is_an_error(shop: Shop) -> None:
    shop.propose(OVERLAY | {"prod/.env": "A=1"}, {"prod/.env": None})
    run = await shop.plan_on_laptop()
    assert (run.code, run.risk) == (1, "blocked")


async def test_values_from_helm_secrets_get_a_placeholder(shop: Shop) -> None:
    before, after = write_argo_cd(APPS), write_argo_cd(BUMPED)
    deployer = after.pop("argocd/prod/web.yaml")
    files = '"secrets://keys.yaml", "values-prod.yaml"'
    before["argocd/prod/web.yaml"] = deployer.replace('"values-prod.yaml"', files)
    before["charts/web/keys.yaml"] = "password: ENC[AES256_GCM,data:abc,type:str]\nsops: {}\n"
    shop.propose(before, after)
    run = await shop.plan_on_laptop()
    assert (run.risk, list_changes(run)) == ("review", ["Deployment/web"])


@pytest.mark.parametrize("route", ["helm", "argo-cd"])
async def test_a_required_value_gets_a_placeholder(shop: Shop, route: str) -> None:
    required = 'required "pass a build number" .Values.buildNumber'
    files = {"templates/app.yaml": TEMPLATE.replace(".Values.greeting", required)}
    shop.propose(*(ROUTES[route](with_files(apps, files)) for apps in (APPS, BUMPED)))
    run = await shop.plan_on_laptop()
    assert (run.code, run.risk, list_changes(run)) == (0, "review", ["Deployment/web"])
    assert list_diagnostics(run) == {("placeholder", True)}


async def test_a_tenant_names_this_repository(shop: Shop) -> None:
    source = {"kind": "GitRepository", "name": "shop"}
    spec = {"path": "./apps/web", "prune": True, "sourceRef": source, "targetNamespace": "web"}
    deployer = manifest("Kustomization", "web", **spec)
    files = {"deploy/prod/web.yaml": deployer, "apps/web/web.yaml": DEPLOYMENT % "1.0"}
    shop.propose(files, {"apps/web/web.yaml": DEPLOYMENT % "1.1"})
    run = await shop.plan_on_laptop()
    assert (run.risk, list_changes(run), list_diagnostics(run)) == (
        "review",
        ["Deployment/web"],
        {("assumed-source", True)},
    )
    Path("foretell.yaml").write_text("discovery: {repoAliases: [GitRepository/shop]}")
    run = await shop.plan_on_laptop()
    assert (run.risk, list_diagnostics(run)) == ("routine", set())


@pytest.mark.parametrize(
    ("path", "risk"), [("config/locales/en.yml", "review"), ("config/values-eu.yml", "unknown")]
)
async def test_only_yaml_that_may_be_deployed_gets_a_warning(
    shop: Shop, path: str, risk: str
) -> None:
    branches = shop.propose(write_helm(APPS) | {path: "hello: Hi"}, {path: "hello: Hello"})
    run = await shop.plan_pull_request(branches)
    assert (run.risk, path in run.uncovered_paths) == (risk, risk == "unknown")


async def test_yaml_with_the_keys_of_a_charts_values_gets_a_warning(shop: Shop) -> None:
    files = {
        "charts/web/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}",
        "charts/web/templates/web.yaml": DEPLOYMENT % "{{ .Values.tag }}",
        "charts/web/values.yaml": "tag: v1\nreplicas: 1\n",
        "deploy/green.yaml": "tag: v2\n",
    }
    run = await shop.plan_pull_request(shop.propose(files, {"deploy/green.yaml": "tag: v3\n"}))
    assert (run.risk, list(run.uncovered_paths)) == ("unknown", ["deploy/green.yaml"])


async def test_yaml_with_the_values_of_a_subchart_gets_a_warning(shop: Shop) -> None:
    chart = "apiVersion: v2\nname: %s\nversion: 1.0.0\n"
    files = {
        "shop/Chart.yaml": chart % "shop" + "dependencies: [{name: web, version: 1.0.0}]",
        "shop/charts/web/Chart.yaml": chart % "web",
        "shop/charts/web/templates/web.yaml": DEPLOYMENT % "{{ .Values.tag }}",
        "shop/charts/web/values.yaml": "tag: v1\n",
    }
    run = await shop.plan_pull_request(shop.propose(files, {"deploy/green.yaml": "web: {tag: v2}"}))
    assert (run.risk, list(run.uncovered_paths)) == ("unknown", ["deploy/green.yaml"])


async def test_a_file_that_its_application_excludes_is_not_deployed(shop: Shop) -> None:
    source = {"repoURL": URL, "path": "web", "directory": {"exclude": "old.yaml"}}
    destination = {"server": "https://kubernetes.default.svc", "namespace": "web"}
    files = {
        "argocd/web.yaml": manifest("Application", "web", source=source, destination=destination),
        "web/web.yaml": DEPLOYMENT % "1.0",
        "web/old.yaml": manifest("ConfigMap", "old", data={"a": "1"}),
    }
    edit = {"web/old.yaml": manifest("ConfigMap", "old", data={"a": "2"})}
    run = await shop.plan_pull_request(shop.propose(files, edit))
    assert run.changes == []
    file = run.changed_files["web/old.yaml"]
    assert file["coverage"] == "no-input"
    assert "Application" in file["note"]
    assert file["note"] in run.comment


async def test_a_new_error_comes_first_also_on_an_assumption(shop: Shop) -> None:
    tools = {"tools/kustomization.yaml": "resources: [a.yaml]", "tools/a.yaml": DEPLOYMENT % "1.0"}
    edit = {"tools/kustomization.yaml": "resources: [a.yaml, b.yaml]"}
    removal = {"clusters/prod/api.yaml": None}
    run = await shop.plan_pull_request(shop.propose(write_flux(APPS) | tools, {**edit, **removal}))
    assert run.code == 3
    assert "will fail in `tools`" in get_headline(run)
    assert run.comment.index("b.yaml") < run.comment.index("deleted")
    assert "b.yaml" in "".join(run.comment.split("\n")[:8])


async def test_a_repair_states_its_baseline(shop: Shop) -> None:
    files = {"prod/kustomization.yaml": "resources: [wbe.yaml]", "prod/web.yaml": DEPLOYMENT % "1"}
    branches = shop.propose(files, {"prod/kustomization.yaml": "resources: [web.yaml]"})
    run = await shop.plan_pull_request(branches)
    assert (run.risk, list_changes(run)) == ("review", ["Deployment/web"])
    assert "(compared with a failed render)" in get_headline(run)
    assert "unknown" not in run.comment.lower()


async def test_a_random_name_of_a_test_causes_no_diagnostic(shop: Shop) -> None:
    pod = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: test-{{ randAlpha 5 | lower }}\n"
    test = {"templates/test.yaml": pod + "  annotations: {helm.sh/hook: test}\n"}
    after = {**APPS, "web": App({"tag": "1.0.0", "replicas": 3})}
    shop.propose(*(write_helm(with_files(apps, test)) for apps in (APPS, after)))
    run = await shop.plan_on_laptop()
    assert (run.risk, list_diagnostics(run)) == ("review", set())


async def test_a_release_is_named_after_its_chart(shop: Shop) -> None:
    before, after = (
        {path.replace("charts/web", "helm_deploy"): text for path, text in write_helm(apps).items()}
        for apps in ({"web": APPS["web"]}, {"web": BUMPED["web"]})
    )
    shop.propose(before, after)
    assert list_changes(await shop.plan_on_laptop()) == ["Deployment/web"]


async def test_policies_of_kyverno_are_said_not_to_be_evaluated(shop: Shop) -> None:
    policy = "apiVersion: kyverno.io/v1\nkind: ClusterPolicy\nmetadata: {name: tags}\nspec: {}\n"
    branches = shop.propose(write_flux(APPS) | {"apps/api/policy.yaml": policy}, write_flux(BUMPED))
    run = await shop.plan_pull_request(branches)
    assert (run.risk, "Kyverno" in run.comment) == ("routine", False)
    assert "foretell render" in run.log


MALFORMED_ANNOTATION = "  annotations:\n    op: !=\n"


def write_deployer(name: str, path: str, metadata: str = "") -> str:
    source = {"repoURL": URL, "path": path}
    destination = {"server": "https://kubernetes.default.svc", "namespace": name}
    return (
        f"apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata:\n  name: {name}\n"
        f"{metadata}spec: {json.dumps({'source': source, 'destination': destination})}\n"
    )


@pytest.mark.parametrize("directory", ["apps", "apps/templates"])
async def test_a_malformed_application_may_deploy_the_changed_file(
    shop: Shop, directory: str
) -> None:
    files = {
        "argocd/root.yaml": write_deployer("root", "apps"),
        f"{directory}/a.yaml": write_deployer("a", "web"),
        f"{directory}/b.yaml": write_deployer("b", "web", MALFORMED_ANNOTATION),
        "web/web.yaml": DEPLOYMENT % "1.0",
    }
    if directory.endswith("templates"):
        files["apps/Chart.yaml"] = "apiVersion: v2\nname: apps\nversion: 1.0.0"
    shop.propose(files, {"web/web.yaml": DEPLOYMENT % "1.1"})
    run = await shop.plan_on_laptop()
    assert (run.risk, list_changes(run)) == ("unknown", ["Deployment/web"])
    assert ("malformed-yaml", False) in list_diagnostics(run)


async def test_a_malformed_file_does_not_hide_its_directory_from_flux(shop: Shop) -> None:
    shop.propose(
        write_flux(APPS) | {"apps/web/alerts.yaml": MALFORMED_OBJECT % 1}, write_flux(BUMPED)
    )
    run = await shop.plan_on_laptop()
    assert (run.risk, list_changes(run)) == ("routine", ["Deployment/web"])


async def test_a_malformed_file_does_not_hide_its_directory_from_argo_cd(shop: Shop) -> None:
    files = {
        "argocd/web.yaml": write_deployer("web", "web"),
        "web/alerts.yaml": MALFORMED_OBJECT % 1,
    }
    shop.propose(files | {"web/web.yaml": DEPLOYMENT % "1.0"}, {"web/web.yaml": DEPLOYMENT % "1.1"})
    run = await shop.plan_on_laptop()
    assert list_changes(run) == ["Deployment/web"]
    assert list_diagnostics(run) == {("malformed-yaml", True)}


async def test_a_malformed_hook_that_starts_to_run_is_unknown(shop: Shop) -> None:
    hook = (MALFORMED_OBJECT % 1).replace(
        "alerts", "alerts, annotations: {helm.sh/hook: pre-upgrade}"
    )
    after = write_helmfile(with_files(APPS, {"templates/hook.yaml": hook}))
    skipping = {"helmfile.yaml": after["helmfile.yaml"] + "helmDefaults: {args: [--no-hooks]}\n"}
    shop.propose(after | skipping, after)
    assert (await shop.plan_on_laptop()).risk == "unknown"


async def test_an_encrypted_file_behind_a_link_is_unknown_if_it_changes(shop: Shop) -> None:
    keys = "password: ENC[AES256_GCM,data:%s,type:str]\nsops: {}\n"
    files = write_argo_cd(APPS) | {"common/keys.yaml": keys % "abc"}
    deployer = files["argocd/prod/web.yaml"]
    files["argocd/prod/web.yaml"] = deployer.replace('"values-', '"secrets://keys.yaml", "values-')
    branches = shop.propose(files, {})
    (branches.directory / "charts/web/keys.yaml").symlink_to("../../common/keys.yaml")
    branches.git("branch", "-f", "main", branches.commit({}))
    branches.commit({"common/keys.yaml": keys % "def", **write_helm(BUMPED)})
    assert ("encrypted", False) in list_diagnostics(await shop.plan_on_laptop())


@pytest.mark.parametrize("directory", ["", "charts/db/"])
async def test_a_new_chart_gets_a_placeholder_for_a_required_value(
    shop: Shop, directory: str
) -> None:
    required = manifest("ConfigMap", "build", data={"a": "{{ required `set it` .Values.build }}"})
    files = {
        "charts/db/Chart.yaml": "apiVersion: v2\nname: db\nversion: 1.0.0",
        f"{directory}templates/build.yaml": required,
    }
    shop.propose(write_helm({"api": App()}), write_helm(with_files(APPS, files)))
    run = await shop.plan_on_laptop()
    assert (run.code, run.risk, list_diagnostics(run)) == (0, "review", {("placeholder", False)})
