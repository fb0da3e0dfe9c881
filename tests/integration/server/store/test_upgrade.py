"""A database of any earlier version can be upgraded, because no migration ever changes."""

import hashlib
import json
import os
import subprocess
from pathlib import Path

import pytest
from alembic.script import ScriptDirectory

from foretell.errors import InvalidRequest
from foretell.server.store import migrations
from foretell.server.store.migrate import migrate
from tests.support.server.database import execute
from tests.support.server.live_server import run_server

MIGRATIONS = Path(migrations.__file__).parent
CHECKSUMS = Path(__file__).with_name("checksums.txt")
OLD_ROWS = Path(__file__).with_name("first_schema_rows.sql").read_text()
QUEUE_CHECKSUM = "c5bb9fcb02f5ab34f914e85249edf65f789d4b31cde5259ddd50bbd4e010b96e"
FROZEN_QUEUE = {
    f"0001_schema: the queue {QUEUE_CHECKSUM}": f"0001_queue.sql {QUEUE_CHECKSUM}",
    "0001_schema.py ba9f32f8cd5e221214ba979ba5bef257b60aeb159168d96b25e23e9326d620f3": (
        "0001_schema.py 12563ac28a72896724d0703897bef364fd0b748b49c5118bf4cb408da2133839"
    ),
}
"""The old and new checksums of the only edit of a released migration. Don't add to them.

0001 used to ask the installed pgqueuer for the queue's SQL. It now reads those bytes from a file.
"""
IS_WRITING = bool(os.environ.get("FORETELL_WRITE_GOLDEN"))
REVISIONS = sorted(script.revision for script in ScriptDirectory(MIGRATIONS).walk_revisions())
WEB = "/v1/workspaces/shop/deployments/web"
COLUMNS = """
SELECT table_name || '.' || column_name
FROM information_schema.columns JOIN information_schema.tables USING (table_schema, table_name)
WHERE table_schema = 'public' AND table_type = 'BASE TABLE'
"""
COLUMN_TYPES = """
SELECT table_name, column_name, data_type, is_nullable = 'NO' AND column_default IS NULL
FROM information_schema.columns WHERE table_schema = 'public'
"""


