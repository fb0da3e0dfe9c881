"""Decide whether rules get the whole change of a chart, if its diff doesn't tell (ADR 30)."""

import re
from dataclasses import replace

from foretell.kubernetes.agent import MANIFEST, TargetDiff
from foretell.model.result import UNRENDERED, Action, KindResult, ObjectVariant, Unmasked

_GITOPS_TYPE = re.compile(
    r"argoproj\.io/\w++ Application(?:Set)?|(?:helm|kustomize|source)\.toolkit\.fluxcd\.io/.*"
    r"|fluxcd\.controlplane\.io/.*"
)


def judge_as_new(unknown: TargetDiff, added: TargetDiff) -> TargetDiff:
    """Give rules the `added` objects of a repaired chart. The report still shows `unknown`."""
    results = [
        KindResult(result.kind, "", "", None, unmasked=_list_as_variants(result))
        for result in added.results
        if result.kind != UNRENDERED
    ]
    return replace(
        unknown,
        results=(results[0], *unknown.results[1:], *results[1:]),
        is_input_complete=added.to_outcome().is_complete,
    )


def _list_as_variants(result: KindResult) -> Unmasked:
    unmasked = result.unmasked
    assert unmasked, "a comparison has real values"
    if result.kind != MANIFEST:
        return unmasked
    variants = (*map(ObjectVariant, result.resources, unmasked.changes), *unmasked.variants)
    return Unmasked([], [], secrets=unmasked.secrets, variants=variants)


def changes_an_owner(result: KindResult) -> bool:
    """Return whether a Flux or Argo CD object changes. This agent doesn't follow them."""
    variants = result.unmasked.variants if result.unmasked else ()
    return any(
        change.action not in (Action.NO_OP, Action.DELETE)
        and _GITOPS_TYPE.fullmatch(f"{change.api_version} {change.kind}")
        for change in (*result.resources, *(variant.change for variant in variants))
    )
