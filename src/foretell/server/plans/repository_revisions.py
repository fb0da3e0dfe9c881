"""On a server, choose the two commits that the plan of a repository compares.

The requested commit is...    Base          Head
the target branch's tip       its parent    the commit
behind the tip (a rollback)   the tip       the commit
ahead of the tip              the tip       the commit
diverged from the tip         the tip       the commit, merged into the tip
"""

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import AgentTools
from foretell.errors import InvalidRequest
from foretell.model.context import Checkout, Revisions, TargetBranch
from foretell.model.inventory import RepositorySettings
from foretell.model.plan import PlanRequest
from foretell.model.revision import is_commit_id, is_same_commit, require_commit
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.git.changes import find_merge_base, read_parents

_HISTORY_DEPTH = 1000
"""How many commits of each side are searched for a merge base that the forge didn't supply."""


async def find_revisions(
    request: PlanRequest,
    settings: RepositorySettings,
    branch: TargetBranch | None,
    *,
    provider: CheckoutProvider,
    tools: AgentTools,
) -> Revisions:
    """Return the base and the head. They have no local path until a worker fetches them.

    Args:
        branch: The pull request's target branch. Defaults to the repository's default branch.

    Raises:
        InvalidRequest: The commit is ambiguous, or has no base.
        AgentError: The git host is unreachable, or refuses the request.
    """
    webhook = request.webhook
    if webhook.pull_request_key and branch is None:
        raise InvalidRequest(
            f"cannot find the merge base with {webhook.base_branch}: give Foretell's "
            "credentials for GitHub read access to Contents, and comment `foretell plan`"
        )

    revision = require_commit(request)
    base_ref = f"refs/heads/{branch.name}" if branch else "HEAD"
    url = tools.secrets.resolve(settings.url)
    with mask_errors(url.secrets):
        tip = await provider.resolve_commit(url.value, base_ref)
        head = await provider.resolve_commit(url.value, revision)
    if is_commit_id(revision) and not is_same_commit(head, revision):
        raise InvalidRequest(
            f"a branch or tag is named like the commit {revision}: send its full id"
        )

    base = tip
    merges_into = None
    with mask_errors(url.secrets):
        if branch and request.github and is_same_commit(head, request.github.sha):
            # The forge has supplied the merge base of this commit.
            if branch.merge_base != tip:
                merges_into = branch.merge_base, tip
        elif head == tip:
            base = await _fetch_parent(provider, url.value, head)
        else:
            merge_base = await _fetch_merge_base(provider, url.value, tip, head)
            if merge_base not in (tip, head):
                merges_into = merge_base, tip

    return Revisions(
        Checkout(repository="", revision=base, url=settings.url),
        Checkout(repository="", revision=head, url=settings.url, merges_into=merges_into),
    )


async def _fetch_parent(provider: CheckoutProvider, url: str, commit: str) -> str:
    parents = await read_parents(await provider.fetch(url, commit), commit)
    if not parents:
        raise InvalidRequest("the repository has only one commit: plan a later one")
    return parents[0]


async def _fetch_merge_base(provider: CheckoutProvider, url: str, tip: str, head: str) -> str:
    await provider.fetch_history(url, tip, _HISTORY_DEPTH)
    clone = await provider.fetch_history(url, head, _HISTORY_DEPTH)

    merge_base = await find_merge_base(clone, tip, head)
    if not merge_base:
        raise InvalidRequest(
            "the commit shares no recent history with the target branch: rebase it"
        )
    return merge_base
