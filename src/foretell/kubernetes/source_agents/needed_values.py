"""Decide whether a listed chart may get a placeholder for a value that a change makes necessary.

Each revision's render adds a placeholder for any value without which helm fails. That must not hide
a broken deployment. Suppose that a chart starts to read `.Values.queue.name`:

    preview.yml      helm upgrade $NAME ./chart -f $VALUES --set queue.name=$QUEUE
    production.yml   helm upgrade web ./chart -f $VALUES

Both commands may deploy the target, and helm fails for the second. So the placeholder is refused,
and the render error stands. `judge_placeholder` has the rule.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import Enum, auto

from foretell.frozen import replace
from foretell.kubernetes.helm.templates.value_reads import ValuePath
from foretell.kubernetes.source_agents.pairs import ObjectSource, Render, SourcePair
from foretell.kubernetes.sources.problems import DeployCommand, MissingValue
from foretell.kubernetes.sources.set_values import format_placeholder, is_named_like_switch
from foretell.kubernetes.sources.specs import DeploySpec, Release
from foretell.text.nested import get_field
from foretell.text.wording import join_names


class Permission(Enum):
    """The reason why the head may have a placeholder, or `REFUSED`."""

    PREEXISTING = auto()
    """The base needs it too, or may do so, and the change takes the key out of no command."""
    BORROWED = auto()
    """The target branch's entry borrows it from the pull request's."""
    SET_BY_CI = auto()
    """At least one command may deploy the target, and all such commands set the key."""
    MAY_BE_SET_BY_CI = auto()
    """Likewise, but a command's option is uncertain. That's only enough without a list."""
    REFUSED = auto()


_REFUSED_WITH_LIST = (Permission.REFUSED, Permission.MAY_BE_SET_BY_CI)


def judge_placeholder(old: MissingValue | None, new: MissingValue) -> Permission:
    """Decide on a value that the head needs. `old` is None unless the base needs it too.

    A key in the entry's own `placeholders` has a value from the start, so it's never missing.
    """
    if old and not _loses_set_option(old, new):
        return Permission.PREEXISTING
    if new.is_borrowed:
        return Permission.BORROWED
    if new.commands and not new.lacking_commands:
        return Permission.MAY_BE_SET_BY_CI if new.uncertain_commands else Permission.SET_BY_CI
    return Permission.REFUSED


def _loses_set_option(old: MissingValue, new: MissingValue) -> bool:
    """Compare the numbers of commands, because a change may also edit and move them."""
    old_lacking, new_lacking = len(old.lacking_commands), len(new.lacking_commands)
    has_fewer_setters = len(new.commands) - new_lacking < len(old.commands) - old_lacking
    return has_fewer_setters and new_lacking > old_lacking


def judge_placeholders(pair: SourcePair) -> dict[MissingValue, Permission]:
    """Decide on each value that the head of a release needs, if a CI job installs it."""
    release = pair.source.helm_release
    if not (release and release.is_installed_by_ci):
        return {}

    old = list_needed_values(pair.base)
    permissions = {
        value: judge_placeholder(old.get(path), value)
        for path, value in list_needed_values(pair.head).items()
    }
    if pair.base and pair.base.lacks_objects and not pair.base.charts:
        # The base's render has stopped early, so it may need the same values.
        lenient = {
            Permission.REFUSED: Permission.PREEXISTING,
            Permission.MAY_BE_SET_BY_CI: Permission.SET_BY_CI,
        }
        return {
            value: lenient.get(permission, permission) for value, permission in permissions.items()
        }
    return permissions


def list_needed_values(render: Render | None) -> dict[ValuePath, MissingValue]:
    """Return the values without which a render fails, by their paths."""
    causes = (problem.cause for problem in render.problems) if render else ()
    return {
        cause.path: cause for cause in causes if isinstance(cause, MissingValue) and cause.is_needed
    }


def find_resolved_values(pair: SourcePair) -> dict[ValuePath, ValuePath | None]:
    """Return the values for which only the base has a placeholder, and what the head sets instead.

    That's the value itself or its missing map, or None if the chart no longer reads the value.
    """
    head = pair.head
    if head is None or head.lacks_objects or not head.charts:
        return {}

    causes = (problem.cause for problem in head.problems)
    placeholders = {cause.path for cause in causes if isinstance(cause, MissingValue)}
    needed = list_needed_values(pair.base)
    resolved: dict[ValuePath, ValuePath | None] = {}
    for path in sorted(needed.keys() - placeholders):
        value = get_field(head.values[0], *path)
        if value == format_placeholder(path):  # from the entry's `placeholders`
            continue
        if value not in (None, ""):
            resolved[path] = path
        elif needed[path].lacks_map and get_field(head.values[0], *path[:-1]) is not None:
            resolved[path] = path[:-1]
        else:
            resolved[path] = None
    return resolved


def list_supplied_values(pair: SourcePair) -> list[ValuePath]:
    """Return the values for which the base needs a placeholder, and that the head has in git."""
    return [path for path, supplied in find_resolved_values(pair).items() if supplied]


def explain_refusals(pair: SourcePair) -> str | None:
    """Return the render error that a refused placeholder has hidden, with its cause and fix."""
    permissions = judge_placeholders(pair)
    refused = [value for value in permissions if permissions[value] in _REFUSED_WITH_LIST]
    if not (refused and pair.head):
        return None

    error = next(problem.message for problem in pair.head.problems if problem.cause == refused[0])
    causes = "; ".join(
        [*describe_lacking_commands(refused), *_describe_uncertain_commands(refused)]
    )
    if not refused[0].commands:
        causes = f"no helm command for this release sets {_join_keys(refused)}"
    advice = "Set the value there or in a values file" if refused[0].commands else "Set the value"
    if all(is_named_like_switch(value.path) for value in refused):
        advice += ", because `placeholders` can't have a switch"
    else:
        advice += ". If your deployment has it already, add its key to the entry's `placeholders`"
    is_certain = any(permissions[value] is Permission.REFUSED for value in refused)
    result = "so the chart fails" if is_certain else "and the chart fails without it"
    return f"{causes}, {result}. {advice}. The error is: {error}"


def describe_lacking_commands(values: Sequence[MissingValue]) -> Iterator[str]:
    """Yield a clause for each group of values that the same commands don't set."""
    return _describe_commands(
        {value: value.lacking_commands for value in values}, "doesn't", "don't"
    )


