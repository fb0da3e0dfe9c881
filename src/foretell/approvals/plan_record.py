"""Record in the comment of a plan what `foretell apply` may apply after the merge.

Each push replaces that comment. If the plans stay the same, the new record says since when they
have been shown, so that the reviews of that time still count (ADR 53).
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final

from msgspec import structs

from foretell.approvals.conversation import Conversation
from foretell.approvals.decisions import explain_void_review, list_effective_reviews
from foretell.approvals.records import PlanRecord, RecordSigner, measure_record, shrink_record
from foretell.approvals.schedule import format_stack_name, name_stacks
from foretell.errors import InvalidRequest
from foretell.forges.pipeline import AttachRecord, retry_request
from foretell.model.commit import CommitReport
from foretell.model.plan import ResultId
from foretell.model.pull_request_history import PullRequestComment, ReviewState, Vote
from foretell.model.rollup import TargetRollup
from foretell.model.state import InvocationState, TargetState
from foretell.report.markdown.escape import escape_inline
from foretell.terraform.fingerprints import load_fingerprint
from foretell.terraform.local.agent import TerraformAgent
from foretell.terraform.plan.fingerprint import PlanDigests, digest_plan
from foretell.terraform.plan.hash import EMPTY_HASH
from foretell.text.wording import join_names

_MAX_EARLIER_HEADS: Final = 20
_MAX_NAMES: Final = 3
_NO_CHANGES: Final = digest_plan(EMPTY_HASH, None)


@dataclass(frozen=True, slots=True)
class SignedPlans:
    """What adds the record to a plan's comment, and the steps that lead to an apply."""

    attach: AttachRecord
    next_steps: list[str]


async def sign_plans(
    report: CommitReport, conversation: Conversation, cache_dir: Path, *, passed: bool
) -> SignedPlans | None:
    """Return None if no stack is affected. `cache_dir` has the plans' fingerprints."""
    signer, stacks = conversation.signer, _find_stacks(report)
    if not stacks:
        return None
    plans, overridden, override_times, removed = {}, {}, list[datetime](), []
    for name, (target, invocation) in stacks.items():
        plans[name] = _digest_invocation(invocation, report.approvals, cache_dir, signer.key)
        verdicts = [verdict for verdict in invocation.verdicts if verdict.overridden_by]
        if denials := sorted(denial for verdict in verdicts for denial in verdict.list_digests()):
            overridden[name] = tuple(denials)
            override_times += (item.at for verdict in verdicts for item in verdict.overrides)
        if target.change == "removed":
            removed.append(name)
    # Only a removal needs the base, so the comment usually stays if only the branch moves.
    base = report.base if removed else ""
    has_overrides = any(map(_is_overridden, report.targets))
    record = PlanRecord(
        head=conversation.client.job.ref.sha,
        passed=passed,
        stacks=plans,
        base=base,
        overridden=overridden,
        overridden_at=min(override_times, default=None),
        override_branch=conversation.target_branch if has_overrides else None,
    )

    previous = find_same_plans(record, signer, conversation.comments)
    continued = continue_record(record, *previous) if previous else record

    def attach(format_text: Callable[[int], str], limit: int) -> str:
        if previous:  # don't replace a comment only to say that it has been there before
            old, comment = previous
            same = structs.replace(continued, shown_since=old.shown_since)
            if attach_plan_record(same, signer, format_text, limit) == comment.body:
                return comment.body
        return attach_plan_record(continued, signer, format_text, limit)

    if not passed:
        return SignedPlans(attach, [])

    steps = await _list_steps(continued, removed, conversation)
    changing = {
        target.environment_name
        for name, (target, _) in stacks.items()
        if plans[name] != _NO_CHANGES
    }
    for rule in report.approvers:
        if rule.environment in changing:
            steps.append(f"The environment {escape_inline(rule.describe())}.")
    return SignedPlans(attach, steps)


def _is_overridden(rollup: TargetRollup) -> bool:
    return any(verdict.overridden_by for verdict in rollup.verdicts)


