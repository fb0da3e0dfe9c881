"""Run git safely on repositories and URLs that may come from a pull request.

`run_git` is the entry point. It ensures that:

- Git ignores the system's and the user's configuration, and runs no hooks or file system monitors.
  A repository's own `.git/config` is still read, with `_SAFE_CONFIG` taking precedence.
- Git has no network access without a `Remote`. With one, it reaches only allowed servers.
- Credentials are passed in environment variables, and never in arguments or files.
- Time, memory, output and the size of a fetch are limited.
"""

import base64
import os
import re
import shlex
from collections.abc import Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Final

from foretell.errors import AgentRejected, AgentUnavailable, InvalidRequest, Unavailable
from foretell.frozen import Frozen, replace
from foretell.prose import Text
from foretell.system.isolation.process import (
    CompletedProcess,
    Killed,
    Limits,
    ProcessError,
    TimedOut,
    run,
)
from foretell.system.net.allowed_servers import Network
from foretell.system.net.tls import find_bundle
from foretell.system.output import tail
from foretell.system.tool_log import explain_tools
from foretell.text.urls import HTTP_SCHEMES, Url

LIMITS: Final = Limits(
    timeout=timedelta(minutes=5),
    memory_bytes=2 * 1024**3,
    output_bytes=64 * 1024**2,
    network=True,
)
MAX_FETCH_BYTES: Final = 2 * 1024**3
_SAFE_ENVIRONMENT: Final = {
    "GIT_TERMINAL_PROMPT": "0",
    "GIT_CONFIG_NOSYSTEM": "1",
    "GIT_CONFIG_GLOBAL": "/dev/null",
    "GIT_ALLOW_PROTOCOL": "file:git:http:https:ssh",
    "GIT_SSH_COMMAND": "ssh -oBatchMode=yes",
    "GIT_OPTIONAL_LOCKS": "0",
    "GIT_NO_REPLACE_OBJECTS": "1",
    "LC_ALL": "C",
}
_SAFE_CONFIG: Final = {
    "protocol.ext.allow": "never",
    "core.hooksPath": "/dev/null",
    "core.fsmonitor": "false",
    "core.attributesFile": "/dev/null",
    "safe.directory": "*",
    "fetch.unpackLimit": "1",  # one file for each fetch, so that its size can be limited
    "gc.auto": "0",
    "maintenance.auto": "false",
    "submodule.recurse": "false",
    "advice.detachedHead": "false",
}
_CONFIG_LOCATIONS: Final = ("HOME", "XDG_CONFIG_HOME", "GIT_CONFIG_GLOBAL")
REMOTE: Final = "foretell"
"""The name by which git arguments refer to the `Remote`, as in `fetch foretell`."""
_PROXY_REFUSAL: Final = re.compile(
    r"CONNECT tunnel failed, response 40[137]|code 40[137] from proxy"
)
_PERMANENT_ERRORS: Final = (
    "authentication failed",
    "could not read username",
    "could not read password",
    "permission denied",
    "returned error: 30",  # any redirect that wasn't followed
    "returned error: 401",
    "returned error: 403",
    "returned error: 404",
    "repository not found",
    "/' not found",  # HTTP status 404: `repository 'https://host/typo/' not found`
    "does not appear to be a git repository",
    "host key verification failed",
    "not allowed",
    "unable to find remote helper",
)
"""Parts of git's messages for errors that a retry doesn't fix."""


