"""`foretell plan --local` evaluates the rules of the revision that it compares with."""

from pathlib import Path

import pytest
import structlog

from foretell.cli.app import run
from tests.support.git import commit_files

INVENTORY = """\
workspace: shop
jobAgents: [{name: agent, type: test-runner}]
environments: [{name: production}]
resources: [{identifier: eu-1}]
deployments: [{name: Web}]
"""
POLICY = """\
policies:
  - name: guard
    rules:
      - planValidationOpa:
          name: never
          enforcement: mandatory
          rego: |
            package foretell
            deny contains {"msg": "not on Fridays"}
"""


def commit(directory: Path, text: str) -> None:
    commit_files(directory, {"foretell.yaml": text})


@pytest.mark.slow
def test_a_local_plan_uses_the_rules_of_both_revisions(
    tmp_path: Path,
    cache_with_opa: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    structlog.reset_defaults()
    monkeypatch.setenv("FORETELL_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(cache_with_opa))
    repository = tmp_path / "shop"
    repository.mkdir()
    monkeypatch.chdir(repository)
    commit(repository, INVENTORY + POLICY)
    assert run(["plan", "--local"]) == 3
    assert "`never`: not on Fridays" in capsys.readouterr().out
    (repository / "foretell.yaml").write_text(INVENTORY)
    assert run(["plan", "--local"]) == 3, "a rule still applies to the change that removes it"
    commit(repository, INVENTORY)
    capsys.readouterr()
    assert run(["plan", "--local"]) == 0
    assert "not on Fridays" not in capsys.readouterr().out
    (repository / "foretell.yaml").write_text(INVENTORY + POLICY)
    assert run(["plan", "--local"]) == 3, "a rule already applies to the change that adds it"
    assert structlog.is_configured(), (
        "structlog's default configuration prints every local variable"
    )
    structlog.reset_defaults()


@pytest.mark.slow
def test_the_number_of_context_lines_can_be_set(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    structlog.reset_defaults()
    monkeypatch.setenv("FORETELL_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path / "cache"))
    repository = tmp_path / "shop"
    repository.mkdir()
    monkeypatch.chdir(repository)
    inventory = INVENTORY.replace("type: test-runner", "type: test-runner, config: {size: 1000}")
    commit(repository, inventory)
    assert run(["plan", "--local"]) == 0
    assert "No changes" in capsys.readouterr().out, "the working tree isn't a new version"
    outputs = {}
    for context in ("0", "9"):
        assert run(["plan", "--local", "--tag", "next", "--context-lines", context]) == 0
        outputs[context] = capsys.readouterr().out
    assert "\n-version: " in outputs["0"]
    assert "\n line 0" not in outputs["0"]
    assert outputs["9"].count("\n line 0") >= 9
    structlog.reset_defaults()


POLICY_WITH_UNKNOWN_FIELD = """\
policies:
  - name: guard
    rules:
      - planValidationOpa:
          name: regions
          rego: |
            package foretell
            deny contains "not here" if input.resource.region == "eu"
"""


@pytest.mark.slow
def test_a_local_plan_saves_the_input_of_rules_and_fails_for_a_missing_field(
    tmp_path: Path,
    cache_with_opa: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    structlog.reset_defaults()
    monkeypatch.setenv("FORETELL_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(cache_with_opa))
    repository, rules = tmp_path / "shop", tmp_path / "rules"
    repository.mkdir()
    monkeypatch.chdir(repository)
    commit(repository, INVENTORY + POLICY_WITH_UNKNOWN_FIELD)
    assert run(["plan", "--local", "--policy-input", str(rules)]) == 1
    stderr = capsys.readouterr().err
    assert "warning: guard/regions:2: rego: `input.resource` has no `region`" in stderr
    (file,) = rules.iterdir()
    assert file.name == "web-production-eu-1.yaml"
    (rules / "eu.rego").write_text(
        'package eu\ndeny contains "not here" if input.resource.identifier == "eu-1"\n'
    )
    (rules / "eu.seen.yaml").write_text(file.read_text() + "deny: [not here]\n")
    file.unlink()
    assert run(["policy", "test", str(rules)]) == 0, capsys.readouterr().out
    structlog.reset_defaults()


@pytest.mark.slow
def test_an_unusable_output_directory_is_an_error_before_the_plan(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "file").write_text("")
    assert run(["plan", "--local", "--policy-input", str(tmp_path / "file")]) == 1
    assert "--policy-input: cannot create" in capsys.readouterr().err
    structlog.reset_defaults()
