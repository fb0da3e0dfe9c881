"""Find the file of each changed object that still lacks one, so that a report can link to it.

Recording each object's file (its *origin*) can make kustomize several times slower, so the walk
does it only for the directories that the change affects. That isn't always enough. A Deployment
from a remote chart is attributed to the file of its HelmRelease, which may be in an unaffected
directory. This module builds such a directory again, with origins.
"""

from collections.abc import Mapping

from foretell.frozen import replace
from foretell.kubernetes.source_agents.pairs import ObjectSource, Render, SourcePair, SourcePairs
from foretell.kubernetes.source_agents.render import render_source
from foretell.kubernetes.source_agents.side import WalkSide
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.system.isolation.process import LimitExceeded
from foretell.system.tool_log import explain_tools


async def add_origins(pairs: SourcePairs, side: WalkSide) -> SourcePairs:
    """Give each new or edited object its file. `side` is the head."""
    finder = _OriginFinder(pairs, side.reset_limit().with_origins(tracks_origins=True))
    with explain_tools("again, to find the file of a changed object"):
        return replace(pairs, pairs=[await finder.add_files(pair) for pair in pairs.pairs])


class _OriginFinder:
    def __init__(self, pairs: SourcePairs, side: WalkSide) -> None:
        self._side = side
        self._renders_by_deployers = {render.source.deployers: render for render in pairs.head}
        self._files_by_source: dict[ObjectSource, Mapping[tuple[str, ...], str]] = {}

    async def add_files(self, pair: SourcePair) -> SourcePair:
        render = pair.head
        if not (render and pair.is_affected):
            return pair

        old_objects = pair.base.objects if pair.base else ()
        unchanged = {(manifest.key, manifest.text) for manifest in old_objects}
        objects = []
        for manifest in render.objects:
            if not manifest.file and (manifest.key, manifest.text) not in unchanged:
                manifest = replace(manifest, file=await self._find_file(manifest, render))
            objects.append(manifest)

        # Later steps skip the second render if it's the same list as `objects`, so preserve that.
        second_render = render.second_render if render.has_second_render else objects
        return replace(pair, head=replace(render, objects=objects, second_render=second_render))

    async def _find_file(self, manifest: RenderedObject, render: Render) -> str:
        """Return the object's file, or else that of its nearest deployer with one, or else ""."""
        source = render.source
        if not render.has_origins:
            if source not in self._files_by_source:
                self._files_by_source[source] = await self._track_origins(source)
            if file := self._files_by_source[source].get(manifest.key):
                return file

        deployer = source.deployer
        if deployer is None or deployer.deployers not in self._renders_by_deployers:
            return ""
        parent_render = self._renders_by_deployers[deployer.deployers]
        return deployer.file or await self._find_file(deployer, parent_render)

    async def _track_origins(self, source: ObjectSource) -> Mapping[tuple[str, ...], str]:
        try:
            tracked = await render_source(self._side, source)
        except LimitExceeded:  # tracking is slower, and the report can do without a file's name
            return {}
        return {manifest.key: manifest.file for manifest in tracked.objects}
