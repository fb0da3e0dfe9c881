"""Each command imports only what it needs."""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from typer.main import get_command

from foretell.cli.app import app, run
from foretell.cli.commands import COMMANDS, Commands
from tests.support.git import GitRepository, run_git

PRINT_MODULES = "import sys; from foretell.cli.app import run; run({}); print(*sys.modules)"


def list_imported_modules(*arguments: str) -> set[str]:
    code = PRINT_MODULES.format(list(arguments))
    process = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    return set(process.stdout.split())


@pytest.mark.slow
def test_a_command_loads_no_other_command() -> None:
    modules = list_imported_modules("tfplan", "--help")
    assert "foretell.cli.tfplan" in modules
    assert modules.isdisjoint({"foretell.cli.plan.command", "foretell.system.settings", "httpx"})


@pytest.mark.slow
def test_a_command_without_a_server_does_not_import_one() -> None:
    modules = list_imported_modules("agents")
    assert "foretell.engine.local" in modules
    assert modules.isdisjoint({"fastapi", "uvicorn", "psycopg", "pgqueuer"})


@pytest.mark.slow
def test_a_local_plan_imports_no_database(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FORETELL_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path / "cache"))
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    Path("foretell.yaml").write_text(
        "jobAgents: [{name: agent, type: test-runner}]\n"
        "environments: [{name: production, resourceSelector: '1 < 2'}]\n"
        "resources: [{identifier: eu-1}]\n"
        "deployments: [{name: Web}]\n"
    )
    author = ("-c", "user.name=Tester", "-c", "user.email=tester@example.com")
    for arguments in (["init", "-q"], ["add", "."], [*author, "commit", "-qm", "inventory"]):
        subprocess.run(["git", *arguments], check=True)
    modules = list_imported_modules("plan", "--local")
    assert {"foretell.testing.test_runner", "cel"} <= modules
    assert modules.isdisjoint({"prompt_toolkit", "jwt", "prometheus_client"})
    assert modules.isdisjoint({"foretell.server.store", "psycopg", "pgqueuer", "fastapi"})


def test_a_misspelled_command_gets_a_suggestion(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["inventroy"]) == 1
    assert "Did you mean 'inventory'?" in capsys.readouterr().err


@pytest.mark.slow
def test_the_help_imports_no_command() -> None:
    modules = list_imported_modules("--help")
    assert not [
        name for name in modules if name.startswith(("foretell.model.p", "foretell.system"))
    ]
    assert modules.isdisjoint({"rich", "pydantic", "foretell.cli.plan.command"})


def test_the_help_has_the_summary_of_each_command() -> None:
    program = get_command(app)
    assert isinstance(program, Commands)
    for name, entry in COMMANDS.items():
        command = program.get_command(None, name)
        assert command.get_short_help_str(100) == entry.summary


@pytest.mark.parametrize(
    ("command", "parts"),
    [
        (
            [],
            ["Start:", " init ", "See what changes:", " plan ", "a server:", " serve ", "Options:"],
        ),
        (["plan"], ["--base REVISION", "--output", "without a server:", "exit code:", "--tag TAG"]),
    ],
)
def test_the_help_is_grouped_by_task(
    command: list[str], parts: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert run([*command, "--help"]) == 0
    text = capsys.readouterr().out
    positions = [text.index(part) for part in parts]
    assert positions == sorted(positions)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["plan", "-o", "yaml"], "'-o': 'yaml' is not one of 'table',"),
        (["plan", "--pr", "x"], "'--pr': expected a whole number\n"),
        (["inventory", "discover", "-o", "x"], "'-o': 'x' is not one of"),
    ],
)
def test_an_invalid_option_is_explained_in_plain_words(
    arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(arguments) == 1
    assert message in capsys.readouterr().err


@pytest.mark.slow
def test_a_servers_sandbox_imports_no_database_driver() -> None:
    code = "import sys, foretell.server.plans.repository_deployments; print(*sys.modules)"
    assert "psycopg" not in subprocess.check_output([sys.executable, "-c", code], text=True).split()


@pytest.mark.slow
def test_a_pipeline_can_start_its_sandbox_before_it_imports_the_planner() -> None:
    code = "import sys, foretell.cli.plan.pipeline; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert not {"foretell.discovery", "foretell.kubernetes"}.intersection(modules)


@pytest.mark.slow
def test_a_diff_imports_no_inventory_loader_and_the_help_no_serializer() -> None:
    assert "foretell.inventory.load" not in list_imported_modules("diff", "--help")
    assert "msgspec" not in list_imported_modules("--help")


@pytest.mark.slow
def test_the_steps_of_a_plan_import_nothing_for_requests_or_terminals() -> None:
    """Each process of the sandbox imports them again."""
    steps = (
        "planning.fallback.renderer",
        "planning.pull_request",
        "kubernetes.source_agents.agent",
        "kubernetes.helm.pull.credentials",
    )
    imports = "".join(f"import foretell.{name}; " for name in steps)
    code = f"import sys; {imports}print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    slow = {"httpx", "jinja2", "jwt", "pathspec", "rapidfuzz", "rich", "structlog"}
    assert not slow.intersection(modules)


@pytest.mark.slow
def test_a_plan_of_plain_yaml_loads_no_other_tool(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A local plan runs the steps of a pipeline's sandbox too."""
    monkeypatch.setenv("FORETELL_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.setenv("FORETELL_CACHE_DIR", str(tmp_path / "cache"))
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    run_git(Path.cwd(), "init")
    manifest = "apiVersion: v1\nkind: Secret\nmetadata: {{name: web, labels: {{tier: {}}}}}\n"
    for tier in ("bronze", "silver"):
        GitRepository(Path.cwd()).commit({"apps/prod/web.yaml": manifest.format(tier)})

    words = list_imported_modules("plan", "--base", "HEAD^", "--no-validate")

    assert "silver" in words
    tools = re.compile(r"foretell\.(?:terraform|kubernetes\.(?:argocd|helmfile))\..*")
    loaded = {name for name in words if tools.fullmatch(name)}
    # Their settings are always read, and so is the list of the installed executables.
    needed = re.compile(r".*\.(?:settings|names|server|cloud|cli_agent|versions.*)")
    assert not {name for name in loaded if not needed.fullmatch(name)}


def list_command_lines(command: Any, *words: str) -> Iterator[tuple[str, ...]]:
    yield words
    for name in getattr(command, "commands", ()):
        yield from list_command_lines(command.get_command(None, name), *words, name)


@pytest.mark.slow
def test_no_help_shows_a_python_type(capsys: pytest.CaptureFixture[str]) -> None:
    for words in list_command_lines(get_command(app)):
        assert run([*words, "--help"]) == 0
        # Only a choice, such as <table|json>, has angle brackets.
        assert not re.findall(r"<[\w \[\]]+>", capsys.readouterr().out), words


def test_the_help_starts_with_pull_requests_and_hides_the_runner(capsys) -> None:
    assert run(["--help"]) == 0

    text = capsys.readouterr().out
    assert "pull request" in text.splitlines()[2]
    assert "runner" not in text


@pytest.mark.slow
def test_a_command_prints_the_warnings_about_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FORETELL_PROT", "80")
    code = "from foretell.cli.app import main; main(['agents'])"

    process = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )

    assert "did you mean FORETELL_PORT" in process.stderr
