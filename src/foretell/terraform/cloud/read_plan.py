"""Turn a run that has finished planning into the result for its target.

The changes come from the best source that the token can read: the full JSON plan, its redacted form
(both in `plan_json.py`), or the run's log (`plan_log.py`). Only the full plan can prove that
nothing changes. With the other two, the server must confirm it.

Text from the server can quote secrets, so notes and errors are masked before they are returned.
"""

from datetime import timedelta
from typing import Final

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.digest import Key
from foretell.model.results.baseline import ComparedRevisions
from foretell.model.results.evidence import Phase
from foretell.model.results.result import Done, Outcome
from foretell.reasons import Reason
from foretell.secrets.names import get_name_patterns
from foretell.terraform.cloud.invocation import CloudInvocation
from foretell.terraform.cloud.plan_json import PlanJson, read_plan_json
from foretell.terraform.cloud.plan_log import PlanLog, make_log_result, read_plan_log
from foretell.terraform.cloud.policy_evaluation import read_evaluations
from foretell.terraform.cloud.progress import Progress, compute_time_since
from foretell.terraform.cloud.run import Run, RunPlan, Stage
from foretell.terraform.cloud.variables import describe_differing_variables
from foretell.terraform.driver import EXIT_CODE_CHANGES
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.redaction import MaskingRules, collect_secrets
from foretell.terraform.plan.result import PlanResult, make_plan_result
from foretell.text.wording import shorten

OUTPUT_TIMEOUT: Final = timedelta(seconds=60)
"""How long to wait for the JSON of a finished run."""
_OUTPUT_POLL_DELAY: Final = timedelta(seconds=1)

_MAX_EVALUATION_CHARS: Final = 1000
"""Enough for the names of ten failed policies."""
_PLAN_FAILED_MESSAGE: Final = "the plan failed and is incomplete"
_SOFT_FAILED_NOTE: Final = "an overridable policy failed"
_HINT_BY_ERROR: Final = {
    "Unreadable module directory": (
        "set a working directory in the workspace, so that Foretell uploads the whole repository"
    ),
    "No value for required variable": "set it in template.variables, or in the workspace",
}


async def read_plan(
    invocation: CloudInvocation, progress: Progress, run: Run, *, note: str = "", failure: str = ""
) -> Outcome:
    """Return the result, or Pending while the server is writing the plan.

    Args:
        note: Text to show before the result's other notes.
        failure: If set, the target is reported with this error, along with its plan.
    """
    if run.plan is None:
        raise AgentRejected(f"run {run.id} is {run.status} and has no plan")

    now = invocation.clock.now()
    progress = replace(progress, ended_at=progress.ended_at or now.isoformat())
    may_wait = compute_time_since(progress.ended_at, now) < OUTPUT_TIMEOUT
    plan_json = await read_plan_json(invocation, run.plan.id, wait=may_wait)
    if plan_json is None:
        return invocation.make_pending(
            progress, _OUTPUT_POLL_DELAY, f"run {run.id}: the server is writing its plan"
        )

    run_notes = await _read_run_notes(invocation, progress, run)
    plan_result = await _read_result(invocation, plan_json, run.plan)
    await invocation.client.archive_configuration_version(progress.configuration_version)

    notes = [text for text in (note, plan_json.note, *plan_result.notes, *run_notes) if text]
    return _make_done(invocation, progress, run, plan_result, notes=notes, failure=failure)


async def read_errored_run(invocation: CloudInvocation, progress: Progress, run: Run) -> Outcome:
    """Handle an errored run: either the plan failed, or a policy or run task rejected it."""
    if run.plan is not None and run.plan.status == "finished":
        failure = "a mandatory policy or run task rejected the plan"
        return await read_plan(invocation, progress, run, failure=failure)

    reason = await _read_failure_reason(invocation, run.plan) or "the log gives no reason"
    advice = next((f"\n{hint}" for error, hint in _HINT_BY_ERROR.items() if error in reason), "")
    raise AgentRejected(f"the plan of run {run.id} failed: {reason}{advice}")


async def _read_run_notes(invocation: CloudInvocation, progress: Progress, run: Run) -> list[str]:
    """Return notes on the run's policies, run tasks, cost estimate and variables."""
    notes = [_SOFT_FAILED_NOTE] if run.stage is Stage.SOFT_FAILED else []
    for evaluation in await read_evaluations(invocation.client, run):
        # Mask first: a run task's message can quote a secret, half of which wouldn't be recognized.
        notes.append(shorten(invocation.secrets.mask(str(evaluation)), _MAX_EVALUATION_CHARS))

    variables_note = await describe_differing_variables(
        invocation.client, progress.workspace, invocation.config.template.variables
    )
    if variables_note:
        notes.append(variables_note)
    return notes


