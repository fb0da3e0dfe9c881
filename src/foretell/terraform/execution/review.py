"""Decide whether the plan that `foretell apply` has just made may be applied.

The invariant: a review's `approve` returns only if the plan is approved, no rule blocks it, and
it runs no provisioners or hooks unless the user allows those. The one exception is a merged stack
whose plan changes nothing, and isn't applied. A refusal's message omits the plan's hash, which
would approve it.

Terms:

- The *scope* is everything besides the changes that determines what an apply does: the stack's
  files, the backend, the workspace, the state's lineage, the providers and downloaded modules.
- An *approval* is a keyed hash of a plan's changes and its scope. A *plain hash*, as from
  `foretell tfplan`, covers only the changes.
- A *fingerprint* has a digest for each change and each part of the scope, so two of them show what
  differs between two plans.
- A plan is approved either *by hash*, which the user passes, or by pull request. In that case the
  stack is *merged*, and its *permit* recognizes an approved plan (see `apply_inputs.py`).
"""

import hmac
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.model.verdict import Verdict
from foretell.terraform.driver import Terraform
from foretell.terraform.encryption import needs_fallback
from foretell.terraform.execution import state
from foretell.terraform.execution.apply_inputs import (
    ApplyPermit,
    ApprovedApply,
    DirectoryHash,
    MergedStack,
    StackHash,
)
from foretell.terraform.execution.masking import Masker
from foretell.terraform.execution.operations import Clearance, PlanReview, RunFailed
from foretell.terraform.execution.result import ErrorKind
from foretell.terraform.fingerprints import load_fingerprint
from foretell.terraform.installation import read_lineage
from foretell.terraform.isolation import confine_apply
from foretell.terraform.plan.approval import (
    Scope,
    StackSetup,
    builds_from_nothing,
    has_resources,
    list_approvals,
    make_scope,
    select_file_scope,
)
from foretell.terraform.plan.configuration import find_provisioned_changes
from foretell.terraform.plan.fingerprint import (
    Fingerprint,
    PlanDigests,
    compare_fingerprints,
    compare_scopes,
    digest_scope,
    make_fingerprint,
)
from foretell.terraform.plan.hash import EMPTY_HASH, hash_plan, select_hashed_changes
from foretell.terraform.plan.parts import CurrentPlan, describe_current_plan
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.remainder import matches_patterns
from foretell.terraform.plan.result import make_plan_result
from foretell.terraform.plan.stack_result import add_encryption_change
from foretell.terraform.stack import Stack

_ALLOW_PROVISIONERS: Final = (
    "Nothing was applied. Review their current code, then add --allow-provisioners. In the action "
    "or the GitLab component, set the input allow-provisioners."
)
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


class HashMismatch(RunFailed):
    """The unmasked `plan` doesn't have the approved hash. `differences` are safe to show."""

    def __init__(self, plan: ParsedPlan, differences: Sequence[str]) -> None:
        super().__init__(ErrorKind.PLAN_CHANGED, "the plan differs from the approved one")
        self.plan = plan
        self.differences = differences


def list_changed_files(apply: ApprovedApply, cache_dir: Path) -> list[str]:
    """Describe how the stack's files differ from the approved ones, without running Terraform.

    The list is also empty if the cache has no valid fingerprint of the approved files.
    """
    approval = apply.approval
    if not isinstance(approval, StackHash):
        return []
    try:
        approved = load_fingerprint(cache_dir, approval.plan_hash, apply.plan_key).scope
    except InvalidRequest:
        return []
    if not approved:
        return []
    current = digest_scope(approval.stack.scope, apply.plan_key)
    return list(map(str, compare_scopes(select_file_scope(approved), current)))


