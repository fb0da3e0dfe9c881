"""Give every database what the first migration gained after it had been published."""

from foretell.server.store.migrations import run_sql_file

revision = "0002_complete_tables"
down_revision = "0001"


def upgrade() -> None:
    run_sql_file(__file__)
