"""Migrate a database to the schema of this version.

Errors never quote the database's URL, which can contain a password.
"""

import asyncio

import psycopg
import sqlalchemy
from alembic import command
from alembic.config import Config
from alembic.migration import MigrationContext
from alembic.script import ScriptDirectory
from psycopg.conninfo import conninfo_to_dict, timeout_from_conninfo
from sqlalchemy.exc import OperationalError
from sqlalchemy.pool import NullPool

from foretell.errors import InvalidRequest, Unavailable

ADVISORY_LOCK_KEY = 0x666F726574656C6C
"""Key of the advisory lock for migrations: "foretell" as a number."""


def migrate(dsn: str, revision: str = "head") -> str | None:
    """Apply the migrations up to `revision`. Safe to run repeatedly and concurrently.

    Returns the new schema's revision, or None if the database already had it.

    `dsn` is a libpq URI or keyword string. Raises InvalidRequest if it's neither, or if this
    version doesn't know the database's schema. Raises Unavailable if the server can't be reached.
    """
    check_dsn(dsn)
    engine = sqlalchemy.create_engine(
        "postgresql+psycopg://", creator=lambda: psycopg.connect(dsn), poolclass=NullPool
    )
    try:
        with engine.begin() as connection:
            # The lock lasts until the commit. A second process waits, then has nothing to migrate.
            connection.exec_driver_sql(f"SELECT pg_advisory_xact_lock({ADVISORY_LOCK_KEY})")
            config = Config()
            config.set_main_option("script_location", "foretell.server.store:migrations")
            config.attributes["connection"] = connection

            old_revision = _read_revision(connection)
            _reject_unknown_schema(old_revision, config)
            command.upgrade(config, revision)
            new_revision = _read_revision(connection)
    except OperationalError as error:
        reason = " ".join(str(error.orig).split())
        raise Unavailable(f"cannot migrate the database: {reason}") from error
    finally:
        engine.dispose()
    return None if new_revision == old_revision else new_revision


def _read_revision(connection: sqlalchemy.Connection) -> str | None:
    return MigrationContext.configure(connection).get_current_revision()


def _reject_unknown_schema(current: str | None, config: Config) -> None:
    known = [script.revision for script in ScriptDirectory.from_config(config).walk_revisions()]
    if current and current not in known:
        raise InvalidRequest(
            f"the database has the schema {current}, which this version of Foretell doesn't know. "
            "Nothing was changed. Use the version that migrated it, or restore a backup. A "
            "database from before release 0.1.0 can't be upgraded: start with an empty one"
        )


async def migrate_async(dsn: str) -> None:
    """Run `migrate` in a thread."""
    await asyncio.to_thread(migrate, dsn)


_ADVICE = (
    ("unexpected spaces", "escape a space as %20"),
    ("percent-encoded", "escape % as %25"),
    ("IPv6", "put an IPv6 address in [ and ], and escape [ in a password as %5B"),
    ("query parameter", "a parameter after ? is unknown, or has no value"),
    ("connect_timeout", "connect_timeout must be a number of seconds"),
    ("connection option", "it has an unknown option"),
)
"""Pairs of a phrase in a libpq error message, and the advice to show instead of that message.

libpq's own message isn't shown, because it can contain the URL with its password.
"""


def check_dsn(dsn: str) -> None:
    """Raise InvalidRequest if `dsn` is neither a libpq URI nor a list of `key=value`.

    Also rejects an unescaped `@` or `/` in the password. For the password `ab@cd`, libpq would
    treat `cd` as part of the host name, and print it in its errors. For `ab/cd`, it would treat
    `cd@HOST/DATABASE` as the name of the database.
    """
    try:
        options = conninfo_to_dict(dsn)
        timeout_from_conninfo(options)
    except psycopg.Error as error:
        message = str(error)
        advice = next((advice for phrase, advice in _ADVICE if phrase in message), "")
        # `from None` keeps libpq's message, which can contain the password, out of tracebacks.
        raise _make_dsn_error(advice) from None

    hosts = str(options.get("host") or "")
    ports = str(options.get("port") or "")
    database = str(options.get("dbname") or "")
    if "@" in hosts:
        raise _make_dsn_error("escape @ in the user and the password as %40")
    if "@" in database:
        raise _make_dsn_error("escape / in the user and the password as %2F")
    if not all(port.isdecimal() for port in ports.split(",") if port):
        raise _make_dsn_error("the port is not a number")


def _make_dsn_error(advice: str) -> InvalidRequest:
    advice = advice or "expected postgresql://USER:PASSWORD@HOST/DATABASE"
    return InvalidRequest(f"FORETELL_DATABASE_URL is not a valid URL: {advice}")
