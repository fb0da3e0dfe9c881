"""Read the plan of a finished run: from its JSON, or from its log if the JSON isn't readable.

The log may contain anything that a provider prints, so only addresses, counts and errors are used.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import timedelta
from enum import Enum, auto
from typing import Any, Final

import msgspec

from foretell.errors import AgentError, AgentRejected, AgentUnavailable, InvalidRequest
from foretell.model.baseline import ComparedRevisions
from foretell.model.change import Action, ResourceChange
from foretell.model.diagnostic import Diagnostic
from foretell.model.digest import Key
from foretell.model.evidence import Phase
from foretell.model.result import PLAN_KIND, Done, KindResult, Outcome
from foretell.reasons import Reason
from foretell.secrets.names import SecretNames, get_name_patterns
from foretell.system.http import Response
from foretell.system.output import tail
from foretell.terraform.cloud.client import CloudClient, TooManyRequests
from foretell.terraform.cloud.invocation import CloudInvocation, InvocationSecrets
from foretell.terraform.cloud.json_api import ApiFields, make_api_error
from foretell.terraform.cloud.policy_evaluation import read_evaluations
from foretell.terraform.cloud.progress import Progress, compute_time_since
from foretell.terraform.cloud.run import Run, RunPlan, Stage
from foretell.terraform.cloud.signed_urls import REDIRECTS, SignedUrlClient
from foretell.terraform.diagnostics import read_diagnostics
from foretell.terraform.driver import EXIT_CODE_CHANGES
from foretell.terraform.hcl import format_literal
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.redaction import MaskingRules, collect_secrets
from foretell.terraform.plan.result import PlanResult, make_plan_result

_CHUNK_BYTES: Final = 65536
_MAX_LOG_BYTES: Final = 4 * 1024**2
_LOG_START_MARKER: Final = b"\x02"
_LOG_END_MARKER: Final = b"\x03"
_MAX_MESSAGE_LENGTH: Final = 2000
_MAX_EXCERPT_CHARS: Final = 65_536
_MAX_ERRORS: Final = 5
_NO_CHANGE_ACTIONS: Final = frozenset({"noop", "read"})
_ACTIONS: Final = {
    "create": Action.ADD,
    "update": Action.MODIFY,
    "delete": Action.DELETE,
    "replace": Action.REPLACE,
}
_ACTION_PHRASES: Final = {
    "create": "will be created",
    "update": "will be updated",
    "delete": "will be destroyed",
    "replace": "will be replaced",
    "remove": "will be forgotten",
    "move": "will be moved",
    "import": "will be imported",
}
LOG_NOTE: Final = "only addresses and counts are shown, from the log of the run"


_FULL_ENDPOINT = "json-output"
_REDACTED_ENDPOINT = "json-output-redacted"
_MAX_DOWNLOAD_ATTEMPTS = 3
OUTPUT_TIMEOUT: Final = timedelta(seconds=60)
"""How long to wait for the JSON of a finished run."""
_OUTPUT_POLL_DELAY: Final = timedelta(seconds=1)
_PLAN_FAILED_MESSAGE: Final = "the plan failed and is incomplete"
_HINT_BY_ERROR: Final = {
    "Unreadable module directory": (
        "set a working directory in the workspace, so that Foretell uploads the whole repository"
    ),
    "No value for required variable": "set it in template.variables, or in the workspace",
}
_SOFT_FAILED_NOTE: Final = "an overridable policy failed"


@dataclass(frozen=True, slots=True)
class LoggedChange:
    """One change in the log. `remove` means that Terraform forgets the object."""

    address: str
    type: str
    action: str


@dataclass(frozen=True, slots=True)
class PlanLog:
    """A parsed log. For a plain-text log, only `excerpt` is set."""

    changes: tuple[LoggedChange, ...] = ()
    changed_outputs: int = 0
    errors: tuple[str, ...] = ()
    excerpt: str = ""

    def describe_failure(self, names: SecretNames) -> str:
        """Return why the plan failed, or ""."""
        errors = "; ".join(self.errors[:_MAX_ERRORS])
        return read_diagnostics(errors or self.excerpt, secret_names=names)


async def read_plan_log(client: SignedUrlClient, url: str, *, require_https: bool) -> PlanLog:
    """Load and parse the log. If a download fails, parse what has arrived so far."""
    if not url:
        return PlanLog()
    content = b""
    try:
        while len(content) < _MAX_LOG_BYTES and not content.endswith(_LOG_END_MARKER):
            params = {"limit": str(_CHUNK_BYTES), "offset": str(len(content))}
            response = await client.get(
                url, "the plan's log", require_https=require_https, params=params
            )
            if response.status != 200 or not response.body:
                break
            content += response.body
    except AgentError:
        pass
    return parse_plan_log(content)


def parse_plan_log(content: bytes) -> PlanLog:
    """Parse JSON lines, or return the end of a plain-text log."""
    text = content.replace(_LOG_START_MARKER, b"").replace(_LOG_END_MARKER, b"")
    events = list(_read_events(text))
    if not events:
        return PlanLog(excerpt=_extract_error(text.decode("utf-8", "replace")))
    return PlanLog(
        changes=tuple(_read_changes(events)),
        changed_outputs=sum(map(_count_changed_outputs, events)),
        errors=tuple(_read_errors(events)),
    )


def _extract_error(text: str) -> str:
    """Return the text from the first error on, or the last lines."""
    _, prefix, reason = text[-_MAX_EXCERPT_CHARS:].partition("Error: ")
    return prefix + reason if prefix else tail(text, _MAX_MESSAGE_LENGTH)


def _read_events(text: bytes) -> Iterator[Mapping[str, Any]]:
    """Yield the JSON events of a plan's log, skipping plain-text lines."""
    for line in text.split(b"\n"):
        if line.lstrip()[:1] == b"{":
            try:
                event = msgspec.json.decode(line)
            except (msgspec.DecodeError, RecursionError):
                continue
            if isinstance(event, Mapping) and isinstance(event.get("type"), str):
                yield event


