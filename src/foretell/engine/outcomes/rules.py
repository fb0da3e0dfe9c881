"""Evaluate the policy rules on real values, and mask their messages. Every rule gets a verdict.

This is part of the step `invoke`, because real values exist only in its memory (ADR 16).
"""

import asyncio
import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from foretell.engine.store.rows import (
    FinalStatus,
    PlannedApplication,
    PlannedInvocation,
    PlannedTarget,
)
from foretell.errors import ForetellError
from foretell.inventory.selectors import Selectors, make_matcher
from foretell.model.context import ComparisonMode, DispatchContext, TargetIdentity
from foretell.model.inventory import Policy
from foretell.model.plan import JsonObject
from foretell.model.result import Done, KindResult, Status
from foretell.model.target import SelectorMatcher
from foretell.model.verdict import (
    Denial,
    Rule,
    Verdict,
    find_rules,
    make_errored_verdicts,
    make_skipped_verdict,
    merge_verdicts,
    require_complete_input,
)
from foretell.policy.input import make_policy_input
from foretell.policy.validator import Validator
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns
from foretell.system.sandbox import Isolation, ThreadIsolation
from foretell.text.wording import shorten

_ATTEMPTS = 3
_MAX_ERROR_CHARACTERS = 1_000
_MAX_APPLICATION_EVALUATIONS = 4
_WHOLE_SIDE = re.compile(r"\b(?:current|proposed)\b")
"""The keys of the policy input that have unchanged objects."""


def needs_validation(done: Done) -> bool:
    """Return whether policy rules must be evaluated on the outcome's own results."""
    return done.is_affected and not done.failure and not done.matches_target_branch


@dataclass(frozen=True, slots=True)
class PolicyGate:
    """Evaluates policies on the results of an invocation.

    Parsing large manifests takes seconds, so it runs in `isolation`.
    """

    validator: Validator
    selectors: Selectors
    isolation: Isolation = field(default_factory=ThreadIsolation)

    async def evaluate_outcome(
        self,
        policies: Sequence[Policy],
        context: DispatchContext,
        done: Done | FinalStatus,
        applications: Sequence[PlannedApplication],
    ) -> tuple[tuple[Verdict, ...], list[PlannedApplication]]:
        """Return the verdicts on `done` and on each application. All have the same policies."""
        if isinstance(done, FinalStatus):
            return await self._evaluate_unplanned(policies, context, done), []
        slots = asyncio.Semaphore(_MAX_APPLICATION_EVALUATIONS)

        async def evaluate_if_needed(outcome: Done) -> tuple[Verdict, ...]:
            if not needs_validation(outcome):
                return ()
            async with slots:
                return await self.evaluate(policies, context, outcome)

        outcomes = (done, *(application.done for application in applications))
        verdicts, *application_verdicts = await asyncio.gather(*map(evaluate_if_needed, outcomes))
        pairs = zip(applications, application_verdicts, strict=True)
        return verdicts, [
            replace(application, verdicts=verdicts) for application, verdicts in pairs
        ]

    async def evaluate(
        self, policies: Sequence[Policy], context: DispatchContext, done: Done
    ) -> tuple[Verdict, ...]:
        """Return a masked verdict for each rule that applies under an identity of the target."""
        identities = (context.identity, *context.base_identities)
        all_rules = await select_rules(self.selectors, policies, identities)
        verdicts: list[Verdict] = []
        for identity, rules in zip(identities, all_rules, strict=True):
            if rules:
                verdicts += await self._evaluate_as(rules, _with_identity(context, identity), done)
        return merge_verdicts(verdicts)

    async def _evaluate_unplanned(
        self, policies: Sequence[Policy], context: DispatchContext, final: FinalStatus
    ) -> tuple[Verdict, ...]:
        # An error fails the check already. Only a plan of two revisions has affected targets.
        if final.status is Status.ERRORED or context.mode is ComparisonMode.VERSIONS:
            return ()
        identities = (context.identity, *context.base_identities)
        return _make_skipped_verdicts(await select_rules(self.selectors, policies, identities))

    async def _evaluate_as(
        self, rules: Sequence[Rule], context: DispatchContext, done: Done
    ) -> list[Verdict]:
        verdicts = await self._evaluate_with_retries(rules, context, done.results)
        masked = await asyncio.to_thread(_mask_verdicts, verdicts, context, done.results)
        if not done.is_complete:
            masked = list(map(require_complete_input, masked, rules))
        return [
            replace(verdict, rule_digest=rule.digest())
            for verdict, rule in zip(masked, rules, strict=True)
        ]

    async def _evaluate_with_retries(
        self, rules: Sequence[Rule], context: DispatchContext, results: Sequence[KindResult]
    ) -> tuple[Verdict, ...]:
        """Return the verdicts. They're errored if the rule engine fails several times.

        Doesn't raise, because the queue would then call the agent again.
        """
        for _ in range(_ATTEMPTS):
            try:
                return await self._evaluate_once(rules, context, results)
            except Exception as error:
                # Report only the type, because the error's text may contain secrets.
                message = f"the rule engine failed {_ATTEMPTS} times: {type(error).__name__}"
        return make_errored_verdicts(rules, message)

    async def _evaluate_once(
        self, rules: Sequence[Rule], context: DispatchContext, results: Sequence[KindResult]
    ) -> tuple[Verdict, ...]:
        try:
            policy_input = await self.isolation.run(make_policy_input, context, results)
        except ForetellError as error:
            failing_rules = [replace(rule, error=rule.error or error.message) for rule in rules]
            return await evaluate_rules(self.validator, failing_rules, {})
        return await evaluate_rules(self.validator, rules, policy_input)


