"""Render a source with the right renderer, and cache the result.

A plan has one `RenderContext` for each of the two revisions that it compares. Renderers get that
context to fetch files, to run Helm, and to render nested sources. For example, the renderer of a
kustomization with `helmCharts` calls `context.render` for each chart.

If ten clusters deploy a chart with equal settings, a plan renders it once for each revision.
"""

import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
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
from foretell.kubernetes.inputs import encode
from foretell.kubernetes.sources.fetching import SourceFetcher
from foretell.kubernetes.sources.files.includes import copy_with_includes, find_includes
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import ArgoCluster, Directory, GitPath, Release, SourceSpec
from foretell.model.digest import digest
from foretell.model.inputs.inventory import COMPARE_ALL, CompareSettings
from foretell.system.isolation.process import LimitExceeded
from foretell.system.isolation.scratch import get_scratch_directory

_MAX_SOURCES = 4000


@dataclass(slots=True)
class RenderContext(SourceFetcher):
    """Renders the sources of one revision. Use `replace` to vary a setting.

    It inherits `root` (the checkout), `config`, `tools`, `_fetched` and more from `fetching.py`.

    Attributes:
        compare: The diff settings, which include the names of the values to mask as secrets.
        unresolved_variables: For the title of a Flux Kustomization, the variables that must stay
            `${NAME}` in its objects, because one of the two revisions can't resolve them.
        assumed_values: Paths of Helm values that CI sets, such as `("image", "tag")`. One revision
            needs a placeholder for them, so both get it. Otherwise, the diff would show a change.
        clusters: The clusters that are registered in Argo CD, or None if they're unknown.
        is_listed: The target is in `discovery.apps`, which also states this repository's URLs.
        finds_random_values: Render a chart twice if it may generate values, such as passwords.
        tracks_origins: Make kustomize report the file that each object comes from.
        crd_apis: For each cluster, the API versions that its CRDs add.
        cluster_apis: The entry of `crd_apis` for the source being rendered. It's None if charts
            don't get the cluster's APIs, as in a kustomization's `helmCharts`.
    """

    compare: CompareSettings = COMPARE_ALL
    unresolved_variables: Mapping[str, Sequence[str]] = field(default_factory=dict)
    assumed_values: tuple[tuple[str, ...], ...] = ()
    clusters: Sequence[ArgoCluster] | None = None
    is_listed: bool = False
    finds_random_values: bool = True
    tracks_origins: bool = False
    crd_apis: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    cluster_apis: tuple[str, ...] | None = ()
    _shared_source_counter: Iterator[int] = field(default_factory=count)

    @property
    def settings_key(self) -> str:
        """A cache key for the settings that affect a render, apart from its source and files."""
        return encode(self.config.model_dump(exclude={*self.config.source_fields, "revision"}))

    def reset_limit(self) -> RenderContext:
        """Return a copy with a new budget of `_MAX_SOURCES`. Other copies share one budget."""
        return replace(self, _shared_source_counter=count())

    async def render(self, source: SourceSpec) -> RenderResult:
        """Return the objects of a source, or only a `RenderProblem` if it can't be fetched.

        Raises NotRenderable if it's unsupported, or another ForetellError if it's invalid.
        """
        if next(self._shared_source_counter) >= _MAX_SOURCES:
            raise AgentRejected(
                f"cannot render more than {_MAX_SOURCES:,} directories and charts: "
                "plan a smaller directory"
            )

        output = await self.shared_state.renders.get_or_create(
            self.plan_id, self._make_cache_key(source), lambda: self._try_render(source)
        )
        if isinstance(output, LimitExceeded):
            raise output
        self._fetched.update(output.remotes)  # a nested source's remotes are also its parent's
        return output

    async def _try_render(self, source: SourceSpec) -> RenderResult | LimitExceeded:
        """Return an exceeded limit as a result, which is cached: each try takes the whole limit."""
        try:
            return await self._fetch_and_dispatch(source)
        except LimitExceeded as error:
            return error

    def _make_cache_key(self, source: SourceSpec) -> str:
        """Return the key of a render. Add any new field that changes a renderer's output.

        `clusters` and `crd_apis` reach a renderer only through `source` and `cluster_apis`.
        `unresolved_variables` applies after the render.
        """
        inputs = (
            self.settings_key,
            encode((self.base, self.assumes_sources, self.is_listed, self.own_chart)),
            encode((str(self.root), self.compare, source, self.cluster_apis)),
            self.assumed_values,
            self.finds_random_values,
            self.tracks_origins and not isinstance(source, Release),  # Helm always names the files
            self.own_chart and (self.own_chart.url.user, self.own_chart.url.password),
        )
        return digest("source", *inputs)

    async def _fetch_and_dispatch(self, source: SourceSpec) -> RenderResult:
        """Fetch a source, and pass it to the renderer of its type."""
        # The remotes are stored in the result, so that a cache hit reports them too.
        context = replace(self, _fetched=set())
        if isinstance(source, Directory | Release) and (location := find_includes(source)):
            output = await context._render_with_includes(source, location)
        else:
            # Only check that it can be fetched. The renderer gets the files from the cache.
            fetched = await context.fetch_checkout(source.location)
            if isinstance(fetched, RenderProblem):
                return RenderResult(problems=(fetched,), remotes=frozenset(context._fetched))
            output = await self.shared_state.find_renderer(source).render(context, source)

        output = replace(output, remotes=frozenset(context._fetched))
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
        info = await self.tools.derived.get_or_create(
            digest("chart-content", str(path)), lambda: self.tools.isolation.run(read_chart, path)
        )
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
            timeout=self.config.timeout,
        )
        return await self.run_helm(inputs)

    async def run_helm(self, inputs: HelmInputs) -> HelmOutput:
        """Run `helm template`, cached by its inputs. Raises ChartError, with secrets masked."""
        inputs = replace(inputs, finds_random_values=self.finds_random_values)
        binary = await get_helm(self.tools)
        template = partial(self.shared_state.helm.template, self.tools, binary, inputs)
        try:
            return await self.tools.cache.get_or_create(inputs.digest(binary), template)
        except AgentRejected as error:
            raise await make_chart_error(self.tools, error, inputs, self.compare) from None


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
