"""The steps of each operation, and the checks between plan and apply."""

import asyncio
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import timedelta
from enum import StrEnum
from pathlib import Path
from typing import Final, Protocol

from msgspec import to_builtins
from msgspec.structs import replace

from foretell.errors import InvalidRequest
from foretell.system.isolation.confinement import Confinement
from foretell.system.isolation.process import Supervisor
from foretell.terraform.driver import ERRORED_STATE, CommandFailed, Terraform, make_apply_limits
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
    describe_deletions,
    parse_change_counts,
    summarize_drift,
    summarize_plan,
)
from foretell.terraform.installation import read_previous_outputs
from foretell.terraform.plan.counts import describe_counts
from foretell.terraform.plan.hash import EMPTY_HASH
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.plan import ParsedPlan

_EMPTY_PLAN: Final = parse({"format_version": "1.2", "planned_values": {}, "resource_changes": []})
_ADDRESS: Final = r'[\w-]+(?:\.[\w-]+|\[\d+\]|\["(?:[^"\\\n]|\\.)*"\])+'
_COMPLETED: Final = re.compile(r"(.+): (Creation|Modifications|Destruction) complete after \w+")
_PROGRESS: Final = re.compile(rf"{_ADDRESS}: (?:(?:Still )?\w+ing\.\.\.|\w+ complete after \w+)")
"""Matches the start of a progress line, such as `aws_instance.web: Creating...`.

The rest of the line isn't matched, because it can contain the resource's id, which may be secret.
"""
_FAILED_RESOURCE: Final = re.compile(rf"(?m)^ +with ({_ADDRESS}),$")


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


@dataclass(frozen=True, slots=True)
class RunControl:
    """The log and the stop signal of a run.

    When `stopping` is set, the runtime gets SIGTERM, and SIGKILL after `stop_timeout`.
    """

    log: Callable[[str], None]
    stop_timeout: timedelta
    stopping: asyncio.Event = field(default_factory=asyncio.Event)


@dataclass(frozen=True, slots=True, repr=False)
class RootModule:
    """A directory, and the command and environment with which to run Terraform in it."""

    command: tuple[str, ...]
    directory: Path
    environment: Mapping[str, str]
    confinement: Confinement | None = None


class Reviewer(Protocol):
    """Decides whether a plan is applied, in place of the comparison with `expect_plan`."""

    async def prepare(self, terraform: Terraform) -> Terraform:
        """Finish the setup after `init`, and return the driver that plans."""

    def complete(self, plan: ParsedPlan, plan_file: Path) -> ParsedPlan:
        """Return the plan with the changes that Terraform makes without listing them."""

    async def check(self, plan: ParsedPlan, plan_file: Path) -> None:
        """Raise RunFailed unless the plan may be applied."""

    def permit(self, terraform: Terraform) -> Terraform:
        """Return the driver that applies the checked plan."""


class Operation(StrEnum):
    """What a run does."""

    PLAN = "plan"
    APPLY = "apply"
    DRIFT = "drift"
    REFRESH = "refresh"
    DESTROY = "destroy"


@dataclass(frozen=True, slots=True)
class RunRequest:
    """An operation and its approval; see the flags in `docs/reference/runner.md`.

    `plan_options`, such as `-var-file=…`, are passed to every command that computes a plan.
    `apply_options` are passed only to `apply PLAN_FILE`. For `early_variables`, see `Terraform`.
    """

    operation: Operation
    lock_timeout: timedelta
    backend_config: tuple[str, ...] = field(default=(), repr=False)
    plan_options: tuple[str, ...] = ()
    apply_options: tuple[str, ...] = ()
    early_variables: tuple[str, ...] = ()
    force_unlock: str = ""
    expect_plan: str = ""
    guard_deletes: bool = False
    inputs_hash: str = ""
    allow_deletes_hash: str = ""
    reviewer: Reviewer | None = None
    verify_empty_plan: bool = False
    """Whether to read the plan file even if `plan` exits with 0, which normally means no changes.

    The GitHub Action `setup-terraform` installs a wrapper that exits with 0 despite changes.
    """

    @property
    def checks_plan_before_apply(self) -> bool:
        """Return whether the plan is checked before it's applied."""
        has_check = bool(self.expect_plan or self.reviewer or self.guard_deletes)
        return self.operation is Operation.APPLY and has_check

    @property
    def allows_deletes(self) -> bool:
        """Return whether this run has an `inputs_hash`, and deletions were approved for it."""
        return bool(self.inputs_hash) and self.allow_deletes_hash == self.inputs_hash

    @property
    def backend_values(self) -> dict[str, str]:
        """Return the entries of `backend_config` that have the form `key=value`."""
        return dict(entry.split("=", 1) for entry in self.backend_config if "=" in entry)


