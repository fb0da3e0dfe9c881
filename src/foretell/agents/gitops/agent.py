"""The agents `kustomize` and `manifests`: see docs/agents/kustomize.md."""

import asyncio
import os
import posixpath
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from foretell.agents.gitops.applications import Scope, select_scope
from foretell.agents.gitops.config import FolderConfig, make_config_reader
from foretell.agents.gitops.fields import Fields
from foretell.agents.gitops.folders import Files
from foretell.agents.gitops.follow import RenderGap, Tree, render_tree
from foretell.agents.gitops.gaps import (
    align_references,
    describe_gaps,
    find_incomparable,
    find_unchanged_inputs,
    list_duplicate_gaps,
    list_incomparable_gaps,
)
from foretell.agents.gitops.kustomization import parse_image
from foretell.agents.gitops.objects import Object, join_texts
from foretell.agents.gitops.parts import (
    DeploySpec,
    Folder,
    Location,
    Part,
    Release,
    Variables,
)
from foretell.agents.gitops.render import PartRenderer, Programs
from foretell.agents.manifests import ConfiguredSide, ManifestAgent, Manifests, TargetDiff
from foretell.domain.context import DispatchContext
from foretell.domain.digest import digest
from foretell.domain.errors import AgentRejected
from foretell.domain.result import Kind, KindResult
from foretell.formats.address import Url, parse_address
from foretell.formats.secrets.masking import Secrets
from foretell.inventory.ignore import choose_names
from foretell.kit.agent_errors import mask_errors
from foretell.kit.renders import await_both_sides
from foretell.kit.sources import SourceTree
from foretell.ports import AgentTools

UNRENDERED = Kind("unrendered")
"""The kind that tells rules about gaps, even if other objects change."""
_INDEPENDENT_HINT = (
    "the pinned sources that weren't fetched get the same inputs as before. If they don't refer to "
    "files of this repository, set `independentRemotes: true` to count them as unchanged"
)


@dataclass(frozen=True, slots=True)
class TreeRender(Manifests):
    """The objects of one side. `text` is empty, because each cluster is compared separately.

    `has_own_files`: the files are those of the pull request. `source_ignore` is a digest of Flux's
    `.sourceignore` files. `render_without` renders again, and leaves some variables unresolved.
    """

    config: FolderConfig = field(kw_only=True, repr=False)
    tree: Tree = field(default_factory=Tree)
    has_own_files: bool = False
    source_ignore: str = ""
    notes: tuple[str, ...] = ()
    render_without: Callable[[Mapping[str, Sequence[str]]], Awaitable["TreeRender"]] | None = field(
        default=None, repr=False
    )


