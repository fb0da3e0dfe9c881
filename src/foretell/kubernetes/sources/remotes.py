"""Parse and compare the URLs of remote repositories, files and charts.

Flux and Argo CD objects name their repository by URL, even if it's the *planned repository*, the
one with the pull request. Its files must come from the local checkout, so it has to be recognized
in every spelling, such as `git@github.com:shop/deploy.git` and `https://github.com/shop/deploy`.

`allowed_sources.py` decides which URLs may be fetched.
"""

import posixpath
import re
from contextlib import suppress
from urllib.parse import parse_qsl

from foretell.errors import InvalidRequest, NotRenderable
from foretell.frozen import replace
from foretell.kubernetes.helm.config import ChartReference
from foretell.kubernetes.sources.settings import SourceAccess
from foretell.kubernetes.sources.specs import GitPath, RemoteChart, RemoteFile
from foretell.model.inputs.revision import is_pinned
from foretell.model.results.round_facts import RemoteVersion
from foretell.prose import compose
from foretell.text.urls import HTTP_SCHEMES, Url, parse_url_or_path, to_git_syntax

_REMOTE = re.compile(r"(?i)[\w+:]+://|git::|[\w-]+@[^/]+:|github\.com[:/]")
"""The start of a remote reference: `https://`, `git::`, `git@host:` or `github.com/`."""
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

    Mirrors `parsePathParts` and `parseQuery` in api/internal/git/repospec.go (Kustomize 5.8.1).
    Raises NotRenderable for an invalid URL.

    >>> base = parse_remote("github.com/shop/deploy//apps/web?ref=v1.2.3")
    >>> base.url, base.path, base.revision
    ('https://github.com/shop/deploy', 'apps/web', 'v1.2.3')
    """
    if not _REMOTE.match(reference):
        return None

    raw_url, _, query = reference.removeprefix("git::").partition("?")
    pairs = parse_qsl(query, keep_blank_values=True)
    parameters = dict(pairs)
    repeats_parameter = len(parameters) < len(pairs)
    if "#" in reference or repeats_parameter or _INVALID_IN_QUERY.search(query):
        # Kustomize parses such URLs differently, and could deploy another revision or file.
        raise NotRenderable(
            compose(t"a URL has a `#`, or a repeated or invalid parameter").advise(
                t"Remove that part of the URL"
            )
        )

    if raw_url.lower().startswith(("github.com/", "github.com:")):
        raw_url = f"https://github.com/{raw_url[len('github.com/') :]}"
    url = require_url(raw_url)
    if url.scheme in HTTP_SCHEMES and url.path.endswith((".yaml", ".yml", ".json")) and not query:
        return RemoteFile(str(url))

    path = _find_directory_in_url(url.path.lstrip("/"))
    revision = parameters.get("ref") or parameters.get("version", "")
    return GitPath(path or ".", raw_url.removesuffix(path).rstrip("/"), revision)


def parse_remote_file(reference: str) -> RemoteFile | None:
    """Parse a URL in a field that takes no directory, so that its extension doesn't matter."""
    remote = parse_remote(reference)
    if reference.startswith(("http://", "https://")) and "?" not in reference:
        return RemoteFile(str(require_url(reference)))
    return remote if isinstance(remote, RemoteFile) else None


def _find_directory_in_url(path: str) -> str:
    """Return the subdirectory in the path of a git URL: after `//`, `.git` or `OWNER/NAME`."""
    if "_git/" in path:  # Azure DevOps: `shop/project/_git/deploy/apps`
        _project, _, rest = path.partition("_git/")
        _repository, _, directory = rest.partition("/")
        return directory.lstrip("/")
    if "//" in path:  # `shop/deploy//apps`
        _repository, _, directory = path.partition("//")
        return directory
    if ".git" in path:  # `shop/deploy.git/apps`, and even `shop/deploy.gitapps`
        _repository, _, directory = path.partition(".git")
        return directory.removeprefix("/")
    return "/".join(path.split("/")[2:])


def find_pin(source: Remote) -> str | None:
    """Guess the commit or tag that a source is pinned to.

    >>> find_pin(RemoteFile("https://example.com/releases/v1.2.3/install.yaml"))
    'v1.2.3'
    """
    if isinstance(source, GitPath):
        return source.revision if is_pinned(source.revision) and not source.is_range else None

    directories = require_url(source.url).path.split("/")[:-1]
    if _BRANCH_SEGMENTS.intersection(directories):
        return None
    return next(filter(is_pinned, directories), None)


