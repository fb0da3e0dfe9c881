"""What is discovered in two revisions of a repository. Nothing is rendered."""

import json
import pickle
from pathlib import Path
from typing import Any

import pytest
import yaml

from foretell.discovery.inventory_pair import RevisionInventories
from foretell.errors import AgentRejected
from foretell.inventory.load import LoadedInventory
from foretell.inventory.load.check import find_targets
from foretell.model.inputs.context import Checkout
from tests.support.discovery import Discover
from tests.support.git import Files, write_files
from tests.support.kubernetes.gitops import CANARY, CHART, DEPLOYMENT, OVERLAY, URL, manifest

FLUX_SOURCE = {"kind": "GitRepository", "name": "flux-system"}
LISTED = """\
jobAgents: [{name: helm, type: helm, config: {chart: charts/web}}]
environments: [{name: production}]
resources: [{identifier: eu-1}]
deployments: [{name: Shop}]
"""


def list_targets(loaded: LoadedInventory) -> dict[str, str]:
    """Map `DEPLOYMENT/ENVIRONMENT/RESOURCE` to the path and the values files, as selectors do."""
    targets_by_slug, errors = find_targets(loaded.inventory)
    assert not errors
    assert all(len(selection.agents) == 1 for selection in targets_by_slug.values())
    return {
        f"{slug}/{target.environment.name}/{target.resource.name}": " ".join(
            [target.resource.config["path"], *target.resource.config.get("files", ())]
        )
        for slug, selection in targets_by_slug.items()
        for target in selection.targets
    }


def list_paths(inventories: RevisionInventories) -> list[str]:
    """Return the paths and values files of the targets, which must be the same in both."""
    assert list_targets(inventories.base) == list_targets(inventories.head)
    return sorted(list_targets(inventories.head).values())


def application(name: str, path: str, url: str = URL, **source: Any) -> str:
    return manifest("Application", name, source={"repoURL": url, "path": path, **source})


def flux(name: str, path: str) -> str:
    return manifest("Kustomization", name, sourceRef=FLUX_SOURCE, path=path)


def chart(directory: str, *values_files: str) -> dict[str, str]:
    files = {f"{directory}/{name}": "a: b" for name in ("values.yaml", *values_files)}
    return files | {f"{directory}/Chart.yaml": f"name: {Path(directory).name}"}


@pytest.mark.parametrize(
    ("path", "name"),
    [
        ("clusters/prod/eu-1", "fleet/prod/eu-1"),
        ("clusters/prod/00", "fleet/prod/prod-00"),
        ("apps/web/overlays/harbor", "web/harbor/web"),
        ("web/overlays/default", "web/default/web"),
        ("envs/staging/web", "web/staging/web"),
        ("deploy/prod-eu", "fleet/prod-eu/fleet"),
        ("apps/dev-console/base", "dev-console/fleet/dev-console"),
    ],
)
def test_names_come_from_the_path(discover: Discover, path: str, name: str) -> None:
    assert list_targets(discover({f"{path}/kustomization.yaml": ""}).head) == {name: path}


def test_targets_with_the_same_names_are_told_apart_in_both_revisions(discover: Discover) -> None:
    found = discover(chart("a/web"), chart("b/web") | {"web/kustomization.yaml": ""})
    assert list_targets(found.base) == {"web/fleet/./a/web": "a/web"}
    assert list_targets(found.head) == {
        "web/fleet/./a/web": "a/web",
        "web/fleet/./b/web": "b/web",
        "web-kustomize/fleet/web": "web",
    }


def test_bases_components_libraries_subcharts_and_examples_are_no_targets(
    discover: Discover,
) -> None:
    files = {
        **OVERLAY,
        **chart("charts/web"),
        **chart("charts/web/charts/db"),
        **chart("charts/cache"),
        **chart("examples/demo"),
        "charts/web/Chart.yaml": "dependencies:\n- repository: file://../cache",
        "charts/common/Chart.yaml": "type: library",
        "extras/debug/kustomization.yaml": "kind: Component",
        "overlays/production/off/kustomization.yaml": "",
    }
    assert list_paths(discover(files)) == ["charts/web", "overlays/production"]


@pytest.mark.parametrize(
    "pattern", ["charts/web/values-%s.yaml", "envs/%s.yaml", "environments/%s/web/values.yaml"]
)
def test_values_files_are_environments(discover: Discover, pattern: str) -> None:
    found = discover({**CHART, **{pattern % name: "a: b" for name in ("prod", "no")}})
    assert list_targets(found.head) == {
        f"web/{name}/web": f"charts/web {pattern % name}" for name in ("prod", "no")
    }