def load_first_schema(dsn: str) -> None:
    execute(dsn, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    migrate(dsn, REVISIONS[0])
    execute(dsn, OLD_ROWS)


@pytest.mark.slow
async def test_a_database_of_the_first_schema_keeps_its_plans_records_and_overrides(
    new_database: str, tmp_path: Path
) -> None:
    load_first_schema(new_database)

    async with run_server(new_database, tmp_path) as server:
        assert (await server.client.get("/readyz")).status_code == 200

        (plan,) = (await server.client.get(f"{WEB}/plans")).json()["plans"]
        for mode in ("full", "resources"):
            response = await server.client.get(f"{WEB}/plan/{plan['id']}?diff={mode}")
            (target,) = response.json()["targets"]
            (change,) = target["diff"]["resources"]
            assert (change["name"], change["action"]) == ("flags", "delete")
        assert "admin: unused" in await server.read_page(f"/w/shop/web/plans/{plan['id']}")

        (target,) = (await server.client.get(f"{WEB}/targets")).json()["targets"]
        assert target["current"]["tag"] == "main"
        assert "no-deletes" in (await server.client.get("/v1/workspaces/shop/overrides")).text

        environment = "/v1/workspaces/shop/environments/production"
        await server.client.delete(environment)
        (restored,) = (await server.client.put(environment, json={})).json()["restoredRecords"]
        assert (restored["resource"], restored["tag"]) == ("eu", "main")
        (returned,) = (await server.client.get(f"{WEB}/targets")).json()["targets"]
        assert returned["current"] == target["current"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "rename",
    [
        pytest.param("UPDATE workspace SET slug = 'store', name = 'The Store'", id="in-a-plan"),
        pytest.param(
            "UPDATE workspace SET slug = 'store'; DELETE FROM deployment_plan", id="in-the-name"
        ),
    ],
)
async def test_a_slug_from_before_the_upgrade_is_not_given_to_another_workspace(
    new_database: str, tmp_path: Path, rename: str
) -> None:
    load_first_schema(new_database)
    execute(new_database, rename)

    async with run_server(new_database, tmp_path, github_repositories={"acme/*": "shop"}) as server:
        response = await server.client.put("/v1/workspaces/shop", json={})

    assert response.status_code == 403
    assert "FORETELL_GITHUB_REPOSITORIES, and the workspace 'store' had it" in response.text
    assert sorted(execute(new_database, "SELECT slug FROM workspace_slug")) == [
        ("shop",),
        ("store",),
    ]


@pytest.mark.slow
def test_old_workers_can_use_a_newer_schema(new_database: str) -> None:
    """During a rolling update, old pods keep running after the first new pod has migrated."""
    execute(new_database, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")

    for revision in REVISIONS:
        old_columns = set(execute(new_database, COLUMN_TYPES))
        migrate(new_database, revision)
        new_columns = set(execute(new_database, COLUMN_TYPES))

        assert not old_columns - new_columns, f"{revision} drops or changes a column"
        old_tables = {table for table, *_ in old_columns}
        for table, column, _, is_required in new_columns - old_columns:
            assert not (is_required and table in old_tables), f"{table}.{column} needs a default"


@pytest.mark.slow
async def test_a_server_is_not_ready_with_another_schema(new_database: str, tmp_path: Path) -> None:
    reasons = {
        "ALTER TABLE deployment_plan DROP push": "deployment_plan.push",
        "UPDATE alembic_version SET version_num = '0001'": "Run `foretell migrate`",
        "UPDATE alembic_version SET version_num = '9999'": "Use the version that migrated it",
    }
    async with run_server(new_database, tmp_path) as server:
        for statement, reason in reasons.items():
            execute(new_database, statement)
            response = await server.client.get("/readyz")
            assert response.status_code == 503
            assert reason in response.json()["detail"]
    with pytest.raises(InvalidRequest, match="has the schema 9999"):
        migrate(new_database)


def test_the_readiness_check_knows_the_newest_schema(database: str) -> None:
    columns = sorted(name for (name,) in execute(database, COLUMNS))
    schema = {"revision": REVISIONS[-1], "columns": columns}
    file = MIGRATIONS.with_name("schema.json")
    if IS_WRITING:
        file.write_text(json.dumps(schema, indent=2) + "\n")
    assert json.loads(file.read_text()) == schema, "run this test with FORETELL_WRITE_GOLDEN=1"


@pytest.mark.slow
def test_a_migration_never_changes() -> None:
    texts = {file.name: file.read_text() for file in (MIGRATIONS / "versions").glob("0*")}
    actual = {f"{name} {hashlib.sha256(text.encode()).hexdigest()}" for name, text in texts.items()}
    recorded = set(CHECKSUMS.read_text().splitlines())
    released = {FROZEN_QUEUE.get(line, line) for line in recorded | list_checksums_on_main()}
    changed = released - actual
    assert not changed, "databases have already run this migration: restore it, and add a new one"
    if IS_WRITING:
        CHECKSUMS.write_text("\n".join(sorted(actual)) + "\n")
    else:
        assert actual == recorded, "run this test with FORETELL_WRITE_GOLDEN=1"


def list_checksums_on_main() -> set[str]:
    """Return each line that the file has ever had on main, so that editing it doesn't help."""
    options = ("--ignore-missing", "--first-parent", "--patch", "--format=", "--no-color")
    command = ["git", "log", *options, "main", "origin/main", "--", CHECKSUMS.name]
    # A source archive has no history, and then only the file counts.
    log = subprocess.run(command, cwd=CHECKSUMS.parent, capture_output=True, text=True, check=False)
    return {line[1:] for line in log.stdout.splitlines() if line.startswith("+0")}
