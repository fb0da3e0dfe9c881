"""Render a chart, or read the manifests and values of a live release."""

import asyncio
import json
import os
import re
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any

from foretell.engine.agent.errors import RendererError, mask_quoted_secrets
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected, AgentUnavailable, InvalidRequest, NotRenderable
from foretell.kubernetes.diff.releases import (
    ChartVersion,
    correct_source_comments,
    split_crds_directory,
)
from foretell.kubernetes.helm.apis import APIS_NOTE, list_built_in_apis
from foretell.kubernetes.helm.chart import (
    CLOCK_FUNCTION,
    LOW_ENTROPY_FUNCTION,
    MAX_VALUES_BYTES,
    RANDOM_FUNCTION,
    RELEASE_REVISION,
    Chart,
    check_value_count,
    encode_templates,
    list_repeated_keys,
)
from foretell.kubernetes.helm.client import (
    RENDER_TIMEOUT,
    HelmBinary,
    HelmClient,
    format_helm_error,
    get_helm,
)
from foretell.kubernetes.helm.config import HelmConfig
from foretell.kubernetes.helm.failures import TemplateFailure, read_failure
from foretell.kubernetes.helm.fingerprint import find_value_queries, fingerprint_values
from foretell.kubernetes.helm.key_order import pack_with_sorted_keys
from foretell.kubernetes.helm.revision import copy_with_revision
from foretell.kubernetes.helm.value_reads import ValueMatcher
from foretell.kubernetes.inputs import GIT_CRYPT_HEADER
from foretell.model.config_merge import merge_config
from foretell.model.digest import digest
from foretell.model.inventory import CompareSettings
from foretell.reasons import Reason
from foretell.secrets.names import get_name_patterns
from foretell.system.network import Network
from foretell.system.process import CompletedProcess
from foretell.system.scratch import get_scratch_directory
from foretell.system.tool_log import explain_tools
from foretell.system.tree import safe_join
from foretell.text.nested import FieldPath, find_strings, format_path, get_map, get_maps
from foretell.text.yaml import load_plain_values

_LOW_ENTROPY_RENDERS = 6
"""How many times to render a chart whose random values are often equal by chance."""
_UPGRADE_REVISIONS = (2, 1001)
"""Only the cluster knows an upgrade's revision. What differs between these counts as random."""
FIRST_UPGRADE_NOTE = (
    "the chart tells an install from an upgrade, so its first upgrade may deploy other objects"
)
_RENDERED_AS_INSTALL_NOTE = (
    "the chart is rendered as an install, because it fails as an upgrade if `lookup` finds nothing"
)
_INSTALL_OR_UPGRADE = re.compile(r"Is(?:Upgrade|Install)\b|\.Revision\b")
_KUBECONFIG = "kubeconfig"
_EXEC_KEYS = ("exec", "auth-provider")
_FILE_KEYS = ("tokenFile", "client-certificate", "client-key", "certificate-authority")
_PERMANENT_ERRORS = ("unauthorized", "forbidden", "invalid configuration", "x509")
"""Parts of helm's messages for errors that a retry doesn't fix."""


class ChartError(RendererError):
    """helm can't render a chart. `lacks_apis` means that the chart asks for the cluster's APIs."""

    lacks_apis = False
    failure = TemplateFailure()


