"""All errors are documented, and the documented commands exist."""

import importlib
import pkgutil
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

import typer

from foretell import cli, errors
from foretell.cli.app import app
from foretell.cli.commands import COMMANDS
from foretell.model import rule_input

Undocumented = Callable[..., list[str]]


def list_leaf_errors(error_class: type[Exception]) -> Iterator[str]:
    """Return the error classes without subclasses. Errors outside `errors.py` don't count."""
    subclasses = [
        subclass
        for subclass in error_class.__subclasses__()
        if subclass.__module__ == errors.__name__
    ]
    if not subclasses:
        yield error_class.__name__
    for child in subclasses:
        yield from list_leaf_errors(child)


def test_every_error_is_documented(undocumented: Undocumented) -> None:
    names = list(list_leaf_errors(errors.ForetellError))
    assert len(names) > 5
    assert undocumented(names) == []


def test_every_reserved_policy_key_is_documented(undocumented: Undocumented) -> None:
    assert rule_input.RESERVED_INPUT_KEYS
    assert undocumented(sorted(rule_input.RESERVED_INPUT_KEYS), below="docs/reference") == []


def import_modules(package: ModuleType) -> list[ModuleType]:
    """Return the package and all its modules."""
    modules = pkgutil.walk_packages(package.__path__, f"{package.__name__}.")
    return [package, *(importlib.import_module(module.name) for module in modules)]


def find_unknown_options(line: str, tool: Any) -> list[str]:
    """Return the options in `foretell COMMAND … --option` that the command doesn't have."""
    command, args = tool, line.split()[1:]
    while args and hasattr(command, "get_command") and command.get_command(None, args[0]):
        command = command.get_command(None, args.pop(0))
    valid = {option for param in command.params for option in (*param.opts, *param.secondary_opts)}
    options = {arg.partition("=")[0] for arg in args if re.match(r"--?[a-z]", arg)}
    return sorted(options - valid - {"--help", "-h"})


def test_every_documented_option_exists(documents: dict[Path, str]) -> None:
    tool = typer.main.get_command(app)
    lines = {
        (str(path), line)
        for path, text in documents.items()
        for line in re.findall(r"foretell [a-z][^`|#\n]*", text.replace("\\\n", " "))
        if " -" in line
    }
    assert len(lines) > 20
    assert find_unknown_options("foretell inventory apply x --dry-run -f", tool) == [
        "--dry-run",
        "-f",
    ]
    unknown = {(path, line): find_unknown_options(line, tool) for path, line in lines}
    assert {key: options for key, options in unknown.items() if options} == {}


def test_every_group_of_commands_can_be_called() -> None:
    modules = import_modules(cli)
    apps = {id(v): v for m in modules for v in vars(m).values() if isinstance(v, typer.Typer)}
    groups = {id(g.typer_instance) for parent in apps.values() for g in parent.registered_groups}
    names = [f"foretell.cli.{entry.definition}".partition(":")[0] for entry in COMMANDS.values()]
    registered = {
        id(getattr(module, "app", None)) for module in modules if module.__name__ in names
    }
    assert set(apps) - groups - registered == {id(app)}


def test_only_a_complete_name_in_code_counts_as_documented(undocumented: Undocumented) -> None:
    assert undocumented(["NotFound", "NotFoun", "otFound"]) == ["NotFoun", "otFound"]
