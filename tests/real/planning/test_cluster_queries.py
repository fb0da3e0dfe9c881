"""A visible edit of a chart doesn't hide one behind `lookup` or `.Capabilities`."""

import pytest
import yaml

from foretell.reasons import Reason
from tests.support.everyday.lists import freeze, write_inventory
from tests.support.everyday.manifests import config_map, write
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.sources import BLUE, CHART, TEMPLATE
from tests.support.git import Files

LOOKUP = 'lookup "v1" "Secret" "shop" "db"'
HAS_API = '.Capabilities.APIVersions.Has "keda.sh/v1alpha1"'
IS_OLD = 'semverCompare "<1.30-0" .Capabilities.KubeVersion.Version'
GUARDED = "chart/templates/db.yaml"

FLUX_CHART = {
    "chart": "chart",
    "sourceRef": {"kind": "GitRepository", "name": "own"},
    "reconcileStrategy": "Revision",
}
DEPLOYERS = {
    "flux": write(
        "source.toolkit.fluxcd.io/v1",
        "GitRepository",
        "own",
        spec={"url": URL, "ref": {"branch": "main"}},
    )
    + write(
        "helm.toolkit.fluxcd.io/v2",
        "HelmRelease",
        "web",
        spec={"interval": "1m", "chart": {"spec": FLUX_CHART}},
    ),
    "argo": write(
        "argoproj.io/v1alpha1",
        "Application",
        "web",
        spec={"source": {"repoURL": URL, "path": "chart"}},
    ),
}


def guard(condition: str, color: str) -> str:
    return "{{ if " + condition + " }}\n" + config_map("db", color=color) + "{{ end }}"


async def is_unseen(shop: Shop, files: Files, edits: Files, deployer: str = "ci") -> bool:
    """Plan the edits together with a visible one."""
    root = write_inventory({"chart": ["prod"]})
    if deployer in DEPLOYERS:
        root = write_inventory({"cluster": ["prod"]}) | {"cluster/web.yaml": DEPLOYERS[deployer]}
    run = await shop.plan({**root, **CHART, **files}, {TEMPLATE: BLUE, **edits}, "--no-validate")

    assert run.changes
    has_unseen_edit = Reason.UNSEEN_EDIT in run.reasons
    assert run.risk == ("unknown" if has_unseen_edit else "review")
    return has_unseen_edit


@pytest.mark.parametrize("deployer", ["ci", *DEPLOYERS])
@pytest.mark.parametrize("query", [LOOKUP, HAS_API, IS_OLD])
async def test_an_edit_of_a_template(shop: Shop, query: str, deployer: str) -> None:
    files, edits = {GUARDED: guard(query, "red")}, {GUARDED: guard(query, "blue")}
    has_effect = (query, deployer) != (LOOKUP, "argo")  # Argo CD only runs `helm template`
    assert await is_unseen(shop, files, edits, deployer) == has_effect


EDITS: dict[str, tuple[str, Files]] = {
    "value": ("{{ .Values.extra }}", {"chart/values.yaml": "extra: true"}),
    "helper": ('{{ include "a" . }}', {"chart/templates/_a.tpl": '{{ define "a" }}b{{ end }}'}),
    "file": ('{{ .Files.Get "a.txt" }}', {"chart/a.txt": "b"}),
    "removal": ("red", {GUARDED: None}),
}


@pytest.mark.parametrize("name", EDITS)
@pytest.mark.parametrize("query", [LOOKUP, HAS_API])
async def test_an_edit_of_a_templates_input(shop: Shop, query: str, name: str) -> None:
    color, edits = EDITS[name]
    files = {
        GUARDED: guard(query, "COLOR").replace("COLOR", color),
        "chart/templates/_a.tpl": '{{ define "a" }}a{{ end }}',
        "chart/a.txt": "a",
    }
    assert await is_unseen(shop, files, edits)


async def test_an_edit_of_a_subcharts_value(shop: Shop) -> None:
    files = {
        "chart/charts/db/Chart.yaml": "{apiVersion: v2, name: db, version: 1.0.0}",
        "chart/charts/db/templates/db.yaml": guard(LOOKUP, "{{ .Values.color }}"),
        "chart/values.yaml": "db: {color: red}",
    }
    assert await is_unseen(shop, files, {"chart/values.yaml": "db: {color: blue}"})


