"""`foretell plan NAME` gives the same part of the whole plan, and names the rest."""

import json
from pathlib import Path
from typing import Any

import pytest

from foretell.cli.app import run
from tests.support.git import GitRepository, write_files
from tests.support.kubernetes.gitops import DEPLOYMENT, URL, manifest

pytestmark = pytest.mark.slow

INVENTORY = f"""
jobAgents: [{{name: manifests, type: manifests}}]
environments:
  - {{name: staging, resourceSelector: 'resource.identifier == "st-1"'}}
  - {{name: prod, resourceSelector: 'resource.identifier == "eu-1"'}}
resources: [{{identifier: st-1}}, {{identifier: eu-1}}]
deployments:
  - name: Fleet
    jobAgentConfig:
      path: "clusters/{{{{ environment.name }}}}"
      applicationRows: true
      repoAliases: ["{URL}"]
"""
MOUNTING = DEPLOYMENT.replace('"web:1"', '"web:1", envFrom: [{configMapRef: {name: settings}}]')


def application(name: str, environment: str, cluster: str = "in-cluster") -> str:
    source = {"repoURL": URL, "path": f"{environment}/{name}"}
    destination = {"name": cluster, "namespace": "store"}
    policy = {"automated": {"prune": True}}
    return manifest("Application", name, source=source, destination=destination, syncPolicy=policy)


def config(name: str, value: str) -> str:
    return manifest("ConfigMap", name, data={"mode": value})


class Planner:
    def __init__(self, capsys: pytest.CaptureFixture[str]) -> None:
        self.capsys = capsys

    def print(self, *arguments: str) -> str:
        run(["plan", "--base", "HEAD", "--no-validate", *arguments])
        return "".join(self.capsys.readouterr())

    def plan(self, *arguments: str) -> dict[str, Any]:
        run(["plan", "--base", "HEAD", "--no-validate", "-o", "json", *arguments])
        document: dict[str, Any] = json.loads(self.capsys.readouterr().out)
        return document

    def list_results(self, *arguments: str) -> dict[str, Any]:
        """Return the changes and findings by target."""
        keys = ("diff", "findings", "resources")
        return {
            target["resourceIdentifier"]: [target["hasChanges"]]
            + [result.get(key) for result in target["agents"][0]["results"] for key in keys]
            for plan in self.plan(*arguments)["plans"]
            for target in plan["targets"]
        }


@pytest.fixture
def planner(work_tree: GitRepository, capsys: pytest.CaptureFixture[str]) -> Planner:
    files = {"foretell.yaml": INVENTORY}
    for name in ("staging", "prod"):
        files[f"clusters/{name}/apps.yaml"] = application("web", name) + application("infra", name)
        files[f"{name}/web/web.yaml"] = MOUNTING
        files[f"{name}/infra/config.yaml"] = config("settings", "old") + config("spare", "old")
    work_tree.commit(files)
    return Planner(capsys)


def edit(files: dict[str, str]) -> None:
    write_files(Path(), files)


def test_a_part_equals_that_of_the_whole_plan(planner: Planner) -> None:
    for name in ("staging", "prod"):
        edit({f"{name}/infra/config.yaml": config("spare", name)})
    whole = planner.list_results()
    assert "Deployment" in json.dumps(whole["st-1/infra"])  # a finding about the unaffected `web`

    for name, expected in {
        "staging": ["st-1", "st-1/infra", "st-1/web"],
        "prod/eu-1": ["eu-1", "eu-1/infra", "eu-1/web"],
        "infra": ["st-1/infra", "eu-1/infra"],
        "eu-1/infra": ["eu-1/infra"],
    }.items():
        assert planner.list_results(name) == {key: whole[key] for key in expected}, name


@pytest.mark.parametrize(
    ("name", "left_out"), [("staging", "fleet/prod/eu-1"), ("web", "fleet/prod/eu-1/infra")]
)
def test_the_rest_is_never_called_unchanged(planner: Planner, name: str, left_out: str) -> None:
    edit({"prod/infra/config.yaml": config("settings", "new")})
    document = planner.plan(name)
    assert document["headline"] == f"No changes (only `{name}` is planned)"
    assert (document["risk"], document["selectedName"]) == ("unknown", name)
    assert left_out in document["leftOut"]
    assert [file["coverage"] for file in document["changedFiles"]] == ["other-deployment"]

    comment = planner.print(name, "-o", "markdown")
    assert "Left out: `fleet/prod/eu-1`" in comment
    assert "Changed, but not in this plan: `prod/infra/config.yaml`" in comment
    assert "Nothing changes" not in comment


def test_a_name_of_the_base_matches(planner: Planner) -> None:
    edit({"clusters/prod/apps.yaml": application("infra", "prod")})
    assert planner.list_results("eu-1/web")["eu-1/web"][0] is True

    lines = [line for line in INVENTORY.splitlines() if "name: prod" not in line]
    edit({"foretell.yaml": "\n".join(lines)})
    assert "eu-1" in planner.list_results("prod")


def test_an_environment_includes_what_a_hub_deploys_to_it(
    planner: Planner, work_tree: GitRepository
) -> None:
    clusters = "      clusters: [{name: far, server: 'https://far.test', environment: staging}]"
    applications = application("web", "prod", cluster="far") + application("infra", "prod")
    work_tree.commit(
        {"foretell.yaml": INVENTORY + clusters, "clusters/prod/apps.yaml": applications}
    )
    edit({"prod/web/web.yaml": DEPLOYMENT, "prod/infra/config.yaml": config("spare", "new")})
    results = planner.list_results("staging")
    assert results["eu-1/web"][0] is True
    assert "eu-1/infra" not in results


