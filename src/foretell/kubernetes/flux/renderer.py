"""Render a ResourceSet of the Flux Operator. helm evaluates its Go templates."""

from foretell.engine.agent.errors import RendererError
from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.flux import resource_sets
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.sources.inspection import SourceInspector
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.renderer import Renderer
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import ResourceSet


class ResourceSetRenderer(Renderer[ResourceSet]):
    """Renders the templates of a ResourceSet with each of its inputs."""

    source_type = ResourceSet

    async def find_inputs(self, inspector: SourceInspector, source: ResourceSet) -> Inputs:
        return Inputs()  # the templates are in the object itself, so it reads no file

    async def render(self, context: RenderContext, source: ResourceSet) -> RenderResult:
        run_isolated = context.tools.isolation.run
        chart = await context.open_chart("resourceSet", resource_sets.TEMPLATE_CHART)
        values = await run_isolated(resource_sets.make_template_values, source)
        try:
            output = await context.run_helper_chart(chart, values)
        except RendererError as error:
            raise resource_sets.translate_error(error.message) from None

        # Two renders differ only with functions such as `now`, which the operator leaves out.
        if output.second_render not in (None, output.text):
            raise AgentRejected(
                "the Flux Operator has no functions for the time or for random values"
            )
        result = await run_isolated(resource_sets.parse_template_output, output.text)
        return replace(result, values=source.inputs)
