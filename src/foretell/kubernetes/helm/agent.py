"""The agent `helm`: see docs/guides/helm.md."""

import asyncio
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any

from foretell.engine.agent.errors import RendererError, mask_errors
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentError, AgentRejected, AmbiguousYaml, InvalidRequest
from foretell.inventory.secrets import MaskedSecret
from foretell.kubernetes.agent import (
    CURRENT_ERROR_PREFIX,
    MANIFEST,
    UNAFFECTED,
    ConfiguredSide,
    ManifestAgent,
    Manifests,
    TargetDiff,
    has_same_config,
)
from foretell.kubernetes.diff import collect_secrets
from foretell.kubernetes.diff.chart_updates import assess_chart_updates
from foretell.kubernetes.diff.comparison import SCHEME
from foretell.kubernetes.diff.manifests import RawRender, parse_renders
from foretell.kubernetes.diff.releases import (
    HELM,
    ChartVersion,
    Deployer,
    ReleaseObjects,
    has_new_queries,
    split_crds_folder,
)
from foretell.kubernetes.helm.chart import Chart, ChartLoader
from foretell.kubernetes.helm.client import get_helm
from foretell.kubernetes.helm.config import (
    CONFIG,
    ChartReference,
    HelmConfig,
    PulledChart,
    make_chart_reference,
)
from foretell.kubernetes.helm.inputs import find_chart_inputs
from foretell.kubernetes.helm.live_secrets import (
    has_same_secrets,
    mask_live_secrets,
    restore_placeholders,
    swap_placeholders,
)
from foretell.kubernetes.helm.render import (
    HelmInputs,
    HelmOutput,
    HelmRenderer,
    make_helm_inputs,
    read_live_release,
    read_values_file,
)
from foretell.kubernetes.helm.rule_input import changes_an_owner, judge_as_new
from foretell.kubernetes.helm.schema import SKIPPED_SCHEMA_NOTE
from foretell.kubernetes.helm.template_files import (
    attach_template_files,
    find_chart_folder,
    find_template_files,
)
from foretell.kubernetes.inputs import InputFinder, Inputs
from foretell.kubernetes.unrendered import (
    SAME_ERROR_PREFIX,
    ChangedInputs,
    describe_fetch_error,
    diff_inputs,
    strip_positions,
)
from foretell.model.context import DispatchContext
from foretell.model.digest import Key, derive_key_with_id, digest, digest_with_key
from foretell.model.plan import JsonObject
from foretell.model.result import (
    UNRENDERED,
    VALUES,
    KindResult,
    RemoteVersion,
    Unmasked,
    compare_remotes,
)
from foretell.secrets.change_notes import annotate_changes
from foretell.secrets.masking import MASK, Secrets
from foretell.secrets.names import SecretNames, get_name_patterns
from foretell.system.memory_cache import await_both_sides
from foretell.system.network import Network
from foretell.system.reads import Changes
from foretell.text.diff.fields import find_field_changes
from foretell.text.diff.unified import diff_texts
from foretell.text.yaml import Writer, dump

_NOT_PULLED = "not-pulled"
"""The reason of an error that makes the result unknown: the cluster may be able to pull."""
_PLACEHOLDER_HINT = (
    "*** may be a placeholder that the chart got in place of a secret. If the chart expects a "
    "certain format, add `placeholder` to the secret's reference in the inventory"
)
_GITOPS_KIND = re.compile(r"\nkind: (?:Application|ApplicationSet|HelmRelease|Kustomization)\n")

Values = dict[str, object]


@dataclass(frozen=True, slots=True)
class ChartRender(Manifests):
    """The objects of a chart or a live release. `inputs` is None for a live release."""

    inputs: HelmInputs | None = None
    folder: str = ""
    """The chart's folder in the pull request's repository, "" if it is elsewhere."""
    uses_latest_chart: bool = False
    """Whether the config has no revision, so that all versions use the same chart."""
    notes: tuple[str, ...] = ()
    """Warnings, for example that the last upgrade of the live release failed."""
    placeholders: Mapping[str, MaskedSecret] = field(default_factory=dict, repr=False)
    """The secret for each placeholder in the render."""
    deployer: Deployer = HELM
    remotes: frozenset[RemoteVersion] = frozenset()


