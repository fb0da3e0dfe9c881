"""The records that Foretell keeps in its comments, because CI jobs share no database.

Everybody with write access can edit a comment. So a record is signed together with every other
character of its comment, and is valid only for its kind, repository, pull request and scope.
"""

import base64
import hmac
import re
import zlib
from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from itertools import count
from typing import Final, TypeVar

import msgspec

from foretell.approvals.schedule import StackProgress
from foretell.model.digest import digest_with_key
from foretell.model.pull_request_history import PullRequestComment
from foretell.report.markdown.escape import normalize_body
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.terraform.plan.remainder import ChangePattern

_RECORD: Final = re.compile(r"<!-- foretell-record ([\w+/=]++) ([0-9a-f]{64}) -->")
_MARKUP_LENGTH: Final = len("\n\n<!-- foretell-record   -->") + 64


class PlanRecord(msgspec.Struct, frozen=True, array_like=True):
    """What the plan of a pull request showed at its `head`, and whether its check `passed`.

    `stacks` has all affected stacks, with None for those without a complete plan. If one of them
    is removed, `base` is a commit that still has it.
    """

    head: str
    passed: bool
    stacks: Mapping[str, PlanDigests | None]
    base: str = ""
    overridden: Mapping[str, tuple[str, ...]] = {}
    """By stack: the digests of the denials that people have overridden."""
    overridden_at: datetime | None = None
    """The time of the oldest of those overrides."""
    shown_since: datetime | None = None
    """If earlier comments showed the same plans without a gap: when the first was posted."""
    earlier_heads: tuple[str, ...] = ()
    """The commits of those comments."""
    override_branch: str | None = None
    """The target branch for which the overrides were given. Earlier versions didn't record it."""


class Approval(msgspec.Struct, frozen=True, array_like=True):
    """A plan that a person approves, or that a comment asks to approve.

    It's used up once the stack has more than this number of `receipts`.
    """

    stack: str
    plan: PlanDigests
    receipts: int

    @property
    def key(self) -> tuple[str, bytes, int]:
        """Identifies the approval, even if a record had no room for the details of its plan."""
        return self.stack, self.plan.approval, self.receipts


class PostedPlans(msgspec.Struct, frozen=True, array_like=True):
    """The plans that one comment shows. A reaction to it decides about all of them."""

    plans: tuple[Approval, ...]


class OverrideOffer(msgspec.Struct, frozen=True, array_like=True):
    """What a reaction overrides: keyed digests of the changed files, and of all that blocks.

    `blockers` also covers the target branch, so that retargeting voids an override.
    """

    change: bytes
    blockers: bytes


class FailedApply(msgspec.Struct, frozen=True, array_like=True):
    """An apply that failed and saved its state. It can be resumed until the next receipt.

    Attributes:
        patterns: The changes that didn't complete. Empty if they're unknown.
        report_id: The comment in which this record is valid. Otherwise, a writer could get rid of
            a 👎 by moving the record to another comment.
        error: The masked error, which later reports keep showing.
    """

    approval: bytes
    receipts: int
    patterns: tuple[ChangePattern, ...] = ()
    job_id: str = ""
    job_url: str = ""
    report_id: int | None = None
    error: str = ""

    def concerns(self, posted: Approval) -> bool:
        """Return whether a posted plan is the one that failed, or was made after the failure."""
        return posted.plan.approval == self.approval or posted.receipts >= self.receipts


class ApplyRecord(msgspec.Struct, frozen=True, array_like=True):
    """The stacks of a pull request that are finished, and whether that's all of them.

    `open_applies` has a random id for each stack whose apply has started, but isn't known to have
    saved its state.
    """

    finished: Mapping[str, StackProgress]
    is_complete: bool
    open_applies: Mapping[str, str]
    failed_applies: Mapping[str, FailedApply]


R = TypeVar("R", PlanRecord, PostedPlans, OverrideOffer, ApplyRecord)


@dataclass(frozen=True, slots=True)
class RecordSigner:
    """Writes and reads the records of one pull request.

    `scope` tells apart the jobs that each plan a part of the repository.
    """

    key: bytes = field(repr=False)
    repository: str
    number: int
    scope: str = ""

    def attach(self, record: R, text: str) -> str:
        """Return `text` above a hidden line with the signed record."""
        text, payload = normalize_body(text), _encode(record)
        signature = self._sign(type(record).__name__, payload, text)
        return f"{text}\n\n<!-- foretell-record {payload} {signature} -->"

    def find(
        self, kind: type[R], comments: Iterable[PullRequestComment]
    ) -> Iterator[tuple[R, PullRequestComment]]:
        """Yield each valid record of this kind, with its comment."""
        for comment in comments:
            text, _, line = comment.body.rpartition("\n\n")
            match = _RECORD.fullmatch(line)
            if match and hmac.compare_digest(match[2], self._sign(kind.__name__, match[1], text)):
                content = zlib.decompress(base64.b64decode(match[1]))
                yield msgspec.msgpack.decode(content, type=kind), comment

    def digest(self, *parts: object) -> bytes:
        """Return a digest that nobody can compute without the key."""
        return bytes.fromhex(self._sign("digest", *parts))

    def make_receipt(self, stack: str, earlier: int) -> str:
        """Return the receipt that uses up a stack's approvals, after `earlier` other receipts."""
        return f"foretell / approval used ({self._sign('receipt', stack, earlier)[:16]})"

    def count_receipts(self, stack: str, receipts: Collection[str]) -> int:
        """Return how many of `receipts` are for this stack."""
        return next(n for n in count() if self.make_receipt(stack, n) not in receipts)

    def _sign(self, kind: str, *parts: object) -> str:
        subject = kind, self.repository.lower(), self.number, self.scope
        return digest_with_key("record1", self.key, subject, *parts)[-64:]


def measure_record(record: R) -> int:
    """Return the number of characters that a record adds to a comment."""
    return len(_encode(record)) + _MARKUP_LENGTH


def shrink_record(record: PlanRecord, limit: int) -> PlanRecord:
    """Return the record, if necessary without the single changes of the largest plans.

    Such a plan can still be applied. The result exceeds `limit` if that isn't enough.
    """
    plans = {name: plan for name, plan in record.stacks.items() if plan and plan.changes}
    names = sorted(plans, key=lambda name: -len(plans[name].changes))

    def shrink(number: int) -> PlanRecord:
        whole = {
            name: PlanDigests(plans[name].approval, plans[name].scope) for name in names[:number]
        }
        return msgspec.structs.replace(record, stacks={**record.stacks, **whole})

    counts = range(len(names))
    return shrink(bisect_left(counts, True, key=lambda n: measure_record(shrink(n)) <= limit))


def shrink_progress(record: ApplyRecord, limit: int) -> ApplyRecord:
    """Return the record, if necessary without the details of the largest failed applies."""
    failed = dict(record.failed_applies)
    for name in sorted(failed, key=lambda name: -len(failed[name].patterns)):
        if measure_record(record) <= limit:
            break
        failed[name] = msgspec.structs.replace(failed[name], patterns=(), error="")
        record = msgspec.structs.replace(record, failed_applies=dict(failed))
    return record


def _encode(record: R) -> str:
    return base64.b64encode(zlib.compress(msgspec.msgpack.encode(record), 9)).decode()
