"""Match each source of the base with its counterpart in the head.

Sources match if they have the same cluster and deployer, such as `Kustomization/flux-system/web`,
even if the commit points that deployer to another directory.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable

from foretell.frozen import replace
from foretell.kubernetes.file_search import read_original
from foretell.kubernetes.source_agents.pairs import Render, SourcePair, SourcePairs
from foretell.kubernetes.source_agents.walk.tree import Node, Tree
from foretell.kubernetes.sources.pointers import select_pointers
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.model.sides import Sides
from foretell.system.reads import Changes
from foretell.system.tree import join_without_links
from foretell.text.lfs import is_lfs_pointer
from foretell.text.paths import list_parents


def make_pairs(
    trees: Sides[Tree],
    is_affected: Callable[[Node], bool],
    get_render: Callable[[Node], Render] = lambda node: node.result,
) -> SourcePairs:
    """Return a pair of renders for each source that the walk has found, the outermost first."""
    finder = trees.head_or_base.finder
    base = _index_nodes(trees.base.admitted, is_affected) if trees.base else {}
    head = _index_nodes(trees.head.admitted, is_affected) if trees.head else {}

    pairs = []
    for key in base | head:
        nodes = Sides(base.get(key), head.get(key))
        renders = nodes.map(get_render)
        pair = SourcePair(renders.base, renders.head, is_affected=any(map(is_affected, nodes)))
        pair = _discard_if_omissions_differ(pair)
        if _converts_file(pair, trees):
            pair = replace(pair, converts_file=True)
        if finder:
            pair = _add_changed_files(pair, nodes, finder.changes)
        pairs.append(pair)

    return SourcePairs(
        sorted(pairs, key=lambda pair: pair.source.sort_key),
        has_base=trees.base is not None,
        has_head=trees.head is not None,
        tracks_files=finder is not None,
    )


def _index_nodes(
    nodes: Iterable[Node], is_affected: Callable[[Node], bool]
) -> dict[Hashable, Node]:
    """Return one side's nodes by a key that their counterparts have too.

    If a side defines a deployer several times, its nth definition matches the nth one of the other
    side. The unaffected definitions are counted first, so that they match each other:

        base    web (path: a)    web (path: b)
        head    web (path: b)    web (path: c)      b matches b, so a matches c
    """
    occurrences = Counter[Hashable]()
    indexed: dict[Hashable, Node] = {}
    for node in sorted(nodes, key=is_affected):
        # A step without objects, such as a helmfile hook, must not be paired with a release.
        is_step = node.source.rules is None
        key = node.source.key, is_step
        occurrences[key] += 1
        indexed[key, occurrences[key]] = node
    return indexed


def _discard_if_omissions_differ(pair: SourcePair) -> SourcePair:
    """Discard a chart's render if it omits other secret values than the other revision's render.

    If a commit moves Helm values into an encrypted Secret, the head renders without them. The diff
    would then show a return to the chart's defaults, which doesn't happen in the cluster.
    """
    old = pair.base
    new = pair.head
    if not (old and new) or set(_list_omissions(old)) == set(_list_omissions(new)):
        return pair
    return replace(pair, base=_discard_if_incomplete(old), head=_discard_if_incomplete(new))


def _list_omissions(render: Render) -> list[RenderProblem]:
    return [problem for problem in render.problems if problem.omits_values]


def _discard_if_incomplete(render: Render) -> Render:
    omissions = _list_omissions(render)
    if not omissions:
        return render
    problems = tuple(
        RenderProblem(omission.message, omission.reason, lacks_objects=True)
        for omission in omissions
    )
    return Render(render.source, problems=problems, values=render.values)


def _converts_file(pair: SourcePair, trees: Sides[Tree]) -> bool:
    """Return whether one revision has a pointer of Git LFS where the other has a real file."""
    if not (pair.base and pair.head and trees.base and trees.head):
        return False

    old, new = ({pointer.file for pointer in select_pointers(one.problems)} for one in pair)
    leaves_lfs = any(_has_content(trees.head, path) for path in old - new)
    return leaves_lfs or any(_has_content(trees.base, path) for path in new - old)


def _has_content(tree: Tree, path: str) -> bool:
    root = tree.context.root.resolve()
    content = read_original(root, path) if join_without_links(root, path) else b""
    return bool(content) and not is_lfs_pointer(content)


def _add_changed_files(pair: SourcePair, nodes: Iterable[Node], changes: Changes) -> SourcePair:
    """Record the changed files that a source reads in either revision, and those it excludes."""
    read = set[str]()
    excluded = set[str]()
    for node in nodes:
        read |= node.inputs.paths & changes.files
        if node.inputs.excluded:
            for path in changes.files:
                if not node.inputs.excluded.isdisjoint((path, *list_parents(path))):
                    excluded.add(path)
    return replace(pair, changed_files=frozenset(read), excluded_files=frozenset(excluded - read))
