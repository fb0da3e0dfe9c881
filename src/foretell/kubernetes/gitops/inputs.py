"""Find the inputs of what a Flux or Argo CD object deploys, without fetching or rendering."""

import posixpath
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, TypeVar

from foretell.errors import AgentRejected, ForetellError
from foretell.kubernetes.argocd import translate as argo
from foretell.kubernetes.argocd.application_set import record_generator_inputs
from foretell.kubernetes.argocd.source import find_parts, list_named_paths
from foretell.kubernetes.argocd.steps import StepContext
from foretell.kubernetes.flux import references as flux
from foretell.kubernetes.flux.charts import read_artifact
from foretell.kubernetes.gitops.argo import ArgoSteps, add_plugins
from foretell.kubernetes.gitops.render import MAX_REMOTES, SourceRenderer
from foretell.kubernetes.helm.inputs import find_chart_inputs
from foretell.kubernetes.inputs import InputFinder, Inputs
from foretell.kubernetes.jsonnet.program import prepare_program
from foretell.kubernetes.kustomize.kustomization import KustomizeBuild, prepare_folder
from foretell.kubernetes.sources.artifacts import IGNORE_FILE
from foretell.kubernetes.sources.objects import RenderedObject, RenderResult
from foretell.kubernetes.sources.remotes import Remote
from foretell.kubernetes.sources.specs import (
    ApplicationSet,
    ArgoSource,
    DeploySpec,
    Folder,
    GitPath,
    JsonnetSource,
    NotRenderable,
    Release,
    RemoteChart,
    RenderGap,
    ResourceSet,
    SourceSpec,
    Variables,
    find_includes,
)
from foretell.system.reads import Reads

T = TypeVar("T")
U = TypeVar("U")


