"""Summarize a chart and its values, for the checks that compare two revisions."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from foretell.frozen import Frozen
from foretell.kubernetes.deployers.chart_versions import ChartVersion, ClusterRead, UnreadValue
from foretell.kubernetes.helm.fingerprint import fingerprint_values
from foretell.kubernetes.helm.integers import format_key
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.helm.templates.cluster_queries import find_value_queries
from foretell.kubernetes.helm.templates.features import TemplateFeature
from foretell.kubernetes.helm.templates.value_reads import (
    HELM_KEYS,
    ValuePath,
    ValueReads,
    list_value_references,
)
from foretell.text.nested import FieldPath, find_strings, format_path

_MIN_TYPO_LENGTH = 5
"""A key of this length may differ from its suggestion by one edit, a shorter one only in case."""


class _CheckedValues(Frozen):
    """The formatted `paths` of all values that were checked, and the `unread` ones among them."""

    paths: tuple[str, ...]
    unread: tuple[UnreadValue, ...]


def describe_chart(inputs: HelmInputs) -> ChartVersion:
    """Return the chart's digests, what it reads from the cluster, and which values it ignores."""
    info = inputs.chart.info
    has_default = dict(_match_defaults(inputs.values, info.values, ()))
    for name, defaults in info.direct_dependency_defaults.items():
        has_default.update(_match_defaults(inputs.computed_values.get(name), defaults, (name,)))

    # The templates read these from the cluster, and the configuration doesn't supply them.
    cluster_reads: dict[ClusterRead, bool] = {
        "lookup": info.uses_lookup,
        "APIs": info.uses_capabilities and not inputs.api_versions,
        "version": TemplateFeature.KUBE_VERSION in info.features and not inputs.kube_version,
    }

    # Users often set values directly in the values.yaml of a chart in git, so check it too.
    user_values = inputs.values
    repeated_keys = inputs.repeated_keys
    if inputs.chart.root is not None and inputs.chart.path.suffix != ".tgz":
        user_values = inputs.computed_values
        file = f"values.yaml of the chart {info.name}"
        repeated_keys = tuple((file, key) for key in info.repeated_keys) + repeated_keys
    checked = _check_values(user_values, info.value_reads)

    return ChartVersion(
        name=info.name,
        version=info.version,
        dependencies=tuple((one.name, one.version) for one in info.dependencies),
        content_digest=info.content_digest,
        known_values=tuple(path for path in has_default if has_default[path]),
        unknown_values=tuple(path for path in has_default if not has_default[path]),
        templates_digest=info.fingerprint.templates_digest,
        reads_files=info.fingerprint.reads_files,
        cluster_reads=tuple(name for name, is_used in cluster_reads.items() if is_used),
        asked_apis=inputs.list_asked_apis(),
        value_paths=checked.paths,
        unread_values=checked.unread,
        repeated_keys=repeated_keys,
        cluster_queries=info.fingerprint.cluster_queries,
        value_queries=find_value_queries(inputs.values),
        values=fingerprint_values([inputs.values, dict.fromkeys(map(format_key, inputs.integers))]),
        defaults=info.defaults_fingerprint,
        defaults_digest=info.defaults_digest,
        reads_app_version=bool(inputs.list_read_app_versions()),
        tells_install_from_upgrade=inputs.tells_install_from_upgrade(),
    )


def _match_defaults(
    values: object, defaults: object, path: FieldPath
) -> Iterator[tuple[str, bool]]:
    """Yield the path of each value, and whether the chart has a default for it."""
    if not (isinstance(values, dict) and isinstance(defaults, dict)):
        return
    if path and not defaults:
        return  # an empty default such as `podLabels: {}` accepts any key

    for key, value in values.items():
        child = (*path, str(key))
        yield format_path(child), key in defaults
        yield from _match_defaults(value, defaults.get(key), child)


def _check_values(values: Mapping[str, Any], reads: ValueReads) -> _CheckedValues:
    """Find the values that a release sets but no template reads, and suggest the intended path.

    Helm silently ignores `replica: 2` if the chart reads `.Values.replicas`.
    """
    string_counts = Counter(find_strings(values))
    suggester = _PathSuggester(reads.named)

    # Through `tpl`, one value can read another: `title: "{{ .Values.name }}"`.
    templates = "\n".join(text for text in string_counts if "Values" in text)
    references = list_value_references(templates.encode(errors="replace"))
    keys_read_by_values = {key for path in references for key in path}

    paths: list[str] = []
    unread: list[UnreadValue] = []

    def visit(section: Mapping[str, Any], parent: ValuePath, *, may_be_read: bool) -> None:
        # A template may use this map or one above it as a whole, for example with `toYaml`.
        may_be_read = may_be_read or parent in reads.open
        for key, value in section.items():
            path = (*parent, str(key))
            is_for_parent_chart = path == ("enabled",)  # as in `condition: redis.enabled`
            if key in HELM_KEYS or is_for_parent_chart or value in (None, "", {}, []):
                continue

            paths.append(format_path(path))
            if path in reads.named:
                if isinstance(value, dict):
                    visit(value, path, may_be_read=may_be_read)
            elif key not in keys_read_by_values and not _may_be_anchor(value, string_counts):
                meant = format_path(suggester.suggest(path))
                unread.append(UnreadValue(format_path(path), meant, may_be_read))

    visit(values, (), may_be_read=False)
    return _CheckedValues(tuple(paths), tuple(unread))


def _may_be_anchor(value: object, total_counts: Counter[str]) -> bool:
    """Return whether all strings of a value also occur in other values.

    In `{name: &name shop, title: *name}`, `name` has an effect although only `title` is read.
    Parsing has resolved the alias, so the repetition is its only trace.
    """
    counts = Counter(find_strings(value))
    return bool(counts) and all(total_counts[text] > count for text, count in counts.items())


class _PathSuggester:
    def __init__(self, known_paths: Iterable[ValuePath]) -> None:
        self._by_last_key = defaultdict[str, list[ValuePath]](list)
        self._by_parent = defaultdict[ValuePath, list[ValuePath]](list)
        for path in sorted(known_paths):
            self._by_last_key[path[-1]].append(path)
            self._by_parent[path[:-1]].append(path)

    def suggest(self, path: ValuePath) -> ValuePath:
        """Return a similar known path, or the empty path if there is none."""
        from rapidfuzz.distance import OSA  # slow to import

        key = path[-1]

        # First try a typo: `cache.replica` for `cache.replicas`.
        max_edits = 1 if len(key) >= _MIN_TYPO_LENGTH else 0
        for sibling in self._by_parent[path[:-1]]:
            if OSA.distance(sibling[-1].lower(), key.lower()) <= max_edits:
                return sibling

        # Then try one missing or extra level: `replicas` for `cache.replicas`.
        for candidate in self._by_last_key[key]:
            short, long = sorted((path, candidate), key=len)
            if any(long[:index] + long[index + 1 :] == short for index in range(len(long))):
                return candidate
        return ()
