"""A Flux or Argo CD object that a plan can't render or follow hides no change."""

from typing import Any

import pytest
import yaml

from tests.support.everyday.lists import list_changes, write_inventory
from tests.support.everyday.manifests import config_map, write
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.sources import CHART, TEMPLATE

FLUX_API = "kustomize.toolkit.fluxcd.io/v1"
SOURCE = {"kind": "GitRepository", "name": "flux-system"}
KUSTOMIZATION = write(FLUX_API, "Kustomization", "web", spec={"path": "./web", "sourceRef": SOURCE})
APPLICATION = write(
    "argoproj.io/v1alpha1", "Application", "web", spec={"source": {"repoURL": URL, "path": "web"}}
)
UNKNOWN = "Foretell can't render the objects that this ObjectTemplate deploys"
FILES = write_inventory({"cluster": ["prod"], "web": ["staging"]}) | {
    "cluster/flags.yaml": config_map("flags"),
    "web/web.yaml": config_map("web"),
}


def wrap(template: Any, interval: str = "1m") -> dict[str, str]:
    spec = {"interval": interval, "templates": [template]}
    text = write("templates.kluctl.io/v1alpha1", "ObjectTemplate", "previews", spec=spec)
    return {"cluster/previews.yaml": text}


@pytest.mark.parametrize(
    "template",
    [
        {"object": yaml.safe_load(KUSTOMIZATION)},
        {"object": yaml.safe_load(APPLICATION)},
        {"raw": KUSTOMIZATION.replace("./web", "./w{{ name }}")},
    ],
)
async def test_an_edit_of_its_files_is_unknown(shop: Shop, template: Any) -> None:
    edit = {"web/web.yaml": config_map("web", color="blue")}
    run = await shop.plan(FILES | wrap(template), edit, "--no-validate")
    assert list_changes(run) == {"staging: modify ConfigMap/web"}
    assert run.risk == "unknown"
    assert UNKNOWN in run.comment


async def test_an_edit_of_the_template_is_shown_and_unknown(shop: Shop) -> None:
    template = {"raw": KUSTOMIZATION}
    run = await shop.plan(FILES | wrap(template), wrap(template, "2m"), "--no-validate")
    assert list_changes(run) == {"prod: modify ObjectTemplate/previews"}
    assert UNKNOWN in run.comment


async def test_an_edit_of_other_files_stays_certain(shop: Shop) -> None:
    edit = {"cluster/flags.yaml": config_map("flags", color="blue")}
    run = await shop.plan(FILES | wrap({"raw": KUSTOMIZATION}), edit, "--no-validate")
    assert run.risk == "review"


async def test_a_reference_to_a_deployer_is_no_template(shop: Shop) -> None:
    reference = {"apiVersion": FLUX_API, "kind": "Kustomization", "name": "web"}
    run = await shop.plan(FILES | wrap(reference), wrap(reference, "2m"), "--no-validate")
    assert run.risk == "review"


def patch_unavailable_base(directory: str) -> dict[str, str]:
    kustomization = {
        "resources": ["app.yaml", "https://private.invalid/base.git"],
        "patches": [{"patch": config_map("remote")}],
    }
    return {
        f"{directory}/kustomization.yaml": yaml.safe_dump(kustomization),
        f"{directory}/app.yaml": APPLICATION,
    }


HIDDEN_DEPLOYERS = {
    "failed build": patch_unavailable_base("cluster"),
    "left-out base": patch_unavailable_base("base")
    | {"cluster/kustomization.yaml": "resources: [flags.yaml, ../base]"},
    "second level": wrap({"raw": KUSTOMIZATION.replace("./web", "./apps")})
    | {"apps/web.yaml": APPLICATION},
}


@pytest.mark.parametrize("name", HIDDEN_DEPLOYERS)
async def test_another_targets_diff_does_not_hide_an_unrendered_deployer(
    shop: Shop, name: str
) -> None:
    edits = {"web/web.yaml": config_map("web", color="blue")}
    if name == "left-out base":  # by itself, this edit can't affect the base
        edits["cluster/flags.yaml"] = config_map("flags", color="blue")
    run = await shop.plan(FILES | HIDDEN_DEPLOYERS[name], edits, "--no-validate")
    assert run.risk == "unknown"


@pytest.mark.parametrize("option", ["", "namePrefix: prod-", "namespace: other"])
async def test_a_followed_deployer_beside_an_unavailable_base_stays_certain(
    shop: Shop, option: str
) -> None:
    resources = "resources: [app.yaml, https://private.invalid/base.git]"
    files = FILES | {
        "cluster/kustomization.yaml": f"{resources}\n{option}",
        "cluster/app.yaml": APPLICATION,
    }
    run = await shop.plan(files, {"web/web.yaml": config_map("web", color="blue")}, "--no-validate")
    assert run.risk == "review"


async def test_an_application_in_the_values_of_a_listed_chart_is_followed(shop: Shop) -> None:
    chart = {"environments": ["prod"], "valuesFiles": ["/prod.yaml"]}
    files = FILES | CHART | write_inventory({"chart": chart, "web": ["staging"]})
    files[TEMPLATE] = "{{ toYaml .Values.extra }}"
    files["prod.yaml"] = yaml.safe_dump({"extra": yaml.safe_load(APPLICATION)})
    run = await shop.plan(files, {"web/web.yaml": config_map("web", color="blue")}, "--no-validate")
    assert "prod: modify ConfigMap/web" in list_changes(run)


async def test_a_policy_that_patches_deployers_is_no_template(shop: Shop) -> None:
    def write_policy(name: str) -> dict[str, str]:
        rule = {"name": name, "mutate": {"patchStrategicMerge": yaml.safe_load(KUSTOMIZATION)}}
        return {"cluster/a.yaml": write("kyverno.io/v1", "Policy", "a", spec={"rules": [rule]})}

    run = await shop.plan(FILES | write_policy("old"), write_policy("new"), "--no-validate")
    assert run.risk == "review"


async def test_a_deployer_that_is_followed_elsewhere_stays_certain(shop: Shop) -> None:
    spec = {"source": {"repoURL": URL, "path": "base"}}
    broken = write("argoproj.io/v1alpha1", "Application", "broken", spec=spec)
    files = FILES | patch_unavailable_base("base") | {"cluster/apps.yaml": APPLICATION + broken}
    run = await shop.plan(files, {"web/web.yaml": config_map("web", color="blue")}, "--no-validate")
    assert run.risk == "review"


def deploy(path: str, name: str, namespace: str | None) -> str:
    application = yaml.safe_load(APPLICATION)
    application["metadata"] = {"name": name, "namespace": namespace}
    application["spec"]["source"]["path"] = path
    return yaml.safe_dump(application)


@pytest.mark.parametrize(
    ("hidden_namespace", "name", "namespace"),
    [("shop", "web-api", "shop"), ("shop", "web", "blog"), (None, "web", "blog")],
)
async def test_a_similar_name_does_not_hide_an_unrendered_deployer(
    shop: Shop, hidden_namespace: str | None, name: str, namespace: str
) -> None:
    files = FILES | patch_unavailable_base("base")
    files |= {
        "base/app.yaml": deploy("web", "web", hidden_namespace),
        "cluster/kustomization.yaml": "resources: [api.yaml, ../base]",
        "cluster/api.yaml": deploy("api", name, namespace),
        "api/api.yaml": config_map("api"),
    }
    run = await shop.plan(files, {"web/web.yaml": config_map("web", color="blue")}, "--no-validate")
    assert run.risk == "unknown"
