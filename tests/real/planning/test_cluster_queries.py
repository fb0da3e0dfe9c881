"""An edited template that queries the cluster is Unknown, unless a changed object comes from it."""

import pytest
import yaml

from foretell.reasons import Reason
from tests.support.everyday.lists import freeze, write_inventory
from tests.support.everyday.manifests import config_map, write
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import URL
from tests.support.everyday.server import plan_in_both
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


async def list_unseen(shop: Shop, files: Files, edits: Files, deployer: str = "ci") -> list[str]:
    """Plan the edits together with a visible one, and return the files with an unknown effect."""
    root = write_inventory({"chart": ["prod"]})
    if deployer in DEPLOYERS:
        root = write_inventory({"cluster": ["prod"]}) | {"cluster/web.yaml": DEPLOYERS[deployer]}
    run = await shop.plan({**root, **CHART, **files}, {TEMPLATE: BLUE, **edits}, "--no-validate")

    assert run.changes
    found = [one for one in run.diagnostics if one.reason is Reason.UNSEEN_EDIT]
    assert not any(one.is_preexisting for one in found)
    paths = [path for path in edits if any(path in one.detail for one in found)]
    assert (run.risk, len(found)) == ("unknown" if paths else "review", len(paths))
    return paths


QUERIES = {
    "chart/templates/lookup.yaml": LOOKUP,
    "chart/templates/api.yaml": HAS_API,
    "chart/templates/version.yaml": IS_OLD,
}


@pytest.mark.parametrize("deployer", ["ci", "flux", "argo"])
async def test_an_edit_of_a_template(shop: Shop, deployer: str) -> None:
    files, edits = (
        {path: guard(query, color) for path, query in QUERIES.items()} for color in ("red", "blue")
    )
    # Argo CD only runs `helm template`, in which `lookup` finds nothing.
    expected = [path for path, query in QUERIES.items() if (query, deployer) != (LOOKUP, "argo")]

    assert await list_unseen(shop, files, edits, deployer) == expected


async def test_an_edit_beside_the_query_stays_certain(shop: Shop) -> None:
    def write_templates(color: str) -> Files:
        return {
            path: config_map(f"flags-{number}", color=color) + guard(query, "red")
            for number, (path, query) in enumerate(QUERIES.items())
        }

    assert not await list_unseen(shop, write_templates("red"), write_templates("blue"))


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


async def test_an_edit_of_a_subcharts_template(shop: Shop) -> None:
    path = "chart/charts/db/templates/db.yaml"
    files = {
        "chart/charts/db/Chart.yaml": "{apiVersion: v2, name: db, version: 1.0.0}",
        path: guard(LOOKUP, "red"),
    }

    run = await shop.plan(CHART | files, {path: guard(LOOKUP, "blue")}, "--no-validate")

    assert path in run.get_diagnostic(Reason.UNSEEN_EDIT).detail
    assert "No visible effect" not in run.comment


async def test_a_stated_version_answers_the_query(shop: Shop) -> None:
    overrides = {"agent:helm": {"jobAgentConfig": {"kubeVersion": "1.33"}}}
    files = write_inventory({"chart": ["prod"]}, overrides=overrides)
    files[GUARDED] = guard(IS_OLD, "red")

    assert not await list_unseen(shop, files, {GUARDED: guard(IS_OLD, "blue")})


@pytest.mark.parametrize("is_in_edited_template", [True, False])
async def test_an_edit_that_one_target_shows_leaves_the_others_certain(
    shop: Shop, database: str, is_in_edited_template: bool
) -> None:
    board = "chart/templates/board.yaml"
    entry = {"environments": ["dev", "prod"], "valuesFiles": ["{{ environment.name }}.yaml"]}
    condition = f"and .Values.board (not ({IS_OLD}))" if is_in_edited_template else ".Values.board"
    files = write_inventory({"chart": entry}) | {
        "chart/dev.yaml": "",
        "chart/prod.yaml": "board: true",
        "chart/templates/gate.yaml": guard(IS_OLD, "red"),
        board: guard(condition, "red"),
    }
    branches = shop.propose(CHART | files, {board: guard(condition, "blue")})

    run = await plan_in_both(shop, database, branches)

    assert [target["hasChanges"] for target in run.targets] == [False, True]
    assert run.risk == "review"
    assert "[!" not in run.comment
    assert "dev" in run.plans[0]["summary"]["suggestedTargetSelector"]


@pytest.mark.parametrize(("color", "code"), [("red", 0), ("blue", 3)])
async def test_a_rule_does_not_pass_an_edit_that_a_secret_may_turn_on(
    shop: Shop, color: str, code: int
) -> None:
    repository, release = filter(None, yaml.safe_load_all(DEPLOYERS["flux"]))
    release["spec"]["valuesFrom"] = [{"kind": "Secret", "name": "db", "targetPath": "tier"}]
    rule = {"name": "any", "rego": "package foretell\ndeny := set()"}
    policy = {"name": "all", "rules": [{"planValidationOpa": rule}]}
    files = write_inventory({"cluster": ["prod"]}, policy) | {
        "cluster/web.yaml": yaml.safe_dump_all([repository, release]),
        GUARDED: guard("eq .Values.tier `gold`", "red"),
    }
    edits = {GUARDED: "# gold\n" + guard("eq .Values.tier `gold`", color)}

    run = await shop.plan(CHART | files, edits, "--no-validate")

    assert run.code == code
    assert ("lacks the values from Secret" in run.comment) is bool(code)
    assert not run.reasons & {Reason.HIDDEN_VALUE, Reason.UNSEEN_CHANGE}
