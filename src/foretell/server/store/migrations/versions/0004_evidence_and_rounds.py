"""Store what an invocation has found out as one value, and the targets of later rounds."""

from foretell.server.store.migrations import run_sql_file

revision = "0004_evidence_and_rounds"
down_revision = "0003_compared_revisions"


def upgrade() -> None:
    run_sql_file(__file__)
