"""Run the Terraform commands of one operation, with the checks between plan and apply.

    plan       init, validate, plan
    apply      init, validate, apply -auto-approve              if the request is `Unchecked`
               init, validate, plan, CHECK, apply PLAN_FILE     otherwise
    destroy    init, destroy -auto-approve
    refresh    init, apply -refresh-only
    drift      init, apply -refresh-only, plan -refresh=false

The check is a review (for `foretell apply`), an expected plan hash, or a guard against deletions
(both for the operator's Jobs). Two invariants hold:

- With a check, `apply` gets only the plan file that passed it. Terraform doesn't plan again, and
  refuses that file if the state has changed since. See `Runner._check_plan_and_apply`.
- Terraform's output may contain secrets, so it's never logged as it is. Only counts, masked
  addresses and masked errors reach the log and the result.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import timedelta
from enum import StrEnum
from pathlib import Path
from typing import Final, Protocol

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


class Clearance(Frozen):
    """The result of a review that has passed.

    Attributes:
        terraform: The driver that applies, which may access more files.
        applies_if_empty: Whether to apply even a plan without changes, which checks its conditions.
    """

    terraform: Terraform
    applies_if_empty: bool = False


class PlanReview(Protocol):
    """Decides whether a plan is applied."""

    def make_planning_driver(self) -> Terraform:
        """Return the driver that plans."""

    async def complete(self, plan: ParsedPlan, plan_file: Path) -> ParsedPlan:
        """Return the plan with the changes that Terraform makes without listing them."""

    async def approve(self, plan: ParsedPlan, plan_file: Path) -> Clearance:
        """Return how to apply the plan, or raise RunFailed."""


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


class RequireReview(Frozen):
    """Apply only a plan that a review approves. `start` runs `init`, and returns the review."""

    start: Callable[[Terraform], Awaitable[PlanReview]]


ApplyCheck = Unchecked | GuardDeletes | ExpectPlan | RequireReview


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
    """Runs one operation. The plan file is written to `plan_directory`, and deleted at the end.

    `plan_key` is the key for the plan hash. It's only used for `Operation.PLAN`, or if
    `RunRequest.checks_plan_before_apply` is true.

    Each step adds to `_result`, so that a failed run still reports what it did up to the failure.

    Attributes:
        progress: The steps that Terraform has reported, with unmasked addresses.
        completed: The completed changes for display, masked, such as `aws_instance.web (creation)`.
        approved_plan: The unmasked plan, once a review has approved it.
        failure: The exception that ended the run, if any.
    """

    def __init__(
        self,
        request: RunRequest,
        root: RootModule,
        masker: Masker,
        control: RunControl,
        *,
        plan_key: bytes,
        plan_directory: Path,
    ) -> None:
        self._request = request
        self._options = request.options
        self._is_reviewed = isinstance(request.check, RequireReview)
        self._masker = masker
        self._plan_key = plan_key
        self._log = control.log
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

        self._plan_file = plan_directory / f"{request.operation}.tfplan"
        self._result = make_result(request.operation)
        self.progress = ApplyProgress()
        self.completed: list[str] = []
        self.approved_plan: ParsedPlan | None = None
        self.failure: RunFailed | None = None

    async def execute(self) -> RunResult:
        """Run all steps and return the result, even if a step fails."""
        runtime = Runtime(self._terraform.command, await self._terraform.read_version())
        try:
            review = await self._initialize()
            await self._run_operation(review)
        except CommandFailed as failure:
            self.failure = self._make_failure(failure)
        except RunFailed as failure:
            self.failure = failure
        finally:
            with suppress(OSError):  # the configuration's code may have put a directory there
                self._plan_file.unlink()

        steps = tuple(
            RunnerStep(step.name, step.exit_code, step.seconds) for step in self._terraform.steps
        )
        error = self.failure.error if self.failure else None
        return replace(self._result, runtime=runtime, steps=steps, error=error)

    async def _initialize(self) -> PlanReview | None:
        """Run the steps before the operation itself, and return the request's review, if any."""
        review = None
        if isinstance(self._request.check, RequireReview):
            review = await self._request.check.start(self._terraform)
            self._terraform = review.make_planning_driver()
        else:
            await self._terraform.init(self._options.backend_config)

        if lock_id := self._options.force_unlock:
            await self._terraform.force_unlock(lock_id)
        if self._request.operation in (Operation.PLAN, Operation.APPLY):
            await self._terraform.validate()
        return review

    async def _run_operation(self, review: PlanReview | None) -> None:
        options = "-auto-approve", *self._options.plan_options
        match self._request.operation:
            case Operation.PLAN:
                self._record_plan(await self._make_plan())
            case Operation.APPLY if self._request.checks_plan_before_apply:
                await self._check_plan_and_apply(review)
            case Operation.APPLY | Operation.DESTROY as command:
                await self._apply_or_destroy(command, *options)
            case Operation.REFRESH:
                await self._refresh(*options)
            case Operation.DRIFT:
                await self._refresh(*options)
                plan = await self._make_plan("-refresh=false")
                drift = summarize_drift(plan, self._masker.mask_address)
                self._result = replace(self._result, drift=drift)

    async def _check_plan_and_apply(self, review: PlanReview | None) -> None:
        """Plan, check the plan, and apply that plan file. Each failed check raises RunFailed."""
        check = self._request.check
        plan = await self._make_plan()
        if review:
            plan = await review.complete(plan, self._plan_file)
        actual_hash = self._record_plan(plan)

        needs_apply = actual_hash != EMPTY_HASH or bool(plan.action_invocations)
        if review:
            clearance = await review.approve(plan, self._plan_file)
            self._terraform = clearance.terraform
            needs_apply = needs_apply or clearance.applies_if_empty
            self.approved_plan = plan
        elif isinstance(check, ExpectPlan) and actual_hash != check.plan_hash:
            message = f"approved {check.plan_hash}, but the plan is now {actual_hash}"
            raise RunFailed(ErrorKind.PLAN_CHANGED, message)

        if not isinstance(check, GuardDeletes):
            _reject_provider_actions(plan)
        elif not check.allows_deletes:
            self._reject_deletions(plan)

        # The result of an apply includes the plan only if the plan was rejected.
        self._result = replace(self._result, plan=None)
        if not needs_apply:
            self._result = replace(self._result, changes=ApplyCounts(add=0, change=0, destroy=0))
            return

        if not isinstance(check, GuardDeletes):
            self._log("Applying approved plan")
        try:
            await self._apply_or_destroy(
                "apply", *self._options.apply_options, str(self._plan_file)
            )
        except RunFailed:
            if review and not self.progress.has_started:
                self.progress.compare_states(plan, await self._terraform.try_to_show_state())
            raise

    def _reject_deletions(self, plan: ParsedPlan) -> None:
        if deletions := [change for change in plan.changes if "delete" in change.actions]:
            raise RunFailed(
                ErrorKind.BLOCKED, describe_deletions(deletions, self._masker.mask_address)
            )

    def _record_plan(self, plan: ParsedPlan) -> str:
        """Add the plan to the result and the log, and return its hash."""
        summary = summarize_plan(plan, self._plan_key, self._masker.mask_address)
        self._result = replace(self._result, plan=summary)

        # With a review, don't log the hash: `foretell apply` would accept it as an approval,
        # although nobody has reviewed this plan.
        label = "Plan computed:" if self._is_reviewed else f"Plan computed: {summary.hash}"
        self._log(f"{label}\n  {describe_counts(to_builtins(summary))}")
        return summary.hash

    async def _make_plan(self, *options: str) -> ParsedPlan:
        """Run `plan` to write the plan file, and return the parsed plan."""
        file = self._plan_file
        exit_code = await self._terraform.plan(file, *options, *self._options.plan_options)
        # 0 means no changes. But reviews run in pipelines, where the executable may be a wrapper
        # script that exits with 0 despite changes.
        if exit_code == 0 and not self._is_reviewed:
            return _EMPTY_PLAN
        return self._read_plan(await self._terraform.show(file))

    def _read_plan(self, document: bytes) -> ParsedPlan:
        """Parse the output of `show -json`, and add the plan's secrets to the masker."""
        try:
            plan = parse(document)
        except InvalidRequest:
            # The parser's message may quote the plan, whose secrets aren't known yet.
            message = "the output of `show -json` is not a plan of format 0.1 to 1.x"
            raise RunFailed(ErrorKind.STEP, message, "show-json") from None
        self._masker.add_plan(plan, read_previous_outputs(self._plan_file))
        return plan

    async def _refresh(self, *options: str) -> None:
        await self._run_mutating_step("apply-refresh-only", "apply", "-refresh-only", *options)

    async def _apply_or_destroy(self, command: str, *arguments: str) -> None:
        """Run `apply` or `destroy`, and add its resource counts to the result."""
        output = await self._run_mutating_step(command, command, *arguments)
        self._result = replace(self._result, changes=parse_change_counts(output))

    async def _run_mutating_step(self, step: str, command: str, *arguments: str) -> bytes:
        """Run a step that writes the state, and return its standard output.

        If the step fails, raise RunFailed. Before that, if Terraform couldn't save its state, try
        to push the state to the backend.
        """
        try:
            return await self._terraform.change_state(step, command, *arguments)
        except CommandFailed as failure:
            state_message = await self._push_errored_state()
            raise self._make_failure(failure, state_message) from None

    async def _push_errored_state(self) -> str:
        """Push `errored.tfstate` if it exists, even during shutdown.

        Returns:
            A line for the error message that says whether that worked, or "" if there is no file.
        """
        file = self._terraform.directory / ERRORED_STATE
        if not file.exists():
            return ""
        try:
            await self._terraform.push_errored_state()
        except CommandFailed:
            return f"the state is not saved, because pushing {ERRORED_STATE} failed too\n"
        file.unlink()
        return f"the state was recovered from {ERRORED_STATE} after this error\n"

    def _make_failure(self, failure: CommandFailed, message_prefix: str = "") -> RunFailed:
        """Return the error for a failed step, with Terraform's masked message."""
        # The errors may quote secrets of a plan that failed halfway, so collect those first.
        with suppress(InvalidRequest):
            self._masker.add_plan(parse(failure.incomplete_plan))
        message = self._masker.mask_errors(failure.output)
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

        masked = self._masker.mask_address(progress)
        self._log(f"  {masked}")
        if completion := describe_completion(masked):
            self.completed.append(completion)


def _reject_provider_actions(plan: ParsedPlan) -> None:
    if plan.action_invocations:
        message = (
            "the plan invokes provider actions, which a plan hash doesn't cover. Nothing was "
            "applied. Remove the action_trigger blocks, or run terraform apply yourself"
        )
        raise RunFailed(ErrorKind.STEP, message, "plan")
