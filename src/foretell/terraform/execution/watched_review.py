"""Refuse or fail an apply in which a tool has opened a stand-in; see `terraform/stand_ins/`."""

from dataclasses import dataclass
from pathlib import Path
from typing import Final

from msgspec import structs

from foretell.errors import AgentError
from foretell.terraform.driver import Terraform
from foretell.terraform.execution.operations import Clearance, PlanReview, RunFailed
from foretell.terraform.execution.result import ErrorKind, RunError, RunResult
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.stand_ins.watch import StandInWatcher

_AFTER_APPLY: Final = "The tool didn't get the content, so check what it has done"


@dataclass(frozen=True, slots=True, repr=False)
class WatchedReview:
    """Lets `review` see a plan only if no stand-in was opened, and locks all before the apply."""

    review: PlanReview
    stand_ins: StandInWatcher

    def make_planning_driver(self) -> Terraform:
        return self.review.make_planning_driver()

    async def complete(self, plan: ParsedPlan, plan_file: Path) -> ParsedPlan:
        if problem := _find_problem(self.stand_ins):
            raise RunFailed(ErrorKind.BLOCKED, f"{problem}. Nothing was applied")
        return await self.review.complete(plan, plan_file)

    async def approve(self, plan: ParsedPlan, plan_file: Path) -> Clearance:
        clearance = await self.review.approve(plan, plan_file)
        await self.stand_ins.lock()
        return clearance


def add_opened_stand_ins(result: RunResult, stand_ins: StandInWatcher) -> RunResult:
    """Return a failed result if a stand-in was opened, even if Terraform has succeeded.

    If the apply has failed with the name of a locked stand-in, its error gets the same advice.
    """
    problem = _find_problem(stand_ins)
    has_applied = any(step.name == "apply" for step in result.steps)
    if problem is None and has_applied and result.error:
        problem = stand_ins.explain(result.error.tail)
    if problem is None:
        return result

    if not has_applied:
        error = RunError(ErrorKind.BLOCKED, None, f"{problem}. Nothing was applied")
    else:
        # Keep Terraform's own error, which may be about a state that wasn't saved.
        error = result.error or RunError(ErrorKind.STEP, "apply", "")
        error = structs.replace(error, tail=f"{problem}. {_AFTER_APPLY}\n\n{error.tail}".strip())
    return structs.replace(result, error=error)


def _find_problem(stand_ins: StandInWatcher) -> str | None:
    try:
        stand_ins.check()
    except AgentError as error:
        return error.message
    return None