class Runner:
    """Runs one operation. The plan file is written to `plan_directory`, and deleted at the end.

    `plan_key` is the key for the plan hash. It's only used for `Operation.PLAN`, or if
    `RunRequest.checks_plan_before_apply` is true.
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
        self._request, self._masker, self._plan_key = request, masker, plan_key
        self._log, self._stopping = control.log, control.stopping
        self._mask_address = masker.mask_address
        self._terraform = Terraform(
            root.command,
            root.directory,
            root.environment,
            make_apply_limits(control.stop_timeout, root.confinement),
            request.lock_timeout,
            Supervisor(control.stopping, self._log_progress),
            control.log,
            request.early_variables,
        )
        self._plan_file = plan_directory / f"{request.operation}.tfplan"
        self._result = make_result(request.operation)
        self.progress = ApplyProgress()
        self.completed: list[str] = []
        """What the run has done so far, such as `aws_instance.web (creation)`. It's masked."""

    async def execute(self) -> RunResult:
        """Run all steps and return the result, even if a step fails."""
        runtime = Runtime(self._terraform.command, await self._terraform.read_version())
        try:
            await self._initialize()
            await self._run_operation()
        except CommandFailed as failure:
            self._result = replace(self._result, error=self._explain(failure).error)
        except RunFailed as failure:
            self._result = replace(self._result, error=failure.error)
        finally:
            with suppress(OSError):  # the configuration's code may have put a directory there
                self._plan_file.unlink()
        steps = tuple(RunnerStep(*step) for step in self._terraform.steps)
        return replace(self._result, runtime=runtime, steps=steps)

    async def _initialize(self) -> None:
        """Run `init`, then `force-unlock` if requested. To plan or apply, also run `validate`."""
        await self._terraform.init(self._request.backend_config)
        if self._request.reviewer:
            self._terraform = await self._request.reviewer.prepare(self._terraform)
        if lock_id := self._request.force_unlock:
            await self._terraform.force_unlock(lock_id)
        if self._request.operation in (Operation.PLAN, Operation.APPLY):
            await self._terraform.validate()

    async def _run_operation(self) -> None:
        options = "-auto-approve", *self._request.plan_options
        match self._request.operation:
            case Operation.PLAN:
                self._record_plan(await self._make_plan())
            case Operation.APPLY if self._request.checks_plan_before_apply:
                await self._check_plan_and_apply()
            case Operation.APPLY | Operation.DESTROY as command:
                await self._apply_or_destroy(command, *options)
            case Operation.REFRESH | Operation.DRIFT:
                await self._run_mutating_step(
                    "apply-refresh-only", "apply", "-refresh-only", *options
                )
        if self._request.operation is Operation.DRIFT:
            drift = summarize_drift(await self._make_plan("-refresh=false"), self._mask_address)
            self._result = replace(self._result, drift=drift)

    async def _check_plan_and_apply(self) -> None:
        """Plan, check the plan, and apply that plan file. Terraform refuses a stale plan file."""
        plan = await self._make_plan()
        if self._request.reviewer:
            plan = self._request.reviewer.complete(plan, self._plan_file)
        actual_hash = self._record_plan(plan)
        if self._request.expect_plan or self._request.reviewer:
            await self._check_approval(plan, actual_hash)
            self._log("Applying approved plan")
        elif not self._request.allows_deletes:
            self._reject_deletions(plan)
        # The result of an apply includes the plan only if the plan was rejected.
        self._result = replace(self._result, plan=None)
        if actual_hash == EMPTY_HASH and not plan.action_invocations:
            self._result = replace(self._result, changes=ApplyCounts(0, 0, 0))
        else:
            options = self._request.apply_options
            await self._apply_or_destroy("apply", *options, str(self._plan_file))

    async def _check_approval(self, plan: ParsedPlan, actual_hash: str) -> None:
        """Raise RunFailed if the plan isn't the approved one, or if it invokes provider actions."""
        if self._request.reviewer:
            await self._request.reviewer.check(plan, self._plan_file)
            self._terraform = self._request.reviewer.permit(self._terraform)
        elif actual_hash != self._request.expect_plan:
            message = f"approved {self._request.expect_plan}, but the plan is now {actual_hash}"
            raise RunFailed(ErrorKind.PLAN_CHANGED, message)
        if plan.action_invocations:
            message = (
                "the plan invokes provider actions, which a plan hash doesn't cover. Nothing was "
                "applied. Remove the action_trigger blocks, or run terraform apply yourself"
            )
            raise RunFailed(ErrorKind.STEP, message, "plan")

    def _reject_deletions(self, plan: ParsedPlan) -> None:
        if deletions := [change for change in plan.changes if "delete" in change.actions]:
            raise RunFailed(ErrorKind.BLOCKED, describe_deletions(deletions, self._mask_address))

    def _record_plan(self, plan: ParsedPlan) -> str:
        """Add the plan to the result and the log, and return its hash."""
        summary = summarize_plan(plan, self._plan_key, self._mask_address)
        self._result = replace(self._result, plan=summary)
        # Nobody has reviewed this plan, and `foretell apply` would accept its hash.
        label = "Plan computed:" if self._request.reviewer else f"Plan computed: {summary.hash}"
        self._log(f"{label}\n  {describe_counts(to_builtins(summary))}")
        return summary.hash

    async def _make_plan(self, *options: str) -> ParsedPlan:
        """Run `plan` to write the plan file, and return the parsed plan."""
        file = self._plan_file
        exit_code = await self._terraform.plan(file, *options, *self._request.plan_options)
        if exit_code == 0 and not self._request.verify_empty_plan:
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
            raise self._explain(failure, await self._push_errored_state()) from None

    async def _push_errored_state(self) -> str:
        """Push `errored.tfstate` if it exists, even during shutdown. Return a status message."""
        file = self._terraform.directory / ERRORED_STATE
        if not file.exists():
            return ""
        try:
            await self._terraform.push_errored_state()
        except CommandFailed:
            return f"the state is not saved, because pushing {ERRORED_STATE} failed too\n"
        file.unlink()
        return f"the state was recovered from {ERRORED_STATE} after this error\n"

    def _explain(self, failure: CommandFailed, message_prefix: str = "") -> RunFailed:
        """Return the error for a failed step, with the runtime's masked message."""
        with suppress(InvalidRequest):
            self._masker.add_plan(parse(failure.incomplete_plan))
        message = self._masker.mask_errors(failure.output)
        kind = ErrorKind.INTERRUPTED if self._stopping.is_set() else ErrorKind.STEP
        resources = tuple(dict.fromkeys(_FAILED_RESOURCE.findall(message)))
        return RunFailed(kind, message_prefix + message, failure.step, resources)

    def _log_progress(self, line: bytes) -> None:
        """Log the start of a progress line. Other output may contain secrets."""
        decoded = line.decode(errors="replace")
        self.progress.read_line(decoded)
        if progress := _PROGRESS.match(decoded):
            text = self._mask_address(progress[0])
            self._log(f"  {text}")
            if done := _COMPLETED.fullmatch(text):
                self.completed.append(f"{done[1]} ({done[2].lower()})")
