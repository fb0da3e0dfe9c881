"""Interpret the text with which a version manager's file requests a version.

    1.5.7, 1.5, prefix:1.5    that version, or the newest release of that series
    ~> 1.5.0                  the newest release that meets the constraint (tenv)
    latest:^1.5, min:^1.5     the newest or oldest match of a regex (tfenv, tofuenv and tenv)
    latest:1.5                the newest release that starts with that text (asdf)
    latest-pre                the newest version, even a prerelease (tenv)
    latest-allowed            the newest release that meets `required_version`
    min-required              exactly the oldest version that `required_version` allows
    latest, latest-stable, system     any version

Any other text is `UNSUPPORTED`. It names an executable (`path:`), or needs a download (`ref:`,
`sub-1:latest`) or the manager's own settings (an alias, a template).

A pull request can write any text, or link the file to another one. So a supported request has only
numbers, operators and the keywords above, which are safe to show. A regex runs in linear time.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from foretell.terraform.names import FULL_VERSION, VERSION_PREFIX
from foretell.terraform.versions.constraints import find_oldest_allowed, join_constraints, satisfies
from foretell.text.patterns import make_matcher

type VersionFilter = Callable[[str], bool]

UNSUPPORTED: Final = "(unsupported request)"
MIN_REQUIRED: Final = "min-required"
LATEST_ALLOWED: Final = "latest-allowed"
_LATEST_PRERELEASE: Final = "latest-pre"
_ANY_VERSION: Final = ("latest", "latest-stable", "system")
_MAX_LENGTH: Final = 100
_PRERELEASE_NAME: Final = re.compile(r"alpha|beta|rc")
_REGEX: Final = re.compile(r"(?:latest|min):(?:[-0-9.,^$*+?|(){}\[\]]|\\d?|alpha|beta|rc)+")
_BASIC_OPERATOR: Final = re.compile(r"\\([+?|(){}])")
"""An operator as `grep` writes it, which tfenv and tofuenv run. tenv has no backslash there."""
_TEXT_PREFIX: Final = re.compile(r"latest:([0-9.]+)")


def normalize_request(text: str) -> str | None:
    """Return a request as it's shown and approved, or None if it allows any version.

    >>> [normalize_request(text) for text in ("v1.5.7", "~>1.5.0", "system", "path:./bin")]
    ['1.5.7', '~> 1.5.0', None, '(unsupported request)']
    """
    text = text.strip()
    if text in _ANY_VERSION:
        return None
    if len(text) > _MAX_LENGTH:
        return UNSUPPORTED
    if text in (MIN_REQUIRED, LATEST_ALLOWED, _LATEST_PRERELEASE):
        return text

    number = text.removeprefix("prefix:").removeprefix("v")
    if is_number(number):
        return number
    if _REGEX.fullmatch(text):
        with suppress(ValueError):
            _make_regex_filter(text)
            return text
    return join_constraints([text]) or UNSUPPORTED


def is_number(request: str) -> bool:
    """Return whether a request is a version, or its first one or two numbers."""
    return bool(FULL_VERSION.fullmatch(request) or VERSION_PREFIX.fullmatch(request))


def make_filter(request: str, *, required: str, is_for_asdf: bool) -> VersionFilter:
    """Return a test of whether a version fits a result of `normalize_request`.

    Args:
        required: The stack's `required_version`.
        is_for_asdf: Whether the request is in a file in which `latest:1.5` isn't a regex.
    """
    if request in (UNSUPPORTED, _LATEST_PRERELEASE):
        return lambda _: request != UNSUPPORTED
    if request == MIN_REQUIRED:
        # tenv would also run a newer version that is installed, but tfenv and tofuenv wouldn't.
        return lambda version: not required or version == find_oldest_allowed(required)
    if is_number(request):
        return lambda version: version == request or _is_release_of(f"{request}.", version)
    if is_for_asdf and (match := _TEXT_PREFIX.fullmatch(request)):
        return partial(_is_release_of, match[1])
    if _REGEX.fullmatch(request):
        return _make_regex_filter(request)

    constraint = required if request == LATEST_ALLOWED else request
    return lambda version: _is_release(version) and satisfies(version, constraint)


def prefers_oldest(request: str) -> bool:
    """Return whether the oldest version that fits is selected, instead of the newest."""
    return request.startswith("min:")


def _make_regex_filter(request: str) -> VersionFilter:
    """Raises ValueError for an invalid regex. As in tfenv, a prerelease must be named to match."""
    pattern = request.partition(":")[2]
    matches = make_matcher(_BASIC_OPERATOR.sub(r"\1", pattern))
    if _PRERELEASE_NAME.search(pattern):
        return matches
    return lambda version: _is_release(version) and matches(version)


def _is_release_of(prefix: str, version: str) -> bool:
    return version.startswith(prefix) and _is_release(version)


def _is_release(version: str) -> bool:
    return "-" not in version
