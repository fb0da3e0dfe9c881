"""Render a chart with `helm template`, and expose the values that vary between renders.

A template such as `password: {{ randAlphaNum 16 }}` would show up as a change in every plan. So a
chart that may be random is rendered again with the same inputs, and the diff treats the fields that
differ between the two renders as random. In an upgrade, the two renders also get different numbers
for `.Release.Revision`, so that the diff can find that counter.
"""

import asyncio
import gzip
import os
import re
import shutil
import tarfile
import tempfile
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from foretell.engine.agent.errors import RendererError, mask_quoted_secrets
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.deployers.source_comments import (
    correct_source_comments,
    split_crds_directory,
)
from foretell.kubernetes.diff.randomness.release_revisions import EARLY_REVISION, LATE_REVISION
from foretell.kubernetes.helm.client import MAKE_RELATIVE, HelmBinary, HelmClient, format_helm_error
from foretell.kubernetes.helm.failures import TemplateFailure, read_failure
from foretell.kubernetes.helm.files.helmignore import HELMIGNORE, list_chart_files
from foretell.kubernetes.helm.integers import format_set_options, mask_integers
from foretell.kubernetes.helm.key_order import pack_with_sorted_keys
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.helm.templates.apis import APIS_NOTE
from foretell.kubernetes.helm.templates.features import TemplateFeature, values_to_search_text
from foretell.kubernetes.helm.values import encode_values
from foretell.kubernetes.helm.version_metadata import pack_with_version
from foretell.model.digest import digest
from foretell.secrets.names import SecretNames
from foretell.system.cache_keys import Service
from foretell.system.isolation.process import CompletedProcess
from foretell.system.isolation.scratch import get_scratch_directory
from foretell.system.known_versions import HELM, parse_version
from foretell.system.tool_log import explain_tools

_LOW_ENTROPY_EXTRA_RENDERS = 5
"""How many more times to render a chart whose random values are often equal by chance."""
_DEFAULT_REVISION = 1
"""The `.Release.Revision` of `helm template`. Any other number needs a patched chart."""
FIRST_UPGRADE_NOTE = (
    "the chart's templates distinguish installs from upgrades, so its first upgrade may deploy "
    "different objects"
)
_RENDERED_AS_INSTALL_NOTE = (
    "the chart is rendered as an install, because it fails as an upgrade if `lookup` finds nothing"
)

_REVISION_TEMPLATE_PATH = f"templates/{'z/' * 40}revision.yaml"
"""Deeper than any realistic template, including those of nested dependencies."""


_UNKNOWN_INPUT = re.compile(r'parse error at \([^()]*+\): function "\w++" not defined')
_CHART_DIRECTORY = "<chart-directory>"
"""Stands for the chart's directory in a `_TemplateFailed`."""


class _TemplateFailed(AgentRejected):
    """helm's error. Equal charts in other directories share it, so it doesn't name the chart."""


class ChartError(RendererError):
    """helm can't render a chart.

    Attributes:
        lacks_apis: The chart checks for APIs and none are configured, which may be the cause.
        failure: The details that were parsed from helm's message.
    """

    lacks_apis = False
    failure = TemplateFailure()


class HelmOutput(Frozen):
    """The output of helm. `second_render` is set if the chart may render random values."""

    text: NoRepr[str]
    second_render: NoRepr[str | None] = None
    notes: tuple[str, ...] = ()


class _Run(Frozen):
    """What one helm process renders. `revision` is the number for `.Release.Revision`."""

    binary: HelmBinary
    inputs: HelmInputs
    revision: int


