"""Render one part: a folder, a Helm release or an ApplicationSet."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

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
    NotFollowed,
    Part,
    Release,
    RemoteChart,
)
from foretell.agents.gitops.program import run_kustomize
from foretell.agents.gitops.releases import read_inputs, read_release_output
from foretell.agents.gitops.remotes import allow_chart, choose_repository, make_reference
from foretell.domain.digest import digest
from foretell.domain.errors import AgentError, AgentRejected, AgentUnavailable
from foretell.domain.inventory import COMPARE_ALL, CompareSettings
from foretell.formats.address import parse_address
from foretell.inventory.ignore import choose_names
from foretell.kit.agent_errors import RendererError, mask_values
from foretell.kit.network import Network
from foretell.kit.sources import Sources, SourceTree
from foretell.ports import AgentTools

_MAX_PARTS = 2000
_MAX_POST_RENDERERS = 20


@dataclass(frozen=True, slots=True)
class Programs:
    """Limits how many programs run at the same time, for all targets."""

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
        """Render a part. Raises NotFollowed, or another ForetellError if the part is invalid."""
        self._parts += 1
        if self._parts > _MAX_PARTS:
            raise AgentRejected(
                f"cannot render more than {_MAX_PARTS:,} folders and charts: plan a smaller folder"
            )
        match part:
            case ApplicationSet():
                return await self._generate(Fields(part.spec, "spec."))
            case Folder():
                return self._keep_own_files(await self._render_folder(part), part.location)
            case Release():
                return self._keep_own_files(await self._render_release(part), part.chart)

    def _keep_own_files(self, output: Output, origin: Location | RemoteChart) -> Output:
        """Remove the names of files that aren't in the planned revision."""
        if isinstance(origin, Location) and choose_repository(origin, self.config) is None:
            return output
        return replace(output, sources=tuple(Source(source.text) for source in output.sources))

    async def _render_folder(self, folder: Folder) -> Output:
        root = await self._check_out(folder.location)
        prepared = await self.tools.isolation.run(prepare_folder, root, folder)
        if isinstance(prepared, Release):
            return await self._render_release(prepared)
        return await self.build(prepared) if isinstance(prepared, Build) else prepared

    async def build(self, build: Build) -> Output:
        """Render the charts of a build, then run kustomize."""
        charts: dict[str, Output] = {}
        for file, release in build.charts.items():
            try:
                charts[file] = await self.render(release)
            except NotFollowed as error:
                charts[file] = Output((), unknown=(error.message,))
            check_size(sum(len(source.text) for c in charts.values() for source in c.sources))
        unknown = (*build.unknown, *(text for chart in charts.values() for text in chart.unknown))
        first = {file: chart.sources for file, chart in charts.items()}
        second = {file: chart.again or chart.sources for file, chart in charts.items()}
        try:
            sources = await self._run_kustomize(build, first)
            again = None if first == second else await self._run_kustomize(build, second)
        except RendererError:
            if not unknown:
                raise
            # A patch fails if its object is among the missing ones.
            raise NotFollowed(f"{unknown[0]}. The rest doesn't build without it") from None
        values = tuple(values for chart in charts.values() for values in chart.values)
        return Output(sources, again, unknown, values)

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
            raise NotFollowed(f"it has more than {_MAX_POST_RENDERERS} post-renderers")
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
        sources, again = await isolate(read_release_output, rendered.text, release, chart), None
        if rendered.again not in (None, rendered.text):
            again = await isolate(read_release_output, rendered.again, release, chart)
        return Output(sources, again, values=(inputs.computed_values,))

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
        unknown = []
        for generator in spec.maps("generators"):
            try:
                applications += await self._run_generator(spec, generator)
            except NotFollowed as error:
                unknown.append(error.message)
            check_size(sum(len(application.text) for application in applications))
        return Output(tuple(applications), unknown=tuple(unknown))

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
            raise NotFollowed(
                "its template is invalid, or uses a function that only Argo CD has"
            ) from None
        return await isolate(application_set.fill_go_templates, spec, rendered.text)

    async def _check_out(self, location: Location) -> Path:
        address, revision = choose_repository(location, self.config), location.revision
        if address is None:
            return self.root

        async def check_out() -> Path:
            tree = await self.sources.find(".", repo_url=address, revision=revision, source=None)
            return tree.root

        return await self._fetch(str(parse_address(address)), [address, revision], check_out)

    async def _pull(self, reference: ChartReference) -> Path:
        settings = self.tools.settings
        chart = allow_chart(reference, self.config, trusted=settings.trusted)
        program, cache = await self._find_helm(), settings.cache_dir / "charts"
        return await self._fetch(
            f"a chart from {chart.url.server}",
            [chart.name, chart.url.user, chart.url.password],
            lambda: pull_chart(
                program, chart, cache, Network.of(settings), self.sources.cache_limit
            ),
        )

    async def _fetch(
        self, name: str, key: Sequence[str], fetch: Callable[[], Awaitable[Path]]
    ) -> Path:
        """Fetch once per plan, so that both sides get the same, even if a branch moves.

        Raises NotFollowed if that fails: the cluster may have access that Foretell lacks.
        """

        async def try_fetch() -> Path | str:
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

        path = await self.tools.renders.once(digest("fetch", self.plan_id, key), try_fetch)
        if isinstance(path, str):
            raise NotFollowed(path)
        return path


def check_size(size_bytes: int) -> None:
    """Raise AgentRejected if objects of this size are too large to compare."""
    if size_bytes > OUTPUT_BYTES:
        raise AgentRejected(
            f"the objects have more than {OUTPUT_BYTES // 1024**2} MB: plan a smaller folder"
        )
