"""Checks for references between objects that a change breaks.

A `Link` is a reference from one object (the *referrer*) to another (its `target`), or to a *part*
of that object: a key, a port or a listener.

The manifests aren't the whole cluster. If an operator, or a chart or directory that wasn't rendered
(`has_render_problems`), may provide the target, a finding becomes a note or is dropped.
`new_references.py` checks new references to unknown objects.
"""

from collections.abc import Iterator, Sequence

from foretell.kubernetes.deployers.releases import DeployTool
from foretell.kubernetes.findings import operators
from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.links import (
    Link,
    LinkVerb,
    list_checkable_links,
    list_links,
    list_parts,
)
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.kubernetes.findings.renames import find_renamed, is_typo
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.identity import NAMESPACE
from foretell.model.finding import Check, Severity
from foretell.model.results.change import IF_PRUNED
from foretell.prose import Text, compose, join_facts
from foretell.text.nested import get_field
from foretell.text.paths import find_reachable

_PART_NOUNS = {"ConfigMap": "key", "Secret": "key", "Service": "port", "Gateway": "listener"}
_NO_NAMESPACE = ""
_BUILT_IN_NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease", "flux-system")


def check_removed_objects(cluster: Transition) -> Iterator[RawFinding]:
    """Find references to objects that the change deletes or renames.

        envFrom: [{configMapRef: {name: flags}}]  # the change renames `flags` to `toggles`

    Running pods continue, but new ones don't start.
    """
    deleted = {old.address: old for old in cluster.removed}
    # Editing or deleting an ExternalSecret can remove its Secret. `may_be_generated` below rules
    # out the Secrets that are still generated.
    old_versions = (change.old for change in cluster.changes if change.old)
    generators = operators.map_secret_generators(old_versions)
    vanished = {address for address in (*deleted, *generators) if not cluster.head.find(address)}
    if not vanished:
        return

    for referrer, link in _list_needed_links(cluster):
        if link.part or link.target not in vanished:
            continue
        if operators.may_be_generated(cluster, link.target):
            continue

        generator = generators.get(link.target)
        cause = generator or deleted[link.target]
        message = compose(t"{referrer} still {link.verb} {link.target}, which ")
        if generator:
            message += compose(t"{cause} no longer creates")
        else:
            verb = "renames" if find_renamed(cluster, cause) else "deletes"
            message += compose(t"this change {verb}")
        if cluster.needs_pruning(cause):
            message += compose(t" {IF_PRUNED}")

        severity = Severity.BREAKS
        if caveat := _explain_harmless_removal(cluster, referrer, link, cause):
            severity = Severity.NOTE
            message += Text.of(caveat)
        yield referrer.report(severity, Check.MISSING_OBJECT, link.path, message, cause=cause)


def _explain_harmless_removal(
    cluster: Transition, referrer: ClusterObject, link: Link, cause: ClusterObject
) -> str | None:
    """Return a message suffix with the reason why a removal may be harmless, if there is one."""
    is_claim = referrer.identity.kind == "PersistentVolumeClaim"
    is_existing_claim = is_claim and referrer.identity in cluster.base.objects
    if link.target.kind == "StorageClass" and is_existing_claim:
        return ". A bound claim keeps its volume"

    if link.verb is LinkVerb.PULLS_WITH:
        pull_secrets = (other.target for other in list_links(referrer) if other.verb is link.verb)
        if any(map(cluster.head.find, pull_secrets)):
            return ". Its other pull secrets may suffice"

    is_flux_object = cause.identity.group.endswith("toolkit.fluxcd.io")
    if cluster.input.has_render_problems and not is_flux_object:
        return ", unless a source that isn't rendered has it"
    return None


def check_changed_references(cluster: Transition) -> Iterator[RawFinding]:
    """Find references that led to a known object, and now lead to an unknown one.

        envFrom: [{configMapRef: {name: flagss}}]  # was `flags`

    The new pods don't start. An unrelated name, such as `shared`, gets only a note, because
    something outside the manifests may create that object.
    """
    for old, new in cluster.successors:
        old_targets = {link.path: link.target for link in list_links(old) if not link.part}
        for link in list_checkable_links(new):
            old_target = old_targets.get(link.path)
            if link.part or old_target is None or not cluster.base.find(old_target):
                continue
            target = link.target
            if target in old_targets.values():
                continue  # unchanged, or only moved within the object
            is_known = cluster.head.find(target) or cluster.base.find(target)
            if is_known or operators.may_be_generated(cluster, target):
                continue

            intended = _guess_intended(cluster, old_target, target)
            name = target.describe_beside(old_target)
            message = compose(t"{new} now {link.verb} {name}, which the manifests don't have")
            if intended:
                message += compose(t". They have {intended.identity.key}")
            elif cluster.input.has_render_problems:
                message += compose(t", unless a source that isn't rendered has it")

            looks_accidental = intended is not None or link.verb is LinkVerb.SCALES
            is_certain = (
                looks_accidental
                and target.kind != "Secret"  # Secrets are often created by hand
                and not operators.may_exist_elsewhere(cluster, target.namespace, [target.name])
            )
            severity = Severity.BREAKS if is_certain else Severity.NOTE
            yield new.report(severity, Check.MISSING_OBJECT, link.path, message)


