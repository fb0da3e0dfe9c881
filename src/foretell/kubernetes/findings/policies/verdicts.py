"""Turn the Kyverno CLI's reports into findings.

The severity depends on the cause of a violation:

    the change makes an object violate a rule          `refused`, fails
    the change tightens a rule for existing objects    `refused`, breaks
    either of these, with a caveat                     `refused`, note
    Kyverno checks an old violation again              `refused`, note
    a rule that may apply wasn't evaluated             `policy-not-evaluated`, note
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from functools import cached_property
from typing import NamedTuple

from foretell.kubernetes.findings.cluster import ClusterObject, RawFinding
from foretell.kubernetes.findings.pods import list_images
from foretell.kubernetes.findings.policies.batches import KyvernoRun
from foretell.kubernetes.findings.policies.caveats import RuleCaveats
from foretell.kubernetes.findings.policies.evaluation import (
    AdmissionOutcome,
    Matches,
    PolicyEvaluation,
    PolicySubject,
    RuleStatus,
)
from foretell.kubernetes.findings.policies.requests import AdmissionOperation, AdmissionRequest
from foretell.kubernetes.findings.policies.rules import AdmissionRule
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.refusal import quote_safely
from foretell.kubernetes.objects.identity import NAMESPACE
from foretell.model.finding import Check, Severity
from foretell.prose import Text, compose, join_facts
from foretell.text.nested import FieldPath, find_by_pointer, find_maps

_PREFIX = re.compile(r"validation (?:error|failure): |Validation rule '[^']*+' failed\. ")
_LOCATION = re.compile(r"\brule \S++ failed(?: at path (\S++)|$)")
"""Kyverno appends this to a policy's own message."""


class _Violation(NamedTuple):
    """`caveat` is a sentence on why the real cluster may admit the request."""

    request: AdmissionRequest
    rule: AdmissionRule
    caveat: Text | str | None


def list_policy_verdicts(cluster: Transition, run: KyvernoRun) -> Iterator[RawFinding]:
    """Find objects that the cluster's policies refuse, and policies that weren't evaluated.

        image: web:latest    # a ClusterPolicy with `failureAction: Enforce` forbids that tag

    Args:
        run: The outcome of the batches of a `PolicyEvaluation` of the same change.
    """
    if run.has_crashed:
        # This blocks, because a manifest that crashes the CLI would otherwise pass.
        message = compose(
            t"the Kyverno CLI failed twice while it checked this change: {run.problem}"
        )
        yield RawFinding(Severity.FAILS, Check.NOT_CHECKED, subject=None, field="", message=message)
        return

    evaluation = PolicyEvaluation(cluster)
    reader = _OutcomeReader(evaluation, run)
    for subject in evaluation.subjects:
        yield from reader.report_violations(subject)
    yield from reader.report_unevaluated()


