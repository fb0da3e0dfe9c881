"""Upgrade the queue's tables to those of pgqueuer 2.5."""

from foretell.server.store.migrations import run_sql_file

revision = "0005_pgqueuer_2"
down_revision = "0004_slugs_in_names"


def upgrade() -> None:
    run_sql_file(__file__)
