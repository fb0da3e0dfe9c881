"""Render an ApplicationSet, or one source of an Application.

A plan calls `find_inputs` to list the files that a source depends on, and can skip `render` if none
of them changed. Both methods run the same logic in the sandbox, through `sources/step_runner.py`.
"""

from collections.abc import Sequence
from typing import Any

from foretell.engine.agent.errors import RendererError
from foretell.errors import NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.argocd.application_sets import go_templates
from foretell.kubernetes.argocd.application_sets.generate import (
    generate_applications,
    record_generator_inputs,
)
from foretell.kubernetes.argocd.named_paths import list_named_paths
from foretell.kubernetes.argocd.source import resolve_source, resolve_without_documents
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.sources.inspection import SourceInspector
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.pointers import blame_placeholders
from foretell.kubernetes.sources.renderer import Renderer
from foretell.kubernetes.sources.rendering import RenderContext, check_render_size
from foretell.kubernetes.sources.settings import RenderSettings
from foretell.kubernetes.sources.specs import ApplicationSet, ArgoSource, GoTemplateJob, RemoteChart
from foretell.kubernetes.sources.step_runner import record_step, run_step
from foretell.reasons import Reason


class ApplicationSetRenderer(Renderer[ApplicationSet]):
    """Generates the Applications of an ApplicationSet."""

    source_type = ApplicationSet

    async def find_inputs(self, inspector: SourceInspector, source: ApplicationSet) -> Inputs:
        # An ApplicationSet is always rendered, so its repositories are fetched anyway. If a
        # generator fails, `render` reports that, and the caller adds every path that it may read.
        recorded = await record_step(
            inspector, record_generator_inputs, source, _render_templates, may_fetch=True
        )
        return recorded.inputs

    async def render(self, context: RenderContext, source: ApplicationSet) -> RenderResult:
        return await run_step(context, generate_applications, source, _render_templates)


class ApplicationRenderer(Renderer[ArgoSource]):
    """Detects the tool for one source of an Application, and delegates to that tool's renderer."""

    source_type = ArgoSource

    async def find_inputs(self, inspector: SourceInspector, source: ArgoSource) -> Inputs:
        resolved = None
        if isinstance(source.location, RemoteChart):
            inputs = Inputs(has_remote_charts=True)
        elif inspector.is_local(source.location):
            with_plugins = _add_plugins(inspector.context.settings, source)
            recorded = await record_step(
                inspector, resolve_without_documents, with_plugins, may_fetch=False
            )
            inputs = recorded.inputs
            resolved = recorded.result
        else:
            inputs = Inputs(has_remote_files=True)

        if resolved is None:
            # The source is invalid or needs a download. Fall back to the paths in its options,
            # such as `$values/prod.yaml`.
            paths = await inspector.finder.isolation.run(list_named_paths, source)
            return inputs | await inspector.find_possible_inputs(paths)

        for tool_source in resolved.tool_sources:
            inputs |= await inspector.find_inputs(tool_source)
        if resolved.uses_planned_commit:
            # With $ARGOCD_APP_REVISION, the output changes whenever Argo CD renders a new commit.
            inputs |= Inputs(watched=frozenset(source.watched_paths))
        return inputs

    async def render(self, context: RenderContext, source: ArgoSource) -> RenderResult:
        resolved = await run_step(context, resolve_source, _add_plugins(context.settings, source))

        output = RenderResult(resolved.documents, problems=resolved.problems)
        for tool_source in resolved.tool_sources:
            with blame_placeholders(resolved.problems):
                rendered = await context.render(tool_source)
            # Other fields, such as those about random values, come from the last render. Only a
            # directory of Jsonnet files has several renders, and Jsonnet is never random.
            output = replace(
                rendered,
                documents=output.documents + rendered.documents,
                problems=output.problems + rendered.problems,
            )
            check_render_size(sum(len(document.text) for document in output.documents))
        return output


def _add_plugins(settings: RenderSettings, source: ArgoSource) -> ArgoSource:
    """Attach the configured substitutes for plug-ins, and the variables that only plug-ins get."""
    # `my-plugin: helm` is short for `my-plugin: {helm: {}}`.
    plugins: dict[str, Any] = {
        name: {tool: {}} if isinstance(tool, str) else tool
        for name, tool in settings.plugins.items()
    }
    variables = {
        "KUBE_VERSION": (settings.kube_version or "").removeprefix("v"),
        "KUBE_API_VERSIONS": ",".join(settings.api_versions),
    }
    return replace(source, plugins=plugins, plugin_variables=variables)


async def _render_templates(
    context: RenderContext, jobs: Sequence[GoTemplateJob]
) -> Sequence[Sequence[str]]:
    """Render the Go templates of all jobs as one Helm release."""
    chart = await context.open_chart("goTemplate", go_templates.GO_TEMPLATE_CHART)
    values = await context.tools.isolation.run(go_templates.make_chart_values, jobs)
    try:
        rendered = await context.run_helper_chart(chart, values)
    except RendererError as error:
        raise RendererError(go_templates.describe_template_error(error.message)) from None

    # `second_render` is the output of running helm again on the same input, if there is one.
    if rendered.second_render not in (None, rendered.text):
        raise NotRenderable(
            "the ApplicationSet's template uses the time or a random value", Reason.RANDOM
        )
    return await context.tools.isolation.run(go_templates.read_chart_output, rendered.text)
