"""Display names for discovered targets, such as "web on prod" or "in `overlays/prod`".

`discovery/` chooses the names, and passes them to the reports in the metadata of the target's
inventory resource. A server stores both the metadata keys and the fields of `TargetNames`: see
`server/store/codec.py` before renaming a field.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

_APPLICATION: Final = "foretell/application"
_DESTINATION: Final = "foretell/place"
_DECLARED: Final = "foretell/declared"
_LISTED: Final = "foretell/listed"
_UNLISTED: Final = "foretell/unlisted"
_RELEASE: Final = "foretell/release"
_RENDERED_PATH: Final = "foretell/rendered-path"
_RENDERED_VALUES: Final = "foretell/rendered-values"

DEFAULTS_DESTINATION: Final = "defaults"
"""Stands for a chart's default values, if its values files have targets too."""

_COLLECTION: Final = re.compile(
    r"""
    (?: cluster- | all- )?
    (?:
        # Groups of applications
        apps? | applications | infra | infrastructure | clusters? | namespaces | controllers
        | releases | crds | common | shared | default | root | (?: flux- | kube- )? system
        # Directory layouts
        | configs? | bases? | overlays? | components? | templates? | resources | manifests
        | charts? | patches | deploy | deployments? | src | envs? | environments
        # Tools
        | k8s | kubernetes | kustomize | helm | flux | flux-cluster
        # Environments. Foretell uses `assumed` for files that it renders on their own.
        | assumed | dev | development | test | staging | stage | stg | uat | prod | production
    )
    | \.?  # the repository's root: "." or ""
    """,
    re.VERBOSE,
)


@dataclass(frozen=True, slots=True)
class TargetNames:
    """The names under which reports show a target.

    Attributes:
        destination: The cluster or environment, or "" if it has no name.
        is_declared: Whether the user has configured the application's name.
        is_listed: Whether the target comes from `discovery.apps`, and so isn't a guess.
        rendered_path: If nothing declares the destination, the end of the path that was rendered,
            such as `overlays/prod`. Reports show it in place of `destination`. A listed target has
            it if its cluster has other variants of the same objects, and reports then show both.
        rendered_values: Likewise, a chart's values file.
        is_release: Whether the application is one of the `releases` of a listed chart.
        is_unlisted: Whether it's a fallback render in a repository that declares its targets.
    """

    application: str
    destination: str
    is_declared: bool = False
    is_listed: bool = False
    rendered_path: str = ""
    rendered_values: str = ""
    is_release: bool = False
    is_unlisted: bool = False

    @property
    def rendered_input(self) -> str:
        """The path or values file that names a guessed target, or "" for a declared one."""
        return "" if self.is_listed else self.rendered_values or self.rendered_path

    def to_metadata(self) -> dict[str, str]:
        """Return the entries for a resource's metadata."""
        metadata = {_APPLICATION: self.application, _DESTINATION: self.destination}
        if self.is_declared:
            metadata[_DECLARED] = "true"
        if self.is_listed:
            metadata[_LISTED] = "true"
        if self.is_unlisted:
            metadata[_UNLISTED] = "true"
        if self.is_release:
            metadata[_RELEASE] = "true"
        if self.rendered_path:
            metadata[_RENDERED_PATH] = self.rendered_path
        if self.rendered_values:
            metadata[_RENDERED_VALUES] = self.rendered_values
        return metadata

    @classmethod
    def from_metadata(cls, metadata: Mapping[str, str]) -> TargetNames | None:
        """Return the names of a resource, or None if it wasn't discovered."""
        if _APPLICATION not in metadata:
            return None
        return cls(
            application=metadata[_APPLICATION],
            destination=metadata.get(_DESTINATION, ""),
            is_declared=_DECLARED in metadata,
            is_listed=_LISTED in metadata,
            rendered_path=metadata.get(_RENDERED_PATH, ""),
            rendered_values=metadata.get(_RENDERED_VALUES, ""),
            is_release=_RELEASE in metadata,
            is_unlisted=_UNLISTED in metadata,
        )


def is_collection(name: str) -> bool:
    """Return whether a directory's or Kustomization's name is too generic to name an application.

    >>> is_collection("cluster-apps"), is_collection("prod"), is_collection("cert-manager")
    (True, True, False)
    """
    return bool(_COLLECTION.fullmatch(name))
