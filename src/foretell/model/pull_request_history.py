"""The commits, comments and reviews of a pull request."""

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum


@dataclass(frozen=True, slots=True)
class MergedPullRequest:
    """A merged pull request. `commit` is its last commit on the target branch."""

    number: int
    author: str
    head: str
    commit: str


@dataclass(frozen=True, slots=True)
class PullRequestCommit:
    """A commit of a pull request.

    `author` and `committer` are the accounts that the forge links to the commit's email addresses,
    or None if it finds none.
    """

    sha: str
    parents: tuple[str, ...]
    author: str | None
    committer: str | None
    authored_at: datetime


@dataclass(frozen=True, slots=True)
class PullRequestComment:
    """A comment of Foretell's account. `created_at` is the forge's time."""

    id: int
    author: str
    body: str
    created_at: datetime
    is_edited: bool


class Vote(StrEnum):
    """The reactions that decide about posted plans, or about an override."""

    APPROVE = "🚀"
    SKIP = "👎"


@dataclass(frozen=True, slots=True)
class CommentReaction:
    """A reaction to a comment. Unlike a comment, nobody can edit it."""

    comment_id: int
    author: str
    vote: Vote
    created_at: datetime


class ReviewState(StrEnum):
    """What a review says about a pull request."""

    APPROVED = "approved"
    CHANGES_REQUESTED = "changes-requested"
    DISMISSED = "dismissed"


@dataclass(frozen=True, slots=True)
class PullRequestReview:
    """A review of the head `commit`. It replaces the earlier reviews of its author."""

    author: str
    state: ReviewState
    commit: str
    submitted_at: datetime
