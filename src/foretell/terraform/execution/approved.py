"""Apply a stack only if its plan is the approved one, and no rule denies it."""

import hmac
import os
import posixpath
import re
import shutil
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path
from secrets import token_hex
from typing import Any, Final

from msgspec import structs

from foretell.errors import AgentRejected, InvalidRequest
from foretell.model.result import KindResult
from foretell.model.verdict import Verdict
from foretell.system.agent_settings import AgentSettings
from foretell.system.isolation.confinement import Confinement
from foretell.system.isolation.scratch import make_staging_dir, make_tool_tmp_dir
from foretell.terraform.cli import TerraformCli
from foretell.terraform.driver import ERRORED_STATE, NO_WORKSPACE, CommandFailed, Terraform
from foretell.terraform.execution.masking import Masker
from foretell.terraform.execution.operations import (
    RootModule,
    RunControl,
    RunFailed,
    Runner,
    RunRequest,
)
from foretell.terraform.execution.progress import ApplyProgress
from foretell.terraform.execution.result import ErrorKind, RunError, RunResult, make_result
from foretell.terraform.fingerprints import load_fingerprint
from foretell.terraform.hcl import format_backend_config
from foretell.terraform.installation import read_backend, read_installation, read_lineage
from foretell.terraform.isolation import (
    NOT_ISOLATED,
    allow_writing,
    can_isolate,
    confine_apply,
    confine_plan,
    create_state_directory,
    list_git_directories,
)
from foretell.terraform.missing_content import require_content
from foretell.terraform.plan.approval import (
    DEFAULT_WORKSPACE,
    LOCAL_BACKEND,
    Scope,
    StackSetup,
    StateBackend,
    builds_from_nothing,
    compute_approval,
    make_scope,
    select_file_scope,
)
from foretell.terraform.plan.configuration import find_provisioned_changes
from foretell.terraform.plan.fingerprint import (
    Fingerprint,
    PlanDigests,
    compare_fingerprints,
    compare_scopes,
    digest_plan,
    digest_scope,
    find_covering_plan,
    make_fingerprint,
)
from foretell.terraform.plan.hash import EMPTY_HASH, hash_plan, select_hashed_changes
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.remainder import ChangePattern, make_patterns, matches_patterns
from foretell.terraform.plan.result import make_plan_result
from foretell.terraform.plan.stack_result import add_encryption_change
from foretell.terraform.stack import DATA_DIR, Stack
from foretell.terraform.terragrunt.copy import EXCLUDED, UnitCopy, UnitTools, prepare_unit

RuleEvaluator = Callable[[KindResult, StateBackend], Awaitable[Sequence[Verdict]]]
"""Evaluates the rules on a plan's result. The backend tells the targets of one stack apart."""
NO_STATE: Final = "no state"
"""The step of the error for a guessed stack that has no state."""
_ALLOW_PROVISIONERS: Final = (
    "Nothing was applied. Review their current code, then add --allow-provisioners. In the action "
    "or the GitLab component, set the input allow-provisioners."
)
_OVERRIDE_AGAIN: Final = (
    "An override counts only for the plan that it was given for, and expires. To override this "
    "plan, open a pull request that edits a file of the stack."
)
_WORKSPACES: Final = "terraform.tfstate.d"
_TOOL_VARIABLE: Final = re.compile(r"HOME|T[FG]_\w+|AZURE_CONFIG_DIR|CLOUDSDK_CONFIG")
"""Of all the variables of a job, these name the directories that Terraform may have to write to."""


@dataclass(frozen=True, slots=True, repr=False)
class ApplyPermit:
    """The `approved` plans of a stack. `announce` is awaited just before one of them is applied.

    Each is applied only as a whole. The rest of `begun`, whose apply has failed, is approved too.
    `cut_off_apply` identifies an earlier apply that may have created resources without saving them.
    It's a part of the plan's scope, so only a plan that was made after that apply matches.
    """

    approved: Sequence[PlanDigests]
    begun: PlanDigests | None
    cut_off_apply: str
    announce: Callable[[PlanDigests], Awaitable[None]]
    begun_patterns: Sequence[ChangePattern] = ()
    """The changes of `begun` that didn't complete."""
    overridden_plan: PlanDigests | None = None
    overridden_denials: Collection[str] = ()
    """The digests of the denials that people have overridden, for `overridden_plan` only."""


