"""Build the result of a finished walk.

Later steps see only the renders, and not the files of the sources that were skipped or have failed.
This module adds the data that masking and the checks need from those files.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from foretell.frozen import replace
from foretell.kubernetes.inputs import InputFinder, Inputs
from foretell.kubernetes.source_agents.missing_objects import explain_missing_objects
from foretell.kubernetes.source_agents.pairs import DeployerKey, Render, SourcePairs
from foretell.kubernetes.source_agents.walk.own_repositories import list_unconfirmed_repositories
from foretell.kubernetes.source_agents.walk.pairing import make_pairs
from foretell.kubernetes.source_agents.walk.policies import has_admission_policies
from foretell.kubernetes.source_agents.walk.related import count_over_budget
from foretell.kubernetes.source_agents.walk.state import WalkState
from foretell.kubernetes.source_agents.walk.tree import Node, Tree, fingerprint_sources
from foretell.kubernetes.source_agents.walk.unrendered_policies import find_unrendered_policies
from foretell.kubernetes.source_agents.walk.values import (
    ValueFiles,
    list_values,
    read_possible_secrets,
    read_set_files,
)
from foretell.kubernetes.source_agents.walk.word_search import may_generate_secrets
from foretell.kubernetes.sources.argo_signs import MANIFEST_SUFFIXES
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.prose import compose
from foretell.reasons import Reason
from foretell.system.reads import Changes
from foretell.text.paths import list_parents

_UNSETTLED = RenderProblem(
    "Foretell can't determine the clusters, because ApplicationSets add and remove them in a cycle",
    Reason.UNKNOWN_CLUSTERS,
)
"""Names the likely cause, although it's also reported if the APIs of CRDs never settle."""
_OUTDATED_VARIABLES = RenderProblem(
    "the Flux variables depend on each other in a way that Foretell can't follow",
    lacks_objects=False,
)


async def build_result(state: WalkState, *, has_final_facts: bool) -> SourcePairs:
    """Return the renders of the base and the head, paired by source.

    Args:
        has_final_facts: False if the renders have shown facts that they weren't made with.
    """
    pairs = state.pairs
    if state.finder and state.affected:  # otherwise, nothing is skipped or nothing changes
        pairs = await _pair_with_unrendered_data(state, state.finder)

    problems = []
    if not has_final_facts:
        problems.append(_UNSETTLED)
    elif any(tree.has_outdated_renders for tree in state.trees):
        problems.append(_OUTDATED_VARIABLES)

    pairs = explain_missing_objects(pairs)

    # These go to the root, which is above all other sources. It must be affected to report them.
    root, *others = pairs.pairs
    render = root.head_or_base.extend(values=state.earlier_values, problems=problems)
    root = replace(root, head=render) if root.head else replace(root, base=render)
    root = replace(root, is_affected=root.is_affected or bool(problems))
    return replace(
        pairs,
        pairs=[root, *others],
        assumed_repositories=list_unconfirmed_repositories(state),
        skipped_related_sources=await count_over_budget(state),
    )


async def _pair_with_unrendered_data(state: WalkState, finder: InputFinder) -> SourcePairs:
    values: dict[Node, list[Mapping[str, Any]]] = {}
    fingerprints = {}
    for tree in state.trees:
        values |= await _read_unrendered_values(state, tree, finder)
        for node in filter(state.is_affected, tree.admitted):
            fingerprints[node] = await fingerprint_sources(tree, node)
    problems = _find_old_spec_problems(state, finder.changes)

    def get_render(node: Node) -> Render:
        render = replace(node.result, source_fingerprints=fingerprints.get(node, ()))
        return render.extend(values=values.get(node, ()), problems=problems.get(node, ()))

    pairs = make_pairs(state.trees, state.is_affected, get_render)
    generators = await _find_secret_generators(state, finder)
    marked = [
        replace(pair, generates_secrets=pair.source.key in generators) for pair in pairs.pairs
    ]
    pairs = replace(pairs, pairs=marked)
    if finder.validates:
        return replace(pairs, unrendered_policies=await find_unrendered_policies(state, finder))

    inputs = {
        node.fingerprint: node.inputs
        for node in state.nodes
        if isinstance(node.source.spec, DeploySpec)
    }
    policy_sources = await finder.select(finder.changes.head, inputs, has_admission_policies)
    return replace(pairs, skips_admission_policies=bool(policy_sources))


