"""Divide a rendered tree into rows: one per application, and one for all other objects.

An application is an Argo CD Application or a Flux Kustomization. Its row has its own manifest and
the objects that it deploys, except for those of nested applications that have a row.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from foretell.kubernetes.diff.releases import ReleaseObjects
from foretell.kubernetes.gitops.follow import ObjectTree
from foretell.kubernetes.gitops.readers import SPEC_READERS
from foretell.kubernetes.sources.objects import RenderedObject, join_documents
from foretell.kubernetes.sources.specs import RenderGap
from foretell.text.wording import shorten

CLUSTER_ROW = ""
"""The name of the row with the objects that belong to no application."""
MAX_ROWS = 5000
"""If a tree has more applications, all of them stay in the cluster's row."""
_MAX_NAME_LENGTH = 253
_APPLICATION_TYPES = frozenset(
    {("argoproj.io", "Application"), ("kustomize.toolkit.fluxcd.io", "Kustomization")}
)


@dataclass(slots=True)
class RowSide:
    """A row's share of one tree. `releases` has pairs of a cluster and a release without objects.

    `related` has the objects of nested rows, and `values` the Helm values and Flux variables of
    this and the nested rows. They may come from this row's objects, so their secrets are masked.
    """

    objects: list[RenderedObject] = field(default_factory=list)
    second_render: list[RenderedObject] = field(default_factory=list)
    related: list[RenderedObject] = field(default_factory=list)
    variants: list[RenderedObject] = field(default_factory=list)
    values: list[Mapping[str, Any]] = field(default_factory=list, repr=False)
    releases: list[tuple[str, ReleaseObjects]] = field(default_factory=list)


@dataclass(slots=True)
class Row:
    """What one target shows. `sides` has one entry per tree.

    `titles` has `KIND/NAMESPACE/NAME` of the row's objects, and `owners` that of all Flux and Argo
    CD objects above them. The title "" stands for the configured `path`.
    """

    name: str
    sides: list[RowSide]
    titles: set[str] = field(default_factory=set)
    owners: set[str] = field(default_factory=set)
    gaps: list[RenderGap] = field(default_factory=list)

    def is_unaffected(self, unchanged_owners: Collection[str], *, follows: bool) -> bool:
        """Return whether both sides have the same objects, and the sources of these are unchanged.

        `follows` says whether the sources of Flux and Argo CD objects are planned at all.
        """
        if self.gaps or len(self.sides) < 2:
            return False
        before, after = (
            {
                (item.key, item.text, item.owners[-1])
                for item in (*side.objects, *side.second_render)
            }
            for side in self.sides
        )
        owners = [
            item.title
            for item in self.sides[0].objects
            if follows and (item.group, item.kind) in SPEC_READERS
        ]
        own_path = [""] if self.name == CLUSTER_ROW else []
        return before == after and all(title in unchanged_owners for title in (*own_path, *owners))


def is_application_title(title: str) -> bool:
    """Return whether the title of an owner is that of an application."""
    return any(title.startswith(f"{kind}/") for _, kind in _APPLICATION_TYPES)


def list_applications(objects: Iterable[RenderedObject]) -> list[RenderedObject]:
    """Return one object for each title of an application."""
    applications = (item for item in objects if (item.group, item.kind) in _APPLICATION_TYPES)
    return list({item.title: item for item in applications}.values())


def name_rows(
    applications: Sequence[RenderedObject], mask: Callable[[str], str]
) -> Mapping[str, str]:
    """Return a row name for each title: the first of `NAME`, `NAMESPACE/NAME` and the title itself
    that is unique. Applications with the same title in several clusters share a row.
    """
    if len(applications) > MAX_ROWS:
        return {}
    candidates = {
        item.title: [
            shorten(mask(name), _MAX_NAME_LENGTH)
            for name in (item.name, f"{item.namespace}/{item.name}", item.title)
        ]
        for item in applications
    }
    counts = Counter(name for names in candidates.values() for name in names)
    return {
        title: next((name for name in names if counts[name] == 1), names[-1])
        for title, names in candidates.items()
    }


