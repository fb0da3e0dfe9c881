"""Render a chart with a placeholder for each value that it needs and that isn't in git.

Many charts leave some values to `helm --set` in a CI job. A plan first renders the chart without
them, because a default is a better guess than a placeholder. Only if helm fails, the plan looks for
the value that the failing template lacks, adds a placeholder, and tries again:

    {{ .Values.key | b64enc }}             CI has `--set key=$KEY`: an assumption
    {{ required "a host" .Values.host }}   nothing sets it: an error, if the change adds the line

Each placeholder is reported as a render problem. `source_agents/needed_values.py` compares those of
the base and the head, and can refuse one.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from foretell.frozen import Frozen, replace
from foretell.kubernetes.ci_scripts.ci_commands import may_set_in_file
from foretell.kubernetes.deployers.releases import HELM
from foretell.kubernetes.helm.render import ChartError, HelmOutput
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.helm.templates.value_reads import ValuePath
from foretell.kubernetes.helm.values import merge_values, nest_value
from foretell.kubernetes.releases.missing_values import find_missing_values, find_suspects
from foretell.kubernetes.sources.problems import (
    DeployCommand,
    MissingValue,
    PlaceholderFailed,
    RenderProblem,
    ValueOrigin,
    make_placeholder_problem,
)
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.set_values import (
    format_placeholder,
    is_named_like_switch,
    list_placeholders,
)
from foretell.kubernetes.sources.specs import GitPath, Release
from foretell.prose import compose
from foretell.reasons import Reason
from foretell.text.nested import get_field
from foretell.text.wording import join_names

_MAX_PLACEHOLDERS = 100


class ChartRender(Frozen):
    """The result of rendering a chart.

    Attributes:
        inputs: The inputs, with the placeholders.
        output: None if the chart fails in a way that a placeholder may have caused.
        problems: One for each placeholder, and one for such a failure.
        ci_keys: The values that CI passes with `--set`, and whose real value the plan lacks.
    """

    inputs: HelmInputs
    output: HelmOutput | None
    problems: tuple[RenderProblem, ...]
    ci_keys: Sequence[ValuePath]


class PlaceholderSearch:
    """Adds placeholders until the chart renders, and then removes those that were needless.

    Args:
        ci_keys: The values that CI passes with `--set`, and that the inventory doesn't set.
        commands: The CI commands that may deploy the release.
    """

    def __init__(
        self,
        context: RenderContext,
        release: Release,
        inputs: HelmInputs,
        *,
        ci_keys: Sequence[ValuePath],
        commands: tuple[DeployCommand, ...],
    ) -> None:
        self._context = context
        self._release = release
        self._inputs = inputs
        self._ci_keys = ci_keys
        self._commands = commands
        self._borrowed = [path for path in release.borrowed_placeholders if _is_unset(inputs, path)]
        self._placeholders: dict[ValuePath, RenderProblem] = {}
        self._possibly_needless: list[ValuePath] = []

    async def run(self) -> ChartRender:
        """Render the chart. Raises ChartError if it fails, and no placeholder has caused that."""
        # Use the other revision's placeholders too, or they would appear as changes.
        for path in self._context.options.assumed_values:
            if path in self._ci_keys:
                self._add(MissingValue(path, ValueOrigin.CI), "the other revision needs it")

        previous_message = None
        paths_at_previous_error: list[ValuePath] = []
        while True:  # each retry adds a placeholder, up to `_MAX_PLACEHOLDERS`
            try:
                output = await self._context.run_helm(self._make_inputs(self._placeholders))
            except ChartError as error:
                if not self._context.access.allows_placeholders:
                    raise

                # If the last placeholders haven't changed the error, they aren't its cause. But a
                # refusal (by `required`, `fail` or the schema) may demand several values at once.
                if error.message == previous_message and not error.failure.is_refusal:
                    return await self._explain_or_raise(error, paths_at_previous_error)

                missing = await self._find_missing_values(error)
                if not missing:
                    return await self._explain_or_raise(error, list(self._placeholders))

                previous_message = error.message
                paths_at_previous_error = list(self._placeholders)
                await self._add_missing_values(missing, error)
            else:
                return await self._remove_needless(output)

    def _make_inputs(self, paths: Iterable[ValuePath]) -> HelmInputs:
        values = self._inputs.values
        for path in paths:
            values = merge_values(values, _make_placeholder(path))
        return replace(self._inputs, values=values)

    def _add(self, value: MissingValue, error: str) -> None:
        is_expected = value.origin is ValueOrigin.CI
        value = replace(value, is_borrowed=value.path in self._borrowed, commands=self._commands)
        if value.is_borrowed and value.path not in self._ci_keys:
            value = replace(value, origin=ValueOrigin.DECLARED)
        self._placeholders[value.path] = make_placeholder_problem(
            error, value, is_expected=is_expected
        )

    async def _find_missing_values(self, error: ChartError) -> list[MissingValue]:
        """Return the values that an error may be about, and that may still get a placeholder."""
        # With Flux or Argo CD, a nil pointer is a real error: no CI job adds values with `--set`.
        uses_helm_cli = self._release.deployer_rules == HELM
        is_missing_for_controller = error.failure.nil_path and not uses_helm_cli
        if is_missing_for_controller or len(self._placeholders) >= _MAX_PLACEHOLDERS:
            return []

        # Of several keys that create the same missing map, `_remove_needless` keeps the last.
        candidates = [*(key for key in self._ci_keys if key not in self._borrowed), *self._borrowed]
        inputs = self._make_inputs(self._placeholders)
        values = await self._context.tools.isolation.run(
            find_missing_values,
            inputs.chart,
            error.failure,
            inputs.computed_values,
            [path for path in candidates if path not in self._placeholders],
        )
        remaining = _MAX_PLACEHOLDERS - len(self._placeholders)  # each one can cost a run of helm
        return [value for value in values if value.path not in self._placeholders][:remaining]

    async def _add_missing_values(self, values: Sequence[MissingValue], error: ChartError) -> None:
        for value in values:
            # UNKNOWN suggests a typo, which is unlikely if CI passes a file that may set the value.
            if value.origin is ValueOrigin.UNKNOWN and await self._may_be_in_ci_file(value.path):
                value = replace(value, origin=ValueOrigin.DECLARED)
            self._add(value, error.message)

        # If several values from CI could explain the error, the chart may need only some of them.
        if len(values) > 1 and values[0].origin is ValueOrigin.CI:
            self._possibly_needless += [value.path for value in values]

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
        for path in self._possibly_needless:
            others = [other for other in self._placeholders if other != path]
            try:
                output = await self._context.run_helm(self._make_inputs(others))
            except ChartError:
                continue  # the chart needs this one
            del self._placeholders[path]
        self._possibly_needless.clear()
        return ChartRender(
            self._make_inputs(self._placeholders),
            output,
            await self._list_problems(last_error=None),
            self._ci_keys,
        )

    async def _list_problems(self, *, last_error: str | None) -> tuple[RenderProblem, ...]:
        """Return the problem of each placeholder, with the commands that would fail without it.

        Args:
            last_error: The error of the render with all placeholders, if it has failed.
        """
        stated = list_stated_placeholders(self._release)
        kept = list(self._placeholders)
        problems = []
        for path, problem in self._placeholders.items():
            value = problem.cause
            assert isinstance(value, MissingValue)
            others = [other for other in kept if other != path]

            # The search has proven that the chart needs each of the other placeholders.
            is_needed = path not in stated
            if path in self._context.options.assumed_values or path in self._possibly_needless:
                error = await self._find_error(others)
                is_needed = error != last_error
                problem = replace(problem, message=error or problem.message)
            if not is_needed and path in self._possibly_needless:
                kept = others

            lacking, uncertain = [], []
            for command in self._commands if is_needed else ():
                if await self._lacks(command, path, others, last_error):
                    lacking.append(command)
                elif command.uncertain_keys:
                    certain = command.without_uncertain_keys()
                    if await self._lacks(certain, path, others, last_error):
                        uncertain.append(command)
            value = replace(
                value,
                is_needed=is_needed,
                lacking_commands=tuple(lacking),
                uncertain_commands=tuple(uncertain),
            )
            problems.append(replace(problem, cause=value))
        return tuple(problems)

    async def _lacks(
        self,
        command: DeployCommand,
        path: ValuePath,
        others: Sequence[ValuePath],
        last_error: str | None,
    ) -> bool:
        """Return whether a command fails for lack of a value, given the `others`' placeholders."""
        if command.sets(path):
            return False

        # A chart may accept either of two keys. And `.Values.queue.name` only needs the map
        # `queue`, which `--set queue.url=…` creates even if the command's other keys can't be text.
        unset = [key for key in command.keys if key not in others and _is_unset(self._inputs, key)]
        siblings = [key for key in unset if path[:-1] and key[: len(path) - 1] == path[:-1]]
        for substitutes in filter(None, (siblings[:1], unset)):
            if await self._find_error([*others, *substitutes]) == last_error:
                return False
        return True

    async def _find_error(self, paths: Iterable[ValuePath]) -> str | None:
        """Render the chart with these placeholders, and return helm's error, if any."""
        try:
            await self._context.run_helm(self._make_inputs(paths))
        except ChartError as error:
            return error.message
        return None

    async def _explain_or_raise(self, error: ChartError, paths: Sequence[ValuePath]) -> ChartRender:
        """Raise the error, unless the placeholder for one of these values may have caused it."""
        if not paths:
            raise error

        suspects = await self._context.tools.isolation.run(
            find_suspects, self._inputs.chart, error.failure, paths
        )
        if not suspects:
            raise error

        names = join_names([".".join(path) for path in suspects])
        first = self._placeholders[suspects[0]]
        is_set_by_ci = not first.is_error  # `_add` makes any other placeholder an error
        # Unless CI is known to pass the value, the chart's demand for it is the better explanation.
        cause = f"With it: {error.message}" if is_set_by_ci else f"Without it: {first.message}"
        failure = RenderProblem(
            compose(t"the chart fails with a placeholder for {names}").advise(
                t"{cause}. To plan it, set that value in the inventory"
            ),
            Reason.HIDDEN_VALUE,
            cause=None if is_set_by_ci else PlaceholderFailed(),
        )
        return ChartRender(
            self._make_inputs(self._placeholders),
            None,
            (*await self._list_problems(last_error=error.message), failure),
            self._ci_keys,
        )


def _is_unset(inputs: HelmInputs, path: ValuePath) -> bool:
    """Return whether a value is missing or empty, also in the defaults of a dependency."""
    in_dependency = get_field(inputs.chart.info.direct_dependency_defaults, *path)
    return all(
        value in (None, "") for value in (get_field(inputs.computed_values, *path), in_dependency)
    )


def _make_placeholder(path: ValuePath) -> dict[str, Any]:
    """Return values with a placeholder at this path. A switch gets False, as text would enable it.

    >>> _make_placeholder(("image", "tag")), _make_placeholder(("tls", "enabled"))
    ({'image': {'tag': 'placeholder-image-tag'}}, {'tls': {'enabled': False}})
    """
    return nest_value(path, False if is_named_like_switch(path) else format_placeholder(path))


def list_stated_placeholders(release: Release) -> set[ValuePath]:
    """Return the values to which the inventory gives a placeholder."""
    layers = (layer for layer in release.values if isinstance(layer, dict))
    return set[ValuePath]().union(*map(list_placeholders, layers))
