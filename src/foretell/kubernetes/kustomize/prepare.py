"""Collect the input of kustomize for a directory, or for the post-renderer of a HelmRelease.

These functions parse untrusted files, so they run in the sandbox and download nothing.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.kubernetes.kustomize.build import (
    ROOT_DIRECTORY,
    ROOT_FILE,
    BuildChart,
    KustomizeBuild,
)
from foretell.kubernetes.kustomize.copier import KustomizationCopier, check_field_case
from foretell.kubernetes.kustomize.deployer_patches import find_deployer_patches
from foretell.kubernetes.kustomize.kustomization import KustomizationDirectory, read_kustomization
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.artifacts import ArtifactFiles
from foretell.kubernetes.sources.files.directories import RepositoryReader, is_chart
from foretell.kubernetes.sources.files.scanning import ManifestScan, scan_manifests
from foretell.kubernetes.sources.objects import RenderResult
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import Directory, Release
from foretell.kubernetes.sources.steps import StepContext
from foretell.system.reads import Reads
from foretell.text.yaml import dump

_EDITABLE_FIELDS = (
    "nameprefix", "namesuffix", "namespace", "images", "imagetags", "replicas", "labels",
    "commonlabels", "commonannotations",
)  # fmt: skip
"""The fields that a `KustomizeEdit` can change, in lowercase, because kustomize ignores case."""


def read_editable_fields(step: StepContext, source: Directory, *, root: Path) -> dict[str, Any]:
    """Return the part of a directory's kustomization that `source.edits` can change."""
    reader = RepositoryReader(root.resolve())
    path = reader.resolve(reader.root, source.location.path)
    has_file = reader.find_kustomization(path)
    kustomization = read_kustomization(reader, path) if has_file else Fields({})
    check_field_case(kustomization, source.location.path)

    directory = KustomizationDirectory(reader, source.location, path)
    fields = _apply_overrides(kustomization, source, directory).value.items()
    return {key: value for key, value in fields if key.lower() in _EDITABLE_FIELDS}


def prepare_directory(
    step: StepContext,
    source: Directory,
    *,
    root: Path,
    edited_fields: Mapping[str, Any] | None = None,
    records_inputs: bool = False,
    tracks_origins: bool = False,
) -> KustomizeBuild | RenderResult:
    """Read a directory, and everything that its kustomization refers to.

    Args:
        root: The checkout that has the directory.
        edited_fields: The result of `source.edits`, which replaces the `read_editable_fields`.
        records_inputs: Add the paths that the render depends on to `step.reads`. The build must
            then not be run, because it lacks the bases that an earlier call has recorded.
        tracks_origins: Have kustomize report the file of each object. This slows down patches.

    Returns:
        The build to run, or the finished result if the manifests don't need kustomize.
    """
    reads = step.reads if records_inputs else None
    reader = RepositoryReader(root.resolve(), reads=reads)
    if source.location.artifact:
        reader.artifact = ArtifactFiles(source.location.artifact, reads or Reads(reader.root))
    path = reader.resolve(reader.root, source.location.path)
    if reader.is_flux and not path.is_dir():
        raise AgentRejected(f"{source.location.path} is a file: Flux expects a directory")

    if source.needs_kustomization or reader.find_kustomization(path):
        kustomization = read_kustomization(reader, path)
    elif is_chart(path) and not reader.is_flux:
        raise AgentRejected(
            f"{reader.relative_path(path)} is a chart: use the agent helm, or set `helm`"
        )
    else:
        scan = scan_manifests(reader, path, source)
        resources = scan.resources
        if not _needs_kustomize(source, scan):
            documents = tuple(map(reader.read_document, resources))
            return RenderResult(documents, problems=tuple(reader.problems))
        # Mirrors `findOrGenerateKustomization` (fluxcd/pkg/kustomize 1.35.7).
        path = path if path.is_dir() else path.parent
        kustomization = Fields({"resources": [f"./{file.relative_to(path)}" for file in resources]})

    outermost = KustomizationDirectory(reader, source.location, path)
    kustomization = _apply_overrides(kustomization, source, outermost)
    if edited_fields is not None:
        kustomization = _replace_editable_fields(kustomization, edited_fields)
    build = _copy_outermost(outermost, kustomization, step, tracks_origins=tracks_origins)
    build.override_capabilities(source.capabilities)

    # A build can reuse the output of one that lacks only patches which select nothing. That is
    # useless if it's never run, and unsafe if it copies fields or has `buildMetadata` annotations.
    if not (reads or build.copies_fields or build.annotation_options):
        build.deployer_patches = find_deployer_patches(source, build.files[ROOT_FILE])
    return build


def _replace_editable_fields(kustomization: Fields, edited_fields: Mapping[str, Any]) -> Fields:
    fields = kustomization.value.items()
    others = {key: value for key, value in fields if key.lower() not in _EDITABLE_FIELDS}
    return replace(kustomization, value={**others, **edited_fields})