def divide_trees(
    trees: Sequence[ObjectTree], row_names: Mapping[str, str], listed: Iterable[str]
) -> dict[str, Row]:
    """Return the rows by name, still without gaps. `row_names` maps titles of applications to rows.

    The names in `listed` get a row even if no application has them.
    An object that moves between applications belongs to its new one, so it doesn't show as deleted.
    If several applications define it, it belongs to the one whose definition changes.
    """
    rows = {
        name: Row(name, [RowSide() for _ in trees])
        for name in (CLUSTER_ROW, *sorted({*row_names.values(), *listed}))
    }
    rows[CLUSTER_ROW].titles.add("")
    objects = [item for tree in trees for item in (*tree.second_render, *tree.objects)]
    row_by_key = {
        item.key: rows[_list_row_names(item, row_names)[-1]]
        for item in (*objects, *_list_new_definitions(trees[0], trees[-1]))
    }
    for tree in trees:
        for item in (*tree.objects, *tree.second_render):
            row_by_key[item.key].titles.add(item.title)
            row_by_key[item.key].owners.update(item.owners)
    rows_by_title = _index_rows(rows.values(), with_owners=True)
    for index, tree in enumerate(trees):
        for item in tree.objects:
            row_by_key[item.key].sides[index].objects.append(item)
        for item in tree.second_render:
            row_by_key[item.key].sides[index].second_render.append(item)
        for (cluster, owner), node in tree.nodes.items():
            for row in rows_by_title[owner]:
                row.sides[index].releases.append((cluster, node.release))
        _add_nested(tree, {name: row.sides[index] for name, row in rows.items()}, row_names)
    return rows


def _list_new_definitions(before: ObjectTree, after: ObjectTree) -> list[RenderedObject]:
    """Return the objects that a Flux or Argo CD object adds or changes."""
    known = {(item.owners[-1], item.key, item.text) for item in before.objects}
    owned = (item for item in after.objects if item.owners[-1])
    return [item for item in owned if (item.owners[-1], item.key, item.text) not in known]


def _add_nested(
    tree: ObjectTree, sides: Mapping[str, RowSide], row_names: Mapping[str, str]
) -> None:
    """Fill in `related`, `values` and `variants` of each row's share of `tree`."""
    for item in tree.variants:
        sides[_list_row_names(item, row_names)[-1]].variants.append(item)
    names_by_title = defaultdict(set)
    for item in tree.objects:
        names = _list_row_names(item, row_names)
        names_by_title[item.title].update(names)
        for name in set(names) - {names[-1]}:
            sides[name].related.append(item)
    for owner, values in tree.values:
        for name in names_by_title[owner] or [CLUSTER_ROW]:
            sides[name].values.append(values)


def list_releases(
    side: RowSide, objects: Iterable[RenderedObject], cluster: str
) -> Iterator[ReleaseObjects]:
    """Yield a row's releases in one cluster, each with its share of `objects`."""
    groups = defaultdict[tuple[str, bool], list[RenderedObject]](list)
    for item in objects:
        groups[item.owners[-1], item.is_in_crds].append(item)
    for release_cluster, release in side.releases:
        if release_cluster == cluster:
            templates, crds = groups[release.owner, False], groups[release.owner, True]
            yield replace(
                release,
                text=join_documents(templates) if release.deployer.runs_helm else "",
                crds_folder=join_documents(crds),
                members=tuple(item.identity for item in (*templates, *crds)),
            )


def _list_row_names(item: RenderedObject, row_names: Mapping[str, str]) -> list[str]:
    """Return the names of the rows from the cluster's down to the object's own."""
    is_application = (item.group, item.kind) in _APPLICATION_TYPES
    titles = (*item.owners, item.title) if is_application else item.owners
    return [CLUSTER_ROW, *(row_names[title] for title in titles if title in row_names)]


def _index_rows(rows: Iterable[Row], *, with_owners: bool) -> Mapping[str, list[Row]]:
    """Return by title the rows that have the object or, `with_owners`, one that it deploys."""
    rows_by_title = defaultdict(list)
    for row in rows:
        for title in row.titles | row.owners if with_owners else row.titles:
            rows_by_title[title].append(row)
    return rows_by_title


def assign_gaps(rows: Mapping[str, Row], gaps: Collection[RenderGap], *, inherit: bool) -> None:
    """Add each gap to the row of the object that it concerns.

    With `inherit`, a row also gets the gaps of the objects that deploy it. Use that if their rows
    aren't shown. A listed row without objects gets all gaps, because it may be in any of them.
    """
    rows_by_title = _index_rows(rows.values(), with_owners=inherit)
    for gap in gaps:
        for row in rows_by_title[gap.owner] or [rows[CLUSTER_ROW]]:
            row.gaps.append(gap)
    for row in rows.values():
        if not row.titles:
            row.gaps += gaps
