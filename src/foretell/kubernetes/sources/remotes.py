"""Decide which of the URLs in a repository's files may be opened."""

import posixpath
import re
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from urllib.parse import parse_qsl

from foretell.errors import InvalidRequest, NotRenderable
from foretell.kubernetes.helm.config import ChartReference
from foretell.kubernetes.sources.config import DirectoryConfig
from foretell.kubernetes.sources.specs import GitPath, RemoteChart, RemoteFile
from foretell.model.diagnostic import make_suggestion
from foretell.model.evidence import RemoteVersion
from foretell.model.revision import is_pinned
from foretell.reasons import Reason
from foretell.system.tree import join_without_links
from foretell.text.urls import HTTP_SCHEMES, Url, parse_url_or_path, to_git_syntax

_NAME = r"\w[\w.-]*"
_REMOTE = re.compile(r"(?i)[\w+:]+://|git::|[\w-]+@[^/]+:|github\.com[:/]")
_INVALID_IN_QUERY = re.compile(r";|%(?![0-9a-fA-F]{2})")
_HOST_ALIASES = {
    "www.github.com": "github.com",
    "ssh.github.com": "github.com",
    "altssh.gitlab.com": "gitlab.com",
    "altssh.bitbucket.org": "bitbucket.org",
    "ssh.dev.azure.com": "dev.azure.com",
}
_BRANCH_SEGMENTS = frozenset({"main", "master", "HEAD", "heads", ".."})
"""URL segments that suggest a branch: `main/v1.2.3/app.yaml` is on `main`, not at a tag."""

Remote = GitPath | RemoteFile


def parse_remote(reference: str) -> Remote | None:
    """Parse a remote base or file of a kustomization. Return None for a local path.

    Source: kustomize's examples/remoteBuild.md. Raises NotRenderable for an invalid URL.
    """
    if not _REMOTE.match(reference):
        return None
    raw_url, _, query = reference.removeprefix("git::").partition("?")
    pairs = parse_qsl(query, keep_blank_values=True)
    parameters = dict(pairs)
    if "#" in reference or len(parameters) < len(pairs) or _INVALID_IN_QUERY.search(query):
        # Kustomize parses such URLs differently, and could deploy another revision or file.
        raise NotRenderable(
            "a URL has a `#`, or a repeated or invalid parameter. Remove that part of the URL"
        )
    if raw_url.lower().startswith(("github.com/", "github.com:")):
        raw_url = f"https://github.com/{raw_url[len('github.com/') :]}"
    url = _require_url(raw_url)
    if url.scheme in HTTP_SCHEMES and url.path.endswith((".yaml", ".yml", ".json")) and not query:
        return RemoteFile(str(url))
    path = _find_directory_in_url(url.path.lstrip("/"))
    revision = parameters.get("ref") or parameters.get("version", "")
    return GitPath(path or ".", raw_url.removesuffix(path).rstrip("/"), revision)


def _find_directory_in_url(path: str) -> str:
    """Return the subdirectory in the path of a git URL: after `//`, `.git/` or `OWNER/NAME`."""
    if "_git/" in path:  # Azure DevOps
        return path.partition("_git/")[2].partition("/")[2].lstrip("/")
    if "//" in path:
        return path.partition("//")[2]
    if ".git/" in f"{path}/":
        return path.partition(".git/")[2]
    return "/".join(path.split("/")[2:])


def _find_pin(source: Remote) -> str:
    """Return the commit or tag that the source is pinned to, or "". This is a guess."""
    if isinstance(source, GitPath):
        return source.revision if is_pinned(source.revision) else ""
    segments = _require_url(source.url).path.split("/")[:-1]
    pins = filter(is_pinned, segments if _BRANCH_SEGMENTS.isdisjoint(segments) else ())
    return next(pins, "")


