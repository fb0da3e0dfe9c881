"""No plan is lost if a server or its database is stopped, killed or disconnected."""

import json
import os
import signal
import time
from collections.abc import Callable
from pathlib import Path

import psycopg
import pytest

from tests.support.git import commit_files
from tests.support.processes import has_ended
from tests.support.server.installation import (
    Installation,
    follow_plan,
    list_statuses,
    make_inventory,
    put_inventory,
    request_plan,
    wait_for_first_target,
)
from tests.support.waiting import TIMEOUT


def test_two_servers_share_one_directory_and_the_last_one_stops_the_database(
    installation: Installation,
) -> None:
    first, second = installation.serve(), installation.serve()
    put_inventory(first, make_inventory())
    plan = follow_plan(second, request_plan(first)["id"])
    assert list_statuses(plan) == ["completed"] * 4
    postmaster = installation.read_postmaster_pid()
    assert first.terminate() == 0
    assert list_statuses(request_plan(second, "v3", wait=30)) == ["completed"] * 4
    assert second.terminate() == 0
    assert has_ended(postmaster)
    assert "queue.lost" not in first.log.read_text() + second.log.read_text()


def test_the_next_server_completes_a_plan_after_sigterm(installation: Installation) -> None:
    server = installation.serve(FORETELL_WORKER_CONCURRENCY="2")
    # Planning all targets takes much longer than the server's grace period.
    put_inventory(server, make_inventory(delay=3, targets=12))
    plan = request_plan(server)
    wait_for_first_target(server, plan["id"])
    postmaster = installation.read_postmaster_pid()
    assert server.terminate() == 0
    assert has_ended(postmaster)
    next_server = installation.serve()
    completed = follow_plan(next_server, plan["id"])
    assert list_statuses(completed) == ["completed"] * 12
    assert next_server.terminate() == 0


def test_the_next_server_completes_a_plan_after_sigkill(installation: Installation) -> None:
    server = installation.serve()
    put_inventory(server, make_inventory(delay=1, targets=20))
    plan = request_plan(server)
    wait_for_first_target(server, plan["id"])
    postmaster = installation.read_postmaster_pid()
    server.kill()
    assert has_ended(postmaster)
    killed_at = time.time()
    next_server = installation.serve()
    # Skip the half minute after which the jobs of the killed server count as abandoned.
    with psycopg.connect(installation.dsn(), autocommit=True) as connection:
        connection.execute(
            "UPDATE pgqueuer SET heartbeat = heartbeat - interval '30 seconds' "
            "WHERE heartbeat < to_timestamp(%s)",
            [killed_at],
        )
    completed = follow_plan(next_server, plan["id"])
    assert list_statuses(completed) == ["completed"] * 20
    postmaster = installation.read_postmaster_pid()
    assert next_server.terminate() == 0
    assert has_ended(postmaster)


def test_plans_survive_lost_connections_and_a_killed_database(installation: Installation) -> None:
    server = installation.serve()
    put_inventory(server, make_inventory(delay=1, targets=20))
    plan = request_plan(server)
    wait_for_first_target(server, plan["id"])
    with psycopg.connect(installation.dsn(), autocommit=True) as connection:
        connection.execute(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
            "WHERE pid <> pg_backend_pid() AND backend_type = 'client backend'"
        )
    completed = follow_plan(server, plan["id"])
    assert list_statuses(completed) == ["completed"] * 20

    plan = request_plan(server, "v3")
    wait_for_first_target(server, plan["id"])
    postmaster = installation.read_postmaster_pid()
    os.kill(postmaster, signal.SIGKILL)
    assert has_ended(postmaster)
    completed = follow_plan(server, plan["id"])
    assert list_statuses(completed) == ["completed"] * 20
    assert list_statuses(request_plan(server, "v4", wait=30)) == ["completed"] * 20
    assert server.terminate() == 0


def test_sigterm_stops_a_local_plan_permanently(
    installation: Installation, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Pipelines cancel jobs with SIGTERM. The plan must not continue, now or in the next run."""
    monkeypatch.chdir(tmp_path)
    installation.data_directory.chmod(0o711)  # the database's account needs access
    commit_files(tmp_path)
    inventory = make_inventory()
    inventory["jobAgents"][0]["config"]["delay"] = "{{ 0 if resource.name == 'place-0' else 600 }}"
    Path("foretell.yaml").write_text(json.dumps(inventory))
    with installation.start("plan", "--local") as process:
        assert process.stderr is not None
        assert any("1 of 4 targets" in line for line in process.stderr)
        process.terminate()
        assert process.wait(TIMEOUT / 3) == 128 + signal.SIGTERM
    Path("foretell.yaml").write_text(json.dumps(make_inventory()))
    result = installation.run("plan", "--local")
    assert result.returncode == 0, result.stderr


def test_a_killed_server_leaves_no_tools_and_no_temporary_files(
    installation: Installation, tmp_path: Path
) -> None:
    (tmp_path / "chart").mkdir()
    (tmp_path / "chart" / "Chart.yaml").write_text("name: web\nversion: 1.0.0\n")
    helm = tmp_path / "helm"
    helm.write_text(
        "#!/bin/sh\n[ $1 = version ] && echo v4.3.1 && exit\n"
        f"pwd > {tmp_path}/directory; sleep 600 & echo $! > {tmp_path}/pid; wait\n"
    )
    helm.chmod(0o755)
    installation.env = {
        "FORETELL_HELM": str(helm),
        "FORETELL_CACHE_DIR": str(tmp_path / "cache"),
        "FORETELL_CHART_ROOTS": str(tmp_path),
    }
    server = installation.serve()
    config = {"chart": str(tmp_path / "chart")}
    put_inventory(
        server, {**make_inventory(), "jobAgents": [{"name": "h", "type": "helm", "config": config}]}
    )
    request_plan(server)
    pid = tmp_path / "pid"
    wait_until(lambda: pid.exists() and pid.read_text() != "")
    directory = Path((tmp_path / "directory").read_text().strip())
    assert directory.exists()
    server.kill()
    assert has_ended(int(pid.read_text()))
    wait_until(lambda: not directory.exists())


def wait_until(is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not is_done():
        assert time.monotonic() < deadline
        time.sleep(0.05)
