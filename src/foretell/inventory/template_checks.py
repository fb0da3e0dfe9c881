"""Find mistakes in a template without rendering it. These functions don't limit time or memory."""

from collections.abc import Iterator, Mapping
from typing import Final

from jinja2 import nodes
from jinja2.meta import find_undeclared_variables

from foretell.inventory.template_language import ENVIRONMENT, explain_error, format_names

_GLOBALS: Final = frozenset(ENVIRONMENT.globals)
# The filters and tests that accept an undefined value. `d` is short for `default`.
_UNDEFINED_HANDLERS: Final = ("default", "d", "defined", "undefined")


def find_syntax_or_name_error(text: str, variable_names: frozenset[str]) -> str | None:
    """Return a message if the template doesn't parse or uses an undefined variable, else None."""
    try:
        unknown = find_undeclared_variables(ENVIRONMENT.parse(text)) - variable_names - _GLOBALS
    except Exception as error:
        return explain_error(error, text)

    available = format_names(variable_names)
    return f"{min(unknown)!r} is not defined; available: {available}" if unknown else None


def find_undefined_keys(text: str, keys_by_name: Mapping[str, frozenset[str]]) -> Iterator[str]:
    """Yield a problem for each `name.key` in the template that isn't in `keys_by_name[name]`.

    Keys that the template handles with `default` or `is defined` are allowed.
    """
    tree = ENVIRONMENT.parse(text)
    optional_keys = {
        pair
        for node in tree.find_all((nodes.Filter, nodes.Test))
        if node.name in _UNDEFINED_HANDLERS
        for pair in _find_used_keys(node)
    }

    for name, key in sorted({*_find_used_keys(tree)} - optional_keys):
        if name in keys_by_name and key not in keys_by_name[name]:
            yield f"{name} has no key {key!r}; available: {format_names(keys_by_name[name])}"


def _find_used_keys(tree: nodes.Node) -> Iterator[tuple[str, str]]:
    """Yield (variable, key) for each `variable.key` in a parsed template, except method calls."""
    methods = {id(call.node) for call in tree.find_all(nodes.Call)}
    for node in tree.find_all(nodes.Getattr):
        if isinstance(node.node, nodes.Name) and id(node) not in methods:
            yield node.node.name, node.attr
