"""Decide whether a render error, or what Flux refuses, is an error of the change.

If the current side has a fault that Flux refuses too, the cluster may run a version of Flux that
accepts it.
"""

from collections.abc import Iterator
from dataclasses import replace

from foretell.kubernetes.diff.identity import CLUSTER_SCOPED
from foretell.kubernetes.gitops.follow import ObjectTree
from foretell.kubernetes.sources.specs import FluxCheck, RenderGap
from foretell.kubernetes.unrendered import SAME_ERROR_PREFIX, strip_positions

_MAX_NOTES = 5


def resolve_old_errors(current: ObjectTree, proposed: ObjectTree) -> tuple[ObjectTree, ObjectTree]:
    """Return both trees, in which a render error that both have only makes the result unknown."""
    before, after = (
        {
            gap: (gap.owner, strip_positions(gap.reason))
            for gap in tree.gaps
            if gap.is_error and not (gap.check or gap.lacks_program)
        }
        for tree in (current, proposed)
    )
    old_errors, keys = set(before.values()), before | after
    unknown = {
        key: replace(gap, reason=SAME_ERROR_PREFIX + gap.reason, is_error=False)
        for gap, key in after.items()
        if key in old_errors
    }

    def resolve(tree: ObjectTree) -> ObjectTree:
        gaps = [unknown.get(keys[gap], gap) if gap in keys else gap for gap in tree.gaps]
        return replace(tree, gaps=gaps)

    return resolve(current), resolve(proposed)


def resolve_refusals(
    current: ObjectTree, proposed: ObjectTree
) -> tuple[ObjectTree, ObjectTree, list[tuple[str, str]]]:
    """Return both trees, and the owner and a note for each fault that both have.

    Any other fault stays a gap, and keeps the owner's objects from being compared.
    """
    old_gaps, _ = _split_gaps(current, proposed)
    new_gaps, tolerated = _split_gaps(proposed, current)
    old_reasons = {gap.reason for gap in current.gaps}
    tolerated.sort(key=lambda gap: gap.reason in old_reasons)
    first_gaps = {(gap.owner, gap.check): gap for gap in reversed(tolerated)}
    notes = [
        (gap.owner, f"Flux would refuse {gap.owner} with or without this change: {gap.reason}")
        for gap in tolerated
        if first_gaps[gap.owner, gap.check] is gap
    ]
    new_gaps += _list_scope_gaps(current, proposed)
    if proposed.synced_by and not current.synced_by:
        # Otherwise, a pull request could add this object to hide files from the rules.
        reason = "it now deploys the planned path, so files that Flux skips aren't compared"
        new_gaps.append(RenderGap(reason, proposed.synced_by, lacks_objects=False))
    return replace(current, gaps=old_gaps), replace(proposed, gaps=new_gaps), notes[:_MAX_NOTES]


def _split_gaps(tree: ObjectTree, other: ObjectTree) -> tuple[list[RenderGap], list[RenderGap]]:
    """Return the gaps that remain, and the faults that the other side has too."""
    checks = {(gap.owner, gap.check) for gap in other.gaps}
    reasons = {gap.reason for gap in other.gaps}
    gaps, tolerated = [], []
    for gap in tree.gaps:
        if gap.check is None:
            gaps.append(gap)
        elif (gap.owner, gap.check) not in checks and gap.reason not in reasons:
            gaps.append(replace(gap, lacks_objects=True))
        elif gap.lacks_objects:
            gaps.append(replace(gap, is_error=False))
        else:
            tolerated.append(gap)
    return gaps, tolerated


def _list_scope_gaps(current: ObjectTree, proposed: ObjectTree) -> Iterator[RenderGap]:
    """Yield a gap for each object of a custom kind that gets or loses its namespace."""
    before, after = ({item.key: item for item in tree.objects} for tree in (current, proposed))
    removed = {
        (item.cluster, item.group, item.kind, item.name, item.owners[-1]): item.namespace
        for item in map(before.__getitem__, before.keys() - after.keys())
    }
    for item in map(after.__getitem__, sorted(after.keys() - before.keys())):
        namespace = removed.get((item.cluster, item.group, item.kind, item.name, item.owners[-1]))
        is_toggled = namespace is not None and not (namespace and item.namespace)
        is_flux = item.owners[-1].startswith(("Kustomization/", "ResourceSet/"))
        if is_toggled and is_flux and (item.group, item.kind) not in CLUSTER_SCOPED:
            reason = (
                f"{item.kind}/{item.name} has a namespace on only one side. Unless its kind is "
                "cluster-scoped, Flux refuses it without one: namespace not specified"
            )
            yield RenderGap(reason, item.owners[-1], check=FluxCheck.NAMESPACE)
