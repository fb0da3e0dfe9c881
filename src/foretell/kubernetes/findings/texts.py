"""Checks for the texts inside objects: configuration files, arguments and variables."""

import ast
import json
import re
import tomllib
import warnings
from collections.abc import Callable, Iterator, Mapping

import yaml

from foretell.kubernetes.findings.cluster import RawFinding, Transition
from foretell.model.finding import Check, Severity
from foretell.text.nested import find_by_pointer, get_at

_TEMPLATE = re.compile(r"\{\{[^{}\n]*+\}\}|\{%[^{}\n]*+\}|\$\{[^{}\n]*+\}|<%[^<>\n]*+>")
_TEMPLATE_LINE = re.compile(rf"^[ \t]*+(?:{_TEMPLATE.pattern})[ \t]*+$", re.MULTILINE)
_VARIABLE = re.compile(rf"{_TEMPLATE.pattern}|\$[A-Z_]\w*+")
_LINE_NUMBER = re.compile(r"\bline (\d++)")


def _parse_yaml(text: str) -> None:
    """Read only the syntax, because a program may have tags of its own, such as `!include`."""
    anchors = set()
    for event in yaml.parse(text, yaml.CSafeLoader):
        if isinstance(event, yaml.AliasEvent) and event.anchor not in anchors:
            raise ValueError(f"unknown anchor{event.start_mark}")
        anchors.add(getattr(event, "anchor", None))


def _parse_python(text: str) -> None:
    with warnings.catch_warnings(action="ignore"):  # they would print the file's lines
        ast.parse(text)


_PARSERS: Mapping[str, Callable[[str], object]] = {
    "YAML": _parse_yaml,
    "JSON": json.loads,
    "TOML": tomllib.loads,
    "Python": _parse_python,
}
_FORMATS = {"yaml": "YAML", "yml": "YAML", "json": "JSON", "toml": "TOML", "py": "Python"}
_STRICT_FORMATS = ("YAML", "TOML")
"""Many programs take JSON with comments, and a newer Python has more syntax."""


def check_embedded_files(cluster: Transition) -> Iterator[RawFinding]:
    """Find files in a ConfigMap that parsed before, and no longer do."""
    for old, item in cluster.list_written():
        if old is None or item.identity.group_kind != ("", "ConfigMap"):
            continue
        for path in find_by_pointer(item.value, "/data/*"):
            before, after = get_at(old.value, path), get_at(item.value, path)
            if before == after or not (isinstance(before, str) and isinstance(after, str)):
                continue
            named = _FORMATS.get(str(path[-1]).rpartition(".")[2])
            language = named or ("JSON" if before.lstrip().startswith("{") else "")
            if not language or (line := _find_error(after, language)) is None:
                continue
            if _find_error(before, language) is None:
                severity = Severity.BREAKS if named in _STRICT_FORMATS else Severity.NOTE
                message = f"{item}: `{path[-1]}` is no longer valid {language}"
                message += f", at its line {line}" if line else ""
                yield item.report(severity, Check.INVALID_FILE, path, message)


def _find_error(text: str, language: str) -> str | None:
    """Return the line of a syntax error, "" if that is unknown, or None if there is no error.

    A program may fill in a template or a variable first. A parser's message may quote a secret.
    """
    filled = _VARIABLE.sub("0", _TEMPLATE_LINE.sub("", text))
    lines = []
    for variant in dict.fromkeys((text, filled)):
        try:
            _PARSERS[language](variant)
        except (ValueError, SyntaxError, yaml.YAMLError) as error:
            lines = _LINE_NUMBER.findall(str(error))
        except (RecursionError, MemoryError):
            return None
        else:
            return None
    return lines[-1] if lines else ""
