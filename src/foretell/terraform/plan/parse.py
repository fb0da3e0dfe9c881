"""Parse the output of `terraform show -json PLANFILE`. Errors name fields, but never values."""

import re
from collections.abc import Iterator
from typing import Any, AnyStr, Final

from foretell.errors import InvalidRequest
from foretell.terraform.plan.plan import (
    ActionInvocation,
    Change,
    Deferred,
    FailedCheck,
    ParsedPlan,
    read_entry_address,
)
from foretell.text.exact_json import dumps, loads
from foretell.text.nested import describe_type

_PLAN_START: Final = re.compile(
    r'^(?:\x1b\[[\d;]*m)*(\{\s*"(?:plan_)?format_version")', re.MULTILINE
)
_VERSION: Final = re.compile(r"(\d+)\.(\d+)(?:\D.*)?\Z")
_FAILED_STATUSES: Final = frozenset({"fail", "error"})
_USAGE_HINT: Final = "pass the whole output of `terraform show -json PLANFILE`"
_SEVERAL_PLANS_HINT: Final = "pass one plan at a time (with terragrunt, use --json-out-dir)"
_DOCUMENT_KIND_BY_FIELD: Final = {
    "planned_values": "",
    "resource_changes": "",
    "values": "a state",
    "provider_schemas": "the output of `providers schema -json`",
    "diagnostics": "the output of `validate -json`",
    "function_signatures": "the output of `metadata functions -json`",
    "lineage": "a state file",
    "remote_plan_format": "a link to a plan in HCP Terraform",
    "encrypted_data": "an encrypted file",
}
"""Maps a top-level field to the kind of Terraform JSON that has it, to explain wrong input.

The fields are checked in this order. "" means that the document is a plan.
"""
_MAX_PREAMBLE_LENGTH: Final = 100_000
"""The JSON has to start within this many characters."""
BINARY_PLAN: Final = b"PK\x03\x04"
"""A binary plan file is a ZIP archive."""


def parse(text: str | bytes | dict[str, Any]) -> ParsedPlan:
    """Parse a plan of format 0.1 to 1.x, or the redacted form of HCP Terraform.

    A dict is accepted too, but its plan hash may differ: `json.loads` turns the number 1.10 into
    1.1. Raises InvalidRequest for any other input, including plans with an unknown major version.
    """
    if isinstance(text, dict):
        text = dumps(text)
    if isinstance(text, bytes) and text.startswith(BINARY_PLAN):
        raise InvalidRequest(f"this is a binary plan file: {_USAGE_HINT}")
    try:
        document = loads(_extract_json(text), source="the plan")
    except InvalidRequest as error:
        if len(_PLAN_START.findall(_decode_latin1(text))) > 1:
            raise InvalidRequest(f"the input has several plans: {_SEVERAL_PLANS_HINT}") from None
        raise InvalidRequest(f"{error}; {_USAGE_HINT}") from None
    if not isinstance(document, dict):
        raise InvalidRequest(f"the plan must be a JSON object, not {describe_type(document)}")
    return parse_document(document)


def _extract_json(text: str | bytes) -> str | bytes:
    """Return the JSON without surrounding output, such as warnings and logs of CI wrappers."""
    match = _PLAN_START.search(_decode_latin1(text[:_MAX_PREAMBLE_LENGTH]))
    if match is None:
        return text
    start = match.start(1)
    # GitHub Actions commands, such as `::debug::`, may follow the JSON.
    if isinstance(text, str):
        return _slice_json(text, start, "\n::", "}")
    return _slice_json(text, start, b"\n::", b"}")


def _slice_json(text: AnyStr, start: int, trailer: AnyStr, closing_brace: AnyStr) -> AnyStr:
    """Return the text from `start` through the last closing brace before `trailer`.

    If `trailer` doesn't occur, search to the end. If there is no brace, return the whole text.
    """
    end = text.find(trailer, start)
    last_brace = text.rfind(closing_brace, start, len(text) if end < 0 else end)
    return text[start : last_brace + 1] or text  # slice only once: each slice copies the plan


