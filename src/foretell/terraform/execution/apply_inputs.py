"""The inputs of `foretell apply`: the stack, how to run Terraform, and what was approved.

There are three ways to approve an apply, each with a type:

- `StackHash`: the user passes the hash of a reviewed plan, and Terraform runs in a clean copy.
- `DirectoryHash`: likewise, but Terraform runs in the user's own directory.
- `MergedStack`: people approve a plan on a pull request, and it's applied after the merge.
  `approvals/` verifies who approved.
"""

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
from foretell.terraform.stack import Stack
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
class DirectoryHash:
    """A hash of only a plan's changes, for a directory that has no clean copy.

    Attributes:
        backend_config: The values of `init -backend-config`: files, or `key=value`.
    """

    plan_hash: str
    backend_config: tuple[str, ...]


@dataclass(frozen=True, slots=True, repr=False)
class StackHash:
    """An approval, which also covers the stack's files and backend, or a hash of only the changes.

    Attributes:
        backend_config: As in `DirectoryHash`.
    """

    plan_hash: str
    stack: Stack
    backend_config: tuple[str, ...]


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
    stack: Stack
    workspace: str | None
    ambiguity_if_no_state: str = ""
    changes_encryption: bool = False


@dataclass(frozen=True, slots=True, repr=False)
class ApprovedApply:
    """One apply of a root module.

    Attributes:
        plan_key: The secret key of plan hashes.
        unit_tools: Set only for a Terragrunt unit.
        directory: The root module in the user's work tree.
        environment: Terraform's environment variables. It has none of Foretell's secrets.
        variable_options: The `-var-file` and `-var` options.
        private_files: Files to hide from Terraform.
    """

    approval: DirectoryHash | StackHash | MergedStack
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