@pytest.mark.parametrize(
    ("name", "others", "answer", "is_shared"),
    [
        ("base", ("harbor", "summit"), None, False),
        ("base", ("harbor", "summit"), True, True),
        ("base", ("dev", "prod"), None, True),
        ("common", ("eu", "us"), None, True),
        ("global", ("eu", "us"), False, False),
        ("prod", ("dev", "prod-eu"), None, False),
        ("prod", ("dev", "prod-eu"), True, True),
    ],
)
def test_whether_values_are_shared_is_guessed_until_it_is_listed(
    discover: Discover, name: str, others: tuple[str, str], answer: bool | None, is_shared: bool
) -> None:
    file, last = f"web/values-{name}.yaml", others[-1]
    files = chart("web", *(f"values-{other}.yaml" for other in (name, *others)))
    if answer is not None:
        layers = [f"/{file}"] * answer + ["values-{{ environment.name }}.yaml"]
        line = {"environments": [last], "valuesFiles": layers}
        files["foretell.yaml"] = f"discovery: {{apps: {{paths: {{web: {line}}}}}}}"
    found = discover(files, {file: "a: c"})
    assert (file in list_targets(found.head)[f"web/{last}/web"]) is is_shared


def test_a_first_values_file_adds_a_target_and_removes_none(discover: Discover) -> None:
    found = discover(chart("web"), {"web/values-prod.yaml": "a: b"})
    assert list(list_targets(found.base)) == ["web/fleet/web"]
    assert list(list_targets(found.head)) == ["web/fleet/web", "web/prod/web"]


def test_a_new_overlay_on_top_of_another_one_does_not_remove_it(discover: Discover) -> None:
    found = discover(OVERLAY, {"overlays/canary/kustomization.yaml": "resources: [../production]"})
    assert list(list_targets(found.base).values()) == ["overlays/production"]
    assert list(list_targets(found.head).values()) == ["overlays/canary", "overlays/production"]


def test_a_directory_that_gets_a_kustomization_stays_the_same_target(discover: Discover) -> None:
    found = discover({"web/a.yaml": DEPLOYMENT}, {"web/kustomization.yaml": "resources: [a.yaml]"})
    assert list_paths(found) == ["web"]
    assert [agent.type for agent in found.base.inventory.agents] == ["manifests"]


def test_a_moved_target_keeps_its_names(discover: Discover) -> None:
    found = discover({"old/a.yaml": DEPLOYMENT}, {"old/a.yaml": None, "new/a.yaml": DEPLOYMENT})
    assert list_targets(found.base) == {"new/fleet/new": "old"}
    assert list_targets(found.head) == {"new/fleet/new": "new"}
    assert found.ambiguities == ()


def test_a_directory_of_manifests_leaves_out_other_targets(discover: Discover) -> None:
    files = dict.fromkeys(("k8s/a.yaml", "k8s/db/a.yaml", "k8s/prod/a.yaml"), DEPLOYMENT)
    found = discover({**files, **chart("k8s/web")})
    assert list_paths(found) == ["k8s", "k8s/prod", "k8s/web"]
    assert found.head.inventory.resources[0].config["exclude"] == ["prod", "web"]


FLEET = {
    "flux/sync.yaml": flux("flux-system", "./clusters/${STAGE}/${CLUSTER}"),
    "clusters/prod/base/kustomization.yaml": (
        "resources:\n- ../../../flux/sync.yaml\n- ../../../apps/web/sync.yaml"
    ),
    "clusters/prod/eu/kustomization.yaml": "resources: [../base]",
    "clusters/prod/us/kustomization.yaml": "resources: [../base]",
    "apps/web/sync.yaml": flux("web", "./apps/web/${STAGE}"),
    "apps/web/prod/kustomization.yaml": "",
    "apps/off/sync.yaml": flux("off", "./apps/off/app"),
    "apps/off/app/a.yaml": DEPLOYMENT,
    "apps/draft/kustomization.yaml": "",
}


def test_flux_clusters_own_what_their_paths_can_become(discover: Discover) -> None:
    assert list_paths(discover(FLEET)) == ["clusters/prod/eu", "clusters/prod/us"]


def test_a_directory_that_flux_does_not_deploy_can_be_listed(discover: Discover) -> None:
    edits = {"apps/draft/kustomization.yaml": "namespace: a"}
    inventory = "discovery: {apps: {paths: {apps/draft: [prod]}}}"
    answered = discover({**FLEET, "foretell.yaml": inventory}, edits)
    assert ("apps/draft" in list_paths(answered), answered.ambiguities) == (True, ())