@dataclass(frozen=True, slots=True, repr=False)
class ReviewedRun:
    """An apply after its `init`, with the checks that all ways to approve share.

    Attributes:
        installation: The backend, providers and modules, as they were before the plan.
        terraform: The driver that has run `init`.
    """

    apply: ApprovedApply
    installation: StackSetup
    terraform: Terraform
    masker: Masker

    def make_planning_driver(self) -> Terraform:
        """Return the driver that plans."""
        if self._find_state_directory():
            # A local state is read-only until the approval, so the plan can't lock it. The apply
            # locks it, and refuses the plan file if the state has changed in between.
            return replace(self.terraform, lock_timeout=None)
        return self.terraform

    def make_applying_driver(self) -> Terraform:
        """Return the driver that can write a local state. Call this only after all checks."""
        limits = self.terraform.limits
        if limits.confinement:
            confinement = confine_apply(limits.confinement, self._find_state_directory())
            limits = replace(limits, confinement=confinement)
        return replace(self.terraform, limits=limits)

    def _find_state_directory(self) -> Path | None:
        return state.find_state_directory(self.installation.backend, self.apply.directory)

    def make_scope(self, stack: Stack, plan: ParsedPlan, plan_file: Path) -> Scope:
        """Return everything that an approval covers besides the changes."""
        return make_scope(plan, stack.scope, self.installation, read_lineage(plan_file))

    async def check_rules(self, plan: ParsedPlan, overridden_denials: Collection[str]) -> None:
        """Evaluate the rules on the new plan, and raise RunFailed if one of them blocks it."""
        # The masker's secrets include values of the job's many environment variables. Don't mask
        # those in the plan, or the rules couldn't see an attribute that has the same value.
        masking_rules = replace(self.masker.rules, secrets=frozenset())
        result = make_plan_result(plan, rules=masking_rules).result
        verdicts = await self.apply.evaluate_rules(result, self.installation.backend)

        reasons = []
        for verdict in verdicts:
            is_overridden = verdict.list_digests().issubset(overridden_denials)
            if not is_overridden:
                reasons += _describe_blocking(verdict)
        if not reasons:
            return

        advice = "Nothing was applied."
        if isinstance(self.apply.approval, MergedStack):
            advice += f" {_OVERRIDE_AGAIN}"
        masked_reasons = map(self.masker.mask_address, dict.fromkeys(reasons))
        raise _make_refusal("rules block this plan:", masked_reasons, advice)

    def check_provisioners(self, plan: ParsedPlan) -> None:
        """Raise RunFailed if the apply runs hooks or provisioners, unless the user allows those."""
        if self.apply.allows_provisioners:
            return

        if hooks := self.installation.apply_hooks:
            raise _make_refusal(
                "these hooks run during the apply, and the plan hash doesn't cover their effects:",
                hooks,
                _ALLOW_PROVISIONERS,
            )

        addresses = find_provisioned_changes(
            plan, has_removed_provisioner=self.installation.has_removed_provisioner
        )
        if addresses:
            raise _make_refusal(
                "these resources may run provisioners, whose effects the plan hash doesn't cover:",
                map(self.masker.mask_address, addresses),
                _ALLOW_PROVISIONERS,
            )


def start_review(run: ReviewedRun, log: Callable[[str], None], cache_dir: Path) -> PlanReview:
    """Return the review for the way in which the apply was approved."""
    approval = run.apply.approval
    if isinstance(approval, MergedStack):
        return _MergeReview(run, approval)
    return _HashReview(run, approval, log, cache_dir)


@dataclass(frozen=True, slots=True, repr=False)
class _HashReview:
    run: ReviewedRun
    approval: DirectoryHash | StackHash
    log: Callable[[str], None]
    cache_dir: Path

    def make_planning_driver(self) -> Terraform:
        return self.run.make_planning_driver()

    async def complete(self, plan: ParsedPlan, plan_file: Path) -> ParsedPlan:
        if isinstance(self.approval, DirectoryHash):
            return plan

        # There is no base revision that would show whether the settings of the state's encryption
        # changed. So test whether the approved hash is that of the plan with this change.
        key = self.run.apply.plan_key
        completed = add_encryption_change(plan)
        scope = self.run.make_scope(self.approval.stack, plan, plan_file)
        hashes = *list_approvals(completed, key, scope), hash_plan(completed, key)
        return completed if any(map(self._is_approved_hash, hashes)) else plan

    async def approve(self, plan: ParsedPlan, plan_file: Path) -> Clearance:
        self._check_hash(plan, plan_file)
        await self.run.check_rules(plan, overridden_denials=())
        if any(select_hashed_changes(plan)):
            self.run.check_provisioners(plan)
        return Clearance(self.run.make_applying_driver())

    def _check_hash(self, plan: ParsedPlan, plan_file: Path) -> None:
        """Raise RunFailed unless the approved hash is the plan's approval or its plain hash."""
        key = self.run.apply.plan_key
        scope: Scope = {}
        if isinstance(self.approval, StackHash):
            scope = self.run.make_scope(self.approval.stack, plan, plan_file)
            if any(map(self._is_approved_hash, list_approvals(plan, key, scope))):
                return

        if not self._is_approved_hash(hash_plan(plan, key)):
            current = make_fingerprint(plan, key, self.run.masker.rules, scope)
            raise HashMismatch(plan, differences=list(self._list_differences(current)))

        # The plain hash matches, but it may have been made for another state.
        if self.approval.plan_hash != EMPTY_HASH:
            state.require_backend_of_work_tree(
                self.run.installation.backend, self.run.apply.directory, self.run.apply.environment
            )
            self.log("This hash covers only the changes, and not the stack's files or its backend.")

    def _is_approved_hash(self, candidate: str) -> bool:
        return hmac.compare_digest(self.approval.plan_hash, candidate)

    def _list_differences(self, current: Fingerprint) -> Iterator[str]:
        try:
            approved = load_fingerprint(
                self.cache_dir, self.approval.plan_hash, self.run.apply.plan_key
            )
            yield from map(str, compare_fingerprints(approved, current))
        except InvalidRequest as error:
            yield f"Cannot list the differences: {error.message}."
            yield (
                "Compare the plans yourself. If they look the same, then the stack's files, its "
                "backend, workspace or providers, a secret or the plan key changed."
            )


