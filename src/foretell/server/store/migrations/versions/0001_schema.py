"""Create the tables for workspaces, inventories, plans, tokens and the job queue."""

from alembic import op

from foretell.server.store.migrations import run_sql_file
from foretell.server.store.queue import make_install_sql

revision = "0001_schema"
down_revision = None


def upgrade() -> None:
    run_sql_file(__file__)
    op.get_bind().exec_driver_sql(make_install_sql())
