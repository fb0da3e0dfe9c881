"""Check a target's type, and whether it fails, breaks something, or has an unknown result.

A target's `TargetRollup` combines all of its results, findings and policy verdicts.
"""

from foretell.model.finding import Check, Severity
from foretell.model.results.change import ResourceChange
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary import TargetCategory, classify_target
from foretell.reasons import Consequence, Reason
from foretell.text.wording import join_names

UNDEPLOYED = "Merged, not yet deployed"
"""The label of changes that a pull request doesn't cause."""
IF_IT_IS_DEPLOYED = ", if it's deployed"
"""Follows the place in an alert about a fallback render's deletions."""


def is_stack(rollup: TargetRollup) -> bool:
    """Return whether Terraform plans the target."""
    agents = [agent.invocation.agent for agent in rollup.agents]
    return bool(agents) and all(agent.is_terraform for agent in agents)


def is_destroyed(rollup: TargetRollup) -> bool:
    """Return whether a target with changes is a stack that is removed on request."""
    return is_stack(rollup) and rollup.target.change == "removed"


def is_standalone(rollup: TargetRollup) -> bool:
    """Return whether a target is a path that was rendered without its deployer, as a fallback."""
    return any(diagnostic.reason is Reason.RENDERED_STANDALONE for diagnostic in rollup.diagnostics)


def is_application(rollup: TargetRollup) -> bool:
    """Return whether the target is one Flux or Argo CD application within a cluster."""
    return bool(rollup.target.parent_id or rollup.target.cluster)


def is_unknown(rollup: TargetRollup) -> bool:
    """Return whether a target's result is unknown, in whole or in part."""
    return classify_target(rollup) is TargetCategory.UNKNOWN or is_partly_unknown(rollup)


def is_partly_unknown(rollup: TargetRollup) -> bool:
    """Return whether a target has known changes, and may have others."""
    is_changed = classify_target(rollup) is TargetCategory.CHANGED
    return is_changed and Consequence.UNKNOWN in rollup.consequences


def has_render_finding(rollup: TargetRollup) -> bool:
    """Return whether the target's render errors are already reported as a finding."""
    return any(finding.check == Check.RENDER_ERROR for finding in rollup.findings)


def describe_inputs(rollup: TargetRollup) -> str:
    """Name the changed files of a target with an unknown result: `changed: values.yaml`.

    Returns "" if the result is known, or no changed files are recorded.
    """
    if classify_target(rollup) is not TargetCategory.UNKNOWN:
        return ""
    paths = rollup.changed_files
    return f"changed: {join_names(sorted(paths), limit=1)}" if paths else ""


def is_failing(rollup: TargetRollup) -> bool:
    """Return whether a finding blocks the target."""
    return any(verdict.is_finding and verdict.blocks for verdict in rollup.verdicts)


def is_breaking(rollup: TargetRollup) -> bool:
    """Return whether the target's changes break something."""
    return any(finding.severity is Severity.BREAKS for finding in rollup.findings)


def changes_immutable_field(rollup: TargetRollup) -> bool:
    """Return whether the target updates an immutable field, and no finding reports that."""
    return bool(list_unexplained_refusals(rollup))


def list_unexplained_refusals(rollup: TargetRollup) -> list[ResourceChange]:
    """Return the updates of immutable fields that no finding already reports.

    A finding takes precedence, because it's more precise: a Job, for example, may be gone before
    the update is applied.
    """
    explained = {
        finding.object
        for finding in rollup.findings
        if finding.severity is Severity.FAILS or finding.check == Check.IMMUTABLE_FIELD
    }
    return [
        change for change in rollup.resources if change.is_refused and change.title not in explained
    ]
