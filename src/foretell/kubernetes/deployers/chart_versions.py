"""Summaries of a rendered Helm chart and its values, for comparing two revisions.

`describe_chart` in helm/chart_version.py creates them. chart_updates.py and
findings/checks/helm_values.py use them to detect problems that no rendered object shows, such as a
misspelled value.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Literal

from foretell.frozen import Frozen, NoRepr

ClusterRead = Literal["lookup", "APIs", "version"]
"""A template's use of `lookup`, `.Capabilities.APIVersions` or `.Capabilities.KubeVersion`."""


class UnreadValue(Frozen):
    """A Helm value that is set, although no template refers to it.

    Attributes:
        path: For example, `image.tga`.
        meant: A similar path that a template does read, such as `image.tag`, or "".
        may_be_read: A template uses an enclosing map as a whole, as in `toYaml .Values.image`.
    """

    path: str
    meant: str
    may_be_read: bool


class ValuesFingerprint(Frozen):
    """Helm values, in a form that separates version updates from other edits. Never show it.

    Attributes:
        digest: Covers everything except the versions.
        versions: Tags, images and other versions. If two fingerprints have the same `digest`,
            the versions at the same index belong to the same key.
    """

    digest: NoRepr[str] = ""
    versions: NoRepr[tuple[str, ...]] = ()


@dataclass(frozen=True, slots=True)
class ChartVersion:
    """A chart with the values of one release. Only `name` is set if the chart wasn't pulled.

    If two revisions are unequal, findings are collected even if no object changes
    (`changes_deployers` in findings/cluster.py). Fields with `compare=False` don't trigger that.

    Attributes:
        dependencies: The name and the version or range of each one in Chart.yaml.
        content_digest: Covers the chart's files, but not the release's values.
        repeated_keys: (values file, path) for each key that a file sets more than once.
        values: The values that the release sets.
        defaults: The default values of the chart and its dependencies.
        defaults_digest: Unlike `defaults`, it omits each `appVersion`. Never show it.
        known_values: Paths of the release's values for which the chart has a default.
        unknown_values: Paths of the release's other values.
        value_paths: Paths of all values that were checked for `unread_values`. For a chart in
            git, this includes its own values.yaml.
        templates_digest: Covers the templates and the files that they may read.
        reads_files: A template uses `.Files`.
        reads_app_version: A template, or a value for `tpl`, may read `.Chart.AppVersion`.
        cluster_reads: Cluster data that the templates use and the plan lacks.
        cluster_queries: A digest of each use of `lookup` or `.Capabilities` in the chart.
        value_queries: The same for the release's values, which `tpl` can evaluate.
        asked_apis: The APIs whose presence it checks, or None if it may check any.
        tells_install_from_upgrade: It reads `IsInstall`, `IsUpgrade` or `Revision` of `.Release`.
        is_random: Two renders of the same input differ in more than `.Release.Revision`.
        merged_digest: Covers the values after merging, and the other data that the templates read.
        inputs_digest: Covers all inputs of the render. See `releases/equal_inputs.py` for both.
        overridden_values: For each key that CI sets, a digest of its value in git. Never show it.
        missing_keys: Those of the keys for which the inventory has no placeholder either.
        missing_switches: Those of the keys that may decide what else is rendered.
        always_set_keys: The keys that all commands which may deploy the release set, if it has any.
        directory: The chart's path, if it's in the planned revision.
        values_files: Likewise, the paths of the release's values files.
        outputs: For the path of each template in `directory`, a digest of its objects.
        pointer_readers: The templates that have an object, and may read a file in Git LFS.
        assumed_names: The "namespace" and "release name" of the render, if CI may pass others.
        assumed_version: `.Chart.Version`, if it has a stand-in for a suffix that Flux adds.
        is_never_pruned: CI only applies the output of `helm template`, which deletes no object.
    """

    # Compared:
    name: str = ""
    version: str = ""
    content_digest: str = ""
    unread_values: tuple[UnreadValue, ...] = field(default=(), repr=False)
    repeated_keys: tuple[tuple[str, str], ...] = ()

    dependencies: tuple[tuple[str, str], ...] = field(default=(), compare=False)

    # Values:
    values: ValuesFingerprint = field(default=ValuesFingerprint(), repr=False, compare=False)
    defaults: ValuesFingerprint = field(default=ValuesFingerprint(), repr=False, compare=False)
    defaults_digest: str = field(default="", repr=False, compare=False)
    known_values: tuple[str, ...] = field(default=(), repr=False, compare=False)
    unknown_values: tuple[str, ...] = field(default=(), repr=False, compare=False)
    value_paths: tuple[str, ...] = field(default=(), repr=False, compare=False)

    # Templates, and their use of the cluster:
    templates_digest: str = field(default="", compare=False)
    reads_files: bool = field(default=False, compare=False)
    reads_app_version: bool = field(default=False, compare=False)
    cluster_reads: tuple[ClusterRead, ...] = field(default=(), compare=False)
    cluster_queries: tuple[str, ...] = field(default=(), repr=False, compare=False)
    value_queries: tuple[str, ...] = field(default=(), repr=False, compare=False)
    asked_apis: tuple[str, ...] | None = field(default=None, repr=False, compare=False)
    tells_install_from_upgrade: bool = field(default=False, compare=False)

    # releases/renderer.py adds these after the render:
    is_random: bool = field(default=False, compare=False)
    merged_digest: str = field(default="", repr=False, compare=False)
    inputs_digest: str = field(default="", repr=False, compare=False)
    overridden_values: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    missing_keys: tuple[str, ...] = field(default=(), compare=False)
    missing_switches: tuple[str, ...] = field(default=(), compare=False)
    always_set_keys: tuple[tuple[str, ...], ...] = field(default=(), compare=False)
    directory: str | None = field(default=None, compare=False)
    values_files: tuple[str, ...] = field(default=(), repr=False, compare=False)
    outputs: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    pointer_readers: frozenset[str] = field(default=frozenset(), compare=False)
    assumed_names: Mapping[str, str] = field(default_factory=dict, compare=False)
    assumed_version: str | None = field(default=None, compare=False)
    is_never_pruned: bool = field(default=False, compare=False)

    def reads_more_than(self, other: ChartVersion) -> bool:
        """Return whether this version needs a kind of cluster data that `other` doesn't."""
        return not set(self.cluster_reads).issubset(other.cluster_reads)


def has_new_queries(base: Iterable[ChartVersion], head: Iterable[ChartVersion]) -> bool:
    """Return whether charts or their values have a new query of the cluster or of the time."""
    return bool(_count_queries(head) - _count_queries(base))


def _count_queries(charts: Iterable[ChartVersion]) -> Counter[str]:
    return Counter(
        query for chart in charts for query in (*chart.cluster_queries, *chart.value_queries)
    )
