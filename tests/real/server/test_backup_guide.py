"""The server guide's backup and restore commands, with a PostgreSQL server of the system."""

import os
import subprocess
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from pydantic import SecretStr

from tests.support.forges.ci_jobs import Branches
from tests.support.forges.git_server import serve_git
from tests.support.server.hosted_repository import WEB, make_config_map
from tests.support.server.live_server import read_code_block, run_server
from tests.support.waiting import TIMEOUT

GUIDE = "guides/server.md"
CHART = {"charts/web/Chart.yaml": "{apiVersion: v2, name: web, version: 1.0.0}"}
THEME = "charts/web/templates/theme.yaml"
# The test starts and stops the server itself, and connects to PostgreSQL with a password.
STUBS = 'systemctl() { :; }; runuser() { shift 3; "$@"; }\n'


async def test_a_restored_server_has_its_data_and_can_plan(
    server_postgres: str, tmp_path: Path, real_tool, monkeypatch
) -> None:
    address = urlsplit(server_postgres)
    env = {
        "PATH": f"{real_tool('postgres').parent}:{os.defpath}",
        "PGHOST": str(address.hostname),
        "PGPORT": str(address.port),
        "PGUSER": str(address.username),
        "PGPASSWORD": str(address.password),
        "PGDATABASE": "postgres",
    }

    def paste(script: str) -> None:
        command = ["bash", "-ec", STUBS + script]
        subprocess.run(command, cwd=tmp_path, env=env, check=True, timeout=TIMEOUT)

    # The guide's role has no privileges, but `foretell` is the superuser of this PostgreSQL.
    paste("""psql -c "CREATE USER app PASSWORD 'app'"; createdb --owner app foretell""")
    database = f"postgresql://app:app@{address.hostname}:{address.port}/foretell"
    settings: dict[str, Any] = {"helm": real_tool("helm4"), "secret_key": SecretStr("5e" * 32)}
    files = CHART | {THEME: make_config_map("theme", "red")}
    branches = Branches(
        tmp_path / "shop", files, {THEME: make_config_map("theme", "green")}, {"README.md": "Shop"}
    )

    with serve_git(tmp_path) as url:
        monkeypatch.setenv("SHOP_REPOSITORY", f"{url}/shop/.git")
        async with run_server(database, tmp_path / "old", **settings) as old:
            await old.apply("shop", read_code_block(GUIDE, "jobAgents:"))
            await old.client.put(f"{WEB}/current", json={"tag": branches.main})
            old_plan = await old.plan(WEB, {"tag": "feature"})
            paste(read_code_block(GUIDE, "-- pg_dump"))
            lost_plan = await old.plan(WEB, {"tag": "main"})

        paste(read_code_block(GUIDE, "systemctl stop"))
        paste(read_code_block(GUIDE, "-- pg_restore").replace("--owner foretell", "--owner app"))

        async with run_server(database, tmp_path / "new", **settings) as new:
            new.client.headers["Authorization"] = f"Bearer {old.token}"
            assert (await new.client.get("/readyz")).is_success
            assert (await new.client.get(f"{WEB}/plan/{old_plan['id']}")).json() == old_plan
            assert (await new.client.get(f"{WEB}/plan/{lost_plan['id']}")).status_code == 404
            new_plan = await new.plan(WEB, {"tag": "feature"})

    assert "red → green" in new_plan["headline"]
    assert new_plan["targets"][0]["agents"][0]["compared"]["version"] == branches.main
