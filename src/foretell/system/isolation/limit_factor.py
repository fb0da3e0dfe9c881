"""The environment variable that raises the limits on the time and memory of one render or step.

It describes the machine, so it isn't in the inventory, which a repository can edit. It also isn't
in the settings file: a plug-in starts its tools without Foretell's settings.
"""

import os
from collections.abc import Mapping
from typing import Final

VARIABLE: Final = "FORETELL_LIMIT_FACTOR"
MAX_FACTOR: Final = 100


def parse_limit_factor(environ: Mapping[str, str]) -> float | None:
    """Return the factor, or None if the variable is invalid.

    >>> [parse_limit_factor({VARIABLE: text}) for text in ("", " 2.5", "0", "nan", "2x")]
    [1.0, 2.5, None, None, None]
    """
    try:
        factor = float(environ.get(VARIABLE, "").strip() or 1)
    except ValueError:
        return None
    return factor if 1 <= factor <= MAX_FACTOR else None


def read_limit_factor() -> float:
    """Return the factor for this process. `read_settings` refuses an invalid one."""
    return parse_limit_factor(os.environ) or 1.0


def advise_higher_limit() -> str:
    """Return the advice that ends a message, such as `set FORETELL_LIMIT_FACTOR=2`."""
    return f"set {VARIABLE}={min(2 * read_limit_factor(), MAX_FACTOR):g}"