@dataclass(frozen=True, slots=True, repr=False)
class MergedStack:
    """What may be applied to a stack of the inventory, and where it keeps its state.

    With `ambiguity_if_no_state`, the stack is a guess, and is applied only if it has a state.
    """

    permit: ApplyPermit
    backend_config: Mapping[str, Any]
    workspace: str | None
    ambiguity_if_no_state: str = ""
    changes_encryption: bool = False


@dataclass(frozen=True, slots=True, repr=False)
class UnapprovedPlan:
    """A plan of a merged stack that only lacks an approval. Nothing is masked."""

    digests: PlanDigests
    plan: ParsedPlan
    installation: StackSetup


@dataclass(frozen=True, slots=True, repr=False)
class ApprovedApply:
    """One apply. `plan_hash` is an approval, or a hash that covers only the plan's changes.

    `directory` is the root module in the work tree. Terraform runs in a clean copy of `stack`, or
    without one in `directory`, where no approval matches. `environment` has none of Foretell's
    secrets, and `private_files` are hidden from Terraform. For a merged pull request, `merged`
    takes the place of `plan_hash`.
    """

    plan_hash: str
    plan_key: bytes
    executable: Path
    directory: Path
    stack: Stack | None
    environment: Mapping[str, str]
    request: RunRequest
    evaluate_rules: RuleEvaluator
    private_files: tuple[Path, ...] = ()
    allows_provisioners: bool = False
    merged: MergedStack | None = None
    terragrunt: TerraformCli | None = None
    """The executable, if the stack is a unit."""


@dataclass(frozen=True, slots=True, repr=False)
class ApplyOutcome:
    """If the plan differs from the approved one, `differences` says how. `plan` is unmasked."""

    result: RunResult
    differences: Sequence[str] = ()
    plan: ParsedPlan | None = None
    unapproved: UnapprovedPlan | None = None
    completed: Sequence[str] = ()
    remaining: tuple[ChangePattern, ...] = ()
    """After a failed apply, the changes that are known not to have completed."""


async def apply_approved(
    apply: ApprovedApply, settings: AgentSettings, masker: Masker, control: RunControl
) -> ApplyOutcome:
    """Plan, check the plan, and apply it. A refusal doesn't reveal the new plan's hash.

    Raises AgentRejected if the clean copy would lack content that the stack reads.
    """
    if apply.stack:
        require_content(apply.stack)
    reviewer = _ApprovalReviewer(apply, masker, control.log, settings.cache_dir)
    if differences := reviewer.compare_files():
        # Don't even plan: that would run the changed code with the credentials of an apply.
        error = RunError(ErrorKind.PLAN_CHANGED, None, "the stack's files changed")
        return ApplyOutcome(make_result(apply.request.operation, error), differences)
    with ExitStack() as cleanup:
        parent = cleanup.enter_context(make_staging_dir(settings.cache_dir / "terraform/applies"))
        work = parent.resolve() / "work"
        work.mkdir()
        tmp = cleanup.enter_context(make_tool_tmp_dir())
        root = _prepare_root_module(apply, work, tmp)
        is_confined = await can_isolate()
        if unit := _prepare_unit(apply, work, tmp, is_confined=is_confined):
            environment, reviewer.unit = unit.adapt_environment(root.environment), unit
            root = RootModule((str(unit.executable),), unit.module, environment)
        cleanup.callback(_keep_errored_state, root.directory, apply.directory)
        if is_confined:
            confinement = _confine(apply, settings, work, tmp)
            confinement = unit.adapt_confinement(confinement) if unit else confinement
            root = replace(root, confinement=confinement)
        else:
            control.log(f"warning: {NOT_ISOLATED}")
        request = replace(apply.request, reviewer=reviewer, verify_empty_plan=True)
        if apply.merged and apply.merged.backend_config:
            file = work / "backendConfig"  # in an argument, `ps` would show the values
            file.write_text(format_backend_config(apply.merged.backend_config), encoding="utf-8")
            request = replace(request, backend_config=(str(file),))
        runner = Runner(
            request, root, masker, control, plan_key=apply.plan_key, plan_directory=work
        )
        result = reviewer.check_result(await runner.execute())
        return ApplyOutcome(
            result,
            differences=reviewer.differences,
            plan=reviewer.refused_plan,
            unapproved=reviewer.unapproved,
            completed=runner.completed,
            remaining=reviewer.list_remaining(result, runner.progress),
        )


