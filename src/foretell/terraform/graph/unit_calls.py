"""Find what the function calls in a Terragrunt file may read, even if evaluation skips them.

Evaluating `get_env("CI") == "" ? file("a") : file("b")` calls neither `file`, because the condition
is unknown. A missed path hides a change, so this module visits every call, and reports both paths.
"""

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Final

from tree_sitter import Node

from foretell.frozen import Frozen
from foretell.terraform.graph.expressions import UNKNOWN
from foretell.terraform.graph.paths import DECLARED_PATH
from foretell.terraform.graph.syntax import get_text, list_attributes, list_children
from foretell.terraform.graph.unit_configs import (
    FILE_FUNCTION,
    MAX_CONFIGS,
    UnitConfig,
    parse_config,
)
from foretell.terraform.graph.unit_paths import find_paths_in_text

_GLOB_TO_END: Final = re.compile(r"[*?\[{].*")
"""The first wildcard and the rest: `*/a.json` in `data/*/a.json`."""
_SHELL_VARIABLE: Final = re.compile(r"\$(?>\$\{)?+([A-Z_][A-Z0-9_]*+)")
"""`$NAME`, or `$${NAME`, which is how HCL escapes the shell's `${NAME}`."""


class CallReads(Frozen):
    """The paths, as written, and the names of environment variables. Both may contain UNKNOWN."""

    paths: list[str]
    variables: set[str]
    has_run_cmd: bool


def search_calls(config: UnitConfig) -> CallReads:
    """Return what a file's calls may read, and the paths in its `# reads PATH` comments.

    `read_terragrunt_config` and `find_in_parent_folders` aren't in the result. They're called with
    each possible argument instead, because they record their own reads in the file's loader.
    """
    names = DECLARED_PATH.findall(config.text)
    has_run_cmd = False
    for function, arguments, _ in _list_calls(config.text):
        if not arguments:
            continue
        if function == "run_cmd":
            has_run_cmd = True
            for argument in arguments:
                for word in config.list_strings(argument):
                    names += find_paths_in_text(word)
        elif function == "fileset":
            starts = config.list_strings(arguments[0])
            globs = config.list_strings(arguments[-1])
            names += [f"{start}/{glob}" for start in starts for glob in globs]
        elif FILE_FUNCTION.fullmatch(function):
            names += config.list_strings(arguments[0]) or _evaluate_in_loop(config, arguments[0])
        elif function in ("read_terragrunt_config", "find_in_parent_folders"):
            for name in config.list_strings(arguments[0]):
                config.scope.functions[function](name)

    paths = [_GLOB_TO_END.sub(UNKNOWN, name) for name in names]
    return CallReads(paths, set(_list_variables(config)), has_run_cmd)


def _list_variables(config: UnitConfig) -> Iterator[str]:
    for function, arguments, call in _list_calls(config.text):
        if function == "get_env" and arguments:
            yield from config.list_strings(arguments[0])
        elif function == "run_cmd":
            yield from _SHELL_VARIABLE.findall(get_text(call))


def uses_values(text: str) -> bool:
    """Return whether a file reads the variable `values`, as in `source = values.source`."""
    return "values." in text and "values" in map(get_text, _list_nodes(text, "variable_expr"))


def _evaluate_in_loop(config: UnitConfig, argument: Node) -> list[str]:
    """Return the values of an argument in each iteration of the innermost `for` around it."""
    loop = argument.parent
    while loop is not None and loop.type not in ("for_tuple_expr", "for_object_expr"):
        loop = loop.parent
    if loop is None:
        return []

    try:
        values = [scope.evaluate(argument) for scope in config.scope.bind_iterations(loop)]
    except TypeError:  # the collection is unknown
        return []
    return [value for value in values if isinstance(value, str) and value != UNKNOWN]


def _list_calls(text: str) -> Iterator[tuple[str, list[Node], Node]]:
    """Yield the function's name, the arguments and the whole node of each call in a file."""
    for call in _list_nodes(text, "function_call"):
        name, *argument_lists = list_children(call)
        arguments = [argument for group in argument_lists for argument in list_children(group)]
        yield get_text(name), arguments, call


@lru_cache(maxsize=MAX_CONFIGS)
def _list_nodes(text: str, node_type: str) -> list[Node]:
    """Return the nodes of one type in all expressions of a file, at any depth."""
    body = parse_config(text)
    nodes = [node for _, node in list_attributes([body])] if body else []
    for node in nodes:  # breadth first: the list grows during the loop
        nodes += node.named_children
    return [node for node in nodes if node.type == node_type]
