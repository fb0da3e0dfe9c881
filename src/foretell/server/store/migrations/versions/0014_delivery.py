"""Store what became of a plan's comment and checks."""

from foretell.server.store.migrations import run_sql_file

revision = "0014_delivery"
down_revision = "0013_plan_details"


def upgrade() -> None:
    run_sql_file(__file__)
