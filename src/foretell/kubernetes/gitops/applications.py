"""Divide a target's objects into rows: one per application, and one for all other objects.

An application is an Argo CD Application or a Flux Kustomization. Its row has its own manifest and
the objects that it deploys, except for those of nested applications that have a row.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Any

from foretell.kubernetes.diff.releases import ReleaseObjects
from foretell.kubernetes.gitops.pairs import DeployerKey, Render, SourcePair, list_objects
from foretell.kubernetes.sources.objects import RenderedObject, join_documents
from foretell.model.diagnostic import Diagnostic
from foretell.text.wording import shorten

CLUSTER_ROW = ""
"""The name of the row with the objects that belong to no application."""
MAX_ROWS = 5000
"""If a target has more applications, all of them stay in the cluster's row."""
_MAX_NAME_LENGTH = 253
_APPLICATION_TYPES = frozenset(
    {("argoproj.io", "Application"), ("kustomize.toolkit.fluxcd.io", "Kustomization")}
)


@dataclass(slots=True)
class RowSide:
    """A row's share of one side. `releases` has pairs of a cluster and a release without objects.

    `related` has the objects of nested rows, and `values` the Helm values and Flux variables of
    this and the nested rows. They may come from this row's objects, so their secrets are masked.
    """

    objects: list[RenderedObject] = field(default_factory=list)
    second_render: list[RenderedObject] = field(default_factory=list)
    related: list[RenderedObject] = field(default_factory=list)
    variants: list[RenderedObject] = field(default_factory=list)
    values: list[Mapping[str, Any]] = field(default_factory=list, repr=False)
    releases: list[tuple[str, ReleaseObjects]] = field(default_factory=list)

    def list_definitions(self) -> set[tuple[object, ...]]:
        """Return the key, the text and the direct deployer of each object in both renders."""
        objects = *self.objects, *self.second_render
        return {(item.key, item.text, item.deployers[-1]) for item in objects}


@dataclass(slots=True)
class Row:
    """What one target shows. `sides` has one entry for each side that exists.

    `titles` has `KIND/NAMESPACE/NAME` of the row's objects, and `deployers` that of all Flux and
    Argo CD objects above them. The title "" stands for the configured `path`. `pairs` are the
    sources of the row's own Flux and Argo CD objects.
    """

    name: str
    sides: list[RowSide]
    titles: set[str] = field(default_factory=set)
    deployers: set[str] = field(default_factory=set)
    pairs: list[SourcePair] = field(default_factory=list)
    diagnostics: list[Diagnostic] = field(default_factory=list)

    @property
    def is_unaffected(self) -> bool:
        """Whether both sides have the same objects, and the row's own sources are unchanged."""
        if self.diagnostics or len(self.sides) < 2 or any(pair.is_affected for pair in self.pairs):
            return False
        return self.sides[0].list_definitions() == self.sides[1].list_definitions()


def is_application_title(title: str) -> bool:
    """Return whether the title of a deployer is that of an application."""
    return any(title.startswith(f"{kind}/") for _, kind in _APPLICATION_TYPES)


def list_applications(objects: Iterable[RenderedObject]) -> list[RenderedObject]:
    """Return one object for each title of an application."""
    applications = {}
    for item in objects:
        if (item.group, item.kind) in _APPLICATION_TYPES:
            applications[item.title] = item
    return list(applications.values())


def name_rows(
    applications: Sequence[RenderedObject], mask: Callable[[str], str]
) -> Mapping[str, str]:
    """Return a row name for each title: the first of `NAME`, `NAMESPACE/NAME` and the title itself
    that is unique. Applications with the same title in several clusters share a row.
    """
    if len(applications) > MAX_ROWS:
        return {}
    candidates: dict[str, list[str]] = {}
    counts = Counter[str]()
    for item in applications:
        forms = item.name, f"{item.namespace}/{item.name}", item.title
        candidates[item.title] = [shorten(mask(form), _MAX_NAME_LENGTH) for form in forms]
        counts.update(candidates[item.title])
    row_names = {}
    for title, names in candidates.items():
        unique = [name for name in names if counts[name] == 1]
        row_names[title] = unique[0] if unique else names[-1]
    return row_names


