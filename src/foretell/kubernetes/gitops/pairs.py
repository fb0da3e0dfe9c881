"""What the walk passes on: sources, their renders, and the pair of renders of each source.

An object's *title* is `KIND/NAMESPACE/NAME`. Its *deployer* is the Flux or Argo CD object, or the
release of a helmfile, that deploys it. What the target's config names itself has no deployer, and
goes by the title "".
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from foretell.kubernetes.diff.releases import ChartVersion, ReleaseObjects
from foretell.kubernetes.flux.references import FluxReference
from foretell.kubernetes.inputs import Inputs
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec, Release
from foretell.model.diagnostic import Diagnostic
from foretell.model.evidence import RemoteVersion

DeployerKey = tuple[str, str]
"""The cluster of a deployer's objects, and the deployer's title."""


@dataclass(frozen=True, slots=True, eq=False)
class ObjectSource:
    """What one deployer or the config deploys. `spec` is a render problem if that's unreadable.

    `rules` say how the objects are deployed. They're None for a step of a deployment that has no
    objects, such as a helmfile's hook. `references` are as in `DeployerReading`.

    The last three fields are for a source that an agent has computed. `inputs` are what it has read
    for that, `notes` what it has to add, and `settings` are shown if the source can't be rendered.
    """

    deployer: RenderedObject | None
    spec: DeploySpec | RenderProblem
    rules: ReleaseObjects | None
    references: Sequence[FluxReference] = ()
    inputs: Inputs = field(default_factory=Inputs)
    notes: tuple[Diagnostic, ...] = ()
    settings: Mapping[str, Any] = field(default_factory=dict, repr=False)

    @property
    def title(self) -> str:
        return self.deployer.title if self.deployer else ""

    @property
    def deployers(self) -> tuple[str, ...]:
        """The chain of deployers of its objects."""
        return (*self.deployer.deployers, self.title) if self.deployer else ("",)

    @property
    def cluster(self) -> str:
        """The cluster of its objects."""
        destination = self.spec.cluster if isinstance(self.spec, DeploySpec) else ""
        return destination or (self.deployer.cluster if self.deployer else "")

    @property
    def key(self) -> DeployerKey:
        return self.cluster, self.title

    @property
    def has_manifest(self) -> bool:
        """Whether its deployer is an object. A release of a helmfile is none."""
        return bool(self.deployer and self.deployer.text)

    @property
    def helm_release(self) -> Release | None:
        """Its release, if Helm itself installs it."""
        if isinstance(self.spec, DeploySpec):
            for part in self.spec.sources:
                if isinstance(part, Release) and part.deployer_rules.runs_helm:
                    return part
        return None


@dataclass(frozen=True, slots=True)
class Render:
    """One source on one side. It has no objects if the plan could skip it.

    `second_render` has the objects of another render of the same input, to find random values.
    `variants` are other objects that the source can deploy, which only rules get. `values` are its
    Helm values and Flux variables. `generators` has the names of Kustomize's generators.
    `variable_sources` maps a variable to the objects that hide its value. `replaced_by` is the
    Flux Kustomization that deploys this very source, and so has its objects. Unless it
    `has_origins`, its objects may lack their `file`.
    """

    source: ObjectSource
    objects: Sequence[RenderedObject] = ()
    second_render: Sequence[RenderedObject] = ()
    variants: Sequence[RenderedObject] = ()
    problems: tuple[RenderProblem, ...] = ()
    notes: tuple[Diagnostic, ...] = ()
    values: tuple[Mapping[str, Any], ...] = field(default=(), repr=False)
    charts: tuple[ChartVersion, ...] = ()
    remotes: frozenset[RemoteVersion] = frozenset()
    generators: tuple[str, ...] = ()
    variable_sources: Mapping[str, str] = field(default_factory=dict)
    replaced_by: str = ""
    has_origins: bool = False

    @property
    def lacks_objects(self) -> bool:
        """Whether some of its objects can't be rendered."""
        spec = self.source.spec
        if isinstance(spec, RenderProblem) and spec.lacks_objects:
            return True
        return any(problem.lacks_objects for problem in self.problems)

    def measure_bytes(self) -> int:
        """Return the size of the larger render."""
        renders = self.objects, self.second_render
        return max(sum(len(item.text) for item in objects) for objects in renders)


