"""Render an ApplicationSet, or a source of an Application. Both take several steps."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar

from foretell.engine.agent.errors import RendererError
from foretell.kubernetes.argocd import go_templates
from foretell.kubernetes.argocd.application_set import generate_applications
from foretell.kubernetes.argocd.go_templates import GoTemplateJob
from foretell.kubernetes.argocd.source import resolve_source
from foretell.kubernetes.argocd.steps import (
    OpenRequests,
    StepAnswers,
    StepContext,
    StepRequest,
    try_step,
)
from foretell.kubernetes.gitops.render import MAX_REMOTES, SourceRenderer, check_render_size
from foretell.kubernetes.helm.render import HelmInputs
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.remotes import Remote
from foretell.kubernetes.sources.specs import (
    ApplicationSet,
    ArgoSource,
    GitPath,
    NotRenderable,
    RemoteChart,
    RenderGap,
)
from foretell.system.reads import Reads

T = TypeVar("T")
U = TypeVar("U")


async def render_application_set(renderer: SourceRenderer, source: ApplicationSet) -> RenderResult:
    """Return the Applications. Raises as `SourceRenderer.render` does."""
    renderer.count_source()
    return await ArgoSteps(renderer).run(generate_applications, source)


async def render_argo_source(renderer: SourceRenderer, source: ArgoSource) -> RenderResult:
    """Return the objects of a source. Raises as `SourceRenderer.render` does."""
    resolved = await ArgoSteps(renderer).run(resolve_source, add_plugins(renderer, source))
    documents = resolved.documents
    if not renderer.is_in_planned_revision(source.location):
        documents = tuple(replace(document, file="") for document in documents)
    output = RenderResult(documents, gaps=resolved.gaps)
    if not resolved.parts:
        renderer.count_source()
    for part in resolved.parts:
        rendered = await renderer.render(part)
        # A source with several parts has only Jsonnet files, which are never random.
        output = replace(
            rendered,
            documents=output.documents + rendered.documents,
            gaps=output.gaps + rendered.gaps,
        )
        check_render_size(sum(len(document.text) for document in output.documents))
    return output


def add_plugins(renderer: SourceRenderer, source: ArgoSource) -> ArgoSource:
    """Return the source with what the config says about plug-ins."""
    config = renderer.config
    plugins: dict[str, Any] = {
        name: {tool: {}} if isinstance(tool, str) else tool for name, tool in config.plugins.items()
    }
    variables = {
        "KUBE_VERSION": (config.kube_version or "").removeprefix("v"),
        "KUBE_API_VERSIONS": ",".join(config.api_versions),
    }
    return replace(source, plugins=plugins, plugin_variables=variables)


class ArgoSteps:
    """Runs the steps of `argocd.steps`, and answers their requests.

    `call(function, *args)` must run `function(reads, *args)` in the sandbox. Unless it `fetches`,
    a step can read only the planned revision.
    """

    def __init__(
        self,
        renderer: SourceRenderer,
        call: Callable[..., Awaitable[Any]] | None = None,
        *,
        fetches: bool = True,
    ) -> None:
        self._fetches = fetches
        self._renderer, self._call = renderer, call or self._call_without_recording
        self._remote_count = 0

    async def _call_without_recording(self, function: Callable[..., T], *args: object) -> T:
        renderer = self._renderer
        return await renderer.tools.isolation.run(function, Reads(renderer.root.resolve()), *args)

    async def run(self, step: Callable[[StepContext, T], U], source: T) -> U:
        """Return the result of a step."""
        answers: StepAnswers = ()
        if isinstance(source, ArgoSource):  # the step would ask for this first
            location = source.location
            first = replace(location, path="") if isinstance(location, GitPath) else location
            answers = await self._answer([first])
        for _ in range(MAX_REMOTES):
            result: U | OpenRequests = await self._call(try_step, step, source, answers)
            if not isinstance(result, OpenRequests):
                return result
            answers = (*answers, *await self._answer(result.requests))
        raise NotRenderable(f"it has more than {MAX_REMOTES} remote repositories and files")

    async def _answer(self, requests: Sequence[StepRequest]) -> StepAnswers:
        jobs = [request for request in requests if isinstance(request, GoTemplateJob)]
        answers: list[tuple[StepRequest, Any]] = []
        for request in requests:
            if not isinstance(request, GoTemplateJob):
                self._remote_count += 1
                if self._remote_count > MAX_REMOTES:
                    raise NotRenderable(f"it has more than {MAX_REMOTES} repositories and files")
                answers.append((request, await self._fetch(request)))
        if jobs:
            answers += zip(jobs, await self._render_templates(jobs), strict=True)
        return tuple(answers)

    async def _fetch(self, remote: Remote | RemoteChart) -> Path | bytes | RenderGap | None:
        with suppress(NotRenderable):  # fetching reports it
            if isinstance(remote, GitPath) and self._renderer.is_in_planned_revision(remote):
                return None
        return await self._renderer.fetch_source(remote) if self._fetches else RenderGap("")

    async def _render_templates(self, jobs: Sequence[GoTemplateJob]) -> Sequence[Sequence[str]]:
        renderer, run_isolated = self._renderer, self._renderer.tools.isolation.run
        chart = await renderer.open_chart("goTemplate", go_templates.GO_TEMPLATE_CHART)
        values = await run_isolated(go_templates.make_chart_values, jobs)
        inputs = HelmInputs(
            chart, "set", "default", None, (), values, timeout=renderer.config.timeout
        )
        try:
            rendered = await renderer.run_helm(inputs)
        except RendererError as error:
            raise RendererError(go_templates.describe_template_error(error.message)) from None
        if rendered.second_render not in (None, rendered.text):
            raise NotRenderable("its template uses the time or a random value")
        return await run_isolated(go_templates.read_chart_output, rendered.text)
