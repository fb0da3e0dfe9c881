"""Step 4: complete the plan once all its invocations have a final status.

This step looks for unfinished invocations in its own transaction, after the one that saved an
invocation's result. If one transaction did both, two invocations that finish at the same time could
each see the other as unfinished, and the plan would never complete.
"""

from foretell.model.plan import PlanId, PlanStatus
from foretell.server.plans.completion import give_up_at_deadline, save_completed_plan
from foretell.server.plans.progress import make_progress_job
from foretell.server.store.postgres import Store
from foretell.server.store.queue import Job, JobOwners, Step
from foretell.system.clock import Clock


async def settle(store: Store, clock: Clock, plan_id: PlanId) -> None:
    """Complete the plan if all its invocations are settled. Otherwise, schedule a progress report.

    If there are changed files to check, the step `conclude` completes it instead.
    """
    async with give_up_at_deadline(store, clock, plan_id), store.begin() as tx:
        plan = await tx.get_plan(plan_id)
        if plan is None or plan.status is not PlanStatus.COMPUTING or not plan.fanned_out_at:
            return
        if await tx.has_unsettled_invocations(plan_id):
            await tx.enqueue(make_progress_job(plan, clock.now()))
            return

        # Several jobs can get here at the same time, but only one should load all results. The
        # others wait for the lock, and then read that the plan is completed.
        await tx.lock_results(plan_id)
        plan = await tx.get_plan(plan_id)
        if plan is None or plan.status is not PlanStatus.COMPUTING:
            return

        if not plan.request.is_from_webhook and await tx.get_repository_record(plan_id) is None:
            await save_completed_plan(tx, plan.complete(clock.now()))
        elif await tx.end_first_round(plan_id):  # true only for the first job that gets here
            await tx.enqueue([Job(Step.CONCLUDE, plan_id, owners=JobOwners.of(plan))])
