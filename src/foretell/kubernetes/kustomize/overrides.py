"""Edit the outermost kustomization of a build, as Flux and Argo CD do."""

from dataclasses import replace
from pathlib import Path
from typing import Any

from foretell.kubernetes.sources.directories import RepositoryReader
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import Directory


def apply_overrides(
    kustomization: Fields, directory: Directory, reader: RepositoryReader, path: Path
) -> Fields:
    """Return the kustomization in `path`: extend its lists and maps, and replace other fields.

    An entry of `images` or `replicas` replaces the one with the same name. Flux merges images.
    """
    edited, overrides = dict(kustomization.value), Fields(directory.overrides)
    for key, value in directory.overrides.items():
        if key == "images" and reader.artifact:
            edited[key], value = [], _merge_images(kustomization, overrides)
        elif key in ("images", "replicas"):
            names = {entry.get_str("name") for entry in overrides.get_maps(key)}
            entries = kustomization.get_maps(key)
            edited[key] = [entry.value for entry in entries if entry.get_str("name") not in names]
        elif key == "buildMetadata":
            edited[key] = []
        elif key == "components" and directory.ignores_missing_components:
            value = [name for name in overrides.get_strs(key) if reader.exists(path, name)]
        match edited.get(key), value:
            case list(existing), list():
                edited[key] = existing + value
            case dict(existing), dict():
                edited[key] = existing | value
            case _:
                edited[key] = value
    return replace(kustomization, value=edited)


def _merge_images(kustomization: Fields, overrides: Fields) -> list[dict[str, Any]]:
    """Merge as kustomize-controller does since 1.9.4: a tag and a digest are replaced together."""
    images = [dict(entry.value) for entry in kustomization.get_maps("images")]
    for entry in overrides.get_maps("images"):
        image = next((item for item in images if item.get("name") == entry.get_str("name")), None)
        if image is None:
            images.append(dict(entry.value))
            continue
        image |= entry.pick("newName")
        if version := entry.pick("newTag", "digest"):
            image |= {"newTag": "", "digest": ""} | version
    return images
