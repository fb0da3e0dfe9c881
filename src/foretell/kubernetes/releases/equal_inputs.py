"""Give equal inputs the same output, even if the chart renders the time or random values.

A value can move from `production.yaml` to the chart's `values.yaml`. Both files change, but the
templates get the same `.Values`. If the chart's output varies, its two renders can't prove that, so
this module compares the inputs:

1. A cheap estimate of the merged values finds an earlier release that may have the same ones.
2. If their files differ, helm merges the values of both: see `helm/values_probe.py`.
3. If the other inputs are equal too, and so is the stable text of both outputs, the later release
   takes the output of the earlier one. The outputs reveal a file that a template reads without
   naming it, as in `toJson . | sha256sum`.

Each release is rendered first, so its own errors are always reported.
"""

import asyncio
from functools import partial
from typing import Any

from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.deployers.source_comments import split_crds_directory
from foretell.kubernetes.diff.randomness.stable_text import digest_stable_text
from foretell.kubernetes.helm.cache import store_archive
from foretell.kubernetes.helm.client import get_helm
from foretell.kubernetes.helm.render import ChartError, HelmOutput
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.helm.values import merge_values
from foretell.kubernetes.helm.values_probe import ChartParts, split_chart
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.model.digest import digest
from foretell.model.inputs.config_merge import merge_config
from foretell.system.cache_keys import encode
from foretell.text.nested import find_strings


class IdentifiedOutput(Frozen):
    """The output of helm, with digests of its inputs. Never show them.

    Attributes:
        merged_digest: Covers the merged values with their types, and the data files in use.
        inputs_digest: Also covers the templates, the release's settings and the stable output.
    """

    output: HelmOutput
    merged_digest: NoRepr[str]
    inputs_digest: NoRepr[str]


class _Layers(Frozen):
    """The values that helm merges: the defaults in a chart's probe, and those of a release."""

    probe: NoRepr[bytes]
    values: NoRepr[dict[str, Any]]
    kube_version: str | None  # helm refuses a chart that needs another version

    def digest(self) -> str:
        return digest("value-layers", self.probe, self.values)


async def identify_output(
    context: RenderContext, inputs: HelmInputs, output: HelmOutput
) -> IdentifiedOutput:
    """Return `output`, or that of an earlier render whose inputs are equal after merging."""
    info = inputs.chart.info
    if output.second_render is None:
        return _identify_fixed_output(inputs, output)

    tools = context.tools
    parts = await tools.derived.call(tools.isolation.run, split_chart, inputs.chart.files)
    merged = merge_config(info.direct_dependency_defaults, info.values, inputs.values)
    estimate = digest("merged-values", info.name, encode(merged), inputs.integers)
    layers = _Layers(parts.probe, inputs.values, inputs.kube_version)
    merged_digest = digest(
        "values",
        await _identify_merge(context, layers, estimate),
        inputs.integers,
        inputs.list_read_app_versions(),
        _digest_read_files(parts, inputs),
    )
    stable = _digest_stable_output(output.text, output.second_render)
    inputs_digest = digest("inputs", merged_digest, parts.code_digest, inputs.settings, stable)
    plan_id = context.services.plan_id
    first = await tools.run_cache.get_or_create(plan_id, inputs_digest, partial(_keep, inputs))
    template = context.services.shared.helm.template
    first_output = tools.cache.find(template, tools, await get_helm(tools), first)  # unless evicted
    return IdentifiedOutput(first_output or output, merged_digest, inputs_digest)


def _identify_fixed_output(inputs: HelmInputs, output: HelmOutput) -> IdentifiedOutput:
    """Return digests without running helm. The diff shows any difference that they might miss."""
    info = inputs.chart.info
    values = (
        merge_values(info.values, inputs.values),
        info.all_dependency_defaults,
        info.extra_documents,
    )
    merged_digest = digest(
        "values", encode(values), inputs.integers, inputs.list_read_app_versions()
    )
    # The fingerprint only guesses which files the templates read.
    data = info.content_digest if info.fingerprint.reads_files else None
    code = encode(info.fingerprint), info.version, data
    return IdentifiedOutput(
        output, merged_digest, digest("inputs", merged_digest, code, inputs.settings)
    )


def _digest_stable_output(first_render: str, second_render: str) -> str:
    first, second = (split_crds_directory(text)[0] for text in (first_render, second_render))
    return digest_stable_text([("", first)], [("", second)])[""]


async def _identify_merge(context: RenderContext, layers: _Layers, estimate: str) -> str:
    """Return a digest that two releases share only if helm merges their values to the same ones."""
    first = await context.tools.derived.get_or_create(estimate, partial(_keep, layers))
    if first.digest() == layers.digest():
        return first.digest()

    try:
        merged = await _run_probe(context, layers)
        is_same = merged == await _run_probe(context, first)
    except ChartError:  # JSON can't encode a value such as `.inf`
        return layers.digest()
    return first.digest() if is_same else digest("probed-values", merged)


async def _run_probe(context: RenderContext, layers: _Layers) -> str:
    cache = context.tools.settings.cache_dir / "charts"
    path = await asyncio.to_thread(
        store_archive, cache, digest("probe", layers.probe), layers.probe
    )
    inputs = HelmInputs(
        await context.open_chart("probe", path),
        release_name="probe",
        namespace="default",
        kube_version=layers.kube_version,
        api_versions=(),
        values=layers.values,
        timeout=context.settings.timeout,
    )
    options = replace(context.options, finds_random_values=False)
    return (await replace(context, options=options).run_helm(inputs)).text


def _digest_read_files(parts: ChartParts, inputs: HelmInputs) -> str:
    """Return the digest of the chart's data. Through `tpl`, a value may read any file."""
    is_read_by_value = any(".Files" in text for text in find_strings(inputs.values_to_mask))
    return parts.data_digest if is_read_by_value else parts.read_data_digest


async def _keep[T](value: T) -> T:
    """Return `value`, for a cache that remembers the first one."""
    return value
