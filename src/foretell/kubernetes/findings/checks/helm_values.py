"""Checks for Helm values that render without an error, but don't have the intended effect.

The renderer has already compared each release's values with its chart. The results are in
`ChartVersion`, which names values by dotted paths such as `image.tag`.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from foretell.errors import InvalidRequest
from foretell.kubernetes.deployers.chart_versions import ChartVersion, UnreadValue
from foretell.kubernetes.deployers.releases import ReleaseObjects
from foretell.kubernetes.findings.cluster import ClusterObject, ComparedApplication, RawFinding
from foretell.kubernetes.findings.pods import list_containers
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Severity
from foretell.prose import Text, compose, join_facts
from foretell.secrets.masking import MASK
from foretell.text.nested import FieldPath, find_by_pointer, find_strings, get_at
from foretell.text.yaml import load_documents

_INLINE_VALUES = ("/spec/source/helm/values", "/spec/sources/*/helm/values")
_EXPONENT = re.compile(
    r"""
    (?<![\w.+/])            # not the end of a longer word, number or base64 text
    [1-9] (?:\.\d++)?
    e\+ (?:0[6-9] | 1\d)    # from e+06 to e+19
    (?![\w+/])              # nor the start of one
    """,
    re.VERBOSE,
)
"""Matches `2.097152e+06`. Helm's numbers are floats, and get an exponent from a million on."""
_PROMQL_KEY = re.compile(r"\bexpr\b")
_CONFIG_MAP = ("", "ConfigMap")


class _ChartPair(NamedTuple):
    """One chart of a release, before and after the change. `old` is None for a new chart."""

    application: ComparedApplication
    release: ReleaseObjects
    old: ChartVersion | None
    new: ChartVersion

    def report(self, check: Check, message: Text) -> RawFinding:
        return RawFinding(
            Severity.NOTE,
            check,
            subject=None,
            field="",
            message=message,
            application=self.application.name,
        )


def check_chart_upgrades(cluster: Transition) -> Iterator[RawFinding]:
    """Find chart upgrades that drop a value which the release sets, or start to read the cluster.

        installCRDs: true  # the new chart's values.yaml has `crds.enabled` instead

    The value probably has no effect any more, so the release gets the chart's default. And a chart
    that starts to use `lookup` may deploy other objects than the plan shows.
    """
    for pair in _pair_charts(cluster):
        old = pair.old
        new = pair.new
        if old is None:
            continue

        name = compose(t"The chart {new.name} {new.version}")
        known = set(old.known_values)
        lost = [compose(t"`{path}`") for path in new.unknown_values if path in known]
        if lost:
            message = compose(t"{name} no longer has the value {join_facts(lost)}")
            yield pair.report(Check.UNKNOWN_VALUES, message)
        if pair.release.deployer_rules.runs_helm and new.reads_more_than(old):
            message = compose(t"{name} now queries the cluster, so its real objects may differ")
            yield pair.report(Check.ASKS_CLUSTER, message)


def check_unread_values(cluster: Transition) -> Iterator[RawFinding]:
    """Find new Helm values that no template reads.

        replicaCuont: 3  # the templates read `.Values.replicaCount`

    Helm ignores the value, and the workload keeps its number of replicas.
    """
    pairs = list(_pair_charts(cluster))
    read_by_any_chart = set[str]()
    for pair in pairs:
        unread = {value.path for value in pair.new.unread_values}
        read_by_any_chart |= set(pair.new.value_paths) - unread

    for pair in pairs:
        names = []
        preexisting = set(pair.old.value_paths if pair.old else ())
        for value in pair.new.unread_values:
            if value.path in preexisting:
                continue
            # Charts can share a values file. `meant` is a similar path that this chart does read.
            is_for_other_chart = value.path in read_by_any_chart and not value.meant
            if not is_for_other_chart and _is_new_mistake(cluster, pair, value):
                hint = compose(t" (did you mean `{value.meant}`?)") if value.meant else ""
                names.append(compose(t"`{value.path}`{hint}"))
        if names:
            # A release without an old version may only have moved, or failed to render.
            value_noun = compose(t"the new value" if pair.old else t"the value")
            message = compose(
                t"The chart {pair.new.name} doesn't read {value_noun} {join_facts(names)}"
            )
            yield pair.report(Check.UNKNOWN_VALUES, message)


def _is_new_mistake(cluster: Transition, pair: _ChartPair, value: UnreadValue) -> bool:
    """Return whether the chart almost certainly ignores a value that the change adds."""
    is_like_a_typo = bool(value.meant)
    if pair.old is None:
        # A new release can get a shared values file, with values for other charts.
        return is_like_a_typo and not value.may_be_read
    if not value.may_be_read:
        return True  # no template can read it

    # A template uses the whole map around the value, as in `toYaml .Values.resources`. If any
    # object of the release changes, the value may be the cause.
    is_written = any(new.release is pair.release for _, new in cluster.list_written())
    if is_written or pair.release.has_other_changes:
        return False
    has_no_default = value.path in pair.new.unknown_values
    return is_like_a_typo or has_no_default


