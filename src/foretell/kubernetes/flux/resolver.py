"""Follow the references of a Flux object, using the rendered objects in place of a cluster.

For example, `sourceRef: {kind: GitRepository, name: apps}` with `path: ./web` resolves to the
directory `web` at the URL and revision of that GitRepository. "Source" and "artifact" have Flux's
meaning here: an object such as a GitRepository, and the archive of files that it produces.

Follows docs/spec/v1/gitrepositories.md (source-controller 1.10.3).
"""

import posixpath
from collections.abc import Sequence
from typing import Self

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.flux.fields import read_spec
from foretell.kubernetes.helm.config import OciChoice
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import Artifact, GitPath, RemoteChart
from foretell.prose import ObjectKey, compose
from foretell.reasons import Reason
from foretell.text.nested import get_maps

BOOTSTRAP_REPOSITORY = "flux-system"
"""The name of the GitRepository that `flux bootstrap` creates for the repository itself."""
_PLANNED_REPOSITORY_SPEC = Fields({})
"""A GitRepository without a URL stands for the planned repository."""
_MAX_INCLUDES = 20


class ReferenceResolver(Frozen):
    """Finds the objects that an object in `namespace` refers to."""

    objects: NoRepr[Sequence[RenderedObject]]
    namespace: str

    def enter(self, reference: Fields) -> Self:
        """Return the resolver for the namespace of a referenced object."""
        return replace(self, namespace=reference.get_str("namespace") or self.namespace)

    def find(self, kind: str, name: str) -> RenderedObject | None:
        """Return the last definition of an object, if there is one."""
        key = kind, self.namespace, name
        for candidate in reversed(self.objects):
            if (candidate.kind, candidate.namespace, candidate.name) == key:
                return candidate
        return None

    def read_source(self, reference: Fields) -> Fields:
        """Return the `spec` of a source. Raises NotRenderable if no planned file defines it."""
        kind = reference.get_str("kind")
        name = reference.get_str("name")
        resolver = self.enter(reference)
        if source := resolver.find(kind, name):
            return read_spec(source, f"{source.title}: ")
        if (kind, name) == ("GitRepository", BOOTSTRAP_REPOSITORY):
            return _PLANNED_REPOSITORY_SPEC

        key = ObjectKey(kind, resolver.namespace, name)
        message = compose(t"{key} isn't defined in the planned files").advise(
            t"If it should exist, commit its manifest in the cluster's directory"
        )
        raise NotRenderable(message, Reason.MISSING_SOURCE, missing=key)

    def guess_top_directory(self, reference: Fields) -> GitPath:
        """Return the top of a source, taking an undefined GitRepository for the planned one."""
        if reference.get_str("kind") != "GitRepository":
            return self.resolve_path(reference, ".")
        source = self.enter(reference).find("GitRepository", reference.get_str("name"))
        spec = source.fields.get_map("spec") if source else _PLANNED_REPOSITORY_SPEC
        return _read_git_path(spec, ".")

    def resolve_path(self, reference: Fields, path: str) -> GitPath:
        """Return the repository, revision and path for a `path` in a Flux `sourceRef`."""
        kind = reference.get_str("kind")
        if not (kind and reference.get_str("name")):
            raise AgentRejected(f"{reference.prefix.rstrip('.')}: expected a kind and a name")

        if kind == "ExternalArtifact":
            return self.enter(reference)._resolve_artifact_path(reference, normalize_path(path))
        if kind == "OCIRepository":
            archive = read_oci_repository(self.read_source(reference))
            return GitPath(
                normalize_path(path),
                archive.url,
                archive.version,
                artifact=Artifact(),
                archive=archive,
            )
        if kind != "GitRepository":
            raise NotRenderable(
                f"the files to deploy come from a source of kind {kind}, not from git",
                Reason.MISSING_SOURCE,
            )

        spec = self.read_source(reference)
        location = _read_location(spec, path)
        entries = spec.get_maps("include")
        if len(entries) > _MAX_INCLUDES:
            raise NotRenderable(
                f"{spec.prefix}include has more than {_MAX_INCLUDES} entries", Reason.LIMIT
            )
        includes = tuple(map(self.enter(reference)._read_include, entries))
        return replace(
            location, artifact=replace(location.artifact or Artifact(), includes=includes)
        )

    def _read_include(self, entry: Fields) -> tuple[str, GitPath]:
        """Return the directory that an `include` entry fills, and the location of its files."""
        name = entry.get_map("repository").get_str("name")
        spec = self.read_source(Fields({"kind": "GitRepository", "name": name}))
        spec.reject_unsupported("include")
        directory = normalize_path(entry.get_str("toPath") or name)
        return directory, _read_location(spec, entry.get_str("fromPath"))

    def _resolve_artifact_path(self, reference: Fields, path: str) -> GitPath:
        """Trace a path in an ExternalArtifact back to git, through its ArtifactGenerator."""
        name = reference.get_str("name")
        for generator in reversed(self.objects):
            is_generator = generator.kind == "ArtifactGenerator"
            if not is_generator or (self.namespace, name) not in list_artifacts(generator):
                continue

            resolver = replace(self, namespace=generator.namespace)
            spec = read_spec(generator, f"{generator.title}: ")
            sources = {f"@{source.get_str('alias')}": source for source in spec.get_maps("sources")}
            for artifact in spec.get_maps("artifacts"):
                namespace = artifact.get_str("namespace") or generator.namespace
                is_referenced = namespace == self.namespace and artifact.get_str("name") == name
                origin = _find_copied_directory(artifact, path)
                if origin is None or not is_referenced:
                    continue
                alias, _, path_prefix = origin.partition("/")  # `@repo` and `apps/`
                if alias in sources and sources[alias].get_str("kind") == "GitRepository":
                    return resolver.resolve_path(sources[alias], path_prefix + path)
        raise NotRenderable(
            f"ExternalArtifact {name} isn't a plain copy of directories in git",
            Reason.MISSING_SOURCE,
        )


