"""The risk of a commit, from the command line."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import structlog

from foretell.cli.app import run
from foretell.text.versions import is_image_update
from tests.support.forges.ci_jobs import Branches
from tests.support.git import Files, run_git, write_files
from tests.support.kubernetes.gitops import manifest

DIGEST, OTHER_DIGEST = (f"@sha256:{digit * 64}" for digit in "12")
INVENTORY = """\
jobAgents: [{name: manifests, type: manifests}]
environments: [{name: production}]
resources: [{identifier: eu-1}]
deployments: [{name: Web, jobAgentConfig: {path: cluster}}]
"""
WEB = f"""\
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web, labels: {{app.kubernetes.io/version: 1.2.3}}}}
spec:
  template:
    metadata: {{annotations: {{checksum/config: {"a" * 64}}}}}
    spec:
      nodeSelector: {{agent: 3.0.0}}
      containers:
        - {{name: web, image: "web:1.2.3", args: [--agent=web/1.2.3, --peer=10.1.2.3, --min=4.0.0]}}
        - name: job
          args: [--image=a.io/job:1.2.3]
          env: [{{name: APP_VERSION, value: 1.2.3}}, {{name: PASSWORD, value: Hunter-1.2.3}}]
          volumeMounts: [{{name: data, mountPath: /data, subPath: data/1.2.3}}]
        - {{name: log, image: "log:1.5", resources: {{limits: {{cpu: "1.5"}}}}}}
        - {{name: agent, image: "agent:v3.0.0"}}
"""
Assess = Callable[[Files], str]


def edit(*replacements: tuple[str, str]) -> Files:
    text = WEB.replace(": 1.2.3", ": 1.2.4").replace("web:1.2.3", "web:1.2.4")
    for old, new in replacements:
        assert old in text
        text = text.replace(old, new)
    return {"cluster/web.yaml": text}


@pytest.fixture
def assess(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys) -> Iterator[Assess]:
    files = {"foretell.yaml": INVENTORY, "cluster/web.yaml": WEB}
    branches = Branches(tmp_path / "shop", files, {}, {"a": ""})
    monkeypatch.chdir(branches.directory)
    monkeypatch.setenv("FORETELL_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path / "cache"))

    def assess(edits: Files) -> str:
        write_files(branches.directory, edits)
        run(["plan", "--base=HEAD", "--no-validate", "-o", "json"])
        branches.git("stash", "--include-untracked")
        return str(json.loads(capsys.readouterr().out)["risk"])

    yield assess
    structlog.reset_defaults()


@pytest.mark.slow
def test_only_versions_and_their_copies_are_routine(assess: Assess) -> None:
    assert assess(edit(("a.io/job:1.2.3", "a.io/job:1.2.4"), ("a" * 64, "b" * 64))) == "routine"
    for replacement in (
        ("10.1.2.3", "10.1.2.4"),
        ("web/1.2.3", "web/1.2.4"),
        ("data/1.2.3", "data/1.2.4"),
        ("Hunter-1.2.3", "Hunter-1.2.4"),
        ("4.0.0", "4.0.1"),
        ("1.5", "1.9"),
        ("3.0.0", "3.0.1"),
        ("version: 1.2.4", "version: 2.0.0"),
        ("name: log,", "name: log, tty: true,"),
    ):
        assert assess(edit(replacement)) == "review", replacement
    assert assess({"cluster/web.yaml": WEB.replace("a" * 64, "b" * 64)}) == "review"
    assert assess(edit(("version: 1.2.4", "version: latest"))) == "review"


@pytest.mark.slow
def test_each_changed_file_counts(assess: Assess) -> None:
    assert assess({"docs/a.md": "a", "cluster/web.yaml": f"# web\n{WEB}"}) == "none"
    for path in ("main.go", "CODEOWNERS", ".github/workflows/a.md", "cluster/Taskfile.yml"):
        assert assess({**edit(), path: "# a"}) == "review", path
    assert assess({"foretell.yaml": f"{INVENTORY}# a"}) == "review"
    assert assess({**edit(), "compose.yaml": "services: {}"}) == "review"
    assert assess({**edit(), "values-eu.yaml": "replicas: 2"}) == "unknown"
    assert assess({"cluster/web.yaml": "{"}) == "blocked"


@pytest.mark.slow
def test_a_change_that_is_not_applied_yet_counts(assess: Assess) -> None:
    source = {"kind": "GitRepository", "name": "flux-system"}
    deployer = manifest("Kustomization", "paused", path="paused", suspend=True, sourceRef=source)
    write_files(
        Path(), {"cluster/paused.yaml": deployer, "paused/a.yaml": manifest("ConfigMap", "a")}
    )
    run_git(Path(), "add", ".")
    run_git(Path(), "commit", "-m", "pause")
    assert assess({"paused/b.yaml": manifest("ConfigMap", "b")}) == "review"


@pytest.mark.parametrize(
    ("old", "new", "is_routine"),
    [
        ("a:5000/web:1.9", "a:5000/web:1.10", True),
        ("web:v1.2.3-alpine3.19", "web:v1.3.0-alpine3.19", True),
        ("web:2.1-pg15", "web:2.1-pg17", False),
        ("web:0.9.1", "web:0.9.2", True),
        ("web:0.9", "web:0.45", False),
        (f"web:1.2.3{DIGEST}", f"web:1.2.3{OTHER_DIGEST}", True),
        (f"web:1.2.3{DIGEST}", "web:1.2.4", False),
        (f"web:latest{DIGEST}", f"web:latest{OTHER_DIGEST}", False),
        ("web:1.10.0", "web:1.9.0", False),
        ("web:1.2.3", "web:2.0.0", False),
        ("web:1.2.3", "web:1.3", False),
        ("web:1.2.3", "web:1.2.4-rc.1", False),
        ("web:pg15-1.2.3", "web:pg16-1.2.3", False),
        ("web:7", "web:8", False),
        ("a.io/web:1.2.3", "b.io/web:1.2.4", False),
    ],
)
def test_a_routine_image_keeps_its_name_and_major_version(old: str, new: str, is_routine) -> None:
    assert is_image_update(old, new) is is_routine


@pytest.mark.slow
def test_a_diagnostic_outranks_a_known_update(assess: Assess) -> None:
    def define_twice(value: str) -> str:
        return manifest("Secret", "db", stringData={"a": value}) + manifest("Secret", "db")

    write_files(Path(), {"cluster/db.yaml": define_twice("old")})
    run_git(Path(), "add", ".")
    run_git(Path(), "commit", "-m", "db")
    assert assess({**edit(), "cluster/db.yaml": define_twice("new")}) == "unknown"


@pytest.mark.slow
def test_a_deployer_that_is_not_rendered_needs_review(assess: Assess) -> None:
    def release(version: str) -> Files:
        chart = {"spec": {"chart": "web", "version": version}}
        return {"cluster/release.yaml": manifest("HelmRelease", "web", chart=chart)}

    unfollowed = INVENTORY.replace("path: cluster", "path: cluster, follow: false")
    write_files(Path(), {**release("1.2.3"), "foretell.yaml": unfollowed})
    run_git(Path(), "add", ".")
    run_git(Path(), "commit", "-m", "release")
    assert assess({**edit(), **release("1.2.4")}) == "review"
