"""Parse rendered YAML into objects, and apply the edits that their deployer makes afterwards.

A deployer can substitute variables, set a default namespace, and add labels and annotations.

Flux also refuses some objects, such as a Deployment without a namespace. Each refusal is recorded,
and the object is kept as if Flux had accepted it, so that the plan can still show its diff.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from foretell.errors import AgentRejected
from foretell.frozen import Frozen, replace
from foretell.kubernetes.objects.identity import (
    CLUSTER_SCOPED,
    GroupKind,
    Identity,
    KubeObject,
    is_namespaced,
    read_crd_scopes,
    read_hook_phases,
)
from foretell.kubernetes.objects.manifests import Manifest, ParsedRender, RawRender, parse_renders
from foretell.kubernetes.objects.secret_values import find_repeated_entries
from foretell.kubernetes.sources.objects import RenderedObject, YamlDocument, parse_objects
from foretell.kubernetes.sources.problems import FluxCheck, RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec, Placeholder, find_placeholders
from foretell.kubernetes.sources.variables import InvalidSubstitution, Substitution
from foretell.model.inputs.config_merge import merge_config
from foretell.prose import ObjectKey, Text, compose
from foretell.text.nested import get_map, is_equal
from foretell.text.wording import join_names
from foretell.text.yaml import dump

_SUBSTITUTE = "kustomize.toolkit.fluxcd.io/substitute"
_DECRYPT = "kustomize.toolkit.fluxcd.io/decrypt"


@dataclass(slots=True)
class SourceObjects:
    """The objects of one directory, chart or file.

    Attributes:
        refusals: The errors with which Flux would refuse to apply them.
        variable_sources: For each variable used, the titles of the objects that hide its value.
        repeated_entries: The entries of the Secrets that repeat a key, for masking.
    """

    objects: list[RenderedObject] = field(default_factory=list)
    refusals: list[RenderProblem] = field(default_factory=list)
    variable_sources: Mapping[str, str] = field(default_factory=dict)
    repeated_entries: list[KubeObject] = field(default_factory=list, repr=False)


class _Substituted(Frozen):
    """A document after variable substitution, with the placeholders left for hidden values."""

    document: YamlDocument
    placeholders: frozenset[Placeholder] = frozenset()
    refusal: RenderProblem | None = None


def read_objects(documents: Sequence[YamlDocument], deploy_spec: DeploySpec) -> SourceObjects:
    """Parse the objects, and apply the spec's variables, default namespace and common metadata."""
    result = SourceObjects()
    for document in documents:
        if document.value is None:  # otherwise, its text is canonical
            result.repeated_entries += find_repeated_entries(document.text)

    if deploy_spec.variables:
        substitution = Substitution(deploy_spec.variables, deploy_spec.placeholders)
        entries = [_substitute(document, substitution) for document in _split_documents(documents)]
        result.refusals += [
            replace(entry.refusal, file=entry.document.file) for entry in entries if entry.refusal
        ]
        result.variable_sources = substitution.sources
    else:
        entries = [_Substituted(document) for document in documents]

    renders = _parse_documents([entry.document for entry in entries], deploy_spec.namespace)
    scopes = read_crd_scopes(manifest.value for render in renders for manifest in render.manifests)

    identities = []
    for entry, render in zip(entries, renders, strict=True):
        # `overridden` has the earlier definitions of objects that the document repeats.
        for manifest in (*render.overridden, *render.manifests):
            identities.append(manifest.identity)
            if deploy_spec.is_applied_by_flux:
                manifest, namespace_refusals = _apply_flux_namespace(manifest, scopes)
                manifest, sops_refusals = _apply_flux_decryption(manifest, deploy_spec)
                for refusal in namespace_refusals + sops_refusals:
                    result.refusals.append(replace(refusal, file=entry.document.file))
            result.objects.append(_make_object(manifest, entry, deploy_spec))

    if deploy_spec.is_applied_by_flux:
        result.refusals += _refuse_duplicates(identities)
    return result


def _parse_documents(documents: Sequence[YamlDocument], namespace: str) -> list[ParsedRender]:
    """Return one render for each document. A document that has a `value` isn't parsed again."""
    raw_renders = []
    for document in documents:
        source = document.file or "the rendered output"
        # A parsed document has been reformatted, so its line numbers aren't those of its file.
        locations = {document.text: source} if document.value else {}
        raw_renders.append(RawRender(document.text, source, namespace, locations))

    already_parsed = {document.text: document.value for document in documents if document.value}
    return parse_renders(raw_renders, already_parsed)


def _split_documents(documents: Iterable[YamlDocument]) -> Iterator[YamlDocument]:
    """Split the documents that may contain a variable, because Flux substitutes per object."""
    for document in documents:
        # A backslash can hide a dollar sign: YAML reads "\x24{NAME}" as ${NAME}.
        if document.value or not ("$" in document.text or "\\" in document.text):
            yield document
        else:
            for value in parse_objects(document.text, document.file or "the rendered output"):
                yield replace(document, text=dump(value), value=value)


