"""Substitute variables such as `$ARGOCD_APP_NAME` in the options of an Application's source.

Mirrors `newEnv` in reposerver/repository/repository.go, and `Envsubst` in
pkg/apis/application/v1alpha1/types.go (Argo CD 3.5.13). One difference: outside Argo CD's own
namespace, which is unknown here, the real `$ARGOCD_APP_NAME` is NAMESPACE_NAME.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Self

from foretell.kubernetes.sources.specs import ArgoSource, GitPath

UNKNOWN_REVISION = "unknown"
"""Replaces the id of the future merge commit. Its 7 letters fit `$ARGOCD_APP_REVISION_SHORT`."""
_REVISION = "ARGOCD_APP_REVISION"
_VARIABLE = re.compile(r"\$(?:\{(?P<braced>[^}]{0,500})\}|(?P<bare>[-*#$@!?0-9]|\w+)|\{)", re.ASCII)
"""The syntax of Go's `os.Expand`, which drops a `${` that isn't closed."""


@dataclass(slots=True)
class BuildEnvironment:
    """The variables of one source.

    Attributes:
        used: The names substituted so far. They show whether the render depends on a value that is
            unknown, such as the merge commit.
    """

    values: dict[str, str] = field(repr=False)
    used: set[str] = field(default_factory=set)

    @classmethod
    def for_source(cls, source: ArgoSource, revision: str) -> Self:
        """Return the variables that every tool gets. `revision` is a commit or a chart version."""
        location = source.location
        path = location.path if isinstance(location, GitPath) else ""
        return cls(
            {
                "ARGOCD_APP_NAME": source.application,
                "ARGOCD_APP_NAMESPACE": source.namespace,
                "ARGOCD_APP_PROJECT_NAME": source.project,
                "ARGOCD_APP_SOURCE_PATH": path,
                "ARGOCD_APP_SOURCE_REPO_URL": location.url,
                "ARGOCD_APP_SOURCE_TARGET_REVISION": (
                    location.revision if isinstance(location, GitPath) else location.version
                ),
                _REVISION: revision,
                f"{_REVISION}_SHORT": revision[:7],
                f"{_REVISION}_SHORT_8": revision[:8],
                "$": "$",  # `$$` is an escaped dollar sign
            }
        )

    @property
    def uses_unknown_revision(self) -> bool:
        """Whether a substituted text depends on the commit that is being planned."""
        is_used = any(name.startswith(_REVISION) for name in self.used)
        return is_used and self.values[_REVISION] == UNKNOWN_REVISION

    def substitute(self, text: str) -> str:
        """Replace `$NAME` and `${NAME}`. An unknown variable is empty.

        >>> BuildEnvironment({"STAGE": "prod"}).substitute("${STAGE}$UNSET.yaml")
        'prod.yaml'
        """
        return _VARIABLE.sub(self._look_up, text)

    def substitute_values(self, texts: Mapping[str, str]) -> dict[str, str]:
        """Return the map with the variables in its values replaced."""
        return {key: self.substitute(text) for key, text in texts.items()}

    def _look_up(self, match: re.Match[str]) -> str:
        name = match["braced"] or match["bare"] or ""
        self.used.add(name)
        return self.values.get(name, "")
