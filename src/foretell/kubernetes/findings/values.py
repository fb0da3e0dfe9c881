"""Checks for the values of Helm releases."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from foretell.errors import InvalidRequest
from foretell.kubernetes.diff.releases import ChartVersion, ReleaseObjects, UnreadValue
from foretell.kubernetes.findings.cluster import (
    ClusterObject,
    ComparedApplication,
    RawFinding,
    Transition,
)
from foretell.kubernetes.findings.pods import list_containers
from foretell.model.finding import Check, Severity
from foretell.text.nested import FieldPath, find_by_pointer, find_strings, get_at
from foretell.text.wording import join_names
from foretell.text.yaml import load_documents

_INLINE_VALUES = ("/spec/source/helm/values", "/spec/sources/*/helm/values")
_EXPONENT = re.compile(r"(?<![\w.+/])[1-9](?:\.\d++)?e\+(?:0[6-9]|1\d)(?![\w+/])")
"""How Go prints a whole number from a million on, if it's a float. All of Helm's numbers are."""


class _Upgrade(NamedTuple):
    """A release's proposed chart. `old` is None for a new one."""

    application: ComparedApplication
    release: ReleaseObjects
    old: ChartVersion | None
    new: ChartVersion

    def report(self, check: Check, message: str) -> RawFinding:
        return RawFinding(
            Severity.NOTE, check, None, "", message, application=self.application.name
        )


def check_new_charts(cluster: Transition) -> Iterator[RawFinding]:
    """Find Helm values that lose their default, and charts that start to read the cluster."""
    for upgrade in _list_upgrades(cluster):
        _, release, old, new = upgrade
        name = f"The chart {new.name} {new.version}"
        if lost := [f"`{path}`" for path in new.unknown_values if old and path in old.known_values]:
            message = f"{name} no longer has the value {join_names(lost)}"
            yield upgrade.report(Check.UNKNOWN_VALUES, message)
        if old and release.deployer_rules.runs_helm and new.reads_more_than(old):
            message = f"{name} starts to ask the cluster what to render"
            yield upgrade.report(Check.ASKS_CLUSTER, message)


def check_unread_values(cluster: Transition) -> Iterator[RawFinding]:
    """Find new Helm values that no template reads."""
    upgrades = list(_list_upgrades(cluster))
    # Charts can share a values file.
    read = {
        path
        for *_, chart in upgrades
        for path in set(chart.value_paths) - {value.path for value in chart.unread_values}
    }
    for upgrade in upgrades:
        names = [
            f"`{value.path}`" + (f" (did you mean `{value.meant}`?)" if value.meant else "")
            for value in upgrade.new.unread_values
            if (value.meant or value.path not in read) and _is_new_mistake(cluster, upgrade, value)
        ]
        if names:
            message = f"The chart {upgrade.new.name} doesn't read the new value {join_names(names)}"
            yield upgrade.report(Check.UNKNOWN_VALUES, message)


def _is_new_mistake(cluster: Transition, upgrade: _Upgrade, value: UnreadValue) -> bool:
    """Return whether the change adds this value, and the chart almost certainly ignores it."""
    _, release, old, new = upgrade
    is_like_a_typo = bool(value.meant)
    if old is None:
        # A new release can get a shared values file, with values for other charts.
        return is_like_a_typo and not value.may_be_read
    if value.path in old.value_paths:
        return False
    if not value.may_be_read:
        return True
    # A template uses the whole map around the value, so only the render can tell.
    changes_objects = any(item.release is release for _, item in cluster.list_written())
    return not changes_objects and (is_like_a_typo or value.path in new.unknown_values)


def check_repeated_keys(cluster: Transition) -> Iterator[RawFinding]:
    """Find keys that a values file now has twice. Helm silently drops the first."""
    advice = "so only the last one counts"
    for upgrade in _list_upgrades(cluster):
        for file, key in upgrade.new.repeated_keys:
            if not (upgrade.old and (file, key) in upgrade.old.repeated_keys):
                yield upgrade.report(Check.REPEATED_KEY, f"{file} has `{key}` twice, {advice}")
    for old, item in cluster.list_written():
        for path in _list_yaml_texts(item):
            before = get_at(old.value, path) if old else None
            after = get_at(item.value, path)
            keys = _list_repeated_keys(after) if before != after else set()
            if not keys:
                continue
            for key in sorted(keys - _list_repeated_keys(before)):
                message = f"{item}: `{path[-1]}` has `{key}` twice, {advice}"
                yield item.report(Severity.NOTE, Check.REPEATED_KEY, path, message)


def _list_yaml_texts(item: ClusterObject) -> list[FieldPath]:
    """Return where an object may have values: in an Application, or in a file of a ConfigMap."""
    if item.identity.group_kind == ("", "ConfigMap"):
        paths = find_by_pointer(item.value, "/data/*")
        return [path for path in paths if str(path[-1]).endswith((".yaml", ".yml"))]
    return [path for pointer in _INLINE_VALUES for path in find_by_pointer(item.value, pointer)]


def _list_repeated_keys(text: object) -> set[str]:
    with suppress(InvalidRequest):
        documents = load_documents(text, source="values") if isinstance(text, str) else []
        return {key.path for document in documents for key in document.duplicate_keys}
    return set()


def check_large_numbers(cluster: Transition) -> Iterator[RawFinding]:
    """Find numbers that a chart prints with an exponent, where a program reads them as text."""
    for old, item in cluster.list_written():
        if item.release and not item.release.charts:
            continue
        known = {number for _, number in _list_exponents(old)} if old else set()
        for path, number in _list_exponents(item):
            if number not in known and float(number).is_integer():
                message = (
                    f"{item} has `{number}`, which few programs read as a whole number. "
                    "Quote the Helm value, or print it with `int64`"
                )
                yield item.report(Severity.NOTE, Check.LARGE_NUMBER, path, message)


def _list_exponents(item: ClusterObject) -> Iterator[tuple[FieldPath, str]]:
    paths: list[FieldPath] = [("metadata", "annotations")]
    if item.identity.group_kind == ("", "ConfigMap"):
        paths += find_by_pointer(item.value, "/data/*")
    for container, _ in list_containers(item.pod):
        paths += ((*item.pod_path, *container, key) for key in ("command", "args", "env"))
    for path in paths:
        for text in find_strings(get_at(item.value, path)):
            if "e+" in text and not re.search(r"\bexpr\b", text):  # PromQL has such numbers
                yield from ((path, number) for number in _EXPONENT.findall(text))


def _list_upgrades(cluster: Transition) -> Iterator[_Upgrade]:
    for application in cluster.input.applications:
        current = {release.deployer: release.charts for release in application.current_releases}
        for release in application.releases:
            charts = list(current.get(release.deployer, ()))
            for chart in release.charts:
                old = next((other for other in charts if other.name == chart.name), None)
                charts = [other for other in charts if other is not old]
                yield _Upgrade(application, release, old, chart)
