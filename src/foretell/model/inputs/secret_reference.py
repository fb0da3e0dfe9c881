"""Secret references: `{env: NAME}` and `{file: PATH}`. `inventory/secrets.py` resolves them.

Charts get a generated placeholder instead of the secret. A reference can set the placeholder's
format: `{env: DATABASE_URL, placeholder: "postgres://app:????????@db/app"}`.
"""

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from foretell.errors import InvalidRequest, Problem

PLACEHOLDER = "placeholder"
_REFERENCE_KINDS = ("env", "file")


class SecretReference(NamedTuple):
    """The location of a secret: `("env", variable name)` or `("file", path)`."""

    kind: str
    name: str


def read_secret_reference(value: Mapping[str, Any]) -> SecretReference | None:
    """Parse a map as a reference. Return None for ordinary data, such as a map with other keys.

    >>> read_secret_reference({"env": "TOKEN", "placeholder": "????"})
    SecretReference(kind='env', name='TOKEN')
    >>> read_secret_reference({"env": "prod", "region": "eu"}) is None
    True
    """
    keys = [key for key in value if key != PLACEHOLDER]
    if len(keys) != 1:
        return None

    kind = keys[0]
    if kind in _REFERENCE_KINDS and isinstance(value[kind], str):
        return SecretReference(kind, value[kind])
    return None


def reject_secret_references(fields: Mapping[str, Any]) -> None:
    """Raise InvalidRequest if a field of a request contains a secret reference.

    Otherwise, anyone who can request a plan could make a chart print any secret.
    """
    paths = [
        path for name, value in fields.items() for path, _ in find_secret_references(value, name)
    ]
    if paths:
        message = "a request can't reference secrets; put the reference in the inventory"
        problems = [Problem("body", path, message) for path in paths]
        raise InvalidRequest(f"{', '.join(paths)}: {message}", problems)


def find_secret_references(value: Any, path: str = "") -> Iterator[tuple[str, SecretReference]]:
    """Yield each reference in a JSON value with its path. `path` is that of `value` itself.

    >>> list(find_secret_references({"tokens": [{"env": "TOKEN"}]}, "config"))
    [('config.tokens[0]', SecretReference(kind='env', name='TOKEN'))]
    """
    if isinstance(value, Mapping):
        # Ignore null values: merging configs turns `{env: X, other: null}` into `{env: X}`.
        non_null = {key: child for key, child in value.items() if child is not None}
        if reference := read_secret_reference(non_null):
            yield path, reference
        for key, child in value.items():
            yield from find_secret_references(child, f"{path}.{key}")
    elif isinstance(value, list | tuple):
        for index, child in enumerate(value):
            yield from find_secret_references(child, f"{path}[{index}]")
