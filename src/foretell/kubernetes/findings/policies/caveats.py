"""Find reasons why Kyverno in the real cluster may decide differently than the CLI did.

The CLI doesn't report which fields a rule has read. So a rule *may depend* on a field if it has the
field's name anywhere. For example, `image: ${REGISTRY}/web` may explain the violation of a rule
with the word `image`, but not that of a rule about `hostNetwork`.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import takewhile

from foretell.frozen import replace
from foretell.kubernetes.findings.cluster import ClusterInput, ClusterObject
from foretell.kubernetes.findings.pods import CONTROLLER_LABELS
from foretell.kubernetes.findings.policies.defaults import ASSIGNED_FIELDS, POD, add_defaults
from foretell.kubernetes.findings.policies.evaluation import (
    AdmissionOutcome,
    ClusterPolicies,
    Matches,
    Outcomes,
    RuleStatus,
)
from foretell.kubernetes.findings.policies.requests import (
    AdmissionOperation,
    AdmissionRequest,
    list_requests,
)
from foretell.kubernetes.findings.policies.rules import (
    AdmissionRule,
    PolicyDialect,
    find_unmet_need,
)
from foretell.kubernetes.findings.validation.caveats import may_be_patch
from foretell.kubernetes.findings.validation.dry_run import LIMIT_RANGE
from foretell.kubernetes.findings.validation.unknown_values import find_unknown_values
from foretell.kubernetes.objects.identity import CRD, read_crd_scopes
from foretell.prose import Text, compose
from foretell.text.nested import find_maps, find_strings, get_at, get_field, get_map, get_maps

_WORD = re.compile(r"[A-Za-z][\w-]*+|@")
_STRUCTURAL_WORDS = frozenset(
    {
        *("metadata", "spec", "template", "jobTemplate", "name", "key", "value", "path", "type"),
        *("containers", "initContainers", "ephemeralContainers"),
        *("request", "object", "element", "expression", "variables", "has", "true", "false"),
    }
)
"""Nearly all rules have these, whatever they're about."""
_IMPLIED_WORDS = {
    "images": ("image",),
    "podSecurity": ("securityContext", "hostNetwork", "hostPID", "hostIPC", "hostPort"),
    "matchLabels": ("labels",),
    "matchExpressions": ("labels",),
}
_DEPLOYER_WORDS = frozenset({"managed-by", "instance", "fluxcd", "release-name", "tracking-id"})
"""Parts of the labels and annotations that Helm, Argo CD and Flux add."""
_CONTROLLER_WORDS = frozenset(label.rpartition("/")[2] for label in CONTROLLER_LABELS)
_LOGIC_KEYS = (
    "validate",
    "preconditions",
    "context",
    "validations",
    "variables",
    "matchConditions",
)


