"""Normalize the messages of render and download errors, so that equal errors have equal text."""

import re

from foretell.errors import AgentError, AgentUnavailable, MachineFailure, VersionNotFound

_POSITION = re.compile(
    r"(?<=line )\d+|(?<=column )\d+|(?<=document )\d+"
    r"|(?<=/tmp)\w{8}\b"  # the random name of a temporary directory
    r"| at [0-9a-f]{12,}\b"  # a commit
    r"|(?:(?<=\.yaml)|(?<=\.yml)|(?<=\.tpl)|(?<=\.txt)|(?<=sonnet)):\d[\d:-]*"  # web.yaml:12:3
)


def strip_positions(message: str) -> str:
    """Remove line numbers, commits and temporary names, which may differ between equal errors.

    >>> strip_positions("error at (templates/web.yaml:12:3)")
    'error at (templates/web.yaml)'
    """
    return _POSITION.sub("", message)


def describe_fetch_error(error: AgentError, name: str) -> str:
    """Return one line on why `name` couldn't be downloaded, as the reason for an Unknown result.

    Reraises VersionNotFound and MachineFailure, which must be reported as errors instead.
    """
    if isinstance(error, VersionNotFound | MachineFailure):
        raise error
    message = error.message.partition("\n")[0]
    if isinstance(error, AgentUnavailable):
        # Keep only the cause, so that reports merge the failures of one host.
        return f"cannot fetch {name}: {message.rpartition(': ')[2]}"
    return message
