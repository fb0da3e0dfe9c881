"""Find secrets inside a string, such as a config file or a script in a ConfigMap.

The results are spans: (start, end) offsets into the string, so that masking preserves the rest of
its formatting. YAML is parsed and searched field by field, like any other document. Other text is
searched with the patterns in `notations.py`.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Any, cast

from foretell.secrets.common_values import MIN_SECRET_LENGTH, is_common_value
from foretell.secrets.credentials import find_credentials
from foretell.secrets.documents import YAML_LIMITS
from foretell.secrets.names import SecretNames
from foretell.secrets.notations import find_secrets_in_script, may_have_named_secret
from foretell.secrets.references import is_ref_or_setting, is_vault_reference
from foretell.secrets.search import Span
from foretell.secrets.secret_fields import SecretFieldFinder
from foretell.secrets.walker import LAST_APPLIED_ANNOTATIONS, Walker, list_descendants
from foretell.text.yaml import ParseError, PositionedScalar, parse_yaml

# `kind: Secret` or `{"kind": "Secret"}`, but not `kind: SecretStore`.
_SECRET_KIND = re.compile(
    r"""(?:^|[{,])[ \t-]*["']?kind["']?\s*:\s*["']?Secret["']?\s*(?:$|[,}#])""", re.MULTILINE
)
# The first line of a YAML block scalar: `|` or `&anchor >-`, but not `a | b`.
_BLOCK_HEADER = re.compile(r"(?>[&!]\S*+ +)*+[|>].*\n")
# `data:` or `{"stringData":`, but not `metadata:`.
_DATA_KEY = re.compile(r"""(?:^|[{,])[ \t-]*["']?(?:data|stringData)["']?\s*:""", re.MULTILINE)
# `# password: abc`, but not the prose `# password: see the wiki`.
_ASSIGNMENT_IN_COMMENT = re.compile(
    r"#[ \t]*+(?P<name>[\w.-]++)[:=][ \t]*+(?P<value>[^\s#]++)$", re.MULTILINE
)


def scan_string(text: str, names: SecretNames) -> tuple[Span, ...]:
    """Return the spans of `password=…` values and known credential formats. They may overlap."""
    return (*_find_secrets_by_name(text, names), *find_credentials(text, names))


def _find_secrets_by_name(text: str, names: SecretNames) -> Iterator[Span]:
    """Yield the spans of values whose name, such as `password`, indicates a secret."""
    has_separator = "=" in text or ":" in text or " " in text or "\t" in text or "</" in text
    if len(text) < MIN_SECRET_LENGTH or not has_separator or not may_have_named_secret(text, names):
        return
    if is_vault_reference(text, has_default_path=True):  # `#password | base64encode` has no value
        return

    # The YAML parser drops comments, so search them separately.
    for match in _ASSIGNMENT_IN_COMMENT.finditer(text):
        if names.is_secret(match["name"]) and not is_common_value(match["value"].strip("\"'")):
            yield match.span("value")

    # Only one of these searches runs. Parsing is the most precise, so it's tried first.
    if ":" in text and (documents := _parse_with_offsets(text)):
        scanner = _YamlScanner(text, names)
        scanner.walk(documents)
        yield from scanner.spans
    elif "Secret" in text and _SECRET_KIND.search(text) and _DATA_KEY.search(text):
        yield 0, len(text)  # a Secret that doesn't parse, such as a template: mask all of it
    else:
        yield from find_secrets_in_script(text, names)


def _parse_with_offsets(text: str) -> list[Any]:
    """Return the YAML documents, or [] if they are invalid or none is a mapping or list."""
    try:
        documents = list(parse_yaml(text, YAML_LIMITS, with_positions=True))
    except ParseError:
        return []
    if any(document.duplicate_keys for document in documents):
        return []  # a walk would miss the overwritten values

    values = [document.value for document in documents]
    return values if any(isinstance(value, dict | list) for value in values) else []


class _YamlScanner(Walker):
    """Records the spans of the secrets in YAML source.

    Each scalar value must be a `PositionedScalar`: a string with its offsets in the source. All
    spans in this class are offsets in the source too.
    """

    def __init__(self, source: str, names: SecretNames) -> None:
        super().__init__(SecretFieldFinder(names))
        self._source = source
        self.spans: list[Span] = []

    def visit_sensitive(self, value: Any, key: str) -> Any:
        for _, node in [(key, value), *list_descendants(value)]:
            if not isinstance(node, dict | list):
                # Exclude the trailing newline of a YAML block scalar.
                source = self._source[node.start : node.end].rstrip()
                self.spans.append((node.start, node.start + len(source)))
        return value

    visit_secret_by_name = visit_field_of_secret = visit_sensitive

    def visit_string(self, text: str, key: str) -> Any:
        """Scan a scalar recursively, because it may contain a script or more YAML."""
        if key in LAST_APPLIED_ANNOTATIONS:  # it may be the copy of a Secret
            return self.visit_sensitive(text, key)

        scalar = cast(PositionedScalar, text)
        source = self._source[scalar.start : scalar.end]
        header = _BLOCK_HEADER.match(source)
        has_escapes = "\\" in source and source.endswith('"') and not header
        if has_escapes:
            # Escapes such as `\n` shift the offsets, so look up each secret in the source instead.
            secrets = _extract_secrets(text, _find_secrets_by_name(str(text), self.names))
            self._record_occurrences(secrets, region=(scalar.start, scalar.end))
        else:
            body_start = scalar.start + (header.end() if header else 0)
            body = self._source[body_start : scalar.end]
            for start, end in _find_secrets_by_name(body, self.names):
                self.spans.append((body_start + start, body_start + end))
        return text

    def visit_keys(self, keys: tuple[str, ...]) -> tuple[str, ...]:
        # A key can hold a secret: YAML reads `curl --token abc -H "A: b"` as a key and a value.
        for key in keys:
            if " " in key or "=" in key:
                secrets = _extract_secrets(key, find_secrets_in_script(key, self.names))
                self._record_occurrences(secrets, region=(0, len(self._source)))
        return keys

    def _record_occurrences(self, secrets: Iterable[str], region: Span) -> None:
        for secret in secrets:
            matches = list(re.compile(re.escape(secret)).finditer(self._source, *region))
            if matches:
                self.spans += (match.span() for match in matches)
            else:  # the source spells the secret with escapes, so mask the whole region
                self.spans.append(region)


def _extract_secrets(text: str, spans: Iterable[Span]) -> list[str]:
    """Return the distinct texts at these spans, except references such as `${TOKEN}`."""
    excerpts = {text[start:end] for start, end in spans}
    return [excerpt for excerpt in excerpts if not is_ref_or_setting(excerpt.strip("\"'"))]