def _confine(apply: ApprovedApply, settings: AgentSettings, work: Path, tmp: Path) -> Confinement:
    """Return the confinement for the steps before the approval is checked."""
    private = *settings.private_paths, *apply.private_files, *list_git_directories(apply.directory)
    needed = [apply.executable, *([apply.terragrunt.path] if apply.terragrunt else ())]
    environment = {
        name: value
        for name, value in apply.environment.items()
        if apply.merged or _TOOL_VARIABLE.fullmatch(name) or not os.path.isdir(value)
    }
    confinement = confine_plan(work, tmp, environment, private, needed)
    if apply.stack:
        return confinement
    data_dir = apply.directory / (environment.get("TF_DATA_DIR") or DATA_DIR)
    data_dir.mkdir(parents=True, exist_ok=True)
    return allow_writing(confinement, [apply.directory, data_dir.resolve()])


def _prepare_unit(
    apply: ApprovedApply, work: Path, tmp: Path, *, is_confined: bool
) -> UnitCopy | None:
    if apply.stack is None or apply.stack.unit is None:
        return None
    assert apply.terragrunt is not None, "a unit needs Terragrunt"
    checkout = Path(
        os.path.normpath(apply.directory / posixpath.relpath("/", f"/{apply.stack.module}"))
    )
    unit_tools = UnitTools(apply.terragrunt, apply.executable, checkout, is_confined)
    return prepare_unit(apply.stack, work, tmp, unit_tools)


def _prepare_root_module(apply: ApprovedApply, work: Path, tmp: Path) -> RootModule:
    directory, environment = (
        apply.directory,
        {"HOME": str(tmp), **apply.environment, "TMPDIR": str(tmp)},
    )
    if apply.stack:
        directory, environment["TF_DATA_DIR"] = apply.stack.copy_to(work / "tree"), DATA_DIR
        # The cache in the user's CLI config is read-only.
        environment.setdefault("TF_PLUGIN_CACHE_DIR", str(tmp))
        workspace = Path(_WORKSPACES, environment.get("TF_WORKSPACE", ""))
        if (apply.directory / workspace).is_dir():  # `init` checks that the workspace exists
            (directory / workspace).mkdir(parents=True, exist_ok=True)
    return RootModule((str(apply.executable),), directory, environment)


def _keep_errored_state(copy: Path, directory: Path) -> None:
    """Move a state that Terraform couldn't save out of the copy, which is about to be deleted."""
    if (
        copy != directory
        and os.path.isfile(copy / ERRORED_STATE)
        and directory == directory.resolve()
    ):
        (directory / ERRORED_STATE).unlink(missing_ok=True)  # the apply may have left a link there
        shutil.copy(copy / ERRORED_STATE, directory / ERRORED_STATE)
        (directory / ERRORED_STATE).chmod(0o600)


