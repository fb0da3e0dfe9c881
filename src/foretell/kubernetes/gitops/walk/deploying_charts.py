"""Find the remote charts whose values point back to the planned repository.

Such a chart may create Flux or Argo CD objects that deploy this repository's files:

    values:
      git: {url: https://github.com/acme/shop, path: ./base}

So a plan has to render it, even if the change doesn't touch it. If the download fails, the objects
are unknown, and the paths in the values are the best evidence of what they would deploy.

`may_have_deploying_chart` searches the raw text of an unrendered directory for such a HelmRelease.
Once the walk has reached the release, `find_deploying_charts` inspects its parsed values.
"""

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from foretell.errors import ForetellError
from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.file_search import read_input
from foretell.kubernetes.flux.resolver import BOOTSTRAP_REPOSITORY
from foretell.kubernetes.inputs import TokenIndex
from foretell.kubernetes.sources.config import DirectoryConfig
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.remotes import (
    is_same_repository,
    list_planned_urls,
    parse_source_url,
)
from foretell.system.tree import join_without_links
from foretell.text.nested import get_field
from foretell.text.yaml import load_documents

_PATH_KEY = re.compile(r"(?i)(?:paths?|dirs?|director(?:y|ies)|folders?)\Z")
_SOURCE_KEY = re.compile(r"(?i)source|repo")
_HYPERLINK_KEYS = ("href", "homepage")
"""A URL under these keys is a link for people, as on a dashboard, and not a git source."""
_GIT_KEY = re.compile(r"(?i)git(?!hub|lab)|repo|source|sync|clone|remote")
_REVISION_KEY = re.compile(r"(?i)branch|revision|commit|\A(?:ref|tag)\Z")
_NEUTRAL_KEYS = ("url", "urls", "uri", "value")
"""These keys don't reveal the purpose of a URL, so it may be a git source."""
_ARGO_CD_CREDENTIALS = (("configs", "repositories"), ("configs", "credentialTemplates"))
"""Argo CD's own chart only turns the entries of these maps into Secrets."""
_CHART_METADATA = re.compile(r"(?:^|/)(?:Chart\.yaml\Z|templates/|crds/)")
_VALUES_KEY = re.compile(rb"""\bvalues(?:\.yaml)?["']?:""")  # `values:` or `"values.yaml":`
_SOURCE_NAME = re.compile(
    rb"""
    (?: name | repo\w{0,9} | source\w{0,9} )  # with a short suffix: `repository`, `sourceName`
    ["']? : [ ]*+ ["']?
    (?P<name> [\w.-]++ )                      # `fleet` in `repository: fleet`
    """,
    re.VERBOSE | re.IGNORECASE,
)
_URL_CHARACTERS = re.compile(rb"[\w.:/@~-]++")  # `git@github.com:acme/shop.git`
_MAX_FILE_BYTES = 1024**2


class _Field(NamedTuple):
    """A string in Helm values, with the keys that lead to it. A missing key is ""."""

    parents: tuple[str, ...]
    key: str
    text: str


class ChartValues(Frozen):
    """The inline values of a source with a remote chart, and the files that it reads."""

    inline: NoRepr[Sequence[Mapping[str, Any]]]
    files: frozenset[str]


class DeployingChart(Frozen):
    """A remote chart that may deploy the files in some directories, or any file."""

    directories: Sequence[str] = ()
    may_deploy_any_file: bool = False


class RepositoryNames(Frozen):
    """How values can refer to the planned repository: by a URL, or by a Flux GitRepository."""

    urls: NoRepr[Sequence[str]]
    git_repositories: Collection[str]

    def is_in_field(self, value: _Field) -> bool:
        """Return whether a field of the values names the repository."""
        if value.text not in self.git_repositories:
            return value.key not in _HYPERLINK_KEYS and self.is_url(value.text)

        # A name needs a fitting key, as in `sourceRef: {name: flux-system}`, because `flux-system`
        # is also a namespace.
        if "namespace" in value.key.lower():
            return False
        return any(map(_SOURCE_KEY.search, (*value.parents[-1:], value.key)))

    def is_url(self, text: str) -> bool:
        """Return whether a text is one of the URLs, with any scheme or without one."""
        if "/" not in text:
            return False
        url = parse_source_url(text if ":" in text else f"https://{text}")
        return url is not None and any(is_same_repository(url, planned) for planned in self.urls)

    def may_be_in(self, content: bytes) -> bool:
        """Return whether a file mentions the repository at all, without parsing it."""
        urls = filter(None, map(parse_source_url, self.urls))
        names = (*self.git_repositories, *(posixpath.basename(url.repository) for url in urls))
        text = content.decode(errors="replace").lower()
        return any(name.lower() in text for name in names)


def list_repository_names(
    config: DirectoryConfig, definitions: Iterable[RenderedObject]
) -> RepositoryNames:
    """Return the URLs of the planned repository, and the GitRepositories that may point to it."""
    planned_urls = list_planned_urls(config)

    names = {BOOTSTRAP_REPOSITORY}
    for candidate in definitions:
        if candidate.kind != "GitRepository":
            continue
        url = parse_source_url(str(get_field(candidate.value, "spec", "url") or ""))
        if url is None or any(is_same_repository(url, planned) for planned in planned_urls):
            names.add(candidate.name)
    return RepositoryNames(planned_urls, names)


