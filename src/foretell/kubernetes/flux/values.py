"""Combine the `valuesFrom` and `values` of a HelmRelease.

A Secret's values must not reach a render, so each becomes a *placeholder*: `db.password` gets the
text `placeholder-for-db-password`, and a digest shows whether a pull request changes the value.

Mirrors `ChartValuesFromReferences` in values.go (fluxcd/pkg/chartutil 1.35.0, which helm-controller
1.7.3 pins). Despite Flux's docs, an inline value can override a `targetPath`. chartutil 1.36.0
applies `targetPath` last: follow it once a controller pins that version.
"""

import re
from copy import deepcopy
from dataclasses import dataclass, field
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.flux.data import ENCRYPTED, ObjectData, read_data
from foretell.kubernetes.flux.resolver import ReferenceResolver
from foretell.kubernetes.helm.values import check_value_count, merge_values
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.set_values import escape_value, set_values
from foretell.kubernetes.sources.specs import Placeholder, find_placeholders
from foretell.model.digest import digest
from foretell.reasons import Reason


@dataclass(slots=True)
class ReleaseValues:
    """The values of a HelmRelease.

    Attributes:
        lacks_references: An object in `valuesFrom` isn't in git.
        problems: One for each Secret whose values are left out because they can't be read.
    """

    values: dict[str, Any] = field(default_factory=dict, repr=False)
    placeholders: list[Placeholder] = field(default_factory=list)
    lacks_references: bool = False
    problems: list[RenderProblem] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def read_values(spec: Fields, resolver: ReferenceResolver) -> ReleaseValues:
    """Merge the entries of `valuesFrom` in order, and then the inline `values`."""
    result = ReleaseValues()
    inline = deepcopy(dict(spec.get_map("values").value))  # a `targetPath` can edit it
    for reference in spec.get_maps("valuesFrom"):
        _add_reference(result, reference, read_data(reference, resolver), inline)
        check_value_count(result.values, "spec.valuesFrom")
    result.values = merge_values(result.values, inline)
    return result


def _add_reference(
    result: ReleaseValues, reference: Fields, data: ObjectData, inline: dict[str, Any]
) -> None:
    """Add one entry of `valuesFrom` to `result`."""
    key = reference.get_str("valuesKey") or "values.yaml"
    target_path = reference.get_str("targetPath")
    is_optional = reference.get_bool("optional")
    # A placeholder without text records that all values of the object are left out.
    omission = Placeholder("", data.source, is_defined=True)

    if not data.is_in_git:
        result.lacks_references = True
        if is_optional:
            result.notes.append(data.describe_absence())
            result.placeholders.append(omission)
            return

    text = data.entries.get(key)
    if text is None and data.is_complete:
        if is_optional:
            return
        raise AgentRejected(
            f"could not resolve chart values reference {data.source} with key '{key}': "
            "key not found"
        )

    if target_path:
        # As in Flux, a `targetPath` overrides an inline value only by editing `inline` itself. For
        # `db.port`, this merge shares the map `db` with `inline`, so it must not make a deep copy.
        # The inline value wins if an earlier entry has added `db`, or if it's a top-level scalar.
        result.values = merge_values(result.values, inline)
        _set_target_path(result, reference, data, text)
    elif text is None or text.startswith(ENCRYPTED):
        problem = _describe_unreadable(data, key)
        if reference.get_str("kind") != "Secret":  # a ConfigMap may hold the whole configuration
            raise NotRenderable(problem.message, problem.reason)
        result.problems.append(problem)
        result.placeholders.append(omission)
    else:
        result.placeholders += find_placeholders(data.placeholders, text)
        values = dict(Fields.parse(text, f"{key} of {data.source}").value)
        values.pop("sops", None)
        if data.is_secret:
            values, placeholders = _hide_values(values, data)
            result.placeholders += placeholders
        result.values = merge_values(result.values, values)


def _describe_unreadable(data: ObjectData, key: str) -> RenderProblem:
    reason = "Foretell can't read it" if data.is_in_git else "no planned file defines it"
    return RenderProblem(
        f"it takes values from {data.source}, and {reason}",
        Reason.HIDDEN_VALUE,
        lacks_objects=False,
        has_placeholder=True,
        fingerprint=digest("values", key, data.entries.get(key), data.version),
    )


def _set_target_path(
    result: ReleaseValues, reference: Fields, data: ObjectData, text: str | None
) -> None:
    """Set one value, like `helm --set`. `text` is None if only the cluster may have it."""
    path = reference.get_str("targetPath")
    is_literal = reference.get_bool("literal")
    is_quoted = False

    # The cases that hide the text must come before those that use it. A Secret's booleans
    # and empty values stay, because a template would treat any placeholder as true.
    if text is None:
        value = _name_placeholder(path)
        result.placeholders.append(data.hide_other(value))
    elif text.startswith(ENCRYPTED) or (data.is_secret and text not in ("true", "false", "")):
        value = _name_placeholder(path)
        result.placeholders.append(data.hide(value, text))
    elif inherited := find_placeholders(data.placeholders, text):
        value = escape_value(text)
        result.placeholders += inherited
    elif is_literal:  # `ReplacePathLiteralValue` upstream
        value = escape_value(text)
    else:  # `ReplacePathValue` upstream
        is_quoted = text.startswith(("'", '"')) and text.endswith(text[0])
        value = text.strip("'\"") if is_quoted else text

    source = f"{reference.prefix}targetPath with its value"
    set_values(result.values, f"{path}={value}", source, force_string=is_literal or is_quoted)


def _hide_values(
    values: dict[str, Any], data: ObjectData
) -> tuple[dict[str, Any], list[Placeholder]]:
    """Replace a Secret's values with placeholders, and return those too."""
    placeholders = []

    def hide(value: object, path: str) -> Any:
        if isinstance(value, dict):
            return {key: hide(child, f"{path}.{key}") for key, child in value.items()}
        if isinstance(value, list):
            return [hide(child, f"{path}.{index}") for index, child in enumerate(value)]

        # A template would treat any placeholder as true, so booleans and empty values get none.
        if isinstance(value, bool) or value in (None, ""):
            return value
        if str(value).startswith(ENCRYPTED) and str(value).endswith("type:bool]"):
            raise NotRenderable(
                f"it takes an encrypted boolean from {data.source}", Reason.HIDDEN_VALUE
            )

        text = _name_placeholder(path)
        placeholders.append(data.hide(text, value))
        return text

    return hide(values, ""), placeholders


def _name_placeholder(path: str) -> str:
    """Return text that is valid wherever a chart may print it: in YAML, a name or a URL."""
    return "-".join(["placeholder-for", *re.findall(r"[a-z0-9]+", path.lower())])
