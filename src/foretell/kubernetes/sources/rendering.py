"""The interface of a renderer, and the services that it gets. CONTRIBUTING.md has a recipe."""

import asyncio
import os
import posixpath
import re
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from itertools import count
from pathlib import Path
from typing import Any, Generic, TypeVar

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentError, AgentRejected, ForetellError, NotRenderable
from foretell.kubernetes.helm.cache import unpack_artifact
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.chart_info import read_chart
from foretell.kubernetes.helm.client import MAX_OUTPUT_BYTES
from foretell.kubernetes.helm.config import ChartReference, PulledChart
from foretell.kubernetes.helm.render import HelmOutput, HelmRenderer
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.inputs import InputFinder, Inputs, encode
from foretell.kubernetes.sources.allowed_sources import (
    authorize_chart,
    authorize_file,
    choose_repository,
)
from foretell.kubernetes.sources.artifacts import IGNORE_FILE
from foretell.kubernetes.sources.config import DirectoryConfig
from foretell.kubernetes.sources.error_messages import describe_fetch_error
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.kubernetes.sources.includes import copy_with_includes, find_includes
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.remotes import (
    Remote,
    describe_remote,
    is_named_after_repository,
    is_other_revision,
    to_chart_reference,
)
from foretell.kubernetes.sources.specs import (
    ArgoCluster,
    Directory,
    GitPath,
    Release,
    RemoteChart,
    RemoteFile,
    SourceSpec,
)
from foretell.model.context import Checkout
from foretell.model.digest import digest
from foretell.model.evidence import RemoteVersion
from foretell.model.file_formats import FileFormat
from foretell.model.inventory import COMPARE_ALL, CompareSettings
from foretell.reasons import Reason
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.memory_cache import MemoryCache
from foretell.system.network import Network
from foretell.system.reads import Reads
from foretell.system.scratch import get_scratch_directory
from foretell.system.tree import list_entries
from foretell.text.urls import parse_url_or_path

MAX_REMOTES = 50
_MAX_SOURCES = 4000
_MAX_CACHED_FETCHES = 10_000
_MAX_CACHED_RENDERS, _MAX_CACHED_RENDER_BYTES = 2000, 16 * 1024**2
F = TypeVar("F", Path, bytes, PulledChart)
S = TypeVar("S", bound=SourceSpec)
T = TypeVar("T")


class Renderer(ABC, Generic[S]):
    """Turns one type of source into objects. `kubernetes/renderers.py` lists all of them."""

    source_type: type[S]

    @abstractmethod
    async def find_inputs(self, inspector: "SourceInspector", source: S) -> Inputs:
        """Return the files that `render` would read, without fetching or rendering anything.

        A plan skips the source if none of them changes. So never leave one out, and never raise.
        """

    @abstractmethod
    async def render(self, context: "RenderContext", source: S) -> RenderResult:
        """Return the objects of a source.

        Raises NotRenderable if it's unsupported, or another ForetellError if it's invalid.
        """


class FileRenderer(Renderer[S]):
    """The renderer of a language in `FILE_FORMATS`, whose files discovery finds by their names.

    Attributes:
        agent_type: The agent that plans the discovered files.
        code_pattern: Matches the content of its files. Checks then assume that such a file may
            define objects in any namespace, instead of searching it for `namespace:`.
        missing_input_pattern: Matches the errors that a variable from the real deployment could
            fix. They don't fail the plan of a file whose deployer is unknown.
    """

    agent_type = "manifests"
    code_pattern: re.Pattern[bytes] | None = None
    missing_input_pattern: re.Pattern[str] | None = None

    def __init__(self, file_format: FileFormat) -> None:
        self.file_format = file_format

    @abstractmethod
    def make_source(self, location: GitPath) -> S:
        """Return the source of a file that `recognize` has found."""

    def recognize(self, files: RepositoryFiles, paths: Sequence[str]) -> Mapping[str, Set[str]]:
        """Return those of its `paths` that are sources, each with the other files that it reads.

        This is an estimate for discovery, from the text. It must not run a tool.
        """
        return {path: set() for path in paths}

    def get_target_path(self, file: str) -> str:
        """Return the `path` in the config of a source's target."""
        return file


