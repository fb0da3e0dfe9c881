"""Recognize the render errors that no deployer could avoid.

A source whose deployer is unknown is rendered standalone, so it may fail only because it lacks
something that the deployer or CI supplies: a Helm value, a Flux variable, or a generated file that
git ignores. Such an error doesn't block. But nothing repairs a kustomization that lists a file
which doesn't exist, or a template with a syntax error.
"""

import posixpath
import re

from foretell.errors import ForetellError, MissingPath
from foretell.kubernetes.gitops.pairs import SourcePair
from foretell.kubernetes.gitops.uses import list_source_paths
from foretell.kubernetes.helm.render import ChartError
from foretell.kubernetes.renderers import list_file_renderers
from foretell.kubernetes.sources.problems import FluxCheck, MissingValue, RaisedError, RenderProblem

_VARIABLE = re.compile(r"\$[{(A-Z]|\{\{|cannot unmarshal (?:!!)?str")
"""Matches a variable in an error message, or Go's error for one where a number is expected."""


def is_certain_error(problem: RenderProblem, pair: SourcePair, *, assumes_sources: bool) -> bool:
    """Return whether a new error would also occur in the real deployment, whatever that is.

    Args:
        assumes_sources: Whether the planned revision stands in for other branches and tags.
    """
    if isinstance(problem.cause, MissingValue | FluxCheck) or not problem.is_error:
        return False
    if _mentions_variable(problem.message):
        return False

    error = problem.cause.error if isinstance(problem.cause, RaisedError) else None
    if assumes_sources and _may_fit_other_revision(error, pair):
        return False

    if isinstance(error, ChartError):
        return error.failure.is_syntax_error
    return not (isinstance(error, MissingPath) and error.is_ignored)


def _mentions_variable(message: str) -> bool:
    patterns = [_VARIABLE, *(renderer.missing_input_pattern for renderer in list_file_renderers())]
    return any(pattern.search(message) for pattern in patterns if pattern)


def _may_fit_other_revision(error: ForetellError | None, pair: SourcePair) -> bool:
    """Return whether the deployer's settings may be right for the revision that it really reads."""
    if not pair.has_same_spec:
        return True
    named_paths = {posixpath.normpath(path) for path in list_source_paths(pair.source)}
    return isinstance(error, MissingPath) and error.path in named_paths
