"""Store what each invocation was compared with."""

from foretell.server.store.migrations import run_sql_file

revision = "0003_compared_revisions"
down_revision = "0002_complete_tables"


def upgrade() -> None:
    run_sql_file(__file__)