@dataclass(frozen=True, slots=True)
class SharedRenderState:
    """The renderers, the concurrency limits and the caches that all targets share.

    Fetches don't share the render cache, where new renders could evict a checkout. The other side
    of the plan would then resolve the branch again, and might get another commit.
    """

    renderers: Sequence[Renderer[Any]]
    fetches: MemoryCache = field(default_factory=lambda: MemoryCache(_MAX_CACHED_FETCHES))
    renders: MemoryCache = field(
        default_factory=lambda: MemoryCache(
            _MAX_CACHED_RENDERS, _MAX_CACHED_RENDER_BYTES, cancels_unused=True
        )
    )
    helm: HelmRenderer = field(default_factory=HelmRenderer)
    tool_semaphore: asyncio.Semaphore = field(
        default_factory=lambda: asyncio.Semaphore(os.cpu_count() or 1)
    )

    def find_renderer(self, source: S) -> Renderer[S]:
        """Return the renderer for this type of source."""
        return next(item for item in self.renderers if item.source_type is type(source))


@dataclass(slots=True)
class RenderContext:
    """Renders the sources of one side. `root` is the checkout of the planned repository.

    `unresolved_variables` maps the title of a Flux Kustomization to the variables that must stay
    `${NAME}` in its objects, because the other side can't resolve them. `clusters` are those of
    Argo CD, or None if they're unknown. `base` is the revision that the plan compares with.
    `crd_apis` has the APIs of each cluster's CRDs. `cluster_apis` are those for the source being
    rendered, or None if its deployer tells charts nothing about the cluster. `own_chart` is a chart
    that the config itself names, which needs no entry in `allowedSources`.
    """

    tools: AgentTools
    checkouts: CheckoutProvider
    shared_state: SharedRenderState
    config: DirectoryConfig
    root: Path
    plan_id: str = ""
    compare: CompareSettings = COMPARE_ALL
    unresolved_variables: Mapping[str, Sequence[str]] = field(default_factory=dict)
    assumed_values: tuple[tuple[str, ...], ...] = ()
    """The Helm values from CI that get a placeholder on both sides, because one side needs it."""
    clusters: Sequence[ArgoCluster] | None = None
    assumes_sources: bool = False
    """Whether other branches and tags of the planned repository are read from `root` too."""
    finds_random_values: bool = True
    """Whether a chart that may be random is rendered again. Only a diff or a rule needs that."""
    tracks_origins: bool = False
    """Whether kustomize tells the file of each object. Only a change in a report needs that."""
    base: Checkout | None = None
    crd_apis: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    cluster_apis: tuple[str, ...] | None = ()
    own_chart: ChartReference | None = field(default=None, repr=False)
    _fetched: set[RemoteVersion] = field(default_factory=set)
    _source_numbers: Iterator[int] = field(default_factory=count)

    @property
    def settings_key(self) -> str:
        """A text that is equal for two sides if equal sources and files give equal objects."""
        return encode(self.config.model_dump(exclude={*self.config.source_fields, "revision"}))

    def reset_limit(self) -> "RenderContext":
        """Return a copy that counts sources from 0. Other copies share the count."""
        return replace(self, _source_numbers=count())

    async def render(self, source: SourceSpec) -> RenderResult:
        """Render a source, once for all targets. If it can't be fetched, return only a problem.

        Raises NotRenderable if it's unsupported, or another ForetellError if it's invalid.
        """
        if next(self._source_numbers) >= _MAX_SOURCES:
            raise AgentRejected(
                f"cannot render more than {_MAX_SOURCES:,} directories and charts: "
                "plan a smaller directory"
            )
        inputs = (
            self.plan_id,
            self.settings_key,
            encode((str(self.root), self.compare, source, self.cluster_apis)),
            self.assumed_values,
            self.finds_random_values,
            self.tracks_origins and not isinstance(source, Release),
            self.own_chart and (self.own_chart.url.user, self.own_chart.url.password),
        )

        async def render_and_record() -> RenderResult:
            own = replace(self, _fetched=set())
            output = await own._render(source)
            return replace(output, remotes=frozenset(own._fetched))

        renders = self.shared_state.renders
        output = await renders.get_or_create(digest("source", *inputs), render_and_record)
        self._fetched.update(output.remotes)  # for the source that contains this one
        return output

    async def _render(self, source: SourceSpec) -> RenderResult:
        if isinstance(source, Directory | Release) and (location := find_includes(source)):
            return await self._render_with_includes(source, location)
        if isinstance(problem := await self.fetch_checkout(source.location), RenderProblem):
            return RenderResult(problems=(problem,))
        output = await self.shared_state.find_renderer(source).render(self, source)
        is_planned = self.is_in_planned_revision(source.location)
        return output if is_planned else _forget_files(output, ("",))

    async def _render_with_includes(
        self, source: Directory | Release, location: GitPath
    ) -> RenderResult:
        """Render a source of Flux from a copy of its repository, with the included directories."""
        artifact = location.artifact
        assert artifact
        root = await self.check_out(location)
        checkouts = {item: await self.check_out(item) for _, item in artifact.includes}
        inside = GitPath(
            location.path, artifact=replace(artifact, includes=(), sparse_directories=())
        )
        if isinstance(source, Directory):
            source = replace(source, location=inside)
        else:
            source = replace(source, chart=inside)
        with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as directory:
            copy = Path(directory).resolve()
            await self.tools.isolation.run(copy_with_includes, artifact, root, checkouts, copy)
            output = await replace(self, root=copy).render(source)
        included = tuple(f"{directory}/" for directory, _ in artifact.includes)
        return _forget_files(output, included if self.is_in_planned_revision(location) else ("",))

    def is_local(self, location: Remote | RemoteChart) -> bool:
        """Return whether a location is known to be in the planned revision."""
        try:
            return isinstance(location, GitPath) and self.is_in_planned_revision(location)
        except NotRenderable:
            return False

    def is_in_planned_revision(self, origin: GitPath | RemoteChart) -> bool:
        """Return whether `origin` is in the repository and revision being planned.

        Raises NotRenderable if the config doesn't allow its repository or branch.
        """
        return isinstance(origin, GitPath) and self._choose_repository(origin) is None

    def _choose_repository(self, location: GitPath) -> str | None:
        if self.assumes_sources and is_other_revision(location, self.config):
            return None
        unlisted = self.tools.settings.allows_unlisted_sources
        return choose_repository(location, self.config, unlisted=unlisted, root=self.root)

    async def fetch_checkout(self, source: Remote | RemoteChart) -> Path | bytes | RenderProblem:
        """Return a checkout, a packed chart or a file's content, or a failed fetch's problem."""
        try:
            match source:
                case GitPath():
                    return await self.check_out(source)
                case RemoteChart():
                    return await self.pull(to_chart_reference(source))
                case RemoteFile():
                    return await self._download(source)
        except NotRenderable as error:
            return RenderProblem.from_error(error)

    async def open_chart(self, name: str, path: Path) -> Chart:
        """Return a chart that has all its dependencies."""
        info = await self.tools.cache.get_or_create(
            digest("chart-content", str(path)), lambda: self.tools.isolation.run(read_chart, path)
        )
        return Chart(name, path, None, info)

    async def run_helm(self, inputs: HelmInputs) -> HelmOutput:
        """Run `helm template`. Raises RendererError."""
        inputs = replace(inputs, finds_random_values=self.finds_random_values)
        return await self.shared_state.helm.render_cached(self.tools, inputs, self.compare)

    async def check_out(self, location: GitPath) -> Path:
        """Return the checkout that has `location`. Raises NotRenderable if it can't be fetched."""
        url = self._choose_repository(location)
        revision = location.revision or "HEAD"
        if url is None:  # `location` is in the revision being planned
            return self.root
        if location.archive:
            return await self._unpack(location.archive, location.path)

        async def fetch() -> Path:
            tree = await self.checkouts.find(
                ".", repo_url=url, revision=revision, checkout=None, plan_id=self.plan_id
            )
            return tree.root

        root = await self.fetch_once(str(parse_url_or_path(url)), [url, revision], fetch)
        self._fetched.add(describe_remote(location, root.name[:7]))
        return root

    async def _unpack(self, artifact: RemoteChart, path: str) -> Path:
        archive = await self.pull(to_chart_reference(artifact))
        root = await self.tools.isolation.run(unpack_artifact, archive)
        if not (root / path).exists() and (self.root / path).exists():
            raise NotRenderable(
                f"its artifact lacks {path}, unless it's built from this change",
                Reason.MISSING_SOURCE,
            )
        return root

    async def pull(self, reference: ChartReference) -> Path:
        """Return a packed chart. Raises NotRenderable if it can't be fetched."""
        chart, is_listed = self._authorize_chart(reference)
        key = [repr(chart), chart.url.user, chart.url.password]
        name = f"a chart from {chart.url.server}"
        pulled = await self.fetch_once(name, key, partial(self._pull, chart, is_listed))
        self._fetched.add(pulled.version)
        return pulled.path

    async def pull_or_fail(self, reference: ChartReference) -> None:
        """Put a chart into the cache. Raises AgentRejected or AgentUnavailable if that fails."""
        await self._pull(*self._authorize_chart(reference))

    def _authorize_chart(self, reference: ChartReference) -> tuple[ChartReference, bool]:
        """Return the chart with its credentials, and whether the inventory lists it."""
        own = self.own_chart
        if own and (own.name, own.chart) == (reference.name, reference.chart):
            # A pull request can change the name of the chart, so the base decides if there is one.
            return own, not self.base
        unlisted = self.tools.settings.allows_unlisted_sources
        listed = authorize_chart(reference, self.config, unlisted=unlisted)
        return listed or reference, bool(listed)

    async def _pull(self, chart: ChartReference, is_listed: bool) -> PulledChart:
        from foretell.kubernetes.helm.pull.puller import pull_chart  # slow to import

        return await pull_chart(
            self.tools, self.checkouts, chart, self.plan_id, self.base, is_listed=is_listed
        )

    async def _download(self, file: RemoteFile) -> bytes:
        from foretell.system.download import Downloader  # slow to import

        url = authorize_file(
            file, self.config, unlisted=self.tools.settings.allows_unlisted_sources
        )
        downloader = Downloader(Network.from_settings(self.tools.settings), MAX_OUTPUT_BYTES)
        name = f"files from {url.server}"
        content = await self.fetch_once(name, [file.url], lambda: downloader.read(url))
        self._fetched.add(describe_remote(file, f"sha256:{sha256(content).hexdigest()[:12]}"))
        return content

    async def fetch_once(
        self, name: str, key: Sequence[str], fetch: Callable[[], Awaitable[F]]
    ) -> F:
        """Call `fetch` once per plan and `key`, so both sides get the same commit of a branch.

        A failure raises NotRenderable, which makes the result unknown instead of errored: the
        cluster may have access that Foretell lacks. That includes an outage that outlasts the
        downloader's retries. A chart's missing version raises VersionNotFound.
        """

        async def try_fetch() -> F | str:
            try:
                return await fetch()
            except AgentError as error:
                return describe_fetch_error(error, name)

        fetched = await self.shared_state.fetches.get_or_create(
            digest("fetch", self.plan_id, key), try_fetch
        )
        if isinstance(fetched, str):
            raise NotRenderable(fetched, Reason.NOT_FETCHED)
        return fetched