def _read_changes(events: list[Mapping[str, Any]]) -> Iterator[LoggedChange]:
    for event in events:
        change = event.get("change")
        if event["type"] != "planned_change" or not isinstance(change, Mapping):
            continue
        action, resource = change.get("action"), change.get("resource")
        if (
            isinstance(action, str)
            and action not in _NO_CHANGE_ACTIONS
            and isinstance(resource, Mapping)
        ):
            addr, type_ = resource.get("addr"), resource.get("resource_type")
            yield LoggedChange(str(addr), str(type_ or ""), action)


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
            yield tail(": ".join(str(part) for part in parts if part), _MAX_MESSAGE_LENGTH)


def make_log_result(log: PlanLog, plan: RunPlan, secrets: InvocationSecrets) -> PlanResult:
    """Return a result with only addresses and counts: the rest of a log may contain secrets."""
    resources = tuple(_make_resource_changes(log, secrets))
    text = "".join(change.after for change in resources)
    result = KindResult(
        kind=PLAN_KIND,
        current="",
        proposed=text,
        has_changes=_has_changes(log, plan),
        diff="".join(change.diff for change in resources) or None,
        additions=len(resources),
        resources=resources,
    )
    counts = ", ".join(f"{count} to {action}" for action, count in plan.counts)
    diagnostics = []
    if result.has_changes is None:
        diagnostics.append(
            Diagnostic(Reason.INCOMPLETE_PLAN, "its log doesn't prove that nothing changes")
        )
    return PlanResult(
        result, tuple(filter(None, (LOG_NOTE, counts))), diagnostics=tuple(diagnostics)
    )


def _has_changes(log: PlanLog, plan: RunPlan) -> bool | None:
    """Return whether the plan has changes, or None if that is unknown.

    The log may be incomplete, so only the server's `has_changes` can make this False.
    """
    if log.changes or log.changed_outputs or any(count for _, count in plan.counts):
        return True
    return plan.has_changes


