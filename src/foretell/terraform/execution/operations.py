"""Run the Terraform commands of one operation, with the checks between plan and apply.

    plan       init, validate, plan
    apply      init, validate, apply -auto-approve              if the request is `Unchecked`
               init, validate, plan, CHECK, apply PLAN_FILE     otherwise
    destroy    init, destroy -auto-approve
    refresh    init, apply -refresh-only
    drift      init, apply -refresh-only, plan -refresh=false

These are the operations of the operator's Jobs. The check is an expected plan hash, or a guard
against deletions. `approved.py` has a sequence of its own for `Runner`. Two invariants hold:

- With a check, `apply` gets only the plan file that passed it. Terraform doesn't plan again, and
  refuses that file if the state has changed since. See `_check_plan_and_apply`.
- Terraform's output may contain secrets, so it's never logged as it is. Only counts, masked
  addresses and masked errors reach the log and the result.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from datetime import timedelta
from enum import StrEnum
from pathlib import Path
from typing import Final

from msgspec import field, to_builtins
from msgspec.structs import replace

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, NoRepr
from foretell.system.isolation.process import Supervisor
from foretell.terraform.driver import (
    ERRORED_STATE,
    CommandFailed,
    RootModule,
    Terraform,
    make_apply_limits,
)
from foretell.terraform.execution.masking import Masker
from foretell.terraform.execution.progress import ApplyProgress
from foretell.terraform.execution.result import (
    ApplyCounts,
    ErrorKind,
    RunError,
    RunnerStep,
    RunResult,
    Runtime,
    make_result,
)
from foretell.terraform.execution.summary import (
    describe_completion,
    describe_deletions,
    list_failed_resources,
    parse_change_counts,
    parse_progress,
    summarize_drift,
    summarize_plan,
)
from foretell.terraform.installation import read_previous_outputs
from foretell.terraform.plan.counts import describe_counts
from foretell.terraform.plan.hash import EMPTY_HASH
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.plan import ParsedPlan

_EMPTY_PLAN: Final = parse({"format_version": "1.2", "planned_values": {}, "resource_changes": []})


class RunFailed(Exception):
    """Ends a run. `message` must not contain secrets."""

    def __init__(
        self,
        kind: ErrorKind,
        message: str,
        step: str | None = None,
        resources: tuple[str, ...] = (),
    ) -> None:
        super().__init__(message)
        self.error = RunError(kind, step, message, resources)


class RunControl(Frozen):
    """The log and the stop signal of a run.

    When `stopping` is set, Terraform gets SIGTERM, and SIGKILL after `stop_timeout`.
    """

    log: Callable[[str], None]
    stop_timeout: timedelta
    stopping: asyncio.Event = field(default_factory=asyncio.Event)


class Operation(StrEnum):
    """What a run does."""

    PLAN = "plan"
    APPLY = "apply"
    DRIFT = "drift"
    REFRESH = "refresh"
    DESTROY = "destroy"


class Unchecked(Frozen):
    """Apply whatever Terraform plans."""


class GuardDeletes(Frozen):
    """Refuse a plan that deletes or replaces a resource, unless that was approved.

    Attributes:
        inputs_hash: The hash of the module's inputs in this run, or "".
        approved_hash: The `inputs_hash` for which deletions were approved, or "".
    """

    inputs_hash: str
    approved_hash: str

    @property
    def allows_deletes(self) -> bool:
        return bool(self.inputs_hash) and self.approved_hash == self.inputs_hash


class ExpectPlan(Frozen):
    """Apply only the plan with this hash."""

    plan_hash: str


ApplyCheck = Unchecked | GuardDeletes | ExpectPlan


class RunOptions(Frozen):
    """The options of Terraform's commands; see `foretell runner --help`.

    Attributes:
        backend_config: The values of `init -backend-config`: files, or `key=value`.
        plan_options: Options such as `-var-file=…` for every command that computes a plan.
        apply_options: Options only for `apply PLAN_FILE`.
        early_variables: The `-var` and `-var-file` options for other commands.
        has_backend_variables: `workspace` and `force-unlock` need those options too.
        force_unlock: The id of a state lock to release first, or "".
    """

    lock_timeout: timedelta
    backend_config: NoRepr[tuple[str, ...]] = ()
    plan_options: tuple[str, ...] = ()
    apply_options: tuple[str, ...] = ()
    early_variables: tuple[str, ...] = ()
    has_backend_variables: bool = False
    force_unlock: str = ""

    @property
    def backend_values(self) -> dict[str, str]:
        """Return the entries of `backend_config` that have the form `key=value`."""
        return dict(entry.split("=", 1) for entry in self.backend_config if "=" in entry)


class RunRequest(Frozen):
    """An operation, and the check that its plan must pass if it's an apply."""

    operation: Operation
    check: ApplyCheck
    options: RunOptions

    @property
    def checks_plan_before_apply(self) -> bool:
        return self.operation is Operation.APPLY and not isinstance(self.check, Unchecked)


