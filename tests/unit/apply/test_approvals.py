"""Which records, reviews and commands approve a plan after the merge."""

import random
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from foretell.apply.approvals import (
    Approvals,
    Discussion,
    make_code,
    read_approvals,
    select_unfinished,
)
from foretell.apply.comments import WaitingPlan, format_plans_comment, format_progress_comment
from foretell.apply.plan_record import _digest_stacks, attach_plan_record
from foretell.apply.records import PlanRecord, RecordSigner
from foretell.apply.schedule import (
    ShownPlan,
    StackProgress,
    StackState,
    choose_apply_exit_code,
    find_obstacles,
)
from foretell.model.commit import CommitReport
from foretell.model.pull_request import (
    MergedPullRequest,
    PullRequestComment,
    PullRequestReview,
    ReviewState,
)
from foretell.terraform.plan.approval import LINEAGE
from foretell.terraform.plan.fingerprint import (
    ChangeFingerprint,
    Fingerprint,
    PlanDigests,
    digest_plan,
    digest_scope,
    is_covered,
)
from tests.unit.report.golden_plans import ARGO, Scenario, make_invocation, make_target

KEY = b"k" * 32
SIGNER = RecordSigner(KEY, "acme/shop", 7)
PULL = MergedPullRequest(7, "author", "head", "merge")
PLAN, OTHER_PLAN = PlanDigests(b"plan"), PlanDigests(b"other")
RECORD = PlanRecord("head", True, {"db": PLAN, "app": None})
CODE = make_code("app", OTHER_PLAN)
APPROVED, REQUESTED, DISMISSED = ReviewState


def at(minute: int) -> datetime:
    return datetime(2026, 1, 1, tzinfo=UTC) + timedelta(minutes=minute)


def comment(body: str, author: str = "bot", minute: int = 1, edited: int = 0) -> PullRequestComment:
    return PullRequestComment(author, body, at(minute), at(edited or minute), author == "bot")


def review(
    author: str = "kim", state: ReviewState = APPROVED, commit: str = "head", minute: int = 2
) -> PullRequestReview:
    return PullRequestReview(author, state, commit, at(minute))


def decide(
    comments: Sequence[PullRequestComment], reviews: Sequence[PullRequestReview] = (review(),)
) -> Approvals:
    discussion = Discussion.read(PULL, comments, SIGNER)
    return read_approvals(discussion, reviews, discussion.list_candidates(reviews) - {"reader"})


def report(state: StackState) -> str:
    return format_progress_comment({"db": StackProgress(state)}, {}, SIGNER, "", 65_536)


SIGNED = SIGNER.attach(RECORD, "the plan\n")
WAITING = WaitingPlan("app", "it differs", ShownPlan(OTHER_PLAN, "+ a\n"))
POSTED = comment(format_plans_comment([WAITING], SIGNER, "", 65_536), minute=5)


def test_a_review_approves_the_complete_plans_but_no_destroy() -> None:
    stored = f"<!-- foretell 1a 2b -->\n{SIGNED}".replace("\n", "\r\n").rstrip()
    reviews = [review("lee", REQUESTED), review("reader", REQUESTED), review("lee", DISMISSED)]
    approvals = decide([comment(stored)], [*reviews, review()])
    assert approvals.list_plans("db", is_removed=False) == [PLAN]
    assert approvals.list_plans("app", is_removed=False) == []
    assert approvals.list_plans("db", is_removed=True) == []


@pytest.mark.parametrize(
    "body",
    [
        SIGNED.replace("the plan", "a harmless plan"),
        f"No changes. <details>\n{SIGNED}",
        SIGNER.attach(PlanRecord("earlier", True, RECORD.stacks), "the plan"),
        replace(SIGNER, number=6).attach(RECORD, "the plan"),
        replace(SIGNER, repository="acme/other").attach(RECORD, "the plan"),
        replace(SIGNER, scope="web").attach(RECORD, "the plan"),
        replace(SIGNER, key=b"x" * 32).attach(RECORD, "the plan"),
        POSTED.body,
    ],
    ids=["edited", "hidden", "head", "pull request", "repository", "scope", "key", "kind"],
)
def test_a_forged_or_replayed_record_approves_nothing(body: str) -> None:
    approvals = decide([comment(body)])
    assert approvals.objection == "the pull request has no signed plan of its last commit"
    assert not approvals.reviewed


