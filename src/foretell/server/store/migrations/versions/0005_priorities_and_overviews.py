"""Give jobs priorities, and store the short forms of a report."""

from foretell.server.store.migrations import run_sql_file

revision = "0005_priorities_and_overviews"
down_revision = "0004_evidence_and_rounds"


def upgrade() -> None:
    run_sql_file(__file__)
