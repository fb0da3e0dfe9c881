"""Migration 0011 converts each old name, and leaves users' data as it is."""

import json
import re
from pathlib import Path

import psycopg
import pytest

from foretell.server.store.migrate import migrate
from tests.support.server.database import execute

RESULTS = "deployment_plan_target_result"
RENAME = re.compile(r"([\w-]+)->([\w-]+)")
USER_DATA = (
    r'{"source": {"owner": "%s"}, "question": "a\u0000é\ue0000000", "reason": "remark",'
    r' "judge": [1e400, 1.10, -0, 123456789012345678901234567890], "answer": null}'
)
DIAGNOSTIC = """{
    "reason": "remark->note", "detail": "remark",
    "answer->suggestion": "a", "is_standing->is_preexisting": true
}"""
FINDING = '{"judge->validator": "kube-apiserver", "reason": "remark"}'
SIDE = f'{{"source->checkout": {{"url": "a"}}, "guesses": {{}}, "agent_config": {USER_DATA}}}'
CONTEXT = f"""{{
    "part->application": null, "parts->applications": [{{"name": "web"}}], "head": {{"owner": "a"}},
    "current": {SIDE}, "proposed": {SIDE}, "assumption": {{"answer->suggestion": "a"}},
    "record_diagnostics": [{DIAGNOSTIC}],
    "amendments": [{{"finding": {FINDING}, "replacement": {FINDING}}}]
}}"""
EVIDENCE = f"""{{
    "lacks_only_owners->lacks_only_deployers": true, "names": {{"place->destination": "prod"}},
    "doubts->diagnostics": [
        {DIAGNOSTIC}, {{"reason": "plugin"}}, {{"reason": "odd-yaml->malformed-yaml"}},
        {{"reason": "rendered-alone->rendered-standalone"}},
        {{"reason": "skipped-neighbors->skipped-related-sources"}}
    ],
    "uses": [
        {{"owner->deployer": "a", "obstacle->diagnostic": {DIAGNOSTIC}}},
        {{"obstacle->diagnostic": null}}, {{"obstacle->diagnostic": ""}}
    ]
}}"""
COLUMNS = (
    ("deployment_plan", "findings", '{"questions->ambiguities": [], "answers->suggestions": []}'),
    (RESULTS, "dispatch_context->agent_context", CONTEXT),
    (RESULTS, "evidence->agent_evidence", EVIDENCE),
    (RESULTS, "findings", f"[{FINDING}]"),
    (RESULTS, "resources", f'[{{"owner->deployer": "a", "fields": [{{"old": {USER_DATA}}}]}}]'),
    (RESULTS, "agent_state", USER_DATA),
)
"""Each table, column and value. `OLD->NEW` is a name before and after the migration."""
ADD_RESULTS = """
INSERT INTO deployment_plan_target_result (target_id, plan_id, invocation_id)
SELECT id, plan_id, gen_random_uuid() FROM deployment_plan_target, generate_series(1, 50)
"""


@pytest.fixture
def old_database(new_database: str) -> str:
    execute(new_database, "DROP SCHEMA public CASCADE; CREATE SCHEMA public")
    migrate(new_database, "0001")
    execute(new_database, Path(__file__).with_name("old_rows.sql").read_text())
    migrate(new_database, "0010")
    return new_database


def fill_column(dsn: str, table: str, column: str, text: str) -> None:
    with psycopg.connect(dsn) as connection:
        connection.execute(f"UPDATE {table} SET {column} = %s".encode(), [text])


def read_column(dsn: str, table: str, column: str) -> str:
    """Return the text that all rows have."""
    ((text,),) = execute(dsn, f"SELECT DISTINCT {column}::text FROM {table}")
    return str(text)


def test_only_the_names_of_fields_and_reasons_change(old_database: str) -> None:
    execute(old_database, ADD_RESULTS)  # several batches
    for table, column, value in COLUMNS:
        fill_column(old_database, table, RENAME.sub(r"\1", column), RENAME.sub(r"\1", value))

    migrate(old_database, "0011")

    for table, column, value in COLUMNS:
        text = read_column(old_database, table, RENAME.sub(r"\2", column))
        assert json.loads(text) == json.loads(RENAME.sub(r"\2", value))
        assert text.count(USER_DATA) == value.count(USER_DATA)


def test_a_queued_job_keeps_the_guesses_in_its_config(old_database: str) -> None:
    resource = {"config": {"question": "?"}}
    config = {"path": "web", "assumedAliases": ["a"], "question": "{{ resource.config.question }}"}
    context = {"current": None, "proposed": {"agent_config": config, "resource": resource}}
    fill_column(old_database, RESULTS, "dispatch_context", json.dumps(context))

    migrate(old_database, "0011")

    assert json.loads(read_column(old_database, RESULTS, "agent_context"))["proposed"] == {
        "agent_config": {"path": "web"},
        "resource": resource,
        "guesses": {"assumed_aliases": ["a"], "ambiguity": "?", "ambiguity_if_no_state": ""},
    }


@pytest.mark.parametrize(("key", "is_kept"), [("edits", False), ("changeGroups", True)])
def test_only_documents_with_old_keys_are_deleted(
    old_database: str, key: str, is_kept: bool
) -> None:
    document = json.dumps({key: []})
    for column in ("document", "brief_document"):
        fill_column(old_database, "deployment_plan", column, document)

    migrate(old_database, "0011")

    expected = document.encode() if is_kept else None
    rows = execute(old_database, "SELECT document, brief_document FROM deployment_plan")
    assert rows == [(expected, expected)]
