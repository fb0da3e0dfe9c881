"""What a writer can do to comments, reactions and statuses on a real Gitea. No Terraform runs."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from foretell.approvals.comments import WaitingPlan, format_plan_comment, make_code
from foretell.approvals.decisions import Approvals, read_approvals
from foretell.approvals.discussion import Discussion
from foretell.approvals.reader import MergeReader
from foretell.approvals.records import Approval, PlanRecord, RecordSigner
from foretell.approvals.schedule import ShownPlan
from foretell.forges.comment import CommentWriter
from foretell.forges.gitea.ci import open_repository
from foretell.forges.pipeline import RepositoryClient
from foretell.model.pull_request_history import MergedPullRequest
from foretell.system.settings import Settings
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.terraform.plan.parts import CurrentPlan
from tests.support.forges.gitea_server import (
    OWNER,
    REVIEWER,
    VISITOR,
    Gitea,
    GiteaPullRequest,
    wait_for_next_second,
)

SIGNER = RecordSigner(b"k" * 32, "alice/shop", 1)
PLAN = PlanDigests(b"plan")


@dataclass
class Attack:
    """A pull request, and the client of a job. `VISITOR` has write access, like `REVIEWER`."""

    pull: GiteaPullRequest
    head: str
    client: RepositoryClient

    def call(self, method: str, path: str, user: str = VISITOR, **body: Any) -> Any:
        repository = self.pull.repository
        return repository.gitea.call(method, f"{repository.path}/{path}", user, **body)

    async def decide(self) -> Approvals:
        unused: Any = None
        history, pull = self.client.history, MergedPullRequest(1, OWNER, self.head, "")
        discussion = Discussion.read(pull, await history.list_comments(1), SIGNER, "main")
        votes = await MergeReader(history, unused, unused, unused, print)._read_votes(discussion)
        return read_approvals(
            discussion,
            votes,
            contributors=(),
            cutoff=datetime.min.replace(tzinfo=UTC),
        )


@pytest.fixture
async def attack(gitea: Gitea, tmp_path: Path) -> AsyncIterator[Attack]:
    repository = gitea.create_repository(tmp_path, {})
    repository.add_writer(REVIEWER)
    repository.add_writer(VISITOR)
    pull, job = repository.open_pull_request({"main.tf": ""}), repository.take_job()
    variables = job.variables | {"GITHUB_TOKEN": job.context["token"]}
    async with open_repository(Settings(), variables) as client:
        yield Attack(pull, job.context["event"]["pull_request"]["head"]["sha"], client)


async def test_an_edit_voids_the_plan_even_if_it_is_invisible_or_undone(attack: Attack) -> None:
    text = "marker\n```\n--> 0 to destroy <!-- \t\n/path @\u200bkim\n```\n"
    body = SIGNER.attach(PlanRecord(attack.head, True, {"db": PLAN}), text)
    writer = CommentWriter(attack.client.get_comments(1), "marker", is_signed=True)
    post = partial(writer.write, None, lambda _: body)

    first = await post()
    attack.call("PATCH", f"issues/comments/{first}", body=body.replace("```", "\u200b```\r"))
    attack.pull.approve(REVIEWER)
    assert "no signed and unedited plan" in (await attack.decide()).objection
    attack.call("PATCH", f"issues/comments/{first}", body=body)
    attack.pull.approve(REVIEWER)
    assert "no signed and unedited plan" in (await attack.decide()).objection

    second = await post()
    assert [comment["id"] for comment in attack.pull.list_comments()] == [second] != [first]
    assert "approved before its plan" in (await attack.decide()).objection
    attack.pull.approve(REVIEWER)
    assert await post() == second
    assert (await attack.decide()).reviewers == [REVIEWER]


async def test_a_writer_can_neither_make_an_approval_nor_erase_its_receipt(attack: Attack) -> None:
    def format_comment(name: str) -> str:
        waiting = WaitingPlan(
            Approval(name, PLAN, 0), "it differs", ShownPlan(CurrentPlan(PLAN), "+ a\n")
        )
        return format_plan_comment([waiting], SIGNER, "", 10_000)

    posted = await attack.client.get_comments(1).create(format_comment("db"))
    stop = attack.call("POST", "issues/1/comments", REVIEWER, body="Stop")["id"]
    attack.call(
        "PATCH", f"issues/comments/{stop}", body=f"foretell approve {make_code('db', PLAN)}"
    )
    assert (await attack.decide()).reaction_votes == []
    attack.call("PATCH", f"issues/comments/{stop}", body=format_comment("db"))
    attack.call("POST", f"issues/comments/{stop}/reactions", REVIEWER, content="rocket")
    assert (await attack.decide()).reaction_votes == []

    attack.call("POST", f"issues/comments/{posted}/reactions", REVIEWER, content="rocket")
    attack.call("DELETE", f"issues/comments/{posted}/reactions", content="rocket")
    assert (await attack.decide()).reaction_votes == [(Approval("db", PLAN, 0), REVIEWER)]
    wait_for_next_second()
    attack.call("PATCH", f"issues/comments/{posted}", body=format_comment("dns"))
    assert (await attack.decide()).reaction_votes == []

    receipt = SIGNER.make_receipt("db", 0)
    attack.call("POST", "tags", tag_name=attack.head, target="main")
    await attack.client.history.add_receipt(attack.head, receipt)
    attack.call("DELETE", f"tags/{attack.head}")
    attack.call("POST", "branches", new_branch_name=attack.head, old_ref_name="main")
    assert receipt in await attack.client.history.list_receipts(attack.head)
