"""Recognize updates that can't cause a refusal, so that the private API server needn't try them.

Starting that server takes seconds, and so does installing large CRDs. But most upgrades only
replace one word with another:

    helm.sh/chart: web-1.4.0  ->  helm.sh/chart: web-1.5.0

Such an update is *harmless* if both words are valid, and nothing else on the server reads the
field: no selector, schema or admission rule. The server then treats both versions alike.

Add a field to `_find_accepted_words` only if that's certain: a wrong one hides a refusal.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import NamedTuple

from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState
from foretell.kubernetes.findings.custom_kinds import is_built_in_group
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.candidates import (
    Candidate,
    list_allocations,
    list_candidates,
)
from foretell.kubernetes.findings.validation.dry_run import LIMIT_KINDS
from foretell.kubernetes.findings.validation.policy_groups import (
    list_admitted_groups,
    list_policy_groups,
    may_read_any,
)
from foretell.kubernetes.findings.validation.unknown_values import may_hide_unchecked_values
from foretell.kubernetes.objects.identity import (
    CRD,
    NAMESPACE,
    GroupKind,
    KubeObject,
    read_crd_scopes,
)
from foretell.text.exact_json import dumps
from foretell.text.nested import (
    FieldPath,
    find_differences,
    get_at,
    get_field,
    get_map,
    get_maps,
    is_equal,
)

POD_SECURITY_LABEL = "pod-security.kubernetes.io/enforce"
_COMMON_KINDS = {
    "v1": ("ConfigMap", "PersistentVolumeClaim", "Secret", "Service", "ServiceAccount"),
    "apps/v1": ("DaemonSet", "Deployment", "StatefulSet"),
    "autoscaling/v2": ("HorizontalPodAutoscaler",),
    "batch/v1": ("CronJob", "Job"),
    "policy/v1": ("PodDisruptionBudget",),
    "admissionregistration.k8s.io/v1": (
        "MutatingWebhookConfiguration",
        "ValidatingWebhookConfiguration",
    ),
    "apiextensions.k8s.io/v1": ("CustomResourceDefinition",),
    "apiregistration.k8s.io/v1": ("APIService",),
    "networking.k8s.io/v1": ("Ingress", "NetworkPolicy"),
    "rbac.authorization.k8s.io/v1": ("ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"),
}
"""Kinds that every supported server has. `_depends_on_others` covers their conflicts."""
_WITH_MUTABLE_TEMPLATE = (
    ("apps", "Deployment"),
    ("apps", "StatefulSet"),
    ("apps", "DaemonSet"),
    ("batch", "CronJob"),
)
_HELM_RELEASE = ("helm.toolkit.fluxcd.io", "HelmRelease")
_FLUX_KUSTOMIZATION = ("kustomize.toolkit.fluxcd.io", "Kustomization")
_WORD = re.compile(r"[!-~]{1,1000}")
"""Printable ASCII without spaces. The API server accepts any such word as an image."""
_LABEL_VALUE = re.compile(r"[A-Za-z0-9](?:[-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?")
_VERSION_KEY = re.compile(r"(?:[^/]++/)?(?:chart|version)|checksum/.++")
"""Labels and annotations that an upgrade changes, and that mean nothing to the API server."""
_RESERVED_KEY = re.compile(r"(?!app\.)[^/]*kubernetes\.io/")
"""The exceptions: `container.apparmor.security.beta.kubernetes.io/chart` names a container."""
_SAFE_SIZE = 128 * 1024
"""An object of fewer bytes is far from all size limits. The lowest is 256 KiB, for annotations."""
_RULES = "x-kubernetes-validations"
_SHAPE_KEYWORDS = {
    *("type", "properties", "required", "nullable", "default", "description"),
    "x-kubernetes-preserve-unknown-fields",
}
"""The keywords of a schema that can't distinguish two strings."""
_PRESENCE_TESTS = re.compile(r"(?>has\(self(?>\.\w++)++\)|[\s!&|()])++")
"""Matches a CEL rule that reads no value, such as `has(self.chart) || has(self.chartRef)`."""
_COMPARISON = re.compile(r"\bself\.(\w++) [=!]= '\w*+'")
_GUARDED_RULE = re.compile(r"!has\(self\.(\w++)\) \|\| self\.\1 != '(\w*+)' \|\| [^?]*+")
"""Matches a rule that applies only if a field has one value, as with Flux's kinds of charts."""


class Triage(NamedTuple):
    """Whether a candidate is part of the dry run, and whether its CRD is certainly missing."""

    candidate: Candidate
    is_sent: bool
    lacks_crd: bool


