"""Recognize the sources that matter to Kyverno and Gatekeeper by their words.

`related.py` selects them for rendering. If such a render fails, the checks must not take the
missing policies for satisfied, or the missing exceptions for absent.
"""

import re
from collections import defaultdict
from collections.abc import Sequence
from functools import reduce

from foretell.kubernetes.findings.cluster import KyvernoChart, UnrenderedPolicies
from foretell.kubernetes.findings.policies.rules import KYVERNO_GROUPS
from foretell.kubernetes.gitops.pairs import ObjectSource
from foretell.kubernetes.gitops.walk.state import WalkState, WordFilter
from foretell.kubernetes.gitops.walk.tree import Node
from foretell.kubernetes.gitops.walk.word_search import may_install_any_chart
from foretell.kubernetes.helm.values import merge_values
from foretell.kubernetes.inputs import InputFinder, TokenIndex
from foretell.kubernetes.sources.specs import ArgoSource, DeploySpec, Release, RemoteChart
from foretell.text.nested import get_map

_API_VERSION = rb"""apiVersion["']?: *+["']?"""
_KYVERNO_OBJECT = re.compile(_API_VERSION + rb"(?:policies\.)?kyverno\.io/")
_CONSTRAINT = re.compile(_API_VERSION + rb"constraints\.gatekeeper\.sh/")
_KYVERNO_CHART = re.compile(
    rb"""(?:(?:chart|name)["']?: *+["']?|["/])kyverno(?![\w./-])"""  # `chart: kyverno`, or a URL
)
_POLICY_CHART = re.compile(
    rb"(?:kyverno|gatekeeper)[-/](?:policies|librar|constraint)"  # as in `kyverno-policies`
)
_HINT = re.compile("kyverno|gatekeeper|policies")
_POLICY_GROUPS = (*KYVERNO_GROUPS, "constraints.gatekeeper.sh")
_ENFORCING_WORDS = (
    *("Enforce", "enforce", "Deny", "ValidatingPolicy", "NamespacedValidatingPolicy"),
    *("ImageValidatingPolicy", "NamespacedImageValidatingPolicy"),
)
_EXEMPTING_WORDS = ("PolicyException", "mutate", "MutatingPolicy", "NamespacedMutatingPolicy")
_SETTING_WORDS = (
    *("resourceFilters", "resourceFiltersInclude", "resourceFiltersIncludeNamespaces"),
    "enablePolicyException",
)


def has_admission_policies(source: TokenIndex) -> bool:
    """Return whether a source seems to have a policy of Kyverno or a constraint of Gatekeeper."""
    return _has_kyverno_objects(source) or _has_constraints(source)


def may_enforce_policies(source: TokenIndex) -> bool:
    """Return whether a source may have a policy that refuses requests."""
    return _seems_to_enforce(source) or _fetches_policies(source)


def may_set_up_kyverno(source: TokenIndex) -> bool:
    """Return whether a source may have Kyverno's settings, an exception or a mutation."""
    return _installs_kyverno(source) or _has_settings(source) or _has_exemptions(source)


def _has_kyverno_objects(source: TokenIndex) -> bool:
    return source.mentions("kyverno.io") and source.has_match(_KYVERNO_OBJECT)


def _has_constraints(source: TokenIndex) -> bool:
    return source.mentions("gatekeeper.sh") and source.has_match(_CONSTRAINT)


def _fetches_policies(source: TokenIndex) -> bool:
    is_mentioned = source.mentions("kyverno") or source.mentions("gatekeeper")
    return is_mentioned and may_install_any_chart(source) and source.has_match(_POLICY_CHART)


def _seems_to_enforce(source: TokenIndex) -> bool:
    fetches_policies = _fetches_policies(source)
    # By default, Gatekeeper denies and a ClusterPolicy audits.
    if _has_constraints(source) or (fetches_policies and source.mentions("gatekeeper")):
        return True
    has_policies = fetches_policies or _has_kyverno_objects(source)
    return has_policies and any(map(source.mentions, _ENFORCING_WORDS))


def _installs_kyverno(source: TokenIndex) -> bool:
    is_possible = source.mentions("kyverno") and may_install_any_chart(source)
    return is_possible and source.has_match(_KYVERNO_CHART)


def _has_settings(source: TokenIndex) -> bool:
    if source.mentions("kyverno") and any(map(source.mentions, _SETTING_WORDS)):
        return True
    is_own = _installs_kyverno(source) or source.mentions("kyverno", "ConfigMap")
    return is_own and source.mentions("webhooks")  # many other charts have this word too


def _has_exemptions(source: TokenIndex) -> bool:
    if source.mentions("mutations.gatekeeper.sh") or source.mentions("MutatingAdmissionPolicy"):
        return True
    return _has_kyverno_objects(source) and any(map(source.mentions, _EXEMPTING_WORDS))


async def find_unrendered_policies(
    state: WalkState, finder: InputFinder
) -> dict[str, UnrenderedPolicies]:
    """Return by cluster what the failed renders of the head seem to have."""
    failed = defaultdict[str, list[Node]](list)
    for node in state.trees.latest.nodes:
        # Estimated inputs can be the whole repository, so they need a hint in the deployer.
        deployer = node.source.deployer
        is_unrelated = node.has_estimated_inputs and deployer and not _HINT.search(deployer.text)
        if node.result.lacks_objects and not is_unrelated:
            failed[node.source.cluster].append(node)
    return {cluster: await _search_failed(nodes, finder) for cluster, nodes in failed.items()}


async def _search_failed(failed: Sequence[Node], finder: InputFinder) -> UnrenderedPolicies:
    async def select(nodes: Sequence[Node], matches: WordFilter) -> list[Node]:
        inputs = {node.fingerprint: node.inputs for node in nodes}
        matching = await finder.select(finder.changes.head, inputs, matches)
        return [node for node in nodes if node.fingerprint in matching]

    # An Application with several sources can lack its chart, and still have its local policies.
    lacking_files = [
        node
        for node in failed
        if not any(obj.group in _POLICY_GROUPS for obj in node.result.objects)
    ]
    enforcing = await select(failed, _seems_to_enforce)
    fetching = await select(enforcing, _fetches_policies)
    sources = (node.source for node in enforcing if node in lacking_files or node in fetching)

    charts = {node: chart for node in failed if (chart := _read_chart(node.source))}
    unread = [node for node in failed if not (node in charts and charts[node].config)]
    exempting = await select(unread, _has_settings) or await select(lacking_files, _has_exemptions)
    return UnrenderedPolicies(
        sorted(source.title or "the cluster's directory" for source in sources),
        may_exempt=bool(exempting),
        chart=next(iter(charts.values()), None),
    )


def _read_chart(source: ObjectSource) -> KyvernoChart | None:
    """Return the namespace and the inline values of Kyverno's chart, if the source installs it."""
    if not isinstance(source.spec, DeploySpec):
        return None
    for part in source.spec.sources:
        match part:
            case Release(chart=RemoteChart(name="kyverno")):
                sections = (get_map(layer, "config") for layer in part.values)
                return KyvernoChart(part.namespace, reduce(merge_values, sections, {}))
            case ArgoSource(location=RemoteChart(name="kyverno")):
                config = get_map(part.options, "helm", "valuesObject", "config")
                return KyvernoChart(part.namespace, config)
            case _:
                pass
    return None
