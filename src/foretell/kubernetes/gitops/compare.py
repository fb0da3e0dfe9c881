"""Compare two rendered trees row by row, and only the rows that can change."""

import posixpath
from collections.abc import (
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from dataclasses import dataclass, field, replace
from itertools import filterfalse
from typing import Any, Self

from foretell.engine.agent.errors import mask_errors
from foretell.errors import AgentRejected
from foretell.kubernetes.agent import (
    UNAFFECTED,
    Manifests,
    TargetDiff,
)
from foretell.kubernetes.diff.chart_updates import assess_chart_updates
from foretell.kubernetes.diff.comparison import SCHEME
from foretell.kubernetes.diff.effects import find_scope
from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.diff.releases import ReleaseObjects
from foretell.kubernetes.gitops.applications import (
    CLUSTER_ROW,
    Row,
    RowSide,
    assign_gaps,
    divide_trees,
    list_applications,
    list_releases,
    name_rows,
)
from foretell.kubernetes.gitops.findings import ComparedClusters
from foretell.kubernetes.gitops.follow import ObjectTree
from foretell.kubernetes.gitops.gaps import (
    describe_gaps,
    find_incomparable_objects,
    find_overwritten_objects,
    list_comparison_gaps,
    list_gaps_for_duplicate_objects,
    make_comparison_gap,
)
from foretell.kubernetes.gitops.shared_secrets import find_shared_secrets
from foretell.kubernetes.gitops.uses import lacks_only_owners, list_other_revisions, list_uses
from foretell.kubernetes.helm.rule_input import changes_an_owner
from foretell.kubernetes.sources.config import ROOT_KEYS, FolderConfig
from foretell.kubernetes.sources.objects import RenderedObject, join_documents
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import (
    RenderGap,
)
from foretell.kubernetes.unrendered import ChangedInputs, diff_inputs
from foretell.model.context import DispatchContext
from foretell.model.digest import digest
from foretell.model.result import UNRENDERED, KindResult, RemoteChange, Unmasked, compare_remotes
from foretell.secrets.masking import Secrets
from foretell.secrets.names import get_name_patterns
from foretell.system.api_server import ApiServers
from foretell.system.reads import Changes
from foretell.system.sandbox import Isolation


@dataclass(frozen=True, slots=True)
class TreeRender(Manifests):
    """The objects of one side. `text` is empty, because each cluster is compared separately.

    `render_without_variables` renders again, and leaves the given Flux variables unresolved.
    `changes` is set if the tree knows its changed files. `render_context` renders its sources.
    `computed_inputs` has the settings and values of owners that aren't objects, by title. They're
    shown if the owner can't be rendered.
    """

    config: FolderConfig = field(kw_only=True, repr=False)
    tree: ObjectTree = field(default_factory=ObjectTree)
    is_in_pull_request_repository: bool = False
    notes: tuple[str, ...] = ()
    owner_notes: tuple[tuple[str, str], ...] = ()
    """Pairs of an owner's title and a note, which only the row of that owner shows."""
    changes: Changes | None = None
    render_context: RenderContext | None = field(default=None, repr=False)
    computed_inputs: Mapping[str, Mapping[str, Any]] = field(default_factory=dict, repr=False)
    render_without_variables: (
        Callable[[Mapping[str, Sequence[str]]], Awaitable["TreeRender"]] | None
    ) = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class _Trees:
    """Both sides, and what all rows need to know about them.

    `sides` are those that exist, and `left_out` has the objects of each that can't be compared.
    `errors` are the gaps that make the proposed side invalid, and `unrendered` those of valid
    sources.
    """

    current: TreeRender | None
    proposed: TreeRender | None
    sides: Sequence[TreeRender]
    left_out: Sequence[Collection[RenderedObject]]
    errors: Collection[RenderGap]
    unrendered: Collection[RenderGap]

    @classmethod
    def pair(cls, current: TreeRender | None, proposed: TreeRender | None) -> Self:
        sides = [side for side in (current, proposed) if side]
        errors = {gap for gap in proposed.tree.gaps if gap.is_error} if proposed else set()
        unrendered = {gap for side in sides for gap in side.tree.gaps if not gap.is_error}
        if not (current and proposed):
            return cls(current, proposed, sides, [()], errors, unrendered)
        before, after = current.tree, proposed.tree
        left_out = (
            find_incomparable_objects(before, after),
            find_incomparable_objects(after, before),
        )
        return cls(current, proposed, sides, left_out, errors, unrendered)

    def affect(self, row: Row) -> bool:
        """Return False if it's proven that the row can't change."""
        side = self.sides[-1]
        unchanged_owners, scopes = side.tree.unchanged_owners, side.tree.deleted_scopes
        objects = row.sides[-1].objects if scopes else ()
        if any(find_scope(scopes.get(item.cluster, ()), item.identity) for item in objects):
            return True
        return not (
            unchanged_owners and row.is_unaffected(unchanged_owners, follows=side.config.follow)
        )

    def repair(self, row: Row) -> bool:
        """Return whether the row has gaps only because the change fixes errors of the base.

        Rules then get the objects that can't be compared as variants.
        """
        if not (self.current and self.proposed):
            return False
        gaps = set(row.gaps)
        errors = {gap for gap in self.current.tree.gaps if gap.is_error or gap.is_ambiguous} & gaps
        added = {make_comparison_gap(item, "added") for item in self.left_out[-1]}
        is_rendered = gaps.isdisjoint(self.proposed.tree.gaps)
        return bool(errors) and is_rendered and gaps <= errors | added

    def leave_unchanged(self, gap: RenderGap) -> bool:
        """Return whether a gap's objects are the same on both sides, whatever they are."""
        if not (gap.depends_only_on_file and self.current and self.proposed):
            return False
        before, after = (
            [node.spec for node in side.tree.nodes.values() if node.title == gap.owner]
            for side in self.sides
        )
        changes = self.proposed.changes
        is_on_both_sides = all(gap in side.tree.gaps for side in self.sides)
        return bool(
            changes and gap.file not in changes.paths and is_on_both_sides and before == after
        )

    def list_own_titles(self, row: Row) -> set[str]:
        """Return the owners whose sources belong to the row, and not to one above it."""
        nodes = (node for side in self.sides for node in side.tree.nodes.values())
        without_manifest = {node.title for node in nodes if node.owner and not node.owner.text}
        return row.titles | without_manifest if row.name == CLUSTER_ROW else row.titles

    def list_own_releases(self, row: Row, side: Manifests | None) -> list[ReleaseObjects]:
        """Return the releases of these owners."""
        titles = self.list_own_titles(row)
        return [release for release in (side.releases if side else ()) if release.owner in titles]

    def compare_remotes(self, row: Row) -> tuple[tuple[RemoteChange, ...], Iterable[str]]:
        """Return what changes in the versions that the row's sources fetch, and the notes."""
        before = self.current.tree.remotes if self.current else {}
        after = self.proposed.tree.remotes if self.proposed else {}
        pairs = [
            compare_remotes(before.get(title, frozenset()), after[title])
            for title in sorted(after.keys() & self.list_own_titles(row))
        ]
        changes = tuple(change for changes, _ in pairs for change in changes)
        return changes, dict.fromkeys(note for _, notes in pairs for note in notes)

    def list_changed_files(self, row: Row) -> tuple[str, ...] | None:
        """Return the changed files that the row's sources read, or None if that isn't tracked."""
        files = self.sides[-1].tree.changed_files
        if files is None:
            return None
        return tuple(sorted({file for title in row.titles for file in files.get(title, ())}))


@dataclass(frozen=True, slots=True)
class RowComparer:
    """Compares two trees. `compare_objects` compares the objects of one row in one cluster."""

    isolation: Isolation
    api_servers: ApiServers | None
    compare_objects: Callable[
        [Manifests | None, Manifests | None, DispatchContext, frozenset[str]], Awaitable[TargetDiff]
    ]
    context: DispatchContext

    async def compare(
        self, current: TreeRender | None, proposed: TreeRender | None, placeholders: frozenset[str]
    ) -> TargetDiff:
        """Return the target's diff, with a part for each application that has a row."""
        mask = Secrets(get_name_patterns(self.context.compare), placeholders).mask_text
        trees = _Trees.pair(current, proposed)
        latest, rows = trees.sides[-1], _make_rows(trees, self.context, mask)
        sides = [side.tree for side in trees.sides]
        affected = [row for row in rows.values() if trees.affect(row)]
        shared_secrets = await self._find_shared_secrets(trees, affected)
        diffs = dict.fromkeys(rows, UNAFFECTED)
        compared = ComparedClusters(
            self.context.compare,
            latest.config.kube_version or "",
            proposed.tree if proposed else ObjectTree(),
            placeholders=placeholders,
            api_servers=self.api_servers,
        )
        for row in affected:
            secrets = placeholders.union(shared_secrets.get(row.name, ()))
            try:
                with mask_errors(secrets):
                    diff = await self._compare_row(trees, row, secrets, compared)
            except AgentRejected as error:
                if len(rows) == 1:
                    raise
                diff = TargetDiff((KindResult(UNRENDERED, "", "", None),), failure=error.message)
            mask_row = Secrets(get_name_patterns(self.context.compare), secrets).mask_text
            uses = list(list_uses(sides, latest.config, row, mask_row))
            remotes, notes = trees.compare_remotes(row)
            diffs[row.name] = replace(
                diff,
                warnings=(*diff.warnings, *map(mask_row, notes)),
                remotes=remotes,
                changed_files=trees.list_changed_files(row),
                uses=tuple(uses),
                lacks_only_owners=not diff.failure and lacks_only_owners(sides, row, uses),
            )
        diffs = await compared.add_findings(diffs, list(rows.values()), self.isolation)
        parts = {name: diff for name, diff in diffs.items() if name != CLUSTER_ROW}
        own = diffs[self.context.part]
        revisions = list_other_revisions(latest.tree, latest.config, mask)
        return replace(own, parts=parts, uses=(*own.uses, *revisions))

    async def _find_shared_secrets(
        self, trees: _Trees, rows: Sequence[Row]
    ) -> Mapping[str, Sequence[str]]:
        """Return for each row the secrets of all Secrets and parent rows, if it has a copy."""
        row_objects = {
            row.name: _list_unique(
                item for side in row.sides for item in (*side.objects, *side.second_render)
            )
            for row in rows
            if row.name != CLUSTER_ROW  # all other rows are nested in it
        }
        if not row_objects:
            return {}
        parents = {title for row in rows for title in row.owners - row.titles}
        objects = (item for side in trees.sides for item in side.tree.objects)
        values, names = await self.isolation.run(
            find_shared_secrets,
            _list_unique(x for x in objects if x.kind == "Secret" or x.title in parents),
            [item for side in trees.sides for owner, item in side.tree.values if owner in parents],
            row_objects,
            self.context.compare,
        )
        return dict.fromkeys(names, values)

    async def _compare_row(
        self, trees: _Trees, row: Row, secrets: frozenset[str], compared: ComparedClusters
    ) -> TargetDiff:
        """Compare a row's objects, separately for each cluster that they're deployed to."""
        current, proposed = trees.current, trees.proposed
        mask = Secrets(get_name_patterns(self.context.compare), secrets).mask_text
        diffs = []
        warnings = list[str]()
        if proposed:
            warnings += proposed.notes
            warnings += (note for owner, note in proposed.owner_notes if owner in row.titles)
        # "" is the target's own cluster.
        objects = (item for side in row.sides for item in (*side.objects, *side.variants))
        clusters = {item.cluster for item in objects} or {""}
        for cluster in sorted(clusters):
            old, new = row.sides[0], row.sides[-1]
            before = current and _select_objects(current, old, new, trees.left_out[0], cluster)
            after = proposed and _select_objects(proposed, new, old, trees.left_out[-1], cluster)
            if after and (cluster or row.gaps or row.name or old.related or new.related):
                after = replace(after, is_partial=True)
            diff = await self.compare_objects(before, after, self.context, secrets)
            old_own, new_own = (trees.list_own_releases(row, side) for side in (before, after))
            updates = assess_chart_updates(old_own, new_own, diff.results[0].resources)
            diff = diff.add_chart_updates(replace(updates, doubts=tuple(map(mask, updates.doubts))))
            result = diff.results[0]
            compared.add(cluster, row, result, before, after)
            if proposed and proposed.is_in_pull_request_repository:
                result = _attach_source_files(result, row.sides[-1].objects, cluster)
            diffs.append(replace(diff, results=(_tag_cluster(result, mask(cluster)),)))
            warnings += diff.warnings
        result = _merge_cluster_results([diff.results[0] for diff in diffs])
        follows_changes = trees.sides[-1].config.follow or not changes_an_owner(result)
        diff = TargetDiff(
            (result,),
            tuple(dict.fromkeys(warnings)),
            is_input_complete=all(diff.is_input_complete for diff in diffs),
            is_fully_shown=follows_changes and all(diff.is_fully_shown for diff in diffs),
            has_doubt=any(diff.has_doubt for diff in diffs),
        )
        if not row.gaps:
            return diff
        if not self.context.has_mandatory_rules:
            row = replace(row, gaps=[gap for gap in row.gaps if not trees.leave_unchanged(gap)])
        if not row.gaps:
            return replace(diff, results=(_remove_hash(diff.results[0]),))
        unrendered = await self._diff_unrendered_inputs(trees, row, diff, secrets)
        return _report_gaps(diff, unrendered, row, trees, mask)

    async def _diff_unrendered_inputs(
        self,
        trees: _Trees,
        row: Row,
        diff: TargetDiff,
        secrets: frozenset[str],
    ) -> KindResult:
        """Return the result `unrendered`, with the changed inputs of the sources that have gaps.

        The spec of a Flux or Argo CD object isn't among them, because it's compared as an object.
        """
        side = trees.sides[-1]
        owners = {gap.owner for gap in row.gaps if gap.lacks_objects}
        if side.changes is None or side.tree.changed_files is None:
            return KindResult(UNRENDERED, "", "", has_changes=None)
        before, after = (
            render.config.model_dump(include=ROOT_KEYS, by_alias=True, exclude_defaults=True)
            if render and "" in owners
            else {}
            for render in (trees.current, trees.proposed)
        )
        files = {file for owner in owners for file in side.tree.changed_files.get(owner, ())}
        unreadable = {gap.file for gap in row.gaps if gap.lacks_objects}
        if unreadable and all(unreadable):  # the other files are shown as objects
            files &= unreadable
        computed = {
            owner: [
                render.computed_inputs.get(owner, {}) if render else {}
                for render in (trees.current, trees.proposed)
            ]
            for owner in sorted(owners)
            if any(owner in render.computed_inputs for render in trees.sides)
        }
        # Otherwise, each row would collect all secrets.
        if not (files or computed) and before == after:
            return KindResult(UNRENDERED, "", "", has_changes=None)
        unmasked = diff.results[0].unmasked
        inputs = ChangedInputs(
            roots=(side.changes.base, side.changes.head),
            files=files,
            configs=(before, after),
            computed=computed,
            names=get_name_patterns(self.context.compare),
            secrets=secrets.union(unmasked.secrets if unmasked else ()),
            values=[values for _, values in side.tree.values],
            related=_join_unique(item for item in side.tree.objects if item.kind == "Secret"),
            generates_secrets=side.tree.generates_secrets,
        )
        return await self.isolation.run(diff_inputs, inputs)


def _make_rows(
    trees: _Trees, context: DispatchContext, mask: Callable[[str], str]
) -> Mapping[str, Row]:
    """Return the rows to show, with their gaps: those that the inventory lists, or else all."""
    sides = [side.tree for side in trees.sides]
    listed = {context.part, *(part.name for part in context.parts)} - {CLUSTER_ROW}
    row_names: Mapping[str, str] = {}
    if listed:
        applications = list_applications(item for tree in sides for item in tree.objects)
        row_names = {item.title: item.name for item in applications if item.name in listed}
    elif trees.sides[-1].config.application_rows:
        # If a parent is broken, it's unknown whether its applications remain. They stay in its row.
        applications = list_applications(
            item
            for tree, left_out in zip(sides, trees.left_out, strict=True)
            for item in tree.objects
            if item not in left_out
        )
        row_names = name_rows(applications, mask)
    rows = divide_trees(sides, row_names, listed)
    assign_gaps(rows, list(_list_gaps(sides)), inherit=bool(context.part))
    if context.part:
        del rows[CLUSTER_ROW]
    return rows


def _list_unique(objects: Iterable[RenderedObject]) -> list[KubeObject]:
    return list({item.text: item.value for item in objects}.values())


def _join_unique(objects: Iterable[RenderedObject]) -> str:
    return join_documents({item.text: item for item in objects}.values())


def _select_objects(
    render: TreeRender,
    side: RowSide,
    other_side: RowSide,
    left_out: Collection[RenderedObject],
    cluster: str,
) -> Manifests:
    """Return a row's objects in one cluster that can be compared with the other side.

    The result's `related` has objects that aren't compared, but whose secrets must be masked in
    the diff.
    """

    def is_compared(item: RenderedObject) -> bool:
        return item.cluster == cluster and item not in left_out

    objects = list(filter(is_compared, side.objects))
    overwritten = find_overwritten_objects(objects, other_side.objects)
    definitions = {(item.key, item.owners) for item in overwritten}
    text, second_render = (
        _join_unique(
            item
            for item in items
            if is_compared(item) and (item.key, item.owners) not in definitions
        )
        for items in (objects, side.second_render)
    )
    uncompared = (item for item in (*side.objects, *side.second_render) if item in left_out)
    return Manifests(
        text,
        # Reuse the same string if both are equal, so that pickle serializes it only once.
        text if second_render == text else second_render,
        name=render.name,
        values=side.values,
        is_partial=render.is_partial,
        related=join_documents(
            (*filterfalse(is_compared, side.objects), *overwritten, *side.related)
        ),
        parsed={
            join_documents([item]): item.value
            for item in (*side.objects, *side.second_render, *side.related)
        },
        releases=tuple(list_releases(side, objects, cluster)),
        deleted_scopes=render.tree.deleted_scopes.get(cluster, ()),
        variants=_join_unique(
            item for item in (*uncompared, *side.variants) if item.cluster == cluster
        ),
    )


def _list_gaps(trees: Sequence[ObjectTree]) -> Iterator[RenderGap]:
    """Yield the reasons why the renders are incomplete or can't be compared."""
    for tree in trees:
        yield from tree.gaps
    yield from list_gaps_for_duplicate_objects(trees)
    if len(trees) == 2:
        yield from list_comparison_gaps(*trees)


def _report_gaps(
    diff: TargetDiff, unrendered: KindResult, row: Row, trees: _Trees, mask: Callable[[str], str]
) -> TargetDiff:
    """Add notes, errors and an `unrendered` result for the sources that couldn't be rendered.

    "No changes" becomes "unknown". The content hash is removed, because it doesn't cover them.
    """
    errors = [gap for gap in row.gaps if gap in trees.errors]
    # The report's row already names the application. Leave the name out of the notes, so that the
    # report can merge identical notes of several applications.
    unknown = [
        replace(gap, owner="") if row.name and gap in trees.unrendered else gap
        for gap in row.gaps
        if gap not in trees.errors
    ]
    notes = describe_gaps(unknown, "changes are unknown for")
    (result,) = diff.results
    result = replace(_remove_hash(result), has_changes=result.has_changes or None)
    failure = mask("; ".join(describe_gaps(errors, "cannot render")))
    warnings = (*map(mask, notes), *diff.warnings)
    return TargetDiff((result, unrendered), warnings, failure, is_input_complete=trees.repair(row))


def _remove_hash(result: KindResult) -> KindResult:
    return replace(result, content_hash="", plan_key_id="")


def _attach_source_files(
    result: KindResult, objects: Iterable[RenderedObject], cluster: str
) -> KindResult:
    files = {
        item.title: posixpath.normpath(item.file)
        for item in objects
        if item.cluster == cluster and item.file
    }
    changes = (replace(change, file=files.get(change.title, "")) for change in result.resources)
    return replace(result, resources=tuple(changes))


def _tag_cluster(result: KindResult, cluster: str) -> KindResult:
    notes = (f"cluster {cluster}",) if cluster else ()
    changes = (replace(change, notes=(*change.notes, *notes)) for change in result.resources)
    return replace(result, resources=tuple(changes))


def _merge_cluster_results(results: Sequence[KindResult]) -> KindResult:
    """Return one result for all clusters, so that rules see every change in the same place."""
    if len(results) == 1:
        return results[0]
    states = {result.has_changes for result in results}  # changed > unknown > unchanged
    hashes = [result.content_hash for result in results]
    unmasked = [result.unmasked for result in results if result.unmasked]
    return replace(
        results[0],
        current="---\n".join(result.current for result in results if result.current),
        proposed="---\n".join(result.proposed for result in results if result.proposed),
        has_changes=next(state for state in (True, None, False) if state in states),
        content_hash=digest(SCHEME, hashes) if all(hashes) else "",
        diff="".join(result.diff or "" for result in results),
        additions=sum(result.additions for result in results),
        deletions=sum(result.deletions for result in results),
        resources=tuple(change for result in results for change in result.resources),
        suppressed=sum(result.suppressed for result in results),
        unmasked=Unmasked(
            current=[item for part in unmasked for item in part.current],
            proposed=[item for part in unmasked for item in part.proposed],
            changes=tuple(change for part in unmasked for change in part.changes),
            secrets=frozenset(secret for part in unmasked for secret in part.secrets),
            variants=tuple(variant for part in unmasked for variant in part.variants),
        ),
    )
