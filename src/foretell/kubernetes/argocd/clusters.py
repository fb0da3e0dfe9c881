"""The clusters of an Argo CD (its docs, "Declarative Setup" and "Cluster Generator")."""

from base64 import b64decode
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from foretell.errors import ForetellError
from foretell.kubernetes.argocd.parameters import (
    Parameters,
    SetTemplates,
    matches_selector,
    to_dns_name,
)
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import ApplicationSet, ArgoCluster, DeploySpec
from foretell.model.inventory import CLUSTER_LABEL
from foretell.text.nested import find_maps

LOCAL_CLUSTER = ArgoCluster("in-cluster", "https://kubernetes.default.svc")
_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def may_define_cluster(item: RenderedObject) -> bool:
    """Return whether the object may be a cluster Secret, or may make a controller create one."""
    return item.kind.endswith("Secret") and f"{CLUSTER_LABEL}: cluster\n" in item.text


def may_use_clusters(item: RenderedObject) -> bool:
    """Return whether the object may be an ApplicationSet with a `clusters` generator."""
    return item.kind == "ApplicationSet" and " clusters:" in item.text


def read_clusters(secrets: Sequence[RenderedObject]) -> list[ArgoCluster]:
    """Return the cluster of each Secret. Its `config`, which has the credentials, isn't read."""
    return list(map(_read_cluster, secrets))


def _read_cluster(item: RenderedObject) -> ArgoCluster:
    secret = item.fields
    with suppress(ForetellError, ValueError):
        name, server, project = (_read_data(secret, key) for key in ("name", "server", "project"))
        labels, annotations = map(secret.get_map("metadata").get_str_map, ("labels", "annotations"))
        annotations.pop(_LAST_APPLIED, None)  # it has the credentials
        is_encrypted = any("ENC[" in text for text in (name, server, project, *labels.values()))
        if item.kind == "Secret" and server and not is_encrypted:
            return ArgoCluster(
                name, server, project, labels, annotations, item.namespace, item.cluster
            )
    return ArgoCluster(item.title, "", namespace=item.namespace, host=item.cluster)


def _read_data(secret: Fields, key: str) -> str:
    encoded = secret.get_map("data").get_str(key)
    return secret.get_map("stringData").get_str(key) or b64decode(encoded, validate=True).decode()


def add_clusters(
    spec: DeploySpec, clusters: Sequence[ArgoCluster], deployer: RenderedObject
) -> DeploySpec:
    """Return the spec with its clusters, if it's that of an ApplicationSet that uses them."""
    match spec.sources:
        case (ApplicationSet(uses_clusters=True) as source,):
            source = replace(source, clusters=select_clusters(clusters, deployer))
            return replace(spec, sources=(source,))
        case _:
            return spec


def select_clusters(
    clusters: Sequence[ArgoCluster], application_set: RenderedObject
) -> tuple[ArgoCluster, ...]:
    """Return the clusters of the Argo CD that has this ApplicationSet."""
    clusters = [cluster for cluster in clusters if cluster.host in (None, application_set.cluster)]
    # An ApplicationSet doesn't have to be in Argo CD's namespace. If it is, other ones don't count.
    if any(cluster.namespace == application_set.namespace for cluster in clusters):
        namespaces = (application_set.namespace, "default")
        clusters = [cluster for cluster in clusters if cluster.namespace in namespaces]
    return tuple({cluster.name: cluster for cluster in clusters}.values())


def has_cluster_generator(spec: Fields) -> bool:
    """Return whether an ApplicationSet has a `clusters` generator, at any depth."""
    generators = find_maps(spec.value.get("generators"), ("list", "git", "template"))
    return any(isinstance(generator.get("clusters"), dict) for generator in generators)


def generate_from_clusters(
    generator: Fields, templates: SetTemplates, clusters: Sequence[ArgoCluster]
) -> Iterator[Parameters]:
    """Yield the parameters of each selected cluster, without the generator's `values`."""
    selector = generator.get_map("selector")
    # Without a Secret, the cluster that Argo CD runs in has no labels, and matches no selector.
    is_local_listed = any(cluster.server == LOCAL_CLUSTER.server for cluster in clusters)
    if not (is_local_listed or selector.pick("matchLabels", "matchExpressions")):
        yield _describe(LOCAL_CLUSTER)
    for cluster in sorted(clusters, key=lambda cluster: cluster.name):
        labels = {**cluster.labels, CLUSTER_LABEL: "cluster"}
        if cluster.server and matches_selector(selector, labels):
            metadata = Fields({"labels": labels, "annotations": cluster.annotations})
            yield templates.arrange(
                {**_describe(cluster), "metadata": metadata.pick("labels", "annotations")}
            )


def _describe(cluster: ArgoCluster) -> Parameters:
    return {
        "name": cluster.name,
        "nameNormalized": to_dns_name(cluster.name),
        "server": cluster.server,
        "project": cluster.project,
    }
