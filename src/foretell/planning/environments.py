"""Render the applications of some environments, for `foretell compare` and `foretell versions`."""

import asyncio
from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import partial

from foretell.engine.in_memory import PlanRunner
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.kubernetes.environments.applications import (
    LocatedApplication,
    Location,
    RenderedLocations,
    unify_names,
)
from foretell.kubernetes.environments.names import NameEraser, list_spellings
from foretell.kubernetes.findings.cluster import ClusterObject
from foretell.kubernetes.objects.identity import KubeObject
from foretell.model.inputs.context import Side
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.names import TargetNames
from foretell.model.results.evidence import TARGET_ENVIRONMENT
from foretell.model.results.result import get_facts
from foretell.planning.options import LocalPlanOptions, PlanObserver
from foretell.planning.render import RenderedTarget, open_head, render_target
from foretell.prose import ObjectKey
from foretell.secrets.names import SecretNames
from foretell.system.settings import Settings
from foretell.text.nested import get_maps
from foretell.text.stages import rank_rollout
from foretell.text.wording import join_names

_MAX_LISTED_NAMES = 20


class _Selection(Frozen):
    """The applications of one target that a name selects.

    Attributes:
        hiding: Where none matches, the problems of the other applications that may hide one.
        targets: All renders, for their secrets.
    """

    matching: Sequence[LocatedApplication]
    hiding: Sequence[LocatedApplication]
    targets: Sequence[RenderedTarget]


async def render_locations(
    options: LocalPlanOptions, names: Sequence[str], settings: Settings, observer: PlanObserver
) -> RenderedLocations:
    """Render the applications that `options.name` selects.

    Args:
        names: Environments or clusters. Without any, all environments are rendered.

    Raises:
        InvalidRequest: The targets can't be listed, or a name is unknown.
    """
    async with open_head(options, settings, observer) as (runner, contexts):
        known = {location for context in contexts for location in _list_locations(context.side)}
        locations = _choose_locations(names, known)

        def is_chosen(location: Location) -> bool:
            return any(map(location.overlaps, locations))

        needed = [one for one in contexts if any(map(is_chosen, _list_locations(one.side)))]
        selections = await asyncio.gather(
            *(_render(runner, one, options.name) for one in _narrow(needed, options.name))
        )

    applications = [one for each in selections for one in each.matching if is_chosen(one.location)]
    hiding = [one for each in selections for one in each.hiding if is_chosen(one.location)]
    targets = [target for selection in selections for target in selection.targets]
    if options.name and not applications:
        raise _make_unknown_application_error(options.name, targets, hiding)

    outcomes = [target.outcome for target in targets]
    problems = {message for application in applications for message in application.problems}
    unmasked = (result.unmasked for outcome in outcomes for result in outcome.results)
    diagnostics = (diagnostic for outcome in outcomes for diagnostic in outcome.diagnostics)
    return RenderedLocations(
        locations=locations,
        applications=unify_names([*applications, *hiding]),
        declared=frozenset(one for context in needed for one in _list_declared(context)),
        version_tag=needed[0].side.version.tag,
        secrets=frozenset(secret for one in unmasked if one for secret in one.secrets),
        secret_names=_merge_secret_names(needed),
        has_errors=any(outcome.failure in problems for outcome in outcomes),
        assumptions=list(dict.fromkeys(one.detail for one in diagnostics if one.is_assumption)),
    )


def _merge_secret_names(contexts: Sequence[DispatchContext]) -> SecretNames:
    """Mask a name if any deployment does, and show it only if all do."""
    masked = {name for context in contexts for name in context.compare.mask_names}
    shown = set.intersection(*(set(context.compare.show_names) for context in contexts))
    return SecretNames(tuple(sorted(masked)), tuple(sorted(shown)))


def _read_names(side: Side) -> TargetNames | None:
    return TargetNames.from_metadata(side.resource.get("metadata") or {})


def _read_location(side: Side) -> Location:
    """Return a target's location. Without a cluster, discovery names it after its deployment."""
    environment, resource = side.environment["name"], side.resource["name"]
    names = _read_names(side)
    is_cluster = names is None or names.destination.rpartition("/")[2] == resource
    return Location(environment, resource if is_cluster and resource != environment else "")


def _list_locations(side: Side) -> list[Location]:
    """Return a target's own location, and those that it deploys to as an Argo CD hub."""
    entries = (one for one in get_maps(side.agent_config, "clusters") if one.get("environment"))
    of_hub = (Location(str(one["environment"]), str(one.get("name") or "")) for one in entries)
    return [_read_location(side), *of_hub]


def _list_declared(context: DispatchContext) -> list[Location]:
    own, *of_hub = _list_locations(context.side)
    return of_hub or ([] if context.is_guessed else [own])


def _choose_locations(names: Sequence[str], known: set[Location]) -> list[Location]:
    if not known:
        raise InvalidRequest("found no Kubernetes target. See `foretell inventory discover`")
    environments = sorted(sorted({location.environment for location in known}), key=rank_rollout)
    if not names:
        return list(map(Location, environments))

    first, second = (_find_location(name.strip("/"), environments, known) for name in names)
    if first.overlaps(second):
        raise InvalidRequest(f"{first} and {second} overlap: name two different ones")
    return [first, second]


