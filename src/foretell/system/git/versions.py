"""Find the commit and the files of a version, for the agents that read a git repository."""

from dataclasses import dataclass
from pathlib import Path

from foretell.errors import AgentRejected
from foretell.model.context import DispatchContext, Side
from foretell.model.revision import choose_revision, is_commit_id
from foretell.system.git.checkouts import FULL_SHA, Checkouts
from foretell.system.git.merge import MergeFailed
from foretell.text.urls import UrlOrPath


@dataclass(frozen=True, slots=True)
class VersionFiles:
    """A read-only directory with the files of `commit`.

    If `merged_into` is set, the directory has the result of merging `commit` into that commit.
    """

    root: Path
    commit: str = ""
    merged_into: str = ""


def asks_for_version(template: object, revision: str | None, side: Side) -> bool:
    """Return whether a config's `revision`, rendered from `template`, stands for the version.

    Equal text isn't enough. If the inventory pins `main`, a request with the tag `main` must not
    be able to choose another commit. A local plan has no request, so its tag is taken as it is.
    """
    is_from_version = "version.tag" in str(template) or "version[" in str(template)
    return is_from_version and revision == side.version.tag and side.checkout is None


async def find_version_revision(
    checkouts: Checkouts, repository: UrlOrPath, side: Side, context: DispatchContext
) -> str:
    """Return the revision to use in place of a side's tag. Raises as `Checkouts.resolve` does."""
    tag = side.version.tag
    is_commit = FULL_SHA.fullmatch(tag) is not None
    is_in_git = is_commit or await checkouts.has_tag(repository, tag, context.plan_id)
    revision = choose_revision(
        side.version,
        context.head,
        is_deployed=side is not context.proposed,
        is_tag_in_git=is_in_git,
    )
    is_abbreviated = is_commit_id(revision) and not FULL_SHA.fullmatch(revision)
    if not is_abbreviated or (is_in_git and revision == tag):
        return revision or tag
    # Git prefers a branch or a tag of that name, which anybody with write access can push.
    sha = await checkouts.resolve(repository, revision, context.plan_id)
    if not sha.startswith(revision):
        raise AgentRejected(
            f"a branch or tag is named like the commit {revision}: send its full id"
        )
    return sha


async def check_out_version(
    checkouts: Checkouts, repository: UrlOrPath, sha: str, side: Side, context: DispatchContext
) -> VersionFiles:
    """Return the files to plan for a side whose commit is `sha`. Raises AgentError.

    For the webhook, a pull request's head stands for its merge into the target branch. If the
    other side is the merge base, it moves to the tip of that branch too, so that only the pull
    request's changes are left. After a conflict, both sides stay as they are.
    """
    branch, head = context.target_branch, context.head
    if branch and head and branch.plans_merge:
        is_head = side is context.proposed and sha == head.sha
        is_merge_base = side.is_merge_base and sha == side.version.tag
        if (is_head or is_merge_base) and (merge := await _merge(checkouts, repository, context)):
            if is_head:
                return merge
            sha = merge.merged_into
    return VersionFiles(await checkouts.check_out(repository, sha), sha)


async def _merge(
    checkouts: Checkouts, repository: UrlOrPath, context: DispatchContext
) -> VersionFiles | None:
    """Return the merge of the pull request. None if it's up to date, or has a conflict."""
    branch, head = context.target_branch, context.head
    assert branch
    assert head
    tip = branch.tip
    if not tip:
        tip = await checkouts.resolve(repository, f"refs/heads/{branch.name}", context.plan_id)
    if tip == branch.merge_base:
        return None
    try:
        root = await checkouts.check_out_merge(repository, branch.merge_base, tip, head.sha)
    except MergeFailed:
        return None
    return VersionFiles(root, head.sha, tip)