@dataclass(frozen=True, slots=True)
class _SideOfRevision(Manifests):
    """One side of a plan of two revisions. `render` is None if it's unaffected or has an `error`.

    `changed_files` are those of both sides, or None if the chart is in another git repository.
    """

    side: ConfiguredSide[HelmConfig] = field(kw_only=True, repr=False)
    changes: Changes = field(kw_only=True, repr=False)
    changed_files: tuple[str, ...] | None = ()
    render: Manifests | None = None
    error: AgentRejected | None = None


class HelmAgent(ManifestAgent[HelmConfig]):
    """Renders a chart for both sides and compares the objects and the values."""

    type = "helm"
    shares_renders = True
    timeout = timedelta(minutes=10)
    request_keys = frozenset({"revision", "values"})
    optional_request_keys = frozenset({"apiVersions", "kubeVersion", "namespace", "releaseName"})
    repository_keys = optional_request_keys | {
        "chart",
        "revision",
        "timeout",
        "values",
        "valuesFiles",
    }
    config_reader = CONFIG
    subject = "the chart"
    unknown_current_hint = (
        "record the current version, compare with a base revision, or set a kubeconfig"
    )

    def __init__(self, tools: AgentTools) -> None:
        super().__init__(tools)
        self._cache_dir = tools.settings.cache_dir
        self._network = Network.from_settings(tools.settings)
        self.helm_renderer = HelmRenderer()

    async def render_sides(
        self,
        current: ConfiguredSide[HelmConfig] | None,
        proposed: ConfiguredSide[HelmConfig] | None,
    ) -> tuple[Manifests | None, Manifests | None]:
        """Render both sides, unless they are two revisions with the same inputs."""
        sides = [side for side in (current, proposed) if side]
        with mask_errors(prefix=CURRENT_ERROR_PREFIX):
            live = None if current else await self.read_deployed(sides[0])
        # Both sides of an upgrade are rendered as one, so that only their inputs differ.
        releases = {(side.config.namespace, _choose_release_name(side)) for side in sides}
        is_upgrade = len(releases) == 1 and (current or live) is not None

        async def render_side(
            side: ConfiguredSide[HelmConfig] | None, error_prefix: str = ""
        ) -> Manifests | None:
            with mask_errors(prefix=error_prefix):
                as_upgrade = is_upgrade or side is current
                if side is None:
                    return live
                render = await self.render(side, is_upgrade=as_upgrade)
                return await self._add_variants(side, render)

        finder = await self.make_input_finder(sides[0].context)
        if finder is None:
            return await await_both_sides(
                render_side(current, CURRENT_ERROR_PREFIX), render_side(proposed)
            )
        inputs = [await self._find_inputs(finder, side) for side in sides]
        changed = finder.changes.files & {path for item in inputs for path in item.paths}
        files: tuple[str, ...] | None = tuple(sorted(changed))
        is_affected = any(item.are_changed_by(finder.changes) for item in inputs)
        is_affected = is_affected or not has_same_config(current, proposed)
        if is_affected and any(item.has_remote_files for item in inputs):
            files = None

        async def render(side: ConfiguredSide[HelmConfig] | None) -> Manifests | None:
            if side is None:
                return live
            result = _SideOfRevision("", side=side, changes=finder.changes, changed_files=files)
            try:
                with mask_errors(side.secrets):
                    manifests = await render_side(side) if is_affected else None
                    await self._check_output(manifests)
                    return replace(result, render=manifests)
            except AgentRejected as error:
                return replace(result, error=error)

        return await await_both_sides(render(current), render(proposed))

    async def _check_output(self, render: Manifests | None) -> None:
        """Raise AmbiguousYaml before the comparison, so that rules can judge a repair."""
        if render:
            check = partial(self.tools.isolation.run, _check_objects, render.text, render.name)
            await self.tools.cache.get_or_create(digest("helm-output", render.cache_key), check)

    async def _add_variants(self, side: ConfiguredSide[HelmConfig], render: Manifests) -> Manifests:
        """Add what an upgrade of a new release deploys, or an install of an existing one.

        Later plans have these objects on both sides, so rules can judge them only now.
        """
        assert isinstance(render, ChartRender)
        inputs = render.inputs
        if inputs is None or not side.context.has_mandatory_rules:
            return render
        with suppress(RendererError):  # then it deploys nothing
            other = await self.helm_renderer.render_cached(
                self.tools, replace(inputs, is_upgrade=not inputs.is_upgrade), side.context.compare
            )
            return replace(render, variants=f"{other.text}\n---\n{other.second_render or ''}")
        return render

    async def _find_inputs(self, finder: InputFinder, side: ConfiguredSide[HelmConfig]) -> Inputs:
        """Return the files of the planned repository that a side's render depends on."""
        config, source = side.config, side.raw.source
        is_pulled = make_chart_reference(config) is not None
        if source is None or (config.repo_url and not is_pulled):
            return Inputs(has_remote_files=True)
        root = await self.sources.check_out_source(source)
        values = await finder.find_files(root, config.values_files)
        if is_pulled:
            return values
        return values | await find_chart_inputs(finder, root, config.chart)

    async def render(
        self, side: ConfiguredSide[HelmConfig], *, is_upgrade: bool = False
    ) -> Manifests:
        """Render the chart, once for all targets with equal inputs."""
        config, source = side.config, side.raw.source
        # `source` is the repository being planned. It has the chart if there is no `repoURL`, and
        # it has the values files if the chart is pulled.
        uses_planned_repository = (
            config.repo_url is None or make_chart_reference(config) is not None
        )
        planned_commit = (
            (source.repository, source.revision) if source and uses_planned_repository else None
        )
        plan_id = side.context.plan_id
        # Cache the chart per plan, so that a push to its branch doesn't change it during the plan.
        chart_key = digest(
            "helm-chart", plan_id, config.chart, config.repo_url, config.revision, planned_commit
        )
        (chart, remotes), binary = await asyncio.gather(
            self.tools.cache.get_or_create(chart_key, partial(self._load_chart, side)),
            get_helm(self.tools),
        )
        values_files = [
            await self.tools.cache.get_or_create(
                digest("helm-values-file", chart_key, name),
                partial(self.tools.isolation.run, read_values_file, chart, name),
            )
            for name in config.values_files
        ]
        inputs = make_helm_inputs(config, chart, _choose_release_name(side), values_files)
        inputs = replace(inputs, is_upgrade=is_upgrade)
        try:
            rendered = await self.helm_renderer.render_cached(
                self.tools, inputs, side.context.compare
            )
        except RendererError as error:
            message = Secrets(values=side.placeholders).mask_text(error.message)
            if MASK in message and any(name in str(inputs.values) for name in side.placeholders):
                message += f"\n{_PLACEHOLDER_HINT}"
            raise RendererError(message, reason=error.reason) from None
        return ChartRender(
            text=rendered.text,
            second_render=rendered.second_render or rendered.text,
            namespace=inputs.namespace,
            name=chart.name,
            cache_key=inputs.digest(binary),
            inputs=inputs,
            folder=find_chart_folder(config, chart, side.context),
            uses_latest_chart=config.revision is None and source is None,
            notes=rendered.notes if is_upgrade else tuple(inputs.list_install_notes()),
            placeholders=side.placeholders,
            values=inputs.computed_values,
            deployer=replace(HELM, is_server_side=not binary.is_version_3),
            remotes=remotes,
        )

    async def _load_chart(
        self, side: ConfiguredSide[HelmConfig]
    ) -> tuple[Chart, frozenset[RemoteVersion]]:
        """Return the chart, and the versions that were pulled for it."""
        versions = set()

        async def pull(reference: ChartReference) -> Path:
            pulled = await self._pull_chart(side, reference)
            versions.add(pulled.version)
            return pulled.path

        loader = ChartLoader(
            sources=self.sources,
            cache=self._cache_dir / "charts",
            pull=pull,
            isolation=self.tools.isolation,
            pulls_dependencies=self.tools.settings.allows_unlisted_sources,
        )
        chart = await loader.find(side.config, side.raw.source, side.context.plan_id)
        return chart, frozenset(versions)

    def reads_live_state(self, config: JsonObject) -> bool:
        """Return whether the config has a kubeconfig."""
        return "kubeconfig" in config

    async def read_deployed(self, side: ConfiguredSide[HelmConfig]) -> Manifests | None:
        """Return the live release, if the config has a kubeconfig."""
        if side.config.kubeconfig is None:
            return None
        name = _choose_release_name(side)
        release = await read_live_release(
            await get_helm(self.tools), name, side.config, self._network
        )
        if release is None:
            return None
        return ChartRender(
            text=release.text,
            namespace=side.config.namespace,
            name=f"the live release {name}",
            notes=(release.note,) if release.note else (),
            values=release.values,
        )

    async def compare_sides(
        self,
        current: Manifests | None,
        proposed: Manifests | None,
        context: DispatchContext,
        placeholders: frozenset[str],
    ) -> TargetDiff:
        """Compare both sides. Of two revisions, also say which changed files they read."""
        sides = [side for side in (current, proposed) if isinstance(side, _SideOfRevision)]
        if not sides:
            return await self._compare_renders(current, proposed, context, placeholders)
        if any(side.error for side in sides):
            diff = await self._compare_inputs(current, proposed, sides, placeholders)
            error, repaired = sides[0].error, sides[-1].render
            if repaired and error and error.reason not in (_NOT_PULLED, "timeout"):
                added = await self._compare_renders(None, repaired, context, placeholders)
                diff = judge_as_new(diff, added)
        elif any(side.render for side in sides):
            before, after = (
                side.render if isinstance(side, _SideOfRevision) else side
                for side in (current, proposed)
            )
            diff = await self._compare_renders(before, after, context, placeholders)
        else:
            return UNAFFECTED
        return replace(diff, changed_files=sides[0].changed_files)

    async def _compare_inputs(
        self,
        current: Manifests | None,
        proposed: Manifests | None,
        sides: Sequence[_SideOfRevision],
        placeholders: frozenset[str],
    ) -> TargetDiff:
        """Say why a side can't be rendered, and show the changes of its files and its config."""
        first, secrets = sides[0], placeholders.union(*(item.side.secrets for item in sides))
        before, after = (
            _describe_config(item.side.config) if isinstance(item, _SideOfRevision) else {}
            for item in (current, proposed)
        )
        renders = [item.render for item in sides if item.render]
        inputs = ChangedInputs(
            roots=(first.changes.base, first.changes.head),
            files=first.changed_files or (),
            configs=(before, after),
            names=get_name_patterns(first.side.context.compare),
            secrets=secrets,
            values=[render.values for render in renders],
            related="\n---\n".join(render.text for render in renders),
        )
        unknown = KindResult(MANIFEST, "", "", has_changes=None)
        results = (unknown, await self.tools.isolation.run(diff_inputs, inputs))
        failed, error = next((item, item.error) for item in reversed(sides) if item.error)
        message = Secrets(values=placeholders).mask_text(error.message)
        if _have_same_error(sides):
            await get_helm(self.tools)  # a missing helm fails on both sides too, and stays an error
            return TargetDiff(results, (f"changes are unknown: {SAME_ERROR_PREFIX}{message}",))
        if failed is proposed and error.reason not in (_NOT_PULLED, AmbiguousYaml.reason):
            return TargetDiff(results, failure=message)
        prefix = "" if failed is proposed else CURRENT_ERROR_PREFIX
        return TargetDiff(results, (f"changes are unknown: {prefix}{message}",))

    async def _compare_renders(
        self,
        current: Manifests | None,
        proposed: Manifests | None,
        context: DispatchContext,
        placeholders: frozenset[str],
    ) -> TargetDiff:
        """Compare the manifests, then add a values diff, template paths and chart warnings.

        If the current side is a live release, there is no values diff.
        """
        assert isinstance(current, ChartRender | None)
        assert isinstance(proposed, ChartRender | None)
        is_live = current is not None and current.inputs is None
        if is_live and current is not None and proposed is not None:
            second_render = await self._render_with_alternate_placeholders(current, proposed)
            proposed = _without_crds_folder(replace(proposed, second_render=second_render))
            text = await self.tools.isolation.run(
                mask_live_secrets, current.text, proposed.text, proposed.placeholders
            )
            current = replace(current, text=text)
        before, after = _prepare_comparison(current), _prepare_comparison(proposed)
        diff = await super().compare_sides(before, after, context, placeholders)
        results = diff.results
        if proposed and proposed.inputs and proposed.inputs.chart.may_deploy_other_dependencies:
            results = tuple(map(_replace_no_changes_with_unknown, results))
            if results[0].has_changes:  # the objects of the other dependency are still unknown
                results = (*results, KindResult(UNRENDERED, "", "", has_changes=None))
        if proposed is not None and proposed.folder:
            results = await self._add_template_files(results, proposed)
        diff = replace(diff, results=results)
        old, new = (side.releases if side else () for side in (before, after))
        if not is_live:
            diff = diff.add_chart_updates(assess_chart_updates(old, new, results[0].resources))
            values_result = await self._compare_values(current, proposed, context, placeholders)
            diff = replace(diff, results=(*diff.results, values_result))
        warnings = list(diff.warnings)
        notes = dict.fromkeys(note for side in (current, proposed) if side for note in side.notes)
        warnings += map(Secrets(values=placeholders).mask_text, notes)
        warnings += _list_chart_warnings(current, proposed, context)
        versions = (side.remotes if side else frozenset() for side in (current, proposed))
        remotes, remote_notes = compare_remotes(*versions)
        if changes_an_owner(results[0]):
            diff = replace(diff, is_input_complete=False, is_fully_shown=False)
        if context.revisions and has_new_queries(*(_list_charts(side) for side in (old, new))):
            diff = replace(diff, is_input_complete=False)
        return replace(diff, warnings=(*warnings, *remote_notes), remotes=tuple(remotes))

    async def _render_with_alternate_placeholders(
        self, live: ChartRender, proposed: ChartRender
    ) -> str | None:
        """Render again with different secret placeholders, to find values derived from secrets.

        For example, the checksum of a password always differs from the live checksum, because the
        chart got a placeholder instead of the password. With another placeholder, the checksum also
        differs between the two renders, so the diff ignores it as random.

        If the live release has different secrets, the checksum really changes, so return the
        existing second render instead.
        """
        inputs, placeholders = proposed.inputs, proposed.placeholders
        assert inputs is not None, "the proposed side is rendered"
        if not has_same_secrets(live.values, inputs.values, placeholders):
            return proposed.second_render
        binary = await get_helm(self.tools)
        inputs = replace(inputs, values=swap_placeholders(inputs.values, placeholders))
        rendered: HelmOutput = await self.tools.cache.get_or_create(
            inputs.digest(binary), lambda: self.helm_renderer.render(binary, inputs)
        )
        text = rendered.second_render or rendered.text
        return await self.tools.isolation.run(restore_placeholders, text, placeholders)

    async def _compare_values(
        self,
        current: ChartRender | None,
        proposed: ChartRender | None,
        context: DispatchContext,
        placeholders: frozenset[str],
    ) -> KindResult:
        secret_names = get_name_patterns(context.compare)
        hmac_key = derive_key_with_id(self.tools.secret_key, "content")
        manifests = [side.text for side in (current, proposed) if side]
        values = (current.values if current else None, proposed.values if proposed else None)
        cache_keys = [side.cache_key if side else "" for side in (current, proposed)]
        return await self.tools.cache.get_or_create(
            digest("helm-values", cache_keys, asdict(secret_names), sorted(placeholders)),
            lambda: self.tools.isolation.run(
                _compare_masked_values, values, manifests, secret_names, placeholders, hmac_key
            ),
        )

    async def _add_template_files(
        self, results: tuple[KindResult, ...], proposed: ChartRender
    ) -> tuple[KindResult, ...]:
        """Add to each changed object the path of the template that renders it."""
        assert proposed.inputs is not None
        chart = proposed.inputs.chart
        files = await self.tools.cache.get_or_create(
            digest("helm-files", proposed.cache_key, proposed.folder),
            lambda: self.tools.isolation.run(
                find_template_files, proposed.text, chart, proposed.folder
            ),
        )
        return attach_template_files(results, files)

    async def _pull_chart(
        self, side: ConfiguredSide[HelmConfig], reference: ChartReference
    ) -> PulledChart:
        from foretell.kubernetes.helm.pull.puller import pull_chart  # slow to import

        context, url = side.context, reference.url
        # A pull request can change the name of the chart, so the base decides if there is one.
        is_listed = not context.base and reference == make_chart_reference(side.config)
        try:
            return await pull_chart(
                self.tools,
                self.sources,
                reference,
                context.plan_id,
                context.base,
                is_listed=is_listed,
            )
        except AgentError as error:
            if context.revisions is None:
                raise
            name, is_local = f"a chart from {url.server}", self.tools.settings.is_local
            message = describe_fetch_error(error, name, is_local=is_local)
            raise AgentRejected(message, reason=_NOT_PULLED) from None