def test_a_bootstrapped_directory_is_a_cluster(discover: Discover) -> None:
    files = {
        "clusters/eu/flux-system/gotk-sync.yaml": "",
        "clusters/eu/flux-system/kustomization.yaml": "resources: [gotk-sync.yaml]",
        "clusters/eu/apps.yaml": flux("apps", "./overlays/production"),
    }
    assert list_paths(discover(OVERLAY | files)) == ["clusters/eu"]


@pytest.mark.parametrize(
    "root",
    [
        application("web", "charts/web"),
        application("web", "charts/web", "git@git.example.test/acme/fleet"),
        application("web", "charts/web", plugin={}),
        application("web", "charts/web") + "invalid: [",
        manifest("ApplicationSet", "all", path="{{path}}", directories=[{"path": "charts/*"}]),
        manifest("ApplicationSet", "all", path="{{dir}}", elements=[{"dir": "charts/web"}]),
        manifest("HelmRelease", "web", chart={"chart": "./charts/web", "sourceRef": FLUX_SOURCE}),
    ],
)
def test_a_chart_belongs_to_the_object_that_refers_to_it(discover: Discover, root: str) -> None:
    assert list_paths(discover({**CHART, "root.yaml": root})) == ["root.yaml"]


def test_a_chart_whose_application_is_removed_does_not_become_a_target(discover: Discover) -> None:
    files = {**CHART, "argocd/web.yaml": application("web", "charts/web")}
    found = discover({**files, "argocd/a.yaml": DEPLOYMENT}, {"argocd/web.yaml": None})
    assert list_paths(found) == ["argocd"]


def test_a_new_root_application_does_not_remove_the_earlier_root(discover: Discover) -> None:
    files = {**CHART, "argocd/web.yaml": application("web", "charts/web")}
    found = discover(files, {"root.yaml": application("root", "argocd")})
    assert list_targets(found.base).items() < list_targets(found.head).items()
    assert list_targets(found.base)


def test_applications_that_deploy_each_other_have_one_root(discover: Discover) -> None:
    files = {
        "root/app.yaml": application("root", "apps"),
        "apps/argocd.yaml": application("argocd", "root"),
        "apps/web.yaml": application("web", "charts/web"),
    }
    assert len(list_paths(discover(CHART | files))) == 1


def test_a_chart_of_applications_is_planned_for_each_environment(discover: Discover) -> None:
    template = application("a", "{{ .path }}", "{{ .Values.repoUrl }}")
    files = {
        **chart("charts/apps", "values-staging.yaml"),
        **chart("charts/api"),
        **chart("charts/web"),
        **chart("charts/install"),
        "charts/apps/templates/apps.yaml": f"{{{{ range .Values.apps }}}}\n{template}{{{{ end }}}}",
        "charts/apps/values.yaml": f"repoUrl: {URL}\napps:\n- path: charts/api",
        "charts/apps/values-prod.yaml": "apps:\n- path: charts/web",
        "charts/install/templates/root.yaml": application("root", "charts/apps"),
    }
    found = discover(files, url="")
    assert list(list_targets(found.head)) == ["apps/prod/apps", "apps/staging/apps"]
    (agent,) = found.head.inventory.agents
    assert agent.type == "manifests"
    assert found.head.inventory.resources[0].guesses.assumed_aliases == (URL,)


def test_the_charts_of_a_helmfile_are_not_planned_on_their_own(discover: Discover) -> None:
    helmfile = "releases:\n- name: web\n  chart: ../charts/{{ .Release.Name }}"
    assert list_paths(discover({**CHART, "deploy/helmfile.yaml.gotmpl": helmfile})) == [
        "deploy/helmfile.yaml.gotmpl"
    ]


@pytest.mark.parametrize(
    ("files", "targets"),
    [
        (
            {"helmfile.yaml": "environments: {prod: {values: [a]}, dev: {}}\n---\nreleases: []"},
            {"fleet/dev/fleet": "helmfile.yaml", "fleet/prod/fleet": "helmfile.yaml"},
        ),
        (
            {
                "web/helmfile.d/a.yaml": "bases: [../envs.yaml]\n---\nreleases: []",
                "web/helmfile.d/b.yaml.gotmpl": "helmfiles:\n- path: ../../apps/*/helmfile.yaml",
                "web/envs.yaml": "environments:\n{{ if true }}\n  prod:\n    values: []\n{{ end }}",
                "apps/db/helmfile.yaml": "helmfiles: [more.yaml]",
                "apps/db/more.yaml": "releases:\n- chart: ../../charts/web",
                **CHART,
            },
            {"web/prod/web": "web/helmfile.d", "web/default/web": "web/helmfile.d"},
        ),
        ({"db/helmfile-prod.yaml": "releases: []"}, {"db/prod/db": "db/helmfile-prod.yaml"}),
    ],
)
def test_a_helmfile_has_a_target_for_each_environment(
    discover: Discover, files: Files, targets: dict[str, str]
) -> None:
    assert list_targets(discover(files).head) == targets