@dataclass(frozen=True, slots=True)
class SourceInspector:
    """Finds the inputs of the sources that `context` would render."""

    finder: InputFinder
    context: RenderContext

    async def find_inputs(self, source: SourceSpec) -> Inputs:
        """Return the inputs of a source."""
        if isinstance(source, Directory | Release) and (location := find_includes(source)):
            return await self._find_included_inputs(source, location)
        return await self.context.shared_state.find_renderer(source).find_inputs(self, source)

    async def record(self, step: Callable[..., T], *args: object) -> tuple[Inputs, T | None]:
        """Return what `step(reads, *args)` reads in the sandbox, and its result unless it fails."""
        return await self.finder.run(self.context.root, _keep_reads, step, *args)

    async def find_possible_inputs(self, locations: Iterable[Remote]) -> Inputs:
        """Return what a tool that Foretell doesn't run may read, if it starts at these paths."""
        inputs = Inputs()
        for location in locations:
            if isinstance(location, GitPath) and self.may_be_local(location):
                inputs |= (await self.record(Reads.add_possible_inputs, location.path))[0]
                if is_named_after_repository(location, self.context.config):
                    inputs |= (await self.record(_add_directories_ending_with, location.path))[0]
        return inputs

    async def _find_included_inputs(self, source: Directory | Release, location: GitPath) -> Inputs:
        """Return the possible inputs of a source whose GitRepository includes other ones."""
        assert location.artifact
        if isinstance(source, Directory):
            components = source.overrides.get("components", ())
            paths = [f"{location.path}/{name}" for name in (".", *components)]
        else:
            paths = [location.path, *source.default_values]
        locations = [replace(location, path=path) for path in paths]
        locations += (included for _, included in location.artifact.includes)
        inputs = Inputs(has_remote_files=not all(map(self.is_local, locations)))
        return add_ignore_files(inputs | await self.find_possible_inputs(locations))

    def is_local(self, location: Remote) -> bool:
        """Return whether a path is in the planned revision."""
        return self.context.is_local(location)

    def may_be_local(self, location: GitPath) -> bool:
        """Return whether a path is in the planned revision, or may get its files from there.

        An unknown URL may be a mirror, and CI may build an artifact from this repository.
        """
        is_distinctive = posixpath.normpath(location.path) != "."  # every repository has that path
        if location.archive:
            return is_distinctive and "sha256:" not in location.archive.version
        try:
            return self.context.is_in_planned_revision(location)
        except NotRenderable:
            return is_distinctive


