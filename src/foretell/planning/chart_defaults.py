"""Leave out the defaults of a chart if they are evidently not deployed.

Unless a chart has a values file for production, discovery also plans its defaults, because
production often uses them. But many charts only work with one of their values files:

    charts/web/
    ├── values.yaml         lacks the required `host`: fails at the base, and is left out
    ├── values-eu.yaml      renders
    └── values-us.yaml      renders

Only a render can tell these layouts apart, so this runs after the first round.
"""

from collections.abc import Mapping, Sequence, Set

from foretell.model.diagnostic import is_unknown
from foretell.model.plan import TargetId
from foretell.model.result import Status
from foretell.model.rollup import TargetRollup
from foretell.reasons import Reason


def find_unused_defaults(
    targets: Sequence[TargetRollup], guessed_defaults: Mapping[str, Set[str]]
) -> set[TargetId]:
    """Return the targets that render a chart's defaults, and would only add an error or Unknown.

    Args:
        guessed_defaults: As in `RevisionInventories`.
    """
    unused = set()
    for identifier, sibling_identifiers in guessed_defaults.items():
        siblings = _select_with_applications(targets, sibling_identifiers)
        if not any(_renders(sibling) for sibling in siblings if not sibling.target.parent_id):
            continue

        is_shown_elsewhere = any(sibling.has_changes for sibling in siblings)
        for rollup in _select_with_applications(targets, {identifier}):
            if _cannot_render_without_values(rollup) or (
                is_shown_elsewhere and _only_lacks_values(rollup)
            ):
                unused.add(rollup.target.id)

    return unused | {rollup.target.id for rollup in targets if rollup.target.parent_id in unused}


def _select_with_applications(
    targets: Sequence[TargetRollup], identifiers: Set[str]
) -> list[TargetRollup]:
    """Return the targets with these resource identifiers, and the applications that they deploy."""
    ids = {item.target.id for item in targets if item.target.resource_identifier in identifiers}
    return [item for item in targets if item.target.id in ids or item.target.parent_id in ids]


def _renders(rollup: TargetRollup) -> bool:
    errors = (Reason.OLD_ERROR, Reason.NEW_ERROR)
    has_error = any(
        diagnostic.reason in errors and not diagnostic.subject for diagnostic in rollup.diagnostics
    )
    return rollup.status is Status.COMPLETED and not has_error


def _cannot_render_without_values(rollup: TargetRollup) -> bool:
    """Return whether the defaults fail at the base, or give no definite result.

    The latter counts for a new chart, and for one that already needs placeholders at the base.
    """
    if rollup.has_crashed:
        return False

    reasons = {diagnostic.reason for diagnostic in rollup.diagnostics}
    if Reason.OLD_ERROR in reasons or Reason.REPAIRED in reasons:
        return True

    # A render with placeholders is still worth showing if it has a definite diff.
    needs_placeholders = any(
        diagnostic.reason is Reason.PLACEHOLDER and diagnostic.is_preexisting
        for diagnostic in rollup.diagnostics
    )
    is_new = rollup.target.change == "new"
    return (is_new or needs_placeholders) and is_unknown(rollup.diagnostics)


def _only_lacks_values(rollup: TargetRollup) -> bool:
    """Return whether a changed template is turned off in the defaults."""
    reasons = {diagnostic.reason for diagnostic in rollup.diagnostics if is_unknown([diagnostic])}
    return not rollup.resources and reasons == {Reason.UNSEEN_CHANGE}