def _have_same_error(sides: Sequence[_SideOfRevision]) -> bool:
    """Return whether the chart is invalid in the same way with and without the change."""
    messages = [
        strip_positions(side.error.message)
        for side in sides
        if side.error and side.error.reason == AgentRejected.reason
    ]
    return len(messages) == 2 and messages[0] == messages[1]


def _check_objects(text: str, chart_name: str) -> None:
    with suppress(InvalidRequest):  # the comparison reports it, with secrets masked
        parse_renders([RawRender(text, f"the output of chart {chart_name}", "")])


def _list_charts(releases: Sequence[ReleaseObjects]) -> list[ChartVersion]:
    return [chart for release in releases for chart in release.charts]


def _describe_config(config: HelmConfig) -> dict[str, Any]:
    """Return the keys that a render depends on, without those that may have credentials."""
    keys = config.model_dump(by_alias=True, exclude_defaults=True)
    reference = make_chart_reference(config)
    shown = {key: keys[key] for key in keys.keys() - {"repoURL", "kubeconfig", "timeout"}}
    return shown | ({"chart": reference.name} if reference else {})


def _choose_release_name(side: ConfiguredSide[HelmConfig]) -> str:
    return side.config.release_name or str(side.raw.deployment.get("slug", "release"))


def _prepare_comparison(side: ChartRender | None) -> ChartRender | None:
    """Add the release, and the defaults of dependencies, so that their secrets are masked."""
    if side is None:
        return None
    release = ReleaseObjects(side.deployer, side.text, namespace=side.namespace)
    if side.inputs is None:
        return replace(side, releases=(release,))
    chart = replace(side.inputs.describe_chart(), is_random=side.second_render != side.text)
    name = f"{side.inputs.namespace}/{side.inputs.release_name}"
    release = replace(release, name=name, chart=chart, charts=(chart,))
    values = [side.values, *side.inputs.chart.info.dependency_values]
    return replace(
        side, releases=(release,), values=values, kube_version=side.inputs.kube_version or ""
    )


