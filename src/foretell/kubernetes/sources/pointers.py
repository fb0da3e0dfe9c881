"""Record the files of Git LFS that a render does without: see `kubernetes/lfs.py`."""

import base64
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.lfs import describe_pointer
from foretell.kubernetes.sources.problems import ProblemScope, RenderProblem
from foretell.model.digest import digest
from foretell.reasons import Reason
from foretell.text.lfs import PLACEHOLDER, is_lfs_pointer

_PLACEHOLDER_STARTS = (PLACEHOLDER[:24].decode(), base64.b64encode(PLACEHOLDER[:24]).decode())
"""A template may trim the placeholder, and a Secret encodes it."""


class FailedWithPlaceholder(AgentRejected):
    """A render has failed, perhaps only because it lacks the content of the `pointers`."""

    def __init__(self, error: AgentRejected, pointers: Iterable[RenderProblem]) -> None:
        super().__init__(error.text)
        self.error: AgentRejected = error
        self.pointers: tuple[RenderProblem, ...] = tuple(pointers)
        if isinstance(error, FailedWithPlaceholder):  # a chart in a kustomization
            self.error = error.error
            self.pointers += error.pointers


def make_pointer_problem(pointer: bytes, path: str, *, lacks_objects: bool) -> RenderProblem:
    """Return the problem of a render that goes on without a file's content."""
    return RenderProblem(
        describe_pointer(path),
        Reason.GIT_LFS,
        lacks_objects=lacks_objects,
        scope=ProblemScope.FILE,
        file=path,
        fingerprint=digest("pointer", pointer),
    )


def replace_pointer(content: bytes, path: str, problems: list[RenderProblem]) -> bytes:
    """Return the content of a data file. For a pointer, add a problem and return a placeholder."""
    if not is_lfs_pointer(content):
        return content
    problems.append(make_pointer_problem(content, path, lacks_objects=False))
    return PLACEHOLDER


def select_pointers(problems: Iterable[RenderProblem]) -> list[RenderProblem]:
    """Return the problems of the files for which a render has a placeholder."""
    return [
        problem
        for problem in problems
        if problem.reason is Reason.GIT_LFS and not problem.lacks_objects
    ]


def count_placeholders(texts: Iterable[str]) -> int:
    """Return how often the texts of objects have the placeholder."""
    return sum(text.count(start) for text in texts for start in _PLACEHOLDER_STARTS)


@contextmanager
def blame_placeholders(problems: Iterable[RenderProblem]) -> Iterator[None]:
    """Convert the error of a render with placeholders to `FailedWithPlaceholder`."""
    try:
        yield
    except AgentRejected as error:
        pointers = select_pointers(problems)
        if not pointers or isinstance(error, NotRenderable):
            raise
        raise FailedWithPlaceholder(error, pointers) from error
