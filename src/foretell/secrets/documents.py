"""Parse a structured secret into fields: JSON, YAML, a URL or a connection string.

If `Server=db;Password=abc` is secret, a copy of just the password must be masked too, while the
server's name should stay readable. Parsing lets the caller treat each field according to its key.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain
from typing import Any, Final
from urllib.parse import parse_qsl, unquote, urlsplit

from foretell.errors import InvalidRequest
from foretell.secrets.randomness import find_tokens
from foretell.secrets.walker import list_descendants
from foretell.text.encoded_text import decode_text
from foretell.text.exact_json import parse_json_container
from foretell.text.yaml import ParseError, YamlLimits, load_documents, parse_yaml

YAML_LIMITS: Final = YamlLimits(characters=4 * 1024 * 1024, alias_nodes=10_000)
# The end of `abc #10`, but not of `abc#10`.
YAML_COMMENT: Final = re.compile(r"[ \t]#.*")
# `host: db` or `- "host":`, but not `user:password`.
_YAML_KEY = re.compile(r"""^[ \t-]*+["']?[\w./-]++["']?:(?:[ \t]|$)""", re.MULTILINE)

# `https://host/a` or `jdbc:mysql://db`, but not `curl https://host`.
_URL = re.compile(r"(?:jdbc:)?[A-Za-z][A-Za-z0-9+.-]{0,20}://\S+")
# Schemes whose path is a database name: `postgresql` or `mongodb+srv`, but not `https`.
_DATABASE_SCHEME = re.compile("postgres|mysql|mariadb|mongodb")

_SETTING_SEPARATORS: Final = (";", "\n", " ")  # tried in order: `User Id=a;Pwd=b` has a space too
# `User Id=app` or `export A=b`, but not the base64 `YQ==`.
_SETTING = re.compile(
    r"\s*(?:export\s+)?(?P<key>[A-Za-z_][\w .-]{0,99})=(?!=)(?P<value>.*)", re.DOTALL
)
# A blank line, `# note`, `; note` or `[section]`, but not `a=b # note`.
_IGNORED_LINE = re.compile(r"\s*(?:[#;\[].*)?")
# The value in `"abc" # prod`, but not in `"abc # 10"`.
_QUOTED_WITH_COMMENT = re.compile(r"""\A["']([^"']*+)["'][ \t]++#.*""")
# The value in `PWD={abc}`, but not the JSON `{"a": 1}`.
_ODBC_QUOTED = re.compile(r'\{([^{"]*)\}')


def parse_fields(text: str) -> Any:
    """Return the fields of a text as a dict or list, or None if it has no known structure.

    The first format that fits wins, so the strict ones go first. YAML accepts the most.

    >>> parse_fields("Server=db;Password=abc")
    {'Server': ['db'], 'Password': ['abc']}
    """
    if (value := parse_json_container(text)) is not None:
        return value
    if (encoded := decode_text(text)) is not None:
        return parse_fields(encoded.text)
    if _URL.fullmatch(text.strip()):
        return _parse_url(text.strip())
    for separator in _SETTING_SEPARATORS:
        if settings := _parse_settings(text, separator):
            return settings
    return _parse_yaml(text) if _YAML_KEY.search(text) else None


def is_config_file(text: str) -> bool:
    """Return whether a text that `parse_fields` accepts is a config file.

    URLs, one-line connection strings and JSON lists aren't.
    """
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


def _parse_url(text: str) -> dict[str, Any] | None:
    """Return the parts of a URL. Their keys matter: they decide which parts count as secret."""
    try:
        url = urlsplit(text.removeprefix("jdbc:"))
        host = url.hostname
        user = url.username
        password = url.password
    except ValueError:
        return None

    # A user without a password may be a token, as in `https://TOKEN@host`.
    credentials = {"password": password, "user": user} if password else {"password": user}
    path_key = "database" if _DATABASE_SCHEME.match(url.scheme) else "path"
    parts: list[tuple[str, Any]] = [
        *((key, unquote(value)) for key, value in credentials.items() if value),
        *parse_qsl(url.query),
        ("host", host),
        (path_key, url.path.split("/")),
        ("query", None if "=" in url.query else url.query),  # `parse_qsl` drops a bare `?TOKEN`
        ("fragment", url.fragment),
    ]

    # A parameter can repeat, or be named like another part. Any of the values may be the secret.
    values_by_key: dict[str, list[Any]] = {}
    for key, value in parts:
        values_by_key.setdefault(key, []).append(value)
    return {key: values[0] if len(values) == 1 else values for key, values in values_by_key.items()}


def _parse_settings(text: str, separator: str) -> dict[str, list[str]] | None:
    """Parse a connection string, `.env` or INI file. Return None for other text.

    Each key has a list of values, because it can occur in several INI sections.
    """
    parts = [part for part in text.split(separator) if not _IGNORED_LINE.fullmatch(part)]
    settings = [match for match in map(_SETTING.fullmatch, parts) if match]
    if len(settings) < len(parts):
        return None
    if len(settings) == 1 and not _is_one_quoted_string(settings[0]["value"]):
        return None  # a lone `a=b` may be a password, and `a="b" c="d"` must be split at spaces

    values_by_key: dict[str, list[str]] = {}
    for setting in settings:
        value = _unquote_setting(setting["value"].strip())
        values_by_key.setdefault(setting["key"].strip(), []).append(value)

    # A token that is commented out may still be valid.
    comments = filter(_IGNORED_LINE.fullmatch, text.split(separator))
    if settings and (tokens := list(find_tokens(" ".join(comments)))):
        values_by_key["#"] = tokens
    return values_by_key


def _is_one_quoted_string(value: str) -> bool:
    if not value.startswith(('"', "'")):
        return False
    quote = value[0]
    _, _, after_closing_quote = value[1:].replace("\\" + quote, "").partition(quote)
    has_more_settings = after_closing_quote[:1].isspace() and "=" in after_closing_quote
    return not has_more_settings


def _unquote_setting(value: str) -> str:
    match = _ODBC_QUOTED.fullmatch(value) or _QUOTED_WITH_COMMENT.fullmatch(value)
    return match[1] if match else value.strip("\"'")


def _parse_yaml(text: str) -> Any:
    try:
        documents = load_documents(text, source="", limits=YAML_LIMITS)
    except InvalidRequest:
        return None
    values = [document.value for document in documents]
    return values if all(isinstance(value, dict | list) for value in values) else None
