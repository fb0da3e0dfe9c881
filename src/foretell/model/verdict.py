"""Policy rules, and their verdicts on a planned change.

A *verdict* is one rule's decision on one target. `policy/` evaluates the Rego. This module selects
the rules, and creates the verdicts that need no evaluation. By default, they fail closed: a rule
that can't be evaluated blocks the change, and so does a mandatory rule that received only part of
it.

Failing findings become verdicts too. They can then block a change and be overridden in the same way
as a rule's denial.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from foretell.errors import InvalidRequest
from foretell.frozen import asdict, replace
from foretell.model.diagnostic import Diagnostic, assess_completeness
from foretell.model.digest import digest
from foretell.model.finding import Check, Finding, Severity
from foretell.model.inputs.inventory import Policy
from foretell.model.inputs.target import SelectorMatcher
from foretell.model.override import (
    NOT_OVERRIDABLE,
    Override,
    OverrideRequirement,
    is_overridden,
    list_overriders,
)
from foretell.model.plan import JsonObject
from foretell.model.results.result import KindChanges
from foretell.model.roles import Role
from foretell.reasons import Consequence, Reason

FINDINGS_POLICY = "findings"
"""The built-in policy whose rules are the checks. It denies findings with the severity `fails`."""
# A scheme is a digest's purpose and format version. Changing one invalidates signed overrides.
_RULE_SCHEME = "rule1"
_VERDICT_SCHEME = "verdict1"
_FINDING_SCHEME = "finding1"
_DIGEST_DIGITS = 32
_INCOMPLETE_KEY = "incomplete-input"
_INCOMPLETE = "the rule can't see all changes of this target"
_INCOMPLETE_DENIAL = (
    f"{_INCOMPLETE}. Make the target plannable, or set onIncomplete to warn in the policy on "
    "the target branch"
)


class VerdictStatus(StrEnum):
    """The outcome of one rule for one agent on one target, from best to worst."""

    PASSED = "passed"
    DENIED = "denied"
    ERRORED = "errored"


@dataclass(frozen=True, slots=True)
class Rule:
    """A rule, with the settings of its policy.

    Attributes:
        mandatory: A denial blocks the change. Otherwise, it's advisory.
        error: If set, the rule isn't evaluated, and gets an errored verdict with this message.
        warns_if_incomplete: Warn instead of denying if the input lacks part of the change.
        conftest: The contents of Conftest policy files by path, as an alternative to `rego`.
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
        """Return a digest that changes whenever the rule does.

        Signed overrides contain it. To keep them valid, omit any new field of this class or of
        `OverrideRequirement` while it has its default. This must not change:

        >>> Rule("guard", "host", "package guard").digest()[-12:]
        '70f3505473ad'
        """
        return digest(_RULE_SCHEME, asdict(self))


@dataclass(frozen=True, slots=True)
class Denial:
    """One reason for a denial; `details` are the fields that the rule returned besides `msg`.

    If Foretell wrote the message, `key` identifies its facts, whatever its wording.
    """

    message: str
    details: JsonObject = field(default_factory=dict)
    key: str = field(default="", compare=False)

    @property
    def identity(self) -> str | tuple[str]:
        """What an override is bound to. A key is wrapped, so that no rule's message equals it."""
        return (self.key,) if self.key else self.message


@dataclass(frozen=True, slots=True)
class Verdict:
    """One rule's decision.

    Attributes:
        message: The error, if the rule couldn't be evaluated.
        overrides: All recorded overrides, even if they don't yet meet `override_requirement`.
        rule_digest: The rule's version. A retry reuses the verdict only if this still matches.
        is_preexisting: The denial is for changes that are merged but not deployed, and not for the
            pull request's own.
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
    is_preexisting: bool = False

    @property
    def is_finding(self) -> bool:
        """Whether it comes from a built-in check. Reports list those apart from policy rules."""
        return self.policy == FINDINGS_POLICY

    @property
    def only_lacks_input(self) -> bool:
        """Whether the rule found no violation, and denies only because its input was partial."""
        return [denial.key for denial in self.denials] == [_INCOMPLETE_KEY]

    @property
    def needs_override(self) -> bool:
        """Whether this is a denial that blocks the change unless it's overridden."""
        return self.status is VerdictStatus.DENIED and self.mandatory and not self.is_preexisting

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
        return self.needs_override and not self.overridden_by

    def list_digests(self) -> frozenset[str]:
        """Return a digest of each denial, or a single digest if there are none.

        Overrides are tied to these, so they lapse if the rule, its message or a finding's facts
        change.
        """
        rule = self.policy, self.rule, self.rule_digest, self.status
        identities = [denial.identity for denial in self.denials] or [""]
        return frozenset(
            digest(_VERDICT_SCHEME, rule, identity)[-_DIGEST_DIGITS:] for identity in identities
        )


