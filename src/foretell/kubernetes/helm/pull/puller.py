"""Resolve the version of a chart or an OCI artifact, and download it unless it's in the cache."""

import asyncio
import hashlib
import os
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import NamedTuple, TypeVar
from urllib.parse import urljoin

from foretell.engine.agent.interface import AgentTools
from foretell.errors import (
    AgentError,
    AgentRejected,
    AgentUnavailable,
    InvalidRequest,
    VersionNotFound,
)
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.kubernetes.helm.archives import MAX_CHART_BYTES
from foretell.kubernetes.helm.cache import CACHE_TTL, prune_charts
from foretell.kubernetes.helm.config import ChartReference, PulledChart
from foretell.kubernetes.helm.pull.credentials import (
    Credentials,
    find_registry_credentials,
    find_repository_credentials,
    list_named_sources,
)
from foretell.kubernetes.helm.pull.index import IndexEntry, read_versions
from foretell.kubernetes.helm.pull.oci import (
    DIGEST,
    TAG,
    AccessDenied,
    OciRepository,
    read_body,
    verify_digest,
)
from foretell.kubernetes.helm.version_ranges import EXACT_VERSION, find_newest, is_range
from foretell.model.context import Checkout
from foretell.model.digest import digest
from foretell.system.cache import CacheLimit
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.download import Downloader
from foretell.system.network import Network
from foretell.system.scratch import make_staging_dir
from foretell.text.patterns import make_matcher
from foretell.text.urls import parse_url

T = TypeVar("T")


class _Found(NamedTuple):
    version: str
    download: Callable[[], Awaitable[bytes]]


async def pull_chart(
    tools: AgentTools,
    checkouts: CheckoutProvider,
    reference: ChartReference,
    plan_id: str,
    base: Checkout | None,
    *,
    is_listed: bool,
) -> PulledChart:
    """Return the archive in the cache. A range is resolved once in a run, or in a server's plan.

    Unless the files are trusted, this machine's credentials serve only a repository that
    `is_listed` in the inventory, or that the revision `base` names.

    Raises VersionNotFound if the server proves that there is no such version, AgentUnavailable if a
    retry may help, and else AgentRejected.
    """
    uses_credentials = tools.settings.trusted or is_listed
    if base and not uses_credentials:
        root = await checkouts.check_out(base)
        named = await tools.downloads.get_or_create(
            f"sources {root}", partial(tools.isolation.run, list_named_sources, root)
        )
        url = str(reference.url).rstrip("/")
        uses_credentials = url in named or (not reference.chart and url.rpartition("/")[0] in named)
    downloader = Downloader(Network.from_settings(tools.settings), MAX_CHART_BYTES)
    return await _Puller(tools, downloader, reference, plan_id, uses_credentials).pull()


