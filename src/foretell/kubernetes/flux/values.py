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
from enum import Enum, auto
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import Frozen
from foretell.kubernetes.flux.data import UNREADABLE_PREFIX, ObjectData, read_data
from foretell.kubernetes.flux.resolver import ReferenceResolver
from foretell.kubernetes.helm.values import check_value_count, merge_values, parse_values
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.problems import MissingObject, RenderProblem
from foretell.kubernetes.sources.set_values import escape_value, set_values
from foretell.kubernetes.sources.specs import Assignment, Placeholder, find_placeholders
from foretell.model.digest import digest
from foretell.prose import Text, compose
from foretell.reasons import Reason
from foretell.text.nested import MISSING, FieldPath, get_at


@dataclass(slots=True)
class ReleaseValues:
    """The values of a HelmRelease.

    Attributes:
        integers: The paths at which an integer from a `targetPath` wins. Flux parses it with helm's
            code for `--set`, and hands the result to helm without serializing it.
        lacks_references: An object in `valuesFrom` isn't in git.
        problems: One for each Secret whose values are left out because they can't be read.
    """

    values: dict[str, Any] = field(default_factory=dict, repr=False)
    integers: set[FieldPath] = field(default_factory=set)
    placeholders: list[Placeholder] = field(default_factory=list)
    lacks_references: bool = False
    problems: list[RenderProblem] = field(default_factory=list)
    notes: list[Text] = field(default_factory=list)


class _EntryType(Enum):
    OPTIONAL_OBJECT_MISSING = auto()
    OPTIONAL_KEY_MISSING = auto()
    REQUIRED_KEY_MISSING = auto()
    SINGLE_VALUE = auto()
    UNREADABLE_FILE = auto()
    VALUES_FILE = auto()


class _Entry(Frozen):
    """An entry of `valuesFrom`, with the ConfigMap or Secret that it names."""

    reference: Fields
    data: ObjectData
    key: str
    target_path: str
    is_optional: bool

    def classify(self) -> _EntryType:
        text = self.data.entries.get(self.key)
        if self.is_optional and not self.data.is_in_git:
            return _EntryType.OPTIONAL_OBJECT_MISSING
        if text is None and self.data.is_complete:
            if self.is_optional:
                return _EntryType.OPTIONAL_KEY_MISSING
            return _EntryType.REQUIRED_KEY_MISSING
        if self.target_path:
            return _EntryType.SINGLE_VALUE
        if text is None or text.startswith(UNREADABLE_PREFIX):
            return _EntryType.UNREADABLE_FILE
        return _EntryType.VALUES_FILE


def read_values(spec: Fields, resolver: ReferenceResolver) -> ReleaseValues:
    """Merge the entries of `valuesFrom` in order, and then the inline `values`."""
    result = ReleaseValues()
    inline = deepcopy(dict(spec.get_map("values").value))  # a `targetPath` can edit it
    for reference in spec.get_maps("valuesFrom"):
        entry = _read_entry(reference, resolver)
        data = entry.data
        if not data.is_in_git:
            result.lacks_references = True

        match entry.classify():
            case _EntryType.OPTIONAL_OBJECT_MISSING:
                result.notes.append(data.describe_absence())
                result.placeholders.append(data.mark_omitted())
            case _EntryType.OPTIONAL_KEY_MISSING:
                pass
            case _EntryType.REQUIRED_KEY_MISSING:
                raise AgentRejected(
                    f"could not resolve chart values reference {data.source} with key "
                    f"'{entry.key}': key not found"
                )
            case _EntryType.SINGLE_VALUE:
                assignment, placeholders = _make_assignment(entry)
                _assign_through_inline(result, inline, assignment)
                result.placeholders += placeholders
            case _EntryType.UNREADABLE_FILE:
                problem = _describe_unreadable(data, entry.key)
                if reference.get_str("kind") != "Secret":  # a ConfigMap may hold all the settings
                    missing = None if data.is_in_git else data.source
                    raise NotRenderable(problem.message, problem.reason, missing=missing)
                result.problems.append(problem)
                result.placeholders.append(data.mark_omitted())
            case _EntryType.VALUES_FILE:
                values, placeholders = _read_values_file(data, entry.key)
                result.values = merge_values(result.values, values)
                # If `inline` has the path, the integer was written into it, and wins in the end.
                result.integers = {
                    path for path in result.integers if _has(inline, path) or not _has(values, path)
                }
                result.placeholders += placeholders
        check_value_count(result.values, "spec.valuesFrom")
    result.values = merge_values(result.values, inline)
    return result


