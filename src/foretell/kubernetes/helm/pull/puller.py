"""Resolve the version of a chart or an OCI artifact, and download it unless it's in the cache.

An exact version such as `1.2.3` needs no request if its archive is on disk. A range such as `^1.2`
or a tag such as `latest` is resolved once per local run or server plan, and remembered in memory,
so that both revisions of a comparison get the same chart.

Throughout, `wanted` is the requested version, range, tag or digest, or "" for the latest version.
"""

import asyncio
import gzip
import io
import zlib
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from pathlib import Path
from typing import NamedTuple

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentError, AgentRejected, AgentUnavailable, VersionNotFound
from foretell.frozen import Frozen, replace
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.kubernetes.helm.cache import CachedArchive, find_archive, store_archive
from foretell.kubernetes.helm.config import ChartReference, PulledChart, split_oci_tag
from foretell.kubernetes.helm.files.archives import MAX_CHART_BYTES
from foretell.kubernetes.helm.pull.credentials import (
    Credentials,
    find_registry_credentials,
    find_repository_credentials,
)
from foretell.kubernetes.helm.pull.index import IndexEntry, read_versions
from foretell.kubernetes.helm.pull.named_sources import list_named_sources
from foretell.kubernetes.helm.pull.oci import DIGEST, TAG, Layer, OciRepository
from foretell.kubernetes.helm.pull.responses import AccessDenied, compute_digest, read_body
from foretell.kubernetes.helm.version_ranges import EXACT_VERSION, find_newest, is_range
from foretell.model.digest import digest
from foretell.model.inputs.context import Checkout
from foretell.prose import compose
from foretell.system.cache import CacheLimit
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.net.allowed_servers import Network
from foretell.system.net.download import Downloader, DownloadTooLarge
from foretell.text.patterns import make_matcher
from foretell.text.urls import Url

_TAG_LIST_KEY = "?tags"
_MAX_DOWNLOADS = 4
"""Each can hold `MAX_CHART_BYTES` in memory, and a pull request chooses how many there are."""
_INDEX_SIZE_FACTOR = 2
"""An index lists all versions of all charts, so it may be this many times as large as a chart."""


class _ResolvedVersion(NamedTuple):
    """An exact version or a layer's digest, and a function that downloads its archive."""

    version: str
    download: Callable[[], Awaitable[bytes]]
    manifest_digest: str = ""


async def pull_chart(
    tools: AgentTools,
    checkouts: CheckoutProvider,
    reference: ChartReference,
    *,
    plan_id: str,
    base: Checkout | None,
    is_listed: bool,
) -> PulledChart:
    """Return the archive in the cache.

    A pull request must not read arbitrary private charts. So this machine's credentials are used
    only if the planned files are trusted, if the URL `is_listed` in `allowedSources`, or if a file
    in `base`, the revision before the pull request, names it.

    Raises VersionNotFound if the server proves that there is no such version, AgentUnavailable if a
    retry may help, and else AgentRejected.
    """
    uses_credentials = tools.settings.trusted or is_listed
    if base and not uses_credentials:
        root = await checkouts.planned.check_out(base)
        host = reference.url.host
        named = await tools.downloads.call(
            plan_id, tools.isolation.run, list_named_sources, root, host
        )
        url = str(reference.url).rstrip("/")
        # For `oci://ghcr.io/acme/web`, a HelmRepository names only `oci://ghcr.io/acme`.
        parent_url, _, _ = url.rpartition("/")
        is_named = url.replace("/?", "?", 1) in {one.replace("/?", "?", 1) for one in named}
        uses_credentials = is_named or (reference.is_oci and parent_url in named)

    downloader = Downloader(Network.from_settings(tools.settings), MAX_CHART_BYTES)
    puller = _Puller(tools, downloader, reference, plan_id, uses_credentials=uses_credentials)
    return await puller.pull()


