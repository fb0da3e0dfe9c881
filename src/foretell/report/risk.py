"""Sum up the report of a commit in one word, by which a workflow may merge it.

People merge `none` and `routine` unseen, and the author of the change may be hostile. So this
module lists what is harmless, and everything else needs review. It evaluates the objects. The
agents evaluate the templates and values behind them: see `Evidence.is_fully_shown`.
"""

import re
from collections.abc import Sequence

from foretell.model.commit import ChangedFile, CommitReport, Coverage, Risk
from foretell.model.diagnostic import is_unknown
from foretell.model.finding import Check, Finding, is_preexisting_limit
from foretell.model.impact import changes_image
from foretell.model.result import Action, Effect, Impact, RemoteChange, ResourceChange
from foretell.model.rollup import TargetRollup, select_affected
from foretell.model.verdict import VerdictStatus
from foretell.model.versions import NewVersions, is_version
from foretell.secrets.masking import MASK, MASKED_VALUE_PATTERN
from foretell.text.diff.fields import FieldChange
from foretell.text.versions import is_image_update, is_minor_update

_HIDDEN = re.compile(r"(?:^|/)\.(?!helmignore\Z)")
"""Hidden files and directories configure CI systems and other tools."""
_DOCUMENTATION = re.compile(r"(?:\.(?:md|rst|adoc|png|jpe?g|gif|drawio)|(?:^|/)LICENSE)\Z")
_DEPLOYMENT_INPUT = re.compile(
    r"(?:\.(?:ya?ml|json|lock|tgz|tpl|gotmpl|jsonnet|libsonnet|env|helmignore)|/NOTES\.txt)\Z"
)
"""A chart reads all files in its directory, but a script there may also run elsewhere."""


def assess_risk(report: CommitReport) -> Risk:
    """Return the worst risk that fits."""
    if report.choose_exit_code(allow_empty=True):
        return Risk.BLOCKED
    targets = select_affected(report.targets)
    risks = {*map(_assess_file, report.files), *map(_assess_target, targets)}
    if not report.is_whole:
        risks.add(Risk.UNKNOWN)
    if not report.lists_files:  # the commit may also change a workflow or source code
        risks.add(Risk.REVIEW)
    if report.inventory_changes or not _change_only_versions(targets):
        risks.add(Risk.REVIEW)
    return next((risk for risk in Risk if risk in risks), Risk.NONE)


def _assess_file(file: ChangedFile) -> Risk:
    if file.coverage in (Coverage.NOT_COVERED, Coverage.OTHER_DEPLOYMENT):
        return Risk.UNKNOWN
    is_input = file.is_only_input and _DEPLOYMENT_INPUT.search(file.path)
    is_harmless = is_input or _DOCUMENTATION.search(file.path)
    return Risk.NONE if is_harmless and not _HIDDEN.search(file.path) else Risk.REVIEW


def _assess_target(rollup: TargetRollup) -> Risk:
    """Return a target's risk, provided that its changed fields are only versions."""
    invocations = [
        agent.invocation for agent in rollup.agents if agent.invocation.evidence.is_affected
    ]
    states = [agent.has_changes for agent in rollup.agents]
    states += [rollup.has_changes, *(result.has_changes for result in rollup.results)]
    if None in states or is_unknown(rollup.diagnostics):
        return Risk.UNKNOWN
    if (
        rollup.target.change
        or rollup.assumptions
        or not all(invocation.evidence.is_fully_shown for invocation in invocations)
        or not all(map(_is_plain_fetch, _list_remotes(rollup)))
        or any(verdict.status is not VerdictStatus.PASSED for verdict in rollup.verdicts)
        or not all(map(_is_routine, rollup.findings))
        or any(change.is_suppressed or _may_appear(change) for change in rollup.resources)
        or any(result.suppressed for result in rollup.results)
    ):
        return Risk.REVIEW
    changes = _list_changes(rollup)
    if not (changes or rollup.has_changes):
        return Risk.NONE
    return Risk.ROUTINE if changes and all(map(_is_plain_update, changes)) else Risk.REVIEW


def _is_routine(finding: Finding) -> bool:
    # An object that can't be checked, such as one without a CRD, stays valid with another version.
    return finding.check in (Check.RESTART, Check.DOWNTIME) or is_preexisting_limit(finding)


def _list_changes(rollup: TargetRollup) -> list[ResourceChange]:
    """Return the changed objects. What a deployer doesn't apply now, it may apply later."""
    return [change for change in rollup.resources if change.action is not Action.NO_OP]


def _list_remotes(rollup: TargetRollup) -> list[RemoteChange]:
    return [change for agent in rollup.agents for change in agent.invocation.evidence.remotes]


def _is_plain_fetch(change: RemoteChange) -> bool:
    if change.before is None or change.can_move:
        return False
    return is_minor_update(change.before, change.after)


def _may_appear(change: ResourceChange) -> bool:
    """Return whether it's an object that only some renders of a random template have."""
    return change.action is Action.NO_OP and bool(change.diff) and not change.fields


def _is_plain_update(change: ResourceChange) -> bool:
    is_recreated = change.effect is Effect.RECREATED or bool(change.immutable_fields)
    return (
        change.action is Action.MODIFY
        and bool(change.fields)
        and change.impact is not Impact.ACCESS
        and (bool(change.hook_phases) or not is_recreated)
    )


def _change_only_versions(targets: Sequence[TargetRollup]) -> bool:
    """Return whether each changed field is a minor update, or a listed copy of one.

    The targets count together, because an application's version is often set in its parent.
    """
    changes = [change for rollup in targets for change in _list_changes(rollup)]
    remotes = (remote for rollup in targets for remote in _list_remotes(rollup))
    fetched = [(item.before, item.after) for item in remotes if item.before is not None]
    versions = NewVersions(changes, fetched)
    for change in changes:
        for field in change.fields:
            if not versions.explain(change, field) or _is_masked(field):
                return False
            is_minor = is_image_update if changes_image(field) else is_minor_update
            if is_version(change, field) and not is_minor(field.old, field.new):
                return False
    return True


def _is_masked(field: FieldChange) -> bool:
    text = f"{field.old} {field.new}"
    return MASK in text or bool(MASKED_VALUE_PATTERN.search(text))
