"""Check the syntax of configuration files that are embedded in ConfigMaps."""

import ast
import json
import re
import tomllib
import warnings
from collections.abc import Iterator
from enum import StrEnum

import yaml

from foretell.frozen import Frozen
from foretell.kubernetes.findings.cluster import RawFinding
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Severity
from foretell.prose import compose
from foretell.text.nested import find_by_pointer, get_at

_TEMPLATE = re.compile(r"\{\{[^{}\n]*+\}\}|\{%[^{}\n]*+\}|\$\{[^{}\n]*+\}|<%[^<>\n]*+>")
"""Matches `{{ a }}`, `{% a %}`, `${a}` and `<% a %>`."""
_TEMPLATE_LINE = re.compile(rf"^[ \t]*+(?:{_TEMPLATE.pattern})[ \t]*+$", re.MULTILINE)
_VARIABLE = re.compile(rf"{_TEMPLATE.pattern}|\$[A-Z_]\w*+")
_LINE_NUMBER = re.compile(r"\bline (\d++)")


class _Language(StrEnum):
    YAML = "YAML"
    JSON = "JSON"
    TOML = "TOML"
    PYTHON = "Python"


_LANGUAGE_BY_EXTENSION = {
    "yaml": _Language.YAML,
    "yml": _Language.YAML,
    "json": _Language.JSON,
    "toml": _Language.TOML,
    "py": _Language.PYTHON,
}
_STRICT_LANGUAGES = (_Language.YAML, _Language.TOML)
"""The others get a note: applications may accept comments in JSON, or run a newer Python."""


class _ParseFailure(Frozen):
    """A syntax error, without the parser's message, which may quote a secret."""

    line_number: str | None


def check_embedded_files(cluster: Transition) -> Iterator[RawFinding]:
    """Find files in a ConfigMap that parsed before, and no longer do.

        data:
          app.toml: a = on  # was `a = 1`

    The cluster accepts any text, so the error appears only when the application loads the file.
    """
    for old, new in cluster.list_written():
        if old is None or new.identity.group_kind != ("", "ConfigMap"):
            continue

        for path in find_by_pointer(new.value, "/data/*"):
            old_text = get_at(old.value, path)
            new_text = get_at(new.value, path)
            are_texts = isinstance(old_text, str) and isinstance(new_text, str)
            if not are_texts or old_text == new_text:
                continue

            file_name = str(path[-1])
            language = _detect_language(file_name, old_text)
            if language is None:
                continue

            failure = _find_syntax_error(new_text, language)
            if failure is None or _find_syntax_error(old_text, language):
                continue

            message = compose(t"{new}: `{file_name}` is no longer valid {language}")
            if failure.line_number:
                message += compose(t", at its line {failure.line_number}")
            severity = Severity.BREAKS if language in _STRICT_LANGUAGES else Severity.NOTE
            yield new.report(severity, Check.INVALID_FILE, path, message)


def _detect_language(file_name: str, text: str) -> _Language | None:
    _, _, extension = file_name.rpartition(".")
    if extension in _LANGUAGE_BY_EXTENSION:
        return _LANGUAGE_BY_EXTENSION[extension]
    return _Language.JSON if text.lstrip().startswith("{") else None


def _find_syntax_error(text: str, language: _Language) -> _ParseFailure | None:
    """Return an error if the text parses neither as it is, nor with its variables filled in.

    The application may expand the file first. So the second attempt reads `a = $PORT` as `a = 0`,
    and blanks lines such as `{% if b %}`.
    """
    filled = _VARIABLE.sub("0", _TEMPLATE_LINE.sub("", text))
    variants = [text] if filled == text else [text, filled]
    line_numbers = []
    for variant in variants:
        try:
            _parse(variant, language)
        except (ValueError, SyntaxError, yaml.YAMLError) as error:
            line_numbers = _LINE_NUMBER.findall(str(error))
        except RecursionError, MemoryError:
            return None  # a limit of our parser doesn't prove that the file is invalid
        else:
            return None

    # A YAML error gives the line of the enclosing block first, and that of the mistake last.
    return _ParseFailure(line_numbers[-1] if line_numbers else None)


def _parse(text: str, language: _Language) -> None:
    match language:
        case _Language.YAML:
            _parse_yaml(text)
        case _Language.JSON:
            json.loads(text)
        case _Language.TOML:
            tomllib.loads(text)
        case _Language.PYTHON:
            with warnings.catch_warnings(action="ignore"):  # they would print the file's lines
                ast.parse(text)


def _parse_yaml(text: str) -> None:
    """Check only the syntax and the aliases. Loading would refuse custom tags like `!include`."""
    anchors = set()
    for event in yaml.parse(text, yaml.CSafeLoader):
        if isinstance(event, yaml.AliasEvent) and event.anchor not in anchors:
            raise ValueError(f"unknown anchor{event.start_mark}")
        anchors.add(getattr(event, "anchor", None))
