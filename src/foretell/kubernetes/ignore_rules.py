"""Compile ignore rules: the differences between Kubernetes objects that don't count as changes.

Rules come from a file (`IgnoreRules.read`, see docs/guides/render.md) or from the `plan.ignore`
setting (`open_compare_options`). For example:

    - kind: Deployment
      pointers: [/spec/replicas]
      jq: ['.spec.template.spec.containers[] | select(.name == "proxy")']

A jq expression can loop forever, so it runs in a child process with limits (`jq_child.py`).
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import TYPE_CHECKING, Final, Self

from pydantic import ValidationError

from foretell.errors import AgentRejected, InvalidRequest, Problem
from foretell.frozen import replace
from foretell.inventory.validation import describe_field_errors
from foretell.kubernetes.diff import CompareOptions, IgnoreRule
from foretell.kubernetes.objects.identity import KubeObject
from foretell.model.inputs.inventory import CompareSettings, IgnoreEntry
from foretell.prose import ObjectKey
from foretell.secrets.names import get_name_patterns
from foretell.system.isolation.limit_factor import advise_higher_limit
from foretell.system.isolation.process import Limits, ProcessError
from foretell.system.isolation.sandbox import FunctionFailed, Sandbox
from foretell.text.nested import MISSING, replace_at
from foretell.text.wording import pluralize

if TYPE_CHECKING:
    from foretell.inventory.load.schema import IgnoreModel
    from foretell.inventory.load.source_file import SourceFile

_ENTRY_POINT: Final = "foretell.kubernetes.jq_child:select_paths"

_LIMITS: Final = Limits(
    timeout=timedelta(seconds=5),
    memory_bytes=512 * 1024**2,
    output_bytes=8 * 1024**2,
    network=False,
)
"""Limits for one jq expression on one object. An API server accepts objects of up to 3 MB."""


class IgnoreRules:
    """Reads ignore rules, and runs their jq expressions in a child process.

    Use it as a context manager, in one event loop. Apply the rules in a worker thread. A jq rule
    blocks while the event loop talks to the child process, so it would deadlock the loop's thread.
    """

    def __init__(self) -> None:
        self._sandbox = Sandbox(_ENTRY_POINT, _LIMITS)
        self._failed_objects_by_location: dict[str, list[str]] = {}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._sandbox.aclose()

    @property
    def warnings(self) -> list[str]:
        """Return a line for each jq expression that failed on an object."""
        return [
            f"{location}: this jq expression fails on {pluralize(len(titles), 'object')}, "
            f"such as {titles[0]}, and hides nothing there"
            for location, titles in self._failed_objects_by_location.items()
        ]

    async def read(self, name: str, text: str) -> tuple[IgnoreRule, ...]:
        """Return the rules in `text`; `name` is the name of the file.

        Raises InvalidRequest whose `problems` name file, line and field.
        """
        from foretell.inventory.load.source_file import parse_source_file  # slow to import

        source = parse_source_file(name, text, default=[])
        models, problems = _parse_ignore_entries(source)
        for rule_index, model in models:
            problems += [
                source.make_problem((rule_index, *path), message)
                for path, message in model.find_problems()
            ]
            problems += [
                source.make_problem((rule_index, "jq", jq_index), message)
                async for jq_index, message in self.find_jq_errors(model.to_model().jq)
            ]
        _raise_for_problems(problems)

        rules = []
        for rule_index, model in models:
            entry = model.to_model()
            jq_locations = []
            for jq_index in range(len(entry.jq)):
                location = source.make_problem((rule_index, "jq", jq_index), message="")
                jq_locations.append(f"{location.where}: {location.field}")
            rules += self._make_rules(entry, jq_locations)
        return tuple(rules)

    async def compile_entries(self, entries: Sequence[IgnoreEntry]) -> tuple[IgnoreRule, ...]:
        """Return the rules for the `plan.ignore` setting. Raises InvalidRequest for invalid jq."""
        rules = []
        problems = []
        for rule_index, entry in enumerate(entries):
            jq_locations = [
                f"plan.ignore[{rule_index}].jq[{jq_index}]" for jq_index in range(len(entry.jq))
            ]
            async for jq_index, message in self.find_jq_errors(entry.jq):
                problems.append(Problem("the inventory", jq_locations[jq_index], message))
            rules += self._make_rules(entry, jq_locations)

        _raise_for_problems(problems)
        return tuple(rules)

    async def find_jq_errors(self, expressions: Sequence[str]) -> AsyncIterator[tuple[int, str]]:
        """Yield the index of each invalid expression, and its error message."""
        for jq_index, expression in enumerate(expressions):
            try:
                await self._sandbox.call({"expression": expression})  # no "value": only compile
            except FunctionFailed as error:
                yield jq_index, f"not a jq path expression: {error.message}"

    def _make_rules(self, entry: IgnoreEntry, jq_locations: Sequence[str]) -> list[IgnoreRule]:
        """Return one rule for the entry's pointers and names, and one for each jq expression."""
        selector = IgnoreRule(
            group=entry.group, kind=entry.kind, namespace=entry.namespace, name=entry.name
        )
        rules = []
        if entry.pointers or entry.names:
            rules.append(replace(selector, pointers=entry.pointers, names=entry.names))
        for location, expression in zip(jq_locations, entry.jq, strict=True):
            jq_filter = self.make_jq_filter(location, expression)
            rules.append(replace(selector, transform=jq_filter))
        return rules

    def make_jq_filter(self, location: str, expression: str) -> Callable[[KubeObject], KubeObject]:
        """Return a function that copies an object without the fields that `expression` selects.

        Call that function in a worker thread. `location` names the expression in messages.
        """
        loop = asyncio.get_running_loop()

        def delete_selected(value: KubeObject) -> KubeObject:
            coroutine = self._select_paths(location, expression, value)
            paths = asyncio.run_coroutine_threadsafe(coroutine, loop).result()
            result: KubeObject = replace_at(value, {tuple(path): MISSING for path in paths})
            return result

        return delete_selected

    async def _select_paths(
        self, location: str, expression: str, value: KubeObject
    ) -> list[list[str | int]]:
        """Run jq in the sandbox. If it fails on this object, record a warning and return []."""
        try:
            paths: list[list[str | int]] = await self._sandbox.call(
                {"expression": expression, "value": value}
            )
        except FunctionFailed:
            self._record_failure(location, _make_object_title(value))
            return []
        except ProcessError as error:
            raise InvalidRequest(
                f"{location}: this jq expression didn't finish on {_make_object_title(value)}. "
                f"The limits are {_LIMITS.describe()}. Check it for an endless loop, "
                f"or {advise_higher_limit()}"
            ) from error
        return paths

    def _record_failure(self, location: str, title: str) -> None:
        titles = self._failed_objects_by_location.setdefault(location, [])
        if title not in titles:  # the filter runs on both versions of an object
            titles.append(title)


