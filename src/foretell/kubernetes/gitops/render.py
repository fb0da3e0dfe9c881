"""Render one source of one side."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import replace
from typing import TypeVar

from foretell.errors import (
    AgentRejected,
    AgentUnavailable,
    ForetellError,
    MachineFailure,
    NotRenderable,
)
from foretell.kubernetes.gitops.pairs import ObjectSource, Render
from foretell.kubernetes.gitops.readers import make_problem
from foretell.kubernetes.sources.crd_stubs import make_crd_stub
from foretell.kubernetes.sources.objects import RenderedObject, RenderResult, YamlDocument
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.reading import SourceObjects, read_objects
from foretell.kubernetes.sources.rendering import RenderContext, check_render_size
from foretell.kubernetes.sources.specs import (
    DeploySpec,
    Directory,
    Release,
    SourceSpec,
    find_placeholders,
)
from foretell.model.diagnostic import Diagnostic
from foretell.reasons import Reason
from foretell.system.sandbox import Isolation

_BATCH_SIZE = 8
"""How many sources are rendered at the same time."""
_MAX_DEPTH = 20
T = TypeVar("T")


async def run_batches(
    render: Callable[[T], Awaitable[Render]], items: Sequence[T]
) -> AsyncIterator[tuple[T, Render]]:
    """Render a few items at a time, and yield each with its render."""
    for start in range(0, len(items), _BATCH_SIZE):
        batch = items[start : start + _BATCH_SIZE]
        for pair in zip(batch, await asyncio.gather(*map(render, batch)), strict=True):
            yield pair


async def render_source(context: RenderContext, source: ObjectSource) -> Render:
    """Return the objects of a source, and a render problem for each of its errors.

    Raises AgentUnavailable and MachineFailure, which aren't about the source.
    """
    spec = source.spec
    if isinstance(spec, RenderProblem):
        return Render(source, problems=(spec,))
    try:
        return await _render_spec(context, source, spec)
    except (AgentUnavailable, MachineFailure):
        raise
    except ForetellError as error:
        return Render(
            source, problems=(make_problem(source.deployer, error, may_fail=spec.may_fail),)
        )


async def _render_spec(context: RenderContext, source: ObjectSource, spec: DeploySpec) -> Render:
    if len(source.deployers) > _MAX_DEPTH:
        raise AgentRejected(f"it's nested more than {_MAX_DEPTH} levels deep: remove the cycle")
    render = Render(
        source,
        problems=spec.problems,
        notes=(*source.notes, *(Diagnostic(Reason.NOTE, text) for text in spec.notes)),
        values=(spec.variables.values,) if spec.variables else (),
    )
    for part in spec.sources:
        output = await _render_part(context, part, source.cluster)
        render = await add_output(context, render, spec, output)
        check_render_size(render.measure_bytes())
    if render.charts:
        for origin in sorted({item.source for item in spec.placeholders if item.text}):
            note = Diagnostic(Reason.NOTE, f"a chart gets a placeholder for a value from {origin}")
            render = replace(render, notes=(*render.notes, note))
    return render


async def _render_part(context: RenderContext, part: SourceSpec, cluster: str) -> RenderResult:
    # Unless Argo CD runs it, kustomize doesn't know the cluster.
    apis = None if isinstance(part, Directory) else context.crd_apis.get(cluster, ())
    try:
        return await replace(context, cluster_apis=apis).render(part)
    except NotRenderable as error:
        return RenderResult(problems=(RenderProblem.from_error(error),))


async def add_output(
    context: RenderContext, render: Render, spec: DeploySpec, output: RenderResult
) -> Render:
    """Return the render with what one of its directories or charts has produced."""
    source = render.source
    has_origins = context.tracks_origins or all(isinstance(x, Release) for x in spec.sources)
    default_file = source.deployer.file if source.deployer and has_origins else ""

    async def read(documents: Sequence[YamlDocument]) -> SourceObjects:
        result = await _read_objects(context.tools.isolation, documents, spec)
        owned = [_add_deployer(item, source, output, default_file) for item in result.objects]
        return replace(result, objects=owned)

    first = await read(output.documents)
    second = first if output.second_render is None else await read(output.second_render)
    variants = (await read(output.variants)).objects if output.variants else []
    # If several sources of an Application have an object, the last one wins.
    keys = {item.key for item in first.objects}
    objects = [item for item in render.objects if item.key not in keys]
    objects += first.objects
    second_render = [item for item in render.second_render if item.key not in keys]
    second_render += second.objects
    return Render(
        source,
        objects=objects,
        second_render=objects if second_render == objects else second_render,
        variants=(*render.variants, *variants),
        problems=(
            *render.problems,
            *dict.fromkeys((*first.refusals, *second.refusals)),
            *output.problems,
        ),
        notes=(*render.notes, *output.notes),
        values=(*render.values, *output.values),
        charts=(*render.charts, *output.charts),
        remotes=render.remotes | output.remotes,
        generators=(*render.generators, *output.generators),
        variable_sources={**render.variable_sources, **first.variable_sources},
        has_origins=has_origins,
    )


async def _read_objects(
    isolation: Isolation, documents: Sequence[YamlDocument], spec: DeploySpec
) -> SourceObjects:
    """Run `read_objects` in the sandbox. The schemas of CRDs stay here, unless it edits a CRD."""
    if not (documents or spec.variables):
        return SourceObjects()
    originals, crd_stubs = {}, []
    for document in documents:
        text = document.text
        has_variables = spec.variables and ("${" in text or "$$" in text)
        is_edited = has_variables or spec.metadata or find_placeholders(spec.placeholders, text)
        crd_stubs.append(document if is_edited else make_crd_stub(document))
        if crd_stubs[-1] is not document:
            originals[crd_stubs[-1].text] = document
    result = await isolation.run(read_objects, crd_stubs, spec)
    returned = [item.text for item in result.objects if item.text in originals]
    if sorted(returned) != sorted(originals):  # a CRD stub was edited, or an object imitates one
        return await isolation.run(read_objects, documents, spec)
    objects = []
    for item in result.objects:
        if (original := originals.get(item.text)) and original.value:
            item = replace(item, text=original.text, value=dict(original.value))
        objects.append(item)
    return replace(result, objects=objects)


def _add_deployer(
    item: RenderedObject, source: ObjectSource, output: RenderResult, default_file: str
) -> RenderedObject:
    return replace(
        item,
        deployers=source.deployers,
        cluster=source.cluster if source.deployer else item.cluster,
        file=item.file or default_file,
        name_affixes=output.name_affixes,
    )