@dataclass(frozen=True, slots=True)
class SourcePair:
    """One source before and after the change. A side that doesn't have it is None.

    Unless it `is_affected`, it's proven that both sides render the same. `changed_files` are those
    that it reads on either side, and `excluded_files` those that it leaves out on purpose.
    `generates_secrets` means that a changed source may have a `secretGenerator` of Kustomize.
    """

    before: Render | None
    after: Render | None
    is_affected: bool = True
    changed_files: frozenset[str] = frozenset()
    excluded_files: frozenset[str] = frozenset()
    generates_secrets: bool = False

    @property
    def is_unrendered(self) -> bool:
        """Whether neither side has a complete render, because it was skipped or has failed."""
        return all(render.lacks_objects or not render.objects for render in self.renders)

    @property
    def has_same_spec(self) -> bool:
        """Whether both revisions have the source, and deploy it with the same settings."""
        before, after = self.before, self.after
        return bool(before and after and before.source.spec == after.source.spec)

    @property
    def renders(self) -> list[Render]:
        """The sides that exist."""
        return [render for render in (self.before, self.after) if render]

    @property
    def problems(self) -> list[RenderProblem]:
        """The render problems of both sides."""
        return [problem for render in self.renders for problem in render.problems]

    @property
    def source(self) -> ObjectSource:
        """The proposed source, or else the current one."""
        return self.renders[-1].source


@dataclass(frozen=True)
class SourcePairs:
    """All sources of a target, the outermost first.

    A new target has no current side, and a removed one no proposed side. `tracks_files` says
    whether the pairs know their changed files. `has_admission_policies` means that a source seems
    to have policies of Kyverno or Gatekeeper. `skipped_related_sources` is the number of sources in
    each cluster that the checks could have used, but that were too many to render.
    """

    pairs: Sequence[SourcePair]
    has_current: bool = True
    has_proposed: bool = True
    tracks_files: bool = False
    has_admission_policies: bool = False
    skipped_related_sources: Mapping[str, int] = field(default_factory=dict)
    assumed_repositories: frozenset[str] = frozenset()
    """The GitRepositories that no file defines, and that only seem to be this repository."""

    @cached_property
    def current(self) -> list[Render]:
        return sort_renders(pair.before for pair in self.pairs if pair.before)

    @cached_property
    def proposed(self) -> list[Render]:
        return sort_renders(pair.after for pair in self.pairs if pair.after)

    @property
    def renders(self) -> list[Render]:
        """The renders of the current side, and then those of the proposed side."""
        return [*self.current, *self.proposed]

    @property
    def affected(self) -> list[SourcePair]:
        """The pairs whose objects may change."""
        return [pair for pair in self.pairs if pair.is_affected]

    @property
    def sides(self) -> list[list[Render]]:
        """The renders of each side that exists."""
        sides = []
        if self.has_current:
            sides.append(self.current)
        if self.has_proposed:
            sides.append(self.proposed)
        return sides


def sort_renders(renders: Iterable[Render]) -> list[Render]:
    """Sort by deployer.

    The last definition of an object wins, so the walk's order must not count.
    """
    return sorted(renders, key=lambda item: (len(item.source.deployers), item.source.deployers))


def list_objects(
    renders: Iterable[Render], *, with_second_render: bool = False
) -> list[RenderedObject]:
    """Return the objects of some renders."""
    objects = list[RenderedObject]()
    for render in renders:
        objects += render.objects
        if with_second_render and render.second_render is not render.objects:
            objects += render.second_render
    return objects