class Runner:
    """Runs the commands of one operation, and records them.

    Each command adds to `result`, so that a failed run still reports what it did up to the failure.

    Attributes:
        plan_file: It's in `plan_directory`, and is deleted at the end.
        progress: The steps that Terraform has reported, with unmasked addresses.
        completed: The completed changes for display, masked, such as `aws_instance.web (creation)`.
        failure: The exception that ended the run, if any.
    """

    def __init__(
        self,
        operation: Operation,
        options: RunOptions,
        root: RootModule,
        masker: Masker,
        *,
        control: RunControl,
        plan_directory: Path,
    ) -> None:
        self.masker = masker
        self.log = control.log
        self._options = options
        self._stopping = control.stopping
        self._terraform = Terraform(
            command=root.command,
            directory=root.directory,
            environment=root.environment,
            limits=make_apply_limits(control.stop_timeout, root.confinement),
            lock_timeout=self._options.lock_timeout,
            supervisor=Supervisor(control.stopping, self._log_progress),
            log=control.log,
            early_variables=self._options.early_variables,
            has_backend_variables=self._options.has_backend_variables,
        )

        self.plan_file = plan_directory / f"{operation}.tfplan"
        self.result = make_result(operation)
        self.progress = ApplyProgress()
        self.completed: list[str] = []
        self.failure: RunFailed | None = None

    @asynccontextmanager
    async def recording(self) -> AsyncIterator[Terraform]:
        """Yield the driver. A failed step or check ends the block, and becomes part of `result`."""
        runtime = Runtime(self._terraform.command, await self._terraform.read_version())
        try:
            yield self._terraform
        except CommandFailed as failure:
            self.failure = self._make_failure(failure)
        except RunFailed as failure:
            self.failure = failure
        finally:
            with suppress(OSError):  # the configuration's code may have put a directory there
                self.plan_file.unlink()

        steps = tuple(
            RunnerStep(step.name, step.exit_code, step.seconds) for step in self._terraform.steps
        )
        error = self.failure.error if self.failure else None
        self.result = replace(self.result, runtime=runtime, steps=steps, error=error)

    async def plan(self, terraform: Terraform, *options: str) -> bool:
        """Write the plan file, and return whether the exit code reports changes."""
        return await terraform.plan(self.plan_file, *options, *self._options.plan_options) != 0

    async def show_plan(self, terraform: Terraform) -> ParsedPlan:
        """Read the plan file, and add its secrets to the masker."""
        document = await terraform.show(self.plan_file)
        try:
            plan = parse(document)
        except InvalidRequest:
            # The parser's message may quote the plan, whose secrets aren't known yet.
            message = "the output of `show -json` is not a plan of format 0.1 to 1.x"
            raise RunFailed(ErrorKind.STEP, message, "show-json") from None
        self.masker.add_plan(plan, read_previous_outputs(self.plan_file))
        return plan

    def record_plan(self, plan: ParsedPlan, key: bytes, *, logs_hash: bool) -> str:
        """Add the plan to the result and the log, and return its hash."""
        summary = summarize_plan(plan, key, self.masker.mask_address)
        self.result = replace(self.result, plan=summary)

        label = f"Plan computed: {summary.hash}" if logs_hash else "Plan computed:"
        self.log(f"{label}\n  {describe_counts(to_builtins(summary))}")
        return summary.hash

    def skip_apply(self) -> None:
        """Record that an accepted plan has no changes."""
        self.result = replace(
            self.result, plan=None, changes=ApplyCounts(add=0, change=0, destroy=0)
        )

    async def apply_plan_file(self, terraform: Terraform) -> None:
        """Apply the plan, which has passed its check."""
        self.result = replace(self.result, plan=None)  # only a rejected plan is in the result
        await self.change(terraform, "apply", *self._options.apply_options, str(self.plan_file))

    async def change(self, terraform: Terraform, command: str, *arguments: str) -> None:
        """Run `apply` or `destroy`, and add its resource counts to the result."""
        output = await self.write_state(terraform, command, command, *arguments)
        self.result = replace(self.result, changes=parse_change_counts(output))

    async def write_state(
        self, terraform: Terraform, step: str, command: str, *arguments: str
    ) -> bytes:
        """Run a step that writes the state, and return its standard output.

        If the step fails, raise RunFailed. Before that, if Terraform couldn't save its state, try
        to push the state to the backend.
        """
        try:
            return await terraform.change_state(step, command, *arguments)
        except CommandFailed as failure:
            state_message = await _push_errored_state(terraform)
            raise self._make_failure(failure, state_message) from None

    def _make_failure(self, failure: CommandFailed, message_prefix: str = "") -> RunFailed:
        """Return the error for a failed step, with Terraform's masked message."""
        # The errors may quote secrets of a plan that failed halfway, so collect those first.
        with suppress(InvalidRequest):
            self.masker.add_plan(parse(failure.incomplete_plan))
        message = self.masker.mask_errors(failure.output)
        kind = ErrorKind.INTERRUPTED if self._stopping.is_set() else ErrorKind.STEP
        resources = list_failed_resources(message)
        return RunFailed(kind, message_prefix + message, failure.step, resources)

    def _log_progress(self, line: bytes) -> None:
        """Log the start of a progress line. Other output may contain secrets."""
        decoded = line.decode(errors="replace")
        self.progress.read_line(decoded)
        progress = parse_progress(decoded)
        if progress is None:
            return

        masked = self.masker.mask_address(progress)
        self.log(f"  {masked}")
        if completion := describe_completion(masked):
            self.completed.append(completion)


