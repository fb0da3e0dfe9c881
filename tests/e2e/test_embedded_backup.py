"""The server guide's commands that back up and restore the embedded database."""

import os
import subprocess
import sys
from pathlib import Path

from tests.support.server.installation import (
    Installation,
    follow_plan,
    make_inventory,
    open_installation,
    put_inventory,
    request_plan,
)
from tests.support.server.live_server import read_code_block
from tests.support.waiting import TIMEOUT

GUIDE = "guides/server.md"


def paste(words: str, installation: Installation, directory: Path) -> None:
    """Run the guide's block that has these words, after the block with its variables."""
    variables = read_code_block(GUIDE, "export PGHOST").replace("/opt/foretell", sys.prefix)
    variables = variables.replace("/var/lib/foretell", str(installation.data_directory))
    command = ["bash", "-ec", variables + read_code_block(GUIDE, words)]
    subprocess.run(command, cwd=directory, env={"PATH": os.defpath}, check=True, timeout=TIMEOUT)


def test_a_backup_is_restored_into_an_empty_directory(
    installation: Installation, tmp_path: Path
) -> None:
    server = installation.serve()
    put_inventory(server, make_inventory())
    old_plan = follow_plan(server, request_plan(server)["id"])
    paste("> embedded.dump", installation, tmp_path)
    server.terminate()

    with open_installation() as restored:
        restored.data_directory.rmdir()
        paste("mkdir -m 700", restored, tmp_path)
        server = restored.serve()
        paste("--dbname restored", restored, tmp_path)
        server.terminate()

        restored.token = installation.token
        server = restored.serve()
        assert follow_plan(server, old_plan["id"]) == old_plan
        assert follow_plan(server, request_plan(server)["id"])["status"] == "completed"
