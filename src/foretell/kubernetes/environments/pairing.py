"""Find the counterpart of each object in another environment or cluster."""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import NamedTuple

from foretell.kubernetes.diff.pairing import strip_version_suffix
from foretell.kubernetes.environments.applications import LocatedApplication
from foretell.kubernetes.environments.names import Erasers
from foretell.kubernetes.findings.cluster import ClusterObject
from foretell.kubernetes.objects.identity import KUSTOMIZE_HASH, Identity, KubeObject


class ApplicationMember(NamedTuple):
    """An object, and the name of its application."""

    application: str
    identity: Identity
    value: KubeObject


class PairedMembers(NamedTuple):
    """The objects that have a counterpart, and those that remain on each side."""

    pairs: list[tuple[ApplicationMember, ApplicationMember]]
    only_old: list[ApplicationMember]
    only_new: list[ApplicationMember]


type _Erase = Callable[[str], str]


def _erase_names(member: ApplicationMember, erase: _Erase) -> Identity:
    identity = member.identity
    return identity._replace(namespace=erase(identity.namespace), name=erase(identity.name))


def _describe_loosely(member: ApplicationMember, erase: _Erase) -> Hashable:
    name = strip_version_suffix(member.identity.name) or member.identity.name
    return member.application, member.identity.group_kind, erase(name)


_KEYS: Sequence[Callable[[ApplicationMember, _Erase], Hashable]] = (
    lambda member, erase: (member.application, member.identity),
    lambda member, erase: (member.application, _erase_names(member, erase)),
    _erase_names,  # the environments divide their objects into other applications
    _describe_loosely,  # another namespace, or a hash at the end of the name
)
"""Objects pair by the first of these keys that is equal."""


def pair_members(
    first: Iterable[LocatedApplication], second: Iterable[LocatedApplication], erasers: Erasers
) -> PairedMembers:
    """Pair the objects of two sides."""
    old_eraser, new_eraser = erasers
    old, new = _list_members(first), _list_members(second)
    pairs = []
    for make_key in _KEYS:
        candidates = defaultdict[Hashable, list[ApplicationMember]](list)
        for member in reversed(new):
            candidates[make_key(member, new_eraser.erase)].append(member)

        unpaired = []
        for member in old:
            if matches := candidates.get(make_key(member, old_eraser.erase)):
                pairs.append((member, matches.pop()))
            else:
                unpaired.append(member)
        old = unpaired
        new = [member for matches in candidates.values() for member in reversed(matches)]
    return PairedMembers(pairs, old, new)


def _list_members(applications: Iterable[LocatedApplication]) -> list[ApplicationMember]:
    return [
        ApplicationMember(application.name, ClusterObject.read(manifest).identity, manifest)
        for application in applications
        for manifest in application.objects
    ]


def map_generated_names(paired: PairedMembers, erasers: Erasers) -> dict[str, str]:
    """Map the names that are equal apart from the environment and Kustomize's hash."""
    names = {}
    for pair in paired.pairs:
        old, new = (member.identity.name for member in pair)
        is_generated = all(map(KUSTOMIZE_HASH.search, (old, new)))
        if is_generated and pair[0].identity.kind in ("ConfigMap", "Secret"):
            stems = zip(erasers, (KUSTOMIZE_HASH.sub("", name) for name in (old, new)), strict=True)
            if len({eraser.erase(stem) for eraser, stem in stems}) == 1:
                names[old] = new
    return names
