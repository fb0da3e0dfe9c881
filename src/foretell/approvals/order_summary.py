"""Describe the order of an apply in plain text, for the comment from before the merge."""

from collections import defaultdict
from collections.abc import Collection, Iterator
from typing import Final

from foretell.approvals.order import ApplyOrder
from foretell.approvals.schedule import Graph, list_reachable
from foretell.approvals.withdrawal import StackLabel
from foretell.text.wording import join_names, join_with_and

_MAX_NAMES: Final = 8
_MAX_PROBLEMS: Final = 5


def summarize_order(order: ApplyOrder, names: Collection[str], label: StackLabel) -> Iterator[str]:
    """Yield a line with the order of the stacks' environments, and lines for unresolved entries."""
    if line := _describe_environments(order, names, label):
        yield line
    yield from _list_problems(order, names, label)


def _describe_environments(
    order: ApplyOrder, names: Collection[str], label: StackLabel
) -> str | None:
    stacks = {name: order.stacks[name] for name in names}
    environments = sorted({stack.environment for stack in stacks.values()})
    if len(environments) < 2:
        return None

    precedes = order.environments.precedes
    graph = {one: [other for other in environments if precedes(other, one)] for one in environments}
    line = f"Apply order: {_describe_graph(graph)}."

    exceptions = {
        label(dependency)
        for name, stack in stacks.items()
        for dependency in list_reachable([name], order.dependencies) & stacks.keys()
        if stacks[dependency].environment != stack.environment
        if not precedes(stacks[dependency].environment, stack.environment)
    }
    if exceptions:
        line += f" Stacks that depend on {join_names(sorted(exceptions))} always come after it."
    return line


def _describe_graph(graph: Graph) -> str:
    """Return the order of some environments as a phrase.

    >>> _describe_graph({"dev": [], "eu": ["dev"], "us": ["dev"]})
    'dev, then eu and us'
    >>> _describe_graph({"dev": [], "qa": ["dev"], "tools": [], "prod": ["dev", "qa", "tools"]})
    'first dev and tools; qa after dev; prod after qa and tools'
    """
    groups = defaultdict[frozenset[str], list[str]](list)
    for name in graph:
        groups[frozenset(list_reachable([name], graph))].append(name)
    steps = sorted(groups, key=len)
    phrases = [_join(groups[earlier]) for earlier in steps]
    if len(steps) == 1:
        return f"{phrases[0]} in parallel"

    done: set[str] = set()
    is_chain = True
    for earlier in steps:
        is_chain = is_chain and earlier == done
        done.update(groups[earlier])
    if is_chain:
        return ", then ".join(phrases)

    clauses = [f"first {phrases[0]}"]
    for phrase, earlier in zip(phrases[1:], steps[1:], strict=True):
        direct = earlier - list_reachable(earlier, graph)
        clauses.append(f"{phrase} after {_join(direct)}")
    return "; ".join(clauses)


def _join(names: Collection[str]) -> str:
    if len(names) > _MAX_NAMES:
        return join_names(sorted(names), _MAX_NAMES)
    return join_with_and(sorted(names))


def _list_problems(order: ApplyOrder, names: Collection[str], label: StackLabel) -> Iterator[str]:
    labels_by_problem = defaultdict[str, list[str]](list)
    for name in names:
        for problem in order.unresolved.get(name, ()):
            labels_by_problem[problem].append(label(name))

    for problem, labels in list(labels_by_problem.items())[:_MAX_PROBLEMS]:
        yield (
            f"The apply can't follow a part of the order of {join_names(labels)}, because "
            f"{problem}."
        )
    if (omitted := len(labels_by_problem) - _MAX_PROBLEMS) > 0:
        yield f"Nor can it follow {omitted} more."