def triage_candidates(cluster: Transition) -> list[Triage]:
    """Decide which candidates to send. If none is sent, the server needn't start."""
    candidates = list_candidates(cluster)
    if cluster.input.validates_all:
        return [Triage(candidate, is_sent=True, lacks_crd=False) for candidate in candidates]

    admission = _Admission(cluster, candidates)
    decisions = []
    needs_server = False
    for candidate in candidates:
        lacks_crd = admission.lacks_crd(candidate.new)
        may_be_refused = not (lacks_crd or admission.is_harmless(candidate))
        needs_server |= may_be_refused
        # A server that runs anyway gets all workloads, to note pods that it already refuses.
        is_sent = may_be_refused or lacks_crd or bool(candidate.new.pod)
        decisions.append(Triage(candidate, is_sent, lacks_crd))

    if needs_server:
        return decisions
    return [decision._replace(is_sent=False) for decision in decisions]


def is_image_update(
    old: ClusterObject | None, new: ClusterObject | None, known: ClusterState
) -> bool:
    """Return whether only images change, or one-word values of a HelmRelease.

    Such an update is harmless whatever CRDs and limits the cluster has, so a plan needn't search
    for those. It doesn't count if an admission policy among the `known` objects may read it.
    """
    if old is None or new is None:
        return False
    if may_read_any(list_policy_groups(known), list_admitted_groups(new)):
        return False
    if new.pod and enforces_pod_security(known, new.identity.namespace):
        return False  # the running pods may be older than the restriction

    kind = new.identity.group_kind
    paths = list(find_differences(old.value, new.value))
    for path in paths:
        is_value = kind == _HELM_RELEASE and path[:2] == ("spec", "values") and len(path) > 2
        is_image = kind in _WITH_MUTABLE_TEMPLATE and _is_image(new, path)
        is_override = kind == _FLUX_KUSTOMIZATION and path[:2] == ("spec", "images")
        if not ((is_value or is_image or is_override) and _all_match(_WORD, [old, new], path)):
            return False
    return bool(paths)


def enforces_pod_security(known: ClusterState, namespace: str) -> bool:
    """Return whether the manifests give a namespace a Pod Security level that can reject pods."""
    definition = known.find(Address("Namespace", "", namespace))
    level = definition.selectable_labels.get(POD_SECURITY_LABEL) if definition else None
    return level not in (None, "privileged")


class _Admission:
    """The objects of both revisions that decide how the server treats a candidate."""

    def __init__(self, cluster: Transition, candidates: Sequence[Candidate]) -> None:
        states = (cluster.base, cluster.head)
        self._placeholders = cluster.input.placeholders
        self._counts = Counter(candidate.new for candidate in candidates)
        self._policy_groups = list_policy_groups(cluster.base) | list_policy_groups(cluster.head)
        self._restricted = {name for state in states for name in _list_restricted(state)}
        self._redefined_groups = _list_redefined_groups(cluster)
        self._catalog_kinds = read_crd_scopes(cluster.input.catalog_crds)

        self._crds = defaultdict[GroupKind, list[KubeObject]](list)
        for crd in cluster.head.list_kind(CRD):
            for kind in read_crd_scopes([crd.value]):
                self._crds[kind].append(crd.value)

    def lacks_crd(self, resource: ClusterObject) -> bool:
        """Return whether a dry run would certainly end in `MissingApi.NO_CRD`."""
        kind = resource.identity.group_kind
        group = resource.identity.group
        may_be_served = is_built_in_group(group) or group in self._redefined_groups
        return not (may_be_served or kind in self._crds or kind in self._catalog_kinds)

    def is_harmless(self, candidate: Candidate) -> bool:
        """Return whether the server treats the candidate's old and new version alike."""
        old = candidate.old
        new = candidate.new
        if old is None or self._depends_on_others(new):
            return False
        schema = self._find_schema(new)
        if schema is None:
            return False

        may_grow = False
        for path in find_differences(old.value, new.value):
            words = _find_accepted_words(candidate, path)
            if not (words and _all_match(words, [old, new], path)):
                return False
            if _constrains(schema, new.value, path):
                return False
            word = get_at(new.value, path)
            if len(word) > len(get_at(old.value, path)) or not _LABEL_VALUE.fullmatch(word):
                may_grow = True  # JSON escapes some of the characters that a label can't have

        if may_grow and len(dumps(new.value).encode(errors="replace")) >= _SAFE_SIZE:
            return False
        return not may_hide_unchecked_values(new, self._placeholders)

    def _depends_on_others(self, resource: ClusterObject) -> bool:
        """Return whether another object may read this one, or conflict with it."""
        defined_groups = (group for group, _ in read_crd_scopes([resource.value]))
        groups = {resource.identity.group, *defined_groups}
        return (
            may_read_any(self._policy_groups, list_admitted_groups(resource))
            or (resource.identity.namespace or "default") in self._restricted
            or not groups.isdisjoint(self._redefined_groups)  # a group's names must be unique
            or bool(list_allocations(resource))
            or self._counts[resource] > 1  # two applications overwrite each other
        )

    def _find_schema(self, resource: ClusterObject) -> KubeObject | None:
        """Return a custom resource's schema, {} for `_COMMON_KINDS`, or else None."""
        api_version = str(resource.value["apiVersion"])
        group, kind = resource.identity.group_kind
        if is_built_in_group(group):
            return {} if kind in _COMMON_KINDS.get(api_version, ()) else None

        crds = self._crds.get((group, kind), [])
        if len(crds) != 1 or crds[0]["apiVersion"] != "apiextensions.k8s.io/v1":
            return None
        for version in get_maps(crds[0], "spec", "versions"):
            if f"{group}/{version.get('name')}" == api_version and version.get("served") is True:
                return get_map(version, "schema", "openAPIV3Schema") or None
        return None


