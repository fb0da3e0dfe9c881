"""Run the commands of `terraform` or `tofu`: their arguments, environment, limits and failures.

The agent, the runner, `foretell apply` and `foretell tfplan` all use this driver. Its output and
its failures may contain secrets, so callers mask them.
"""

import json
import re
import signal
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from time import monotonic
from typing import Final

from foretell.frozen import Frozen, replace
from foretell.system.isolation.confinement import Confinement
from foretell.system.isolation.process import (
    CompletedProcess,
    Limits,
    ProcessError,
    Supervisor,
    run,
)

AUTOMATION_ENV: Final[Mapping[str, str]] = {
    "TF_IN_AUTOMATION": "1",
    "CHECKPOINT_DISABLE": "1",
    "TF_INPUT": "0",
    "GIT_TERMINAL_PROMPT": "0",
}
"""Variables that turn off usage hints, the update check and prompts."""
EXIT_CODE_CHANGES: Final = 2
"""The exit code of `plan -detailed-exitcode` if something changes."""
ERRORED_STATE: Final = "errored.tfstate"
"""Terraform writes this file if it can't save the state in the backend."""
MAX_OUTPUT_BYTES: Final = 64 * 1024**2
_MAX_PLAN_JSON_BYTES: Final = 512 * 1024**2
_MAX_MEMORY_BYTES: Final = 4 * 1024**3
GRACE_PERIOD: Final = timedelta(seconds=10)
"""How long a read-only command may take to stop its providers."""
_LOCK_NOT_HELD: Final = re.compile(rb"already\s+unlocked|does\s+not\s+match\s+existing\s+lock")
_WARNING: Final = re.compile(r"(?ms)^Warning: (.*?)(?=^Warning: |^─|^Saved the plan|\Z)")
NO_WORKSPACE: Final = "doesn't exist"
"""Part of the error of `workspace select` for a missing workspace."""
_NO_STATE: Final = b"No state file was found"
_UMASK: Final = 0o022
"""A fixed umask, because the modes of downloaded and generated files can end up in a zip file."""


def make_read_only_limits(timeout: timedelta) -> Limits:
    """Return the limits for commands that don't write the state.

    The stop signal also reaches the providers. They ignore SIGINT, and leave it to Terraform.
    """
    return Limits(
        timeout,
        _MAX_MEMORY_BYTES,
        MAX_OUTPUT_BYTES,
        network=True,
        stop_signal=signal.SIGINT,
        grace_period=GRACE_PERIOD,
        umask=_UMASK,
    )


def make_apply_limits(stop_timeout: timedelta, confinement: Confinement | None = None) -> Limits:
    """Return the limits for a run that may write the state.

    Killing an apply loses state, so time and memory are limited only by the pod or CI job.
    """
    return Limits(
        timedelta.max,
        sys.maxsize,
        _MAX_PLAN_JSON_BYTES,
        network=True,
        grace_period=stop_timeout,
        confinement=confinement,
        umask=_UMASK,
    )


class CommandFailed(Exception):
    """A step failed. If it couldn't start or exceeded a limit, the cause is a ProcessError.

    `output` has Terraform's errors. They may quote sensitive values of `incomplete_plan`, which is
    the JSON of the plan that Terraform wrote before it failed, or empty.
    """

    def __init__(
        self, step: str, subcommand: str, output: str, incomplete_plan: bytes = b""
    ) -> None:
        super().__init__(f"{step} failed")
        self.step = step
        self.subcommand = subcommand
        self.output = output
        self.incomplete_plan = incomplete_plan


@dataclass(frozen=True, slots=True, repr=False)
class RootModule:
    """A directory, and the command and environment with which to run Terraform in it."""

    command: tuple[str, ...]
    directory: Path
    environment: Mapping[str, str]
    confinement: Confinement | None


class FinishedStep(Frozen):
    """A step is one command, under the name that logs and results show, such as `show-json`."""

    name: str
    exit_code: int
    seconds: float