async def run_git(
    *arguments: str,
    remote: Remote | None = None,
    env: Mapping[str, str],
    timeout: timedelta | None = None,
    stdin: bytes | None = None,
    umask: int | None = None,
) -> CompletedProcess:
    """Run git and return the result, whatever its exit status.

    Raises AgentUnavailable for a timeout or an unknown host. Raises AgentRejected if git exceeds
    its memory or output limit, git isn't installed, or the server isn't allowed.
    """
    config = _SAFE_CONFIG | (remote.make_config() if remote else {})
    limits = replace(
        LIMITS, timeout=timeout or LIMITS.timeout, network=remote is not None, umask=umask
    )
    if "fetch" in arguments:
        limits = replace(limits, file_bytes=MAX_FETCH_BYTES)

    # Local commands must not fetch: a partial clone could run a command named in its git config.
    protocol_env = {} if remote else {"GIT_ALLOW_PROTOCOL": "none"}
    git_env = {**_SAFE_ENVIRONMENT, **protocol_env, **_make_config_env(config), **env}

    run_process = remote.run if remote else run
    hint = remote.network.describe_unused_proxy(remote.url) if remote else ""
    try:
        with explain_tools("to fetch a repository" if remote else "to read the revisions"):
            return await run_process(["git", *arguments], limits=limits, env=git_env, stdin=stdin)
    except TimedOut as error:
        raise AgentUnavailable(error.message + hint, reason="timeout") from error
    except Killed:
        raise  # unchanged, instead of being converted below
    except Unavailable as error:
        raise AgentUnavailable(error.message.removesuffix(hint) + hint) from error
    except (ProcessError, InvalidRequest) as error:
        raise AgentRejected(error.text) from error


async def find_global_ignore_file(directory: Path) -> str:
    """Return the user's `core.excludesFile` for a repository. `run_git` doesn't know that file."""
    env = {name: os.environ[name] for name in _CONFIG_LOCATIONS if name in os.environ}
    default = f"{env.get('XDG_CONFIG_HOME') or os.path.expanduser('~/.config')}/git/ignore"
    query = ("config", "--type=path", "--default", default, "core.excludesFile")
    completed = await run(
        ["git", "-C", str(directory), *query], limits=replace(LIMITS, network=False), env=env
    )
    return os.fsdecode(completed.stdout).removesuffix("\n")


class Remote(Frozen):
    """A repository by URL, and the network that git may use to reach it."""

    url: Url
    network: Network

    def make_config(self) -> dict[str, str]:
        """Return the configuration that makes git use this repository as `REMOTE`.

        Credentials in an http(s) URL are sent as a header. In that case redirects are disabled,
        because git would send the header to the new server too.
        """
        config = {f"remote.{REMOTE}.url": str(self.url)}
        if self.url.scheme in HTTP_SCHEMES and (self.url.user or self.url.password):
            credentials = base64.b64encode(f"{self.url.user}:{self.url.password}".encode()).decode()
            config[f"http.{self.url}.extraHeader"] = f"Authorization: Basic {credentials}"
            config["http.followRedirects"] = "false"
        return config

    async def run(
        self, argv: Sequence[str], *, limits: Limits, env: Mapping[str, str], stdin: bytes | None
    ) -> CompletedProcess:
        """Run git, and let it connect only to allowed servers.

        Raises InvalidRequest if it needs any other server.
        """
        if ca_file := os.getenv("GIT_SSL_CAINFO") or os.getenv("SSL_CERT_FILE"):
            env = {**env, "GIT_SSL_CAINFO": ca_file, "GIT_PROXY_SSL_CAINFO": ca_file}
        if ca_directory := os.getenv("SSL_CERT_DIR", "").partition(os.pathsep)[0]:
            # Debian's git reads the system's CAs from the directory that this one replaces.
            env = {"GIT_SSL_CAINFO": find_bundle(), "GIT_SSL_CAPATH": ca_directory, **env}

        scheme = self.url.scheme
        is_restricted = self.network.is_restricted
        proxy = await self.network.choose_proxy(self.url)
        if proxy:
            # Behind the user's proxy, we can't check the address that a redirect leads to.
            flags = ("-c", "http.followRedirects=false") if is_restricted else ()
            env = {**env, f"{scheme}_proxy": proxy.url}
            return await run([argv[0], *flags, *argv[1:]], limits=limits, env=env, stdin=stdin)

        if scheme in HTTP_SCHEMES or not is_restricted:
            # On a restricted network, this sends each connection through a proxy that checks it.
            return await self.network.run(
                argv, tunnels=scheme == "https", limits=limits, env=env, stdin=stdin
            )

        if scheme != "ssh":
            raise InvalidRequest(f"{self.url}: use https or ssh, because {scheme} isn't encrypted")
        return await run(argv, limits=limits, env=await self._pin_ssh_address(env), stdin=stdin)

    async def _pin_ssh_address(self, env: Mapping[str, str]) -> Mapping[str, str]:
        """Check the host's IP address, and return `env` with ssh pinned to that address.

        ssh doesn't use our SOCKS proxy, and a second DNS lookup could return another address.
        """
        host = self.url.host
        # Don't resolve a host that is allowed by name: it may be an alias in ~/.ssh/config.
        if self.network.allows_by_name(host):
            return env

        address = await self.network.resolve(host)
        known_hosts_name = host if self.url.port in (None, 22) else f"[{host}]:{self.url.port}"
        options = f" -oHostName={address} -oHostKeyAlias={shlex.quote(known_hosts_name)}"
        return {**env, "GIT_SSH_COMMAND": env["GIT_SSH_COMMAND"] + options}


