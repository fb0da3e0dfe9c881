"""Let a step in the sandbox ask for what only the worker can get, such as another repository.

The step ends with its requests. The worker answers them, and runs the step again.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from foretell.errors import NotRenderable
from foretell.kubernetes.argocd.go_templates import GoTemplateJob
from foretell.kubernetes.sources.directories import RepositoryReader
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import GitPath, RemoteChart, RemoteFile
from foretell.system.reads import Reads

T = TypeVar("T")
U = TypeVar("U")
StepRequest = GitPath | RemoteChart | RemoteFile | GoTemplateJob
StepAnswers = Sequence[tuple[StepRequest, Any]]
"""A checkout or None for the planned one, a packed chart, a file's content, or rendered templates.

Each can also be a RenderProblem.
"""


@dataclass(frozen=True, slots=True)
class OpenRequests:
    """What a step needs before it can finish."""

    requests: tuple[StepRequest, ...]


class _Unanswered(Exception):
    def __init__(self, requests: Iterable[StepRequest]) -> None:
        self.requests = tuple(dict.fromkeys(requests))


class StepContext:
    """What a step can read. `reads` is for the planned checkout."""

    def __init__(self, reads: Reads, answers: StepAnswers) -> None:
        self._answers = dict(answers)
        self._planned = RepositoryReader(reads.root, reads=reads)

    def ask(self, request: StepRequest) -> Any:
        """Return the answer, or end the step. Raises NotRenderable if the request failed."""
        if request not in self._answers:
            raise _Unanswered([request])
        if isinstance(answer := self._answers[request], RenderProblem):
            raise NotRenderable(answer.message, answer.reason)
        return answer

    def open_repository(self, location: GitPath) -> RepositoryReader:
        """Return a reader for the whole repository of `location`."""
        root: Path | None = self.ask(GitPath("", location.url, location.revision))
        if root is None:
            return self._planned
        return RepositoryReader(root.resolve(), usage=self._planned.usage)


def map_together(function: Callable[[T], U], items: Iterable[T]) -> list[U]:
    """Like `map`, but collect the requests for all items, so that they're answered at once."""
    results, requests = [], list[StepRequest]()
    for item in items:
        try:
            results.append(function(item))
        except _Unanswered as error:
            requests += error.requests
    if requests:
        raise _Unanswered(requests)
    return results


def try_step(
    reads: Reads, step: Callable[[StepContext, T], U], argument: T, answers: StepAnswers
) -> U | OpenRequests:
    """Return the result of a step, or what it still needs."""
    try:
        return step(StepContext(reads, answers), argument)
    except _Unanswered as error:
        return OpenRequests(error.requests)
