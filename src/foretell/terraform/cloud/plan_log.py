"""Read changes and errors from the log of a run.

The log explains why a plan failed, and is the fallback if the plan's JSON can't be read. It may
contain anything that a provider prints, so only addresses, counts and errors are used.

A log is either plain text, or has one JSON event per line (shortened here):

    {"type": "planned_change", "change": {"action": "create", "resource": {"addr": "aws_vpc.a"}}}
    {"type": "outputs", "outputs": {"vpc_id": {"action": "create"}}}
    {"type": "diagnostic", "diagnostic": {"severity": "error", "summary": "Invalid reference"}}
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec

from foretell.errors import AgentError
from foretell.frozen import Frozen
from foretell.model.diagnostic import Diagnostic
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.result import PLAN_KIND, KindResult
from foretell.reasons import Reason
from foretell.secrets.names import SecretNames
from foretell.system.output import tail
from foretell.terraform.cloud.client import CloudClient
from foretell.terraform.cloud.invocation import InvocationSecrets
from foretell.terraform.cloud.run import RunPlan
from foretell.terraform.diagnostics import read_diagnostics
from foretell.terraform.plan.result import PlanResult
from foretell.text.wording import pluralize

_CHUNK_BYTES: Final = 65536
_MAX_LOG_BYTES: Final = 4 * 1024**2
_LOG_START_MARKER: Final = b"\x02"
_LOG_END_MARKER: Final = b"\x03"
"""The server appends this byte when the log is complete."""

_MAX_MESSAGE_LENGTH: Final = 2000
_MAX_EXCERPT_CHARS: Final = 65_536
_MAX_ERROR_CHARS: Final = 8192
_MAX_ERRORS: Final = 5
LOG_NOTE: Final = "only addresses and counts are shown, from the log of the run"


class _ReportedAction(Frozen):
    """How a report shows an action of the log.

    Attributes:
        notes: Names the action if neither `action` nor `is_forgotten` does.
        is_forgotten: The object is dropped from the state, but not destroyed.
    """

    phrase: str
    action: Action = Action.NO_OP
    notes: tuple[str, ...] = ()
    is_forgotten: bool = False


_REPORTED_ACTIONS: Final = {
    "create": _ReportedAction("will be created", Action.ADD),
    "update": _ReportedAction("will be updated", Action.MODIFY),
    "delete": _ReportedAction("will be destroyed", Action.DELETE),
    "replace": _ReportedAction("will be replaced", Action.REPLACE),
    "remove": _ReportedAction("will be forgotten", is_forgotten=True),
    "move": _ReportedAction("will be moved", notes=("move",)),
    "import": _ReportedAction("will be imported", notes=("import",)),
}
_IGNORED_ACTIONS: Final = frozenset({"noop", "read"})
"""Any other action is a change, even if it isn't in `_REPORTED_ACTIONS`."""


class LoggedChange(Frozen):
    """One change in the log, such as the `create` of `aws_vpc.a`. The address isn't masked."""

    address: str
    type: str
    action: str


class PlanLog(Frozen):
    """A parsed log. For a plain-text log, only `excerpt` is set.

    `errors` and `excerpt` aren't masked. Show them only through `describe_failure`, which masks
    before it shortens, because half of a secret wouldn't be recognized.
    """

    changes: tuple[LoggedChange, ...] = ()
    changed_outputs: int = 0
    errors: tuple[str, ...] = ()
    excerpt: str = ""

    def describe_failure(self, names: SecretNames, mask: Callable[[str], str]) -> str:
        """Return why the plan failed, or "". `mask` masks the known secrets in a text."""
        errors = list(self.errors[:_MAX_ERRORS])
        if count := len(self.errors) - len(errors):
            errors.append(pluralize(count, "more error"))
        text = "; ".join(errors) or _extract_error(mask(self.excerpt))
        return read_diagnostics(text, mask=mask, secret_names=names)


async def read_plan_log(client: CloudClient, plan: RunPlan | None) -> PlanLog:
    """Download and parse the log. If a download fails, parse what has arrived so far."""
    if plan is None or not plan.log_url:
        return PlanLog()

    content = b""
    with suppress(AgentError):
        while len(content) < _MAX_LOG_BYTES and not content.endswith(_LOG_END_MARKER):
            params = {"limit": str(_CHUNK_BYTES), "offset": str(len(content))}
            response = await client.signed_urls.get(
                plan.log_url, "the plan's log", require_https=client.require_https, params=params
            )
            if response.status != 200 or not response.body:
                break
            content += response.body
    return parse_plan_log(content)


