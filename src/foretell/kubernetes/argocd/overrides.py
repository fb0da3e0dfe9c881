"""Apply an `.argocd-source*.yaml` file to the options of a source.

Argo CD's docs ("Parameter Overrides") call it a merge patch. But `mergeSourceParameters` then
decodes the result into the source as it was, with Go's encoding/json. So the case of a field's name
doesn't matter, null removes no field, and an item of a list keeps the fields of the one that it
replaces.
"""

from collections.abc import Mapping
from typing import Any

from foretell.kubernetes.argocd.allow_lists import SOURCE
from foretell.kubernetes.sources.allow_lists import AllowList
from foretell.model.config_merge import merge_config

_FREE_FORM = AllowList()


def apply_overrides(options: Any, patch: Any, fields: AllowList = SOURCE) -> Any:
    """Return the patched options, with the field names that the CRD has."""
    if isinstance(patch, list):
        items = dict(enumerate(options if isinstance(options, list) else ()))
        return [apply_overrides(items.get(index), item, fields) for index, item in enumerate(patch)]
    if not isinstance(patch, Mapping):
        return patch
    merged = dict(options) if isinstance(options, Mapping) else {}
    names = {name.lower(): name for name in fields.names}
    for key, item in patch.items():
        name: str = names.get(key.lower()) or key
        if name == "valuesObject" and item is not None:
            merged[name] = _apply_merge_patch(merged.get(name), item)
        elif item is not None:
            nested = fields.nested.get(name, _FREE_FORM)
            merged[name] = apply_overrides(merged.get(name), item, nested)
    return merged


def _apply_merge_patch(value: Any, patch: Any) -> Any:
    """Apply a JSON merge patch (RFC 7386). Unlike `merge_config`, keep the nulls in `value`."""
    if not isinstance(patch, Mapping):
        return patch
    if not isinstance(value, Mapping):
        return merge_config(patch)
    merged = {**value, **{key: _apply_merge_patch(value.get(key), patch[key]) for key in patch}}
    return {key: item for key, item in merged.items() if key not in patch or item is not None}
