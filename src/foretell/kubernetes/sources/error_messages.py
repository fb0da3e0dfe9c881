"""Normalize the messages of render and download errors, so that equal errors have equal text."""

import re

from foretell.errors import AgentError, AgentUnavailable, MachineFailure, VersionNotFound
from foretell.model.file_formats import is_renderer_code
from foretell.prose import Text

_POSITION = re.compile(
    r"(?<=line )\d+|(?<=column )\d+|(?<=document )\d+"
    r"|(?<=/tmp)\w{8}\b"  # the random name of a temporary directory
    r"| at [0-9a-f]{12,}\b"  # a commit
)
_POSITION_IN_FILE = re.compile(r"(?P<suffix>\.\w++):\d[\d:-]*")
"""Matches the end of `web.yaml:12:3`, but also of `example.com:8080`."""


def strip_positions(message: str) -> str:
    """Remove line numbers, commits and temporary names, which may differ between equal errors.

    >>> strip_positions("error at (templates/web.yaml:12:3)")
    'error at (templates/web.yaml)'
    >>> strip_positions("web.libsonnet:3:9-24 names example.com:8080")
    'web.libsonnet names example.com:8080'
    """
    return _POSITION_IN_FILE.sub(_strip_position_in_file, _POSITION.sub("", message))


def _strip_position_in_file(match: re.Match[str]) -> str:
    suffix = match["suffix"]
    is_file = suffix in (".yaml", ".yml", ".tpl", ".txt") or is_renderer_code(suffix)
    return suffix if is_file else match[0]


def describe_fetch_error(error: AgentError, name: str) -> Text | str:
    """Return one line on why `name` couldn't be downloaded, as the reason for an Unknown result.

    Reraises VersionNotFound and MachineFailure, which must be reported as errors instead.
    """
    if isinstance(error, VersionNotFound | MachineFailure):
        raise error
    message = error.message.partition("\n")[0]
    if isinstance(error, AgentUnavailable):
        # Keep only the cause, so that reports merge the failures of one host.
        return f"cannot fetch {name}: {message.rpartition(': ')[2]}"
    return error.text if message == error.message else message
