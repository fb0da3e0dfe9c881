"""Apply an `.argocd-source*.yaml` file to the options of an Application's source.

Argo CD's docs call the file a merge patch. But Argo CD decodes the patched JSON into the Go struct
that still holds the old options, which changes the rules:

- Field names are case-insensitive.
- Null doesn't remove a field.
- A list element inherits the fields of the old element at the same index.

Only `helm.valuesObject`, which is raw JSON, behaves like a real merge patch.

Mirrors `mergeSourceParameters` in reposerver/repository/repository.go (Argo CD 3.5.13).
"""

from collections.abc import Mapping
from typing import Any

from foretell.kubernetes.argocd.allow_lists import SOURCE
from foretell.kubernetes.sources.allow_lists import AllowList
from foretell.model.config_merge import merge_config

_FREE_FORM = AllowList()


def apply_overrides(options: Any, patch: Any, fields: AllowList = SOURCE) -> Any:
    """Return the patched options. `fields` provides the correct case of the names at this level.

    >>> options = {"helm": {"parameters": [{"name": "tag", "value": "v1"}]}}
    >>> apply_overrides(options, {"Helm": {"parameters": [{"value": "v2"}]}})
    {'helm': {'parameters': [{'name': 'tag', 'value': 'v2'}]}}
    """
    if isinstance(patch, list):
        old_by_index = dict(enumerate(options)) if isinstance(options, list) else {}
        return [
            apply_overrides(old_by_index.get(index), new, fields) for index, new in enumerate(patch)
        ]
    if not isinstance(patch, Mapping):
        return patch

    merged = dict(options) if isinstance(options, Mapping) else {}
    canonical_names = {name.lower(): name for name in fields.names}
    for key, new in patch.items():
        name: str = canonical_names.get(key.lower()) or key
        if new is None:
            continue
        if name == "valuesObject":
            merged[name] = _apply_merge_patch(merged.get(name), new)
        else:
            nested_fields = fields.nested.get(name, _FREE_FORM)
            merged[name] = apply_overrides(merged.get(name), new, nested_fields)
    return merged


def _apply_merge_patch(value: Any, patch: Any) -> Any:
    """Apply a JSON merge patch (RFC 7386). Unlike `merge_config`, keep the nulls in `value`."""
    if not isinstance(patch, Mapping):
        return patch
    if not isinstance(value, Mapping):
        return merge_config(patch)  # the patch without its nulls

    merged = dict(value)
    for key, new in patch.items():
        if new is None:
            merged.pop(key, None)
        else:
            merged[key] = _apply_merge_patch(value.get(key), new)
    return merged