@dataclass(frozen=True, slots=True)
class HelmInputs:
    """Everything that a render depends on."""

    chart: Chart
    release_name: str
    namespace: str
    kube_version: str | None
    api_versions: tuple[str, ...]
    values: dict[str, Any] = field(repr=False)
    timeout: timedelta = RENDER_TIMEOUT
    skips_schema_validation: bool = False
    is_upgrade: bool = False
    finds_random_values: bool = True
    known_apis: tuple[str, ...] = ()
    """The APIs that Foretell has found itself. The cluster may have more."""
    repeated_keys: tuple[tuple[str, str], ...] = ()
    """Pairs of a values file and a path that it has twice."""

    @property
    def computed_values(self) -> dict[str, Any]:
        """Merge the given values over the chart's defaults. Null removes a default."""
        return merge_config(self.chart.info.values, self.values)

    @property
    def values_to_mask(self) -> list[dict[str, Any]]:
        """Return the computed values, then the defaults of dependencies. All may have secrets."""
        return [self.computed_values, *self.chart.info.dependency_values]

    def describe_chart(self) -> ChartVersion:
        """Return the chart's version, and which of the given values it has defaults for."""
        info = self.chart.info
        paths = dict(_match_defaults(self.values, info.values, ()))
        for name, defaults in info.values_by_dependency.items():
            paths.update(_match_defaults(self.computed_values.get(name), defaults, (name,)))
        known = tuple(path for path, has_default in paths.items() if has_default)
        unknown = tuple(path for path, has_default in paths.items() if not has_default)
        reads = {
            "lookup": info.uses_lookup,
            "APIs": info.uses_capabilities and not self.api_versions,
            "version": info.reads_kube_version and not self.kube_version,
        }
        # The values.yaml of a chart in git is often where its user sets values.
        is_own = self.chart.root is not None and self.chart.path.suffix != ".tgz"
        matcher = ValueMatcher(self.computed_values if is_own else self.values, info.value_reads)
        file = f"values.yaml of the chart {info.name}"
        repeated = tuple((file, key) for key in info.repeated_keys if is_own)
        return ChartVersion(
            info.name,
            info.version,
            info.content_digest,
            known,
            unknown,
            info.fingerprint.templates_digest,
            info.fingerprint.code_digest,
            cluster_reads=tuple(name for name, is_used in reads.items() if is_used),
            asked_apis=self.list_asked_apis(),
            value_paths=tuple(matcher.paths),
            unread_values=tuple(matcher.unread),
            repeated_keys=repeated + self.repeated_keys,
            cluster_queries=info.fingerprint.cluster_queries,
            value_queries=find_value_queries(self.values),
            values=fingerprint_values([self.values]),
            defaults=info.defaults,
            tells_install_from_upgrade=self.tells_install_from_upgrade(),
        )

    def digest(self, binary: HelmBinary) -> str:
        """Return the cache key for rendering these inputs with `binary`."""
        return digest(
            "helm-render",
            binary.version,
            self.chart.info.content_digest,
            self.release_name,
            self.namespace,
            self.kube_version,
            self.api_versions,
            self.known_apis,
            self.values,
            self.is_upgrade,
            self.skips_schema_validation,
            self.finds_random_values,
        )

    def list_asked_apis(self) -> tuple[str, ...] | None:
        """Return the APIs that the chart or its values ask for, or None if they may ask for any."""
        asked = self.chart.info.asked_apis
        if asked is None or any("Capabilities" in text for text in find_strings(self.values)):
            return None
        return tuple(sorted(asked))

    def select_asked_apis(self, apis: Sequence[str]) -> Sequence[str]:
        """Return the APIs that the chart may ask for. The others can't change its render."""
        asked = self.list_asked_apis()
        return apis if asked is None else [api for api in apis if api in asked]

    def tells_install_from_upgrade(self) -> bool:
        """Return whether the chart or a template in its values seems to ask which of them runs."""
        info = self.chart.info
        in_values = any(map(_INSTALL_OR_UPGRADE.search, find_strings(self.values)))
        return info.reads_is_upgrade or info.reads_revision or in_values


def _match_defaults(values: Any, defaults: Any, path: FieldPath) -> Iterator[tuple[str, bool]]:
    """Yield the path of each value, and whether it has a default. An empty map takes any key."""
    if isinstance(values, dict) and isinstance(defaults, dict) and (defaults or not path):
        for key, value in values.items():
            yield format_path((*path, str(key))), key in defaults
            yield from _match_defaults(value, defaults.get(key), (*path, str(key)))


@dataclass(frozen=True, slots=True)
class HelmOutput:
    """The output of helm. `second_render` is set if the chart may render random values."""

    text: str = field(repr=False)
    second_render: str | None = field(default=None, repr=False)
    notes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ValuesFile:
    """One layer of values. `repeated_keys` is as in `HelmInputs`."""

    values: dict[str, Any] = field(repr=False)
    repeated_keys: tuple[tuple[str, str], ...] = ()


