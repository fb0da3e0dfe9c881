"""The configuration of the `helm` agent, and references to the remote charts that it can name."""

import re
from datetime import timedelta
from pathlib import Path
from typing import Annotated, Any, Final

from pydantic import BaseModel, Field

from foretell.engine.agent.config import ConfigReader
from foretell.engine.agent.field_types import OneLine, UrlOrPathText, make_pattern_validator
from foretell.frozen import Frozen, replace
from foretell.inventory.validation import STRICT, Duration
from foretell.model.digest import digest
from foretell.model.results.round_facts import RemoteVersion
from foretell.text.urls import HTTP_SCHEMES, Url, UrlOrPath, parse_url_or_path

_LABEL = r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?"
ReleaseName = Annotated[
    str, make_pattern_validator(rf"(?=.{{1,53}}\Z){_LABEL}", "at most 53 of a-z, 0-9, '-' and '.'")
]
Namespace = Annotated[
    str, make_pattern_validator(rf"(?=.{{1,63}}\Z){_LABEL}", "the name of a Kubernetes namespace")
]
KubeVersion = Annotated[
    str, make_pattern_validator(r"v?1\.\d+(\.\d+)?\S{0,40}", "a version such as 1.33")
]
ApiVersion = Annotated[
    str,
    make_pattern_validator(
        r"[A-Za-z0-9][\w./-]{0,252}", "an API such as batch/v1 or batch/v1/CronJob"
    ),
]
Revision = Annotated[
    OneLine,
    make_pattern_validator(r"[^-].*", "a branch, a tag, a commit, or the version of a chart"),
]
SetKey = Annotated[
    str,
    make_pattern_validator(
        r"(?:[^\\,=\s]|\\\S){1,300}", "a key such as `config.routes`, as for `--set-file`"
    ),
]


class HelmConfig(BaseModel):
    """The keys in `docs/reference/agents.md`. Types are strict, because YAML reads 1.30 as 1.3."""

    model_config = STRICT

    chart: OneLine
    """The chart: a directory, an archive, an OCI reference, or a name in a chart repository."""
    repo_url: UrlOrPathText | None = Field(default=None, alias="repoURL")
    """The git repository, OCI registry or chart repository that contains the chart. Default: this
    repository."""
    revision: Revision | None = None
    """A git branch, tag or commit, or a chart version."""
    release_name: ReleaseName | None = None
    """The name of the release. Default: the deployment's slug."""
    namespace: Namespace = "default"
    """The namespace of the release."""
    kube_version: KubeVersion | None = None
    """The cluster's Kubernetes version, which charts get in `.Capabilities`."""
    api_versions: list[ApiVersion] = Field(default=[], max_length=10_000)
    """The cluster's API versions in addition to the built-in ones, such as
    `monitoring.coreos.com/v1`."""
    values: dict[str, Any] = {}
    """Helm values. They override `valuesFiles`, and their integers are passed with `--set`."""
    values_files: list[OneLine] = []
    """Values files, relative to the repository's root. Later files override earlier ones."""
    set_files: dict[SetKey, OneLine] = {}
    """Maps a key to the file whose text is its value, as with `--set-file`. They override `values`,
    and the paths are relative to the repository's root."""
    prune: bool | None = None
    """Whether your deployment deletes the objects that you remove from the chart."""
    kubeconfig: Annotated[str, Field(min_length=1)] | None = None
    """A secret reference to a kubeconfig. Foretell compares with the live release only if there is
    no base revision and no recorded version."""
    timeout: Duration = timedelta(seconds=60)
    """The limit on the CPU time of one run of helm. Default: `60s`."""

    @property
    def repository(self) -> UrlOrPath | None:
        """Return the parsed `repoURL`."""
        return None if self.repo_url is None else parse_url_or_path(self.repo_url)


CONFIG: Final = ConfigReader(
    "helm",
    HelmConfig,
    secrets=(("kubeconfig",),),
    version_keys=("revision", "values"),
    protected_fields=("chart", "namespace", "releaseName", "repoURL", "setFiles", "valuesFiles"),
    connection_keys=("chart", "repoURL", "revision"),
)


