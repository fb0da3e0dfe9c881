"""Determine which git commit to plan for a version.

A version's tag is only a name, and may not exist in git. So a request can name its commit in other
fields, which `choose_revision` reads in the same way for Helm, Argo CD and Terraform:

    {"tag": "pr-456-abc123", "metadata": {"commit": "abc123"}}    ->  abc123
    {"tag": "pr-456-abc123", "metadata": {"pr": "456"}}           ->  refs/pull/456/head
"""

import re
from typing import Any, Final

from foretell.errors import InvalidRequest, Problem
from foretell.frozen import replace
from foretell.model.inputs.context import Side, TargetBranch, Version, make_version
from foretell.model.plan import CommitRef, JsonObject, PlanRequest
from foretell.text.nested import map_strings

COMMIT_KEYS: Final = ("commit", "git/sha")
"""The keys in a version's metadata that name its commit."""
_PULL_REQUEST_KEYS: Final = ("pr", "github/pull-request")
_COMMIT: Final = re.compile(r"[0-9a-f]{4,64}")  # from git's shortest abbreviation to a full SHA-256
_FULL_COMMIT: Final = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")  # SHA-1 or SHA-256
_PR_NUMBER: Final = re.compile(r"[1-9][0-9]{0,8}")
_PINNED: Final = re.compile(
    r"""
      [0-9a-f]{7,64}                                    # a commit id
    | (?:[\w./-]{1,100}[-/]v|v)? \d+\.\d+\.\d [\w.+-]*  # 1.2.3, v1.2.3-rc.1, charts/web-v1.2.3
    | refs/tags/[\w./+-]+
    """,
    re.VERBOSE,
)


def choose_revision(
    version: Version, github: CommitRef | None, *, is_deployed: bool, is_tag_in_git: bool
) -> str:
    """Return the git revision for a version, or "" if no field names one.

    The first of these wins: a commit in the metadata, the tag, `github`, a pull request's number.

    Args:
        head: The commit that the plan is reported on (`PlanRequest.github`).
        is_deployed: True for the version that is running, and False for the proposed one.
        is_tag_in_git: Whether the version's tag is a git tag or a full commit id.
    """
    if commits := _read_metadata(version.metadata, COMMIT_KEYS, _COMMIT):
        return max(commits.values(), key=len)  # the least abbreviated id

    # A rollback to `v1.4.0` must plan that tag, even though its report is posted on `github`.
    if is_tag_in_git:
        return version.tag

    # A pull request can't identify a deployed version, because it may have newer commits by now.
    if is_deployed:
        return ""

    if github:
        return github.sha.lower()
    numbers = list(_read_metadata(version.metadata, _PULL_REQUEST_KEYS, _PR_NUMBER).values())
    return f"refs/pull/{numbers[0]}/head" if numbers else ""


def is_plain_commit(side: Side, github: CommitRef) -> bool:
    """Return whether a side proposes the pull request's head and nothing else, as the webhook does.

    Only for such a version does `make_merge_base_side` find an exact counterpart.
    """
    version = side.version
    other_keys = version.metadata.keys() - {*COMMIT_KEYS, *_PULL_REQUEST_KEYS}
    has_only_git_metadata = all(key.startswith(("git/", "github/")) for key in other_keys)
    has_overrides = bool(version.config or side.request_config)
    return version.tag == github.sha and has_only_git_metadata and not has_overrides


def selects_revision(template: object, side: Side) -> bool:
    """Return whether the request, and not the inventory, chooses a config's revision.

    It can do so with any field, as in `{{ version.metadata.branch }}`.
    """
    text = str(template)
    return "revision" in side.request_config or ("{" in text and "version" in text)


def make_merge_base_side(proposed: Side, branch: TargetBranch, github: CommitRef) -> Side:
    """Return the side that renders a pull request's merge base in place of its head."""
    sha = branch.merge_base

    def replace_head(fields: JsonObject) -> dict[str, Any]:
        return dict(map_strings(fields, lambda text: sha if text == github.sha else text))

    metadata = replace_head(proposed.version.metadata) | {"git/sha": sha, "git/branch": branch.name}
    metadata |= {key: sha for key in COMMIT_KEYS if key in metadata}
    # Drop the number, or a template such as `refs/pull/NUMBER/head` selects the head on both sides.
    for key in _PULL_REQUEST_KEYS:
        metadata.pop(key, None)

    version = Version(sha, config=replace_head(proposed.version.config), metadata=metadata)
    # The request's overrides, such as Helm values, are a part of the change.
    return replace(proposed, version=version, request_config={}, is_merge_base=True)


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


def reject_contradictions(metadata: JsonObject, github: CommitRef | None) -> None:
    """Raise InvalidRequest if a request names two different commits or pull requests."""
    commits = _read_metadata(metadata, COMMIT_KEYS, _COMMIT)
    numbers = _read_metadata(metadata, _PULL_REQUEST_KEYS, _PR_NUMBER)
    if github:
        commits["github.sha"] = github.sha.lower()
    if github and github.pr_number:
        numbers["github.prNumber"] = str(github.pr_number)

    # Commit ids may be abbreviated, so `abc1` agrees with `abc123`.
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


def is_pinned(revision: str) -> bool:
    """Guess from its name whether a revision is a commit or a tag, as opposed to a branch.

    >>> is_pinned("v1.2.3"), is_pinned("release-1.2.3"), is_pinned("main")
    (True, False, False)
    """
    return bool(_PINNED.fullmatch(revision))


def _read_metadata(
    metadata: JsonObject, keys: tuple[str, ...], pattern: re.Pattern[str]
) -> dict[str, str]:
    """Return the valid values by field path, such as `{"metadata.commit": "abc123"}`.

    Metadata is free text, so a value that doesn't match `pattern` is ignored, and isn't an error.
    """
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
