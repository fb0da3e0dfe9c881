"""Parse the output of `terraform show -json PLANFILE`.

The input often comes from a CI job, so it may have log lines around the JSON, or be the wrong kind
of file. `parse` finds the JSON, and `parse_document` validates and converts it.

A plan contains secrets, so errors name the path and type of a field instead of quoting its value:
"resource_changes[3].change must be an object, not a list". The `_read_*` functions take the path
of the object that they read for this purpose. The path of the whole document is "".
"""

import json
import re
from collections.abc import Iterator
from typing import Any, Final

from foretell.errors import InvalidRequest
from foretell.terraform.plan.plan import ActionInvocation, Change, Deferred, FailedCheck, ParsedPlan
from foretell.text.decoding import decode_file, decode_for_search
from foretell.text.exact_json import dumps, loads
from foretell.text.nested import describe_type, get_map

_PLAN_START: Final = re.compile(
    r'^(?:\x1b\[[\d;]*m)*(\{\s*"(?:plan_)?format_version")', re.MULTILINE
)
"""A line that starts with `{"format_version"` or HCP's equivalent, after any ANSI color codes."""
_VERSION: Final = re.compile(r"(\d+)\.(\d+)(?:\D.*)?\Z")
_FAILED_STATUSES: Final = frozenset({"fail", "error"})
_USAGE_HINT: Final = "pass the whole output of `terraform show -json PLANFILE`"
_SEVERAL_PLANS_HINT: Final = "pass one plan at a time (with terragrunt, use --json-out-dir)"
_PLAN_FIELDS: Final = ("planned_values", "resource_changes")
"""A document with one of these top-level fields is a plan."""
_DOCUMENT_KIND_BY_FIELD: Final = {
    "values": "a state",
    "provider_schemas": "the output of `providers schema -json`",
    "diagnostics": "the output of `validate -json`",
    "function_signatures": "the output of `metadata functions -json`",
    "lineage": "a state file",
    "remote_plan_format": "a link to a plan in HCP Terraform",
    "encrypted_data": "an encrypted file",
}
"""Top-level fields that identify Terraform's other JSON documents. The first match wins."""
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
    if isinstance(text, bytes):
        if text.startswith(BINARY_PLAN):
            raise InvalidRequest(f"this is a binary plan file: {_USAGE_HINT}")
        text = _decode_plan(text)

    try:
        document = loads(_extract_json(text), source="the plan")
    except InvalidRequest as error:
        if len(_PLAN_START.findall(text)) > 1:
            raise InvalidRequest(f"the input has several plans: {_SEVERAL_PLANS_HINT}") from None
        raise InvalidRequest(f"{error}; {_USAGE_HINT}") from None

    if not isinstance(document, dict):
        raise InvalidRequest(f"the plan must be a JSON object, not {describe_type(document)}")
    return parse_document(document)


def _decode_plan(content: bytes) -> str:
    """Return the text. Only the JSON must be valid: logs around it can have any bytes."""
    text = decode_for_search(content)
    return decode_file(content, "the plan") if "\ufffd" in _extract_json(text) else text


def _extract_json(text: str) -> str:
    """Return the JSON without surrounding output, such as warnings and logs of CI wrappers."""
    match = _PLAN_START.search(text, 0, _MAX_PREAMBLE_LENGTH)
    if match is None:
        return text

    start = match.start(1)
    trailer = text.find("\n::", start)  # GitHub Actions commands, such as `::debug::`
    last_brace = text.rfind("}", start, len(text) if trailer < 0 else trailer)
    return text[start : last_brace + 1] or text  # slice only once: each slice copies the plan


