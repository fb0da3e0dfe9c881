"""Combine a chart with the values and settings of one release, as the input of `helm template`."""

import re
from collections.abc import Sequence
from datetime import timedelta
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.frozen import Frozen, NoRepr, get_fields
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.client import RENDER_TIMEOUT
from foretell.kubernetes.helm.config import HelmConfig
from foretell.kubernetes.helm.templates.apis import list_built_in_apis
from foretell.kubernetes.helm.templates.features import TemplateFeature, values_to_search_text
from foretell.kubernetes.helm.values import (
    MAX_VALUES_BYTES,
    check_value_count,
    list_repeated_keys,
    merge_values,
    parse_values,
)
from foretell.kubernetes.inputs import GIT_CRYPT_HEADER
from foretell.kubernetes.lfs import ReplacedPointer, reject_pointer
from foretell.model.inputs.config_merge import merge_config
from foretell.reasons import Reason
from foretell.system.tree import safe_join
from foretell.text.nested import FieldPath, find_strings

_RELEASE_STATE_IN_VALUE = re.compile(r"(?:IsUpgrade|IsInstall|\.Revision)\b")
"""Matches a value for `tpl` such as `job-{{ .Release.Revision }}`, but not the word "Revision"."""


class HelmInputs(Frozen):
    """Everything that a render depends on.

    Attributes:
        api_versions: The cluster's APIs, as the user has configured them.
        known_apis: The APIs that Foretell has found itself. The cluster may have more.
        values: The merged values files and inline values, without the chart's defaults.
        integers: The paths in `values` to pass with `--set`. Other users of the machine can read
            the command line, so none may have a secret.
        secret_integers: The numbers that `integers` omits for that reason. Errors mask them.
        finds_random_values: Whether to render again if the output may vary between renders.
        repeated_keys: (values file, path) for each duplicate key.
        chart_version: Replaces the version in Chart.yaml.
        pointers: The files in Git LFS for which the chart or a value has a placeholder.
    """

    chart: Chart
    release_name: str
    namespace: str
    kube_version: str | None
    api_versions: tuple[str, ...]
    values: NoRepr[dict[str, Any]]
    integers: tuple[FieldPath, ...] = ()
    secret_integers: NoRepr[tuple[int, ...]] = ()
    timeout: timedelta = RENDER_TIMEOUT
    skips_schema_validation: bool = False
    is_upgrade: bool = False
    finds_random_values: bool = True
    known_apis: tuple[str, ...] = ()
    repeated_keys: tuple[tuple[str, str], ...] = ()
    chart_version: str | None = None
    pointers: tuple[ReplacedPointer, ...] = ()

    @property
    def computed_values(self) -> dict[str, Any]:
        """Merge the given values over the chart's defaults. Null removes a default.

        Like `CoalesceValues` in pkg/chartutil/coalesce.go (Helm 3.19.0), but without subcharts.
        """
        return merge_config(self.chart.info.values, self.values)

    @property
    def values_to_mask(self) -> list[dict[str, Any]]:
        """Return the computed values, then the chart's other defaults. All may have secrets."""
        info = self.chart.info
        return [self.computed_values, *info.all_dependency_defaults, *info.extra_documents]

    @property
    def settings(self) -> tuple[object, ...]:
        """The fields that affect the output, other than the chart and the values."""
        return (
            self.release_name,
            self.namespace,
            self.kube_version,
            self.api_versions,
            self.known_apis,
            self.is_upgrade,
            self.skips_schema_validation,
            self.finds_random_values,
            self.chart_version,
        )

    @property
    def key_content(self) -> dict[str, Any]:
        """All fields except those that name files, so that the base and the head share a run."""
        paths = dict.fromkeys(("repeated_keys", "pointers"))
        return get_fields(self) | paths | {"chart": self.chart.files}

    def reads_chart_version(self) -> bool:
        """Return whether the chart, or a value for `tpl`, may read `.Chart.Version`."""
        return self._uses(TemplateFeature.CHART_VERSION)

    def list_read_app_versions(self) -> tuple[str, ...]:
        """Return each `appVersion`, or none if no template or value for `tpl` may read one."""
        return self.chart.info.app_versions if self._uses(TemplateFeature.APP_VERSION) else ()

    def _uses(self, feature: TemplateFeature) -> bool:
        return feature in self.chart.info.features or feature.is_used_in(
            values_to_search_text(self.values)
        )

    def list_asked_apis(self) -> tuple[str, ...] | None:
        """Return the APIs that the chart checks for, or None if it may check for any.

        A value that mentions `Capabilities` may check for any API, because `tpl` can render it.
        """
        asked = self.chart.info.asked_apis
        if asked is None or any("Capabilities" in text for text in find_strings(self.values)):
            return None
        return tuple(sorted(asked))

    def select_asked_apis(self, apis: Sequence[str]) -> Sequence[str]:
        """Return the APIs that the chart may check for. The others can't change its render."""
        asked = self.list_asked_apis()
        return apis if asked is None else [api for api in apis if api in asked]

    def tells_install_from_upgrade(self) -> bool:
        """Return whether the chart or its values read `IsInstall`, `IsUpgrade` or `Revision`."""
        features = self.chart.info.features
        return (
            TemplateFeature.INSTALL_OR_UPGRADE in features
            or TemplateFeature.RELEASE_REVISION in features
            or any(map(_RELEASE_STATE_IN_VALUE.search, find_strings(self.values)))
        )


class ValuesFile(Frozen):
    """One layer of values. `repeated_keys` has (file name, path) for each duplicate key."""

    values: NoRepr[dict[str, Any]]
    repeated_keys: tuple[tuple[str, str], ...] = ()


def make_helm_inputs(
    config: HelmConfig, chart: Chart, release_name: str, values_files: Sequence[ValuesFile]
) -> HelmInputs:
    """Return the inputs. Later values files override earlier ones, and inline values come last."""
    values: dict[str, Any] = {}
    for file in values_files:
        values = merge_values(values, file.values)
    return HelmInputs(
        chart=chart,
        release_name=release_name,
        namespace=config.namespace,
        kube_version=config.kube_version,
        api_versions=tuple(sorted(set(config.api_versions))),
        values=merge_values(values, config.values),
        timeout=config.timeout,
        known_apis=list_built_in_apis(config.kube_version),
        repeated_keys=tuple(key for file in values_files for key in file.repeated_keys),
    )


def read_values_file(chart: Chart, name: str) -> ValuesFile:
    """Parse a values file. Raises AgentRejected if the file doesn't exist or isn't a map."""
    content = read_input_file(chart, name)
    reject_pointer(content, name)
    value = parse_values(content, f"values file {name}")
    check_value_count(value, f"values file {name}")
    return ValuesFile(value, tuple((name, key) for key in list_repeated_keys(content)))


def read_input_file(chart: Chart, name: str) -> bytes:
    """Return a file with values. Raises AgentRejected if it's missing, or outside `chart.root`."""
    if chart.root is None:
        raise AgentRejected(
            f"cannot read values file {name}: {chart.name} does not come from a repository"
        )
    path = safe_join(chart.root, name)
    if not path.is_file():
        raise AgentRejected(
            f"there is no values file {name} in the repository of chart {chart.name}"
        )
    if path.stat().st_size > MAX_VALUES_BYTES:
        raise AgentRejected(
            f"values file {name} is over {MAX_VALUES_BYTES // 1024**2} MiB: "
            "move large data into a file of the chart"
        )

    content = path.read_bytes()
    if content.startswith(GIT_CRYPT_HEADER):
        raise NotRenderable(f"{name} is encrypted with git-crypt", Reason.ENCRYPTED)
    return content
