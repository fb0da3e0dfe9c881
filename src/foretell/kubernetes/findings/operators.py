"""Guess what operators create. A guess can only make a finding milder, and never adds one."""

from collections.abc import Collection, Iterator

from foretell.kubernetes.diff.identity import GroupKind
from foretell.kubernetes.findings.cluster import Address, ClusterObject, Transition
from foretell.kubernetes.findings.links import LINKING_KINDS
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.text.nested import find_strings, get_field, get_map, get_maps

_SECRET_MAKERS = ("Secret", "Certificate", "OnePasswordItem")
"""The ends of kinds such as ExternalSecret, whose purpose is to create a Secret."""
_DEPLOYING_KINDS = ("HelmRelease", "Kustomization", "Application")
_OBSERVING_KINDS = ("ServiceMonitor", "PodMonitor", "PrometheusRule")
_FILLING_ANNOTATIONS = ("generator", "replicate", "reflect", "inject", "service-account.name")
"""Words in the annotations that ask a controller to add keys to a ConfigMap or Secret."""
_ADD_ONS = ("gateway.", "snapshot.", "autoscaling.", "externaldns.")
_CHART_NAMES = {"coreos": "prometheus", "cnpg": "cloudnative", "bitnami": "sealed"}


def is_created_again(cluster: Transition, address: Address) -> bool:
    """Return whether Kubernetes or an operator creates an object that the change removes."""
    if (address.kind, address.name) in (("ServiceAccount", "default"), ("AppProject", "default")):
        return True
    for item in _list_nearby(cluster, address.namespace):
        if address.kind == "Secret" and _makes_secrets(item):
            if address.name in _list_secret_names(item):
                return True
        elif cluster.is_changed(item) and item.identity.kind == address.kind:
            if is_unresolved(item.identity.name):
                return True
        elif cluster.is_changed(item) and _is_operated(item) and _may_create(item, [address.name]):
            return True
    return False


def may_exist_elsewhere(cluster: Transition, namespace: str, names: Collection[str]) -> bool:
    """Return whether an operator or a source that isn't rendered may use one of these names."""
    if cluster.input.has_render_problems:
        return True
    for item in cluster.after.objects.values():
        identity = item.identity
        is_operated_here = _is_operated(item) and identity.namespace in ("", namespace)
        is_unrendered = (
            identity.kind in _DEPLOYING_KINDS
            and identity.title not in cluster.input.rendered_deployers
        )
        may_deploy_here = is_unrendered and (not namespace or namespace in find_strings(item.value))
        if (is_operated_here or may_deploy_here) and _may_create(item, names):
            return True
    return False


def is_deployer(item: ClusterObject) -> bool:
    """Return whether it's an object of Flux or Argo CD that says what to deploy."""
    group, kind = item.identity.group_kind
    return "fluxcd" in group or (group == "argoproj.io" and kind.startswith("Application"))


def needs_crd(kind: GroupKind) -> bool:
    """Return whether only a CRD describes a kind. Foretell reads those of its deployers itself."""
    group, name = kind
    is_built_in = "." not in group or (group.endswith(".k8s.io") and not group.startswith(_ADD_ONS))
    is_argo = group == "argoproj.io" and name.startswith("App")
    return not (is_built_in or is_argo or "fluxcd" in group)


def guess_chart_names(group: str) -> list[str]:
    """Return words that the chart with an API group's CRDs may have in its name."""
    words = [word for word in group.split(".")[:-1] if word not in ("k8s", "x-k8s")]
    return [_CHART_NAMES.get(word, word) for word in words]


def may_get_more_keys(item: ClusterObject) -> bool:
    """Return whether a controller may add keys to this ConfigMap or Secret."""
    annotations = " ".join(map(str, get_map(item.value, "metadata", "annotations")))
    return any(word in annotations for word in _FILLING_ANNOTATIONS)


def find_owned_secret(item: ClusterObject) -> Address | None:
    """Return the Secret that Kubernetes deletes together with this object.

    Sources: External Secrets, "Lifecycle". The README of Sealed Secrets, "Usage".
    """
    target = get_map(item.value, "spec", "target")
    match item.identity.group_kind:
        case ("external-secrets.io", "ExternalSecret"):
            creates_secret = target.get("creationPolicy") in (None, "Owner")
        case ("bitnami.com", "SealedSecret"):
            creates_secret = "sealedsecrets.bitnami.com" not in str(item.annotations)
        case _:
            return None
    name = str(get_field(target, "name") or item.identity.name)
    return Address("Secret", item.identity.namespace, name) if creates_secret else None


def list_secret_keys(item: ClusterObject) -> set[str]:
    """Return the keys that a SealedSecret or ExternalSecret may create, or none if unknown."""
    spec = get_map(item.value, "spec")
    template = get_map(spec, "template") or get_map(spec, "target", "template")
    keys = {*get_map(spec, "encryptedData"), *get_map(template, "data")}
    keys |= {str(entry.get("secretKey")) for entry in get_maps(spec, "data")}
    is_open = spec.get("dataFrom") or template.get("templateFrom") or is_unresolved(list(keys))
    return set() if is_open else keys


def _list_nearby(cluster: Transition, namespace: str) -> Iterator[ClusterObject]:
    for item in cluster.after.objects.values():
        if not namespace or item.identity.namespace in ("", namespace):
            yield item


def _makes_secrets(item: ClusterObject) -> bool:
    has_issuer = any(str(key).startswith("cert-manager.io/") for key in item.annotations)
    is_route = item.identity.kind in ("Ingress", "Gateway")
    return (is_route and has_issuer) or (
        bool(item.identity.group) and item.identity.kind.endswith(_SECRET_MAKERS)
    )


def _list_secret_names(item: ClusterObject) -> Collection[str]:
    if (secret := find_owned_secret(item)) and not is_unresolved(secret.name):
        return [secret.name]
    return {item.identity.name, *find_strings(item.value.get("spec"))}


def _is_operated(item: ClusterObject) -> bool:
    """Return whether it's a custom resource whose operator may create other objects."""
    group, kind = item.identity.group_kind
    is_custom = "." in group and not group.endswith(".k8s.io")
    return is_custom and (group, kind) not in LINKING_KINDS and kind not in _OBSERVING_KINDS


def _may_create(item: ClusterObject, names: Collection[str]) -> bool:
    """Return whether an object of one of these names may come from `item`.

    Its spec then has that name, or the name is derived from its own, as `db-app` is from `db`.
    """
    texts = set(find_strings(item.value.get("spec")))
    for name in names:
        is_derived = f"-{item.identity.name}-" in f"-{name}-"
        if is_derived or name in texts:
            return True
    return False