def _decode_latin1(text: str | bytes) -> str:
    """Decode as Latin-1, so that character offsets equal byte offsets."""
    return text if isinstance(text, str) else text.decode("latin-1")


def parse_document(document: dict[str, Any], *, redacted: bool = False) -> ParsedPlan:
    """Parse JSON that `exact_json.loads` has read. Set `redacted` if its secrets are masked."""
    is_hcp_redacted = "plan_format_version" in document
    version = _check_version(document, is_hcp_redacted)
    return ParsedPlan(
        format_version=version,
        terraform_version=_read_string(document, "terraform_version", ""),
        changes=_read_changes(document, "resource_changes"),
        outputs=_read_outputs(document),
        drift=_read_changes(document, "resource_drift"),
        deferred=_read_deferred(document),
        deferred_action_invocations=_read_action_invocations(
            document, "deferred_action_invocations"
        ),
        action_invocations=_read_action_invocations(document, "action_invocations"),
        checks=tuple(_read_failing_checks(document)),
        applyable=_read_bool(document, "applyable"),
        complete=_read_bool(document, "complete"),
        errored=_read_bool(document, "errored"),
        document=document,
        is_hcp_redacted=is_hcp_redacted,
        redacted=redacted,
    )


def _check_version(document: dict[str, Any], is_hcp_redacted: bool) -> str:
    """Return the format version. Raises InvalidRequest if this isn't a supported plan."""
    key = "plan_format_version" if is_hcp_redacted else "format_version"
    kind = next((kind for field, kind in _DOCUMENT_KIND_BY_FIELD.items() if field in document), "")
    if kind and not is_hcp_redacted:
        raise InvalidRequest(f"this is {kind}, not a plan; {_USAGE_HINT}")
    version = document.get(key)
    if not isinstance(version, str):
        raise InvalidRequest(f'the plan has no {key} like "1.2"; {_USAGE_HINT}')
    match = _VERSION.match(version)
    if match is None or int(match[1]) > 1 or (int(match[1]), int(match[2])) < (0, 1):
        raise InvalidRequest(f"{key} {version[:20]!r} is not supported: expected 0.1 to 1.x")
    return version


def _read_changes(document: dict[str, Any], key: str) -> tuple[Change, ...]:
    return tuple(
        _read_change(entry, field_path) for entry, field_path in _read_objects(document, key, key)
    )


def _read_change(entry: dict[str, Any], field_path: str) -> Change:
    change = _read_object(entry, "change", field_path)
    return Change(
        address=_read_address(entry, field_path),
        mode=_read_string(entry, "mode", "managed", field_path),
        type=_read_string(entry, "type", "", field_path),
        name=_read_string(entry, "name", "", field_path),
        deposed=_read_string(entry, "deposed", "", field_path),
        previous_address=_read_string(entry, "previous_address", "", field_path),
        reason=_read_string(entry, "action_reason", "", field_path),
        replace_paths=_read_replace_paths(change.get("replace_paths")),
        importing=change.get("importing"),
        **_read_actions_and_values(change, f"{field_path}.change"),
    )


def _read_actions_and_values(change: dict[str, Any], field_path: str) -> dict[str, Any]:
    return {
        "actions": _read_actions(change, field_path),
        "before": change.get("before"),
        "after": change.get("after"),
        "after_unknown": change.get("after_unknown"),
        "before_sensitive": change.get("before_sensitive"),
        "after_sensitive": change.get("after_sensitive"),
    }


def _read_actions(change: dict[str, Any], field_path: str) -> tuple[str, ...]:
    actions = change.get("actions")
    if not isinstance(actions, list) or not all(isinstance(action, str) for action in actions):
        raise InvalidRequest(
            f"{field_path}.actions must be a list of strings, not {describe_type(actions)}"
        )
    return tuple(actions)


def _read_replace_paths(paths: Any) -> tuple[tuple[Any, ...], ...]:
    if not isinstance(paths, list):
        return ()
    return tuple(tuple(path) for path in paths if isinstance(path, list))


