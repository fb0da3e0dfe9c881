"""Read `metadata.managedFields`, in which the API server records who has set each field.

Each entry has a tree of fields. `f:image` selects a field, `k:{"name":"web"}` a list item by its
keys, and `v:"a"` a list item by its value. See `FieldsV1` in pkg/apis/meta/v1/types.go
(apimachinery 0.34.3). Its prefix `i:`, which selects by index, isn't supported.

>>> fields = {"f:ports": {'k:{"port":80}': {"f:name": {}}}}
>>> live = {"metadata": {"managedFields": [{"manager": "helm", "fieldsV1": fields}]}}
>>> (manager,) = read_managers(live)
>>> [field.locate({"ports": [{"port": 443}, {"port": 80}]}) for field in manager.list_fields()]
[('ports', 1, 'name')]
"""

import json
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.objects.identity import KubeObject
from foretell.text.nested import FieldPath, get_at, get_maps

OWNED_AS_WHOLE: Final = object()
"""Stands for a map or a list that an entry lists without its contents."""


class _Item(Frozen):
    """Selects an item of a list: by some of its keys if `selector` is a map, or else by value."""

    selector: NoRepr[Any]

    def find(self, items: object) -> int | None:
        candidates = enumerate(items) if isinstance(items, list) else ()
        return next((index for index, item in candidates if self._matches(item)), None)

    def _matches(self, item: object) -> bool:
        if not (isinstance(item, dict) and isinstance(self.selector, dict)):
            return bool(item == self.selector)
        # A manifest may omit a key that has a default, such as a port's `protocol`.
        keys = item.keys() & self.selector.keys()
        has_defaults = all(self.selector[key] in ("TCP", "") for key in self.selector.keys() - keys)
        return has_defaults and all(item[key] == self.selector[key] for key in keys)


type _Step = str | _Item


class OwnedField(Frozen):
    """A field that has no owned fields below it. Its place can be found in any version."""

    steps: tuple[_Step, ...]

    def locate(self, manifest: KubeObject) -> FieldPath | None:
        """Return the path, or None if the object lacks a list item on the way."""
        path: FieldPath = ()
        for step in self.steps:
            segment = step.find(get_at(manifest, path)) if isinstance(step, _Item) else step
            if segment is None:
                return None
            path = (*path, segment)
        return path


class FieldManager(Frozen):
    """One entry of `managedFields`.

    Attributes:
        name: Usually that of the client, such as `helm` or `kubectl-edit`.
        is_server_side: It used server-side apply, and so owns only the fields that it sent. Any
            other write also owns the defaults that the server added.
        subresource: Such as `status` or `scale`, or "".
    """

    name: str
    is_server_side: bool
    subresource: str
    fields: NoRepr[dict[str, Any]]

    def select(self, live: KubeObject) -> Any:
        """Return a copy of the object with only this manager's fields."""
        return _select(live, self.fields)

    def list_fields(self) -> Iterator[OwnedField]:
        return map(OwnedField, _list_leaves(self.fields, ()))


def read_managers(live: KubeObject) -> list[FieldManager]:
    """Return the entries. There are none unless kubectl got `--show-managed-fields`."""
    return [
        FieldManager(
            str(entry.get("manager", "")),
            is_server_side=entry.get("operation") == "Apply",
            subresource=str(entry.get("subresource") or ""),
            fields=entry["fieldsV1"],
        )
        for entry in get_maps(live, "metadata", "managedFields")
        if isinstance(entry.get("fieldsV1"), dict)
    ]


def _list_children(fields: dict[str, Any]) -> Iterator[tuple[_Step, dict[str, Any]]]:
    for key, children in fields.items():
        prefix, _, text = key.partition(":")
        if not isinstance(children, dict):
            continue
        if prefix == "f":
            yield text, children
        elif prefix in ("k", "v"):
            with suppress(ValueError, RecursionError):
                yield _Item(json.loads(text)), children


def _list_leaves(fields: dict[str, Any], steps: tuple[_Step, ...]) -> Iterator[tuple[_Step, ...]]:
    for step, children in _list_children(fields):
        if children:
            yield from _list_leaves(children, (*steps, step))
        else:
            yield *steps, step


def _select(value: Any, fields: dict[str, Any]) -> Any:
    if not fields:
        return OWNED_AS_WHOLE if isinstance(value, dict | list) else value

    children = list(_list_children(fields))
    if isinstance(value, dict):
        named = ((step, below) for step, below in children if isinstance(step, str))
        return {key: _select(value[key], below) for key, below in named if key in value}
    if isinstance(value, list):
        by_index = {step.find(value): below for step, below in children if isinstance(step, _Item)}
        return [_select(item, by_index[i]) for i, item in enumerate(value) if i in by_index]
    return value
