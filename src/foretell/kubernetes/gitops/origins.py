"""Find the files of the changed objects, where the walk hasn't asked kustomize for them.

Tracking origins can make a build several times slower, so the walk does it only for the sources
that read a change. But an object without a file of its own has that of its deployer, which may be
in any source.
"""

from collections.abc import Mapping
from dataclasses import replace

from foretell.kubernetes.gitops.pairs import ObjectSource, Render, SourcePair, SourcePairs
from foretell.kubernetes.gitops.render import render_source
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.system.tool_log import explain_tools


async def add_origins(pairs: SourcePairs, context: RenderContext) -> SourcePairs:
    """Give each new or edited object its file. `context` is that of the proposed side."""
    finder = _OriginFinder(pairs, replace(context.reset_limit(), tracks_origins=True))
    with explain_tools("again, to find the file of a changed object"):
        return replace(pairs, pairs=[await finder.complete(pair) for pair in pairs.pairs])


class _OriginFinder:
    def __init__(self, pairs: SourcePairs, context: RenderContext) -> None:
        self._context = context
        self._renders = {render.source.deployers: render for render in pairs.proposed}
        self._files: dict[ObjectSource, Mapping[tuple[str, ...], str]] = {}

    async def complete(self, pair: SourcePair) -> SourcePair:
        render = pair.after
        if not (render and pair.is_affected):
            return pair
        unchanged = {(item.key, item.text) for item in (pair.before.objects if pair.before else ())}
        objects = []
        for item in render.objects:
            if not (item.file or (item.key, item.text) in unchanged):
                item = replace(item, file=await self._find_file(item, render))
            objects.append(item)
        second_render = objects if render.second_render is render.objects else render.second_render
        return replace(pair, after=replace(render, objects=objects, second_render=second_render))

    async def _find_file(self, item: RenderedObject, render: Render) -> str:
        source = render.source
        if not render.has_origins:
            if source not in self._files:
                tracked = await render_source(self._context, source)
                self._files[source] = {other.key: other.file for other in tracked.objects}
            if file := self._files[source].get(item.key):
                return file
        deployer = source.deployer
        if deployer is None or deployer.deployers not in self._renders:
            return ""
        return deployer.file or await self._find_file(deployer, self._renders[deployer.deployers])