def describe_remote(source: Remote, resolved: str) -> RemoteVersion:
    """Return the version of a fetched source. `resolved` counts if it isn't pinned."""
    url = str(_require_url(source.url))
    if pin := _find_pin(source):
        return RemoteVersion(url.replace(pin, "") if isinstance(source, RemoteFile) else url, pin)
    revision = source.revision if isinstance(source, GitPath) else ""
    return RemoteVersion(url, resolved, follows=revision or "(latest)")


def authorize_file(file: RemoteFile, config: DirectoryConfig, *, unlisted: bool) -> Url:
    """Return the URL to download. Raises NotRenderable if the config doesn't allow it."""
    if file.url not in config.allowed_sources and not (unlisted and _find_pin(file)):
        raise NotRenderable(
            f"it uses {file.url}. To download that, add it to allowedSources",
            Reason.NOT_ALLOWED,
            suggestion=make_suggestion(allowedSources=[file.url]),
        )
    return _require_url(file.url)


def choose_repository(
    location: GitPath, config: DirectoryConfig, *, unlisted: bool, root: Path
) -> str | None:
    """Return the URL to check out, or None if `location` is in the revision being planned.

    Raises NotRenderable for a repository that the config doesn't list. With `unlisted`, it
    can use an unlisted repository. But if that could be the planned one, whose checkout is `root`,
    it needs a commit or tag: a checkout of its branch would miss the planned changes.
    """
    if not location.url or location.archive:
        return location.url or None
    url = _require_url(location.url)
    planned_repo_urls = list_planned_urls(config)
    if any(is_same_repository(url, candidate) for candidate in planned_repo_urls):
        if not is_other_revision(location, config):
            return None
        if _find_pin(location):
            return to_git_syntax(planned_repo_urls[0])
        raise NotRenderable(
            f"it tracks {location.revision}. If you merge into that branch, set `branch` in the "
            "agent's config to its name",
            Reason.OTHER_REVISION,
            suggestion=make_suggestion(branch=location.revision.removeprefix("refs/heads/")),
        )
    for candidate in config.allowed_sources:
        if is_same_repository(url, candidate):
            return to_git_syntax(candidate)
    is_other = url.scheme in HTTP_SCHEMES and _is_other_repository(location, config, root)
    if unlisted and (_find_pin(location) or is_other):
        return to_git_syntax(location.url)
    key = "allowedSources" if _is_other_repository(location, config, root) else "repoAliases"
    raise NotRenderable(
        f"its files are in {url}. If that is the repository being planned, add the URL to "
        "repoAliases. Otherwise, add it to allowedSources",
        Reason.NOT_ALLOWED,
        suggestion=make_suggestion(**{key: [str(url)]}),
    )


def is_other_revision(location: GitPath, config: DirectoryConfig) -> bool:
    """Return whether a path is in the planned repository, but at another branch, tag or commit."""
    branches = (config.branch,) if config.branch else ("main", "master")
    if location.revision.removeprefix("refs/heads/") in ("", "HEAD", *branches):
        return False
    url = parse_source_url(location.url)
    return bool(url and any(is_same_repository(url, x) for x in list_planned_urls(config)))


def is_sibling_repository(location: Remote, config: DirectoryConfig) -> bool:
    """Return whether a path is on the planned repository's host, in one with another name.

    Other unlisted URLs may be mirrors or forks of the planned repository.
    """
    url = parse_source_url(location.url)
    planned = list(filter(None, map(parse_source_url, list_planned_urls(config))))
    if url is None or url.host not in {other.host for other in planned}:
        return False
    names = {posixpath.basename(other.repository) for other in planned}
    return posixpath.basename(url.repository) not in names


def may_be_mirror(location: GitPath, config: DirectoryConfig) -> bool:
    """Return whether a path is in a repository of the planned one's name, but on another host."""
    url = parse_source_url(location.url)
    if url is None:
        return False
    name = posixpath.basename(url.repository)
    planned = filter(None, map(parse_source_url, list_planned_urls(config)))
    return any(x.host != url.host and posixpath.basename(x.repository) == name for x in planned)


