"""The agents `kustomize` and `manifests`: see docs/guides/kustomize.md."""

import asyncio
from collections.abc import (
    Mapping,
    Sequence,
)
from dataclasses import replace

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.kubernetes.agent import (
    ConfiguredSide,
    ManifestAgent,
    Manifests,
    TargetDiff,
    has_same_config,
)
from foretell.kubernetes.diff.releases import HELM
from foretell.kubernetes.gitops.affected import render_affected
from foretell.kubernetes.gitops.cascade import follow_cascade
from foretell.kubernetes.gitops.clusters import render_with_clusters
from foretell.kubernetes.gitops.compare import RowComparer, TreeRender
from foretell.kubernetes.gitops.follow import ObjectTree
from foretell.kubernetes.gitops.gaps import (
    align_references,
    find_incomparable_objects,
)
from foretell.kubernetes.gitops.installs import render_installs
from foretell.kubernetes.gitops.placeholders import (
    find_variables_to_hide,
    list_new_uses,
    list_placeholder_gaps,
)
from foretell.kubernetes.gitops.refusals import resolve_old_errors, resolve_refusals
from foretell.kubernetes.gitops.walk import render_tree
from foretell.kubernetes.inputs import InputFinder
from foretell.kubernetes.kustomize.kustomization import parse_image
from foretell.kubernetes.renderers import RENDERERS, find_file_renderer
from foretell.kubernetes.sources.config import FolderConfig, make_config_reader
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.rendering import RenderContext, SharedRenderState
from foretell.kubernetes.sources.specs import (
    DeploySpec,
    Folder,
    GitPath,
    Release,
    SourceSpec,
    Variables,
)
from foretell.model.context import DispatchContext
from foretell.model.digest import digest
from foretell.system.memory_cache import await_both_sides
from foretell.system.sources import SourceTree
from foretell.text.urls import Url, parse_url_or_path


