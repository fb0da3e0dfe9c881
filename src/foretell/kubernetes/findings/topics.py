"""Tell what a change is about, so that a plan can find the other objects that checks need.

Objects affect each other within a namespace, through a reference, or by claiming what only one can
have. So a change has these topics, unless `_list_update_topics` knows that it needs fewer. If a new
check relates more of a workload to other objects, add that to `_describe_surface`.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from foretell.kubernetes.diff.identity import (
    CRD,
    KUSTOMIZE_HASH,
    NAMESPACE,
    KubeObject,
    read_crd_scopes,
)
from foretell.kubernetes.findings.cluster import (
    Address,
    ClusterObject,
    ClusterState,
    read_neighbors,
)
from foretell.kubernetes.findings.links import (
    LINKING_KINDS,
    list_links,
    list_middlewares,
    list_parts,
)
from foretell.kubernetes.findings.new_references import LOCAL_KINDS, PROVIDED_KINDS
from foretell.kubernetes.findings.operators import is_deployer, needs_crd
from foretell.kubernetes.findings.permissions import find_account, list_grants
from foretell.kubernetes.findings.pods import POD_PATHS, list_containers, list_settings
from foretell.kubernetes.findings.projects import PROJECT
from foretell.kubernetes.findings.refusals import DEFAULT_MARKS
from foretell.kubernetes.findings.scaling import BUDGET
from foretell.kubernetes.findings.validation.harmless import is_harmless
from foretell.kubernetes.findings.validation.trial import (
    CLAIM,
    POD_GUARDS,
    POLICIES,
    POLICY,
    QUOTA,
)
from foretell.text.nested import (
    FieldPath,
    find_by_name,
    find_differences,
    find_strings,
    get_at,
    get_field,
    get_map,
    get_maps,
)


class Topic(NamedTuple):
    """What another source must have to matter. An empty topic matches every source.

    Its files or settings have all of the `names`, it may deploy into the `namespace`, and it may
    define an object of the `kind`.
    """

    names: tuple[str, ...] = ()
    namespace: str = ""
    kind: str = ""

    @property
    def is_specific(self) -> bool:
        """Whether it asks for more than the namespace."""
        return bool(self.names or self.kind)


_POLICY_TOPIC = Topic((POLICY[1],))
_NAMESPACE_FIELDS = frozenset({"namespace", "namespaces", "matchNames"})
_EXCLUSIVE_FIELDS = frozenset({"host", "nodePort", "healthCheckNodePort", "clusterIP"})
_DEFINING_WORDS = {"ClusterSecretStore": "provider", "Gateway": "listeners"}
"""Words that tell an object from the many references to its kind."""
_VERSION_LABELS = frozenset({"app.kubernetes.io/version", "helm.sh/chart", "chart", "version"})
"""They change with each release, so a selector can use them only if git has their value."""
_SELECTING_KEYS = (("labels",), ("matchLabels",), ("selector",))
_CONFIG_KINDS = (("", "ConfigMap"), ("", "Secret"))
_ROLE_KINDS = ("Role", "ClusterRole")
_RELATED_CUSTOM_KINDS = ("ServiceMonitor", "PodMonitor", "SealedSecret", "ReferenceGrant")
"""Besides those with links, checks relate only these custom resources to other objects."""


def list_topics(
    current: Sequence[KubeObject], proposed: Sequence[KubeObject], *, validates: bool
) -> set[Topic]:
    """Return the topics of the change between the known objects of one cluster.

    `validates` says whether an API server judges the change.
    """
    before, after = (ClusterState(read_neighbors(side)) for side in (current, proposed))
    topics = set[Topic]()
    for identity in before.objects.keys() | after.objects.keys():
        old, new = before.objects.get(identity), after.objects.get(identity)
        if old and new and old.value == new.value:
            continue
        item = new or before.objects[identity]
        topics.update(_list_other_definitions(item))
        if validates and is_harmless(old, new, after):
            topics.add(_POLICY_TOPIC)
        elif validates:
            topics.update(_list_admission_topics(item))
        if new:
            topics.update(_list_alternatives(old, new, after))
        if old and new:
            topics.update(_list_version_selectors(old, new))
            topics.update(_list_update_topics(old, new, after))
        else:
            topics.update(_list_surroundings([item], after))
    return topics


def list_groups_without_crd(
    current: Sequence[KubeObject], proposed: Sequence[KubeObject]
) -> set[str]:
    """Return the API groups of the custom resources that change in more than their versions."""
    before, after = (ClusterState(read_neighbors(side)) for side in (current, proposed))
    defined, groups = read_crd_scopes(proposed), set()
    for identity, new in after.objects.items():
        old = before.objects.get(identity)
        is_unknown = needs_crd(identity.group_kind) and identity.group_kind not in defined
        if not is_unknown or is_harmless(old, new, after):
            continue
        if old is None or _list_edited_fields(old, new):
            groups.add(identity.group)
    return groups


def _list_version_selectors(old: ClusterObject, new: ClusterObject) -> Iterator[Topic]:
    """Yield the topics of what selects a version that changes, as a blue-green Service does."""
    for key in _VERSION_LABELS:
        before, after = (side.selectable_labels.get(key) for side in (old, new))
        for value in find_strings([before, after]) if before != after else ():
            yield Topic(("selector", key, value), new.address.namespace)


def _list_update_topics(
    old: ClusterObject, new: ClusterObject, known: ClusterState
) -> Iterable[Topic]:
    """Return the topics that a check could use, given the fields that have changed."""
    kind = new.identity.group_kind
    if kind in POD_PATHS and _describe_surface(old) == _describe_surface(new):
        return _list_workload_topics(old, new, known)
    edited_fields = _list_edited_fields(old, new)
    edited_sections = {path[0] for path in edited_fields}
    if not edited_fields or _is_self_contained(old, new):
        return ()
    if kind == CRD and _describe_links(old) == _describe_links(new):
        return [Topic(custom_kind) for custom_kind in read_crd_scopes([old.value, new.value])]
    edits_only_data = kind in _CONFIG_KINDS and edited_sections <= {"data", "binaryData"}
    if edits_only_data and list_parts(old) <= list_parts(new):
        return _list_user_topics(new, known)
    return _list_surroundings([old, new], known)


def _list_edited_fields(old: ClusterObject, new: ClusterObject) -> list[FieldPath]:
    """Return the paths that differ, except for images, versions and checksums."""
    paths = []
    for path in find_differences(old.value, new.value):
        parent, name = path[-2:-1], str(path[-1])
        is_version_label = parent == ("labels",) and name in _VERSION_LABELS
        is_stamp = parent == ("annotations",) and ("checksum" in name or name.endswith("version"))
        is_image = name == "image" and path[0] == "spec" and parent not in _SELECTING_KEYS
        if not (is_image or is_version_label or is_stamp):
            paths.append(path)
    return paths


def _is_self_contained(old: ClusterObject, new: ClusterObject) -> bool:
    """Return whether no check relates this edit of an object to other objects."""
    kind = new.identity.group_kind
    if is_deployer(new):  # the objects that it deploys have their own topics
        return _describe_links(old) == _describe_links(new)
    if new.identity.kind in _ROLE_KINDS:
        return set(list_grants(old)) <= set(list_grants(new))
    is_related = kind in LINKING_KINDS or new.identity.kind in _RELATED_CUSTOM_KINDS
    return needs_crd(kind) and not is_related


def _describe_links(item: ClusterObject) -> set[tuple[object, ...]]:
    return {(link.target, link.part, link.verb, link.is_required) for link in list_links(item)}


def _describe_surface(workload: ClusterObject) -> tuple[object, ...]:
    """Return what checks relate to the other objects of a workload's namespace."""
    labels = workload.selectable_labels
    containers = [container for _, container in list_containers(workload.pod)]
    # `$(NAME)` may get its value from a ConfigMap or a Secret.
    expands_variables = any("$(" in text for text in list_settings(workload.pod))
    variables = (entry for container in containers for entry in get_maps(container, "env"))
    return (
        {key: value for key, value in labels.items() if key not in _VERSION_LABELS},
        [port for container in containers for port in get_maps(container, "ports")],
        get_map(workload.pod, "spec", "affinity", "podAffinity"),
        _describe_links(workload),
        find_account(workload),
        [entry.get("name") for entry in variables if expands_variables],
        workload.is_idle,
        workload.is_hook,
    )


