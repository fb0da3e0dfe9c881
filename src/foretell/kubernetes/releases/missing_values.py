"""Work out from a helm error which values a chart lacks.

Helm names the template and line that failed, so this searches that line for values:

    {{ .Values.db.host }}                  a nil pointer, because `db` is missing: `db.host`
    {{ required "a host" .Values.host }}   the chart refuses its values: `host`
    {{ .Values.key | b64enc }}             any other error: `key`, but only if CI sets it

These functions read the chart's files, so they run in the sandbox.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from foretell.kubernetes.ci_scripts.ci_commands import sets_value
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.failures import TemplateFailure
from foretell.kubernetes.helm.files.archives import read_loaded_files
from foretell.kubernetes.helm.files.data_files import is_data_file
from foretell.kubernetes.helm.templates.value_reads import ValuePath
from foretell.kubernetes.helm.value_uses import ChartTemplates, list_subcharts
from foretell.kubernetes.sources.problems import MissingValue, ValueOrigin
from foretell.text.nested import get_field

_VALUE = re.compile(r"\.Values((?>\)?\.\w++)++)")
"""Captures the path in `.Values.db.host`, and in `(.Values.db).host`."""
_REQUIRING_ACTION = re.compile(
    r"""
    \{\{ [^{}]{0,300}          # `{{ .Values.host | `, bounded to keep the search fast
    \brequired\b [^{}]{0,300}  # `required "a host" `
    """,
    re.VERBOSE,
)


def find_missing_values(
    chart: Chart, failure: TemplateFailure, values: Mapping[str, Any], ci_keys: Sequence[ValuePath]
) -> list[MissingValue]:
    """Return the values whose absence may have caused a failure.

    Args:
        values: The values of the failed render, including the chart's defaults.
        ci_keys: The values that CI passes with `--set`, and that have no placeholder yet.
    """
    files = read_loaded_files(chart.path)
    if failure.nil_path:
        return _find_nil_values(files, failure, ci_keys)

    unset = [path for path in ci_keys if get_field(values, *path) in (None, "")]
    required = _find_required_value(files, failure, values) if failure.is_refusal else None
    if required:
        from_ci = [path for path in unset if path[: len(required)] == required]  # it may be a map
        values_from_ci = [MissingValue(path, ValueOrigin.CI) for path in from_ci]
        return values_from_ci or [MissingValue(required, ValueOrigin.DECLARED)]

    suspects = _select_suspects(files, failure, unset)
    if not suspects and failure.is_refusal:  # the chart may refuse a default, such as `changeme`
        suspects = _select_suspects(files, failure, ci_keys)
    return [MissingValue(path, ValueOrigin.CI) for path in suspects]


def find_suspects(
    chart: Chart, failure: TemplateFailure, paths: Sequence[ValuePath]
) -> list[ValuePath]:
    """Return those of the values that may have caused a failure."""
    return _select_suspects(read_loaded_files(chart.path), failure, paths)


def _select_suspects(
    files: Mapping[str, bytes], failure: TemplateFailure, paths: Sequence[ValuePath]
) -> list[ValuePath]:
    if not failure.lines:  # values.schema.json has refused the values, and names their keys
        return [path for path in paths if not failure.schema_words.isdisjoint(path)]

    templates = ChartTemplates(files)
    suspects = set[ValuePath]()
    for name, line in failure.lines:
        if line is not None:
            suspects |= templates.find_read_in_line(name, line, paths)
    if not suspects:
        for name, _ in failure.lines:
            suspects |= templates.find_passed_on(name, paths)
    return sorted(suspects)


def _find_required_value(
    files: Mapping[str, bytes], failure: TemplateFailure, values: Mapping[str, Any]
) -> ValuePath | None:
    """Return the value that the failed line passes to `required`, and that `values` lack.

    Helm names the outermost template. If its line only includes a helper, the helpers are searched.
    """
    if not failure.lines:
        return None

    template, line = failure.lines[0]
    text = _read_line(files, template, line)
    only_calls_helper = "required" not in text and re.search(r"\b(?:include|template)\b", text)
    if only_calls_helper:
        helpers = (content for name, content in files.items() if name.startswith("templates/_"))
        text = b"\n".join(helpers).decode(errors="replace")

    for action in _REQUIRING_ACTION.findall(text):
        for path in _list_references(action, template):
            if get_field(values, *path) in (None, ""):
                return path
    return None


def _find_nil_values(
    files: Mapping[str, bytes],
    failure: TemplateFailure,
    ci_keys: Sequence[ValuePath],
) -> list[MissingValue]:
    """Return the values that would create the map from which a template has failed to read."""
    template, line = failure.lines[-1]  # the innermost template
    path = _add_subcharts(failure.nil_path, template)
    missing_map = path[:-1]

    from_ci = [key for key in ci_keys if key[: len(missing_map)] == missing_map]
    if from_ci:
        return [MissingValue(key, ValueOrigin.CI, lacks_map=True) for key in from_ci]

    text = _read_line(files, template, line)
    is_declared = "required" in text or _is_in_a_values_file(files, path)
    origin = ValueOrigin.DECLARED if is_declared else ValueOrigin.UNKNOWN
    siblings = (other for other in _list_references(text, template) if other[:-1] == missing_map)
    return [MissingValue(other, origin, lacks_map=True) for other in sorted({path, *siblings})]


def _is_in_a_values_file(files: Mapping[str, bytes], path: ValuePath) -> bool:
    """Return whether a file in the chart's directory, such as an example, sets a value."""
    return any(sets_value(files[name], path) for name in filter(is_data_file, files))


def _list_references(text: str, template: str) -> list[ValuePath]:
    paths = (tuple(re.findall(r"\w+", reference)) for reference in _VALUE.findall(text))
    return [_add_subcharts(path, template) for path in paths]


def _add_subcharts(path: ValuePath, template: str) -> ValuePath:
    """Translate a value's path in a subchart to its path in the outermost chart.

    >>> _add_subcharts(("port",), "charts/db/templates/service.yaml")
    ('db', 'port')
    """
    return path if path[0] == "global" else (*list_subcharts(template), *path)


def _read_line(files: Mapping[str, bytes], template: str, line: int | None) -> str:
    if line is None:
        return ""
    lines = files.get(template, b"").decode(errors="replace").split("\n")
    return lines[line - 1] if 1 <= line <= len(lines) else ""
