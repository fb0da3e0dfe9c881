"""Find the edits of a chart that no render shows, if the plan may lack some of its values.

    {{ if .Values.extra.enabled }}      off in every values file, but a pipeline turns it on
    kind: ConfigMap                     so an edit here changes nothing in the plan

An empty diff proves nothing then, and the diff of another edit would hide this one. Helm doesn't
report which lines it has run, so each edit is tested: the chart is rendered without that edit, and
if the output stays the same in all of the chart's releases, the edit is *unseen* (ADR 71).

The plan lacks values if discovery has guessed them, or if CI passes `--set` keys that the inventory
doesn't account for. A placeholder accounts for a key, unless that key is a *switch*.

A plan also lacks the cluster, so the edits of a template that queries it get the same test. For
`.Capabilities`, an edit only counts if it shows in a render with other APIs or another version.
"""

import tempfile
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence, Set
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import Any, Self

from foretell.errors import AgentRejected
from foretell.frozen import Frozen, replace
from foretell.kubernetes.diff.chart_versions import ClusterRead
from foretell.kubernetes.helm.actions import blank_yaml_comments
from foretell.kubernetes.helm.apis import list_api_sets, list_compared_versions
from foretell.kubernetes.helm.archives import pack_patched_chart
from foretell.kubernetes.helm.client import get_helm
from foretell.kubernetes.helm.edits import (
    MAX_EDITS,
    FileEdit,
    FilePatch,
    ValueEdit,
    list_file_edits,
    list_value_edits,
    with_value,
)
from foretell.kubernetes.helm.render import ChartError, HelmOutput
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.kubernetes.helm.template_features import TemplateFeature
from foretell.kubernetes.helm.value_reads import ValuePath
from foretell.kubernetes.helm.value_uses import (
    FeatureUses,
    Switches,
    read_feature_uses,
    read_switches,
)
from foretell.kubernetes.releases.placeholders import list_stated_placeholders
from foretell.kubernetes.releases.renderer import run_release
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import GitPath, Release
from foretell.model.diagnostic import Diagnostic
from foretell.model.digest import digest
from foretell.model.inventory import ChartRelease, Guesses
from foretell.model.sides import Sides
from foretell.reasons import Reason
from foretell.system.isolation.scratch import get_scratch_directory
from foretell.text.wording import join_names

_CLUSTER_READS: Mapping[ClusterRead, tuple[TemplateFeature, str]] = {
    "lookup": (
        TemplateFeature.LOOKUP,
        "It may depend on `lookup`, which returns nothing in a plan",
    ),
    "APIs": (
        TemplateFeature.CAPABILITIES,
        "The chart checks the cluster's APIs: list them in `apiVersions`",
    ),
    "version": (
        TemplateFeature.KUBE_VERSION,
        "The chart checks the Kubernetes version: set `kubeVersion`",
    ),
}
"""The feature behind each kind of query, and the advice for an edit that it hides."""


class _Render(Frozen):
    """A release in one revision, which can be rendered again with a difference."""

    context: RenderContext
    inputs: HelmInputs
    output: HelmOutput
    ci_keys: Sequence[ValuePath]

    async def repeat(self, **settings: Any) -> Self:
        """Render the release with other fields in its `HelmInputs`. Raises ChartError."""
        inputs = replace(self.inputs, **settings)
        return replace(self, inputs=inputs, output=await self.context.run_helm(inputs))

    async def find_uses(self, feature: TemplateFeature) -> FeatureUses:
        tools = self.context.tools
        chart = self.inputs.chart
        return await tools.cache.get_or_create(
            digest("feature-uses", chart.info.content_digest, feature.name, chart.root is None),
            partial(tools.isolation.run, read_feature_uses, chart, feature),
        )

    async def changes_with(self, inputs: HelmInputs, patch: FilePatch | None = None) -> bool:
        """Return whether other values or patched files change the output."""
        try:
            # A packed copy may differ in other ways, so it's only compared with another copy.
            original = self.output.text if patch is None else await self._run_copy(inputs, {})
        except ChartError:
            return False

        try:
            text = await (self._run(inputs) if patch is None else self._run_copy(inputs, patch))
        except ChartError as error:
            # A template that fails has run. A syntax error or a timeout proves nothing.
            return bool(error.failure.lines)
        return await self.context.tools.isolation.run(_differs, text, original, self.output)

    async def _run(self, inputs: HelmInputs) -> str:
        context = replace(self.context, finds_random_values=False)
        output = await context.run_helm(replace(inputs, skips_schema_validation=True))
        return output.text

    async def _run_copy(self, inputs: HelmInputs, patch: FilePatch) -> str:
        tools = self.context.tools
        chart = inputs.chart
        key = digest("patched", inputs.digest(await get_helm(tools)), repr(sorted(patch.items())))

        async def pack_and_run() -> str:
            with tempfile.TemporaryDirectory(dir=get_scratch_directory()) as directory:
                path = Path(directory, "chart.tgz")
                path.write_bytes(await tools.isolation.run(pack_patched_chart, chart.path, patch))
                copy = replace(chart, path=path, info=replace(chart.info, content_digest=key))
                return await self._run(replace(inputs, chart=copy))

        return await tools.cache.get_or_create(key, pack_and_run)


