"""List the references from one object to others.

Sources: the API references of Kubernetes 1.34, Gateway API 1.3, Flux 2.6, Argo CD 3.1,
cert-manager, External Secrets, KEDA, MetalLB and Traefik.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from foretell.kubernetes.diff.identity import GroupKind, KubeObject
from foretell.kubernetes.findings.cluster import Address, ClusterObject
from foretell.kubernetes.findings.pods import POD_PATHS, list_containers
from foretell.text.nested import FieldPath, find_by_pointer, get_at, get_map, get_maps


@dataclass(frozen=True, slots=True)
class Link:
    """A reference at `path`. `part` is the key, port or listener that it needs, or "".

    Without `is_required`, the object works even if the target is missing. With `is_implied`, the
    part may be a leftover, so only its removal counts.
    """

    path: FieldPath
    target: Address
    part: str = ""
    verb: str = "uses"
    is_required: bool = True
    is_implied: bool = False


class _Field(NamedTuple):
    """The maps at `pointer` name an object of `kind`, unless they have a `kind` of their own.

    `name` is the key of that name. `parts` are pointers in the map to keys, ports or listeners.
    """

    pointer: str
    kind: str
    name: str = "name"
    parts: Sequence[str] = ()
    verb: str = "uses"


PULLS = "pulls images with"
MIDDLEWARES = ("metadata", "annotations", "traefik.ingress.kubernetes.io/router.middlewares")
CRD_PROVIDER = "@kubernetescrd"
_ITEMS = ("/items/*/key",)
_POD_FIELDS = (
    _Field("/spec", "ServiceAccount", "serviceAccountName", verb="runs as"),
    _Field("/spec", "ServiceAccount", "serviceAccount", verb="runs as"),
    _Field("/spec", "PriorityClass", "priorityClassName"),
    _Field("/spec", "RuntimeClass", "runtimeClassName"),
    _Field("/spec/imagePullSecrets/*", "Secret", verb=PULLS),
    _Field("/spec/volumes/*/persistentVolumeClaim", "PersistentVolumeClaim", "claimName"),
    _Field("/spec/volumes/*/configMap", "ConfigMap", parts=_ITEMS, verb="mounts"),
    _Field("/spec/volumes/*/secret", "Secret", "secretName", _ITEMS, "mounts"),
    _Field("/spec/volumes/*/projected/sources/*/configMap", "ConfigMap", "name", _ITEMS, "mounts"),
    _Field("/spec/volumes/*/projected/sources/*/secret", "Secret", "name", _ITEMS, "mounts"),
    *(
        _Field(f"/spec/{containers}/*/{pointer}", kind, parts=("/key",), verb="reads")
        for containers in ("containers", "initContainers")
        for pointer, kind in (
            ("envFrom/*/configMapRef", "ConfigMap"),
            ("envFrom/*/secretRef", "Secret"),
            ("env/*/valueFrom/configMapKeyRef", "ConfigMap"),
            ("env/*/valueFrom/secretKeyRef", "Secret"),
        )
    ),
)
_PORTS = ("/port", "/port/number", "/port/name")
_BINDING = (_Field("/roleRef", "Role", verb="grants"),)
_WEBHOOKS = (_Field("/webhooks/*/clientConfig/service", "Service", parts=_PORTS, verb="calls"),)
_ROUTE = (
    _Field("/spec/rules/*/backendRefs/*", "Service", parts=_PORTS, verb="routes to"),
    _Field("/spec/parentRefs/*", "Gateway", parts=("/sectionName",), verb="attaches to"),
)
_FLUX_SOURCE = (_Field("/spec/secretRef", "Secret"),)
_FIELDS: Mapping[GroupKind, Sequence[_Field]] = {
    ("apps", "StatefulSet"): (
        _Field("/spec", "Service", "serviceName", verb="gets its DNS names from"),
        _Field("/spec/volumeClaimTemplates/*/spec", "StorageClass", "storageClassName"),
    ),
    ("", "PersistentVolumeClaim"): (
        _Field("/spec", "StorageClass", "storageClassName"),
        _Field("/spec", "PersistentVolume", "volumeName"),
    ),
    ("", "Service"): tuple(
        _Field("/metadata/annotations", "IPAddressPool", f"{prefix}/address-pool")
        for prefix in ("metallb.io", "metallb.universe.tf")
    ),
    ("", "ServiceAccount"): (_Field("/imagePullSecrets/*", "Secret", verb=PULLS),),
    ("networking.k8s.io", "Ingress"): (
        _Field(
            "/spec/rules/*/http/paths/*/backend/service", "Service", "name", _PORTS, "routes to"
        ),
        _Field("/spec/defaultBackend/service", "Service", parts=_PORTS, verb="routes to"),
        _Field("/spec/tls/*", "Secret", "secretName"),
        _Field("/spec", "IngressClass", "ingressClassName"),
        _Field("/metadata/annotations", "ClusterIssuer", "cert-manager.io/cluster-issuer"),
        _Field("/metadata/annotations", "Issuer", "cert-manager.io/issuer"),
    ),
    ("autoscaling", "HorizontalPodAutoscaler"): (
        _Field("/spec/scaleTargetRef", "Deployment", verb="scales"),
    ),
    ("keda.sh", "ScaledObject"): (_Field("/spec/scaleTargetRef", "Deployment", verb="scales"),),
    ("autoscaling.k8s.io", "VerticalPodAutoscaler"): (_Field("/spec/targetRef", "Deployment"),),
    ("rbac.authorization.k8s.io", "RoleBinding"): _BINDING,
    ("rbac.authorization.k8s.io", "ClusterRoleBinding"): _BINDING,
    ("admissionregistration.k8s.io", "ValidatingWebhookConfiguration"): _WEBHOOKS,
    ("admissionregistration.k8s.io", "MutatingWebhookConfiguration"): _WEBHOOKS,
    ("admissionregistration.k8s.io", "ValidatingAdmissionPolicyBinding"): (
        _Field("/spec", "ValidatingAdmissionPolicy", "policyName"),
    ),
    ("apiregistration.k8s.io", "APIService"): (
        _Field("/spec/service", "Service", parts=_PORTS, verb="calls"),
    ),
    ("apiextensions.k8s.io", "CustomResourceDefinition"): (
        _Field("/spec/conversion/webhook/clientConfig/service", "Service", "name", _PORTS, "calls"),
    ),
    **{
        ("gateway.networking.k8s.io", f"{protocol}Route"): _ROUTE
        for protocol in ("HTTP", "GRPC", "TLS", "TCP", "UDP")
    },
    ("gateway.networking.k8s.io", "Gateway"): (
        _Field("/spec", "GatewayClass", "gatewayClassName"),
        _Field("/spec/listeners/*/tls/certificateRefs/*", "Secret"),
    ),
    ("traefik.io", "IngressRoute"): (
        _Field("/spec/routes/*/services/*", "Service", parts=_PORTS, verb="routes to"),
        _Field("/spec/routes/*/middlewares/*", "Middleware"),
        _Field("/spec/tls", "Secret", "secretName"),
    ),
    ("kustomize.toolkit.fluxcd.io", "Kustomization"): (
        _Field("/spec/dependsOn/*", "Kustomization", verb="depends on"),
        _Field("/spec/sourceRef", "GitRepository"),
        _Field("/spec/postBuild/substituteFrom/*", "ConfigMap"),
        _Field("/spec/decryption/secretRef", "Secret"),
    ),
    ("helm.toolkit.fluxcd.io", "HelmRelease"): (
        _Field("/spec/dependsOn/*", "HelmRelease", verb="depends on"),
        _Field("/spec/chart/spec/sourceRef", "HelmRepository"),
        _Field("/spec/chartRef", "OCIRepository"),
        _Field("/spec/valuesFrom/*", "ConfigMap", parts=("/valuesKey",)),
    ),
    **{
        ("source.toolkit.fluxcd.io", f"{kind}Repository"): _FLUX_SOURCE
        for kind in ("Git", "Helm", "OCI")
    },
    ("image.toolkit.fluxcd.io", "ImagePolicy"): (
        _Field("/spec/imageRepositoryRef", "ImageRepository"),
    ),
    ("argoproj.io", "Application"): (_Field("/spec", "AppProject", "project"),),
    ("cert-manager.io", "Certificate"): (_Field("/spec/issuerRef", "Issuer"),),
    ("external-secrets.io", "ExternalSecret"): (_Field("/spec/secretStoreRef", "SecretStore"),),
}
LINKING_KINDS = frozenset({*_FIELDS, *POD_PATHS})


def list_links(item: ClusterObject) -> Iterator[Link]:
    """Yield the object's references: one for each target, and one for each part that it needs."""
    kind = item.identity.group_kind
    for field in _FIELDS.get(kind, ()):
        yield from _read_field(item, (), field)
    if kind in POD_PATHS:
        for field in _POD_FIELDS:
            for link in _read_field(item, POD_PATHS[kind], field):
                is_unused = link.verb == "mounts" and not list_mounts(item, link)
                yield replace(link, is_required=False) if is_unused else link
                yield from _list_mounted_keys(item, link)


