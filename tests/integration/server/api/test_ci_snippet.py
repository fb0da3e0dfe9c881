"""The workflow in docs/guides/request-a-plan.md works."""

import asyncio
import json
import os
import re
import shutil
from pathlib import Path
from typing import Any

import pytest
from fastapi import FastAPI

from foretell.model.delivery import DeliveryStatus, ReportDelivery
from foretell.system.net.http_server import serve_app
from foretell.text.yaml import load_documents
from tests.support.paths import ROOT
from tests.support.server.api_harness import ApiHarness
from tests.support.server.oidc import GRANT, enable_oidc, make_oidc_token

PAGE = ROOT / "docs" / "guides" / "request-a-plan.md"
SHA = "a" * 40
EVENT = {
    "github.repository_owner": "acme",
    "github.event.pull_request.head.sha": SHA,
    "github.event.pull_request.number": "7",
}


def load_workflow() -> dict[str, Any]:
    """Return the page's workflow with values for GitHub's expressions."""
    (text,) = re.findall(r"```yaml\n(on: pull_request\n.*?)```", PAGE.read_text(), re.DOTALL)
    rendered = re.sub(r"\$\{\{ (\S+) \}\}", lambda match: EVENT[match[1]], text)
    (document,) = load_documents(rendered, source=PAGE.name)
    return document.value


@pytest.mark.slow
@pytest.mark.skipif(not (shutil.which("curl") and shutil.which("jq")), reason="needs curl and jq")
@pytest.mark.parametrize(("status", "code"), [("posted", 0), ("skipped", 0), ("failed", 1)])
async def test_the_documented_workflow_waits_for_the_comment_without_a_stored_secret(
    idle_api: ApiHarness, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, status: str, code: int
) -> None:
    deliveries = (ReportDelivery(DeliveryStatus(one)) for one in ("pending", "pending", status))
    monkeypatch.setattr("foretell.server.api.services.get_delivery", lambda _: next(deliveries))
    github = FastAPI()

    @github.get("/token")
    async def id_token(audience: str) -> dict[str, str]:
        return {"value": make_oidc_token(idle_api, aud=audience)}

    job = load_workflow()["jobs"]["plan"]
    (step,) = job["steps"]
    script = "sleep() { :; }\n" + step["run"]
    async with (
        serve_app(idle_api.app, "127.0.0.1", 0) as address,
        serve_app(github, "127.0.0.1", 0) as runner,
    ):
        enable_oidc(idle_api, GRANT.model_copy(update={"audience": address}))
        environment = {
            "FORETELL_URL": address,
            "GITHUB_REPOSITORY": "acme/shop",
            "ACTIONS_ID_TOKEN_REQUEST_URL": f"{runner}/token?api-version=2.0",
            "ACTIONS_ID_TOKEN_REQUEST_TOKEN": "runner",
        }
        assert job["env"].keys() == {"FORETELL_URL"}
        shell = await asyncio.create_subprocess_exec(  # noqa: TID251
            *("bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", script),
            cwd=tmp_path,
            env={**os.environ, **environment},
            stdout=asyncio.subprocess.PIPE,
        )
        stdout, _ = await shell.communicate()
    assert (shell.returncode, json.loads(stdout)["status"]) == (code, status)
    github_ref = json.loads((tmp_path / "plan.json").read_text())["github"]
    assert github_ref == {"owner": "acme", "repo": "shop", "sha": SHA, "prNumber": 7}
