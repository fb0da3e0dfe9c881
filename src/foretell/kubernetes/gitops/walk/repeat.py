"""Repeat the pass over a target's sources until it reveals nothing new about the cluster.

A render can reveal a CRD, cluster or variable that changes an earlier render. For example, a chart
emits a ServiceMonitor only if the cluster has that API, and a later source installs the CRD. Each
pass therefore starts with the `ClusterFacts` of the previous one. Renders are cached, so a repeated
pass reuses those that the new facts don't change.
"""

from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from dataclasses import replace
from typing import Any

from foretell.kubernetes.gitops.pairs import ObjectSource, Render, SourcePairs
from foretell.kubernetes.gitops.walk.cluster_facts import ClusterFacts
from foretell.kubernetes.gitops.walk.side import WalkedSide
from foretell.kubernetes.gitops.walk.single_pass import WalkPass
from foretell.kubernetes.inputs import InputFinder
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.model.context import DispatchContext
from foretell.model.sides import Sides
from foretell.reasons import Reason
from foretell.system.tool_log import explain_tools

_MAX_PASSES = 6
"""ApplicationSets that deploy their own cluster Secrets may never settle."""
_UNSETTLED = RenderProblem(
    "its ApplicationSets keep adding and removing clusters", Reason.UNKNOWN_CLUSTERS
)
"""Names the likely cause, although it's also reported if the APIs of CRDs never settle."""
_OUTDATED_VARIABLES = RenderProblem(
    "its Flux variables depend on each other in a way that Foretell can't follow",
    lacks_objects=False,
)
_REPEAT_REASON = "again, with the CRDs, clusters or variables that other sources have shown"


async def walk_sources(
    sources: Sides[Sequence[ObjectSource]],
    configured: Sides[RenderContext],
    finder: InputFinder | None,
    context: DispatchContext,
) -> tuple[SourcePairs, RenderContext]:
    """Follow Flux and Argo CD objects to their sources, and render those that the change affects.

    An error in a source is recorded in its `Render.problems`, and isn't raised.

    Args:
        finder: None if the changed files are unknown. Every source then counts as affected.

    Returns:
        The renders, and the final render context of the head (of the base, if there is no head).

    Raises:
        AgentRejected: A revision is too large.
        AgentUnavailable, MachineFailure: A render failed for a reason other than its source.
    """
    contexts = list(configured)
    facts = ClusterFacts.from_configs(contexts)
    values_to_mask: list[Mapping[str, Any]] = []

    for pass_number in range(_MAX_PASSES):
        contexts = facts.apply(contexts)
        # If only one revision exists, its context is both the first and the last.
        base_side = WalkedSide(contexts[0], sources.base) if sources.base else None
        head_side = WalkedSide(contexts[-1], sources.head) if sources.head else None
        with explain_tools(_REPEAT_REASON) if pass_number > 0 else nullcontext():
            pairs = await WalkPass(base_side, head_side, finder, context).run()

        new_facts = await facts.learn(pairs, contexts)
        if new_facts == facts:
            if any(side and side.uses_outdated_objects() for side in (base_side, head_side)):
                pairs = _add_problem(pairs, _OUTDATED_VARIABLES)
            return _add_values(pairs, values_to_mask), contexts[-1]

        if new_facts.unresolved_variables != facts.unresolved_variables:
            # The next pass leaves these variables as `${NAME}`. Their values may be secrets that
            # also occur elsewhere, so they must still be masked.
            for render in pairs.renders:
                values_to_mask += render.values
        facts = new_facts

    return _add_problem(_add_values(pairs, values_to_mask), _UNSETTLED), contexts[-1]


def _add_values(pairs: SourcePairs, values: Sequence[Mapping[str, Any]]) -> SourcePairs:
    """Attach values to mask to the root: the source in the config, which is above all others."""
    if not values:
        return pairs
    render = pairs.root.latest.extend(values=values, problems=())
    return _replace_root(pairs, render, is_affected=pairs.root.is_affected)


def _add_problem(pairs: SourcePairs, problem: RenderProblem) -> SourcePairs:
    render = pairs.root.latest.extend(values=(), problems=[problem])
    return _replace_root(pairs, render, is_affected=True)  # or the problem wouldn't be reported


def _replace_root(pairs: SourcePairs, latest: Render, *, is_affected: bool) -> SourcePairs:
    root, *others = pairs.pairs
    root = replace(root, head=latest) if root.head else replace(root, base=latest)
    return replace(pairs, pairs=[replace(root, is_affected=is_affected), *others])
