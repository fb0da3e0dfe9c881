"""Each of an entry's `releases` is a deployment of its own, in a cluster that they share."""

import json
from typing import Any

import pytest

from tests.support.everyday.lists import freeze, write_deployment, write_inventory, write_manifest
from tests.support.everyday.plans import Run, Shop
from tests.support.git import Files

TEMPLATE = "chart/templates/settings.yaml"
SETTINGS = write_manifest("v1", "ConfigMap", "settings", data={"color": "{{ .Values.color }}"})
CHART = {
    "chart/Chart.yaml": "{apiVersion: v2, name: service, version: 1.0.0}",
    "chart/values.yaml": "color: white",
    TEMPLATE: SETTINGS,
}
FILES = CHART | {"services/orders.yaml": "color: red", "services/billing.yaml": "color: blue"}
EDIT = {"services/orders.yaml": "color: pink"}
ORDERS = {"namespace": "orders", "valuesFiles": ["/services/orders.yaml"]}
BILLING = {"namespace": "billing", "valuesFiles": ["/services/billing.yaml"]}
BOTH = {"orders": ORDERS, "billing": BILLING}
FROZEN_ORDERS = freeze() | {"selector": 'deployment.slug == "orders" && environment.name == "prod"'}


def list_releases(releases: Any, *policies: Any, path: str = "chart", **options: Any) -> Files:
    entry = {"environments": ["prod"], "releases": releases, **options}
    return write_inventory({path: entry}, *policies)


def list_changes(run: Run) -> set[str]:
    """Return a line such as `orders/prod: modify` for each changed object."""
    return {
        f"{target['resourceIdentifier'].rpartition('/')[0]}: {change['action']}"
        for target in run.targets
        for change in (target.get("diff") or {}).get("resources") or ()
        if change["kind"] and change["action"] != "no-op"
    }


async def test_a_values_file_plans_only_its_release(shop: Shop) -> None:
    run = await shop.plan({**FILES, **list_releases(BOTH)}, EDIT)

    assert (run.code, list_changes(run)) == (0, {"orders/prod: modify"})
    assert (len(run.targets), run.uncovered_paths) == (1, [])
    assert "orders/settings" in run.document["headline"]


async def test_a_template_plans_all_releases(shop: Shop) -> None:
    releases = {"orders": ORDERS, "billing": BILLING | {"environments": ["prod"]}}
    inventory = list_releases(releases, environments=["staging", "prod"])
    shop.propose({**FILES, **inventory}, {TEMPLATE: SETTINGS.replace('"color"', '"hue"')})

    billing = {"billing/prod: modify"}
    orders = {"orders/prod: modify", "orders/staging: modify"}
    assert list_changes(await shop.plan_on_laptop()) == orders | billing
    assert list_changes(await shop.plan_on_laptop("-d", "billing")) == billing


async def test_a_release_is_a_layer_between_entry_and_environment(shop: Shop) -> None:
    text = (
        "{{ .Release.Name }} {{ .Release.Namespace }} {{ .Values.a }}{{ .Values.b }}{{ .Values.c }}"
    )
    inventory = list_releases(
        {"orders": {"values": {"b": 2, "c": 2}}},
        namespace="team-{{ deployment.name }}",
        values={"a": 1, "b": 1, "c": 1},
        environments=[{"name": "prod", "values": {"c": 3}}],
    )
    edits = {TEMPLATE: write_manifest("v1", "ConfigMap", "settings", data={"color": text})}

    assert "orders team-orders 123" in (await shop.plan({**CHART, **inventory}, edits)).comment


async def test_the_values_file_of_another_release_is_not_required(shop: Shop) -> None:
    releases = {"orders": ORDERS | {"valuesFiles": ["values-orders.yaml"]}, "billing": None}
    files = {**CHART, "chart/values-orders.yaml": "color: red", **list_releases(releases)}
    run = await shop.plan(files, {"chart/values-orders.yaml": "color: pink"})

    assert (run.code, list_changes(run)) == (0, {"orders/prod: modify"})
    assert "must set" not in run.text


async def test_many_releases_are_counted_as_releases(shop: Shop) -> None:
    releases: dict[str, Any] = {f"team{number}": {} for number in range(8)}
    policy = freeze() | {"selector": 'deployment.slug != "team0"'}
    inventory = list_releases(releases, policy, namespace="{{ deployment.name }}")
    run = await shop.plan({**CHART, **inventory}, {"chart/values.yaml": "color: pink"})

    assert "in 7 releases on prod" in run.comment