def test_a_shared_base_claims_the_chart_of_each_helmfile(discover: Discover) -> None:
    files = {
        **chart("a/chart"),
        **chart("b/chart"),
        "a/helmfile.yaml": "bases: [../releases.yaml]",
        "b/helmfile.yaml": "bases: [../releases.yaml]",
        "releases.yaml": "releases:\n- chart: ./chart",
    }
    assert list_paths(discover(files)) == ["a/helmfile.yaml", "b/helmfile.yaml"]


def test_a_helmfile_with_another_name_is_known_by_its_keys(discover: Discover) -> None:
    releases = "releases:\n- name: web\n  chart: acme/web\n"
    files = {"clusters/eu.yaml": f"helmDefaults: {{wait: true}}\n{releases}", "a.yaml": releases}
    assert list_paths(discover(files)) == ["clusters/eu.yaml"]


def test_a_chart_of_argo_cd_and_of_a_helmfile_is_planned_for_both(discover: Discover) -> None:
    application = manifest("Application", "web", source={"repoURL": URL, "path": "charts/web"})
    files = {
        **CHART,
        "apps/web.yaml": application,
        "helmfile.yaml": "releases: [{chart: charts/web}]",
    }
    assert sorted(list_paths(discover(files))) == ["apps", "helmfile.yaml"]


@pytest.mark.parametrize("origin", ["", "https://git.example.test/acme/other"])
@pytest.mark.parametrize("is_in_base", [True, False])
def test_only_the_base_can_make_another_url_seem_to_be_this_repository(
    discover: Discover, origin: str, is_in_base: bool
) -> None:
    root = {"root.yaml": application("web", "charts/web", URL.replace("//", f"//me:{CANARY}@"))}
    found = discover({**CHART, **(root if is_in_base else {})}, root, origin)
    resources = found.head.inventory.resources
    aliases = [url for resource in resources for url in resource.guesses.assumed_aliases]
    assert aliases == [URL] * is_in_base
    paths = [resource.config["path"] for resource in found.head.inventory.resources]
    assert ("charts/web" not in paths) is is_in_base
    assert CANARY.encode() not in pickle.dumps(found)


def test_a_release_is_not_named_after_a_maintainer_or_a_recording(discover: Discover) -> None:
    files = {
        "chart/Chart.yaml": "maintainers:\n- name: kim\nname: web",
        "spec/a_values.yml": "a: b",
    }
    (resource,) = discover(files).head.inventory.resources
    assert resource.config["releaseName"] == "web"


def test_terraform_is_opt_in(discover: Discover) -> None:
    files = dict.fromkeys(("infra/main.tf", "modules/db/main.tf"), 'provider "aws" {}')
    found = discover(files, {"infra/prod.tfvars": "a = 1"})
    assert (list_paths(found), len(found.ambiguities)) == ([], 1)
    settings = "discovery: {overrides: {infra: {plan: {enabled: true, timeout: 5m}}}}"
    found = discover(files | {"infra/prod.tfvars": "", "foretell.yaml": settings})
    assert list_targets(found.head) == {"infra/prod/infra": "infra prod.tfvars"}


@pytest.mark.parametrize(("name", "expected"), [("terraform.workspace", "prod"), ("var.a", None)])
def test_terraform_workspaces(discover: Discover, name: str, expected: str | None) -> None:
    files = {
        "infra/main.tf": f'provider "aws" {{ profile = {name} }}',
        "infra/prod.tfvars": "",
        "foretell.yaml": "discovery: {overrides: {infra: {plan: {enabled: true}}}}",
    }
    found = discover(files, {"infra/dev.tfvars": ""})
    resources = found.head.inventory.resources
    workspaces = {item.metadata["environment"]: item.config["workspace"] for item in resources}
    assert workspaces == {"prod": expected, "dev": expected and "dev"}
    is_asked = any("may share a state" in text for text in found.ambiguities)
    assert is_asked is (expected is None)
    files["foretell.yaml"] = files["foretell.yaml"].replace(
        "{plan:", "{jobAgentConfig: {workspace: default}, plan:"
    )
    assert not discover(files, {"infra/dev.tfvars": ""}).ambiguities


