"""Give the keys and values of JSON columns the names that the code uses (ADR 64).

Each `_convert_*` function handles one dataclass, as it was stored at this version. The paths are
explicit, because users' data, such as Helm values, can have the same keys.

Only the objects on these paths are parsed. Everything else stays `Raw` text, which preserves its
numbers, escapes and key order. PostgreSQL's JSON functions would reject an escaped NUL.
"""

from collections.abc import Callable
from typing import TypeAlias

from alembic import op
from msgspec import Raw, ValidationError, json

from foretell.server.store.migrations import run_sql_file

revision = "0011_standard_terms"
down_revision = "0010_outdated_plans"

Fields: TypeAlias = dict[str, Raw]
Converter: TypeAlias = Callable[[Fields], None]

_BATCH_ROWS = 20  # one value can have several megabytes
_REASONS = {
    "odd-yaml": "malformed-yaml",
    "remark": "note",
    "rendered-alone": "rendered-standalone",
    "skipped-neighbors": "skipped-related-sources",
}
_GUESS_KEYS = ("assumedAliases", "question", "questionIfNoState")


def upgrade() -> None:
    # First, because its locks keep an old worker from writing a row during the conversion.
    run_sql_file(__file__)

    _convert_column("deployment_plan", "findings", _convert_repository_record)
    _convert_column("deployment_plan_target_result", "agent_context", _convert_context)
    _convert_column("deployment_plan_target_result", "agent_evidence", _convert_evidence)
    _convert_column("deployment_plan_target_result", "findings", _convert_finding)
    _convert_column("deployment_plan_target_result", "resources", _convert_resource_change)


def _convert_column(table: str, column: str, convert: Converter) -> None:
    connection = op.get_bind()
    select = f"SELECT id, {column}::text FROM {table} WHERE {column}::text NOT IN ('[]', '{{}}')"
    update = f"UPDATE {table} SET {column} = %s::json WHERE id = %s"

    with connection.exec_driver_sql(select, execution_options={"yield_per": _BATCH_ROWS}) as rows:
        for batch in rows.partitions(_BATCH_ROWS):
            values = [(bytes(_apply(convert, Raw(text))).decode(), id_) for id_, text in batch]
            connection.exec_driver_sql(update, values)


def _apply(convert: Converter, text: Raw) -> Raw:
    """Convert a JSON object, or each object of a list."""
    try:
        value = json.decode(text, type=Fields | list[Fields])
    except ValidationError:  # null, or the string that early versions had as an `obstacle`
        return text

    if isinstance(value, list):
        for fields in value:
            convert(fields)
    else:
        convert(value)
    return Raw(json.encode(value))


def _descend(fields: Fields, key: str, convert: Converter) -> None:
    if key in fields:
        fields[key] = _apply(convert, fields[key])


def _rename(fields: Fields, old: str, new: str) -> None:
    if old in fields:
        fields[new] = fields.pop(old)


def _convert_repository_record(record: Fields) -> None:
    _rename(record, "questions", "ambiguities")
    _rename(record, "answers", "suggestions")


def _convert_context(context: Fields) -> None:
    _rename(context, "part", "application")
    _rename(context, "parts", "applications")
    _descend(context, "current", _convert_side)
    _descend(context, "proposed", _convert_side)
    _descend(context, "assumption", _convert_assumption)
    _descend(context, "record_diagnostics", _convert_diagnostic)
    _descend(context, "amendments", _convert_amendment)


def _convert_side(side: Fields) -> None:
    _rename(side, "source", "checkout")
    if "guesses" not in side:
        _move_guesses(side)


def _move_guesses(side: Fields) -> None:
    """Move the `_GUESS_KEYS` out of the agent's config, where agents now reject them."""
    config = _read_object(side, "agent_config")
    if config.keys().isdisjoint(_GUESS_KEYS):
        return

    # For Terraform, the agent's config only had templates for the two questions. The texts are in
    # the resource's config.
    resource_config = _read_object(_read_object(side, "resource"), "config")
    guesses: dict[str, object] = {
        "assumed_aliases": config.get("assumedAliases", []),
        "ambiguity": resource_config.get("question", ""),
        "ambiguity_if_no_state": resource_config.get("questionIfNoState", ""),
    }
    config = {key: value for key, value in config.items() if key not in _GUESS_KEYS}
    side["guesses"] = Raw(json.encode(guesses))
    side["agent_config"] = Raw(json.encode(config))


def _read_object(fields: Fields, key: str) -> Fields:
    return json.decode(fields[key], type=Fields) if key in fields else {}


def _convert_assumption(assumption: Fields) -> None:
    _rename(assumption, "answer", "suggestion")


def _convert_amendment(amendment: Fields) -> None:
    _descend(amendment, "finding", _convert_finding)
    _descend(amendment, "replacement", _convert_finding)


def _convert_evidence(evidence: Fields) -> None:
    _rename(evidence, "lacks_only_owners", "lacks_only_deployers")
    _rename(evidence, "doubts", "diagnostics")
    _descend(evidence, "diagnostics", _convert_diagnostic)
    _descend(evidence, "uses", _convert_source_use)
    _descend(evidence, "names", _convert_target_names)


def _convert_diagnostic(diagnostic: Fields) -> None:
    _rename(diagnostic, "answer", "suggestion")
    _rename(diagnostic, "is_standing", "is_preexisting")
    reason = json.decode(diagnostic["reason"])
    diagnostic["reason"] = Raw(json.encode(_REASONS.get(reason, reason)))


def _convert_source_use(use: Fields) -> None:
    _rename(use, "owner", "deployer")
    _rename(use, "obstacle", "diagnostic")
    _descend(use, "diagnostic", _convert_diagnostic)


def _convert_target_names(names: Fields) -> None:
    _rename(names, "place", "destination")


def _convert_finding(finding: Fields) -> None:
    _rename(finding, "judge", "validator")


def _convert_resource_change(change: Fields) -> None:
    _rename(change, "owner", "deployer")