def _without_crds_folder(side: ChartRender) -> ChartRender:
    """Return the render without the objects of `crds/`, which a live release never lists."""
    second_render = side.second_render and split_crds_folder(side.second_render)[0]
    return replace(
        side,
        text=split_crds_folder(side.text)[0],
        second_render=second_render,
        cache_key=digest("released", side.cache_key),
    )


def _compare_masked_values(
    values: tuple[Values | None, Values | None],
    manifests: Sequence[str],
    secret_names: SecretNames,
    placeholders: frozenset[str],
    hmac_key: Key,
) -> KindResult:
    """Compare the values of both sides. Secrets of the manifests are masked too."""
    secrets = Secrets(secret_names, placeholders)
    for manifest in manifests:
        collect_secrets(manifest, secrets)
    return compare_values(*values, secrets, hmac_key)


def _replace_no_changes_with_unknown(result: KindResult) -> KindResult:
    return replace(result, has_changes=None) if result.has_changes is False else result


def _list_chart_warnings(
    current: ChartRender | None, proposed: ChartRender | None, context: DispatchContext
) -> Iterator[str]:
    if proposed is None or proposed.inputs is None:
        return
    chart = proposed.inputs.chart
    yield from chart.warnings
    if current and current.uses_latest_chart and proposed.uses_latest_chart:
        tags = {side.version.tag for side in (context.current, context.proposed) if side}
        if len(tags) > 1:
            yield (
                f"both versions are rendered from {chart.name} as it is now: to see what changes "
                "in the chart, set repoURL and a revision such as {{ version.tag }}"
            )
    if chart.info.uses_capabilities and not proposed.inputs.api_versions:
        yield (
            "the chart reads .Capabilities.APIVersions, but a plan knows only the built-in APIs, "
            "so objects may be missing on both sides: list the cluster's other APIs in apiVersions"
        )
    if _GITOPS_KIND.search(proposed.text):
        yield (
            "the chart has Flux or Argo CD objects. To compare what they deploy, use the agent "
            "`manifests` and set `helm` in its config"
        )
    if chart.info.has_external_schema:
        yield SKIPPED_SCHEMA_NOTE
    if chart.info.uses_lookup:
        yield "the chart calls `lookup`, which returns nothing in a plan"


