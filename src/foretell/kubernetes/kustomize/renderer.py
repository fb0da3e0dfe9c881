"""Render a directory: with kustomize if it needs that, or else as plain manifests.

`prepare_directory` is a step (`sources/steps.py`) that reads the files and remote bases in the
sandbox, and returns a *build*: all the input of kustomize. The renderer then renders the build's
charts with helm, and runs kustomize unless the output is cached.

If one input is unavailable, such as a private remote base, the rest is still rendered. The result
then has a render problem. A base that fails without that input, for example because it patches a
missing object, is left out too.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import timedelta
from functools import partial

from foretell.errors import NotRenderable
from foretell.frozen import Frozen, replace
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.kustomize.build import ROOT_FILE, BuildBase, KustomizeBuild
from foretell.kubernetes.kustomize.cli import (
    BuildError,
    FailedRun,
    explain_failure,
    get_kustomize_version,
    run_kustomize,
)
from foretell.kubernetes.kustomize.deployer_patches import without_inline_patches
from foretell.kubernetes.kustomize.edits import run_edits
from foretell.kubernetes.kustomize.prepare import prepare_directory, read_editable_fields
from foretell.kubernetes.sources.inspection import SourceInspector, add_ignore_files
from foretell.kubernetes.sources.objects import RenderResult, YamlDocument, join_documents
from foretell.kubernetes.sources.pointers import blame_placeholders, select_pointers
from foretell.kubernetes.sources.problems import ProblemScope, RenderProblem
from foretell.kubernetes.sources.remotes import is_sibling_repository
from foretell.kubernetes.sources.renderer import Renderer
from foretell.kubernetes.sources.rendering import RenderContext, check_render_size
from foretell.kubernetes.sources.services import RenderServices
from foretell.kubernetes.sources.specs import Directory, Release
from foretell.kubernetes.sources.step_runner import record_step, run_step
from foretell.kubernetes.sources.steps import StepContext
from foretell.model.digest import digest
from foretell.system.memory_cache import ContentCache
from foretell.system.reads import Reads

_MAX_ATTEMPTS = 25
"""The limit for runs of one build. Each run leaves out one more base."""


class _LeftOutBase(Frozen):
    """A base that doesn't build, and the problem that may be the reason."""

    base: BuildBase
    cause: RenderProblem


class DirectoryRenderer(Renderer[Directory]):
    """Renders a kustomization, or plain manifests."""

    source_type = Directory

    async def find_inputs(self, inspector: SourceInspector, source: Directory) -> Inputs:
        if not inspector.is_local(source.location):
            inputs = Inputs(has_remote_files=True)
            inputs |= await inspector.find_possible_inputs([source.location])
            return add_ignore_files(inputs) if source.location.artifact else inputs

        source = replace(without_inline_patches(source), edits=())  # an edit names no file
        recorded = await record_step(inspector, _record_directory, source, may_fetch=False)
        inputs = recorded.inputs | Inputs(has_remote_files=bool(recorded.unfetched))
        access = inspector.context.access
        inputs |= await inspector.find_possible_inputs(
            remote for remote in recorded.unfetched if not is_sibling_repository(remote, access)
        )

        if recorded.result is None:  # the render reports the error
            possible, _ = await inspector.record(_record_possible_inputs, source)
            return inputs | possible
        for release in recorded.result:
            inputs |= await inspector.find_inputs(release)
        return inputs

    async def render(self, context: RenderContext, source: Directory) -> RenderResult:
        root = await context.check_out(source.location)
        tracks_origins = context.options.tracks_origins
        prepare = partial(prepare_directory, root=root, tracks_origins=tracks_origins)
        if source.edits:
            fields = await run_step(context, partial(read_editable_fields, root=root), source)
            prepare = partial(prepare, edited_fields=await run_edits(context, fields, source.edits))

        prepared = await run_step(context, prepare, source)
        if isinstance(prepared, RenderResult):  # plain manifests
            return prepared
        return await run_build(context, prepared)


def _record_directory(step: StepContext, directory: Directory) -> list[Release]:
    """Record the files that a directory's render reads, and return its `helmCharts`."""
    prepared = prepare_directory(step, directory, root=step.reads.root, records_inputs=True)
    if isinstance(prepared, RenderResult):
        return []
    return [chart.release for chart in prepared.charts.values()]