def test_a_failure_that_may_hide_the_application_stays(planner: Planner) -> None:
    edit({"clusters/prod/apps.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {"})
    assert planner.list_results("web").keys() == {"st-1/web", "eu-1"}


def test_a_mistyped_name_gets_the_closest(planner: Planner) -> None:
    assert "found no target 'stagin'. The closest names: staging" in planner.print("stagin")
    assert "The closest names: infra" in planner.print("infar")
    assert "the repository has: fleet/prod/eu-1, " in planner.print("charts/x.yaml")


def test_a_wrong_entry_explains_its_missing_name(
    planner: Planner, work_tree: GitRepository
) -> None:
    work_tree.commit({"foretell.yaml": "discovery: {apps: {paths: {clusters/lab: [lab]}}}"})
    output = planner.print("lab")
    assert "found no target 'lab'" in output
    assert "clusters/lab" in output


@pytest.mark.parametrize("name", ["prod", "prod/eu-1/infra"])
def test_an_application_that_tracks_a_tag_keeps_its_assumed_diff(
    planner: Planner, work_tree: GitRepository, name: str
) -> None:
    source = {"repoURL": URL, "path": "prod/infra", "targetRevision": "v1"}
    destination = {"name": "in-cluster", "namespace": "store"}
    pinned = manifest("Application", "infra", source=source, destination=destination)
    work_tree.commit({"clusters/prod/apps.yaml": pinned})
    write_files(Path.cwd(), {"prod/infra/config.yaml": config("settings", "new")})

    assert "mode: new" in planner.print()
    assert "mode: new" in planner.print(name)


def test_a_full_name_matches_in_an_environment_with_several_clusters(
    planner: Planner, work_tree: GitRepository
) -> None:
    inventory = INVENTORY.replace('== "eu-1"', '!= "st-1"')
    work_tree.commit({"foretell.yaml": inventory.replace("eu-1}", "eu-1}, {identifier: us-1}")})
    write_files(Path.cwd(), {"prod/infra/config.yaml": config("settings", "new")})

    assert planner.list_results("prod/us-1/infra").keys() == {"us-1/infra"}


@pytest.mark.parametrize(
    ("name", "shown"), [("prod", {"infra", "web"}), ("prod/eu-1/infra", {"infra"})]
)
def test_an_application_with_a_plug_in_keeps_the_render_in_its_place(
    planner: Planner, work_tree: GitRepository, name: str, shown: set[str]
) -> None:
    files = {}
    for environment in ("staging", "prod"):
        files[f"clusters/{environment}/apps.yaml"] = ""
        for app in ("infra", "web"):
            source = {"repoURL": URL, "path": f"{environment}/{app}", "plugin": {"name": "wrap"}}
            destination = {"name": "in-cluster", "namespace": "store"}
            text = manifest("Application", app, source=source, destination=destination)
            files[f"clusters/{environment}/apps.yaml"] += text
            files[f"{environment}/{app}/mode.yaml"] = config(app, "old")
    work_tree.commit(files)
    edit({path: config(path.split("/")[1], path) for path in files if "mode" in path})

    whole, part = planner.list_results(), planner.list_results(name)

    changed = {key: result for key, result in part.items() if result[0] is not False}
    assert changed == {key: whole[key] for key in changed}
    assert {key.split("/")[-2] for key in changed} == shown
    assert all(result[0] is True for result in changed.values())
    assert ("fleet/prod/eu-1/web" in planner.plan(name)["leftOut"]) is ("web" not in shown)


@pytest.mark.parametrize(
    ("start", "name"),
    [
        (".", "clusters/prod"),
        (".", "./clusters/prod/"),
        ("clusters", "prod/"),
        ("clusters", "clusters/prod"),
        ("clusters/prod", "."),
    ],
)
def test_a_targets_path_is_one_of_its_names(
    planner: Planner, monkeypatch: pytest.MonkeyPatch, start: str, name: str
) -> None:
    for stage in ("staging", "prod"):
        write_files(Path.cwd(), {f"{stage}/infra/config.yaml": config("settings", "new")})
    monkeypatch.chdir(start)

    assert set(planner.list_results(name)) == {"eu-1", "eu-1/infra", "eu-1/web"}
    assert run(["render", name]) == 0
    headings = {line for line in planner.capsys.readouterr().out.split("\n") if line[:1] == "#"}
    assert headings == {f"# fleet/prod/eu-1{suffix}" for suffix in ("/infra", "/web")}


def test_an_applications_name_wins_over_a_path(planner: Planner, work_tree: GitRepository) -> None:
    inventory = INVENTORY.replace("clusters/{{ environment.name }}", "web")
    work_tree.commit({"foretell.yaml": inventory, "web/apps.yaml": application("web", "prod")})

    assert set(planner.list_results("web")) == {"st-1/web", "eu-1/web"}
    assert set(planner.list_results("web/")) == {"st-1", "st-1/web", "eu-1", "eu-1/web"}


def test_a_mistyped_path_gets_the_closest(planner: Planner) -> None:
    assert "The closest names: clusters/prod" in planner.print("./clusters/prd/")
    assert "Their paths: clusters/prod, clusters/staging" in planner.print("charts/x.yaml")
