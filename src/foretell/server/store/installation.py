"""Read the database's schema version, and store the id of the key that all workers share."""

from foretell.server.store.schema import find_schema_problem
from foretell.server.store.session import Session


class Installation(Session):
    """Database operations on installation-wide values."""

    async def find_schema_problem(self) -> str:
        """Return an error message if the schema is incompatible with this version, or else ""."""
        columns = {row["name"] for row in await self.fetch_rows("schema_columns", {})}
        revision = ""  # a database that was never migrated has no `alembic_version` table
        if "alembic_version.version_num" in columns:
            revision = await self.fetch_value("schema_revision", {}) or ""
        return find_schema_problem(revision, columns)

    async def get_or_set_installation_key_id(self, key_id: str) -> str:
        """Return the stored id of the installation key. If there is none, store `key_id`."""
        return str(await self.fetch_value("installation_key_id", {"key_id": key_id}))

    async def replace_installation_key_id(self, key_id: str) -> None:
        """Save the id of the installation key."""
        await self.execute("replace_installation_key_id", {"key_id": key_id})
