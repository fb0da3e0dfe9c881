"""Evaluate the policy rules on an agent's results, and return a verdict for each rule.

Rules fail closed: if a rule or the rule engine fails, the verdict is an error, and never a pass.
A mandatory rule also doesn't pass silently if a part of the change is unknown.

Rules get the unmasked values, which are never stored. So they run right after the agent, in the
same process, and their messages are masked here.
"""

import asyncio
from collections.abc import Sequence

from foretell.engine.outcomes.rule_selection import (
    list_identities,
    make_skipped_verdicts,
    select_rules,
)
from foretell.engine.planned import FinalStatus, PlannedApplication
from foretell.errors import ForetellError
from foretell.frozen import Frozen, replace
from foretell.inventory.selectors import Selectors
from foretell.model.inputs.context import ComparisonMode, Side, TargetIdentity
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import Policy
from foretell.model.invocation import Status
from foretell.model.plan import JsonObject
from foretell.model.results.result import Done, KindResult
from foretell.model.verdict import (
    Denial,
    Rule,
    Verdict,
    make_errored_verdicts,
    merge_verdicts,
    require_complete_input,
)
from foretell.policy.input import make_policy_input
from foretell.policy.validator import Validator
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns
from foretell.system.isolation.sandbox import Isolation
from foretell.text.wording import shorten

_ATTEMPTS = 3
_MAX_ERROR_CHARACTERS = 1_000
_MAX_CONCURRENT_EVALUATIONS = 4


class PolicyGate(Frozen):
    """Evaluates policies on the results for one target, such as `web` on the cluster `prod-eu`.

    Attributes:
        validator: The rule engine, usually OPA.
        isolation: Builds the rules' input, because parsing large manifests takes seconds.
    """

    validator: Validator
    selectors: Selectors
    isolation: Isolation

    async def evaluate_outcome(
        self,
        policies: Sequence[Policy],
        context: DispatchContext,
        done: Done | FinalStatus,
        applications: Sequence[PlannedApplication],
    ) -> tuple[tuple[Verdict, ...], list[PlannedApplication]]:
        """Return the target's verdicts, and its applications with theirs under the same rules."""
        if isinstance(done, FinalStatus):
            return await self._evaluate_unplanned(policies, context, done), []

        slots = asyncio.Semaphore(_MAX_CONCURRENT_EVALUATIONS)

        async def evaluate_if_needed(outcome: Done) -> tuple[Verdict, ...]:
            # A failure blocks already. In the other cases, the pull request changes nothing here.
            if outcome.failure or not outcome.is_affected or outcome.matches_target_branch:
                return ()
            async with slots:
                return await self.evaluate(policies, context, outcome)

        outcomes = (done, *(application.done for application in applications))
        target_verdicts, *application_verdicts = await asyncio.gather(
            *map(evaluate_if_needed, outcomes)
        )
        pairs = zip(applications, application_verdicts, strict=True)
        return target_verdicts, [
            replace(application, verdicts=verdicts) for application, verdicts in pairs
        ]

    async def evaluate(
        self, policies: Sequence[Policy], context: DispatchContext, done: Done
    ) -> tuple[Verdict, ...]:
        """Return a masked verdict for each rule that applies to the target.

        If a pull request edits the target's names or metadata, its *identity*, the rules run under
        both the old and the new one, and the worse verdict counts, so that a rename can't evade a
        policy. The same goes for an Argo CD Application that moves to another environment.
        """
        identities = list_identities(context, done.environments)
        rules_per_identity = await select_rules(self.selectors, policies, identities)

        verdicts = []
        for identity, rules in zip(identities, rules_per_identity, strict=True):
            if not rules:
                continue
            rule_context = _with_identity(context, identity)
            unmasked = await self._evaluate_with_retries(rules, rule_context, done.results)
            masked = await asyncio.to_thread(_mask_verdicts, unmasked, rule_context, done.results)
            for verdict, rule in zip(masked, rules, strict=True):
                if not done.is_complete:
                    verdict = require_complete_input(verdict, rule, done.diagnostics)
                verdicts.append(replace(verdict, rule_digest=rule.digest()))
        return merge_verdicts(verdicts)

    async def _evaluate_unplanned(
        self, policies: Sequence[Policy], context: DispatchContext, final: FinalStatus
    ) -> tuple[Verdict, ...]:
        """Return the verdicts on a target without results, such as one that its agent refuses."""
        if final.status is Status.ERRORED:
            return ()  # the error already fails the check
        if context.mode is ComparisonMode.VERSIONS:
            return ()  # only a comparison of two git revisions shows that the target is affected

        rules_per_identity = await select_rules(self.selectors, policies, list_identities(context))
        return make_skipped_verdicts(rules_per_identity)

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
            return tuple(_make_errored_verdict(rule, rule.error or error.message) for rule in rules)
        return await evaluate_rules(self.validator, rules, policy_input)


async def evaluate_rules(
    validator: Validator, rules: Sequence[Rule], policy_input: JsonObject
) -> tuple[Verdict, ...]:
    """Return an unmasked verdict for each rule, in order.

    A rule that already has an `error` isn't evaluated. Errors of the rule engine propagate.
    """
    valid_rules = [rule for rule in rules if not rule.error]
    verdicts = tuple(await validator.evaluate(valid_rules, policy_input)) if valid_rules else ()

    expected = [(rule.policy, rule.name) for rule in valid_rules]
    if [(verdict.policy, verdict.rule) for verdict in verdicts] != expected:
        verdicts = make_errored_verdicts(
            valid_rules, "the rule engine did not return a verdict for each rule"
        )

    valid_verdicts = iter(verdicts)
    return tuple(
        _make_errored_verdict(rule, rule.error) if rule.error else next(valid_verdicts)
        for rule in rules
    )


def _make_errored_verdict(rule: Rule, message: str) -> Verdict:
    (verdict,) = make_errored_verdicts([rule], message)
    return verdict


def _with_identity(context: DispatchContext, identity: TargetIdentity) -> DispatchContext:
    def relabel(side: Side | None) -> Side | None:
        if side is None:
            return None
        return replace(
            side,
            deployment=identity.deployment,
            environment=identity.environment,
            resource=identity.resource,
        )

    return replace(
        context,
        agent=identity.agent,
        current=relabel(context.current),
        proposed=relabel(context.proposed),
    )


def _mask_verdicts(
    verdicts: Sequence[Verdict], context: DispatchContext, results: Sequence[KindResult]
) -> list[Verdict]:
    """Mask the secrets of the results in all denials, warnings and errors."""
    values = (value for result in results if result.unmasked for value in result.unmasked.secrets)
    secrets = Secrets(get_name_patterns(context.compare), values)

    def mask(message: str) -> str:
        # Not `mask_value`, which would take `Secret db-password: no label` for a key and its value.
        return secrets.mask_text(secrets.mask_copies(message))

    masked = []
    for verdict in verdicts:
        denials = tuple(
            Denial(mask(denial.message), secrets.mask_value(denial.details), denial.key)
            for denial in verdict.denials
        )
        warnings = tuple(map(mask, verdict.warnings))
        message = verdict.message and shorten(mask(verdict.message), _MAX_ERROR_CHARACTERS)
        masked.append(replace(verdict, denials=denials, warnings=warnings, message=message))
    return masked