def _add_directories_ending_with(reads: Reads, path: str) -> None:
    """Record what a path in an artifact may read, if that is built from some subdirectory."""
    infix = f"/{posixpath.normpath(path)}/"
    tops = {file.partition(infix)[0] for file in list_entries(reads.root, "") if infix in file}
    for top in tops:
        reads.add_possible_inputs(f"{top}/{path}")


def add_ignore_files(inputs: Inputs) -> Inputs:
    """Add the `.sourceignore` of each directory that leads to an input of Flux."""
    directories = {posixpath.dirname(path) for path in inputs.paths}
    return inputs | Inputs(
        frozenset(posixpath.join(directory, IGNORE_FILE) for directory in directories)
    )


def _keep_reads(reads: Reads, step: Callable[..., T], *args: object) -> T | None:
    """Run a step. If it fails, the render reports that, and its reads up to there are kept."""
    with suppress(ForetellError, OSError):
        return step(reads, *args)
    return None


def _forget_files(output: RenderResult, directories: tuple[str, ...]) -> RenderResult:
    """Remove the names of the files in `directories`: reports link only to the planned revision."""
    documents = (
        replace(item, file="") if f"{item.file}/".startswith(directories) else item
        for item in output.documents
    )
    return replace(output, documents=tuple(documents))


def check_render_size(size_bytes: int) -> None:
    """Raise AgentRejected if the rendered objects are too large to compare."""
    if size_bytes > MAX_OUTPUT_BYTES:
        raise AgentRejected(
            f"the rendered objects exceed {MAX_OUTPUT_BYTES // 1024**2} MB: "
            "plan a smaller directory"
        )
