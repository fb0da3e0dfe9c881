"""Find the objects that a change group has to name with their namespaces."""

from collections import defaultdict
from collections.abc import Iterable

from foretell.model.status.rollup import TargetRollup
from foretell.prose import ObjectKey


def find_ambiguous_keys(targets: Iterable[TargetRollup]) -> frozenset[ObjectKey]:
    """Return the short keys of the changed objects that a cluster has in several namespaces.

    An agent flags the namesakes among its own objects. Two targets can also share a cluster.
    """
    ambiguous = set()
    namespaces = defaultdict[tuple[str, str, ObjectKey], set[str]](set)
    for rollup in targets:
        cluster = _identify_cluster(rollup)
        for change in rollup.resources:
            key = change.key.short
            namespaces[cluster, change.cluster, key].add(change.namespace)
            if change.has_namesake:
                ambiguous.add(key)

    ambiguous.update(key for (_, _, key), names in namespaces.items() if len(names) > 1)
    return frozenset(ambiguous)


def _identify_cluster(rollup: TargetRollup) -> str:
    if rollup.names and rollup.names.destination:
        return rollup.names.destination
    target = rollup.target
    return target.parent_id or target.cluster or target.id
