"""Database migrations: a module and an SQL file per version. Never edit one that is on main.

Alembic runs them through `env.py`, when `foretell.server.store.migrate` asks it to. To learn the
schema, start reading at `versions/0001_schema.sql`.
"""

from pathlib import Path

from alembic import op


def run_sql_file(file: str | Path) -> None:
    """Run the statements of an SQL file. A migration's module stands for the file of its name."""
    op.get_bind().exec_driver_sql(Path(file).with_suffix(".sql").read_text("utf-8"))
