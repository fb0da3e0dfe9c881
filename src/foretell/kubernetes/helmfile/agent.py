"""The agent `helmfile`: see docs/guides/helmfile.md."""

import asyncio
import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, fields, replace
from functools import partial
from pathlib import Path

from pydantic import field_validator

from foretell.engine.agent.config import OneLine
from foretell.engine.agent.interface import AgentTools
from foretell.kubernetes.agent import ConfiguredSide, Manifests, TargetDiff, has_same_config
from foretell.kubernetes.gitops.affected import render_affected
from foretell.kubernetes.gitops.agent import ManifestsAgent
from foretell.kubernetes.gitops.clusters import render_with_clusters
from foretell.kubernetes.gitops.compare import TreeRender
from foretell.kubernetes.gitops.follow import Node, ObjectTree
from foretell.kubernetes.gitops.skipped import may_deploy_files
from foretell.kubernetes.gitops.walk import render_tree
from foretell.kubernetes.helmfile.cli import build_helmfile
from foretell.kubernetes.helmfile.inputs import add_possible_inputs
from foretell.kubernetes.helmfile.releases import ReleaseSet, UnknownPart, read_releases
from foretell.kubernetes.inputs import InputFinder
from foretell.kubernetes.sources.config import FolderConfig, make_config_reader
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import RenderGap
from foretell.model.context import DispatchContext
from foretell.model.result import UNRENDERED, KindResult
from foretell.system.reads import Changes, Reads
from foretell.system.sources import SourceTree
from foretell.text.wording import join_names

_NEW_USE = RenderGap(
    "it has a new use of a variable, a secret or `tpl`, whose value rules can't see",
    lacks_objects=False,
)


class HelmfileConfig(FolderConfig):
    """The keys in `docs/reference/agents.md`."""

    environment: OneLine = "default"
    """helmfile's environment."""

    @field_validator("exclude", "images", "kustomization", "substitute", "helm")
    @classmethod
    def _reject_folder_key(cls, value: object) -> object:
        raise ValueError("this key doesn't apply to a helmfile: remove it")


@dataclass(frozen=True, slots=True)
class _HelmfileRender(TreeRender):
    """`needs` names what the helmfile uses and a plan doesn't have, such as `requiredEnv`."""

    needs: frozenset[str] = frozenset()


