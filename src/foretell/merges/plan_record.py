"""Record in the comment of a plan what `foretell apply` may apply after the merge."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from foretell.errors import InvalidRequest
from foretell.forges.pipeline import AttachRecord
from foretell.merges.records import PlanRecord, RecordSigner, measure_record, shrink_record
from foretell.merges.schedule import name_stacks
from foretell.model.commit import CommitReport
from foretell.model.plan import CommitRef
from foretell.model.rollup import InvocationState
from foretell.system.agent_settings import AgentSettings
from foretell.terraform.fingerprints import load_fingerprint
from foretell.terraform.local.agent import TerraformAgent
from foretell.terraform.local.side import read_repository_key
from foretell.terraform.plan.fingerprint import PlanDigests, digest_plan
from foretell.terraform.plan.hash import EMPTY_HASH


def prepare_plan_record(
    report: CommitReport, ref: CommitRef, scope: str, settings: AgentSettings, *, passed: bool
) -> AttachRecord | None:
    """Return what adds the record to the comment, or None without a key or an affected stack."""
    key = (read_repository_key(settings) or "").encode()
    stacks = _digest_stacks(report, settings.cache_dir, key) if key else {}
    if not stacks or ref.pr_number is None:
        return None
    # Otherwise, leave out the base, so that a plan keeps its approvals if only the branch moves.
    has_removal = any(rollup.target.change == "removed" for rollup in report.targets)
    record = PlanRecord(ref.sha, passed, stacks, report.base if has_removal else "")
    signer = RecordSigner(key, f"{ref.owner}/{ref.repo}", ref.pr_number, scope)
    return partial(attach_plan_record, record, signer)


def _digest_stacks(
    report: CommitReport, cache_dir: Path, key: bytes
) -> dict[str, PlanDigests | None]:
    """Return the plan of each affected stack, by name. `cache_dir` has the plans' fingerprints."""

    def digest_invocation(invocation: InvocationState) -> PlanDigests | None:
        if [result.has_changes for result in invocation.results] == [False]:
            return digest_plan(EMPTY_HASH, None)
        approval = next((result.approval for result in invocation.results), "")
        fingerprint = None
        with suppress(InvalidRequest):  # the stack has a `planKey` of its own
            fingerprint = load_fingerprint(cache_dir, approval, key)
        return digest_plan(approval, fingerprint) if approval else None

    pairs = [
        ((plan.deployment_slug, target.environment_name, target.resource_identifier), invocation)
        for plan in report.plans
        for target in (rollup.target for rollup in plan.targets)
        if not target.is_base_config  # the merge replaces that config
        for invocation in target.invocations
        if invocation.agent.type == TerraformAgent.type
    ]
    names = name_stacks([(*target, invocation.agent.name) for target, invocation in pairs])
    stacks = zip(names, (invocation for _, invocation in pairs), strict=True)
    return {
        name: digest_invocation(invocation)
        for name, invocation in stacks
        if invocation.evidence.is_affected
    }


def attach_plan_record(
    record: PlanRecord, signer: RecordSigner, format_text: Callable[[int], str], limit: int
) -> str:
    """Return a comment's text with its record, in at most `limit` characters.

    The text is cut to make room. The record is left out if it needs more than half of the space,
    as for a thousand stacks. Their plans are then posted after the merge.
    """
    record = shrink_record(record, limit // 2)
    length = measure_record(record)
    if length > limit // 2:
        return format_text(limit)
    return signer.attach(record, format_text(limit - length))
