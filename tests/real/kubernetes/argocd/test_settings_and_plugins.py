"""Argo CD's excluded resources, the `tpl` of its templates, and plug-ins that wrap Helm."""

import json
from typing import Any

import pytest

from foretell.model.diagnostic import is_unknown
from foretell.model.results.result import Done
from foretell.reasons import Reason
from tests.support.canary import assert_absent
from tests.support.everyday.lists import write_inventory
from tests.support.everyday.plans import Shop
from tests.support.kubernetes.deployers import ROOT, application, application_set
from tests.support.kubernetes.gitops import (
    CANARY,
    CHART,
    URL,
    Planner,
    join_details,
    list_changes,
    manifest,
)

ENDPOINTS = {"apiGroups": ["", "discovery.*"], "kinds": ["Endpoints"]}
APPLICATIONS = application(path="app") + application("argo", path="argo")
VAULT = {
    "helm": {"args": "$ARGOCD_ENV_HELM_ARGS", "values": "${ARGOCD_ENV_HELM_VALUES}"},
    "ignoredEnv": ["AVP_*"],
}


def settings(namespace: str = "default", **filters: Any) -> dict[str, str]:
    data = {f"resource.{key}": json.dumps(entries) for key, entries in filters.items()}
    metadata = {"name": "argocd-cm", "namespace": namespace}
    content = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}
    return {"argo/cm.json": json.dumps(content)}


def objects(version: str) -> dict[str, str]:
    kinds = ("Endpoints", "ConfigMap", "Event")
    return {"app/all.yaml": "".join(manifest(kind, "a", data={"a": version}) for kind in kinds)}


@pytest.mark.parametrize(
    ("before", "after", "skipped"),
    [
        (settings(exclusions=[ENDPOINTS]), {}, {"Endpoints"}),
        (settings(exclusions=[ENDPOINTS | {"clusters": ["*.svc"]}]), {}, {"Endpoints"}),
        (settings(exclusions=[{"apigroups": ["a.test"], "Kinds": ["*"]}]), {}, set()),
        (settings(inclusions=[ENDPOINTS]), {}, {"ConfigMap"}),
        (settings(exclusions=[ENDPOINTS | {"clusters": ["https://other.test"]}]), {}, set()),
        (settings("other-argo", exclusions=[ENDPOINTS]), {}, set()),
        (settings(), settings(exclusions=[ENDPOINTS]), set()),
        (settings(exclusions=["Endpoints"]), {}, set()),
    ],
)
async def test_an_excluded_kind_is_shown_as_not_applied(
    planner: Planner, before: dict[str, str], after: dict[str, str], skipped: set[str]
) -> None:
    """Source: `IsExcludedResource` in util/settings/resources_filter.go (Argo CD 3.6.7)."""
    done = await planner.commit({ROOT: APPLICATIONS} | objects("1") | before, objects("2") | after)

    changes = [change for result in done.results for change in result.resources]
    applied = {change.kind: change.is_applied for change in changes if change.name == "a"}
    assert applied == {kind: kind not in skipped for kind in ("Endpoints", "ConfigMap")} | {
        "Event": False
    }


async def plan_set(planner: Planner, name: str, **element: str) -> Done:
    generator = {"list": {"elements": [{"team": "Red_Team", **element}]}}
    root = application_set(generator, name, "app", goTemplate=True)
    return await planner.commit({ROOT: ""} | objects("1"), {ROOT: root})


async def test_tpl_evaluates_a_parameter_with_the_functions_of_argo_cd(planner: Planner) -> None:
    """Source: `tplFun` in applicationset/utils/template_functions.go (Argo CD 3.6.7)."""
    done = await plan_set(
        planner,
        "{{ tpl .outer . }}-{{ tpl .plain . }}",
        outer='{{ normalize .team }}{{ .missing.key }}{{ "-a" }}',
        plain="b",
        for_helm="{{ include `a` . }}",
        for_prometheus="{{ humanize $value }}",
    )

    assert not done.failure
    assert "name: red-team-a-b" in done.results[0].proposed


@pytest.mark.parametrize("name", ["{{ tpl (print .a `b`) . }}", "{{ tpl .loop . }}"])
async def test_tpl_for_a_computed_or_nested_text_is_unknown(planner: Planner, name: str) -> None:
    done = await plan_set(planner, name, a="{{ .team }}", loop="{{ tpl .loop . }}")

    assert not done.failure
    assert "tpl is supported only" in join_details(done, Reason.UNSUPPORTED)


def with_plugin(**variables: str) -> dict[str, str]:
    env = [{"name": name, "value": value} for name, value in variables.items()]
    return {ROOT: application(path="charts/web", plugin={"name": "vault", "env": env})}


async def test_a_plugin_takes_the_options_of_helm_from_a_variable(planner: Planner) -> None:
    """Source: "With Helm" in the usage guide of argocd-vault-plugin."""
    deployer = with_plugin(
        HELM_ARGS="-f prod.yaml --set b=$$x,c=1 --set-string=d=2 --include-crds",
        HELM_VALUES="e: inline",
        AVP_SECRET="vault",
    )
    values = "{{ with .Values }}{{ list .a .b .c .d .e | toJson | squote }}{{ end }}"
    template = manifest("ConfigMap", "all") + f"data:\n  all: {values}\n"
    files = CHART | deployer | {"charts/web/templates/all.yaml": template}

    done = await planner.commit(
        files | {"charts/web/prod.yaml": "a: old"},
        {"charts/web/prod.yaml": "a: new"},
        plugins={"vault": VAULT},
    )

    assert not is_unknown(done.diagnostics)
    assert '["new","$x",1,"2","inline"]' in done.results[0].proposed


async def test_a_pull_request_shows_no_secret_of_a_plugins_options(shop: Shop) -> None:
    template = manifest("Secret", "db") + "stringData: {word: {{ quote .Values.word }}}\n"
    files = CHART | {"charts/web/templates/values.yaml": template}
    files |= write_inventory({"cluster": ["prod"]}, plugins={"vault": VAULT}, repoAliases=[URL])
    old, new = (with_plugin(HELM_ARGS=f"--set word={CANARY}-{age}") for age in ("old", "new"))

    run = await shop.plan(files | old, new)

    assert "Secret" in {change["kind"] for change in run.changes}
    assert_absent(CANARY, run.text)


async def test_a_plugin_gets_crds_only_with_the_option(planner: Planner) -> None:
    files = CHART | {"charts/web/crds/a.yaml": manifest("ConfigMap", "in-crds")}
    edits = with_plugin(HELM_ARGS="--include-crds")

    done = await planner.commit(files | with_plugin(), edits, plugins={"vault": VAULT})

    assert "add ConfigMap/shop/in-crds" in list_changes(done)


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"HELM_ARGS": f"--post-renderer {CANARY}"}, "unsupported option"),
        ({"HELM_ARGS": f"--set a={CANARY} --no-hooks"}, "unsupported option"),
        ({"HELM_ARGS": "-f /etc/hostname"}, "unsupported option or path"),
        ({"HELM_ARGS": "--set a"}, "unsupported option"),
        ({"STAGE": "prod"}, "env STAGE"),
    ],
)
async def test_other_input_of_a_plugin_is_unknown(
    planner: Planner, variables: dict[str, str], message: str
) -> None:
    edits = {"charts/web/values.yaml": "a: new"}
    done = await planner.commit(CHART | with_plugin(**variables), edits, plugins={"vault": VAULT})

    assert message in join_details(done, Reason.PLUGIN)
    assert_absent(CANARY, done.message)
