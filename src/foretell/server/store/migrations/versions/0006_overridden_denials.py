"""Store what each override covers, so that later plans can inherit it."""

from foretell.server.store.migrations import run_sql_file

revision = "0006_overridden_denials"
down_revision = "0005_priorities_and_overviews"


def upgrade() -> None:
    run_sql_file(__file__)
