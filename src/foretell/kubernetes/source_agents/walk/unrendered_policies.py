"""Find the policies that may reach a cluster, but aren't among its rendered objects.

Without this, a change that they refuse would be rated `routine`. Policies can be missing because:

- Their source can't be rendered, such as an ApplicationSet whose clusters are unknown.
- Their chart depends on `.Capabilities`, or on values from an unreadable Secret.
- Their Application has `server: https://prod.example`, and the changed one has `name: prod`. The
  plan treats those as two clusters.

A failed render can also hide an exception or a setting, without which a refusal is uncertain.
"""

import re
from collections.abc import Mapping, Sequence
from functools import reduce
from operator import attrgetter
from typing import Any

from foretell.errors import ForetellError
from foretell.kubernetes.findings.cluster import KyvernoChart, UnrenderedPolicies
from foretell.kubernetes.findings.policies.rules import KYVERNO_GROUPS
from foretell.kubernetes.helm.values import merge_values
from foretell.kubernetes.inputs import InputFinder, Inputs
from foretell.kubernetes.source_agents import argo
from foretell.kubernetes.source_agents.pairs import ObjectSource, list_objects
from foretell.kubernetes.source_agents.walk.policies import (
    declares_enforcement,
    fetches_policies,
    fetches_policies_without_action,
    has_exemptions,
    has_kyverno_settings,
    needs_render_for_policies,
)
from foretell.kubernetes.source_agents.walk.state import WalkState, WordFilter
from foretell.kubernetes.source_agents.walk.tree import Node
from foretell.kubernetes.sources.argo_signs import LOCAL_CLUSTER, may_define_cluster
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import (
    ArgoCluster,
    ArgoSource,
    DeploySpec,
    Release,
    RemoteChart,
)
from foretell.text.nested import get_field, get_map

_HINT = re.compile("kyverno|gatekeeper|policies")
_SUBDIRECTORY = re.compile(r"(?:\.?/)?\w")
"""Matches `./apps` and `apps/{{name}}`, but neither `.` nor `{{path}}`."""
_POLICY_GROUPS = (*KYVERNO_GROUPS, "constraints.gatekeeper.sh")


async def find_unrendered_policies(
    state: WalkState, finder: InputFinder
) -> dict[str, UnrenderedPolicies]:
    """Return by cluster the policies and exemptions that the head's objects seem to lack."""
    nodes = list(filter(_has_relevant_inputs, state.trees.head_or_base.nodes))
    clusters = {node.source.cluster for node in state.nodes}

    # With several clusters, even a complete render may be filed under another name of a cluster.
    candidates = [node for node in nodes if len(clusters) > 1 or _may_lack_policies(node)]
    enforcing = await _select_enforcing(finder, candidates)
    incomplete = await _select_incomplete(finder, enforcing)
    known = await _list_known_clusters(state) if enforcing else []

    failed = [node for node in nodes if node.result.lacks_objects]
    charts = {node: chart for node in failed if (chart := await _find_chart(state, node.source))}
    exempting = await _select_exempting(finder, failed, charts)

    by_cluster = {}
    for cluster in clusters:
        missing = (
            node for node in enforcing if node in incomplete or node.source.cluster != cluster
        )
        sources = (node.source for node in missing if _may_reach(node, cluster, known))
        by_cluster[cluster] = UnrenderedPolicies(
            [
                source.deployed_by or "the cluster's directory"
                for source in sorted(sources, key=attrgetter("title"))
            ],
            may_exempt=any(node.source.cluster == cluster for node in exempting),
            chart=next((charts[node] for node in charts if node.source.cluster == cluster), None),
        )
    return by_cluster


async def has_enforcing_source(state: WalkState) -> bool:
    """Return whether validation is on, and any source of the head seems to enforce a policy."""
    if not (state.finder and state.finder.validates):
        return False
    nodes = list(filter(_has_relevant_inputs, state.trees.head_or_base.nodes))
    return bool(await _select_enforcing(state.finder, nodes))


def _has_relevant_inputs(node: Node) -> bool:
    """Return False if its inputs may be the whole repository, and nothing hints at policies."""
    deployer = node.source.deployer
    if not (node.has_estimated_inputs and deployer) or _HINT.search(deployer.text):
        return True
    if deployer.group == "argoproj.io":
        paths = [location.path for location in argo.estimate_paths(deployer)]
        return bool(paths) and all(map(_SUBDIRECTORY.match, paths))
    if deployer.kind == "HelmRelease":
        return not node.has_hidden_inputs
    return bool(_SUBDIRECTORY.match(str(get_field(deployer.value, "spec", "path") or "")))


async def _select(finder: InputFinder, nodes: Sequence[Node], matches: WordFilter) -> list[Node]:
    inputs = {node.fingerprint: _get_searchable_inputs(node) for node in nodes}
    matching = await finder.select(finder.changes.head, inputs, matches)
    return [node for node in nodes if node.fingerprint in matching]


def _get_searchable_inputs(node: Node) -> Inputs:
    """Return its inputs. An estimate has only files, so add the deployer's chart and values."""
    deployer = node.source.deployer
    if not (node.has_estimated_inputs and deployer):
        return node.inputs
    return node.inputs | Inputs(settings=deployer.text, has_remote_charts="chart:" in deployer.text)


