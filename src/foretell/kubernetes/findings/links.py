"""List the references ("links") from one Kubernetes object to others.

A reference gives one link to the object, and one to each *part* of it that is needed: a key, a port
or a listener. So `secretKeyRef: {name: db, key: url}` gives:

    Link(target=Secret/db, verb=READS)
    Link(target=Secret/db, verb=READS, part="url")

To support another reference, add it to `_FIELDS`, or to `_POD_FIELDS` if it's in a pod template.

Sources: the API references of Kubernetes 1.34, Gateway API 1.3, Flux 2.6, Argo CD 3.1,
cert-manager, External Secrets, KEDA, MetalLB and Traefik.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from itertools import zip_longest
from typing import Any, NamedTuple

from foretell.frozen import Frozen, replace
from foretell.kubernetes.findings.cluster import Address, ClusterObject
from foretell.kubernetes.findings.pods import POD_PATHS, is_unresolved, list_containers
from foretell.kubernetes.objects.identity import GroupKind, KubeObject
from foretell.text.nested import FieldPath, find_by_pointer, get_at, get_map, get_maps

MIDDLEWARES_PATH = ("metadata", "annotations", "traefik.ingress.kubernetes.io/router.middlewares")
CRD_PROVIDER = "@kubernetescrd"


class LinkVerb(StrEnum):
    """How an object uses another. Checks branch on the members, and messages show the values."""

    USES = "uses"
    READS = "reads"  # as environment variables
    MOUNTS = "mounts"  # a ConfigMap or Secret as a volume
    RUNS_AS = "runs as"
    PULLS_WITH = "pulls images with"
    GRANTS = "grants"
    CALLS = "calls"  # the Service of a webhook or APIService
    ROUTES_TO = "routes to"
    ATTACHES_TO = "attaches to"
    SCALES = "scales"
    DEPENDS_ON = "depends on"
    GETS_DNS_NAMES_FROM = "gets its DNS names from"


class Link(Frozen):
    """A reference to the object `target`, or to one part of it.

    Attributes:
        path: The field in the referring object that holds the name, such as
            `spec.volumes[2].configMap.name`.
        part: The key, port or listener, or None for the object as a whole.
        is_required: False for `optional: true`, and for a ConfigMap or Secret volume that no
            container mounts.
        is_implied: The part is inferred from a `subPath` or a default port. It may be a leftover,
            so checks report only its removal.
    """

    path: FieldPath
    target: Address
    part: str | None = None
    verb: LinkVerb = LinkVerb.USES
    is_required: bool = True
    is_implied: bool = False

    @property
    def is_checkable(self) -> bool:
        """Whether the link is required, and has no variable or placeholder in its names."""
        return self.is_required and not is_unresolved([self.part, *self.target])

    @property
    def parent_path(self) -> FieldPath:
        """The map that holds the name, such as `spec.volumes[2].configMap`."""
        return self.path[:-1]

    @property
    def volume_path(self) -> FieldPath:
        """The volume of a `MOUNTS` link, such as `spec.volumes[2]`."""
        return self.path[: self.path.index("volumes") + 2]


class _Field(NamedTuple):
    """A field that can name another object, as `spec: {serviceName: db}` does.

    Attributes:
        pointer: The JSON pointer of the map that holds the name. `*` matches every entry.
        kind: The target's kind.
        name_key: The key of the target's name in that map.
        parts: Pointers to keys, ports or listeners, relative to that map.
        default_port: The port that is used if the map has no `port`.
        is_object_ref: The map's own `kind` and `namespace`, if any, are those of the target.
    """

    pointer: str
    kind: str
    name_key: str
    parts: Sequence[str] = ()
    verb: LinkVerb = LinkVerb.USES
    default_port: str | None = None
    is_object_ref: bool = False


def _object_ref(
    pointer: str, default_kind: str, *, parts: Sequence[str] = (), verb: LinkVerb = LinkVerb.USES
) -> _Field:
    """Declare a map that describes only the target, like `sourceRef: {kind, namespace, name}`."""
    return _Field(pointer, default_kind, "name", parts=parts, verb=verb, is_object_ref=True)


def _called_service(pointer: str) -> _Field:
    field = _object_ref(pointer, "Service", parts=_PORTS, verb=LinkVerb.CALLS)
    return field._replace(default_port="443")


_ITEMS = ("/items/*/key",)
_POD_FIELDS = (
    _Field("/spec", "ServiceAccount", "serviceAccountName", verb=LinkVerb.RUNS_AS),
    _Field("/spec", "ServiceAccount", "serviceAccount", verb=LinkVerb.RUNS_AS),
    _Field("/spec", "PriorityClass", "priorityClassName"),
    _Field("/spec", "RuntimeClass", "runtimeClassName"),
    _object_ref("/spec/imagePullSecrets/*", "Secret", verb=LinkVerb.PULLS_WITH),
    _Field("/spec/volumes/*/persistentVolumeClaim", "PersistentVolumeClaim", "claimName"),
    _object_ref("/spec/volumes/*/configMap", "ConfigMap", parts=_ITEMS, verb=LinkVerb.MOUNTS),
    _Field("/spec/volumes/*/secret", "Secret", "secretName", parts=_ITEMS, verb=LinkVerb.MOUNTS),
    _object_ref(
        "/spec/volumes/*/projected/sources/*/configMap",
        "ConfigMap",
        parts=_ITEMS,
        verb=LinkVerb.MOUNTS,
    ),
    _object_ref(
        "/spec/volumes/*/projected/sources/*/secret", "Secret", parts=_ITEMS, verb=LinkVerb.MOUNTS
    ),
    *(
        _object_ref(f"/spec/{containers}/*/{pointer}", kind, parts=("/key",), verb=LinkVerb.READS)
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
_BINDING = (_object_ref("/roleRef", "Role", verb=LinkVerb.GRANTS),)
_WEBHOOKS = (_called_service("/webhooks/*/clientConfig/service"),)
_ROUTE = (
    _object_ref("/spec/rules/*/backendRefs/*", "Service", parts=_PORTS, verb=LinkVerb.ROUTES_TO),
    _object_ref(
        "/spec/parentRefs/*", "Gateway", parts=("/sectionName",), verb=LinkVerb.ATTACHES_TO
    ),
)
_FLUX_SOURCE = (_object_ref("/spec/secretRef", "Secret"),)
_FIELDS: Mapping[GroupKind, Sequence[_Field]] = {
    ("apps", "StatefulSet"): (
        _Field("/spec", "Service", "serviceName", verb=LinkVerb.GETS_DNS_NAMES_FROM),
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
    ("", "ServiceAccount"): (
        _object_ref("/imagePullSecrets/*", "Secret", verb=LinkVerb.PULLS_WITH),
    ),
    ("networking.k8s.io", "Ingress"): (
        _object_ref(
            "/spec/rules/*/http/paths/*/backend/service",
            "Service",
            parts=_PORTS,
            verb=LinkVerb.ROUTES_TO,
        ),
        _object_ref(
            "/spec/defaultBackend/service", "Service", parts=_PORTS, verb=LinkVerb.ROUTES_TO
        ),
        _Field("/spec/tls/*", "Secret", "secretName"),
        _Field("/spec", "IngressClass", "ingressClassName"),
        _Field("/metadata/annotations", "ClusterIssuer", "cert-manager.io/cluster-issuer"),
        _Field("/metadata/annotations", "Issuer", "cert-manager.io/issuer"),
    ),
    ("autoscaling", "HorizontalPodAutoscaler"): (
        _object_ref("/spec/scaleTargetRef", "Deployment", verb=LinkVerb.SCALES),
    ),
    ("keda.sh", "ScaledObject"): (
        _object_ref("/spec/scaleTargetRef", "Deployment", verb=LinkVerb.SCALES),
    ),
    ("autoscaling.k8s.io", "VerticalPodAutoscaler"): (
        _object_ref("/spec/targetRef", "Deployment"),
    ),
    ("rbac.authorization.k8s.io", "RoleBinding"): _BINDING,
    ("rbac.authorization.k8s.io", "ClusterRoleBinding"): _BINDING,
    ("admissionregistration.k8s.io", "ValidatingWebhookConfiguration"): _WEBHOOKS,
    ("admissionregistration.k8s.io", "MutatingWebhookConfiguration"): _WEBHOOKS,
    ("admissionregistration.k8s.io", "ValidatingAdmissionPolicyBinding"): (
        _Field("/spec", "ValidatingAdmissionPolicy", "policyName"),
    ),
    ("apiregistration.k8s.io", "APIService"): (_called_service("/spec/service"),),
    ("apiextensions.k8s.io", "CustomResourceDefinition"): (
        _called_service("/spec/conversion/webhook/clientConfig/service"),
    ),
    **{
        ("gateway.networking.k8s.io", f"{protocol}Route"): _ROUTE
        for protocol in ("HTTP", "GRPC", "TLS", "TCP", "UDP")
    },
    ("gateway.networking.k8s.io", "Gateway"): (
        _Field("/spec", "GatewayClass", "gatewayClassName"),
        _object_ref("/spec/listeners/*/tls/certificateRefs/*", "Secret"),
    ),
    ("traefik.io", "IngressRoute"): (
        _object_ref("/spec/routes/*/services/*", "Service", parts=_PORTS, verb=LinkVerb.ROUTES_TO),
        _object_ref("/spec/routes/*/middlewares/*", "Middleware"),
        _Field("/spec/tls", "Secret", "secretName"),
    ),
    ("kustomize.toolkit.fluxcd.io", "Kustomization"): (
        _object_ref("/spec/dependsOn/*", "Kustomization", verb=LinkVerb.DEPENDS_ON),
        _object_ref("/spec/sourceRef", "GitRepository"),
        _object_ref("/spec/postBuild/substituteFrom/*", "ConfigMap"),
        _object_ref("/spec/decryption/secretRef", "Secret"),
    ),
    ("helm.toolkit.fluxcd.io", "HelmRelease"): (
        _object_ref("/spec/dependsOn/*", "HelmRelease", verb=LinkVerb.DEPENDS_ON),
        _object_ref("/spec/chart/spec/sourceRef", "HelmRepository"),
        _object_ref("/spec/chartRef", "OCIRepository"),
        _object_ref("/spec/valuesFrom/*", "ConfigMap", parts=("/valuesKey",)),
    ),
    **{
        ("source.toolkit.fluxcd.io", f"{kind}Repository"): _FLUX_SOURCE
        for kind in ("Git", "Helm", "OCI")
    },
    ("image.toolkit.fluxcd.io", "ImagePolicy"): (
        _object_ref("/spec/imageRepositoryRef", "ImageRepository"),
    ),
    ("argoproj.io", "Application"): (_Field("/spec", "AppProject", "project"),),
    ("cert-manager.io", "Certificate"): (_object_ref("/spec/issuerRef", "Issuer"),),
    ("external-secrets.io", "ExternalSecret"): (
        _object_ref("/spec/secretStoreRef", "SecretStore"),
    ),
}
LINKING_KINDS = frozenset({*_FIELDS, *POD_PATHS})


def list_links(referrer: ClusterObject) -> Iterator[Link]:
    """Yield an object's links.

    Each reference yields the link to its object, directly followed by the links to its parts.
    `list_config_links` depends on this order.
    """
    kind = referrer.identity.group_kind
    for field in _FIELDS.get(kind, ()):
        yield from _read_field(referrer, field)
    if kind not in POD_PATHS:
        return

    for field in _POD_FIELDS:
        for link in _read_field(referrer, field, prefix=POD_PATHS[kind]):
            if link.verb is not LinkVerb.MOUNTS:
                yield link
            elif mounts := list_mounts(referrer, link):
                yield link
                yield from _list_sub_path_links(referrer, link, mounts)
            else:
                yield replace(link, is_required=False)


def list_checkable_links(referrer: ClusterObject) -> Iterator[Link]:
    """Yield the checkable links. A workload that starts no pods (`replicas: 0`) has none."""
    if not referrer.is_idle:
        yield from (link for link in list_links(referrer) if link.is_checkable)


def list_config_links(workload: ClusterObject) -> Iterator[Link]:
    """Yield one link for each ConfigMap or Secret used in full, and for each key used on its own.

    For `secretKeyRef: {name: db, key: url}`, this omits the link to Secret/db as a whole, because
    an edit of its other keys doesn't affect the workload.
    """
    verbs = (LinkVerb.READS, LinkVerb.MOUNTS)
    links = [link for link in list_links(workload) if link.verb in verbs]
    # This relies on the order that `list_links` guarantees.
    for link, following in zip_longest(links, links[1:]):
        has_key_links = following is not None and following.part is not None
        if link.part is not None or not has_key_links:
            yield link


def list_middlewares(ingress: ClusterObject) -> list[str]:
    """Return the Traefik middlewares of an Ingress, except those of providers such as `@file`."""
    entries = map(str.strip, _get_text(ingress.annotations, MIDDLEWARES_PATH[-1]).split(","))
    return [name for name in entries if name and "@" not in name.removesuffix(CRD_PROVIDER)]


def list_mounts(workload: ClusterObject, link: Link) -> list[KubeObject]:
    """Return the `volumeMounts` for the volume of a `MOUNTS` link."""
    name = get_at(workload.value, (*link.volume_path, "name"))
    return [
        mount
        for _, container in list_containers(workload.pod)
        for mount in get_maps(container, "volumeMounts")
        if mount.get("name") == name
    ]


def list_parts(target: ClusterObject) -> set[str]:
    """Return the keys of a ConfigMap or Secret, a Service's ports or a Gateway's listeners."""
    entries = (
        *get_maps(target.value, "spec", "ports"),
        *get_maps(target.value, "spec", "listeners"),
    )
    keys = (key for field in ("data", "binaryData") for key in get_map(target.value, field))
    names = (entry[key] for entry in entries for key in ("name", "port") if key in entry)
    return {*map(str, keys), *map(str, names)}


def _list_sub_path_links(
    workload: ClusterObject, link: Link, mounts: Sequence[KubeObject]
) -> Iterator[Link]:
    """Yield the keys that are mounted with `subPath`. A missing one becomes an empty directory."""
    if link.part:
        return
    # A file name isn't always a key: a projection mixes several objects, and `items` renames keys.
    volume_source = get_at(workload.value, link.parent_path)
    if "projected" in link.path or get_maps(volume_source, "items"):
        return

    for mount in mounts:
        if key := _get_text(mount, "subPath"):
            yield replace(link, part=key, is_implied=True)


def _read_field(referrer: ClusterObject, field: _Field, prefix: FieldPath = ()) -> Iterator[Link]:
    root = get_at(referrer.value, prefix)
    for path in find_by_pointer(root, field.pointer):
        reference = get_at(root, path)
        name = _get_text(reference, field.name_key) if isinstance(reference, dict) else None
        if not name:
            continue

        kind = field.kind
        namespace = referrer.identity.namespace
        if field.is_object_ref:
            kind = _get_text(reference, "kind") or kind
            namespace = _get_text(reference, "namespace") or namespace

        link = Link(
            path=(*prefix, *path, field.name_key),
            target=Address.to(kind, namespace, name),
            verb=field.verb,
            is_required=reference.get("optional") is not True,
        )
        yield link

        if field.default_port and "port" not in reference:
            yield replace(link, part=field.default_port, is_implied=True)
        for pointer in field.parts:
            for part_path in find_by_pointer(reference, pointer):
                part = get_at(reference, part_path)
                if isinstance(part, str | int):
                    part_name = None if part == "" else str(part)  # `key: ""` names no part
                    yield replace(link, path=(*prefix, *path, *part_path), part=part_name)


def _get_text(value: Mapping[str, Any], key: str) -> str:
    text = value.get(key)
    return text if isinstance(text, str) else ""
