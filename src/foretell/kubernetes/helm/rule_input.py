"""Detect a change whose full effect is missing from the input of the policy rules.

A chart can render a deployer, which deploys further objects. Unless the plan renders those too, the
caller marks the rules' input as incomplete.
"""

import re

from foretell.model.results.change import Action
from foretell.model.results.result import KindResult

_GITOPS_TYPE = re.compile(
    r"argoproj\.io/\w++ Application(?:Set)?|(?:helm|kustomize|source)\.toolkit\.fluxcd\.io/.*"
    r"|fluxcd\.controlplane\.io/.*"
)


def changes_a_deployer(result: KindResult) -> bool:
    """Return whether a deployer or a Flux source changes, other than by being deleted."""
    changes = list(result.resources)
    if result.unmasked:
        changes.extend(variant.change for variant in result.unmasked.variants)
    return any(
        change.action not in (Action.NO_OP, Action.DELETE)
        and _GITOPS_TYPE.fullmatch(f"{change.api_version} {change.kind}")
        for change in changes
    )
