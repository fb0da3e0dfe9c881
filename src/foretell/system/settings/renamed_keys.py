"""Read settings under their former names, and warn about each one."""

import logging
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any, Final

_NEW_NAMES: Final = {
    "approval_days": "approval_ttl",
    "download_programs": "download_tools",
    "program_channel": "tool_channel",
}


def replace_old_names(
    values: Mapping[str, Any], format_key: Callable[[str], str]
) -> dict[str, Any]:
    """Return the values with each old key renamed. If both keys are set, the new one wins.

    Args:
        values: Environment variables, or the content of a settings file.
        format_key: Returns the key in `values` for the name of a setting.
    """
    renamed = dict(values)
    for old_name, new_name in _NEW_NAMES.items():
        old_key = format_key(old_name)
        new_key = format_key(new_name)
        value = renamed.pop(old_key, "")
        if value == "":
            continue

        _warn_once(old_key, new_key)
        if renamed.get(new_key, "") == "":
            # A number of days becomes a duration: `approval_days: 7` is `approval_ttl: 7d`.
            renamed[new_key] = f"{value}d" if old_name.endswith("_days") else value
    return renamed


@cache
def _warn_once(old_key: str, new_key: str) -> None:
    logging.getLogger(__name__).warning("warning: %s is deprecated: use %s", old_key, new_key)
