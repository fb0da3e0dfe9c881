"""The error of one target is shown there, doesn't affect other targets, and contains no secret."""

import base64
import json
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from foretell.system.toolchain import HELM
from tests.e2e.bad_charts import CANARY, CANARY_VARIABLE, make_inventory, write_charts
from tests.support.server.database import dump_database
from tests.support.server.installation import (
    PLAN,
    Installation,
    follow_plan,
    open_installation,
    put_inventory,
    request_plan,
)
from tests.support.tools.downloads import find_tool

ENCODED = base64.b64encode(CANARY.encode()).decode()
EXPECTED_ERRORS = {
    "broken": "missing value for if",
    "endless": "2 s",
    "failing": "wrong password",
    "large": "printed more than",
    "missing": "charts/nowhere",
    "elsewhere": "FORETELL_CHART_ROOTS",
    "revision": "nowhere",
    "undefined": "nowhere",
    "loop": "",
    "huge": "",
    "escape": "not allowed in a template",
}


@pytest.fixture(scope="module")
def shared_installation() -> Iterator[Installation]:
    """Start a server that can read the repository of broken charts and has a secret."""
    helm = find_tool(HELM)
    with (
        open_installation() as installation,
        tempfile.TemporaryDirectory(prefix="foretell-charts-") as directory,
    ):
        repository = Path(directory).resolve()
        write_charts(repository)
        installation.env = {
            CANARY_VARIABLE: CANARY,
            "FORETELL_HELM": str(helm),
            "FORETELL_CACHE_DIR": str(installation.data_directory / "cache"),
            "FORETELL_CHART_ROOTS": json.dumps([str(repository)]),
        }
        server = installation.serve()
        put_inventory(server, make_inventory(repository))
        yield installation
        assert server.terminate() == 0


@pytest.fixture(scope="module")
def plan(shared_installation: Installation) -> dict[str, Any]:
    (server,) = shared_installation.servers
    return follow_plan(server, request_plan(server)["id"])


@pytest.fixture(scope="module")
def statuses(plan: dict[str, Any]) -> dict[str, tuple[str, str]]:
    """Return each target's status and message by its resource."""
    return {
        target["resourceIdentifier"]: (
            target["status"],
            " ".join(str(agent["message"] or "") for agent in target["agents"]),
        )
        for target in plan["targets"]
    }


def test_an_invalid_target_does_not_affect_the_others(statuses: dict[str, tuple[str, str]]) -> None:
    completed = {name for name, (status, _) in statuses.items() if status == "completed"}
    assert completed == {"fine", "leaky"}


@pytest.mark.parametrize(("name", "reason"), EXPECTED_ERRORS.items())
def test_each_target_has_its_own_error(
    statuses: dict[str, tuple[str, str]], name: str, reason: str
) -> None:
    status, message = statuses[name]
    assert status == "errored"
    assert message.strip()
    assert reason in message


def test_the_secret_is_in_no_output_log_or_row(
    shared_installation: Installation, plan: dict[str, Any]
) -> None:
    (server,) = shared_installation.servers
    with server.client() as client:
        bodies = [client.get(f"{PLAN}/{plan['id']}").text]
        results = {
            change["resultId"]
            for target in plan["targets"]
            if target["diff"]
            for change in target["diff"]["resources"]
        }
        bodies += [client.get(f"{PLAN}/{plan['id']}/results/{id}").text for id in results]
    assert len(results) > 1
    database = dump_database(shared_installation.dsn())
    outputs = [*bodies, server.log.read_text(), server.output, database]
    assert "postgresql://web:" in bodies[0]
    for index, text in enumerate(outputs):
        assert CANARY not in text, index
        assert ENCODED not in text, index