def find_same_plans(
    record: PlanRecord, signer: RecordSigner, comments: Sequence[PullRequestComment]
) -> tuple[PlanRecord, PullRequestComment] | None:
    """Return the only plan comment and its record, if it's unedited and has the same plans."""

    def list_approvals(plans: PlanRecord) -> dict[str, bytes | None]:
        return {name: plan.approval if plan else None for name, plan in plans.stacks.items()}

    signed = list(signer.find(PlanRecord, comments))
    if len(signed) != 1:
        return None
    ((previous, comment),) = signed
    if comment.is_edited or list_approvals(previous) != list_approvals(record):
        return None
    return previous, comment


def continue_record(
    record: PlanRecord, previous: PlanRecord, comment: PullRequestComment
) -> PlanRecord:
    """Return the record for the comment that replaces one with the same plans."""
    heads = [head for head in (*previous.earlier_heads, previous.head) if head != record.head]
    return structs.replace(
        record,
        shown_since=previous.shown_since or comment.created_at,
        earlier_heads=tuple(heads[-_MAX_EARLIER_HEADS:]),
    )


async def _list_steps(
    record: PlanRecord, removed: Sequence[str], conversation: Conversation
) -> list[str]:
    later = [name for name, plan in record.stacks.items() if plan is None or name in removed]
    steps = []
    if any(plan != _NO_CHANGES for name, plan in record.stacks.items() if name not in later):
        step = (
            "The merge applies the Terraform changes above, if your pipeline has the apply job. "
            "That needs the approval of somebody with write access, who didn't open this pull "
            "request or commit to it."
        )
        if warning := await _describe_void_reviews(record, conversation):
            step += f" {warning}"
        elif record.earlier_heads:
            first = record.earlier_heads[0][:7]
            step += f" The plans are the same as for {first}, so a review of those still counts."
        steps.append(step)
    if later:
        labels = [format_stack_name(name, conversation.signer.repository) for name in later]
        steps.append(
            f"A review isn't enough for {escape_inline(join_names(labels, _MAX_NAMES))}. After the "
            f"merge, a new comment shows what is planned there, and asks for a {Vote.APPROVE}."
        )
    return steps


async def _describe_void_reviews(record: PlanRecord, conversation: Conversation) -> str:
    """Return a warning if people have approved the pull request, but none of them counts."""
    history, number = conversation.client.history, conversation.signer.number
    reviews = await retry_request(partial(history.list_reviews, number, record.head))
    warning = ""
    for review in list_effective_reviews(reviews, ReviewState.APPROVED):
        if reason := await conversation.explain_why_no_vote(review):
            advice = "Ask somebody else to approve."
        elif reason := explain_void_review(review, record, None, conversation.cutoff):
            advice = "Approve again before the merge."
        else:
            return ""
        warning = (
            f"**The review of {escape_inline(review.author)} doesn't count**: {reason}. {advice}"
        )
    return warning


def _find_stacks(report: CommitReport) -> dict[str, tuple[TargetState, InvocationState]]:
    """Return the affected stacks, by name."""
    identities, stacks = [], []
    for plan in report.plans:
        # The merge replaces the base's config.
        targets = (rollup.target for rollup in plan.targets if not rollup.target.is_base_config)
        for target in targets:
            place = plan.deployment_slug, target.environment_name, target.resource_identifier
            for invocation in target.invocations:
                if invocation.agent.type == TerraformAgent.type:
                    identities.append((*place, invocation.agent.name))
                    stacks.append((target, invocation))
    named = zip(name_stacks(identities), stacks, strict=True)
    return {
        name: (target, invocation)
        for name, (target, invocation) in named
        if invocation.evidence.is_affected
    }


def _digest_invocation(
    invocation: InvocationState, approvals: Mapping[ResultId, str], cache_dir: Path, key: bytes
) -> PlanDigests | None:
    """Return a stack's plan, or None if it's incomplete.

    A blocked plan is recorded too, so that its review counts once the block is overridden.
    """
    if [result.has_changes for result in invocation.results] == [False]:
        return _NO_CHANGES
    approval = next((approvals.get(result.id) for result in invocation.results), None)
    if not approval:
        return None
    fingerprint = None
    with suppress(InvalidRequest):  # the stack has a `planKey` of its own
        fingerprint = load_fingerprint(cache_dir, approval, key)
    return digest_plan(approval, fingerprint)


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
