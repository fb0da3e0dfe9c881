"""Find the sources, ConfigMaps and Secrets that a Flux object refers to."""

import posixpath
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Self

from foretell.errors import AgentRejected, ForetellError, NotRenderable
from foretell.kubernetes.flux.fields import read_spec
from foretell.kubernetes.helm.config import OciChoice
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import Artifact, GitPath, RemoteChart
from foretell.reasons import Reason
from foretell.text.nested import find_maps, find_strings, get_field, get_map, get_maps

SECRET_KINDS = ("Secret", "SealedSecret", "ExternalSecret")
"""The kinds that are a Secret, or from which a controller creates one."""
BOOTSTRAP_REPOSITORY = "flux-system"
"""The name of the GitRepository that `flux bootstrap` creates for the repository itself."""
_REFERENCED_KINDS = ("ConfigMap", "Secret", "Repository", "HelmChart")
_INPUT_PROVIDER = "ResourceSetInputProvider"
_ANY_NAME = ""
"""Stands for the objects that a label selector matches."""
_FIELDS_WITHOUT_REFERENCES = ("values", "patches", "postRenderers", "healthChecks", "dependsOn")
_PATH_IN_TEMPLATE = re.compile(r"\b(?:path|chart): [\"']?+([\w./-]*+)([<$]?)")
_MAX_INCLUDES = 20


def can_be_referenced(candidate: RenderedObject) -> bool:
    """Return whether a reference in a Flux object, such as `valuesFrom`, may lead to this one."""
    is_data = candidate.kind in ("ConfigMap", _INPUT_PROVIDER, *SECRET_KINDS)
    return is_data or candidate.group.startswith("source.")


@dataclass(frozen=True, slots=True)
class FluxReference:
    """An object as a Flux object in `cluster` names it."""

    cluster: str
    kind: str
    namespace: str
    name: str

    @property
    def alias(self) -> str:
        """How `repoAliases` names it."""
        return f"{self.kind}/{self.name}"

    @classmethod
    def to(cls, item: RenderedObject) -> Self:
        """Return the reference to an object. An ExternalSecret stands for its Secret."""
        kind = "Secret" if item.kind.endswith("Secret") else item.kind
        return cls(item.cluster, kind, item.namespace, item.name)


def list_references_to(item: RenderedObject) -> list[FluxReference]:
    """Return all references that may lead to an object, including that of a selector."""
    reference = FluxReference.to(item)
    if item.kind == _INPUT_PROVIDER:
        return [reference, replace(reference, name=_ANY_NAME)]
    return [reference]


def make_own_source(reference: FluxReference) -> RenderedObject:
    """Return a GitRepository without a URL, which means the planned repository."""
    namespace, name, group = reference.namespace, reference.name, "source.toolkit.fluxcd.io"
    value = {"apiVersion": f"{group}/v1", "kind": "GitRepository", "spec": {}}
    source = RenderedObject(group, "GitRepository", namespace, name, f"{namespace}/{name}", value)
    return replace(source, cluster=reference.cluster, deployers=("",))


def list_references(
    deployer: RenderedObject, objects: Sequence[RenderedObject]
) -> list[FluxReference]:
    """Return the objects that a deployer names, directly or through a source. Accepts any spec."""
    references = list(_list_references(deployer))
    sources = (
        item
        for item in objects
        if item.kind in ("HelmChart", "GitRepository") and FluxReference.to(item) in references
    )
    return references + [reference for item in sources for reference in _list_references(item)]


def _list_references(deployer: RenderedObject) -> Iterator[FluxReference]:
    for entry in get_maps(deployer.value, "spec", "inputsFrom"):
        name = str(entry.get("name") or _ANY_NAME)
        yield FluxReference(deployer.cluster, _INPUT_PROVIDER, deployer.namespace, name)

    for entry in find_maps(deployer.value.get("spec"), _FIELDS_WITHOUT_REFERENCES):
        kind, name = str(entry.get("kind")), str(entry.get("name"))
        if included := get_field(entry, "repository", "name"):
            kind, name = "GitRepository", str(included)
        is_bootstrap = (kind, name) == ("GitRepository", BOOTSTRAP_REPOSITORY)
        # A FluxInstance's `sync` has a kind too, but defines that source and needs no name.
        is_reference = bool(included or entry.get("name")) and "url" not in entry
        if is_reference and kind.endswith(_REFERENCED_KINDS) and not is_bootstrap:
            namespace = str(entry.get("namespace") or deployer.namespace)
            yield FluxReference(deployer.cluster, kind, namespace, name)


