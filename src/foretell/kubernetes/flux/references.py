"""List the objects and paths that a Flux object depends on, without validating it.

A plan uses these lists to find the deployers that a pull request may affect. For example, editing a
ConfigMap affects each HelmRelease that names it in `valuesFrom`. That must also work for an invalid
or unsupported spec, so these functions accept any YAML. Rendering uses the strict `resolver.py`
instead.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import product
from pathlib import PurePosixPath
from typing import Any, Self

from foretell.errors import ForetellError
from foretell.frozen import Frozen, replace
from foretell.kubernetes.flux.resolver import (
    BOOTSTRAP_REPOSITORY,
    ReferenceResolver,
    list_artifacts,
    normalize_path,
)
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import GitPath
from foretell.text.nested import find_maps, find_strings, get_field, get_map, get_maps

SECRET_KINDS = ("Secret", "SealedSecret", "ExternalSecret")
"""The kinds that are a Secret, or from which a controller creates one."""
_REFERENCED_KIND_SUFFIXES = ("ConfigMap", "Secret", "Repository", "HelmChart", "ExternalArtifact")
_INPUT_PROVIDER = "ResourceSetInputProvider"
GATE_KIND = "FeatureGate"
"""A Flux object "refers" to the object that changes a controller's feature gate."""
DIGEST_GATE = "DisableChartDigestTracking"
STRICT_GATE = "StrictPostBuildSubstitutions"
_CHANGED_GATE = re.compile(
    rf"({DIGEST_GATE})=(?:true|True|TRUE|[tT1])\b|({STRICT_GATE})=(?:false|False|FALSE|[fF0])\b"
)
_COMMENT = re.compile(r"(?<!\S)#.*+")
WORDS_BY_GATE = {DIGEST_GATE: ("chartRef", "OCIRepository"), STRICT_GATE: ("postBuild",)}
"""An object that depends on a gate has one of these words."""
_ANY_NAME = ""
"""Stands for the objects that a label selector matches."""
_FIELDS_WITHOUT_REFERENCES = ("values", "patches", "postRenderers", "healthChecks", "dependsOn")
_PATH_IN_TEMPLATE = re.compile(
    r"""
    \b(?:path|chart)
    (?: :[ ]++["']?+       # in YAML
      | \\?":[ ]?\\?"(?!/) # in JSON, perhaps escaped, but not an absolute path, as of an Ingress
    )
    (?P<path>[\w./-]*+)    # `./apps/` in `path: ./apps/<< inputs.name >>`
    (?P<variable>[<${]?)   # the start of `<<`, `${` or `{{`
    """,
    re.VERBOSE,
)


def list_changed_gates(candidate: RenderedObject) -> list[str]:
    """Return the feature gates for which an object gives a controller the non-default value."""
    if candidate.kind not in ("Deployment", "FluxInstance"):
        return []
    text = candidate.text
    if not (any(gate in text for gate in WORDS_BY_GATE) and _CHANGED_GATE.search(text)):
        return []
    # A patch is YAML in a string, so it still has its comments.
    text = _COMMENT.sub("", "\n".join(find_strings(candidate.value.get("spec"))))
    return sorted({match[1] or match[2] for match in _CHANGED_GATE.finditer(text)})


def is_gate_changed(gate: str, objects: Iterable[RenderedObject]) -> bool:
    return any(gate in list_changed_gates(candidate) for candidate in objects)


def can_be_referenced(candidate: RenderedObject) -> bool:
    """Return whether a reference in a Flux object, such as `valuesFrom`, may lead to this one."""
    is_data = candidate.kind in ("ConfigMap", _INPUT_PROVIDER, *SECRET_KINDS)
    return is_data or candidate.group.startswith("source.") or bool(list_changed_gates(candidate))


class FluxReference(Frozen):
    """Identifies an object that a Flux object in the same cluster refers to."""

    cluster: str
    kind: str
    namespace: str
    name: str

    @property
    def alias(self) -> str:
        """Its name in the setting `repoAliases`."""
        return f"{self.kind}/{self.name}"

    @classmethod
    def to(cls, referent: RenderedObject) -> Self:
        """Return the reference to an object. A SealedSecret or ExternalSecret is a Secret."""
        if gates := list_changed_gates(referent):
            return cls(referent.cluster, GATE_KIND, "", gates[0])
        kind = "Secret" if referent.kind.endswith("Secret") else referent.kind
        return cls(referent.cluster, kind, referent.namespace, referent.name)


def list_references_to(referent: RenderedObject) -> list[FluxReference]:
    """Return all references that may lead to an object, or to those created from it."""
    reference = FluxReference.to(referent)
    if reference.kind == GATE_KIND:
        return [replace(reference, name=gate) for gate in list_changed_gates(referent)]
    if referent.kind == _INPUT_PROVIDER:
        return [reference, replace(reference, name=_ANY_NAME)]

    spec = get_map(referent.value, "spec")
    if referent.kind == "ExternalSecret" and (target := get_field(spec, "target", "name")):
        return [reference, replace(reference, name=str(target))]
    if referent.kind == "ArtifactGenerator":
        return [
            FluxReference(referent.cluster, "ExternalArtifact", namespace, name)
            for namespace, name in list_artifacts(referent)
        ]
    return [reference]


def collect_references_to(referents: Iterable[RenderedObject]) -> frozenset[FluxReference]:
    """Return all references that may lead to one of the objects."""
    return frozenset(reference for obj in referents for reference in list_references_to(obj))


