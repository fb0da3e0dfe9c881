"""The lookups by which a check declares which unchanged objects it needs.

Without `--all`, a plan renders an unchanged application only if a check may need its objects. A new
or deleted object always brings in its surroundings. For an updated object, the lookups of the
checks decide. For example, the check of Service selectors declares:

    on_update_of(SERVICE)          an edited Service brings in the workloads of its namespace
    on_workload_change(_labels)    a workload with other labels brings in the Services

So an image update looks up only the workload's claims and version selectors. `ANY_UPDATE` is always
correct, but makes every plan render more.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import cached_property

from foretell.kubernetes.diff.identity import CRD, NAMESPACE, GroupKind, read_crd_scopes
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState
from foretell.kubernetes.findings.links import (
    LINKING_KINDS,
    list_links,
    list_middlewares,
    list_parts,
)
from foretell.kubernetes.findings.new_references import LOCAL_KINDS, PROVIDED_KINDS
from foretell.kubernetes.findings.operators import is_deployer
from foretell.kubernetes.findings.permissions import find_account, list_grants
from foretell.kubernetes.findings.pods import POD_PATHS, list_containers, list_settings
from foretell.kubernetes.findings.projects import APPLICATION, PROJECT
from foretell.kubernetes.findings.refusals import DEFAULT_MARKS
from foretell.kubernetes.findings.scaling import AUTOSCALERS, BUDGET
from foretell.kubernetes.findings.surroundings import LookupKey, find_definition, list_surroundings
from foretell.kubernetes.findings.validation.dry_run import CLAIM, POD_GUARDS, QUOTA, SERVICE
from foretell.text.nested import (
    FieldPath,
    find_differences,
    find_strings,
    get_field,
    get_map,
    get_maps,
)

_DEFINING_WORDS = {"ClusterSecretStore": "provider", "Gateway": "listeners"}
"""Words that distinguish an object's definition from the many references to its kind."""
_VERSION_LABELS = frozenset({"app.kubernetes.io/version", "helm.sh/chart", "chart", "version"})
"""They change with each release, so a selector can use them only if git has their value."""
_SELECTING_KEYS = (("labels",), ("matchLabels",), ("selector",))
_RBAC_GROUP = "rbac.authorization.k8s.io"
_GATEWAY_GROUP = "gateway.networking.k8s.io"
CONFIG_KINDS = (("", "ConfigMap"), ("", "Secret"))


@dataclass(frozen=True)
class ObjectUpdate:
    """Both versions of an object, and all objects of the head that are known so far."""

    old: ClusterObject
    new: ClusterObject
    known: ClusterState

    @property
    def kind(self) -> GroupKind:
        return self.new.identity.group_kind

    @cached_property
    def edited_fields(self) -> list[FieldPath]:
        """The paths that differ, except for images, versions and checksums."""
        paths = find_differences(self.old.value, self.new.value)
        return [path for path in paths if not _is_version_field(path)]

    @cached_property
    def surroundings(self) -> list[LookupKey]:
        """The lookup keys of all objects that either version may affect, or depend on."""
        return list(list_surroundings([self.old, self.new], self.known))

    def changes(self, read: Callable[[ClusterObject], object]) -> bool:
        """Return whether a function gives different results for the two versions."""
        return read(self.old) != read(self.new)


Lookup = Callable[[ObjectUpdate], Iterable[LookupKey]]


def _is_version_field(path: FieldPath) -> bool:
    parent = path[-2:-1]
    name = str(path[-1])
    if parent == ("labels",):
        return name in _VERSION_LABELS
    if parent == ("annotations",) and ("checksum" in name or name.endswith("version")):
        return True
    return name == "image" and path[0] == "spec" and parent not in _SELECTING_KEYS


# Building blocks


def on_update_of(*kinds: GroupKind) -> Lookup:
    """Look up the surroundings of an object of these kinds, unless only versions change in it."""
    return lambda update: (
        update.surroundings if update.kind in kinds and update.edited_fields else ()
    )


def on_workload_change(read: Callable[[ClusterObject], object]) -> Lookup:
    """Look up the surroundings of a workload, if `read` returns something else for it."""
    return lambda update: (
        update.surroundings if update.kind in POD_PATHS and update.changes(read) else ()
    )