async def _read_result(
    invocation: CloudInvocation, plan_json: PlanJson, plan: RunPlan
) -> PlanResult:
    """Build the result from the plan's JSON, or from its log if there is no JSON."""
    if not plan_json.is_full and not plan.is_loaded:
        plan = await invocation.client.get_plan(plan.id)

    secrets = invocation.secrets
    if plan_json.document is None:
        return make_log_result(await read_plan_log(invocation.client, plan), plan, secrets)

    # Redacted JSON alone can't prove "no changes", so pass on the server's `has_changes` as the
    # exit code of `terraform plan -detailed-exitcode`.
    exit_code = None
    if not plan_json.is_full and plan.has_changes is not None:
        exit_code = EXIT_CODE_CHANGES if plan.has_changes else 0

    rules = MaskingRules(get_name_patterns(invocation.context.compare), secrets.values)
    result = await invocation.isolation.run(
        _make_result, plan_json.document, secrets.key, rules, exit_code
    )
    return result.with_severities(invocation.context.compare)


def _make_result(
    document: bytes, key: Key, rules: MaskingRules, exit_code: int | None
) -> PlanResult:
    return make_plan_result(parse(document), key=key, rules=rules, exit_code=exit_code)


def _make_done(
    invocation: CloudInvocation,
    progress: Progress,
    run: Run,
    plan_result: PlanResult,
    *,
    notes: list[str],
    failure: str,
) -> Done:
    """Return the final outcome, with `notes` and a link to the run joined into one note."""
    url = make_run_url(invocation, run)
    run_link = invocation.secrets.mask(_describe_run(url, progress))
    diagnostics = plan_result.diagnostics
    masked_notes: tuple[str, ...] = ()
    if plan_result.result.has_changes is False and not notes and not failure:
        # There is nothing to review, so the comment needs no link.
        diagnostics += (Diagnostic(Reason.NOTE, run_link, is_preexisting=True),)
    else:
        masked_notes = (invocation.secrets.mask("; ".join([*notes, run_link])),)

    return Done(
        results=(plan_result.result,),
        notes=masked_notes,
        run_url=url if url in run_link else "",  # a partly masked URL leads nowhere
        diagnostics=diagnostics,
        phases=_make_phases(invocation, progress),
        failure=failure or (_PLAN_FAILED_MESSAGE if plan_result.errored else ""),
        compared=ComparedRevisions(
            proposed_commit=progress.commit, merged_into=progress.merged_into
        ),
    )


def make_run_url(invocation: CloudInvocation, run: Run) -> str:
    """Return the URL of the run's page. It isn't masked."""
    config = invocation.config
    return (
        f"{config.address}/app/{config.organization}/workspaces/"
        f"{config.template.workspace}/runs/{run.id}"
    )


def _describe_run(url: str, progress: Progress) -> str:
    """Return the run's commit, configuration version and URL, for the report."""
    commit = progress.commit[:12] or "uncommitted"
    return f"the run is {url} (commit {commit}, {progress.configuration_version})"


def _make_phases(invocation: CloudInvocation, progress: Progress) -> tuple[Phase, ...]:
    """Return how long the run was queued, and how long it planned."""
    now = invocation.clock.now()
    total = compute_time_since(progress.queued_at, now).total_seconds()
    planning = compute_time_since(progress.left_queue_at, now).total_seconds()
    return (Phase("queue", max(total - planning, 0.0)), Phase("plan", planning))


async def _read_failure_reason(invocation: CloudInvocation, plan: RunPlan | None) -> str:
    """Return why the plan failed, with secrets masked, or "" if the log has no reason."""
    if plan is None:
        return ""

    log = await read_plan_log(invocation.client, plan)
    rules = MaskingRules(get_name_patterns(invocation.context.compare), invocation.secrets.values)
    reason = log.describe_failure(rules.names, invocation.secrets.mask)
    if not reason:
        return ""

    # The error may quote sensitive values. If the failed run left a partial plan, it has them too.
    plan_json = await read_plan_json(invocation, plan.id, wait=False)
    if plan_json is None or plan_json.document is None:
        return reason
    return await invocation.isolation.run(_describe_with_plan, log, plan_json.document, rules)


def _describe_with_plan(log: PlanLog, document: bytes, rules: MaskingRules) -> str:
    secrets = collect_secrets(parse(document), rules=rules)
    return log.describe_failure(rules.names, secrets.mask_text)