def _describe_uncertain_commands(values: Sequence[MissingValue]) -> Iterator[str]:
    commands_by_value = {value: value.uncertain_commands for value in values}
    return _describe_commands(commands_by_value, "may not", "may not")


def _describe_commands(
    commands_by_value: Mapping[MissingValue, tuple[DeployCommand, ...]], singular: str, plural: str
) -> Iterator[str]:
    values_by_commands: dict[tuple[DeployCommand, ...], list[MissingValue]] = {}
    for value, commands in commands_by_value.items():
        if commands:
            values_by_commands.setdefault(commands, []).append(value)

    for commands, lacked in values_by_commands.items():
        locations = list(dict.fromkeys(map(str, commands)))
        noun, verb = ("command", singular) if len(commands) == 1 else ("commands", plural)
        yield f"the helm {noun} in {join_names(locations)} {verb} set {_join_keys(lacked)}"


def _join_keys(values: Sequence[MissingValue]) -> str:
    return join_names([f"`{value}`" for value in values])


def with_borrowed_placeholders(
    sources: Sequence[ObjectSource], keys: Sequence[str]
) -> list[ObjectSource]:
    """Let the release in a target's config borrow the placeholders for keys such as `image.tag`."""
    paths = tuple(tuple(key.split(".")) for key in keys)
    return _edit_root_release(sources, lambda one: replace(one, borrowed_placeholders=paths))


def with_refusal(sources: Sequence[ObjectSource], error: str) -> list[ObjectSource]:
    """Make the release in a target's config fail with an error from `explain_refusals`."""
    return _edit_root_release(sources, lambda one: replace(one, refusal=error))


def _edit_root_release(
    sources: Sequence[ObjectSource], edit: Callable[[Release], Release]
) -> list[ObjectSource]:
    root, *others = sources
    if isinstance(root.spec, DeploySpec) and (release := root.helm_release):
        root = replace(root, spec=replace(root.spec, sources=(edit(release),)))
    return [root, *others]