def _read_entry(reference: Fields, resolver: ReferenceResolver) -> _Entry:
    return _Entry(
        reference,
        read_data(reference, resolver),
        key=reference.get_str("valuesKey") or "values.yaml",
        target_path=reference.get_str("targetPath"),
        is_optional=reference.get_bool("optional"),
    )


def _read_values_file(data: ObjectData, key: str) -> tuple[dict[str, Any], list[Placeholder]]:
    text = data.entries[key]
    placeholders = list(find_placeholders(data.placeholders, text))
    values = dict(parse_values(text, f"{key} of {data.source}"))
    values.pop("sops", None)
    if data.is_secret:
        values, hidden = _hide_values(values, data)
        placeholders += hidden
    return values, placeholders


def _describe_unreadable(data: ObjectData, key: str) -> RenderProblem:
    reason = "Foretell can't read it" if data.is_in_git else "no planned file defines it"
    return RenderProblem(
        compose(t"the release takes values from {data.source}, and {reason}"),
        Reason.HIDDEN_VALUE,
        lacks_objects=False,
        has_placeholder=True,
        fingerprint=digest("values", key, data.entries.get(key), data.version),
        cause=None if data.is_in_git else MissingObject(data.source),
    )


def _make_assignment(entry: _Entry) -> tuple[Assignment, list[Placeholder]]:
    """Return the `helm --set` argument for a `targetPath`, and the placeholders in it."""
    is_literal = entry.reference.get_bool("literal")
    source = f"{entry.reference.prefix}targetPath with its value"
    path = entry.target_path
    if hidden := _hide_single_value(entry):
        return Assignment(f"{path}={hidden.text}", source, force_string=is_literal), [hidden]

    text = entry.data.entries[entry.key]
    inherited = list(find_placeholders(entry.data.placeholders, text))
    if inherited or is_literal:  # `literal` is `ReplacePathLiteralValue` upstream
        value = escape_value(text)
        return Assignment(f"{path}={value}", source, force_string=is_literal), inherited

    # `ReplacePathValue` upstream
    is_quoted = text.startswith(("'", '"')) and text.endswith(text[0])
    value = text.strip("'\"") if is_quoted else text
    return Assignment(f"{path}={value}", source, force_string=is_quoted), []


def _assign_through_inline(
    result: ReleaseValues, inline: dict[str, Any], assignment: Assignment
) -> None:
    """Merge `inline` into `result`, and set a value. As in Flux, this can edit `inline` itself.

    Only such an edit overrides an inline value, because `inline` is merged again at the end. It
    happens if the merge shares a map with `inline`, that is, if no earlier entry has added `db`:

    >>> inline = {"db": {"port": "inline"}}
    >>> _assign_through_inline(ReleaseValues(), inline, Assignment("db.port=assigned", "entry"))
    >>> inline
    {'db': {'port': 'assigned'}}
    """
    result.values = merge_values(result.values, inline)
    integers = set_values(
        result.values, assignment.text, assignment.source, force_string=assignment.force_string
    )
    for path in integers:
        has_edited_inline = get_at(inline, path[:-1]) is get_at(result.values, path[:-1])
        if has_edited_inline or not _has(inline, path):
            result.integers.add(path)


def _has(values: dict[str, Any], path: FieldPath) -> bool:
    return get_at(values, path) is not MISSING


def _hide_single_value(entry: _Entry) -> Placeholder | None:
    """Return the placeholder for a `targetPath`, or None if its real value may be rendered."""
    data = entry.data
    if entry.key not in data.entries:
        return data.hide_unknown_entry(_name_placeholder(entry.target_path))

    text = data.entries[entry.key]
    is_switch = text in ("true", "false", "")  # a template would treat a placeholder as true
    if text.startswith(UNREADABLE_PREFIX) or (data.is_secret and not is_switch):
        return data.hide(_name_placeholder(entry.target_path), text)
    return None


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
        if str(value).startswith(UNREADABLE_PREFIX) and str(value).endswith("type:bool]"):
            raise NotRenderable(
                compose(t"the release takes an encrypted boolean from {data.source}"),
                Reason.HIDDEN_VALUE,
            )

        text = _name_placeholder(path)
        placeholders.append(data.hide(text, value))
        return text

    return hide(values, ""), placeholders


def _name_placeholder(path: str) -> str:
    """Return text that is valid wherever a chart may print it: in YAML, a name or a URL."""
    return "-".join(["placeholder-for", *re.findall(r"[a-z0-9]+", path.lower())])
