"""Decide which commit a version means, and record what a plan has compared it with.

A version's tag is only a name, such as `pr-456-abc123`. Git needn't know it, so a request can name
the commit in other fields. `choose_revision` reads those for every agent.
"""

import re
from typing import Final

from foretell.errors import InvalidRequest, Problem
from foretell.model.context import Version, make_version
from foretell.model.plan import CommitRef, JsonObject, PlanRequest

COMMIT_KEYS: Final = ("commit", "git/sha")
"""The keys in a version's metadata that name its commit."""
_PULL_REQUEST_KEYS: Final = ("pr", "github/pull-request")
_COMMIT: Final = re.compile(r"[0-9a-f]{4,64}")
_FULL_COMMIT: Final = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")
_NUMBER: Final = re.compile(r"[1-9][0-9]{0,8}")
_PINNED = re.compile(
    r"[0-9a-f]{7,64}|(?:[\w./-]{1,100}[-/]v|v)?\d+\.\d+\.\d[\w.+-]*|refs/tags/[\w./+-]+"
)


def choose_revision(
    version: Version, head: CommitRef | None, *, is_deployed: bool, is_tag_in_git: bool
) -> str:
    """Return the git revision that a version means, or "" if no field names one.

    `head` is the `github` of the request. `is_tag_in_git` means that the version's tag is a git tag
    or a full commit id. Such a version, for example a rollback, is planned as it is, and `head`
    only says where to report it. A pull request can't stand for a version that `is_deployed`,
    because it may have moved on.
    """
    if commits := _read_metadata(version.metadata, COMMIT_KEYS, _COMMIT):
        return max(commits.values(), key=len)
    if is_tag_in_git:
        return version.tag
    if is_deployed:
        return ""
    if head:
        return head.sha.lower()
    for number in _read_metadata(version.metadata, _PULL_REQUEST_KEYS, _NUMBER).values():
        return f"refs/pull/{number}/head"
    return ""


def require_commit(request: PlanRequest) -> str:
    """Return the commit or pull request ref that a request names, or raise InvalidRequest."""
    revision = choose_revision(
        make_version(request),
        request.github,
        is_deployed=False,
        is_tag_in_git=_FULL_COMMIT.fullmatch(request.tag) is not None,
    )
    if not revision:
        message = (
            "this deployment plans a commit of its repository, but the request names none. Set "
            "metadata.commit, metadata.pr or github.sha, or use a full commit id as the tag"
        )
        raise InvalidRequest(message, [Problem("body", "metadata.commit", message)])
    return revision


def reject_contradictions(metadata: JsonObject, head: CommitRef | None) -> None:
    """Raise InvalidRequest if a request names two different commits or pull requests."""
    commits = _read_metadata(metadata, COMMIT_KEYS, _COMMIT)
    numbers = _read_metadata(metadata, _PULL_REQUEST_KEYS, _NUMBER)
    if head:
        commits["github.sha"] = head.sha.lower()
    if head and head.pr_number:
        numbers["github.prNumber"] = str(head.pr_number)
    longest = max(commits.values(), key=len, default="")
    if not all(longest.startswith(commit) for commit in commits.values()):
        raise _make_contradiction("commits", commits)
    if len(set(numbers.values())) > 1:
        raise _make_contradiction("pull requests", numbers)


def is_commit_id(revision: str) -> bool:
    """Return whether a revision looks like a commit id, which may be abbreviated."""
    return _COMMIT.fullmatch(revision) is not None


def is_same_commit(left: str, right: str) -> bool:
    """Return whether two commit ids match. Either may be abbreviated, but not empty."""
    shorter, longer = sorted((left.lower(), right.lower()), key=len)
    return bool(shorter) and longer.startswith(shorter)


def _read_metadata(
    metadata: JsonObject, keys: tuple[str, ...], pattern: re.Pattern[str]
) -> dict[str, str]:
    """Return the values that match `pattern`, by field. Metadata is free text, so others don't."""
    values = {}
    for key in keys:
        value = str(metadata.get(key, "")).lower()
        if pattern.fullmatch(value):
            values[f"metadata.{key}"] = value
    return values


def _make_contradiction(noun: str, values: dict[str, str]) -> InvalidRequest:
    fields = ", ".join(f"{field} is {value}" for field, value in values.items())
    message = f"the request names different {noun}: {fields}. Send the same one in each field"
    return InvalidRequest(message, [Problem("body", next(iter(values)), message)])


def is_pinned(revision: str) -> bool:
    """Guess from its name whether a revision is a commit or a tag."""
    return bool(_PINNED.fullmatch(revision))