class HelmRunner(Service):
    """Runs `helm template`, with at most one process per core. `run_count` counts all runs."""

    def __init__(self) -> None:
        self._semaphore = asyncio.Semaphore(os.cpu_count() or 1)
        # The chart digest and release name for which the guarded copy (`key_order.py`) has failed.
        self._failed_guards: deque[tuple[str, str]] = deque(maxlen=1000)
        self.run_count = 0

    async def template(
        self, tools: AgentTools, binary: HelmBinary, inputs: HelmInputs
    ) -> HelmOutput:
        """Render a chart, repeatedly if it may vary. Raises AgentRejected, without masking."""
        if inputs.chart_version:
            return await self._template_with_version(tools, binary, inputs, inputs.chart_version)

        info = inputs.chart.info
        values_text = values_to_search_text(inputs.values)

        def uses(feature: TemplateFeature) -> bool:
            return feature in info.features or feature.is_used_in(values_text)

        varies_revision = inputs.is_upgrade and uses(TemplateFeature.RELEASE_REVISION)
        first_revision = EARLY_REVISION if varies_revision else _DEFAULT_REVISION
        second_revision = LATE_REVISION if varies_revision else _DEFAULT_REVISION
        run = _Run(binary, inputs, first_revision)
        try:
            text = await self._run_once(run, "--include-crds")
            # helm's `# Source:` comments show which objects come from `crds/`. If those files have
            # such comments themselves, only a render without them shows where they end.
            without_crds = await self._run_once(run) if info.has_source_comment_in_crds else None
            text = correct_source_comments(text, templates=without_crds)
        except AgentRejected:
            if not _may_need_cluster(inputs):
                raise
            output = await self.template(tools, binary, replace(inputs, is_upgrade=False))
            return replace(output, notes=(_RENDERED_AS_INSTALL_NOTE,))

        may_vary = (
            varies_revision or uses(TemplateFeature.LOW_ENTROPY) or uses(TemplateFeature.RANDOM)
        )
        if not (inputs.finds_random_values and may_vary):
            return HelmOutput(text)

        if uses(TemplateFeature.CLOCK):
            await asyncio.sleep(1)  # so that timestamps in whole seconds differ between the renders
        # The first render has validated the values, which can take longer than all the rest.
        validated = replace(inputs, skips_schema_validation=True)
        with explain_tools("again, because the chart may render random values"):
            candidates = await self._render_again(tools, _Run(binary, validated, second_revision))
        return HelmOutput(text, second_render=_choose_second_render(text, candidates))

    async def _template_with_version(
        self, tools: AgentTools, binary: HelmBinary, inputs: HelmInputs, version: str
    ) -> HelmOutput:
        """Render a copy of the chart with another version. Releases of one chart share the copy."""
        chart = inputs.chart
        archive = await tools.derived.call(
            tools.isolation.run, pack_with_version, chart.files, version
        )

        with _write_archive(archive) as path:
            # The copies for the orders of keys are cached by this digest.
            content_digest = digest("with-version", chart.info.content_digest, version)
            info = replace(chart.info, content_digest=content_digest)
            copy = replace(chart, path=path, info=info)
            return await self.template(
                tools, binary, replace(inputs, chart=copy, chart_version=None)
            )

    async def _render_again(self, tools: AgentTools, run: _Run) -> list[str]:
        """Return enough renders to see the values that vary. They omit `crds/`, which is static."""
        inputs = run.inputs
        chart_may_repeat = TemplateFeature.LOW_ENTROPY in inputs.chart.info.features
        values_may_repeat = TemplateFeature.LOW_ENTROPY.is_used_in(
            values_to_search_text(inputs.values)
        )

        # Forcing the order of `keys` is more reliable than chance, but only works in templates.
        if chart_may_repeat and not values_may_repeat:
            with suppress(AgentRejected):  # the chart may fail with one order of its keys
                if renders := await self._render_key_orders(tools, run):
                    return renders

        # A function such as `randInt` can repeat a result by chance, so it needs more renders.
        count = _LOW_ENTROPY_EXTRA_RENDERS if chart_may_repeat or values_may_repeat else 1
        return await asyncio.gather(*(self._run_once(run) for _ in range(count)))

    async def _render_key_orders(self, tools: AgentTools, run: _Run) -> list[str]:
        """Render with each order of map keys that may matter. Return [] if not applicable."""
        chart = run.inputs.chart
        copies = await tools.derived.call(tools.isolation.run, pack_with_sorted_keys, chart.files)

        # A release that fails the guard in one cluster probably fails it in all others too.
        release = chart.info.content_digest, run.inputs.release_name
        if copies.guarded is not None and release not in self._failed_guards:
            try:
                return [await self._run_copy(run, copies.guarded)]
            except AgentRejected:
                self._failed_guards.append(release)
        return [await self._run_copy(run, archive) for archive in copies.ordered]

    async def _run_copy(self, run: _Run, archive: bytes) -> str:
        with _write_archive(archive) as path:
            inputs = replace(run.inputs, chart=replace(run.inputs.chart, path=path))
            return await self._run_once(replace(run, inputs=inputs))

    async def _run_once(self, run: _Run, *options: str) -> str:
        inputs = run.inputs
        async with self._semaphore:
            with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as directory:
                self.run_count += 1
                helm = HelmClient(run.binary, Path(directory), inputs.timeout)
                path = inputs.chart.path
                if run.revision != _DEFAULT_REVISION:
                    path = await asyncio.to_thread(
                        _copy_with_revision, path, helm.directory, run.revision
                    )
                arguments = _list_template_arguments(inputs, path, options)
                completed = await helm.run(
                    "template", *arguments, stdin=encode_values(inputs.values)
                )

            if completed.returncode != 0:
                message = _describe_failure(completed, inputs, path, helm.directory)
                raise _TemplateFailed(_name_older_helm(message, run.binary))
            return completed.stdout.decode("utf-8", "replace")


def _name_older_helm(message: str, binary: HelmBinary) -> str:
    """Add the version to an error that a later helm may not have."""
    step = "install it on PATH, or set FORETELL_HELM"
    advice = HELM.advise_if_older(parse_version(binary.version), step)
    return f"{message}. {advice}" if advice and _UNKNOWN_INPUT.search(message) else message


@contextmanager
def _write_archive(archive: bytes) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as directory:
        path = Path(directory, "chart.tgz")
        path.write_bytes(archive)
        yield path


