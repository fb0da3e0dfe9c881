"""The loop of the walk. It's the only code that advances the `WalkState`.

It terminates because each of its steps is bounded:

    select          only adds a source, or upgrades it to affected
    render          happens once for each node. Below the same parent, a deployer gets a new node
                    only for a new version in `definitions.py`. Those and the depth are limited
    stop waiting    admits a node, or defines a missing GitRepository
    start over      happens at most `_MAX_RESTARTS` times
"""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from foretell.frozen import replace
from foretell.kubernetes.inputs import InputFinder, Inputs
from foretell.kubernetes.source_agents.pairs import DeployerKey, ObjectSource, Render, SourcePairs
from foretell.kubernetes.source_agents.render import render_source, run_batches
from foretell.kubernetes.source_agents.side import WalkSide
from foretell.kubernetes.source_agents.walk.cluster_facts import ClusterFacts
from foretell.kubernetes.source_agents.walk.early_start import start_api_server_if_needed
from foretell.kubernetes.source_agents.walk.inputs import find_hidden_inputs, find_indirect_changes
from foretell.kubernetes.source_agents.walk.own_repositories import (
    list_own_repositories,
    recognize_repositories,
)
from foretell.kubernetes.source_agents.walk.result import build_result
from foretell.kubernetes.source_agents.walk.selectors import select_sources
from foretell.kubernetes.source_agents.walk.state import RenderReason, WalkRequest, WalkState
from foretell.kubernetes.source_agents.walk.tree import (
    Node,
    SpecReadiness,
    Tree,
    add_own_repositories,
    add_renders,
    admit,
    start_trees,
)
from foretell.kubernetes.source_agents.walk.unrendered_policies import has_enforcing_source
from foretell.kubernetes.sources.inspection import SourceInspector
from foretell.kubernetes.sources.objects import DeployerChain
from foretell.kubernetes.sources.problems import ProblemScope, RenderProblem
from foretell.kubernetes.sources.rendering import check_render_size
from foretell.model.sides import Sides
from foretell.reasons import Reason
from foretell.system.isolation.process import LimitExceeded
from foretell.system.reads import Changes
from foretell.system.tool_log import explain_tools, report_activity

_MAX_RESTARTS = 5
"""ApplicationSets that deploy their own cluster Secrets may never settle."""
_RESTART_REASON = "again, with the CRDs, clusters or variables that other sources have shown"


class Walk(NamedTuple):
    """The result of walking a target's sources.

    Attributes:
        side: The head, or the base if there is no head. It has the clusters and CRDs that the
            renders have revealed.
    """

    pairs: SourcePairs
    side: WalkSide
    facts: ClusterFacts


async def walk_sources(
    roots: Sides[Sequence[ObjectSource]],
    sides: Sides[WalkSide],
    finder: InputFinder | None,
    request: WalkRequest,
    *,
    facts: ClusterFacts | None = None,
) -> Walk:
    """Follow Flux and Argo CD objects to their sources, and render those that the plan needs.

    An error in a source is recorded in its `Render.problems`, and isn't raised.

    Args:
        roots: The sources that the target's config names.
        finder: None if the changed files are unknown. Every source then counts as affected.
        facts: The facts to start with, instead of those in the config.

    Raises:
        AgentRejected: A side is too large.
        AgentUnavailable, MachineFailure: A render failed for a reason other than its source, or
            an affected source exceeds a limit in the head.
    """
    return await _finish(await _walk(roots, sides, finder, request, facts=facts))


async def walk_unless_affected(
    roots: Sides[Sequence[ObjectSource]],
    sides: Sides[WalkSide],
    finder: InputFinder,
    request: WalkRequest,
) -> Walk | None:
    """Like `walk_sources`, but return None as soon as a source turns out to be affected."""
    end = await _walk(roots, sides, finder, request, stops_if_affected=True)
    return None if end.state.affected else await _finish(end)


async def walk_to_application(
    roots: Sides[Sequence[ObjectSource]], sides: Sides[WalkSide], request: WalkRequest
) -> Walk:
    """Like `walk_sources`, for one revision and the application in the request."""
    context = sides.head_or_base.context
    # Nothing changes, but the searches for words need the inputs of each source.
    changes = Changes(context.root, context.root, frozenset(), frozenset(), frozenset())
    finder = InputFinder(changes, context.tools.isolation, validates=False)
    return await walk_sources(roots, sides, finder, request)


