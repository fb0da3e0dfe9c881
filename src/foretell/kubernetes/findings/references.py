"""Checks for references that held before the change, and don't afterwards."""

import re
from collections.abc import Iterator

from foretell.kubernetes.diff.identity import NAMESPACE
from foretell.kubernetes.findings import operators
from foretell.kubernetes.findings.cluster import (
    Address,
    ClusterObject,
    ClusterState,
    RawFinding,
    Transition,
    join_objects,
)
from foretell.kubernetes.findings.links import PULLS, Link, list_links, list_parts
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.model.finding import Check, Severity
from foretell.text.nested import get_field

_PART_NOUNS = {"ConfigMap": "key", "Secret": "key", "Service": "port", "Gateway": "listener"}
_MIN_TYPO_LENGTH = 5
_SERIAL = re.compile(r"\d|\b[a-z]{1,2}\b")


def check_removed_objects(cluster: Transition) -> Iterator[RawFinding]:
    """Find references to objects that the change deletes or renames."""
    removed = {item.address: item for item in cluster.removed}
    for old in (change.before for change in cluster.changes if change.before):
        if address := operators.find_owned_secret(old):
            removed[address] = old
    gone = {address for address in removed if not cluster.after.find(address)}
    for item, link in _list_needed_links(cluster) if gone else ():
        if link.part or link.target not in gone or operators.is_created_again(cluster, link.target):
            continue
        cause = removed[link.target]
        verb = "renames" if find_renamed(cluster, cause) else "deletes"
        message = f"{item} still {link.verb} {link.target}, which this change {verb}"
        if cause.address != link.target:
            message = f"{item} still {link.verb} {link.target}, which {cause} no longer creates"
        diagnostic = _find_diagnostic(cluster, item, link, cause)
        severity, message = Severity.NOTE if diagnostic else Severity.BREAKS, message + diagnostic
        yield item.report(severity, Check.MISSING_OBJECT, link.path, message, cause)


def check_changed_references(cluster: Transition) -> Iterator[RawFinding]:
    """Find references that led to a known object, and now lead to an unknown one.

    Something else may create that object. So it only breaks if the known one was clearly meant.
    """
    for old, item in cluster.successors:
        targets = {link.path: link.target for link in list_links(old) if not link.part}
        for link in filter(is_checkable, list_links(item)):
            target, previous = link.target, targets.get(link.path)
            if link.part or not previous or not cluster.before.find(previous) or item.is_idle:
                continue
            is_known = cluster.after.find(target) or cluster.before.find(target)
            if is_known or target in targets.values():
                continue
            if operators.is_created_again(cluster, target):
                continue
            message = f"{item} now {link.verb} {target}, which the manifests don't have"
            meant = _find_similar(cluster, previous, target)
            if meant:
                message += f". They have {meant.identity.title}"
            is_certain = (meant or link.verb == "scales") and not operators.may_exist_elsewhere(
                cluster, target.namespace, [target.name]
            )
            severity = Severity.BREAKS if is_certain and target.kind != "Secret" else Severity.NOTE
            yield item.report(severity, Check.MISSING_OBJECT, link.path, message)


