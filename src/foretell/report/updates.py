"""Find the new versions of charts and images, and the fields that only follow them."""

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from foretell.model.commit import ChangedFile
from foretell.model.impact import changes_image, is_metadata, list_image_changes, split_image
from foretell.model.result import ResourceChange
from foretell.model.rollup import TargetRollup
from foretell.report.charts import list_declared_versions
from foretell.text.diff.fields import FieldAction, FieldChange

OWNER_KINDS = ("HelmRelease", "Application", "Kustomization", "OCIRepository", "HelmChart")
"""Objects whose change mostly shows in the objects that they deploy."""
_CHART_LABEL = re.compile(r'labels(?:\.chart|\["helm\.sh/chart"\])\Z')
_VERSION_LABEL = re.compile(
    r'labels(?:\.chart|\["(?:helm\.sh/chart|app\.kubernetes\.io/version)"\])\Z'
)
_CHECKSUM = re.compile(r'annotations\["checksum/[\w.-]++"\]\Z')
_VERSION_FIELD = re.compile(r"(?i)(?:tag|version|digest|revision|image)\"?\]?\Z")
_RENDERED_SETTING = re.compile(
    r"spec\.(?:values|patches|images|components|postBuild|postRenderers|path"
    r"|(?:source|sources\[[^\]]{0,200}+\])\.(?:helm|kustomize|path))"
)
"""Matches the fields of an owner whose effect shows in the objects that it renders."""
_NAME_AND_VERSION = re.compile(r"(.{1,200}?)-(v?\d++\.\d++\.\d++.*+)")
_MIN_DISTINCT_LENGTH = 5
"""A shorter version, such as `2`, could be any other value too."""


class Update(NamedTuple):
    """A new version of a chart or an image. For another image, `old` and `new` are whole names."""

    name: str
    old: str
    new: str


def list_image_updates(change: ResourceChange) -> Iterator[Update]:
    """Yield the images that an update replaces."""
    for before, after in list_image_changes(change):
        (_, old), (new_name, new) = split_image(before), split_image(after)
        if _name_repository(before) != _name_repository(after):
            yield Update("", before, after)
        elif old != new:
            yield Update(new_name, old, new)
        else:
            digests = (text.partition("@")[2].removeprefix("sha256:") for text in (before, after))
            yield Update(new_name, *(digest or new for digest in digests))


def list_chart_updates(change: ResourceChange) -> Iterator[Update]:
    """Yield the charts that an owner declares, or that the labels of an object name."""
    for field in list_declared_versions(change):
        yield Update(change.name, str(field.old), str(field.new))
    for field in change.fields:
        if field.path.startswith("metadata.") and _CHART_LABEL.search(field.path):
            old, new = (_NAME_AND_VERSION.fullmatch(str(text)) for text in (field.old, field.new))
            if old and new and old[1] == new[1]:
                yield Update(new[1], old[2], new[2])


def list_dependency_updates(rollup: TargetRollup, files: Iterable[ChangedFile]) -> Iterator[Update]:
    """Yield the charts that a changed Chart.yaml or kustomization of the target depends on."""
    for file in files:
        if rollup.target.id in file.targets:
            for text in file.charts:
                before, _, new = text.partition(" → ")
                name, _, old = before.partition(" ")
                yield Update(name, old, new)


class VersionFilter:
    """Tells which changed fields only follow the new versions in these changes."""

    def __init__(self, changes: Iterable[ResourceChange]) -> None:
        self._images: set[tuple[str, str]] = set()
        self._versions: set[tuple[str, str]] = set()
        for change in changes:
            updates = list(list_chart_updates(change))
            if change.kind not in OWNER_KINDS:  # an owner's values can't vouch for themselves
                self._images.update(list_image_changes(change))
                updates += list_image_updates(change)
            self._versions.update((update.old, update.new) for update in updates)

    def list_other_fields(self, change: ResourceChange) -> list[FieldChange]:
        """Return the fields of a change that are neither a version nor a copy of one."""
        declared = list(list_declared_versions(change))
        # Elsewhere, such as in a ConfigMap, a text that looks like the version may be anything.
        may_have_copies = change.kind in OWNER_KINDS or any(list_image_changes(change))
        others = []
        for field in change.fields:
            if field in declared or _is_version(change, field):
                continue
            if not ((may_have_copies or is_metadata(field.path)) and self._is_copy(field)):
                others.append(field)
        return others

    def changes_only_versions(self, change: ResourceChange) -> bool:
        """Return whether an update has nothing but versions, and the checksums that follow."""
        if not (change.is_object_update and change.fields) or change.immutable_fields:
            return False
        others = self.list_other_fields(change)
        return len(others) < len(change.fields) and all(map(is_checksum, others))

    def _is_copy(self, field: FieldChange) -> bool:
        """Return whether a field only swaps the old version of a chart or image for its new one."""
        if not _may_be_version(field):
            return False
        old, new = str(field.old), str(field.new)
        if _VERSION_FIELD.search(field.path):
            has_tag = (_has_part(x, old) and _has_part(y, new) for x, y in self._images)
            if (old, new) in self._versions or any(has_tag):
                return True
        return any(
            old.replace(before, after) == new
            for before, after in (*self._versions, *self._images)
            if len(before) >= _MIN_DISTINCT_LENGTH and any(map(str.isdigit, before))
        )


def _may_be_version(field: FieldChange) -> bool:
    return field.action is FieldAction.MODIFY and "selector" not in field.path.lower()


def _is_version(change: ResourceChange, field: FieldChange) -> bool:
    """Return whether a field is an image or a version label. An owner's image must be the same."""
    if not _may_be_version(field):
        return False
    if changes_image(field) and change.kind in OWNER_KINDS:
        return _name_repository(str(field.old)) == _name_repository(str(field.new))
    return changes_image(field) or bool(_VERSION_LABEL.search(field.path))


def _name_repository(image: str) -> tuple[str, str]:
    return image.rpartition("/")[0], split_image(image)[0]


def _has_part(image: str, text: str) -> bool:
    """Return whether a text is the whole tag of an image, its digest, or both."""
    tagged, _, digest = image.partition("@")
    tag = tagged.rpartition(":")[2]
    return text in (tag, digest, digest.removeprefix("sha256:"), f"{tag}@{digest}")


def changes_own_settings(owner: ResourceChange) -> bool:
    """Return whether an owner changes something that its objects can't show, such as `prune`."""
    fields = VersionFilter([owner]).list_other_fields(owner)
    return not all(_RENDERED_SETTING.match(x.path) or is_metadata(x.path) for x in fields)


def is_checksum(field: FieldChange) -> bool:
    """Return whether a field is an annotation that only restarts pods for another change."""
    return bool(_CHECKSUM.search(field.path))
