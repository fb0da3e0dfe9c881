"""Split renders into objects, and edit them as Flux does after a build."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Self

from foretell.kubernetes.diff.identity import Identity, read_hook_phases
from foretell.kubernetes.diff.manifests import RawRender, parse_renders
from foretell.kubernetes.diff.releases import ChartVersion
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import DeploySpec, NotRenderable, RenderGap, Variables
from foretell.model.context import merge_config
from foretell.text.yaml import dump

_VARIABLE = re.compile(r"\$\$|\$\{(?P<name>\w++)(?P<operator>:?[-=])?(?P<argument>[^}\n]{0,999})\}")
_SUBSTITUTE_ANNOTATION = "kustomize.toolkit.fluxcd.io/substitute"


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

    @classmethod
    def from_object(cls, value: Mapping[str, Any], file: str, is_in_crds: bool = False) -> Self:
        """Return the document of one parsed object."""
        return cls(dump(value), file, is_in_crds, value)


@dataclass(frozen=True, slots=True)
class RenderResult:
    """The objects rendered from one folder, Helm release or ApplicationSet.

    Charts may be rendered twice to detect random values, such as generated passwords. If the two
    renders differ, `second_render` has the objects of the second one. `values` are the charts'
    Helm values. `generators` has the names of Kustomize's ConfigMap and Secret generators.
    """

    documents: tuple[YamlDocument, ...] = ()
    second_render: tuple[YamlDocument, ...] | None = None
    gaps: tuple[RenderGap, ...] = ()
    values: tuple[Mapping[str, Any], ...] = field(default=(), repr=False)
    generators: tuple[str, ...] = ()
    name_affixes: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    chart: ChartVersion | None = None


@dataclass(frozen=True, slots=True)
class RenderedObject:
    """A Kubernetes object.

    `owners` is the chain of Flux and Argo CD objects that deploy it, such as
    `("", "Kustomization/flux-system/apps", "HelmRelease/shop/web")`. The first entry, "", stands
    for the path in the agent's config.
    """

    group: str
    kind: str
    namespace: str
    name: str
    text: str = field(repr=False)
    file: str = ""
    is_hook: bool = False
    is_in_crds: bool = False
    cluster: str = ""
    owners: tuple[str, ...] = ()
    name_affixes: tuple[str, ...] = ()
    """The prefixes and suffixes that kustomize may have added to the name."""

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

    def parse(self) -> Fields:
        """Parse the YAML. Field errors show only the field's path, without the object's title."""
        return Fields(Fields.parse(self.text, self.title).value)


def join_documents(documents: Iterable[YamlDocument | RenderedObject]) -> str:
    """Return one YAML stream."""
    return "---\n".join(document.text for document in documents)


def parse_objects(text: str, source: str) -> list[dict[str, Any]]:
    """Parse a YAML stream. Raises InvalidRequest if a document isn't a Kubernetes object."""
    (render,) = parse_renders([RawRender(text, source, "")])
    return [manifest.value for manifest in render.manifests]


def read_objects(
    documents: Sequence[YamlDocument], deploy_spec: DeploySpec
) -> list[RenderedObject]:
    """Parse the objects, and apply the spec's variables, default namespace and common metadata."""
    if variables := deploy_spec.variables:
        documents = [_substitute(item, variables) for item in _split_documents(documents)]
    renders = parse_renders(
        [
            RawRender(document.text, document.file or "the render", deploy_spec.namespace)
            for document in documents
        ],
        {document.text: document.value for document in documents if document.value},
    )
    objects = []
    for document, render in zip(documents, renders, strict=True):
        for manifest in render.manifests:
            group, kind, namespace, name, _ = manifest.identity
            metadata = merge_config(
                manifest.value["metadata"], deploy_spec.metadata, {"namespace": namespace or None}
            )
            text = dump({**manifest.value, "metadata": metadata})
            is_hook = bool(read_hook_phases(manifest.value))
            origin = document.file, is_hook, document.is_in_crds, document.cluster
            objects.append(RenderedObject(group, kind, namespace, name, text, *origin))
    return objects


def find_unresolved_variables(objects: Iterable[RenderedObject]) -> list[str]:
    """Return the names of the Flux variables (`${NAME}`) that weren't substituted."""
    names = {match["name"] for item in objects for match in _VARIABLE.finditer(item.text)}
    return sorted(filter(None, names))


def _split_documents(documents: Iterable[YamlDocument]) -> Iterator[YamlDocument]:
    """Yield one parsed document for each object."""
    for document in documents:
        if document.value:
            yield document
        else:
            for value in parse_objects(document.text, document.file or "the render"):
                yield replace(document, text=dump(value), value=value)


def _substitute(document: YamlDocument, variables: Variables) -> YamlDocument:
    """Replace variables in the object's YAML (Flux's docs, "Post build variable substitution")."""

    def expand(match: re.Match[str]) -> str:
        name = match["name"]
        if name not in variables.values and not variables.is_complete:
            return match[0]
        if name is None:
            return "$"  # the match is the escape `$$`
        if match["argument"] and (not match["operator"] or "${" in match["argument"]):
            raise NotRenderable(
                "only the variable forms ${name} and ${name:=default} are supported"
            )
        return variables.values.get(name, "").replace("\n", "") or match["argument"]

    metadata = Fields(document.value or {}).get_map("metadata")
    for key in ("labels", "annotations"):
        if metadata.get_map(key).get_str(_SUBSTITUTE_ANNOTATION) == "disabled":
            return document
    text = _VARIABLE.sub(expand, document.text)
    return document if text == document.text else replace(document, text=text, value=None)