def _needs_kustomize(source: Directory, scan: ManifestScan) -> bool:
    """Return whether a directory without a kustomization still has to go through kustomize."""
    if scan.needs_kustomize:
        return True
    if not scan.resources:  # there is nothing to edit, but a component can still add objects
        return "components" in source.overrides
    return source.is_customized or not all(path.is_file() for path in scan.resources)


def _apply_overrides(
    kustomization: Fields, source: Directory, directory: KustomizationDirectory
) -> Fields:
    """Return the kustomization of `directory` with `source.overrides` applied.

    Flux and Argo CD edit the outermost kustomization.yaml before they build it, for example to add
    `patches`. For Flux, this mirrors `GenerateManifest` in kustomize_generator.go
    (fluxcd/pkg/kustomize 1.35.7). Argo CD overrides only `patches` and `components`, and makes its
    other changes with `edits.py`.
    """
    edited = dict(kustomization.value)
    overrides = Fields(source.overrides)

    for key, value in source.overrides.items():
        if key == "images" and directory.is_built_by_flux:
            edited[key] = _merge_images(kustomization, overrides)
        elif key in ("images", "replicas"):
            # An override replaces the whole entry with the same name.
            names = {entry.get_str("name") for entry in overrides.get_maps(key)}
            entries = kustomization.get_maps(key)
            kept = [entry.value for entry in entries if entry.get_str("name") not in names]
            edited[key] = _extend_or_replace(kept, value)
        elif key == "buildMetadata":
            edited[key] = value
        elif key == "components" and source.ignores_missing_components:
            paths = overrides.get_strs(key)
            existing = [path for path in paths if directory.reader.exists(directory.path, path)]
            edited[key] = _extend_or_replace(edited.get(key), existing)
        else:
            edited[key] = _extend_or_replace(edited.get(key), value)

    return replace(kustomization, value=edited)


def _extend_or_replace(old: object, new: object) -> object:
    if isinstance(old, list) and isinstance(new, list):
        return old + new
    if isinstance(old, dict) and isinstance(new, dict):
        return old | new
    return new


def _merge_images(kustomization: Fields, overrides: Fields) -> list[dict[str, Any]]:
    """Merge as kustomize-controller does since 1.9.4: a tag and a digest are replaced together."""
    images = [dict(entry.value) for entry in kustomization.get_maps("images")]
    for entry in overrides.get_maps("images"):
        image = next((old for old in images if old.get("name") == entry.get_str("name")), None)
        if image is None:
            images.append(dict(entry.value))
            continue
        image |= entry.pick("newName")
        if version := entry.pick("newTag", "digest"):
            image |= {"newTag": "", "digest": ""} | version
    return images


def _copy_outermost(
    directory: KustomizationDirectory,
    kustomization: Fields,
    step: StepContext,
    *,
    tracks_origins: bool,
) -> KustomizeBuild:
    _reject_empty(directory, kustomization)
    user_options = kustomization.get_strs("buildMetadata")
    options = set(user_options)
    if tracks_origins:
        options.add("originAnnotations")
    edited = replace(kustomization, value={**kustomization.value, "buildMetadata": sorted(options)})

    build = KustomizeBuild(problems=directory.reader.problems)
    KustomizationCopier(build, step, directory, edited).copy()

    # These annotations contain file paths, which can be restored only for copies of local files.
    annotation_options = [option for option in user_options if option.endswith("Annotations")]
    if annotation_options and not build.has_only_local_files:
        reason = f"{annotation_options[0]} isn't supported with charts, plug-ins or remote files"
        build.problems.append(RenderProblem(f"{kustomization.prefix}buildMetadata {reason}"))
    else:
        build.annotation_options = annotation_options
    return build


def _reject_empty(directory: KustomizationDirectory, kustomization: Fields) -> None:
    # Mirrors `CheckEmpty` in types/kustomization.go (Kustomize 5.8.1), which our copy would pass
    # because it gets `buildMetadata`. Flux adds it if `resources` is empty, and so passes too.
    fields = kustomization.value.items()
    is_empty = all(value in (None, "") or key in ("apiVersion", "kind") for key, value in fields)
    if is_empty and not directory.is_built_by_flux:
        raise AgentRejected(
            f"kustomize could not build {directory.name}: kustomization.yaml is "
            "empty. To deploy nothing, write `resources: []`"
        )


def prepare_post_renderer(release: Release) -> KustomizeBuild:
    """Return the build that applies a HelmRelease's last post-renderer.

    The input of the build is the same release with all earlier post-renderers applied.
    Mirrors `Kustomize.Run` in internal/postrender/kustomize.go (helm-controller 1.7.3).
    """
    *earlier, last = release.post_renderers
    fields = Fields(last)
    kustomization = {
        "resources": ["release.yaml"],
        "patches": [patch.pick("patch", "target") for patch in fields.get_maps("patches")],
        **fields.pick("images"),
    }
    source = replace(release, post_renderers=tuple(earlier), goes_through_kustomize=True)
    return KustomizeBuild(
        files={ROOT_FILE: dump(kustomization).encode()},
        charts={f"{ROOT_DIRECTORY}/release.yaml": BuildChart(source)},
        directories=["the post-renderer"],
    )
