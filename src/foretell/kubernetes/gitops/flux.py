"""Render the sources that only Flux has: a ResourceSet, and a GitRepository with `include`."""

import tempfile
from dataclasses import replace
from pathlib import Path

from foretell.engine.agent.errors import RendererError
from foretell.errors import AgentRejected
from foretell.kubernetes.flux import resource_sets
from foretell.kubernetes.gitops.render import SourceRenderer
from foretell.kubernetes.helm.render import HelmInputs
from foretell.kubernetes.sources.artifacts import copy_with_includes
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.specs import Folder, GitPath, Release, ResourceSet
from foretell.system.scratch import get_scratch_folder


async def render_resource_set(renderer: SourceRenderer, source: ResourceSet) -> RenderResult:
    """Return the objects of a ResourceSet. Raises as `SourceRenderer.render` does."""
    renderer.count_source()
    run_isolated, timeout = renderer.tools.isolation.run, renderer.config.timeout
    chart = await renderer.open_chart("resourceSet", resource_sets.TEMPLATE_CHART)
    values = await run_isolated(resource_sets.make_template_values, source)
    try:
        output = await renderer.run_helm(
            HelmInputs(chart, "set", "default", None, (), values, timeout)
        )
    except RendererError as error:
        raise resource_sets.translate_error(error.message) from None
    if output.second_render not in (None, output.text):
        raise AgentRejected("the Flux Operator has no functions for the time or for random values")
    result = await run_isolated(resource_sets.parse_template_output, output.text)
    return replace(result, values=source.inputs)


async def render_with_includes(
    renderer: SourceRenderer, source: Folder | Release, location: GitPath
) -> RenderResult:
    """Render a source from a copy of its repository, with the included folders in it."""
    artifact = location.artifact
    assert artifact
    renderer.count_source()
    root = await renderer.check_out(location)
    checkouts = {item: await renderer.check_out(item) for _, item in artifact.includes}
    inside = GitPath(location.path, artifact=replace(artifact, includes=(), sparse_folders=()))
    if isinstance(source, Folder):
        source = replace(source, location=inside)
    else:
        source = replace(source, chart=inside)
    with tempfile.TemporaryDirectory(dir=get_scratch_folder()) as folder:
        copy = Path(folder).resolve()
        await renderer.tools.isolation.run(copy_with_includes, artifact, root, checkouts, copy)
        output = await replace(renderer, root=copy).render(source)
    # Reports must link only to files that are at that path in the planned revision.
    included = tuple(f"{folder}/" for folder, _ in artifact.includes)
    foreign = included if renderer.is_in_planned_revision(location) else ("",)
    documents = (
        replace(item, file="") if f"{item.file}/".startswith(foreign) else item
        for item in output.documents
    )
    return replace(output, documents=tuple(documents))
