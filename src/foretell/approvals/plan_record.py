"""Sign the plans in the plan job's comment, so that a review approves them for `foretell apply`.

A review counts only if it was submitted while the comment showed these plans. Each push replaces
that comment. If the plans stay the same, the new record continues the old one:

    push 1   plan A   the comment is posted at 10:00
    push 2   plan A   shown since 10:00, so a review of push 1 still counts
    push 3   plan B   starts anew, so it needs a new review
    push 4   plan A   starts anew too, because a reviewer may have seen B

A review approves only a plan that the comment shows whole. The record omits any other.

Only the record has an effect. The next steps and warnings are advice: the apply job checks the
reviews itself, in `decisions`.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final

from msgspec import structs

from foretell.approvals.conversation import Conversation
from foretell.approvals.decisions import explain_void_review, list_effective_reviews
from foretell.approvals.discussion import SignedPlanComment
from foretell.approvals.records import (
    NO_CHANGES,
    PlanRecord,
    RecordSigner,
    measure_record,
    shrink_record,
)
from foretell.approvals.schedule import StackCoordinates, format_stack_name, name_stacks
from foretell.errors import InvalidRequest
from foretell.forges.pipeline import AttachRecord, FitComment, retry_request
from foretell.frozen import Frozen
from foretell.model.plan import ResultId, TargetId
from foretell.model.pull_request_history import PullRequestComment, ReviewState, Vote
from foretell.model.results.impact import is_destructive
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.state import InvocationState, TargetState
from foretell.reasons import Reason
from foretell.report.markdown.comment import COMMENT_LIMIT
from foretell.report.markdown.commit import CommitComment, fit_commit_comment
from foretell.report.markdown.escape import escape_inline
from foretell.terraform.fingerprints import load_fingerprint
from foretell.terraform.local.agent import TerraformAgent
from foretell.terraform.plan.fingerprint import PlanDigests, digest_plan
from foretell.text.wording import join_names

_MAX_EARLIER_HEADS: Final = 20
_MAX_NAMES: Final = 3
_STEPS_LENGTH: Final = 2_000
"""An estimate of the characters for the next steps, which depend on the stacks that are cut."""

_DESTROY_STEP: Final = (
    "A review isn't enough to destroy {stacks}. After the merge, a new comment shows the plan, and "
    f"asks for a {Vote.APPROVE}."
)
_SHARED_STATE_STEP: Final = (
    "A review doesn't approve {stacks}, because of the warning about the state. After the merge, "
    f"a new comment shows the plan, and asks for a {Vote.APPROVE}."
)
_DELETION_STEP: Final = (
    "A review doesn't approve {stacks}, because this change may not be the reason for a deletion. "
    f"After the merge, a new comment shows the plan, and asks for a {Vote.APPROVE}."
)
_WARNING_STEPS: Final = {
    Reason.SHARED_STATE: _SHARED_STATE_STEP,
    Reason.UNPROVEN_DELETION: _DELETION_STEP,
}
_REPLANNED_STEP: Final = (
    "There is no plan to approve for {stacks} yet. If the apply job can plan changes there after "
    f"the merge, a new comment shows them, and asks for a {Vote.APPROVE}."
)
_CUT_STEP: Final = (
    "A review doesn't approve {stacks}, because this comment has too little room. After the merge, "
    f"a new comment shows the plan, and asks for a {Vote.APPROVE}."
)
_REFUSED_STEP: Final = (
    "The apply job will refuse {stacks} and fail, unless the cause of the Unknown result is "
    "resolved by then. Once there is a plan, it needs a new approval."
)
_SKIPPED_STEP: Final = (
    "The apply job will skip {stacks}. If anything should change there, apply it yourself."
)


class SignedPlans(Frozen):
    """A function that adds the record to the comment, and the steps that lead to an apply."""

    attach: AttachRecord
    next_steps: list[str]


class _PlannedStack(Frozen):
    target: TargetState
    invocation: InvocationState
    destroys: bool

    @property
    def is_removed(self) -> bool:
        return self.target.change == "removed"

    @property
    def reasons(self) -> set[Reason]:
        return {diagnostic.reason for diagnostic in self.invocation.evidence.diagnostics}

    @property
    def deletes_objects(self) -> bool:
        results = self.invocation.results
        return any(is_destructive(change) for result in results for change in result.resources)


async def sign_plans(
    report: CommitReport, conversation: Conversation, cache_dir: Path, *, passed: bool
) -> SignedPlans | None:
    """Prepare the signed record of a report's plans. Return None if no stack is affected.

    Args:
        cache_dir: The directory with the plans' fingerprints.
        passed: Whether the check passes. Otherwise, no review approves the plans.
    """
    stacks = _find_stacks(report)
    if not stacks:
        return None

    signer = conversation.signer
    record = _make_record(report, stacks, conversation, cache_dir=cache_dir, passed=passed)
    room = COMMENT_LIMIT - measure_record(shrink_record(record, COMMENT_LIMIT // 2)) - _STEPS_LENGTH
    target_ids = {name: stack.target.id for name, stack in stacks.items()}
    cut = _list_cut_stacks(record, target_ids, fit_commit_comment(report, room, has_hashes=False))
    record = _omit_plans(record, cut)

    previous = find_same_plans(record, signer, conversation.comments)
    if previous:
        record = continue_record(record, previous.record, previous.comment)

    def attach(fit: FitComment, limit: int) -> str:
        sign = partial(attach_plan_record, signer=signer, fit=fit, target_ids=target_ids)
        # Keep the previous comment if the new one would differ only in `shown_since`.
        if previous:
            unchanged = structs.replace(record, shown_since=previous.record.shown_since)
            if sign(unchanged, limit=limit) == previous.comment.body:
                return previous.comment.body
        return sign(record, limit=limit)

    if not passed:
        return SignedPlans(attach, [])

    steps = await _list_steps(record, stacks, conversation, cut)
    changing_environments = {
        stack.target.environment_name
        for name, stack in stacks.items()
        if record.stacks[name] != NO_CHANGES
    }
    for rule in report.approvers:
        if rule.environment in changing_environments:
            steps.append(f"The environment {escape_inline(rule.describe())}.")
    return SignedPlans(attach, steps)


def _make_record(
    report: CommitReport,
    stacks: Mapping[str, _PlannedStack],
    conversation: Conversation,
    *,
    cache_dir: Path,
    passed: bool,
) -> PlanRecord:
    plans = {
        name: _digest_invocation(
            stack.invocation, report.approvals, cache_dir, conversation.signer.key
        )
        for name, stack in stacks.items()
    }

    overridden = {}
    override_times: list[datetime] = []
    for name, stack in stacks.items():
        verdicts = [verdict for verdict in stack.invocation.verdicts if verdict.overridden_by]
        denials = sorted(denial for verdict in verdicts for denial in verdict.list_digests())
        if denials:
            overridden[name] = tuple(denials)
            override_times += [
                override.at for verdict in verdicts for override in verdict.overrides
            ]

    # This includes targets that aren't stacks, because their overrides also let the check pass.
    has_overrides = any(
        verdict.overridden_by for rollup in report.targets for verdict in rollup.verdicts
    )

    def select(reason: Reason) -> tuple[str, ...]:
        return tuple(name for name, stack in stacks.items() if reason in stack.reasons)

    return PlanRecord(
        head=conversation.client.job.ref.sha,
        passed=passed,
        stacks=plans,
        overridden=overridden,
        overridden_at=min(override_times, default=None),
        override_branch=conversation.target_branch if has_overrides else None,
        shared_states=select(Reason.SHARED_STATE),
        unproven_deletions=select(Reason.UNPROVEN_DELETION),
        deleting=tuple(name for name, stack in stacks.items() if stack.deletes_objects),
    )


def find_same_plans(
    record: PlanRecord, signer: RecordSigner, comments: Sequence[PullRequestComment]
) -> SignedPlanComment | None:
    """Return the only plan comment and its record, if it's unedited and has the same plans."""

    def list_approvals(plans: PlanRecord) -> dict[str, bytes | None]:
        return {name: plan.approval if plan else None for name, plan in plans.stacks.items()}

    signed = list(signer.find(PlanRecord, comments))
    if len(signed) != 1:
        return None

    previous, comment = signed[0]
    if comment.is_edited or list_approvals(previous) != list_approvals(record):
        return None
    return SignedPlanComment(previous, comment)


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
    record: PlanRecord,
    stacks: Mapping[str, _PlannedStack],
    conversation: Conversation,
    cut: Collection[str],
) -> list[str]:
    """Explain what the apply job will do, and which approvals it will need."""
    reviewable = []
    labels_by_step = defaultdict[str, list[str]](list)
    for name, plan in record.stacks.items():
        if template := _CUT_STEP if name in cut else _choose_step(stacks[name], plan):
            labels_by_step[template].append(format_stack_name(name, conversation.signer.repository))
        else:
            reviewable.append(plan)

    steps = []
    if any(plan != NO_CHANGES for plan in reviewable):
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

    for template, labels in labels_by_step.items():
        steps.append(template.format(stacks=escape_inline(join_names(labels, _MAX_NAMES))))
    return steps


