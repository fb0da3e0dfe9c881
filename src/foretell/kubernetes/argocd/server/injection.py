"""Detect YAML injection into an Application template that is written as text.

API clients choose the version to plan. If the template has `targetRevision: {{ ... }}`, a version
with a line break followed by `path: other` would add a key to the Application.

To detect that, the template is rendered a second time, with YAML's special characters in the
version replaced by a placeholder letter. The two Applications may differ only in strings that
contain the placeholder. Any other difference means that the version injected YAML.
"""

import re
from collections.abc import Mapping
from dataclasses import asdict, replace
from typing import Any, Final

from foretell.model.context import Side, Version
from foretell.text.nested import map_strings

_PLACEHOLDER: Final = "\u01c2"
"""A rare letter that the filters `upper` and `lower` don't change."""
_YAML_SYNTAX: Final = re.compile(r"[^\w./@+=:-]|:(?![\w/])")
"""Any character outside a safe set. A colon is safe only as in `nginx:1.27` or `https://`."""


def remove_yaml_syntax(side: Side) -> Side:
    """Replace YAML's special characters in the template inputs that API clients control.

    Clients always control the version. When they record a version as deployed, they also supply
    its variables. Other variables come from the inventory, which is trusted.
    """
    is_recorded = side.inventory_variables is not None
    return replace(
        side,
        version=Version(**_replace_syntax(asdict(side.version))),
        variables=_replace_syntax(side.variables) if is_recorded else side.variables,
    )


def _replace_syntax(value: Any) -> Any:
    """Replace YAML syntax with a harmless letter in all strings and keys of `value`."""
    return map_strings(value, lambda text: _YAML_SYNTAX.sub(_PLACEHOLDER, text), keys=True)


def has_same_structure(actual: Any, expected: Any) -> bool:
    """Return whether two documents are equal, apart from sanitized strings.

    `expected` was rendered after `remove_yaml_syntax`. Where it has a string that contains the
    placeholder letter, `actual` may have any value.
    """
    if isinstance(actual, Mapping) and isinstance(expected, Mapping):
        # Pair the entries by position, because a key may contain the placeholder too.
        return has_same_structure(list(actual.items()), list(expected.items()))
    if isinstance(actual, list | tuple) and isinstance(expected, list | tuple):
        return len(actual) == len(expected) and all(map(has_same_structure, actual, expected))
    return actual == expected or (isinstance(expected, str) and _PLACEHOLDER in expected)