def _guess_intended(cluster: Transition, old: Address, new: Address) -> ClusterObject | None:
    """Guess the intended object of a reference that changes from `old` to the unknown `new`."""
    in_base = cluster.base.find(old)
    in_head = cluster.head.find(old)
    if in_base and not in_head:
        return find_renamed(cluster, in_base)

    only_namespace_differs = (old.kind, old.name) == (new.kind, new.name)
    # `api` becomes `api-v2`. Unlike ConfigMaps and Secrets, Services are rarely created by hand.
    is_service_variant = new.kind == "Service" and new.name.startswith(f"{old.name}-")
    if only_namespace_differs or is_service_variant:
        return in_head

    for address, candidate in cluster.head.by_address.items():
        if address.is_sibling(new) and is_typo(address.name, new.name):
            return candidate
    return None


def check_new_namespaces(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects in a new namespace that no manifest defines.

        metadata: {name: flags, namespace: biling}  # was `billing`

    The object is deleted from `billing`, and is refused or ends up in the wrong namespace. An
    entirely new object, or a name that isn't a typo, gets only a note, because something outside
    the manifests may create the namespace.
    """
    lasting_names = sorted(_list_namespaces(cluster.base) & _list_namespaces(cluster.head))
    for name in list_undefined_namespaces(cluster.base, cluster.head):
        misplaced = [new for new in cluster.added if new.address.namespace == name]
        intended = next((other for other in lasting_names if is_typo(name, other)), "")
        if not intended and not _needs_manifest(cluster, name, misplaced):
            continue

        removed = {old.identity for old in cluster.removed}
        is_move = any(new.identity._replace(namespace=intended) in removed for new in misplaced)
        is_certain = (
            is_move
            and cluster.head.find_namespace_manifest(intended)
            and not operators.may_exist_elsewhere(cluster, name, [name])
        )

        message = compose(
            t"The manifests don't have the namespace `{name}` of {join_facts(misplaced)}"
        )
        if intended:
            message += compose(t". Did you mean `{intended}`?")
        severity = Severity.BREAKS if is_certain else Severity.NOTE
        path = ("metadata", "namespace")
        yield misplaced[0].report(severity, Check.MISSING_OBJECT, path, message)


def list_undefined_namespaces(base: ClusterState, head: ClusterState) -> list[str]:
    """Return the namespaces that get their first object, and are neither defined nor built in."""
    names = _list_namespaces(head) - _list_namespaces(base) - {_NO_NAMESPACE, *_BUILT_IN_NAMESPACES}
    return sorted(
        name for name in names if not is_unresolved(name) and not head.find_namespace_manifest(name)
    )


def _needs_manifest(cluster: Transition, namespace: str, objects: Sequence[ClusterObject]) -> bool:
    """Return whether the manifests define other namespaces, and nothing else creates this one."""
    for release in filter(None, (resource.release for resource in objects)):
        rules = release.deployer_rules
        contains_deployer = release.deployer and release.deployer.namespace == namespace
        if (rules.creates_namespace or rules.tool is DeployTool.HELM) and not contains_deployer:
            return False

    defines_others = any(other.has_manifest for other in cluster.head.list_kind(NAMESPACE))
    return defines_others and not operators.may_exist_elsewhere(cluster, _NO_NAMESPACE, [namespace])


def _list_namespaces(state: ClusterState) -> set[str]:
    """Return the names of the namespaces that objects are in, or that a manifest defines."""
    used = {resource.address.namespace for resource in state.objects.values()}
    namespaces = state.list_kind(NAMESPACE)
    return used | {resource.identity.name for resource in namespaces if resource.has_manifest}


def check_missing_parts(cluster: Transition) -> Iterator[RawFinding]:
    """Find references to a key, a port or a listener that a known object doesn't have.

        configMapKeyRef: {name: flags, key: beta}  # the change removes `beta` from `flags`

    New pods don't start. Likewise, an Ingress loses its backend if the Service's port changes.
    """
    for referrer, link in _list_needed_links(cluster):
        if not link.part:
            continue
        target = cluster.head.find(link.target)
        if target is None or not (cluster.is_changed(referrer) or cluster.is_changed(target)):
            continue
        if not _lacks_part(target, link.part) or _was_missing(cluster.base, referrer, link.part):
            continue

        old_target = cluster.base.find(link.target)
        is_removed = old_target is not None and link.part in list_parts(old_target)
        # A leftover `subPath` may never have matched a key, and controllers fill empty objects.
        if not is_removed and (link.is_implied or not list_parts(target)):
            continue
        if link.target.kind == "Secret" and operators.may_be_generated(cluster, link.target):
            continue  # an operator also writes this Secret, and may add the key

        part = compose(t"{_PART_NOUNS[link.target.kind]} `{link.part}` of {link.target}")
        if is_removed:
            cause = target
            message = compose(t"{referrer} still {link.verb} {part}, which this change removes")
        else:
            cause = referrer
            message = compose(t"{referrer} {link.verb} {part}, which doesn't exist")
        yield referrer.report(
            Severity.BREAKS, Check.MISSING_KEY_OR_PORT, link.path, message, cause=cause
        )


def _lacks_part(target: ClusterObject, part: str) -> bool:
    """Return whether a part is certainly missing. An `ExternalName` Service works on any port."""
    if target.identity.kind not in _PART_NOUNS or operators.may_get_more_keys(target):
        return False
    parts = list_parts(target)
    is_alias = get_field(target.value, "spec", "type") == "ExternalName"
    return part not in parts and not is_alias and not is_unresolved(list(parts))


def _was_missing(base: ClusterState, referrer: ClusterObject, part: str) -> bool:
    """Return whether the referrer already had a broken reference to a part of this name."""
    old = base.objects.get(referrer.identity)
    if old is None:
        return False

    for link in list_links(old):
        if link.part == part and link.is_required:
            target = base.find(link.target)
            if target and _lacks_part(target, part):
                return True
    return False


def check_dependency_cycles(cluster: Transition) -> Iterator[RawFinding]:
    """Find Flux objects whose new `dependsOn` leads back to them, directly or indirectly.

        dependsOn: [{name: base}]  # Kustomization/apps
        dependsOn: [{name: apps}]  # added to Kustomization/base

    Each waits for the other, so neither is deployed.
    """

    def list_prerequisites(address: Address) -> list[Address]:
        return [link.target for link in _list_dependencies(cluster.head.find(address))]

    for _, new in cluster.list_written():
        old = cluster.base.objects.get(new.identity)
        old_dependencies = [link.target for link in _list_dependencies(old)]
        for link in _list_dependencies(new):
            if link.target in old_dependencies:
                continue
            if new.address in find_reachable(link.target, list_prerequisites):
                message = compose(
                    t"{new} and {link.target} depend on each other, so neither is deployed"
                )
                yield new.report(Severity.BREAKS, Check.DEPENDENCY_CYCLE, link.path, message)


def _list_dependencies(referrer: ClusterObject | None) -> list[Link]:
    if referrer is None or not get_field(referrer.value, "spec", "dependsOn"):
        return []
    return [link for link in list_links(referrer) if link.verb is LinkVerb.DEPENDS_ON]


def check_deleted_scopes(cluster: Transition) -> Iterator[RawFinding]:
    """Find deleted Namespaces and CRDs whose objects are still in the manifests.

    Example: remove Namespace/app, but keep ConfigMap/flags in it. Kubernetes deletes the ConfigMap
    with the Namespace. Likewise, deleting a CRD deletes all objects of its kind.
    """
    for scope in cluster.removed:
        spec = scope.value.get("spec")
        if scope.identity.group_kind == NAMESPACE:
            lost = [
                kept for kept in cluster.declared if kept.address.namespace == scope.identity.name
            ]
        elif scope.identity.kind == "CustomResourceDefinition":
            kind = get_field(spec, "group"), get_field(spec, "names", "kind")
            lost = [kept for kept in cluster.declared if kept.identity.group_kind == kind]
        else:
            continue
        if lost and not cluster.head.find(scope.address):
            names = join_facts(lost)
            message = compose(
                t"Deleting {scope} also deletes {names}, which the manifests still have"
            )
            if cluster.needs_pruning(scope):
                message += compose(t", {IF_PRUNED}")
            severity = Severity.NOTE if cluster.input.has_render_problems else Severity.BREAKS
            yield scope.report(severity, Check.DELETED_SCOPE, (), message)


def _list_needed_links(cluster: Transition) -> Iterator[tuple[ClusterObject, Link]]:
    """Yield the links that must work after the change, each with its referrer."""
    for referrer in cluster.head.objects.values():
        # An unchanged Job has already run, unless it's a hook.
        is_one_off = referrer.identity.kind == "Job" and not referrer.is_hook
        if is_one_off and not cluster.is_changed(referrer):
            continue
        for link in list_checkable_links(referrer):
            yield referrer, link