def _choose_step(stack: _PlannedStack, plan: PlanDigests | None) -> str | None:
    """Return the template that describes a stack's apply, or None if a review is enough.

    This predicts the decisions of `StackApplier.apply`, and of `skips.py`.
    """
    if plan == NO_CHANGES:
        return None
    if stack.is_removed and not stack.destroys:
        return _SKIPPED_STEP

    reasons = stack.reasons
    if plan is not None:
        if stack.destroys:
            return _DESTROY_STEP
        return next((step for reason, step in _WARNING_STEPS.items() if reason in reasons), None)

    if Reason.MISSING_SETTING in reasons:
        return _REFUSED_STEP
    if stack.destroys:
        # A removed stack has no upstreams, so the other stack is one that may take over its state.
        return _SKIPPED_STEP if Reason.OTHER_STACK in reasons else _DESTROY_STEP
    return _SKIPPED_STEP if Reason.UNSUPPORTED in reasons else _REPLANNED_STEP


async def _describe_void_reviews(record: PlanRecord, conversation: Conversation) -> str:
    """Return a warning if people have approved the pull request, but none of them counts."""
    history = conversation.client.history
    number = conversation.signer.number
    reviews = await retry_request(partial(history.list_reviews, number, record.head))

    warning = ""
    for review in list_effective_reviews(reviews, ReviewState.APPROVED):
        if reason := await conversation.explain_why_no_vote(review):
            advice = "Ask somebody else to approve."
        elif reason := explain_void_review(
            review, record, posted_at=None, cutoff=conversation.cutoff
        ):
            advice = "Approve again before the merge."
        else:
            return ""
        warning = (
            f"**The review of {escape_inline(review.author)} doesn't count**: {reason}. {advice}"
        )
    return warning