class _Puller(Frozen):
    tools: AgentTools
    downloader: Downloader
    reference: ChartReference
    plan_id: str
    uses_credentials: bool

    async def pull(self) -> PulledChart:
        prefix = f"cannot pull chart {self.reference.name}"
        try:
            key = self._make_key(self.reference.version)
            return await self._run_once(key, self._resolve_and_download)
        except AccessDenied as error:
            raise AgentRejected(
                compose(t"{prefix}: {error}").advise(t"{self._advise_credentials()}")
            ) from None
        except (AgentRejected, AgentUnavailable) as error:
            if isinstance(error, AgentRejected) and error.text.has_advice:
                raise type(error)(compose(t"{prefix}: {error.text}")) from error
            raise type(error)(f"{prefix}: {error}") from error

    async def _resolve_and_download(self) -> PulledChart:
        reference = self.reference
        if is_unresolved([reference.url.path, reference.chart, reference.version]):
            raise AgentRejected("it has a variable that only the cluster knows")
        # Of `TAG@DIGEST`, only the digest counts here. Helm also fails if the tag has another
        # digest (`ValidateReference` in pkg/registry/client.go, Helm 3.19.0).
        wanted = reference.version.rpartition("@")[2]
        find = self._find_in_registry if reference.is_oci else self._find_in_repository

        if EXACT_VERSION.fullmatch(wanted) or DIGEST.fullmatch(wanted):
            version = reference.describe(reference.version)
            cached = await self._find_cached(wanted)
            if cached and self._is_usable(cached, wanted):
                return PulledChart(cached.path, version, cached.manifest_digest)
            exact = await find(wanted)
            if not reference.is_oci and exact.version != wanted:
                # The other revision may spell it as the index does, such as without a `v`.
                path = await self._find_or_download(exact)
                exact = exact._replace(download=partial(asyncio.to_thread, path.read_bytes))
            return PulledChart(await self._download(wanted, exact), version, exact.manifest_digest)

        resolved = await find(wanted)
        path = await self._find_or_download(resolved)
        version = reference.describe(resolved.version, follows=wanted or "(latest)")
        return PulledChart(path, version, resolved.manifest_digest)

    def _is_usable(self, cached: CachedArchive, wanted: str) -> bool:
        if DIGEST.fullmatch(wanted):  # a layer's digest is a key too, but names no manifest
            return cached.manifest_digest == wanted
        return bool(cached.manifest_digest) or not self.reference.is_oci

    async def _find_or_download(self, resolved: _ResolvedVersion) -> Path:
        cached = await self._find_cached(resolved.version)
        return cached.path if cached else await self._download(resolved.version, resolved)

    async def _find_in_repository(self, wanted: str) -> _ResolvedVersion:
        url = self.reference.url
        credentials = await self._find_credentials() or Credentials()
        downloader = replace(
            self.downloader, authorization=credentials.authorization, tls=credentials.tls
        )

        key = digest(
            "entries", str(url.add_path("")), credentials.authorization, self.reference.chart
        )
        entries = await self._run_once(key, partial(self._read_entries, downloader))
        resolved = await self.tools.isolation.run(_choose_version, list(entries), wanted)
        address = entries[resolved].resolve_url(url)
        if address.scheme == "oci":
            return _ResolvedVersion(resolved, partial(self._download_linked, address, resolved))

        # An index can point to any host, which gets the credentials only if the user has said so.
        if not credentials.passes_to_archives:
            downloader = downloader.for_link(url, address)
        download = partial(_download_archive, downloader, address, entries[resolved].sha256)
        return _ResolvedVersion(resolved, download)

    async def _read_entries(self, downloader: Downloader) -> dict[str, IndexEntry]:
        url = self.reference.url

        async def read_index() -> bytes:
            limit = _INDEX_SIZE_FACTOR * downloader.max_bytes
            request = replace(downloader, max_bytes=limit).request
            try:
                index = read_body(await request(url.add_path("index.yaml")))
            except DownloadTooLarge:
                raise AgentRejected(
                    compose(t"its index.yaml is larger than {limit // 1024**2} MiB").advise(
                        t"Use a repository with a smaller index, or an OCI registry"
                    )
                ) from None
            # It stays in memory for the repository's other charts.
            return await asyncio.to_thread(zlib.compress, index, zlib.Z_BEST_SPEED)

        key = digest("index", str(url.add_path("")), downloader.authorization)
        async with await self._get_download_slots():
            index = await self._run_once(key, read_index)
            return await self.tools.isolation.run(_read_packed_index, index, self.reference.chart)

    async def _download_linked(self, address: Url, version: str) -> bytes:
        """Return the archive of an index entry that is in an OCI registry."""
        path, tag = split_oci_tag(address.path)
        reference = ChartReference(replace(address, path=path), chart="", version=tag or version)
        # Listing a repository grants no access to the private registries that its index names.
        puller = replace(self, reference=reference, uses_credentials=self.tools.settings.trusted)
        try:
            resolved = await puller._find_in_registry(reference.version.rpartition("@")[2])
            return await resolved.download()
        except AccessDenied as error:
            raise AgentRejected(
                compose(t"its index points to {reference.url}: {error}").advise(
                    t"If that is private, use it as the chart's URL, and log in to its registry"
                )
            ) from None

    async def _find_in_registry(self, wanted: str) -> _ResolvedVersion:
        choice = self.reference.choice
        repository = OciRepository(self.reference.url, self.downloader, self._find_credentials)
        tag = wanted if choice.is_tag else _to_tag(wanted)

        def resolve(version: str, layer: Layer) -> _ResolvedVersion:
            download = partial(repository.read_layer, layer.digest)
            return _ResolvedVersion(version, download, layer.manifest_digest)

        if choice.is_tag or not is_range(wanted or "*"):
            if not (TAG.fullmatch(tag) or DIGEST.fullmatch(tag)):
                raise VersionNotFound("expected a version, a range, a tag or a digest")
            layer = await self._require_layer(repository, tag)
            # A tag such as `latest` can move, so the layer's digest identifies the version.
            return resolve(layer.digest, layer)

        # An exact version is usually a tag. If not, treat it as a range: `1.2.3` allows `v1.2.3`.
        # That is more lenient than Helm's `ValidateReference`, which only tries the tag.
        if EXACT_VERSION.fullmatch(wanted):
            exact_layer = await repository.find_layer(tag, choice)
            if exact_layer is not None:
                return resolve(_to_version(tag), exact_layer)

        tags = await self._run_once(self._make_key(_TAG_LIST_KEY), repository.list_tags)
        newest_tag = await self.tools.isolation.run(_choose_tag, tags, wanted, choice.tag_filter)
        layer = await self._require_layer(repository, newest_tag)
        return resolve(_to_version(newest_tag), layer)

    async def _require_layer(self, repository: OciRepository, tag: str) -> Layer:
        layer = await repository.find_layer(tag, self.reference.choice)
        if layer is None:
            raise VersionNotFound("the registry has no such version")
        return layer

    async def _run_once[T](self, key: str, create: Callable[[], Awaitable[T]]) -> T:
        """Call `create` once per local run or server plan, and remember its result or its error.

        A server doesn't remember AgentUnavailable, so that its retry makes a new request.
        """
        is_local = self.tools.settings.is_local

        async def try_create() -> T | AgentError:
            try:
                return await create()
            except AgentError as error:
                if isinstance(error, AgentUnavailable) and not is_local:
                    raise
                return error.with_traceback(None)  # its frames may hold a large response

        result = await self.tools.downloads.get_or_create(
            self.plan_id, digest("pull", key), try_create
        )
        if isinstance(result, AgentError):
            raise result
        return result

    async def _find_credentials(self) -> Credentials | None:
        url = self.reference.url
        if url.user or url.password:
            return Credentials(url.user, url.password)
        if not self.uses_credentials:
            return None
        if not self.reference.is_oci:
            return await asyncio.to_thread(find_repository_credentials, url)
        return await self._run_once(
            f"credentials {url.server}", partial(find_registry_credentials, url.server)
        )

    def _advise_credentials(self) -> str:
        url = self.reference.url
        if not self.uses_credentials:
            return (
                "If it's private, add its repository to allowedSources in the target branch: "
                "Foretell sends credentials only to repositories that appear in that branch"
            )
        if self.reference.is_oci:
            command = f"registry login {url.server}"
        else:
            command = f"repo add NAME {url.with_query('...' if url.query else '')}"
        return f"Check the URL, or log in with `helm {command} --username USER`"

    def _make_key(self, subject: str) -> str:
        """Return the cache key for a version of this chart, or for `_TAG_LIST_KEY`.

        It covers the URL's credentials, and whether stored ones apply. It is also a file name.
        """
        url = self.reference.url
        access = url.user, url.password, self.uses_credentials
        source = str(url.add_path("")), self.reference.chart, repr(self.reference.choice)
        return digest("chart", source, subject, access).partition(":")[2]

    @property
    def _cache(self) -> Path:
        return self.tools.settings.cache_dir / "charts"

    async def _find_cached(self, version: str) -> CachedArchive | None:
        return await asyncio.to_thread(find_archive, self._cache, self._make_key(version))

    async def _download(self, version: str, resolved: _ResolvedVersion) -> Path:
        key = self._make_key(version)

        async def download() -> Path:
            async with await self._get_download_slots():
                content = await resolved.download()
                await CacheLimit.from_settings(self.tools.settings).evict_if_full()
                return await asyncio.to_thread(
                    store_archive, self._cache, key, content, resolved.manifest_digest
                )

        # One revision can name the version to which the range of the other resolves.
        return await self._run_once(f"archive {key}", download)

    async def _get_download_slots(self) -> asyncio.Semaphore:
        """Return this plan's own slots, so that its slow host can't delay other plans."""

        async def create() -> asyncio.Semaphore:
            return asyncio.Semaphore(_MAX_DOWNLOADS)

        return await self._run_once("slots", create)