def test_an_inventory_without_deployments_adds_to_discovery(discover: Discover) -> None:
    inventory = """\
maskNames: [pin]
policies: [{name: guard, selector: 'environment.name == "prod"'}]
discovery:
  exclude: [overlays/*]
  overrides: {w*: {jobAgentConfig: {namespace: shop}}}
"""
    found = discover({**CHART, **OVERLAY, "foretell.yaml": inventory})
    (inputs,) = found.make_plan_inputs(Checkout("a", ""), Checkout("b", ""), authority="trusted")
    assert inputs.deployment.job_agent_config == {"namespace": "shop"}
    assert inputs.deployment.plan.compare.mask_names == ("pin",)
    assert [policy.name for policy in found.merge_policies()] == ["guard"]
    assert found.notes == ("warning: the selector of policy guard matches no discovered target",)


def test_job_agents_without_deployments_get_a_warning(discover: Discover) -> None:
    found = discover({**CHART, "foretell.yaml": "jobAgents: [{name: a, type: helm}]"})
    assert found.notes == ("warning: `jobAgents` has no effect without `deployments`",)


def test_a_change_cannot_exclude_itself(discover: Discover) -> None:
    files = {**CHART, "foretell.yaml": "discovery:"}
    edits = {"foretell.yaml": "discovery: {exclude: [charts]}"}
    assert list_paths(discover(files, edits)) == ["charts/web"]
    assert list_paths(discover(files, edits, trusts_head=True)) == []


@pytest.mark.parametrize(("base", "head"), [("", LISTED), (LISTED, ""), (LISTED, None)])
def test_a_switch_between_a_list_and_discovery_is_no_change(
    discover: Discover, base: str, head: str | None
) -> None:
    files = {**CHART, "foretell.yaml": f"{base}policies: [{{name: guard}}]"}
    found = discover(files, {"foretell.yaml": head})
    assert found.base.inventory.deployments == found.head.inventory.deployments
    assert [deployment.slug for deployment in found.head.inventory.deployments] == ["shop"]
    assert [policy.name for policy in found.merge_policies()] == ["guard"]


def test_an_ansible_inventory_is_ignored(discover: Discover) -> None:
    found = discover({**CHART, "inventory.yaml": "all:\n  hosts: {db: {}}"})
    assert list_paths(found) == ["charts/web"]


def test_links_out_of_the_checkout_are_not_read(discover: Discover, tmp_path: Path) -> None:
    write_files(tmp_path, {"outside/a.yaml": DEPLOYMENT})
    outside = tmp_path / "outside"
    links = {"web/a.yaml": outside / "a.yaml", "api": outside, "db/loop.yaml": Path("loop.yaml")}
    assert list_paths(discover(links)) == []
    with pytest.raises(AgentRejected, match="outside"):
        discover({"foretell.yaml/a.yaml": outside / "a.yaml"})


def test_a_hostile_name_is_only_data(discover: Discover) -> None:
    path = f'overlays/"||true||"{{{{ 7*7 }}}}{"x" * 200}'
    found = discover({**OVERLAY, f"{path}/kustomization.yaml": ""})
    assert list_paths(found) == [path, "overlays/production"]


def test_a_flux_instance_names_a_cluster(discover: Discover) -> None:
    instance = "apiVersion: fluxcd.controlplane.io/v1\nkind: FluxInstance\nmetadata: {name: flux}\n"
    files = {
        "clusters/eu/flux.yaml": instance + "spec: {sync: {path: clusters/eu}}",
        "clusters/eu/web/kustomization.yaml": "",
    }
    assert list_paths(discover(files)) == ["clusters/eu"]


def test_a_resource_set_owns_the_paths_of_its_templates(discover: Discover) -> None:
    config_map = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
    files = {
        "clusters/eu/tenants.yaml": "apiVersion: fluxcd.controlplane.io/v1\nkind: ResourceSet\n"
        "metadata: {name: a}\nspec:\n  resources:\n  - kind: Kustomization\n"
        "    spec: {path: ./tenants/<< inputs.team >>, sourceRef: {name: flux-system}}",
        "tenants/red/a.yaml": config_map,
    }
    assert list_paths(discover(files)) == ["clusters/eu"]


