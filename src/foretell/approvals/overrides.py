"""Let a second person override the findings and denials that block a pull request (ADR 53).

A job that is blocked posts an *offer*: a signed comment that lists all that blocks. The next job
reads the reactions to that comment, and gives its report the same overrides as a server would.
"""

import os
import textwrap
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from foretell.approvals.conversation import Conversation
from foretell.approvals.records import OverrideOffer
from foretell.forges.pipeline import PullRequestClient, retry_request
from foretell.model.commit import CommitReport
from foretell.model.digest import abbreviate_plan_hashes, digest
from foretell.model.override import Override, PlanOverride
from foretell.model.plan import TargetId
from foretell.model.pull_request_history import CommentReaction, PullRequestComment, Vote
from foretell.model.roles import Role
from foretell.model.rollup import aggregate_target
from foretell.model.state import add_overrides
from foretell.model.summary import summarize
from foretell.model.summary_text import format_target_names
from foretell.model.verdict import Verdict
from foretell.report.markdown.comment import COMMENT_LIMIT
from foretell.report.markdown.escape import TEXT_LIMIT, escape_inline, format_code
from foretell.report.markdown.findings import format_text
from foretell.report.risk import assess_risk
from foretell.system.reads import Changes
from foretell.terraform.stack import digest_entry
from foretell.text.wording import format_count

_TOKEN_HINT: Final = "On Gitea, give the job the `token` of an administrator of the repository"


@dataclass(frozen=True, slots=True)
class _Blocker:
    """A verdict that blocks a target. `digest` also covers the changes of that target."""

    target_id: TargetId
    target_name: str
    verdict: Verdict
    digest: str

    @property
    def needs_admin(self) -> bool:
        """Whether write access isn't enough, which stands for the roles below `admin`."""
        role = self.verdict.override_requirement.role
        return not self.verdict.is_finding and role not in (Role.VIEWER, Role.PLANNER)


@dataclass(frozen=True, slots=True)
class OverrideDecision:
    """A report with its overrides, what to do next, and the comments to post and to delete."""

    report: CommitReport
    next_steps: Sequence[str] = ()
    new_offer: str = ""
    outdated_offers: Sequence[int] = ()


def digest_change(changes: Changes, head: str) -> str:
    """Return `CommitReport.change_digest`. `head` stands for a submodule, which has no files."""
    root, entries = changes.head.resolve(), []
    for name in sorted(changes.files):
        path, content = root / name, "deleted"
        is_behind_link = os.path.realpath(path.parent) != str(path.parent)
        if os.path.lexists(path) and not is_behind_link:
            content = head if not path.is_symlink() and path.is_dir() else digest_entry(path)
        entries.append(os.fsencode(f"{name}\0{content}").hex())  # a name needn't be UTF-8
    return digest("change1", entries)


async def read_overrides(report: CommitReport, conversation: Conversation) -> OverrideDecision:
    """Apply the reactions to the offer for this change. Raises ForetellError if the forge fails.

    Call it only if overrides can unblock the report, or if nothing blocks.
    """
    signer, blockers = conversation.signer, _list_blockers(report)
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
            step = "Fix this and push. It's too much to override at once: split the pull request."
            body = ""
        return OverrideDecision(report, [step], body, outdated)

    overrides, refusals = await _read_reactions(comment, blockers, conversation)
    report = _add_to_report(report, overrides)
    steps = [step, *refusals] if report.summary.blocking else []
    return OverrideDecision(report, steps, outdated_offers=outdated)


def list_offers_for_other_files(report: CommitReport, conversation: Conversation) -> list[int]:
    """Return the offers to delete after an error. One for the same files outlasts an outage."""
    signer, offers = conversation.signer, _list_offers(conversation)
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
    marker = _make_marker(conversation.signer.scope)
    return [comment for comment in conversation.comments if comment.body.startswith(marker)]


