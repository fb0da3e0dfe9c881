"""Find the `{{ … }}` actions that query the cluster with `lookup` or `.Capabilities`.

A plan renders without a cluster, so the diff may not show the effect of a new query.
`has_new_queries` in deployers/chart_versions.py detects that by comparing two revisions. A
condition on the time counts too, because it can be false in the plan and true in the deployment.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from foretell.kubernetes.helm.templates.actions import ACTION, CLOCK_FUNCTIONS
from foretell.model.digest import digest
from foretell.text.nested import find_strings

_QUERY = re.compile(rb"(?<![.$\w])lookup\b|\bCapabilities\b")
_CLOCK = re.compile(rb"(?<![.$\w])(?:%b)\b" % CLOCK_FUNCTIONS)
_CONDITION = re.compile(rb"(?<![.$\w])(?:if|ternary|eq|ne|[gl][te])\b|\.(?:After|Before)\b")
_VARIABLE = re.compile(rb"\$\w++")
_STRING = re.compile(rb'"(?>[^"\\\n]|\\.)*+"|`[^`]*+`')
_DEFINITION = re.compile(rb'define(?<!\wdefine)\s++"([^"\n]{1,200}+)"')
"""The lookbehind replaces a leading word boundary, which would slow the search down."""
_HELPER_CALL = re.compile(rb'\b(?:include|template)\s++"([^"\n]{1,200}+)"')


def find_queries(content: bytes, helpers: frozenset[bytes] = frozenset()) -> Iterator[str]:
    """Yield each action that queries the cluster, tests the time or calls one of `helpers`.

    >>> list(find_queries(b'{{- if  lookup "v1" "Secret" "shop" "db" }}'))
    ['if lookup "v1" "Secret" "shop" "db"']
    >>> list(find_queries(b'{{ if gt (date "2006" .Release.Time) "2030" }}{{ .Values.date }}'))
    ['if gt (date "2006" .Release.Time) "2030"']
    """

    def has_query(code: bytes) -> bool:
        return bool(_QUERY.search(code) or helpers.intersection(_HELPER_CALL.findall(code)))

    # Search only the actions, and not megabytes of CRDs around them.
    actions = [action.strip(b"{- \t\r\n") for action in ACTION.findall(content)]
    all_code = b"\n".join(actions)
    if not (has_query(all_code) or _CLOCK.search(all_code)):
        return

    time_conditions = set(_find_time_conditions(actions))
    for code in actions:
        if (has_query(code) or code in time_conditions) and not code.startswith(b"/*"):
            yield " ".join(code.decode(errors="replace").split())


def _find_time_conditions(actions: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the conditions on the time, or on a variable that an earlier action derives from it."""
    time_variables = set[bytes]()
    for action in actions:
        code = _STRING.sub(b"", action)
        if not (_CLOCK.search(code) or time_variables.intersection(_VARIABLE.findall(code))):
            continue
        if _CONDITION.search(code):
            yield action
        elif assigned := _VARIABLE.match(code):
            time_variables.add(assigned[0])


def find_value_queries(values: Mapping[str, Any]) -> tuple[str, ...]:
    """Return a digest of each query in the strings of values, which `tpl` would run."""
    templates = (text.encode(errors="replace") for text in find_strings(values) if "{{" in text)
    return tuple(digest("query", query) for text in templates for query in find_queries(text))


def find_querying_helpers(files: Mapping[str, bytes]) -> frozenset[bytes]:
    """Return the names of the `define` blocks that query the cluster, directly or indirectly."""
    pending = []
    callers = defaultdict[bytes, list[bytes]](list)
    for content in (content for path, content in files.items() if "templates/" in path):
        # Names and bodies alternate. A body extends to the next `define`.
        _, *parts = _DEFINITION.split(content)
        for name, body in zip(parts[::2], parts[1::2], strict=True):
            if any(find_queries(body)):
                pending.append(name)
            for called in _HELPER_CALL.findall(body):
                callers[called].append(name)

    helpers = set()
    while pending:
        name = pending.pop()
        helpers.add(name)
        pending += callers.pop(name, ())
    return frozenset(helpers)
