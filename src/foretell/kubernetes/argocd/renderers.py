"""Render an ApplicationSet, or a source of an Application. Both take several steps."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar

from foretell.engine.agent.errors import RendererError
from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.argocd import go_templates
from foretell.kubernetes.argocd.application_set import (
    generate_applications,
    record_generator_inputs,
)
from foretell.kubernetes.argocd.go_templates import GoTemplateJob
from foretell.kubernetes.argocd.source import find_parts, list_named_paths, resolve_source
from foretell.kubernetes.argocd.steps import (
    OpenRequests,
    StepAnswers,
    StepContext,
    StepRequest,
    try_step,
)
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.remotes import Remote
from foretell.kubernetes.sources.rendering import (
    MAX_REMOTES,
    RenderContext,
    Renderer,
    SourceInspector,
    check_render_size,
)
from foretell.kubernetes.sources.specs import ApplicationSet, ArgoSource, GitPath, RemoteChart
from foretell.reasons import Reason
from foretell.system.reads import Reads

T = TypeVar("T")
U = TypeVar("U")


class ApplicationSetRenderer(Renderer[ApplicationSet]):
    """Generates the Applications of an ApplicationSet."""

    source_type = ApplicationSet

    async def find_inputs(self, inspector: SourceInspector, source: ApplicationSet) -> Inputs:
        # After an error, the render has a render problem, and the walk then adds its possible
        # inputs.
        return (await _record_step(inspector, record_generator_inputs, source))[0]

    async def render(self, context: RenderContext, source: ApplicationSet) -> RenderResult:
        return await _Steps(context).run(generate_applications, source)


class ApplicationRenderer(Renderer[ArgoSource]):
    """Finds the tool for one source of an Application, and lets its renderer do the rest."""

    source_type = ArgoSource

    async def find_inputs(self, inspector: SourceInspector, source: ArgoSource) -> Inputs:
        location, resolved = source.location, None
        if isinstance(location, RemoteChart):
            inputs = Inputs(has_remote_charts=True)
        elif inspector.is_local(location):
            with_plugins = _add_plugins(inspector.context, source)
            inputs, resolved = await _record_step(inspector, find_parts, with_plugins)
        else:
            inputs = Inputs(has_remote_files=True)
        if resolved is None:
            paths = await inspector.finder.isolation.run(list_named_paths, source)
            return inputs | await inspector.find_possible_inputs(paths)
        for part in resolved.parts:
            inputs |= await inspector.find_inputs(part)
        if resolved.uses_planned_commit:
            inputs |= Inputs(watched=frozenset(source.watched_paths))
        return inputs

    async def render(self, context: RenderContext, source: ArgoSource) -> RenderResult:
        resolved = await _Steps(context).run(resolve_source, _add_plugins(context, source))
        output = RenderResult(resolved.documents, problems=resolved.problems)
        for part in resolved.parts:
            rendered = await context.render(part)
            # A source with several parts has only Jsonnet files, which are never random.
            output = replace(
                rendered,
                documents=output.documents + rendered.documents,
                problems=output.problems + rendered.problems,
            )
            check_render_size(sum(len(document.text) for document in output.documents))
        return output


async def _record_step(
    inspector: SourceInspector, step: Callable[[StepContext, T], U], source: T
) -> tuple[Inputs, U | None]:
    """Return what a step reads in the planned revision, and its result unless it fails."""
    inputs = Inputs()

    async def call(function: Callable[..., Any], *args: object) -> Any:
        nonlocal inputs
        inputs, result = await inspector.record(function, *args)
        return result

    result = None
    with suppress(AgentRejected):
        # An ApplicationSet is always rendered, so its repositories are fetched anyway.
        steps = _Steps(inspector.context, call, fetches=isinstance(source, ApplicationSet))
        result = await steps.run(step, source)
    return inputs, result


def _add_plugins(context: RenderContext, source: ArgoSource) -> ArgoSource:
    """Return the source with what the config says about plug-ins."""
    config = context.config
    plugins: dict[str, Any] = {
        name: {tool: {}} if isinstance(tool, str) else tool for name, tool in config.plugins.items()
    }
    variables = {
        "KUBE_VERSION": (config.kube_version or "").removeprefix("v"),
        "KUBE_API_VERSIONS": ",".join(config.api_versions),
    }
    return replace(source, plugins=plugins, plugin_variables=variables)


class _Steps:
    """Runs the steps of `argocd.steps`, and answers their requests.

    `call(function, *args)` must run `function(reads, *args)` in the sandbox. Unless it `fetches`,
    a step can read only the planned revision.
    """

    def __init__(
        self,
        context: RenderContext,
        call: Callable[..., Awaitable[Any]] | None = None,
        *,
        fetches: bool = True,
    ) -> None:
        self._fetches = fetches
        self._context, self._call = context, call or self._call_without_recording
        self._remote_count = 0

    async def _call_without_recording(self, function: Callable[..., T], *args: object) -> T:
        context = self._context
        return await context.tools.isolation.run(function, Reads(context.root.resolve()), *args)

    async def run(self, step: Callable[[StepContext, T], U], source: T) -> U:
        """Return the result of a step."""
        answers: StepAnswers = ()
        if isinstance(source, ArgoSource):  # the step would ask for this first
            location = source.location
            first = replace(location, path="") if isinstance(location, GitPath) else location
            answers = ((first, await self._fetch(location)),)
        for _ in range(MAX_REMOTES):
            result: U | OpenRequests = await self._call(try_step, step, source, answers)
            if not isinstance(result, OpenRequests):
                return result
            answers = (*answers, *await self._answer(result.requests))
        raise NotRenderable(
            f"it has more than {MAX_REMOTES} remote repositories and files", Reason.LIMIT
        )

    async def _answer(self, requests: Sequence[StepRequest]) -> StepAnswers:
        jobs = [request for request in requests if isinstance(request, GoTemplateJob)]
        answers: list[tuple[StepRequest, Any]] = []
        for request in requests:
            if not isinstance(request, GoTemplateJob):
                self._remote_count += 1
                if self._remote_count > MAX_REMOTES:
                    raise NotRenderable(
                        f"it has more than {MAX_REMOTES} repositories and files", Reason.LIMIT
                    )
                answers.append((request, await self._fetch(request)))
        if jobs:
            answers += zip(jobs, await self._render_templates(jobs), strict=True)
        return tuple(answers)

    async def _fetch(self, remote: Remote | RemoteChart) -> Path | bytes | RenderProblem | None:
        with suppress(NotRenderable):  # fetching reports it
            if isinstance(remote, GitPath) and self._context.is_in_planned_revision(remote):
                return None
        return await self._context.fetch_checkout(remote) if self._fetches else RenderProblem("")

    async def _render_templates(self, jobs: Sequence[GoTemplateJob]) -> Sequence[Sequence[str]]:
        context, run_isolated = self._context, self._context.tools.isolation.run
        chart = await context.open_chart("goTemplate", go_templates.GO_TEMPLATE_CHART)
        values = await run_isolated(go_templates.make_chart_values, jobs)
        inputs = HelmInputs(
            chart, "set", "default", None, (), values, timeout=context.config.timeout
        )
        try:
            rendered = await context.run_helm(inputs)
        except RendererError as error:
            raise RendererError(go_templates.describe_template_error(error.message)) from None
        if rendered.second_render not in (None, rendered.text):
            raise NotRenderable("its template uses the time or a random value", Reason.RANDOM)
        return await run_isolated(go_templates.read_chart_output, rendered.text)
