"""Parse and format durations such as `90s`, `1h30m` and `7d`, as Prometheus writes them."""

import re
from datetime import timedelta
from typing import Final

EXPECTED_DURATION: Final = "expected a duration such as 90s, 10m or 1h30m"
_DURATION: Final = re.compile(r"(?:(\d{1,4})d)?(?:(\d{1,4})h)?(?:(\d{1,5})m)?(?:(\d{1,6})s)?")


def parse_duration(value: object) -> timedelta | None:
    """Return the duration, or None if the value isn't a string in this format.

    >>> parse_duration("1h30m").total_seconds()
    5400.0
    >>> parse_duration("90") is None
    True
    """
    match = _DURATION.fullmatch(value) if isinstance(value, str) and value else None
    if match is None:
        return None

    days, hours, minutes, seconds = (int(group or 0) for group in match.groups())
    return timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds)


def format_duration(duration: timedelta) -> str:
    """Return the shortest text for a duration, rounded down to whole seconds.

    >>> format_duration(timedelta(minutes=90))
    '1h30m'
    """
    minutes, seconds = divmod(duration.seconds, 60)
    hours, minutes = divmod(minutes, 60)
    amounts = {"d": duration.days, "h": hours, "m": minutes, "s": seconds}
    return "".join(f"{amount}{unit}" for unit, amount in amounts.items() if amount) or "0s"