@dataclass(frozen=True, slots=True, repr=False)
class _MergeReview:
    run: ReviewedRun
    approval: MergedStack

    def make_planning_driver(self) -> Terraform:
        return self.run.make_planning_driver()

    async def complete(self, plan: ParsedPlan, plan_file: Path) -> ParsedPlan:
        changes = self.approval.changes_encryption or await needs_fallback(self.run.terraform)
        return add_encryption_change(plan) if changes else plan

    async def approve(self, plan: ParsedPlan, plan_file: Path) -> Clearance:
        applies_if_empty = False
        if any(select_hashed_changes(plan)):
            await self._approve_changes(plan, plan_file)
        else:
            applies_if_empty = await self._approve_empty_plan(plan, plan_file)
        return Clearance(self.run.make_applying_driver(), applies_if_empty)

    async def _approve_empty_plan(self, plan: ParsedPlan, plan_file: Path) -> bool:
        """Return whether to apply it, to prove that the stack has recovered from a failure."""
        permit = self.approval.permit
        if not (permit.covers_files or (permit.is_new and has_resources(plan))):
            return False

        current = self._describe(plan, self.run.make_scope(self.approval.stack, plan, plan_file))
        approved = self._find_resumed(plan, current) or permit.find_approved(current)
        if approved is None:
            raise ApprovalMissing(UnapprovedPlan(current, plan, self.run.installation))
        if not (permit.covers_files and permit.covers_files(current)):
            return False

        self.run.check_provisioners(plan)
        await permit.announce(approved, current)
        return True

    async def _approve_changes(self, plan: ParsedPlan, plan_file: Path) -> None:
        merged = self.approval
        permit = merged.permit
        if merged.ambiguity_if_no_state and builds_from_nothing(plan):
            raise RunFailed(ErrorKind.BLOCKED, merged.ambiguity_if_no_state, state.NO_STATE)

        scope = self.run.make_scope(merged.stack, plan, plan_file)
        if permit.cut_off_apply:
            scope = {**scope, "apply that was cut off": permit.cut_off_apply}
        current = self._describe(plan, scope)
        resumed = self._find_resumed(plan, current)

        await self.run.check_rules(plan, _list_overridden_denials(permit, current, resumed))
        self.run.check_provisioners(plan)

        # The approval comes last, so that nobody is asked to approve a plan that is blocked anyway.
        approved = permit.find_approved(current) or resumed
        if approved is None:
            raise ApprovalMissing(UnapprovedPlan(current, plan, self.run.installation))
        await permit.announce(approved, current)

    def _describe(self, plan: ParsedPlan, scope: Scope) -> CurrentPlan:
        unknown = self.approval.permit.unknown
        key = self.run.apply.plan_key
        return describe_current_plan(plan, scope, unknown, key, rules=self.run.masker.rules)

    def _find_resumed(self, plan: ParsedPlan, current: CurrentPlan) -> PlanDigests | None:
        """Return the approved plan of a failed apply, if the current one is its remainder.

        Otherwise, its approval would repeat a completed change that somebody has rolled back.
        """
        permit = self.approval.permit
        if not matches_patterns(plan, permit.begun_patterns, self.run.apply.plan_key):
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


def _make_refusal(heading: str, entries: Iterable[str], advice: str) -> RunFailed:
    lines = [heading, *(f"  {entry}" for entry in entries), advice]
    return RunFailed(ErrorKind.BLOCKED, "\n".join(lines))


def _describe_blocking(verdict: Verdict) -> list[str]:
    """Return at least one reason if the verdict blocks the plan, and otherwise none."""
    if not verdict.blocks:
        return []
    if verdict.message:
        return [f"{verdict.rule} failed to evaluate: {verdict.message}"]
    reasons = [denial.message for denial in verdict.denials] or ["no reason given"]
    return [f"denied by {verdict.rule}: {reason}" for reason in reasons]