def _make_resource_changes(log: PlanLog, secrets: InvocationSecrets) -> Iterator[ResourceChange]:
    for change in log.changes:
        address = secrets.mask(change.address)
        line = f"# {address} {_ACTION_PHRASES.get(change.action, change.action)}\n"
        is_forgotten = change.action == "remove"
        yield ResourceChange(
            kind=change.type,
            name=address,
            action=_ACTIONS.get(change.action, Action.NO_OP),
            after=line,
            diff=f"+{line}",
            additions=1,
            notes=() if change.action in _ACTIONS or is_forgotten else (change.action,),
            is_forgotten=is_forgotten,
            result_kind=PLAN_KIND,
        )


class DownloadFailure(Enum):
    """Why the plan's full or redacted JSON can't be read."""

    NOT_READY = auto()
    FORBIDDEN = auto()
    UNSUPPORTED = auto()
    EMPTY = auto()
    REFUSED = auto()


_FAILURE_MESSAGES = {
    DownloadFailure.FORBIDDEN: (
        "the token can't read the full plan, which needs admin access to the workspace"
    ),
    DownloadFailure.UNSUPPORTED: "this version of Terraform writes no JSON plan",
    DownloadFailure.EMPTY: "the full plan is empty",
    DownloadFailure.REFUSED: "the server refused to return the full plan",
    DownloadFailure.NOT_READY: "the full plan was not available in time",
}


_FAILURE_BY_STATUS = {
    403: DownloadFailure.FORBIDDEN,
    404: DownloadFailure.FORBIDDEN,
    422: DownloadFailure.UNSUPPORTED,
}


@dataclass(frozen=True, slots=True)
class RunOutput:
    """The plan's JSON, empty if it's unreadable. `note` explains any missing details.

    The JSON can be large, so it's parsed only in a child process. `is_full` is false for HCP
    Terraform's redacted form of the plan, which is all that a token without admin access can read.
    """

    document: bytes = field(default=b"", repr=False)
    is_full: bool = False
    note: str = ""


async def read_plan_output(
    invocation: CloudInvocation, plan_id: str, *, wait: bool
) -> RunOutput | None:
    """Read the full plan, or fall back to its redacted form.

    Returns None if the server is still writing it and `wait` is set.
    """
    full = await _download_plan_json(invocation, plan_id, _FULL_ENDPOINT)
    if isinstance(full, RunOutput):
        return full
    if full is DownloadFailure.NOT_READY and wait:
        return None
    redacted = await _download_plan_json(invocation, plan_id, _REDACTED_ENDPOINT)
    if isinstance(redacted, RunOutput):
        note = f"{_FAILURE_MESSAGES[full]}: showing the redacted form, without a plan hash"
        return replace(redacted, note=note)
    if redacted is DownloadFailure.NOT_READY and wait:
        return None
    return RunOutput(note=f"{_FAILURE_MESSAGES[full]}, and there is no redacted form")


async def _download_plan_json(
    invocation: CloudInvocation, plan_id: str, endpoint: str
) -> RunOutput | DownloadFailure:
    """Return the plan's JSON from `endpoint`, or the reason why it's unavailable."""
    operation = f"{endpoint} of {plan_id}"
    try:
        response = await _request_plan(invocation.client, plan_id, endpoint)
    except TooManyRequests:
        raise
    except AgentUnavailable:
        return DownloadFailure.NOT_READY
    if response.status == 401:
        raise make_api_error(response, operation)
    if response.status != 200:
        is_transient = response.status < 300 or response.status >= 500
        default = DownloadFailure.NOT_READY if is_transient else DownloadFailure.REFUSED
        return _FAILURE_BY_STATUS.get(response.status, default)
    if response.body.lstrip()[:1] == b"<":  # HTML instead of JSON, probably from a proxy
        return DownloadFailure.NOT_READY
    if response.body.strip() in (b"", b"{}", b"null"):
        return DownloadFailure.EMPTY
    is_full = await invocation.isolation.run(_is_unredacted, response.body, operation)
    return RunOutput(response.body, is_full)


