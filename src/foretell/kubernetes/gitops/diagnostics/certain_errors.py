"""Recognize the render errors that would occur however a chart or directory is deployed.

If no Flux or Argo CD object is known to deploy a path, Foretell renders it standalone. It may then
fail only for lack of something that the real deployment supplies: a Helm value, a Flux variable, or
a generated file that git ignores. Such an error doesn't block the pull request. A *certain* error
does, such as a template with a syntax error, or a kustomization that lists a deleted file.
"""

import posixpath
import re

from foretell.errors import ForetellError, MissingPath
from foretell.kubernetes.gitops.git_paths import list_git_paths
from foretell.kubernetes.gitops.pairs import SourcePair
from foretell.kubernetes.helm.render import ChartError
from foretell.kubernetes.renderers import list_file_renderers
from foretell.kubernetes.sources.problems import FluxCheck, MissingValue, RaisedError, RenderProblem

_VARIABLE = re.compile(r"\$[{(A-Z]|\{\{|cannot unmarshal (?:!!)?str")
"""Matches `${x}`, `$(x)`, `$X` and `{{`, or Go's error for such text in place of a number."""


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
    """Return whether the spec may be valid for the branch or tag that it really tracks.

    For example, an Application's `path` may exist at its `targetRevision: v1`, but not in the head.
    """
    if not pair.has_same_spec:
        return True
    named_paths = {posixpath.normpath(location.path) for location in list_git_paths(pair.source)}
    return isinstance(error, MissingPath) and error.path in named_paths
