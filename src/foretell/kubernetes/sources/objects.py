"""The documents and objects of a render."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Self

from foretell.kubernetes.diff.identity import Identity, KubeObject
from foretell.kubernetes.diff.manifests import RawRender, parse_renders
from foretell.kubernetes.diff.releases import ChartVersion
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import Placeholder
from foretell.model.diagnostic import Diagnostic
from foretell.model.evidence import RemoteVersion
from foretell.text.yaml import dump


@dataclass(frozen=True, slots=True)
class YamlDocument:
    """The text of one or more YAML documents. `file` is their source file, or "" if unknown.

    `is_in_crds` means that they come from `crds/` of a chart that Helm itself installs. `value`
    is set if `text` is the canonical YAML of one object, which then isn't parsed again. `cluster`
    is set if the source itself says where the objects go.
    """

    text: str = field(repr=False)
    file: str = ""
    is_in_crds: bool = False
    value: Mapping[str, Any] | None = field(default=None, repr=False, compare=False)
    cluster: str = ""
    skips_post_renderers: bool = False

    @classmethod
    def from_object(cls, value: Mapping[str, Any], file: str, is_in_crds: bool = False) -> Self:
        """Return the document of one parsed object."""
        return cls(dump(value), file, is_in_crds, value)


@dataclass(frozen=True, slots=True)
class RenderResult:
    """The objects rendered from one directory, Helm release or ApplicationSet.

    Charts may be rendered twice to detect random values, such as generated passwords. If the two
    renders differ, `second_render` has the objects of the second one. `values` are the charts'
    Helm values. `generators` has the names of Kustomize's ConfigMap and Secret generators.
    `variants` are other objects that the source can deploy. Only rules get them.
    """

    documents: tuple[YamlDocument, ...] = ()
    second_render: tuple[YamlDocument, ...] | None = None
    problems: tuple[RenderProblem, ...] = ()
    values: tuple[Mapping[str, Any], ...] = field(default=(), repr=False)
    generators: tuple[str, ...] = ()
    name_affixes: tuple[str, ...] = ()
    notes: tuple[Diagnostic, ...] = ()
    charts: tuple[ChartVersion, ...] = ()
    remotes: frozenset[RemoteVersion] = frozenset()
    variants: tuple[YamlDocument, ...] = ()


@dataclass(frozen=True, slots=True)
class RenderedObject:
    """A Kubernetes object.

    `deployers` is the chain of Flux and Argo CD objects that deploy it, such as
    `("", "Kustomization/flux-system/apps", "HelmRelease/shop/web")`. The first entry, "", stands
    for the path in the agent's config.
    """

    group: str
    kind: str
    namespace: str
    name: str
    text: str = field(repr=False)
    value: KubeObject = field(repr=False, compare=False)
    """Never change it in place. `text` is its canonical YAML, which is faster to compare."""
    file: str = ""
    is_hook: bool = False
    is_in_crds: bool = False
    cluster: str = ""
    deployers: tuple[str, ...] = ()
    name_affixes: tuple[str, ...] = ()
    """The prefixes and suffixes that kustomize may have added to the name."""
    placeholders: tuple[Placeholder, ...] = ()

    @property
    def key(self) -> tuple[str, ...]:
        """Return a key that is unique across clusters."""
        return self.cluster, self.group, self.kind, self.namespace, self.name

    @property
    def identity(self) -> Identity:
        """Return the identity within its cluster."""
        return Identity(self.group, self.kind, self.namespace, self.name)

    @property
    def title(self) -> str:
        """Return `KIND/NAMESPACE/NAME`."""
        return "/".join(filter(None, (self.kind, self.namespace, self.name)))

    @property
    def fields(self) -> Fields:
        """Return the value. Field errors show only the field's path, without the object's title."""
        return Fields(self.value)


def join_documents(documents: Iterable[YamlDocument | RenderedObject]) -> str:
    """Return one YAML stream."""
    return "".join(f"---\n{document.text}" for document in documents)


def parse_objects(text: str, source: str) -> list[dict[str, Any]]:
    """Parse a YAML stream. Raises InvalidRequest if a document isn't a Kubernetes object."""
    (render,) = parse_renders([RawRender(text, source, "")])
    return [manifest.value for manifest in (*render.overridden, *render.manifests)]
