"""Expired plans in the lists of the pages."""

from foretell.store.migrations import run_sql_file

revision = "0009"
down_revision = "0008"


def upgrade() -> None:
    run_sql_file(__file__)
