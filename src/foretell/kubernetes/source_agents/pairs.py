"""The result of the walk: each source of a target, with its render in the base and the head.

A *source* is the directories or charts that are deployed together. Its *deployer* is the Flux
Kustomization, HelmRelease, Argo CD Application or helmfile release that deploys it. The *root* is
the source that the target's config names. It has no deployer.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Self

import msgspec

from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.deployers.chart_versions import ChartVersion, ClusterRead
from foretell.kubernetes.deployers.releases import ReleaseObjects
from foretell.kubernetes.diff.randomness.stable_text import digest_stable_text
from foretell.kubernetes.findings.cluster import UnrenderedPolicies
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.objects.identity import format_title
from foretell.kubernetes.sources.objects import OWN_CLUSTER, DeployerChain, RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec, Release
from foretell.model.diagnostic import Diagnostic
from foretell.model.results.round_facts import RemoteVersion
from foretell.model.sides import Sides
from foretell.prose import ObjectKey

DeployerKey = tuple[str, ObjectKey | None]
"""The cluster of a deployer's objects, and the deployer, which is None for the root."""
PATH_KIND = "Path"
"""The kind of the deployer that stands for a listed path of the cluster: see `peers.py`."""


class PipelineInputs(Frozen):
    """Marks a helmfile whose result depends on inputs that only its entry states.

    Attributes:
        placeholders: Its features that still get placeholders, such as "requiredEnv", or "".
        switches: The state values for which a placeholder isn't enough.
    """

    placeholders: str
    switches: frozenset[str]


@dataclass(frozen=True, slots=True, eq=False)
class ObjectSource:
    """The description of a source in one revision.

    Attributes:
        spec: The directories or charts to render, or the reason why they can't be determined.
        rules: How the objects are applied and pruned. None for a deployment step that has no
            objects, such as a helmfile hook.
        inputs: The files that an agent read to compute this source, such as a helmfile.
        notes: The agent's notes about this source, for the report.
        settings: The config values whose diff is shown if the source can't be rendered.
        values: Other inputs whose secrets must be masked, such as a helmfile's state values.
    """

    deployer: RenderedObject | None
    spec: DeploySpec | RenderProblem
    rules: ReleaseObjects | None
    inputs: Inputs = field(default_factory=Inputs)
    notes: tuple[Diagnostic, ...] = ()
    settings: Mapping[str, Any] = field(default_factory=dict, repr=False)
    values: Sequence[Mapping[str, Any]] = field(default=(), repr=False)
    pipeline: PipelineInputs | None = None

    @property
    def deployed_by(self) -> ObjectKey | None:
        return self.deployer.object_key if self.deployer else None

    @property
    def title(self) -> str:
        return format_title(self.deployed_by)

    @property
    def deployers(self) -> DeployerChain:
        """The chain from the root down to this source."""
        return (*self.deployer.deployers, self.deployed_by) if self.deployer else (None,)

    @property
    def cluster(self) -> str:
        """The cluster that it deploys to: that of its spec, its deployer, or else the target."""
        if isinstance(self.spec, DeploySpec) and self.spec.cluster:
            return self.spec.cluster
        return self.deployer.cluster if self.deployer else OWN_CLUSTER

    @property
    def key(self) -> DeployerKey:
        return self.cluster, self.deployed_by

    @property
    def sort_key(self) -> tuple[int, tuple[str, ...]]:
        """Sorts the outermost sources first, and then by title."""
        return len(self.deployers), tuple(map(format_title, self.deployers))

    @property
    def has_manifest(self) -> bool:
        """Whether its deployer is a Kubernetes object, which a helmfile release isn't."""
        return bool(self.deployer and self.deployer.text)

    @property
    def listed_path(self) -> str | None:
        """The listed path that deploys it, or None if the root of the walk does."""
        paths = (key.name for key in self.deployers if key and key.kind == PATH_KIND)
        return next(paths, None)

    @property
    def set_files(self) -> list[tuple[str, str]]:
        """The key and the path of each `--set-file` option of its releases."""
        specs = self.spec.sources if isinstance(self.spec, DeploySpec) else ()
        releases = (spec for spec in specs if isinstance(spec, Release))
        return [(key, file.path) for release in releases for key, file in release.set_files.items()]

    @property
    def helm_release(self) -> Release | None:
        """Its release, if Helm itself installs it."""
        if isinstance(self.spec, DeploySpec):
            for source_spec in self.spec.sources:
                if isinstance(source_spec, Release) and source_spec.deployer_rules.runs_helm:
                    return source_spec
        return None


