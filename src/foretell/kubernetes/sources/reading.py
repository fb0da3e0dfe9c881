"""Split a render into objects, and edit and check them as Flux does after a build."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from foretell.errors import AgentRejected
from foretell.kubernetes.diff.identity import (
    CLUSTER_SCOPED,
    Identity,
    is_namespaced,
    read_crd_scopes,
    read_hook_phases,
)
from foretell.kubernetes.diff.manifests import Manifest, RawRender, parse_renders
from foretell.kubernetes.sources.objects import RenderedObject, YamlDocument, parse_objects
from foretell.kubernetes.sources.problems import FluxCheck, RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec, Placeholder, find_placeholders
from foretell.kubernetes.sources.variables import InvalidSubstitution, Substitution
from foretell.model.change import format_object_title
from foretell.model.config_merge import merge_config
from foretell.text.nested import get_map, is_equal
from foretell.text.wording import join_names
from foretell.text.yaml import dump

_FLUX = "kustomize.toolkit.fluxcd.io"


@dataclass(slots=True)
class SourceObjects:
    """The objects of one source, and what Flux would refuse.

    `variable_sources` is as `Substitution.sources`.
    """

    objects: list[RenderedObject] = field(default_factory=list)
    refusals: list[RenderProblem] = field(default_factory=list)
    variable_sources: Mapping[str, str] = field(default_factory=dict)

    def refuse(self, check: FluxCheck, reason: str) -> None:
        """Record a fault. The objects are read as if Flux accepted it."""
        self.refusals.append(RenderProblem(reason, is_error=True, lacks_objects=False, cause=check))


def read_objects(documents: Sequence[YamlDocument], deploy_spec: DeploySpec) -> SourceObjects:
    """Parse the objects, and apply the spec's variables, default namespace and common metadata."""
    result = SourceObjects()
    expanded = [(document, frozenset[Placeholder]()) for document in documents]
    if deploy_spec.variables:
        substitution = Substitution(deploy_spec.variables, deploy_spec.placeholders)
        expanded = [_substitute(item, substitution, result) for item in _split_documents(documents)]
        result.variable_sources = substitution.sources
    namespace = deploy_spec.namespace
    renders = parse_renders(
        [RawRender(item.text, item.file or "the render", namespace) for item, _ in expanded],
        {item.text: item.value for item, _ in expanded if item.value},
    )
    scopes = read_crd_scopes(item.value for render in renders for item in render.manifests)
    for (document, placeholders), render in zip(expanded, renders, strict=True):
        for manifest in (*render.overridden, *render.manifests):
            if deploy_spec.is_applied_by_flux:
                is_cluster_scoped = scopes.get(manifest.identity.group_kind)
                manifest = _prepare_for_flux(manifest, is_cluster_scoped, deploy_spec, result)
            result.objects.append(_make_object(manifest, document, deploy_spec, placeholders))
    if deploy_spec.is_applied_by_flux:
        manifests = (item for render in renders for item in (*render.overridden, *render.manifests))
        for title in _find_duplicates(item.identity for item in manifests):
            result.refuse(FluxCheck.FILES, f"kustomize build failed: {title} is defined twice")
    return result


def _make_object(
    manifest: Manifest,
    document: YamlDocument,
    deploy_spec: DeploySpec,
    placeholders: frozenset[Placeholder],
) -> RenderedObject:
    group, kind, namespace, name, _ = manifest.identity
    metadata = merge_config(
        manifest.value["metadata"], deploy_spec.metadata, {"namespace": namespace or None}
    )
    value = {**manifest.value, "metadata": metadata}
    is_same = manifest.value is document.value and is_equal(metadata, manifest.value["metadata"])
    text = document.text if is_same else dump(value)
    is_hook = bool(read_hook_phases(manifest.value))
    origin = document.file, is_hook, document.is_in_crds, document.cluster
    used = placeholders.union(find_placeholders(deploy_spec.placeholders, text))
    return RenderedObject(
        group, kind, namespace, name, text, value, *origin, placeholders=(*sorted(used),)
    )


def _split_documents(documents: Iterable[YamlDocument]) -> Iterator[YamlDocument]:
    """Yield one parsed document for each object that may have a variable."""
    for document in documents:
        if document.value or not ("$" in document.text or "\\" in document.text):
            yield document
        else:
            for value in parse_objects(document.text, document.file or "the render"):
                yield replace(document, text=dump(value), value=value)


def _is_disabled(value: Any, action: str, *keys: str) -> bool:
    return any(
        get_map(value, "metadata", key).get(f"{_FLUX}/{action}") == "disabled" for key in keys
    )


def _substitute(
    document: YamlDocument, substitution: Substitution, result: SourceObjects
) -> tuple[YamlDocument, frozenset[Placeholder]]:
    value = document.value
    if value is None or _is_disabled(value, "substitute", "labels", "annotations"):
        return document, frozenset()
    names = (str(get_map(value, "metadata").get(key) or "") for key in ("namespace", "name"))
    failure = f"post build failed for {format_object_title(value['kind'], *names)}"
    try:
        expansion = substitution.expand(document.text)
    except InvalidSubstitution as error:
        raise AgentRejected(f"{failure}: {error.message}. Write $${{ for a literal ${{") from None
    if expansion.unset:
        unset = join_names([f'"{name}"' for name in sorted(expansion.unset)])
        result.refuse(
            FluxCheck.VARIABLES,
            f"{failure}: variable not set (strict mode): {unset}. Flux before 2.9 leaves it empty. "
            "Set it, or write $${ for a literal ${",
        )
    if expansion.text != document.text:
        document = replace(document, text=expansion.text, value=None)
    return document, expansion.placeholders


def _prepare_for_flux(
    manifest: Manifest,
    is_cluster_scoped: bool | None,
    deploy_spec: DeploySpec,
    result: SourceObjects,
) -> Manifest:
    """Return the object as Flux applies it. `is_cluster_scoped` is None without a CRD."""
    identity, value = manifest.identity, manifest.value
    if is_cluster_scoped or identity.group_kind in CLUSTER_SCOPED:
        identity = identity._replace(namespace="")  # kustomize sets one for any custom kind
    elif not identity.namespace and (
        is_cluster_scoped is False or is_namespaced(identity.group_kind)
    ):
        reason = "namespace not specified. Set metadata.namespace or spec.targetNamespace"
        result.refuse(FluxCheck.NAMESPACE, f"{identity.title} {reason}")
        identity = identity._replace(namespace="default")
    if "sops" in value and not _is_disabled(value, "decrypt", "annotations"):
        if deploy_spec.decrypts:
            value = {key: item for key, item in value.items() if key != "sops"}
        elif identity.group_kind == ("", "Secret"):
            reason = "is SOPS encrypted, configuring decryption is required: set spec.decryption"
            result.refuse(FluxCheck.DECRYPTION, f"{identity.title} {reason}")
    return replace(manifest, identity=identity, value=value)


def _find_duplicates(identities: Iterable[Identity]) -> Iterator[str]:
    seen = set()
    for identity in identities:
        if identity in seen:
            yield identity.title
        seen.add(identity)