async def _push_errored_state(terraform: Terraform) -> str:
    """Push `errored.tfstate` if it exists, even during shutdown.

    Returns:
        A line for the error message that says whether that worked, or "" if there is no file.
    """
    file = terraform.directory / ERRORED_STATE
    if not file.exists():
        return ""
    try:
        await terraform.push_errored_state()
    except CommandFailed:
        return f"the state is not saved, because pushing {ERRORED_STATE} failed too\n"
    file.unlink()
    return f"the state was recovered from {ERRORED_STATE} after this error\n"


async def run_operation(runner: Runner, request: RunRequest, plan_key: bytes) -> RunResult:
    """Run all steps and return the result, even if a step fails.

    `plan_key` is only used for `Operation.PLAN`, or if the request `checks_plan_before_apply`.
    """
    arguments = "-auto-approve", *request.options.plan_options
    refresh = "apply-refresh-only", "apply", "-refresh-only", *arguments
    async with runner.recording() as terraform:
        await terraform.init(request.options.backend_config)
        if lock_id := request.options.force_unlock:
            await terraform.force_unlock(lock_id)
        if request.operation in (Operation.PLAN, Operation.APPLY):
            await terraform.validate()

        match request.operation:
            case Operation.PLAN:
                runner.record_plan(await _make_plan(runner, terraform), plan_key, logs_hash=True)
            case Operation.APPLY if request.checks_plan_before_apply:
                await _check_plan_and_apply(runner, terraform, request.check, plan_key)
            case Operation.APPLY | Operation.DESTROY as command:
                await runner.change(terraform, command, *arguments)
            case Operation.REFRESH:
                await runner.write_state(terraform, *refresh)
            case Operation.DRIFT:
                await runner.write_state(terraform, *refresh)
                plan = await _make_plan(runner, terraform, "-refresh=false")
                drift = summarize_drift(plan, runner.masker.mask_address)
                runner.result = replace(runner.result, drift=drift)
    return runner.result


async def _make_plan(runner: Runner, terraform: Terraform, *options: str) -> ParsedPlan:
    has_changes = await runner.plan(terraform, *options)
    return await runner.show_plan(terraform) if has_changes else _EMPTY_PLAN


async def _check_plan_and_apply(
    runner: Runner, terraform: Terraform, check: ApplyCheck, plan_key: bytes
) -> None:
    """Plan, check the plan, and apply that plan file. Each failed check raises RunFailed."""
    plan = await _make_plan(runner, terraform)
    actual_hash = runner.record_plan(plan, plan_key, logs_hash=True)

    match check:
        case ExpectPlan(approved_hash):
            if actual_hash != approved_hash:
                message = f"approved {approved_hash}, but the plan is now {actual_hash}"
                raise RunFailed(ErrorKind.PLAN_CHANGED, message)
            reject_provider_actions(plan)
            if actual_hash != EMPTY_HASH:
                runner.log("Applying approved plan")
        case GuardDeletes(allows_deletes=False):
            if deletions := [change for change in plan.changes if "delete" in change.actions]:
                message = describe_deletions(deletions, runner.masker.mask_address)
                raise RunFailed(ErrorKind.BLOCKED, message)
        case _:
            pass

    if actual_hash != EMPTY_HASH or plan.action_invocations:
        await runner.apply_plan_file(terraform)
    else:
        runner.skip_apply()


def reject_provider_actions(plan: ParsedPlan) -> None:
    """Raise RunFailed for a plan that has effects which its hash doesn't cover."""
    if plan.action_invocations:
        message = (
            "the plan invokes provider actions, which a plan hash doesn't cover. Nothing was "
            "applied. Remove the action_trigger blocks, or run terraform apply yourself"
        )
        raise RunFailed(ErrorKind.STEP, message, "plan")