def test_an_earlier_plan_of_the_same_head_cannot_be_slipped_in() -> None:
    earlier = SIGNER.attach(PlanRecord("head", True, {"db": OTHER_PLAN}), "another plan")
    assert not decide([comment(earlier), comment(SIGNED)]).reviewed


def test_a_copy_of_a_record_by_somebody_else_has_no_effect() -> None:
    # The author replaces Foretell's comment with a copy, and approves with Foretell's token.
    assert not decide([comment(SIGNED, "author")], [review("bot")]).reviewed
    command = comment(f"foretell approve {CODE}", "bot", 6)
    assert not decide([comment(POSTED.body, "author"), command]).confirmed
    # A stranger can neither void the review, nor make a finished stack run again.
    assert decide([comment(SIGNED), comment(SIGNED, "stranger", 9)]).reviewed
    started, done = report(StackState.PENDING), report(StackState.APPLIED)
    assert Discussion.read(PULL, [comment(started, "stranger"), comment(done)], SIGNER).is_complete


@pytest.mark.parametrize(
    ("reviews", "objection"),
    [
        ([], "no other person"),
        ([review("author"), review("reader"), review("bot")], "no other person"),
        ([review("approve[bot]"), review("project_42_bot_0a1b")], "no other person"),
        ([review(), review(state=DISMISSED)], "no other person"),
        ([review(), review("lee", REQUESTED, "earlier")], "lee requested changes"),
        ([review(commit="earlier")], "before its last commit"),
        ([review(minute=0)], "before its plan was last updated"),
    ],
)
def test_reviews_that_do_not_approve(reviews: list[PullRequestReview], objection: str) -> None:
    approvals = decide([comment(SIGNED)], reviews)
    assert objection in approvals.explain_refusal("db", is_removed=False)
    assert not approvals.reviewed


def test_a_failed_check_or_a_later_plan_voids_the_review() -> None:
    failed = SIGNER.attach(PlanRecord("head", False, RECORD.stacks), "denied")
    assert not decide([comment(failed)]).reviewed
    assert not decide([comment(SIGNED, edited=3)]).reviewed


def test_a_command_approves_or_skips_the_plan_that_it_names() -> None:
    assert f"foretell approve {CODE}\n" in POSTED.body
    command = comment(f"foretell approve 00000000 {CODE}\r\nLooks good.", "kim", 6)
    assert decide([POSTED, command]).confirmed == [("app", OTHER_PLAN)]
    approvals = decide([POSTED, comment(f"Foretell skip {CODE}", "kim", 6)])
    assert (approvals.skipped, approvals.confirmed) == ({"app": "kim"}, [])


@pytest.mark.parametrize(
    ("posted", "command"),
    [
        (POSTED, comment(f"foretell approve {CODE}", "author", 6)),
        (POSTED, comment(f"foretell approve {CODE}", "reader", 6)),
        (POSTED, comment(f"foretell approve {CODE}", "bot", 6)),
        (POSTED, comment(f"foretell approve {CODE}", "kim", 4)),
        (POSTED, comment(f"foretell approve {CODE}", "kim", 6, edited=7)),
        (POSTED, comment(f"> foretell approve {CODE}\n\nNo!", "kim", 6)),
        (POSTED, comment(f"foretell approve {CODE} would be a mistake", "kim", 6)),
        (POSTED, comment(f"foretell approve {make_code('app', PLAN)}", "kim", 6)),
        (replace(POSTED, updated_at=at(7)), comment(f"foretell approve {CODE}", "kim", 6)),
    ],
)
def test_commands_that_do_not_approve(posted: PullRequestComment, command) -> None:
    assert decide([posted, command]).confirmed == []


