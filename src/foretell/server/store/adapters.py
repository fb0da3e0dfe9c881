"""Configure how psycopg converts parameters and results.

Every `str` parameter is escaped, and every `text` column unescaped, because PostgreSQL can't store
some characters (see `codec.py`). JSON passes through as text, because `codec.py` converts it.
"""

from psycopg import postgres
from psycopg.adapt import AdaptersMap, Buffer, Dumper, Loader

from foretell.frozen import Frozen
from foretell.server.store.codec import escape_text, unescape_text


class Json(Frozen):
    """A parameter that contains serialized JSON, as in `Json(dump(value))`."""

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
    """Return the adapters for the store's connections. They load UUIDs and JSON as `str`."""
    adapters = AdaptersMap(postgres.adapters)
    adapters.register_dumper(Json, _JsonDumper)
    adapters.register_dumper(str, _TextDumper)
    adapters.register_loader("text", _TextLoader)
    for name in ("json", "jsonb", "uuid"):
        adapters.register_loader(name, _RawLoader)
    return adapters
