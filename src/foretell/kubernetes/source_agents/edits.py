"""Record which changed files of a source have a visible effect on its objects.

    charts/web/templates/web.yaml      Deployment `web` comes from it, and changes    shown
    charts/web/templates/extra.yaml    it's switched off, or only refactored          unseen
    charts/web/values.yaml             only a comment changes                         neither

This only compares the two renders that the plan has anyway. It doesn't find out why an edit is
unseen, or whether other values would show it: see docs/concepts/contract.md.
`diagnostics/edits.py` and `planning/unseen_edits.py` draw the consequences.
"""

import re
from collections.abc import Callable, Mapping, Set
from pathlib import Path

from foretell.frozen import Frozen, replace
from foretell.kubernetes.deployers.chart_versions import ChartVersion
from foretell.kubernetes.diff.randomness.stable_text import digest_stable_text
from foretell.kubernetes.helm.edits import ChartFile, FileRole, classify_chart_files, select_edited
from foretell.kubernetes.source_agents.needed_values import list_supplied_values
from foretell.kubernetes.source_agents.pairs import FileEffects, Render, SourcePair, SourcePairs
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.pointers import select_pointers
from foretell.kubernetes.sources.services import RenderServices
from foretell.kubernetes.sources.specs import DeploySpec, Release
from foretell.model.sides import Sides
from foretell.system.reads import compare_directories
from foretell.system.tree import safe_join
from foretell.text.paths import join

_CODE = (FileRole.TEMPLATE, FileRole.HELPER)
_INPUTS = (*_CODE, FileRole.VALUES)
_CHART_LABEL_START = r" +(?:helm\.sh/)?chart: \S{1,63}?-(?=v?\d+\.\d)"
_CHART_LABEL = re.compile(rf"(?m)^({_CHART_LABEL_START}).*")
_VERSION_LABEL = re.compile(rf"(?m)^( +app\.kubernetes\.io/version: |{_CHART_LABEL_START}).*")
"""Matches a label of the chart's or the app's version. The group is the text before the version."""
_CHECKSUM = re.compile(r"(?m)^( +checksum/[\w.-]+: ).*")


class EditTracer(Frozen):
    """Adds the `FileEffects` to the sources of one target. `roots` are its two checkouts."""

    services: RenderServices
    roots: Sides[Path]
    is_guessed: bool

    async def trace(self, pairs: SourcePairs) -> SourcePairs:
        """Return the pairs, with the `effects` of each affected one."""
        has_diff = any(pair.changes_objects for pair in pairs.affected)
        changes_values = any(map(_changes_values, pairs.affected))

        traced = []
        for pair in pairs.pairs:
            if not pair.is_affected or any(one.replaced_by for one in pair):
                traced.append(pair)
                continue
            if any(one.lacks_objects for one in pair):
                traced.append(await self._trace_rendered_sources(pair))
                continue

            paths = pair.changed_files
            if not pairs.tracks_files and _list_directories(pair) and not pair.changes_objects:
                paths = await self._run(_compare_charts, _list_directories(pair))
            # The effect of a file in Git LFS is unknown, which its own diagnostic reports.
            paths -= {pointer.file for pointer in select_pointers(pair.problems)}
            files = await self._classify(pair, paths)
            effects = await self._trace_charts(pair, files)

            # A file outside of a chart, such as a helmfile, may take effect in any other source.
            others = paths - files.keys()
            if others and has_diff:
                effects = replace(effects, shown=effects.shown | others, changes_only_charts=False)
            elif others and (edited := await self._run(select_edited, sorted(others))):
                effects = replace(effects, changes_only_charts=False)
                is_guessed = self.is_guessed and not pair.source.has_manifest
                if changes_values or is_guessed or pair.source.pipeline:
                    effects = replace(effects, unseen=effects.unseen | edited)
            traced.append(replace(pair, effects=effects))
        return replace(pairs, pairs=traced)

    async def _trace_rendered_sources(self, pair: SourcePair) -> SourcePair:
        """Trace an incomplete Application, if one of its sources is a chart that did render."""
        old, new = ({chart.directory for chart in side} - {None} for side in pair.charts)
        problems = [problem for problem in pair.problems if problem.lacks_objects]
        if not old or old != new or any(problem.source_index is None for problem in problems):
            return pair

        effects = await self._trace_charts(pair, await self._classify(pair, pair.changed_files))
        return replace(pair, effects=replace(effects, changes_only_charts=False))

    async def _trace_charts(self, pair: SourcePair, files: Mapping[str, ChartFile]) -> FileEffects:
        """Return the effects of the changed files of a source's charts and values."""
        inputs = {path: file for path, file in files.items() if file.role in _INPUTS}
        packaging = [path for path, file in files.items() if file.role is FileRole.PACKAGING]
        shown = _select_shown(pair, inputs)
        if shown and packaging and pair.base and pair.head:
            shown = _omit_relabeled(pair.base, pair.head, {path: inputs[path] for path in shown})
        if not (pair.base and pair.head):
            return FileEffects(shown)
        if list_supplied_values(pair):  # the base's placeholder may equal the new value
            shown |= {path for path, file in inputs.items() if file.role is FileRole.VALUES}

        code = {path for path, file in inputs.items() if file.role in _CODE}
        candidates = sorted((inputs.keys() - shown) | code)
        edited = await self._run(select_edited, candidates) if candidates else set()

        # A template uses `appVersion` like a default value.
        bumped = {path for path, file in files.items() if file.edits_app_version}
        if bumped and any(chart.reads_app_version for chart in pair.head.charts):
            edited = edited | bumped
            base, head = (_blank_versions(render, _CHART_LABEL) for render in pair)
            if SourcePair(base, head).changes_objects:
                shown |= bumped

        unseen = frozenset(edited - shown)
        # A subchart with a new version may be the team's own, and not a vendored copy.
        updates_code = any("/templates/" in path for path in packaging)
        return FileEffects(
            shown,
            unseen,
            cluster_reads={path: files[path].cluster_reads for path in unseen},
            edits_code=updates_code or not code.isdisjoint(edited),
            changes_only_charts=pair.has_same_spec and not packaging,
        )

    async def _classify(self, pair: SourcePair, paths: Set[str]) -> dict[str, ChartFile]:
        """Return the files that belong to the source's charts, or are their values files."""
        charts = _list_charts(pair)
        values_files = paths & {path for chart in charts for path in chart.values_files}
        values = dict.fromkeys(values_files, ChartFile(FileRole.VALUES))

        candidates = paths - values_files - pair.source.inputs.paths
        if not (candidates and _list_directories(pair)):
            return values

        files = await self._run(classify_chart_files, sorted(candidates))
        helpers = _select_read_files(pair, files)
        if _has_only_charts(pair.head_or_base):
            helpers |= candidates - files.keys()  # the chart has a symbolic link to them
        return values | files | dict.fromkeys(helpers, ChartFile(FileRole.HELPER))

    async def _run[T](self, step: Callable[[Sides[Path], list[str]], T], paths: list[str]) -> T:
        """Call `step` in the sandbox. The targets of a chart share the result."""
        return await self.services.run_once(step, self.roots, paths)