def _copy_with_revision(chart: Path, directory: Path, revision: int) -> Path:
    """Copy a chart into `directory`, and return the copy. `read_chart` must have accepted it.

    `helm template` has no option for `.Release.Revision`, so the copy gets one more template that
    sets the number. All templates share `.Release`, and Helm renders the one with the deepest path
    first (`sortTemplates` in pkg/engine/engine.go, Helm 3.19.0).
    """
    template = b'{{ $_ := set .Release "Revision" %d }}' % revision
    copy = directory / "revised" / chart.name
    if chart.is_dir():
        # Omit .helmignore, which is already applied and could exclude the new template.
        for name in set(list_chart_files(chart)) - {HELMIGNORE}:
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(chart / name, copy / name)
        (copy / _REVISION_TEMPLATE_PATH).parent.mkdir(parents=True, exist_ok=True)
        (copy / _REVISION_TEMPLATE_PATH).write_bytes(template)
        return copy

    # Concatenated gzip files unpack as one, so the untrusted archive needn't be opened.
    # Build one tar entry by hand, without the end marker that would hide the chart's own entries.
    member = tarfile.TarInfo(f"chart/{_REVISION_TEMPLATE_PATH}")
    member.size = len(template)
    entry = member.tobuf() + template.ljust(tarfile.BLOCKSIZE, b"\0")
    copy.parent.mkdir()
    copy.write_bytes(gzip.compress(entry) + chart.read_bytes())
    return copy


def _describe_failure(
    completed: CompletedProcess, inputs: HelmInputs, chart: Path, scratch: Path
) -> str:
    """Return helm's error without this machine's directories, so that equal errors merge."""
    paths = {chart: _CHART_DIRECTORY, scratch: MAKE_RELATIVE}
    if inputs.chart.root:  # helm prints the resolved path of a symbolic link
        paths = {inputs.chart.root.resolve(): MAKE_RELATIVE, **paths}
    return format_helm_error(completed, paths) or f"status {completed.returncode}"


def _may_need_cluster(inputs: HelmInputs) -> bool:
    """Return whether an upgrade may fail only because `lookup` finds no generated passwords."""
    features = {TemplateFeature.LOOKUP, TemplateFeature.INSTALL_OR_UPGRADE}
    return inputs.is_upgrade and features <= inputs.chart.info.features


def _list_template_arguments(inputs: HelmInputs, chart: Path, options: Sequence[str]) -> list[str]:
    arguments = [inputs.release_name, str(chart), f"--namespace={inputs.namespace}", *options]
    arguments.append("--values=-")  # standard input keeps secrets off the disk
    arguments += format_set_options(inputs.values, inputs.integers)
    if inputs.is_upgrade:
        arguments.append("--is-upgrade")
    # Validation would make helm open the URLs and files that an untrusted schema refers to.
    if inputs.skips_schema_validation or inputs.chart.info.has_external_schema:
        arguments.append("--skip-schema-validation")
    if inputs.kube_version:
        arguments.append(f"--kube-version={inputs.kube_version}")
    arguments += [f"--api-versions={api}" for api in (*inputs.api_versions, *inputs.known_apis)]
    return arguments


def _choose_second_render(first_render: str, candidates: Sequence[str]) -> str:
    """Return the candidate that differs most from the first render, with `crds/` added back."""
    templates, crds = split_crds_directory(first_render)
    lines = set(templates.splitlines())

    def measure_difference(candidate: str) -> tuple[int, bool]:
        different_lines = lines ^ set(candidate.splitlines())
        # In a tie, a render that only reorders lines beats an identical one.
        return len(different_lines), candidate != templates

    most_different = max(candidates, key=measure_difference)
    if most_different == templates:
        return first_render
    # The candidates were rendered without `crds/`, so all of their text comes from templates.
    return crds + correct_source_comments(most_different, templates=most_different)


async def make_chart_error(
    tools: AgentTools, error: AgentRejected, inputs: HelmInputs, secret_names: SecretNames
) -> ChartError:
    """Return an error of `HelmRunner.template` with its secrets masked, and its likely cause."""
    unmasked = error.message
    if isinstance(error, _TemplateFailed):
        reason = unmasked.replace(_CHART_DIRECTORY, inputs.chart.path.name)
        unmasked = f"helm could not render chart {inputs.chart.name}: {reason}"

    message = await tools.isolation.run(
        mask_quoted_secrets,
        mask_integers(unmasked, inputs.secret_integers),
        inputs.values_to_mask,
        secret_names,
        object_names=[inputs.release_name, inputs.namespace, *re.split("[/ ]", inputs.chart.name)],
    )

    failure = read_failure(unmasked)
    has_unknown_apis = inputs.chart.info.uses_capabilities and not inputs.api_versions
    # A nil pointer below `.Values` points to a missing value rather than a missing API.
    lacks_apis = has_unknown_apis and not failure.nil_path
    if lacks_apis:
        message = f"{message} ({APIS_NOTE})"

    chart_error = ChartError(message, reason=error.reason)
    chart_error.lacks_apis = lacks_apis
    chart_error.failure = failure
    return chart_error
