"""Shorten the error messages of tools for an alert. They must be masked already.

Go programs such as helm and helmfile put each caller in front of an error, so its cause is last:

    failed to render [a.gotmpl]: executing "a" at <readFile "b">: error calling readFile: open b: …
"""

import re

from foretell.text.wording import shorten

_MAX_CAUSE_LENGTH = 200
_MAX_ERROR_LENGTH = 450
"""A comment cuts an alert after 500 characters."""
_CALLERS = re.compile(r"\A.*:\s++error calling \w++:\s++", re.DOTALL)
"""Matches up to the innermost function of a Go template that has returned the error."""


def find_last_cause(message: str) -> str:
    """Return the end of a long message, from the start of a clause.

    >>> find_last_cause("in a.yaml: " * 20 + "error calling readFile: open b: no such file")
    'open b: no such file'
    """
    if len(message) <= _MAX_CAUSE_LENGTH:
        return message
    cause = " ".join(_CALLERS.sub("", message).split())  # Helm 4 has a line for each call
    if len(cause) <= _MAX_CAUSE_LENGTH:
        return cause
    _, _, clauses = cause[-_MAX_CAUSE_LENGTH:].partition(": ")
    half = _MAX_CAUSE_LENGTH // 2
    return clauses or f"{cause.rpartition(': ')[2][:half]}…{cause[-half:]}"


def omit_callers(message: str) -> str:
    """Cut the middle of a very long chain of calls. Its start has the file and line.

    >>> omit_callers("a.yaml:3: " + "error calling include: " * 30 + "no region")[-28:]
    'error calling inc… no region'
    """
    line = " ".join(message.split())
    if len(line) <= _MAX_ERROR_LENGTH or not _CALLERS.match(line):
        return message
    cause = find_last_cause(line)
    return f"{shorten(line, _MAX_ERROR_LENGTH - len(cause))} {cause}"