async def _select_enforcing(finder: InputFinder, nodes: Sequence[Node]) -> list[Node]:
    """Return the nodes that declare enforcement, or whose unreadable values may."""
    nodes = await _select(finder, nodes, needs_render_for_policies)  # usually none
    declared = await _select(finder, nodes, declares_enforcement)
    return [node for node in nodes if node in declared or _lacks_values(node)]


async def _select_incomplete(finder: InputFinder, enforcing: Sequence[Node]) -> set[Node]:
    """Return the nodes whose own renders seem to lack the enforced policies."""
    nodes = list(filter(_may_lack_policies, enforcing))
    # An Application with several sources can lack its chart, and still have its local policies.
    failed = [node for node in nodes if node.result.lacks_objects]
    lacking_values = list(filter(_lacks_values, nodes))
    return {
        *(node for node in nodes if not _has_policy_objects(node)),
        *await _select(finder, failed, fetches_policies),
        *await _select(finder, lacking_values, fetches_policies_without_action),
    }


async def _select_exempting(
    finder: InputFinder, failed: Sequence[Node], charts: Mapping[Node, KyvernoChart]
) -> list[Node]:
    """Return the nodes that may have an exception, a mutation, or settings outside of `charts`."""
    unread = [node for node in failed if not (node in charts and charts[node].config)]
    lacking_files = [node for node in failed if not _has_policy_objects(node)]
    with_settings = await _select(finder, unread, has_kyverno_settings)
    return with_settings + await _select(finder, lacking_files, has_exemptions)


def _has_policy_objects(node: Node) -> bool:
    return any(obj.group in _POLICY_GROUPS for obj in node.result.objects)


def _may_lack_policies(node: Node) -> bool:
    return node.result.lacks_objects or _lacks_values(node) or _tests_for_policy_apis(node)


def _lacks_values(node: Node) -> bool:
    """Return whether it's a HelmRelease whose `valuesFrom` wasn't read completely."""
    deployer = node.source.deployer
    spec = node.source.spec
    if not (deployer and get_field(deployer.value, "spec", "valuesFrom")):
        return False
    return not isinstance(spec, DeploySpec) or bool(spec.problems)


def _tests_for_policy_apis(node: Node) -> bool:
    """Return whether a chart may look for Kyverno or Gatekeeper in `.Capabilities`."""
    return any(
        chart.asked_apis is None or any(map(_HINT.search, chart.asked_apis))
        for chart in node.result.charts
        if "APIs" in chart.cluster_reads
    )


async def _list_known_clusters(state: WalkState) -> list[ArgoCluster]:
    clusters = [LOCAL_CLUSTER, *state.facts.clusters.head_or_base]
    # The facts include cluster Secrets only if an ApplicationSet uses them.
    if secrets := list(filter(may_define_cluster, list_objects(state.pairs.head))):
        clusters += await state.isolation.run(argo.read_clusters, secrets)
    return [cluster for cluster in clusters if cluster.is_readable]


def _may_reach(node: Node, cluster: str, known: Sequence[ArgoCluster]) -> bool:
    """Return whether a source, or an Application that it fails to generate, may deploy there."""
    deployer = node.source.deployer
    target = node.source.cluster
    if deployer and deployer.group == "argoproj.io" and node.result.lacks_objects:
        spec = get_map(deployer.value, "spec")
        destination = argo.ApplicationSpec(get_map(spec, "template", "spec") or spec).destination
        if not destination.cluster or "{{" in destination.cluster:
            return True
        if not destination.is_in_cluster:
            target = destination.cluster
    return _may_be_same_cluster(target, cluster, known)


def _may_be_same_cluster(first: str, second: str, known: Sequence[ArgoCluster]) -> bool:
    """Compare two clusters, each of which is a name, a URL, or "" for the target's own.

    >>> _may_be_same_cluster("prod", "https://a", [])
    True
    >>> _may_be_same_cluster("prod", "https://a", [ArgoCluster("dev", "https://a")])
    False
    """
    pair = {first or LOCAL_CLUSTER.server, second or LOCAL_CLUSTER.server}
    if len(pair) == 1:
        return True
    if sum("://" in text for text in pair) != 1:
        return False  # two names, or two URLs
    known_pairs = [{cluster.name, cluster.server.rstrip("/")} for cluster in known]
    return pair in known_pairs or all(map(pair.isdisjoint, known_pairs))


async def _find_chart(state: WalkState, source: ObjectSource) -> KyvernoChart | None:
    """Return the namespace and the inline values of Kyverno's chart, if the source installs it."""
    if not isinstance(source.spec, DeploySpec):
        return None
    for part in source.spec.sources:
        values: dict[str, Any]
        match part:
            case Release(chart=RemoteChart(name="kyverno")):
                values = reduce(merge_values, map(get_map, part.values), {})
            case ArgoSource(location=RemoteChart(name="kyverno")):
                values = await state.isolation.run(_parse_inline_values, part)
            case _:
                continue
        exceptions = get_map(values, "features", "policyExceptions")
        return KyvernoChart(part.namespace, get_map(values, "config"), exceptions)
    return None


def _parse_inline_values(source: ArgoSource) -> dict[str, Any]:
    options = get_map(source.options, "helm")
    if options.get("valuesObject") is not None:
        return get_map(options, "valuesObject")
    try:
        return dict(Fields.parse(str(options.get("values") or ""), "helm.values").value)
    except ForetellError:
        return {}