def test_a_hidden_manifest_is_planned_with_its_directory(discover: Discover) -> None:
    config_map = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
    files = {"app/a.yaml": config_map, "app/.b.yaml": config_map, "app/.lint.yaml": "a: b"}
    inventory = repr(discover(files).head.inventory)
    assert (".lint.yaml" in inventory, ".b.yaml" in inventory) == (True, False)


def test_values_are_found_beside_a_chart_but_not_in_an_application(discover: Discover) -> None:
    files = {
        **chart("services/api/chart"),
        **chart("charts/web"),
        **chart("envs/prod"),
        "envs/prod/Chart.yaml": "name: platform",
        "services/api/chart/Chart.yaml": "name: api",
        "services/api/values-prod.yaml": "a: b",
        "services/web/config/prod.yaml": "a: b",
    }
    assert list_targets(discover(files).head) == {
        "api/prod/api": "services/api/chart services/api/values-prod.yaml",
        "platform/prod/platform": "envs/prod",
        "web/fleet/web": "charts/web",
    }


def test_only_its_own_kind_or_type_makes_a_component_or_a_library(discover: Discover) -> None:
    files = chart("web") | {
        "web/Chart.yaml": "name: web\n# type: library",
        "dapr/kustomization.yaml": "patches:\n  - target:\n      kind: Component",
    }
    assert list_paths(discover(files)) == ["dapr", "web"]


def test_jsonnet_programs_with_kubernetes_objects_are_targets(discover: Discover) -> None:
    files = {
        **CHART,
        "chartfile.yaml": "",
        "jsonnetfile.json": "{}",
        "environments/prod/main.jsonnet": "import 'web.libsonnet'",
        "lib/web.libsonnet": "std.parseYaml(importstr 'web.yaml')",
        "lib/web.yaml": DEPLOYMENT,
        "vendor/a/environments/prod/main.jsonnet": "{apiVersion: 'v1'}",
        "jobs/backup.jsonnet": "import 'job.jsonnet'",
        "jobs/job.jsonnet": "{apiVersion: 'batch/v1'}",
        "dashboards/main.jsonnet": "{title: 'Web'}",
        "argocd/web.yaml": application("web", "web"),
        "web/main.jsonnet": "{apiVersion: 'v1'}",
    }
    assert list_targets(discover(files).head) == {
        "argocd/fleet/argocd": "argocd",
        "fleet/prod/fleet": "environments/prod",
        "jobs-backup/fleet/jobs-backup": "jobs/backup.jsonnet",
    }


def test_a_clusters_generator_gets_the_secrets_of_other_targets(discover: Discover) -> None:
    secret = manifest("Secret", "a, labels: {argocd.argoproj.io/secret-type: cluster}")
    generator = manifest("ApplicationSet", "all", generators=[{"clusters": {}}])
    files = {f"argocd/{name}/set.yaml": generator for name in ("dev", "prod")}
    files |= {f"secrets/{name}/a.yaml": secret for name in ("dev", "prod")}
    resources = discover(files).head.inventory.resources
    assert {item.config["path"]: item.config.get("clusterSecrets") for item in resources} == {
        "argocd/dev": ["secrets/dev/a.yaml"],
        "argocd/prod": ["secrets/prod/a.yaml"],
        "secrets/dev": None,
        "secrets/prod": None,
    }


def test_terragrunt_units_are_opt_in_and_their_modules_are_not_stacks(discover: Discover) -> None:
    unit = 'include { path = find_in_parent_folders() }\nterraform { source = "SOURCE" }\n'
    files = {
        "live/terragrunt.hcl": 'terraform { source = "tfr:///acme/default/aws" }',
        "live/prod/eu-west-1/vpc/terragrunt.hcl": unit.replace("SOURCE", "../../../../aws//vpc"),
        "live/prod/dns/terragrunt.hcl": "",
        "live/prod/dns/main.tf": 'provider "aws" {}',
        "live/dev/shop/terragrunt.stack.hcl": 'unit "a" { source = "../../../units/cart" }',
        "units/cart/terragrunt.hcl": unit.replace("SOURCE", "../../aws/cart"),
        "units/unused/terragrunt.hcl": "terraform { source = values.source }",
        "aws/vpc/main.tf": 'provider "aws" {}',
        "aws/cart/main.tf": 'provider "aws" {}',
    }
    enabled = {"foretell.yaml": 'discovery: {overrides: {"*": {plan: {enabled: true}}}}'}

    assert list_targets(discover(files | enabled).head) == {
        "vpc/prod/eu-west-1": "live/prod/eu-west-1/vpc",
        "dns/prod/dns": "live/prod/dns",
        "shop/dev/shop": "live/dev/shop",
    }
    disabled = discover(files, {"live/prod/dns/terragrunt.hcl": "# changed"})
    assert list_targets(disabled.head) == {}
    assert any("list your stacks" in str(ambiguity) for ambiguity in disabled.ambiguities)