def compare_values(
    current: Mapping[str, Any] | None,
    proposed: Mapping[str, Any] | None,
    secrets: Secrets,
    hmac_key: Key,
) -> KindResult:
    """Compare the values of both sides as canonical YAML.

    Secrets are masked, so the diff shows only whether they changed. The content hash is an HMAC,
    because it covers the unmasked values.
    """
    for side in (current, proposed):
        secrets.collect(side)
    old = secrets.mask_manifest(current)
    new = annotate_changes(secrets, current, proposed, old, secrets.mask_manifest(proposed))
    before, after = _dump_values(old), _dump_values(new)
    fields = find_field_changes(Writer().locate(old), Writer().locate(new)) if old and new else ()
    diff = diff_texts(before, after, names=("values (current)", "values (proposed)"), fields=fields)
    return KindResult(
        kind=VALUES,
        current=before,
        proposed=after,
        has_changes=_dump_values(current) != _dump_values(proposed),
        content_hash=digest_with_key(SCHEME, hmac_key.secret, proposed),
        plan_key_id=hmac_key.id,
        diff=diff.text,
        additions=diff.additions,
        deletions=diff.deletions,
        fields=fields,
        unmasked=Unmasked(
            current=[] if current is None else [current],
            proposed=[] if proposed is None else [proposed],
            secrets=secrets.list_values(),
        ),
    )


def _dump_values(values: Mapping[str, Any] | None) -> str:
    return "" if values is None else dump(values)