def make_own_source(reference: FluxReference) -> RenderedObject:
    """Return a GitRepository without a URL, which means the planned repository."""
    group = "source.toolkit.fluxcd.io"
    return RenderedObject(
        group=group,
        kind="GitRepository",
        namespace=reference.namespace,
        name=reference.name,
        text=f"{reference.namespace}/{reference.name}",
        value={"apiVersion": f"{group}/v1", "kind": "GitRepository", "spec": {}},
        cluster=reference.cluster,
    )


def is_own_source(manifest: RenderedObject) -> bool:
    """Return whether an object comes from `make_own_source`, and not from a render."""
    return manifest == make_own_source(FluxReference.to(manifest))


def list_references(
    deployer: RenderedObject, objects: Sequence[RenderedObject]
) -> list[FluxReference]:
    """Return the objects that a deployer names, and those that its sources name in turn."""
    direct = list(_list_direct_references(deployer))
    indirect: list[FluxReference] = []
    for source in objects:
        names_others = source.kind in ("ArtifactGenerator", "GitRepository", "HelmChart")
        if names_others and any(reference in direct for reference in list_references_to(source)):
            indirect += _list_direct_references(source)
    return direct + indirect


def _list_direct_references(deployer: RenderedObject) -> Iterator[FluxReference]:
    for entry in get_maps(deployer.value, "spec", "inputsFrom"):
        name = str(entry.get("name") or _ANY_NAME)
        yield FluxReference(deployer.cluster, _INPUT_PROVIDER, deployer.namespace, name)

    spec = get_map(deployer.value, "spec")
    chart_kind = get_field(spec, "chartRef", "kind") or get_field(spec, "chart", "kind")
    if chart_kind in ("OCIRepository", "ExternalArtifact"):
        yield FluxReference(deployer.cluster, GATE_KIND, "", DIGEST_GATE)
    if "postBuild" in spec:
        yield FluxReference(deployer.cluster, GATE_KIND, "", STRICT_GATE)

    # Any map with a suitable kind and a name counts, such as `sourceRef` or a `valuesFrom` entry.
    for entry in find_maps(deployer.value.get("spec"), _FIELDS_WITHOUT_REFERENCES):
        if "url" in entry:  # a FluxInstance's `sync` defines a source instead of referring to one
            continue
        if included := get_field(entry, "repository", "name"):  # a GitRepository's `include`
            kind, name = "GitRepository", str(included)
        elif entry.get("kind") and entry.get("name"):
            kind, name = str(entry["kind"]), str(entry["name"])
        else:
            continue

        is_bootstrap = (kind, name) == ("GitRepository", BOOTSTRAP_REPOSITORY)
        if kind.endswith(_REFERENCED_KIND_SUFFIXES) and not is_bootstrap:
            namespace = str(entry.get("namespace") or deployer.namespace)
            yield FluxReference(deployer.cluster, kind, namespace, name)


def list_paths(deployer: RenderedObject, objects: Sequence[RenderedObject]) -> list[GitPath]:
    """Return the paths in git that a Flux object names.

    For `path: ./apps`, the result is `GitPath("apps")`, whichever repository the source is. Every
    repository has the path ".", so only that one gets its source's URL, looked up in `objects`.
    """
    if deployer.kind == "ResourceSet":
        return list_template_paths(deployer.text)

    spec = get_map(deployer.value, "spec", "chart", "spec") or get_map(deployer.value, "spec")
    source = get_map(spec, "sourceRef")
    if source.get("kind") not in ("GitRepository", "ExternalArtifact", "Bucket"):
        return []

    directory = spec.get("chart") or spec.get("path") or "."
    names = list(find_strings([directory, spec.get("valuesFiles")]))
    names += (f"{directory}/{name}" for name in find_strings(spec.get("components")))
    if source.get("kind") == "ExternalArtifact":
        names += _list_copied_paths(str(source.get("name")), names, objects)
    paths = [GitPath(path) for path in sorted(set(map(normalize_path, names)) - {"."})]
    if normalize_path(str(directory)) == ".":
        with suppress(ForetellError):
            resolver = ReferenceResolver(objects, deployer.namespace)
            paths.append(resolver.guess_top_directory(Fields(source)))
    return paths


def list_template_paths(text: str) -> list[GitPath]:
    """Return the paths in an object's text. `path: ./apps/<< inputs.name >>` becomes `apps/*`."""
    return [
        GitPath(normalize_path(f"{path}*" if variable else path))
        for path, variable in _PATH_IN_TEMPLATE.findall(text)
        if path
    ]


def _list_copied_paths(
    name: str, paths: Sequence[str], objects: Sequence[RenderedObject]
) -> list[str]:
    """Return the paths in git that an ArtifactGenerator may copy to these paths of an artifact."""
    copies: list[Mapping[str, Any]] = []
    for generator in objects:
        for artifact in get_maps(generator.value, "spec", "artifacts"):
            if artifact.get("name") == name:
                copies += get_maps(artifact, "copy")

    origins = []
    for copy, path in product(copies, paths):
        origin = str(copy.get("from")).partition("/")[2]  # `apps/**` in `@repo/apps/**`
        target = PurePosixPath(normalize_path(str(copy.get("to")).removeprefix("@artifact")))
        used = PurePosixPath(normalize_path(path))
        if used.is_relative_to(target) and origin.endswith("**"):
            origins.append(origin.removesuffix("**") + str(used.relative_to(target)))
        elif used.is_relative_to(target) or target.is_relative_to(used):
            origins.append(origin)
    return origins
