"""On a server: fetch a pull request's repository, and limit what its own inventory can configure.

Anybody who can push a branch can write that inventory, so it gets no URL, secret or tool.
"""

from collections.abc import Collection
from dataclasses import asdict, replace

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import AgentTools
from foretell.errors import InvalidRequest
from foretell.model.context import Checkout, DispatchContext, Revisions, Side
from foretell.model.inventory import Deployment, RepositorySettings
from foretell.model.secret_reference import reject_secret_references
from foretell.system.checkout_provider import CheckoutProvider
from foretell.text.wording import join_names

_HINT = "To plan it on this server, add the deployment to the workspace's inventory"


async def fetch_checkout(
    checkout: Checkout, provider: CheckoutProvider, tools: AgentTools, plan_id: str
) -> Checkout:
    """Return the source with a `repository` on this machine. Raises AgentError."""
    if checkout.url is None:
        return checkout

    async def fetch() -> Checkout:
        url = tools.secrets.resolve(checkout.url)
        with mask_errors(url.secrets):
            for sha in (*(checkout.merges_into or ()), checkout.revision):
                directory = await provider.fetch(url.value, sha)
            return await provider.merge(replace(checkout, repository=str(directory)))

    return await tools.cache.get_or_create(repr(("fetch", plan_id, checkout)), fetch)


async def fetch_revisions(
    context: DispatchContext, provider: CheckoutProvider, tools: AgentTools
) -> DispatchContext:
    """Return the context with both revisions on this machine. Raises AgentError."""
    if context.revisions is None:
        return context
    base, head = [
        await fetch_checkout(checkout, provider, tools, context.plan_id)
        for checkout in context.revisions
    ]
    return replace(
        context,
        current=context.current and replace(context.current, checkout=base),
        proposed=context.proposed and replace(context.proposed, checkout=head),
        revisions=Revisions(base, head),
    )


def restrict_context(
    context: DispatchContext, keys: Collection[str], owner: Deployment
) -> DispatchContext:
    """Return the input that an agent may get from a repository's own inventory.

    `keys` are the agent's `repository_keys`, and `owner` is the workspace's deployment for the
    repository. Only that can allow sources and unmask names. Raises InvalidRequest if the agent has
    no such keys, or if its input has another key or a secret reference.
    """
    if not keys or owner.repository is None:
        raise InvalidRequest(f"a repository's own inventory can't use this agent. {_HINT}")
    current, proposed = (
        side and _restrict_side(side, keys, owner.repository)
        for side in (context.current, context.proposed)
    )
    compare = replace(
        owner.plan.compare,
        ignore=(*owner.plan.compare.ignore, *context.compare.ignore),
        checks=(*context.compare.checks, *owner.plan.compare.checks),
        mask_names=(*owner.plan.compare.mask_names, *context.compare.mask_names),
    )
    return replace(context, current=current, proposed=proposed, compare=compare)


def _restrict_side(side: Side, keys: Collection[str], settings: RepositorySettings) -> Side:
    if names := join_names(sorted(side.agent_config.keys() - keys)):
        raise InvalidRequest(f"a repository's own inventory can't set {names}. {_HINT}")
    try:
        reject_secret_references(asdict(replace(side, checkout=None)))
    except InvalidRequest:
        raise InvalidRequest(f"a repository's own inventory can't use secrets. {_HINT}") from None
    aliases = side.agent_config.get("repoAliases")
    urls = {
        "allowedSources": list(settings.allowed_sources),
        # Other commits of the repository are fetched from its first alias.
        "repoAliases": [settings.url, *(aliases if isinstance(aliases, list) else ())],
    }
    config = {key: value for key, value in urls.items() if key in keys}
    return replace(side, agent_config={**side.agent_config, **config})
