"""Helpers for the `pull_request` step: requests to GitHub, and the configured filters.

If GitHub refuses a request, a person is treated as unauthorized, and changed files as unknown.
"""

import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import timedelta

import structlog

from foretell.engine.plans.repository_deployments import RepositoryDeployments
from foretell.engine.store.interface import Store
from foretell.engine.store.pull_requests import Forge, PullRequestState, Reaction
from foretell.engine.store.reports import Reporter
from foretell.errors import Forbidden, ForetellError
from foretell.model.context import TargetBranch
from foretell.model.plan import DeploymentId, Plan, PlanRequest, WorkspaceId
from foretell.model.pull_request import Forks, PlanComment, PullRequest, PullRequestFilters
from foretell.system.clock import Clock
from foretell.text.patterns import has_match

SubmitPlan = Callable[[WorkspaceId, DeploymentId, PlanRequest, str], Awaitable[Plan]]
"""Calls `engine.steps.submit`. It's passed in, because steps don't import each other.

The last argument is the idempotency key.
"""
_log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class PullRequestServices:
    """The services and settings of the step.

    Without `forge`, events that require a request to GitHub start no plans. `retention` is how long
    plans are kept after their pull request is closed unmerged or has a new head. Planning waits
    until there has been no push for `debounce_delay`, but at most `max_debounce_delay` after the
    first push.
    """

    store: Store
    forge: Forge | None
    repositories: RepositoryDeployments
    clock: Clock
    submit_plan: SubmitPlan
    filters: PullRequestFilters
    reporters: Sequence[Reporter] = ()
    retention: timedelta = timedelta(hours=1)
    debounce_delay: timedelta = timedelta(seconds=2)
    max_debounce_delay: timedelta = timedelta(seconds=10)


async def has_write_access(
    services: PullRequestServices, owner: str, repo: str, login: str
) -> bool:
    """Return whether a person may push to the repository. False if GitHub refuses the request."""
    if services.forge is None:
        return False
    try:
        return await services.forge.has_write_access(owner, repo, login)
    except Forbidden as error:
        _log.warning("forge.forbidden", error=error.message)
        return False


async def fetch_pull_request(
    services: PullRequestServices, owner: str, repo: str, number: int
) -> PullRequest | None:
    """Return the current state of a pull request, or None if GitHub refuses the request."""
    if services.forge is None:
        return None
    try:
        return await services.forge.get_pull_request(owner, repo, number)
    except Forbidden as error:
        _log.warning("forge.forbidden", error=error.message)
        return None


async def fetch_changed_files(
    services: PullRequestServices, pull_request: PullRequest
) -> frozenset[str] | None:
    """Return the paths that merging a pull request may change, or None if they're unknown."""
    if services.forge is None:
        return None
    try:
        return await _list_merged_files(services.forge, pull_request)
    except Forbidden as error:
        _log.warning("forge.forbidden", error=error.message)
        return None


async def _list_merged_files(forge: Forge, pull: PullRequest) -> frozenset[str] | None:
    if pull.is_merge_group:
        return await forge.list_files_since(pull.owner, pull.repo, pull.base, pull.sha)

    # GitHub lists the files of the newest head. Those must not make an older commit pass.
    files = await forge.list_changed_files(pull.owner, pull.repo, pull.number)
    newest = await forge.get_pull_request(pull.owner, pull.repo, pull.number)
    if files is None or newest is None or (newest.sha, newest.base) != (pull.sha, pull.base):
        return None

    branch = await forge.compare_with_branch(pull.owner, pull.repo, pull.base, pull.sha)
    if branch and branch.tip == branch.merge_base:
        return files

    # If the target branch has moved one of the files, the merge edits it at its new path.
    upstream = await forge.list_files_since(pull.owner, pull.repo, pull.sha, pull.base)
    if upstream is None:
        return None
    return files if files.isdisjoint(upstream) else files | upstream


async def fetch_target_branch(
    services: PullRequestServices, pull_request: PullRequest
) -> TargetBranch | None:
    """Compare a pull request with its target branch. None if GitHub refuses the request."""
    if services.forge is None:
        return None
    try:
        return await services.forge.compare_with_branch(
            pull_request.owner, pull_request.repo, pull_request.base, pull_request.sha
        )
    except Forbidden as error:
        _log.warning("forge.forbidden", error=error.message)
        return None


async def add_reaction(
    services: PullRequestServices, comment: PlanComment, reaction: Reaction
) -> None:
    """Add a reaction to a comment. A failure is only logged."""
    if services.forge is None:
        return
    try:
        await services.forge.add_reaction(comment.owner, comment.repo, comment.comment_id, reaction)
    except ForetellError as error:
        _log.warning("comment.unanswered", comment=comment.comment_id, error=error.message)


def passes_fork_filter(filters: PullRequestFilters, state: PullRequestState) -> bool:
    """Return whether the `forks` setting allows a plan. It affects only pull requests from forks.

    With `Forks.ON_REQUEST`, somebody with write access must have asked to plan the head commit.
    """
    pull_request = state.pull_request
    match filters.forks:
        case Forks.OFF:
            return not pull_request.is_fork
        case Forks.ON_REQUEST:
            return not pull_request.is_fork or state.requested_sha == pull_request.sha
        case Forks.ON:
            return True


def is_trigger_label(filters: PullRequestFilters, label: str) -> bool:
    """Return whether this label is configured to trigger plans. GitHub's labels ignore case."""
    return label.lower() in {name.lower() for name in filters.labels}


def matches_any_file(patterns: Iterable[str], files: Iterable[str]) -> bool:
    """Return whether one of the files matches one of the patterns."""
    expressions = [_translate_glob(pattern) for pattern in patterns]
    return any(has_match(file, expression) for file in files for expression in expressions)


_GLOB_PARTS = re.compile(r"\*\*/|\*\*|\*|\?|[^*?]+")
_GLOB_REGEXES = {"**/": "(?:[^/]+/)*", "**": ".*", "*": "[^/]*", "?": "[^/]"}


def _translate_glob(pattern: str) -> str:
    """Return the regular expression of a path pattern.

    A pattern without "/" matches names in any directory. A trailing "/" matches a whole directory.
    """
    root_pattern = pattern.removeprefix("/") if "/" in pattern else f"**/{pattern}"
    file_pattern = f"{root_pattern}**" if root_pattern.endswith("/") else root_pattern
    parts = _GLOB_PARTS.findall(file_pattern)
    expression = "".join(_GLOB_REGEXES.get(part) or re.escape(part) for part in parts)
    return f"(?s)^{expression}$"
