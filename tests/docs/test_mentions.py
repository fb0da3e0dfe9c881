"""All errors, settings, commands and config keys are documented.

A subject that isn't in the package yet is skipped with a reason.
"""

import importlib
import importlib.util
import pkgutil
import re
import tomllib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from foretell.domain import errors

ROOT = Path(__file__).parents[2]
Undocumented = Callable[..., list[str]]


def module_or_skip(name: str) -> ModuleType:
    parent = name.rpartition(".")[0]
    if importlib.util.find_spec(parent) is None or importlib.util.find_spec(name) is None:
        pytest.skip(f"{name} is not there yet")
    return importlib.import_module(name)


def leaves(kind: type[Exception]) -> Iterator[str]:
    """Return the error classes without subclasses. Adapters' own errors don't count."""
    below = [
        subclass for subclass in kind.__subclasses__() if subclass.__module__ == errors.__name__
    ]
    if not below:
        yield kind.__name__
    for child in below:
        yield from leaves(child)


def test_every_error_is_documented(undocumented: Undocumented) -> None:
    names = list(leaves(errors.ForetellError))
    assert len(names) > 5
    assert undocumented(names) == []


def test_every_reserved_policy_key_is_documented(undocumented: Undocumented) -> None:
    verdict = module_or_skip("foretell.domain.verdict")
    assert verdict.RESERVED_INPUT_KEYS
    assert undocumented(sorted(verdict.RESERVED_INPUT_KEYS), below="docs/reference") == []


def test_every_setting_is_documented(undocumented: Undocumented) -> None:
    settings = module_or_skip("foretell.settings")
    names = [
        f"{settings.PREFIX}{name.upper()}" for name in settings.make_settings_model().model_fields
    ]
    assert names
    assert undocumented(names) == []


def command_lines(command: Any, path: str) -> Iterator[str]:
    """Return every command as a person types it."""
    names = command.list_commands(None) if hasattr(command, "list_commands") else ()
    if not names:
        yield path
    for name in names:
        child = command.get_command(None, name)
        if not child.hidden:
            yield from command_lines(child, f"{path} {name}")


def modules_below(package: ModuleType) -> list[ModuleType]:
    """Return the package and all its modules."""
    below = pkgutil.walk_packages(package.__path__, f"{package.__name__}.")
    return [package, *(importlib.import_module(module.name) for module in below)]


def test_every_command_is_documented(undocumented: Undocumented) -> None:
    typer = importlib.import_module("typer")
    app = module_or_skip("foretell.cli.app").app
    lines = list(command_lines(typer.main.get_command(app), "foretell"))
    assert len(lines) > 1
    assert undocumented(lines) == []


def wrong_options(line: str, program: Any) -> list[str]:
    """Return the options in `foretell COMMAND … --option` that the command doesn't have."""
    command, words = program, line.split()[1:]
    while words and hasattr(command, "get_command") and command.get_command(None, words[0]):
        command = command.get_command(None, words.pop(0))
    known = {option for param in command.params for option in (*param.opts, *param.secondary_opts)}
    options = {word.partition("=")[0] for word in words if re.match(r"--?[a-z]", word)}
    return sorted(options - known - {"--help", "-h"})


def test_every_documented_option_exists(documents: dict[Path, str]) -> None:
    typer = importlib.import_module("typer")
    program = typer.main.get_command(module_or_skip("foretell.cli.app").app)
    lines = {
        (str(path), line)
        for path, text in documents.items()
        for line in re.findall(r"foretell [a-z][^`|#\n]*", text.replace("\\\n", " "))
        if " -" in line
    }
    assert len(lines) > 20
    assert wrong_options("foretell inventory apply x --dry-run -f", program) == ["--dry-run", "-f"]
    wrong = {(path, line): wrong_options(line, program) for path, line in lines}
    assert {key: options for key, options in wrong.items() if options} == {}


def test_every_group_of_commands_can_be_called() -> None:
    typer = importlib.import_module("typer")
    modules = modules_below(importlib.import_module("foretell.cli"))
    apps = {id(v): v for m in modules for v in vars(m).values() if isinstance(v, typer.Typer)}
    groups = {id(g.typer_instance) for app in apps.values() for g in app.registered_groups}
    called = importlib.import_module("foretell.cli.app").COMMANDS.values()
    names = [name for name, _ in called]
    by_name = {id(getattr(module, "app", None)) for module in modules if is_called(module, names)}
    program = importlib.import_module("foretell.cli.app").app
    assert set(apps) - groups - by_name == {id(program)}


def is_called(module: ModuleType, called: Iterable[str]) -> bool:
    return module.__name__.removeprefix("foretell.cli.") in called


def agent_types() -> dict[str, str]:
    """Return the modules of the package's agents by their type."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    points = project.get("entry-points", {}).get("foretell.agents", {})
    return {name: value.partition(":")[0] for name, value in points.items()}


def config_keys(module_name: str) -> set[str]:
    """Return the keys of an agent's config, from its pydantic models named `…Config`."""
    folder = importlib.import_module(module_name.rpartition(".")[0])
    values = (value for module in modules_below(folder) for value in vars(module).values())
    schemas = {
        value
        for value in values
        if isinstance(value, type)
        and value.__module__.startswith((f"{folder.__name__}.", "foretell.agents.charts."))
        and value.__name__.endswith("Config")
        and hasattr(value, "model_fields")
    }
    return {
        field.alias or name for schema in schemas for name, field in schema.model_fields.items()
    }


def test_every_agent_and_its_config_keys_are_documented(undocumented: Undocumented) -> None:
    module_or_skip("foretell.agents.registry")
    types = agent_types()
    assert types, "pyproject.toml names the agents as entry points foretell.agents"
    assert undocumented(list(types), below="docs/agents") == []
    keys = {type: sorted(config_keys(module)) for type, module in types.items()}
    assert [type for type, keys_of_type in keys.items() if not keys_of_type] == [], (
        "a schema ends in Config"
    )
    assert {type: undocumented(k, below="docs/agents") for type, k in keys.items()} == {
        type: [] for type in types
    }


def test_only_a_complete_name_in_code_counts_as_documented(
    tmp_path: Path, undocumented: Undocumented
) -> None:
    assert undocumented(["NotFound", "NotFoun", "otFound"]) == ["NotFoun", "otFound"]
