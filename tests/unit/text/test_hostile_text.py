"""Texts that provoke regex backtracking are processed in linear time.

Each text is processed in two sizes. Only the ratio of their CPU times counts, so the machine's
speed doesn't: it's about 16 for linear work, and 256 for quadratic work.
"""

import re
import time
from collections.abc import Callable

import pytest

from foretell.report.markdown.escape import escape_inline
from foretell.secrets.gitleaks_rules import PATTERNS
from foretell.secrets.masking import Secrets, mask_credentials
from foretell.secrets.names import DEFAULT_NAMES

SMALL, LARGE = 1_000, 16_000
MAX_GROWTH = 64
ATTEMPTS = 5

MakeText = Callable[[int], str]

_WORD = re.compile(r"[\w.-]{3,}")
TOKENS = sorted({prefix for pattern in PATTERNS.values() for prefix in _WORD.findall(pattern)})
MESSAGES = (
    *("://", "a://:", "bearer ", "cookie:", "?token", "-----BEGIN ", "archivist", "https://a"),
    *("hooks.slack.com/", "://a:b", "authorization:", "eyJaaaaaaaa.", "?sig="),
)
ASSIGNMENTS = (
    *("password", "password=$(;", "password=' ", '{token:"\\', "--token ", "curl -u", "mysql -p"),
    *("echo ", "user password ", '<a name="', "${", "{{}} ", "- ", "a-", "a.", "\n", '"'),
    *("a=", "token=", "curl -u ", "echo a | ", '<a key="x" ', "user "),
)
MANIFESTS = ("kind: Secret\n", "data:\n", "a://:{", "-----BEGIN PRIVATE KEY")
EMOJI = (":a", ":+", "a")
NAMES = ("no_", "a", "a.", "aB")
WHOLE_TEXTS: tuple[MakeText, ...] = (
    lambda count: f"a=1\npassword: projects/{'/secrets/x' * count} b",
    lambda count: f"abcdefghijkl{chr(10) * count}!",
)


def repeat_each(*prefixes: str) -> list[MakeText]:
    return [prefix.__mul__ for prefix in prefixes]


def mask_value(text: str) -> object:
    secrets = Secrets()
    secrets.collect(text)
    return secrets.mask_value(text)


def find_known_secrets(text: str) -> object:
    """Search for secrets that all begin like the text."""
    return Secrets(values=[text[:length] + "!" for length in range(8, len(text) // 25)]).mask_text(
        text
    )


FUNCTIONS: dict[str, tuple[Callable[[str], object], list[MakeText]]] = {
    "mask_credentials": (mask_credentials, repeat_each(*TOKENS, *MESSAGES, "eyJ-")),
    "mask_value": (mask_value, [*repeat_each(*ASSIGNMENTS, *MANIFESTS), *WHOLE_TEXTS]),
    "find_known_secrets": (find_known_secrets, repeat_each("a", "ab")),
    "inline": (escape_inline, repeat_each(*EMOJI)),
    "is_secret": (DEFAULT_NAMES.is_secret, repeat_each(*NAMES)),
}


@pytest.mark.slow
@pytest.mark.parametrize("function", FUNCTIONS)
def test_processes_any_text_in_linear_time(function: str) -> None:
    process, texts = FUNCTIONS[function]
    for make_text in texts:
        assert grows_linearly(process, make_text), f"it's quadratic for {make_text(3)!r}"


@pytest.mark.slow
def test_quadratic_work_is_noticed() -> None:
    assert not grows_linearly(re.compile(r"a++b").search, "a".__mul__)


def grows_linearly(process: Callable[[str], object], make_text: MakeText) -> bool:
    """Noise only adds time, so the fastest run of each size counts."""

    def measure(count: int) -> float:
        text, started_at = make_text(count), time.thread_time()
        process(text)
        return time.thread_time() - started_at

    small, large = [measure(SMALL + ATTEMPTS)], []
    for attempt in range(ATTEMPTS):  # each has other texts, which no cache knows
        small.append(measure(SMALL + attempt))
        large.append(measure(LARGE + attempt))
        if min(large) <= MAX_GROWTH * min(small):
            return True
    return False
