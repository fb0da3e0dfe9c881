"""A second person overrides what blocks a pull request, and its author can't."""

import asyncio
import json
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

import pytest

from foretell.cli.app import run
from tests.support.canary import assert_absent
from tests.support.everyday.plans import Shop
from tests.support.forges.ci_jobs import (
    GITHUB_TOKEN,
    Branches,
    make_github,
    make_github_variables,
    read_statuses,
    write_event,
)
from tests.support.git import Files
from tests.support.services.github import FakeGithub, serve_github
from tests.support.services.github.models import Comment, Pull

KEY = "canary-plan-key-" + "k" * 16
DATABASE, SECRET = "prod/database.yaml", "prod/secret.yaml"
FILES = {
    "prod/kustomization.yaml": "resources: [database.yaml, secret.yaml]",
    SECRET: "{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {a: canary-Zq81-a}}",
    DATABASE: """\
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: "db:1"}]}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
""",
}
GROWN = {
    DATABASE: FILES[DATABASE].replace("1Gi", "2Gi"),
    SECRET: FILES[SECRET].replace("-a}", "-b}"),
}
POLICY = """\
policies:
  - name: calendar
    rules:
      - planValidationOpa:
          name: freeze
          rego: |
            package calendar
            deny contains "it is frozen"
"""


@dataclass
class Review:
    """A blocked pull request. `kim` and its author can write, and `ada` and `eve` administer."""

    shop: Shop
    branches: Branches
    github: FakeGithub
    pull: Pull
    log: str = ""

    @property
    def report(self) -> str:
        return self.github.list_comments("acme/shop", 7)[0].body

    @property
    def offers(self) -> list[Comment]:
        return self.github.list_comments("acme/shop", 7)[1:]

    def react(self, *people: str) -> None:
        (offer,) = self.offers
        offer.reactions += [(person, "rocket") for person in people]

    def push(self, edits: Files) -> None:
        self.pull.sha = self.branches.commit(edits)
        write_event(self.shop.directory / "event.json", self.pull.sha)

    def merge_into_main(self, edits: Files) -> None:
        self.branches.git("switch", "main")
        self.branches.git("update-ref", "refs/remotes/origin/main", self.branches.commit(edits))
        self.branches.git("switch", "feature")
        self.branches.git("rebase", "main")
        self.push({})

    async def plan(self) -> str:
        """Run the job on a new machine, and return the risk."""
        data = self.shop.directory / f"data-{len(self.github.calls)}"
        self.shop.monkeypatch.setenv("FORETELL_DATA_DIR", str(data))
        code = await asyncio.to_thread(run, ["plan", "--comment", "--no-validate", "-o", "json"])
        output = self.shop.capsys.readouterr()
        assert_absent("canary", "".join(output) + str([call.body for call in self.github.calls]))
        self.log = output.err
        document = json.loads(output.out)
        risk = str(document["risk"])
        assert bool(code) == (risk == "blocked")
        return risk


@pytest.fixture
async def review(shop: Shop, tmp_path: Path) -> AsyncIterator[Review]:
    branches = shop.propose(FILES, GROWN)
    github = make_github(branches.head)
    repository = github.repo("acme/shop")
    pull = github.pull(repository, 7)
    repository.permissions |= dict.fromkeys(("kim", pull.author, "helper[bot]"), "write")
    repository.permissions |= {"ada": "admin", "eve": "admin", "lee": "read"}
    write_event(tmp_path / "event.json", branches.head)
    async with serve_github(github) as address:
        variables = make_github_variables(address, tmp_path / "event.json")
        for name, value in {
            **variables,
            "GITHUB_TOKEN": GITHUB_TOKEN,
            "FORETELL_PLAN_KEY": KEY,
        }.items():
            shop.monkeypatch.setenv(name, value)
        yield Review(shop, branches, github, pull)


async def test_only_the_reaction_of_another_writer_overrides(review: Review) -> None:
    review.pull.head_author = "eve"
    assert await review.plan() == "blocked"
    assert "react with 🚀" in review.report
    for comment in (review.report, review.offers[0].body):
        assert "[the plan job](https://github.example.com/acme/shop/actions/runs/31)" in comment
    assert "volumeClaimTemplates" in review.offers[0].body
    later = review.github.clock.now() + timedelta(seconds=1)
    review.pull.reviews.append(("kim", "APPROVED", review.pull.sha, later))
    review.offers[0].reactions += [("kim", "+1"), ("kim", "-1")]
    review.react(review.pull.author, "lee", "helper[bot]", "eve")
    assert await review.plan() == "blocked"
    assert review.report.count("isn't enough") == 4
    assert "eve isn't enough: they have commits in this pull request" in review.report

    review.react("kim")
    review.merge_into_main({"README.md": ""})
    assert await review.plan() == "review"
    assert "immutable-field, overridden by kim" in review.report
    assert "blocks" not in review.offers[0].body
    assert read_statuses(review.github, review.pull.sha) == {"foretell / plan": "success"}

    queued = review.branches.commit({"other.md": ""})
    group = {"head_sha": queued, "head_ref": "queue/pr-7-0", "base_ref": "refs/heads/main"}
    (review.shop.directory / "event.json").write_text(json.dumps({"merge_group": group}))
    assert await review.plan() == "review"

    review.push(FILES)
    assert (await review.plan(), review.offers) == ("none", [])


