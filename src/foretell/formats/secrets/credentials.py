"""Rule 3: find tokens, private keys, and credentials in URLs and headers by their format.

RE2 matches all token formats at once, in linear time for any text.
"""

import re
from collections.abc import Iterator
from functools import cache
from typing import Any, Final

import re2

from foretell.formats.secrets.gitleaks_rules import PATTERNS
from foretell.formats.secrets.names import Names
from foretell.formats.secrets.search import Span
from foretell.formats.secrets.values import is_reference

_EXTRA_PATTERNS: Final = (
    r"-----BEGIN [A-Z ]*PRIVATE KEY(?: BLOCK)?-----(?s:.*?)(?:-----END [A-Z ]*-----|\z)",
    r"\b(?:github_pat_\w{20,}|gh[pousr]_\w{20,}|glsa_\w{32,})",
    r"\b(?:hv[bs]\.[\w-]{20,}|\w{8,20}\.atlasv1\.[\w-]{20,}|whsec_[\w+/=]{16,}|dckr_[a-z]{3}_[\w-]{20,})",
    r"\b(?:ya29\.[\w-]{20,}|GOCSPX-[\w-]{20,}|xox[a-z]-[\w-]{10,}|SG\.[\w-]{16,}\.[\w-]{16,})",
    r"\beyJ[\w-]{8,}\.[\w-]{4,}\.[\w-]*",
    r"https://(?:hooks\.slack\.com/\w+|(?:\w+\.)?discord(?:app)?\.com/api/webhooks)/([^\s\"'<>]+)",
    r"https://[\w-]+\.webhook\.office\.com/\w+/([^\s\"'<>]+)",
    r"archivist[\w.:-]*/v1/object/([^\s\"'<>]+)",
)
"""Formats that gitleaks doesn't have, or has with one length only."""
_TOKEN_PATTERNS: Final = (*_EXTRA_PATTERNS, *PATTERNS.values())
_MIN_TOKEN_LENGTH: Final = 16
_MAX_MEMORY_BYTES: Final = 256 * 1024 * 1024
"""The most that RE2 may use. It needs about 20 MB."""

_URL_USER = re.compile(r"\b([A-Za-z][A-Za-z0-9+.-]{0,20})://([^\s/?#'\"<>]{1,2048})@")
_UNESCAPED_PASSWORD = re.compile(r"://([^\s/:@]{0,256}:(?!\d{1,5}(?:[/\s]|$))[^\s@]{1,512})@")
"""A password with a `/` that isn't escaped. What follows `:` then isn't a port."""
_TOKEN_URL_SCHEME = re.compile(r"(?i:https?|(?:git|ssh)\+\w+|git)")
"""Schemes where the user may be a token."""
_PASSWORD_REFERENCE = re.compile(r"\$[A-Z_][A-Z\d_]*|\$?\{+[^{}]*\}+|\$\([^()]*\)|\*+")
_HEADER = re.compile(
    r"\b(?:(?:proxy-)?authorization|private-token|job-token|x-api-key|x-vault-token|x-auth-token"
    r"|(?:set-)?cookie)\b[\"']?[ \t]*[:=][ \t]*[\"']?([^\s\"'][^\r\n\"']{0,8192}+)",
    re.IGNORECASE,
)
_HEADER_HINTS: Final = ("authorization", "-token", "-key", "cookie")
_AUTH_SCHEME = re.compile(
    r"\b(?i:bearer|basic|negotiate)[ \t]+(?=\S{0,99}\d)([\w.~+/-]{12,8192}+=*)"
)
_QUERY = re.compile(r"[?&;]([\w-]{1,99}+)=([^&\s\"'<>#]+)")
_SIGNATURES: Final = frozenset({"sig", "key", "signature", "x-amz-signature", "x-goog-signature"})
"""Parameters of URLs that grant access."""


def find_credentials(text: str, names: Names) -> Iterator[Span]:
    """Yield credentials with a known format: in URLs and headers, tokens and private keys."""
    if "://" in text and "@" in text:
        yield from _find_url_passwords(text)
    if "=" in text and ("?" in text or "&" in text):
        for match in _QUERY.finditer(text):
            if match[1].lower() in _SIGNATURES or names.is_secret(match[1]):
                yield match.span(2)
    lowered = text.lower()
    if (":" in text or "=" in text) and any(map(lowered.__contains__, _HEADER_HINTS)):
        yield from _find_headers(text)
    if "bearer" in lowered or "basic" in lowered or "negotiate" in lowered:
        yield from (match.span(1) for match in _AUTH_SCHEME.finditer(text))
    yield from _find_tokens(text)


def _find_headers(text: str) -> Iterator[Span]:
    for match in _HEADER.finditer(text):
        if not is_reference(match[1].split()[-1]):  # `Authorization: Bearer $TOKEN`
            yield match.span(1)


def _find_url_passwords(text: str) -> Iterator[Span]:
    matches = [(match.start(2), match.end(2), match[1]) for match in _URL_USER.finditer(text)]
    for start, end, scheme in matches:
        if text.startswith("sha256:", end + 1):
            continue  # the digest of an image
        password = text.find(":", start, end) + 1
        if _PASSWORD_REFERENCE.fullmatch(text, password or start, end):
            continue
        if _TOKEN_URL_SCHEME.fullmatch(scheme):
            yield start, end
        elif password:
            yield password, end
    if not matches:
        yield from (match.span(1) for match in _UNESCAPED_PASSWORD.finditer(text))


@cache
def _compile_any_token() -> Any:
    return _compile(*_TOKEN_PATTERNS)


@cache
def _compile(*patterns: str) -> Any:
    """Compile a pattern that matches any of these, at the first use."""
    options = re2.Options()
    options.max_mem = _MAX_MEMORY_BYTES
    options.never_capture = len(patterns) > 1  # returning all groups takes most of the time
    return re2.compile("|".join(f"(?:{pattern})" for pattern in patterns), options)


def _find_tokens(text: str) -> Iterator[Span]:
    """Yield where tokens and private keys are. The spans may overlap."""
    if len(text) < _MIN_TOKEN_LENGTH:
        return
    encoded = text.encode(errors="replace")  # RE2 can't read lone surrogates
    if _compile_any_token().search(encoded) is None:
        return
    text = encoded.decode()
    for pattern in map(_compile, _TOKEN_PATTERNS):
        for match in pattern.finditer(text):
            yield match.span(1) if match.re.groups and match[1] else match.span()
