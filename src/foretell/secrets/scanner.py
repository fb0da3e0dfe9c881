"""Find secrets inside a string.

YAML is searched field by field. Other text is searched with the patterns in the `notations` module.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Any

from foretell.secrets.credentials import find_credentials
from foretell.secrets.documents import YAML_LIMITS
from foretell.secrets.names import SecretNames
from foretell.secrets.notations import find_secrets_in_script, may_have_named_secret
from foretell.secrets.readable import MIN_SECRET_LENGTH, is_common_value, is_ref_or_setting
from foretell.secrets.search import Span
from foretell.secrets.walker import LAST_APPLIED_ANNOTATIONS, Walker, list_descendants
from foretell.text.yaml import ParseError, parse_yaml

_SECRET_KIND = re.compile(
    r"""(?:^|[{,])[ \t-]*["']?kind["']?\s*:\s*["']?Secret["']?\s*(?:$|[,}#])""", re.MULTILINE
)
_BLOCK_HEADER = re.compile(r"(?>[&!]\S*+ +)*+[|>].*\n")
_DATA_KEY = re.compile(r"""(?:^|[{,])[ \t-]*["']?(?:data|stringData)["']?\s*:""", re.MULTILINE)
_ASSIGNMENT_IN_COMMENT = re.compile(r"#[ \t]*+([\w.-]++)[:=][ \t]*+([^\s#]++)$", re.MULTILINE)


def scan_string(names: SecretNames, text: str) -> tuple[Span, ...]:
    """Return the spans of `password=…` values and known credential formats. They may overlap."""
    return (*_find_secrets_by_name(text, names), *find_credentials(text, names))


def _find_secrets_by_name(text: str, names: SecretNames) -> Iterator[Span]:
    """Yield the spans of values whose name, such as `password`, indicates a secret."""
    has_separator = "=" in text or ":" in text or " " in text or "</" in text
    if len(text) < MIN_SECRET_LENGTH or not has_separator or not may_have_named_secret(text, names):
        return
    for match in _ASSIGNMENT_IN_COMMENT.finditer(text):
        if names.is_secret(match[1]) and not is_common_value(match[2].strip("\"'")):
            yield match.span(2)
    if ":" in text and (documents := _parse_with_offsets(text)):
        scanner = _YamlScanner(text, names)
        scanner.walk(documents)
        yield from scanner.spans
    elif "Secret" in text and _SECRET_KIND.search(text) and _DATA_KEY.search(text):
        yield 0, len(text)  # the template of a Kubernetes Secret
    else:
        yield from find_secrets_in_script(text, names)


def _parse_with_offsets(text: str) -> list[Any]:
    """Return the YAML documents, or [] if they are invalid or none is a mapping or list."""
    try:
        documents = list(parse_yaml(text, YAML_LIMITS, with_positions=True))
    except ParseError:
        return []
    if any(document.duplicate_keys for document in documents):
        return []
    values = [document.value for document in documents]
    return values if any(isinstance(value, dict | list) for value in values) else []


class _YamlScanner(Walker):
    """Records where secrets are in YAML source. Scalars are strings with `start` and `end`."""

    def __init__(self, source: str, names: SecretNames) -> None:
        super().__init__(names)
        self._source = source
        self.spans: list[Span] = []

    def visit_sensitive(self, value: Any, key: str) -> Any:
        for _, item in [(key, value), *list_descendants(value)]:
            if not isinstance(item, dict | list):
                # Exclude the trailing newline of a YAML block scalar.
                source = self._source[item.start : item.end].rstrip()
                self.spans.append((item.start, item.start + len(source)))
        return value

    visit_secret_by_name = visit_field_of_secret = visit_sensitive

    def visit_string(self, text: Any, key: str) -> Any:
        if key in LAST_APPLIED_ANNOTATIONS:
            return self.visit_sensitive(text, key)
        source = self._source[text.start : text.end]
        header = _BLOCK_HEADER.match(source)
        if "\\" in source and source.endswith('"') and not header:  # escapes shift the offsets
            self._add_matches(
                text, _find_secrets_by_name(str(text), self.names), (text.start, text.end)
            )
        else:
            offset = text.start + (header.end() if header else 0)
            spans = _find_secrets_by_name(self._source[offset : text.end], self.names)
            self.spans += ((offset + start, offset + end) for start, end in spans)
        return text

    def visit_keys(self, keys: tuple[str, ...]) -> tuple[str, ...]:
        for key in keys:
            if " " in key or "=" in key:  # in a command, the text before `: ` becomes a key
                self._add_matches(
                    key, find_secrets_in_script(key, self.names), (0, len(self._source))
                )
        return keys

    def _add_matches(self, text: str, spans: Iterable[Span], region: Span) -> None:
        """Record where the secrets of a parsed string are in the YAML source.

        `spans` are offsets in the parsed `text`, so each secret is searched for again in `region`
        of the source. If it isn't found there because it's escaped, the whole region is recorded.
        """
        for secret in {text[start:end] for start, end in spans}:
            if not is_ref_or_setting(secret.strip("\"'")):
                matches = re.compile(re.escape(secret)).finditer(self._source, *region)
                self.spans += [match.span() for match in matches] or [region]