async def walk_to_policies(
    roots: Sides[Sequence[ObjectSource]],
    sides: Sides[WalkSide],
    finder: InputFinder | None,
    request: WalkRequest,
) -> bool:
    """Like `walk_sources`, but only return whether a source seems to enforce a policy."""
    end = await _walk(roots, sides, finder, request)
    return await has_enforcing_source(end.state)


class _End(NamedTuple):
    state: WalkState
    has_final_facts: bool


async def _finish(end: _End) -> Walk:
    pairs = await build_result(end.state, has_final_facts=end.has_final_facts)
    return Walk(pairs, end.state.sides.head_or_base, end.state.facts)


async def _walk(
    roots: Sides[Sequence[ObjectSource]],
    sides: Sides[WalkSide],
    finder: InputFinder | None,
    request: WalkRequest,
    *,
    facts: ClusterFacts | None = None,
    stops_if_affected: bool = False,
) -> _End:
    facts = facts or ClusterFacts.from_configs(sides)
    state = WalkState(request, await start_trees(roots, facts.apply(sides), finder), facts)

    while not (stops_if_affected and state.affected):
        if not (state.pending or state.waiting):
            start_api_server_if_needed(state)

        if selected := await select_sources(state):
            state = replace(state, reasons={**state.reasons, **selected})
        elif state.pending:
            state = await _render_pending(state)
        elif state.waiting:
            state = await _stop_waiting(state)
        else:
            facts = await state.facts.learn(state.pairs, state.sides)
            if facts == state.facts or state.restarts == _MAX_RESTARTS:
                break
            state = await _start_over(state, facts)

    return _End(state, has_final_facts=facts == state.facts)


async def _render_pending(state: WalkState) -> WalkState:
    """Render the selected nodes, and rebuild the trees with the deployers that they reveal."""
    state = replace(state, tracks_origins=_choose_origin_tracking(state))
    tree_by_node = {node: tree for tree in state.trees for node in tree.nodes}
    size_bytes = {
        tree: sum(node.result.measure_bytes() for node in tree.nodes) for tree in state.trees
    }

    async def render_once(nodes: Sequence[Node]) -> Render:
        first = nodes[0]
        return first.render or await _render_node(state, tree_by_node[first], first)

    # The base and the head render concurrently, as their nodes are in one list.
    rendered: dict[Node, Node] = {}
    async for nodes, render in run_batches(render_once, _group_by_render(state)):
        for node in nodes:
            if node.render is None:
                tree = tree_by_node[node]
                size_bytes[tree] += render.measure_bytes()
                check_render_size(size_bytes[tree])
                rendered[node] = await _with_render(tree, node, replace(render, source=node.source))

    trees = await state.trees.map_async(lambda tree: add_renders(tree, rendered))
    return replace(state, trees=trees)


async def _stop_waiting(state: WalkState) -> WalkState:
    """Continue without the objects that no selector has found, with the mildest fallback first.

    Each fallback leads to more renders, which may still reveal the objects that others wait for.
    """
    readiness = max(node.readiness for node in state.waiting)
    if readiness is SpecReadiness.UNREADABLE:
        recognized = recognize_repositories(state)
        state = replace(state, recognized_repositories=recognized)
        repositories = state.trees.map(partial(list_own_repositories, state))
        if any(repositories):
            trees = await state.trees.combine_async(repositories, add_own_repositories)
            return replace(state, trees=trees)

    # A node that lacks references renders with placeholders, and an unreadable one as a problem.
    return replace(state, trees=await state.trees.map_async(lambda tree: admit(tree, readiness)))


async def _start_over(state: WalkState, facts: ClusterFacts) -> WalkState:
    """Return to the roots with new facts. Renders that they don't change come from the cache."""
    values = state.earlier_values
    if facts.unresolved_variables != state.facts.unresolved_variables:
        # These variables now stay `${NAME}`. Their values may be secrets that also occur elsewhere.
        pairs = await build_result(state, has_final_facts=False)
        values = [layer for render in pairs.renders for layer in render.values]

    # Discard the selection: a source may have differed only because a fact was missing.
    roots = state.trees.map(lambda tree: tree.roots)
    trees = await start_trees(roots, facts.apply(state.sides), state.finder)
    return WalkState(
        state.request, trees, facts, restarts=state.restarts + 1, earlier_values=values
    )


class _RenderKey(NamedTuple):
    """Rendered objects record their deployers and file, so a shared render must agree on those."""

    fingerprint: str
    deployers: DeployerChain
    deployer_file: str


