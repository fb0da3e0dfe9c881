"""The inputs of `foretell apply`: how to run Terraform, and the permit of a merged stack."""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path

from foretell.model.results.result import KindResult
from foretell.model.verdict import Verdict
from foretell.terraform.cli import TerraformCli
from foretell.terraform.plan.approval import StateBackend
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.terraform.plan.parts import CurrentPlan, UnknownValues
from foretell.terraform.plan.remainder import ChangePattern
from foretell.terraform.terragrunt.copy import UnitTools
from foretell.terraform.versions.pins import VersionPin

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
        covers_files: Set if an apply of the stack has failed, and none has succeeded since. An
            empty plan is then applied too, if this returns that its files are approved.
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
    covers_files: Callable[[CurrentPlan], bool] | None = None
    begun_patterns: Sequence[ChangePattern] = ()
    overridden_plan: PlanDigests | None = None
    overridden_denials: Collection[str] = ()


@dataclass(frozen=True, slots=True, repr=False)
class ApplyInputs:
    """One apply of a root module.

    Attributes:
        plan_key: The secret key of plan hashes.
        unit_tools: Set only for a Terragrunt unit.
        directory: The root module in the user's work tree.
        environment: Terraform's environment variables. It has none of Foretell's secrets.
        variable_options: The `-var-file` and `-var` options.
        private_files: Files to hide from Terraform.
    """

    plan_key: bytes
    cli: TerraformCli
    pin: VersionPin | None
    unit_tools: UnitTools | None
    directory: Path
    environment: Mapping[str, str]
    variable_options: tuple[str, ...]
    destroys: bool
    lock_timeout: timedelta
    evaluate_rules: RuleEvaluator
    private_files: tuple[Path, ...]
    allows_provisioners: bool
