"""Select the policy rules that apply to a target.

A policy's selector matches a target's *identity*: the names and metadata of its deployment,
environment, resource and agent. If a pull request edits those, the target has both the old and the
new identity, so that renaming `prod` can't take it out of a policy.
"""

import re
from collections import deque
from collections.abc import Sequence

from foretell.engine.planned import PlannedInvocation, PlannedTarget
from foretell.frozen import replace
from foretell.inventory.selectors import Selectors, make_matcher
from foretell.model.inputs.context import ComparisonMode, TargetIdentity
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import Environment, Policy
from foretell.model.inputs.target import SelectorMatcher
from foretell.model.plan import EnvironmentId, JsonObject
from foretell.model.results.evidence import TARGET_ENVIRONMENT
from foretell.model.verdict import Rule, Verdict, find_rules, make_skipped_verdict, merge_verdicts
from foretell.system.ids import derive_id

_READS_ALL_OBJECTS = re.compile(r"\b(?:current|proposed)\b")
"""Matches Rego that may read `current` or `proposed`, which include the unchanged objects."""


def find_environment(context: DispatchContext, name: str) -> Environment | None:
    """Return an entry of `Evidence.environments`, or None if it's the target's own."""
    if name in (TARGET_ENVIRONMENT, context.identity.environment.get("name")):
        return None
    return Environment(EnvironmentId(derive_id(context.workspace_id, name)), name)


def list_identities(
    context: DispatchContext, environment_names: Sequence[str] = ()
) -> list[TargetIdentity]:
    """Return the identities of a target in both revisions, in each of `Evidence.environments`."""
    own = (context.identity, *context.base_identities)
    identities: list[TargetIdentity] = []
    for name in environment_names or [TARGET_ENVIRONMENT]:
        if environment := find_environment(context, name):
            identities += (identity.in_environment(environment.to_dict()) for identity in own)
        else:
            identities += own
    return identities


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


async def apply_policies(
    selectors: Selectors, policies: Sequence[Policy], targets: Sequence[PlannedTarget]
) -> tuple[PlannedTarget, ...]:
    """Prepare each invocation (one agent's job for one target) for the mandatory rules.

    An invocation that is skipped although its target may change gets its verdicts now, because it
    will never run. The others get flags that make the agent render all that the rules need.
    """
    skipped_identities: list[TargetIdentity] = []
    for target in targets:
        for invocation in target.invocations:
            skipped_identities += invocation.skipped_as
    mandatory = [rule for policy in policies for rule in policy.rules if rule.mandatory]
    if not (skipped_identities or mandatory):
        return tuple(targets)

    # Select for all identities in one call to the sandbox. `prepare` takes them in the same order.
    pending_rules = deque[tuple[Rule, ...]]()
    if skipped_identities:
        pending_rules.extend(await select_rules(selectors, policies, skipped_identities))
    needs_all_objects = any(_READS_ALL_OBJECTS.search(rule.rego) for rule in mandatory)

    def prepare(invocation: PlannedInvocation) -> PlannedInvocation:
        if invocation.skipped_as:
            rules_per_identity = [pending_rules.popleft() for _ in invocation.skipped_as]
            return replace(invocation, verdicts=make_skipped_verdicts(rules_per_identity))

        # An agent omits unchanged objects only when it compares two revisions of a repository.
        context = invocation.context
        if mandatory and context and context.mode is ComparisonMode.REVISIONS:
            context = replace(
                context, needs_all_objects=needs_all_objects, has_mandatory_rules=True
            )
            return replace(invocation, context=context)
        return invocation

    return tuple(
        replace(target, invocations=tuple(map(prepare, target.invocations))) for target in targets
    )


def make_skipped_verdicts(rules_per_identity: Sequence[Sequence[Rule]]) -> tuple[Verdict, ...]:
    """Return the mandatory rules' verdicts on a target that may change, but has no plan."""
    mandatory = (rule for rules in rules_per_identity for rule in rules if rule.mandatory)
    return merge_verdicts(map(make_skipped_verdict, mandatory))
