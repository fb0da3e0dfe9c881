"""The pid file of the embedded database can change between two reads."""

from pathlib import Path

import pytest

from foretell.server.store.embedded import cluster


def test_a_starting_server_does_not_inherit_a_stale_status(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    other_lines = [""] * (cluster.STATUS_LINE - 1)
    versions = iter([["100", *other_lines, "ready"], ["200", *other_lines, "starting"]])
    monkeypatch.setattr(
        cluster, "read_pid_file", lambda _: cluster.PidFile(tmp_path, next(versions))
    )
    monkeypatch.setattr(cluster, "is_server_process", lambda pid, _: pid == 200)

    assert not cluster.Cluster(tmp_path, tmp_path, ephemeral=True, account=None)._is_ready()
