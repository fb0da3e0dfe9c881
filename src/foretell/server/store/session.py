"""Run the named statements of `sql/*.sql` on one pooled connection."""

import asyncio
import re
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from typing import Any, TypeAlias

import psycopg
from psycopg import AsyncCursor, errors, postgres
from psycopg.adapt import AdaptersMap, Buffer, Dumper, Loader
from psycopg.rows import dict_row
from psycopg_pool import AsyncConnectionPool

from foretell.engine.store.queue import Job
from foretell.errors import Conflict, NotFound, OutcomeUnknown, Unavailable
from foretell.server.store.codec import escape_text, unescape_text
from foretell.server.store.queue import enqueue

LARGE_JOB_BATCH = 2000
"""A connection that sends more jobs than this at once (about 100 KB) is closed to free memory."""
_NAME = re.compile(r"^-- name: (\w+)( autocommit)?\n", re.MULTILINE)
_COLUMNS = re.compile(r"^-- columns: (\w+)\n(.+?)\n\n", re.MULTILINE | re.DOTALL)
_WRITE_KEYWORDS = re.compile(r"\b(INSERT|UPDATE|DELETE|COPY|pg_advisory_xact_lock)\b")


@dataclass(frozen=True, slots=True)
class Statement:
    """A statement and whether it needs a transaction."""

    text: bytes
    needs_transaction: bool


@cache
def load_statements() -> dict[str, Statement]:
    """Return the statements by name. Raises ValueError for a duplicate name.

    `-- name: NAME` starts a statement. It needs a transaction if it writes or locks, unless
    `autocommit` follows the name. `-- columns: NAME` defines a list of columns that statements can
    use as `@NAME`. The text of a statement is constant, so that connections prepare it once.
    """
    statements: dict[str, Statement] = {}
    directory = files("foretell.server.store").joinpath("sql")
    sql_files = {file.name: file.read_text("utf-8") for file in directory.iterdir()}
    columns = {
        f"@{name}": text for sql in sql_files.values() for name, text in _COLUMNS.findall(sql)
    }
    for file, content in sorted(sql_files.items()):
        _, *parts = _NAME.split(_COLUMNS.sub("", _expand_column_lists(columns, content)))
        for name, autocommit, text in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
            if name in statements:
                raise ValueError(f"{file}: there are two statements with the name {name}")
            writes = _WRITE_KEYWORDS.search(text) is not None
            statements[name] = Statement(text.strip().encode(), writes and not autocommit)
    return statements


def _expand_column_lists(columns: dict[str, str], text: str) -> str:
    for name, column_list in columns.items():
        text = text.replace(name, column_list)
    return text


Connection: TypeAlias = psycopg.AsyncConnection[tuple[Any, ...]]
Pool: TypeAlias = AsyncConnectionPool[Connection]
Row: TypeAlias = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Json:
    """A parameter that contains JSON text."""

    text: bytes


class _JsonDumper(Dumper):
    oid = postgres.types["json"].oid

    def dump(self, obj: Json) -> Buffer:
        return obj.text


class _TextDumper(Dumper):
    # Without an oid, the server chooses the type: text, uuid or an enum.
    def dump(self, obj: str) -> Buffer:
        return escape_text(obj).encode()


class _TextLoader(Loader):
    def load(self, data: Buffer) -> str:
        return unescape_text(str(data, "utf-8"))


class _RawLoader(Loader):
    def load(self, data: Buffer) -> str:
        return str(data, "utf-8")


def make_adapters() -> AdaptersMap:
    """Return adapters that escape text in parameters, and reverse that in results.

    Ids and JSON are loaded as strings.
    """
    adapters = AdaptersMap(postgres.adapters)
    adapters.register_dumper(Json, _JsonDumper)
    adapters.register_dumper(str, _TextDumper)
    adapters.register_loader("text", _TextLoader)
    for name in ("json", "jsonb", "uuid"):
        adapters.register_loader(name, _RawLoader)
    return adapters


