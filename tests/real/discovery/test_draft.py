"""The draft that `foretell init` writes has every guessed release, and is inert until confirmed."""

import asyncio
import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from foretell.cli.app import run
from foretell.cli.shared.repository import discover_work_tree
from foretell.discovery.repository import DiscoveredRepository
from foretell.inventory.load import load_inventory
from tests.support.canary import assert_absent
from tests.support.everyday.lists import list_changes
from tests.support.everyday.plans import Shop
from tests.support.everyday.routes import ROUTES, URL, App
from tests.support.everyday.sources import BLUE, CHART, OVERLAY, RED, TEMPLATE
from tests.support.git import Files
from tests.support.kubernetes.gitops import CANARY, manifest

INVENTORY = Path("foretell.yaml")
WORKFLOW = ".github/workflows/deploy.yml"
OLD_URL = "https://github.example.com/former/name.git"


def write_workflow(*commands: str) -> dict[str, str]:
    """Return a workflow whose first command is on line 4."""
    steps = "".join(f"      - run: {command}\n" for command in commands)
    return {WORKFLOW: f"jobs:\n  deploy:\n    steps:\n{steps}"}


def write_application(name: str, path: str, url: str = URL) -> str:
    destination = {"name": "in-cluster", "namespace": "shop"}
    source = {"repoURL": url, "path": path}
    return manifest("Application", name, source=source, destination=destination)


INSTALL = "helm upgrade --install web ./chart -n shop -f chart/values-$STAGE.yaml"
TWO_SITES = {
    **CHART,
    TEMPLATE: RED
    + "{{ if not .Values.standby }}\n---\n"
    + RED.replace("web", "main")
    + "{{ end }}",
    "chart/values-prod.yaml": "extra: true",
    "chart/values-uat.yaml": "extra: true",
    "chart/values-prod-dr.yaml": "standby: true",
    "chart/values-uat-dr.yaml": "standby: true",
    **write_workflow(INSTALL, f"{INSTALL} -f chart/values-$STAGE-dr.yaml"),
}
BESIDE_A_REMOTE_CHART = {
    "k8s/web/Chart.yaml": CHART["chart/Chart.yaml"],
    "k8s/web/values.yaml": "extra: false",
    "k8s/web/templates/a.yaml": RED,
    "k8s/prod-values.yaml": "extra: true",
    "k8s/bell-values.yaml": "volume: 1",
}
INSTALL_LOCAL = "helm upgrade web k8s/web -f k8s/prod-values.yaml"
INSTALL_REMOTE = "helm upgrade bell vendor/bell -f k8s/bell-values.yaml"
VALUES_IN_CI = {
    **CHART,
    TEMPLATE: f"{{{{ if .Values.extra }}}}\n{RED}{{{{ end }}}}",
    ".github/environments/values.prod.yaml": "extra: true",
    ".github/environments/values.dev.yaml": "extra: false",
    **write_workflow(
        "helm upgrade --install --timeout 5m shop ./chart -n store"
        " --values ./.github/environments/values.${{ inputs.stage }}.yaml"
        " --set log.file=$LOG"
        f" --set image.tag=$(git rev-parse HEAD) --set app.env=a --set 'password=a\\,{CANARY}=='"
    ),
}
LAYOUTS: dict[str, Files] = {
    **{name: write({"web": App(), "api": App()}) for name, write in ROUTES.items()},
    "two sites": TWO_SITES,
    "values in CI": VALUES_IN_CI | OVERLAY,
    "shared values": CHART
    | {f"chart/values-{name}.yaml": "extra: true" for name in ("common", "eu", "us")},
    "nested manifests": {
        f"k8s/{path}.yaml": manifest("ConfigMap", path.replace("/", "-"))
        for path in ("a", "db/a", "prod/a", "examples/a")
    },
    "clusters in one directory": {
        "m/root-dev.yaml": write_application("root", "m/apps/dev"),
        "m/root-prod.yaml": write_application("root", "m/apps/prod"),
        "m/apps/dev/web.yaml": RED,
        "m/apps/prod/web.yaml": BLUE,
    },
    "helmfile environments": CHART
    | {
        "helmfile.yaml": "environments: {prod: {}, dev: {}}\n---\n"
        "releases: [{name: web, chart: ./chart}]"
    },
    "assumed URL": OVERLAY
    | {"argocd/web.yaml": write_application("web", "apps/web/prod", OLD_URL)},
    "glob characters": {"k8s/[eu]/a.yaml": RED, "k8s/e/a.yaml": BLUE},
}


def run_command(shop: Shop, *arguments: str) -> str:
    code = run(list(arguments))
    output = shop.capsys.readouterr()
    assert code == 0, output
    return output.out


def write_draft(shop: Shop, files: Files, edits: Files | None = None) -> str:
    shop.propose(files, edits or {})
    assert_absent(CANARY, run_command(shop, "init", "--no-plan"))
    return INVENTORY.read_text()