def _list_restricted(state: ClusterState) -> list[str]:
    """Return the namespaces that have a quota, a LimitRange or a Pod Security level."""
    limited = [limit.identity.namespace or "default" for limit in state.list_kind(*LIMIT_KINDS)]
    names = (namespace.identity.name for namespace in state.list_kind(NAMESPACE))
    return limited + [name for name in names if enforces_pod_security(state, name)]


def _list_redefined_groups(cluster: Transition) -> set[str]:
    """Return the API groups in which the change adds or removes a CRD, or edits its `spec`."""
    groups = set[str]()
    for change in cluster.changes:
        old = change.old.value if change.old else {}
        new = change.new.value if change.new else {}
        kinds = read_crd_scopes([old, new])
        if kinds and not is_equal(old.get("spec"), new.get("spec")):
            groups.update(group for group, _ in kinds)
    return groups


def _find_accepted_words(candidate: Candidate, path: FieldPath) -> re.Pattern[str] | None:
    """Return the values that are interchangeable in a field, unless a schema constrains it."""
    new = candidate.new
    is_custom = not is_built_in_group(new.identity.group)
    if is_custom and not new.pod and path[0] == "spec":
        return _WORD  # such as the version of a Flux chart

    # A Job's template is immutable, which doesn't matter if the Job is recreated, as a hook is.
    is_mutable = new.identity.group_kind in _WITH_MUTABLE_TEMPLATE or not candidate.is_update
    template = new.pod_path if new.pod and is_mutable else None
    if template and _is_image(new, path):
        return _WORD

    match path:
        case (*parent, "metadata", "labels" | "annotations" as section, str(key)):
            if not _VERSION_KEY.fullmatch(key) or _RESERVED_KEY.match(key):
                return None
            if tuple(parent) not in ((), template):
                return None
            # Only a workload's own selector must match. The server evaluates no other one.
            selector = get_at(new.value, (*parent[:-1], "selector"))
            if parent and repr(key) in repr(selector):  # in `matchLabels` or `matchExpressions`
                return None
            return _LABEL_VALUE if section == "labels" else _WORD
        case _:
            return None


def _is_image(workload: ClusterObject, path: FieldPath) -> bool:
    match path:
        case (*pod_path, "spec", "containers" | "initContainers", int(), "image"):
            return tuple(pod_path) == workload.pod_path
        case _:
            return False


def _all_match(words: re.Pattern[str], versions: Sequence[ClusterObject], path: FieldPath) -> bool:
    values = (get_at(version.value, path) for version in versions)
    return all(isinstance(value, str) and words.fullmatch(value) for value in values)


def _constrains(schema: KubeObject, value: object, path: FieldPath) -> bool:
    """Return whether a schema may accept one string at `path` of `value`, and refuse another.

    >>> _constrains({"properties": {"tag": {"type": "string", "pattern": "^v"}}}, {}, ("tag",))
    True
    """
    if schema.keys() - _SHAPE_KEYWORDS - {_RULES}:
        return True
    rules = (str(entry.get("rule")) for entry in get_maps(schema, _RULES))
    if any(_may_read(rule, schema, value, path) for rule in rules):
        return True
    if not path:
        return schema.get("type") not in ("string", None)
    key = str(path[0])
    return _constrains(get_map(schema, "properties", key), get_field(value, key), path[1:])


def _may_read(rule: str, schema: KubeObject, value: object, path: FieldPath) -> bool:
    """Return whether a CEL rule for `value` may depend on the string at `path`.

    >>> rule = "!has(self.kind) || self.kind != 'A' || self.tag == 'x'"
    >>> [_may_read(rule, {}, value, ("tag",)) for value in ({"kind": "A"}, {"kind": "B"}, {})]
    [True, False, False]
    >>> _may_read(rule, {"properties": {"kind": {"default": "A"}}}, {}, ("tag",))
    True
    >>> [_may_read("has(self.a) && self.b == 'x'", {}, {}, (key,)) for key in "ab"]
    [False, True]
    """
    if (guard := _GUARDED_RULE.fullmatch(rule)) and (guard[1],) != path[:1]:
        default = get_field(schema, "properties", guard[1], "default")
        if (get_field(value, guard[1]) or default) != guard[2]:
            return False
    if any((name,) == path[:1] for name in _COMPARISON.findall(rule)):
        return True
    return not _PRESENCE_TESTS.fullmatch(_COMPARISON.sub("()", rule))