def test_a_stack_is_not_named_after_the_directory_of_all_stacks(discover: Discover) -> None:
    names = {
        "dns/dev/dns": "live/dev/dns",
        "vpc/prod/eu-west-1": "infra/terraform/prod/eu-west-1/vpc",
        "queue/prod/eu": "stacks/queue/prod/eu",
        "terraform/qa/terraform": "terraform/qa",
    }
    files = {f"{directory}/main.tf": 'provider "aws" {}' for directory in names.values()}
    files["foretell.yaml"] = 'discovery: {overrides: {"agent:terraform": {plan: {enabled: true}}}}'

    assert (list_targets(discover(files).head), discover(files).notes) == (names, ())


def test_a_stack_that_becomes_a_unit_stays_the_same_target(discover: Discover) -> None:
    files = {
        "foretell.yaml": 'discovery: {overrides: {"*": {plan: {enabled: true}}}}',
        "live/prod/vpc/main.tf": 'terraform {\n  backend "s3" {\n    key = "vpc"\n  }\n}',
    }

    assert list_paths(discover(files, {"live/prod/vpc/terragrunt.hcl": ""})) == ["live/prod/vpc"]


def test_a_root_that_deploys_its_own_directory_is_planned_with_its_source(
    discover: Discover,
) -> None:
    source = {"kind": "GitRepository", "name": "fleet"}
    files = {
        "live/root.yaml": manifest("Kustomization", "root", sourceRef=source, path="./live"),
        "live/source.yaml": manifest("GitRepository", "fleet", url=URL),
    }
    assert list_paths(discover(files)) == ["live"]


def test_a_root_keeps_the_source_beside_it_that_it_deploys_too(discover: Discover) -> None:
    files = {
        "live/root.yaml": flux("root", "./apps"),
        "live/source.yaml": manifest("GitRepository", "flux-system", url=URL),
        "apps/kustomization.yaml": "resources: [../live/source.yaml]",
    }
    (resource,) = discover(files).head.inventory.resources
    assert (resource.config["path"], resource.config.get("exclude", [])) == ("live", [])


@pytest.mark.parametrize("pattern", ["{{path}}/{{path.filename}}", "live/{{name}}/{{file}}"])
def test_a_computed_values_file_swallows_no_other_cluster(discover: Discover, pattern: str) -> None:
    helm = {"valueFiles": [f"../../{pattern}"]}
    files = {
        **chart("charts/web"),
        "live/a/apps.yaml": application("web", "charts/web", helm=helm),
        "live/b/apps.yaml": application("web", "charts/web"),
    }
    assert list_paths(discover(files)) == ["live/a", "live/b"]


def test_yaml_files_can_be_written_as_json(discover: Discover) -> None:
    def to_json(text: str) -> str:
        return json.dumps(yaml.safe_load(text), indent=2)

    files = {"web/web.yaml": to_json(DEPLOYMENT), "live/root.yaml": to_json(flux("root", "base"))}
    assert list_paths(discover(files | {"base/web.yaml": DEPLOYMENT})) == ["live", "web"]


def test_a_star_does_not_leave_out_deeper_directories(discover: Discover) -> None:
    files = dict.fromkeys(("apps/load-test/a.yaml", "apps/prod/speed-test/a.yaml"), DEPLOYMENT)
    files["foretell.yaml"] = "discovery: {exclude: [apps/*-test]}"

    assert list_paths(discover(files)) == ["apps/prod/speed-test"]


def overlays(**bases: str) -> dict[str, str]:
    """Return a kustomization below `deploy/` for each name, which includes the given sibling."""
    files = {"deploy/base/kustomization.yaml": ""}
    for name, base in bases.items():
        files[f"deploy/{name}/kustomization.yaml"] = f"resources: [../{base}]"
    return files


@pytest.mark.parametrize("name", ["production", "north"])
def test_an_overlay_that_a_sibling_includes_is_planned(discover: Discover, name: str) -> None:
    files = overlays(**{name: "base", "staging": name})

    assert list_paths(discover(files)) == [f"deploy/{name}", "deploy/staging"]