class HelmfileAgent(ManifestsAgent):
    """Compares the releases of one environment of a helmfile."""

    type = "helmfile"
    config_reader = make_config_reader(type, HelmfileConfig)
    request_keys = frozenset({"revision"})
    repository_keys = ManifestsAgent.repository_keys | {"environment"}
    subject = "the helmfile"

    def __init__(self, tools: AgentTools) -> None:
        super().__init__(tools)
        self._semaphore = asyncio.Semaphore(os.cpu_count() or 1)

    async def render_sides(
        self,
        current: ConfiguredSide[FolderConfig] | None,
        proposed: ConfiguredSide[FolderConfig] | None,
    ) -> tuple[Manifests | None, Manifests | None]:
        """Let helmfile compute the releases of both sides, and render those that can change."""
        sides = [self._add_clusters(side) for side in (current, proposed) if side]
        checkouts = [await self._check_out(side) for side in sides]
        finder = await self.make_input_finder(sides[0].context)
        roots = {checkout.root for checkout in checkouts}
        if finder and not roots <= {finder.changes.base, finder.changes.head}:
            finder = None
        if finder and await _is_untouched(finder, current, proposed, checkouts):
            return self.make_unaffected_sides(sides[0].config)
        sets = await self._compute_sides(sides, checkouts, finder)
        if any(item.has_failed for item in sets):
            sets = _keep_only_failures(sets)
        sets, notes = _mark_abandoned(sets, is_removed=proposed is None)

        async def render(render_contexts: Sequence[RenderContext]) -> list[ObjectTree]:
            starts = list(zip(render_contexts, _make_nodes(sets), strict=True))
            if finder:
                return await render_affected(finder, starts, sides[0].context)
            return [await render_tree(*start) for start in starts]

        render_contexts = list(map(self._make_render_context, sides, checkouts))
        trees = await render_with_clusters(render_contexts, render)
        await _add_unknown_parts(finder, trees, sets, plans_all=sides[0].context.plans_all)
        old_uses = sets[0].uses if current else frozenset()
        if sides[0].context.has_mandatory_rules and sets[-1].uses - old_uses:
            trees[-1].gaps.append(_NEW_USE)
        trees[-1].notes.update(notes)
        renders = [
            await self._finish_side(*arguments, finder)
            for arguments in zip(sides, checkouts, trees, sets, strict=True)
        ]
        return renders[0] if current else None, renders[-1] if proposed else None

    async def _compute_sides(
        self,
        sides: Sequence[ConfiguredSide[FolderConfig]],
        checkouts: Sequence[SourceTree],
        finder: InputFinder | None,
    ) -> list[ReleaseSet]:
        last = await self._compute_side(sides[-1], checkouts[-1])
        if len(sides) == 1:
            return [last]
        is_same = (
            finder
            and sides[0].config == sides[1].config
            and await asyncio.to_thread(_edits_only_other_files, finder.changes, last.opened)
        )
        first = last if is_same else await self._compute_side(sides[0], checkouts[0])
        if not any(item.releases or item.has_failed for item in (first, last)):
            gap = RenderGap("helmfile finds no release in this environment: check `environment`")
            part = UnknownPart(gap, paths=tuple(sorted(first.opened | last.opened)))
            return [replace(item, unknown_parts=[part]) for item in (first, last)]
        return [first, last]

    async def _compute_side(
        self, side: ConfiguredSide[FolderConfig], checkout: SourceTree
    ) -> ReleaseSet:
        config, root, path = side.config, checkout.root, checkout.path
        assert isinstance(config, HelmfileConfig)
        async with self._semaphore:
            build = await build_helmfile(
                self.tools,
                root,
                path,
                config.environment,
                config.timeout,
                tries_variables=side.context.has_mandatory_rules,
            )
        return await self.tools.isolation.run(read_releases, root, path, config.namespace, build)

    async def _finish_side(
        self,
        side: ConfiguredSide[FolderConfig],
        checkout: SourceTree,
        tree: ObjectTree,
        release_set: ReleaseSet,
        finder: InputFinder | None,
    ) -> TreeRender:
        inputs = {release.owner.title: release.inputs for release in release_set.releases}
        tree.values += (("", item.get("values", {})) for item in inputs.values())
        render = await self._make_render(side, checkout, tree)
        changes = finder.changes if finder else None
        render = replace(render, changes=changes, computed_inputs=inputs, is_partial=True)
        inherited = {field.name: getattr(render, field.name) for field in fields(render)}
        return _HelmfileRender(**inherited, needs=release_set.needs)

    async def compare_sides(
        self,
        current: Manifests | None,
        proposed: Manifests | None,
        context: DispatchContext,
        placeholders: frozenset[str],
    ) -> TargetDiff:
        """Compare the objects. With placeholders, equal objects don't prove "No changes"."""
        diff = await super().compare_sides(current, proposed, context, placeholders)
        sides = [side for side in (current, proposed) if isinstance(side, _HelmfileRender)]
        needs = join_names(sorted({name for side in sides for name in side.needs}), limit=6)
        if not (needs and diff.is_affected):
            return diff
        result, *others = diff.results
        if result.has_changes is False:
            result = replace(result, has_changes=None, content_hash="", plan_key_id="")
            others = [KindResult(UNRENDERED, "", "", has_changes=None)]
        note = f"a plan doesn't evaluate {needs}, so changes that depend on that aren't shown"
        is_complete = diff.is_input_complete and result.has_changes is not None
        return replace(
            diff,
            results=(result, *others),
            warnings=(*diff.warnings, note),
            is_input_complete=is_complete,
        )


async def _is_untouched(
    finder: InputFinder,
    current: ConfiguredSide[FolderConfig] | None,
    proposed: ConfiguredSide[FolderConfig] | None,
    checkouts: Sequence[SourceTree],
) -> bool:
    """Return whether no changed file is near enough for the helmfile, or its releases, to read it.

    A template can compute any path. So with a mandatory rule, only a run of helmfile can tell.
    """
    if (
        not (proposed and has_same_config(current, proposed))
        or proposed.context.has_mandatory_rules
    ):
        return False
    for checkout in checkouts:
        inputs, _ = await finder.run(checkout.root, add_possible_inputs, checkout.path)
        if inputs.are_changed_by(finder.changes):
            return False
    # Its releases can have Flux or Argo CD objects, which deploy files anywhere.
    deploys_files = partial(may_deploy_files, await finder.list_charts())
    return not await finder.select(finder.changes.head, {"": inputs}, deploys_files)


