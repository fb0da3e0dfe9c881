"""Recognize the patches of a Flux or Argo CD object that can't change a build.

Teams give all their Kustomizations the same patch, such as defaults for each HelmRelease. Where a
directory has no such object, the build without the patch has the same output, and is often known.
"""

import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

from foretell.errors import ForetellError
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import YamlDocument
from foretell.kubernetes.sources.specs import Directory
from foretell.text.yaml import dump, load_plain_documents

_NAME = re.compile(r"[A-Za-z0-9.-]++")
_NAME_KEYS = frozenset({"group", "version", "kind", "name", "namespace"})
_SELECTOR_KEYS = frozenset({"labelSelector", "annotationSelector"})


@dataclass(frozen=True, slots=True)
class DeployerPatches:
    """The `kinds` that a deployer's patches select, and the top kustomization without them."""

    kinds: frozenset[str]
    unpatched: bytes = field(repr=False)

    def select_any(self, documents: Iterable[YamlDocument]) -> bool:
        """Return whether a patch may apply to one of the objects that the unpatched build has."""
        return any(not item.value or item.value["kind"] in self.kinds for item in documents)


def find_deployer_patches(directory: Directory, kustomization: bytes) -> DeployerPatches | None:
    """Return the patches at the end of a copied kustomization, unless kustomize may refuse one."""
    patches = directory.overrides.get("patches")
    if not (patches and isinstance(patches, list) and all(map(_is_simple, patches))):
        return None
    content = dict(Fields.parse(kustomization, "the kustomization").value)
    if any(key.lower() == "patchesjson6902" for key in content):
        return None  # these run later, and can change a kind
    if own := content.pop("patches")[: -len(patches)]:
        content["patches"] = own
    kinds = frozenset(patch["target"]["kind"] for patch in patches)
    return DeployerPatches(kinds, dump(content).encode())


def without_inline_patches(directory: Directory) -> Directory:
    """Return a directory that reads the same files. Clusters often differ only in such patches."""
    patches = directory.overrides.get("patches")
    if isinstance(patches, list) and all(map(_is_inline, patches)):
        return replace(directory, overrides={**directory.overrides, "patches": []})
    return directory


def _is_inline(entry: Any) -> bool:
    return isinstance(entry, dict) and entry.keys() <= {"patch", "target"}


def _is_simple(entry: Any) -> bool:
    """Return whether it's a well-formed strategic merge patch that selects one kind."""
    match entry:
        case {"patch": str(text), "target": {"kind": str(kind)} as target} if _is_inline(entry):
            is_literal = kind.isalnum() and all(_is_literal(*item) for item in target.items())
            return is_literal and _is_one_object(text)
        case _:
            return False


def _is_literal(key: object, value: object) -> bool:
    """Kustomize compiles a name as a regular expression, and a selector only for a match."""
    if not isinstance(value, str):
        return False
    return key in _SELECTOR_KEYS or (key in _NAME_KEYS and bool(_NAME.fullmatch(value)))


def _is_one_object(text: str) -> bool:
    with suppress(ForetellError):
        documents = load_plain_documents(text, source="a patch")
        match [document.value for document in documents]:
            case [{"kind": str(kind), "metadata": {"name": str(name), **metadata}}]:
                is_unusual = metadata or kind.endswith("List") or documents[0].duplicate_keys
                return bool(kind and name and not is_unusual)
            case _:
                pass
    return False
