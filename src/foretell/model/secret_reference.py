"""Secret references: `{env: NAME}` and `{file: PATH}`. `inventory/secrets.py` resolves them.

Charts get a generated placeholder instead of the secret. A reference can set the placeholder's
format: `{env: DATABASE_URL, placeholder: "postgres://app:????????@db/app"}`.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from foretell.errors import InvalidRequest, Problem

PLACEHOLDER = "placeholder"
_REFERENCE_KINDS = ("env", "file")


def read_secret_reference(value: Mapping[str, Any]) -> tuple[str, str] | None:
    """Return ("env", NAME) or ("file", PATH) if the map is a reference, else None."""
    items = [item for item in value.items() if item[0] != PLACEHOLDER]
    if len(items) != 1:
        return None
    kind, name = items[0]
    return (kind, name) if kind in _REFERENCE_KINDS and isinstance(name, str) else None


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


def find_secret_references(value: Any, path: str = "") -> Iterator[tuple[str, tuple[str, str]]]:
    """Yield each reference in `value` with its path, as `read_secret_reference` returns it."""
    if isinstance(value, Mapping):
        # Ignore null values: merging configs turns `{env: X, other: null}` into `{env: X}`.
        items = {key: item for key, item in value.items() if item is not None}
        if reference := read_secret_reference(items):
            yield path, reference
        for key, item in value.items():
            yield from find_secret_references(item, f"{path}.{key}")
    elif isinstance(value, list | tuple):
        for index, item in enumerate(value):
            yield from find_secret_references(item, f"{path}[{index}]")