@dataclass(frozen=True, slots=True, repr=False)
class Terraform:
    """Runs `command` in the root module `directory`. A step that fails raises CommandFailed.

    A copy made with `replace` shares `steps`, `warnings` and the timeout with the
    original, so a run can change its limits between two steps.

    Attributes:
        limits: The limits of each command, except that the timeout is for all commands together.
        lock_timeout: How long to wait for the state's lock. If None, the state isn't locked.
        supervisor: Once its `stopping` is set, the running step is stopped and no other starts.
        early_variables: The `-var` and `-var-file` options that each command needs which loads
            the configuration.
        has_backend_variables: Commands that only open the backend need them too, as in OpenTofu.
        steps: The steps that have run so far.
        warnings: The warnings that `plan` has printed.
    """

    command: tuple[str, ...]
    directory: Path
    environment: Mapping[str, str]
    limits: Limits
    lock_timeout: timedelta | None = None
    supervisor: Supervisor | None = None
    log: Callable[[str], None] = lambda _: None
    early_variables: Sequence[str] = ()
    has_backend_variables: bool = False
    steps: list[FinishedStep] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    started_at: float = field(default_factory=monotonic)

    async def read_version(self) -> str:
        """Return the version, or "" if the command fails. This isn't a step."""
        try:
            return parse_version((await self._run("version", "-json")).stdout)
        except ProcessError:
            return ""

    async def init(self, backend_config: Iterable[str], *options: str) -> None:
        """Run `init`. Each entry of `backend_config` is a file or `key=value`."""
        backend = (f"-backend-config={entry}" for entry in backend_config)
        arguments = *self._locking_options, *self.early_variables, *options, *backend
        await self._run_step("init", "init", *arguments)

    async def render(self, file: Path) -> None:
        """Write the evaluated configuration of a Terragrunt unit to `file`."""
        await self._run_step("render", "render", "--json", "--write", f"--out={file}")

    async def select_workspace(self, workspace: str, *options: str) -> None:
        """Select a workspace, which has to exist unless an option says otherwise."""
        arguments = "select", *self._backend_options, *options, workspace
        await self._run_step("workspace", "workspace", *arguments)

    async def force_unlock(self, lock_id: str) -> None:
        """Release the state's lock. It isn't an error if that lock is no longer held."""
        step = "force-unlock"
        completed = await self._try_step(step, step, "-force", *self._backend_options, lock_id)
        if completed.returncode != 0 and not _LOCK_NOT_HELD.search(completed.stderr):
            raise CommandFailed(step, "force-unlock", _read_errors(completed))

    async def validate(self) -> None:
        """Check the configuration."""
        completed = await self._try_step("validate", "validate", "-json", *self._basic_options)
        if completed.returncode != 0:
            errors = _read_errors(completed, _format_validation_errors(completed.stdout))
            raise CommandFailed("validate", "validate", errors)

    async def plan(self, file: Path, *options: str) -> int:
        """Write a plan to `file`. Return the exit code: 0 or EXIT_CODE_CHANGES."""
        file.unlink(missing_ok=True)
        arguments = *self._locking_options, "-detailed-exitcode", *options, f"-out={file}"
        completed = await self._try_step("plan", "plan", *arguments)
        self.warnings.extend(_WARNING.findall(completed.stdout.decode(errors="replace")))

        # Exit code 2 means either changes or a Go panic. A panic leaves no plan file.
        has_changes = completed.returncode == EXIT_CODE_CHANGES and file.exists()
        if completed.returncode == 0 or has_changes:
            return completed.returncode

        incomplete_plan = await self._show_incomplete_plan(file)
        raise CommandFailed("plan", "plan", _read_errors(completed), incomplete_plan)

    async def show(self, file: Path) -> bytes:
        """Return a plan file as JSON."""
        return await self._run_step("show-json", *self._make_show_arguments(file))

    async def list_state(self) -> list[str]:
        """Return the addresses in the state, including those of data sources."""
        completed = await self._try_step("state-list", "state", "list", *self._backend_options)
        if completed.returncode != 0 and _NO_STATE not in completed.stderr:
            raise CommandFailed("state-list", "state list", _read_errors(completed))
        return completed.stdout.decode(errors="replace").splitlines()

    async def change_state(self, step: str, subcommand: str, *arguments: str) -> bytes:
        """Run `apply` or `destroy`, and return its standard output."""
        return await self._run_step(step, subcommand, *self._locking_options, *arguments)

    async def push_errored_state(self) -> None:
        """Push ERRORED_STATE to the backend, even if the run is stopping."""
        arguments = "state", "push", *self._basic_options, self._lock_option, ERRORED_STATE
        await replace(self, supervisor=None)._run_step("state-push", *arguments)

    async def try_to_show_state(self) -> bytes:
        """Return the state as JSON, or b"" if that fails or the run is stopping."""
        try:
            shown = await self._run("show", "-json", *self._basic_options)
        except ProcessError:
            return b""
        return shown.stdout

    async def _show_incomplete_plan(self, file: Path) -> bytes:
        """Return the JSON of a failed plan, or b"". This runs even if the run is stopping."""
        if not file.exists():
            return b""
        try:
            shown = await replace(self, supervisor=None)._run(*self._make_show_arguments(file))
        except ProcessError:
            return b""
        return shown.stdout

    def _make_show_arguments(self, file: Path) -> tuple[str, ...]:
        return "show", "-json", *self._basic_options, str(file)

    @property
    def _basic_options(self) -> tuple[str, ...]:
        """The options of commands such as `show` and `validate`."""
        return "-no-color", *self.early_variables

    @property
    def _backend_options(self) -> tuple[str, ...]:
        """The options of the commands that load no module. Terraform refuses variables there."""
        return self._basic_options if self.has_backend_variables else ("-no-color",)

    @property
    def _locking_options(self) -> tuple[str, ...]:
        """The options of `init`, `plan`, `apply` and `destroy`, which may lock the state."""
        return "-input=false", "-no-color", self._lock_option

    @property
    def _lock_option(self) -> str:
        if self.lock_timeout is None:
            return "-lock=false"
        return f"-lock-timeout={self.lock_timeout.total_seconds():.0f}s"

    async def _run_step(self, step: str, subcommand: str, *arguments: str) -> bytes:
        completed = await self._try_step(step, subcommand, *arguments)
        if completed.returncode != 0:
            raise CommandFailed(step, subcommand, _read_errors(completed))
        return completed.stdout

    async def _try_step(self, step: str, subcommand: str, *arguments: str) -> CompletedProcess:
        """Run and record a step. Unlike `_run_step`, this accepts any exit code."""
        if self.supervisor and self.supervisor.stopping.is_set():
            raise CommandFailed(step, subcommand, "the step was not started")
        self.log(f"Running {step}")
        try:
            completed = await self._run(subcommand, *arguments)
        except ProcessError as error:
            self.steps.append(FinishedStep(step, exit_code=1, seconds=0))
            raise CommandFailed(step, subcommand, error.message) from error
        self.steps.append(FinishedStep(step, completed.returncode, round(completed.seconds, 3)))
        return completed

    async def _run(self, subcommand: str, *arguments: str) -> CompletedProcess:
        remaining = self.limits.timeout - timedelta(seconds=monotonic() - self.started_at)
        timeout = max(remaining, timedelta(milliseconds=1))
        limits = replace(self.limits, timeout=timeout, may_be_killed=True)
        if subcommand == "show":
            limits = replace(limits, output_bytes=_MAX_PLAN_JSON_BYTES)
        return await run(
            [*self.command, subcommand, *arguments],
            limits=limits,
            cwd=self.directory,
            env={**self.environment, **AUTOMATION_ENV},
            supervisor=self.supervisor,
        )


def parse_version(output: bytes) -> str:
    """Return the version in the output of `version -json`, or ""."""
    try:
        document = json.loads(output)
    except ValueError:
        return ""
    # OpenTofu uses the same key as Terraform.
    return str(document.get("terraform_version", "")) if isinstance(document, dict) else ""


def _read_errors(completed: CompletedProcess, other_errors: str = "") -> str:
    """Return why a command failed. Standard output is left out, because it may have a plan."""
    errors = completed.stderr.decode(errors="replace") + other_errors
    if completed.returncode < 0:
        return f"killed by {signal.Signals(-completed.returncode).name}\n{errors}"
    return errors if errors.strip() else f"exit code {completed.returncode}"


def _format_validation_errors(output: bytes) -> str:
    """Convert the errors of `validate -json` to the text format of Terraform's other commands."""
    lines = []
    try:
        for diagnostic in json.loads(output)["diagnostics"]:
            if diagnostic["severity"] == "error":
                lines.append(f"Error: {diagnostic['summary']}")
                if location := diagnostic.get("range"):
                    lines.append(f"  on {location['filename']} line {location['start']['line']}")
                lines.append(diagnostic.get("detail", ""))
    except ValueError, LookupError, TypeError:
        return ""
    return "\n".join(lines)