def check_repeated_keys(cluster: Transition) -> Iterator[RawFinding]:
    """Find keys that are now repeated in a values file, or in YAML that is embedded in an object.

        resources: {requests: {cpu: 1}}
        resources: {limits: {cpu: 2}}  # new

    Helm silently drops the first, so the pods lose the request that it sets.
    """
    advice = compose(t"so only the last one counts")
    for pair in _pair_charts(cluster):
        preexisting = pair.old.repeated_keys if pair.old else ()
        for file, key in pair.new.repeated_keys:
            if (file, key) not in preexisting:
                yield pair.report(
                    Check.REPEATED_KEY, compose(t"{file} has `{key}` twice, {advice}")
                )

    for old, new in cluster.list_written():
        for path in _list_yaml_texts(new):
            old_text = get_at(old.value, path) if old else None
            new_text = get_at(new.value, path)
            if old_text == new_text:
                continue
            keys = _list_repeated_keys(new_text)
            if not keys:
                continue
            for key in sorted(keys - _list_repeated_keys(old_text)):
                message = compose(t"{new}: `{path[-1]}` has `{key}` twice, {advice}")
                yield new.report(Severity.NOTE, Check.REPEATED_KEY, path, message)


def _list_yaml_texts(resource: ClusterObject) -> list[FieldPath]:
    """Return where an object may have values: in an Application, or in a file of a ConfigMap."""
    if resource.identity.group_kind == _CONFIG_MAP:
        paths = find_by_pointer(resource.value, "/data/*")
        return [path for path in paths if str(path[-1]).endswith((".yaml", ".yml"))]
    return [path for pointer in _INLINE_VALUES for path in find_by_pointer(resource.value, pointer)]


def _list_repeated_keys(text: object) -> set[str]:
    if not isinstance(text, str):
        return set()
    try:
        documents = load_documents(text, source="values")
        return {key.path for document in documents for key in document.duplicate_keys}
    except InvalidRequest:
        return set()


def check_large_numbers(cluster: Transition) -> Iterator[RawFinding]:
    """Find whole numbers that a chart prints with an exponent, inside a string.

        maxBytes: 2097152                       # values.yaml
        args: ["--max={{ .Values.maxBytes }}"]  # template

    The container gets `--max=2.097152e+06`, which it probably can't parse as an integer.
    """
    for old, new in cluster.list_written():
        may_come_from_chart = new.release is None or new.release.charts
        if not may_come_from_chart:
            continue

        old_numbers = {number for _, number in _list_exponents(old)} if old else set()
        added = [
            (path, number)
            for path, number in _list_exponents(new)
            if number not in old_numbers and float(number).is_integer()
        ]
        if not added:
            continue

        # Masking the message wouldn't recognize a number that is only a part of a secret.
        masked = ClusterObject(new.identity, cluster.secrets.mask_manifest(new.value))
        visible = set(_list_exponents(masked))
        for path, number in added:
            shown = number if (path, number) in visible else MASK
            message = compose(
                t"{new} has `{shown}`, which few programs read as a whole number. Quote the Helm "
                t"value, or print it with `int64`"
            )
            yield new.report(Severity.NOTE, Check.LARGE_NUMBER, path, message)


def _list_exponents(resource: ClusterObject) -> Iterator[tuple[FieldPath, str]]:
    """Yield each number with an exponent in the fields that applications read as text."""
    paths: list[FieldPath] = [("metadata", "annotations")]
    if resource.identity.group_kind == _CONFIG_MAP:
        paths += find_by_pointer(resource.value, "/data/*")
    for container_path, _ in list_containers(resource.pod):
        paths += ((*resource.pod_path, *container_path, key) for key in ("command", "args", "env"))

    for path in paths:
        for text in find_strings(get_at(resource.value, path)):
            if "e+" in text and not _PROMQL_KEY.search(text):  # exponents are valid in PromQL
                yield from ((path, number) for number in _EXPONENT.findall(text))


def _pair_charts(cluster: Transition) -> Iterator[_ChartPair]:
    """Pair each proposed chart with the release's current chart of that name, changed or not."""
    for application in cluster.input.applications:
        old_charts = {release.deployer: release.charts for release in application.old_releases}
        for release in application.new_releases:
            # If a release renders the same chart twice, the two are paired in order.
            unpaired = list(old_charts.get(release.deployer, ()))
            for new in release.charts:
                old = next((chart for chart in unpaired if chart.name == new.name), None)
                unpaired = [chart for chart in unpaired if chart is not old]
                yield _ChartPair(application, release, old, new)
