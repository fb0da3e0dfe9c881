"""Group a target's objects by application.

An application is an Argo CD Application or a Flux Kustomization. It has its own manifest and the
objects that it deploys, except for those of nested applications that are shown separately. All
other objects form one more group, with the name `NO_APPLICATION`.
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

NO_APPLICATION = ""
"""The name of the group with the objects that belong to no application."""
MAX_APPLICATIONS = 5000
"""If a target has more applications, none of them is shown separately."""
_MAX_NAME_LENGTH = 253
_APPLICATION_TYPES = frozenset(
    {("argoproj.io", "Application"), ("kustomize.toolkit.fluxcd.io", "Kustomization")}
)


@dataclass(slots=True)
class SideObjects:
    """One side of an application. `releases` pairs a cluster with a release without objects.

    `related` has the objects of nested applications, and `values` the Helm values and Flux
    variables of this and the nested applications. They may come from this application's objects, so
    their secrets are masked.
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
class ApplicationObjects:
    """What one target shows. `sides` has one entry for each side that exists.

    `titles` has `KIND/NAMESPACE/NAME` of the application's objects, and `deployers` that of all
    Flux and Argo CD objects above them. The title "" stands for the configured `path`. `pairs` are
    the sources of the application's own Flux and Argo CD objects.
    """

    name: str
    sides: list[SideObjects]
    titles: set[str] = field(default_factory=set)
    deployers: set[str] = field(default_factory=set)
    pairs: list[SourcePair] = field(default_factory=list)
    diagnostics: list[Diagnostic] = field(default_factory=list)

    @property
    def is_unaffected(self) -> bool:
        """Whether its objects and its own sources are the same on both sides."""
        if self.diagnostics or len(self.sides) < 2 or any(pair.is_affected for pair in self.pairs):
            return False
        return self.sides[0].list_definitions() == self.sides[1].list_definitions()


def is_application_title(title: str) -> bool:
    """Return whether the title of a deployer is that of an application."""
    return any(title.startswith(f"{kind}/") for _, kind in _APPLICATION_TYPES)


def list_application_manifests(objects: Iterable[RenderedObject]) -> list[RenderedObject]:
    """Return one object for each title of an application."""
    applications = {}
    for item in objects:
        if (item.group, item.kind) in _APPLICATION_TYPES:
            applications[item.title] = item
    return list(applications.values())


def name_applications(
    applications: Sequence[RenderedObject], mask: Callable[[str], str]
) -> Mapping[str, str]:
    """Map each title to the shortest unique name: `NAME`, `NAMESPACE/NAME` or the title itself.

    Applications with the same title in several clusters count as one.
    """
    if len(applications) > MAX_APPLICATIONS:
        return {}
    candidates: dict[str, list[str]] = {}
    counts = Counter[str]()
    for item in applications:
        forms = item.name, f"{item.namespace}/{item.name}", item.title
        candidates[item.title] = [shorten(mask(form), _MAX_NAME_LENGTH) for form in forms]
        counts.update(candidates[item.title])
    application_names = {}
    for title, names in candidates.items():
        unique = [name for name in names if counts[name] == 1]
        application_names[title] = unique[0] if unique else names[-1]
    return application_names


def divide_into_applications(
    sides: Sequence[Sequence[Render]],
    rules: Sequence[Mapping[DeployerKey, ReleaseObjects]],
    application_names: Mapping[str, str],
    listed: Iterable[str],
) -> dict[str, ApplicationObjects]:
    """Return the applications by name. `rules` are those of each side's deployers.

    `application_names` maps the titles of applications to their names. The names in `listed` get
    an entry even if no manifest defines them. An object that moves between applications
    belongs to its new one, so it doesn't show as deleted. If several define it, it belongs to the
    one whose definition changes.
    """
    applications = {}
    for name in (NO_APPLICATION, *sorted({*application_names.values(), *listed})):
        applications[name] = ApplicationObjects(name, [SideObjects() for _ in sides])
    applications[NO_APPLICATION].titles.add("")

    # Choose one application for each object. Its last definition wins, so the changed ones come
    # last.
    objects = list_objects(chain(*sides), with_second_render=True)
    application_by_key = {}
    for item in (*objects, *_list_new_definitions(sides[0], sides[-1])):
        application_by_key[item.key] = applications[
            _list_application_names(item, application_names)[-1]
        ]
    for item in objects:
        application_by_key[item.key].titles.add(item.title)
        application_by_key[item.key].deployers.update(item.deployers)

    # Give each application its share of each side.
    applications_by_title = _index_applications(applications.values(), with_deployers=True)
    for index, side in enumerate(sides):
        for render in side:
            for item in render.objects:
                application_by_key[item.key].sides[index].objects.append(item)
            for item in render.second_render:
                application_by_key[item.key].sides[index].second_render.append(item)
        for (cluster, deployer), release in rules[index].items():
            for application in applications_by_title[deployer]:
                application.sides[index].releases.append((cluster, release))
        _add_nested(
            side,
            {name: application.sides[index] for name, application in applications.items()},
            application_names,
        )
    return applications


