"""Let a second person override the findings and denials that block a pull request.

A job that is blocked posts an *offer*: a signed comment that lists all that blocks. The next job
reads the reactions to that comment, and gives its report the same overrides as a server would.

A 🚀 overrides only what its author could read in the offer. It counts if all of this is true:

- Nobody has edited the offer, and it's for the same changed files, target branch and blockers.
- It has not expired, and comes from a person with write access who neither opened the pull request
  nor committed to it. A policy can require an administrator.

The caller must delete outdated offers before it publishes the report. Otherwise, somebody could
react to the offer for one change while the report shows another.
"""

import textwrap
from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from typing import Final

from foretell.approvals.conversation import Conversation
from foretell.approvals.records import OverrideOffer
from foretell.forges.pipeline import PullRequestClient, retry_request
from foretell.frozen import Frozen, replace
from foretell.model.digest import abbreviate_plan_hashes, digest
from foretell.model.override import Override, PlanOverride
from foretell.model.plan import ResultId, TargetId
from foretell.model.pull_request_history import CommentReaction, PullRequestComment, Vote
from foretell.model.roles import Role
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.rollup import aggregate_target
from foretell.model.status.state import add_overrides
from foretell.model.status.summary import summarize
from foretell.model.status.summary_text import format_target_names
from foretell.model.verdict import Verdict
from foretell.planning.risk import assess_risk
from foretell.report.markdown.comment import COMMENT_LIMIT
from foretell.report.markdown.escape import TEXT_LIMIT, escape_inline, format_code
from foretell.report.markdown.findings import format_text
from foretell.terraform.cli_agent.version import PlanFacts
from foretell.text.wording import format_count

_TOKEN_HINT: Final = "On Gitea, give the job the `token` of an administrator of the repository"


class _Blocker(Frozen):
    """A verdict that blocks a target. `digest` also covers the changes of that target."""

    target_id: TargetId
    target_name: str
    verdict: Verdict
    digest: str

    @property
    def needs_admin(self) -> bool:
        """Whether only an administrator can override it. Write access stands for lower roles."""
        role = self.verdict.override_requirement.role
        return not self.verdict.is_finding and role not in (Role.VIEWER, Role.PLANNER)


class OverrideDecision(Frozen):
    """A report with its overrides, and what the job has to publish.

    Attributes:
        new_offer: The body of a comment to post, if any.
        outdated_offers: The ids of the comments to delete.
    """

    report: CommitReport
    next_steps: Sequence[str] = ()
    new_offer: str | None = None
    outdated_offers: Sequence[int] = ()


async def read_overrides(
    report: CommitReport, conversation: Conversation, required_fixes: Sequence[str]
) -> OverrideDecision:
    """Apply the reactions to the offer for this change. Raises ForetellError if the forge fails.

    Args:
        required_fixes: The steps to show if the report `needs_fix`. Nothing is then overridden.
    """
    if report.needs_fix:
        outdated = _list_offers_for_other_files(report, conversation)
        return OverrideDecision(report, required_fixes, outdated_offers=outdated)

    signer = conversation.signer
    blockers = _list_blockers(report)
    # The re-run of a job for an earlier target branch must not get overrides.
    if conversation.is_retargeted:
        step = (
            "The target branch has changed since this job was triggered. Push to start a new job."
        )
        return OverrideDecision(report, [step] if blockers else [])

    digests = sorted(blocker.digest for blocker in blockers)
    offer = OverrideOffer(
        change=signer.digest(report.change_digest),
        blockers=signer.digest(conversation.target_branch, digests),
    )
    comment = _find_offer(offer, conversation)
    outdated = [other.id for other in _list_offers(conversation) if other is not comment]
    if not blockers:
        return OverrideDecision(report, outdated_offers=outdated)

    step = (
        f"Fix this and push. If it's intended, ask somebody else to react with {Vote.APPROVE} to "
        f'the comment "{_make_title(signer.scope)}", and then {_describe_rerun(conversation)}.'
    )
    if comment is None:
        body = signer.attach(offer, _format_offer(blockers, conversation))
        if len(body) > COMMENT_LIMIT:  # nobody may override what they can't read
            step = (
                "Fix this and push. The blocking problems don't fit into one comment. To "
                "override them, split the pull request."
            )
            return OverrideDecision(report, [step], outdated_offers=outdated)
        return OverrideDecision(report, [step], new_offer=body, outdated_offers=outdated)

    overrides, refusals = await _read_reactions(comment, blockers, conversation)
    overridden = _add_to_report(report, overrides)
    steps = [step, *refusals] if overridden.summary.blocking else []
    return OverrideDecision(overridden, steps, outdated_offers=outdated)


