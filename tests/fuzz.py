"""Send random valid and invalid requests to every endpoint of the API: `python -m tests.fuzz`.

Exits with 1 if a response is a server error or contradicts the OpenAPI description. Further
arguments are passed to schemathesis, such as `--include-operation-id createPlan --seed 1`.
"""

import hashlib
import hmac
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import schemathesis

from tests.support.paths import ROOT
from tests.support.server.installation import (
    make_inventory,
    open_installation,
    put_inventory,
    request_plan,
)

WEBHOOK_SECRET = "the secret of the webhook"
SETTINGS = {
    "FORETELL_LOG_LEVEL": "warning",
    "FORETELL_GITHUB_WEBHOOK_SECRET": WEBHOOK_SECRET,
    "FORETELL_MAX_RUNNING_PLANS": "100000",
    "FORETELL_WORKSPACE_PLANS_PER_MINUTE": "100000",
}


@schemathesis.hook
def before_call(context: Any, case: Any, kwargs: dict[str, Any]) -> None:
    """Sign the events for the webhook, as GitHub does."""
    if case.operation.path.endswith("/webhook"):
        kwargs["auth"] = _sign


def _sign(request: Any) -> Any:
    body = request.body or b""
    text = body.encode() if isinstance(body, str) else body
    digest = hmac.new(WEBHOOK_SECRET.encode(), text, hashlib.sha256).hexdigest()
    request.headers["X-Hub-Signature-256"] = f"sha256={digest}"
    return request


def main(arguments: list[str]) -> int:
    """Return the exit code of schemathesis."""
    with open_installation() as installation:
        installation.env |= SETTINGS
        server = installation.serve()
        for workspace in ("shop", "scratch"):
            put_inventory(server, {**make_inventory(), "workspace": workspace})
        plan = request_plan(server, wait=30)
        agent = plan["targets"][0]["agents"][0]
        variables = {
            "FUZZ_TOKEN": server.token,
            "FUZZ_PLAN": plan["id"],
            "FUZZ_INVOCATION": agent["id"],
            "FUZZ_RESULT": agent["results"][0]["id"],
        }
        result = subprocess.run(
            [
                *(Path(sys.executable).with_name("schemathesis"), "--config-file"),
                *(Path(__file__).with_suffix(".toml"), "run", f"{server.address}/openapi.json"),
                *arguments,
            ],
            env={**os.environ, "PYTHONPATH": str(ROOT), **variables},
            check=False,
        )
        print(server.log.read_text(), end="")
    return result.returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
