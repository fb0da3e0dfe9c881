"""Create the table for the records of removed inventory items."""

from foretell.server.store.migrations import run_sql_file

revision = "0003_removed_records"
down_revision = "0002_workspace_slugs"


def upgrade() -> None:
    run_sql_file(__file__)
