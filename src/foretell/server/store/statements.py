"""Load the named SQL statements from `sql/*.sql`.

Two kinds of comment give these files their structure:

    -- columns: plan_columns        defines text that any file can insert as `@plan_columns`.
    id, workspace_id, status        The text ends at the next blank line.

    -- name: plan                   starts a statement, which ends at the next `-- name:`.
    SELECT @plan_columns FROM deployment_plan WHERE id = %(plan_id)s

A statement needs a transaction if it contains one of the `_WRITE_KEYWORDS`, unless its header is
`-- name: NAME autocommit`. A comment above a header counts as text of the previous statement, so
avoid those keywords in comments.

The text of a statement is constant, so that each connection prepares it only once.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from importlib.resources import files

_HEADER = re.compile(r"^-- name: (\w+)( autocommit)?\n", re.MULTILINE)
_COLUMNS = re.compile(r"^-- columns: (\w+)\n(.+?)\n\n", re.MULTILINE | re.DOTALL)
_WRITE_KEYWORDS = re.compile(r"\b(INSERT|UPDATE|DELETE|COPY|pg_advisory_xact_lock)\b")
"""Matches statements that write or lock, including `SELECT ... FOR UPDATE`."""


@dataclass(frozen=True, slots=True)
class Statement:
    """A statement and whether it needs a transaction."""

    text: bytes
    needs_transaction: bool


@cache
def load_statements() -> dict[str, Statement]:
    """Return the statements by name. Raises ValueError for a duplicate name."""
    directory = files("foretell.server.store").joinpath("sql")
    sql_files = {file.name: file.read_text("utf-8") for file in directory.iterdir()}
    column_lists = {
        name: columns for sql in sql_files.values() for name, columns in _COLUMNS.findall(sql)
    }

    statements: dict[str, Statement] = {}
    for file_name, sql in sorted(sql_files.items()):
        for name, statement in _split_statements(_expand_column_lists(sql, column_lists)):
            if name in statements:
                raise ValueError(f"{file_name}: there are two statements with the name {name}")
            statements[name] = statement
    return statements


def _expand_column_lists(sql: str, column_lists: Mapping[str, str]) -> str:
    """Replace each `@NAME` with its columns, and remove the `-- columns:` definitions."""
    for name, columns in column_lists.items():
        sql = sql.replace(f"@{name}", columns)
    return _COLUMNS.sub("", sql)


def _split_statements(sql: str) -> Iterator[tuple[str, Statement]]:
    r"""Yield each statement with its name. Text before the first header is ignored.

    >>> dict(_split_statements("-- name: lock\nSELECT 1 FOR UPDATE\n"))
    {'lock': Statement(text=b'SELECT 1 FOR UPDATE', needs_transaction=True)}
    """
    # After the preamble, `split` returns three pieces per statement: both groups, then the text.
    _preamble, *pieces = _HEADER.split(sql)
    for start in range(0, len(pieces), 3):
        name, autocommit, text = pieces[start : start + 3]
        needs_transaction = _WRITE_KEYWORDS.search(text) is not None and not autocommit
        yield name, Statement(text.strip().encode(), needs_transaction)
