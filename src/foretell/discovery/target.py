"""What discovery finds: one path, in one environment and one revision."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from foretell.discovery.terraform.variants import StackVariant
from foretell.model.names import TargetNames


class Tool(StrEnum):
    """How a target is rendered. It's also the name of the job agent."""

    HELM = "helm"
    APP_OF_APPS = "app-of-apps"
    KUSTOMIZE = "kustomize"
    MANIFESTS = "manifests"
    HELMFILE = "helmfile"
    JSONNET = "jsonnet"
    TERRAFORM = "terraform"


@dataclass(frozen=True, slots=True)
class DiscoveredTarget:
    """A chart, directory or file to plan in one environment, in the revision at index `revision`.

    `files` are its values or variables files, and `exclude` has globs relative to `path`.
    `cluster_secrets` are the paths of other targets that register clusters with its Argo CD.
    With `lacks_deployer`, Flux or Argo CD deploys the repository, but no object names this path.

    `list_line` is a stack's line for `discovery.stacks`. If the base revision doesn't count a
    stack's directory as one of its environment, the stack `is_newcomer`.
    """

    revision: int
    tool: Tool
    path: str
    deployment: str
    environment: str = ""
    resource: str = ""
    files: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    release_name: str = ""
    helmfile_environment: str = ""
    variant: StackVariant = field(default_factory=StackVariant)
    cluster_secrets: tuple[str, ...] = ()
    lacks_deployer: bool = False
    list_line: str = ""
    is_newcomer: bool = False
    namespace: str = "default"
    values: Mapping[str, Any] = field(default_factory=dict, hash=False, repr=False)
    is_declared: bool = False
    """Whether it comes from a line of `discovery.apps`."""
    has_declared_name: bool = False
    is_beside_values_files: bool = False
    """Whether it renders the defaults of a chart whose values files have their own targets."""
    report_names: TargetNames | None = None

    @property
    def is_chart(self) -> bool:
        """Whether its path is a Helm chart."""
        return self.tool in (Tool.HELM, Tool.APP_OF_APPS)

    @property
    def identifier(self) -> str:
        """The identifier of its resource."""
        return "/".join(self.names)

    @property
    def names(self) -> tuple[str, str, str]:
        """What identifies the target in both revisions."""
        return self.deployment, self.environment, self.resource
