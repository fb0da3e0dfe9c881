"""Add the earlier slugs that the names of workspaces still show."""

from foretell.server.store.migrations import run_sql_file

revision = "0004_slugs_in_names"
down_revision = "0003_removed_records"


def upgrade() -> None:
    run_sql_file(__file__)
