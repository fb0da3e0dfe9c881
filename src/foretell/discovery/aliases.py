"""Find the URLs by which Flux and Argo CD objects refer to the repository that they're in."""

import posixpath
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from itertools import starmap

from foretell.discovery.layout import RepositoryLayout, is_skipped
from foretell.discovery.references import (
    GitOpsObject,
    convert_json_documents,
    find_gitops_objects,
    find_values,
)
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.remotes import is_same_repository, parse_source_url
from foretell.text.urls import Url

FLUX_SYSTEM = "flux-system"
"""The name that `flux bootstrap` gives to the source and the Kustomization of a cluster."""
_MANIFESTS = (".yaml", ".yml", ".json", ".jsonnet")
_URL_KEYS = r"(?i:\w*(?:repo|repo_?url)|url)"


class RepositoryAliases:
    """The URLs of the repository whose remote is `origin`.

    `urls` are certain. After a rename, or in a mirror, objects use other URLs. Each of those is
    `assumed` if it follows a branch, and its paths hold manifests here that no certain URL deploys.
    Only the base revision counts for that, or a change could pass off any repository as this one.
    """

    def __init__(self, layout: RepositoryLayout, origin: str, settings: DiscoveryModel) -> None:
        self._layout, self._base = layout, layout.files.revisions[0]
        self._urls_by_source: dict[str, list[str]] = defaultdict(list)
        for file, items in layout.gitops_objects.items():
            for item in items:
                if item.kind == "GitRepository" and not is_skipped(file):
                    self._urls_by_source[item.name] += item.urls
        self.urls = [str(url) for url in map(parse_url, (*settings.repo_aliases, origin)) if url]
        self.assumed: list[str] = []
        self._add_guessed_urls(settings)
        self.urls += (name for name in settings.repo_aliases if name.startswith("GitRepository/"))

    def _add_guessed_urls(self, settings: DiscoveryModel) -> None:
        candidates = {}
        for url, users in self._find_users().items():
            is_other = any(is_same_repository(url, other) for other in settings.allowed_sources)
            if not is_other and 2 * sum(starmap(self._has_manifests, users)) >= len(users):
                candidates[url] = [item for _, item in users]

        # `flux bootstrap` commits that source to the very repository that it names.
        for url, items in candidates.items():
            if any(item.source == FLUX_SYSTEM for item in items) and not self._is_alias(url):
                self.urls.append(str(url))

        # Two repositories often have the same layout. If this one deploys a path under its own URL,
        # another URL for the same path most likely is the other repository.
        own_items = (item for _, item in self._list_base_objects() if self._uses_alias(item))
        own_paths = self._find_paths(own_items) if candidates else set()
        for url, items in candidates.items():
            if not self._is_alias(url) and own_paths.isdisjoint(self._find_paths(items)):
                self.assumed.append(str(url))

    def _uses_alias(self, item: GitOpsObject) -> bool:
        urls = filter(None, map(parse_url, self._list_urls(item)))
        return item.source == FLUX_SYSTEM or any(map(self._is_alias, urls))

    def _find_paths(self, items: Iterable[GitOpsObject]) -> set[str]:
        """Return the existing paths that the objects deploy, except for the root directory."""
        patterns = {pattern for item in items for pattern in item.paths}
        return {path for pattern in patterns for path in self._layout.files.find(pattern)} - {""}

    def _find_users(self) -> dict[Url, list[tuple[str, GitOpsObject]]]:
        """Return the objects of the base that follow a branch, with their files, by URL."""
        objects = list(self._list_base_objects())
        urls_by_source = defaultdict[str, list[str]](list)
        for _, item in objects:
            if item.kind == "GitRepository":
                urls_by_source[item.name] += item.urls
        users = defaultdict(list)
        list_urls_in_values = cache(self._list_urls_in_values)
        for file, item in objects:
            texts: Sequence[str] = urls_by_source[item.source] if item.source else item.urls
            chart = self._layout.find_chart(file)
            if chart is not None and any("*" in text for text in texts):
                texts = list_urls_in_values(chart)
            urls = list(filter(None, map(parse_url, texts)))
            if urls and item.kind != "GitRepository" and not any(map(self._is_alias, urls)):
                # An Application with several sources also names the repository of its chart.
                users[max(urls, key=_rank_as_git)].append((file, item))
        return users

    def _list_base_objects(self) -> Iterator[tuple[str, GitOpsObject]]:
        for file, items in self._layout.gitops_objects.items():
            if is_skipped(file):
                continue
            own: Iterable[GitOpsObject] = items
            if self._layout.files.has_changed(file):
                own = find_gitops_objects(convert_json_documents(self._read_base(file)))
            yield from ((file, item) for item in own if not item.is_pinned)

    def _has_manifests(self, file: str, item: GitOpsObject) -> bool:
        """The top directory doesn't count, because every repository has one."""
        paths = self._layout.find_deployed_paths(file, item) - {""}
        names = (name for path in paths for name in self._layout.files.list_files(path))
        return any(name in self._base.files and name.endswith(_MANIFESTS) for name in names)

    def _read_base(self, file: str) -> str:
        return (self._base.read(file) or b"").decode(errors="replace")

    def _list_urls_in_values(self, chart: str) -> list[str]:
        texts = map(self._read_base, self._layout.files.find(posixpath.join(chart, "values*.y*ml")))
        return [url for text in texts for url in find_values(_URL_KEYS, text)]

    def _list_urls(self, item: GitOpsObject) -> Sequence[str]:
        if item.kind == "GitRepository":
            return ()
        return self._urls_by_source.get(item.source, ()) if item.source else item.urls

    def _is_alias(self, url: Url) -> bool:
        return any(is_same_repository(url, alias) for alias in (*self.urls, *self.assumed))

    def may_use_this_repository(self, item: GitOpsObject) -> bool:
        """Return False only if all of the object's URLs are known to be other repositories."""
        urls = list(map(parse_url, self._list_urls(item)))
        return not urls or any(url is None or self._is_alias(url) for url in urls)


def parse_url(text: str) -> Url | None:
    """Return a URL without credentials, or None for a path, a template or invalid text."""
    url = None if "*" in text else parse_source_url(text)
    if url is None:
        return None
    user = url.user if url.scheme == "ssh" else ""
    return Url(url.scheme, url.host, url.path.partition("?")[0], url.port, user)


def _rank_as_git(url: Url) -> tuple[bool, bool]:
    has_owner_and_name = "/" in url.repository and url.scheme != "oci"
    return url.scheme == "ssh" or url.path.endswith(".git"), has_owner_and_name