async def check_jq(expressions: Sequence[tuple[str, Problem]]) -> None:
    """Raise InvalidRequest if any jq expression is invalid.

    Each expression is paired with a Problem that holds its location. The error lists the Problems
    of the invalid expressions, with their messages filled in.
    """
    if not expressions:
        return
    async with IgnoreRules() as rules:
        problems = [
            replace(location, message=message)
            for expression, location in expressions
            async for _, message in rules.find_jq_errors([expression])
        ]
    _raise_for_problems(problems)


@asynccontextmanager
async def open_compare_options(
    settings: CompareSettings,
) -> AsyncIterator[tuple[CompareOptions, IgnoreRules]]:
    """Yield the options for a comparison, and the IgnoreRules that collect its jq warnings.

    Use the options inside the `async with` block and in a worker thread, because jq filters wait
    for the event loop. Raises AgentRejected for invalid jq.
    """
    async with IgnoreRules() as rules:
        try:
            ignore = await rules.compile_entries(settings.ignore)
        except InvalidRequest as error:
            raise AgentRejected(str(error)) from error
        yield CompareOptions(ignore=ignore, names=get_name_patterns(settings)), rules


def _make_object_title(value: KubeObject) -> str:
    metadata = value.get("metadata") or {}
    fields = (value.get("kind"), metadata.get("namespace"), metadata.get("name"))
    return ObjectKey(*(str(field or "") for field in fields)).title


def _parse_ignore_entries(
    source: SourceFile,
) -> tuple[list[tuple[int, IgnoreModel]], list[Problem]]:
    """Return the valid entries with their indexes, and the problems of the invalid ones."""
    from foretell.inventory.load.schema import IgnoreModel  # slow to import

    if not isinstance(source.value, list):
        raise InvalidRequest(
            "the ignore rules have a problem",
            [source.make_problem((), "expected a list of rules with pointers, names or jq")],
        )
    models: list[tuple[int, IgnoreModel]] = []
    problems: list[Problem] = []
    for rule_index, value in enumerate(source.value):
        try:
            models.append((rule_index, IgnoreModel.model_validate(value)))
        except ValidationError as error:
            problems += [
                source.make_problem((rule_index, *field_error.path), field_error.message)
                for field_error in describe_field_errors(error, IgnoreModel)
            ]
    return models, problems


def _raise_for_problems(problems: Sequence[Problem]) -> None:
    if problems:
        count = "a problem" if len(problems) == 1 else f"{len(problems)} problems"
        raise InvalidRequest(f"the ignore rules have {count}", problems)
