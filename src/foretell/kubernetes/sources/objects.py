"""The output of rendering a source.

A renderer returns a `RenderResult` with `YamlDocument`s. `reading.py` then turns these into one
`RenderedObject` for each Kubernetes object.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Self

from foretell.frozen import DERIVED, Frozen, NoRepr
from foretell.kubernetes.deployers.chart_versions import ChartVersion
from foretell.kubernetes.objects.identity import Identity, KubeObject, format_title
from foretell.kubernetes.objects.manifests import RawRender, parse_renders
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import Placeholder
from foretell.model.diagnostic import Diagnostic
from foretell.model.results.round_facts import RemoteVersion
from foretell.prose import ObjectKey
from foretell.text.yaml import dump

DeployerChain = tuple[ObjectKey | None, ...]
"""Deployers, the outermost first. It starts with None for the *root*, the path in the config."""
OWN_CLUSTER = ""
"""The `cluster` of the objects that stay in the planned cluster."""


@dataclass(frozen=True, slots=True)
class YamlDocument:
    """The text of one or more YAML documents.

    Attributes:
        file: The repository path that they come from, or "" if it's unknown or remote.
        is_in_crds: They come from `crds/` of a chart that Helm itself installs.
        value: The parsed object, if `text` is the canonical YAML of exactly one. It saves a parse.
        cluster: The cluster that they go to, if the source itself specifies one.
        skips_post_renderers: Helm doesn't pass them to post-renderers, as with files in `crds/`.
    """

    text: str = field(repr=False)
    file: str = ""
    is_in_crds: bool = False
    value: Mapping[str, Any] | None = field(
        default=None, repr=False, compare=False, metadata=DERIVED
    )
    cluster: str = ""
    skips_post_renderers: bool = False

    @classmethod
    def from_object(cls, value: Mapping[str, Any], file: str, is_in_crds: bool = False) -> Self:
        """Return the document of one parsed object."""
        return cls(dump(value), file, is_in_crds, value)


class RenderResult(Frozen):
    """The output of one directory, Helm release or ApplicationSet.

    Attributes:
        second_render: The output of rendering the same input again, if it differs. This reveals
            random values, such as generated passwords.
        problems: The reasons why `documents` is incomplete.
        values: The Helm values of the charts, so that secrets in them can be masked.
        generators: The names of Kustomize's ConfigMap and Secret generators.
        name_affixes: The prefixes and suffixes that kustomize may have added to names.
        remotes: The versions of the charts, repositories and files that were fetched.
        variants: Other objects that the source can deploy, for example on a Helm install instead
            of an upgrade. Policy rules check them, but the diff omits them.
    """

    documents: tuple[YamlDocument, ...] = ()
    second_render: tuple[YamlDocument, ...] | None = None
    problems: tuple[RenderProblem, ...] = ()
    values: NoRepr[tuple[Mapping[str, Any], ...]] = ()
    generators: tuple[str, ...] = ()
    name_affixes: tuple[str, ...] = ()
    notes: tuple[Diagnostic, ...] = ()
    charts: tuple[ChartVersion, ...] = ()
    remotes: frozenset[RemoteVersion] = frozenset()
    variants: tuple[YamlDocument, ...] = ()


class CrdStub(Frozen):
    """The result of `make_crd_stub` for the CRD whose text is `original_text`."""

    original_text: NoRepr[str]
    text: NoRepr[str]
    value: NoRepr[KubeObject]


@dataclass(frozen=True, slots=True)
class RenderedObject:
    """A Kubernetes object.

    Attributes:
        text: The canonical YAML of `value`, which is faster to compare.
        value: The parsed object. Never change it in place, as `text` would no longer match.
        deployers: The chain of Flux and Argo CD objects that deploy it.
        name_affixes: The prefixes and suffixes that kustomize may have added to the name.
        placeholders: The texts in it that stand for unreadable or secret values.
        has_implicit_namespace: The namespace in `value` is a default, which the render lacks.
        stub: The stub of a large CRD, if it's known. It's outdated once `text` is replaced.
    """

    group: str
    kind: str
    namespace: str
    name: str
    text: str = field(repr=False)
    value: KubeObject = field(repr=False, compare=False, metadata=DERIVED)
    file: str = ""
    is_hook: bool = False
    is_in_crds: bool = False
    cluster: str = OWN_CLUSTER
    deployers: DeployerChain = (None,)
    name_affixes: tuple[str, ...] = ()
    placeholders: tuple[Placeholder, ...] = ()
    has_implicit_namespace: bool = field(default=False, compare=False)
    stub: CrdStub | None = field(default=None, repr=False, compare=False, metadata=DERIVED)

    @property
    def key(self) -> tuple[str, ...]:
        """Return a key that is unique across clusters."""
        return self.cluster, self.group, self.kind, self.namespace, self.name

    @property
    def identity(self) -> Identity:
        """Return the identity within its cluster."""
        return Identity(self.group, self.kind, self.namespace, self.name)

    @property
    def object_key(self) -> ObjectKey:
        """Return the key that identifies it as a deployer."""
        return ObjectKey(self.kind, self.namespace, self.name)

    @property
    def title(self) -> str:
        """Return `KIND/NAMESPACE/NAME`."""
        return format_title(self.object_key)

    @property
    def deployed_by(self) -> ObjectKey | None:
        """Return its direct deployer, or None if the root renders it."""
        return self.deployers[-1]

    @property
    def fields(self) -> Fields:
        """Return typed access to `value`. Its errors name the field, but not the object."""
        return Fields(self.value)


def join_documents(documents: Iterable[YamlDocument | RenderedObject]) -> str:
    """Return one YAML stream."""
    return "".join(f"---\n{document.text}" for document in documents)


def parse_objects(text: str, source: str) -> list[dict[str, Any]]:
    """Parse a YAML stream. Raises InvalidRequest if a document isn't a Kubernetes object."""
    (render,) = parse_renders([RawRender(text, source, default_namespace="")])
    # `overridden` has the earlier definitions of repeated objects, so the last one stays last.
    return [manifest.value for manifest in (*render.overridden, *render.manifests)]
