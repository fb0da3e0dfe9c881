"""The verdicts of rules on an invocation, and the document that the rules evaluate.

A verdict is *passed* only if its rule was evaluated and denied nothing. A rule that fails to
evaluate fails the check, and without rules there is no verdict.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from typing import Any

from foretell.errors import InvalidRequest
from foretell.model.diagnostic import Diagnostic
from foretell.model.digest import digest
from foretell.model.finding import Check, Severity
from foretell.model.inventory import Policy
from foretell.model.override import (
    NOT_OVERRIDABLE,
    Override,
    OverrideRequirement,
    is_overridden,
    list_overriders,
)
from foretell.model.plan import JsonObject
from foretell.model.result import KindChanges
from foretell.model.roles import Role
from foretell.model.target import SelectorMatcher
from foretell.reasons import Reason

FINDINGS_POLICY = "findings"
"""The built-in policy whose rules are the checks. It denies findings with the severity `fails`."""
_INCOMPLETE = "the rule can't see all changes of this target"


class VerdictStatus(StrEnum):
    """The outcome of one rule for one invocation, the worst last."""

    PASSED = "passed"
    DENIED = "denied"
    ERRORED = "errored"


@dataclass(frozen=True, slots=True)
class Rule:
    """A rule of a policy. A denial of a `mandatory` rule fails the check.

    If `error` is set, the rule isn't evaluated, and gets an errored verdict with that message.
    In place of `rego`, `conftest` can have the files of a directory of Conftest policies, by path.
    """

    policy: str
    name: str
    rego: str
    description: str = ""
    mandatory: bool = True
    override_requirement: OverrideRequirement = NOT_OVERRIDABLE
    error: str = ""
    warns_if_incomplete: bool = False
    conftest: Mapping[str, str] = field(default_factory=dict, hash=False)

    def digest(self) -> str:
        """Return a digest that changes whenever the rule does."""
        fields = asdict(self)
        if not self.conftest:  # signed overrides contain digests from before this field existed
            del fields["conftest"]
        return digest("rule1", fields)


@dataclass(frozen=True, slots=True)
class Denial:
    """One reason for a denial; `details` are the fields that the rule returned besides `msg`."""

    message: str
    details: JsonObject = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of a rule. If it failed to evaluate, `message` says why.

    `overrides` has all recorded overrides, even if more people are required. `rule_digest`
    identifies the version of the rule, so that a retry can tell whether the verdict is still valid.
    """

    policy: str
    rule: str
    status: VerdictStatus
    mandatory: bool = True
    denials: tuple[Denial, ...] = ()
    warnings: tuple[str, ...] = ()
    message: str = ""
    override_requirement: OverrideRequirement = NOT_OVERRIDABLE
    overrides: tuple[Override, ...] = ()
    rule_digest: str = field(default="", compare=False)

    @property
    def is_finding(self) -> bool:
        """Whether it stands for findings, which reports show in their own place."""
        return self.policy == FINDINGS_POLICY

    @property
    def overridden_by(self) -> tuple[str, ...]:
        """The people who overrode this denial. Empty until the required number is reached."""
        is_denied = self.status is VerdictStatus.DENIED
        if is_denied and is_overridden(self.override_requirement, self.overrides):
            return list_overriders(self.overrides)
        return ()

    @property
    def blocks(self) -> bool:
        """Whether this blocks the change: an error, or a mandatory denial without override."""
        if self.status is VerdictStatus.ERRORED:
            return True
        return self.status is VerdictStatus.DENIED and self.mandatory and not self.overridden_by

    def list_digests(self) -> frozenset[str]:
        """Return a short digest of each denial, and at least one. They cover the rule's version."""
        rule = self.policy, self.rule, self.rule_digest, self.status
        messages = [denial.message for denial in self.denials] or [""]
        return frozenset(digest("verdict1", rule, message)[-32:] for message in messages)


