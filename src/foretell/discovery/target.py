"""The result of discovery: a target in one revision, with the path that renders it."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from foretell.discovery.terraform.variants import StackVariant
from foretell.kubernetes.sources.files.both_revisions import RevisionIndex
from foretell.model.names import TargetNames
from foretell.text.paths import join

_ESCAPED = re.compile(r"\[(.)\]")


class Tool(StrEnum):
    """How a target is rendered. The value is also the name of its job agent in the inventory.

    The order matters: if targets of two tools have the same name, the earlier tool keeps it.
    """

    HELM = "helm"
    APP_OF_APPS = "app-of-apps"  # a chart that renders Flux or Argo CD objects
    REMOTE_CHART = "remote-chart"
    KUSTOMIZE = "kustomize"
    MANIFESTS = "manifests"
    HELMFILE = "helmfile"
    JSONNET = "jsonnet"
    TERRAFORM = "terraform"


@dataclass(frozen=True, slots=True)
class DiscoveredTarget:
    """A chart, directory or file to plan in one environment and one revision.

    `web/overlays/prod/eu` is the deployment `web`, in the environment `prod`, on the resource
    (cluster) `eu`. A name that the path lacks is "" until `repository.py` fills it in.

    Attributes:
        revision: `BASE` or `HEAD`. A path that exists in both has a target for each.
        path: Relative to the repository, whose root is "". For a remote chart, its URL.
        original_path: For plain manifests, `path` before it's widened to cover a moved deployer.
        files: Helm values files or Terraform variables files, relative to the repository.
        set_files: The file for each key of helm's `--set-file`, relative to the repository.
        exclude: Globs to leave out of a directory of manifests, relative to `path`.
        variant: The workspace, variables and backend of a Terraform stack.
        cluster_secrets: Paths in other targets that register clusters with its Argo CD.
        lacks_deployer: Flux or Argo CD deploys the repository, but no object refers to this path.
        has_releases: Such a path contains HelmReleases.
        is_newcomer: Only the head puts the stack's directory into its environment, so it must not
            get that environment's credentials.
        values: Inline Helm values, or a helmfile's state values.
        borrowed_placeholders: See `Guesses`.
        variables: A helmfile's environment variables, or None if its entry doesn't state them.
        prune: Whether its deployment deletes removed objects, if its entry states that.
        chart_version: The version of a remote chart.
        is_listed: It comes from an entry of `discovery.apps`, and so isn't a guess.
        cluster: That entry's name for its cluster, such as `prod` or `prod/eu`. It's None for
            `default`, which may stand for any cluster.
        has_declared_name: That entry sets `name` or `releases`.
        release: Its key in that entry's `releases`, or "" if the entry has none.
        is_beside_values_files: It renders the defaults of a chart whose values files have their
            own targets.
        is_installed_by_ci: A helm command in the base's CI installs it.
        has_deployed_defaults: One in either revision's CI installs the chart without values files.
        report_names: The application and destination to show, if they replace `names` in reports.
    """

    revision: RevisionIndex
    tool: Tool
    path: str
    deployment: str
    environment: str = ""
    resource: str = ""
    files: tuple[str, ...] = ()
    set_files: Mapping[str, str] = field(default_factory=dict, hash=False)
    exclude: tuple[str, ...] = ()
    release_name: str = ""
    helmfile_environment: str = ""
    variant: StackVariant = field(default_factory=StackVariant)
    cluster_secrets: tuple[str, ...] = ()
    lacks_deployer: bool = False
    has_releases: bool = False
    is_newcomer: bool = False
    namespace: str = "default"
    values: Mapping[str, Any] = field(default_factory=dict, hash=False, repr=False)
    borrowed_placeholders: tuple[str, ...] = ()
    variables: Mapping[str, str] | None = field(default=None, hash=False, repr=False)
    prune: bool | None = None
    chart_version: str = ""
    is_listed: bool = False
    cluster: str | None = None
    has_declared_name: bool = False
    release: str = ""
    is_beside_values_files: bool = False
    is_installed_by_ci: bool = False
    has_deployed_defaults: bool = False
    original_path: str | None = None
    report_names: TargetNames | None = None

    @property
    def is_chart(self) -> bool:
        return self.tool in (Tool.HELM, Tool.APP_OF_APPS, Tool.REMOTE_CHART)

    @property
    def input_files(self) -> tuple[str, ...]:
        """The files that it takes values from."""
        return (*self.files, *self.set_files.values())

    @property
    def excluded_paths(self) -> set[str]:
        """The paths in `exclude`, relative to the repository, and without `glob.escape`."""
        return {join(self.path, _ESCAPED.sub(r"\1", pattern)) for pattern in self.exclude}

    @property
    def identifier(self) -> str:
        """The identifier of its resource in the inventory, such as `web/prod/eu`."""
        return "/".join(self.names)

    @property
    def title(self) -> str:
        """`web on prod` or `web on prod/eu`, with the names that policies select."""
        cluster = f"/{self.resource}" if self.resource != self.deployment else ""
        return f"{self.deployment} on {self.environment}{cluster}"

    @property
    def names(self) -> tuple[str, str, str]:
        """The key that pairs a target of the base with its counterpart in the head."""
        return self.deployment, self.environment, self.resource
