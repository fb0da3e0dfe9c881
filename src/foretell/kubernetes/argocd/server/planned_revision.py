"""Leave the expected change of `targetRevision` out of an Application's changes."""

import re
from dataclasses import replace

from foretell.model.change import Action
from foretell.model.change_summary import assess_change
from foretell.model.context import Version
from foretell.model.result import KindResult
from foretell.model.revision import COMMIT_KEYS
from foretell.text.diff.fields import FieldChange

_TARGET_REVISION = re.compile(r"spec\.(?:source|sources\[[^\]]*\])\.targetRevision")


def discount_planned_revision(result: KindResult, version: Version) -> KindResult:
    """Don't count it as a change that `targetRevision` moves to the planned version.

    If the template sets `targetRevision` from the version, a plan of `v1.5.0` has the change
    `v1.4.0 -> v1.5.0` for every Application, even if its manifests stay the same. Other changed
    fields still count. The diff text and both documents are kept, for readers and policy rules.
    """
    if len(result.resources) != 1 or not result.has_changes:
        return result
    (change,) = result.resources
    if change.action is not Action.MODIFY or change.is_suppressed:
        return result

    other_fields = tuple(
        field for field in change.fields if not _is_planned_revision(field, version)
    )
    if other_fields == change.fields:
        return result
    if other_fields:
        return replace(result, resources=(assess_change(replace(change, fields=other_fields)),))

    # Only the revision changed. Also clear the unmasked changes, which policy rules read.
    unmasked = replace(result.unmasked, changes=()) if result.unmasked else None
    return replace(
        result, has_changes=False, resources=(), additions=0, deletions=0, unmasked=unmasked
    )


def _is_planned_revision(field: FieldChange, version: Version) -> bool:
    commits = [version.metadata[key] for key in COMMIT_KEYS if key in version.metadata]
    revisions = [version.tag, f"v{version.tag}", f"refs/tags/{version.tag}", *commits]
    return bool(_TARGET_REVISION.fullmatch(field.path)) and field.new in revisions