def _list_offers_for_other_files(report: CommitReport, conversation: Conversation) -> list[int]:
    """Return the ids of the offers to delete when the report has an error.

    An offer for the same changed files is kept, so that its reactions survive a temporary outage.
    """
    signer = conversation.signer
    offers = _list_offers(conversation)
    change = signer.digest(report.change_digest)
    kept = [
        comment for offer, comment in signer.find(OverrideOffer, offers) if offer.change == change
    ]
    return [comment.id for comment in offers if comment not in kept]


async def delete_offers(ids: Sequence[int], client: PullRequestClient) -> None:
    """Delete these comments, unless the job is for another commit than the pull request's head."""
    if ids and await retry_request(client.get_head_sha) == client.job.ref.sha:
        for comment_id in ids:
            await retry_request(partial(client.comments.delete, comment_id))


def _describe_rerun(conversation: Conversation) -> str:
    url = conversation.client.job.url
    return f"run [the plan job]({url}) again" if url else "run the plan job again"


def _make_title(scope: str) -> str:
    return f"Foretell: override ({escape_inline(scope)})" if scope else "Foretell: override"


def _make_marker(scope: str) -> str:
    return f"<!-- foretell override {digest('override1', scope)[-32:]} -->"


def _list_offers(conversation: Conversation) -> list[PullRequestComment]:
    """Return all comments that look like this job's offers, including edited and invalid ones."""
    marker = _make_marker(conversation.signer.scope)
    return [comment for comment in conversation.comments if comment.body.startswith(marker)]


def _list_blockers(report: CommitReport) -> list[_Blocker]:
    ids = (rollup.target.id for rollup in report.targets)
    names = dict(zip(ids, format_target_names(report.targets), strict=True))

    blockers = []
    for plan in report.plans:
        for rollup in plan.targets:
            target = rollup.target
            changes = [_find_hash(report, result.id) or result.diff for result in rollup.results]
            for verdict in (verdict for verdict in rollup.verdicts if verdict.blocks):
                denials = sorted(verdict.list_digests())
                key = digest("blocker1", plan.deployment_slug, target.ref, changes, denials)
                blockers.append(_Blocker(target.id, names[target.id], verdict, key))
    return blockers


def _find_hash(report: CommitReport, result_id: ResultId) -> str | None:
    """Return a Terraform plan's keyed hash, which also covers the secrets that a diff masks.

    It leaves out the pin, like the offers of earlier releases. A review still covers that.
    """
    approval = report.approvals.get(result_id)
    facts = report.plan_facts.get(result_id)
    return facts.pinless.approval if approval and isinstance(facts, PlanFacts) else approval


def _find_offer(offer: OverrideOffer, conversation: Conversation) -> PullRequestComment | None:
    """Return the unedited comment that makes this offer."""
    # In a merge queue, the changed files aren't compared, because they include those of other pull
    # requests. The check that let this pull request into the queue has already compared its own.
    is_queued = conversation.client.job.is_queued
    for posted, comment in conversation.signer.find(OverrideOffer, conversation.comments):
        has_same_files = is_queued or posted.change == offer.change
        if has_same_files and posted.blockers == offer.blockers and not comment.is_edited:
            return comment
    return None


