"""Translate the `kustomize` options of an Application's source into kustomization fields.

Argo CD runs `kustomize edit` on the kustomization file before it builds. This module computes the
same edits, and raises AgentRejected where that command would fail. For example,
`images: [web:v2]` becomes `images: [{name: web, newTag: v2}]`.

Mirrors `Build` in util/kustomize/kustomize.go (Argo CD 3.6.7).
"""

import re
from typing import Any

from foretell.errors import AgentRejected
from foretell.kubernetes.argocd.environment import BuildEnvironment
from foretell.kubernetes.kustomize.kustomization import parse_image, read_kustomization
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.files.directories import KUSTOMIZATION_FILES, RepositoryReader
from foretell.kubernetes.sources.specs import Directory, GitPath

_KEEP = "*"
"""Keeps a value of the kustomization's image: `web=*:v2` sets the tag, and keeps `newName`."""
_FORCE_OPTIONS = {
    "commonAnnotations": "forceCommonAnnotations",
    "commonLabels": "forceCommonLabels",
}


def read_kustomize_source(
    reader: RepositoryReader, location: GitPath, options: Fields, environment: BuildEnvironment
) -> Directory:
    """Return the directory to build, with the edits to its kustomization."""
    existing = Fields({})  # the kustomization file, which only matters if there are edits
    if options.value:
        existing = read_kustomization(reader, reader.find(location.path))

    annotations = options.get_str_map("commonAnnotations")
    if options.get_bool("commonAnnotationsEnvsubst"):
        annotations = environment.substitute_values(annotations)
    _reject_existing(options, "commonAnnotations", existing.get_map("commonAnnotations"))

    components = _read_components(reader, location, options, existing)
    overrides = {
        **options.pick("namePrefix", "nameSuffix", "namespace", "patches"),
        **_read_labels(options, existing, environment),
        "commonAnnotations": annotations,
        "components": components,
        "images": _read_images(options, existing, environment),
        "replicas": list(map(_read_replica, options.get_maps("replicas"))),
    }
    return Directory(
        location,
        {key: value for key, value in overrides.items() if value},
        needs_kustomization=True,
        capabilities=options.pick("kubeVersion", "apiVersions"),
    )


def _read_components(
    reader: RepositoryReader, location: GitPath, options: Fields, existing: Fields
) -> list[str]:
    components = []
    for name in options.get_strs("components"):
        if name in existing.get_strs("components"):
            continue
        is_required = not options.get_bool("ignoreMissingComponents")
        if is_required or _has_kustomization(reader, f"{location.path}/{name}"):
            components.append(name)
    return components


def _has_kustomization(reader: RepositoryReader, directory: str) -> bool:
    """Raises NotRenderable if the directory is in a submodule."""
    files = [reader.find(f"{directory}/{name}") for name in KUSTOMIZATION_FILES]
    reader.reject_submodule(files[0])
    return any(file.is_file() for file in files)


def _read_labels(
    options: Fields, existing: Fields, environment: BuildEnvironment
) -> dict[str, Any]:
    """Return the field `commonLabels`, which also changes selectors, or `labels`, which doesn't."""
    labels = environment.substitute_values(options.get_str_map("commonLabels"))
    in_templates = options.get_bool("labelIncludeTemplates")
    if labels and options.get_bool("labelWithoutSelector"):
        for entry in existing.get_maps("labels"):
            _reject_existing(options, "commonLabels", entry.get_map("pairs"))
        return {"labels": [{"pairs": labels, "includeTemplates": in_templates}]}

    if labels and in_templates:
        raise AgentRejected(f"{options.prefix}labelIncludeTemplates needs labelWithoutSelector")
    _reject_existing(options, "commonLabels", existing.get_map("commonLabels"))
    return {"commonLabels": labels}


def _reject_existing(options: Fields, key: str, existing: Fields) -> None:
    """Refuse to overwrite a label or annotation, as `kustomize edit add` does without `--force`."""
    force = _FORCE_OPTIONS[key]
    for name in options.get_map(key).value:
        if name in existing and not options.get_bool(force):
            raise AgentRejected(
                f"{options.prefix}{key}: {name} is already in the kustomization file. Remove it, "
                f"or set {force}"
            )


def _read_images(
    options: Fields, existing: Fields, environment: BuildEnvironment
) -> list[dict[str, Any]]:
    old_images = {entry.get_str("name"): entry.value for entry in existing.get_maps("images")}
    images = {}
    for text in options.get_strs("images"):
        image = parse_image(environment.substitute(text))
        has_replacement = any(key != "name" for key in image)
        if "name" not in image or not has_replacement:
            raise AgentRejected(
                f"{options.prefix}images: invalid format of image. Write NAME:TAG or NAME=IMAGE"
            )

        old_image = old_images.get(image["name"], {})
        edited = dict(image)
        for key, value in image.items():
            if value == _KEEP:
                edited[key] = old_image.get(key, "")
        images[image["name"]] = edited  # a later entry for the same image wins
    return list(images.values())


def _read_replica(entry: Fields) -> dict[str, Any]:
    count = str(entry.value.get("count"))
    if not re.fullmatch(r"[0-9]{1,9}", count):
        raise AgentRejected(f"{entry.prefix}count: expected integer value for count")
    return {"name": entry.get_str("name"), "count": int(count)}
