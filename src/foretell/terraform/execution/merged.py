"""The approval of a stack on a merged pull request. `approvals/` verifies who approved."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from foretell.terraform.driver import Terraform
from foretell.terraform.encryption import needs_fallback
from foretell.terraform.execution import state
from foretell.terraform.execution.apply_inputs import ApplyInputs, ApplyPermit
from foretell.terraform.execution.directory import (
    ApplyDirectory,
    ApplyScratch,
    copy_stack,
    use_copy,
)
from foretell.terraform.execution.masking import Masker
from foretell.terraform.execution.operations import RunFailed
from foretell.terraform.execution.result import ErrorKind
from foretell.terraform.execution.review import ApplyApproval, Receipt, ReviewedRun
from foretell.terraform.graph.hcp import HCP_BACKENDS
from foretell.terraform.missing_content import require_content
from foretell.terraform.plan.approval import Scope, StackSetup, builds_from_nothing, has_resources
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.terraform.plan.hash import select_hashed_changes
from foretell.terraform.plan.parts import CurrentPlan, describe_current_plan
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.remainder import matches_patterns
from foretell.terraform.plan.stack_result import add_encryption_change
from foretell.terraform.stack import Stack

_OVERRIDE_AGAIN: Final = (
    "An override counts only for the plan that it was given for, and expires. To override this "
    "plan, open a pull request that edits a file of the stack."
)


@dataclass(frozen=True, slots=True, repr=False)
class UnapprovedPlan:
    """A plan of a merged stack that only lacks an approval. Nothing is masked."""

    current: CurrentPlan
    plan: ParsedPlan
    installation: StackSetup


class ApprovalMissing(RunFailed):
    """The permit of a merged stack doesn't cover its plan."""

    def __init__(self, unapproved: UnapprovedPlan) -> None:
        super().__init__(ErrorKind.PLAN_CHANGED, "the plan isn't approved")
        self.unapproved = unapproved


@dataclass(frozen=True, repr=False)
class MergedStack(ApplyApproval):
    """A stack of a merged pull request: what may be applied, and where the state is.

    Attributes:
        workspace: The workspace to select, or None to skip `workspace select`.
        ambiguity_if_no_state: "" unless Foretell only guessed that this is a deployed stack. A
            guessed stack is applied only if it has a state, and is otherwise refused with this
            message.
        changes_encryption: Whether the merge changes the settings of OpenTofu's state encryption.
    """

    permit: ApplyPermit
    stack: Stack
    workspace: str | None
    ambiguity_if_no_state: str = ""
    changes_encryption: bool = False

    async def check_files(self, apply: ApplyInputs, masker: Masker) -> Sequence[str]:
        require_content(self.stack)
        return ()

    async def prepare_directory(self, apply: ApplyInputs, scratch: ApplyScratch) -> ApplyDirectory:
        copy = await copy_stack(self.stack, apply, scratch)
        backend_config = copy.write_backend_config(self.stack.backend_config)
        # Unlike an apply by hash, it has only the variables that are configured for it.
        confinement = scratch.confine(apply, copy.root, apply.environment)
        return use_copy(copy, self.stack, apply, backend_config, confinement=confinement)

    def find_workspace(self, terraform: Terraform) -> str | None:
        return self.workspace

    async def prepare_state(self, run: ReviewedRun) -> None:
        backend = run.installation.backend
        if backend.relative_state_path:
            message = (
                "the state is a file in the checkout, which this job would lose: add a backend"
            )
            raise RunFailed(ErrorKind.BLOCKED, message)
        if not self.workspace or backend.type in HCP_BACKENDS:  # there, `init` has selected it
            return

        if refusal := self.ambiguity_if_no_state:  # Never create the workspace of a guess.
            await state.select_existing_workspace(run.terraform, self.workspace, refusal)
        else:
            directory = state.find_state_directory(backend, run.apply.directory)
            await state.select_or_create_workspace(run.terraform, self.workspace, directory)

    async def complete(self, run: ReviewedRun, plan: ParsedPlan, plan_file: Path) -> ParsedPlan:
        changes = self.changes_encryption or await needs_fallback(run.terraform)
        return add_encryption_change(plan) if changes else plan

    async def review(self, run: ReviewedRun, plan: ParsedPlan, plan_file: Path) -> Receipt | None:
        if not any(select_hashed_changes(plan)):
            return self._review_empty_plan(run, plan, plan_file)
        if self.ambiguity_if_no_state and builds_from_nothing(plan):
            raise RunFailed(ErrorKind.BLOCKED, self.ambiguity_if_no_state, state.NO_STATE)

        permit = self.permit
        scope = run.make_scope(self.stack, plan, plan_file)
        if permit.cut_off_apply:
            scope = {**scope, "apply that was cut off": permit.cut_off_apply}
        current = self._describe(run, plan, scope)
        resumed = self._find_resumed(run, plan, current)

        overridden = _list_overridden_denials(permit, current, resumed)
        await run.check_rules(plan, overridden, _OVERRIDE_AGAIN)
        run.check_provisioners(plan)

        # The approval comes last, so that nobody is asked to approve a plan that is blocked anyway.
        approved = permit.find_approved(current) or resumed
        if approved is None:
            raise ApprovalMissing(UnapprovedPlan(current, plan, run.installation))
        return Receipt(permit, approved, current)

    def _review_empty_plan(
        self, run: ReviewedRun, plan: ParsedPlan, plan_file: Path
    ) -> Receipt | None:
        """Return a receipt if its apply would prove that the stack has recovered from a failure."""
        permit = self.permit
        if not (permit.covers_files or (permit.is_new and has_resources(plan))):
            return None

        current = self._describe(run, plan, run.make_scope(self.stack, plan, plan_file))
        approved = self._find_resumed(run, plan, current) or permit.find_approved(current)
        if approved is None:
            raise ApprovalMissing(UnapprovedPlan(current, plan, run.installation))
        if not (permit.covers_files and permit.covers_files(current)):
            return None

        run.check_provisioners(plan)
        return Receipt(permit, approved, current)

    def _describe(self, run: ReviewedRun, plan: ParsedPlan, scope: Scope) -> CurrentPlan:
        unknown = self.permit.unknown
        key = run.apply.plan_key
        return describe_current_plan(plan, scope, unknown, key, rules=run.masker.rules)

    def _find_resumed(
        self, run: ReviewedRun, plan: ParsedPlan, current: CurrentPlan
    ) -> PlanDigests | None:
        """Return the approved plan of a failed apply, if the current one is its remainder.

        Otherwise, its approval would repeat a completed change that somebody has rolled back.
        """
        permit = self.permit
        if not matches_patterns(plan, permit.begun_patterns, run.apply.plan_key):
            return None
        return permit.begun if permit.begun and current.has_scope_of(permit.begun) else None


def _list_overridden_denials(
    permit: ApplyPermit, current: CurrentPlan, resumed: PlanDigests | None
) -> Collection[str]:
    """Return the permit's overridden denials if they count for the current plan.

    They count for the plan that people overrode, and for its remainder after a failed apply.
    """
    plan = permit.overridden_plan
    if plan and (current.equals(plan) or (resumed and resumed.approval == plan.approval)):
        return permit.overridden_denials
    return ()