def find_rules(
    policies: Iterable[Policy], scope: Mapping[str, Any], matches: SelectorMatcher
) -> tuple[Rule, ...]:
    """Return the rules of policies whose selector matches `scope`, sorted by policy and name.

    `matches` must return True if a selector reads a key that `scope` doesn't have. If a selector
    can't be evaluated, the policy's rules are returned with that error.
    """
    rules = [rule for policy in policies for rule in _find_policy_rules(policy, scope, matches)]
    return tuple(sorted(rules, key=lambda rule: (rule.policy, rule.name)))


def _find_policy_rules(
    policy: Policy, scope: Mapping[str, Any], matches: SelectorMatcher
) -> tuple[Rule, ...]:
    try:
        return list_rules(policy) if matches(policy.selector, scope) else ()
    except InvalidRequest as error:
        return list_rules(policy, f"cannot evaluate the policy's selector: {error.message}")


def list_rules(policy: Policy, error: str = "") -> tuple[Rule, ...]:
    """Return a policy's rules. If `error` is set, they report it instead of being evaluated."""
    return tuple(
        Rule(
            policy=policy.name,
            name=rule.name,
            rego=rule.rego,
            conftest=rule.conftest,
            description=rule.description,
            mandatory=rule.mandatory,
            override_requirement=policy.override_requirement,
            error=error,
            warns_if_incomplete=policy.warns_if_incomplete,
        )
        for rule in policy.rules
    )


def evaluate_findings(
    results: Iterable[KindChanges], diagnostics: Iterable[Diagnostic] = ()
) -> tuple[Verdict, ...]:
    """Return a mandatory denial for each check with a finding that fails. An admin can override.

    A render with a placeholder or without its real deployer proves nothing, so its findings don't
    deny. The exception is an error that occurs with any deployer.
    """
    is_assumed = any(
        diagnostic.is_assumption and diagnostic.reason is not Reason.REPAIRED
        for diagnostic in diagnostics
    )

    messages = defaultdict[str, list[str]](list)
    for finding in (finding for result in results for finding in result.findings):
        is_proven = not is_assumed or finding.check == Check.RENDER_ERROR
        if finding.severity is Severity.FAILS and is_proven:
            messages[finding.check].append(finding.message)

    return tuple(
        Verdict(
            FINDINGS_POLICY,
            check,
            VerdictStatus.DENIED,
            denials=tuple(map(Denial, texts)),
            override_requirement=OverrideRequirement(Role.ADMIN.value),
        )
        for check, texts in sorted(messages.items())
    )


def make_errored_verdicts(rules: Sequence[Rule], message: str) -> tuple[Verdict, ...]:
    """Return an errored verdict for each rule."""
    return tuple(
        Verdict(
            policy=rule.policy,
            rule=rule.name,
            status=VerdictStatus.ERRORED,
            mandatory=rule.mandatory,
            message=message,
            override_requirement=rule.override_requirement,
        )
        for rule in rules
    )


def require_complete_input(verdict: Verdict, rule: Rule) -> Verdict:
    """Return the verdict on a target whose changes the rule hasn't seen completely."""
    if not rule.mandatory or verdict.status is not VerdictStatus.PASSED:
        return verdict
    if rule.warns_if_incomplete:
        return replace(verdict, warnings=(*verdict.warnings, _INCOMPLETE))
    message = (
        f"{_INCOMPLETE}. Make the target plannable, or set onIncomplete to warn in the policy on "
        "the target branch"
    )
    return replace(verdict, status=VerdictStatus.DENIED, denials=(Denial(message),))


def make_skipped_verdict(rule: Rule) -> Verdict:
    """Return the verdict on a target that may change, but that no agent has planned."""
    (verdict,) = make_errored_verdicts([rule], rule.error)
    if not rule.error:
        verdict = require_complete_input(replace(verdict, status=VerdictStatus.PASSED), rule)
    return replace(verdict, rule_digest=rule.digest())


def merge_verdicts(verdicts: Iterable[Verdict]) -> tuple[Verdict, ...]:
    """Return the worst verdict of each rule, sorted by policy and name."""
    ranked = sorted(verdicts, key=lambda verdict: list(VerdictStatus).index(verdict.status))
    worst = {(verdict.policy, verdict.rule): verdict for verdict in ranked}
    return tuple(worst[key] for key in sorted(worst))
