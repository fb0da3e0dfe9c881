"""Store a plan's unread files and outage, and what its targets wait for."""

from foretell.server.store.migrations import run_sql_file

revision = "0013_plan_details"
down_revision = "0012_newer_heads"


def upgrade() -> None:
    run_sql_file(__file__)
