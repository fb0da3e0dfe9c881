"""Find the render problems that a change adds or removes."""

from collections import Counter

from foretell.kubernetes.source_agents.pairs import Render, SourcePair, SourcePairs
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.reasons import Reason


def list_removed_problems(pair: SourcePair) -> list[RenderProblem]:
    """Return the problems that this source has only in the base."""
    return _subtract_problems(pair.base, pair.head)


def list_differing_problems(pair: SourcePair) -> list[RenderProblem]:
    """Return the problems that this source has in only one of the revisions."""
    return _subtract_problems(pair.head, pair.base) + list_removed_problems(pair)


def list_new_problems(pair: SourcePair, pairs: SourcePairs) -> list[RenderProblem]:
    """Return the problems that this source has only in the head.

    A failed Flux check isn't new if any source has it in the base. For example, moving an invalid
    object to another Kustomization causes no new problem.
    """
    added = _subtract_problems(pair.head, pair.base)
    if not any(problem.flux_check for problem in added):
        return added

    old_failures = set[object]()
    for render in pairs.base:
        old_failures.update(problem.identity for problem in render.problems if problem.flux_check)
    return [problem for problem in added if problem.identity not in old_failures]


def is_repaired(pair: SourcePair) -> bool:
    """Return whether the source can't be deployed in the base, but fully renders in the head."""
    if pair.head is None or pair.head.lacks_objects:
        return False

    has_failed = False
    for problem in list_removed_problems(pair):
        if problem.reason is Reason.GIT_LFS:
            return False  # the base may render with the file's real content
        if problem.has_placeholder:
            continue
        if problem.is_undeployable:
            has_failed = True
        elif problem.lacks_objects:
            return False  # a limit of Foretell: these objects may well be deployed
    return has_failed


def only_repairs_yaml(pair: SourcePair) -> bool:
    """Return whether the source's only problem is ambiguous YAML in the base."""
    if pair.head and pair.head.problems:
        return False
    return {problem.reason for problem in list_removed_problems(pair)} == {Reason.MALFORMED_YAML}


def _subtract_problems(render: Render | None, other: Render | None) -> list[RenderProblem]:
    """Return the problems of `render` that have no counterpart in `other`. Repetitions count."""
    if render is None:
        return []
    other_problems = other.problems if other else ()
    unmatched = Counter(problem.identity for problem in other_problems)
    # If both revisions fail one of Flux's checks, the cluster probably runs an older Flux that
    # lacks this check. So all failures of that check are ignored, even those of other objects.
    ignored_checks = {problem.flux_check for problem in other_problems if problem.flux_check}

    problems = []
    for problem in render.problems:
        if unmatched[problem.identity] > 0:
            unmatched[problem.identity] -= 1
        elif problem.flux_check not in ignored_checks:
            problems.append(problem)
    return problems