@dataclass(frozen=True)
class RuleCaveats:
    """The caveats about one rule's outcome for one request.

    Attributes:
        matches: All requests of the same object.
    """

    cluster: ClusterInput
    policies: ClusterPolicies
    outcomes: Outcomes
    matches: Matches
    request: AdmissionRequest
    rule: AdmissionRule

    def find_violation_caveat(self) -> Text | str | None:
        """Return a sentence on why the real cluster may admit the request, or None."""
        return next(self._list_violation_caveats(), None)

    def find_compliance_caveat(self, old: ClusterObject | None) -> str | None:
        """Return why the absence of a violation proves nothing, or None."""
        status = self.outcomes[self.request, self.rule].status
        # A rule that passes does so whether or not its selector matches in the real cluster.
        may_differ = status is not RuleStatus.PASSED or "namespaceObject" in self.rule.text
        # If the rule is about pods, their request decides.
        if (
            may_differ
            and self.rule.may_apply_directly(self.request)
            and self._needs_namespace(self.rule)
        ):
            return "a rule needs the labels of a namespace that isn't in the manifests"
        if status is not RuleStatus.EXCEPTED and self._reads_unknown_value(unchanged_in=old):
            return "a rule reads an unresolved value"
        return None

    def find_skipped_mutation(self) -> AdmissionRule | None:
        """Return a mutation that didn't run before the rule, and may set a field that it reads."""
        for mutation in self._list_skipped_mutations():
            if _list_written_words(mutation) & self._words - _STRUCTURAL_WORDS:
                return mutation
        return None

    def _list_violation_caveats(self) -> Iterator[Text | str]:
        request = self.request
        if self._reads_unknown_value(unchanged_in=None):
            yield "That may be due to an unresolved value"
        if mutation := self.find_skipped_mutation():
            yield compose(t"{mutation.policy} may change the object first")

        if request.namespace.name is None and "namespace" in str(self.rule.logic):
            yield "Its namespace is unknown"
        if self._needs_namespace(self.rule) or self.rule.is_enforced_in(request.namespace) is None:
            yield "The labels of its namespace are unknown"
        if self.cluster.unrendered_policies.may_exempt:
            yield "A source that can't be rendered may exempt it"
        if self.policies.settings.ignores(request) is None:
            yield "Kyverno's configuration may exempt it"
        if self.rule.has_webhook_conditions:
            yield "The policy's `matchConditions` may exempt it"
        if self._may_be_excepted():
            yield "A PolicyException may exempt it"

        if fields := sorted(self._list_assigned_fields() & self._words):
            yield f"The cluster may set `{fields[0]}`"
        if may_be_patch(request.manifest):
            yield "The manifest may be a patch for an existing object"

    @cached_property
    def _words(self) -> set[str]:
        """The words in the rule's conditions, and in those of its exceptions."""
        sections = [self.rule.logic.get(key) for key in _LOGIC_KEYS]
        for section in find_maps([self.rule.logic, self._exception_specs]):
            sections += map(section.get, ("selector", "objectSelector", "namespaceSelector"))
            sections += map(section.get, ("conditions", "matchConditions"))
        words = _list_words(sections)
        return words.union(*(_IMPLIED_WORDS.get(word, ()) for word in words))

    @cached_property
    def _exception_specs(self) -> list[dict[str, object]]:
        exceptions = self.policies.find_exceptions(self.rule.policy)
        return [get_map(exception.value, "spec") for exception in exceptions]

    def _reads_unknown_value(self, *, unchanged_in: ClusterObject | None) -> bool:
        """Return whether the rule has a placeholder, or may read one in the object.

        Args:
            unchanged_in: The deployed version. Its placeholders don't count, since the cluster has
                already admitted their real values.
        """
        placeholders = self.cluster.placeholders
        if any(placeholder in self.rule.text for placeholder in placeholders):
            return True

        value = self.request.manifest.value
        for path in find_unknown_values(value, placeholders):
            if unchanged_in and get_at(unchanged_in.value, path) == get_at(value, path):
                continue
            fields = {key for key in path if isinstance(key, str)} - _STRUCTURAL_WORDS
            if not self._words.isdisjoint(fields or path[-1:]):
                return True
        return False

    def _needs_namespace(self, rule: AdmissionRule) -> bool:
        return _reads_unknown_labels(rule.logic, self.request)

    def _may_be_excepted(self) -> bool:
        # A workload's exception may cover its pods by their real names, which are random.
        outcomes = (self.outcomes.get((request, self.rule)) for request in self.matches)
        if self.request.is_from_controller and AdmissionOutcome(RuleStatus.EXCEPTED) in outcomes:
            return True
        return any(
            find_unmet_need(spec) or _reads_unknown_labels(spec, self.request)
            for spec in self._exception_specs
        )

    def _list_skipped_mutations(self) -> Iterator[AdmissionRule]:
        if self.request.operation is AdmissionOperation.UPDATE:
            # The live object keeps the fields that were added when it was created.
            creation = replace(self.request, operation=AdmissionOperation.CREATE)
            for rule in self.policies.rules:
                if rule.mutates and rule.distinguishes_updates and rule.may_apply(creation):
                    yield rule

        is_classic = self.rule.dialect is PolicyDialect.CLASSIC
        for rule in self.matches[self.request]:
            # The CLI validates with a ClusterPolicy before it applies any MutatingPolicy.
            is_late = is_classic and rule.dialect is PolicyDialect.CEL
            has_run = self.outcomes[self.request, rule].status is not RuleStatus.NOT_EVALUATED
            is_skipped = is_late or not has_run or self._needs_namespace(rule)
            if is_skipped and (rule.mutates or rule.verifies_images):
                yield rule

        # The pod and the namespace's labels come from manifests that the CLI hasn't mutated.
        earlier = list(takewhile(lambda request: request is not self.request, self.matches))
        definition = self.request.namespace.definition
        if definition and re.search("namespace(?:Selector|Object)", str(self.rule.logic)):
            earlier += list_requests(definition, AdmissionOperation.CREATE, self.policies.state)
        for rule in self.policies.rules:
            if rule.mutates and any(map(rule.may_apply_directly, earlier)):
                yield rule

    def _list_assigned_fields(self) -> set[str]:
        """Return the fields that the request lacks, and that the real one may have."""
        resource = self.request.resource
        state = self.policies.state
        fields = set(ASSIGNED_FIELDS)
        if self.request.is_from_controller:
            fields |= {*_CONTROLLER_WORDS, "imagePullSecrets"}  # those of the ServiceAccount
        elif self.rule.may_apply_directly(self.request):
            fields |= _DEPLOYER_WORDS - _list_words(resource.value["metadata"])

        for crd in state.list_kind(CRD) if self.request.is_for_custom_kind else ():
            if resource.identity.group_kind in read_crd_scopes([crd.value]):
                fields.update(_list_defaulted_properties(crd))
        fields -= {key for section in find_maps(add_defaults(resource.value)) for key in section}

        if resource.identity.group_kind == POD:
            for limits in state.list_kind(LIMIT_RANGE):
                if limits.identity.namespace == resource.identity.namespace:
                    fields.add("resources")
        return fields


def _reads_unknown_labels(section: object, request: AdmissionRequest) -> bool:
    """Return whether a rule or an exception may read a label of the namespace that is unknown."""
    namespace = request.namespace
    if namespace.name != "" and not namespace.definition and "namespaceObject" in str(section):
        return True
    selectors = (get_map(part, "namespaceSelector") for part in find_maps(section))
    return any(namespace.is_selected_by(selector) is None for selector in selectors)


def _list_defaulted_properties(crd: ClusterObject) -> Iterator[str]:
    for schema in find_maps(get_maps(crd.value, "spec", "versions")):
        for name, definition in get_map(schema, "properties").items():
            if get_field(definition, "default") is not None:
                yield name


def _list_written_words(mutation: AdmissionRule) -> set[str]:
    if mutation.verifies_images:  # it appends the digest to each image
        return {"@", "sha256", "digest", "containsDigest"}
    return _list_words(mutation.patches)


def _list_words(value: object) -> set[str]:
    """Return the words in the keys and strings at any depth.

    >>> sorted(_list_words({"=(hostPID)": "{{ element.image }}"}))
    ['element', 'hostPID', 'image']
    """
    keys = (str(key) for section in find_maps(value) for key in section)
    return set(_WORD.findall(" ".join((*keys, *find_strings(value)))))
