"""Check the Traefik Middlewares that Ingresses name in an annotation."""

from collections.abc import Iterable, Iterator

from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.links import CRD_PROVIDER, MIDDLEWARES_PATH, list_middlewares
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Severity
from foretell.prose import compose

_TRAEFIK_KINDS = (("traefik.io", "Middleware"), ("traefik.containo.us", "Middleware"))


def check_middlewares(cluster: Transition) -> Iterator[RawFinding]:
    """Find Ingresses whose annotation names a Traefik Middleware that doesn't exist.

        traefik.ingress.kubernetes.io/router.middlewares: auth@kubernetescrd

    The full name of `auth` in the namespace `edge` is `edge-auth@kubernetescrd`, so Traefik doesn't
    find it, and drops the Ingress's routes. Source: Traefik's docs, "Provider Namespace".
    """
    old_middlewares = _index_middlewares(cluster.base)
    middlewares = _index_middlewares(cluster.head)
    namespaces = {middleware.identity.namespace for middleware in middlewares.values()}
    if "" in namespaces or is_unresolved(list(middlewares)):
        return  # the full name of some Middleware is unknown

    known_prefixes = tuple(f"{namespace}-" for namespace in namespaces)
    sees_all_sources = not cluster.input.lacks_related_sources
    for ingress in cluster.head.list_kind(("networking.k8s.io", "Ingress")):
        old = cluster.base.objects.get(ingress.identity)
        for name in list_middlewares(ingress):
            was_missing = old and name in list_middlewares(old) and name not in old_middlewares
            if name in middlewares or was_missing or is_unresolved(name):
                continue

            removed = old_middlewares.get(name)
            full_name = _complete_middleware_name(name, middlewares)
            lacks_provider = not name.endswith(CRD_PROVIDER)
            if removed or lacks_provider or (sees_all_sources and full_name):
                severity = Severity.NOTE if cluster.input.has_render_problems else Severity.BREAKS
            elif sees_all_sources and name.startswith(known_prefixes):
                severity = Severity.NOTE
            else:
                continue  # another repository, or a skipped source, may have the Middleware

            message = compose(
                t"{ingress} uses the middleware `{name}`, which the manifests don't have"
            )
            if full_name:
                message += compose(t". Did you mean `{full_name}`?")
            yield ingress.report(
                severity, Check.MISSING_OBJECT, MIDDLEWARES_PATH, message, cause=removed
            )


def _complete_middleware_name(name: str, full_names: Iterable[str]) -> str | None:
    """Return the full name for a name that lacks its namespace or its provider.

    >>> _complete_middleware_name("auth", ["edge-auth@kubernetescrd"])
    'edge-auth@kubernetescrd'
    """
    with_provider = name.removesuffix(CRD_PROVIDER) + CRD_PROVIDER
    for full_name in full_names:
        if full_name == with_provider or full_name.endswith(f"-{with_provider}"):
            return full_name
    return None


def _index_middlewares(state: ClusterState) -> dict[str, ClusterObject]:
    """Return the Middlewares by their full name in Traefik."""
    return {
        f"{middleware.identity.namespace}-{middleware.identity.name}{CRD_PROVIDER}": middleware
        for middleware in state.list_kind(*_TRAEFIK_KINDS)
    }
