"""Compare agent configs that contain Jinja templates, without rendering them.

`https://{{ resource.config.host }}` changes with the resource's `host`, although its text stays the
same. So a template is compared together with every value that it can read from its `Side`, the
agent's input for one revision. `authority.py` relies on this never missing a value. Including too
many only makes equal configs look different.
"""

import re
from collections.abc import Mapping

from foretell.frozen import asdict, replace
from foretell.model.digest import digest
from foretell.model.inputs.context import Side, Version
from foretell.text.nested import find_strings

ANY_VERSION = Version("")
"""Replaces the version in comparisons, because that differs for every commit."""

_VARIABLE = re.compile(r"(?:deployment|environment|resource|variables|release)(?>\.\w+)*+")
"""A dotted name. In `resource.config[key]`, it matches `resource.config`, so all keys count."""


def digest_config(agent_type: str, side: Side | None) -> str:
    """Return a digest of a side's config and template inputs, regardless of its version."""
    if side is None:
        return digest("config", agent_type, None)

    inputs = with_template_inputs(side.agent_config, side)
    return digest("config", agent_type, inputs, asdict(side.guesses))


def with_template_inputs(value: object, side: Side) -> list[object]:
    """Return a config value, followed by all that its templates can read except the version.

    In `prod`, `"live/{{ environment.name }}"` gives `["live/{{ environment.name }}", "prod"]`.
    """
    variables = replace(side, version=ANY_VERSION).build_template_variables()
    templates = (text for text in find_strings(value) if "{" in text)
    names = sorted({name for text in templates for name in _VARIABLE.findall(text)})
    return [value, *(_look_up(name, variables) for name in names)]


def _look_up(name: str, value: object) -> object:
    """Follow a dotted name as far as its keys exist. The rest may be a method.

    >>> _look_up("resource.name.upper", {"resource": {"name": "eu"}})
    'eu'
    """
    for key in name.split("."):
        if not isinstance(value, Mapping) or key not in value:
            break
        value = value[key]
    return value
