"""Find the files that a config's `repoURL`, `revision` and `path` name."""

from functools import partial

from pydantic import BaseModel

from foretell.frozen import replace
from foretell.kubernetes.agent.sides import ConfiguredSide
from foretell.kubernetes.sources.config import DirectoryConfig
from foretell.model.diagnostic import Diagnostic
from foretell.model.digest import digest
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.revision import is_same_commit
from foretell.reasons import Reason
from foretell.system.checkout_provider import CheckoutProvider, CheckoutTree
from foretell.system.memory_cache import PlanCache
from foretell.system.tool_log import wait_for_git
from foretell.text.urls import Url, parse_url_or_path


async def find_checkout[C: BaseModel](
    side: ConfiguredSide[C],
    config: DirectoryConfig,
    checkouts: CheckoutProvider,
    cache: PlanCache,
) -> CheckoutTree:
    """Return the checkout with the config's path. The targets of a plan share checkouts."""
    raw = side.raw
    dispatch = side.context
    url = config.repo_url
    revision = config.revision
    if url and revision:
        find = partial(
            checkouts.find_version, config.path, url, revision, side=raw, context=dispatch
        )
        # The side's role is in the cache key, because it can change which commit is chosen.
        is_head = raw is dispatch.proposed
        role = (is_head, raw.is_merge_base)
        location_key = repr((url, raw.agent_config.get("revision"), raw.version, role))
    else:
        find = partial(
            checkouts.find,
            config.path,
            repo_url=url,
            revision=revision,
            checkout=raw.checkout,
            plan_id=dispatch.plan_id,
        )
        location_key = url or repr((config.path, raw.checkout))

    key = digest("checkout", location_key, revision)
    with wait_for_git():
        checkout = await cache.get_or_create(dispatch.plan_id, key, find)
    # A cached clone has the path of the first target that requested it.
    return replace(checkout, path=config.path) if url else checkout


def diagnose_revision[C: BaseModel](
    side: ConfiguredSide[C], config: DirectoryConfig, checkout: CheckoutTree
) -> list[Diagnostic]:
    """Warn if the config's revision keeps the planned change out of the rendered files."""
    dispatch = side.context
    notes = []
    if config.revision is None and side.raw.checkout is None and _changes_version(dispatch):
        detail = (
            f"both versions are rendered from {checkout.name} as it is now: to see "
            "what changes in the files, set repoURL and a revision such as {{ version.tag }}"
        )
        notes.append(Diagnostic(Reason.NOTE, detail))

    if side.raw is dispatch.proposed and _ignores_pull_request(config, checkout, dispatch):
        detail = (
            "the config follows the target branch, so the pull request's files aren't "
            "rendered. Set revision to {{ version.tag }}"
        )
        notes.append(Diagnostic(Reason.MISSING_SETTING, detail))
    return notes


def _ignores_pull_request(
    config: DirectoryConfig, checkout: CheckoutTree, dispatch: DispatchContext
) -> bool:
    """Return whether a plan of the pull request renders its target branch instead."""
    branch = dispatch.target_branch
    is_unrecorded = dispatch.current is not None and dispatch.current.is_merge_base
    if not (branch and (branch.plans_merge or is_unrecorded)):
        return False
    follows_branch = config.revision in (None, "HEAD", branch.name, f"refs/heads/{branch.name}")
    return follows_branch and is_same_commit(checkout.commit, branch.tip)


def _changes_version(dispatch: DispatchContext) -> bool:
    return len({side.version.tag for side in (dispatch.current, dispatch.proposed) if side}) > 1


def is_in_pull_request(config: DirectoryConfig, dispatch: DispatchContext) -> bool:
    """Return whether `repoURL` is the repository of the pull request."""
    url = parse_url_or_path(config.repo_url or "")
    github = dispatch.github
    name = f"{github.owner}/{github.repo}".lower() if github else None
    return isinstance(url, Url) and url.repository == name
