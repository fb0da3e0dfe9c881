"""Delete the temporary Applications that a crashed worker or a failed deletion left in Argo CD.

Each one is labeled as temporary, and annotated with its creation time and its *invocation*: the
run of the agent that created it.
"""

from collections.abc import Iterable, Set
from datetime import UTC, datetime, timedelta

from prometheus_client import Gauge

from foretell.kubernetes.argocd.application import PLAN_LABEL
from foretell.kubernetes.argocd.server.client import ArgoCD
from foretell.kubernetes.argocd.server.models import Application
from foretell.kubernetes.argocd.server.temporary_application import (
    CREATED_AT_ANNOTATION,
    INVOCATION_ANNOTATION,
    delete_temporary_app,
)
from foretell.model.invocation import Leftovers
from foretell.model.plan import InvocationId
from foretell.system.quiet import get_log

LEFTOVERS = Gauge(
    "foretell_argocd_leftovers", "Temporary Applications that could not be deleted", ["server"]
)
_SELECTOR = f"{PLAN_LABEL}=true"


async def sweep_server(
    client: ArgoCD,
    url: str,
    *,
    older_than: timedelta,
    running_ids: frozenset[InvocationId],
    now: datetime,
) -> Leftovers:
    """Delete the temporary Applications that are older than `older_than`.

    Keeps Applications that belong to a running invocation. If a finalizer blocks a deletion, the
    next sweep tries again.
    """
    orphans = [
        application
        for application in await client.list_applications(selector=_SELECTOR)
        if _is_orphaned(application, older_than, running_ids, now)
    ]
    for application in orphans:
        namespace = application.metadata.namespace
        await delete_temporary_app(client, application.name, application.spec.project, namespace)

    # Argo CD accepts a deletion even if a finalizer blocks it, so list the Applications again.
    still_listed = await client.list_applications(selector=_SELECTOR) if orphans else []
    stuck = _get_names(still_listed) & _get_names(orphans)
    removed_count = len(orphans) - len(stuck)

    LEFTOVERS.labels(server=url).set(len(stuck))
    if orphans:
        get_log().info("argocd.swept", server=url, removed=removed_count)
    for name in sorted(stuck):
        get_log().warning("argocd.leftover", server=url, application=name)
    return Leftovers(removed_count, tuple(sorted(stuck)))


def _is_orphaned(
    application: Application,
    older_than: timedelta,
    running_ids: Set[InvocationId],
    now: datetime,
) -> bool:
    """Return whether a finished invocation left this Application behind.

    The caller lists Applications by `PLAN_LABEL`. The label is checked here too, in case the server
    ignores the label selector.
    """
    metadata = application.metadata
    age = _compute_age(application, now)
    return (
        metadata.labels.get(PLAN_LABEL) == "true"
        and metadata.annotations.get(INVOCATION_ANNOTATION, "") not in running_ids
        and age is not None
        and age > older_than
    )


def _compute_age(application: Application, now: datetime) -> timedelta | None:
    """Return the age from our annotation or the server's timestamp, or None if both are missing."""
    metadata = application.metadata
    try:
        created_at = datetime.fromisoformat(metadata.annotations.get(CREATED_AT_ANNOTATION, ""))
    except ValueError:
        timestamp = metadata.creation_timestamp
        return None if timestamp is None else now - timestamp
    return now - (created_at if created_at.tzinfo else created_at.replace(tzinfo=UTC))


def _get_names(applications: Iterable[Application]) -> set[str]:
    return {application.name for application in applications}