async def _read_unrendered_values(
    state: WalkState, tree: Tree, finder: InputFinder
) -> dict[Node, list[Mapping[str, Any]]]:
    """Return the values of each skipped or failed source, so that its secrets are masked.

    A password from the skipped `db/secret.yaml` may also appear in an edited ConfigMap of `web`.
    """
    exact: list[Node] = []
    estimated: list[Node] = []
    for node in tree.nodes:
        if tree is not state.trees.head_or_base and not state.is_affected(node):
            continue  # it's the same in both revisions, so it's read only in the head

        is_skipped = node.render is None
        has_failed = not is_skipped and node.result.lacks_objects
        if has_failed and node.has_estimated_inputs:
            estimated.append(node)
        elif has_failed or is_skipped:
            exact.append(node)

    # An estimate can be the whole repository, most of which isn't the values of this source.
    return {
        **await _read_values(finder, tree, exact, only_secret_objects=False),
        **await _read_values(finder, tree, estimated, only_secret_objects=True),
    }


async def _read_values(
    finder: InputFinder,
    tree: Tree,
    nodes: Sequence[Node],
    *,
    only_secret_objects: bool,
) -> dict[Node, list[Mapping[str, Any]]]:
    if not nodes:
        return {}

    # The result is cached, because many targets can have the same estimate.
    paths = sorted({path for node in nodes for path in node.inputs.paths})
    names = tree.context.settings.secret_names
    # A HelmRelease's values are always searched. If its directory wasn't built, only that
    # directory's files have them.
    with_releases = (node.inputs.paths for node in nodes if node.inputs.includes_charts)
    files = ValueFiles(paths, always_parsed=sorted(set[str]().union(*with_releases)))
    root = tree.context.root
    documents = await finder.compute(read_possible_secrets, root, files, names, only_secret_objects)

    values = {}
    for node in nodes:
        values[node] = list(list_values(node.source))
        for path in sorted(documents.keys() & node.inputs.paths):
            values[node] += documents[path]
        if set_files := node.source.set_files:
            _, set_values = await finder.run(tree.context.root, read_set_files, set_files)
            values[node].append(set_values)
    return values


async def _find_secret_generators(state: WalkState, finder: InputFinder) -> set[DeployerKey]:
    """Return the affected sources that have a render problem and may have a `secretGenerator`.

    The report may show the raw files of such a source, and any of them could be a Secret's value.
    """
    incomplete = {node.source.key for node in state.affected if node.result.problems}

    generators = set[DeployerKey]()
    for tree in state.trees:
        nodes = {
            node.fingerprint: node
            for node in tree.nodes
            if state.is_affected(node) and node.source.key in incomplete
        }
        inputs = {fingerprint: node.inputs for fingerprint, node in nodes.items()}
        for fingerprint in await finder.select(tree.context.root, inputs, may_generate_secrets):
            generators.add(nodes[fingerprint].source.key)
    return generators


def _find_old_spec_problems(state: WalkState, changes: Changes) -> dict[Node, list[RenderProblem]]:
    """Report each new or edited file that only the base's version of a deployer would read.

    Suppose a commit points a Kustomization from `v1/` to `v2/`, and adds `v1/pod.yaml`. Neither
    render has the Pod, so no policy rule sees it. But the cluster may keep the old spec, for a
    while or for good, and then deploys the Pod.
    """
    base = state.trees.base
    head = state.trees.head
    if not (base and head and state.request.has_mandatory_rules):
        return {}
    unpaired = set(state.unpaired)
    old_nodes = [node for node in base.nodes if node in unpaired and node.source.deployer]
    if not old_nodes:
        return {}

    # The new or edited files that no source reads in the head, such as `v1/pod.yaml`.
    unread_files = {path for path in changes.files if (changes.head / path).is_file()}
    for node in head.nodes:
        unread_files -= node.inputs.paths

    problems = defaultdict[Node, list[RenderProblem]](list)
    for node in old_nodes:
        for path in sorted(unread_files):
            if _would_deploy(node.inputs, path):
                message = compose(
                    t"{path} may be deployed with the old spec, before the new spec takes effect"
                ).advise(t"Change that file in a separate pull request")
                problems[node].append(RenderProblem(message, Reason.TIMING, lacks_objects=False))
    return problems


def _would_deploy(inputs: Inputs, path: str) -> bool:
    """Return whether a source reads this file, or would find it in a subdirectory that it scans."""
    if path in inputs.paths:
        return True
    # `if parent` leaves out the repository's root, "", which is above every file.
    is_searched = any(parent in inputs.searched for parent in list_parents(path) if parent)
    return is_searched and path.endswith(MANIFEST_SUFFIXES)
