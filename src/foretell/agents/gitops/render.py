"""Render one part: a folder, a Helm release or an ApplicationSet."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import astuple, dataclass, field, replace
from pathlib import Path
from typing import TypeVar

from foretell.agents.charts.chart import Chart, Charts, read_chart
from foretell.agents.charts.config import CONFIG, ChartReference, HelmConfig
from foretell.agents.charts.program import OUTPUT_BYTES, HelmProgram, find_helm, pull_chart
from foretell.agents.charts.render import Inputs, Rendered, Renderer
from foretell.agents.charts.settings import HelmSettings
from foretell.agents.gitops import application_set
from foretell.agents.gitops.config import FolderConfig
from foretell.agents.gitops.fields import Fields
from foretell.agents.gitops.kustomization import Build, prepare_folder, prepare_post_renderer
from foretell.agents.gitops.objects import Output, Source, join_texts
from foretell.agents.gitops.parts import (
    ApplicationSet,
    Folder,
    Location,
    NotRenderable,
    Omission,
    Part,
    Release,
    RemoteChart,
    RemoteFile,
    add_inputs,
)
from foretell.agents.gitops.program import run_kustomize
from foretell.agents.gitops.releases import read_inputs, read_release_output, read_values_bytes
from foretell.agents.gitops.remotes import (
    Remote,
    allow_chart,
    allow_file,
    choose_repository,
    is_immutable,
    make_reference,
)
from foretell.domain.digest import digest
from foretell.domain.errors import AgentError, AgentRejected, AgentUnavailable
from foretell.domain.inventory import COMPARE_ALL, CompareSettings
from foretell.formats.address import parse_address
from foretell.inventory.ignore import choose_names
from foretell.kit.agent_errors import RendererError, mask_values
from foretell.kit.network import Network
from foretell.kit.renders import SharedRenders
from foretell.kit.sources import Sources, SourceTree
from foretell.ports import AgentTools

_MAX_PARTS = 2000
_MAX_POST_RENDERERS = 20
_MAX_REMOTES = 50
_MAX_CACHED_FETCHES = 10_000
T = TypeVar("T", Path, bytes)


@dataclass(frozen=True, slots=True)
class Programs:
    """The concurrency limits and the fetch cache that all targets share.

    Fetches have their own cache. If renders evicted one, the other side of the plan would resolve
    the branch again, and might get another commit.
    """

    fetches: SharedRenders = field(default_factory=lambda: SharedRenders(_MAX_CACHED_FETCHES))
    helm: Renderer = field(default_factory=Renderer)
    kustomize: asyncio.Semaphore = field(
        default_factory=lambda: asyncio.Semaphore(os.cpu_count() or 1)
    )


@dataclass(slots=True)
class PartRenderer:
    """Renders the parts of one side. `root` is the checkout of the planned repository.

    `unresolved` has the Flux variables to leave as they are, by the title of their Kustomization.
    """

    tools: AgentTools
    sources: Sources
    programs: Programs
    config: FolderConfig
    root: Path
    plan_id: str = ""
    compare: CompareSettings = COMPARE_ALL
    unresolved: Mapping[str, Sequence[str]] = field(default_factory=dict)
    notes: set[str] = field(default_factory=set)
    _parts: int = 0

    async def render(self, part: Part) -> Output:
        """Render a part. Raises NotRenderable, or another ForetellError if the part is invalid."""
        self._parts += 1
        if self._parts > _MAX_PARTS:
            raise AgentRejected(
                f"cannot render more than {_MAX_PARTS:,} folders and charts: plan a smaller folder"
            )
        if isinstance(part, ApplicationSet):
            return await self._generate(Fields(part.spec, "spec."))
        origin = part.location if isinstance(part, Folder) else part.chart
        if isinstance(omission := await self._fetch_source(origin), Omission):
            return await self._omit(part, origin, omission)
        output = await (
            self._render_folder(part) if isinstance(part, Folder) else self._render_release(part)
        )
        if self.is_planned(origin):
            return output
        # Changes must not name files of another repository or revision.
        return replace(output, sources=tuple(Source(source.text) for source in output.sources))

    def is_planned(self, origin: Location | RemoteChart) -> bool:
        """Return whether the origin is in the planned revision. Raises NotRenderable if unknown."""
        return isinstance(origin, Location) and self._choose_repository(origin) is None

    def _choose_repository(self, location: Location) -> str | None:
        return choose_repository(location, self.config, trusted=self.tools.settings.trusted)

    async def _fetch_source(self, source: Remote | RemoteChart) -> Path | bytes | Omission:
        """Return a checkout, a packed chart or the content of a file, or else why it's missing."""
        try:
            match source:
                case Location():
                    return await self._check_out(source)
                case RemoteChart():
                    return await self._pull(make_reference(source))
                case RemoteFile():
                    return await self._download(source)
        except NotRenderable as error:
            inputs = digest("source", astuple(source)) if is_immutable(source) else ""
            return Omission(error.message, inputs)

    async def _omit(
        self, part: Folder | Release, origin: Location | RemoteChart, omission: Omission
    ) -> Output:
        """Return the output of a part whose source is missing, with a digest of its inputs."""
        release = part.release if isinstance(part, Folder) else part
        roots = {
            file: await self._check_out(file)
            for file in (release.values if release and omission.inputs else ())
            if isinstance(file, Location)
            and not (isinstance(origin, Location) and file == replace(origin, path=file.path))
        }
        values = await self.tools.isolation.run(read_values_bytes, roots)
        return Output((), omissions=add_inputs([omission], astuple(part), values))

    async def _render_folder(self, folder: Folder) -> Output:
        root = await self._check_out(folder.location)
        fetched: dict[Remote, Path | bytes | Omission] = {}
        while len(fetched) <= _MAX_REMOTES:
            match await self.tools.isolation.run(prepare_folder, root, folder, fetched):
                case Output() as output:
                    return output
                case Build() as build:
                    return await self.build(build)
                case Release() as release:
                    return await self._render_release(release)
                case remote:
                    fetched[remote] = await self._fetch_source(remote)
        raise NotRenderable(f"it has more than {_MAX_REMOTES} remote bases and files")

    async def build(self, build: Build) -> Output:
        """Render the charts of a build, then run kustomize."""
        charts: dict[str, Output] = {}
        for file, release in build.charts.items():
            try:
                charts[file] = await self.render(release)
            except NotRenderable as error:
                charts[file] = Output((), omissions=(Omission(error.message),))
            check_size(
                sum(len(source.text) for chart in charts.values() for source in chart.sources)
            )
        omissions = add_inputs(
            [
                *build.omissions,
                *(
                    omission
                    for file, chart in charts.items()
                    for omission in add_inputs(chart.omissions, file)
                ),
            ],
            build.files,
            [source.text for chart in charts.values() for source in chart.sources],
        )
        first = {file: chart.sources for file, chart in charts.items()}
        second = {file: chart.second_render or chart.sources for file, chart in charts.items()}
        try:
            sources = await self._run_kustomize(build, first)
            second_render = None if first == second else await self._run_kustomize(build, second)
        except RendererError:
            if not omissions:
                raise
            # A patch fails if its object is among the missing ones.
            reason = f"{omissions[0].reason}. The kustomization doesn't build without it"
            return Output((), omissions=(replace(omissions[0], reason=reason), *omissions[1:]))
        values = tuple(values for chart in charts.values() for values in chart.values)
        return Output(
            sources,
            second_render,
            omissions,
            values,
            tuple(build.generators),
            tuple(build.name_affixes),
        )

    async def _run_kustomize(
        self, build: Build, charts: Mapping[str, Sequence[Source]]
    ) -> tuple[Source, ...]:
        files = build.files | {file: join_texts(chart).encode() for file, chart in charts.items()}

        async def run() -> tuple[Source, ...]:
            async with self.programs.kustomize:
                complete = replace(build, files=files)
                return await run_kustomize(self.tools, complete, self.config.timeout)

        return await self.tools.renders.once(digest("kustomize", [*files], *files.values()), run)

    async def _render_release(self, release: Release) -> Output:
        isolate = self.tools.isolation.run
        if len(release.post_renderers) > _MAX_POST_RENDERERS:
            raise NotRenderable(f"it has more than {_MAX_POST_RENDERERS} post-renderers")
        if release.post_renderers:
            return await self.build(await isolate(prepare_post_renderer, release))
        config, chart = self._configure_helm(release), await self._find_chart(release.chart)
        files = [layer for layer in release.values if isinstance(layer, Location)]
        roots = {file: await self._check_out(file) for file in files}
        inputs = await isolate(read_inputs, release, config, chart, roots)
        rendered = await self._run_helm(inputs)
        if chart.content.queries_objects:
            self.notes.add("a chart looks up objects in the cluster, and finds none here")
        if chart.content.queries_apis and not inputs.api_versions:
            self.notes.add("a chart asks which APIs the cluster has: list them in apiVersions")
        sources, second_render = (
            await isolate(read_release_output, rendered.text, release, chart),
            None,
        )
        if rendered.second_render not in (None, rendered.text):
            second_render = await isolate(
                read_release_output, rendered.second_render, release, chart
            )
        return Output(sources, second_render, values=(inputs.computed_values,))

    def _configure_helm(self, release: Release) -> HelmConfig:
        """Validate everything that becomes an argument of helm."""
        arguments = {
            "chart": ".",
            "releaseName": release.name,
            "namespace": release.namespace or "default",
            "kubeVersion": self.config.kube_version,
            "apiVersions": self.config.api_versions,
            **release.capabilities,
        }
        return CONFIG.read(arguments).model_copy(update={"timeout": self.config.timeout})

    async def _find_chart(self, origin: Location | RemoteChart) -> Chart:
        if isinstance(origin, RemoteChart):
            reference = make_reference(origin)
            return await self._open_chart(reference.name, await self._pull(reference))
        cache = self.tools.settings.cache_dir / "charts"
        charts = Charts(
            self.sources, cache, self._pull, self.tools.isolation, pulls_dependencies=True
        )
        return await charts.open(SourceTree(await self._check_out(origin), origin.path))

    async def _open_chart(self, name: str, path: Path) -> Chart:
        content = await self.tools.renders.once(
            digest("chart-content", str(path)), lambda: self.tools.isolation.run(read_chart, path)
        )
        return Chart(name, path, None, content)

    async def _run_helm(self, inputs: Inputs) -> Rendered:
        program = await self._find_helm()
        try:
            return await self.tools.renders.once(
                inputs.digest(program), lambda: self.programs.helm.render(program, inputs)
            )
        except AgentRejected as error:
            names = choose_names(self.compare)
            message = await self.tools.isolation.run(
                mask_values, error.message, inputs.computed_values, names
            )
            raise RendererError(message, reason=error.reason) from None

    async def _find_helm(self) -> HelmProgram:
        settings = self.tools.settings
        return await self.tools.renders.once(
            "helm-program", lambda: find_helm(settings.of(HelmSettings).helm, settings.cache_dir)
        )

    async def _generate(self, spec: Fields) -> Output:
        applications: list[Source] = []
        omissions = []
        for generator in spec.maps("generators"):
            try:
                applications += await self._run_generator(spec, generator)
            except NotRenderable as error:
                omissions.append(Omission(error.message))
            check_size(sum(len(application.text) for application in applications))
        return Output(tuple(applications), omissions=tuple(omissions))

    async def _run_generator(self, spec: Fields, generator: Fields) -> list[Source]:
        isolate, locations = self.tools.isolation.run, application_set.list_repositories(generator)
        roots = {location: await self._check_out(location) for location in locations}
        parameters = await isolate(application_set.generate_parameters, spec, generator, roots)
        if not spec.flag("goTemplate"):
            return await isolate(application_set.fill_plain_templates, spec, parameters)
        chart = await self._open_chart("goTemplate", application_set.GO_TEMPLATE_CHART)
        values = await isolate(application_set.make_template_values, spec, parameters)
        try:
            rendered = await self._run_helm(Inputs(chart, "set", "default", None, (), values))
        except RendererError:
            # Helm's message quotes the template, which may contain secrets.
            raise NotRenderable(
                "its template is invalid, or uses a function that only Argo CD has"
            ) from None
        return await isolate(application_set.fill_go_templates, spec, rendered.text)

    async def _check_out(self, location: Location) -> Path:
        address = self._choose_repository(location)
        revision = location.revision or "HEAD"
        if address is None:
            return self.root

        async def check_out() -> Path:
            tree = await self.sources.find(".", repo_url=address, revision=revision, source=None)
            return tree.root

        return await self.fetch_once(str(parse_address(address)), [address, revision], check_out)

    async def _pull(self, reference: ChartReference) -> Path:
        settings = self.tools.settings
        chart = allow_chart(reference, self.config, trusted=settings.trusted)
        program, cache = await self._find_helm(), settings.cache_dir / "charts"
        return await self.fetch_once(
            f"a chart from {chart.url.server}",
            [chart.name, chart.url.user, chart.url.password],
            lambda: pull_chart(
                program, chart, cache, Network.of(settings), self.sources.cache_limit
            ),
        )

    async def _download(self, file: RemoteFile) -> bytes:
        from foretell.agents.gitops.download import download_file  # slow to import

        url = allow_file(file, self.config, trusted=self.tools.settings.trusted)
        network = Network.of(self.tools.settings)
        return await self.fetch_once(file.url, [file.url], lambda: download_file(url, network))

    async def fetch_once(
        self, name: str, key: Sequence[str], fetch: Callable[[], Awaitable[T]]
    ) -> T:
        """Fetch once per plan, so that both sides get the same, even if a branch moves.

        Raises NotRenderable if that fails: the cluster may have access that Foretell lacks.
        """

        async def try_fetch() -> T | str:
            try:
                return await fetch()
            except AgentError as error:
                if isinstance(error, AgentUnavailable) and not self.tools.settings.trusted:
                    raise  # a server retries
                message = error.message.partition("\n")[0]
                if isinstance(error, AgentUnavailable):
                    # The same for all charts of a server, so that they share one note.
                    return f"cannot fetch {name}: {message.rpartition(': ')[2]}"
                return message

        fetched = await self.programs.fetches.once(digest("fetch", self.plan_id, key), try_fetch)
        if isinstance(fetched, str):
            raise NotRenderable(fetched)
        return fetched


def check_size(size_bytes: int) -> None:
    """Raise AgentRejected if objects of this size are too large to compare."""
    if size_bytes > OUTPUT_BYTES:
        raise AgentRejected(
            f"the objects have more than {OUTPUT_BYTES // 1024**2} MB: plan a smaller folder"
        )
