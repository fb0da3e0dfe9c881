"""What reports call a target. Discovery decides that, and puts it into the resource's metadata."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

_APPLICATION, _DESTINATION, _DECLARED = (
    "foretell/application",
    "foretell/place",
    "foretell/declared",
)
DEFAULTS_DESTINATION: Final = "defaults"
"""The destination of a chart's defaults, if its values files have their own."""
_COLLECTION: Final = re.compile(
    r"(?:cluster-|all-)?(?:apps?|applications|infra|infrastructure|clusters?|config|configs"
    r"|bases?|overlays?|components?|templates?|resources|manifests|charts?|patches|deploy"
    r"|deployments?|k8s|kubernetes|kustomize|helm|namespaces|flux|flux-cluster|root"
    r"|(?:flux-|kube-)?system|envs?|environments|common|shared|default|controllers|releases|src"
    r"|crds|assumed|dev|development|test|staging|stage|stg|uat|prod|production)|\.?"
)


@dataclass(frozen=True, slots=True)
class TargetNames:
    """A target's application, and its cluster or environment. An unnamed `destination` is "".

    If it `is_declared`, the inventory has named the application, so its objects don't rename it.
    """

    application: str
    destination: str
    is_declared: bool = False

    def to_metadata(self) -> dict[str, str]:
        """Return the entries for a resource's metadata."""
        declared = {_DECLARED: "true"} if self.is_declared else {}
        return {_APPLICATION: self.application, _DESTINATION: self.destination, **declared}

    @classmethod
    def from_metadata(cls, metadata: Mapping[str, str]) -> "TargetNames | None":
        """Return the names of a resource, or None if it wasn't discovered."""
        if _APPLICATION not in metadata:
            return None
        return cls(metadata[_APPLICATION], metadata.get(_DESTINATION, ""), _DECLARED in metadata)


def is_collection(name: str) -> bool:
    """Return whether a directory or a Kustomization with this name may have any application."""
    return bool(_COLLECTION.fullmatch(name))
