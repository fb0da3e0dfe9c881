"""Store what plans have observed about a deployment's targets."""

from foretell.server.store.migrations import run_sql_file

revision = "0007_observed_targets"
down_revision = "0006_overridden_denials"


def upgrade() -> None:
    run_sql_file(__file__)