async def _download_archive(downloader: Downloader, url: Url, listed_sha256: str) -> bytes:
    """Return an archive of a chart repository.

    Like Helm, keep the bytes as sent, because some servers label each .tgz file with
    `Content-Encoding: gzip`, and accept an archive that doesn't have the digest in the index
    (`HTTPGetter` and `DownloadTo`, Helm 4.2.0). The cache computes its own digest.
    """
    content = read_body(await replace(downloader, decompresses=False).request(url))
    # A sign-in page with status 200, or half of an archive, must not stay in the cache.
    is_listed = compute_digest(content) == f"sha256:{listed_sha256}"
    if not (is_listed or await asyncio.to_thread(_is_whole_gzip, content)):
        raise AgentRejected("the download isn't a .tgz archive, or is incomplete")
    return content


def _is_whole_gzip(content: bytes) -> bool:
    """Check the first gigabyte. Unpacking refuses anything that large."""
    try:
        with gzip.open(io.BytesIO(content)) as file:
            return file.seek(1024**3) > 0
    except OSError, EOFError, zlib.error:
        return False


def _read_packed_index(packed: bytes, chart: str) -> dict[str, IndexEntry]:
    return read_versions(zlib.decompress(packed), chart)


def _choose_tag(tags: Collection[str], wanted: str, tag_filter: str) -> str:
    try:
        matches_filter = make_matcher(tag_filter)
    except ValueError:
        raise AgentRejected("its semverFilter isn't a valid regular expression") from None
    versions = (_to_version(tag) for tag in tags if matches_filter(tag))
    exact_versions = [version for version in versions if EXACT_VERSION.fullmatch(version)]
    return _to_tag(_choose_version(exact_versions, wanted))


def _to_tag(version: str) -> str:
    return version.replace("+", "_")  # a tag can't have a `+`


def _to_version(tag: str) -> str:
    return tag.replace("_", "+")


def _choose_version(versions: Collection[str], wanted: str) -> str:
    """Return the literal match, or else the newest version in the range. Raises VersionNotFound.

    Mirrors `IndexFile.Get` in pkg/repo/index.go (Helm 3.19.0).
    """
    version = wanted if wanted in versions else find_newest(versions, wanted or "*")
    if version:
        return version

    newest = find_newest(versions, "*")
    hint = f". The newest is {newest}" if newest else ""
    raise VersionNotFound(f"the repository has no such {'version' if versions else 'chart'}{hint}")
