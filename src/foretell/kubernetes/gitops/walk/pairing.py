"""Match each source of the base with its counterpart in the head.

Sources match if they have the same cluster and deployer, such as `Kustomization/flux-system/web`,
even if the commit points that deployer to another directory. A `SourceEntry` is one source (a
directory or chart) in one revision, and the `SourceSelection` has all entries that the walk found.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import NamedTuple

from foretell.kubernetes.gitops.pairs import DeployerKey, Render, SourcePair, SourcePairs
from foretell.kubernetes.gitops.walk.selection import SourceEntry, SourceSelection
from foretell.kubernetes.gitops.walk.side import WalkedSide
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.system.reads import Changes
from foretell.text.paths import list_parents


class _PairKey(NamedTuple):
    deployer: DeployerKey
    is_step: bool
    """A step without objects, such as a helmfile hook, must not be paired with a release."""


def make_pairs(
    selection: SourceSelection,
    get_render: Callable[[SourceEntry], Render] = lambda entry: entry.node.result,
) -> SourcePairs:
    """Return a pair of renders for each source that the walk has found, the outermost first."""
    changes = selection.finder.changes if selection.finder else None
    pairs = []
    for entries in _match_entries(selection):
        pair = SourcePair(
            base=get_render(entries[selection.base]) if selection.base in entries else None,
            head=get_render(entries[selection.head]) if selection.head in entries else None,
            is_affected=any(map(selection.is_affected, entries.values())),
        )
        pair = _discard_if_omissions_differ(pair)
        if changes:
            pair = _add_changed_files(pair, entries.values(), changes)
        pairs.append(pair)

    return SourcePairs(
        sorted(pairs, key=lambda pair: pair.source.sort_key),
        has_base=selection.base is not None,
        has_head=selection.head is not None,
        tracks_files=bool(changes),
    )


def _match_entries(selection: SourceSelection) -> Iterable[dict[WalkedSide, SourceEntry]]:
    """Return the entries of each pair, by revision.

    If a revision defines a deployer several times, its nth definition matches the nth one of the
    other revision. The unaffected definitions are counted first, so that they match each other:

        base    web (path: a)    web (path: b)
        head    web (path: b)    web (path: c)      b matches b, so a matches c
    """
    occurrences = Counter[tuple[WalkedSide, _PairKey]]()
    matched = defaultdict[tuple[_PairKey, int], dict[WalkedSide, SourceEntry]](dict)
    unaffected_first = sorted(selection.entries, key=selection.is_affected)
    for entry in unaffected_first:
        key = _PairKey(entry.source.key, is_step=entry.source.rules is None)
        occurrences[entry.side, key] += 1
        position = occurrences[entry.side, key]
        matched[key, position][entry.side] = entry
    return matched.values()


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


def _add_changed_files(
    pair: SourcePair, entries: Iterable[SourceEntry], changes: Changes
) -> SourcePair:
    """Record the changed files that a source reads in either revision, and those it excludes."""
    read = set[str]()
    excluded = set[str]()
    for entry in entries:
        read |= entry.inputs.paths & changes.files
        if entry.inputs.excluded:
            for path in changes.files:
                if not entry.inputs.excluded.isdisjoint((path, *list_parents(path))):
                    excluded.add(path)
    return replace(pair, changed_files=frozenset(read), excluded_files=frozenset(excluded - read))