def list_paths(deployer: RenderedObject, objects: Sequence[RenderedObject]) -> list[GitPath]:
    """Return the paths in git that a Flux object names. Accepts any spec.

    They may be in any repository. Only "." has the URL of its source, because every repository has
    that path.
    """
    if deployer.kind == "ResourceSet":
        matches = _PATH_IN_TEMPLATE.findall(deployer.text)
        return [
            GitPath(_normalize(path + "*" * len(variable))) for path, variable in matches if path
        ]
    spec = get_map(deployer.value, "spec")
    spec = get_map(spec, "chart", "spec") or spec
    source = get_map(spec, "sourceRef")
    if source.get("kind") not in ("GitRepository", "ExternalArtifact"):
        return []
    directory = spec.get("chart") or spec.get("path") or "."
    names = list(find_strings([directory, spec.get("valuesFiles")]))
    names += (f"{directory}/{name}" for name in find_strings(spec.get("components")))
    paths = [GitPath(path) for path in sorted(set(map(_normalize, names)) - {"."})]
    if _normalize(str(directory)) == ".":
        with suppress(ForetellError):
            paths += ReferenceResolver(objects, deployer.namespace).guess_top_directory(
                Fields(source)
            )
    return paths


def _normalize(path: str) -> str:
    """Return a path from the top of an artifact. Flux doesn't let `..` lead out of it."""
    return posixpath.normpath(f"/{path.lstrip('/')}").lstrip("/") or "."


@dataclass(frozen=True, slots=True)
class ReferenceResolver:
    """Finds the objects that an object in `namespace` refers to."""

    objects: Sequence[RenderedObject] = field(repr=False)
    namespace: str

    def enter(self, reference: Fields) -> Self:
        """Return the resolver for the namespace of a referenced object."""
        return replace(self, namespace=reference.get_str("namespace") or self.namespace)

    def find(self, kind: str, name: str) -> RenderedObject | None:
        """Return the last definition of an object, if there is one."""
        key = kind, self.namespace, name
        return next(
            (x for x in reversed(self.objects) if (x.kind, x.namespace, x.name) == key), None
        )

    def read_source(self, reference: Fields) -> Fields:
        """Return the `spec` of a source. Raises NotRenderable if no planned file defines it."""
        kind, name = reference.get_str("kind"), reference.get_str("name")
        resolver = self.enter(reference)
        if source := resolver.find(kind, name):
            return read_spec(source, f"{source.title}: ")
        if (kind, name) == ("GitRepository", BOOTSTRAP_REPOSITORY):
            # `flux bootstrap` creates this source. Without a URL, it means the planned repository.
            return Fields({})
        raise NotRenderable(
            f"it needs {kind}/{resolver.namespace}/{name}, and none of the planned files "
            "defines it",
            Reason.MISSING_SOURCE,
        )

    def guess_top_directory(self, reference: Fields) -> list[GitPath]:
        """Return the top of a source. One that no file defines may be the planned repository."""
        if reference.get_str("kind") != "GitRepository":
            return [self.resolve_path(reference, ".")]
        source = self.enter(reference).find("GitRepository", reference.get_str("name"))
        spec = source.fields.get_map("spec") if source else Fields({})
        return [GitPath(".", spec.get_str("url"), _read_revision(spec.get_map("ref")))]

    def resolve_path(self, reference: Fields, path: str) -> GitPath:
        """Return the repository, revision and path for a `path` in a Flux `sourceRef`."""
        kind = reference.get_str("kind")
        if not (kind and reference.get_str("name")):
            raise AgentRejected(f"{reference.prefix.rstrip('.')}: expected a kind and a name")
        if kind == "ExternalArtifact":
            return self.enter(reference)._resolve_artifact_path(reference, _normalize(path))
        if kind == "OCIRepository":
            archive = read_oci_repository(self.read_source(reference))
            return GitPath(_normalize(path), archive.url, archive.version, Artifact(), archive)
        if kind != "GitRepository":
            raise NotRenderable(
                f"its files come from a source of kind {kind}, not from git", Reason.MISSING_SOURCE
            )
        spec = self.read_source(reference)
        location = _read_location(spec, path)
        if len(entries := spec.get_maps("include")) > _MAX_INCLUDES:
            raise NotRenderable(
                f"{spec.prefix}include has more than {_MAX_INCLUDES} entries", Reason.LIMIT
            )
        includes = tuple(map(self.enter(reference)._read_include, entries))
        return replace(
            location, artifact=replace(location.artifact or Artifact(), includes=includes)
        )

    def _read_include(self, entry: Fields) -> tuple[str, GitPath]:
        name = entry.get_map("repository").get_str("name")
        spec = self.read_source(Fields({"kind": "GitRepository", "name": name}))
        spec.reject_unsupported("include")
        directory = _normalize(entry.get_str("toPath") or name)
        return directory, _read_location(spec, entry.get_str("fromPath"))

    def _resolve_artifact_path(self, reference: Fields, path: str) -> GitPath:
        name = reference.get_str("name")
        for generator in self.objects:
            key = generator.kind, generator.namespace
            if key != ("ArtifactGenerator", self.namespace) or name not in generator.text:
                continue
            spec = read_spec(generator, f"{generator.title}: ")
            sources = {f"@{source.get_str('alias')}": source for source in spec.get_maps("sources")}
            for artifact in spec.get_maps("artifacts"):
                alias, _, directory = _find_copied_directory(artifact, path).partition("/")
                source = sources.get(alias, Fields({}))
                if artifact.get_str("name") == name and source.get_str("kind") == "GitRepository":
                    return self.resolve_path(source, directory + path)
        raise NotRenderable(
            f"ExternalArtifact {name} isn't a plain copy of directories in git",
            Reason.MISSING_SOURCE,
        )