def make_helm_inputs(
    config: HelmConfig, chart: Chart, release_name: str, values_files: Sequence[ValuesFile]
) -> HelmInputs:
    """Return the inputs, with the contents of the values files merged."""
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


def merge_values(base: dict[str, Any], override: dict[str, Any]) -> dict[str, Any]:
    """Merge maps at any depth.

    Unlike `merge_config`, keep null values: helm must receive them to remove a chart's defaults.
    """
    merged = dict(base)
    for key, value in override.items():
        existing = merged.get(key)
        if isinstance(existing, dict) and isinstance(value, dict):
            merged[key] = merge_values(existing, value)
        else:
            merged[key] = value
    return merged


def read_values_file(chart: Chart, name: str) -> ValuesFile:
    """Parse a values file. Raises AgentRejected if the file doesn't exist or isn't a map."""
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
        raise AgentRejected(f"values file {name} is over {MAX_VALUES_BYTES // 1024**2} MB")
    content = path.read_bytes()
    if content.startswith(GIT_CRYPT_HEADER):
        raise NotRenderable(f"{name} is encrypted with git-crypt", Reason.ENCRYPTED)
    value = _parse_single_map(content, f"values file {name}")
    check_value_count(value, f"values file {name}")
    return ValuesFile(value, tuple((name, key) for key in list_repeated_keys(content)))


