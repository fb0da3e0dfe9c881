"""Find the clusters that are registered in Argo CD, for an ApplicationSet's `clusters` generator.

Argo CD stores each cluster in a Secret with the label `argocd.argoproj.io/secret-type: cluster`.
Foretell reads those Secrets from the rendered manifests, and users can list clusters in its config.
An unreadable Secret, such as a SealedSecret, becomes a cluster without a `server`. It generates no
Application, and `generate.py` reports it.
"""

from base64 import b64decode
from collections.abc import Iterator, Mapping, Sequence

from foretell.errors import ForetellError
from foretell.frozen import replace
from foretell.kubernetes.argocd.application_sets.parameters import (
    Parameters,
    SetTemplates,
    matches_selector,
    to_dns_name,
)
from foretell.kubernetes.sources.argo_signs import LOCAL_CLUSTER
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import ApplicationSet, ArgoCluster, DeploySpec
from foretell.model.inputs.inventory import CLUSTER_LABEL
from foretell.text.nested import find_maps, get_map

_INVENTORY_NAMESPACE = "default"
"""The `namespace` of the clusters from Foretell's config, which have no Secret."""
_UNSET_NAMESPACE = "default"
"""The namespace of a manifest without one, which `kubectl apply -n` can put anywhere."""
_NAMESPACE_PARAMETERS = ("application.namespaces", "applicationsetcontroller.namespaces")
_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def read_clusters(secrets: Sequence[RenderedObject]) -> list[ArgoCluster]:
    """Return the cluster of each Secret. Its `config`, which has the credentials, isn't read."""
    return list(map(_read_cluster, secrets))


def _read_cluster(manifest: RenderedObject) -> ArgoCluster:
    """Read a cluster Secret. Compare `SecretToCluster` in util/db/cluster.go (Argo CD 3.5.13)."""
    secret = manifest.fields
    try:
        name, server, project = (_read_data(secret, key) for key in ("name", "server", "project"))
        labels = secret.get_map("metadata").get_str_map("labels")
        annotations = secret.get_map("metadata").get_str_map("annotations")
    except ForetellError, ValueError:  # a field has the wrong type, or isn't base64 text
        return _make_unreadable_cluster(manifest)

    is_sops_encrypted = any("ENC[" in text for text in (name, server, project, *labels.values()))
    if manifest.kind != "Secret" or not server or is_sops_encrypted:
        return _make_unreadable_cluster(manifest)

    annotations.pop(_LAST_APPLIED, None)  # a copy of the Secret, including its credentials
    return ArgoCluster(
        name,
        server,
        project=project,
        labels=labels,
        annotations=annotations,
        namespace=manifest.namespace,
        host=manifest.cluster,
    )


def _make_unreadable_cluster(secret: RenderedObject) -> ArgoCluster:
    """Return a cluster that isn't `is_readable`, named after its Secret for the report."""
    return ArgoCluster(secret.title, server="", namespace=secret.namespace, host=secret.cluster)


def _read_data(secret: Fields, key: str) -> str:
    encoded = secret.get_map("data").get_str(key)
    return secret.get_map("stringData").get_str(key) or b64decode(encoded, validate=True).decode()


def mark_confined_clusters(
    clusters: Sequence[ArgoCluster], objects: Sequence[RenderedObject]
) -> list[ArgoCluster]:
    """Set `is_confined` for the clusters whose Argo CD has such settings among `objects`."""
    confined = {(obj.cluster, obj.namespace) for obj in objects if _confines_argo_cd(obj)}
    return [
        replace(cluster, is_confined=(cluster.host, cluster.namespace) in confined)
        for cluster in clusters
    ]


def _confines_argo_cd(manifest: RenderedObject) -> bool:
    """Return whether these are Argo CD's settings, without "ApplicationSet in any namespace"."""
    if (manifest.group, manifest.kind) == ("argoproj.io", "ArgoCD"):
        # The operator accepts `sourceNamespaces`, a flag or an environment variable.
        return "namespaces" not in manifest.text.lower()
    if (manifest.kind, manifest.name) == ("ConfigMap", "argocd-cmd-params-cm"):
        return not any(map(get_map(manifest.value, "data").get, _NAMESPACE_PARAMETERS))
    return False


