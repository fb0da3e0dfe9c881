"""Derive the key of a cached step from the step and its arguments.

A key that is written by hand can forget an input, and then gives one target the result of another.
So a cached step gets all that it depends on as arguments, and each of them is one of these:

- Data, such as JSON values, paths and frozen classes. The order of a mapping's keys and the fields
  that are marked as `DERIVED` don't count.
- A function that is defined at module level, or a method of an object that can be encoded.
- An object whose `key_content` is encoded in its place. For a chart's files, that is their digest,
  so equal copies share a result. A `Service` adds only the name of its class.

Anything else is refused, including a closure, whose variables would be hidden inputs.
"""

import hashlib
import json
import os
import re
from collections.abc import Mapping, Set
from datetime import date, timedelta
from decimal import Decimal
from enum import Enum
from functools import partial
from pathlib import PurePath
from types import FunctionType, MethodType

from pydantic import BaseModel

from foretell.frozen import has_fields, list_input_values

_SALT = os.urandom(16)
"""Arguments have secrets. With a salt, not even a short one can be guessed from a key."""


class Service:
    """A helper of a step, such as a sandbox, that behaves the same for as long as a cache lives."""

    __slots__ = ()

    @property
    def key_content(self) -> object:
        return ()


def make_key(*inputs: object) -> str:
    """Return a key that is valid in this process. Raises TypeError as `encode` does."""
    return hashlib.sha256(_SALT + encode(inputs).encode()).hexdigest()


def encode(value: object) -> str:
    """Serialize a value for comparisons and keys. Raises TypeError, which names only the type.

    Unlike `==`, this distinguishes 1 from True:

    >>> encode({"b": 1, "a": True})
    '{"a": true, "b": 1}'
    """
    return json.dumps(value, sort_keys=True, default=_make_serializable)


def _make_serializable(value: object) -> object:
    name = type(value).__name__
    if hasattr(value, "key_content"):
        return name, value.key_content
    if has_fields(value):
        return name, *list_input_values(value)

    match value:
        case PurePath():
            return str(value)
        case Enum() | Decimal() | timedelta() | date() | Exception():
            return name, str(value)
        case bytes():
            return hashlib.sha256(value).hexdigest()
        case Set():
            return sorted(map(encode, value))
        case Mapping() | BaseModel():
            return dict(value)
        case re.Pattern():
            return value.pattern, value.flags
        case partial():
            return value.func, value.args, value.keywords
        case MethodType():
            return value.__func__, value.__self__
        case FunctionType() if "<" not in value.__qualname__:
            return value.__module__, value.__qualname__
        case _:
            raise TypeError(f"a {name} can't be part of a key: pass data, or a Service")
