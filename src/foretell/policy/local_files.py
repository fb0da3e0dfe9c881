"""Read rules, their tests and their examples from the paths that a user passes to a command.

Usually, an inventory lists the rules of each policy. A *standalone* rule is a Rego file that is
passed directly, or in a directory without an inventory. `suite.py` describes the files of tests.
"""

from collections.abc import Sequence
from pathlib import Path

from foretell.errors import InvalidRequest
from foretell.inventory.load import has_inventory
from foretell.inventory.load.files import read_any_file
from foretell.model.inputs.inventory import Policy, PolicyRule
from foretell.policy.suite_files import EXAMPLE_SUFFIXES, RULE_SUFFIX, is_rule_file


def read_standalone_policies(paths: Sequence[Path]) -> list[Policy]:
    """Return one policy per directory for the Rego files that don't belong to an inventory.

    These policies have no selector, so they apply to all targets.
    """
    files = [file for path in paths for file in find_standalone_rules(path)]
    rules_by_directory: dict[Path, list[PolicyRule]] = {file.parent: [] for file in sorted(files)}
    for file in files:
        rules_by_directory[file.parent].append(PolicyRule(file.name, read_any_file(file)))

    return [
        Policy(id="", name=str(directory), rules=tuple(rules))
        for directory, rules in rules_by_directory.items()
    ]


def find_standalone_rules(path: Path) -> list[Path]:
    """Return the Rego files at `path`. A directory with an inventory has no standalone rules."""
    if path.suffix == RULE_SUFFIX:
        return [path]
    if not path.is_dir() or has_inventory(path):
        return []
    return [file for file in _find_policy_files(path) if is_rule_file(file.name)]


def read_suite(directory: Path) -> dict[str, str]:
    """Return the text of each rule, test and example, by its path relative to `directory`.

    Raises InvalidRequest if there are no Rego files.
    """
    files = {
        str(path.relative_to(directory)): read_any_file(path)
        for path in _find_policy_files(directory)
    }
    if not any(name.endswith(RULE_SUFFIX) for name in files):
        raise InvalidRequest(f"{directory} has no rules (.rego)")
    return files


def read_rules(directory: Path, only_rule: str) -> dict[str, str]:
    """Return the source of each rule, by its path relative to `directory`.

    `only_rule` is such a path, with or without `.rego`, or "" for all rules. Raises InvalidRequest
    if no rule matches.
    """
    rules = {}
    for path in _find_policy_files(directory):
        name = str(path.relative_to(directory))
        is_selected = not only_rule or only_rule in (name, name.removesuffix(RULE_SUFFIX))
        if is_rule_file(name) and is_selected:
            rules[name] = read_any_file(path)

    if not rules:
        missing = f"rule {only_rule!r}" if only_rule else "rules (.rego)"
        raise InvalidRequest(f"{directory} has no {missing}")
    return rules


def _find_policy_files(directory: Path) -> list[Path]:
    """Return the rules, tests and examples below a directory, except hidden files."""
    if not directory.is_dir():
        raise InvalidRequest(f"{directory} is not a directory")

    suffixes = (RULE_SUFFIX, *EXAMPLE_SUFFIXES)
    files = (path for path in directory.rglob("*") if path.suffix in suffixes and path.is_file())
    return sorted(file for file in files if not _is_hidden(file.relative_to(directory)))


def _is_hidden(path: Path) -> bool:
    return any(part.startswith(".") for part in path.parts)
