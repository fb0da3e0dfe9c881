"""The input and the result of one run of the Kyverno CLI.

Results are cached and shared between clusters, so they identify policies and objects by their index
in the batch. The CLI's report repeats a policy's category, which therefore carries its index.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.findings.cluster import ClusterObject
from foretell.kubernetes.findings.policies.defaults import add_defaults
from foretell.kubernetes.findings.policies.requests import (
    AdmissionOperation,
    AdmissionRequest,
    RequestNamespace,
)
from foretell.kubernetes.findings.policies.rules import AdmissionRule, PolicyDialect
from foretell.kubernetes.findings.validation.dry_run import make_object
from foretell.kubernetes.objects.identity import KubeObject
from foretell.text.nested import find_maps, get_map, get_maps

AUTOGEN_ANNOTATION = "pod-policies.kyverno.io/autogen-controllers"
_CATEGORY_ANNOTATION = "policies.kyverno.io/category"
_API_VERSIONS = {
    ("PolicyException", "kyverno.io/v2alpha1"): "kyverno.io/v2",  # removed from the CLI
    ("ClusterPolicy", "kyverno.io/v2beta1"): "kyverno.io/v1",  # lacks `allowExistingViolations`
    ("Policy", "kyverno.io/v2beta1"): "kyverno.io/v1",
}
"""Replacements that have all fields of the written version."""
_MAX_RULE_NAME = 63
"""Kyverno cuts the names of the rules that it generates for workloads to this length."""


class KyvernoBatch(Frozen):
    """The documents for one run. `values` has the operation and the namespaces."""

    policies: NoRepr[Sequence[KubeObject]]
    exceptions: NoRepr[Sequence[KubeObject]]
    objects: NoRepr[Sequence[KubeObject]]
    values: NoRepr[KubeObject]


class ReportEntry(NamedTuple):
    """The result of one rule for one object.

    Attributes:
        result: `pass`, `fail`, `skip` or `error`.
        message: It isn't masked.
    """

    policy_index: int
    rule_name: str
    result: str
    message: str

    def is_from(self, rule: AdmissionRule) -> bool:
        """Return whether it's from this rule of its policy, or from the variant for workloads."""
        prefixes = ("", "autogen-", "autogen-cronjob-")
        names = [f"{prefix}{rule.name}"[:_MAX_RULE_NAME] for prefix in prefixes]
        return rule.dialect is PolicyDialect.CEL or self.rule_name in names


class KyvernoReport(Frozen):
    """The result of a batch.

    Attributes:
        entries: By object. An object that the CLI couldn't process is missing.
        invalid_policies: The policies that the CLI couldn't load.
    """

    entries: NoRepr[Mapping[int, Sequence[ReportEntry]]]
    invalid_policies: frozenset[int]


class KyvernoRun(Frozen):
    """The outcome of all batches of a change.

    Attributes:
        reports: One for each batch of the first round, or none if there is a `problem`.
        baseline_reports: Those of the second round, which only a violation needs.
        has_crashed: The `problem` arose after the CLI started, so a manifest may be the cause.
    """

    reports: Sequence[KyvernoReport] = ()
    baseline_reports: Sequence[KyvernoReport] = ()
    problem: str | None = None
    has_crashed: bool = False

    @property
    def has_failures(self) -> bool:
        by_object = (entries for report in self.reports for entries in report.entries.values())
        return any(entry.result == "fail" for entries in by_object for entry in entries)


def write_batch(
    rules_by_policy: Mapping[ClusterObject, Sequence[AdmissionRule]],
    exceptions: Iterable[ClusterObject],
    requests: Sequence[AdmissionRequest],
    operation: AdmissionOperation,
) -> KyvernoBatch:
    """Return the documents that apply these rules to these requests."""
    namespaces = {
        request.namespace.name: _write_namespace(request.namespace)
        for request in requests
        if request.namespace.name and request.is_namespaced
    }
    values = make_object(
        "cli.kyverno.io/v1alpha1",
        "Values",
        "values",
        globalValues={"request.operation": operation.value},
        namespaces=list(namespaces.values()),
    )
    return KyvernoBatch(
        [_write_policy(rules, index) for index, rules in enumerate(rules_by_policy.values())],
        [_write_exception(exception) for exception in exceptions],
        [_write_object(request) for request in requests],
        values,
    )