class ManifestsAgent(ManifestAgent[FolderConfig]):
    """Compares a file or a folder of manifests, and what they deploy through Flux and Argo CD."""

    type = "manifests"
    config_reader = make_config_reader(type)
    request_keys = frozenset({"revision", "images"})
    renderer = "the path"
    needs_kustomization = False

    def __init__(self, tools: AgentTools) -> None:
        super().__init__(tools)
        self._programs = Programs()

    async def render(self, side: ConfiguredSide[FolderConfig]) -> Manifests:
        """Render the path, once for all targets of a plan with the same config."""
        config, source, plan = side.config, side.side.source, side.context.plan_id
        # With a repoURL, both sides share the checkout even if their paths differ.
        origin = config.repo_url or (config.path, repr(source))
        files = await self._programs.fetches.once(
            digest("checkout", plan, origin, config.revision),
            lambda: self.sources.find(
                config.path, repo_url=config.repo_url, revision=config.revision, source=source
            ),
        )
        if config.repo_url:
            files = replace(files, path=config.path)

        async def render_without(unresolved: Mapping[str, Sequence[str]]) -> TreeRender:
            with mask_errors(side.secrets):
                return await self._render_once(side, files, unresolved)

        return replace(await self._render_once(side, files, {}), render_without=render_without)

    async def _render_once(
        self,
        side: ConfiguredSide[FolderConfig],
        files: SourceTree,
        unresolved: Mapping[str, Sequence[str]],
    ) -> TreeRender:
        config = repr(side.config)
        key = digest("tree", self.type, side.context.plan_id, str(files.root), config, unresolved)
        return await self.tools.renders.once(key, lambda: self._render(side, files, unresolved))

    async def _render(
        self,
        side: ConfiguredSide[FolderConfig],
        files: SourceTree,
        unresolved: Mapping[str, Sequence[str]],
    ) -> TreeRender:
        config, plan, compare = side.config, side.context.plan_id, side.context.compare
        renderer = PartRenderer(
            self.tools, self.sources, self._programs, config, files.root, plan, compare, unresolved
        )
        try:
            # Targets share this render, so it outlives their own timeouts.
            async with asyncio.timeout(self.timeout.total_seconds()):
                tree = await render_tree(renderer, self._make_deploy_spec(config, files.path))
        except TimeoutError:
            message = f"rendering {files.name} timed out: plan a smaller folder"
            raise AgentRejected(message, reason="timeout") from None
        if config.revision is None and side.side.source is None and _changes_version(side.context):
            renderer.notes.add(
                f"both versions are rendered from {files.name} as it is now: to see what changes "
                "in the files, set repoURL and a revision such as {{ version.tag }}"
            )
        names = {item.file for item in tree.objects if any(item.owners)}
        return TreeRender(
            text="",
            name=files.name,
            config=config,
            tree=tree,
            has_own_files=_has_own_files(side),
            source_ignore=await self.tools.isolation.run(_hash_source_ignore, files.root, names),
            notes=tuple(sorted(renderer.notes)),
        )

    def _make_deploy_spec(self, config: FolderConfig, path: str) -> DeploySpec:
        overrides = dict(config.kustomization)
        if config.images:
            images = [entry.value for entry in Fields(overrides).maps("images")]
            overrides["images"] = [*images, *map(parse_image, config.images)]
        part: Part = Folder(
            Location(path), overrides, self.needs_kustomization, exclude=tuple(config.exclude)
        )
        if helm := config.helm:
            if overrides or config.exclude:
                raise AgentRejected(
                    "`helm` can't be combined with exclude, images or kustomization"
                )
            part = Release(
                Location(path),
                helm.release_name,
                config.namespace,
                (*map(Location, helm.values_files), helm.values),
            )
        values = {name: str(value) for name, value in config.substitute.items()}
        variables = Variables(values) if values else None
        return DeploySpec((part,), config.namespace, variables=variables)

    async def compare_sides(
        self,
        current: Manifests | None,
        proposed: Manifests | None,
        context: DispatchContext,
        placeholders: frozenset[str],
    ) -> TargetDiff:
        """Compare the objects of each cluster. With a gap, "no changes" becomes "unknown"."""
        assert isinstance(current, TreeRender | None)
        assert isinstance(proposed, TreeRender | None)
        if current and proposed:
            current, proposed = await self._align(current, proposed)
        sides = [side for side in (current, proposed) if side]
        scope = select_scope([side.tree for side in sides], context.parts, context.part)
        gaps = [gap for gap in _list_gaps(sides) if gap.owner in scope.titles]
        if scope.is_application:
            # The row names the application. Without the owner, reports merge equal notes.
            unrendered = {gap for side in sides for gap in side.tree.gaps if not gap.is_error}
            gaps = [replace(gap, owner="") if gap in unrendered else gap for gap in gaps]
        mask = Secrets(choose_names(context.compare), placeholders).mask_text
        results, warnings = [], list(proposed.notes if proposed else ())
        for cluster in sorted({"", *(key[0] for key in scope.keys)}):
            before = _select_comparable(current, proposed, scope, cluster)
            after = _select_comparable(proposed, current, scope, cluster)
            diff = await super().compare_sides(before, after, context, placeholders)
            results.append(
                _tag_cluster(_add_files(diff.results[0], proposed, cluster), mask(cluster))
            )
            # "Renders no objects" would be wrong for a part of the objects.
            is_partial = cluster or gaps or context.parts
            warnings += (
                warning
                for warning in diff.warnings
                if not (is_partial and warning.startswith(self.renderer))
            )
        diff = TargetDiff((_merge_clusters(results),), tuple(dict.fromkeys(warnings)))
        return _add_gaps(diff, gaps, current, proposed, mask) if gaps else diff

    async def _align(
        self, current: TreeRender, proposed: TreeRender
    ) -> tuple[TreeRender, TreeRender]:
        """Remove the differences that only exist because one side is less complete."""
        current, proposed = await await_both_sides(
            _align_variables(current, proposed), _align_variables(proposed, current)
        )
        before, after = current.tree, proposed.tree
        if incomparable := find_incomparable(before, after) | find_incomparable(after, before):
            after = await self.tools.isolation.run(align_references, before, after, incomparable)
        return current, replace(proposed, tree=after)


class KustomizeAgent(ManifestsAgent):
    """Compares a kustomization, and what it deploys through Flux and Argo CD."""

    type = "kustomize"
    config_reader = make_config_reader(type)
    renderer = "the kustomization"
    needs_kustomization = True


def _changes_version(context: DispatchContext) -> bool:
    return len({side.version.tag for side in (context.current, context.proposed) if side}) > 1


def _has_own_files(side: ConfiguredSide[FolderConfig]) -> bool:
    if side.config.repo_url is None:
        return side.side.source is not None
    address, head = parse_address(side.config.repo_url), side.context.head
    name = f"{head.owner}/{head.repo}".lower() if head else None
    return isinstance(address, Url) and address.repository == name


def _hash_source_ignore(root: Path, names: Iterable[str]) -> str:
    """Return a digest of the `.sourceignore` files that apply to the named files."""
    files = Files(root.resolve())
    folders = {folder for name in names for folder in Path(posixpath.normpath(name)).parents}
    paths = (files.root / folder / ".sourceignore" for folder in sorted(folders))
    existing = list(filter(os.path.lexists, paths))
    return digest("ignore", list(map(files.name, existing)), *map(files.read, existing))


