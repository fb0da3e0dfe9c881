"""Parse a secret into its fields if it's JSON, YAML, a URL or a connection string."""

import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain
from typing import Any, Final
from urllib.parse import parse_qsl, unquote, urlsplit

from foretell.errors import InvalidRequest
from foretell.secrets.walker import list_descendants
from foretell.text.encoded_text import decode_text
from foretell.text.exact_json import parse_json_container
from foretell.text.yaml import ParseError, YamlLimits, load_documents, parse_yaml

YAML_LIMITS: Final = YamlLimits(characters=4 * 1024 * 1024, alias_nodes=10_000)
_URL = re.compile(r"(?:jdbc:)?[A-Za-z][A-Za-z0-9+.-]{0,20}://\S+")
_DATABASE_SCHEME = re.compile("postgres|mysql|mariadb|mongodb")
_SEPARATORS: Final = (";", "\n", " ")
_SETTING = re.compile(r"\s*(?:export\s+)?([A-Za-z_][\w .-]{0,99})=(?!=)(.*)", re.DOTALL)
_COMMENT = re.compile(r"\s*(?:[#;\[].*)?")
_ODBC_QUOTED = re.compile(r'\{([^{"]*)\}')
_YAML_KEY = re.compile(r"""^[ \t-]*+["']?[\w./-]++["']?:(?:[ \t]|$)""", re.MULTILINE)
YAML_COMMENT: Final = re.compile(r"[ \t]#.*")


def parse_fields(text: str) -> Any:
    """Parse JSON, YAML, a URL or `key=value` settings into an object or list, or return None."""
    if (value := parse_json_container(text)) is not None:
        return value
    if (encoded := decode_text(text)) is not None:
        return parse_fields(encoded.text)
    if _URL.fullmatch(text.strip()):
        return _parse_url(text.strip())
    for separator in _SEPARATORS:
        if settings := _parse_settings(text, separator):
            return settings
    return _parse_yaml(text) if _YAML_KEY.search(text) else None


def is_config_file(text: str) -> bool:
    """Return whether a text with fields is a file of settings, unlike a URL or a list."""
    if (value := parse_json_container(text)) is not None:
        return isinstance(value, dict)
    return "\n" in text or _YAML_KEY.match(text) is not None


def list_unquoted_parts(secret: str, *, split_at_commas: bool) -> Iterator[str]:
    """Parse a one-line secret as unquoted YAML, and yield the resulting keys and values.

    `abc #10` loses its comment, `{abc}` becomes a key, and `0x10` becomes 16. With
    `split_at_commas`, the secret is read as if it were inside `[…]`, so `a,b` yields `a` and `b`.
    """
    if "\n" in secret:
        return
    yield YAML_COMMENT.sub("", secret).strip()
    with suppress(ParseError):
        text = f"[ {secret}\n]" if split_at_commas else f"- {secret}"
        for document in parse_yaml(text, YAML_LIMITS):
            # Yield each part once: every list item repeats its key, which may be very long.
            parts = chain.from_iterable(list_descendants(document.value))
            yield from dict.fromkeys(str(part) for part in parts if type(part) in (str, int))


def _parse_url(text: str) -> Any:
    try:
        url = urlsplit(text.removeprefix("jdbc:"))
        host, user, password = url.hostname, url.username, url.password
    except ValueError:
        return None
    # A user without a password may be a token, as in `https://TOKEN@host`.
    login = {"password": password, "user": user} if password else {"password": user}
    return {
        **{key: unquote(value) for key, value in login.items() if value},
        **dict(parse_qsl(url.query)),
        "host": host,
        "database" if _DATABASE_SCHEME.match(url.scheme) else "path": url.path.split("/"),
        "query": None if "=" in url.query else url.query,
        "fragment": url.fragment,
    }


def _parse_settings(text: str, separator: str) -> dict[str, list[str]] | None:
    """Parse a connection string or an `.env` file into {key: values}.

    Returns None for other text, and for a single unquoted `a=b`, which may be a password with `=`.
    """
    parts = [part for part in text.split(separator) if not _COMMENT.fullmatch(part)]
    settings = [match for part in parts if (match := _SETTING.fullmatch(part))]
    may_be_single_value = len(settings) == 1 and not settings[0][2].startswith(('"', "'"))
    if len(settings) < len(parts) or may_be_single_value:
        return None
    values: dict[str, list[str]] = {}
    for match in settings:
        values.setdefault(match[1].strip(), []).append(_unquote_setting(match[2].strip()))
    return values


def _unquote_setting(value: str) -> str:
    match = _ODBC_QUOTED.fullmatch(value)
    return match[1] if match else value.strip("\"'")


def _parse_yaml(text: str) -> Any:
    try:
        documents = load_documents(text, source="", limits=YAML_LIMITS)
    except InvalidRequest:
        return None
    values = [document.value for document in documents]
    return values if all(isinstance(value, dict | list) for value in values) else None
