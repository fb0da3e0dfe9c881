"""A node of the tree in `side.py`: the directories or charts of one Flux or Argo CD object."""

from dataclasses import dataclass
from enum import IntEnum, auto
from typing import NamedTuple

from foretell.kubernetes.gitops.pairs import ObjectSource, Render
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem


class SpecReadiness(IntEnum):
    """How much of a deployer's spec can be read with the objects that are rendered so far."""

    UNREADABLE = auto()
    LACKS_REFERENCES = auto()
    """It can be rendered, although an object that it refers to is missing."""
    COMPLETE = auto()


class DeployerId(NamedTuple):
    """Identifies a deployer by its YAML: equal copies are followed once, different ones each."""

    cluster: str
    text: str


@dataclass(eq=False, slots=True)
class Node:
    """A source in the tree.

    Attributes:
        render: None unless it has been rendered.
        is_discarded: It was removed from the tree, because its spec or an ancestor is outdated.
        replaced_by: The title of a Kustomization in it that deploys this same directory, or "".
    """

    source: ObjectSource
    render: Render | None = None
    is_discarded: bool = False
    replaced_by: str = ""

    @property
    def readiness(self) -> SpecReadiness:
        spec = self.source.spec
        if isinstance(spec, RenderProblem):
            return SpecReadiness.UNREADABLE
        return SpecReadiness.LACKS_REFERENCES if spec.lacks_references else SpecReadiness.COMPLETE

    @property
    def result(self) -> Render:
        """Its render, which is empty if the source was skipped or replaced."""
        if self.render is None or self.replaced_by:
            return Render(self.source, replaced_by=self.replaced_by)
        return self.render

    @property
    def deployer(self) -> RenderedObject:
        assert self.source.deployer, "the root has no deployer"
        return self.source.deployer

    @property
    def deployer_id(self) -> DeployerId:
        return DeployerId(self.deployer.cluster, self.deployer.text)
