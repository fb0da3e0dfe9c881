"""Merge the Helm values of a helmfile's release.

Mirrors `generateValuesFiles` and `setFlags` in pkg/state (helmfile 1.5.2), except that a `set`
entry with a `file` keeps its position. Helm applies `--set-file` after the other options.
"""

import re
from collections.abc import Callable
from typing import Any

from foretell.kubernetes.helm.values import merge_values
from foretell.kubernetes.helmfile.placeholders import SECRET
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.set_values import escape_value, set_values


def merge_release_values(release: Fields, read_file: Callable[[str], bytes]) -> dict[str, Any]:
    """Merge `values`, `secrets`, `set` and `setString`. Later ones win.

    Args:
        release: The release, with the content of each values file in place of its name.
        read_file: Reads the `file` of a `set` entry.
    """
    values: dict[str, Any] = {}
    for layer in release.get_maps("values"):
        values = merge_values(values, dict(layer.value))

    # SOPS encrypts only the values, so the keys can be used with placeholders.
    for layer in release.get_maps("secrets"):
        secrets = {key: value for key, value in layer.value.items() if key != "sops"}
        values = merge_values(values, _replace_scalars(secrets))

    for key in ("set", "setString"):
        for entry in release.get_maps(key):
            _set_value(values, entry, read_file, force_string=key == "setString")
    return values


def _set_value(
    values: dict[str, Any], entry: Fields, read_file: Callable[[str], bytes], *, force_string: bool
) -> None:
    if value := entry.get_str("value"):
        text = _escape(value)
    elif file := entry.get_str("file"):
        text = escape_value(read_file(file).decode(errors="replace"))
        force_string = True
    elif items := entry.get_strs("values"):
        text = "{" + ",".join(map(_escape, items)) + "}"
    else:
        return

    assignment = f"{_escape(entry.get_str('name'))}={text}"
    set_values(values, assignment, entry.prefix.rstrip("."), force_string=force_string)


def _escape(text: str) -> str:
    """Escape as helmfile does for `--set`. It leaves backslashes as they are."""
    return re.sub(r"[{},]", r"\\\g<0>", text)


def _replace_scalars(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _replace_scalars(item) for key, item in value.items()}
    return list(map(_replace_scalars, value)) if isinstance(value, list) else SECRET
