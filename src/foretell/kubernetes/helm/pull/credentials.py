"""Find the credentials that helm has on this machine.

Sources: Helm's docs, "Helm" (environment variables), and Docker's docs, "docker login".
"""

import base64
import json
import os
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected, InvalidRequest
from foretell.system.network import TlsFiles
from foretell.system.process import Limits, ProcessError, run
from foretell.system.tree import join_without_links, list_entries
from foretell.text.nested import get_map, get_maps
from foretell.text.urls import Url, parse_url
from foretell.text.yaml import load_documents

DOCKER_HUB = ("registry-1.docker.io", "docker.io", "index.docker.io")
"""The names of one registry. Only the first one serves its API."""
_DOCKER_HUB_KEY = "https://index.docker.io/v1/"
_TOKEN_USER = "00000000-0000-0000-0000-000000000000"
"""With this user, Azure's registries take an identity token as the password."""
_HELPER_LIMITS = Limits(timedelta(seconds=30), 1024**3, 1024**2, network=True)
_SOURCE_FILE = re.compile(r".*\.(?:ya?ml|json|gotmpl|jsonnet|libsonnet)")
_SOURCE_URL = re.compile(
    rb"""(?:(oci://|https?://)|\b(?:repoURL|url)["']?: *+["']?+(?!\w++://))([\w.:/~+-]++)"""
    rb"""(["']?+(?:[ \t]*+(?:[\r\n#,\]})]|\Z)|[?@]|\\n))?"""
)
"""Matches a scheme, the rest of a URL, and what ends it. Without an end, a variable may follow, as
in `oci://HOST/$TEAM`, and the start would seem to name the whole registry."""
_CI_FILE = re.compile(r"(?:^|/)\.(?:git(?:hub|lab|ea)|forgejo|circleci|buildkite|woodpecker)\b")
"""A workflow names registries to log in or to push, and deploys no chart that a plan pulls."""


@dataclass(frozen=True, slots=True)
class Credentials:
    """What a server needs to let Foretell in."""

    user: str = field(default="", repr=False)
    password: str = field(default="", repr=False)
    tls: TlsFiles = field(default_factory=TlsFiles)

    @property
    def authorization(self) -> str:
        """The header for basic authentication, or ""."""
        encoded = base64.b64encode(f"{self.user}:{self.password}".encode()).decode()
        return f"Basic {encoded}" if self.user or self.password else ""


def find_repository_credentials(url: Url) -> Credentials | None:
    """Return what `helm repo add` has saved for a chart repository."""
    path = _locate("HELM_REPOSITORY_CONFIG", "repositories.yaml")
    for entry in get_maps(_read_config(path), "repositories"):
        with suppress(InvalidRequest):  # the URL of a plug-in, such as s3://
            saved = parse_url(str(entry.get("url")))
            if str(saved).rstrip("/") == str(url).rstrip("/"):
                user, password, *files = (
                    str(entry.get(key) or "")
                    for key in ("username", "password", "caFile", "certFile", "keyFile")
                )
                is_insecure = entry.get("insecure_skip_tls_verify") is True
                tls = TlsFiles(files[0], files[1], files[2], is_insecure)
                return Credentials(user or saved.user, password or saved.password, tls=tls)
    return None


async def find_registry_credentials(server: str) -> Credentials | None:
    """Return the credentials of `helm registry login`, or else of Docker. May run a helper."""
    docker = Path(os.getenv("DOCKER_CONFIG") or Path.home() / ".docker") / "config.json"
    names = (_DOCKER_HUB_KEY, *DOCKER_HUB) if server in DOCKER_HUB else (server,)
    for path in (_locate("HELM_REGISTRY_CONFIG", "registry/config.json"), docker):
        config = _read_config(path)
        helper = get_map(config, "credHelpers").get(names[0]) or config.get("credsStore")
        if helper and (credentials := await _ask_helper(str(helper), names[0])):
            return credentials
        for key in get_map(config, "auths"):
            entry = get_map(config, "auths", key)
            if key.rpartition("://")[2].partition("/")[0] in names and entry:
                return _read_entry(entry, path)
    return None


def list_named_sources(root: Path) -> frozenset[str]:
    """Return the URLs in a checkout's manifests. For Argo CD and helmfile, oci:// is optional."""

    def read_files() -> Iterator[bytes]:
        for name in filter(_SOURCE_FILE.fullmatch, list_entries(root, "")):
            path = join_without_links(root, name)
            if path and path.is_file() and not _CI_FILE.search(name):
                yield path.read_bytes()

    urls = set()
    for content in read_files():
        for match in _SOURCE_URL.finditer(content):
            scheme, rest, end = match.groups()
            if end is not None:
                urls.add(((scheme or b"oci://") + rest).decode().rstrip("/"))
    return frozenset(urls)


def _locate(variable: str, name: str) -> Path:
    default = Path.home() / ("Library/Preferences" if sys.platform == "darwin" else ".config")
    directory = (
        os.getenv("HELM_CONFIG_HOME") or Path(os.getenv("XDG_CONFIG_HOME") or default) / "helm"
    )
    return Path(os.getenv(variable) or Path(directory, name))


def _read_config(path: Path) -> dict[str, Any]:
    try:
        content = path.read_bytes()
        if content.lstrip().startswith(b"{"):
            return get_map(json.loads(content))
        return next((get_map(item.value) for item in load_documents(content, source="")), {})
    except OSError:
        return {}
    except (ValueError, InvalidRequest):  # their messages could quote a password
        raise AgentRejected(
            f"cannot read the credentials in {path}: correct or delete it"
        ) from None


def _read_entry(entry: dict[str, Any], path: Path) -> Credentials:
    try:
        user, _, password = base64.b64decode(str(entry.get("auth", ""))).decode().partition(":")
    except ValueError:
        raise AgentRejected(f"the credentials in {path} aren't base64: log in again") from None
    password = password or str(entry.get("password") or entry.get("identitytoken") or "")
    return Credentials(user or str(entry.get("username", "")), password)


async def _ask_helper(helper: str, server: str) -> Credentials | None:
    """Return None if the helper has no credentials, or fails: the chart may be public."""
    with suppress(ProcessError, ValueError, KeyError, TypeError):
        argv = [f"docker-credential-{helper}", "get"]
        completed = await run(argv, limits=_HELPER_LIMITS, env=os.environ, stdin=server.encode())
        answer = json.loads(completed.stdout)
        user, secret = str(answer["Username"]), str(answer["Secret"])
        if secret:
            return Credentials(_TOKEN_USER if user == "<token>" else user, secret)
    return None
