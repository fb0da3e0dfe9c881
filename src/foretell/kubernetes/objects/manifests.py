"""Read rendered manifests, and give each object its identity: group, kind, namespace and name.

A *render* is the YAML output of a tool such as `helm template`. Start at `parse_renders`.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from msgspec import field

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.objects.documents import (
    LocatedObject,
    ManifestInput,
    ObjectParser,
    ParsedObjects,
    get_string,
)
from foretell.kubernetes.objects.identity import (
    CLUSTER_SCOPED,
    GENERATED_SUFFIX,
    GroupKind,
    Identity,
    KubeObject,
    read_crd_scopes,
    read_group_kind,
    read_hook_phases,
)
from foretell.model.diagnostic import Diagnostic
from foretell.prose import Text, compose
from foretell.text.nested import describe_type


class RawRender(Frozen):
    """The output of a renderer.

    Attributes:
        source: Names the output in messages.
        locations: The origin of each document, by its text. Messages use it in place of `source`
            and a line number, which would mislead if Foretell has reformatted the documents.
    """

    content: ManifestInput
    source: str
    default_namespace: str
    locations: NoRepr[Mapping[str, str]] = field(default_factory=dict)


class Manifest(Frozen):
    """One object. Never change `value` in place: equal documents share it."""

    identity: Identity
    value: KubeObject
    location: str

    @property
    def has_implicit_namespace(self) -> bool:
        """Whether the object gets a default namespace, because it sets none."""
        return bool(self.identity.namespace) and not self.value["metadata"].get("namespace")


class ParsedRender(Frozen):
    """The objects of one render, in order, except that hooks and `generateName` objects are last.

    If an object is defined several times, `manifests` has the last definition and `overridden` has
    the earlier ones. `repeated_entries` is described in `ParsedObjects`.
    """

    manifests: tuple[Manifest, ...]
    warnings: tuple[Diagnostic, ...] = ()
    overridden: tuple[Manifest, ...] = ()
    repeated_entries: NoRepr[tuple[KubeObject, ...]] = ()

    @property
    def identities(self) -> frozenset[Identity]:
        """The identities of the objects. Several hooks may have the same identity."""
        return frozenset(manifest.identity for manifest in self.manifests)

    def filter_by_kind(self, kind: GroupKind) -> ParsedRender:
        """Return only the objects of one kind."""
        manifests = (
            manifest for manifest in self.manifests if manifest.identity.group_kind == kind
        )
        return replace(self, manifests=tuple(manifests))

    def rename(self, make_identity: Callable[[Identity], Identity]) -> ParsedRender:
        """Return the same objects with new identities."""
        manifests = (
            replace(manifest, identity=make_identity(manifest.identity))
            for manifest in self.manifests
        )
        return replace(self, manifests=tuple(manifests))


def parse_renders(
    raw_renders: Sequence[RawRender], known: Mapping[str, Any] | None = None
) -> list[ParsedRender]:
    """Read the renders of one comparison.

    They are read together for two reasons. The scope that a CRD declares in one render applies to
    all renders. And a document that several renders share is parsed only once. `known` has the
    values of documents that are already parsed, by their text.

    Raises InvalidRequest with the source and line, or AmbiguousYaml.
    """
    parser = ObjectParser(known or {})
    renders = [parser.parse(raw.content, raw.source, raw.locations) for raw in raw_renders]
    namespaces = _NamespaceResolver(
        [located.value for render in renders for located in render.objects]
    )
    return [
        _identify_objects(render, namespaces, raw.default_namespace)
        for render, raw in zip(renders, raw_renders, strict=True)
    ]


def _identify_objects(
    render: ParsedObjects, namespaces: _NamespaceResolver, default_namespace: str
) -> ParsedRender:
    """Give each object its identity. If one is defined twice, warn and use the last definition."""
    unique: dict[Identity, Manifest] = {}
    hooks_and_generated: list[Manifest] = []
    overridden: list[Manifest] = []
    warnings = list(map(Diagnostic.note, render.warnings))
    for located in render.objects:
        identity = _read_identity(located, namespaces, default_namespace)
        manifest = Manifest(identity, located.value, located.location)
        # These don't override each other: every definition is created, even with the same name.
        if identity.name.endswith(GENERATED_SUFFIX) or read_hook_phases(manifest.value):
            hooks_and_generated.append(manifest)
            continue

        previous = unique.pop(identity, None)
        if previous is not None:
            overridden.append(previous)
            warnings.append(
                Diagnostic.note(_describe_override(previous, manifest)).with_subject(identity.key)
            )
        unique[identity] = manifest

    return ParsedRender(
        manifests=(*unique.values(), *hooks_and_generated),
        warnings=tuple(warnings),
        overridden=tuple(overridden),
        repeated_entries=tuple(render.repeated_entries),
    )


def _describe_override(first: Manifest, second: Manifest) -> Text:
    locations = first.location
    if second.location != first.location:
        locations += f" and {second.location}"
    return compose(
        t"{first.identity.key} is defined twice, in {locations}; the last definition wins"
    )


def _read_identity(
    located: LocatedObject, namespaces: _NamespaceResolver, default_namespace: str
) -> Identity:
    group, kind = read_group_kind(located.value)
    metadata = located.value.get("metadata")
    subject = f"{located.location}, of kind {kind}"
    if metadata is None:
        raise InvalidRequest(f"{subject}, has no metadata")
    if not isinstance(metadata, dict):
        raise InvalidRequest(
            f"{subject}: metadata is {describe_type(metadata)}, expected an object"
        )

    name, namespace, generate_name = (
        get_string(metadata, field, subject, path_prefix="metadata.")
        for field in ("name", "namespace", "generateName")
    )
    if not name and not generate_name:
        raise InvalidRequest(f"{subject}, has no metadata.name")
    namespace = namespace or namespaces.choose_namespace((group, kind), name, default_namespace)
    return Identity(group, kind, namespace, name or generate_name + GENERATED_SUFFIX)


class _NamespaceResolver:
    """Chooses the namespace of objects that set none."""

    def __init__(self, values: Sequence[KubeObject]) -> None:
        scopes = read_crd_scopes(values)
        cluster_scoped = {kind for kind, is_cluster_scoped in scopes.items() if is_cluster_scoped}
        self._cluster_scoped = CLUSTER_SCOPED | cluster_scoped

        # The namespaces that manifests set on cluster-scoped objects, by kind and name.
        self._mistaken_namespaces: dict[tuple[GroupKind, str], set[str]] = {}
        for value in values:
            kind = read_group_kind(value)
            match value.get("metadata"):
                case {"name": str(name), "namespace": str(namespace)} if namespace:
                    if kind in self._cluster_scoped:
                        self._mistaken_namespaces.setdefault((kind, name), set()).add(namespace)
                case _:
                    pass

    def choose_namespace(self, kind: GroupKind, name: str, default: str) -> str:
        """Return the namespace of an object that doesn't set one.

        A cluster-scoped object has no namespace. If another render gives it a namespace by mistake,
        that namespace is used, so that both count as the same object.
        """
        if kind not in self._cluster_scoped:
            return default
        namespaces = self._mistaken_namespaces.get((kind, name), set())
        if len(namespaces) != 1:  # no render sets one, or they disagree
            return ""
        [namespace] = namespaces
        return namespace
