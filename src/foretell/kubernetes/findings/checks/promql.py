"""Check the PromQL in alerting and recording rules.

Loki and VictoriaMetrics use the same rule format with other query languages, and the parser
(`promql_parser`, written in Rust) differs slightly from Prometheus. So a query is skipped if it
looks like another language, and an error is only a note if another dialect may accept the query.
"""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from foretell.errors import InvalidRequest
from foretell.kubernetes.findings.cluster import ClusterObject, RawFinding
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Severity
from foretell.prose import compose
from foretell.secrets.masking import MASK, Secrets
from foretell.text.nested import FieldPath, find_by_pointer, get_at, get_map
from foretell.text.patterns import make_matcher
from foretell.text.wording import shorten
from foretell.text.yaml import load_documents

_RULE_KINDS = ("PrometheusRule", "AlertingRule", "Rules", "ClusterRules", "GlobalRules")
_MAX_QUERY_LENGTH = 4000
"""Longer queries are skipped, because the parser takes quadratic time."""
_MAX_ERROR_LENGTH = 100
_STRING_OR_COMMENT = re.compile(
    r'"(?>[^"\\\n]|\\.)*+"?'  # "string"
    r"|'(?>[^'\\\n]|\\.)*+'?"  # 'string'
    r"|`[^`]*+`?"  # `raw string`
    r"|#.*+"
)
_NOT_PROMQL = re.compile(
    r"\$\{|\{\{|<<"  # a variable or a template
    r"|\||\}\s*+![=~]\s*+\""  # Loki's LogQL: `{app="api"} |= "error"`, `{app="api"} != "ok"`
    r"|\b(?:default|if|ifnot|keep_metric_names|limit|WITH)\b"  # VictoriaMetrics' MetricsQL
)
_NONEMPTY_STRING = '"a"'
_DIGIT_SEPARATOR = re.compile(r"(?<=\d)_(?=\d)")
_DIALECT_ERRORS = ("unknown function", "type", "inside brackets", "only allowed", "BOOL modifier")
"""Errors for what VictoriaMetrics, or another version of Prometheus, accepts."""


class _Rule(NamedTuple):
    path: FieldPath
    name: str
    query: str


def check_queries(cluster: Transition) -> Iterator[RawFinding]:
    """Find new and edited rules whose query doesn't parse.

        - alert: Down
          expr: up{job="api" == 0  # lacks the closing brace

    Prometheus then loads none of the rules in that object.
    """
    for old, new in cluster.list_written():
        old_rules = list(_list_rules(old)) if old else []
        old_queries = {rule.query for rule in old_rules}
        for rule in _list_rules(new):
            if rule.query in old_queries:
                continue
            error = _find_error(rule.query)
            if not error:
                continue
            old_versions = (old_rule for old_rule in old_rules if old_rule.name == rule.name)
            was_invalid = any(_find_error(old_rule.query) for old_rule in old_versions)
            if not was_invalid:
                yield _report(new, rule, error, cluster.secrets)


def _report(resource: ClusterObject, rule: _Rule, error: str, secrets: Secrets) -> RawFinding:
    may_be_for_other_tool = resource.identity.kind == "ConfigMap"
    may_be_dialect = any(fragment in error for fragment in _DIALECT_ERRORS)
    severity = Severity.NOTE if may_be_for_other_tool or may_be_dialect else Severity.BREAKS

    # An error can quote a secret in an altered form, so report that of the masked query.
    # Unlike the mask, a word is valid in a name or a regular expression, and adds no error.
    masked_query = secrets.mask_text(rule.query).replace(MASK, "masked")
    masked_error = _find_error(masked_query) or "syntax error"
    reason = shorten(secrets.mask_text(masked_error), _MAX_ERROR_LENGTH)
    message = compose(t"{resource}: the query of `{rule.name}` isn't valid PromQL: {reason}")
    return resource.report(severity, Check.INVALID_QUERY, rule.path, message)


def _list_rules(resource: ClusterObject) -> Iterator[_Rule]:
    if "monitoring" in resource.identity.group and resource.identity.kind in _RULE_KINDS:
        for rule in _read_groups(resource.value.get("spec")):
            yield rule._replace(path=("spec", *rule.path))
    elif resource.identity.group_kind == ("", "ConfigMap"):
        for key, text in get_map(resource.value, "data").items():
            if isinstance(text, str) and "groups:" in text and "expr:" in text:
                yield from _read_rule_file(key, text)


def _read_rule_file(key: str, text: str) -> Iterator[_Rule]:
    with suppress(InvalidRequest):  # invalid YAML is left to `check_embedded_files`
        for document in load_documents(text, source=key):
            for rule in _read_groups(document.value):
                yield rule._replace(path=("data", key))


def _read_groups(document: object) -> Iterator[_Rule]:
    for path in find_by_pointer(document, "/groups/*/rules/*/expr"):
        rule = get_at(document, path[:-1])
        name = str(rule.get("alert") or rule.get("record"))
        if rule["expr"]:
            yield _Rule(path, name, str(rule["expr"]))


def _find_error(query: str) -> str | None:
    """Return why Prometheus refuses a query, or None if it's valid or can't be checked."""
    import promql_parser  # most plans don't need it

    if len(query) > _MAX_QUERY_LENGTH:
        return None
    without_strings = _STRING_OR_COMMENT.sub('""', query)
    if _NOT_PROMQL.search(without_strings):
        return None

    # Unlike Prometheus, the parser supports neither raw strings nor numbers such as `1_000`.
    query = _STRING_OR_COMMENT.sub(_replace_raw_string, query)
    query = _DIGIT_SEPARATOR.sub("", query)
    try:
        promql_parser.parse(query)
    except ValueError as error:
        if _is_about_valid_regex(error):
            return None
        return str(error).replace("invalid promql query", "syntax error").replace("`", "'")
    return None


def _replace_raw_string(match: re.Match[str]) -> str:
    text = match.group()
    return _NONEMPTY_STRING if text.startswith("`") and text.endswith("`") else text


def _is_about_valid_regex(error: ValueError) -> bool:
    r"""Return whether Rust refused a regular expression that Prometheus accepts, like `[\w-.]+`."""
    _, separator, pattern = str(error).partition("illegal regex for ")
    if not separator:
        return False
    try:
        return make_matcher(pattern) is not None
    except ValueError:
        return False