class Session:
    """Runs named statements on one connection. Call `commit`, or the pool rolls them back.

    BEGIN is only sent when a statement needs a transaction, so that a single SELECT takes one round
    trip instead of three. Earlier reads lose nothing by running outside the transaction: at the
    isolation level READ COMMITTED, each statement gets its own snapshot anyway.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self.in_transaction = False
        self.jobs: list[Job] = []
        self.after_commit: list[Callable[[], None]] = []
        """Calls that count and log what was saved, so that a step that runs twice counts once."""
        self.has_large_buffers = False
        """Whether the connection should be closed: libpq's buffers grow, and never shrink."""

    async def execute(self, statement_name: str, params: Mapping[str, Any]) -> AsyncCursor[Row]:
        """Run a statement."""
        statement = load_statements()[statement_name]
        if statement.needs_transaction:
            await self.begin_transaction()
        return await self._connection.cursor(row_factory=dict_row).execute(statement.text, params)

    async def begin_transaction(self) -> Connection:
        """Begin the transaction if necessary and return the connection."""
        if not self.in_transaction:
            await self._connection.execute(b"BEGIN")
            self.in_transaction = True
        return self._connection

    async def flush_jobs(self) -> None:
        """Insert the enqueued jobs in one statement."""
        jobs, self.jobs = self.jobs, []
        self.has_large_buffers |= len(jobs) > LARGE_JOB_BATCH
        if jobs:
            await enqueue(await self.begin_transaction(), jobs)

    async def commit(self) -> None:
        """Insert the jobs and commit, in one round trip.

        All invocations of a plan enqueue the same `settle` job, whose row stays locked until the
        commit. One round trip keeps that lock short.

        Raises OutcomeUnknown if the connection breaks before the database has responded.
        """
        if not self.jobs and not self.in_transaction:
            return
        connection = await self.begin_transaction()
        try:
            async with connection.pipeline():
                await self.flush_jobs()
                await connection.execute(b"COMMIT")
        except psycopg.OperationalError as error:
            if connection.closed:
                raise OutcomeUnknown(f"the connection broke during a commit: {error}") from error
            raise

    async def copy(self, statement_name: str, rows: Iterable[Sequence[Any]]) -> None:
        """Run a COPY … FROM STDIN with `rows`."""
        connection = await self.begin_transaction()
        async with (
            connection.cursor() as cursor,
            cursor.copy(load_statements()[statement_name].text) as copy,
        ):
            for row in rows:
                await copy.write_row(row)
                await asyncio.sleep(0)  # otherwise a fast database never lets other tasks run

    async def fetch_first(self, statement_name: str, params: Mapping[str, Any]) -> Row | None:
        """Return the first row, None if there is none."""
        return await (await self.execute(statement_name, params)).fetchone()

    async def fetch_value(self, statement_name: str, params: Mapping[str, Any]) -> Any:
        """Return the first column of the first row, None if there is no row."""
        row = await self.fetch_first(statement_name, params)
        return next(iter(row.values())) if row else None

    async def fetch_rows(self, statement_name: str, params: Mapping[str, Any]) -> list[Row]:
        """Return all rows."""
        return await (await self.execute(statement_name, params)).fetchall()

    async def returns_row(self, statement_name: str, params: Mapping[str, Any]) -> bool:
        """Run a statement, such as UPDATE … RETURNING, and return whether it produced a row."""
        return await self.fetch_first(statement_name, params) is not None


@asynccontextmanager
async def translate_errors() -> AsyncIterator[None]:
    """Convert psycopg's errors to Conflict, NotFound or Unavailable."""
    try:
        yield
    except errors.UniqueViolation as error:
        raise Conflict(f"already exists: {error.diag.message_detail}") from error
    except errors.ForeignKeyViolation as error:
        raise NotFound(f"references a missing row: {error.diag.message_detail}") from error
    except errors.InvalidTextRepresentation as error:
        raise NotFound(f"not found: {error.diag.message_primary}") from error
    except (psycopg.OperationalError, psycopg.InterfaceError) as error:
        # Deadlocks also end up here. As with an outage, the caller can try again.
        raise Unavailable(f"the database is not available: {error}") from error
