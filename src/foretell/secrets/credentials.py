"""Find credentials by their format: tokens, private keys, and passwords in URLs and headers.

To support another kind of token, add it anywhere in `_EXTRA_FORMATS`: every match is masked, so
order doesn't matter. Add examples to tests/unit/secrets/test_pattern_examples.py.
"""

import re
from collections.abc import Iterator
from functools import cache
from typing import Final

import re2

from foretell.secrets.gitleaks_rules import PATTERNS
from foretell.secrets.names import SecretNames
from foretell.secrets.references import is_ref_or_setting
from foretell.secrets.search import PatternSet, Span

# Tokens that gitleaks doesn't detect, or only at one exact length. These patterns use RE2 syntax.
# If a pattern has unnamed capturing groups, only the first group is masked.
_EXTRA_FORMATS: Final = {
    # A PEM private key, even if it's truncated, but not a public key.
    "private key": (
        r"-----BEGIN [A-Z ]*PRIVATE KEY(?: BLOCK)?-----(?s:.*?)(?:-----END [A-Z ]*-----|\z)"
    ),
    # `ghp_` and 20 or more characters, but not `ghp_example`.
    "GitHub, Grafana": r"\b(?:github_pat_\w{20,}|gh[pousr]_\w{20,}|glsa_\w{32,})",
    # `ghs_APPID_JWT` with its dots and hyphens, but not `highs_and_lows`.
    "GitHub installation": r"(?:\bghs_|ghs_\d+_)[\w.-]{35,}[\w-]",
    # `hvs.` and 20 or more characters, but not `hvs.example.com`.
    "Vault, HCP Terraform, Stripe, Docker": (
        r"\b(?:hv[bs]\.[\w-]{20,}"
        r"|\w{8,20}\.atlasv1\.[\w-]{20,}"
        r"|whsec_[\w+/=]{16,}"
        r"|dckr_[a-z]{3}_[\w-]{20,})"
    ),
    # `xoxb-` and 10 or more characters, but not `xoxb-example`.
    "Google, Slack, SendGrid": (
        r"\b(?:ya29\.[\w-]{20,}|GOCSPX-[\w-]{20,}|xox[a-z]-[\w-]{10,}|SG\.[\w-]{16,}\.[\w-]{16,})"
    ),
    # A whole short-lived key (gitleaks matches only its prefix), but not `bedrock-api-key-prod`.
    "Amazon Bedrock": r"bedrock-api-key-YmVkcm9jay5hbWF6b25hd3MuY29t[\w+/=-]+",
    # `eyJ….PAYLOAD.SIGNATURE`, but not plain base64 of JSON, which has no dots.
    "JWT": r"\beyJ[\w-]{8,}\.[\w-]{4,}\.[\w-]*",
    # `https://hooks.slack.com/services/SECRET`, but not `https://discord.com/channels/1`.
    "Slack or Discord webhook": (
        r"https://(?:hooks\.slack\.com/\w+|(?:\w+\.)?discord(?:app)?\.com/api/webhooks)/"
        r"([^\s\"'<>]+)"
    ),
    # `https://acme.webhook.office.com/webhookb2/SECRET`, but not `https://www.office.com/a/b`.
    "Teams webhook": r"https://[\w-]+\.webhook\.office\.com/\w+/([^\s\"'<>]+)",
    # `archivist.terraform.io/v1/object/SECRET`, but not `example.com/v1/object/a`.
    "HCP Terraform download": r"archivist[\w.:-]*/v1/object/([^\s\"'<>]+)",
}
_COUNTED_CLASS = re.compile(r"(?<=[^\\]\])\{(\d++)(?:,\d*+)?\}")  # the count in `[a-z]{50,1000}`
_MIN_TOKEN_LENGTH: Final = 16  # shorter texts aren't searched for these formats

# Upper bounds such as `{1,2048}` keep Python's `re` fast on hostile text.
# `postgres://user:password@host` or `https://TOKEN@host`, but not `https://host/a@b`.
_URL_USER = re.compile(
    r"\b(?P<scheme>[A-Za-z][A-Za-z0-9+.-]{0,20})://(?P<userinfo>[^\s/?#'\"<>]{1,2048})@"
)
# `://user:pass/word@host`, but not a port and a path, as in `://host:8080/a@b`.
_UNESCAPED_PASSWORD = re.compile(r"://([^\s/:@]{0,256}:(?!\d{1,5}(?:[/\s]|$))[^\s@]{1,512})@")
# `user:password@example.com/web`, but not `user:me@example.com` or `git::git@example.com/web`.
_PASSWORD_WITHOUT_SCHEME = re.compile(
    r"""(?<![^\s"'=])[\w.+$-]{1,256}+:(?![:/])([^\s"'@]{1,512}+)"""
    r"@(?:[a-z\d-]{1,63}+\.){1,9}+[a-z]{2,63}+(?::\d{1,5}+)?/"
)
# Schemes in which the user name may be a token: `https` or `git+ssh`, but not `postgres`.
_TOKEN_URL_SCHEME = re.compile(r"(?i:https?|(?:git|ssh)\+\w+|git)")
# `$PASSWORD`, `${password}`, `$(PASSWORD)` or `***`, but not `$ecret`.
_PASSWORD_REFERENCE = re.compile(r"\$[A-Z_][A-Z\d_]*|\$?\{+[^{}]*\}+|\$\([^()]*\)|\*+")

# `?sig=abc` or `&part=1`, but not a bare `sig=abc`.
_QUERY = re.compile(r"[?&;](?P<name>[\w-]{1,99}+)=(?P<value>[^&\s\"'<>#]+)")
# Query parameters that grant access, although their names aren't secret elsewhere.
_SIGNATURES: Final = frozenset({"sig", "key", "signature", "x-amz-signature", "x-goog-signature"})