def add_clusters(
    spec: DeploySpec, clusters: Sequence[ArgoCluster], deployer: RenderedObject
) -> DeploySpec:
    """Attach the clusters to `spec`, if `deployer` is an ApplicationSet that uses them."""
    match spec.sources:
        case (ApplicationSet(uses_clusters=True) as source,):
            source = replace(source, clusters=select_clusters(clusters, deployer))
            return replace(spec, sources=(source,))
        case _:
            return spec


def select_clusters(
    clusters: Sequence[ArgoCluster], application_set: RenderedObject
) -> tuple[ArgoCluster, ...] | None:
    """Return the clusters of the Argo CD instance that manages this ApplicationSet.

    A repository may have several instances. A cluster's `host` and `namespace` locate its Secret.
    Clusters from Foretell's config belong to every instance.

    Returns:
        None if all Secrets belong to other instances, so that this one's clusters are unknown.
    """
    clusters = [
        cluster
        for cluster in clusters
        if cluster.is_from_inventory or cluster.host == application_set.cluster
    ]

    # If the ApplicationSet's namespace has cluster Secrets, assume that Argo CD runs there, and
    # that other namespaces belong to other instances. Otherwise, Argo CD may be in any of them.
    if any(cluster.namespace == application_set.namespace for cluster in clusters):
        namespaces = (application_set.namespace, _INVENTORY_NAMESPACE)
        clusters = [cluster for cluster in clusters if cluster.namespace in namespaces]

    visible = [cluster for cluster in clusters if _may_be_visible(cluster, application_set)]
    if clusters and not visible:
        return None

    # Reset the flag, or an edit of Argo CD's settings would affect its own ApplicationSets.
    last_by_name = {cluster.name: replace(cluster, is_confined=False) for cluster in visible}
    return tuple(last_by_name.values())


def _may_be_visible(cluster: ArgoCluster, application_set: RenderedObject) -> bool:
    if _UNSET_NAMESPACE in (cluster.namespace, application_set.namespace):
        return True
    return not cluster.is_confined or cluster.namespace == application_set.namespace


def has_cluster_generator(spec: Fields) -> bool:
    """Return whether an ApplicationSet has a `clusters` generator, at any depth."""
    # The skipped fields contain user data, in which a key `clusters` isn't a generator.
    generators = find_maps(spec.value.get("generators"), skipped_keys=("list", "git", "template"))
    return any(isinstance(generator.get("clusters"), dict) for generator in generators)


def generate_from_clusters(
    generator: Fields, templates: SetTemplates, clusters: Sequence[ArgoCluster]
) -> Iterator[Parameters]:
    """Yield the parameters of each selected cluster, without the generator's `values`.

    Mirrors `GenerateParams` in applicationset/generators/cluster.go (Argo CD 3.5.13).
    """
    selector = generator.get_map("selector")
    # Without a Secret, the cluster that Argo CD runs in has no labels, and matches no selector.
    is_local_listed = any(cluster.server == LOCAL_CLUSTER.server for cluster in clusters)
    selects_all = not selector.pick("matchLabels", "matchExpressions")
    if selects_all and not is_local_listed:
        yield _make_parameters(LOCAL_CLUSTER)

    for cluster in sorted(clusters, key=lambda cluster: cluster.name):
        labels = {**cluster.labels, CLUSTER_LABEL: "cluster"}
        if cluster.is_readable and matches_selector(selector, labels):
            metadata: dict[str, Mapping[str, str]] = {"labels": labels}
            if cluster.annotations:
                metadata["annotations"] = cluster.annotations
            yield templates.flatten_if_plain({**_make_parameters(cluster), "metadata": metadata})


def _make_parameters(cluster: ArgoCluster) -> Parameters:
    return {
        "name": cluster.name,
        "nameNormalized": to_dns_name(cluster.name),
        "server": cluster.server,
        "project": cluster.project,
    }
