"""Run the demo until Ctrl-C. Its database and its repositories are temporary."""

import asyncio
import json
import shlex
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from foretell.cli.demo.repository import HEAD_TAG
from foretell.cli.demo.server import create_example, prepare_demo_settings
from foretell.cli.shared.signals import make_stop_event
from foretell.errors import ForetellError
from foretell.model.plan import make_page_path
from foretell.model.roles import Role
from foretell.server.auth.sessions import create_login_code
from foretell.server.auth.tokens import Grant, create_token
from foretell.server.setup import Backend
from foretell.server.store.embedded import EmbeddedPostgres
from foretell.system.log import configure_logging
from foretell.system.net.http_server import serve_app
from foretell.system.settings import read_settings
from tests.demo import pull_request_page
from tests.demo.examples import OWNER, Example, ExampleServer, commit_payment_chart, serve_examples
from tests.demo.rollouts import add_rollouts
from tests.support.forges.github_events import Pull, send_event
from tests.support.server.live_server import LiveServer

_TOOL_SETTINGS = {"cache_dir", "chart_roots", "helm", "opa"}
"""The user's settings that apply. The demo never uses their database or their GitHub."""
_COUNTS = ("total", "changed", "unchanged", "errored", "unsupported", "violations")


async def run_demo(directory: Path) -> None:
    settings = await prepare_demo_settings(read_settings())
    configure_logging(settings.model_copy(update={"log_level": "warning"}))
    tools = settings.model_dump(include=_TOOL_SETTINGS)

    print("Starting a server, and planning five examples…", flush=True)
    async with (
        EmbeddedPostgres(directory) as database,
        serve_examples(database, directory, with_rules=True, github_drafts=False, **tools) as demo,
        serve_app(pull_request_page.create_app(demo.server.github), "127.0.0.1", 0) as github_url,
    ):
        stopping = make_stop_event()
        server = demo.server
        print("\nThe server and its agents are real. These services are FAKES on this machine:\n")
        for name, address in {**demo.addresses, "GitHub": github_url}.items():
            print(f"    fake {name}: {address}")
        print("\nThe RFC's requests have an added `github` field where a comment needs one.")
        print("Repeating a request makes a newer plan, to which the old page then links.")

        for example in demo.examples.values():
            await _show_example(server, example, github_url)
        await create_example(server.backend)
        await _show_plan(server, "Helm: a real chart", "demo", "storefront", {"tag": HEAD_TAG})
        await server.wait_for_report(comment_count=len(demo.examples))
        await _open_pull_requests(demo)
        await add_rollouts(server)

        code = await _create_login_code(server.backend)
        print("\nTo see the pages, sign in with this link. It works once:\n")
        print(f"    {server.client.base_url}/login?code={code}\n")
        print("You can also sign in with the token above. Press Ctrl-C to stop.", flush=True)
        await stopping.wait()


async def _show_example(server: LiveServer, example: Example, github_url: str) -> None:
    request = example.request_with_comment
    await _show_plan(server, example.title, example.workspace, example.deployment, request)
    number = example.github["prNumber"]
    print(f"    Comment: {github_url}/{example.repository}/pull/{number} (fake GitHub)", flush=True)


async def _show_plan(
    server: LiveServer, title: str, workspace: str, deployment: str, request: dict[str, object]
) -> None:
    """Request a plan, and print the equivalent `curl` command, the summary and the page."""
    url = server.client.base_url
    path = f"/v1/workspaces/{workspace}/deployments/{deployment}"
    plan = await server.plan(path, request)
    counts = ", ".join(f"{key} {plan['summary'][key]}" for key in _COUNTS)

    print(f"\n== {title}\n")
    print(f"    curl -sS -X POST {url}{path}/plan \\")
    print(f'      -H "Authorization: Bearer {server.token}" -H "Prefer: wait=30" \\')
    print(f"      -d {shlex.quote(json.dumps(request))} \\")
    print("      | python3 -m json.tool\n")
    print(f"    Result:  {plan['headline']}")
    print(f"    Summary: {counts}")
    print(f"    Page:    {url}{make_page_path(workspace, deployment, plan['id'])}")


async def _open_pull_requests(demo: ExampleServer) -> None:
    """Send two more pull requests through the webhook, for the home page."""
    example = demo.examples["argo-cd"]
    for number, version, is_draft in ((457, "v1.3.0", False), (458, "v2.0.0", True)):
        sha = commit_payment_chart(demo.argocd, f"payments-{version}", version)
        demo.server.github.add_pull(example.repository, number, sha).base_sha = example.base
        pull = Pull(OWNER, "platform", number, sha, title=f"Payments {version}", draft=is_draft)
        (await send_event(demo.server.client, pull.event("opened"))).raise_for_status()


async def _create_login_code(backend: Backend) -> str:
    _, token = await create_token(backend.store, backend.clock, Grant("demo", Role.ADMIN, None))
    async with backend.store.begin() as tx:
        return await create_login_code(tx, token.id, backend.clock.now())


if __name__ == "__main__":
    try:
        with TemporaryDirectory(prefix="foretell-demo-", ignore_cleanup_errors=True) as name:
            asyncio.run(run_demo(Path(name)))
    except ForetellError as error:
        sys.exit(f"Error: {error.message}")
    except KeyboardInterrupt:
        sys.exit(130)