def _record_possible_inputs(reads: Reads, directory: Directory) -> None:
    """Record all that Flux or Argo CD may read, as they may get further than a plan did."""
    path = directory.location.path
    components = directory.overrides.get("components")
    reads.add_possible_inputs(f"{path}/.")
    if isinstance(components, list):
        for component in components:
            reads.add_possible_inputs(f"{path}/{component}")


async def run_build(context: RenderContext, build: KustomizeBuild) -> RenderResult:
    """Render the charts of a build, then run kustomize.

    Raises:
        BuildError: Kustomize fails, and no render problem can explain that.
    """
    charts = await _render_charts(context, build)
    chart_problems = [problem for chart in charts.values() for problem in chart.problems]
    problems = [
        _add_build_dependencies(problem, build) for problem in (*build.problems, *chart_problems)
    ]

    left_out: list[_LeftOutBase] = []
    for _ in range(_MAX_ATTEMPTS):
        try:
            output = await _run_with_charts(context, build, charts)
        except BuildError as error:
            if error.base is None:
                if causes := _explain_failed_build(problems):
                    return RenderResult(problems=causes)
                with blame_placeholders(problems):
                    raise

            base = build.bases[error.base]
            cause = _find_cause(base, charts)
            if cause is None:  # it has all its inputs, so the error is real
                with blame_placeholders(problems):
                    raise
            left_out = [other for other in left_out if not base.includes(other.base)]
            left_out.append(_LeftOutBase(base, _add_build_dependencies(cause, build)))
            emptied = {f"{error.base}/kustomization.yaml": b"resources: []"}
            build = replace(build, files=build.files | emptied)
            continue

        explained = _explain_left_out(problems, left_out, build)
        return replace(output, problems=(*explained, *output.problems))
    return RenderResult(problems=_explain_failed_build(problems))


async def _run_with_charts(
    context: RenderContext, build: KustomizeBuild, charts: Mapping[str, RenderResult]
) -> RenderResult:
    """Run kustomize. The result has only the problems of its output, not those of its inputs."""
    # A chart with random output has two renders. Comparing them reveals the random fields, so both
    # go through kustomize.
    first_docs = {file: chart.documents for file, chart in charts.items()}
    second_docs = {file: chart.second_render or chart.documents for file, chart in charts.items()}
    output = await _run_cached(context, build, first_docs)
    second_render = None
    if second_docs != first_docs:
        second_render = (await _run_cached(context, build, second_docs)).documents

    chart_values = [values for chart in charts.values() for values in chart.values]
    return RenderResult(
        documents=output.documents,
        second_render=second_render,
        problems=output.problems,
        values=(*chart_values, *output.values),
        generators=tuple(build.generators),
        name_affixes=tuple(build.name_affixes),
        notes=tuple(note for chart in charts.values() for note in chart.notes),
        charts=tuple(version for chart in charts.values() for version in chart.charts),
    )


def _may_fail_build(problem: RenderProblem) -> bool:
    # Placeholders and Flux's own checks remove no object.
    return not (problem.flux_check or problem.has_placeholder or select_pointers([problem]))


def _find_cause(base: BuildBase, charts: Mapping[str, RenderResult]) -> RenderProblem | None:
    """Return the first problem of a base or its charts that may have made it fail."""
    problems = list(base.problems)
    for file, chart in charts.items():
        if base.contains(file):
            problems += chart.problems
    return next(filter(_may_fail_build, problems), None)


def _explain_left_out(
    problems: Sequence[RenderProblem], left_out: Sequence[_LeftOutBase], build: KustomizeBuild
) -> list[RenderProblem]:
    """Replace the cause of each left-out base with a problem that covers the whole base."""
    others = list(problems)
    for entry in left_out:
        others.remove(entry.cause)  # only once, because another base can have an equal problem
    return [*(_explain_failed_base(entry.cause, entry.base, build) for entry in left_out), *others]