async def _request_plan(client: CloudClient, plan_id: str, endpoint: str) -> Response:
    """Download the plan. Each retry gets a new signed URL, because they expire after a minute."""
    for _ in range(_MAX_DOWNLOAD_ATTEMPTS):
        response = await client.request("GET", f"plans/{plan_id}/{endpoint}")
        if response.status not in REDIRECTS:
            return response
        location = response.headers.get("location", "")
        download = await client.signed_urls.get(
            location, f"{endpoint} of {plan_id}", require_https=client.require_https
        )
        if download.status == 200:
            return download
    raise AgentUnavailable(f"{endpoint} of {plan_id}: every download from a signed URL failed")


def _is_unredacted(document: bytes, operation: str) -> bool:
    try:
        return not parse(document).is_hcp_redacted
    except InvalidRequest as error:
        raise AgentRejected(f"{operation}: {error.message}") from error


async def read_errored_run(invocation: CloudInvocation, progress: Progress, run: Run) -> Outcome:
    """Handle an errored run: either the plan failed, or a policy or run task rejected it."""
    if run.plan is not None and run.plan.status == "finished":
        failure = "a mandatory policy or run task rejected the plan"
        return await read_plan(invocation, progress, run, failure=failure)
    reason = await _read_failure_reason(invocation, run.plan) or "the log gives no reason"
    advice = next((f"\n{hint}" for error, hint in _HINT_BY_ERROR.items() if error in reason), "")
    raise AgentRejected(f"the plan of run {run.id} failed: {reason}{advice}")


async def read_plan(
    invocation: CloudInvocation, progress: Progress, run: Run, *, note: str = "", failure: str = ""
) -> Outcome:
    """Return the result, or Pending while the server is writing the plan.

    `note` is added to the result's message. If `failure` is set, the target is errored. After
    reading the plan, archive the configuration version, so that the server can delete the upload.
    """
    if run.plan is None:
        raise AgentRejected(f"run {run.id} is {run.status} and has no plan")
    now = invocation.clock.now()
    progress = replace(progress, ended_at=progress.ended_at or now.isoformat())
    may_wait = compute_time_since(progress.ended_at, now) < OUTPUT_TIMEOUT
    output = await read_plan_output(invocation, run.plan.id, wait=may_wait)
    if output is None:
        return invocation.make_pending(
            progress, _OUTPUT_POLL_DELAY, f"run {run.id}: the server is writing its plan"
        )
    evaluations = await read_evaluations(invocation.client, run)
    variables = invocation.config.template.variables
    variables_note = await describe_differing_variables(
        invocation.client, progress.workspace, variables
    )
    plan_result = await _read_result(invocation, output, run.plan)
    await invocation.client.archive_configuration_version(progress.configuration_version)
    soft_failed = _SOFT_FAILED_NOTE if run.stage is Stage.SOFT_FAILED else ""
    notes = (note, output.note, *plan_result.notes, soft_failed, *map(str, evaluations))
    message = "; ".join(filter(None, (*notes, variables_note)))

    # A run without news is listed only under "About this plan".
    diagnostics = plan_result.diagnostics
    run_link = invocation.secrets.mask(_describe_run(invocation, progress, run))
    if plan_result.result.has_changes is False and not (message or failure):
        diagnostics += (Diagnostic(Reason.NOTE, run_link, is_preexisting=True),)
    else:
        message = "; ".join(filter(None, (message, run_link)))

    return Done(
        results=(plan_result.result,),
        notes=(invocation.secrets.mask(message),) if message else (),
        diagnostics=diagnostics,
        phases=_make_phases(invocation, progress),
        failure=failure or (_PLAN_FAILED_MESSAGE if plan_result.errored else ""),
        compared=ComparedRevisions(
            proposed_commit=progress.commit, merged_into=progress.merged_into
        ),
    )


async def _read_failure_reason(invocation: CloudInvocation, plan: RunPlan | None) -> str:
    """Return why the plan failed. Mask sensitive values, which Terraform may quote."""
    names = get_name_patterns(invocation.context.compare)
    log = await _read_log(invocation, plan)
    reason = invocation.secrets.mask(log.describe_failure(names))
    if plan is None or not reason:
        return reason
    output = await read_plan_output(invocation, plan.id, wait=False)
    if output is None or not output.document:
        return reason
    return await invocation.isolation.run(_mask_secrets, reason, output.document, names)