def find_rules(
    policies: Iterable[Policy], scope: Mapping[str, Any], matches: SelectorMatcher
) -> tuple[Rule, ...]:
    """Return the rules of policies whose selector matches `scope`, sorted by policy and name.

    `matches` must return True if a selector reads a key that `scope` doesn't have. If a selector
    can't be evaluated, the policy's rules are returned with that error.
    """
    rules: list[Rule] = []
    for policy in policies:
        try:
            if matches(policy.selector, scope):
                rules += list_rules(policy)
        except InvalidRequest as error:
            rules += list_rules(policy, f"cannot evaluate the policy's selector: {error.message}")
    return tuple(sorted(rules, key=lambda rule: (rule.policy, rule.name)))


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
    """Return a denial for each built-in check that predicts a failure. An admin can override it."""
    is_assumed = Consequence.UNPROVEN_FINDINGS in assess_completeness(diagnostics)

    by_check = defaultdict[str, list[Finding]](list)
    for finding in (finding for result in results for finding in result.findings):
        # `RENDER_ERROR` marks an error that occurs however the source is deployed.
        is_proven = not is_assumed or finding.check == Check.RENDER_ERROR
        if finding.severity is Severity.FAILS and is_proven:
            by_check[finding.check].append(finding)

    return tuple(
        Verdict(
            policy=FINDINGS_POLICY,
            rule=check,
            status=VerdictStatus.DENIED,
            denials=tuple(map(_make_denial, findings)),
            override_requirement=OverrideRequirement(Role.ADMIN.value),
        )
        for check, findings in sorted(by_check.items())
    )


def _make_denial(finding: Finding) -> Denial:
    facts = finding.about, finding.field, finding.text.facts, finding.validator, finding.snippet
    return Denial(finding.message, key=digest(_FINDING_SCHEME, facts))


def make_errored_verdicts(rules: Sequence[Rule], message: str) -> tuple[Verdict, ...]:
    """Return an errored verdict for each rule. The engine sets `rule_digest` later."""
    return tuple(_make_verdict(rule, VerdictStatus.ERRORED, message) for rule in rules)


def require_complete_input(
    verdict: Verdict, rule: Rule, diagnostics: Iterable[Diagnostic] = ()
) -> Verdict:
    """Turn a mandatory rule's pass into a denial or warning, given that its input was partial.

    The message names the missing values among the target's `diagnostics`.
    """
    if not rule.mandatory or verdict.status is not VerdictStatus.PASSED:
        return verdict

    causes = (cause.detail for cause in diagnostics if cause.reason is Reason.MISSING_VALUES)
    cause = next(causes, None)
    message = f"{_INCOMPLETE}: {cause}" if cause else None
    if rule.warns_if_incomplete:
        return replace(verdict, warnings=(*verdict.warnings, message or _INCOMPLETE))
    denial = Denial(message or _INCOMPLETE_DENIAL, key=_INCOMPLETE_KEY)
    return replace(verdict, status=VerdictStatus.DENIED, denials=(denial,))


def make_skipped_verdict(rule: Rule) -> Verdict:
    """Return the verdict on a target that may change, but wasn't planned, and so has no input."""
    if rule.error:
        verdict = _make_verdict(rule, VerdictStatus.ERRORED, rule.error)
    else:
        verdict = require_complete_input(_make_verdict(rule, VerdictStatus.PASSED), rule)
    return replace(verdict, rule_digest=rule.digest())


def _make_verdict(rule: Rule, status: VerdictStatus, message: str = "") -> Verdict:
    return Verdict(
        policy=rule.policy,
        rule=rule.name,
        status=status,
        mandatory=rule.mandatory,
        message=message,
        override_requirement=rule.override_requirement,
    )


def merge_verdicts(verdicts: Iterable[Verdict]) -> tuple[Verdict, ...]:
    """Return the worst verdict of each rule, sorted by policy and name.

    A renamed target is evaluated under both names. Equally bad verdicts combine their messages,
    so that an override can't cover a denial that nobody has seen.
    """
    severity = list(VerdictStatus).index
    worst: dict[tuple[str, str], Verdict] = {}
    for verdict in verdicts:
        key = verdict.policy, verdict.rule
        earlier = worst.get(key)
        if earlier is None or severity(verdict.status) > severity(earlier.status):
            worst[key] = verdict
        elif verdict.status is earlier.status:
            shown = {denial.identity for denial in verdict.denials}
            denials = [denial for denial in earlier.denials if denial.identity not in shown]
            warnings = tuple(dict.fromkeys(verdict.warnings + earlier.warnings))
            worst[key] = replace(verdict, denials=(*verdict.denials, *denials), warnings=warnings)
    return tuple(worst[key] for key in sorted(worst))