def _differs(text: str, original: str, output: HelmOutput) -> bool:
    """Compare two renders, apart from comments, empty lines and the random lines of `output`."""
    lines = _list_lines(text)
    original_lines = _list_lines(original)
    if output.second_render is None or output.second_render == output.text:
        return lines != original_lines

    fixed_lines = Counter(original_lines) & Counter(_list_lines(output.second_render))
    return len(lines) != len(original_lines) or bool(fixed_lines - Counter(lines))


def _list_lines(text: str) -> list[bytes]:
    lines = blank_yaml_comments(text.encode(errors="replace")).splitlines()
    return list(filter(None, map(bytes.rstrip, lines)))


class _RenderPair(Frozen):
    """A release that renders in both revisions."""

    base: _Render
    head: _Render

    @property
    def texts(self) -> Sides[str]:
        return Sides(self.base.output.text, self.head.output.text)

    async def shows(self, edit: FileEdit | ValueEdit) -> bool:
        base, head = self.base, self.head
        if isinstance(edit, FileEdit):
            for render, patch in ((head, edit.patches.head), (base, edit.patches.base)):
                if patch is not None and await render.changes_with(render.inputs, patch):
                    return True
            return False

        if not edit.applies_to(base.inputs, head.inputs):
            return False
        if await head.changes_with(with_value(head.inputs, edit.path, edit.old)):
            return True
        # Another edit may switch off or remove the code that has read the old value.
        return await base.changes_with(with_value(base.inputs, edit.path, edit.new))


async def diagnose_unseen_edits(
    contexts: Sides[RenderContext], release: Sides[Release], guesses: Guesses
) -> list[Diagnostic]:
    """Return the diagnostics for a release that helm installs directly, in both revisions."""
    own = await _render_pair(contexts, release)
    if own is None:
        return []  # the plan reports the error

    keys = sorted({*own.base.ci_keys, *own.head.ci_keys})
    switches = await _find_switches(own.head, keys)
    missing = set(keys) - switches.keys - list_stated_placeholders(release.earliest)
    # A hand-written deployment has no `releases`. An edit for one of its targets would be unseen in
    # all the others, so only switches count there.
    lacks_values = guesses.has_guessed_values or bool(missing and guesses.releases)
    if not (lacks_values or switches.keys):
        return []

    chart = own.head.inputs.chart.info.name
    all_edits = await _list_edits(own)
    edits = [edit for edit in all_edits if lacks_values or edit.depends_on(switches)]
    releases = _ChartReleases(contexts, release, guesses.releases)
    if len(all_edits) > MAX_EDITS:
        problem = _describe_too_many(chart)
    elif names := await _name_unseen(edits, own, releases, switches):
        problem = _describe_unseen(names, chart)
    else:
        return _note_switches(switches)

    advice = _explain_missing_values(guesses, switches, missing)
    return [Diagnostic(Reason.UNSEEN_EDIT, f"{problem}. {advice}")]


