"""Work out which objects may exist in a cluster although no manifest defines them.

For example, a CloudNativePG Cluster named `api` makes its operator create Service/api-rw, so a
reference to that Service isn't broken.

`may_be_generated`, `may_exist_elsewhere` and `may_get_more_keys` guess generously from names. Use
them only to drop a finding or lower its severity. The Secrets of ExternalSecrets and SealedSecrets
follow documented rules, so checks may also base a finding on those.

An unset namespace ("") may be any namespace.
"""

from collections.abc import Collection, Iterable

from foretell.kubernetes.findings.cluster import Address, ClusterObject
from foretell.kubernetes.findings.links import LINKING_KINDS
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.kubernetes.findings.transition import Transition
from foretell.text.nested import find_strings, get_field, get_map, get_maps

EXTERNAL_SECRET = ("external-secrets.io", "ExternalSecret")
SEALED_SECRET = ("bitnami.com", "SealedSecret")
_SECRET_GENERATOR_SUFFIXES = ("Secret", "Certificate", "OnePasswordItem")
"""Suffixes of kinds, such as ExternalSecret, whose purpose is to create a Secret."""
_DEPLOYING_KINDS = ("HelmRelease", "Kustomization", "Application")
_OBSERVING_KINDS = ("ServiceMonitor", "PodMonitor", "PrometheusRule")
_FILLING_ANNOTATIONS = ("generator", "replicate", "reflect", "inject", "service-account.name")
"""Words in the annotations that make a controller add keys to a ConfigMap or Secret."""


def may_be_generated(cluster: Transition, address: Address) -> bool:
    """Return whether an object that the new manifests lack is probably created in another way."""
    if address.name == "default" and address.kind in ("ServiceAccount", "AppProject"):
        return True

    for creator in cluster.head.objects.values():
        if address.namespace and creator.identity.namespace not in ("", address.namespace):
            continue

        if address.kind == "Secret" and _generates_secrets(creator):
            is_match = address.name in _list_secret_names(creator)
        else:
            is_match = cluster.is_changed(creator) and _may_replace(creator, address)
        if is_match:
            return True
    return False


def _may_replace(changed: ClusterObject, missing: Address) -> bool:
    """Return whether a changed object may be the missing one, or make an operator create it."""
    if changed.identity.kind == missing.kind:
        return is_unresolved(changed.identity.name)  # `${NAME}` may be the missing name
    return _has_creating_operator(changed) and _may_create(changed, [missing.name])


def may_exist_elsewhere(cluster: Transition, namespace: str, names: Collection[str]) -> bool:
    """Return whether an operator, or a chart or directory that wasn't rendered, may use a name.

    Args:
        names: Object names or label values. One match is enough.
    """
    if cluster.input.has_render_problems:
        return True

    for creator in cluster.head.objects.values():
        identity = creator.identity
        operates_here = _has_creating_operator(creator) and identity.namespace in ("", namespace)
        is_unrendered = (
            identity.kind in _DEPLOYING_KINDS
            and identity.key not in cluster.input.rendered_deployers
        )
        deploys_here = is_unrendered and (not namespace or namespace in find_strings(creator.value))
        if (operates_here or deploys_here) and _may_create(creator, names):
            return True
    return False


def may_get_more_keys(config: ClusterObject) -> bool:
    """Return whether a controller may add keys to this ConfigMap or Secret."""
    annotations = " ".join(map(str, get_map(config.value, "metadata", "annotations")))
    return any(word in annotations for word in _FILLING_ANNOTATIONS)


def _has_creating_operator(resource: ClusterObject) -> bool:
    """Return whether this is a custom resource whose operator may create arbitrary objects.

    That is assumed for every custom kind, except for monitors and the kinds in `links.py`.
    """
    group, kind = resource.identity.group_kind
    is_third_party = "." in group and not group.endswith(".k8s.io")
    return is_third_party and (group, kind) not in LINKING_KINDS and kind not in _OBSERVING_KINDS


def _may_create(creator: ClusterObject, names: Collection[str]) -> bool:
    """Return whether a name is in the creator's spec, or contains its name (`db-app` for `db`)."""
    texts = set(find_strings(creator.value.get("spec")))
    for name in names:
        is_derived = f"-{creator.identity.name}-" in f"-{name}-"
        if is_derived or name in texts:
            return True
    return False


# Generated Secrets


def map_secret_generators(objects: Iterable[ClusterObject]) -> dict[Address, ClusterObject]:
    """Map each generated Secret to the ExternalSecret or SealedSecret that owns it."""
    generators = {}
    for candidate in objects:
        if secret := find_owned_secret(candidate):
            generators[secret] = candidate
    return generators


def find_owned_secret(generator: ClusterObject) -> Address | None:
    """Return the Secret that is created and deleted with an ExternalSecret or SealedSecret.

    Return None for other kinds, and if a `creationPolicy` or an annotation may alter the ownership.
    Sources: External Secrets, "Lifecycle". The README of Sealed Secrets, "Usage".
    """
    target = get_map(generator.value, "spec", "target")
    if generator.identity.group_kind == EXTERNAL_SECRET:
        owns_secret = target.get("creationPolicy") in (None, "Owner")
    elif generator.identity.group_kind == SEALED_SECRET:
        owns_secret = "sealedsecrets.bitnami.com" not in str(generator.annotations)
    else:
        return None
    name = str(get_field(target, "name") or generator.identity.name)
    return Address("Secret", generator.identity.namespace, name) if owns_secret else None


def list_secret_keys(generator: ClusterObject) -> set[str] | None:
    """Return the keys that a SealedSecret or ExternalSecret may create, or None if unknown."""
    spec = get_map(generator.value, "spec")
    template = get_map(spec, "template") or get_map(spec, "target", "template")
    if spec.get("dataFrom") or template.get("templateFrom"):
        return None

    keys = {*get_map(spec, "encryptedData"), *get_map(template, "data")}
    keys |= {str(entry.get("secretKey")) for entry in get_maps(spec, "data")}
    return None if is_unresolved(list(keys)) else keys


def _generates_secrets(resource: ClusterObject) -> bool:
    group, kind = resource.identity.group_kind
    if kind in ("Ingress", "Gateway"):
        return any(str(key).startswith("cert-manager.io/") for key in resource.annotations)
    return bool(group) and kind.endswith(_SECRET_GENERATOR_SUFFIXES)


def _list_secret_names(generator: ClusterObject) -> Collection[str]:
    """Return the name of the generated Secret if it's known, or else every plausible name."""
    if (secret := find_owned_secret(generator)) and not is_unresolved(secret.name):
        return [secret.name]
    return {generator.identity.name, *find_strings(generator.value.get("spec"))}