def _list_new_definitions(
    before: Iterable[Render], after: Iterable[Render]
) -> list[RenderedObject]:
    """Return the objects that a Flux or Argo CD object adds or changes."""
    known = {(item.deployers[-1], item.key, item.text) for item in list_objects(before)}
    owned = (item for item in list_objects(after) if item.deployers[-1])
    return [item for item in owned if (item.deployers[-1], item.key, item.text) not in known]


def _add_nested(
    renders: Sequence[Render],
    sides: Mapping[str, SideObjects],
    application_names: Mapping[str, str],
) -> None:
    """Fill in `related`, `values` and `variants` of each application's share of one side."""
    names_by_title = defaultdict(set)
    for item in list_objects(renders):
        names = _list_application_names(item, application_names)
        names_by_title[item.title].update(names)
        for name in set(names) - {names[-1]}:
            sides[name].related.append(item)
    for render in renders:
        for item in render.variants:
            sides[_list_application_names(item, application_names)[-1]].variants.append(item)
        for name in names_by_title[render.source.title] or [NO_APPLICATION]:
            sides[name].values += (*render.values, render.source.settings)


def list_releases(
    side: SideObjects, objects: Iterable[RenderedObject], cluster: str
) -> Iterator[ReleaseObjects]:
    """Yield an application's releases in one cluster, each with its share of `objects`."""
    groups = defaultdict[tuple[str, bool], list[RenderedObject]](list)
    for item in objects:
        groups[item.deployers[-1], item.is_in_crds].append(item)
    for release_cluster, release in side.releases:
        if release_cluster == cluster:
            templates, crds = groups[release.deployer, False], groups[release.deployer, True]
            yield replace(
                release,
                text=join_documents(templates) if release.deployer_rules.runs_helm else "",
                crds_directory=join_documents(crds),
                members=tuple(item.identity for item in (*templates, *crds)),
            )


def _list_application_names(
    item: RenderedObject, application_names: Mapping[str, str]
) -> list[str]:
    """Return the names of the applications from `NO_APPLICATION` down to the object's own."""
    is_application = (item.group, item.kind) in _APPLICATION_TYPES
    titles = (*item.deployers, item.title) if is_application else item.deployers
    return [
        NO_APPLICATION,
        *(application_names[title] for title in titles if title in application_names),
    ]


def _index_applications(
    applications: Iterable[ApplicationObjects], *, with_deployers: bool
) -> Mapping[str, list[ApplicationObjects]]:
    """Map each title to the applications that contain that object.

    With `with_deployers`, also include the applications with an object that it deploys.
    """
    applications_by_title = defaultdict(list)
    for application in applications:
        titles = (
            application.titles | application.deployers if with_deployers else application.titles
        )
        for title in titles:
            applications_by_title[title].append(application)
    return applications_by_title


def assign_to_applications(
    applications: Mapping[str, ApplicationObjects],
    pairs: Iterable[SourcePair],
    diagnostics: Collection[Diagnostic],
    *,
    inherit: bool,
) -> None:
    """Add each source and each diagnostic to the application of the object that it concerns.

    With `inherit`, an application also gets the diagnostics of the objects that deploy it. Use that
    if those parents aren't shown. A listed application without objects gets all diagnostics,
    because it may be in any of them.
    """
    own_applications = _index_applications(applications.values(), with_deployers=False)
    for pair in pairs:
        for application in own_applications[pair.source.title] or [applications[NO_APPLICATION]]:
            application.pairs.append(pair)
    applications_below = (
        _index_applications(applications.values(), with_deployers=True)
        if inherit
        else own_applications
    )
    for diagnostic in diagnostics:
        index = applications_below if diagnostic.hides_objects else own_applications
        for application in index[diagnostic.subject] or [applications[NO_APPLICATION]]:
            application.diagnostics.append(diagnostic)
    for application in applications.values():
        if not application.titles:
            application.diagnostics += (
                diagnostic for diagnostic in diagnostics if diagnostic.hides_objects
            )