def _make_render_key(node: Node) -> _RenderKey:
    deployer = node.source.deployer
    return _RenderKey(node.fingerprint, node.source.deployers, deployer.file if deployer else "")


def _group_by_render(state: WalkState) -> list[list[Node]]:
    """Group the pending nodes that share a render: the sides of an unaffected source.

    If one side is rendered already, the group starts with that node.
    """
    finished = {_make_render_key(node): node for node in state.nodes if node.render}
    groups: dict[_RenderKey | Node, list[Node]] = {}
    for node in state.pending:
        may_differ = state.reasons[node.fingerprint] in (RenderReason.AFFECTED, RenderReason.LOADED)
        if may_differ or state.renders_all:
            groups[node] = [node]
            continue

        key = _make_render_key(node)
        if key not in groups:
            groups[key] = [finished[key]] if key in finished else []
        groups[key].append(node)
    return list(groups.values())


async def _render_node(state: WalkState, tree: Tree, node: Node) -> Render:
    reason = state.reasons[node.fingerprint]
    options = replace(
        tree.context.options,
        tracks_origins=state.tracks_origins[node.source.key],
        # Finding random values takes a second render, which only diffs and policy rules use.
        finds_random_values=state.request.has_mandatory_rules or not reason.is_for_checks,
    )
    side = replace(tree.side, context=replace(tree.context, options=options))

    name = _name_for_log(tree, node)
    purpose = f"{_RESTART_REASON}: {name}: {reason}" if state.restarts else f"{name}: {reason}"
    with explain_tools(purpose), report_activity(name):
        try:
            return await render_source(side, node.source)
        except LimitExceeded as error:
            is_edited = reason is RenderReason.AFFECTED or node in state.unpaired
            if is_edited and tree is state.trees.head:
                raise
            if is_edited:  # the change may be the repair
                message = f"before this change, {error.message}"
            elif reason is RenderReason.LOADED:  # the other side's render may still differ
                message = error.message
            else:
                message = f"with or without this change, {error.message}"
            return Render(node.source, problems=(RenderProblem(message, Reason.LIMIT),))


async def _with_render(tree: Tree, node: Node, render: Render) -> Node:
    """Return the node with its render, and with the inputs that an incomplete render hides."""
    if tree.finder is None:
        return replace(node, render=render)

    inspector = SourceInspector(tree.finder, tree.context)
    hidden = await find_hidden_inputs(inspector, render, tree.definitions.objects)
    inputs = node.inputs | hidden
    others = (other.source for other in tree.nodes if other is not node)
    if changed := await find_indirect_changes(inspector, render, inputs, others):
        # The source doesn't count as reading them, so a fallback renderer still shows their diff.
        inputs |= Inputs(watched=changed)
        # A narrower scope could take the hidden objects for unchanged, as it ignores these files.
        problems = (
            replace(problem, scope=ProblemScope.SOURCE, source_index=None)
            for problem in render.problems
        )
        render = replace(render, problems=tuple(problems))
    return replace(node, render=render, inputs=inputs, has_hidden_inputs=bool(hidden.paths))


def _choose_origin_tracking(state: WalkState) -> dict[DeployerKey, bool]:
    """Decide for each pending node whether kustomize records its objects' files, which is slow.

    A report names only the files of changed objects. The first decision for a deployer holds for
    both sides, so that kustomize's origin annotation can't make them differ.
    """
    is_enabled = state.trees.head_or_base.context.options.tracks_origins
    choices = dict(state.tracks_origins)
    for node in state.pending:
        reason = state.reasons[node.fingerprint]
        may_change = reason in (RenderReason.AFFECTED, RenderReason.UNPAIRED)
        choices.setdefault(node.source.key, is_enabled and may_change)
    return choices


def _name_for_log(tree: Tree, node: Node) -> str:
    """Return a name such as `HelmRelease/web in apps/web.yaml`."""
    deployer = node.source.deployer
    if deployer is None:
        return "the target's own source"

    # A rendered name may contain a secret. It's safe to log if a file's path contains it too.
    parent = tree.by_deployers[deployer.deployers]
    paths = (deployer.file, *node.inputs.paths, *parent.inputs.paths)
    if any(deployer.name in path for path in paths):
        name = f"{deployer.kind}/{deployer.name}"
    else:
        name = f"a deployer of kind {deployer.kind}"
    return f"{name} in {deployer.file}" if deployer.file else name
