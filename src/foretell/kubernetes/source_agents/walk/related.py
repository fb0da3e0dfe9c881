"""The selectors for the unchanged sources that the checks need as context.

To check an edited Service, for example, the plan needs the Ingress that routes to it. Each check
declares such needs in `kubernetes/findings/lookups.py`, often as the `surroundings.py` of an
object. They become *lookup keys*: a name, kind or namespace that another source must mention.

Remote charts are slow, and a shared namespace can have dozens, so each cluster has a budget for
them. The report counts those that exceed it.
"""

from collections.abc import Iterable
from functools import partial
from itertools import islice

from foretell.kubernetes.findings.custom_kinds import guess_chart_names, needs_crd
from foretell.kubernetes.findings.lookup_keys import (
    concerns_policies,
    list_groups_without_crd,
    list_lookup_keys,
)
from foretell.kubernetes.findings.policies.rules import KYVERNO_GROUPS
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.source_agents.managed_namespaces import (
    changes_managed_namespace,
    find_managed_namespaces,
)
from foretell.kubernetes.source_agents.pairs import Render, list_objects
from foretell.kubernetes.source_agents.walk.policies import (
    may_set_up_kyverno,
    needs_render_for_policies,
)
from foretell.kubernetes.source_agents.walk.state import (
    Reasons,
    RenderReason,
    WalkState,
    WordFilter,
    with_reason,
)
from foretell.kubernetes.source_agents.walk.word_search import (
    has_any_lookup_key,
    may_install_any_chart,
    may_install_chart,
)
from foretell.kubernetes.sources.crd_stubs import make_crd_stub

MAX_REMOTE_RELATED_SOURCES = 10
"""The budget: how many sources with a remote chart are rendered for the checks of one cluster."""
_OPERATOR_WORDS = ("operator", "controller", "installCRDs")


async def select_policies(state: WalkState) -> Reasons:
    """Select the enforced policies. If one may apply, also select the rest of Kyverno's setup.

    The budget doesn't apply, because a skipped policy would pass for a satisfied one.
    """
    if not _has_api_server(state):
        return {}

    nodes = []
    for cluster in _list_changed_clusters(state):
        nodes += await state.search(needs_render_for_policies, cluster)
        if not any(manifest.group in KYVERNO_GROUPS for manifest in list_objects(state.pairs.head)):
            continue
        setup = await state.search(may_set_up_kyverno, cluster)
        if setup and await _concerns_policies(state, cluster):
            nodes += setup
    return with_reason(nodes, RenderReason.POLICIES)


async def select_related(state: WalkState) -> Reasons:
    """Select the sources that match a lookup key of the changes in their cluster."""
    selected: Reasons = {}
    for cluster in _list_changed_clusters(state):
        related = await _find_related(state, cluster)
        remote = _find_remote_charts(state, cluster)
        # Local sources may lead to more relevant charts, so those wait for a later round.
        if local := related.keys() - remote:
            selected |= {fingerprint: related[fingerprint] for fingerprint in local}
        elif state.request.has_mandatory_rules:
            selected |= related  # a rule that can block the merge needs all findings
        else:
            selected |= islice(related.items(), _compute_budget(state, cluster))
    return selected


async def select_crd_charts(state: WalkState) -> Reasons:
    """Select charts that may install a CRD which the API server needs to validate a change.

    Only a render shows which CRDs a remote chart has, so this guesses from names. It stops at the
    first guess that fits the budget. If the CRD is still missing after those renders, the next
    round gets to a broader guess.
    """
    if not _has_api_server(state):
        return {}

    clusters = {
        manifest.cluster
        for manifest in state.changed_objects
        if needs_crd(manifest.identity.group_kind)
    }
    for cluster in sorted(clusters):
        groups = await state.isolation.run(
            list_groups_without_crd,
            list_manifests(state.pairs.base, cluster),
            list_manifests(state.pairs.head, cluster),
        )
        if not groups:
            continue
        # Build these directories first. The guesses below would take their local charts for remote
        # ones, and exceed the budget.
        if state.skipped_with_releases:
            return with_reason(state.skipped_with_releases, RenderReason.DEPLOYS_FILES)

        likely_names = [name for group in groups for name in guess_chart_names(group)]
        narrowest_first: list[WordFilter] = [
            partial(may_install_chart, likely_names),
            partial(may_install_chart, _OPERATOR_WORDS),
            may_install_any_chart,
        ]
        for guess in narrowest_first:
            matches = with_reason(await state.search(guess, cluster), RenderReason.SCHEMA)
            # All matches must fit, although only the remote charts use up the budget.
            if matches and len(matches) <= _compute_budget(state, cluster):
                return matches
    return {}


async def count_over_budget(state: WalkState) -> dict[str, int]:
    """Count by cluster the related sources that a finished walk has skipped."""
    counts = {}
    for cluster in _list_changed_clusters(state):
        if _compute_budget(state, cluster) == 0 and (
            related := await _find_related(state, cluster)
        ):
            counts[cluster] = len(related)
    return counts


def _list_changed_clusters(state: WalkState) -> list[str]:
    """Return the clusters that have both a changed object and a skipped source."""
    changed = {manifest.cluster for manifest in state.changed_objects}
    changed |= {
        pair.source.cluster for pair in state.pairs.pairs if changes_managed_namespace(pair)
    }
    return sorted(changed & {node.source.cluster for node in state.skipped})


async def _find_related(state: WalkState, cluster: str) -> Reasons:
    """Return the skipped sources that match a lookup key, with the most relevant first."""
    lookup_keys = await state.isolation.run(
        list_lookup_keys,
        list_manifests(state.pairs.base, cluster),
        list_manifests(state.pairs.head, cluster),
        validates=_has_api_server(state),
        managed=find_managed_namespaces(state.pairs, cluster),
    )
    # The budget is spent in this order, and a source that matches both keeps the first reason.
    most_relevant_first = [
        (RenderReason.RELATED, [key for key in lookup_keys if key.is_specific]),
        (RenderReason.SAME_NAMESPACE, [key for key in lookup_keys if not key.is_specific]),
    ]

    related: Reasons = {}
    for reason, keys in most_relevant_first:
        if keys:
            for node in await state.search(partial(has_any_lookup_key, keys), cluster):
                related.setdefault(node.fingerprint, reason)
    return related


async def _concerns_policies(state: WalkState, cluster: str) -> bool:
    return await state.isolation.run(
        concerns_policies,
        list_manifests(state.pairs.base, cluster),
        list_manifests(state.pairs.head, cluster),
        find_managed_namespaces(state.pairs, cluster),
    )


def _compute_budget(state: WalkState, cluster: str) -> int:
    """Return how many more remote charts may be rendered for the checks of a cluster."""
    selected = _find_remote_charts(state, cluster) & state.reasons.keys()
    spent = sum(state.reasons[fingerprint].uses_budget for fingerprint in selected)
    return max(MAX_REMOTE_RELATED_SOURCES - spent, 0)


def _find_remote_charts(state: WalkState, cluster: str) -> set[str]:
    in_cluster = (node for node in state.nodes if node.source.cluster == cluster)
    return {node.fingerprint for node in in_cluster if node.inputs.has_remote_charts}


def _has_api_server(state: WalkState) -> bool:
    return bool(state.finder and state.finder.validates)


def list_manifests(renders: Iterable[Render], cluster: str) -> list[KubeObject]:
    """Return a cluster's objects without large CRD schemas, which are slow to copy to a sandbox."""
    objects = list_objects(renders)
    return [make_crd_stub(manifest).value for manifest in objects if manifest.cluster == cluster]