class OciChoice(Frozen):
    """Selects a tag and a layer in an OCI repository. Flux can override Helm's defaults.

    Attributes:
        is_tag: The version is a literal tag, even if it looks like a range, such as `1.2`.
        tag_filter: A regular expression that limits the tags from which a range chooses.
        media_type: The type of the layer to download, or "" for the first layer.
        is_artifact: The layer is selected as for an OCIRepository of Flux, and not as Helm does.
    """

    is_tag: bool = False
    tag_filter: str = ""
    media_type: str = "application/vnd.cncf.helm.chart.content.v1.tar+gzip"
    is_artifact: bool = False


class ChartReference(Frozen):
    """A chart to pull.

    For a chart repository, `url` is the repository's URL and `chart` is the chart's name. For an
    OCI registry, `url` includes the name, as in `oci://ghcr.io/acme/web`, and `chart` is "".
    `version` is an exact version, a range, a tag, a digest, or "" for the latest version.
    """

    url: Url
    chart: str
    version: str
    choice: OciChoice = OciChoice()

    @property
    def is_oci(self) -> bool:
        """Whether the chart is in an OCI registry rather than a chart repository."""
        return not self.chart

    @property
    def name(self) -> str:
        """Return the name for messages, without credentials or a query, which can have a token."""
        version = self.version or "(latest)"
        url = self.url.with_query("")
        return f"{url} {version}" if self.is_oci else f"{self.chart} {version} of {url}"

    def is_same_chart(self, other: ChartReference) -> bool:
        """Return whether both request one version of one chart, with whichever credentials."""
        is_same_version = (self.chart, self.version) == (other.chart, other.version)
        return is_same_version and str(self.url) == str(other.url)

    def describe(self, version: str, follows: str = "") -> RemoteVersion:
        """Describe the pulled `version` for reports. `follows` is the range or tag behind it."""
        url = self.url if self.is_oci else self.url.add_path(self.chart)
        # A query can select another repository, but it can also have a token.
        query = url.query and digest("query1", url.query)
        return RemoteVersion(str(url.with_query(query)), version, follows)


class PulledChart(Frozen):
    """An archive in the cache. `manifest_digest` is "" unless it's from an OCI registry."""

    path: Path
    version: RemoteVersion
    manifest_digest: str = ""


def split_oci_tag(path: str) -> tuple[str, str | None]:
    """Split `web:1.2.3` or `web@sha256:…` into the name and its tag or digest, if any."""
    if separator := re.search("[:@]", path):
        return path[: separator.start()], path[separator.end() :]
    return path, None


def make_chart_reference(config: HelmConfig) -> ChartReference | None:
    """Return the chart to pull, or None if `chart` is a path.

    An http(s) `repoURL` is a chart repository if `chart` is a bare name and the URL doesn't end
    in .git. Otherwise it's a git repository: for example, `chart: ./web` is a directory in it.
    """
    version = config.revision or ""
    chart = config.chart
    url = config.repository

    # `chart: oci://ghcr.io/acme/web:1.2.3` needs no `repoURL`, and its tag overrides `revision`.
    # Helm 3.19.0 rejects such a mismatch instead (`ValidateReference` in pkg/registry/client.go).
    registry = parse_url_or_path(chart) if "://" in chart else None
    if isinstance(registry, Url) and registry.scheme == "oci":
        path, tag = split_oci_tag(registry.path)
        return ChartReference(replace(registry, path=path), chart="", version=tag or version)

    if not isinstance(url, Url):
        return None
    if url.scheme == "oci":
        return ChartReference(url.add_path(chart), chart="", version=version)

    is_bare_name = "/" not in chart and not chart.endswith((".tgz", ".tar.gz")) and chart != "."
    if url.scheme in HTTP_SCHEMES and not url.path.endswith(".git") and is_bare_name:
        return ChartReference(url, chart, version)
    return None