@dataclass(frozen=True, slots=True)
class _Puller:
    tools: AgentTools
    downloader: Downloader
    reference: ChartReference
    plan_id: str
    uses_credentials: bool

    async def pull(self) -> PulledChart:
        prefix = f"cannot pull chart {self.reference.name}"
        try:
            return await self._run_once(self._make_key(self.reference.version), self._pull)
        except AccessDenied as error:
            raise AgentRejected(f"{prefix}: {error}. {self._advise_credentials()}") from None
        except (AgentRejected, AgentUnavailable) as error:
            raise type(error)(f"{prefix}: {error}") from error

    async def _pull(self) -> PulledChart:
        reference = self.reference
        if is_unresolved([reference.url.path, reference.chart, reference.version]):
            raise AgentRejected("it has a variable that only the cluster knows")
        # Helm ignores the tag of `TAG@DIGEST`.
        version = reference.version.rpartition("@")[2]
        find = self._find_in_repository if reference.chart else self._find_in_registry

        async def download_exact() -> bytes:
            return await (await find(version)).download()

        if EXACT_VERSION.fullmatch(version) or DIGEST.fullmatch(version):
            path = await self._download_once(version, download_exact)
            return PulledChart(path, reference.describe(reference.version))
        found = await find(version)
        path = await self._download_once(found.version, found.download)
        return PulledChart(path, reference.describe(found.version, follows=version or "(latest)"))

    async def _find_in_repository(self, version: str) -> _Found:
        url = self.reference.url
        credentials = await self._find_credentials() or Credentials()
        downloader = replace(
            self.downloader, authorization=credentials.authorization, tls=credentials.tls
        )

        async def read_index() -> bytes:
            return read_body(await downloader.request(url.add_path("index.yaml")))

        async def read_entries() -> dict[str, IndexEntry]:
            index = await self._run_once(
                digest("index", str(url), credentials.authorization), read_index
            )
            return await self.tools.isolation.run(read_versions, index, self.reference.chart)

        key = digest("entries", str(url), credentials.authorization, self.reference.chart)
        entries = await self._run_once(key, read_entries)
        resolved = await self.tools.isolation.run(_choose_version, list(entries), version)
        entry = entries[resolved]

        async def download() -> bytes:
            try:
                address = parse_url(urljoin(str(url.add_path("")), entry.url).replace(" ", "%20"))
            except (InvalidRequest, ValueError):
                raise AgentRejected("the index has no http or https URL for it") from None
            is_own = address.origin == url.origin
            client = downloader if is_own else replace(downloader, authorization="")
            content = read_body(await client.request(address))
            return verify_digest(content, f"sha256:{entry.sha256}") if entry.sha256 else content

        return _Found(resolved, download)

    async def _find_in_registry(self, version: str) -> _Found:
        url, choice = self.reference.url, self.reference.choice
        repository = OciRepository(url, self.downloader, self._find_credentials)
        is_literal = choice.is_tag or not is_range(version or "*")
        tag = version if choice.is_tag else version.replace("+", "_")  # a tag can't have a `+`
        if is_literal and not (TAG.fullmatch(tag) or DIGEST.fullmatch(tag)):
            raise VersionNotFound("expected a version, a range, a tag or a digest")
        layer = None
        if is_literal or EXACT_VERSION.fullmatch(version):
            layer = await repository.find_layer(tag, choice.media_type)
        if layer is None and not is_literal:
            tags = await self._run_once(self._make_key("?tags"), repository.list_tags)
            tag = await self.tools.isolation.run(_choose_tag, tags, version, choice.tag_filter)
            layer = await repository.find_layer(tag, choice.media_type)
        if layer is None:
            raise VersionNotFound("the registry has no such version")
        resolved = layer if is_literal else tag.replace("_", "+")
        return _Found(resolved, partial(repository.read_layer, layer))

    async def _run_once(self, key: str, create: Callable[[], Awaitable[T]]) -> T:
        """Share a result within a run, also an error. A server retries a temporary one."""
        is_local = self.tools.settings.is_local

        async def try_create() -> T | AgentError:
            try:
                return await create()
            except AgentError as error:
                if isinstance(error, AgentUnavailable) and not is_local:
                    raise
                return error

        key = digest("pull", "" if is_local else self.plan_id, key)
        result = await self.tools.downloads.get_or_create(key, try_create)
        if isinstance(result, AgentError):
            raise result
        return result

    # Credentials

    async def _find_credentials(self) -> Credentials | None:
        url = self.reference.url
        if url.user or url.password:
            return Credentials(url.user, url.password)
        if not self.uses_credentials:
            return None
        if self.reference.chart:
            return await asyncio.to_thread(find_repository_credentials, url)
        return await self._run_once(
            f"credentials {url.server}", partial(find_registry_credentials, url.server)
        )

    def _advise_credentials(self) -> str:
        url = self.reference.url
        if not self.uses_credentials:
            return (
                "If it's private, add its repository to allowedSources in the target branch: "
                "credentials serve only what that branch names"
            )
        command = f"repo add NAME {url}" if self.reference.chart else f"registry login {url.server}"
        return f"Check the URL, or log in with `helm {command} --username USER`"

    # The cache has each archive under its digest, and for each version a file with that digest.

    @property
    def _cache(self) -> Path:
        return self.tools.settings.cache_dir / "charts"

    def _make_key(self, version: str) -> str:
        """Return a key that differs with the access, so that nobody gets what another may pull."""
        url = self.reference.url
        access = url.user, url.password, self.uses_credentials
        source = str(url), self.reference.chart, repr(self.reference.choice)
        return digest("chart", source, version, access).partition(":")[2]

    async def _download_once(self, version: str, download: Callable[[], Awaitable[bytes]]) -> Path:
        if path := await asyncio.to_thread(self._find_cached, version):
            return path
        content = await download()
        await CacheLimit.from_settings(self.tools.settings).evict_if_full()
        return await asyncio.to_thread(self._store, version, content)

    def _find_cached(self, version: str) -> Path | None:
        """Return a version's archive if it's intact. After a week, the server is asked again."""
        pointer = self._cache / self._make_key(version)
        with suppress(OSError, ValueError):
            if time.time() - pointer.stat().st_mtime < CACHE_TTL.total_seconds():
                path = self._cache / pointer.read_text()
                if path.name == _name_archive(path.read_bytes()):
                    os.utime(path)
                    return path
        return None

    def _store(self, version: str, content: bytes) -> Path:
        path = self._cache / _name_archive(content)
        with make_staging_dir(self._cache) as staging_dir:
            for name, data in ((path.name, content), (self._make_key(version), path.name.encode())):
                (staging_dir / name).write_bytes(data)
                os.replace(staging_dir / name, self._cache / name)
        prune_charts(self._cache)
        return path


def _name_archive(content: bytes) -> str:
    return f"{hashlib.sha256(content).hexdigest()}.tgz"


def _choose_tag(tags: Collection[str], wanted: str, tag_filter: str) -> str:
    try:
        matches_filter = make_matcher(tag_filter)
    except ValueError:
        raise AgentRejected("its semverFilter isn't a valid regular expression") from None
    versions = (tag.replace("_", "+") for tag in tags if matches_filter(tag))
    return _choose_version([*filter(EXACT_VERSION.fullmatch, versions)], wanted).replace("+", "_")


def _choose_version(versions: Collection[str], wanted: str) -> str:
    """Return the version that Helm chooses. Raises VersionNotFound."""
    if version := wanted if wanted in versions else find_newest(versions, wanted or "*"):
        return version
    newest = find_newest(versions, "*")
    hint = f". The newest is {newest}" if newest else ""
    raise VersionNotFound(f"the repository has no such {'version' if versions else 'chart'}{hint}")