# The parts of a workload that checks compare with other objects


def _labels(workload: ClusterObject) -> object:
    labels = workload.selectable_labels
    return {key: value for key, value in labels.items() if key not in _VERSION_LABELS}


def _activity(workload: ClusterObject) -> object:
    return workload.is_idle, workload.is_hook


def _ports(workload: ClusterObject) -> object:
    return [get_maps(container, "ports") for _, container in list_containers(workload.pod)]


def _pod_affinity(workload: ClusterObject) -> object:
    return get_map(workload.pod, "spec", "affinity", "podAffinity")


def _links(item: ClusterObject) -> object:
    return {(link.target, link.part, link.verb, link.is_required) for link in list_links(item)}


def _expandable_variables(workload: ClusterObject) -> object:
    """Without a variable of its own, `$(NAME)` may get its value from a ConfigMap or a Secret."""
    if not any("$(" in text for text in list_settings(workload.pod)):
        return []
    containers = (container for _, container in list_containers(workload.pod))
    return [entry.get("name") for container in containers for entry in get_maps(container, "env")]


def _size(workload: ClusterObject) -> object:
    return (
        get_field(workload.value, "spec", "replicas"),
        get_field(workload.pod, "spec", "resources"),
        [container.get("resources") for _, container in list_containers(workload.pod)],
    )


# Lookups that need less than all surroundings


def _look_up_links(update: ObjectUpdate) -> Iterable[LookupKey]:
    """Workloads, deployers and CRDs change often, so only their references count."""
    if update.kind not in LINKING_KINDS:
        return ()
    if update.kind in POD_PATHS or update.kind == CRD or is_deployer(update.new):
        return update.surroundings if update.changes(_links) else ()
    return update.surroundings if update.edited_fields else ()


def _look_up_config_users(update: ObjectUpdate) -> Iterator[LookupKey]:
    """New values in a ConfigMap or a Secret matter only to the objects that read it."""
    if update.kind not in CONFIG_KINDS or not update.edited_fields:
        return

    edits_only_data = all(path[0] in ("data", "binaryData") for path in update.edited_fields)
    if not (edits_only_data and list_parts(update.old) <= list_parts(update.new)):
        yield from update.surroundings
        return

    address = update.new.address
    yield LookupKey((address.name,), address.namespace)
    links = (link for item in update.known.objects.values() for link in list_links(item))
    if not any(link.target == address for link in links):
        yield LookupKey(namespace=address.namespace)  # a chart may compute the name that it reads


def _look_up_claims(update: ObjectUpdate) -> Iterator[LookupKey]:
    for link in list_links(update.new) if update.kind in POD_PATHS else ():
        if link.target.kind == CLAIM[1] and not update.known.find(link.target):
            yield find_definition(link.target)


def _look_up_pod_counters(update: ObjectUpdate) -> Iterator[LookupKey]:
    """Replicas and resources matter to autoscalers, disruption budgets and quotas."""
    if update.kind not in POD_PATHS or not update.changes(_size):
        return

    namespace = update.new.address.namespace
    yield LookupKey(("scaleTargetRef", update.new.identity.name), namespace)
    for _, kind in (BUDGET, *POD_GUARDS):
        yield LookupKey(namespace=namespace, kind=kind)

    # A quota adds up all workloads, and a budget those that it selects.
    for item in update.known.list_kind(QUOTA, BUDGET):
        if item.address.namespace == namespace:
            labels = find_strings(get_field(item.value, "spec", "selector", "matchLabels"))
            yield LookupKey(tuple(labels), namespace)


def _look_up_version_selectors(update: ObjectUpdate) -> Iterator[LookupKey]:
    """A selector may name a version that changes, as that of a blue-green Service does."""
    for key in _VERSION_LABELS:
        versions = [side.selectable_labels.get(key) for side in (update.old, update.new)]
        if versions[0] != versions[1]:
            for version in find_strings(versions):
                yield LookupKey(("selector", key, version), update.new.address.namespace)


