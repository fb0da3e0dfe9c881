"""Track the plans whose records, inventory or policies have changed."""

from foretell.server.store.migrations import run_sql_file

revision = "0010_outdated_plans"
down_revision = "0009_consecutive_failures"


def upgrade() -> None:
    run_sql_file(__file__)