def _read_outputs(document: dict[str, Any]) -> tuple[Change, ...]:
    outputs = document.get("output_changes") or {}
    if not isinstance(outputs, dict):
        raise InvalidRequest(f"output_changes must be an object, not {describe_type(outputs)}")
    return tuple(
        Change(
            address=f"output.{name}",
            mode="output",
            name=name,
            **_read_actions_and_values(
                _read_object(outputs, name, "output_changes"), "output_changes[…]"
            ),
        )
        for name in outputs
    )


def _read_deferred(document: dict[str, Any]) -> tuple[Deferred, ...]:
    return tuple(
        Deferred(
            _read_string(entry, "reason", "unknown", field_path),
            _read_change(
                _read_object(entry, "resource_change", field_path), f"{field_path}.resource_change"
            ),
        )
        for entry, field_path in _read_objects(document, "deferred_changes", "deferred_changes")
    )


def _read_action_invocations(document: dict[str, Any], key: str) -> tuple[ActionInvocation, ...]:
    return tuple(
        _read_action_invocation(entry, field_path)
        for entry, field_path in _read_objects(document, key, key)
    )


def _read_action_invocation(entry: dict[str, Any], field_path: str) -> ActionInvocation:
    """Parse a call of a provider action. A deferred one is nested under `action_invocation`."""
    nested_entry = entry.get("action_invocation")
    invocation = nested_entry if isinstance(nested_entry, dict) else entry
    return ActionInvocation(
        _read_string(invocation, "address", "", field_path),
        _read_string(invocation, "type", "", field_path),
        entry=entry,
    )


def _read_failing_checks(document: dict[str, Any]) -> Iterator[FailedCheck]:
    for entry, field_path in _read_objects(document, "checks", "checks"):
        if str(entry.get("status")) in _FAILED_STATUSES:
            address = entry.get("address")
            name = address.get("to_display") if isinstance(address, dict) else None
            yield FailedCheck(
                str(name or "?"),
                str(entry["status"]),
                tuple(_read_check_messages(entry, field_path)),
            )


def _read_check_messages(check: dict[str, Any], field_path: str) -> Iterator[str]:
    for instance, instance_path in _read_objects(check, "instances", f"{field_path}.instances"):
        for problem, _ in _read_objects(instance, "problems", f"{instance_path}.problems"):
            if isinstance(message := problem.get("message"), str):
                yield message


def _read_objects(
    parent: dict[str, Any], key: str, list_path: str
) -> Iterator[tuple[dict[str, Any], str]]:
    """Yield each object of the list under `key`, with its path for error messages."""
    entries = parent.get(key)
    if entries is None:
        return
    if not isinstance(entries, list):
        raise InvalidRequest(f"{list_path} must be a list, not {describe_type(entries)}")
    for index, entry in enumerate(entries):
        entry_path = f"{list_path}[{index}]"
        if not isinstance(entry, dict):
            raise InvalidRequest(f"{entry_path} must be an object, not {describe_type(entry)}")
        yield entry, entry_path


def _read_object(parent: dict[str, Any], key: str, field_path: str) -> dict[str, Any]:
    value = parent.get(key)
    if not isinstance(value, dict):
        name = key if field_path != "output_changes" else "[…]"  # the name may contain a secret
        raise InvalidRequest(f"{field_path}.{name} must be an object, not {describe_type(value)}")
    return value


def _read_address(entry: dict[str, Any], field_path: str) -> str:
    if not any(_read_string(entry, key, "", field_path) for key in ("address", "name")):
        raise InvalidRequest(f"{field_path}.address is missing")
    return read_entry_address(entry)


def _read_string(parent: dict[str, Any], key: str, default: str, field_path: str = "") -> str:
    value = parent.get(key)
    if value is None:
        return default
    if not isinstance(value, str):
        value_path = f"{field_path}.{key}" if field_path else key
        raise InvalidRequest(f"{value_path} must be a string, not {describe_type(value)}")
    return value


def _read_bool(document: dict[str, Any], key: str) -> bool | None:
    value = document.get(key)
    if value is not None and not isinstance(value, bool):
        raise InvalidRequest(f"{key} must be true or false, not {describe_type(value)}")
    return value