def describe_remote(source: Remote, resolved: str) -> RemoteVersion:
    """Return the name and version of a fetched source, for the report.

    The version is the source's pin, or else `resolved`: the commit or digest that was fetched.
    """
    url = str(require_url(source.url))
    if pin := find_pin(source):
        # Without the pin, two versions of a file have the same name.
        return RemoteVersion(url.replace(pin, "") if isinstance(source, RemoteFile) else url, pin)
    revision = source.revision if isinstance(source, GitPath) else ""
    return RemoteVersion(url, resolved, follows=revision or "(latest)")


def is_other_revision(location: GitPath, access: SourceAccess) -> bool:
    """Return whether a path is in the planned repository, but at another branch, tag or commit."""
    branches = (access.branch,) if access.branch else ("main", "master")
    if location.revision.removeprefix("refs/heads/") in ("", "HEAD", *branches):
        return False
    url = parse_source_url(location.url)
    if url is None:
        return False
    return any(is_same_repository(url, planned) for planned in access.planned_urls)


def is_sibling_repository(location: Remote, access: SourceAccess) -> bool:
    """Return whether a repository has the planned repository's host, but another name.

    If github.com/shop/deploy is planned, github.com/shop/charts is a sibling. A URL on another
    host may be a mirror, and one with the same name may be a fork.
    """
    url = parse_source_url(location.url)
    planned = _parse_planned_urls(access)
    if url is None or url.host not in {other.host for other in planned}:
        return False
    names = {_repository_name(other) for other in planned}
    return _repository_name(url) not in names


def may_be_mirror(location: GitPath, access: SourceAccess) -> bool:
    """Return whether a repository has the planned repository's name, but another host."""
    url = parse_source_url(location.url)
    if url is None:
        return False
    name = _repository_name(url)
    planned = _parse_planned_urls(access)
    return any(other.host != url.host and _repository_name(other) == name for other in planned)


def is_named_after_repository(location: GitPath, access: SourceAccess) -> bool:
    """Return whether an OCI artifact's URL suggests that it's built from the planned repository.

    An example is oci://ghcr.io/shop/deploy-manifests, if github.com/shop/deploy is planned.
    """
    if location.archive is None:
        return False
    address = f"{location.archive.url}/{location.archive.name}".lower()
    planned = _parse_planned_urls(access)
    return any(f"/{_repository_name(url).lower()}" in address for url in planned)


def _parse_planned_urls(access: SourceAccess) -> list[Url]:
    return list(filter(None, map(parse_source_url, access.planned_urls)))


def _repository_name(url: Url) -> str:
    return posixpath.basename(url.repository)


def is_same_repository(url: Url, other_url: str) -> bool:
    """Return whether both URLs point to the same repository, over any protocol."""
    other = parse_source_url(other_url)
    if other is None:
        return False
    url = _normalize_repository(url)
    other = _normalize_repository(other)

    # Compare ports only within one protocol: a server has different ports for SSH and HTTPS.
    is_same_protocol = (url.scheme in HTTP_SCHEMES) == (other.scheme in HTTP_SCHEMES)
    is_same_server = url.server == other.server if is_same_protocol else url.host == other.host
    return is_same_server and url.repository == other.repository


def _normalize_repository(url: Url) -> Url:
    """Remove the differences in host and path between a repository's SSH and HTTPS URLs."""
    path = url.repository
    if url.host in _HOST_ALIASES:
        url = replace(url, host=_HOST_ALIASES[url.host], port=None)

    if url.host == "dev.azure.com":  # SSH: v3/ORG/PROJECT/NAME, HTTPS: ORG/PROJECT/_git/NAME
        path = path.removeprefix("v3/").replace("/_git/", "/")
    elif url.scheme in HTTP_SCHEMES and path.count("/") == 2:
        path = path.removeprefix("scm/")  # Bitbucket Data Center: scm/PROJECT/NAME
    return replace(url, path=path)


def to_chart_reference(chart: RemoteChart) -> ChartReference:
    """Return the chart with a parsed URL."""
    url = require_url(chart.url)
    if url.scheme == "oci":  # the name is part of the URL
        return ChartReference(
            url.add_path(chart.name), chart="", version=chart.version, choice=chart.choice
        )
    return ChartReference(url, chart.name, chart.version)


def parse_source_url(text: str) -> Url | None:
    """Parse the URL of a source, or return None.

    `git@HOST/PATH` is an SSH URL, as in `IsSSHURL` in util/git/git.go (Argo CD 3.5.13).
    """
    with suppress(InvalidRequest):
        url = parse_url_or_path(to_git_syntax(text))
        return url if isinstance(url, Url) else None
    return None


def require_url(text: str) -> Url:
    """Parse the URL of a source. Raises NotRenderable if it's invalid or a local path."""
    if url := parse_source_url(text):
        return url
    raise NotRenderable("the source's URL is invalid, or is a local path")
