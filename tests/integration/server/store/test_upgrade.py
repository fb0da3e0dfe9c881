"""A database of any earlier version can be upgraded, because no migration ever changes."""

import hashlib
import json
import os
import subprocess
from pathlib import Path

import pytest
from alembic.script import ScriptDirectory

from foretell.errors import InvalidRequest
from foretell.reasons import Reason
from foretell.server.store import migrations
from foretell.server.store.migrate import LAST_INCOMPATIBLE, migrate
from foretell.server.store.queue import make_install_sql
from tests.support.everyday.plans import get_diagnostic
from tests.support.server.database import execute
from tests.support.server.live_server import run_server

MIGRATIONS = Path(migrations.__file__).parent
CHECKSUMS = Path(__file__).with_name("migrations.sha256")
OLD_ROWS = Path(__file__).with_name("old_rows.sql").read_text()
IS_WRITING = bool(os.environ.get("FORETELL_WRITE_GOLDEN"))
NEWEST, *EARLIER = (script.revision for script in ScriptDirectory(MIGRATIONS).walk_revisions())
WEB = "/v1/workspaces/shop/deployments/web"
UNDO_EDITS = (
    "ALTER TABLE deployment_plan_target_result DROP doubts",
    "DROP VIEW job_queue; DROP INDEX foretell_job_group",
    "ALTER TABLE browser_session DROP identity, ALTER token_id SET NOT NULL",
    "ALTER TABLE deployment_plan_target_result DROP approval",
    "ALTER TABLE deployment_plan_target_result DROP findings",
    """ALTER TABLE deployment_plan DROP findings;
    ALTER TABLE deployment_plan_target DROP deployment;
    ALTER TABLE github_thread ADD FOREIGN KEY (deployment_id) REFERENCES deployment;
    ALTER TABLE github_check ADD FOREIGN KEY (deployment_id) REFERENCES deployment""",
    """ALTER TABLE deployment_plan_target DROP parent_id, DROP cluster;
    ALTER TABLE deployment_plan_target_result
        DROP parent_id, DROP is_affected, DROP changed_files""",
    "ALTER TABLE deployment_plan_target_result DROP fields",
)
"""The first migration was edited in place. These undo its edits, the newest first."""
SCHEMA = """
SELECT table_name || '.' || column_name, concat_ws(' ', data_type, is_nullable, column_default)
FROM information_schema.columns WHERE table_schema = 'public'
UNION SELECT indexname, indexdef FROM pg_indexes WHERE schemaname = 'public'
UNION SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint
WHERE connamespace = 'public'::regnamespace
ORDER BY 1, 2
"""
COLUMNS = """
SELECT table_name || '.' || column_name
FROM information_schema.columns JOIN information_schema.tables USING (table_schema, table_name)
WHERE table_schema = 'public' AND table_type = 'BASE TABLE'
"""
COLUMN_TYPES = """
SELECT table_name, column_name, data_type, is_nullable = 'NO' AND column_default IS NULL
FROM information_schema.columns WHERE table_schema = 'public'
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("revision", "undone"),
    [*((name, 0) for name in EARLIER), *(("0001", n + 1) for n in range(len(UNDO_EDITS)))],
)
async def test_an_upgraded_database_keeps_its_plans_and_makes_new_ones(
    new_database: str, tmp_path: Path, revision: str, undone: int
) -> None:
    expected = execute(new_database, SCHEMA)
    execute(new_database, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    migrate(new_database, "0001")
    execute(new_database, ";".join([*UNDO_EDITS[:undone], OLD_ROWS]))
    migrate(new_database, revision)

    async with run_server(new_database, tmp_path) as server:
        assert execute(new_database, SCHEMA) == expected
        assert (await server.client.get("/readyz")).status_code == 200
        (old,) = (await server.client.get(f"{WEB}/plans")).json()["plans"]
        for mode in ("full", "resources"):
            response = await server.client.get(f"{WEB}/plan/{old['id']}?diff={mode}")
            assert "+version: v2" in response.text
        assert "eu-1" in await server.read_page(f"/w/shop/web/plans/{old['id']}")
        (target,) = (await server.plan(WEB, {"tag": "v3"}))["targets"]
        assert "-version: v1\n+version: v3" in target["diff"]["raw"]


@pytest.mark.slow
async def test_a_plan_from_before_the_renames_keeps_its_fields(
    new_database: str, tmp_path: Path
) -> None:
    execute(new_database, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    migrate(new_database, "0005")
    execute(new_database, Path(__file__).with_name("repository_plan_0005.sql").read_text())
    fleet = "/v1/workspaces/shop/deployments/fleet"

    async with run_server(new_database, tmp_path) as server:
        (entry,) = (await server.client.get(f"{fleet}/plans")).json()["plans"]
        for mode in ("none", "resources", "full"):
            plan = (await server.client.get(f"{fleet}/plan/{entry['id']}?diff={mode}")).json()
            assert plan["risk"] == "review"
            assert plan["headline"] == (
                "api and web: level info → debug on prod, plus an unnamed cluster"
            )
            assert get_diagnostic(Reason.RENDERED_STANDALONE, *plan["targets"])

    (web,) = (target for target in plan["targets"] if target["resourceName"] == "web")
    assert web["diff"]["resources"][0]["deployer"] == "Application/default/web"


def test_old_workers_can_use_a_newer_schema(new_database: str) -> None:
    """During a rolling update, old pods keep running after the first new pod has migrated."""
    execute(new_database, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    migrate(new_database, LAST_INCOMPATIBLE)

    for revision in sorted(name for name in (*EARLIER, NEWEST) if name > LAST_INCOMPATIBLE):
        old_columns = set(execute(new_database, COLUMN_TYPES))
        migrate(new_database, revision)
        new_columns = set(execute(new_database, COLUMN_TYPES))

        assert not old_columns - new_columns, f"{revision} drops or changes a column"
        old_tables = {table for table, *_ in old_columns}
        for table, column, _, is_required in new_columns - old_columns:
            assert not (is_required and table in old_tables), f"{table}.{column} needs a default"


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
    schema = {"revision": NEWEST, "columns": sorted(name for (name,) in execute(database, COLUMNS))}
    file = MIGRATIONS.with_name("schema.json")
    if IS_WRITING:
        file.write_text(json.dumps(schema, indent=2) + "\n")
    assert json.loads(file.read_text()) == schema, "run this test with FORETELL_WRITE_GOLDEN=1"


def test_a_migration_never_changes() -> None:
    texts = {file.name: file.read_text() for file in (MIGRATIONS / "versions").glob("0*")}
    texts["0001_tables: the queue"] = make_install_sql()  # a new PgQueuer needs a migration too
    actual = {f"{name} {hashlib.sha256(text.encode()).hexdigest()}" for name, text in texts.items()}
    recorded = set(CHECKSUMS.read_text().splitlines())
    changed = (recorded | list_checksums_on_main()) - actual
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
