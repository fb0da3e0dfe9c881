"""Find objects in the output of `helm template`, without parsing all of it.

An object is *managed* if Helm tracks it in the release, unlike hooks and objects from `crds/`.
The hook rules mirror `execHook` and `deleteHookByPolicy` in pkg/action/hooks.go (Helm 3.19.0).
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen
from foretell.kubernetes.deployers.releases import ReleaseObjects
from foretell.kubernetes.deployers.source_comments import split_crds_directory
from foretell.kubernetes.objects.identity import CRD, Identity
from foretell.kubernetes.objects.manifests import RawRender, parse_renders
from foretell.prose import ObjectKey

CRD_KIND = "CustomResourceDefinition"
_HOOK_ANNOTATION = "helm.sh/hook"
_DELETE_POLICY = "helm.sh/hook-delete-policy"
_RESOURCE_POLICY = "helm.sh/resource-policy"
_UPGRADE_PHASES = frozenset({"pre-upgrade", "post-upgrade"})
_DOCUMENT_START = re.compile(r"^(?=---(?:\s|$))", re.MULTILINE)


class HelmObject(Frozen):
    """An object in helm's output. `is_disabled` means that the upgrade runs without hooks."""

    key: ObjectKey
    annotations: Mapping[str, object]
    is_in_crds: bool
    is_disabled: bool = False

    @property
    def is_managed(self) -> bool:
        """Return whether Helm tracks the object in the release."""
        return not self.is_in_crds and _HOOK_ANNOTATION not in self.annotations

    @property
    def has_keep_policy(self) -> bool:
        """Return whether an upgrade leaves the object in the cluster instead of pruning it."""
        return self.annotations.get(_RESOURCE_POLICY) == "keep"

    @property
    def upgrade_phases(self) -> set[str]:
        """Return the phases of an upgrade in which Helm creates the object."""
        phases = self._split_annotation(_HOOK_ANNOTATION) & _UPGRADE_PHASES
        return set() if self.is_disabled else phases

    @property
    def is_deleted_on_success(self) -> bool:
        """Return whether Helm deletes this hook after it succeeds. It never does so for a CRD."""
        return self.key.kind != CRD_KIND and "hook-succeeded" in self._split_annotation(
            _DELETE_POLICY
        )

    @property
    def is_deleted_before_creation(self) -> bool:
        """Return whether Helm deletes an existing object before it creates this hook."""
        policies = self._split_annotation(_DELETE_POLICY) or {"before-hook-creation"}
        return self.key.kind != CRD_KIND and "before-hook-creation" in policies

    def _split_annotation(self, annotation: str) -> set[str]:
        text = str(self.annotations.get(annotation) or "")
        return {word.strip().lower() for word in text.split(",")} - {""}


class HelmDocument(Frozen):
    """One document of helm's output. `namespace` is that of the release."""

    text: str
    is_in_crds: bool
    namespace: str

    @property
    def may_be_hook_or_in_crds(self) -> bool:
        """Return whether the document may have an unmanaged object, without parsing it."""
        return self.is_in_crds or _HOOK_ANNOTATION in self.text

    def may_have(self, keys: Iterable[ObjectKey]) -> bool:
        """Search the text for the objects, which is much faster than parsing it."""
        return any(key.kind in self.text and key.name in self.text for key in keys)

    def parse(self) -> list[HelmObject]:
        """Return the object, or the items of a `List`. Return [] for invalid YAML."""
        try:
            (render,) = parse_renders([RawRender(self.text, "the render", self.namespace)])
        except InvalidRequest:
            return []
        objects = []
        for manifest in render.manifests:
            key = manifest.identity.key
            annotations = manifest.value["metadata"].get("annotations") or {}
            objects.append(HelmObject(key, annotations, self.is_in_crds))
        return objects


def find_unmanaged_crds(release: ReleaseObjects, keys: Collection[ObjectKey]) -> set[ObjectKey]:
    """Return the `keys` that the release has in `crds/`, and not in `templates/`."""
    documents = split_release(release)
    crd_documents = (document for document in documents if document.is_in_crds)
    in_crds = {crd.key for crd in _find_objects(crd_documents, keys)}
    return in_crds.difference(find_managed(documents, in_crds))


def remove_objects(text: str, keys: Collection[ObjectKey], namespace: str) -> str:
    """Remove the objects with these keys from a YAML stream."""

    def is_removed(document: HelmDocument) -> bool:
        objects = document.parse() if document.may_have(keys) else []
        return bool(objects) and all(obj.key in keys for obj in objects)

    documents = _split_documents(text, namespace, is_in_crds=False)
    return "".join(document.text for document in documents if not is_removed(document))


def split_release(release: ReleaseObjects) -> list[HelmDocument]:
    """Return the documents of `crds/`, and then those of `templates/`."""
    templates, crds = split_crds_directory(release.text)
    return [
        *_split_documents(crds or release.crds_directory, release.namespace, is_in_crds=True),
        *_split_documents(templates, release.namespace, is_in_crds=False),
    ]


def _split_documents(text: str, namespace: str, *, is_in_crds: bool) -> list[HelmDocument]:
    return [HelmDocument(chunk, is_in_crds, namespace) for chunk in _DOCUMENT_START.split(text)]


def find_managed(
    documents: Sequence[HelmDocument], keys: set[ObjectKey]
) -> dict[ObjectKey, HelmObject]:
    """Return the managed objects that have one of the `keys`."""
    templates = (document for document in documents if not document.is_in_crds)
    return {obj.key: obj for obj in _find_objects(templates, keys) if obj.is_managed}


def _find_objects(
    documents: Iterable[HelmDocument], keys: Collection[ObjectKey]
) -> list[HelmObject]:
    candidates = (document for document in documents if document.may_have(keys))
    return [obj for document in candidates for obj in document.parse() if obj.key in keys]


def is_in_crds_directory(identity: Identity, release: ReleaseObjects) -> bool:
    """Return whether Helm skips the object if it exists, because it's a CRD of `crds/`."""
    if identity.group_kind != CRD:
        return False
    key = ObjectKey(identity.kind, identity.namespace, identity.name)
    return key in find_unmanaged_crds(release, [key])