class Render(Frozen):
    """The output of one source in one revision. A skipped source has no objects.

    Attributes:
        second_render: The objects from rendering the same input again. Fields that differ from
            `objects` are random, such as a generated password.
        variants: Other objects that the source can deploy, such as those of a new release's first
            upgrade. Only policy rules see them.
        problems: The reasons why the render is incomplete.
        values: Its Helm values and Flux variables, which are searched for secrets to mask.
            A skipped or failed source also has the documents of its files here. The order matters:
            `merged_values` expects the values of the source's own release first.
        generators: The names of Kustomize's ConfigMap and Secret generators.
        variable_sources: For each Flux variable in use, the unreadable objects that may set it, or
            "" if its value is known.
        replaced_by: A Flux Kustomization that deploys this same directory, as
            `flux-system` does, or "". The objects are then in that Kustomization's render.
        has_origins: The file of each object was tracked. Otherwise, objects may lack their `file`.
        source_fingerprints: For an incomplete render of several `DeploySpec.sources`, a digest of
            each one's settings, or None if it reads a changed file.
    """

    source: ObjectSource
    objects: Sequence[RenderedObject] = ()
    second_render: Sequence[RenderedObject] = ()
    variants: Sequence[RenderedObject] = ()
    problems: tuple[RenderProblem, ...] = ()
    notes: tuple[Diagnostic, ...] = ()
    values: NoRepr[tuple[Mapping[str, Any], ...]] = ()
    charts: tuple[ChartVersion, ...] = ()
    remotes: frozenset[RemoteVersion] = frozenset()
    generators: tuple[str, ...] = ()
    variable_sources: Mapping[str, str] = msgspec.field(default_factory=dict)
    replaced_by: ObjectKey | None = None
    has_origins: bool = False
    source_fingerprints: tuple[str | None, ...] = ()

    @property
    def lacks_objects(self) -> bool:
        """Whether some of its objects can't be rendered."""
        spec = self.source.spec
        if isinstance(spec, RenderProblem) and spec.lacks_objects:
            return True
        return any(problem.lacks_objects for problem in self.problems)

    @property
    def has_second_render(self) -> bool:
        """False if `add_output` found both renders equal, and so stored the same list twice."""
        return self.second_render is not self.objects

    @property
    def merged_values(self) -> Mapping[str, Any] | None:
        """The values of its Helm release, or None unless it has one whose chart was rendered."""
        return self.values[0] if self.charts and self.source.helm_release else None

    @property
    def other_values(self) -> Sequence[Mapping[str, Any]]:
        """The rest of that release's `values`, such as the defaults of dependencies."""
        return self.values[1:]

    def extend(
        self, *, values: Iterable[Mapping[str, Any]], problems: Iterable[RenderProblem]
    ) -> Self:
        """Return a copy with additional values and problems."""
        return replace(self, values=(*self.values, *values), problems=(*self.problems, *problems))

    def measure_bytes(self) -> int:
        """Return the size of `objects` or of `second_render`, whichever is larger."""
        renders = self.objects, self.second_render
        return max(sum(len(manifest.text) for manifest in objects) for objects in renders)


class FileEffects(Frozen):
    """The effects of a source's changed files, as `edits.py` finds them.

    Attributes:
        shown: The files that have a visible effect.
        unseen: The edited files that have none.
        cluster_reads: The queries in each unseen template.
        edits_code: A template or helper is edited, with or without a visible effect.
        changes_only_charts: No file outside of its charts and their values files has an edit.
    """

    shown: frozenset[str] = frozenset()
    unseen: frozenset[str] = frozenset()
    cluster_reads: Mapping[str, Sequence[ClusterRead]] = msgspec.field(default_factory=dict)
    edits_code: bool = False
    changes_only_charts: bool = False


