"""Query a database directly, or dump it to search it for secrets."""

from typing import Any

import psycopg
from psycopg.types.string import TextLoader

from foretell.server.store.adapters import make_adapters

# Leave the tables as a migration leaves them: no rows, and sequences at their start.
EMPTY_TABLES = """
DO $$
DECLARE name text;
BEGIN
  SET LOCAL session_replication_role = replica;
  FOR name IN SELECT format('%I', tablename) FROM pg_tables
    WHERE schemaname = 'public' AND tablename <> 'alembic_version'
  LOOP EXECUTE 'DELETE FROM ' || name; END LOOP;
  PERFORM setval(seqrelid::regclass, seqstart, false) FROM pg_sequence;
END $$
"""


def dump_database(dsn: str) -> str:
    """Return every row of every table."""
    with psycopg.connect(dsn, context=make_adapters()) as connection:
        connection.adapters.register_loader("timestamptz", TextLoader)  # Python has no -infinity
        query = "SELECT format('%I', tablename) FROM pg_tables WHERE schemaname = 'public'"
        tables = [table for (table,) in connection.execute(query.encode())]
        assert "deployment_plan" in tables
        return "\n".join(
            str(row) for table in tables for row in connection.execute(f"TABLE {table}".encode())
        )


def execute(dsn: str, statements: str) -> list[tuple[Any, ...]]:
    with psycopg.connect(dsn) as connection:
        cursor = connection.execute(statements.encode())
        return cursor.fetchall() if cursor.description else []