class _OutcomeReader:
    def __init__(self, evaluation: PolicyEvaluation, run: KyvernoRun) -> None:
        self._evaluation = evaluation
        self._cluster = evaluation.cluster
        self._outcomes = evaluation.read_outcomes(run)

    def report_violations(self, subject: PolicySubject) -> Iterator[RawFinding]:
        """Yield at most one finding for each rule, although both a workload and its pods fail."""
        by_rule = defaultdict[AdmissionRule, list[RawFinding]](list)
        for violation in self._list_violations(subject.new):
            if finding := self._assess(violation, subject):
                by_rule[violation.rule].append(finding)
        for findings in by_rule.values():
            yield min(findings, key=lambda finding: list(Severity).index(finding.severity))

    def report_unevaluated(self) -> Iterator[RawFinding]:
        """Yield one note for all rules that may refuse the change, and have no reliable result."""
        by_reason = defaultdict[str, set[ClusterObject]](set)
        causes = []
        may_refuse = False
        for subject in self._evaluation.subjects:
            for request, rule in _list_validations(subject.new):
                if reason := self._find_skip_reason(subject, request, rule):
                    by_reason[reason].add(rule.policy)
                    causes.append(request.manifest.identity)
                    may_refuse |= not (rule.verifies_images and self._keeps_images(request))

        parts = []
        for reason, policies in sorted(by_reason.items()):
            names = join_facts(sorted(policy.identity.key.short for policy in policies))
            parts.append(compose(t"{names} may refuse this change, but {reason}"))
        if self._cluster.changes and (sources := self._cluster.input.unrendered_policies.sources):
            may_refuse = True
            parts.append(
                compose(t"{join_facts(sources)} may enforce policies that this plan can't see")
            )
        if parts:
            message = join_facts(parts, len(parts), "; ")
            yield RawFinding(
                Severity.NOTE,
                Check.POLICY_NOT_EVALUATED,
                subject=None,
                field="",
                message=message,
                cause=causes[0] if causes else None,
                reason=str(message),
                is_preexisting=not may_refuse,
            )

    def _keeps_images(self, request: AdmissionRequest) -> bool:
        new = request.manifest
        old = self._cluster.base.objects.get(new.identity)
        return bool(old and new.pod and list_images(old.pod) == list_images(new.pod))

    def _find_skip_reason(
        self, subject: PolicySubject, request: AdmissionRequest, rule: AdmissionRule
    ) -> str | None:
        status, text = self._outcomes[request, rule]
        if status is RuleStatus.NOT_EVALUATED:
            return text
        if status is RuleStatus.VIOLATED:
            return None
        old = self._cluster.base.objects.get(request.manifest.identity)
        return self._find_caveats(subject.new, request, rule).find_compliance_caveat(old)

    def _list_violations(self, matches: Matches) -> Iterator[_Violation]:
        for request, rule in _list_validations(matches):
            if self._outcomes[request, rule].status is not RuleStatus.VIOLATED:
                continue
            caveats = self._find_caveats(matches, request, rule)
            if not (caveats.find_skipped_mutation() and self._is_repaired(matches, request, rule)):
                yield _Violation(request, rule, caveats.find_violation_caveat())

    def _is_repaired(
        self, matches: Matches, request: AdmissionRequest, rule: AdmissionRule
    ) -> bool:
        """Return whether a rule for pods has passed in the request that did get the mutations.

        Real pods come from the mutated template. And a live template was mutated at its creation,
        just as the new pods are.
        """
        workload_request = next(iter(matches))
        is_new = request is workload_request and request.operation is AdmissionOperation.CREATE
        if is_new or rule.may_apply_directly(workload_request):
            return False
        passed = AdmissionOutcome(RuleStatus.PASSED)
        return any(self._outcomes.get((other, rule)) == passed for other in matches)

    def _assess(self, violation: _Violation, subject: PolicySubject) -> RawFinding | None:
        """Return the finding for a violation, or None if the change has nothing to do with it."""
        old_object_violates = self._has_violation(subject.old, violation)
        if not old_object_violates:
            return self._report(violation, Severity.FAILS)

        is_refused = subject.is_changed and self._is_checked_again(violation)
        is_preexisting = self._has_violation(subject.baseline, violation)
        if not is_preexisting:  # the change tightens the policy
            return self._report(violation, Severity.FAILS if is_refused else Severity.BREAKS)

        if not is_refused:
            return None
        successor = "pods" if violation.request.manifest.pod else "version"
        caveat = compose(
            t"The current version violates it too, but the new {successor} may be rejected"
        )
        return self._report(violation._replace(caveat=violation.caveat or caveat), Severity.NOTE)

    def _has_violation(self, matches: Matches, violation: _Violation) -> bool:
        """Return whether another evaluation of the object has found the same violation."""
        outcomes = (
            self._outcomes.get((request, rule))
            for request, rule in _list_validations(matches)
            if rule.is_version_of(violation.rule)
            and request.resource.identity.kind == violation.request.resource.identity.kind
        )
        return any(outcome and outcome.status is RuleStatus.VIOLATED for outcome in outcomes)

    def _is_checked_again(self, violation: _Violation) -> bool:
        """Return whether Kyverno refuses a change that merely keeps an existing violation."""
        request = violation.request
        new = request.manifest
        if request.is_from_controller:
            old = self._cluster.base.objects.get(new.identity)
            return old is None or old.pod != new.pod or (new.replicas or 1) > (old.replicas or 1)
        is_update = request.operation is AdmissionOperation.UPDATE
        return not (is_update and violation.rule.allows_existing_violations)

    def _report(self, violation: _Violation, severity: Severity) -> RawFinding:
        request, rule, caveat = violation
        manifest = request.manifest
        is_tightened = severity is Severity.BREAKS
        # Words that tell these cases apart are facts, so that an override covers only one case.
        if is_tightened:
            statement = compose(t"{manifest} {'now violates'} {rule.policy}")
        elif request.operation is AdmissionOperation.DELETE:
            statement = compose(t"{'deleting'} {manifest} violates {rule.policy}")
        elif request.is_from_controller:
            kind = request.resource.identity.kind
            children = "pods" if kind == "Pod" else f"{kind}s"
            statement = compose(t"the {children} of {manifest} violate {rule.policy}")
        else:
            statement = compose(t"{manifest} violates {rule.policy}")

        quote = self._quote(violation)
        message = compose(t"{statement}: {quote}") if quote else statement
        if caveat:
            message += compose(t". {caveat}")
        elif is_tightened and request.resource.pod:
            message += compose(t". Running pods stay, but can't be replaced")
        return manifest.report(
            Severity.NOTE if caveat else severity,
            Check.REFUSED,
            self._locate(violation),
            message,
            cause=rule.policy if is_tightened else None,
        )

    def _quote(self, violation: _Violation) -> str:
        """Return the policy's message, without secrets."""
        request, rule, _ = violation
        text = _LOCATION.sub("", _PREFIX.sub("", self._outcomes[request, rule].text))
        text = _tidy(text)

        # A policy can encode a secret, or cut it up, so that masking no longer recognizes it. If
        # it has had access to one, show its message as it's written, with the variables unresolved.
        if self._shared_input_has_secrets or self._has_secrets(request.manifest):
            sections = find_maps(rule.body)
            messages = [_tidy(str(part["message"])) for part in sections if "message" in part]
            if text not in messages:
                text = messages[0] if len(messages) == 1 else ""

        if not text:
            return f"rule `{rule.name}`" if rule.name else ""
        return quote_safely(text, self._cluster.secrets, [request.manifest, rule.policy])

    def _locate(self, violation: _Violation) -> FieldPath:
        """Return the field that Kyverno's message names, if the manifest has it."""
        request = violation.request
        location = _LOCATION.search(self._outcomes[request, violation.rule].text)
        if not (location and location[1]):
            return ()
        if request.is_from_controller and request.resource.identity.kind != "Pod":
            return ()
        manifest = request.manifest
        prefix = manifest.pod_path if request.is_from_controller else ()
        pointer = "".join(f"/{key}" for key in prefix) + location[1].rstrip("/")
        return next(find_by_pointer(manifest.value, pointer), ()) if pointer[:1] == "/" else ()

    @cached_property
    def _shared_input_has_secrets(self) -> bool:
        head = self._evaluation.head
        policies = {rule.policy for rule in head.rules}
        shared = (*policies, *head.exceptions, *head.state.list_kind(NAMESPACE))
        return any(map(self._has_secrets, shared))

    def _has_secrets(self, resource: ClusterObject) -> bool:
        return bool(self._cluster.secrets.mask_manifest(resource.value) != resource.value)

    def _find_caveats(
        self, matches: Matches, request: AdmissionRequest, rule: AdmissionRule
    ) -> RuleCaveats:
        return RuleCaveats(
            self._cluster.input,
            self._evaluation.head,
            self._outcomes,
            matches=matches,
            request=request,
            rule=rule,
        )


def _list_validations(matches: Matches) -> Iterator[tuple[AdmissionRequest, AdmissionRule]]:
    for request, rules in matches.items():
        yield from ((request, rule) for rule in rules if not rule.mutates)


def _tidy(message: str) -> str:
    return message.strip().rstrip(".")