def check_new_namespaces(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects in an unknown namespace whose name is almost that of one which stays in use.

    A deployer may create the namespace. So it only breaks if an object leaves the right one.
    """
    before, after = _list_namespaces(cluster.before), _list_namespaces(cluster.after)
    for name in sorted(after - before - {""}):
        meant = next((other for other in sorted(before & after) if is_typo(name, other)), None)
        if not meant or is_unresolved(name) or cluster.after.find(Address("Namespace", "", name)):
            continue
        items = [item for item in cluster.added if item.address.namespace == name]
        removed = {item.identity for item in cluster.removed}
        is_certain = (
            any(item.identity._replace(namespace=meant) in removed for item in items)
            and cluster.after.find(Address("Namespace", "", meant))
            and not operators.may_exist_elsewhere(cluster, name, [name])
        )
        message = f"The manifests don't have the namespace `{name}` of {join_objects(items)}"
        message += f". Did you mean `{meant}`?"
        severity = Severity.BREAKS if is_certain else Severity.NOTE
        yield items[0].report(severity, Check.MISSING_OBJECT, ("metadata", "namespace"), message)


def check_missing_parts(cluster: Transition) -> Iterator[RawFinding]:
    """Find references to a key, a port or a listener that a known object doesn't have."""
    for item, link in _list_needed_links(cluster):
        target = cluster.after.find(link.target) if link.part else None
        if not target or not (cluster.is_changed(item) or cluster.is_changed(target)):
            continue
        if not _lacks_part(target, link.part) or _was_already_broken(cluster, item, link):
            continue
        old_target = cluster.before.find(link.target)
        is_lost = old_target is not None and link.part in list_parts(old_target)
        if not is_lost and (link.is_implied or not list_parts(target)):
            continue  # an empty object is there for a controller to fill
        if link.target.kind == "Secret" and operators.is_created_again(cluster, link.target):
            continue
        part = f"{_PART_NOUNS[link.target.kind]} `{link.part}` of {link.target}"
        message = (
            f"{item} still {link.verb} {part}, which this change removes"
            if is_lost
            else f"{item} {link.verb} {part}, which doesn't exist"
        )
        cause = target if is_lost else item
        yield item.report(Severity.BREAKS, Check.MISSING_KEY_OR_PORT, link.path, message, cause)


def check_dependency_cycles(cluster: Transition) -> Iterator[RawFinding]:
    """Find Flux objects whose new `dependsOn` leads back to them."""
    for item in (change.after for change in cluster.changes if change.after):
        old = cluster.before.objects.get(item.identity)
        known = [link.target for link in _list_dependencies(old)]
        for link in _list_dependencies(item):
            if link.target not in known and item.address in _follow(cluster.after, link.target):
                message = f"{item} and {link.target} depend on each other, so neither is deployed"
                yield item.report(Severity.BREAKS, Check.DEPENDENCY_CYCLE, link.path, message)


def check_deleted_scopes(cluster: Transition) -> Iterator[RawFinding]:
    """Find deleted Namespaces and CRDs whose objects are still in the manifests."""
    for scope in cluster.removed:
        spec = scope.value.get("spec")
        if scope.identity.group_kind == NAMESPACE:
            lost = [
                item for item in cluster.declared if item.address.namespace == scope.identity.name
            ]
        elif scope.identity.kind == "CustomResourceDefinition":
            kind = get_field(spec, "group"), get_field(spec, "names", "kind")
            lost = [item for item in cluster.declared if item.identity.group_kind == kind]
        else:
            continue
        if lost and not cluster.after.find(scope.address):
            names = join_objects(lost)
            message = f"Deleting {scope} also deletes {names}, which the manifests still have"
            severity = Severity.NOTE if cluster.input.has_render_problems else Severity.BREAKS
            yield scope.report(severity, Check.DELETED_SCOPE, (), message)


def _list_needed_links(cluster: Transition) -> Iterator[tuple[ClusterObject, Link]]:
    """Yield the required links of all objects, except those of workloads that start no pods."""
    for item in cluster.after.objects.values():
        has_run = item.identity.kind == "Job" and not cluster.is_changed(item) and not item.is_hook
        if not (has_run or item.is_idle):
            yield from ((item, link) for link in filter(is_checkable, list_links(item)))


def is_checkable(link: Link) -> bool:
    """Return whether the object needs the link's target, and its real name is known."""
    return link.is_required and not is_unresolved([link.part, *link.target])


def _is_existing_claim(cluster: Transition, item: ClusterObject) -> bool:
    return item.identity.kind == "PersistentVolumeClaim" and item.identity in cluster.before.objects


def find_renamed(cluster: Transition, old: ClusterObject) -> ClusterObject | None:
    """Return a new object in its namespace that has the same content."""
    content = {**old.value, "metadata": None}
    siblings = (item for item in cluster.added if item.identity.scope == old.identity.scope)
    return next((item for item in siblings if {**item.value, "metadata": None} == content), None)


def _list_namespaces(state: ClusterState) -> set[str]:
    """Return the names of the namespaces that objects are in, or that a manifest defines."""
    used = {item.address.namespace for item in state.objects.values()}
    return used | {item.identity.name for item in state.list_kind(NAMESPACE)}


def is_typo(name: str, other: str) -> bool:
    """Return whether two names differ by one letter, or by two swapped ones.

    Names that differ in a number or a short word are siblings instead: `db-2`, `db-ro`, `db-eu`.
    """
    if max(len(name), len(other)) < _MIN_TYPO_LENGTH or name == other:
        return False
    if _SERIAL.findall(name) != _SERIAL.findall(other):
        return False
    ending, other_ending = name, other
    while ending[:1] == other_ending[:1]:  # skip to the first difference
        ending, other_ending = ending[1:], other_ending[1:]
    is_swapped = ending == other_ending[1:2] + other_ending[:1] + other_ending[2:]
    has_wrong_letter = ending[1:] == other_ending[1:]
    has_extra_letter = ending[1:] == other_ending
    lacks_letter = ending == other_ending[1:]
    return is_swapped or has_wrong_letter or has_extra_letter or lacks_letter


def _find_similar(cluster: Transition, previous: Address, target: Address) -> ClusterObject | None:
    """Return the object that a reference may mean, if it changed from `previous` to `target`.

    If `previous` is gone, that is the object to which it was renamed. If the reference only got
    another namespace, or a suffix on a Service's name, it's `previous` itself. Otherwise, it's an
    object with almost the target's name.
    """
    snapshot = cluster.after
    if not snapshot.find(previous) and (old := cluster.before.find(previous)):
        return find_renamed(cluster, old)
    # Unlike ConfigMaps and Secrets, Services are rarely created by hand.
    is_variant = target.kind == "Service" and target.name.startswith(f"{previous.name}-")
    if is_variant or (previous.kind, previous.name) == (target.kind, target.name):
        return snapshot.find(previous)
    for address, item in snapshot.by_address.items():
        if address.is_sibling(target) and is_typo(item.identity.name, target.name):
            return item
    return None


def _find_diagnostic(
    cluster: Transition, item: ClusterObject, link: Link, cause: ClusterObject
) -> str:
    """Return the end of a message that says why a removal may be harmless, or ""."""
    if link.target.kind == "StorageClass" and _is_existing_claim(cluster, item):
        return ". A bound claim keeps its volume"
    pull_secrets = (other.target for other in list_links(item) if other.verb == PULLS)
    if link.verb == PULLS and any(map(cluster.after.find, pull_secrets)):
        return ". Its other pull secrets may suffice"
    if cluster.input.has_render_problems and not cause.identity.group.endswith("toolkit.fluxcd.io"):
        return ", unless a source that isn't rendered has it"
    return ""


def _list_dependencies(item: ClusterObject | None) -> list[Link]:
    links = list_links(item) if item and get_field(item.value, "spec", "dependsOn") else ()
    return [link for link in links if link.verb == "depends on"]


def _follow(snapshot: ClusterState, start: Address) -> set[Address]:
    """Return `start` and all that it depends on, also indirectly."""
    seen, pending = set[Address](), [start]
    while pending:
        if (address := pending.pop()) not in seen:
            seen.add(address)
            pending += (link.target for link in _list_dependencies(snapshot.find(address)))
    return seen


def _lacks_part(target: ClusterObject, part: str) -> bool:
    if target.identity.kind not in _PART_NOUNS or operators.may_get_more_keys(target):
        return False
    parts = list_parts(target)
    is_alias = get_field(target.value, "spec", "type") == "ExternalName"
    return part not in parts and not is_alias and not is_unresolved(list(parts))


def _was_already_broken(cluster: Transition, item: ClusterObject, link: Link) -> bool:
    """Return whether the object needed this part before too, and didn't have it either."""
    old = cluster.before.objects.get(item.identity)
    for old_link in list_links(old) if old else ():
        if old_link.part != link.part or not old_link.is_required:
            continue
        old_target = cluster.before.find(old_link.target)
        if old_target and _lacks_part(old_target, link.part):
            return True
    return False
