"""The newest release of each tool that Foretell was compared with.

docs/reference/versions.md is generated from this module. docs/contributing/recipes.md has the steps
for following a new release.
"""

import re
from typing import Final

from foretell.frozen import Frozen
from foretell.system.quiet import get_log

type Version = tuple[int, ...]


class KnownVersion(Frozen):
    """A tool's `newest` release whose source or schema was read, and the one that tests run."""

    name: str
    newest: str
    tested: str = ""

    @property
    def title(self) -> str:
        """Its name in messages, such as `Flux 2.10`."""
        return f"{self.name} {self.newest.rpartition('.')[0]}"

    def log_if_newer(self, version: Version) -> None:
        """Log one line if a minor release may have features that a plan doesn't know."""
        if version[:2] > parse_version(self.newest)[:2]:
            used = format_version(version)
            get_log().warning("tool.newer", tool=self.name, version=used, known=self.newest)

    def advise_if_older(self, version: Version, step: str) -> str:
        """Return a sentence that names the version, or "" unless a later minor release is known."""
        if not version or version[:2] >= parse_version(self.newest)[:2]:
            return ""
        return f"This is {self.name} {format_version(version)}. To use another, {step}"


ARGO_CD: Final = KnownVersion("Argo CD", "3.6.7", tested="3.6.7")
FLUX: Final = KnownVersion("Flux", "2.10.2")
FLUX_OPERATOR: Final = KnownVersion("Flux Operator", "0.66.0")
HELM: Final = KnownVersion("Helm", "4.3.3", tested="4.2.0")
HELMFILE: Final = KnownVersion("helmfile", "1.10.0", tested="1.5.2")
OPENTOFU: Final = KnownVersion("OpenTofu", "1.12.0", tested="1.11.5")
TERRAFORM: Final = KnownVersion("Terraform", "1.15.5", tested="1.15.5")
TERRAGRUNT: Final = KnownVersion("Terragrunt", "1.2.4", tested="1.0.6")
ALL: Final = (
    ARGO_CD,
    FLUX,
    KnownVersion("kustomize-controller", "1.10.3", tested="1.10.3"),
    FLUX_OPERATOR,
    HELM,
    HELMFILE,
    KnownVersion("Kustomize", "5.8.1", tested="5.8.1"),
    KnownVersion("Kubernetes", "1.37.0", tested="1.34.3"),
    KnownVersion("Kyverno", "1.17.1", tested="1.17.1"),
    OPENTOFU,
    TERRAFORM,
    TERRAGRUNT,
)


def parse_version(text: str) -> Version:
    """Return the first version in a tool's output, or () for a build without a release's number.

    >>> parse_version("helmfile version v1.5.2"), parse_version("helmfile version 0.0.0-dev")
    ((1, 5, 2), ())
    """
    match = re.search(r"(?<!\d)(\d{1,9})\.(\d{1,9})\.(\d{1,9})", text)
    version = tuple(map(int, match.groups())) if match else ()
    return version if any(version) else ()


def format_version(version: Version) -> str:
    return ".".join(map(str, version))
