"""Let sandboxed code use repositories, charts and helm, which only the worker process can access.

A *step* is a function `step(context, source)` that parses untrusted files in the sandbox. It may
discover halfway that it needs something from outside:

1. The step calls `context.require(RemoteFile("https://example.com/values.yaml"))`.
2. That request has no answer yet, so the step is aborted, and the worker gets `OpenRequests`.
3. `step_runner.py` downloads the file, and runs the step again from the start with that answer.

So a step must be safe to repeat, and must not catch `Exception`, which would swallow the abort.
"""

from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import overload

from foretell.errors import NotRenderable
from foretell.frozen import Frozen, replace
from foretell.kubernetes.sources.files.directories import RepositoryReader
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import GitPath, GoTemplateJob, RemoteChart, RemoteFile
from foretell.system.reads import Reads


class PlannedCheckout(Frozen):
    """The answer for the repository that is being planned, which needs no fetch."""


StepRequest = GitPath | RemoteChart | RemoteFile | GoTemplateJob
StepAnswer = Path | bytes | Sequence[str] | RenderProblem | PlannedCheckout
"""The result of `StepContext.require`, or a RenderProblem if the request failed."""
StepAnswers = Sequence[tuple[StepRequest, StepAnswer]]


class OpenRequests(Frozen):
    """The requests that must be answered before a step can continue."""

    requests: tuple[StepRequest, ...]


class _Unanswered(Exception):
    def __init__(self, requests: Iterable[StepRequest]) -> None:
        self.requests = tuple(dict.fromkeys(requests))


class StepContext:
    """A step's access to its inputs. `reads` records the paths it uses in the planned checkout."""

    def __init__(self, reads: Reads, answers: StepAnswers) -> None:
        self.reads = reads
        self.answers = dict(answers)
        self._planned = RepositoryReader(reads.root, reads=reads)

    @overload
    def require(self, request: GitPath) -> Path | PlannedCheckout: ...
    @overload
    def require(self, request: RemoteChart) -> Path: ...  # the chart archive
    @overload
    def require(self, request: RemoteFile) -> bytes: ...
    @overload
    def require(self, request: GoTemplateJob) -> Sequence[str]: ...
    def require(self, request: StepRequest) -> StepAnswer:
        """Return the answer, or abort the step. Raises NotRenderable if the request failed."""
        if request not in self.answers:
            raise _Unanswered([request])

        answer = self.answers[request]
        if isinstance(answer, RenderProblem):
            raise NotRenderable(answer.message, answer.reason)
        return answer

    def find_root(self, location: GitPath) -> Path:
        """Return the checkout that has `location`."""
        root = self.require(location)
        return self.reads.root if isinstance(root, PlannedCheckout) else root.resolve()

    def open_repository(self, location: GitPath) -> RepositoryReader:
        """Return a reader for the whole repository of `location`."""
        top = replace(location, path="", artifact=None, archive=None)
        root = self.require(top)
        if isinstance(root, PlannedCheckout):
            return self._planned
        return RepositoryReader(root.resolve(), usage=self._planned.usage)


def map_together[T, U](function: Callable[[T], U], items: Iterable[T]) -> list[U]:
    """Like `map`, but collect the requests of all items before aborting the step.

    For 100 Applications with Go templates, a plain loop would restart the step and run helm 100
    times. This does both once.
    """
    results = []
    requests: list[StepRequest] = []
    for item in items:
        try:
            results.append(function(item))
        except _Unanswered as error:
            requests += error.requests
    if requests:
        raise _Unanswered(requests)
    return results


def try_reading_source[T, U](
    reads: Reads, step: Callable[[StepContext, T], U], argument: T, answers: StepAnswers
) -> U | OpenRequests:
    """Run a step once, and return its result or its unanswered requests.

    Users see this function's name if the step exceeds a limit of the sandbox.
    """
    try:
        return step(StepContext(reads, answers), argument)
    except _Unanswered as error:
        return OpenRequests(error.requests)
