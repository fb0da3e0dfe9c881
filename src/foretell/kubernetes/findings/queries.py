"""Check the PromQL in alerting and recording rules."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, NamedTuple

from foretell.errors import InvalidRequest
from foretell.kubernetes.findings.cluster import ClusterObject, RawFinding, Transition
from foretell.model.finding import Check, Severity
from foretell.text.nested import FieldPath, find_by_pointer, get_at, get_map
from foretell.text.patterns import make_matcher
from foretell.text.wording import shorten
from foretell.text.yaml import load_documents

_RULE_KINDS = ("PrometheusRule", "AlertingRule", "Rules", "ClusterRules", "GlobalRules")
_MAX_LENGTH = 4000
"""The parser takes quadratic time."""
_STRING_OR_COMMENT = re.compile(r""""(?>[^"\\\n]|\\.)*+"?|'(?>[^'\\\n]|\\.)*+'?|`[^`]*+`?|#.*+""")
_NOT_PROMQL = re.compile(
    r"\$\{|\{\{|<<|\||\}\s*+![=~]\s*+\"|\b(?:default|if|ifnot|keep_metric_names|limit|WITH)\b"
)
"""A variable or a template, a pipeline of Loki's LogQL, or a keyword of MetricsQL."""
_DIGIT_SEPARATOR = re.compile(r"(?<=\d)_(?=\d)")
_VALID_IN_DIALECTS = re.compile("unknown function|type|inside brackets|only allowed|BOOL modifier")
"""Errors for what VictoriaMetrics, or another version of Prometheus, accepts."""


class _Rule(NamedTuple):
    path: FieldPath
    name: str
    query: str


def check_queries(cluster: Transition) -> Iterator[RawFinding]:
    """Find new and edited rules whose query doesn't parse."""
    for old, item in cluster.list_written():
        current = list(_list_rules(old)) if old else []
        known = {rule.query for rule in current}
        for rule in (rule for rule in _list_rules(item) if rule.query not in known):
            error = _find_error(rule.query)
            if not error or any(x.name == rule.name and _find_error(x.query) for x in current):
                continue
            # Any program may read a ConfigMap.
            is_certain = item.identity.group and not _VALID_IN_DIALECTS.search(error)
            severity = Severity.BREAKS if is_certain else Severity.NOTE
            reason = shorten(cluster.secrets.mask_text(error), 100)
            message = f"{item}: the query of `{rule.name}` isn't valid PromQL: {reason}"
            yield item.report(severity, Check.INVALID_QUERY, rule.path, message)


def _list_rules(item: ClusterObject) -> Iterator[_Rule]:
    if "monitoring" in item.identity.group and item.identity.kind in _RULE_KINDS:
        for rule in _read_groups(item.value.get("spec")):
            yield rule._replace(path=("spec", *rule.path))
    elif item.identity.group_kind == ("", "ConfigMap"):
        for key, text in get_map(item.value, "data").items():
            if isinstance(text, str) and "groups:" in text and "expr:" in text:
                with suppress(InvalidRequest):  # `check_embedded_files` reports that
                    for document in load_documents(text, source=key):
                        rules = _read_groups(document.value)
                        yield from (rule._replace(path=("data", key)) for rule in rules)


def _read_groups(value: Any) -> Iterator[_Rule]:
    for path in find_by_pointer(value, "/groups/*/rules/*/expr"):
        rule = get_at(value, path[:-1])
        yield _Rule(path, str(rule.get("alert") or rule.get("record")), str(rule["expr"] or 0))


def _find_error(query: str) -> str:
    """Return why Prometheus refuses a query, or ""."""
    import promql_parser  # most plans don't need it

    if len(query) > _MAX_LENGTH or _NOT_PROMQL.search(_STRING_OR_COMMENT.sub('""', query)):
        return ""
    # The parser lacks raw strings and digit separators, and has Rust's regular expressions.
    query = _STRING_OR_COMMENT.sub(lambda x: '"a"' if x[0][0] == x[0][-1] == "`" else x[0], query)
    try:
        promql_parser.parse(_DIGIT_SEPARATOR.sub("", query))
    except ValueError as error:
        _, is_regex, pattern = str(error).partition("illegal regex for ")
        with suppress(ValueError):
            if is_regex and make_matcher(pattern) is not None:
                return ""
        return str(error).replace("invalid promql query", "syntax error").replace("`", "'")
    return ""
