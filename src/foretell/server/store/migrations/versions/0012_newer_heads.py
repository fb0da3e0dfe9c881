"""Store the head of a pull request with each plan of an earlier commit."""

from foretell.server.store.migrations import run_sql_file

revision = "0012_newer_heads"
down_revision = "0011_standard_terms"


def upgrade() -> None:
    run_sql_file(__file__)