async def _align_variables(side: TreeRender, other: TreeRender) -> TreeRender:
    """Leave a variable unresolved if the other side can't resolve it: its value may be the same."""
    unresolved = other.tree.unresolved
    if side.render_without is None or unresolved in ({}, side.tree.unresolved):
        return side
    aligned = await side.render_without(unresolved)
    values = [*side.tree.values, *aligned.tree.values]  # their secrets stay masked
    return replace(aligned, tree=replace(aligned.tree, values=values))


def _select_comparable(
    side: TreeRender | None, other: TreeRender | None, scope: Scope, cluster: str
) -> Manifests | None:
    """Return the objects of one cluster that can be compared with the other side."""
    if side is None:
        return None
    incomparable = find_incomparable(side.tree, other.tree) if other else set()

    def is_compared(item: Object) -> bool:
        return item.cluster == cluster and item.key in scope.keys and item not in incomparable

    def join(objects: Sequence[Object]) -> str:
        unique = {item.text: item for item in objects if is_compared(item)}
        return join_texts(unique.values())

    text, second_render = join(side.tree.objects), join(side.tree.second_render)
    secrets = join_texts(
        item
        for item in side.tree.objects
        if not is_compared(item) and (item.kind == "Secret" or scope.shares_secrets(item.title))
    )
    return Manifests(
        text,
        None if second_render == text else second_render,
        name=side.name,
        values=[values for owner, values in side.tree.values if scope.shares_secrets(owner)],
        related=secrets,
    )


def _list_gaps(sides: Sequence[TreeRender]) -> Iterator[RenderGap]:
    """Yield the reasons why the renders are incomplete or can't be compared."""
    for side in sides:
        yield from side.tree.gaps
    if len({side.source_ignore for side in sides}) > 1:
        yield RenderGap("", ".sourceignore changes, and only Flux applies it")
    trees = [side.tree for side in sides]
    yield from list_duplicate_gaps(trees)
    if len(trees) == 2:
        yield from list_incomparable_gaps(*trees)


def _add_gaps(
    diff: TargetDiff,
    gaps: Sequence[RenderGap],
    current: TreeRender | None,
    proposed: TreeRender | None,
    mask: Callable[[str], str],
) -> TargetDiff:
    """Add notes and errors. "No changes" becomes "unknown", unless all gaps are unchanged."""
    inputs = find_unchanged_inputs(current.tree, proposed.tree) if current and proposed else set()
    is_independent = all(side and side.config.independent_remotes for side in (current, proposed))
    errors, unchanged, unknown = [], [], []
    for gap in gaps:
        if gap.is_error and proposed and gap in proposed.tree.gaps:
            errors.append(gap)
        elif is_independent and gap.inputs in inputs:
            unchanged.append(gap)
        else:
            unknown.append(gap)
    notes = [
        *describe_gaps(unknown, "changes are unknown for"),
        *describe_gaps(unchanged, "not rendered, but version and inputs are unchanged for"),
    ]
    if unknown and all(gap.inputs in inputs for gap in unknown):
        notes.append(_INDEPENDENT_HINT)
    unrendered = KindResult(UNRENDERED, "", "", has_changes=None if errors or unknown else False)
    (result,) = diff.results
    has_changes = unrendered.has_changes if result.has_changes is False else result.has_changes
    result = replace(result, has_changes=has_changes, content_hash="", plan_key_id="")
    failure = mask("; ".join(describe_gaps(errors, "cannot render")))
    return TargetDiff((result, unrendered), (*map(mask, notes), *diff.warnings), failure)


def _add_files(result: KindResult, proposed: TreeRender | None, cluster: str) -> KindResult:
    if proposed is None or not proposed.has_own_files:
        return result
    files = {
        item.title: posixpath.normpath(item.file)
        for item in proposed.tree.objects
        if item.cluster == cluster and item.file
    }
    changes = (replace(change, file=files.get(change.title, "")) for change in result.resources)
    return replace(result, resources=tuple(changes))


def _tag_cluster(result: KindResult, cluster: str) -> KindResult:
    tags = (f"cluster {cluster}",) if cluster else ()
    changes = (replace(change, tags=(*change.tags, *tags)) for change in result.resources)
    return replace(result, resources=tuple(changes))


def _merge_clusters(results: Sequence[KindResult]) -> KindResult:
    """Return one result for all clusters, so that rules see every change in the same place."""
    if len(results) == 1:
        return results[0]
    states = {result.has_changes for result in results}
    hashes = [result.content_hash for result in results]
    return replace(
        results[0],
        current="---\n".join(result.current for result in results if result.current),
        proposed="---\n".join(result.proposed for result in results if result.proposed),
        has_changes=next(state for state in (True, None, False) if state in states),
        content_hash=digest("k1", hashes) if all(hashes) else "",
        diff="".join(result.diff or "" for result in results),
        additions=sum(result.additions for result in results),
        deletions=sum(result.deletions for result in results),
        resources=tuple(change for result in results for change in result.resources),
        suppressed=sum(result.suppressed for result in results),
        secrets=frozenset(secret for result in results for secret in result.secrets),
    )