def _edits_only_other_files(changes: Changes, opened: frozenset[str]) -> bool:
    """Return whether helmfile would find the same files, with the same content, on both sides."""
    paths = (root / file for file in changes.files for root in (changes.base, changes.head))
    return opened.isdisjoint(changes.files) and all(map(_is_regular_file, paths))


def _is_regular_file(path: Path) -> bool:
    return path.is_file() and not path.is_symlink()


def _mark_abandoned(
    sets: Sequence[ReleaseSet], *, is_removed: bool
) -> tuple[list[ReleaseSet], list[str]]:
    """Mark the releases that helmfile no longer manages, and return a note about them."""
    first, *others = sets
    managed = set() if is_removed else {release.key for release in sets[-1].releases}
    releases = [item if item.key in managed else item.abandon() for item in first.releases]
    names = {item.owner.name for item in first.releases if item.key not in managed and item.inputs}
    note = (
        f"helmfile no longer manages {join_names(sorted(names))}, which stays in the cluster. To "
        "uninstall a release, keep it and set `installed: false`"
    )
    return [replace(first, releases=releases), *others], [note] if names else []


def _keep_only_failures(sets: Sequence[ReleaseSet]) -> list[ReleaseSet]:
    """Drop the releases, which can't be compared. An error that both sides have isn't new."""
    failures = [item.unknown_parts if item.has_failed else [] for item in sets]
    if len(sets) == 2 and [part.gap for part in failures[0]] == [part.gap for part in failures[1]]:
        failures = [
            [replace(part, gap=replace(part.gap, is_error=False)) for part in parts]
            for parts in failures
        ]
    return [ReleaseSet((), parts, item.opened) for item, parts in zip(sets, failures, strict=True)]


def _make_nodes(sets: Sequence[ReleaseSet]) -> list[list[Node]]:
    """Return a node for each release to render. Of several contexts, each is a cluster."""
    has_clusters = len({release.context for item in sets for release in item.releases}) > 1
    return [
        [
            Node(
                release.owner,
                replace(spec, cluster=release.context) if has_clusters else spec,
                release.rules,
            )
            for release in item.releases
            if (spec := release.spec)
        ]
        for item in sets
    ]


async def _add_unknown_parts(
    finder: InputFinder | None,
    trees: Sequence[ObjectTree],
    sets: Sequence[ReleaseSet],
    *,
    plans_all: bool,
) -> None:
    """Add the changed files that helmfile reads, and a gap for each unknown part that changes."""
    if finder is None:
        for tree, release_set in zip(trees, sets, strict=True):
            tree.gaps += (part.gap for part in release_set.list_unknown_parts())
        return
    changes, files = finder.changes, dict(trees[0].changed_files or {})
    parts = [item.list_unknown_parts() for item in sets]
    in_both = set(parts[0]) & set(parts[-1]) if len(sets) == 2 and not plans_all else set()
    for tree, own_parts in zip(trees, parts, strict=True):
        for part in own_parts:
            changed = await _find_changed_inputs(finder, part)
            if changed or part not in in_both:
                tree.gaps.append(part.gap)
                files[part.gap.owner] = changed.union(files.get(part.gap.owner, ()))
    opened = frozenset[str]().union(*(item.opened for item in sets))
    titles = {"", *(release.owner.title for item in sets for release in item.releases)}
    if plans_all or len(sets) == 1 or opened & changes.files or titles & files.keys():
        files[""] = (opened & changes.files).union(*(files.get(title, ()) for title in titles))
    for tree in trees:
        tree.changed_files = files
        tree.unchanged_owners = (tree.unchanged_owners | {""}) - files.keys()


async def _find_changed_inputs(finder: InputFinder, part: UnknownPart) -> frozenset[str]:
    changes = finder.changes
    inputs = [
        (await finder.run(root, _add_paths, part.paths))[0] for root in (changes.base, changes.head)
    ]
    return (inputs[0].paths | inputs[1].paths) & changes.files


def _add_paths(reads: Reads, paths: Iterable[str]) -> None:
    for path in paths:
        reads.add_possible_inputs(path)