def _write_policy(rules: Sequence[AdmissionRule], index: int) -> KubeObject:
    """Return a policy in which only these rules have an effect."""
    policy = rules[0].policy
    annotations = {_CATEGORY_ANNOTATION: str(index)}
    if AUTOGEN_ANNOTATION in policy.annotations:
        annotations[AUTOGEN_ANNOTATION] = policy.annotations[AUTOGEN_ANNOTATION]
    if _prevents_autogen(policy):  # even if that rule becomes inert
        annotations[AUTOGEN_ANNOTATION] = "none"
    metadata: KubeObject = {"annotations": annotations}
    if rules[0].namespace:
        metadata["namespace"] = rules[0].namespace

    spec = get_map(policy.value, "spec")
    if rules[0].dialect is PolicyDialect.CEL:
        return _rewrite(policy, metadata=metadata, spec=spec)

    used = {rule.name for rule in rules}
    bodies = [
        _write_rule(body) if str(body.get("name", "")) in used else _write_inert_rule(body)
        for body in get_maps(spec, "rules")
    ]
    spec = spec | {"rules": bodies}
    spec.pop("mutateExistingOnPolicyUpdate", None)  # invalid without a rule that has `targets`
    spec.pop("webhookConfiguration", None)  # its `matchConditions` crash the CLI
    return _rewrite(policy, metadata=metadata, spec=spec)


def _prevents_autogen(policy: ClusterObject) -> bool:
    """Mirrors a part of `CanAutoGen` in pkg/autogen/v1/autogen.go (Kyverno 1.17.1)."""
    bodies = get_maps(policy.value, "spec", "rules")
    mutations = find_maps([body.get("mutate") for body in bodies])
    has_json_patch = any(section.get("patchesJson6902") for section in mutations)
    return has_json_patch or any(body.get("generate") for body in bodies)


def _write_rule(body: KubeObject) -> KubeObject:
    if not body.get("validate"):
        return body
    # In an update, the CLI uses the new object as the old one too. It would then skip each
    # violation as pre-existing.
    return body | {"validate": get_map(body, "validate") | {"allowExistingViolations": False}}


def _write_inert_rule(body: KubeObject) -> KubeObject:
    """Return a rule that never applies. Its `match` can still turn off the policy's autogen."""
    never = {"all": [{"key": "a", "operator": "Equals", "value": "b"}]}
    kept = {key: body[key] for key in ("name", "match", "exclude") if key in body}
    return kept | {"preconditions": never, "validate": {"deny": {}}}


def _write_exception(exception: ClusterObject) -> KubeObject:
    metadata = {"namespace": exception.identity.namespace or "default"}
    return _rewrite(exception, metadata=metadata, spec=get_map(exception.value, "spec"))


def _write_object(request: AdmissionRequest) -> KubeObject:
    value = add_defaults(request.resource.value)
    if request.resource is request.namespace.definition:
        value["metadata"]["labels"] = request.namespace.labels
    return value


def _write_namespace(namespace: RequestNamespace) -> KubeObject:
    annotations = namespace.definition.annotations if namespace.definition else {}
    metadata = {
        "labels": {key: str(value) for key, value in namespace.labels.items()},
        "annotations": {key: str(value) for key, value in annotations.items()},
    }
    return make_object("v1", "Namespace", str(namespace.name), metadata=metadata)


def _rewrite(resource: ClusterObject, **fields: Any) -> KubeObject:
    """Return a manifest with the object's type and name, and only these fields."""
    identity = resource.identity
    written = str(resource.value["apiVersion"])
    api_version = _API_VERSIONS.get((identity.kind, written), written)
    return make_object(api_version, identity.kind, identity.name, **fields)
