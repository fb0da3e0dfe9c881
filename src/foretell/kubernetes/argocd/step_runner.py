"""Run a sandboxed function (a *step*) repeatedly, until it has all the inputs that it requests.

This is the worker's half of the protocol in `steps.py`. Between two attempts, it fetches the
requested repositories, charts and files, and renders the requested Go templates with helm.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TypeVar

from foretell.engine.agent.errors import RendererError
from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.argocd import go_templates
from foretell.kubernetes.argocd.go_templates import GoTemplateJob
from foretell.kubernetes.argocd.steps import (
    OpenRequests,
    PlannedCheckout,
    StepAnswer,
    StepAnswers,
    StepContext,
    StepRequest,
    try_step,
)
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.sources.fetching import MAX_REMOTES
from foretell.kubernetes.sources.inspection import SourceInspector
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.remotes import Remote
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import ApplicationSet, ArgoSource, GitPath, RemoteChart
from foretell.reasons import Reason
from foretell.system.reads import Reads

SourceT = TypeVar("SourceT", bound=ArgoSource | ApplicationSet)
ResultT = TypeVar("ResultT")
_MAX_ATTEMPTS = MAX_REMOTES
"""A step may discover only one remote per attempt, so both limits are reported as remotes."""


async def run_step(
    context: RenderContext, step: Callable[[StepContext, SourceT], ResultT], source: SourceT
) -> ResultT:
    """Return the result of a step, and fetch everything that it requests."""

    async def attempt(answers: StepAnswers) -> ResultT | OpenRequests:
        reads = Reads(context.root.resolve())
        return await context.tools.isolation.run(try_step, reads, step, source, answers)

    return await _repeat(context, attempt, source, may_fetch=True)


async def record_step(
    inspector: SourceInspector,
    step: Callable[[StepContext, SourceT], ResultT],
    source: SourceT,
    *,
    may_fetch: bool,
) -> tuple[Inputs, ResultT | None]:
    """Return the paths that a step reads in the planned checkout, and its result (None on failure).

    Without `may_fetch`, the step fails if it requests another repository, a chart or a URL.
    """
    inputs = Inputs()

    async def attempt(answers: StepAnswers) -> ResultT | OpenRequests | None:
        # Every attempt starts over, so only the inputs of the last one matter.
        nonlocal inputs
        inputs, outcome = await inspector.record(try_step, step, source, answers)
        return outcome  # None if the step failed, which ends `_repeat`

    try:
        result = await _repeat(inspector.context, attempt, source, may_fetch=may_fetch)
    except AgentRejected:  # from the work between two attempts, such as a helm run
        return inputs, None
    return inputs, result


async def _repeat(
    context: RenderContext,
    attempt: Callable[[StepAnswers], Awaitable[ResultT | OpenRequests]],
    source: ArgoSource | ApplicationSet,
    *,
    may_fetch: bool,
) -> ResultT:
    """Call `attempt` with a growing list of answers, until it returns a result."""
    answers: list[tuple[StepRequest, StepAnswer]] = []
    if isinstance(source, ArgoSource):
        # Save an attempt: the first request is always for the source's own repository or chart.
        location = source.location
        first_request = replace(location, path="") if isinstance(location, GitPath) else location
        answers.append((first_request, await _fetch(context, location, may_fetch=may_fetch)))

    remote_count = 0
    for _ in range(_MAX_ATTEMPTS):
        outcome = await attempt(tuple(answers))
        if not isinstance(outcome, OpenRequests):
            return outcome

        jobs = [request for request in outcome.requests if isinstance(request, GoTemplateJob)]
        remotes = [
            request for request in outcome.requests if not isinstance(request, GoTemplateJob)
        ]
        for remote in remotes:
            remote_count += 1
            if remote_count > MAX_REMOTES:
                raise NotRenderable(
                    f"it has more than {MAX_REMOTES} repositories and files", Reason.LIMIT
                )
            answers.append((remote, await _fetch(context, remote, may_fetch=may_fetch)))
        if jobs:
            answers += zip(jobs, await _render_templates(context, jobs), strict=True)

    raise NotRenderable(
        f"it has more than {_MAX_ATTEMPTS} remote repositories and files", Reason.LIMIT
    )


async def _fetch(
    context: RenderContext, remote: Remote | RemoteChart, *, may_fetch: bool
) -> StepAnswer:
    """Fetch a repository, chart or file."""
    with suppress(NotRenderable):  # `fetch_checkout` reports a repository that isn't allowed
        if isinstance(remote, GitPath) and context.is_in_planned_revision(remote):
            return PlannedCheckout()
    if not may_fetch:
        return RenderProblem("")  # fails the step, and `record_step` discards the message
    return await context.fetch_checkout(remote)


async def _render_templates(
    context: RenderContext, jobs: Sequence[GoTemplateJob]
) -> Sequence[Sequence[str]]:
    """Render the Go templates of all jobs as one Helm release."""
    chart = await context.open_chart("goTemplate", go_templates.GO_TEMPLATE_CHART)
    values = await context.tools.isolation.run(go_templates.make_chart_values, jobs)
    inputs = HelmInputs(
        chart,
        release_name="set",
        namespace="default",
        kube_version=None,
        api_versions=(),
        values=values,
        timeout=context.config.timeout,
    )

    try:
        rendered = await context.run_helm(inputs)
    except RendererError as error:
        raise RendererError(go_templates.describe_template_error(error.message)) from None

    # `second_render` is the output of running helm again on the same input, if there is one.
    if rendered.second_render not in (None, rendered.text):
        raise NotRenderable("its template uses the time or a random value", Reason.RANDOM)
    return await context.tools.isolation.run(go_templates.read_chart_output, rendered.text)