def test_a_shared_layer_between_the_base_and_the_overlays_is_no_target(discover: Discover) -> None:
    files = overlays(common="base", production="common", staging="common")

    assert list_paths(discover(files)) == ["deploy/production", "deploy/staging"]


def test_an_overlay_with_any_name_is_an_environment_of_its_siblings(discover: Discover) -> None:
    assert list_targets(discover(overlays(production="base", north="base")).head) == {
        "fleet/north/fleet": "deploy/north",
        "fleet/production/fleet": "deploy/production",
    }


def test_an_overlay_that_a_deployed_one_includes_is_no_target(discover: Discover) -> None:
    files = overlays(prod="base", eu="prod") | {"root.yaml": application("web", "deploy/eu")}
    inventories = discover(files, {"deploy/prod/kustomization.yaml": "resources: [../base] # a"})

    assert list_paths(inventories) == ["root.yaml"]
    assert inventories.ambiguities == ()


@pytest.mark.parametrize(
    ("names", "has_defaults"),
    [
        (["staging"], True),
        (["eu", "us"], True),
        (["non-prod", "preprod"], True),
        (["staging", "production"], False),
        (["eu-prod"], False),
    ],
)
def test_the_defaults_are_planned_unless_a_values_file_is_for_production(
    discover: Discover, names: list[str], has_defaults: bool
) -> None:
    files = chart("web", *(f"values-{name}.yaml" for name in names))

    assert ("web" in list_paths(discover(files))) is has_defaults


@pytest.mark.parametrize("name", ["preprod", "pre-prod", "nonprod", "non-prod"])
def test_production_is_planned_if_a_deployed_preprod_includes_it(
    discover: Discover, name: str
) -> None:
    files = overlays(prod="base", **{name: "prod"})
    files["root.yaml"] = application("web", f"deploy/{name}")

    assert list_paths(discover(files)) == ["deploy/prod", "root.yaml"]


def test_a_new_chart_only_makes_the_deployments_of_its_agent_new(discover: Discover) -> None:
    names = ("web", "db")
    inventory = yaml.safe_load(LISTED) | {
        "jobAgents": [{"name": name, "type": "helm", "config": {"chart": name}} for name in names],
        "deployments": [
            {"name": name, "jobAgentSelector": f"jobAgent.name == '{name}'"} for name in names
        ],
    }
    inventories = discover(chart("web"), chart("db") | {"foretell.yaml": json.dumps(inventory)})

    assert [deployment.slug for deployment in inventories.base.inventory.deployments] == ["web"]


def test_a_nested_helmfile_claims_only_its_own_chart(discover: Discover) -> None:
    files = {
        **chart("chart"),
        **chart("z/chart"),
        "helmfile.yaml": "helmfiles: [z/helmfile.yaml]",
        "z/helmfile.yaml": "releases:\n- chart: ./chart",
    }

    assert list_paths(discover(files)) == ["chart", "helmfile.yaml"]


TOOL = flux("tool", "./tools/<< inputs.app >>")
VENDOR = manifest("Kustomization", "crds", sourceRef={"name": "vendor"}, path="./crds")


@pytest.mark.parametrize(
    "resource_set",
    [
        manifest("ResourceSet", "all", resources=list(yaml.safe_load_all(VENDOR + TOOL))),
        manifest("ResourceSet", "all", resourcesTemplate=TOOL),
        "apiVersion: fluxcd.controlplane.io/v1\nkind: ResourceSet\nmetadata: {name: all}\n"
        "spec:\n resources:\n - spec:\n    sourceRef: {name: flux-system}\n"
        "    path: >-\n      ./tools/<< inputs.app >>\n",
    ],
    ids=["after another source", "quoted", "folded"],
)
def test_a_resource_set_deploys_its_paths(discover: Discover, resource_set: str) -> None:
    files = {
        "clusters/prod/all.yaml": resource_set,
        "clusters/prod/git.yaml": manifest(
            "GitRepository", "vendor", url="https://a.test/b/c", ref={"tag": "v1"}
        ),
        "tools/web/release.yaml": manifest("HelmRelease", "web"),
    }

    assert list_paths(discover(files)) == ["clusters/prod"]


def test_two_roots_of_one_name_are_two_clusters(discover: Discover) -> None:
    files = {}
    for name in ("dev", "prod"):
        files[f"argo/root-{name}.yaml"] = application("root", f"web/{name}")
        files[f"web/{name}/web.yaml"] = DEPLOYMENT

    inventories = discover(files)

    assert set(list_targets(inventories.head)) == {"argo/dev/argo", "argo/prod/argo"}
