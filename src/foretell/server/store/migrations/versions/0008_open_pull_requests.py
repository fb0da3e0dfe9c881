"""List a workspace's open pull requests."""

from foretell.server.store.migrations import run_sql_file

revision = "0008_open_pull_requests"
down_revision = "0007_observed_targets"


def upgrade() -> None:
    run_sql_file(__file__)
