"""Serve a stand-in for GitHub, HCP Terraform or Argo CD on this machine, without an account.

    .venv/bin/python -m tests.support.services github --port 9101

It prints the settings that Foretell needs to connect to it.
"""

import argparse
import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from typing import Any, Final

from foretell.errors import ForetellError
from foretell.system.clock import SystemClock
from foretell.system.net.http_server import serve_app
from tests.support.services.argocd import ADMIN, Chart, FakeArgoCD, RenderInputs, make_application
from tests.support.services.github import FakeGithub
from tests.support.services.terraform_cloud.server import FakeTerraformCloud
from tests.support.services.terraform_cloud.state import Access, Script

REPOSITORY: Final = "acme/shop"
# The prefix `ghs_` marks a workflow's token.
GITHUB_TOKEN: Final = "ghs_of_the_fake"
TOKEN: Final = "of-the-fake"
_HOST: Final = "127.0.0.1"
_WORKFLOW_PERMISSIONS: Final = {"statuses": "write", "metadata": "read", "pull_requests": "write"}


@asynccontextmanager
async def _serve_github(port: int, sha: str) -> AsyncIterator[str]:
    """Serve GitHub with the open pull request 1 of `acme/shop`, whose head is `sha`."""
    fake = FakeGithub(SystemClock())
    fake.add_repository(REPOSITORY)
    fake.add_pull(REPOSITORY, 1, sha)
    fake.add_token(GITHUB_TOKEN, "github-actions[bot]", _WORKFLOW_PERMISSIONS)
    async with _serve(fake, port) as address:
        yield (
            f"GitHub is at {address}, with pull request 1 of {REPOSITORY} at {sha}\n\n"
            f"    export FORETELL_GITHUB_API_URL={address}\n"
            f"    export FORETELL_GITHUB_TOKEN={GITHUB_TOKEN}"
        )


@asynccontextmanager
async def _serve_terraform_cloud(port: int, _: str) -> AsyncIterator[str]:
    """Serve HCP Terraform with the workspace `web` of `acme`; every run plans the same update."""
    fake = FakeTerraformCloud(SystemClock(), {TOKEN: Access.ADMIN})
    fake.add("acme", "web", Script(plan=_make_terraform_plan()))
    async with _serve(fake, port) as address:
        fake.state.archivist = address
        yield (
            f"HCP Terraform is at {address}, with the workspace web of the organization acme\n\n"
            f"    export TFC_TOKEN={TOKEN}\n"
            f"    export FORETELL_TERRAFORM_CLOUD_HOSTS={address.removeprefix('http://')}"
        )


@asynccontextmanager
async def _serve_argo_cd(port: int, sha: str) -> AsyncIterator[str]:
    """Serve Argo CD with the Application `web` at v1 of a chart that also has v2 and `sha`."""
    fake = FakeArgoCD({TOKEN: ADMIN})
    url = f"https://github.com/{REPOSITORY}.git"
    for version in ("v1", "v2", sha):
        fake.repository(url).release(version, {"charts/web": Chart(_render_config_map)})
    source = {"repoURL": url, "path": "charts/web", "targetRevision": "v1"}
    await fake.deploy(make_application("web", source))
    async with _serve(fake.app, port) as address:
        yield (
            f"Argo CD is at {address}, with the Application web of {REPOSITORY} at v1;\n"
            f"there is a v2, and the commit {sha}\n\n"
            f"    export ARGOCD_AUTH_TOKEN={TOKEN}"
        )


Service = Callable[[int, str], AbstractAsyncContextManager[str]]
SERVICES: Final[Mapping[str, tuple[Service, int]]] = {
    "github": (_serve_github, 9101),
    "terraform-cloud": (_serve_terraform_cloud, 9102),
    "argo-cd": (_serve_argo_cd, 9103),
}
"""Name -> the function that serves it, and its default port."""


def main(arguments: Sequence[str] | None = None) -> None:
    """Serve one stand-in until Ctrl-C."""
    parser = argparse.ArgumentParser("python -m tests.support.services", description=main.__doc__)
    parser.add_argument("service", choices=SERVICES)
    parser.add_argument("--port", type=int, help="0 picks a free port")
    parser.add_argument("--sha", default="1" * 40, help="the pull request's head, or a commit")
    options = parser.parse_args(arguments)
    service, default_port = SERVICES[options.service]
    serving = service(default_port if options.port is None else options.port, options.sha)
    try:
        with suppress(KeyboardInterrupt):
            asyncio.run(_serve_until_interrupted(serving))
    except ForetellError as error:
        parser.exit(1, f"Error: {error.message}\n")


async def _serve_until_interrupted(serving: AbstractAsyncContextManager[str]) -> None:
    async with serving as instructions:
        print(f"{instructions}\n\nCtrl-C ends it.", flush=True)
        await asyncio.Event().wait()


def _serve(app: Any, port: int) -> AbstractAsyncContextManager[str]:
    return serve_app(app, _HOST, port)


def _render_config_map(inputs: RenderInputs) -> list[dict[str, Any]]:
    metadata, content = {"name": inputs.name}, {"version": inputs.revision}
    return [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": content}]


def _make_terraform_plan() -> dict[str, Any]:
    """Return a plan in the format of `terraform show -json`."""
    resource = {
        "address": "terraform_data.web",
        "mode": "managed",
        "type": "terraform_data",
        "name": "web",
        "change": {
            "actions": ["update"],
            "before": {"input": "v1"},
            "after": {"input": "v2"},
            "after_unknown": {},
            "before_sensitive": {},
            "after_sensitive": {},
        },
    }
    return {
        "format_version": "1.2",
        "terraform_version": "1.11.4",
        "planned_values": {"root_module": {}},
        "resource_changes": [resource],
        "applyable": True,
        "complete": True,
        "errored": False,
    }


if __name__ == "__main__":
    main()
