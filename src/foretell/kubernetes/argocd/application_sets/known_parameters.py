"""Fill an ApplicationSet's literal parameters into a path, without running its generators.

Even if the clusters are unknown, `values: {root: apps/web}` shows that `{{values.root}}/{{name}}`
is below `apps/web`. A parameter gets the values of all generators, so the result holds however
`matrix` and `merge` combine them. If any generator may compute the parameter, it stays a template.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from foretell.kubernetes.argocd.application_sets.parameters import flatten
from foretell.text.nested import find_strings, get_map, get_maps

_TEXT_AND_PARAMETER = re.compile(r"([^{]*+)\{\{ *+\.?([\w.-]++) *+\}\}")
_CLUSTER_PARAMETERS = ("name", "nameNormalized", "server", "project", "metadata", "clusters")
_PULL_REQUEST_PARAMETER = re.compile(r"number|title|author|labels|(?:target_)?branch|head_")
"""Matches the start of each name in docs/operator-manual/applicationset (Argo CD 3.5.13)."""
_MAX_PATHS = 100
_MAX_PARAMETERS = 10


def fill_known_parameters(spec: Mapping[str, Any], path: str) -> list[str]:
    """Return the possible forms of a path, filled in up to its first unknown template.

    >>> spec = {"generators": [{"clusters": {"values": {"root": "apps"}}}]}
    >>> fill_known_parameters(spec, "{{values.root}}/{{name}}")
    ['apps/{{name}}']
    """
    if "{{" not in path or _may_use_other_paths(spec):
        return [path]

    prefixes = [""]
    rest = path
    for _ in range(_MAX_PARAMETERS):
        match = _TEXT_AND_PARAMETER.match(rest)
        if match is None:
            break
        values = _list_values(spec, match[2])
        if not values or len(prefixes) * len(values) > _MAX_PATHS:
            break
        prefixes = [prefix + match[1] + value for prefix in prefixes for value in values]
        rest = rest[match.end() :]

    if "{{" in rest and ".." in rest:
        return [path]  # it may lead out of the prefix
    return [prefix + rest for prefix in prefixes]


def _may_use_other_paths(spec: Mapping[str, Any]) -> bool:
    """Return whether the template can be overridden, or a missing parameter can be empty."""
    if spec.get("templatePatch") or "missingkey=zero" in find_strings(
        spec.get("goTemplateOptions")
    ):
        return True
    return any(fields.get("template") for _, fields in _list_generators(spec))


def _list_generators(parent: Mapping[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the kind and the fields of each generator, at any depth."""
    for generator in get_maps(parent, "generators"):
        for kind, fields in generator.items():
            if kind != "selector" and isinstance(fields, dict):
                yield kind, fields
                yield from _list_generators(fields)


def _list_values(spec: Mapping[str, Any], name: str) -> list[str] | None:
    """Return all values that a parameter can have, or None if some aren't literal."""
    values = set()
    for kind, fields in _list_generators(spec):
        entries = [{"values": get_map(fields, "values")}, *get_maps(fields, "elements")]
        parameter_sets = list(map(flatten, entries))
        if any("{{" in key for parameters in parameter_sets for key in parameters):
            return None

        literals = {parameters[name] for parameters in parameter_sets if name in parameters}
        # A generator's `values` override the parameters that it computes.
        if name not in parameter_sets[0] and _may_compute(kind, fields, name):
            return None
        values |= literals
    return None if any("{{" in value for value in values) else sorted(values)


def _may_compute(kind: str, fields: Mapping[str, Any], name: str) -> bool:
    match kind:
        case "matrix" | "merge":
            return False
        case "list":
            return bool(fields.get("elementsYaml"))
        case "clusters":
            return name.partition(".")[0] in _CLUSTER_PARAMETERS
        case "pullRequest":
            return bool(_PULL_REQUEST_PARAMETER.match(name))
        case _:
            return True