def _list_blockers(report: CommitReport) -> list[_Blocker]:
    ids = (rollup.target.id for rollup in report.targets)
    names = dict(zip(ids, format_target_names(report.targets), strict=True))
    blockers = []
    for plan in report.plans:
        for rollup in plan.targets:
            target = rollup.target
            # A diff masks secrets, but the approval of a Terraform plan covers them.
            changes = [report.approvals.get(result.id) or result.diff for result in rollup.results]
            for verdict in (verdict for verdict in rollup.verdicts if verdict.blocks):
                denials = sorted(verdict.list_digests())
                key = digest("blocker1", plan.deployment_slug, target.ref, changes, denials)
                blockers.append(_Blocker(target.id, names[target.id], verdict, key))
    return blockers


def _find_offer(offer: OverrideOffer, conversation: Conversation) -> PullRequestComment | None:
    """Return the unedited comment that makes this offer."""
    # A merge queue's commit also has the files of others. The pull request's own check, which has
    # let it into the queue, has compared its files.
    is_queued = conversation.client.job.is_queued
    for posted, comment in conversation.signer.find(OverrideOffer, conversation.comments):
        is_same = posted.blockers == offer.blockers and (is_queued or posted.change == offer.change)
        if is_same and not comment.is_edited:
            return comment
    return None


async def _read_reactions(
    comment: PullRequestComment, blockers: Sequence[_Blocker], conversation: Conversation
) -> tuple[list[PlanOverride], list[str]]:
    """Return the overrides, and a sentence for each reaction that doesn't count for all."""
    history, number = conversation.client.history, conversation.signer.number
    reactions = await retry_request(partial(history.list_reactions, number, comment.id))
    overrides, refusals = list[PlanOverride](), []
    for reaction in (reaction for reaction in reactions if reaction.vote is Vote.APPROVE):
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
) -> tuple[Sequence[_Blocker], str]:
    """Return what a reaction overrides, and the reason if that isn't everything."""
    if refusal := await conversation.explain_why_no_vote(reaction):
        return [], refusal
    if reaction.created_at < conversation.cutoff:
        return [], "it has expired. Remove it, and react again"
    for_writers = [blocker for blocker in blockers if not blocker.needs_admin]
    if len(for_writers) == len(blockers):
        return blockers, ""
    is_admin = await retry_request(partial(conversation.client.history.is_admin, reaction.author))
    if is_admin:
        return blockers, ""
    refusal = "a policy asks for an administrator of the repository"
    if is_admin is None:
        refusal += f", and the forge doesn't tell this job who is one. {_TOKEN_HINT}"
    return for_writers, refusal


def _add_to_report(report: CommitReport, overrides: Sequence[PlanOverride]) -> CommitReport:
    plans = []
    for plan in report.plans:
        states = add_overrides([rollup.target for rollup in plan.targets], overrides)
        targets = tuple(map(aggregate_target, states))
        plans.append(replace(plan, targets=targets, summary=summarize(targets)))
    report = replace(report, plans=tuple(plans))
    return replace(report, risk=assess_risk(report))


def _format_offer(blockers: Sequence[_Blocker], conversation: Conversation) -> str:
    """Return a text that has every message and every target, however many there are."""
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
        whole = " ".join(map(format_text, textwrap.wrap(message, TEXT_LIMIT)))
        lines.append(f"- {rule} on {where}: {whole}")
    scope, head = conversation.signer.scope, conversation.client.job.ref.sha
    branch = format_code(conversation.target_branch)
    # An edit would void the offer, so its text has to stay true after the override.
    paragraphs = (
        f"{_make_marker(scope)}\n### {_make_title(scope)}",
        f"A {Vote.APPROVE} on this comment overrides the following, to merge commit {head} into "
        f"{branch}. The plan's comment shows whether the override has taken effect.",
        "\n".join(lines),
        "React only if all of it is intended. You need write access, and must not have opened this "
        f"pull request or committed to it. Then {_describe_rerun(conversation)}, or after a push, "
        "the job of the last commit. A review overrides nothing, and a push that changes a file "
        "needs a new reaction.",
    )
    return abbreviate_plan_hashes("\n\n".join(paragraphs))