def _look_up_role_holders(update: ObjectUpdate) -> Iterable[LookupKey]:
    """A role that only gains permissions can't break a workload."""
    if update.kind not in ((_RBAC_GROUP, "Role"), (_RBAC_GROUP, "ClusterRole")):
        return ()
    loses_grants = not set(list_grants(update.old)) <= set(list_grants(update.new))
    return update.surroundings if loses_grants else ()


def _look_up_scoped_repositories(update: ObjectUpdate) -> Iterator[LookupKey]:
    """A repository's Secret, or a global project, can add a URL to a project."""
    if update.kind == APPLICATION and any("repoURL" in path for path in update.edited_fields):
        yield LookupKey(("argocd.argoproj.io/secret-type", "repository", "project"))
        yield LookupKey(("globalProjects",))


def _look_up_custom_resources(update: ObjectUpdate) -> Iterable[LookupKey]:
    if update.kind != CRD or not update.edited_fields:
        return ()
    return map(LookupKey, read_crd_scopes([update.old.value, update.new.value]))


def list_alternatives(
    old: ClusterObject | None, new: ClusterObject, known: ClusterState
) -> Iterator[LookupKey]:
    """Yield lookup keys for the objects that a new, unresolved reference may have meant."""
    targets = {link.target for link in list_links(new)}
    targets -= {link.target for link in (list_links(old) if old else ())}
    for kind, namespace, name in (target for target in targets if not known.find(target)):
        if kind not in LOCAL_KINDS | PROVIDED_KINDS:
            words = kind, _DEFINING_WORDS.get(kind, "")
            yield LookupKey(words, namespace)
            yield LookupKey((*words, name))
    if list_middlewares(new) and list_middlewares(new) != (old and list_middlewares(old)):
        yield LookupKey(kind="Middleware")


# What the checks declare

NOTHING: tuple[Lookup, ...] = ()
"""For a check that reads only the changed objects, or reacts only to new and deleted ones."""
ANY_UPDATE: tuple[Lookup, ...] = (lambda update: update.surroundings,)

CONFIG_USERS = (_look_up_config_users,)
CUSTOM_RESOURCES = (_look_up_custom_resources,)
DEFAULT_CLASSES = (on_update_of(*DEFAULT_MARKS),)
REFERENCES = (
    *CONFIG_USERS,
    _look_up_links,
    lambda update: list_alternatives(update.old, update.new, update.known),
    on_workload_change(_activity),
    on_update_of(("bitnami.com", "SealedSecret")),
)
VARIABLES = (*REFERENCES, on_workload_change(_expandable_variables))
CLAIMS = (_look_up_claims, _look_up_links, on_workload_change(_activity))
PERMISSIONS = (
    _look_up_role_holders,
    on_workload_change(find_account),
    on_workload_change(_activity),
    on_update_of((_RBAC_GROUP, "RoleBinding"), (_RBAC_GROUP, "ClusterRoleBinding")),
)
SELECTORS = (
    _look_up_version_selectors,
    on_workload_change(_labels),
    on_workload_change(_activity),
    on_workload_change(_ports),
    on_workload_change(_pod_affinity),
    on_update_of(SERVICE, NAMESPACE, BUDGET, ("networking.k8s.io", "NetworkPolicy")),
    on_update_of(
        ("monitoring.coreos.com", "ServiceMonitor"), ("monitoring.coreos.com", "PodMonitor")
    ),
)
SCALING = (
    _look_up_pod_counters,
    on_workload_change(_labels),
    on_workload_change(_activity),
    on_update_of(*AUTOSCALERS, BUDGET, *POD_GUARDS),
)
ROUTES = (_look_up_links, on_update_of(NAMESPACE, (_GATEWAY_GROUP, "ReferenceGrant")))
PROJECTS = (on_update_of(PROJECT), _look_up_scoped_repositories)
"""The walk itself finds the project of a changed Application, which can be in another cluster."""
ADMISSION = (
    *CUSTOM_RESOURCES,
    _look_up_pod_counters,
    on_update_of(NAMESPACE, SERVICE, CLAIM, *POD_GUARDS),
)
"""For the API server, which also validates the unchanged objects that a changed rule may refuse."""