def _mask_secrets(text: str, document: bytes, names: SecretNames) -> str:
    return collect_secrets(parse(document), rules=MaskingRules(names)).mask_text(text)


async def _read_result(invocation: CloudInvocation, output: RunOutput, plan: RunPlan) -> PlanResult:
    """Build the result from the plan's JSON, or from its log if there is no JSON.

    Redacted JSON alone can't prove "no changes", so the server's `has_changes` is passed on as
    Terraform's exit code.
    """
    if not output.is_full and not plan.status:
        plan = await invocation.client.get_plan(plan.id)
    if not output.document:
        return make_log_result(await _read_log(invocation, plan), plan, invocation.secrets)
    exit_code = None
    if not output.is_full and plan.has_changes is not None:
        exit_code = EXIT_CODE_CHANGES if plan.has_changes else 0
    secrets = invocation.secrets
    rules = MaskingRules(get_name_patterns(invocation.context.compare), secrets.values)
    result = await invocation.isolation.run(
        _make_result, output.document, secrets.key, rules, exit_code
    )
    return result.with_severities(invocation.context.compare)


def _make_result(
    document: bytes, key: Key, rules: MaskingRules, exit_code: int | None
) -> PlanResult:
    return make_plan_result(parse(document), key=key, rules=rules, exit_code=exit_code)


async def _read_log(invocation: CloudInvocation, plan: RunPlan | None) -> PlanLog:
    url = plan.log_url if plan else ""
    return await read_plan_log(
        invocation.client.signed_urls, url, require_https=invocation.client.require_https
    )


def _describe_run(invocation: CloudInvocation, progress: Progress, run: Run) -> str:
    """Return the run's commit, configuration version and URL, for the report."""
    config = invocation.config
    url = (
        f"{config.address}/app/{config.organization}/workspaces/"
        f"{config.template.workspace}/runs/{run.id}"
    )
    commit = progress.commit[:12] or "uncommitted"
    return f"the run is {url} (commit {commit}, {progress.configuration_version})"


def _make_phases(invocation: CloudInvocation, progress: Progress) -> tuple[Phase, ...]:
    """Return how long the run was queued, and how long it planned."""
    now = invocation.clock.now()
    total = compute_time_since(progress.queued_at, now).total_seconds()
    planning = compute_time_since(progress.left_queue_at, now).total_seconds()
    return (Phase("queue", max(total - planning, 0.0)), Phase("plan", planning))


async def describe_differing_variables(
    client: CloudClient, workspace_id: str, values: Mapping[str, Any]
) -> str:
    """Return a note with the names of variables that differ in the workspace, or "".

    An apply uses the workspace's values. Only names are shown, because values may be secret.
    """
    if not values:
        return ""
    try:
        workspace_variables = await client.list_variables(workspace_id)
    except AgentError:
        return ""
    if workspace_variables is None:
        return ""
    names = ", ".join(_find_differing_variables(values, workspace_variables))
    return f"the workspace has different values for: {names}" if names else ""


def _find_differing_variables(
    values: Mapping[str, Any], workspace_variables: Mapping[str, ApiFields]
) -> Iterator[str]:
    """Yield the variables that the workspace lacks, or sets to a different value.

    The values of sensitive variables can't be read, so they aren't compared.
    """
    for key, value in sorted(values.items()):
        variable = workspace_variables.get(key)
        if variable is None or (
            not variable.get_bool("sensitive") and _differs_from_variable(value, variable)
        ):
            yield key


def _differs_from_variable(value: Any, variable: ApiFields) -> bool:
    """Return whether `value` differs from the workspace's variable.

    Returns False for objects and lists, because their formatting can vary.
    """
    if isinstance(value, Mapping | list | tuple):
        return False
    literal = format_literal(value, "")
    text = value if isinstance(value, str) else literal
    return variable.get_string("value").strip() not in (text.strip(), literal)