class ManifestsAgent(ManifestAgent[FolderConfig]):
    """Compares a file or a folder of manifests, and what they deploy through Flux and Argo CD."""

    type = "manifests"
    shares_renders = True
    shares_results = True
    config_reader = make_config_reader(type)
    request_keys = frozenset({"revision", "images"})
    repository_keys = frozenset(
        {
            *("allowedSources", "apiVersions", "applicationRows", "branch", "exclude", "follow"),
            *("helm", "images", "kubeVersion", "kustomization", "namespace"),
            *("path", "repoAliases", "revision", "substitute", "timeout"),
            *("clusters", "clusterSecrets", "plugins"),
        }
    )
    subject = "the path"
    needs_kustomization = False
    collects_own_findings = True

    def __init__(self, tools: AgentTools) -> None:
        super().__init__(tools)
        self._shared = SharedRenderState(RENDERERS)

    async def render_sides(
        self,
        current: ConfiguredSide[FolderConfig] | None,
        proposed: ConfiguredSide[FolderConfig] | None,
    ) -> tuple[Manifests | None, Manifests | None]:
        """Render both sides. In a plan of two revisions, skip what their changes can't affect."""
        current, proposed = (side and self._add_clusters(side) for side in (current, proposed))
        sides = [side for side in (current, proposed) if side]
        finder = await self.make_input_finder(sides[0].context)
        if finder is None:
            return await super().render_sides(current, proposed)
        if any(side.config.repo_url for side in sides) and has_same_config(current, proposed):
            return self.make_unaffected_sides(sides[0].config)
        checkouts = [await self._check_out(side) for side in sides]
        roots = {checkout.root for checkout in checkouts}
        if not roots <= {finder.changes.base, finder.changes.head}:
            return await super().render_sides(current, proposed)
        renders = await self._render_affected(finder, list(zip(sides, checkouts, strict=True)))
        return renders[0] if current else None, renders[-1] if proposed else None

    def make_unaffected_sides(self, config: FolderConfig) -> tuple[TreeRender, TreeRender]:
        """Return both sides of a target whose inputs are the same, without rendering it."""
        tree = ObjectTree(unchanged_owners=frozenset({""}), changed_files={})
        return (TreeRender("", config=config, tree=tree),) * 2

    def _add_clusters(self, side: ConfiguredSide[FolderConfig]) -> ConfiguredSide[FolderConfig]:
        """Add the resources that the inventory marks as clusters of Argo CD to the config."""
        if not side.raw.clusters:
            return side
        listed = self.config_reader.read({"path": ".", "clusters": list(side.raw.clusters)})
        clusters = [*listed.clusters, *side.config.clusters]
        return replace(side, config=side.config.model_copy(update={"clusters": clusters}))

    async def _render_affected(
        self, finder: InputFinder, sides: Sequence[tuple[ConfiguredSide[FolderConfig], SourceTree]]
    ) -> list[TreeRender]:
        specs = [self._make_deploy_spec(side.config, checkout.path) for side, checkout in sides]

        async def render(render_contexts: Sequence[RenderContext]) -> list[ObjectTree]:
            starts = list(zip(render_contexts, specs, strict=True))
            return await render_affected(finder, starts, sides[0][0].context)

        trees = await render_with_clusters(
            [self._make_render_context(*side) for side in sides], render
        )
        return [
            replace(await self._make_render(side, checkout, tree), changes=finder.changes)
            for (side, checkout), tree in zip(sides, trees, strict=True)
        ]

    async def _check_out(self, side: ConfiguredSide[FolderConfig]) -> SourceTree:
        config, source, plan_id = side.config, side.raw.source, side.context.plan_id
        # With a repoURL, both sides share the checkout even if their paths differ.
        origin = config.repo_url or (config.path, repr(source))
        checkout = await self._shared.fetches.get_or_create(
            digest("checkout", plan_id, origin, config.revision),
            lambda: self.sources.find(
                config.path,
                repo_url=config.repo_url,
                revision=config.revision,
                source=source,
                plan_id=plan_id,
            ),
        )
        return replace(checkout, path=config.path) if config.repo_url else checkout

    async def render(self, side: ConfiguredSide[FolderConfig]) -> Manifests:
        """Render `config.path`, once for all targets of a plan with the same config."""
        checkout = await self._check_out(side)

        async def render_without_variables(
            unresolved_variables: Mapping[str, Sequence[str]],
        ) -> TreeRender:
            with mask_errors(side.secrets):
                return await self._render_cached(side, checkout, unresolved_variables)

        return replace(
            await self._render_cached(side, checkout, {}),
            render_without_variables=render_without_variables,
        )

    async def _render_cached(
        self,
        side: ConfiguredSide[FolderConfig],
        checkout: SourceTree,
        unresolved_variables: Mapping[str, Sequence[str]],
    ) -> TreeRender:
        config = repr(side.config)
        key = digest(
            "tree",
            self.type,
            side.context.plan_id,
            str(checkout.root),
            config,
            unresolved_variables,
        )
        return await self.tools.cache.get_or_create(
            key, lambda: self._render(side, checkout, unresolved_variables)
        )

    async def _render(
        self,
        side: ConfiguredSide[FolderConfig],
        checkout: SourceTree,
        unresolved_variables: Mapping[str, Sequence[str]],
    ) -> TreeRender:
        render_context = replace(
            self._make_render_context(side, checkout), unresolved_variables=unresolved_variables
        )
        deploy_spec = self._make_deploy_spec(side.config, checkout.path)

        async def render(render_contexts: Sequence[RenderContext]) -> list[ObjectTree]:
            return [await render_tree(render_contexts[0], deploy_spec)]

        try:
            # Targets share this render, and it continues if they time out. So it needs its own
            # timeout.
            async with asyncio.timeout(self.timeout.total_seconds()):
                (tree,) = await render_with_clusters([render_context], render)
        except TimeoutError:
            message = f"rendering {checkout.name} timed out: plan a smaller folder"
            raise AgentRejected(message, reason="timeout") from None
        return await self._make_render(side, checkout, tree)

    def _make_render_context(
        self, side: ConfiguredSide[FolderConfig], checkout: SourceTree
    ) -> RenderContext:
        return RenderContext(
            self.tools,
            self.sources,
            self._shared,
            side.config,
            checkout.root,
            side.context.plan_id,
            side.context.compare,
            assumes_sources=side.context.assumes_sources,
            base=side.context.base,
        )

    async def _make_render(
        self, side: ConfiguredSide[FolderConfig], checkout: SourceTree, tree: ObjectTree
    ) -> TreeRender:
        config, notes = side.config, set(tree.notes)
        if config.revision is None and side.raw.source is None and _changes_version(side.context):
            notes.add(
                f"both versions are rendered from {checkout.name} as it is now: to see "
                "what changes in the files, set repoURL and a revision such as {{ version.tag }}"
            )
        return TreeRender(
            text="",
            name=checkout.name,
            config=config,
            tree=tree,
            is_in_pull_request_repository=_is_in_pull_request_repository(side),
            notes=tuple(sorted(notes)),
            render_context=self._make_render_context(side, checkout),
        )

    def _make_deploy_spec(self, config: FolderConfig, path: str) -> DeploySpec:
        overrides = dict(config.kustomization)
        if config.images:
            images = [entry.value for entry in Fields(overrides).get_maps("images")]
            overrides["images"] = [*images, *map(parse_image, config.images)]
        source: SourceSpec = Folder(
            GitPath(path), overrides, self.needs_kustomization, exclude=tuple(config.exclude)
        )
        file_renderer = find_file_renderer(path)
        if (config.helm or file_renderer) and (overrides or config.exclude):
            tool = file_renderer.name if file_renderer else "`helm`"
            raise AgentRejected(f"{tool} can't be combined with exclude, images or kustomization")
        if file_renderer:
            source = file_renderer.make_source(GitPath(path))
        elif helm := config.helm:
            source = Release(
                GitPath(path),
                helm.release_name,
                config.namespace,
                (*map(GitPath, helm.values_files), helm.values),
                deployer=HELM,
            )
        values = {name: str(value) for name, value in config.substitute.items()}
        variables = Variables(values) if values else None
        return DeploySpec((source,), config.namespace, variables=variables)

    async def compare_sides(
        self,
        current: Manifests | None,
        proposed: Manifests | None,
        context: DispatchContext,
        placeholders: frozenset[str],
    ) -> TargetDiff:
        """Compare the objects of each row, and report sources that couldn't be rendered."""
        assert isinstance(current, TreeRender | None)
        assert isinstance(proposed, TreeRender | None)
        if current and proposed:
            current, proposed = await self._align_sides(current, proposed, context)
        current, proposed = await self._follow_owners(current, proposed)
        comparer = RowComparer(
            self.tools.isolation,
            self.tools.api_servers,
            super().compare_sides,
            context,
        )
        return await comparer.compare(current, proposed, placeholders)

    async def _follow_owners(
        self, current: TreeRender | None, proposed: TreeRender | None
    ) -> tuple[TreeRender | None, TreeRender | None]:
        """Add what the change does to the owners themselves, and render new releases as such."""
        before, after = (side.tree if side else ObjectTree() for side in (current, proposed))
        if after.changed_files == {}:  # no source is affected
            return current, proposed
        cascade = await self.tools.isolation.run(follow_cascade, before, after, after.changed_files)
        before, after = cascade.apply(before, after)
        if proposed and proposed.render_context and cascade.installs:
            after, notes = await render_installs(proposed.render_context, after, cascade.installs)
            proposed = replace(proposed, notes=tuple(sorted({*proposed.notes, *notes})))
        return (
            current and replace(current, tree=before),
            proposed and replace(proposed, tree=after),
        )

    async def _align_sides(
        self, current: TreeRender, proposed: TreeRender, context: DispatchContext
    ) -> tuple[TreeRender, TreeRender]:
        """Remove the differences that exist only because one side couldn't be fully rendered."""
        hidden = find_variables_to_hide(current.tree, proposed.tree)
        current, proposed = await await_both_sides(
            _hide_variables(current, hidden), _hide_variables(proposed, hidden)
        )
        before, after, notes = resolve_refusals(current.tree, proposed.tree)
        if context.revisions:
            before, after = resolve_old_errors(before, after)
        gaps = [*after.gaps, *list_placeholder_gaps(before, after)]
        gaps += list_new_uses(before, after) if context.has_mandatory_rules else ()
        after = replace(after, gaps=gaps)
        incomparable = find_incomparable_objects(before, after)
        incomparable |= find_incomparable_objects(after, before)
        if incomparable:
            after = await self.tools.isolation.run(align_references, before, after, incomparable)
        proposed = replace(proposed, tree=after, owner_notes=tuple(notes))
        return replace(current, tree=before), proposed


class KustomizeAgent(ManifestsAgent):
    """Compares a kustomization, and what it deploys through Flux and Argo CD."""

    type = "kustomize"
    config_reader = make_config_reader(type)
    subject = "the kustomization"
    needs_kustomization = True


def _changes_version(context: DispatchContext) -> bool:
    return len({side.version.tag for side in (context.current, context.proposed) if side}) > 1


def _is_in_pull_request_repository(side: ConfiguredSide[FolderConfig]) -> bool:
    if side.config.repo_url is None:
        return side.raw.source is not None
    url, head = parse_url_or_path(side.config.repo_url), side.context.head
    name = f"{head.owner}/{head.repo}".lower() if head else None
    return isinstance(url, Url) and url.repository == name


async def _hide_variables(side: TreeRender, hidden: Mapping[str, Sequence[str]]) -> TreeRender:
    """Render `side` again, with placeholders for these Flux variables."""
    if not hidden or side.render_without_variables is None:
        return side
    aligned = await side.render_without_variables(hidden)
    values = [*side.tree.values, *aligned.tree.values]  # mask the secrets of both renders
    return replace(aligned, tree=replace(aligned.tree, values=values))
