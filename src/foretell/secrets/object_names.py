"""Track the names of the Kubernetes objects and Terraform resources in a plan.

A reviewer must see which object is destroyed, even if its name is also stored in a Secret or a
sensitive tag. So these names aren't collected as secrets, unless they look random.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

from foretell.secrets.names import has_secret_word
from foretell.secrets.readable import is_name, may_be_object_name
from foretell.text.nested import find_maps, find_strings, get_field

_NAME_SEPARATOR: Final = re.compile(r"([-_./])")  # in `shop-db` or `shop/db`, but not in `shopDb`
_MAX_NAME_SPLITS: Final = 8  # the number of parts is quadratic in the number of words
_FREE_FORM_KEYS: Final = ("data", "stringData", "values", "valuesObject")


class ObjectNames:
    """A set of names that can also be searched for parts of a name."""

    def __init__(self) -> None:
        self._names: set[str] = set()
        self._parts: set[str] | None = None  # computed on first use

    def __contains__(self, text: str) -> bool:
        return text in self._names

    def update(self, names: Iterable[str]) -> None:
        """Add names to the set."""
        self._names.update(names)
        self._parts = None

    def has_readable_name(self, text: str) -> bool:
        """Return whether the text is one of the names, and doesn't look random."""
        return text in self._names and is_name(text)

    def has_readable_part(self, text: str) -> bool:
        """Return whether the text is a sequence of words in a name, and doesn't look random."""
        if not may_be_object_name(text):
            return False
        if self._parts is None:
            self._parts = {part for name in self._names for part in _list_parts(name)}
        return text in self._parts


def list_used_names(manifests: list[Any]) -> Iterator[str]:
    """Yield the names of objects, variables and keys in fields such as `name` and `secretName`."""
    for fields in find_maps(manifests, _FREE_FORM_KEYS):
        yield from find_strings(get_field(fields, "secretKeyRef", "key"))
        for key, value in fields.items():
            names_something = key == "name" or (key.endswith("Name") and has_secret_word(key))
            if names_something and isinstance(value, str):
                yield value


def _list_parts(name: str) -> Iterator[str]:
    """Yield each sequence of consecutive words in a name.

    >>> list(_list_parts("shop-db.eu"))
    ['shop', 'shop-db', 'shop-db.eu', 'db', 'db.eu', 'eu']
    """
    pieces = _NAME_SEPARATOR.split(name, _MAX_NAME_SPLITS)  # words and separators alternate
    for start in range(0, len(pieces), 2):
        for end in range(start, len(pieces), 2):
            yield "".join(pieces[start : end + 1])