class HelmRenderer:
    """Runs `helm template`, with at most one process per core. `run_count` counts all runs."""

    def __init__(self) -> None:
        self._semaphore = asyncio.Semaphore(os.cpu_count() or 1)
        self.run_count = 0

    async def render_cached(
        self, tools: AgentTools, inputs: HelmInputs, compare: CompareSettings
    ) -> HelmOutput:
        """Render a chart, cached by its inputs. Raises ChartError, with secrets masked."""
        binary = await get_helm(tools)
        try:
            return await tools.cache.get_or_create(
                inputs.digest(binary), lambda: self.render(tools, binary, inputs)
            )
        except AgentRejected as error:
            message = await tools.isolation.run(
                mask_quoted_secrets,
                error.message,
                inputs.values_to_mask,
                get_name_patterns(compare),
                [inputs.release_name, inputs.namespace, *re.split("[/ ]", inputs.chart.name)],
            )
            failure = read_failure(error.message)
            lacks_apis = inputs.chart.info.uses_capabilities and not (
                inputs.api_versions or failure.nil_path
            )
            chart_error = ChartError(
                f"{message} ({APIS_NOTE})" if lacks_apis else message, reason=error.reason
            )
            chart_error.lacks_apis = lacks_apis
            chart_error.failure = failure
            raise chart_error from None

    async def render(self, tools: AgentTools, binary: HelmBinary, inputs: HelmInputs) -> HelmOutput:
        """Render a chart. Raises AgentRejected with helm's message.

        If the chart may generate random values, render it again to find out which values vary.
        """
        info, values = inputs.chart.info, encode_templates(inputs.values)
        has_revision = inputs.is_upgrade and (
            info.reads_revision or RELEASE_REVISION.search(values)
        )
        revision, other_revision = _UPGRADE_REVISIONS if has_revision else (1, 1)
        try:
            text = await self._run_template(binary, inputs, revision)
        except AgentRejected:
            # Many charts refuse an upgrade unless they can look up their generated passwords.
            may_need_cluster = inputs.is_upgrade and info.uses_lookup and info.reads_is_upgrade
            if not may_need_cluster:
                raise
            output = await self.render(tools, binary, replace(inputs, is_upgrade=False))
            return replace(output, notes=(_RENDERED_AS_INSTALL_NOTE,))
        may_repeat = info.may_repeat_random_values or LOW_ENTROPY_FUNCTION.search(values)
        is_random = info.uses_random_functions or may_repeat or RANDOM_FUNCTION.search(values)
        if not (inputs.finds_random_values and (is_random or has_revision)):
            return HelmOutput(text)
        # The first render has validated the values, which can take longer than all the rest.
        again = replace(inputs, skips_schema_validation=True)
        with explain_tools("again, because the chart may render random values"):
            other_renders = await self._render_again(tools, binary, again, other_revision)
        templates, crds = split_crds_directory(text)
        lines = set(templates.splitlines())
        most_different = max(
            other_renders,
            key=lambda other: (len(lines ^ set(other.splitlines())), other != templates),
        )
        if most_different == templates:
            return HelmOutput(text, second_render=text)
        return HelmOutput(text, crds + correct_source_comments(most_different, most_different))

    async def _render_again(
        self, tools: AgentTools, binary: HelmBinary, inputs: HelmInputs, revision: int
    ) -> list[str]:
        """Return enough renders to see the values that vary, without the CRDs, which can't."""
        info, values = inputs.chart.info, encode_templates(inputs.values)
        if info.reads_clock or CLOCK_FUNCTION.search(values):
            # Wait, so that timestamps in whole seconds differ between the renders.
            await asyncio.sleep(1)
        values_may_repeat = LOW_ENTROPY_FUNCTION.search(values)
        if info.may_repeat_random_values and not values_may_repeat:
            with suppress(AgentRejected):  # the chart may fail with one order of its keys
                if renders := await self._render_key_orders(tools, binary, inputs, revision):
                    return renders
        # A function such as `randInt` can repeat a result by chance, so it needs more renders.
        may_repeat = info.may_repeat_random_values or values_may_repeat
        count = _LOW_ENTROPY_RENDERS - 1 if may_repeat else 1
        return await asyncio.gather(
            *(self._run_helm(binary, inputs, revision) for _ in range(count))
        )

    async def _render_key_orders(
        self, tools: AgentTools, binary: HelmBinary, inputs: HelmInputs, revision: int
    ) -> list[str]:
        """Return a render for each order of the keys, or none if more than that can repeat."""
        chart = inputs.chart
        archives = await tools.cache.get_or_create(
            digest("sorted-keys", chart.info.content_digest),
            lambda: tools.isolation.run(pack_with_sorted_keys, chart.path),
        )
        renders = []
        for archive in archives:
            with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as directory:
                path = Path(directory, "chart.tgz")
                path.write_bytes(archive)
                copy = replace(inputs, chart=replace(chart, path=path))
                renders.append(await self._run_helm(binary, copy, revision))
        return renders

    async def _run_template(self, binary: HelmBinary, inputs: HelmInputs, revision: int) -> str:
        run = partial(self._run_helm, binary, inputs, revision)
        text = await run("--include-crds")
        templates = await run() if inputs.chart.info.has_source_comment_in_crds else None
        return correct_source_comments(text, templates)

    async def _run_helm(
        self, binary: HelmBinary, inputs: HelmInputs, revision: int, *options: str
    ) -> str:
        async with self._semaphore:
            with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as directory:
                self.run_count += 1
                helm = HelmClient(binary, Path(directory), inputs.timeout)
                path = inputs.chart.path
                if revision > 1:
                    path = await asyncio.to_thread(
                        copy_with_revision, path, helm.directory, revision
                    )
                completed = await _run_template(helm, inputs, path, *options)
            if completed.returncode != 0:
                paths = {path: path.name, helm.directory: ""}
                if inputs.chart.root:  # helm names the target of a link
                    paths = {inputs.chart.root.resolve(): "", **paths}
                reason = format_helm_error(completed, paths)
                raise AgentRejected(
                    f"helm could not render chart {inputs.chart.name} as release "
                    f"{inputs.release_name}: {reason or f'status {completed.returncode}'}"
                )
            return completed.stdout.decode("utf-8", "replace")


async def _run_template(
    helm: HelmClient, inputs: HelmInputs, chart: Path, *options: str
) -> CompletedProcess:
    """Run `helm template`. Pass the values on standard input, to keep secrets off the disk."""
    skips_schema = inputs.skips_schema_validation or inputs.chart.info.has_external_schema
    return await helm.run(
        "template",
        inputs.release_name,
        str(chart),
        f"--namespace={inputs.namespace}",
        *options,
        "--values=-",
        *(["--is-upgrade"] if inputs.is_upgrade else []),
        *(["--skip-schema-validation"] if skips_schema else []),
        *([f"--kube-version={inputs.kube_version}"] if inputs.kube_version else []),
        *(f"--api-versions={version}" for version in (*inputs.api_versions, *inputs.known_apis)),
        stdin=json.dumps(inputs.values).encode(),
    )


