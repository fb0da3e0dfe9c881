"""`foretell init`, and plans of discovered deployments."""

import re
from pathlib import Path

import pytest
import yaml

from foretell.cli.app import run
from tests.support.git import Files, commit_files, write_files
from tests.support.kubernetes.gitops import CHART, DEPLOYMENT, OVERLAY, SCALED, URL, manifest


@pytest.fixture(autouse=True)
def repository(tmp_path: Path, real_tool, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    monkeypatch.setenv("FORETELL_HELM", str(real_tool("helm4")))
    monkeypatch.setenv("FORETELL_KUSTOMIZE", str(real_tool("kustomize")))
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path / "cache"))
    monkeypatch.setenv("FORETELL_DATA_DIR", str(tmp_path / "data"))


def plan(capsys, *options: str) -> str:
    capsys.readouterr()
    assert run(["plan", "--output=markdown", *options]) == 0
    return capsys.readouterr().out


def test_a_corrected_draft_resolves_the_ambiguities(capsys) -> None:
    files = {f"charts/web/values-{name}.yaml": "a: b" for name in ("base", "harbor", "summit")}
    commit_files(Path(), CHART | files | {"infra/main.tf": 'provider "aws" {}'}, tag="first")
    assert run(["init", "--no-plan"]) == run(["inventory", "validate"]) == 0
    output = capsys.readouterr().out
    assert "web    helm             base, defaults, harbor, summit" in output
    assert "uncomment the draft in foretell.yaml" in output
    write_files(Path(), {"charts/web/values-base.yaml": "a: c"})
    report = plan(capsys)
    assert report.startswith("### Foretell: ConfigMap `web`: a b → c with `values-base.yaml`")
    inventory = Path("foretell.yaml")
    modeline, _, schema = inventory.read_text().splitlines()[0].partition("=")
    assert modeline == "# yaml-language-server: $schema"
    assert '"title":"Foretell inventory"' in Path(schema).read_text()
    layers = "[values-base.yaml, 'values-{{ environment.name }}.yaml']"
    entry = f"charts/web: {{environments: [harbor, summit], valuesFiles: {layers}}}"
    answered = inventory.read_text().replace("# apps:", f"apps: {{paths: {{{entry}}}}}")
    inventory.write_text(answered.replace(": false", ": true"))
    assert run(["inventory", "discover"]) == 0
    listing = capsys.readouterr().out
    assert re.search(r"web +harbor .*values-base.yaml .*values-harbor.yaml", listing)
    assert re.search(r"infra +shop +infra +terraform", listing)
    assert "ambiguous" not in listing


def test_the_full_inventory_gives_the_same_plan(capsys) -> None:
    commit_files(Path(), CHART | OVERLAY | {"tools/a.yaml": DEPLOYMENT}, tag="first")
    write_files(Path(), SCALED | {"charts/web/values.yaml": "a: b"})
    changed_line = re.compile(r"^[+-] .*", re.MULTILINE)
    report = plan(capsys)
    assert run(["inventory", "discover", "--output=yaml"]) == 0
    write_files(Path(), {"foretell.yaml": capsys.readouterr().out})
    assert "+  replicas: 2" in report
    listed_report = plan(capsys)
    assert changed_line.findall(listed_report) == changed_line.findall(report)


def test_policy_check_lists_the_discovered_targets(real_tool, monkeypatch, capsys) -> None:
    monkeypatch.setenv("FORETELL_OPA", str(real_tool("opa")))
    policy = "policies: [{name: guard, selector: 'environment.name == \"production\"'}]"
    commit_files(Path(), CHART | OVERLAY | {"foretell.yaml": policy}, tag="first")
    assert run(["policy", "check"]) == 0
    assert "policy guard: 1 of 2 targets" in capsys.readouterr().out


def test_the_first_plan_shows_the_latest_change_or_uncommitted_ones(capsys) -> None:
    commit_files(Path(), OVERLAY, tag="first")
    commit_files(Path(), SCALED, tag="second")
    assert run(["init"]) == 0
    assert "+  replicas: 2" in capsys.readouterr().out
    write_files(Path(), OVERLAY)
    assert run(["init", "--force"]) == 0
    assert "-  replicas: 2" in capsys.readouterr().out