def divide_into_rows(
    sides: Sequence[Sequence[Render]],
    rules: Sequence[Mapping[DeployerKey, ReleaseObjects]],
    row_names: Mapping[str, str],
    listed: Iterable[str],
) -> dict[str, Row]:
    """Return the rows by name, with their objects. `rules` are those of each side's deployers.

    `row_names` maps the titles of applications to rows. The names in `listed` get a row even if no
    application has them. An object that moves between applications belongs to its new one, so it
    doesn't show as deleted. If several define it, it belongs to the one whose definition changes.
    """
    rows = {}
    for name in (CLUSTER_ROW, *sorted({*row_names.values(), *listed})):
        rows[name] = Row(name, [RowSide() for _ in sides])
    rows[CLUSTER_ROW].titles.add("")

    # Choose one row for each object. Its last definition wins, so the changed ones come last.
    objects = list_objects(chain(*sides), with_second_render=True)
    row_by_key = {}
    for item in (*objects, *_list_new_definitions(sides[0], sides[-1])):
        row_by_key[item.key] = rows[_list_row_names(item, row_names)[-1]]
    for item in objects:
        row_by_key[item.key].titles.add(item.title)
        row_by_key[item.key].deployers.update(item.deployers)

    # Give each row its share of each side.
    rows_by_title = _index_rows(rows.values(), with_deployers=True)
    for index, side in enumerate(sides):
        for render in side:
            for item in render.objects:
                row_by_key[item.key].sides[index].objects.append(item)
            for item in render.second_render:
                row_by_key[item.key].sides[index].second_render.append(item)
        for (cluster, deployer), release in rules[index].items():
            for row in rows_by_title[deployer]:
                row.sides[index].releases.append((cluster, release))
        _add_nested(side, {name: row.sides[index] for name, row in rows.items()}, row_names)
    return rows


def _list_new_definitions(
    before: Iterable[Render], after: Iterable[Render]
) -> list[RenderedObject]:
    """Return the objects that a Flux or Argo CD object adds or changes."""
    known = {(item.deployers[-1], item.key, item.text) for item in list_objects(before)}
    owned = (item for item in list_objects(after) if item.deployers[-1])
    return [item for item in owned if (item.deployers[-1], item.key, item.text) not in known]


def _add_nested(
    renders: Sequence[Render], sides: Mapping[str, RowSide], row_names: Mapping[str, str]
) -> None:
    """Fill in `related`, `values` and `variants` of each row's share of one side."""
    names_by_title = defaultdict(set)
    for item in list_objects(renders):
        names = _list_row_names(item, row_names)
        names_by_title[item.title].update(names)
        for name in set(names) - {names[-1]}:
            sides[name].related.append(item)
    for render in renders:
        for item in render.variants:
            sides[_list_row_names(item, row_names)[-1]].variants.append(item)
        for name in names_by_title[render.source.title] or [CLUSTER_ROW]:
            sides[name].values += (*render.values, render.source.settings)


def list_releases(
    side: RowSide, objects: Iterable[RenderedObject], cluster: str
) -> Iterator[ReleaseObjects]:
    """Yield a row's releases in one cluster, each with its share of `objects`."""
    groups = defaultdict[tuple[str, bool], list[RenderedObject]](list)
    for item in objects:
        groups[item.deployers[-1], item.is_in_crds].append(item)
    for release_cluster, release in side.releases:
        if release_cluster == cluster:
            templates, crds = groups[release.deployer, False], groups[release.deployer, True]
            yield replace(
                release,
                text=join_documents(templates) if release.deployer_rules.runs_helm else "",
                crds_folder=join_documents(crds),
                members=tuple(item.identity for item in (*templates, *crds)),
            )


def _list_row_names(item: RenderedObject, row_names: Mapping[str, str]) -> list[str]:
    """Return the names of the rows from the cluster's down to the object's own."""
    is_application = (item.group, item.kind) in _APPLICATION_TYPES
    titles = (*item.deployers, item.title) if is_application else item.deployers
    return [CLUSTER_ROW, *(row_names[title] for title in titles if title in row_names)]


def _index_rows(rows: Iterable[Row], *, with_deployers: bool) -> Mapping[str, list[Row]]:
    """Return by title the rows that have the object or, `with_deployers`, one that it deploys."""
    rows_by_title = defaultdict(list)
    for row in rows:
        titles = row.titles | row.deployers if with_deployers else row.titles
        for title in titles:
            rows_by_title[title].append(row)
    return rows_by_title


def assign_to_rows(
    rows: Mapping[str, Row],
    pairs: Iterable[SourcePair],
    diagnostics: Collection[Diagnostic],
    *,
    inherit: bool,
) -> None:
    """Add each source and each diagnostic to the row of the object that it concerns.

    With `inherit`, a row also gets the diagnostics of the objects that deploy it. Use that if their
    rows aren't shown. A listed row without objects gets all diagnostics, because it may be in any
    of them.
    """
    own_rows = _index_rows(rows.values(), with_deployers=False)
    for pair in pairs:
        for row in own_rows[pair.source.title] or [rows[CLUSTER_ROW]]:
            row.pairs.append(pair)
    rows_below = _index_rows(rows.values(), with_deployers=True) if inherit else own_rows
    for diagnostic in diagnostics:
        index = rows_below if diagnostic.hides_objects else own_rows
        for row in index[diagnostic.subject] or [rows[CLUSTER_ROW]]:
            row.diagnostics.append(diagnostic)
    for row in rows.values():
        if not row.titles:
            row.diagnostics += (
                diagnostic for diagnostic in diagnostics if diagnostic.hides_objects
            )