def _with_identity(context: DispatchContext, identity: TargetIdentity) -> DispatchContext:
    current, proposed = (
        side
        and replace(
            side,
            deployment=identity.deployment,
            environment=identity.environment,
            resource=identity.resource,
        )
        for side in (context.current, context.proposed)
    )
    return replace(context, agent=identity.agent, current=current, proposed=proposed)


async def apply_policies(
    selectors: Selectors, policies: Sequence[Policy], targets: Sequence[PlannedTarget]
) -> tuple[PlannedTarget, ...]:
    """Return the targets, ready for the rules of a plan of two revisions.

    Skipped invocations get their verdicts, and the others are told what the mandatory rules need.
    """
    invocations = (invocation for target in targets for invocation in target.invocations)
    identities = [identity for invocation in invocations for identity in invocation.skipped_as]
    all_rules = iter(await select_rules(selectors, policies, identities) if identities else ())
    mandatory = [rule for item in policies for rule in item.rules if rule.mandatory]
    needs_all_objects = any(_WHOLE_SIDE.search(rule.rego) for rule in mandatory)

    def prepare(invocation: PlannedInvocation) -> PlannedInvocation:
        if invocation.skipped_as:
            rules = [next(all_rules) for _ in invocation.skipped_as]
            return replace(invocation, verdicts=_make_skipped_verdicts(rules))
        context = invocation.context
        if mandatory and context and context.mode is ComparisonMode.REVISIONS:
            context = replace(
                context, needs_all_objects=needs_all_objects, has_mandatory_rules=True
            )
            return replace(invocation, context=context)
        return invocation

    if not (identities or mandatory):
        return tuple(targets)
    return tuple(
        replace(item, invocations=tuple(map(prepare, item.invocations))) for item in targets
    )


def _make_skipped_verdicts(all_rules: Sequence[Sequence[Rule]]) -> tuple[Verdict, ...]:
    mandatory = (rule for rules in all_rules for rule in rules if rule.mandatory)
    return merge_verdicts(map(make_skipped_verdict, mandatory))


def _mask_verdicts(
    verdicts: Sequence[Verdict], context: DispatchContext, results: Sequence[KindResult]
) -> list[Verdict]:
    """Mask the secrets of the results in all denials, warnings and errors."""
    values = (value for result in results if result.unmasked for value in result.unmasked.secrets)
    secrets = Secrets(get_name_patterns(context.compare), values)

    def mask(message: str) -> str:
        # Not `mask_value`, which would take `Secret db-password: no label` for a key and its value.
        return secrets.mask_text(secrets.mask_copies(message))

    return [
        replace(
            verdict,
            denials=tuple(
                Denial(mask(denial.message), secrets.mask_value(denial.details))
                for denial in verdict.denials
            ),
            warnings=tuple(map(mask, verdict.warnings)),
            message=verdict.message and shorten(mask(verdict.message), _MAX_ERROR_CHARACTERS),
        )
        for verdict in verdicts
    ]


async def select_rules(
    selectors: Selectors, policies: Sequence[Policy], identities: Sequence[TargetIdentity]
) -> list[tuple[Rule, ...]]:
    """Return for each identity the rules of every policy that applies to it.

    A policy also applies if its selector depends on a missing key, such as one that a resource's
    metadata doesn't have. Otherwise, leaving out the key would disable the policy.
    """
    scopes = [identity.to_dict() for identity in identities]
    if not any(policy.selector for policy in policies):  # saves a call to the sandbox
        return _find_rules_by_scope(policies, scopes, make_matcher())
    return await selectors.run(_find_rules_by_scope, policies, scopes, on_missing_key=True)


def _find_rules_by_scope(
    policies: Sequence[Policy], scopes: Sequence[JsonObject], matches: SelectorMatcher
) -> list[tuple[Rule, ...]]:
    return [find_rules(policies, scope, matches) for scope in scopes]


async def evaluate_rules(
    validator: Validator, rules: Sequence[Rule], policy_input: JsonObject
) -> tuple[Verdict, ...]:
    """Return a verdict for each rule, in order. Rules with an `error` aren't evaluated.

    Errors of the rule engine propagate.
    """
    valid_rules = [rule for rule in rules if not rule.error]
    verdicts = await _call_rule_engine(validator, valid_rules, policy_input) if valid_rules else ()
    engine_verdicts = iter(verdicts)
    return tuple(
        make_errored_verdicts([rule], rule.error)[0] if rule.error else next(engine_verdicts)
        for rule in rules
    )


async def _call_rule_engine(
    validator: Validator, rules: Sequence[Rule], policy_input: JsonObject
) -> tuple[Verdict, ...]:
    """Return the engine's verdicts, or errored ones if they don't match `rules` one to one."""
    verdicts = tuple(await validator.evaluate(rules, policy_input))
    evaluated_rules = [(verdict.policy, verdict.rule) for verdict in verdicts]
    if evaluated_rules != [(rule.policy, rule.name) for rule in rules]:
        return make_errored_verdicts(
            rules, "the rule engine did not return a verdict for each rule"
        )
    return verdicts