def test_init_fails_if_the_inventory_exists_or_nothing_is_found(capsys) -> None:
    commit_files(Path(), {"foretell.yaml": "hosts: []"}, tag="first")
    assert run(["init"]) == run(["init", "--force"]) == 1
    errors = capsys.readouterr().err
    assert "already exists" in errors
    assert "found no chart" in errors
    assert Path("foretell.yaml").read_text() == "hosts: []"


@pytest.mark.parametrize("name", ["foretell.yaml", ".foretell.schema.json"])
def test_init_replaces_a_symbolic_link_and_not_its_target(name: str) -> None:
    commit_files(Path(), {**OVERLAY, "notes.txt": "mine", name: Path("notes.txt")}, tag="first")

    assert run(["init", "--force", "--no-plan"]) == 0

    assert Path("notes.txt").read_text() == "mine"
    assert not Path(name).is_symlink()


@pytest.mark.parametrize("url", [URL, "git@git.example.test/acme/fleet"])
def test_a_chart_of_applications_is_followed_with_one_target_for_each(url: str, capsys) -> None:
    source = "{source: {repoURL: '{{ .Values.repoURL }}', path: %s}}"
    text = manifest("Application", "%s").replace("{}", source)
    files = {
        "apps/Chart.yaml": "{apiVersion: v2, name: apps, version: 1.0.0}",
        "apps/values.yaml": f"repoURL: {url}",
        "apps/values-prod.yaml": "overlay: production",
        "apps/templates/all.yaml": text % ("api", "charts/web")
        + text % ("web", "overlays/{{ .Values.overlay }}"),
    }
    commit_files(Path(), CHART | OVERLAY | files, tag="first")
    write_files(Path(), SCALED)
    report = plan(capsys)
    assert report.startswith("### Foretell: Deployment `web`: replicas 1 → 2\n")
    assert "if deployed" not in report


def test_a_past_commit_is_planned_with_an_ignored_inventory(capsys) -> None:
    commit_files(Path(), OVERLAY | {".gitignore": "foretell.yaml"}, tag="first")
    commit_files(Path(), SCALED, tag="second")
    assert run(["init"]) == 0
    assert "+  replicas: 2" in plan(capsys, "--local", "--base=HEAD^", "--head=HEAD")


def test_editing_the_listed_applications_neither_hides_nor_invents_a_change(capsys) -> None:
    def make_inventory(*names: str, label: str = "foretell/part-of") -> Files:
        resources = [
            {"identifier": name, "metadata": {} if name == "eu" else {label: "eu"}}
            for name in names
        ]
        config = {"path": "root.yaml", "repoAliases": [URL]}
        inventory = {
            "jobAgents": [{"name": "argo", "type": "manifests", "config": config}],
            "environments": [{"name": "prod"}],
            "resources": resources,
            "deployments": [{"name": "shop"}],
        }
        return {"foretell.yaml": yaml.safe_dump(inventory)}

    def plan_with(*names: str) -> str:
        write_files(Path(), make_inventory(*names))
        run(["plan", "--local", "--output=markdown"])
        return "".join(capsys.readouterr())

    text = manifest("Application", "%s").replace("{}", f"{{source: {{repoURL: {URL}, path: %s}}}}")
    root = text % ("web", "base") + text % ("db", "db")
    files = {"root.yaml": root, "base/web.yaml": DEPLOYMENT, "db/a.yaml": manifest("Service", "db")}
    commit_files(Path(), {**files, **make_inventory("eu", "web")}, tag="first")
    write_files(Path(), SCALED)
    report = plan_with("eu", "db")
    assert report.startswith("### Foretell: Deployment `web`: replicas 1 → 2\n")
    assert "isn't a target" in plan_with("web", "db")
    commit_files(Path(), make_inventory("eu", "web", label="other"), tag="second")
    assert "becomes a part" in plan_with("eu", "web")
