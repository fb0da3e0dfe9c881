"""Describe the placeholders that a chart gets for Helm values which aren't in git."""

from collections.abc import Mapping, Sequence

from foretell.frozen import replace
from foretell.kubernetes.source_agents.needed_values import (
    Permission,
    describe_lacking_commands,
    find_resolved_values,
    judge_placeholders,
)
from foretell.kubernetes.source_agents.pairs import Render, SourcePair
from foretell.kubernetes.sources.problems import MissingValue, ValueOrigin
from foretell.model.diagnostic import Diagnostic
from foretell.prose import compose
from foretell.reasons import Reason
from foretell.text.wording import join_names, join_with_and

_MAX_NAMES = 3


def describe_missing_values(pair: SourcePair) -> dict[str, Diagnostic]:
    """Return the diagnostic for each key that has a placeholder. Keys of one kind share a text."""
    subject = pair.source.deployed_by
    old, new = _index_missing_values(pair.base), _index_missing_values(pair.head)
    permissions = judge_placeholders(pair)
    diagnostics: dict[str, Diagnostic] = {}

    borrowed = [str(value) for value in permissions if permissions[value] is Permission.BORROWED]
    if borrowed and pair.head:
        diagnostic = describe_borrowed_keys(borrowed)
        switches = {key for chart in pair.head.charts for key in chart.missing_switches}
        if hiding := sorted(switches.intersection(borrowed)):
            # The real value may render lines that no policy rule has seen.
            cause = f"the real value of {join_with_and(hiding)} may render other lines"
            diagnostic = Diagnostic.of(Reason.PLACEHOLDER, f"{diagnostic.detail}, but {cause}")
        diagnostics |= dict.fromkeys(borrowed, diagnostic.with_subject(subject))

    resolved = {".".join(path): new_path for path, new_path in find_resolved_values(pair).items()}
    if supplied := {key: ".".join(path) for key, path in resolved.items() if path}:
        names = sorted(set(supplied.values()))
        noun = "a value" if len(names) == 1 else "values"
        detail = f"this change supplies {noun} that the render lacked: {join_with_and(names)}"
        diagnostics |= dict.fromkeys(
            supplied, Diagnostic.of(Reason.SUPPLIED_VALUE, detail, subject)
        )

    dropped = [key for key in resolved if key not in supplied]
    if pair.head and pair.head.lacks_objects:  # it's unknown whether its values lack them too
        dropped = [key for key in sorted(old.keys() - new) if old[key].origin is not ValueOrigin.CI]
    if dropped:
        text = compose(t"the old version needs a placeholder for {join_with_and(dropped)}")
        diagnostics |= dict.fromkeys(dropped, Diagnostic.of(Reason.PLACEHOLDER, text, subject))

    others = {key: value for key, value in sorted((old | new).items()) if key not in diagnostics}
    if others:
        diagnostic = _describe_placeholders(list(others.values()), permissions)
        diagnostics |= dict.fromkeys(others, diagnostic.with_subject(subject))
    return diagnostics


def describe_borrowed_keys(keys: Sequence[str]) -> Diagnostic:
    """Report that the target branch's entry of a chart or a helmfile borrows placeholders."""
    text = compose(
        t"the target branch's entry borrows this change's placeholder for {join_with_and(keys)}, "
        t"because the render fails without it"
    )
    return Diagnostic.of(Reason.BORROWED_PLACEHOLDER, text)


def _index_missing_values(render: Render | None) -> dict[str, MissingValue]:
    causes = (problem.cause for problem in render.problems) if render else ()
    return {str(cause): cause for cause in causes if isinstance(cause, MissingValue)}


def _describe_placeholders(
    values: Sequence[MissingValue], permissions: Mapping[MissingValue, Permission]
) -> Diagnostic:
    names = list(map(str, values))
    # For a key that no command sets and that the base needs too, a command is no likely cause.
    lacked = [
        value
        for value in values
        if value in permissions
        and value.lacking_commands
        and (value.origin is ValueOrigin.CI or permissions[value] is Permission.REFUSED)
    ]
    is_from_ci = not lacked and all(value.origin is ValueOrigin.CI for value in values)
    causes = "".join(f"; {clause}" for clause in describe_lacking_commands(lacked))
    if len(names) == 1 and not is_from_ci:
        detail = f"the planned values lack {names[0]}, so the plan uses a placeholder{causes}"
        return Diagnostic.of(Reason.PLACEHOLDER, detail)

    origin = "your CI sets" if is_from_ci else "its values files lack"
    detail = f"the plan uses placeholders for values that {origin}: {join_names(names, _MAX_NAMES)}"
    if others := names[_MAX_NAMES:]:
        whole = f"{detail}, namely {join_with_and(others)}{causes}"
        return replace(Diagnostic.of(Reason.PLACEHOLDER, whole), brief=detail + causes)
    return Diagnostic.of(Reason.PLACEHOLDER, detail + causes)