def _make_config_env(config: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that pass a configuration to git (git-config, "GIT_CONFIG_COUNT")."""
    env = {"GIT_CONFIG_COUNT": str(len(config))}
    for number, (key, value) in enumerate(config.items()):
        env |= {f"GIT_CONFIG_KEY_{number}": key, f"GIT_CONFIG_VALUE_{number}": value}
    return env


def make_remote_error(
    repository: Url, completed: CompletedProcess
) -> AgentRejected | AgentUnavailable:
    """Return the error for a failed call to a remote: AgentRejected if a retry can't help."""
    details = tail(completed.stderr)
    message = f"git could not read {repository}: {details or 'no reason given'}"
    if _PROXY_REFUSAL.search(details):
        return AgentRejected(Text.of(message).advise(t"Check the proxy's credentials and rules"))
    if any(part in details.lower() for part in _PERMANENT_ERRORS):
        return AgentRejected(Text.of(message).advise(t"Check the URL and the credentials"))
    return AgentUnavailable(message)


def decode_lines(output: bytes) -> list[str]:
    """Split git's output. `str.splitlines` would also split at U+2028, which a name can contain."""
    return [line.decode(errors="replace") for line in output.splitlines()]


def parse_refs(output: bytes) -> dict[str, str]:
    """Return the commit of each reference that `git ls-remote` printed."""
    lines = [line.split("\t") for line in decode_lines(output)]
    refs = {name: sha for sha, name in lines}
    # An annotated tag has a second line, `NAME^{}`, with its commit.
    return {
        name: refs.get(name + "^{}", sha) for name, sha in refs.items() if not name.endswith("^{}")
    }


def list_candidate_refs(revision: str) -> Sequence[str]:
    """Return the references that `revision` may name, in the order of gitrevisions(7)."""
    return (revision, f"refs/{revision}", f"refs/tags/{revision}", f"refs/heads/{revision}")


_NO_ATTRIBUTES: Final = "* -text !eol !filter !ident !working-tree-encoding\n"
"""Overrides each `.gitattributes`, so that files are checked out as they were committed."""


def make_repository_with_alternates(git_dir: Path, objects_dir: Path, sha: str) -> None:
    """Make an empty bare repository that reads its git objects from `objects_dir`.

    Writing the files of gitrepository-layout(5) directly is faster than running `git init`.

    Args:
        sha: Any full commit id in `objects_dir`. Its length identifies the hash algorithm.
    """
    (git_dir / "objects" / "info").mkdir(parents=True)
    (git_dir / "refs").mkdir()
    (git_dir / "info").mkdir()
    (git_dir / "info" / "attributes").write_text(_NO_ATTRIBUTES)
    (git_dir / "HEAD").write_text("ref: refs/heads/main\n")
    (git_dir / "objects" / "info" / "alternates").write_bytes(
        os.fsencode(objects_dir.resolve()) + b"\n"
    )

    if len(sha) == 64:  # a SHA-256 commit id
        (git_dir / "config").write_text(
            "[core]\nrepositoryformatversion = 1\n[extensions]\nobjectFormat = sha256\n"
        )