def _substitute(document: YamlDocument, substitution: Substitution) -> _Substituted:
    """Substitute the variables in one object, unless it opts out with a label or an annotation.

    Mirrors `SubstituteVariables` in kustomize_varsub.go (fluxcd/pkg/kustomize 1.35.7).
    """
    value = document.value
    if value is None:  # `_split_documents` found no variable
        return _Substituted(document)
    for key in ("labels", "annotations"):
        if get_map(value, "metadata", key).get(_SUBSTITUTE) == "disabled":
            return _Substituted(document)

    names = (str(get_map(value, "metadata").get(key) or "") for key in ("namespace", "name"))
    failure = compose(t"post build failed for {ObjectKey(value['kind'], *names)}")
    try:
        expansion = substitution.expand(document.text)
    except InvalidSubstitution as error:
        raise AgentRejected(f"{failure}: {error.message}. Write $${{ for a literal ${{") from None

    refusal = None
    if expansion.unset:
        unset = join_names([f'"{name}"' for name in sorted(expansion.unset)])
        refusal = _make_refusal(
            FluxCheck.VARIABLES,
            compose(
                t"{failure}: variable not set (strict mode): {unset}. Flux before 2.9 leaves it "
                t"empty. Set it, or write $${{ for a literal ${{"
            ),
        )
    if expansion.text != document.text:
        document = replace(document, text=expansion.text, value=None)  # None: parse it again
    return _Substituted(document, expansion.placeholders, refusal)


def _apply_flux_namespace(
    manifest: Manifest, crd_is_cluster_scoped: Mapping[GroupKind, bool]
) -> tuple[Manifest, list[RenderProblem]]:
    """Return the object in the namespace that Flux applies it to, and any refusal."""
    identity = manifest.identity
    kind = identity.group_kind
    if crd_is_cluster_scoped.get(kind) or kind in CLUSTER_SCOPED:
        # Kustomize sets a namespace for any custom kind.
        return replace(manifest, identity=identity._replace(namespace="")), []

    has_namespaced_crd = kind in crd_is_cluster_scoped
    if not identity.namespace and (has_namespaced_crd or is_namespaced(kind)):
        reason = "namespace not specified. Set metadata.namespace or spec.targetNamespace"
        refusal = _make_refusal(FluxCheck.NAMESPACE, compose(t"{identity.key} {reason}"))
        return replace(manifest, identity=identity._replace(namespace="default")), [refusal]
    return manifest, []


def _apply_flux_decryption(
    manifest: Manifest, deploy_spec: DeploySpec
) -> tuple[Manifest, list[RenderProblem]]:
    """Return the object after Flux's SOPS step, and any refusal.

    Mirrors `apply` in kustomization_controller.go (kustomize-controller 1.9.6).
    """
    value = manifest.value
    if "sops" not in value or get_map(value, "metadata", "annotations").get(_DECRYPT) == "disabled":
        return manifest, []
    if deploy_spec.decrypts:  # that removes the `sops` block, although a plan keeps the ciphertext
        value = {key: content for key, content in value.items() if key != "sops"}
        return replace(manifest, value=value), []

    identity = manifest.identity
    if identity.group_kind == ("", "Secret"):
        reason = "is SOPS encrypted, configuring decryption is required: set spec.decryption"
        return manifest, [_make_refusal(FluxCheck.DECRYPTION, compose(t"{identity.key} {reason}"))]
    return manifest, []


def _make_object(
    manifest: Manifest, entry: _Substituted, deploy_spec: DeploySpec
) -> RenderedObject:
    document = entry.document
    identity = manifest.identity
    namespace = {"namespace": identity.namespace or None}  # None removes the key
    metadata = merge_config(manifest.value["metadata"], deploy_spec.metadata, namespace)
    value = {**manifest.value, "metadata": metadata}

    has_original_value = manifest.value is document.value  # the parser reuses `already_parsed`
    is_unedited = has_original_value and is_equal(metadata, manifest.value["metadata"])
    text = document.text if is_unedited else dump(value)
    placeholders = entry.placeholders.union(find_placeholders(deploy_spec.placeholders, text))
    return RenderedObject(
        group=identity.group,
        kind=identity.kind,
        namespace=identity.namespace,
        name=identity.name,
        text=text,
        value=value,
        file=document.file,
        is_hook=bool(read_hook_phases(manifest.value)),
        is_in_crds=document.is_in_crds,
        cluster=document.cluster,
        placeholders=tuple(sorted(placeholders)),
        has_implicit_namespace=manifest.has_implicit_namespace,
    )


def _refuse_duplicates(identities: Iterable[Identity]) -> Iterator[RenderProblem]:
    """Mirrors `Append` in resmap/reswrangler.go (Kustomize 5.8.1)."""
    seen = set()
    for identity in identities:
        if identity in seen:
            message = compose(t"kustomize build failed: {identity.key} is defined twice")
            yield _make_refusal(FluxCheck.FILES, message)
        seen.add(identity)


def _make_refusal(check: FluxCheck, message: Text) -> RenderProblem:
    return RenderProblem(message, is_error=True, lacks_objects=False, cause=check)
