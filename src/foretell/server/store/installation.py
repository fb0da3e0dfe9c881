"""Check the database's schema, and store the id of the key that all workers share."""

import json
from collections.abc import Collection
from functools import cache
from importlib.resources import files

from foretell.server.store.session import Session
from foretell.text.wording import join_names


class Installation(Session):
    """Database operations on installation-wide values."""

    async def find_schema_problem(self) -> str:
        """Return an error message if the schema is incompatible with this version, or else ""."""
        columns = {row["name"] for row in await self.fetch_rows("schema_columns", {})}
        revision = ""  # a database that was never migrated has no `alembic_version` table
        if "alembic_version.version_num" in columns:
            revision = await self.fetch_value("schema_revision", {}) or ""
        return _compare_schema(revision, columns)

    async def get_or_set_installation_key_id(self, key_id: str) -> str:
        """Return the stored id of the installation key. If there is none, store `key_id`."""
        return str(await self.fetch_value("installation_key_id", {"key_id": key_id}))

    async def replace_installation_key_id(self, key_id: str) -> None:
        """Save the id of the installation key."""
        await self.execute("replace_installation_key_id", {"key_id": key_id})


def _compare_schema(revision: str, columns: Collection[str]) -> str:
    """Return why this version can't use a database, or "".

    `schema.json` has the newest migration and the columns that all migrations create. A test keeps
    it up to date.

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