def list_middlewares(item: ClusterObject) -> list[str]:
    """Return the entries of an Ingress's annotation that name no other provider of Traefik."""
    entries = map(str.strip, _get_text(item.annotations, MIDDLEWARES[-1]).split(","))
    return [name for name in entries if name and "@" not in name.removesuffix(CRD_PROVIDER)]


def list_mounts(item: ClusterObject, link: Link) -> list[KubeObject]:
    """Return the `volumeMounts` of the volume that a workload's link is in."""
    volume = link.path[: link.path.index("volumes") + 2]
    name = get_at(item.value, (*volume, "name"))
    mounts = (get_maps(container, "volumeMounts") for _, container in list_containers(item.pod))
    return [mount for items in mounts for mount in items if mount.get("name") == name]


def list_parts(item: ClusterObject) -> set[str]:
    """Return the keys of a ConfigMap or Secret, a Service's ports or a Gateway's listeners."""
    entries = (*get_maps(item.value, "spec", "ports"), *get_maps(item.value, "spec", "listeners"))
    keys = (key for field in ("data", "binaryData") for key in get_map(item.value, field))
    names = (entry[key] for entry in entries for key in ("name", "port") if key in entry)
    return {*map(str, keys), *map(str, names)}


def _list_mounted_keys(item: ClusterObject, link: Link) -> Iterator[Link]:
    """Yield the keys that are mounted with `subPath`. A missing one becomes an empty directory."""
    is_plain = link.verb == "mounts" and "projected" not in link.path
    if is_plain and not link.part and not get_maps(get_at(item.value, link.path[:-1]), "items"):
        for mount in list_mounts(item, link):
            if key := _get_text(mount, "subPath"):
                yield replace(link, part=key, is_implied=True)


def _read_field(item: ClusterObject, base: FieldPath, field: _Field) -> Iterator[Link]:
    root = get_at(item.value, base)
    for path in find_by_pointer(root, field.pointer):
        reference = get_at(root, path)
        if not (isinstance(reference, dict) and (name := _get_text(reference, field.name))):
            continue
        is_typed = field.name == "name"  # otherwise, the map is more than a reference
        kind = (is_typed and _get_text(reference, "kind")) or field.kind
        namespace = (is_typed and _get_text(reference, "namespace")) or item.identity.namespace
        link = Link(
            (*base, *path, field.name),
            Address.to(kind, namespace, name),
            verb=field.verb,
            is_required=reference.get("optional") is not True,
        )
        yield link
        if field.verb == "calls" and "port" not in reference:
            yield replace(link, part="443", is_implied=True)
        for pointer in field.parts:
            for part_path in find_by_pointer(reference, pointer):
                if isinstance(part := get_at(reference, part_path), str | int):
                    yield replace(link, path=(*base, *path, *part_path), part=str(part))


def _get_text(value: Mapping[str, Any], key: str) -> str:
    text = value.get(key)
    return text if isinstance(text, str) else ""