def _select_shown(pair: SourcePair, files: Mapping[str, ChartFile]) -> frozenset[str]:
    """Return the files that a changed object of the source may come from."""
    if not (files and pair.changes_objects):
        return frozenset()

    old, new = ({item for chart in side for item in chart.outputs.items()} for side in pair.charts)
    templates = {template for template, _ in old ^ new}
    directories = _list_directories(pair)

    def is_shown(path: str, file: ChartFile) -> bool:
        # The objects of a packed or renamed dependency have "" as their template.
        may_be_unnamed = file.chart not in directories and "" in templates
        return file.role is not FileRole.TEMPLATE or path in templates or may_be_unnamed

    return frozenset(path for path, file in files.items() if is_shown(path, file))


def _omit_relabeled(base: Render, head: Render, files: Mapping[str, ChartFile]) -> frozenset[str]:
    """Leave out the files whose objects only get the labels of a new chart version."""
    base, head = _blank_versions(base), _blank_versions(head)
    if not SourcePair(base, head).changes_objects:
        return frozenset()

    old, new = _digest_by_file(base), _digest_by_file(head)
    equal = {path for path, _ in old.items() & new.items()}
    templates = {path for path, file in files.items() if file.role is FileRole.TEMPLATE}
    return frozenset(files.keys() - (templates & equal))


def _blank_versions(render: Render, label: re.Pattern[str] = _VERSION_LABEL) -> Render:
    """Remove the values of version labels from the texts, and of checksums that may cover one."""
    configs = (obj for obj in render.objects if obj.kind in ("ConfigMap", "Secret"))
    has_labeled_config = any(label.search(obj.text) for obj in configs)

    def blank(obj: RenderedObject) -> RenderedObject:
        text = label.sub(r"\1", obj.text)
        return replace(obj, text=_CHECKSUM.sub(r"\1", text) if has_labeled_config else text)

    first, second = (list(map(blank, one)) for one in (render.objects, render.second_render))
    return replace(render, objects=first, second_render=second)


def _digest_by_file(render: Render) -> Mapping[str, str]:
    renders = render.objects, render.second_render
    first, second = ([(obj.file, obj.text) for obj in objects] for objects in renders)
    return digest_stable_text(first, second)


def _select_read_files(pair: SourcePair, files: Mapping[str, ChartFile]) -> set[str]:
    """Return the files that count as helpers, although they're no templates."""
    if all(file.role in (FileRole.OTHER, FileRole.VALUES) for file in files.values()):
        # The digest has a file such as `docs/a.txt` only if a template may read it.
        old, new = ([chart.templates_digest for chart in side] for side in pair.charts)
        others = {path for path, file in files.items() if file.role is FileRole.OTHER}
        has_notes = any(path.endswith("/NOTES.txt") for path in others)
        return others if old != new and not has_notes else set()

    reads_files = any(chart.reads_files for chart in _list_charts(pair))
    return {path for path, file in files.items() if reads_files and file.role is FileRole.DATA}


def _compare_charts(roots: Sides[Path], directories: list[str]) -> frozenset[str]:
    """Return the files of these charts that differ, for a plan without a list of changed files."""
    paths = set[str]()
    for directory in directories:
        base, head = (safe_join(root, directory) for root in roots)
        if base.is_dir() and head.is_dir():
            paths.update(join(directory, name) for name in compare_directories(base, head))
    return frozenset(paths)


def _list_charts(pair: SourcePair) -> list[ChartVersion]:
    return [chart for render in pair for chart in render.charts]


def _list_directories(pair: SourcePair) -> list[str]:
    return sorted({chart.directory for chart in _list_charts(pair) if chart.directory is not None})


def _has_only_charts(render: Render) -> bool:
    spec = render.source.spec
    return isinstance(spec, DeploySpec) and all(isinstance(one, Release) for one in spec.sources)


def _changes_values(pair: SourcePair) -> bool:
    old, new = pair.charts
    return [chart.values for chart in old] != [chart.values for chart in new]