def _explain_failed_base(
    cause: RenderProblem, base: BuildBase, build: KustomizeBuild
) -> RenderProblem:
    """Return the problem for a base that is left out of the build."""
    # The fingerprint reveals an object that moves into the base, and an edit to a manifest that it
    # shares with a rendered one. The scope covers kustomizations, whose copies get renumbered.
    contents = sorted(
        content
        for file, content in build.files.items()
        if base.contains(file) and not file.endswith("/kustomization.yaml")
    )
    return replace(
        cause,
        message=cause.message,
        lacks_objects=True,
        scope=cause.scope if cause.scope is ProblemScope.BUILD else ProblemScope.SOURCE,
        fingerprint=digest("left-out", cause.fingerprint, *contents),
    )


def _explain_failed_build(problems: Sequence[RenderProblem]) -> tuple[RenderProblem, ...]:
    """Return the problems that may have made kustomize fail, or () if there is none.

    For example, a private base can't be fetched, so a patch of one of its objects finds no target.
    """
    causes = list(filter(_may_fail_build, problems))
    if not causes:
        return ()
    first, *others = causes
    return replace(first, scope=ProblemScope.SOURCE), *others


async def _render_charts(context: RenderContext, build: KustomizeBuild) -> dict[str, RenderResult]:
    charts: dict[str, RenderResult] = {}
    size_bytes = 0
    for file, chart in build.charts.items():
        release = chart.release
        if chart.namespaces:
            release = chart.namespaces.apply(release, await get_kustomize_version(context.tools))
        try:
            charts[file] = await context.render(release)
        except NotRenderable as error:
            charts[file] = RenderResult(problems=(RenderProblem.from_error(error),))
        size_bytes += sum(len(document.text) for document in charts[file].documents)
        check_render_size(size_bytes)
    return charts


def _add_build_dependencies(problem: RenderProblem, build: KustomizeBuild) -> RenderProblem:
    """Make a problem's scope or fingerprint cover the edits that can change its hidden objects."""
    if problem.has_placeholder or problem.is_error or select_pointers([problem]):
        return problem
    if build.copies_fields:  # any manifest may supply a field of a hidden object
        return replace(problem, scope=ProblemScope.SOURCE)

    if problem.scope is ProblemScope.FINGERPRINT and build.is_post_renderer:
        patches = [content.decode() for content in build.files.values()]
        return replace(problem, fingerprint=digest("patched", problem.fingerprint, patches))

    # A patch can change a hidden object, but the manifest of another object can't.
    return replace(problem, scope=ProblemScope.BUILD) if problem.lacks_objects else problem


async def _run_cached(
    context: RenderContext, build: KustomizeBuild, charts: Mapping[str, Sequence[YamlDocument]]
) -> RenderResult:
    """Run kustomize on the build and the objects of its charts, or reuse an earlier output."""
    files = dict(build.files)
    skipped: list[YamlDocument] = []
    for file, documents in charts.items():
        skipped += (document for document in documents if document.skips_post_renderers)
        included = (document for document in documents if not document.skips_post_renderers)
        files[file] = join_documents(included).encode()

    build = replace(build, files=files)
    run = partial(_run_in_turn, context.services, timeout=context.settings.timeout)
    cache = context.tools.cache
    output = _find_unpatched_output(cache, run, build)
    if output is None:
        try:
            output = await cache.call(run, build.for_kustomize(files))
        except FailedRun as failure:
            secret_names = context.settings.secret_names
            raise await explain_failure(context.tools, failure, build, secret_names) from None
    return replace(output, documents=(*skipped, *output.documents))


async def _run_in_turn(
    services: RenderServices, build: KustomizeBuild, *, timeout: timedelta
) -> RenderResult:
    async with services.shared.tool_semaphore:
        return await run_kustomize(services.tools, build, timeout)


def _find_unpatched_output(
    cache: ContentCache,
    run: Callable[[KustomizeBuild], Awaitable[RenderResult]],
    build: KustomizeBuild,
) -> RenderResult | None:
    """Return the output of an earlier build that lacks only patches which select nothing."""
    if not (patches := build.deployer_patches):
        return None
    output = cache.find(run, build.for_kustomize(build.files | {ROOT_FILE: patches.unpatched}))
    if output is None or output.problems or patches.select_any(output.documents):
        return None
    return output
