"""Find the new versions of charts and images, and the fields that only follow them."""

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from foretell.model.commit import ChangedFile
from foretell.model.impact import changes_image, is_metadata, list_image_changes, split_image
from foretell.model.result import ResourceChange
from foretell.model.rollup import TargetRollup
from foretell.model.versions import NewVersions, is_checksum
from foretell.report.changes.charts import list_declared_versions
from foretell.text.diff.fields import FieldChange

DEPLOYER_KINDS = ("HelmRelease", "Application", "Kustomization", "OCIRepository", "HelmChart")
"""Objects whose change mostly shows in the objects that they deploy."""
_CHART_LABEL = re.compile(r'labels(?:\.chart|\["helm\.sh/chart"\])\Z')
_RENDERED_SETTING = re.compile(
    r"spec\.(?:values|patches|images|components|postBuild|postRenderers|path"
    r"|(?:source|sources\[[^\]]{0,200}+\])\.(?:helm|kustomize|path))"
)
"""Matches the fields of a deployer whose effect shows in the objects that it renders."""
_MAJOR_VERSION = re.compile(r"v?(\d{1,3})(?:[.-]|\Z)")
_NAME_AND_VERSION = re.compile(r"(.{1,200}?)-(v?\d++\.\d++\.\d++.*+)")


class Update(NamedTuple):
    """A new version of a chart or an image. For another image, `old` and `new` are whole names."""

    name: str
    old: str
    new: str

    @property
    def is_major(self) -> bool:
        """Whether it's another image, or the first number of the version changes."""
        old, new = (_MAJOR_VERSION.match(version) for version in (self.old, self.new))
        return not self.name or bool(old and new and old[1] != new[1])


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
    """Yield the charts that a deployer declares, or that the labels of an object name."""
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


def find_new_versions(changes: Iterable[ResourceChange]) -> NewVersions:
    """Return the new versions in these changes, with those that their deployers declare."""
    changes = list(changes)
    declared = (field for change in changes for field in list_declared_versions(change))
    return NewVersions(changes, ((str(field.old), str(field.new)) for field in declared))


def list_other_fields(change: ResourceChange, versions: NewVersions) -> list[FieldChange]:
    """Return the fields that a sentence about the new charts and images leaves unsaid."""
    declared, images = list(list_declared_versions(change)), list(list_image_changes(change))
    return [
        field
        for field in change.fields
        if field not in declared and not (changes_image(field) and images)
        if not versions.explain(change, field)
    ]


def changes_only_versions(change: ResourceChange, versions: NewVersions) -> bool:
    """Return whether an update has nothing but versions, and the checksums that follow."""
    if not change.is_object_update or change.immutable_fields:
        return False
    has_version = not all(map(is_checksum, change.fields))
    return has_version and all(versions.explain(change, x) for x in change.fields)


def _name_repository(image: str) -> tuple[str, str]:
    return image.rpartition("/")[0], split_image(image)[0]


def changes_own_settings(deployer: ResourceChange) -> bool:
    """Return whether a deployer changes something that its objects can't show, such as `prune`."""
    fields = list_other_fields(deployer, find_new_versions([deployer]))
    return not all(_RENDERED_SETTING.match(x.path) or is_metadata(x.path) for x in fields)
