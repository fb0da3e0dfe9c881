"""Find the new versions of Helm charts and OCI artifacts in changed fields."""

import re
from collections.abc import Iterable, Iterator, Mapping

from foretell.model.result import Action, ResourceChange
from foretell.text.diff.fields import FieldChange

_DECLARED_VERSIONS = {
    "HelmRelease": re.compile(r"spec\.chart\.spec\.version"),
    "HelmChart": re.compile(r"spec\.version"),
    "Application": re.compile(r"spec\.(?:source|sources\[[^]]*\])\.targetRevision"),
}
"""The fields that select a chart's version, by kind. They exist even if it can't be rendered."""
_ARTIFACT_VERSIONS = {"OCIRepository": re.compile(r"spec\.ref\.(?:tag|semver)")}
"""An artifact may hold a chart or manifests, and the changed fields don't tell which."""
_VERSION = re.compile(r"[~^>=< ]*v?\d+\.[\dx*][\w.+*,~^<>=| -]{0,60}")
"""A version or a range, as opposed to a branch or a commit."""
_DEPENDENCY_VERSION = re.compile(r"(?:dependencies|helmCharts)\[([^]]+)\]\.version")


def list_new_charts(change: ResourceChange) -> Iterator[str]:
    """Describe each chart version that an update replaces, such as `redis 19.6.4 → 20.0.1`."""
    return _list_new_versions(change, _DECLARED_VERSIONS)


def list_new_artifacts(change: ResourceChange) -> Iterator[str]:
    """Like `list_new_charts`, for the OCI artifacts of Flux."""
    return _list_new_versions(change, _ARTIFACT_VERSIONS)


def list_declared_versions(change: ResourceChange) -> Iterator[FieldChange]:
    """Yield the fields in which a deployer selects another version of a chart or an artifact."""
    return _list_version_fields(change, _DECLARED_VERSIONS | _ARTIFACT_VERSIONS)


def _list_new_versions(
    change: ResourceChange, paths: Mapping[str, re.Pattern[str]]
) -> Iterator[str]:
    fields = _list_version_fields(change, paths)
    return (f"{change.name} {field.old} → {field.new}" for field in fields)


def _list_version_fields(
    change: ResourceChange, paths: Mapping[str, re.Pattern[str]]
) -> Iterator[FieldChange]:
    if change.action is Action.MODIFY and (path := paths.get(change.kind)):
        for field in change.fields:
            if path.fullmatch(field.path) and _changes_version(field):
                yield field


def list_new_dependencies(fields: Iterable[FieldChange]) -> Iterator[str]:
    """Like `list_new_charts`, for the fields of a Chart.yaml or a kustomization."""
    for field in fields:
        if (match := _DEPENDENCY_VERSION.fullmatch(field.path)) and _changes_version(field):
            yield f"{match[1]} {field.old} → {field.new}"


def _changes_version(field: FieldChange) -> bool:
    return all(_VERSION.fullmatch(str(version)) for version in (field.old, field.new))
