"""Mask each target's secrets in the results of all targets of a plan (ADR 16)."""

import asyncio
from dataclasses import replace
from typing import Final

from foretell.domain.digest import derive_key
from foretell.domain.plan import PlanId, PlanStatus
from foretell.domain.result import Done
from foretell.domain.rollup import InvocationState, KindState, aggregate_targets
from foretell.domain.summary import PlanReport
from foretell.domain.verdict import Denial, Verdict
from foretell.formats.secrets.across_targets import PlanSecrets
from foretell.formats.secrets.fingerprints import Fingerprints, make_fingerprints
from foretell.ports import Job, Step, Tx

WITHHELD: Final = "Details are shown only for a completed plan."


def derive_plan_key(installation_key: bytes, plan_id: PlanId) -> bytes:
    """Return the key of a plan's fingerprints. Those of two plans can't be compared."""
    return derive_key(installation_key, "secret-fingerprints", plan_id)


async def replace_secrets(done: Done, plan_key: bytes) -> tuple[Done, bytes]:
    """Return the answer without the `secrets` of its results, and their fingerprints."""
    secrets = {secret for result in done.results for secret in result.secrets}
    if not secrets:
        return done, b""
    results = tuple(replace(result, secrets=frozenset()) for result in done.results)
    fingerprints = await asyncio.to_thread(make_fingerprints, secrets, plan_key)
    return replace(done, results=results), fingerprints


async def mask_saved_results(tx: Tx, plan_id: PlanId, plan_key: bytes) -> None:
    """Mask the plan's secrets in all its results and messages, and delete their fingerprints.

    Call it when no invocation is open. If a result with verdicts changes, its invocation is open
    again until the rules are evaluated on the masked result.
    """
    groups = await tx.take_fingerprints(plan_id)
    if not groups:
        return
    # A retry needs the secrets again, so it repeats one invocation for each distinct set of them.
    await tx.forbid_reuse(list({group: id for id, group in groups.items()}.values()))
    fingerprints = await asyncio.to_thread(Fingerprints, groups.values(), plan_key)
    secrets = PlanSecrets(fingerprints)
    for id, message in (await tx.list_messages(plan_id)).items():
        if not fingerprints.has_more_than(groups.get(id, b"")):
            continue  # its agent knew all secrets
        results = await tx.list_results(id)
        masked, masked_message = await asyncio.to_thread(secrets.mask_answer, results, message)
        if (masked, masked_message) != (results, message):
            await tx.replace_texts(id, masked, masked_message)
            await tx.forbid_reuse([id])  # another plan numbers its masks differently
        if masked != results and await tx.delete_verdicts(id):
            await tx.enqueue([Job(Step.VALIDATE, id)])


def withhold_values(report: PlanReport) -> PlanReport:
    """Return the report without diffs and messages if they may have another target's secrets.

    Statuses, counts and the names of objects and rules stay.
    """
    targets = [row.target for row in report.targets]
    invocation_count = sum(len(target.invocations) for target in targets)
    if report.status is PlanStatus.COMPLETED or invocation_count < 2:
        return report
    targets = [
        replace(target, invocations=tuple(map(_withhold_invocation, target.invocations)))
        for target in targets
    ]
    return replace(report, targets=aggregate_targets(targets))


def _withhold_invocation(invocation: InvocationState) -> InvocationState:
    return replace(
        invocation,
        message=invocation.message and WITHHELD,
        results=tuple(map(_withhold_result, invocation.results)),
        verdicts=tuple(map(_withhold_verdict, invocation.verdicts)),
    )


def _withhold_result(result: KindState) -> KindState:
    note = f"# {WITHHELD}\n"
    # Without `file`, because GitHub would keep its annotation and add the final one.
    changes = (
        replace(change, diff=change.diff and note, summary="", file="")
        for change in result.resources
    )
    return replace(result, diff=result.diff and note, resources=tuple(changes))


def _withhold_verdict(verdict: Verdict) -> Verdict:
    return replace(
        verdict,
        denials=(Denial(WITHHELD),) * len(verdict.denials),
        warnings=(WITHHELD,) * len(verdict.warnings),
        message=verdict.message and WITHHELD,
    )
