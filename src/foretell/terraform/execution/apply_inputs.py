"""The inputs of `foretell apply`: the stack, how to run Terraform, and what was approved.

There are two ways to approve an apply:

- By hash: the user passes the hash of a reviewed plan, `ApprovedApply.plan_hash`.
- By pull request: people approve a plan there, and it's applied after the merge. `approvals/`
  verifies who approved, and passes the approved plans in `ApprovedApply.merged`.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from foretell.model.results.result import KindResult
from foretell.model.verdict import Verdict
from foretell.terraform.cli import TerraformCli
from foretell.terraform.execution.operations import RunOptions
from foretell.terraform.plan.approval import StateBackend
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.terraform.plan.parts import CurrentPlan, UnknownValues
from foretell.terraform.plan.remainder import ChangePattern
from foretell.terraform.stack import Stack

RuleEvaluator = Callable[[KindResult, StateBackend], Awaitable[Sequence[Verdict]]]
"""Evaluates the rules on a plan's result. The backend tells the targets of one stack apart."""


@dataclass(frozen=True, slots=True, repr=False)
class ApplyPermit:
    """The plans that may be applied to a stack after a merge.

    Attributes:
        find_approved: Returns the approved plan that covers the current one, or None.
        begun: An approved plan whose apply has failed. Its remaining changes may be applied too.
        cut_off_apply: Identifies an earlier apply that may have created resources without saving
            them, or "" if there is none. It becomes part of the new plan's scope, so that only an
            approval of a plan from after that apply matches.
        announce: Awaited with the approved and the current plan, just before the apply starts.
        unknown: The values that were unknown when people approved the changes.
        is_new: Whether even an empty plan needs an approval, if the state has resources.
        begun_patterns: The changes of `begun` that didn't complete.
        overridden_plan: The plan for which people have overridden denials of the rules.
        overridden_denials: The digests of those denials. They count for `overridden_plan` only.
    """

    find_approved: Callable[[CurrentPlan], PlanDigests | None]
    begun: PlanDigests | None
    cut_off_apply: str
    announce: Callable[[PlanDigests, CurrentPlan], Awaitable[None]]
    unknown: UnknownValues = field(default_factory=dict)
    is_new: bool = False
    begun_patterns: Sequence[ChangePattern] = ()
    overridden_plan: PlanDigests | None = None
    overridden_denials: Collection[str] = ()


@dataclass(frozen=True, slots=True, repr=False)
class MergedStack:
    """A stack of a merged pull request: what may be applied, and where the state is.

    Attributes:
        workspace: The workspace to select, or None to skip `workspace select`.
        ambiguity_if_no_state: "" unless Foretell only guessed that this is a deployed stack. A
            guessed stack is applied only if it has a state, and is otherwise refused with this
            message.
        changes_encryption: Whether the merge changes the settings of OpenTofu's state encryption.
    """

    permit: ApplyPermit
    backend_config: Mapping[str, Any]
    workspace: str | None
    ambiguity_if_no_state: str = ""
    changes_encryption: bool = False


@dataclass(frozen=True, slots=True, repr=False)
class ApprovedApply:
    """One apply of a root module.

    Attributes:
        plan_hash: The approved hash: either an approval, which also covers the stack's files and
            backend, or a hash of only the plan's changes. Ignored if `merged` is set.
        plan_key: The secret key of these hashes.
        directory: The root module in the user's work tree.
        stack: The files of the clean copy in which Terraform runs. If None, Terraform runs in
            `directory`, and only a hash of the plan's changes can match.
        environment: Terraform's environment variables. It has none of Foretell's secrets.
        private_files: Files to hide from Terraform.
        merged: Set if the approval comes from a merged pull request. This requires a `stack`.
        terragrunt: Required if the stack is a Terragrunt unit.
    """

    plan_hash: str
    plan_key: bytes
    executable: Path
    directory: Path
    stack: Stack | None
    environment: Mapping[str, str]
    options: RunOptions
    evaluate_rules: RuleEvaluator
    private_files: tuple[Path, ...] = ()
    allows_provisioners: bool = False
    merged: MergedStack | None = None
    terragrunt: TerraformCli | None = None