@dataclass(slots=True, repr=False)
class _ApprovalReviewer:
    """Implements `Reviewer`. After a mismatch, it has the `refused_plan` and the `differences`."""

    apply: ApprovedApply
    masker: Masker
    log: Callable[[str], None]
    cache_dir: Path
    installation: StackSetup = field(default_factory=StackSetup)
    refused_plan: ParsedPlan | None = None
    differences: Sequence[str] = ()
    unapproved: UnapprovedPlan | None = None
    unit: UnitCopy | None = None
    started_plan: ParsedPlan | None = None

    def compare_files(self) -> list[str]:
        """Return the files that differ from the approved ones, if a fingerprint has those."""
        try:
            approved = self._load_fingerprint().scope
        except InvalidRequest:
            return []
        if not approved or self.apply.stack is None:
            return []
        current = digest_scope(self.apply.stack.scope, self.apply.plan_key)
        return list(map(str, compare_scopes(select_file_scope(approved), current)))

    async def prepare(self, terraform: Terraform) -> Terraform:
        environment = terraform.environment
        data_dir = terraform.directory / (environment.get("TF_DATA_DIR") or DATA_DIR)
        merged = self.apply.merged
        workspace = merged.workspace if merged else _find_workspace(data_dir, environment)
        confinement = terraform.limits.confinement
        top = confinement.work if confinement and self.apply.stack else None
        try:
            self.installation = read_installation(
                terraform.directory, data_dir, workspace, top or Path("/")
            )
        except AgentRejected as error:
            raise RunFailed(ErrorKind.BLOCKED, error.message) from error
        if self.unit:
            await self._prepare_unit(self.unit, terraform)
        if merged and self.installation.backend.relative_state_path:
            message = (
                "the state is a file in the checkout, which this job would lose: add a backend"
            )
            raise RunFailed(ErrorKind.BLOCKED, message)
        state_directory = self._find_state_directory()
        if merged and workspace:
            await self._select_workspace(terraform, workspace, merged.ambiguity_if_no_state)
        if self.apply.stack and self.installation.backend.relative_state_path:
            await self._use_state_of_work_tree(terraform)
        # A local state is read-only so far. The apply locks it, and refuses a stale plan.
        return replace(terraform, lock_timeout=None) if state_directory else terraform

    async def _select_workspace(self, terraform: Terraform, name: str, ambiguity: str) -> None:
        """Create a missing workspace, unless it's a guess. Then refuse with the `ambiguity`."""
        if not ambiguity:
            if state_directory := self._find_state_directory():  # Terraform can't create it yet
                create_state_directory(state_directory, terraform.limits.confinement)
            await terraform.select_workspace(name, "-or-create")
            return
        try:
            await terraform.select_workspace(name)
        except CommandFailed as failure:
            if NO_WORKSPACE not in failure.output:
                raise
            raise RunFailed(ErrorKind.BLOCKED, ambiguity, NO_STATE) from failure

    def permit(self, terraform: Terraform) -> Terraform:
        limits = terraform.limits
        if limits.confinement:
            confinement = confine_apply(limits.confinement, self._find_state_directory())
            limits = replace(limits, confinement=confinement)
        return replace(terraform, limits=limits, lock_timeout=self.apply.request.lock_timeout)

    def _find_state_directory(self) -> Path | None:
        """Return the directory of a local state, or None for another backend."""
        backend = self.installation.backend
        if backend.type not in ("", LOCAL_BACKEND):
            return None
        if backend.workspace == DEFAULT_WORKSPACE:
            return self.apply.directory / posixpath.dirname(str(backend.settings.get("path", "")))
        workspaces = str(backend.settings.get("workspace_dir", _WORKSPACES))
        return self.apply.directory / workspaces / backend.workspace

    def complete(self, plan: ParsedPlan, plan_file: Path) -> ParsedPlan:
        apply = self.apply
        if apply.merged:
            return add_encryption_change(plan) if apply.merged.changes_encryption else plan
        if apply.stack is None:
            return plan
        # There is no base to compare with, so only the approval knows about a new encryption.
        completed = add_encryption_change(plan)
        scope = make_scope(plan, apply.stack.scope, self.installation, read_lineage(plan_file))
        approval = compute_approval(completed, apply.plan_key, scope)
        hashes = approval, hash_plan(completed, apply.plan_key)
        return completed if any(hmac.compare_digest(apply.plan_hash, x) for x in hashes) else plan

    async def check(self, plan: ParsedPlan, plan_file: Path) -> None:
        if self.apply.merged is None:
            self._check_hash(plan, plan_file)
        elif not any(select_hashed_changes(plan)):
            return
        elif self.apply.merged.ambiguity_if_no_state and builds_from_nothing(plan):
            raise RunFailed(ErrorKind.BLOCKED, self.apply.merged.ambiguity_if_no_state, NO_STATE)
        await self._check_rules(plan, self._list_overridden_denials(plan, plan_file))
        if not self.apply.allows_provisioners:
            self._check_provisioners(plan)
        if self.apply.merged:  # last, so that nobody is asked to approve what can't be applied
            await self._check_permit(self.apply.merged.permit, plan, plan_file)

    async def _check_permit(self, permit: ApplyPermit, plan: ParsedPlan, plan_file: Path) -> None:
        current, covering = self._find_covering_plan(permit, plan, plan_file)
        if covering is None:
            self.unapproved = UnapprovedPlan(current, plan, self.installation)
            raise RunFailed(ErrorKind.PLAN_CHANGED, "the plan isn't approved")
        await permit.announce(covering)
        self.started_plan = plan

    def list_remaining(
        self, result: RunResult, progress: ApplyProgress
    ) -> tuple[ChangePattern, ...]:
        """Return the changes that a failed apply didn't complete, or none if that is unknown."""
        if self.started_plan is None or result.error is None:
            return ()
        completed = progress.list_completed(self.started_plan, result.error.tail)
        if completed is None:
            return ()
        return make_patterns(self.started_plan, self.apply.plan_key, completed)

    def _list_overridden_denials(self, plan: ParsedPlan, plan_file: Path) -> Collection[str]:
        """Return the overridden denials, if this is the plan for which they were, or its rest."""
        permit = self.apply.merged.permit if self.apply.merged else None
        if permit is None or (overridden := permit.overridden_plan) is None:
            return ()
        has_begun = permit.begun is not None and permit.begun.approval == overridden.approval
        narrowed = replace(permit, approved=[overridden], begun=permit.begun if has_begun else None)
        _, covering = self._find_covering_plan(narrowed, plan, plan_file)
        return permit.overridden_denials if covering else ()

    def _find_covering_plan(
        self, permit: ApplyPermit, plan: ParsedPlan, plan_file: Path
    ) -> tuple[PlanDigests, PlanDigests | None]:
        """Return the digests of a plan, and those of the permit's plan that covers it."""
        assert self.apply.stack is not None, "a pull request's stack is in git"
        key, rules = self.apply.plan_key, self.masker.rules
        scope = make_scope(plan, self.apply.stack.scope, self.installation, read_lineage(plan_file))
        if permit.cut_off_apply:
            scope = {**scope, "apply that was cut off": permit.cut_off_apply}
        approval = compute_approval(plan, key, scope)
        fingerprint = make_fingerprint(plan, key, rules, scope)
        begun = permit.begun if matches_patterns(plan, permit.begun_patterns, key) else None
        covering = find_covering_plan(permit.approved, begun, approval, fingerprint, hmac_key=key)
        return digest_plan(approval, fingerprint), covering

    def check_result(self, result: RunResult) -> RunResult:
        """Return the result with a unit's secrets masked, and with an error that it ignored."""
        if self.unit is None:
            return result
        self.masker.add_secrets(self.unit.read_secrets())
        if error := result.error:
            masked = self.masker.mask_address(error.tail).replace(f"{self.unit.root}/", "")
            return structs.replace(result, error=structs.replace(error, tail=masked))
        if result.changes is None and self.installation.apply_hooks:
            message = "the apply didn't complete, and the unit's `errors` block ignored that"
            return structs.replace(result, error=RunError(ErrorKind.STEP, "apply", message))
        return result

    async def _prepare_unit(self, unit: UnitCopy, terraform: Terraform) -> None:
        try:
            await unit.evaluate(terraform)
            unit.check_module()
            self.installation = unit.complete_setup(self.installation)
        except AgentRejected as error:
            step = EXCLUDED if error.reason == EXCLUDED else None
            raise RunFailed(ErrorKind.BLOCKED, error.message, step) from error
        self.masker.add_secrets(unit.read_secrets())
        if not self.installation.backend.type:
            message = "the unit has no backend, so its state would be lost: add `remote_state`"
            raise RunFailed(ErrorKind.BLOCKED, message)

    async def _use_state_of_work_tree(self, terraform: Terraform) -> None:
        """Point a local backend at the real directory. In the copy, the new state would be lost."""
        backend = self.installation.backend
        if not backend.type:
            block = f'terraform {{\n  backend "{LOCAL_BACKEND}" {{}}\n}}\n'
            # A fixed name could be that of an approved file.
            (terraform.directory / f"{token_hex(8)}_override.tf").write_text(block)
        paths = {"path": "terraform.tfstate", "workspace_dir": _WORKSPACES, **backend.settings}
        config = (f"{name}={self.apply.directory / path}" for name, path in paths.items())
        await replace(terraform, log=lambda _: None).init(config, "-reconfigure")

    def _check_hash(self, plan: ParsedPlan, plan_file: Path) -> None:
        apply, key = self.apply, self.apply.plan_key
        scope: Scope = {}
        if apply.stack:
            scope = make_scope(plan, apply.stack.scope, self.installation, read_lineage(plan_file))
            if hmac.compare_digest(apply.plan_hash, compute_approval(plan, key, scope)):
                return
        if not hmac.compare_digest(apply.plan_hash, hash_plan(plan, key)):
            current = make_fingerprint(plan, key, self.masker.rules, scope)
            self.refused_plan, self.differences = plan, list(self._list_differences(current))
            raise RunFailed(ErrorKind.PLAN_CHANGED, "the plan differs from the approved one")
        if apply.plan_hash != EMPTY_HASH:
            self._check_selected_backend()
            self.log("This hash covers only the changes, and not the stack's files or its backend.")

    def _check_selected_backend(self) -> None:
        """Refuse a hash that was probably made for another state than the clean copy has."""
        environment, backend = self.apply.environment, self.installation.backend
        data_dir = self.apply.directory / (environment.get("TF_DATA_DIR") or DATA_DIR)
        selected = read_backend(data_dir, _find_workspace(data_dir, environment))
        expected = selected if selected.type else replace(backend, workspace=selected.workspace)
        if expected.location != backend.location:
            message = (
                f"{data_dir} selects another backend or workspace, but the apply runs in a clean "
                "copy. Nothing was applied. Pass --backend-config, or set TF_WORKSPACE"
            )
            raise RunFailed(ErrorKind.BLOCKED, message)

    async def _check_rules(self, plan: ParsedPlan, overridden: Collection[str]) -> None:
        # Don't let the job's many variables mask values: rules would no longer see those.
        rules = replace(self.masker.rules, secrets=frozenset())
        result = make_plan_result(plan, rules=rules).result
        verdicts = await self.apply.evaluate_rules(result, self.installation.backend)
        verdicts = [x for x in verdicts if not x.list_digests().issubset(overridden)]
        if lines := [line for verdict in verdicts for line in _describe_blocking(verdict)]:
            listing = (f"  {self.masker.mask_address(line)}" for line in dict.fromkeys(lines))
            message = "\n".join(["rules block this plan:", *listing, "Nothing was applied."])
            if self.apply.merged:
                message += f" {_OVERRIDE_AGAIN}"
            raise RunFailed(ErrorKind.BLOCKED, message)

    def _check_provisioners(self, plan: ParsedPlan) -> None:
        is_removed = self.installation.has_removed_provisioner
        if (hooks := self.installation.apply_hooks) and any(select_hashed_changes(plan)):
            lines = (
                "these hooks run during the apply, and the plan hash doesn't cover their effects:",
                *(f"  {hook}" for hook in hooks),
                _ALLOW_PROVISIONERS,
            )
            raise RunFailed(ErrorKind.BLOCKED, "\n".join(lines))
        if addresses := find_provisioned_changes(plan, has_removed_provisioner=is_removed):
            lines = (
                "these resources may run provisioners, whose effects the plan hash doesn't cover:",
                *(f"  {self.masker.mask_address(address)}" for address in addresses),
                _ALLOW_PROVISIONERS,
            )
            raise RunFailed(ErrorKind.BLOCKED, "\n".join(lines))

    def _load_fingerprint(self) -> Fingerprint:
        return load_fingerprint(self.cache_dir, self.apply.plan_hash, self.apply.plan_key)

    def _list_differences(self, current: Fingerprint) -> Iterator[str]:
        try:
            yield from map(str, compare_fingerprints(self._load_fingerprint(), current))
        except InvalidRequest as error:
            yield f"Cannot list the differences: {error.message}."
            yield (
                "Compare the plans yourself. If they look the same, then the stack's files, its "
                "backend, workspace or providers, a secret or the plan key changed."
            )


def _find_workspace(data_dir: Path, environment: Mapping[str, str]) -> str | None:
    file = data_dir / "environment"
    selected = file.read_text("utf-8", "replace").strip() if os.path.isfile(file) else None
    return environment.get("TF_WORKSPACE") or selected


def _describe_blocking(verdict: Verdict) -> list[str]:
    if not verdict.blocks:
        return []
    if verdict.message:
        return [f"{verdict.rule} failed to evaluate: {verdict.message}"]
    reasons = [denial.message for denial in verdict.denials] or ["no reason given"]
    return [f"denied by {verdict.rule}: {reason}" for reason in reasons]
