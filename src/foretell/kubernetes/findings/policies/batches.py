"""The input and the result of one run of the Kyverno CLI.

Results are cached and shared between clusters, so they identify policies and objects by their index
in the batch. The CLI's report repeats a policy's category, which therefore carries its index.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.findings.cluster import ClusterObject
from foretell.kubernetes.findings.policies.defaults import add_defaults
from foretell.kubernetes.findings.policies.requests import (
    AdmissionOperation,
    AdmissionRequest,
    RequestNamespace,
)
from foretell.kubernetes.findings.policies.rules import AdmissionRule, PolicyDialect
from foretell.kubernetes.findings.validation.dry_run import make_object
from foretell.text.nested import get_map

AUTOGEN_ANNOTATION = "pod-policies.kyverno.io/autogen-controllers"
_CATEGORY_ANNOTATION = "policies.kyverno.io/category"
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
        if request.namespace.name and request.resource is not request.namespace.definition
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
    """Return a policy with only these of its rules."""
    policy = rules[0].policy
    annotations = {_CATEGORY_ANNOTATION: str(index)}
    if AUTOGEN_ANNOTATION in policy.annotations:
        annotations[AUTOGEN_ANNOTATION] = policy.annotations[AUTOGEN_ANNOTATION]
    metadata: KubeObject = {"annotations": annotations}
    if rules[0].namespace:
        metadata["namespace"] = rules[0].namespace

    spec = get_map(policy.value, "spec")
    if rules[0].dialect is PolicyDialect.CLASSIC:
        spec = spec | {"rules": [_write_rule(rule) for rule in rules]}
        spec.pop("mutateExistingOnPolicyUpdate", None)  # invalid without a rule that has `targets`
    return _rewrite(policy, metadata=metadata, spec=spec)


def _write_rule(rule: AdmissionRule) -> KubeObject:
    if rule.mutates:
        return rule.body
    # In an update, the CLI takes the new object for the old one too. It would then skip each
    # violation as pre-existing.
    validation = get_map(rule.body, "validate") | {"allowExistingViolations": False}
    return rule.body | {"validate": validation}


def _write_exception(exception: ClusterObject) -> KubeObject:
    metadata = {"namespace": exception.identity.namespace or "default"}
    value = _rewrite(exception, metadata=metadata, spec=get_map(exception.value, "spec"))
    if value["apiVersion"] == "kyverno.io/v2alpha1":  # removed from the CLI, but with equal fields
        value["apiVersion"] = "kyverno.io/v2"
    return value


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
    return make_object(resource.value["apiVersion"], identity.kind, identity.name, **fields)