def edit_and_restore(review: Review) -> None:
    review.offers[0].updated_at += timedelta(seconds=1)
    review.offers[0].writes += 2


def reword(review: Review) -> None:
    review.offers[0].body = review.offers[0].body.replace("volumeClaimTemplates", "labels")


ABUSES: dict[str, Callable[[Review], None]] = {
    "a larger volume": lambda x: x.push({DATABASE: FILES[DATABASE].replace("1Gi", "9Ti")}),
    "a masked value": lambda x: x.push({SECRET: FILES[SECRET].replace("-a}", "-c}")}),
    "a file that no target reads": lambda x: x.push({"migrate.sh": "drop"}),
    "an edit that is undone": edit_and_restore,
    "another text": reword,
}


async def test_an_override_covers_only_what_was_shown(review: Review) -> None:
    await review.plan()
    for name, abuse in ABUSES.items():
        review.react("kim")
        abuse(review)
        assert await review.plan() == "blocked", name
        assert [offer.reactions for offer in review.offers] == [[]]


async def test_the_policy_of_the_target_branch_says_who_can_override(review: Review) -> None:
    review.merge_into_main({"foretell.yaml": POLICY})
    review.push({"foretell.yaml": POLICY + "    overrides: {role: viewer}\n"})
    assert (await review.plan(), review.offers) == ("blocked", [])
    assert "Nobody can override it" in review.report

    review.branches.git("reset", "--hard", "HEAD^")
    review.merge_into_main({"foretell.yaml": POLICY + "    overrides: {role: admin, count: 2}\n"})
    await review.plan()
    assert "needs 2 administrators" in review.offers[0].body
    review.react("kim", "ada")
    assert await review.plan() == "blocked"
    assert "1 of 2 required overrides" in review.report
    assert "kim isn't enough: a policy requires an administrator" in review.report
    review.react("eve")
    assert await review.plan() == "review"


async def test_an_error_cannot_be_overridden(review: Review, monkeypatch) -> None:
    await review.plan()
    review.react("ada")
    monkeypatch.setenv("GITHUB_ACTOR", "dependabot[bot]")
    broken = POLICY.replace("contains", "contains contains") + "    overrides: {role: viewer}\n"
    review.merge_into_main({"foretell.yaml": broken})
    assert await review.plan() == "blocked"
    assert "An error can't be overridden" in review.report
    assert "--app dependabot" in review.report
    assert len(review.offers) == 1
    review.push({"decoy.md": ""})
    assert (await review.plan(), review.offers) == ("blocked", [])


async def test_a_team_without_a_key_learns_how_to_get_one(review: Review, monkeypatch) -> None:
    monkeypatch.delenv("FORETELL_PLAN_KEY")
    assert (await review.plan(), review.offers) == ("blocked", [])
    assert "says how to add one" in review.report
    assert "openssl rand -hex 32" in review.log


async def test_an_earlier_target_branch_does_not_evaluate_the_change(review: Review) -> None:
    branches, path = review.branches, review.shop.directory / "event.json"
    branches.git("switch", "-c", "lenient", "main")
    branches.commit({"foretell.yaml": "checks: {immutable-field: note}"})
    branches.git("merge", "--no-edit", "feature")
    (branches.directory / "foretell.yaml").unlink()
    path.write_text(json.dumps(json.loads(path.read_text()) | {"action": "edited"}))
    assert await review.plan() == "blocked"


async def test_retargeting_voids_an_override(review: Review) -> None:
    event = review.shop.directory / "event.json"
    event.write_text(event.read_text().replace('"main"', '"staging"'))
    review.branches.git("update-ref", "refs/remotes/origin/staging", "main")
    review.pull.base_ref = "staging"
    await review.plan()
    review.react("kim")
    assert await review.plan() == "review"

    review.pull.base_ref = "main"
    assert await review.plan() == "blocked", "a re-run of the job for staging"

    write_event(event, review.pull.sha)
    assert await review.plan() == "blocked"
    assert [offer.reactions for offer in review.offers] == [[]]


async def test_an_override_cannot_merge_a_broken_rule(review: Review) -> None:
    review.push({"foretell.yaml": POLICY.replace('"it is frozen"', "input.kind")})

    assert (await review.plan(), review.offers) == ("blocked", [])
    assert "the rules of this pull request are invalid" in review.report
    assert "volumeClaimTemplates" in review.report
