"""Render a chart with a placeholder for each value that it needs and that isn't in git.

Many charts leave some values to `helm --set` in a CI job. A plan first renders the chart without
them, because a default is a better guess than a placeholder. Only if helm fails, the plan looks for
the value that the failing template lacks, adds a placeholder, and tries again:

    {{ .Values.key | b64enc }}             CI has `--set key=$KEY`: an assumption
    {{ required "a host" .Values.host }}   nothing sets it: an error, if the change adds the line

Each placeholder is reported as a render problem. `gitops/diagnostics/` compares the render
problems of both sides.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from foretell.kubernetes.diff.releases import HELM
from foretell.kubernetes.helm.archives import read_loaded_files
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.data_files import is_data_file
from foretell.kubernetes.helm.failures import TemplateFailure
from foretell.kubernetes.helm.render import ChartError, HelmOutput
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.helm.value_reads import ValuePath
from foretell.kubernetes.helm.value_uses import ChartTemplates, list_subcharts
from foretell.kubernetes.helm.values import merge_values
from foretell.kubernetes.releases.ci_commands import may_set_in_file, sets_value
from foretell.kubernetes.sources.problems import (
    MissingValue,
    RenderProblem,
    UnsetValue,
    ValueOrigin,
    make_placeholder_problem,
)
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import PLACEHOLDER_PREFIX, GitPath, Release
from foretell.reasons import Reason
from foretell.text.nested import get_field
from foretell.text.wording import join_names

_MAX_PLACEHOLDERS = 100
_VALUE = re.compile(r"\.Values((?>\.\w++)++)")
_REQUIRING_ACTION = re.compile(r"\{\{[^{}]{0,300}\brequired\b[^{}]{0,300}")


@dataclass(frozen=True, slots=True)
class ChartRender:
    """The result of rendering a chart.

    Attributes:
        inputs: The inputs, with the placeholders.
        output: None if the chart fails in a way that a placeholder may have caused.
        problems: One for each placeholder, and one for such a failure.
    """

    inputs: HelmInputs
    output: HelmOutput | None
    problems: tuple[RenderProblem, ...]


async def render_with_placeholders(
    context: RenderContext, release: Release, inputs: HelmInputs, ci_keys: Sequence[ValuePath]
) -> ChartRender:
    """Render a chart, with as few placeholders as possible.

    Args:
        ci_keys: The values that CI passes with `--set`, and that the inventory doesn't set.

    Raises:
        ChartError: The chart fails, and no placeholder has caused that.
    """
    return await _PlaceholderSearch(context, release, inputs, ci_keys).run()


class _PlaceholderSearch:
    """Adds placeholders until the chart renders, and then removes those that were needless."""

    def __init__(
        self,
        context: RenderContext,
        release: Release,
        inputs: HelmInputs,
        ci_keys: Sequence[ValuePath],
    ) -> None:
        self._context = context
        self._release = release
        self._inputs = inputs
        self._ci_keys = ci_keys
        self._problems: dict[ValuePath, RenderProblem] = {}
        self._added_together: list[ValuePath] = []

    async def run(self) -> ChartRender:
        for path in self._context.assumed_values:
            if path in self._ci_keys:
                self._add(MissingValue(path, ValueOrigin.CI), "the other revision needs it")

        previous_message = None
        previous_paths: list[ValuePath] = []
        while True:
            try:
                output = await self._context.run_helm(self._make_inputs(self._problems))
            except ChartError as error:
                if self._context.base is None:
                    raise
                if error.message == previous_message and not error.failure.is_refusal:
                    # The last placeholders haven't changed the error, so they aren't its cause.
                    return await self._explain_failure(error, previous_paths)

                previous_message = error.message
                previous_paths = list(self._problems)
                if not await self._add_missing_values(error):
                    return await self._explain_failure(error, previous_paths)
            else:
                return await self._remove_needless(output)

    def _make_inputs(self, paths: Iterable[ValuePath]) -> HelmInputs:
        values = self._inputs.values
        for path in paths:
            values = merge_values(values, _make_placeholder(path))
        return replace(self._inputs, values=values)

    def _add(self, value: MissingValue, error: str) -> None:
        is_from_ci = value.origin is ValueOrigin.CI
        self._problems[value.path] = make_placeholder_problem(error, value, is_expected=is_from_ci)

    async def _add_missing_values(self, error: ChartError) -> bool:
        """Add placeholders for the values that an error may be about. Return False if none is."""
        # No controller passes a value with `--set`, but a job that runs helm may.
        is_missing_for_controller = error.failure.nil_path and self._release.deployer_rules != HELM
        if is_missing_for_controller or len(self._problems) >= _MAX_PLACEHOLDERS:
            return False

        inputs = self._make_inputs(self._problems)
        values = await self._context.tools.isolation.run(
            _find_missing_values,
            inputs.chart,
            error.failure,
            inputs.computed_values,
            [path for path in self._ci_keys if path not in self._problems],
        )
        new_values = [value for value in values if value.path not in self._problems]
        del new_values[_MAX_PLACEHOLDERS - len(self._problems) :]  # each one can cost a run of helm
        for value in new_values:
            if value.origin is ValueOrigin.UNKNOWN and await self._may_be_in_ci_file(value.path):
                value = replace(value, origin=ValueOrigin.DECLARED)
            self._add(value, error.message)
        if len(new_values) > 1 and new_values[0].origin is ValueOrigin.CI:
            self._added_together += [value.path for value in new_values]
        return bool(new_values)

    async def _may_be_in_ci_file(self, path: ValuePath) -> bool:
        location = self._release.chart
        if not (self._release.is_installed_by_ci and isinstance(location, GitPath)):
            return False

        chart_name = self._inputs.chart.info.name
        return await self._context.tools.isolation.run(
            may_set_in_file, self._context.root, location.path, chart_name, path
        )

    async def _remove_needless(self, output: HelmOutput) -> ChartRender:
        """Of several placeholders that were added for one error, keep only the needed ones."""
        for path in self._added_together:
            others = [other for other in self._problems if other != path]
            with suppress(ChartError):
                output = await self._context.run_helm(self._make_inputs(others))
                del self._problems[path]
        return ChartRender(
            self._make_inputs(self._problems), output, tuple(self._problems.values())
        )

    async def _explain_failure(self, error: ChartError, paths: Sequence[ValuePath]) -> ChartRender:
        """Raise the error, unless the placeholder for one of these values may have caused it."""
        if not paths:
            raise error

        suspects = await self._context.tools.isolation.run(
            _find_suspects, self._inputs.chart, error.failure, paths
        )
        if not suspects:
            raise error

        names = join_names([".".join(path) for path in suspects])
        first = self._problems[suspects[0]]
        # Unless CI is known to pass the value, the chart's demand for it is the better explanation.
        cause = f"Without it: {first.message}" if first.is_error else f"With it: {error.message}"
        failure = RenderProblem(
            f"the chart fails with a placeholder for {names}. {cause}. To plan it, set that value "
            "in the inventory",
            Reason.HIDDEN_VALUE,
            cause=UnsetValue() if first.is_error else None,
        )
        return ChartRender(
            self._make_inputs(self._problems), None, (*self._problems.values(), failure)
        )


def _make_placeholder(path: ValuePath) -> dict[str, Any]:
    """Return values with a placeholder at this path. A switch stays off."""
    value: Any = PLACEHOLDER_PREFIX + "-".join(path).lower().replace("_", "-")
    if path[-1].lower().endswith(("enabled", "enable", "create")):
        value = False
    for key in reversed(path):
        value = {key: value}
    return dict(value)


# The functions below read the chart's files, so they run in the sandbox.


def _find_missing_values(
    chart: Chart, failure: TemplateFailure, values: Mapping[str, Any], ci_keys: Sequence[ValuePath]
) -> list[MissingValue]:
    """Return the values whose absence may have caused a failure."""
    files = read_loaded_files(chart.path)
    if failure.nil_path:
        return _find_nil_values(files, failure, ci_keys)

    unset = [path for path in ci_keys if get_field(values, *path) in (None, "")]
    required = _find_required_value(files, failure, values) if failure.is_refusal else None
    if required:
        origin = ValueOrigin.CI if required in unset else ValueOrigin.DECLARED
        return [MissingValue(required, origin)]

    suspects = _select_suspects(files, failure, unset)
    if not suspects and failure.is_refusal:  # the chart may refuse a default, such as `changeme`
        suspects = _select_suspects(files, failure, ci_keys)
    return [MissingValue(path, ValueOrigin.CI) for path in suspects]


def _find_suspects(
    chart: Chart, failure: TemplateFailure, paths: Sequence[ValuePath]
) -> list[ValuePath]:
    return _select_suspects(read_loaded_files(chart.path), failure, paths)


def _select_suspects(
    files: Mapping[str, bytes], failure: TemplateFailure, paths: Sequence[ValuePath]
) -> list[ValuePath]:
    """Return those of the values that may have caused a failure."""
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
    if "required" not in text and re.search(r"\b(?:include|template)\b", text):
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
    template, line = failure.lines[-1]
    path = _add_subcharts(failure.nil_path, template)

    from_ci = [key for key in ci_keys if key[: len(path) - 1] == path[:-1]]
    if from_ci:
        return [MissingValue(key, ValueOrigin.CI) for key in from_ci]

    text = _read_line(files, template, line)
    is_declared = "required" in text or _is_in_a_values_file(files, path)
    origin = ValueOrigin.DECLARED if is_declared else ValueOrigin.UNKNOWN
    siblings = (other for other in _list_references(text, template) if other[:-1] == path[:-1])
    return [MissingValue(other, origin) for other in sorted({path, *siblings})]


def _is_in_a_values_file(files: Mapping[str, bytes], path: ValuePath) -> bool:
    """Return whether a file in the chart's directory, such as an example, sets a value."""
    return any(sets_value(files[name], path) for name in filter(is_data_file, files))


def _list_references(text: str, template: str) -> list[ValuePath]:
    paths = (tuple(reference.split(".")[1:]) for reference in _VALUE.findall(text))
    return [_add_subcharts(path, template) for path in paths]


def _add_subcharts(path: ValuePath, template: str) -> ValuePath:
    """Return a path that a template reads as the user of the outermost chart writes it."""
    return path if path[0] == "global" else (*list_subcharts(template), *path)


def _read_line(files: Mapping[str, bytes], template: str, line: int | None) -> str:
    if line is None:
        return ""
    lines = files.get(template, b"").decode(errors="replace").split("\n")
    return "".join(lines[line - 1 : line])
