"""Keep the keys of JSON columns stable when the fields of stored dataclasses are renamed.

A dataclass is stored with its field names as keys, and a reader ignores unknown keys. So a plain
rename would silently drop that field from existing rows. A migration doesn't solve this, because
old and new workers share the database during a rolling update.

Instead, a renamed field keeps its original key in the database. Add it to `STORED_KEYS`. For
example, `Finding.validator` was renamed, and its entry there keeps it stored under the old key.
Likewise, add a `Reason` whose value changes to `STORED_REASONS`.
"""

from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from functools import cache
from typing import Any, Final

from msgspec import inspect

from foretell.model.change import ResourceChange
from foretell.model.commit import RepositoryRecord
from foretell.model.context import DispatchContext, Side
from foretell.model.diagnostic import Assumption, Diagnostic
from foretell.model.evidence import Evidence, SourceUse
from foretell.model.finding import Finding
from foretell.model.names import TargetNames
from foretell.reasons import Reason

STORED_KEYS: Final[Mapping[type, Mapping[str, str]]] = {
    Assumption: {"suggestion": "answer"},
    Diagnostic: {"suggestion": "answer", "is_preexisting": "is_standing"},
    DispatchContext: {"application": "part", "applications": "parts"},
    Evidence: {"lacks_only_deployers": "lacks_only_owners", "diagnostics": "doubts"},
    Finding: {"validator": "judge"},
    RepositoryRecord: {"ambiguities": "questions", "suggestions": "answers"},
    ResourceChange: {"deployer": "owner"},
    Side: {"checkout": "source"},
    SourceUse: {"deployer": "owner", "diagnostic": "obstacle"},
    TargetNames: {"destination": "place"},
}
"""For each dataclass, maps the name of a renamed field to its key in the database."""

STORED_REASONS: Final[Mapping[Reason, str]] = {
    Reason.NOTE: "remark",
    Reason.SKIPPED_RELATED_SOURCES: "skipped-neighbors",
    Reason.RENDERED_STANDALONE: "rendered-alone",
    Reason.MALFORMED_YAML: "odd-yaml",
}
"""Maps each `Reason` whose value has changed to its value in the database."""
_REASONS_BY_STORED_VALUE: Final = {value: reason for reason, value in STORED_REASONS.items()}

_inspect_type = cache(inspect.type_info)


def to_stored_names(value: Any) -> Any:
    """Convert dataclasses to dictionaries with the stored keys, also inside lists and tuples.

    Mappings are left unchanged, because they hold users' data, such as Helm values.
    """
    if isinstance(value, Reason):
        return STORED_REASONS.get(value, value)
    if isinstance(value, list | tuple):
        return [to_stored_names(element) for element in value]
    if not is_dataclass(value):
        return value

    keys = STORED_KEYS.get(type(value), {})
    return {
        keys.get(field.name, field.name): to_stored_names(getattr(value, field.name))
        for field in fields(value)
    }


def from_stored_names(data: Any, type_: type) -> Any:
    """Reverse the renames of `to_stored_names` in the parsed JSON of a `type_`."""
    return _restore(data, _inspect_type(type_))


def _restore(data: Any, schema: inspect.Type) -> Any:
    """Walk JSON alongside its type, which determines the dataclass of each JSON object."""
    match data, schema:
        case str(), inspect.EnumType(cls=enum) if enum is Reason:
            return _REASONS_BY_STORED_VALUE.get(data, data)
        case dict(), inspect.DataclassType() as dataclass:
            return _restore_fields(data, dataclass)
        case list(), inspect.CollectionType(item_type=item_type):
            return [_restore(element, item_type) for element in data]
        case list(), inspect.TupleType(item_types=item_types):
            return [_restore(*pair) for pair in zip(data, item_types, strict=True)]
        case list(), inspect.NamedTupleType(fields=members):
            pairs = zip(data, members, strict=False)  # older rows can lack fields with a default
            return [_restore(element, member.type) for element, member in pairs]
        case _, inspect.UnionType(types=alternatives):
            # msgspec allows only one alternative for each JSON type, so at most one applies.
            for alternative in alternatives:
                data = _restore(data, alternative)
            return data
        case _:
            return data


def _restore_fields(data: Mapping[str, Any], schema: inspect.DataclassType) -> dict[str, Any]:
    keys = STORED_KEYS.get(schema.cls, {})
    restored = {}
    for field in schema.fields:
        key = keys.get(field.name, field.name)
        if key in data:
            restored[field.name] = _restore(data[key], field.type)
    return restored
