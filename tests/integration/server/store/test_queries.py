"""The server can plan every statement, and all of them are used."""

import re
from pathlib import Path

import psycopg

import foretell.server.store
from foretell.server.store.session import load_statements

PACKAGE = Path(foretell.server.store.__file__).parent
PARAMETER = re.compile(rb"%\((\w+)\)s")


def _number_placeholders(text: bytes) -> bytes:
    """Return the statement with the server's own placeholders: `$1` and so on."""
    names = list(dict.fromkeys(PARAMETER.findall(text)))
    return PARAMETER.sub(lambda match: b"$%d" % (names.index(match[1]) + 1), text)


def test_the_server_can_plan_every_statement(database: str) -> None:
    with psycopg.connect(database, autocommit=True) as connection:
        for name, statement in load_statements().items():
            if not statement.text.startswith(b"COPY"):
                connection.execute(
                    f"PREPARE {name}_ AS ".encode() + _number_placeholders(statement.text)
                )


def test_only_reads_without_locks_run_outside_of_a_transaction(database: str) -> None:
    standalone = {
        name for name, statement in load_statements().items() if not statement.needs_transaction
    }
    with psycopg.connect(database, autocommit=True) as connection:
        connection.execute("SET default_transaction_read_only = on")
        for name in standalone - {"start_attempt"}:
            text = PARAMETER.sub(b"NULL", load_statements()[name].text)
            connection.execute(text)
    assert "start_attempt" in standalone


def test_every_statement_is_used() -> None:
    sources = "".join(path.read_text() for path in PACKAGE.glob("*.py"))
    # One statement per part of the inventory, named by verb and table.
    tables = re.findall(r'InventoryKind\.\w+, \w+, "(\w+)"', sources)
    used = {f"{verb}_{table}" for verb in ("put", "delete") for table in tables}
    assert [
        name for name in load_statements() if f'"{name}"' not in sources and name not in used
    ] == []
