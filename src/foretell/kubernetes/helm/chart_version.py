"""Summarize a chart and its values, for the checks that compare two revisions."""

from collections.abc import Iterator

from foretell.kubernetes.diff.chart_versions import ChartVersion, ClusterRead
from foretell.kubernetes.helm.cluster_queries import find_value_queries
from foretell.kubernetes.helm.fingerprint import fingerprint_values
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.helm.template_features import TemplateFeature
from foretell.kubernetes.helm.unread_values import check_values
from foretell.text.nested import FieldPath, format_path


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
    checked = check_values(user_values, info.value_reads)

    return ChartVersion(
        name=info.name,
        version=info.version,
        content_digest=info.content_digest,
        known_values=tuple(path for path in has_default if has_default[path]),
        unknown_values=tuple(path for path in has_default if not has_default[path]),
        templates_digest=info.fingerprint.templates_digest,
        code_digest=info.fingerprint.code_digest,
        cluster_reads=tuple(name for name, is_used in cluster_reads.items() if is_used),
        asked_apis=inputs.list_asked_apis(),
        value_paths=checked.paths,
        unread_values=checked.unread,
        repeated_keys=repeated_keys,
        cluster_queries=info.fingerprint.cluster_queries,
        value_queries=find_value_queries(inputs.values),
        values=fingerprint_values([inputs.values]),
        defaults=info.defaults_fingerprint,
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
