"""Format a count with its noun."""


def pluralize(count: int, noun: str, *, thousands_separator: str = "") -> str:
    """Return `1 line` or `2 lines`. The noun must form its plural with `s`."""
    return f"{count:{thousands_separator}} {noun}{'' if count == 1 else 's'}"