def parse_document(document: dict[str, Any], *, redacted: bool = False) -> ParsedPlan:
    """Parse JSON that `exact_json.loads` has read. Set `redacted` if its secrets are masked."""
    is_hcp_redacted = "plan_format_version" in document
    if not is_hcp_redacted:
        _reject_other_documents(document)
    version = _read_version(
        document, "plan_format_version" if is_hcp_redacted else "format_version"
    )

    return ParsedPlan(
        format_version=version,
        terraform_version=_read_string(document, "terraform_version", path=""),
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


def _reject_other_documents(document: dict[str, Any]) -> None:
    """Raise InvalidRequest if the document is another kind of Terraform JSON, such as a state."""
    if any(field in document for field in _PLAN_FIELDS):
        return
    for field, kind in _DOCUMENT_KIND_BY_FIELD.items():
        if field in document:
            raise InvalidRequest(f"this is {kind}, not a plan; {_USAGE_HINT}")


def _read_version(document: dict[str, Any], key: str) -> str:
    version = document.get(key)
    if not isinstance(version, str):
        raise InvalidRequest(f'the plan has no {key} like "1.2"; {_USAGE_HINT}')
    if not _is_supported_version(version):
        raise InvalidRequest(f"{key} {version[:20]!r} is not supported: expected 0.1 to 1.x")
    return version


def _is_supported_version(version: str) -> bool:
    match = _VERSION.match(version)
    if match is None:
        return False
    major = int(match[1])
    return major <= 1 and (major, int(match[2])) >= (0, 1)


def _read_changes(document: dict[str, Any], key: str) -> tuple[Change, ...]:
    return tuple(_read_change(entry, path) for entry, path in _read_objects(document, key, path=""))


def _read_change(entry: dict[str, Any], path: str) -> Change:
    change_path = f"{path}.change"
    change = _require_object(entry.get("change"), change_path)
    return Change(
        address=_read_address(entry, path),
        mode=_read_string(entry, "mode", path, default="managed"),
        type=_read_string(entry, "type", path),
        name=_read_string(entry, "name", path),
        deposed=_read_string(entry, "deposed", path),
        previous_address=_read_string(entry, "previous_address", path),
        reason=_read_string(entry, "action_reason", path),
        replace_paths=_read_replace_paths(change.get("replace_paths")),
        importing=change.get("importing"),
        **_read_actions_and_values(change, change_path),
    )


def _read_address(entry: dict[str, Any], path: str) -> str:
    """Return a resource's address. Build it if it's missing, as in Terraform 1.0's drift."""
    if address := _read_string(entry, "address", path):
        return address
    if not _read_string(entry, "name", path):
        raise InvalidRequest(f"{path}.address is missing")

    parts = (entry.get("module_address"), entry.get("type"), entry.get("name"))
    index = entry.get("index")
    suffix = "" if index is None else f"[{json.dumps(index)}]"
    return ".".join(str(part) for part in parts if part) + suffix


def _read_actions_and_values(change: dict[str, Any], path: str) -> dict[str, Any]:
    """Return the arguments of `Change` that resources and outputs have in common."""
    return {
        "actions": _read_actions(change, path),
        "before": change.get("before"),
        "after": change.get("after"),
        "after_unknown": change.get("after_unknown"),
        "before_sensitive": change.get("before_sensitive"),
        "after_sensitive": change.get("after_sensitive"),
    }


def _read_actions(change: dict[str, Any], path: str) -> tuple[str, ...]:
    actions = change.get("actions")
    if not isinstance(actions, list) or not all(isinstance(action, str) for action in actions):
        raise InvalidRequest(
            f"{path}.actions must be a list of strings, not {describe_type(actions)}"
        )
    return tuple(actions)


def _read_replace_paths(paths: Any) -> tuple[tuple[Any, ...], ...]:
    if not isinstance(paths, list):
        return ()
    return tuple(tuple(path) for path in paths if isinstance(path, list))


def _read_outputs(document: dict[str, Any]) -> tuple[Change, ...]:
    outputs = _require_object(document.get("output_changes") or {}, "output_changes")
    return tuple(_read_output(name, entry) for name, entry in outputs.items())


def _read_output(name: str, entry: Any) -> Change:
    # Errors have `[…]` in place of the name, because it may contain a secret.
    change = _require_object(entry, "output_changes.[…]")
    return Change(
        address=f"output.{name}",
        mode="output",
        name=name,
        **_read_actions_and_values(change, "output_changes[…]"),
    )


def _read_deferred(document: dict[str, Any]) -> tuple[Deferred, ...]:
    deferred = []
    for entry, path in _read_objects(document, "deferred_changes", path=""):
        reason = _read_string(entry, "reason", path, default="unknown")
        change_path = f"{path}.resource_change"
        change_entry = _require_object(entry.get("resource_change"), change_path)
        deferred.append(Deferred(reason, _read_change(change_entry, change_path)))
    return tuple(deferred)


def _read_action_invocations(document: dict[str, Any], key: str) -> tuple[ActionInvocation, ...]:
    entries = _read_objects(document, key, path="")
    return tuple(_read_action_invocation(entry, path) for entry, path in entries)


def _read_action_invocation(entry: dict[str, Any], path: str) -> ActionInvocation:
    """Parse a call of a provider action. A deferred one is nested under `action_invocation`."""
    nested_entry = entry.get("action_invocation")
    invocation = nested_entry if isinstance(nested_entry, dict) else entry
    return ActionInvocation(
        address=_read_string(invocation, "address", path),
        type=_read_string(invocation, "type", path),
        entry=entry,
    )


def _read_failing_checks(document: dict[str, Any]) -> Iterator[FailedCheck]:
    for entry, path in _read_objects(document, "checks", path=""):
        status = str(entry.get("status"))
        if status in _FAILED_STATUSES:
            address = get_map(entry, "address").get("to_display") or "?"
            yield FailedCheck(str(address), status, tuple(_read_check_messages(entry, path)))


def _read_check_messages(check: dict[str, Any], path: str) -> Iterator[str]:
    for instance, instance_path in _read_objects(check, "instances", path):
        for problem, _ in _read_objects(instance, "problems", instance_path):
            if isinstance(message := problem.get("message"), str):
                yield message


def _read_objects(
    parent: dict[str, Any], key: str, path: str
) -> Iterator[tuple[dict[str, Any], str]]:
    """Yield (object, its path) for each entry of the list under `key`. The list may be missing."""
    entries = parent.get(key)
    if entries is None:
        return
    list_path = _join_path(path, key)
    if not isinstance(entries, list):
        raise InvalidRequest(f"{list_path} must be a list, not {describe_type(entries)}")

    for index, entry in enumerate(entries):
        entry_path = f"{list_path}[{index}]"
        yield _require_object(entry, entry_path), entry_path


def _require_object(value: Any, path: str) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise InvalidRequest(f"{path} must be an object, not {describe_type(value)}")
    return value


def _read_string(parent: dict[str, Any], key: str, path: str, default: str = "") -> str:
    value = parent.get(key)
    if value is None:
        return default
    if not isinstance(value, str):
        raise InvalidRequest(
            f"{_join_path(path, key)} must be a string, not {describe_type(value)}"
        )
    return value


def _read_bool(document: dict[str, Any], key: str) -> bool | None:
    value = document.get(key)
    if value is not None and not isinstance(value, bool):
        raise InvalidRequest(f"{key} must be true or false, not {describe_type(value)}")
    return value


def _join_path(path: str, key: str) -> str:
    return f"{path}.{key}" if path else key