def parse_plan_log(content: bytes) -> PlanLog:
    """Parse JSON lines, or return the end of a plain-text log."""
    text = content.replace(_LOG_START_MARKER, b"").replace(_LOG_END_MARKER, b"")
    events = list(_read_events(text))
    if not events:
        return PlanLog(excerpt=text.decode("utf-8", "replace")[-_MAX_EXCERPT_CHARS:])
    return PlanLog(
        changes=tuple(_read_changes(events)),
        changed_outputs=sum(map(_count_changed_outputs, events)),
        errors=tuple(_read_errors(events)),
    )


def _extract_error(text: str) -> str:
    """Return the text from the first error on, or the last lines."""
    _, prefix, reason = text.partition("Error: ")
    return prefix + reason if prefix else tail(text, _MAX_MESSAGE_LENGTH)


def _read_events(text: bytes) -> Iterator[Mapping[str, Any]]:
    """Yield the JSON events of a plan's log, skipping plain-text lines."""
    for line in text.split(b"\n"):
        if line.lstrip()[:1] == b"{":
            try:
                event = msgspec.json.decode(line)
            except msgspec.DecodeError, RecursionError:
                continue
            if isinstance(event, Mapping) and isinstance(event.get("type"), str):
                yield event


def _read_changes(events: list[Mapping[str, Any]]) -> Iterator[LoggedChange]:
    for event in events:
        change = event.get("change")
        if event["type"] != "planned_change" or not isinstance(change, Mapping):
            continue

        action = change.get("action")
        if not isinstance(action, str) or action in _IGNORED_ACTIONS:
            continue

        resource = change.get("resource")
        if isinstance(resource, Mapping):
            yield LoggedChange(
                address=str(resource.get("addr")),
                type=str(resource.get("resource_type") or ""),
                action=action,
            )


def _count_changed_outputs(event: Mapping[str, Any]) -> int:
    outputs = event.get("outputs")
    if event["type"] != "outputs" or not isinstance(outputs, Mapping):
        return 0
    actions = (output.get("action") for output in outputs.values() if isinstance(output, Mapping))
    return sum(action not in (None, "noop") for action in actions)


def _read_errors(events: list[Mapping[str, Any]]) -> Iterator[str]:
    """Yield each error's address, summary and detail. Omit its snippet, which may quote values."""
    for event in events:
        diagnostic = event.get("diagnostic")
        if isinstance(diagnostic, Mapping) and diagnostic.get("severity") == "error":
            parts = (diagnostic.get("address"), diagnostic.get("summary"), diagnostic.get("detail"))
            yield ": ".join(str(part) for part in parts if part)[:_MAX_ERROR_CHARS]


def make_log_result(log: PlanLog, plan: RunPlan, secrets: InvocationSecrets) -> PlanResult:
    """Return a result with only addresses and counts: the rest of a log may contain secrets."""
    resources = tuple(_make_resource_change(change, secrets) for change in log.changes)
    text = "".join(change.after for change in resources)
    result = KindResult(
        kind=PLAN_KIND,
        current="",
        proposed=text,
        has_changes=_has_changes(log, plan),
        diff="".join(change.diff for change in resources) or None,
        additions=sum(change.additions for change in resources),
        resources=resources,
    )

    counts = ", ".join(f"{count} to {action}" for action, count in plan.counts)
    notes = (LOG_NOTE, counts) if counts else (LOG_NOTE,)

    if result.has_changes is None:
        unproven = Diagnostic(Reason.INCOMPLETE_PLAN, "its log doesn't prove that nothing changes")
        return PlanResult(result, notes, diagnostics=(unproven,))
    return PlanResult(result, notes)


def _has_changes(log: PlanLog, plan: RunPlan) -> bool | None:
    """Return whether the plan has changes, or None if that is unknown.

    The log may be incomplete, so only the server's `has_changes` can make this False.
    """
    if log.changes or log.changed_outputs or any(count for _, count in plan.counts):
        return True
    return plan.has_changes


def _make_resource_change(change: LoggedChange, secrets: InvocationSecrets) -> ResourceChange:
    """Return a change whose diff is a single added line, such as `# aws_vpc.a will be created`."""
    unknown_action = _ReportedAction(phrase=change.action, notes=(change.action,))
    reported = _REPORTED_ACTIONS.get(change.action, unknown_action)
    address = secrets.mask(change.address)
    line = f"# {address} {reported.phrase}\n"
    return ResourceChange(
        kind=change.type,
        name=address,
        action=reported.action,
        after=line,
        diff=f"+{line}",
        additions=1,  # counts lines of the diff, so it's also 1 for a deletion
        notes=reported.notes,
        is_forgotten=reported.is_forgotten,
        result_kind=PLAN_KIND,
    )