async def test_a_release_breaks_its_reader_among_other_releases(shop: Shop) -> None:
    reader = write_deployment(envFrom=[{"configMapRef": {"name": "settings"}}])
    files = CHART | {
        TEMPLATE: f"{{{{ if .Values.owns }}}}\n{SETTINGS}{{{{ end }}}}",
        "chart/templates/web.yaml": f"{{{{ if .Values.reads }}}}\n{reader}{{{{ end }}}}",
        "services/orders.yaml": "owns: true",
    }
    releases = {
        "a": {},
        "m": {"values": {"reads": True}},
        "orders": {"valuesFiles": ["/services/orders.yaml"]},
        "z": {},
    }
    run = await shop.plan({**files, **list_releases(releases)}, {"services/orders.yaml": "{}"})

    assert [finding["severity"] for finding in run.findings] == ["breaks"]


# Wrong entries


async def test_a_wrong_entry_fails(shop: Shop) -> None:
    files = FILES | {"k8s/a.yaml": write_deployment()} | write_inventory({"k8s": ["prod"]})
    run = await shop.plan(files, write_inventory({"chart": {"releases": BOTH}}))

    assert run.code == 1
    assert "`orders` of the entry `chart` has no `environments`" in json.dumps(run.document)


async def test_a_repaired_release_is_not_new(shop: Shop) -> None:
    wrong = BOTH | {"orders": ORDERS | {"version": "1"}}
    run = await shop.plan({**FILES, **list_releases(wrong)}, list_releases(BOTH))

    assert (run.code, list_changes(run)) == (0, set())


# A pull request edits the list


@pytest.mark.parametrize(
    ("releases", "edits", "expected"),
    [
        (BOTH | {"audit": ORDERS | {"namespace": "audit"}}, {}, {"audit/prod: add"}),
        ({"billing": BILLING}, {"services/orders.yaml": None}, {"orders/prod: delete"}),
        ({"billing": BILLING}, {}, set()),
        (BOTH | {"orders": ORDERS | {"valuesFiles": []}}, {}, {"orders/prod: modify"}),
        (BOTH | {"orders": ORDERS | {"environments": ["live"]}}, {}, set()),
    ],
)
async def test_an_edit_of_the_list_affects_only_its_release(
    shop: Shop, releases: Any, edits: Files, expected: set[str]
) -> None:
    run = await shop.plan({**FILES, **list_releases(BOTH)}, {**edits, **list_releases(releases)})
    assert (run.code, list_changes(run), run.reasons) == (0, expected, set())


@pytest.mark.parametrize(
    "releases",
    [
        {},
        {"shop": ORDERS},
        {"orders": ORDERS | {"environments": ["dev"]}},
        {"orders": ORDERS | {"valuesFiles": ["/services/copy.yaml"]}},
        {"orders": ORDERS | {"values": {"color": "red"}}},
    ],
)
async def test_an_edit_of_the_list_evades_no_rule(shop: Shop, releases: Any) -> None:
    files = {**FILES, "services/copy.yaml": "color: red", **list_releases(BOTH, FROZEN_ORDERS)}
    edits = {**EDIT, **list_releases({"billing": BILLING, **releases}, FROZEN_ORDERS)}

    assert (await shop.plan(files, edits)).code == 3


async def test_a_renamed_release_is_named_in_each_environment(shop: Shop) -> None:
    old = list_releases(BOTH, environments=["staging", "prod"])
    releases = {"shop": ORDERS | {"releaseName": "orders"}, "billing": BILLING}
    new = list_releases(releases, environments=["staging", "prod"])
    run = await shop.plan({**FILES, **old}, new)

    assert (run.code, list_changes(run)) == (0, set())
    assert "orders on prod (chart with services/orders.yaml) becomes shop on prod" in run.text
    assert "orders on staging (chart with services/orders.yaml) becomes shop on staging" in run.text


@pytest.mark.parametrize("names", [{"name": "orders"}, {"releaseName": "orders"}])
async def test_a_converted_entry_keeps_its_baseline(shop: Shop, names: dict[str, str]) -> None:
    old = write_inventory({"chart": {"environments": ["prod"], **names, **ORDERS}})
    new = list_releases({"audit": ORDERS | {"namespace": "audit"}, "orders": ORDERS})
    run = await shop.plan(FILES | old, new)

    assert (run.code, list_changes(run)) == (0, {"audit/prod: add"})


async def test_invented_environments_become_releases(shop: Shop) -> None:
    environments = [{"name": name, "releaseName": name, **BOTH[name]} for name in BOTH]
    run = await shop.plan(FILES | write_inventory({"chart": environments}), list_releases(BOTH))

    assert (run.code, list_changes(run)) == (0, set())


async def test_a_moved_chart_keeps_its_releases_apart(shop: Shop) -> None:
    moved = {path.replace("chart/", "moved/"): text for path, text in CHART.items()}
    edits = {**dict.fromkeys(CHART), **moved, **list_releases(BOTH, path="moved")}
    run = await shop.plan({**FILES, **list_releases(BOTH)}, edits)

    assert (run.code, list_changes(run)) == (0, set())
