"""Render a directory: with kustomize if it has a kustomization, or else as plain manifests."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from foretell.engine.agent.errors import RendererError
from foretell.errors import ForetellError, NotRenderable
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.kustomize.cli import get_kustomize_version, run_kustomize
from foretell.kubernetes.kustomize.deployer_patches import without_inline_patches
from foretell.kubernetes.kustomize.kustomization import ROOT_FILE, KustomizeBuild, prepare_directory
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument, join_documents
from foretell.kubernetes.sources.problems import ProblemScope, RenderProblem
from foretell.kubernetes.sources.remotes import Remote, is_sibling_repository
from foretell.kubernetes.sources.rendering import (
    MAX_REMOTES,
    RenderContext,
    Renderer,
    SourceInspector,
    add_ignore_files,
    check_render_size,
)
from foretell.kubernetes.sources.specs import Directory, Release
from foretell.model.digest import digest
from foretell.reasons import Reason
from foretell.system.memory_cache import MemoryCache
from foretell.system.reads import Reads


class DirectoryRenderer(Renderer[Directory]):
    """Renders a kustomization, or plain manifests."""

    source_type = Directory

    async def find_inputs(self, inspector: SourceInspector, source: Directory) -> Inputs:
        if not inspector.is_local(source.location):
            inputs = Inputs(has_remote_files=True)
            inputs |= await inspector.find_possible_inputs([source.location])
            return add_ignore_files(inputs) if source.location.artifact else inputs
        source = without_inline_patches(source)
        remotes: list[tuple[Remote, bool]] = []
        while True:
            inputs, result = await inspector.record(_add_directory, source, remotes)
            if result is None or isinstance(result, list):
                break
            remotes.append((result, inspector.is_local(result)))
        missing = [remote for remote, is_local in remotes if not is_local]
        inputs |= Inputs(has_remote_files=bool(missing))
        config = inspector.context.config
        inputs |= await inspector.find_possible_inputs(
            remote for remote in missing if not is_sibling_repository(remote, config)
        )
        for release in result or ():
            inputs |= await inspector.find_inputs(release)
        return inputs

    async def render(self, context: RenderContext, source: Directory) -> RenderResult:
        root = await context.check_out(source.location)
        fetched: dict[Remote, Path | bytes | RenderProblem] = {}
        while len(fetched) <= MAX_REMOTES:
            match await context.tools.isolation.run(
                prepare_directory, root, source, fetched, tracks_origins=context.tracks_origins
            ):
                case RenderResult() as output:
                    return output
                case KustomizeBuild() as build:
                    return await run_build(context, build)
                case remote:  # a base or file that must be fetched first
                    fetched[remote] = await context.fetch_checkout(remote)
        raise NotRenderable(f"it has more than {MAX_REMOTES} remote bases and files", Reason.LIMIT)


def _add_directory(
    reads: Reads, directory: Directory, remotes: Sequence[tuple[Remote, bool]]
) -> list[Release] | Remote:
    """Record what a directory's render reads, and return its Helm releases.

    `remotes` says for each remote base or file whether it's in this checkout. If one is missing
    there, return it.
    """
    fetched = {
        remote: reads.root if is_local else RenderProblem("") for remote, is_local in remotes
    }
    try:
        match prepare_directory(reads.root, directory, fetched, reads):
            case RenderResult():
                return []
            case KustomizeBuild(charts=charts):
                return list(charts.values())
            case remote if len(remotes) < MAX_REMOTES:
                return remote
    except (ForetellError, OSError):
        pass  # the render reports it
    # Reading stopped early, but the deployer may get further.
    path, components = directory.location.path, directory.overrides.get("components")
    for name in (".", *(components if isinstance(components, list) else ())):
        reads.add_possible_inputs(f"{path}/{name}")
    return []


async def run_build(context: RenderContext, build: KustomizeBuild) -> RenderResult:
    """Render the charts of a build, then run kustomize.

    If kustomize fails and the build has render problems, return only the render problems instead of
    raising.
    """
    charts: dict[str, RenderResult] = {}
    size_bytes = 0
    for file, release in build.charts.items():
        if namespaces := build.chart_namespaces.get(file):
            release = namespaces.apply(release, await get_kustomize_version(context.tools))
        try:
            charts[file] = await context.render(release)
        except NotRenderable as error:
            charts[file] = RenderResult(problems=(RenderProblem.from_error(error),))
        size_bytes += sum(len(document.text) for document in charts[file].documents)
        check_render_size(size_bytes)
    all_problems = (
        *build.problems,
        *(problem for chart in charts.values() for problem in chart.problems),
    )
    problems = tuple(_widen_scope(problem, build) for problem in all_problems)
    first_docs = {file: chart.documents for file, chart in charts.items()}
    second_docs = {file: chart.second_render or chart.documents for file, chart in charts.items()}
    try:
        output = await _run_kustomize(context, build, first_docs)
        second_render = None
        if second_docs != first_docs:
            second_render = (await _run_kustomize(context, build, second_docs)).documents
    except RendererError:
        if not (
            problems := tuple(
                problem
                for problem in problems
                if not (problem.flux_check or problem.has_placeholder)
            )
        ):
            raise
        # The cause may be a patch for an object that couldn't be rendered.
        message = f"{problems[0].message}. The kustomization doesn't build without it"
        first = replace(problems[0], message=message, scope=ProblemScope.SOURCE)
        return RenderResult(problems=(first, *problems[1:]))
    values = (*(values for chart in charts.values() for values in chart.values), *output.values)
    return RenderResult(
        output.documents,
        second_render,
        (*problems, *output.problems),
        values,
        tuple(build.generators),
        tuple(build.name_affixes),
        tuple(note for chart in charts.values() for note in chart.notes),
        tuple(version for chart in charts.values() for version in chart.charts),
    )


def _widen_scope(problem: RenderProblem, build: KustomizeBuild) -> RenderProblem:
    """Return a problem with the scope that its objects have once they go through the build."""
    if problem.has_placeholder or problem.is_error:
        return problem
    if build.copies_fields:
        return replace(problem, scope=ProblemScope.SOURCE)
    if problem.scope is ProblemScope.FINGERPRINT and not build.origins:
        # A post-renderer has no files but its patches.
        patches = [content.decode() for content in build.files.values()]
        return replace(problem, fingerprint=digest("patched", problem.fingerprint, patches))
    return replace(problem, scope=ProblemScope.BUILD) if problem.lacks_objects else problem


async def _run_kustomize(
    context: RenderContext, build: KustomizeBuild, charts: Mapping[str, Sequence[YamlDocument]]
) -> RenderResult:
    skipped = [item for chart in charts.values() for item in chart if item.skips_post_renderers]
    files = build.files | {
        file: join_documents(item for item in chart if not item.skips_post_renderers).encode()
        for file, chart in charts.items()
    }

    async def run() -> RenderResult:
        async with context.shared_state.tool_semaphore:
            build_with_charts = replace(build, files=files)
            return await run_kustomize(context.tools, build_with_charts, context.config.timeout)

    cache = context.tools.cache
    if known := _find_unpatched_output(cache, build, files):
        output = known
    else:
        output = await cache.get_or_create(_make_key(build, files), run)
    return replace(output, documents=(*skipped, *output.documents))


def _make_key(build: KustomizeBuild, files: Mapping[str, bytes]) -> str:
    return digest("kustomize", [*files], *files.values(), build.annotations and build.origins)


def _find_unpatched_output(
    cache: MemoryCache, build: KustomizeBuild, files: Mapping[str, bytes]
) -> RenderResult | None:
    """Return the output of an earlier build that lacks only patches which select nothing."""
    if not (patches := build.deployer_patches):
        return None
    output: RenderResult | None = cache.find(
        _make_key(build, {**files, ROOT_FILE: patches.unpatched})
    )
    if output is None or output.problems or patches.select_any(output.documents):
        return None
    return output