async def diagnose_edits_behind_values(
    contexts: Sides[RenderContext], release: Sides[Release]
) -> Diagnostic | None:
    """Report all edits that don't show, for a release that lacks the values from a Secret."""
    pair = await _render_pair(contexts, release)
    if pair is None:
        return None

    chart = pair.head.inputs.chart.info.name
    edits = await _list_edits(pair)
    if len(edits) > MAX_EDITS:
        problem = _describe_too_many(chart)
    elif names := {edit.name for edit in edits if not await pair.shows(edit)}:
        problem = _describe_unseen(sorted(names), chart)
    else:
        return None
    return Diagnostic(Reason.UNSEEN_EDIT, f"{problem}. The values from a Secret may turn it on")


async def diagnose_edits_behind_queries(
    contexts: Sides[RenderContext], release: Sides[Release], reads: Sequence[ClusterRead]
) -> Diagnostic | None:
    """Report the edits that a template may only use with the real results of these queries."""
    pair = await _render_pair(contexts, release)
    if pair is None:
        return None
    chart = pair.head.inputs.chart
    if not contexts.latest.is_local(release.latest.chart):
        # Only the values are the author's edits, and not the changes of a new chart version.
        try:
            pair = replace(pair, base=await pair.base.repeat(chart=chart))
        except ChartError:
            return None

    if not await _list_edits(pair):
        return None
    for read in reads:
        feature, advice = _CLUSTER_READS[read]
        if problem := await _describe_edits_behind(feature, pair):
            return Diagnostic(Reason.UNSEEN_EDIT, f"{problem}. {advice}")
    return None


async def _describe_edits_behind(feature: TemplateFeature, pair: _RenderPair) -> str | None:
    """Name the edits that a feature hides from the render, or return None if it hides none."""
    uses = Sides(await pair.base.find_uses(feature), await pair.head.find_uses(feature))
    file_edits = await _list_file_edits(pair)
    all_edits: Iterable[FileEdit | ValueEdit] = chain(
        file_edits, list_value_edits(pair.base.inputs, pair.head.inputs)
    )
    edits = list(islice((edit for edit in all_edits if edit.is_near(uses)), MAX_EDITS + 1))
    may_lack_edits = len(file_edits) > MAX_EDITS and uses.base != uses.head
    if not (edits or may_lack_edits):
        return None

    # `lookup` can return anything, so no other render can confirm that it hides an edit.
    others = []
    if feature is not TemplateFeature.LOOKUP:
        others = await _render_for_other_clusters(feature, pair, uses)
        if not others:
            return None

    chart = pair.head.inputs.chart.info.name
    if may_lack_edits or len(edits) > MAX_EDITS:
        return _describe_too_many(chart)
    unseen = [edit for edit in edits if not await pair.shows(edit)]
    if others:
        unseen = [edit for edit in unseen for other in others if await other.shows(edit)]
    return _describe_unseen(sorted({edit.name for edit in unseen}), chart) if unseen else None


async def _render_for_other_clusters(
    feature: TemplateFeature, pair: _RenderPair, uses: Sides[FeatureUses]
) -> list[_RenderPair]:
    """Render with other APIs or versions, and return the pairs in which further lines change."""
    run_isolated = pair.head.context.tools.isolation.run
    code = b"\n".join(text for side in uses for text in side.templates.values())
    clusters: list[dict[str, object]]
    if feature is TemplateFeature.KUBE_VERSION:
        versions = await run_isolated(list_compared_versions, code)
        clusters = [{"kube_version": version} for version in versions]
    else:
        clusters = [{"api_versions": apis} for apis in await run_isolated(list_api_sets, code)]

    others = []
    for settings in clusters:
        try:
            other = _RenderPair(
                await pair.base.repeat(**settings), await pair.head.repeat(**settings)
            )
        except ChartError:
            continue  # the release can't be deployed to such a cluster
        if await run_isolated(_changes_more_lines, other.texts, pair.texts):
            others.append(other)
    return others


def _changes_more_lines(texts: Sides[str], shown: Sides[str]) -> bool:
    """Return whether `texts` add or remove a line that the `shown` renders don't."""
    old, new, shown_old, shown_new = (Counter(text.splitlines()) for text in (*texts, *shown))
    return not (new - old <= shown_new - shown_old and old - new <= shown_old - shown_new)


def _describe_too_many(chart: str) -> str:
    return f"the chart {chart} has too many edits to check that the diff shows each of them"


