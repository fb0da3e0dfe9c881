"""Find the new versions of Helm charts and OCI artifacts in changed fields."""

import re
from collections.abc import Iterator, Mapping

from foretell.model.change import Action, ResourceChange
from foretell.model.versions import changes_chart_version
from foretell.text.diff.fields import FieldChange

_DECLARED_VERSIONS = {
    "HelmRelease": re.compile(r"spec\.chart\.spec\.version"),
    "HelmChart": re.compile(r"spec\.version"),
    "Application": re.compile(r"spec\.(?:source|sources\[[^]]*\])\.targetRevision"),
}
"""The fields that select a chart's version, by kind. Reading them needs no rendered chart."""
_ARTIFACT_VERSIONS = {"OCIRepository": re.compile(r"spec\.ref\.(?:tag|semver)")}
"""Separate from charts, because an OCI artifact may also hold plain manifests."""


def list_new_charts(change: ResourceChange) -> Iterator[str]:
    """Describe each new chart version that an object selects, such as `redis 19.6.4 → 20.0.1`."""
    return _list_new_versions(change, _DECLARED_VERSIONS)


def list_new_artifacts(change: ResourceChange) -> Iterator[str]:
    """Like `list_new_charts`, for the OCI artifacts of Flux."""
    return _list_new_versions(change, _ARTIFACT_VERSIONS)


def list_declared_versions(change: ResourceChange) -> Iterator[FieldChange]:
    """Yield the changed fields of a Flux or Argo CD object that set a chart or artifact version."""
    return _list_version_fields(change, _DECLARED_VERSIONS | _ARTIFACT_VERSIONS)


def _list_new_versions(
    change: ResourceChange, patterns_by_kind: Mapping[str, re.Pattern[str]]
) -> Iterator[str]:
    fields = _list_version_fields(change, patterns_by_kind)
    return (f"{change.name} {field.old} → {field.new}" for field in fields)


def _list_version_fields(
    change: ResourceChange, patterns_by_kind: Mapping[str, re.Pattern[str]]
) -> Iterator[FieldChange]:
    path_pattern = patterns_by_kind.get(change.kind)
    if change.action is not Action.MODIFY or path_pattern is None:
        return

    for field in change.fields:
        if path_pattern.fullmatch(field.path) and changes_chart_version(field):
            yield field
