"""Write the settings of a Flux Kustomization or Argo CD Application into a kustomization.

Both tools edit the outermost kustomization.yaml before they build it, for example to add `patches`.
For Flux, this mirrors `GenerateManifest` in kustomize_generator.go (fluxcd/pkg/kustomize 1.35.7).
Argo CD runs `kustomize edit`: see `Build` in util/kustomize/kustomize.go (Argo CD 3.5.13).
"""

from dataclasses import replace
from typing import Any

from foretell.kubernetes.kustomize.kustomization import KustomizationDirectory
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import Directory


def apply_overrides(
    kustomization: Fields, source: Directory, directory: KustomizationDirectory
) -> Fields:
    """Return the kustomization of `directory` with `source.overrides` applied."""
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