@dataclass(frozen=True, slots=True)
class LiveRelease:
    """Manifests, hooks and values of the deployed revision.

    `note` is a warning if the latest revision isn't deployed, for example because it failed.
    """

    text: str = field(repr=False)
    values: dict[str, Any] = field(repr=False)
    note: str = ""


async def read_live_release(
    binary: HelmBinary, release_name: str, config: HelmConfig, network: Network
) -> LiveRelease | None:
    """Return the release from the cluster of `config.kubeconfig`, or None if there is none.

    Raises AgentUnavailable if the cluster can't be reached.
    """
    kubeconfig = config.kubeconfig or ""
    check_kubeconfig(kubeconfig)
    with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as name:
        helm = HelmClient(binary, Path(name), config.timeout).with_network(network)
        helm = helm.with_credentials(helm.directory / _KUBECONFIG, kubeconfig)
        query = partial(_query_release, helm, release_name, config.namespace)
        history = json.loads(await query("history", "--output=json") or "[]")
        if not history or history[-1]["status"] == "uninstalled":
            return None
        latest = history[-1]
        deployed = [revision for revision in history if revision["status"] == "deployed"]
        number = (deployed or history)[-1]["revision"]
        revision_option = f"--revision={number}"
        manifests = [await query("get", part, revision_option) for part in ("manifest", "hooks")]
        values = await query("get", "values", revision_option, "--output=json")
    text = "\n---\n".join(text for text in manifests if text is not None)
    release = LiveRelease(text, json.loads(values or "null") or {})
    if latest["status"] == "deployed":
        return release
    note = (
        f"revision {latest['revision']} of the live release is {latest['status']}: the current side"
        f" is revision {number}, but the cluster may have objects from both revisions"
    )
    return replace(release, note=note)


async def _query_release(
    helm: HelmClient, release: str, namespace: str, *arguments: str
) -> str | None:
    """Return helm's output for a release, or None if there is no such release."""
    completed = await helm.run(
        *arguments,
        release,
        f"--namespace={namespace}",
        f"--kubeconfig={helm.directory / _KUBECONFIG}",
    )
    if completed.returncode == 0:
        return completed.stdout.decode("utf-8", "replace")
    reason = format_helm_error(completed, [helm.directory])
    if "release: not found" in reason:
        return None
    message = (
        f"helm could not read the live release {release} in namespace {namespace}: "
        f"{reason or f'status {completed.returncode}'}"
    )
    if any(phrase in reason.lower() for phrase in _PERMANENT_ERRORS):
        raise AgentRejected(f"{message}; check the kubeconfig and its permissions")
    raise AgentUnavailable(message)


def check_kubeconfig(text: str) -> None:
    """Raise AgentRejected for a kubeconfig that runs commands or reads local files."""
    value = _parse_single_map(text, "the kubeconfig")
    if not value:
        raise AgentRejected("the kubeconfig is invalid: expected one map")
    keys = _list_entry_keys(value, "user") | _list_entry_keys(value, "cluster")
    for key in sorted(keys):
        if key in _EXEC_KEYS:
            raise AgentRejected(
                f"the kubeconfig must not run a command ({key}): use a token or a certificate"
            )
        if key in _FILE_KEYS:
            inline_key = "token" if key == "tokenFile" else f"{key}-data"
            raise AgentRejected(
                f"the kubeconfig must not refer to a file ({key}): put its content in {inline_key}"
            )


def _list_entry_keys(kubeconfig: dict[str, Any], kind: str) -> set[str]:
    """Return the keys of all entries of one kind: `user` or `cluster`."""
    return {key for entry in get_maps(kubeconfig, f"{kind}s") for key in get_map(entry, kind)}


def _parse_single_map(text: str | bytes, source: str) -> dict[str, Any]:
    try:
        documents = load_plain_values(text, source=source)
    except InvalidRequest as error:
        raise AgentRejected(str(error)) from error
    value = documents[0].value if documents else {}
    if not isinstance(value, dict) or len(documents) > 1:
        raise AgentRejected(f"{source} is invalid: expected one map")
    return value