def confirm_draft() -> Any:
    """Remove the first `# ` from each line of the draft, and return the entries."""
    header, start, draft = INVENTORY.read_text().partition("  # apps:\n")
    INVENTORY.write_text(header + re.sub(r"(?m)^( *)# ", r"\1", start + draft))
    return yaml.safe_load(INVENTORY.read_text())["discovery"]["apps"]["paths"]


def discover() -> DiscoveredRepository:
    return asyncio.run(discover_work_tree(Path.cwd(), load_inventory([INVENTORY]).discovery))


def list_releases() -> set[tuple[str, tuple[str, ...], str]]:
    targets = discover().app_targets
    return {(target.path, target.files, target.helmfile_environment) for target in targets}


def render_objects(shop: Shop) -> set[str]:
    documents = yaml.safe_load_all(run_command(shop, "render"))
    return {yaml.safe_dump(document) for document in documents if document}


@pytest.mark.parametrize("name", LAYOUTS)
def test_a_confirmed_draft_plans_what_was_guessed(shop: Shop, name: str) -> None:
    text = write_draft(shop, LAYOUTS[name])
    assert yaml.safe_load(text) == {"discovery": None}
    assert max(map(len, text.splitlines())) < 110
    assert_absent(CANARY, text)
    guessed_releases = list_releases()
    guessed_objects = render_objects(shop)

    confirm_draft()

    run_command(shop, "inventory", "validate")
    assert all(target.is_listed for target in discover().app_targets)
    if name != "clusters in one directory":  # each of its files becomes an entry
        assert list_releases() >= guessed_releases
    assert render_objects(shop) >= guessed_objects != set()


def test_each_cluster_of_a_directory_gets_an_entry(shop: Shop) -> None:
    write_draft(shop, LAYOUTS["clusters in one directory"])

    assert confirm_draft() == {"m/root-dev.yaml": ["dev"], "m/root-prod.yaml": ["prod"]}


def test_an_assumed_url_is_marked_as_a_guess(shop: Shop) -> None:
    text = write_draft(shop, LAYOUTS["assumed URL"])

    assert re.search(rf"# Guess.*\n.*repoAliases: .*{re.escape(OLD_URL)}", text)


def test_a_second_command_keeps_the_releases_of_the_first(shop: Shop) -> None:
    edits = {TEMPLATE: TWO_SITES[TEMPLATE].replace("name: main", "name: primary")}
    text = write_draft(shop, TWO_SITES, edits)

    assert re.search(rf"{WORKFLOW}:4\b.*\n.*name: prod\n", text), text
    assert re.search(rf"{WORKFLOW}:5\b.*\n.*name: prod/dr\n", text), text
    confirm_draft()
    changes = list_changes(asyncio.run(shop.plan_on_laptop("--no-validate")))
    assert {"prod: add ConfigMap/primary", "uat: add ConfigMap/primary"} <= changes


def test_a_draft_has_the_options_that_ci_passes(shop: Shop) -> None:
    write_draft(shop, VALUES_IN_CI, {TEMPLATE: VALUES_IN_CI[TEMPLATE].replace("red", "blue")})
    confirm_draft()

    result = asyncio.run(shop.plan_on_laptop("--no-validate"))

    assert list_changes(result) == {"prod: modify ConfigMap/web"}
    assert [change["namespace"] for change in result.changes] == ["store"]


def test_the_values_of_a_remote_chart_get_its_url(shop: Shop) -> None:
    workflow = write_workflow(
        "helm repo add vendor https://charts.example.com",
        f"{INSTALL_REMOTE} --version 1.2.3",
        INSTALL_LOCAL,
    )
    text = write_draft(shop, BESIDE_A_REMOTE_CHART | workflow)

    entry = confirm_draft()["https://charts.example.com/bell"]
    assert (entry["version"], entry["valuesFiles"]) == ("1.2.3", ["k8s/bell-values.yaml"])
    assert f"{WORKFLOW}:5" in text
    assert ("k8s/web", ("k8s/bell-values.yaml",), "") not in list_releases()
    run_command(shop, "inventory", "validate")


@pytest.mark.parametrize(
    "commands",
    [
        [],
        [INSTALL_REMOTE],
        [
            f"helm repo add vendor https://robot:{CANARY}@charts.example.com",
            f"{INSTALL_REMOTE} --version 1.2.3",
        ],
    ],
    ids=["no command", "unknown URL", "URL with credentials"],
)
def test_the_values_of_an_unknown_chart_are_no_environment(shop: Shop, commands: list[str]) -> None:
    files = BESIDE_A_REMOTE_CHART | write_workflow(INSTALL_LOCAL, *commands)
    text = write_draft(shop, files, {"k8s/bell-values.yaml": "volume: 2"})

    assert "# k8s/bell-values.yaml is" in text
    assert_absent(CANARY, text)
    assert list(confirm_draft()) == ["k8s/web"]
    result = asyncio.run(shop.plan_on_laptop("--no-validate"))
    assert result.uncovered_paths == ["k8s/bell-values.yaml"]