def _describe_size(workload: ClusterObject) -> tuple[object, ...]:
    containers = (container for _, container in list_containers(workload.pod))
    return (
        get_field(workload.value, "spec", "replicas"),
        get_field(workload.pod, "spec", "resources"),
        [container.get("resources") for container in containers],
    )


def _list_workload_topics(
    old: ClusterObject, new: ClusterObject, known: ClusterState
) -> Iterator[Topic]:
    """Yield the topics of a workload whose surface stays: its claims, and what counts its pods."""
    namespace = new.address.namespace
    for link in list_links(new):
        if link.target.kind == CLAIM[1] and not known.find(link.target):
            yield _find_definition(link.target)
    if _describe_size(old) == _describe_size(new):
        return
    yield Topic(("scaleTargetRef", new.identity.name), namespace)
    for _, kind in (BUDGET, *POD_GUARDS):
        yield Topic(namespace=namespace, kind=kind)
    # A quota adds up all workloads, and a budget those that it selects.
    for item in known.list_kind(QUOTA, BUDGET):
        if item.address.namespace == namespace:
            labels = find_strings(get_field(item.value, "spec", "selector", "matchLabels"))
            yield Topic(tuple(labels), namespace)


def _list_user_topics(config: ClusterObject, known: ClusterState) -> Iterator[Topic]:
    """Yield the topics of what may read a ConfigMap or a Secret."""
    _, namespace, name = config.address
    yield Topic((name,), namespace)
    links = (link for item in known.objects.values() for link in list_links(item))
    if not any(link.target == config.address for link in links):
        yield Topic(namespace=namespace)  # a chart may read it under a name that isn't in git


