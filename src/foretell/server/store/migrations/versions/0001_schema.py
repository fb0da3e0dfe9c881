"""Create the tables for workspaces, inventories, plans, tokens and the job queue."""

from pathlib import Path

from foretell.server.store.migrations import run_sql_file

revision = "0001_schema"
down_revision = None


def upgrade() -> None:
    run_sql_file(__file__)
    run_sql_file(Path(__file__).with_name("0001_queue.sql"))
