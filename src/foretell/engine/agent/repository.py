"""On a server: fetch a pull request's repository, and limit what its own inventory can configure.

A workspace's inventory is trusted. But anybody who can push a branch can edit a repository's
`foretell.yaml`, so that inventory gets no URL, secret or tool.
"""

from collections.abc import Collection

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import AgentTools
from foretell.errors import InvalidRequest
from foretell.frozen import asdict, replace
from foretell.model.inputs.context import Checkout, Revisions, Side
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.hints import ListedPath
from foretell.model.inputs.inventory import Deployment, RepositorySettings
from foretell.model.inputs.secret_reference import reject_secret_references
from foretell.model.plan import JsonObject
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.tool_log import wait_for_git
from foretell.text.wording import join_names

_URL_KEYS = ("allowedSources", "repoAliases")
_HINT = "To plan it on this server, add the deployment to the workspace's inventory"


async def fetch_checkout(
    checkout: Checkout, provider: CheckoutProvider, tools: AgentTools, plan_id: str
) -> Checkout:
    """Fetch a remote checkout once per plan, and return it with a local path. Raises AgentError."""
    if checkout.url is None:
        return checkout

    async def fetch() -> Checkout:
        url = tools.secrets.resolve(checkout.url)
        with mask_errors(url.secrets):
            for sha in checkout.merges_into or ():
                await provider.fetch(url.value, sha)
            directory = await provider.fetch(url.value, checkout.revision)
            return await provider.planned.merge(replace(checkout, repository=str(directory)))

    with wait_for_git():
        return await tools.plan_cache.get_or_create(plan_id, repr(("fetch", checkout)), fetch)


async def fetch_revisions(
    context: DispatchContext, provider: CheckoutProvider, tools: AgentTools
) -> DispatchContext:
    """Return the context with both revisions on this machine. Raises AgentError."""
    if context.revisions is None:
        return context
    base = await fetch_checkout(context.revisions.base, provider, tools, context.plan_id)
    head = await fetch_checkout(context.revisions.head, provider, tools, context.plan_id)
    return replace(
        context,
        current=context.current and replace(context.current, checkout=base),
        proposed=context.proposed and replace(context.proposed, checkout=head),
        revisions=Revisions(base, head),
    )


def restrict_context(
    context: DispatchContext, allowed_keys: Collection[str], workspace_deployment: Deployment
) -> DispatchContext:
    """Validate an agent's input from a repository's inventory, and apply the workspace's settings.

    Args:
        allowed_keys: The agent's `repository_keys`.
        workspace_deployment: The workspace's entry for the repository.

    Raises:
        InvalidRequest: The agent allows no keys, or the input has another key or a secret.
    """
    settings = workspace_deployment.repository
    if not allowed_keys or settings is None:
        raise InvalidRequest(f"a repository's own inventory can't use this agent. {_HINT}")

    current = context.current and _restrict_side(context.current, allowed_keys, settings)
    proposed = context.proposed and _restrict_side(context.proposed, allowed_keys, settings)

    # The workspace's diff settings apply. The repository can only add to these three lists.
    trusted = workspace_deployment.plan.compare
    compare = replace(
        trusted,
        ignore=(*trusted.ignore, *context.compare.ignore),
        checks=(*context.compare.checks, *trusted.checks),  # the last entry for a check wins
        mask_names=(*trusted.mask_names, *context.compare.mask_names),
    )

    def restrict(path: ListedPath) -> ListedPath:
        return replace(path, config=_with_workspace_urls(path.config, _URL_KEYS, settings))

    hints = replace(
        context.hints,
        listed_as=context.hints.listed_as and restrict(context.hints.listed_as),
        cluster_peers=tuple(map(restrict, context.hints.cluster_peers)),
    )
    return replace(context, current=current, proposed=proposed, compare=compare, hints=hints)


def _restrict_side(side: Side, allowed_keys: Collection[str], settings: RepositorySettings) -> Side:
    """Validate the input for one revision, and give it the workspace's URLs."""
    if forbidden := join_names(sorted(side.agent_config.keys() - allowed_keys)):
        raise InvalidRequest(f"a repository's own inventory can't set {forbidden}. {_HINT}")
    try:
        # The checkout's URL comes from the workspace, and may be a secret reference.
        reject_secret_references(asdict(replace(side, checkout=None)))
    except InvalidRequest:
        raise InvalidRequest(f"a repository's own inventory can't use secrets. {_HINT}") from None

    config = _with_workspace_urls(side.agent_config, allowed_keys, settings)
    return replace(side, agent_config=config)


def _with_workspace_urls(
    agent_config: JsonObject, allowed_keys: Collection[str], settings: RepositorySettings
) -> JsonObject:
    config = dict(agent_config)
    if "allowedSources" in allowed_keys:
        config["allowedSources"] = list(settings.allowed_sources)
    if "repoAliases" in allowed_keys:
        # Other commits are fetched from the first alias, so that must be the trusted URL.
        aliases = config.get("repoAliases")
        config["repoAliases"] = [settings.url]
        if isinstance(aliases, list):
            config["repoAliases"] += aliases
    return config