def read_oci_repository(spec: Fields) -> RemoteChart:
    """Return what an OCIRepository selects. Source: Flux's docs, "OCI Repositories"."""
    if not spec.get_str("url").startswith("oci://"):
        raise NotRenderable(f"{spec.prefix}url isn't supported: expected oci://HOST/PATH")
    url, _, name = spec.get_str("url").rpartition("/")
    ref = spec.get_map("ref")
    key = next(filter(ref.get_str, ("digest", "semver")), "tag")
    if "@" in ref.get_str(key):
        raise AgentRejected(f"{ref.prefix}{key}: Flux refuses `@`. Set the digest in its own field")
    media_type = spec.get_map("layerSelector").get_str("mediaType")
    choice = OciChoice(key != "semver", ref.get_str("semverFilter"), media_type)
    return RemoteChart(url, name, ref.get_str(key) or "latest", choice)


def _read_location(spec: Fields, path: str) -> GitPath:
    artifact = Artifact(
        ignore=spec.get_str("ignore"),
        sparse_directories=tuple(
            name.removeprefix("./") for name in spec.get_strs("sparseCheckout")
        ),
        has_submodules=spec.get_bool("recurseSubmodules"),
    )
    revision = _read_revision(spec.get_map("ref"))
    return GitPath(_normalize(path), spec.get_str("url"), revision, artifact)


def _read_revision(ref: Fields) -> str:
    tag = f"refs/tags/{ref.get_str('tag')}" if ref.get_str("tag") else ""
    return ref.get_str("commit") or ref.get_str("name") or tag or ref.get_str("branch")


def _find_copied_directory(artifact: Fields, path: str) -> str:
    """Return the source `@alias/directory/` from which a Flux ArtifactGenerator copies `path`.

    For example, if the artifact copies `@repo/apps/base/**` to `@artifact/base/`, the result for
    the path `base/web` is `@repo/apps/`. Return "" unless all `copy` entries have this form, all
    copy from the same directory, and one of them includes `path`.
    """
    directories, has_path = set(), False
    for copy in artifact.get_maps("copy"):
        origin, target = copy.get_str("from"), copy.get_str("to").removeprefix("@artifact/")
        if copy.pick("exclude", "strategy") or not origin.endswith(f"/{target}**"):
            return ""
        directories.add(origin.removesuffix(f"{target}**"))
        has_path = has_path or f"{path}/".startswith(target)
    return directories.pop() if has_path and len(directories) == 1 else ""
