"""Recognize the render errors that no deployer could avoid.

A source whose deployer is unknown is rendered standalone, so it may fail only because it lacks
something that the deployer or CI supplies: a Helm value, a Flux variable, or a generated file that
git ignores. Such an error doesn't block. But nothing repairs a kustomization that lists a file
which doesn't exist, or a template with a syntax error.
"""

import posixpath
import re

from foretell.errors import MissingPath
from foretell.kubernetes.gitops.pairs import SourcePair
from foretell.kubernetes.gitops.uses import list_source_paths
from foretell.kubernetes.helm.render import ChartError
from foretell.kubernetes.sources.specs import RenderGap

_VARIABLE = re.compile(r"\$[{(A-Z]|\{\{|cannot unmarshal (?:!!)?str")
"""Matches a variable in an error message, or Go's error for one where a number is expected."""
_MISSING_JSONNET_VARIABLE = re.compile(r"undefined external variable|missing argument", re.I)


def is_certain_error(gap: RenderGap, pair: SourcePair) -> bool:
    """Return whether a new error would also occur in the real deployment, whatever that is."""
    if gap.missing_value or gap.check or not gap.is_error:
        return False
    if _VARIABLE.search(gap.message) or _MISSING_JSONNET_VARIABLE.search(gap.message):
        return False
    if pair.source.owner and not pair.has_same_spec:
        # The deployer may read another revision, which has other files.
        return False

    if isinstance(gap.error, ChartError):
        return gap.error.failure.is_syntax_error
    if isinstance(gap.error, MissingPath):
        named_paths = {posixpath.normpath(path) for path in list_source_paths(pair.source)}
        return not gap.error.is_ignored and gap.error.path not in named_paths
    return True
