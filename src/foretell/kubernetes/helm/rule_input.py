"""Decide whether rules get the whole change of a chart, if its diff doesn't tell (ADR 30)."""

import re

from foretell.model.change import Action
from foretell.model.result import KindResult

_GITOPS_TYPE = re.compile(
    r"argoproj\.io/\w++ Application(?:Set)?|(?:helm|kustomize|source)\.toolkit\.fluxcd\.io/.*"
    r"|fluxcd\.controlplane\.io/.*"
)


def changes_a_deployer(result: KindResult) -> bool:
    """Return whether a Flux or Argo CD object changes."""
    variants = result.unmasked.variants if result.unmasked else ()
    return any(
        change.action not in (Action.NO_OP, Action.DELETE)
        and _GITOPS_TYPE.fullmatch(f"{change.api_version} {change.kind}")
        for change in (*result.resources, *(variant.change for variant in variants))
    )
