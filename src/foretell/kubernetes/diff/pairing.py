"""Pair the old and new version of each object, and detect renames.

Objects with the same identity are a pair. Of the rest, a deleted and an added object of the same
kind count as a rename, so that the report can show a short diff. These rules are tried in order:

1. Same namespace, and the same lines apart from the name.
2. Same namespace, and the same name apart from a hash or version: `migrate-v1`, `migrate-v2`.
3. Same namespace, and similar content.
4. Same name in another namespace, and similar content.

A workload that only keeps its name, as when a Deployment becomes a StatefulSet, isn't renamed. But
its diff starts from that *predecessor* too.

Each rule uses dictionary lookups, so the time grows almost linearly with the number of objects.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Hashable, Set

from foretell.frozen import Frozen
from foretell.kubernetes.diff.similarity import (
    Lines,
    dump_without_name,
    extract_indented_lines,
    match_similar,
    measure_similarity,
    remove_matched,
)
from foretell.kubernetes.objects.identity import (
    KUSTOMIZE_HASH,
    Identity,
    KubeObject,
    NameScope,
    Objects,
    read_crd_scopes,
)

_VERSIONED_NAME = re.compile(
    r"(?P<stem>.+?)-(?P<suffix>"
    r"[0-9a-f]{5,64}"  # a digest
    r"|v[0-9]+(?:[.-][0-9]+)*|[0-9]+(?:[.-][0-9]+)+"  # a version: v2, 1.4.0, 1-4-0
    r"|[bcdfghjklmnpqrstvwxz2456789]{5,10}"  # generateName: `alphanums` of apimachinery 0.36.4
    r")"
)
_MAX_NAME_LENGTH = 253
"""The length of a DNS subdomain (RFC 1123), the longest name that the API server accepts."""
_MIN_RENAME_SIMILARITY = 0.6
"""The fraction of lines that two objects must share to match by similarity."""
_WORKLOAD_KINDS = ("Deployment", "StatefulSet", "DaemonSet", "Rollout", "DeploymentConfig")

_LinesByIdentity = dict[Identity, Lines]


class Pair(Frozen):
    """The old and new version of an object. `old` or `new` is None if it doesn't exist.

    Kubernetes can't rename an object, so a rename from `a` to `b` is a deletion and an addition:

        Pair(a, old=old, new=None, renamed_to=b)
        Pair(b, old=old, new=new, renamed_from=a)

    Attributes:
        prerequisites: For a new resource of a new CRD, the objects that must be created before it
            can be validated, as words for the report: "CRD", and possibly "namespace".
        predecessor: For an added workload, the deleted one of another kind that has its name.
    """

    identity: Identity
    old: KubeObject | None
    new: KubeObject | None
    renamed_from: Identity | None = None
    renamed_to: Identity | None = None
    prerequisites: tuple[str, ...] = ()
    predecessor: Pair | None = None


def pair_objects(old: Objects, new: Objects, uncertain: Set[Identity]) -> list[Pair]:
    """Pair the old and new version of each object, detecting renames. Sort by identity.

    `uncertain` has the objects that may or may not change, for example because only one of two
    renders of the same input contains them. They never count as renamed.
    """
    added = new.keys() - old.keys()
    deleted = old.keys() - new.keys()
    renamed_to = _find_renamed(
        deleted={identity: old[identity] for identity in deleted - uncertain},
        added={identity: new[identity] for identity in added - uncertain},
    )
    renamed_from = {new_identity: old_identity for old_identity, new_identity in renamed_to.items()}
    added_crd_kinds = read_crd_scopes(new[identity] for identity in added)

    deleted_workloads = {
        (identity.namespace, identity.name): Pair(identity, old[identity], new=None)
        for identity in sorted(deleted - uncertain - renamed_to.keys())
        if identity.kind in _WORKLOAD_KINDS
    }
    predecessors = {
        identity: deleted_workloads.get((identity.namespace, identity.name))
        for identity in added - uncertain - renamed_from.keys()
        if identity.kind in _WORKLOAD_KINDS
    }

    def list_prerequisites(identity: Identity) -> tuple[str, ...]:
        if identity.group_kind not in added_crd_kinds or identity not in added:
            return ()
        namespace = Identity(group="", kind="Namespace", namespace="", name=identity.namespace)
        return ("CRD", "namespace") if namespace in added else ("CRD",)

    return [
        Pair(
            identity,
            old=old.get(renamed_from.get(identity, identity)),
            new=new.get(identity),
            renamed_from=renamed_from.get(identity),
            renamed_to=renamed_to.get(identity),
            prerequisites=list_prerequisites(identity),
            predecessor=predecessors.get(identity),
        )
        for identity in sorted(old.keys() | new.keys())
    ]


def _find_renamed(deleted: Objects, added: Objects) -> dict[Identity, Identity]:
    """Return {old identity: new identity}, by the rules in the module docstring."""
    if not deleted or not added:
        return {}
    old = _dump_lines_by_identity(deleted)
    new = _dump_lines_by_identity(added)

    old_by_scope = _group_by_scope(old)
    new_by_scope = _group_by_scope(new)
    renamed: dict[Identity, Identity] = {}
    for scope in old_by_scope.keys() & new_by_scope.keys():
        renamed |= _match_in_namespace(old_by_scope[scope], new_by_scope[scope])

    old, new = remove_matched(old, new, renamed)
    return renamed | _match_across_namespaces(old, new)


def _dump_lines_by_identity(objects: Objects) -> _LinesByIdentity:
    # Sorting makes the matches independent of the order of the documents.
    return {
        identity: extract_indented_lines(dump_without_name(objects[identity]))
        for identity in sorted(objects)
    }


def _group_by_scope(objects: _LinesByIdentity) -> dict[NameScope, _LinesByIdentity]:
    groups: dict[NameScope, _LinesByIdentity] = defaultdict(dict)
    for identity, lines in objects.items():
        groups[identity.scope][identity] = lines
    return groups


def _match_in_namespace(old: _LinesByIdentity, new: _LinesByIdentity) -> dict[Identity, Identity]:
    # Objects that have only a name, such as two bare ServiceAccounts, don't match by content.
    by_content = _match_by_key(old, new, key=lambda _, lines: lines or None)
    old, new = remove_matched(old, new, by_content)

    by_name = _match_by_key(old, new, key=lambda identity, _: strip_version_suffix(identity.name))
    old, new = remove_matched(old, new, by_name)

    by_similarity = match_similar(old, new, min_similarity=_MIN_RENAME_SIMILARITY)
    return by_content | by_name | by_similarity


def _match_across_namespaces(
    old: _LinesByIdentity, new: _LinesByIdentity
) -> dict[Identity, Identity]:
    by_name = _match_by_key(old, new, key=lambda identity, _: (identity.group_kind, identity.name))
    return {
        deleted: added
        for deleted, added in by_name.items()
        if old[deleted] == new[added]  # two objects without content have a similarity of 0
        or measure_similarity(old[deleted], new[added]) >= _MIN_RENAME_SIMILARITY
    }


def _match_by_key(
    old: _LinesByIdentity,
    new: _LinesByIdentity,
    key: Callable[[Identity, Lines], Hashable],
) -> dict[Identity, Identity]:
    """Return {old identity: new identity} for the objects for which `key` returns the same value.

    None matches nothing. If several objects have the same value, they're paired in their order.
    """
    candidates: dict[Hashable, list[Identity]] = defaultdict(list)
    for identity, lines in reversed(new.items()):
        candidates[key(identity, lines)].append(identity)
    candidates.pop(None, None)
    matches: dict[Identity, Identity] = {}
    for identity, lines in old.items():
        if new_identities := candidates.get(key(identity, lines)):
            matches[identity] = new_identities.pop()
    return matches


def strip_version_suffix(name: str) -> str | None:
    """Return the name without the hash or version at its end, or None if it has neither.

    >>> [strip_version_suffix(name) for name in ("migrate-v1.2", "web-7f9c1", "web-https")]
    ['migrate', 'web', None]
    """
    if kustomize_hash := KUSTOMIZE_HASH.search(name):
        return name[: kustomize_hash.start()]
    if len(name) > _MAX_NAME_LENGTH:  # the pattern is slow on long text
        return None

    match = _VERSIONED_NAME.fullmatch(name)
    if match is None:
        return None
    # A suffix without a digit may be a word: `facade` is valid hexadecimal.
    has_digit = any(map(str.isdigit, match["suffix"]))
    return match["stem"] if has_digit else None
