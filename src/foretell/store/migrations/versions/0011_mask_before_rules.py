"""Mask a plan before its rules are evaluated, and let retries inherit fingerprints."""

from foretell.store.migrations import run_sql_file

revision = "0011"
down_revision = "0010"


def upgrade() -> None:
    run_sql_file(__file__)
