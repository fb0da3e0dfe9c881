"""Decide whether the plan that `foretell apply` has just made may be applied.

The invariant: `ApplyApproval.review` returns only if the plan is approved, no rule blocks it, and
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
- A plan is approved either *by hash*, which the user passes (`by_hash.py`), or by pull request. In
  that case the stack is *merged*, and its *permit* recognizes an approved plan (`merged.py`).
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from foretell.frozen import Frozen, replace
from foretell.model.verdict import Verdict
from foretell.terraform.driver import Terraform
from foretell.terraform.execution import state
from foretell.terraform.execution.apply_inputs import ApplyInputs, ApplyPermit
from foretell.terraform.execution.directory import ApplyDirectory, ApplyScratch
from foretell.terraform.execution.masking import Masker
from foretell.terraform.execution.operations import RunFailed
from foretell.terraform.execution.result import ErrorKind
from foretell.terraform.installation import read_lineage
from foretell.terraform.isolation import confine_apply
from foretell.terraform.plan.approval import Scope, StackSetup, make_scope
from foretell.terraform.plan.configuration import find_provisioned_changes
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.terraform.plan.parts import CurrentPlan
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.result import make_plan_result
from foretell.terraform.stack import Stack

_ALLOW_PROVISIONERS: Final = (
    "Nothing was applied. Review their current code, then add --allow-provisioners. In the action "
    "or the GitLab component, set the input allow-provisioners."
)


@dataclass(frozen=True, slots=True, repr=False)
class ReviewedRun:
    """An apply after its `init`, with the checks that all ways to approve share.

    Attributes:
        installation: The backend, providers and modules, as they were before the plan.
        terraform: The driver that has run `init`.
    """

    apply: ApplyInputs
    installation: StackSetup
    terraform: Terraform
    masker: Masker
    log: Callable[[str], None]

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

    async def check_rules(
        self, plan: ParsedPlan, overridden_denials: Collection[str] = (), advice: str = ""
    ) -> None:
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

        masked_reasons = map(self.masker.mask_address, dict.fromkeys(reasons))
        raise _make_refusal(
            "rules block this plan:", masked_reasons, f"Nothing was applied. {advice}".strip()
        )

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


class Receipt(Frozen):
    """The approved plan that covers the current one, to announce just before the apply starts."""

    permit: ApplyPermit
    approved: PlanDigests
    current: CurrentPlan

    async def announce(self) -> None:
        await self.permit.announce(self.approved, self.current)


class ApplyApproval(ABC):
    """What was approved, and how. `apply_approved` calls these methods in this order."""

    async def check_files(self, apply: ApplyInputs, masker: Masker) -> Sequence[str]:
        """Describe how the files differ from the approved ones, if that is known without a plan.

        Raises AgentRejected if a clean copy would lack content that the stack reads.
        """
        return ()

    @abstractmethod
    async def prepare_directory(self, apply: ApplyInputs, scratch: ApplyScratch) -> ApplyDirectory:
        """Set up the directory and choose its confinement. No code of the repository may run."""

    @abstractmethod
    def find_workspace(self, terraform: Terraform) -> str | None:
        """Return the workspace. This precedes `init`, which selects that of a `cloud` block."""

    @abstractmethod
    async def prepare_state(self, run: ReviewedRun) -> None:
        """Make Terraform use the right state after `init`, or raise RunFailed."""

    @abstractmethod
    async def complete(self, run: ReviewedRun, plan: ParsedPlan, plan_file: Path) -> ParsedPlan:
        """Return the plan with the changes that Terraform makes without listing them."""

    @abstractmethod
    async def review(self, run: ReviewedRun, plan: ParsedPlan, plan_file: Path) -> Receipt | None:
        """Raise RunFailed unless the plan may be applied. With a receipt, even an empty one is."""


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