@dataclass(frozen=True, slots=True)
class SourcePair(Sides[Render]):
    """The renders of one source. A revision that lacks the source has None.

    Attributes:
        is_affected: False only if both revisions are proven to render the same.
        changed_files: The changed files that it reads in either revision.
        excluded_files: The changed files that it ignores on purpose.
        generates_secrets: It has a render problem and may have a Kustomize `secretGenerator`, so
            its raw files must be masked.
        converts_file: A file that it embeds moves into Git LFS or out of it. Its objects may then
            differ only because one revision has a placeholder.
    """

    is_affected: bool = True
    changed_files: frozenset[str] = frozenset()
    excluded_files: frozenset[str] = frozenset()
    generates_secrets: bool = False
    converts_file: bool = False
    effects: FileEffects = field(default_factory=FileEffects)

    @property
    def charts(self) -> tuple[Sequence[ChartVersion], Sequence[ChartVersion]]:
        """The charts of the base and of the head."""
        return self.base.charts if self.base else (), self.head.charts if self.head else ()

    @property
    def changes_objects(self) -> bool:
        """Whether the renders differ in more than their random text."""

        def digest_objects(render: Render | None) -> Mapping[str, str]:
            if render is None:
                return {}
            renders = render.objects, render.second_render
            fixed = set.intersection(*({obj.title for obj in objects} for objects in renders))
            # An object whose name varies has no title that both renders share.
            first, second = (
                [(obj.title if obj.title in fixed else obj.kind, obj.text) for obj in objects]
                for objects in renders
            )
            return digest_stable_text(first, second)

        return digest_objects(self.base) != digest_objects(self.head)

    @property
    def is_incomplete_or_empty(self) -> bool:
        """Whether each revision's render is incomplete, empty or skipped."""
        return all(render.lacks_objects or not render.objects for render in self)

    @property
    def has_same_spec(self) -> bool:
        """Whether both revisions have the source, and deploy it with the same settings."""
        old = self.base
        new = self.head
        return bool(old and new and old.source.spec == new.source.spec)

    @property
    def has_same_chart_inputs(self) -> bool:
        """Whether it has charts, and helm gets the same inputs for them once values are merged."""
        old, new = ([chart.inputs_digest for chart in charts] for charts in self.charts)
        return bool(old) and all(old) and old == new

    @property
    def problems(self) -> list[RenderProblem]:
        """The render problems of both revisions."""
        return [problem for render in self for problem in render.problems]

    @property
    def source(self) -> ObjectSource:
        return self.head_or_base.source


class Peers(Frozen):
    """The sources of the other listed paths in a target's cluster.

    Attributes:
        pairs: All of them, in which the target's diff looks for secrets to mask.
        related: Those that the checks get, without the objects that the target has too.
        secrets: Their secrets, which no finding may show.
        conflicts: Their definitions in the head that differ from one that the target changes.
    """

    pairs: Sequence[SourcePair] = ()
    related: Sequence[SourcePair] = ()
    secrets: NoRepr[frozenset[str]] = frozenset()
    conflicts: Sequence[RenderedObject] = ()


@dataclass(frozen=True)
class SourcePairs:
    """All sources of a target.

    Attributes:
        pairs: The outermost sources come first, starting with the root.
        has_base: False if the target is new, or its deployed version is unknown.
        has_head: False if the target is removed.
        tracks_files: The changed files are known, so `SourcePair.changed_files` is meaningful.
        skips_admission_policies: Validation is off, and a source seems to have Kyverno or
            Gatekeeper policies.
        unrendered_policies: By cluster, the policies and exemptions that its objects may lack.
        skipped_related_sources: By cluster, the number of remote charts that the checks could have
            used, but that exceeded the limit.
        assumed_repositories: The GitRepositories that no file defines, and that the walk has
            guessed to be this repository.
    """

    pairs: Sequence[SourcePair]
    has_base: bool = True
    has_head: bool = True
    tracks_files: bool = False
    skips_admission_policies: bool = False
    unrendered_policies: Mapping[str, UnrenderedPolicies] = field(default_factory=dict)
    skipped_related_sources: Mapping[str, int] = field(default_factory=dict)
    assumed_repositories: frozenset[str] = frozenset()
    peers: Peers = field(default_factory=Peers)

    @property
    def root(self) -> SourcePair:
        return self.pairs[0]

    @cached_property
    def base(self) -> list[Render]:
        return _sort_renders(pair.base for pair in self.pairs if pair.base)

    @cached_property
    def head(self) -> list[Render]:
        return _sort_renders(pair.head for pair in self.pairs if pair.head)

    @property
    def renders(self) -> list[Render]:
        """The renders of the base, followed by those of the head."""
        return [*self.base, *self.head]

    @property
    def affected(self) -> list[SourcePair]:
        """The pairs whose objects may change."""
        return [pair for pair in self.pairs if pair.is_affected]

    @property
    def sides(self) -> Sides[list[Render]]:
        """The renders of each revision that has the target."""
        return Sides(self.base if self.has_base else None, self.head if self.has_head else None)


def _sort_renders(renders: Iterable[Render]) -> list[Render]:
    # The last definition of a duplicate object wins, which must not depend on the walk's order.
    return sorted(renders, key=lambda render: render.source.sort_key)


def list_objects(
    renders: Iterable[Render], *, with_second_render: bool = False
) -> list[RenderedObject]:
    """Return the objects of some renders."""
    objects = list[RenderedObject]()
    for render in renders:
        objects += render.objects
        if with_second_render and render.has_second_render:
            objects += render.second_render
    return objects