def _find_stacks(report: CommitReport) -> dict[str, _PlannedStack]:
    """Return the affected stacks, by name."""
    coordinates = []
    stacks = []
    for plan in report.plans:
        # Targets with the base's config are never applied, because the merge replaces that config.
        targets = (rollup.target for rollup in plan.targets if not rollup.target.is_base_config)
        for target in targets:
            for invocation in target.invocations:
                if invocation.agent.type != TerraformAgent.type:
                    continue
                stacks.append(_PlannedStack(target, invocation, invocation.id in report.to_destroy))
                coordinates.append(
                    StackCoordinates(
                        deployment_slug=plan.deployment_slug,
                        environment=target.environment_name,
                        resource_identifier=target.resource_identifier,
                        agent=invocation.agent.name,
                    )
                )

    # Name all stacks before filtering, because a name depends on whether another one shares it.
    named = zip(name_stacks(coordinates), stacks, strict=True)
    return {name: stack for name, stack in named if stack.invocation.evidence.is_affected}


def _digest_invocation(
    invocation: InvocationState, approvals: Mapping[ResultId, str], cache_dir: Path, key: bytes
) -> PlanDigests | None:
    """Return a stack's plan, or None if it's incomplete.

    A blocked plan is recorded too, so that its review counts once the block is overridden.
    """
    if [result.has_changes for result in invocation.results] == [False]:
        return NO_CHANGES

    approval = next((approvals.get(result.id) for result in invocation.results), None)
    if not approval:
        return None

    fingerprint = None
    with suppress(InvalidRequest):  # the stack has a `planKey` of its own
        fingerprint = load_fingerprint(cache_dir, approval, key)
    return digest_plan(approval, fingerprint)


def attach_plan_record(
    record: PlanRecord,
    signer: RecordSigner,
    fit: FitComment,
    limit: int,
    *,
    target_ids: Mapping[str, TargetId],
) -> str:
    """Return a comment's text with its record, in at most `limit` characters.

    The text is cut to make room. The record is left out if it needs more than half of the space,
    as for a thousand stacks. Their plans are then posted after the merge.

    Args:
        target_ids: The target of each stack in the record.
    """
    record = shrink_record(record, limit // 2)
    length = measure_record(record)
    if length > limit // 2:
        return fit(limit).text

    # The forge may have a lower limit than `sign_plans` has assumed.
    comment = fit(limit - length)
    return signer.attach(
        _omit_plans(record, _list_cut_stacks(record, target_ids, comment)), comment.text
    )


def _list_cut_stacks(
    record: PlanRecord, target_ids: Mapping[str, TargetId], comment: CommitComment
) -> list[str]:
    changing = (name for name, plan in record.stacks.items() if plan and plan != NO_CHANGES)
    return [name for name in changing if target_ids[name] in comment.cut_targets]


def _omit_plans(record: PlanRecord, names: Collection[str]) -> PlanRecord:
    return structs.replace(record, stacks={**record.stacks, **dict.fromkeys(names)})