@pytest.mark.parametrize("query", [LOOKUP, HAS_API, IS_OLD])
async def test_an_edit_beside_the_query_stays_certain(shop: Shop, query: str) -> None:
    def write_template(color: str) -> Files:
        return {GUARDED: config_map("flags", color=color) + guard(query, "red")}

    assert not await is_unseen(shop, write_template("red"), write_template("blue"))


@pytest.mark.parametrize("query", [f"and ({HAS_API}) .Values.extra", IS_OLD.replace("30", "19")])
async def test_an_edit_that_no_cluster_gets_stays_certain(shop: Shop, query: str) -> None:
    assert not await is_unseen(
        shop, {GUARDED: guard(query, "red")}, {GUARDED: guard(query, "blue")}
    )


async def test_an_edit_that_needs_one_api_but_not_another(shop: Shop) -> None:
    query = f"and ({HAS_API}) (not ({HAS_API.replace('keda.sh', 'openshift.io')}))"
    assert await is_unseen(shop, {GUARDED: guard(query, "red")}, {GUARDED: guard(query, "blue")})


async def test_a_subcharts_helper_does_not_make_a_disabled_feature_unknown(shop: Shop) -> None:
    template = '{{ include "password" . }}' + guard("false", "{{ .Values.color }}")
    files = {
        "chart/charts/db/Chart.yaml": "{apiVersion: v2, name: db, version: 1.0.0}",
        "chart/charts/db/templates/_a.tpl": '{{ define "password" }}{{ $_ := '
        + LOOKUP
        + " }}{{ end }}",
        "chart/charts/db/templates/db.yaml": template,
    }
    assert not await is_unseen(shop, files, {"chart/values.yaml": "db: {color: blue}"})


@pytest.mark.parametrize(
    ("template", "is_blocked"),
    [
        (guard("gt (now | unixEpoch | int) 9999999999", "red"), True),
        ("{{ $time := now }}" + guard("gt $time.Year 9999", "red"), True),
        (guard('eq "now" "later"', "red"), False),
        (guard('and `"` (gt now.Year 9999) `"`', "red"), True),
        ('{{ $year := now | date "2006" }}# rendered in {{ $year }}', False),
    ],
)
async def test_a_condition_on_the_time_does_not_evade_a_rule(
    shop: Shop, template: str, is_blocked: bool
) -> None:
    files = CHART | write_inventory({"chart": ["prod"]}, freeze())
    run = await shop.plan(files, {GUARDED: template}, "--no-validate")
    assert (run.risk == "blocked") == is_blocked


@pytest.mark.parametrize("color", ["red", "blue"])
async def test_an_edit_that_values_from_a_secret_may_turn_on(shop: Shop, color: str) -> None:
    repository, release = filter(None, yaml.safe_load_all(DEPLOYERS["flux"]))
    release["spec"]["valuesFrom"] = [{"kind": "Secret", "name": "settings"}]
    files = {
        "cluster/web.yaml": yaml.safe_dump_all([repository, release]),
        GUARDED: guard(".Values.extra", "red"),
    }
    edits = {GUARDED: guard(".Values.extra", color)}
    assert await is_unseen(shop, files, edits, "flux") == (color == "blue")


async def test_an_edit_for_versions_above_a_limit(shop: Shop) -> None:
    query = "gt (int .Capabilities.KubeVersion.Minor) 90"
    assert await is_unseen(shop, {GUARDED: guard(query, "red")}, {GUARDED: guard(query, "blue")})


@pytest.mark.parametrize("deployer", ["ci", "flux"])
async def test_an_edit_behind_a_local_charts_helper(shop: Shop, deployer: str) -> None:
    query = 'include "exists" .'
    helper = '{{ define "exists" }}{{ if ' + LOOKUP + " }}yes{{ end }}{{ end }}"
    files = {GUARDED: guard(query, "red"), "chart/templates/_a.tpl": helper}
    assert await is_unseen(shop, files, {GUARDED: guard(query, "blue")}, deployer)