@dataclass(frozen=True, slots=True)
class SourceInspector:
    """Finds the inputs of the sources that `renderer` would render."""

    finder: InputFinder
    renderer: SourceRenderer

    async def find_inputs(self, spec: DeploySpec) -> Inputs:
        """Return the inputs of all sources of a spec."""
        # The names of the objects that it refers to would make it look like their source.
        variables = spec.variables and Variables(spec.variables.values)
        own = replace(spec, variables=variables, placeholders=(), notes=())
        inputs = settings = Inputs.from_settings((own, spec.namespace or "default"))
        for source in spec.sources:
            inputs |= await self._find_source_inputs(source, settings)
        return inputs

    async def _find_source_inputs(self, source: SourceSpec, settings: Inputs) -> Inputs:
        match source:
            case Folder() | Release() if includes := find_includes(source):
                return await self._find_included_inputs(source, includes)
            case ResourceSet():
                return Inputs()
            case Folder():
                return await self._find_folder_inputs(source, settings)
            case Release():
                return await self._find_release_inputs(source, settings)
            case JsonnetSource():
                return (await self.finder.run(self.renderer.root, _add_jsonnet, source))[0]
            case ArgoSource():
                return await self._find_argo_inputs(source, settings)
            case ApplicationSet():
                # After an error, the render has a gap, and then gets its possible inputs.
                return (await self._record_step(record_generator_inputs, source))[0]

    async def find_possible_inputs(
        self, owner: RenderedObject, candidates: Sequence[RenderedObject] = ()
    ) -> Inputs:
        """Return what the sources of an owner may read, if Foretell can't render all of them.

        `candidates` are the objects that it may refer to.
        """
        run_isolated = self.finder.isolation.run
        if owner.group == "argoproj.io":
            return await self._find_possible_inputs(await run_isolated(argo.list_paths, owner))
        sources = [x for x in candidates if x.cluster == owner.cluster and "source." in x.group]
        locations = await run_isolated(flux.list_paths, owner, sources)
        return _add_ignore_files(await self._find_possible_inputs(locations))

    async def _find_included_inputs(self, source: Folder | Release, location: GitPath) -> Inputs:
        """Return the possible inputs of a source whose GitRepository includes other ones."""
        assert location.artifact
        if isinstance(source, Folder):
            components = source.overrides.get("components", ())
            paths = [f"{location.path}/{name}" for name in (".", *components)]
        else:
            paths = [location.path, *source.default_values]
        locations = [replace(location, path=path) for path in paths]
        locations += (included for _, included in location.artifact.includes)
        inputs = Inputs(has_remote_files=not all(map(self._is_local, locations)))
        return _add_ignore_files(inputs | await self._find_possible_inputs(locations))

    async def _find_possible_inputs(self, locations: Iterable[Remote]) -> Inputs:
        inputs = Inputs()
        for location in locations:
            if isinstance(location, GitPath) and self._may_be_local(location):
                step = Reads.add_possible_inputs
                inputs |= (await self.finder.run(self.renderer.root, step, location.path))[0]
        return inputs

    async def _find_folder_inputs(self, folder: Folder, settings: Inputs) -> Inputs:
        if self._is_local(folder.location):
            inputs, releases = await self._read_folder(folder)
        else:
            inputs = Inputs(has_remote_files=True)
            inputs |= await self._find_possible_inputs([folder.location])
            inputs = _add_ignore_files(inputs) if folder.location.artifact else inputs
            releases = []
        settings |= inputs
        for release in releases:
            inputs |= await self._find_release_inputs(release, settings)
        return inputs

    async def _read_folder(self, folder: Folder) -> tuple[Inputs, list[Release]]:
        remotes: list[tuple[Remote, bool]] = []
        while True:
            inputs, result = await self.finder.run(self.renderer.root, _add_folder, folder, remotes)
            if isinstance(result, list):
                break
            remotes.append((result, self._is_local(result)))
        missing = [remote for remote, is_local in remotes if not is_local]
        inputs |= Inputs(has_remote_files=bool(missing)) | await self._find_possible_inputs(missing)
        return inputs, result

    async def _find_release_inputs(self, release: Release, settings: Inputs) -> Inputs:
        root, chart = self.renderer.root, release.chart
        files = [layer for layer in release.values if isinstance(layer, GitPath)]
        paths = [file.path for file in files if self._may_be_local(file)]
        inputs = await self.finder.find_files(root, paths)
        if isinstance(chart, RemoteChart) or not self._may_be_local(chart):
            return inputs | Inputs(has_remote_charts=True)
        if chart.artifact:
            without_values = replace(release, values=(), post_renderers=())
            inputs |= (await self.finder.run(root, _keep_reads, read_artifact, without_values))[0]
            inputs |= await self.finder.find_files(root, release.default_values)
        return inputs | await find_chart_inputs(self.finder, root, chart.path)

    async def _find_argo_inputs(self, source: ArgoSource, settings: Inputs) -> Inputs:
        location, resolved = source.location, None
        if isinstance(location, RemoteChart):
            inputs = Inputs(has_remote_charts=True)
        elif self._is_local(location):
            inputs, resolved = await self._record_step(
                find_parts, add_plugins(self.renderer, source)
            )
        else:
            inputs = Inputs(has_remote_files=True)
        if resolved is None:
            paths = await self.finder.isolation.run(list_named_paths, source)
            return inputs | await self._find_possible_inputs(paths)
        settings |= inputs
        for part in resolved.parts:
            inputs |= await self._find_source_inputs(part, settings)
        if resolved.uses_planned_commit:
            inputs |= Inputs(watched=frozenset(source.watched_paths))
        return inputs

    async def _record_step(
        self, step: Callable[[StepContext, T], U], source: T
    ) -> tuple[Inputs, U | None]:
        """Return what a step reads in the planned revision, and its result unless it fails."""
        inputs = Inputs()

        async def call(function: Callable[..., Any], *args: object) -> Any:
            nonlocal inputs
            inputs, result = await self.finder.run(self.renderer.root, _keep_reads, function, *args)
            return result

        result = None
        with suppress(AgentRejected):
            # An ApplicationSet is always rendered, so its repositories are fetched anyway.
            steps = ArgoSteps(self.renderer, call, fetches=isinstance(source, ApplicationSet))
            result = await steps.run(step, source)
        return inputs, result

    def _is_local(self, location: Remote) -> bool:
        try:
            return isinstance(location, GitPath) and self.renderer.is_in_planned_revision(location)
        except NotRenderable:
            return False

    def _may_be_local(self, location: GitPath) -> bool:
        """Return whether a path is in the planned revision, or may be under an unknown URL."""
        try:
            return self.renderer.is_in_planned_revision(location)
        except NotRenderable:
            return posixpath.normpath(location.path) != "."  # every repository has that path


def _add_ignore_files(inputs: Inputs) -> Inputs:
    """Add the `.sourceignore` of each folder that leads to an input."""
    folders = {posixpath.dirname(path) for path in inputs.paths}
    return inputs | Inputs(frozenset(posixpath.join(folder, IGNORE_FILE) for folder in folders))


def _add_folder(
    reads: Reads, folder: Folder, remotes: Sequence[tuple[Remote, bool]]
) -> list[Release] | Remote:
    """Record what a folder's render reads, and return its Helm releases.

    `remotes` says for each remote base or file whether it's in this checkout. If one is missing
    there, return it.
    """
    fetched = {remote: reads.root if is_local else RenderGap("") for remote, is_local in remotes}
    try:
        match prepare_folder(reads.root, folder, fetched, reads):
            case RenderResult():
                return []
            case KustomizeBuild(charts=charts):
                return list(charts.values())
            case remote if len(remotes) < MAX_REMOTES:
                return remote
    except (ForetellError, OSError):
        pass  # the render reports it
    # Reading stopped early, but the deployer may get further.
    path, components = folder.location.path, folder.overrides.get("components")
    for name in (".", *(components if isinstance(components, list) else ())):
        reads.add_possible_inputs(f"{path}/{name}")
    return []


def _add_jsonnet(reads: Reads, source: JsonnetSource) -> None:
    with suppress(ForetellError):  # the render reports it
        prepare_program(reads, source)


def _keep_reads(reads: Reads, step: Callable[..., T], *args: object) -> T | None:
    """Run a step. If it fails, return None, so that its reads up to there are kept."""
    with suppress(ForetellError, OSError):
        return step(reads, *args)
    return None
