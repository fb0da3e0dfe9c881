"""Count an invocation's failures apart from its polls."""

from foretell.server.store.migrations import run_sql_file

revision = "0009_consecutive_failures"
down_revision = "0008_open_pull_requests"


def upgrade() -> None:
    run_sql_file(__file__)
