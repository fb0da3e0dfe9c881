"""Find the URLs by which Flux and Argo CD objects refer to the repository that contains them.

After a rename, or in a mirror, those URLs differ from the git remote:

    git remote:     https://git.example.com/acme/fleet
    Application:    {repoURL: https://git.example.com/acme/old-name, path: apps/web}

If `apps/web` has manifests here, `old-name` is assumed to be an *alias* of this repository. That is
a guess from the layout, so a cluster that is bootstrapped with a known URL outranks it: see
`_Bootstrap.allows`.

Only objects in the base revision can introduce an alias. Otherwise, a pull request could pass off
any repository as this one.
"""

import posixpath
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import NamedTuple

from foretell.discovery.scan.layout import RepositoryLayout, is_skipped
from foretell.discovery.scan.references import (
    GitOpsObject,
    convert_json_documents,
    find_gitops_objects,
    find_values,
)
from foretell.inventory.load.schema import DiscoveryModel
from foretell.kubernetes.sources.argo_signs import MANIFEST_SUFFIXES
from foretell.kubernetes.sources.remotes import is_same_repository, parse_source_url
from foretell.text.paths import join, list_parents
from foretell.text.urls import Url

FLUX_SYSTEM = "flux-system"
"""The name that `flux bootstrap` gives to the source and the Kustomization of a cluster."""
_URL_KEYS = r"(?i:\w*(?:repo|repo_?url)|url)"
"""Keys in Helm values, such as `url`, `gitRepo` and `repoURL`."""
_MIN_LOCAL_SHARE = 0.5
"""A URL can be an alias if this share of the objects that use it find their manifests here."""


class _ObjectInFile(NamedTuple):
    file: str
    obj: GitOpsObject


class _Bootstrap(NamedTuple):
    """A URL from which a cluster gets its other deployers."""

    url: Url
    is_argo_cd: bool

    def allows(self, other: Url) -> bool:
        """Return whether another URL may still be the same repository."""
        owner, name = posixpath.split(self.url.repository.lower())
        other_owner, other_name = posixpath.split(other.repository.lower())
        if other.host != self.url.host:
            return name == other_name  # a mirror
        # Each Application repeats the URL, so some can have the one from before a rename or a
        # transfer. Flux objects share a GitRepository instead.
        return self.is_argo_cd and (owner == other_owner or name == other_name)


class RepositoryAliases:
    """The URLs of the repository whose git remote is `origin`.

    Attributes:
        certain: The URLs in `discovery.repoAliases`, the remote, and Flux's bootstrap URL.
        assumed: The URLs that are only guessed from matching paths. With a list, there are none.
        setting: The `repoAliases` to plan with: `certain`, and the user's `GitRepository/NAME`s.
    """

    def __init__(self, layout: RepositoryLayout, origin: str, settings: DiscoveryModel) -> None:
        self._urls_by_source = _index_git_repositories(
            obj
            for file, objects in layout.gitops_objects.items()
            if not is_skipped(file)
            for obj in objects
        )
        configured = [str(url) for url in _parse_urls((*settings.repo_aliases, origin))]
        base_objects = list(_list_unpinned_base_objects(layout))
        candidates = _find_candidates(layout, base_objects, configured, settings.allowed_sources)

        # `flux bootstrap` commits the source `flux-system` to the repository that it points to.
        self.certain = list(configured)
        for url, objects in candidates.items():
            is_bootstrapped = any(obj.source == FLUX_SYSTEM for obj in objects)
            if is_bootstrapped and not _matches(url, self.certain):
                self.certain.append(str(url))

        for bootstrap in _list_bootstraps(layout, base_objects):
            if _matches(bootstrap.url, self.certain):
                # Another cluster may have been bootstrapped before a rename.
                candidates = {
                    url: objects
                    for url, objects in candidates.items()
                    if bootstrap.allows(url) or any(map(_is_flux_root, objects))
                }

        if settings.app_list:
            candidates = {}

        # Two repositories often have the same layout. If `apps/web` is already deployed from a
        # certain alias, another URL with `apps/web` or `apps` most likely is another repository.
        local_objects = (obj for _, obj in base_objects if self._uses_alias(obj, self.certain))
        taken_paths = _find_paths(layout, local_objects) if candidates else set()
        taken_paths |= {parent for path in taken_paths for parent in list_parents(path)}
        self.assumed: list[str] = []
        for url, objects in candidates.items():
            is_known = _matches(url, self.certain + self.assumed)
            if not is_known and taken_paths.isdisjoint(_find_paths(layout, objects)):
                self.assumed.append(str(url))

        source_names = [name for name in settings.repo_aliases if name.startswith("GitRepository/")]
        self.setting = self.certain + source_names

    def may_use_this_repository(self, obj: GitOpsObject) -> bool:
        """Return False only if all of the object's URLs are known to be other repositories."""
        aliases = self.certain + self.assumed
        urls = [parse_url(text) for text in _list_source_urls(obj, self._urls_by_source)]
        return not urls or any(url is None or _matches(url, aliases) for url in urls)

    def _uses_alias(self, obj: GitOpsObject, aliases: Sequence[str]) -> bool:
        if obj.source == FLUX_SYSTEM:
            return True
        urls = _parse_urls(_list_source_urls(obj, self._urls_by_source))
        return any(_matches(url, aliases) for url in urls)


def _list_unpinned_base_objects(layout: RepositoryLayout) -> Iterator[_ObjectInFile]:
    """Yield the objects of the base revision, except those that name a tag or a commit."""
    for file, objects in layout.gitops_objects.items():
        if is_skipped(file):
            continue
        base_objects: Iterable[GitOpsObject] = objects
        if layout.files.has_changed(file):  # then `objects` mixes both revisions
            base_objects = find_gitops_objects(convert_json_documents(_read_base(layout, file)))
        yield from (_ObjectInFile(file, obj) for obj in base_objects if not obj.is_pinned)