def _find_definition(address: Address) -> Topic:
    return Topic((address.kind, address.name), address.namespace)


def _list_other_definitions(item: ClusterObject) -> Iterator[Topic]:
    """Yield the topics of a second definition of the object."""
    kind, namespace, name = item.address
    name = KUSTOMIZE_HASH.sub("", name)
    yield Topic((name,), namespace, kind)
    if item.identity.group_kind in _CONFIG_KINDS:
        yield Topic((f"{kind[0].lower()}{kind[1:]}Generator", name), namespace)


def _list_alternatives(
    old: ClusterObject | None, new: ClusterObject, known: ClusterState
) -> Iterator[Topic]:
    """Yield the topics of the objects that a new reference to an unknown one may have meant."""
    targets = {link.target for link in list_links(new)}
    targets -= {link.target for link in (list_links(old) if old else ())}
    for kind, namespace, name in (target for target in targets if not known.find(target)):
        if kind not in LOCAL_KINDS | PROVIDED_KINDS:
            words = kind, _DEFINING_WORDS.get(kind, "")
            yield Topic(words, namespace)
            yield Topic((*words, name))
    if list_middlewares(new) and list_middlewares(new) != (old and list_middlewares(old)):
        yield Topic(kind="Middleware")


def _list_surroundings(versions: Sequence[ClusterObject], known: ClusterState) -> Iterator[Topic]:
    """Yield the topics of all that the versions of an object may affect, or depend on."""
    for item in versions:
        yield from _list_own_surroundings(item)
    # A binding of a ClusterRole leads on to the namespaces of its subjects.
    address = versions[0].address
    for other in () if address.namespace else known.objects.values():
        if any(link.target == address for link in list_links(other)):
            yield from _list_own_surroundings(other)


def _list_own_surroundings(item: ClusterObject) -> Iterator[Topic]:
    _, namespace, name = item.address
    if namespace:
        yield Topic(namespace=namespace)
    yield Topic((namespace, name))  # a reference from another namespace
    yield from (_find_definition(link.target) for link in list_links(item))
    if item.pod:
        yield Topic(("subjects", namespace, find_account(item).name))
    yield from map(Topic, read_crd_scopes([item.value]))
    yield from _list_selecting_topics(item)
    if not is_deployer(item):
        yield from (Topic(namespace=value) for value in _list_values(item, _NAMESPACE_FIELDS))
        yield from (Topic((value,)) for value in _list_values(item, _EXCLUSIVE_FIELDS))


def _list_selecting_topics(item: ClusterObject) -> Iterator[Topic]:
    """Yield the topics of the objects that relate to this one without naming it."""
    kind = item.identity.group_kind
    if mark := DEFAULT_MARKS.get(kind):
        yield Topic((item.identity.kind, str(mark[-1])))
    if kind == NAMESPACE:  # a Gateway may select it
        yield Topic(("allowedRoutes", "Selector"))
    elif item.identity.kind == "Gateway" and "Selector" in find_strings(item.value):
        yield Topic(("labels",), kind=NAMESPACE[1])
    elif kind == PROJECT:
        yield Topic(("project", item.identity.name))


def _list_values(item: ClusterObject, fields: frozenset[str]) -> Iterable[str]:
    values = (get_at(item.value, path) for path in find_by_name(item.value, fields))
    names = find_strings([str(value) if type(value) is int else value for value in values])
    return [name for name in names if name != "None" and any(map(str.isalnum, name))]


def _list_admission_topics(item: ClusterObject) -> Iterator[Topic]:
    """Yield the topics of what decides whether an API server admits the object."""
    (group, kind), namespace = item.identity.group_kind, item.address.namespace
    yield Topic() if (group, kind) in POLICIES else _POLICY_TOPIC
    if namespace:
        yield Topic((namespace,), kind=NAMESPACE[1])
    if item.pod:
        yield from (Topic(namespace=namespace, kind=guard) for _, guard in POD_GUARDS)
    if "." in group:
        yield Topic((group, kind, "openAPIV3Schema"))
    if (group, kind) == CLAIM:
        yield Topic(("StorageClass", "provisioner"))
