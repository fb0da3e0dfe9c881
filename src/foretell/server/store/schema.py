"""Check that a database has the schema that this version needs.

`schema.json` has the newest migration and the columns that all migrations create. A test keeps it
up to date.
"""

import json
from collections.abc import Collection
from functools import cache
from importlib.resources import files

from foretell.text.wording import join_names


def find_schema_problem(revision: str, columns: Collection[str]) -> str:
    """Return why this version can't use a database, or "".

    `revision` is the database's last migration, and each of its `columns` is `TABLE.COLUMN`.
    """
    needed_revision, needed_columns = _read_schema()
    if revision != needed_revision:
        # Revisions begin with their number.
        is_older = revision < needed_revision
        advice = "Run `foretell migrate`" if is_older else "Use the version that migrated it"
        return (
            f"the database has the schema {revision or '(none)'}, but this version of Foretell "
            f"needs {needed_revision}. {advice}"
        )
    if missing := sorted(needed_columns.difference(columns)):
        return (
            f"the database lacks columns that its migrations created: {join_names(missing)}. "
            "Restore them from a backup"
        )
    return ""


@cache
def _read_schema() -> tuple[str, frozenset[str]]:
    schema = json.loads(files("foretell.server.store").joinpath("schema.json").read_bytes())
    return schema["revision"], frozenset(schema["columns"])