# `Authorization: Bearer abc` or `"cookie": "a=b"`, but not `authorization failed`.
_HEADER = re.compile(
    r"\b(?:(?:proxy-)?authorization|private-token|job-token|x-api-key|x-vault-token|x-auth-token"
    r"|(?:set-)?cookie)\b"
    r"[\"']?[ \t]*[:=][ \t]*[\"']?"
    r"(?P<value>[^\s\"'][^\r\n\"']{0,8192}+)",
    re.IGNORECASE,
)
# Each name in `_HEADER` must contain one of these, or it's never searched for.
_HEADER_HINTS: Final = ("authorization", "-token", "-key", "cookie")
# `Bearer abcdefghijkl1234`, but not `Basic authentication`, which has no digit.
_AUTH_SCHEME = re.compile(
    r"\b(?i:bearer|basic|negotiate)[ \t]+(?=\S{0,99}\d)(?P<token>[\w.~+/-]{12,8192}+=*)"
)


def find_credentials(text: str, names: SecretNames) -> Iterator[Span]:
    """Yield the (start, end) offsets of the credentials in a text. They may overlap."""
    # This runs on nearly every string of a plan, so cheap substring checks guard the patterns.
    if "://" in text and "@" in text:
        yield from _find_url_passwords(text)
    if "@" in text and "/" in text:
        matches = _PASSWORD_WITHOUT_SCHEME.finditer(text)
        yield from (one.span(1) for one in matches if not _PASSWORD_REFERENCE.fullmatch(one[1]))
    if "=" in text and ("?" in text or "&" in text):
        yield from _find_query_credentials(text, names)

    lowered = text.lower()
    if (":" in text or "=" in text) and any(map(lowered.__contains__, _HEADER_HINTS)):
        yield from _find_header_credentials(text)
    if "bearer" in lowered or "basic" in lowered or "negotiate" in lowered:
        yield from (match.span("token") for match in _AUTH_SCHEME.finditer(text))

    yield from _find_tokens(text)


def _find_url_passwords(text: str) -> Iterator[Span]:
    """Yield the spans of passwords in URLs, and of user names that may be tokens (HTTP, git)."""
    matches = list(_URL_USER.finditer(text))

    # `_UNESCAPED_PASSWORD` could run from one URL into the next, so it only searches between them.
    gap_starts = [0, *(match.end() for match in matches)]
    gap_ends = [*(match.start() for match in matches), len(text)]
    for start, end in zip(gap_starts, gap_ends, strict=True):
        yield from (match.span(1) for match in _UNESCAPED_PASSWORD.finditer(text, start, end))

    for match in matches:
        start, end = match.span("userinfo")
        if text.startswith("sha256:", end + 1):
            continue  # an image, such as `docker://web:1.0@sha256:…`

        colon = text.find(":", start, end)
        has_password = colon != -1
        secret_start = colon + 1 if has_password else start
        if _PASSWORD_REFERENCE.fullmatch(text, secret_start, end):
            continue

        if _TOKEN_URL_SCHEME.fullmatch(match["scheme"]):
            yield start, end  # include the user, for `https://TOKEN:x-oauth-basic@host`
        elif has_password:
            yield secret_start, end


def _find_query_credentials(text: str, names: SecretNames) -> Iterator[Span]:
    for match in _QUERY.finditer(text):
        if match["name"].lower() in _SIGNATURES or names.is_secret(match["name"]):
            yield match.span("value")


def _find_header_credentials(text: str) -> Iterator[Span]:
    for match in _HEADER.finditer(text):
        last_word = match["value"].split()[-1]
        if not is_ref_or_setting(last_word):  # `Bearer $TOKEN` stays readable
            yield match.span("value")


def _find_tokens(text: str) -> Iterator[Span]:
    """Yield the spans of tokens and private keys, which may overlap."""
    if len(text) < _MIN_TOKEN_LENGTH:
        return

    for pattern in _list_possible_formats(text):
        # RE2 can't read lone surrogates. Each becomes one `?`, so the offsets stay valid.
        without_surrogates = text.encode(errors="replace").decode()
        for match in re2.finditer(pattern, without_surrogates):
            # The named groups of gitleaks' `jwt-base64` only identify the token's header.
            captures_secret = match.re.groups and match[1] and not match.re.groupindex
            yield match.span(1) if captures_secret else match.span()


def _list_possible_formats(text: str) -> list[str]:
    """Return the token patterns that match a text, and perhaps some that almost do."""
    prefilter, patterns_by_relaxed = _compile_token_formats()
    matching = prefilter.find_matching(text)
    return [pattern for relaxed in matching for pattern in patterns_by_relaxed[relaxed]]


@cache
def _compile_token_formats() -> tuple[PatternSet, dict[str, list[str]]]:
    patterns_by_relaxed: dict[str, list[str]] = {}
    for pattern in (*PATTERNS.values(), *_EXTRA_FORMATS.values()):
        patterns_by_relaxed.setdefault(_relax_counts(pattern), []).append(pattern)
    return PatternSet(patterns_by_relaxed), patterns_by_relaxed


def _relax_counts(pattern: str) -> str:
    """Return a pattern that matches at least the same texts. RE2 compiles large counts slowly.

    >>> _relax_counts("id-[a-z]{4}-[a-z]{50,1000}")
    'id-[a-z]{4,}-[a-z]{16,}'
    """
    return _COUNTED_CLASS.sub(
        lambda count: f"{{{min(int(count[1]), _MIN_TOKEN_LENGTH)},}}", pattern
    )