async def _read_reactions(
    comment: PullRequestComment, blockers: Sequence[_Blocker], conversation: Conversation
) -> tuple[list[PlanOverride], list[str]]:
    """Return the overrides, and an explanation for each 🚀 that doesn't override everything."""
    history = conversation.client.history
    number = conversation.signer.number
    reactions = await retry_request(partial(history.list_reactions, number, comment.id))

    overrides: list[PlanOverride] = []
    refusals = []
    for reaction in reactions:
        if reaction.vote is not Vote.APPROVE:
            continue

        allowed, refusal = await _select_allowed(reaction, blockers, conversation)
        if refusal:
            person = escape_inline(reaction.author)
            refusals.append(f"The {Vote.APPROVE} of {person} isn't enough: {refusal}.")

        override = Override(reaction.author, f"reacted with {Vote.APPROVE}", reaction.created_at)
        for blocker in allowed:
            verdict = blocker.verdict
            overrides.append(
                PlanOverride(override, verdict.policy, verdict.rule, blocker.target_id)
            )
    return list(dict.fromkeys(overrides)), refusals


async def _select_allowed(
    reaction: CommentReaction, blockers: Sequence[_Blocker], conversation: Conversation
) -> tuple[Sequence[_Blocker], str | None]:
    """Return the blockers that a reaction overrides, and the reason if that isn't all of them."""
    if refusal := await conversation.explain_why_no_vote(reaction):
        return [], refusal
    if reaction.created_at < conversation.cutoff:
        return [], "it has expired. Remove it, and react again"

    for_writers = [blocker for blocker in blockers if not blocker.needs_admin]
    if len(for_writers) == len(blockers):
        return blockers, None

    is_admin = await retry_request(partial(conversation.client.history.is_admin, reaction.author))
    if is_admin:
        return blockers, None

    refusal = "a policy requires an administrator of the repository"
    if is_admin is None:
        refusal += f", and this job can't check who is one. {_TOKEN_HINT}"
    return for_writers, refusal


def _add_to_report(report: CommitReport, overrides: Sequence[PlanOverride]) -> CommitReport:
    plans = []
    for plan in report.plans:
        states = add_overrides([rollup.target for rollup in plan.targets], overrides)
        targets = tuple(map(aggregate_target, states))
        plans.append(replace(plan, targets=targets, summary=summarize(targets)))
    overridden = replace(report, plans=tuple(plans))
    return replace(overridden, risk=assess_risk(overridden))


def _format_offer(blockers: Sequence[_Blocker], conversation: Conversation) -> str:
    scope = conversation.signer.scope
    head = conversation.client.job.ref.sha
    branch = format_code(conversation.target_branch)

    # An edit would void the offer, so its text has to stay true after the override.
    paragraphs = (
        f"{_make_marker(scope)}\n### {_make_title(scope)}",
        f"A {Vote.APPROVE} on this comment overrides the following, to merge commit {head} into "
        f"{branch}. The plan's comment shows whether the override has taken effect.",
        _format_blockers(blockers),
        "React only if all of it is intended. You need write access, and must not have opened this "
        f"pull request or committed to it. Then {_describe_rerun(conversation)}, or after a push, "
        "the job of the last commit. A review overrides nothing, and a push that changes a file "
        "needs a new reaction.",
    )
    return abbreviate_plan_hashes("\n\n".join(paragraphs))


def _format_blockers(blockers: Sequence[_Blocker]) -> str:
    """Return a list with every message and every target. Cutting it could hide a finding."""
    targets_by_line = defaultdict[tuple[str, str], list[str]](list)
    for blocker in blockers:
        verdict = blocker.verdict
        rule = format_code(verdict.rule)
        if blocker.needs_admin or verdict.override_requirement.count > 1:
            noun = "administrator" if blocker.needs_admin else "reaction"
            rule += f" (needs {format_count(verdict.override_requirement.count, noun)})"
        for message in [denial.message for denial in verdict.denials] or ["no reason given"]:
            targets_by_line[rule, message].append(blocker.target_name)

    lines = []
    for (rule, message), names in targets_by_line.items():
        where = ", ".join(map(escape_inline, dict.fromkeys(names)))
        # `format_text` cuts a long text, so format the message in pieces.
        whole = " ".join(map(format_text, textwrap.wrap(message, TEXT_LIMIT)))
        lines.append(f"- {rule} on {where}: {whole}")
    return "\n".join(lines)