def may_have_deploying_chart(repository: RepositoryNames, source: TokenIndex) -> bool:
    """Return whether a source may have a HelmRelease whose values name the repository."""
    if not source.mentions("HelmRelease"):
        return False
    names = source.extract(_find_names_in_values)
    return any(name in repository.git_repositories or repository.is_url(name) for name in names)


def _find_names_in_values(text: bytes) -> frozenset[str]:
    """Return the possible URLs and names of sources in inline values.

    The search starts at the key `values`, because a release names its own source before that.
    """
    names = set[bytes]()
    for document in text.split(b"\n---"):
        if values := _VALUES_KEY.search(document):
            names.update(_SOURCE_NAME.findall(document, values.end()))
            names.update(
                word for word in _URL_CHARACTERS.findall(document, values.end()) if b"/" in word
            )
    return frozenset(name.decode() for name in names)


def find_deploying_charts(
    root: Path, sources: Mapping[str, ChartValues], repository: RepositoryNames
) -> dict[str, DeployingChart]:
    """Return the charts whose values name the repository, by the key of their source."""
    values_files = {
        path for chart in sources.values() for path in chart.files if _may_be_values(path)
    }
    files_naming_repository = {
        path for path in values_files if _names_repository(root, path, repository)
    }

    deploying_charts = {}
    for key, chart in sources.items():
        fields = list(_list_fields(chart.inline))
        is_named_inline = any(map(repository.is_in_field, fields))
        if is_named_inline or chart.files & files_naming_repository:
            # The paths may be in another file than the repository's name.
            for path in chart.files & values_files:
                fields += _list_fields(_parse_values(read_input(root, path)))
            deploying_charts[key] = _estimate_deployed_files(root, fields, repository)
    return deploying_charts


def _may_be_values(path: str) -> bool:
    return path.endswith((".yaml", ".yml", ".json")) and not _CHART_METADATA.search(path)


def _names_repository(root: Path, path: str, repository: RepositoryNames) -> bool:
    content = read_input(root, path)
    if not repository.may_be_in(content):
        return False
    return any(map(repository.is_in_field, _list_fields(_parse_values(content))))


def _parse_values(content: str | bytes) -> list[dict[str, Any]]:
    """Return the maps in a YAML text. Manifests beside a kustomization's chart are left out."""
    if len(content) > _MAX_FILE_BYTES:
        return []
    with suppress(ForetellError):
        documents = (document.value for document in load_documents(content, source="values"))
        maps = (document for document in documents if isinstance(document, dict))
        return [values for values in maps if not ("kind" in values and "metadata" in values)]
    return []


def _list_fields(value: object, parents: tuple[str, ...] = (), key: str = "") -> Iterator[_Field]:
    if isinstance(value, Mapping):
        for child_key, child in value.items():
            yield from _list_fields(child, (*parents, key), str(child_key))
    elif isinstance(value, list | tuple):
        for child in value:
            yield from _list_fields(child, parents, key)
    elif isinstance(value, str) and (*parents[-1:], key) == ("helm", "values"):
        yield from _list_fields(_parse_values(value))  # Argo CD also accepts values as text
    elif isinstance(value, str):
        yield _Field(parents, key, value)


def _has_git_source(fields: Sequence[_Field], repository: RepositoryNames) -> bool:
    """Return whether the values may name the repository in order to check out its files.

    That is so for `{gitUrl: URL}` and `{fleet: URL, branch: main}`, but not for `{helpUrl: URL}`.
    """
    checkouts = {
        parents for parents, key, _ in fields if _PATH_KEY.search(key) or _REVISION_KEY.search(key)
    }
    for parents, key, _ in filter(repository.is_in_field, fields):
        if parents in checkouts:
            return True
        may_be_source = key.lower() in _NEUTRAL_KEYS or any(map(_GIT_KEY.search, (*parents, key)))
        if may_be_source and parents[-3:-1] not in _ARGO_CD_CREDENTIALS:
            return True
    return False


def _estimate_deployed_files(
    root: Path, fields: Sequence[_Field], repository: RepositoryNames
) -> DeployingChart:
    """Limit a chart to the existing directories that its values name.

    At least one must be under a key such as `path`, because another match may be a coincidence:

        {path: apps/web}                     may deploy apps/web
        {path: apps/web, extra: apps/db}     may deploy apps/db and apps/web
        {image: apps/web}                    may deploy any file

    With neither a directory nor a git source, the chart is rendered, but its failure hides nothing.
    """
    directories = set()
    has_path_field = False
    for _, key, text in fields:
        is_path_field = bool(text and _PATH_KEY.search(key))
        if not is_path_field and "/" not in text:
            continue
        if text.startswith("/"):
            continue  # an absolute path belongs to a URL or to a container

        name = posixpath.normpath(text.partition("*")[0] or ".")  # `apps/*/prod` -> `apps`
        if name == ".":
            return DeployingChart(may_deploy_any_file=True)
        path = join_without_links(root, name)
        if path and path.is_dir():
            directories.add(name)
            has_path_field |= is_path_field
    if not (directories or _has_git_source(fields, repository)):
        return DeployingChart()
    if not has_path_field:
        return DeployingChart(may_deploy_any_file=True)
    return DeployingChart(sorted(directories))