def _list_bootstraps(
    layout: RepositoryLayout, base_objects: Sequence[_ObjectInFile]
) -> Iterator[_Bootstrap]:
    """Yield the URLs of Flux's own source, and of each Argo CD app of apps."""
    with_deployers = {parent for file in layout.gitops_objects for parent in list_parents(file)}
    urls_by_source = _index_git_repositories(obj for _, obj in base_objects)
    for file, obj in base_objects:
        is_flux_source = obj.kind == "GitRepository" and obj.name == FLUX_SYSTEM
        if obj.kind == "FluxInstance":
            texts = find_values("url", _read_base(layout, file))
        elif _is_flux_root(obj):
            texts = list(_list_source_urls(obj, urls_by_source))
        elif is_flux_source or not with_deployers.isdisjoint(map(join, obj.paths)):
            texts = list(obj.urls)
        else:
            continue
        for url in _parse_urls(texts):
            yield _Bootstrap(url, is_argo_cd=obj.kind.startswith("Application"))


def _is_flux_root(obj: GitOpsObject) -> bool:
    """Return whether it's the Kustomization of a whole cluster. Its source can have any name."""
    return obj.kind == "Kustomization" and obj.name == FLUX_SYSTEM


def _find_candidates(
    layout: RepositoryLayout,
    base_objects: Sequence[_ObjectInFile],
    aliases: Sequence[str],
    external_urls: Sequence[str],
) -> dict[Url, list[GitOpsObject]]:
    """Return the unknown URLs whose paths have manifests here, with the objects that use each."""

    @cache
    def list_urls_in_values(chart: str) -> list[str]:
        paths = layout.files.find(posixpath.join(chart, "values*.y*ml"))
        return [url for path in paths for url in find_values(_URL_KEYS, _read_base(layout, path))]

    base_urls_by_source = _index_git_repositories(obj for _, obj in base_objects)
    groups = defaultdict(list)
    for file, obj in base_objects:
        texts = _list_source_urls(obj, base_urls_by_source)
        # A template such as `{{ .Values.repoUrl }}` is read as `*`, so search the chart's values.
        chart = layout.find_chart(file)
        if chart is not None and any("*" in text for text in texts):
            texts = list_urls_in_values(chart)

        urls = _parse_urls(texts)
        if urls and not any(_matches(url, aliases) for url in urls):
            # An Application with several sources can also name a Helm repository.
            groups[max(urls, key=_rank_as_git)].append(_ObjectInFile(file, obj))

    candidates = {}
    for url, group in groups.items():
        if not _matches(url, external_urls) and _have_local_manifests(layout, group):
            candidates[url] = [obj for _, obj in group]
    return candidates


def _have_local_manifests(layout: RepositoryLayout, objects: Sequence[_ObjectInFile]) -> bool:
    """Return whether enough of the objects point to manifests that the base revision has."""
    base = layout.files.sides.base_or_head
    local_count = 0
    for file, obj in objects:
        paths = layout.find_deployed_paths(file, obj) - {""}  # every repository has a root
        names = (name for path in paths for name in layout.files.list_files(path))
        if any(name in base.files and name.endswith(MANIFEST_SUFFIXES) for name in names):
            local_count += 1
    return local_count >= _MIN_LOCAL_SHARE * len(objects)


def _find_paths(layout: RepositoryLayout, objects: Iterable[GitOpsObject]) -> set[str]:
    """Return the existing paths that the objects name, except for the repository root."""
    patterns = {pattern for obj in objects for pattern in obj.paths}
    return {path for pattern in patterns for path in layout.files.find(pattern)} - {""}


def _index_git_repositories(objects: Iterable[GitOpsObject]) -> dict[str, list[str]]:
    urls_by_name: dict[str, list[str]] = defaultdict(list)
    for obj in objects:
        if obj.kind == "GitRepository":
            urls_by_name[obj.name] += obj.urls
    return urls_by_name


def _list_source_urls(obj: GitOpsObject, urls_by_source: Mapping[str, list[str]]) -> Sequence[str]:
    """Return the URLs behind a Flux object's `sourceRef`, or an Argo CD object's `repoURL`s."""
    if obj.kind == "GitRepository":
        return ()  # it deploys nothing itself
    return urls_by_source.get(obj.source, ()) if obj.source else obj.urls


def _read_base(layout: RepositoryLayout, file: str) -> str:
    return layout.files.sides.base_or_head.read_text(file)


def _matches(url: Url, others: Iterable[str]) -> bool:
    """Compare repositories and not text, so that an SSH URL matches its HTTPS form."""
    return any(is_same_repository(url, other) for other in others)


def _parse_urls(texts: Iterable[str]) -> list[Url]:
    return [url for url in map(parse_url, texts) if url]


def parse_url(text: str) -> Url | None:
    """Return a URL without credentials, or None for a path, a template or invalid text."""
    url = None if "*" in text else parse_source_url(text)
    if url is None:
        return None
    user = url.user if url.scheme == "ssh" else ""
    return Url(url.scheme, url.host, url.path.partition("?")[0], port=url.port, user=user)


def _rank_as_git(url: Url) -> tuple[bool, bool]:
    """Rank `host/acme/fleet.git` over `host/acme/fleet`, and that over `host/charts`."""
    has_owner_and_name = "/" in url.repository and url.scheme != "oci"
    return url.scheme == "ssh" or url.path.endswith(".git"), has_owner_and_name
