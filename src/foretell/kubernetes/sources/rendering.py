"""Render a source with the right renderer, and cache the result.

A plan has one `RenderContext` for each of the two revisions that it compares. Renderers get that
context to fetch files, to run Helm, and to render nested sources. For example, the renderer of a
kustomization with `helmCharts` calls `context.render` for each chart.

A result depends only on the source, the checkout and the values in `settings.py`, because a plan
keeps its tools and fetches each remote once. So if ten clusters deploy a chart with equal settings,
a plan renders it once for each revision.
"""

import tempfile
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.chart_info import read_chart
from foretell.kubernetes.helm.client import MAX_OUTPUT_BYTES, get_helm
from foretell.kubernetes.helm.render import HelmOutput, make_chart_error
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.sources.fetching import SourceFetcher
from foretell.kubernetes.sources.files.includes import copy_with_includes, find_includes
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.settings import RenderOptions, RenderSettings
from foretell.kubernetes.sources.specs import Directory, GitPath, Release, SourceSpec
from foretell.model.results.round_facts import RemoteVersion
from foretell.system.isolation.process import LimitExceeded
from foretell.system.isolation.scratch import get_scratch_directory

_MAX_SOURCES = 4000


class RenderContext(SourceFetcher):
    """Renders the sources of one revision, whose checkout is `root`."""

    settings: RenderSettings
    options: RenderOptions

    def reset_limit(self) -> RenderContext:
        """Return a copy with a new budget of `_MAX_SOURCES`. Other copies share one budget."""
        return replace(self, services=replace(self.services, source_counter=count()))

    async def render(self, source: SourceSpec) -> RenderResult:
        """Return the objects of a source, or only a `RenderProblem` if it can't be fetched.

        Raises NotRenderable if it's unsupported, or another ForetellError if it's invalid.
        """
        services = self.services
        if next(services.source_counter) >= _MAX_SOURCES:
            raise AgentRejected(
                f"cannot render more than {_MAX_SOURCES:,} directories and charts: "
                "plan a smaller directory"
            )

        context = self
        if isinstance(source, Release):  # Helm always names the files
            context = replace(self, options=replace(self.options, tracks_origins=False))
        output = await services.shared.renders.call(services.plan_id, context._try_render, source)
        if isinstance(output, LimitExceeded):
            raise output
        services.fetched.update(output.remotes)  # a nested source's remotes are also its parent's
        return output

    async def _try_render(self, source: SourceSpec) -> RenderResult | LimitExceeded:
        """Return an exceeded limit as a result, which is cached: each try takes the whole limit."""
        try:
            return await self._fetch_and_dispatch(source)
        except LimitExceeded as error:
            return error

    async def _fetch_and_dispatch(self, source: SourceSpec) -> RenderResult:
        """Fetch a source, and pass it to the renderer of its type."""
        # The remotes are stored in the result, so that a cache hit reports them too.
        remotes = set[RemoteVersion]()
        context = replace(self, services=replace(self.services, fetched=remotes))
        if isinstance(source, Directory | Release) and (location := find_includes(source)):
            output = await context._render_with_includes(source, location)
        else:
            # Only check that it can be fetched. The renderer gets the files from the cache.
            fetched = await context.fetch_checkout(source.location)
            if isinstance(fetched, RenderProblem):
                return RenderResult(problems=(fetched,), remotes=frozenset(remotes))
            output = await self.services.shared.find_renderer(source).render(context, source)

        output = replace(output, remotes=frozenset(remotes))
        if self.is_in_planned_revision(source.location):
            return output
        return _clear_file_names(output, is_remote=lambda _: True)

    async def _render_with_includes(
        self, source: Directory | Release, location: GitPath
    ) -> RenderResult:
        """Render from a temporary copy of a Flux GitRepository plus its `spec.include` paths."""
        artifact = location.artifact
        assert artifact
        root = await self.check_out(location)
        checkouts = {included: await self.check_out(included) for _, included in artifact.includes}

        # Copying applies the includes and the sparse checkout, so they must not be applied again.
        location_in_copy = GitPath(
            location.path, artifact=replace(artifact, includes=(), sparse_directories=())
        )
        if isinstance(source, Directory):
            source = replace(source, location=location_in_copy)
        else:
            source = replace(source, chart=location_in_copy)

        with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as directory:
            copy = Path(directory).resolve()
            await self.tools.isolation.run(copy_with_includes, artifact, root, checkouts, copy)
            output = await replace(self, root=copy).render(source)

        prefixes = tuple(f"{to_path}/" for to_path, _ in artifact.includes)
        return _clear_file_names(output, is_remote=lambda file: f"{file}/".startswith(prefixes))

    async def open_chart(self, name: str, path: Path) -> Chart:
        """Read a chart that already contains its dependencies, such as a pulled archive."""
        info = await self.tools.derived.call(self.tools.isolation.run, read_chart, path)
        return Chart(name, path, None, info)

    async def run_helper_chart(self, chart: Chart, values: dict[str, Any]) -> HelmOutput:
        """Render one of Foretell's own charts, which evaluate the Go templates in their values."""
        inputs = HelmInputs(
            chart,
            release_name="set",
            namespace="default",
            kube_version=None,
            api_versions=(),
            values=values,
            timeout=self.settings.timeout,
        )
        return await self.run_helm(inputs)

    async def run_helm(self, inputs: HelmInputs) -> HelmOutput:
        """Run `helm template`, cached by its inputs. Raises ChartError, with secrets masked."""
        inputs = replace(inputs, finds_random_values=self.options.finds_random_values)
        binary = await get_helm(self.tools)
        template = self.services.shared.helm.template
        try:
            return await self.tools.cache.call(template, self.tools, binary, inputs)
        except AgentRejected as error:
            raise await make_chart_error(
                self.tools, error, inputs, self.settings.secret_names
            ) from None


def _clear_file_names(output: RenderResult, *, is_remote: Callable[[str], bool]) -> RenderResult:
    """Remove the names of remote files, because reports can link only to the planned revision."""
    documents = (
        replace(document, file="") if is_remote(document.file) else document
        for document in output.documents
    )
    return replace(output, documents=tuple(documents))


def check_render_size(size_bytes: int) -> None:
    """Raise AgentRejected if the rendered objects are too large to compare."""
    if size_bytes > MAX_OUTPUT_BYTES:
        raise AgentRejected(
            f"the rendered objects exceed {MAX_OUTPUT_BYTES // 1024**2} MiB: "
            "plan a smaller directory"
        )