def _find_location(name: str, environments: Sequence[str], known: set[Location]) -> Location:
    if name in environments:
        return Location(name)
    clusters = sorted(one for one in known if name and name in (str(one), one.cluster))
    if len(clusters) == 1:
        return clusters[0]
    if clusters:
        choices = " or ".join(map(str, clusters))
        raise InvalidRequest(f"several environments have a cluster {name!r}: write {choices}")

    all_names = list(dict.fromkeys((*environments, *sorted(map(str, known)))))
    listed = join_names(all_names, _MAX_LISTED_NAMES)
    raise InvalidRequest(f"found no environment or cluster {name!r} (the repository has: {listed})")


def _is_named(name: str, candidates: Sequence[str], location: Location) -> bool:
    erase = NameEraser(list_spellings(*location)).erase
    return not name or any(name in (one, erase(one)) for one in candidates)


def _names_deployment(name: str, side: Side) -> bool:
    return _is_named(name, [side.deployment["slug"], _name_root(side)], _read_location(side))


def _name_root(side: Side) -> str:
    """Return the name for the objects of a target that belong to none of its applications."""
    names = _read_names(side)
    return names.application if names else str(side.deployment["slug"])


def _narrow(contexts: Sequence[DispatchContext], name: str) -> list[DispatchContext]:
    """Skip an environment's other targets if the name is that of one of its deployments."""
    found = {_read_location(one.side) for one in contexts if _names_deployment(name, one.side)}
    return [
        context
        for context in contexts
        if _names_deployment(name, context.side)
        or not found.issuperset(_list_locations(context.side))
    ]


async def _render(runner: PlanRunner, context: DispatchContext, name: str) -> _Selection:
    side = context.side
    render = partial(render_target, runner, context, compares_environments=True)
    if _names_deployment(name, side):
        return _select(await render(), side, "")

    # The exact name spares the renders of other applications. It misses `web-prod`, and releases.
    is_hub = len(_list_locations(side)) > 1
    if not is_hub:
        targets = await render(name)
        if any(target.application == name for target in targets):
            return _select(targets, side, name)
    return _select(await render(), side, name)


def _select(targets: Sequence[RenderedTarget], side: Side, name: str) -> _Selection:
    matching = []
    hiding = []
    for target in targets:
        parents = [target.application, target.application.rpartition("/")[2]]
        for application in _list_applications(target, side):
            if _is_named(name, [*parents, application.name], application.location):
                matching.append(application)
            elif application.may_hide_applications:
                hiding.append(replace(application, objects=(), charts=()))

    found = {application.location for application in matching}
    return _Selection(matching, [one for one in hiding if one.location not in found], targets)


def _list_applications(target: RenderedTarget, side: Side) -> Iterator[LocatedApplication]:
    """Yield each Helm release of a render, and the rest of it as one application."""
    sources = get_facts(target.outcome).sources
    release_by_object = {key: one.release for one in sources if one.release for key in one.objects}
    objects = defaultdict[ObjectKey | None, list[KubeObject]](list)
    for manifest in target.list_objects(shows_secrets=True):
        objects[release_by_object.get(ClusterObject.read(manifest).identity.key)].append(manifest)

    charts = defaultdict[ObjectKey | None, list[tuple[str, str]]](list)
    keys_from_ci = defaultdict[ObjectKey | None, list[str]](list)
    for source in sources:
        charts[source.release] += source.charts
        keys_from_ci[source.release] += source.keys_from_ci
    problems = defaultdict[ObjectKey | None, list[str]](list)
    for deployer, message in target.list_problems():
        problems[deployer if deployer in charts else None].append(message)

    # The problem of a release has no subject if its application has the same name.
    incomplete = [source.release for source in sources if source.lacks_objects]
    may_lack_deployers = bool(target.outcome.failure) or not incomplete or None in incomplete
    location, *other_locations = _list_destinations(target, side)
    for release in dict.fromkeys((*objects, *charts, *problems)):
        if not (objects[release] or charts[release] or problems[release]):
            continue
        application = LocatedApplication(
            name=release.name if release else target.application or _name_root(side),
            location=location,
            deployment=side.deployment["slug"],
            objects=objects[release],
            charts=charts[release],
            keys_from_ci=keys_from_ci[release],
            problems=problems[release],
            may_hide_applications=release is None
            and bool(problems[release])
            and may_lack_deployers,
        )
        yield application
        if application.may_hide_applications:
            for other in other_locations:
                yield replace(application, location=other, objects=(), charts=())


def _list_destinations(target: RenderedTarget, side: Side) -> list[Location]:
    """Return an application's location, and then others that its missing objects may have."""
    own, *of_hub = _list_locations(side)
    locations = []
    for name in target.outcome.environments:
        clusters = [one.cluster for one in of_hub if one.environment == name]
        cluster = clusters[0] if len(clusters) == 1 else target.outcome.cluster_name
        locations.append(own if name == TARGET_ENVIRONMENT else Location(name, cluster))
    return locations or [own]


def _make_unknown_application_error(
    name: str, targets: Sequence[RenderedTarget], hiding: Sequence[LocatedApplication]
) -> InvalidRequest:
    names = sorted({target.application or target.names[0] for target in targets})
    listed = join_names(names, _MAX_LISTED_NAMES)
    message = f"found no application {name!r} (the environments have: {listed})"
    if hiding:
        message += f". It may be in {hiding[0].name}, which has a problem: {hiding[0].problems[0]}"
    return InvalidRequest(message)