def _describe_unseen(names: Sequence[str], chart: str) -> str:
    return f"an edit of {_join_code(names)} doesn't show in this render of the chart {chart}"


def _note_switches(switches: Switches) -> list[Diagnostic]:
    if not switches.keys:
        return []
    detail = f"the render lacks {_join_keys(switches.keys)}, which your CI passes with `--set`"
    return [Diagnostic(Reason.NOTE, detail, is_preexisting=True)]


def _explain_missing_values(guesses: Guesses, switches: Switches, others: Set[ValuePath]) -> str:
    keys = switches.keys or others
    if not keys:
        return "Your real values may use it. To plan with them, list the chart in `discovery.apps`"

    cause = f"It may depend on {_join_keys(keys)}, which your CI passes with `--set`"
    if guesses.has_guessed_values:
        return f"{cause}. List the chart in `discovery.apps`, with its `--set` keys"
    if switches.keys:
        return f"{cause}. A switch needs its real value: add it to `values` in the inventory"
    return f"{cause}. Add each key to `placeholders` or `values` in the chart's entry"


def _join_keys(keys: Set[ValuePath]) -> str:
    return _join_code(sorted(map(".".join, keys)))


def _join_code(names: Sequence[str]) -> str:
    return join_names([f"`{name}`" for name in names])


async def _render_pair(
    contexts: Sides[RenderContext], release: Sides[Release]
) -> _RenderPair | None:
    renders = []
    for context, revision in zip(contexts, release, strict=True):
        try:
            render = await run_release(context, revision)
        except AgentRejected:
            return None
        if render.output is None:
            return None
        renders.append(_Render(context, render.inputs, render.output, render.ci_keys))
    return _RenderPair(*renders)


async def _find_switches(render: _Render, keys: Sequence[ValuePath]) -> Switches:
    if not keys:
        return Switches()
    tools = render.context.tools
    chart = render.inputs.chart
    return await tools.cache.get_or_create(
        digest("switches", chart.info.content_digest, keys),
        partial(tools.isolation.run, read_switches, chart, keys),
    )


async def _list_edits(pair: _RenderPair) -> list[FileEdit | ValueEdit]:
    value_edits = list_value_edits(pair.base.inputs, pair.head.inputs)
    return [*await _list_file_edits(pair), *islice(value_edits, MAX_EDITS + 1)]


async def _list_file_edits(pair: _RenderPair) -> list[FileEdit]:
    tools = pair.head.context.tools
    old, new = pair.base.inputs.chart, pair.head.inputs.chart
    return await tools.cache.get_or_create(
        digest("file-edits", old.info.content_digest, new.info.content_digest),
        partial(tools.isolation.run, list_file_edits, old, new),
    )


class _ChartReleases:
    """All releases of a chart, which are rendered when they're first needed."""

    def __init__(
        self, contexts: Sides[RenderContext], own: Sides[Release], releases: Sequence[ChartRelease]
    ) -> None:
        self._contexts = contexts
        self._releases = [own.map(partial(_configure, release)) for release in releases]
        self._pairs: list[_RenderPair | None] = []

    async def show(self, edit: FileEdit | ValueEdit) -> bool:
        for index, release in enumerate(self._releases):
            if index == len(self._pairs):
                self._pairs.append(await _render_pair(self._contexts, release))
            pair = self._pairs[index]
            if pair and await pair.shows(edit):
                return True
        return False


def _configure(other: ChartRelease, release: Release) -> Release:
    files = map(GitPath, other.values_files)
    return replace(
        release, name=other.name, namespace=other.namespace, values=(*files, other.values)
    )


async def _name_unseen(
    edits: Sequence[FileEdit | ValueEdit],
    own: _RenderPair,
    releases: _ChartReleases,
    switches: Switches,
) -> list[str]:
    names = []
    for edit in edits:
        if edit.name in names:
            continue
        if edit.depends_on(switches):
            # CI may turn it on for this release, whose policies then have to see it.
            is_shown = await own.shows(edit)
        elif isinstance(edit, ValueEdit):
            is_shown = await own.shows(edit) or await releases.show(edit)
        else:
            # All targets of the chart try the releases in the same order, and share those runs.
            is_shown = await releases.show(edit) or await own.shows(edit)
        if not is_shown:
            names.append(edit.name)
    return names