def test_the_record_of_hundreds_of_stacks_fits_and_the_text_is_cut() -> None:
    noise = random.Random(1).randbytes
    stacks = {
        f"service-{n} / production / eu": PlanDigests(
            noise(12), noise(8), tuple(noise(8) for _ in range(2 if n % 10 else 500))
        )
        for n in range(500)
    }
    body = attach_plan_record(PlanRecord("head", True, stacks), SIGNER, "x".__mul__, 65_000)
    assert 64_900 < len(body) <= 65_000
    reviewed = decide([comment(body)]).reviewed
    assert [plan.approval for plan in reviewed.values()] == [p.approval for p in stacks.values()]
    assert {len(plan.changes) for plan in reviewed.values()} == {0, 2}


def test_a_stack_whose_config_changes_is_recorded_once(tmp_path: Path) -> None:
    target = make_target("prod", "eu", make_invocation(agent=replace(ARGO, type="terraform")))
    target = replace(target, resource_name="eu (base config)")  # the name decides nothing
    plan = Scenario([target, replace(target, is_base_config=True)]).report()
    names = list(_digest_stacks(CommitReport("", (plan,)), tmp_path, KEY))
    assert names == [f"{plan.deployment_slug} / prod / eu"]


def test_only_the_remainder_of_a_plan_in_the_same_scope_is_covered() -> None:
    def make(changes: str, **scope: str) -> Fingerprint:
        digests = {name.lower(): ChangeFingerprint(name, "create", name, {}) for name in changes}
        return Fingerprint(digests, digest_scope({"file a": "1", LINEAGE: "one", **scope}, KEY))

    approved = [digest_plan("approved", make("ab"))]
    assert is_covered(approved, "new", make("b"), KEY)
    assert not is_covered(approved, "new", make("B"), KEY)
    assert not is_covered(approved, "new", make("bc"), KEY)
    assert not is_covered(approved, "new", make("b", **{"file a": "2"}), KEY)
    assert not is_covered(approved, "new", make("b", **{LINEAGE: "two"}), KEY)
    assert is_covered([digest_plan("first", make("ab", **{LINEAGE: ""}))], "new", make("b"), KEY)
    assert not is_covered([digest_plan("approved", None)], "new", make("b"), KEY)


def test_old_pull_requests_without_a_record_are_left_alone() -> None:
    def select(*bodies: str) -> list[int]:
        return select_unfinished([Discussion.read(PULL, [comment(b)], SIGNER) for b in bodies])

    done, failed = report(StackState.APPLIED), report(StackState.FAILED)
    assert select("", "") == [0]
    assert select("", "", SIGNED, "") == [0, 1, 2]
    assert select("", done, "", failed, SIGNED) == [0, 3, 4]


def test_an_unfinished_stack_holds_up_only_its_downstream() -> None:
    graph = {"app": ["cache"], "cache": ["db"], "db": ["network"], "dns": []}
    states = {"network": StackState.NEEDS_APPROVAL, "db": StackState.HELD}
    outcomes = {name: StackProgress(state) for name, state in states.items()}
    assert find_obstacles("app", graph, outcomes) == ["network"]
    assert find_obstacles("dns", graph, outcomes) == []
    assert choose_apply_exit_code(outcomes.values()) == 2
    assert choose_apply_exit_code([*outcomes.values(), StackProgress(StackState.PENDING)]) == 1


def test_a_long_report_keeps_its_record_and_its_failures() -> None:
    outcomes = {f"{n:0200}": StackProgress(StackState.APPLIED, "1 added") for n in range(500)}
    outcomes["db"] = StackProgress(StackState.FAILED, "```\n@kim")
    body = format_progress_comment(outcomes, {}, SIGNER, "", 16_000)
    assert len(body) <= 16_000
    assert "| db | ❌ Failed |" in body
    assert "````\n```\n@kim\n````" in body
    progress = Discussion.read(PULL, [comment(body)], SIGNER).progress
    assert progress
    assert (len(progress.finished), progress.is_complete) == (500, False)
