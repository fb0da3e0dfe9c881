"""Avoid running kustomize again for patches that select no object.

Teams give all their deployers the same patch, such as one with `target: {kind: HelmRelease}`. If a
directory has no HelmRelease, the build without that patch has the same output, and may already be
cached.

Reusing it must not hide an error. So only simple patches qualify, which kustomize is sure to
accept. Refusing a patch here is always safe: it only costs a run of kustomize.
"""

import re
from collections.abc import Iterable
from contextlib import suppress

from foretell.errors import ForetellError
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import YamlDocument
from foretell.kubernetes.sources.specs import Directory
from foretell.text.yaml import dump, load_plain_documents

_NAME = re.compile(r"[A-Za-z0-9.-]++")
_NAME_KEYS = frozenset({"group", "version", "kind", "name", "namespace"})
_SELECTOR_KEYS = frozenset({"labelSelector", "annotationSelector"})


class DeployerPatches(Frozen):
    """The `kinds` that a deployer's patches select, and the kustomization.yaml without them."""

    kinds: frozenset[str]
    unpatched: NoRepr[bytes]

    def select_any(self, documents: Iterable[YamlDocument]) -> bool:
        """Return whether a patch may apply to one of the objects that the unpatched build has."""
        return any(
            not document.value or document.value["kind"] in self.kinds for document in documents
        )


def find_deployer_patches(directory: Directory, kustomization: bytes) -> DeployerPatches | None:
    """Split the deployer's patches off the outermost kustomization, if all of them qualify."""
    patches = directory.overrides.get("patches")
    if not (patches and isinstance(patches, list) and all(map(_is_simple, patches))):
        return None

    content = dict(Fields.parse(kustomization, "the kustomization").value)
    if any(key.lower() == "patchesjson6902" for key in content):
        return None  # these run later, and can change a kind

    # `prepare.py` has appended the deployer's patches to those of the file.
    file_patches = content.pop("patches")[: -len(patches)]
    if file_patches:
        content["patches"] = file_patches
    kinds = frozenset(patch["target"]["kind"] for patch in patches)
    return DeployerPatches(kinds, dump(content).encode())


def without_inline_patches(directory: Directory) -> Directory:
    """Drop the deployer's patches if none of them reads a file.

    Clusters often differ only in such patches, and can then share one search for input files.
    """
    patches = directory.overrides.get("patches")
    if isinstance(patches, list) and all(map(_is_inline, patches)):
        return replace(directory, overrides={**directory.overrides, "patches": []})
    return directory


def _is_inline(entry: object) -> bool:
    return isinstance(entry, dict) and entry.keys() <= {"patch", "target"}


def _is_simple(entry: object) -> bool:
    """Return whether it's a well-formed strategic merge patch that selects one kind."""
    match entry:
        case {"patch": str(text), "target": {"kind": str(kind)} as target} if _is_inline(entry):
            is_safe = kind.isalnum() and all(
                _is_safe_target_field(key, value) for key, value in target.items()
            )
            return is_safe and _is_one_object(text)
        case _:
            return False


def _is_safe_target_field(key: object, value: object) -> bool:
    """Return whether a field of a patch's `target` can't fail while no object has the kind.

    `Select` in resmap/reswrangler.go (Kustomize 5.8.1) always compiles the names as regular
    expressions, but parses a selector only once an object matches them.
    """
    if not isinstance(value, str):
        return False
    return key in _SELECTOR_KEYS or (key in _NAME_KEYS and bool(_NAME.fullmatch(value)))


def _is_one_object(text: str) -> bool:
    """Return whether a patch is a single object, with only a name in its metadata."""
    with suppress(ForetellError):
        documents = load_plain_documents(text, source="a patch")
        match [document.value for document in documents]:
            case [{"kind": str(kind), "metadata": {"name": str(name), **metadata}}]:
                is_unusual = metadata or kind.endswith("List") or documents[0].duplicate_keys
                return bool(kind and name and not is_unusual)
            case _:
                pass
    return False
