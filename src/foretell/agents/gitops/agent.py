"""The agents `kustomize` and `manifests`: see docs/agents/kustomize.md."""

import asyncio
import os
import posixpath
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from foretell.agents.gitops.config import FolderConfig, make_config_reader
from foretell.agents.gitops.fields import Fields
from foretell.agents.gitops.folders import Files
from foretell.agents.gitops.follow import Gap, Tree, render_tree
from foretell.agents.gitops.kustomization import parse_image
from foretell.agents.gitops.objects import Object, join_texts
from foretell.agents.gitops.parts import Delivery, Folder, Location, Variables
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
_MAX_LISTED_GAPS = 10


@dataclass(frozen=True, slots=True)
class TreeRender(Manifests):
    """The objects of one side. `text` is empty, because each cluster is compared separately.

    `has_own_files`: the files are those of the pull request. `source_ignore` is a digest of Flux's
    `.sourceignore` files. `render_without` renders again, and leaves some variables unresolved.
    """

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
        files = await self.tools.renders.once(
            digest("folder", plan, config.path, config.repo_url, config.revision, repr(source)),
            lambda: self.sources.find(
                config.path, repo_url=config.repo_url, revision=config.revision, source=source
            ),
        )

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
        plan, config = side.context.plan_id, repr(side.config)
        key = digest("tree", self.type, plan, str(files.root), config, unresolved)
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
                tree = await render_tree(renderer, self._make_delivery(config, files.path))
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
            tree=tree,
            has_own_files=_has_own_files(side),
            source_ignore=await self.tools.isolation.run(_hash_source_ignore, files.root, names),
            notes=tuple(sorted(renderer.notes)),
        )

    def _make_delivery(self, config: FolderConfig, path: str) -> Delivery:
        overrides = dict(config.kustomization)
        if config.images:
            images = [entry.value for entry in Fields(overrides).maps("images")]
            overrides["images"] = [*images, *map(parse_image, config.images)]
        folder = Folder(
            Location(path), overrides, self.needs_kustomization, exclude=tuple(config.exclude)
        )
        values = {name: str(value) for name, value in config.substitute.items()}
        variables = Variables(values) if values else None
        return Delivery((folder,), config.namespace, variables=variables)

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
            aligned = await await_both_sides(
                _align_variables(current, proposed), _align_variables(proposed, current)
            )
            current, proposed = aligned
        sides = [side for side in (current, proposed) if side]
        clusters = sorted({"", *(item.cluster for side in sides for item in side.tree.objects)})
        results, warnings = {}, list(proposed.notes if proposed else ())
        for cluster in clusters:
            before, after = _select(current, proposed, cluster), _select(proposed, current, cluster)
            diff = await super().compare_sides(before, after, context, placeholders)
            results[cluster] = _add_files(diff.results[0], proposed, cluster)
            # "Renders no object" would be wrong for a part of the objects.
            is_partial = cluster or any(side.tree.gaps for side in sides)
            warnings += (
                warning
                for warning in diff.warnings
                if not (is_partial and warning.startswith(self.renderer))
            )
        hide = Secrets(choose_names(context.compare), placeholders).mask_text
        result = _merge([_tag(results[cluster], hide(cluster)) for cluster in clusters])
        diff = TargetDiff((result,), tuple(dict.fromkeys(warnings)))
        errors = {gap for gap in proposed.tree.gaps if gap.is_error} if proposed else set()
        gaps = list(_list_gaps(sides))
        for side, other, action in ((proposed, current, "added"), (current, proposed, "deleted")):
            reason = f"may be {action}, but the other side is incomplete"
            gaps += (Gap(item.title, reason) for item in _find_incomparable(side, other))
        return _add_gaps(diff, gaps, errors, hide) if gaps else diff


class KustomizeAgent(ManifestsAgent):
    """Does the same for a folder that must have a kustomization."""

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


def _find_incomparable(side: TreeRender | None, other: TreeRender | None) -> set[Object]:
    """Return the objects that the other side may lack only because it couldn't render them."""
    if side is None or other is None:
        return set()
    new_gaps = Counter(other.tree.gaps) - Counter(side.tree.gaps)
    incomplete = {gap.owner for gap in new_gaps if gap.lacks_objects}
    keys = {item.key for item in other.tree.objects}
    return {
        item
        for item in (*side.tree.objects, *side.tree.again)
        if item.key not in keys and not incomplete.isdisjoint(item.owners)
    }


def _select(side: TreeRender | None, other: TreeRender | None, cluster: str) -> Manifests | None:
    """Return the objects of one cluster that can be compared with the other side."""
    if side is None:
        return None
    incomparable = _find_incomparable(side, other)

    def join(objects: Sequence[Object]) -> str:
        unique = {
            item.text: item
            for item in objects
            if item.cluster == cluster and item not in incomparable
        }
        return join_texts(unique.values())

    text, again = join(side.tree.objects), join(side.tree.again)
    secrets = join_texts(
        item
        for item in side.tree.objects
        if item in incomparable or (item.kind == "Secret" and item.cluster != cluster)
    )
    return Manifests(
        text,
        None if again == text else again,
        name=side.name,
        values=side.tree.values,
        related=secrets,
    )


def _list_gaps(sides: Sequence[TreeRender]) -> Iterator[Gap]:
    for side in sides:
        yield from side.tree.gaps
    if len({side.source_ignore for side in sides}) > 1:
        yield Gap("", ".sourceignore changes, and only Flux applies it")
    definitions = [_group_definitions(side.tree) for side in sides]
    for key, texts in (entry for side in definitions for entry in side.items()):
        # The comparison sees only the last definition of an object.
        if len(texts) > 1 and any(side.get(key) != texts for side in definitions):
            yield Gap(key[-1], "it has several definitions. Plan each cluster as its own target")


def _group_definitions(tree: Tree) -> Mapping[tuple[str, ...], set[str]]:
    texts = defaultdict(set)
    for item in tree.objects:
        if not item.is_hook:  # hooks can share a name
            texts[*item.key, item.title].add(item.text)
    return texts


def _add_gaps(
    diff: TargetDiff, gaps: Sequence[Gap], errors: set[Gap], hide: Callable[[str], str]
) -> TargetDiff:
    (result,) = diff.results
    has_changes = result.has_changes or None
    result = replace(result, has_changes=has_changes, content_hash="", plan_key_id="")
    unknown = _describe((gap for gap in gaps if gap not in errors), "changes are unknown for")
    failures = _describe((gap for gap in gaps if gap in errors), "cannot render")
    results = (result, KindResult(UNRENDERED, "", "", has_changes=None))
    return TargetDiff(results, (*map(hide, unknown), *diff.warnings), hide("; ".join(failures)))


def _describe(gaps: Iterable[Gap], prefix: str) -> Iterator[str]:
    """Yield one message for each reason."""
    titles = defaultdict(set)
    for gap in gaps:
        titles[gap.reason].add(gap.owner or "some objects")
    for reason, names in list(titles.items())[:_MAX_LISTED_GAPS]:
        others = f" and {len(names) - 1} more" if len(names) > 1 else ""
        yield f"{prefix} {min(names)}{others}: {reason}"[:2000]
    if len(titles) > _MAX_LISTED_GAPS:
        yield f"{prefix} {len(titles) - _MAX_LISTED_GAPS} more"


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


def _tag(result: KindResult, cluster: str) -> KindResult:
    tags = (f"cluster {cluster}",) if cluster else ()
    changes = (replace(change, tags=(*change.tags, *tags)) for change in result.resources)
    return replace(result, resources=tuple(changes))


def _merge(results: Sequence[KindResult]) -> KindResult:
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
