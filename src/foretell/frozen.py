"""The base class of immutable data.

Python compiles six methods for each frozen dataclass whenever it imports the module. With hundreds
of classes, that would slow down every start. A `msgspec.Struct` compiles nothing (ADR 1).

The rule: immutable data derives from `Frozen`. A class is a dataclass only if it's public, as all
of `model/` is, or if it needs another option, such as `compare=False` or a `cached_property`.

>>> class Login(Frozen):
...     user: str
...     password: NoRepr[str] = ""
>>> replace(Login("ada", "hunter2"), user="bob")
Login(user='bob')

The functions here accept both kinds of class, so callers needn't distinguish them.
"""

import dataclasses
from annotationlib import Format, get_annotations
from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated, Any, Final, TypeVar, dataclass_transform

import msgspec

T = TypeVar("T")  # a `type` statement would hide the metadata of `NoRepr`

DERIVED: Final = {"is_derived": True}
"""The `metadata` of a dataclass's field that only saves work, so that cache keys can omit it."""

_NO_REPR: Final = "no repr"
NoRepr = Annotated[T, _NO_REPR]
"""The type of a `Frozen` field that `repr` omits, because it's large or may contain a secret."""


@dataclass_transform(frozen_default=True, field_specifiers=(msgspec.field,))
class Frozen(msgspec.Struct, frozen=True):
    """Behaves like `@dataclass(frozen=True, slots=True)`."""

    def __repr__(self) -> str:
        fields = ", ".join(f"{name}={value!r}" for name, value in self.__rich_repr__())
        return f"{type(self).__qualname__}({fields})"

    def __rich_repr__(self) -> list[tuple[str, Any]]:
        """Return the fields to show. `rich` calls this, and the inherited method has all fields."""
        omitted = set(_list_omitted_fields(type(self)))
        return [(name, value) for name, value in get_fields(self).items() if name not in omitted]


def _list_omitted_fields(cls: type) -> Iterator[str]:
    for base in cls.__mro__:
        for name, annotation in get_annotations(base, format=Format.FORWARDREF).items():
            if _NO_REPR in getattr(annotation, "__metadata__", ()):
                yield name


if TYPE_CHECKING:
    # mypy checks the names and types of the changes only for this function.
    from dataclasses import replace as replace
else:

    def replace(value, /, **changes):
        """Return a copy with some fields changed."""
        if isinstance(value, msgspec.Struct):
            return msgspec.structs.replace(value, **changes)
        return dataclasses.replace(value, **changes)


def has_fields(value: object) -> bool:
    """Return whether a value is an instance of `Frozen` or of a dataclass."""
    return isinstance(value, Frozen) or dataclasses.is_dataclass(type(value))


def get_fields(value: Any) -> dict[str, Any]:
    """Return the value of each field by its name, in the order of the class."""
    if isinstance(value, Frozen):
        return msgspec.structs.asdict(value)
    return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}


def list_input_values(value: Any) -> tuple[Any, ...]:
    """Return the values of all fields but the `DERIVED` ones."""
    if isinstance(value, Frozen):
        return msgspec.structs.astuple(value)
    fields = (field for field in dataclasses.fields(value) if field.metadata != DERIVED)
    return tuple(getattr(value, field.name) for field in fields)


def asdict(value: Any) -> dict[str, Any]:
    """Like `get_fields`, but also convert the data in fields, lists, tuples and dicts.

    Unlike in `dataclasses`, other values aren't copied, and a named tuple becomes a plain one.
    """
    return {name: _convert(item) for name, item in get_fields(value).items()}


def _convert(value: Any) -> Any:
    if has_fields(value):
        return asdict(value)
    if isinstance(value, dict):
        return {key: _convert(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(_convert, value))
    return tuple(map(_convert, value)) if isinstance(value, tuple) else value
