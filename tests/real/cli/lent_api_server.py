"""Lend one API server to consecutive `foretell` processes, each of which would start its own.

A file describes the server. A process removes that file while it uses the server, and puts it back
only if the server is still reusable. Without the file, a process starts its own server.
"""

import itertools
import json
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

from foretell.system import api_server
from foretell.system.api_server import ApiServer, _serve
from foretell.system.net.allowed_servers import UNRESTRICTED
from tests.support.paths import ROOT

_COMMAND = """\
#!{python}
import sys

sys.path.append({root!r})
from {module} import run_foretell

run_foretell({description!r})
"""


def lend(server: ApiServer, directory: Path) -> Path:
    """Return a `foretell` command that validates with the server."""
    description, command = directory / "server.json", directory / "foretell"
    _describe(server, description)
    command.write_text(
        _COMMAND.format(
            python=sys.executable, root=str(ROOT), module=__name__, description=str(description)
        )
    )
    command.chmod(0o700)
    return command


def run_foretell(description: str) -> None:
    from foretell.cli.app import main

    api_server._serve = partial(_borrow, Path(description))
    main()


def _describe(server: ApiServer, description: Path) -> None:
    fields = {
        "url": f"https://{server.http.host}",
        "headers": dict(server.http._options.headers),
        "ca_file": server.http._options.ca_file,
        "version": server.version,
        "api_versions": server.api_versions,
        "pids": server.pids,
        "number": next(server.numbers),
        "marker_name": server.marker_name,
        "crds": server.crds,
    }
    description.write_text(json.dumps(fields, default=str))


@asynccontextmanager
async def _borrow(
    description: Path, tool: Path, etcd: Path, options: Sequence[str]
) -> AsyncIterator[ApiServer]:
    from foretell.system.net.http import HttpClient, HttpOptions, RetryPolicy  # slow to import

    if not description.exists():
        async with _serve(tool, etcd, options) as own:
            yield own
        return

    fields = json.loads(description.read_text())
    description.unlink()
    http_options = HttpOptions(
        headers=fields["headers"],
        ca_file=fields["ca_file"],
        retry_policy=RetryPolicy(attempts=1, read_timeout=api_server._LIMITS.timeout),
        network=UNRESTRICTED,
    )
    async with HttpClient(fields["url"], http_options) as http:
        server = ApiServer(
            version=fields["version"],
            api_versions=fields["api_versions"],
            http=http,
            pids=fields["pids"],
            numbers=itertools.count(fields["number"]),
            marker_name=fields["marker_name"],
            crds=fields["crds"],
        )
        yield server
        if server.is_reusable:
            _describe(server, description)
