"""Create the table of the slugs that each workspace has had."""

from foretell.server.store.migrations import run_sql_file

revision = "0002_workspace_slugs"
down_revision = "0001_schema"


def upgrade() -> None:
    run_sql_file(__file__)
