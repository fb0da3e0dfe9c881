"""Find the objects whose kind and name occur in several namespaces of a cluster.

A report omits namespaces where it can. It has only the changed objects, so a change must state that
an unchanged object has the same name.
"""

from collections import defaultdict
from collections.abc import Iterable, Set

from foretell.frozen import replace
from foretell.kubernetes.objects.identity import KUSTOMIZE_HASH
from foretell.model.results.change import ResourceChange
from foretell.prose import ObjectKey


def find_namesakes(keys: Iterable[ObjectKey]) -> frozenset[ObjectKey]:
    """Return each kind and name that has several namespaces among the objects of one cluster."""
    namespaces = defaultdict[ObjectKey, set[str]](set)
    for key in keys:
        if key.namespace:
            namespaces[_shorten(key)].add(key.namespace)
    return frozenset(key for key, names in namespaces.items() if len(names) > 1)


def mark_namesakes(
    changes: Iterable[ResourceChange], namesakes: Set[ObjectKey]
) -> tuple[ResourceChange, ...]:
    """Set `has_namesake` on the changes of the objects that `find_namesakes` has returned."""
    return tuple(
        replace(change, has_namesake=True) if _shorten(change.key) in namesakes else change
        for change in changes
    )


def _shorten(key: ObjectKey) -> ObjectKey:
    """Reports name a generated ConfigMap or Secret without its hash."""
    return key.short._replace(name=KUSTOMIZE_HASH.sub("", key.name))