def list_artifacts(generator: RenderedObject) -> list[tuple[str, str]]:
    """Return the namespace and name of each ExternalArtifact that an ArtifactGenerator creates."""
    return [
        (str(artifact.get("namespace") or generator.namespace), str(artifact.get("name")))
        for artifact in get_maps(generator.value, "spec", "artifacts")
    ]


def read_oci_repository(spec: Fields) -> RemoteChart:
    """Return the artifact of an OCIRepository: by digest, else by semver range, else by tag.

    Mirrors `getArtifactRef` in ocirepository_controller.go (source-controller 1.10.3).
    """
    if not spec.get_str("url").startswith("oci://"):
        raise NotRenderable(f"{spec.prefix}url isn't supported: expected oci://HOST/PATH")
    url, _, name = spec.get_str("url").rpartition("/")

    ref = spec.get_map("ref")
    if ref.get_str("digest"):
        key = "digest"
    elif ref.get_str("semver"):
        key = "semver"
    else:
        key = "tag"
    if "@" in ref.get_str(key):
        raise AgentRejected(f"{ref.prefix}{key}: Flux refuses `@`. Set the digest in its own field")

    media_type = spec.get_map("layerSelector").get_str("mediaType")
    is_range = key == "semver"
    choice = OciChoice(
        is_tag=not is_range,
        tag_filter=ref.get_str("semverFilter"),
        media_type=media_type,
        is_artifact=True,
    )
    return RemoteChart(url, name, ref.get_str(key) or "latest", choice)


def _read_location(spec: Fields, path: str) -> GitPath:
    artifact = Artifact(
        ignore=spec.get_str("ignore"),
        sparse_directories=tuple(
            name.removeprefix("./") for name in spec.get_strs("sparseCheckout")
        ),
        has_submodules=spec.get_bool("recurseSubmodules"),
    )
    return replace(_read_git_path(spec, normalize_path(path)), artifact=artifact)


def _read_git_path(spec: Fields, path: str) -> GitPath:
    """Return a path in a GitRepository, at the field of its `ref` that takes precedence."""
    url = spec.get_str("url")
    ref = spec.get_map("ref")
    if revision := ref.get_str("commit") or ref.get_str("name"):
        return GitPath(path, url, revision)
    if versions := ref.get_str("semver"):
        return GitPath(path, url, versions, is_range=True)
    if tag := ref.get_str("tag"):
        return GitPath(path, url, f"refs/tags/{tag}")

    branch = ref.get_str("branch")
    return GitPath(path, url, branch, is_branch=bool(branch))


def _find_copied_directory(artifact: Fields, path: str) -> str | None:
    """Return the source `@alias/directory/` from which a Flux ArtifactGenerator copies `path`.

    For example, if the artifact copies `@repo/apps/base/**` to `@artifact/base/`, the result for
    the path `base/web` is `@repo/apps/`. Return None unless all `copy` entries have this form, all
    copy from the same directory, and one of them includes `path`.
    """
    directories = set[str]()
    has_path = False
    for copy in artifact.get_maps("copy"):
        origin = copy.get_str("from")
        target = copy.get_str("to").removeprefix("@artifact/")
        is_plain_copy = not copy.pick("exclude", "strategy")
        keeps_relative_paths = origin.endswith(f"/{target}**")
        if not (is_plain_copy and keeps_relative_paths):
            return None
        directories.add(origin.removesuffix(f"{target}**"))
        has_path = has_path or f"{path}/".startswith(target)
    return directories.pop() if has_path and len(directories) == 1 else None


def normalize_path(path: str) -> str:
    """Return a path from the top of an artifact. Flux doesn't let `..` lead out of it.

    >>> normalize_path("../apps/web/"), normalize_path("")
    ('apps/web', '.')
    """
    return posixpath.normpath(f"/{path.lstrip('/')}").lstrip("/") or "."
