"""Find the secrets in the inputs of a render that has failed.

Normally, a render shows which inputs are secret: they end up in a Secret. Without one, the other
side's render, the target of a patch, and the look of a value have to tell.
"""

import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from foretell.errors import InvalidRequest
from foretell.secrets.randomness import find_tokens, resembles_name
from foretell.text.nested import get_field
from foretell.text.yaml import load_documents

_MAX_NESTED_TEXTS = 3
_ASSIGNMENT = re.compile(r"""[ \t-]*+["']?([\w./-]++)["']?(?:: ++| ?= ?)(.++)""")
_PUBLIC_KEY = re.compile(
    r"(?i)(?:image|repository|tag|version|revision|commit|ref|digest|sha|sha256|name)\Z|checksum"
)
_PUBLIC_ID = re.compile(
    r"""sha(?:1|256|512):[0-9a-f]++                             # a digest
      | (?:git[\w./-]{0,200}[/@]|ref=)[0-9a-f]{40}\b            # a commit in a URL
      | \b[a-z]{1,12}-0[0-9a-f]{16}\b                           # an id of AWS, such as ami-0…
    """,
    re.VERBOSE,
)
_ONE_WORD = re.compile(r"[\w+/=!@#$%^&*?~-]{11,}+")
_SYMBOL = re.compile(r"[!@#$%^&*?~-]")
_MIN_GROUPED_LENGTH = 16


class _Setting(NamedTuple):
    """A value, and only its innermost key: the mistake may be that it's nested wrongly."""

    key: str
    value: str
    is_for_secret: bool


def find_input_secrets(
    inputs: Iterable[tuple[Any, Any]], related: Any, known: Collection[str]
) -> set[str]:
    """Return the values to mask in some inputs, each given with its old and new content.

    Those are the values for a Secret, and the changed values that look random or whose key has a
    `known` secret: on either side, or in the `related` values and objects.
    """
    secrets, changed = set[str](), set[_Setting]()
    for before, after in inputs:
        old, new = set(_list_settings(before)), set(_list_settings(after))
        secrets.update(setting.value for setting in old | new if setting.is_for_secret)
        changed |= old ^ new
    others = (x for x in _list_settings(related) if not _PUBLIC_KEY.search(x.key))
    secret_keys = {setting.key for setting in (*changed, *others) if setting.value in known}
    for key, value, _ in changed:
        if key in secret_keys:
            secrets.add(value)
        elif "\n" not in value and not _PUBLIC_KEY.search(key):
            secrets.update(_find_random_parts(value))
    return secrets


def _find_random_parts(value: str) -> list[str]:
    text = _PUBLIC_ID.sub("", value)
    tokens = find_tokens(text)
    if text != value or not _ONE_WORD.fullmatch(value):
        return tokens
    # A licence key, a UUID or a password with symbols has parts that are too short to classify.
    may_be_grouped = len(value) >= _MIN_GROUPED_LENGTH and any(map(str.isdigit, value))
    if may_be_grouped and not resembles_name(value):
        tokens += find_tokens(_SYMBOL.sub("", value))
    return [value] if tokens else []


def _list_settings(value: Any, key: str = "", kind: str = "", depth: int = 0) -> Iterator[_Setting]:
    """Yield the settings, also those in embedded YAML. `kind` is that of a patch's target."""
    if isinstance(value, list):
        for element in value:
            yield from _list_settings(element, key, kind, depth)
    elif isinstance(value, dict):
        kind = str(get_field(value, "target", "kind") or value.get("kind") or kind)
        for name, child in value.items():
            child_key = value.get("name", name) if name == "value" else name
            is_for_secret = _writes_to_secret(value, name, kind)
            for setting in _list_settings(child, str(child_key), kind, depth):
                yield setting._replace(is_for_secret=True) if is_for_secret else setting
    elif type(value) in (str, int):
        text = str(value)
        content = _parse(text) if depth < _MAX_NESTED_TEXTS else []
        yield _Setting(key, text.strip(), is_for_secret=False)
        yield from _list_settings(content, key, kind, depth + 1)


def _writes_to_secret(parent: dict[str, Any], key: str, kind: str) -> bool:
    """Return whether a field is a Secret's data, or the value of a JSON patch (RFC 6902) for it."""
    if key != "value" or "op" not in parent:
        return kind == "Secret" and key in ("data", "stringData")
    path = str(parent.get("path"))
    if kind == "Secret":
        return not path.startswith(("/metadata", "/type"))
    return kind != "ConfigMap" and path.startswith(("/data", "/stringData"))


def _parse(text: str) -> list[Any]:
    """Return the maps and lists in a text. If it isn't YAML, read it line by line."""
    if "\n" not in text and not text.startswith(("[", "{")):
        return []
    with suppress(InvalidRequest):
        values = [document.value for document in load_documents(text, source="")]
        if all(isinstance(value, dict | list) for value in values):
            return values
    lines: list[Any] = []
    for line in text.splitlines():
        match = _ASSIGNMENT.fullmatch(line)
        lines.append({match[1]: match[2].strip(" ,\"'")} if match else line)
    return lines