def is_named_after_repository(location: GitPath, config: DirectoryConfig) -> bool:
    """Return whether a path is in an artifact whose URL has the planned repository's name."""
    if location.archive is None:
        return False
    address = f"{location.archive.url}/{location.archive.name}".lower()
    planned = filter(None, map(parse_source_url, list_planned_urls(config)))
    return any(f"/{posixpath.basename(url.repository).lower()}" in address for url in planned)


def list_planned_urls(config: DirectoryConfig) -> list[str]:
    """Return the known and the assumed URLs of the planned repository."""
    return list(filter(None, (config.repo_url, *config.repo_aliases)))


def _is_other_repository(location: GitPath, config: DirectoryConfig, root: Path) -> bool:
    """Return whether the planned repository lacks the path. Every one has the top directory."""
    if not location.path.strip("./"):
        return is_sibling_repository(location, config)
    path = join_without_links(root, location.path)
    return bool(path and re.fullmatch(r"[\w./-]+", location.path) and not path.exists())


def is_same_repository(url: Url, other_url: str) -> bool:
    """Return whether both URLs point to the same repository, over any protocol."""
    other = parse_source_url(other_url)
    if other is None:
        return False
    url, other = _normalize_repository(url), _normalize_repository(other)
    # Compare ports only within one protocol: a server has different ports for SSH and HTTPS.
    is_same_protocol = (url.scheme in HTTP_SCHEMES) == (other.scheme in HTTP_SCHEMES)
    is_same_server = url.server == other.server if is_same_protocol else url.host == other.host
    return is_same_server and url.repository == other.repository


def _normalize_repository(url: Url) -> Url:
    """Return a URL for comparisons. Some forges have other hosts or paths for SSH."""
    host, path = _HOST_ALIASES.get(url.host), url.repository
    if "dev.azure.com" in (host, url.host):
        path = path.removeprefix("v3/").replace("/_git/", "/")
    elif url.scheme in HTTP_SCHEMES and path.count("/") == 2:
        path = path.removeprefix("scm/")  # Bitbucket Data Center
    return replace(url, path=path, host=host or url.host, port=None if host else url.port)


def to_chart_reference(chart: RemoteChart) -> ChartReference:
    """Return the chart with a parsed URL."""
    url = _require_url(chart.url)
    if url.scheme == "oci":
        return ChartReference(url.add_path(chart.name), "", chart.version, chart.choice)
    return ChartReference(url, chart.name, chart.version)


def authorize_chart(
    chart: ChartReference, config: DirectoryConfig, *, unlisted: bool
) -> ChartReference | None:
    """Return the chart with the URL and credentials from `allowedSources`, or None if unlisted.

    Raises NotRenderable if its repository isn't listed there, unless `unlisted` allows that.
    """
    url, name = chart.url, chart.chart
    if url.scheme == "oci" and re.fullmatch(f"(/{_NAME})+", url.path):
        path, _, name = url.path.rpartition("/")
        url = replace(url, path=path)
    elif url.scheme not in HTTP_SCHEMES or not re.fullmatch(_NAME, name):
        raise NotRenderable(f"{chart.name} isn't a chart in a chart repository or an OCI registry")
    for allowed in map(parse_url_or_path, config.allowed_sources):
        if isinstance(allowed, Url) and str(allowed).rstrip("/") == str(url).rstrip("/"):
            return replace(chart, url=allowed if chart.chart else allowed.add_path(name))
    if not unlisted:
        raise NotRenderable(
            f"a Foretell server pulls chart {name} only if you add {url} to allowedSources",
            Reason.NOT_ALLOWED,
        )
    return None


def parse_source_url(text: str) -> Url | None:
    """Parse the URL of a source, or return None. As in Argo CD, `git@HOST/PATH` is an SSH URL."""
    with suppress(InvalidRequest):
        url = parse_url_or_path(to_git_syntax(text))
        return url if isinstance(url, Url) else None
    return None


def _require_url(text: str) -> Url:
    if url := parse_source_url(text):
        return url
    raise NotRenderable("its source isn't the URL of a server")
