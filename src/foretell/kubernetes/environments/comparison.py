"""Compare two environments or clusters of one revision.

For each application, one cluster stands for its environment, and the others are compared with it.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence, Set

from msgspec import structs

from foretell.frozen import Frozen, replace
from foretell.kubernetes.diff.changes import Differ
from foretell.kubernetes.diff.options import CompareOptions
from foretell.kubernetes.diff.pairing import Pair
from foretell.kubernetes.diff.randomness.random_text import RANDOM_PLACEHOLDER
from foretell.kubernetes.diff.randomness.unstable_fields import find_unstable_values
from foretell.kubernetes.environments.alignment import Aligner
from foretell.kubernetes.environments.applications import (
    LocatedApplication,
    Location,
    RenderedLocations,
    may_lack,
)
from foretell.kubernetes.environments.names import list_spellings, make_erasers
from foretell.kubernetes.environments.pairing import (
    ApplicationMember,
    PairedMembers,
    map_generated_names,
    pair_members,
)
from foretell.kubernetes.environments.versions import make_version_table
from foretell.kubernetes.findings.pods import format_field
from foretell.kubernetes.objects.identity import CRD
from foretell.kubernetes.sources.specs import PLACEHOLDER_PREFIX
from foretell.model.environments import EnvironmentComparison, UnevenApplication, UnpairedObjects
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.secrets.masking import Secrets
from foretell.text.encoded_text import decode_text
from foretell.text.nested import find_scalars, is_equal
from foretell.text.wording import join_names


class _Side(Frozen):
    """An environment or cluster.

    Attributes:
        applications: By name, each in all of its clusters.
        shown: The applications in the clusters that stand for the environment.
    """

    location: Location
    applications: Mapping[str, Sequence[LocatedApplication]]
    shown: Sequence[LocatedApplication]
    uneven: Sequence[UnevenApplication]

    def list_spellings(self) -> set[str]:
        clusters = {application.location.cluster for application in self.shown}
        return list_spellings(*self.location, *clusters)


def compare_locations(
    rendered: RenderedLocations, *, hides_names: bool, context_lines: int
) -> EnvironmentComparison:
    """Return the differences from the first of two locations to the second."""
    secrets = rendered.make_secrets()
    first, second = rendered.locations
    first_clusters, second_clusters = (
        set[str]().union(*_list_clusters(rendered, one).values()) for one in (first, second)
    )
    shared = first_clusters & second_clusters
    old, new = (_read_side(rendered, one, shared, secrets) for one in (first, second))

    erasers = make_erasers(old.list_spellings(), new.list_spellings())
    paired = pair_members(old.shown, new.shown, erasers)
    aligner = Aligner(erasers, secrets, map_generated_names(paired, erasers))
    options = CompareOptions(context=context_lines, side_names=(str(first), str(second)))
    differ = Differ(options, secrets, find_unstable_values())
    changes = []
    for one, other in paired.pairs:
        aligned = aligner.align(one.value, other.value) if hides_names else one.value
        if not is_equal(aligned, other.value):
            change = differ.diff(Pair(other.identity, aligned, other.value)).change
            if change and change.action is not Action.NO_OP:
                changes.append(_without_predictions(change))

    one_sided: list[UnpairedObjects] = []
    uncertain: list[UnpairedObjects] = []
    for side, other_side, members in ((old, new, paired.only_old), (new, old, paired.only_new)):
        for group in _group_unpaired(members, side, other_side, secrets):
            is_uncertain = may_lack(other_side.applications, group.application)
            (uncertain if is_uncertain else one_sided).append(group)

    table = make_version_table(rendered, secrets)
    in_both = old.applications.keys() & new.applications.keys()
    rows = [row for row in table.rows if row.application in in_both and row.differs is not False]
    return EnvironmentComparison(
        versions=replace(table, rows=rows),
        one_sided=one_sided,
        uncertain=uncertain,
        uneven=[*old.uneven, *new.uneven],
        changes=tuple(changes),
        unknown_values=sorted({*_list_unknown_fields(paired, secrets), *_list_ci_values(old, new)}),
        hidden=aligner.hidden,
        assumptions=rendered.assumptions,
    )


def _list_unknown_fields(paired: PairedMembers, secrets: Secrets) -> Iterator[str]:
    """A placeholder is equal on both sides, but the text that it replaces may not be."""
    for _, member in paired.pairs:
        paths = []
        for path, value in find_scalars(member.value if member.identity.group_kind != CRD else {}):
            text = str(value)
            if member.identity.kind == "Secret" and (decoded := decode_text(text)):
                text = decoded.text
            if RANDOM_PLACEHOLDER in text or PLACEHOLDER_PREFIX in text:
                paths.append(format_field(member.value, path))
        if paths:
            fields = secrets.mask_text(join_names(paths))
            yield f"{secrets.mask_title(member.identity.title)}: {fields}"


def _list_ci_values(*sides: _Side) -> Iterator[str]:
    for application in (one for side in sides for one in side.shown if one.keys_from_ci):
        yield f"{application.name}: your CI sets {join_names(application.keys_from_ci)}"


def _list_clusters(rendered: RenderedLocations, location: Location) -> Mapping[str, set[str]]:
    """Return the clusters that should have the applications of each deployment.

    Those are all that are declared. A guessed one may only be a directory of that deployment.
    """
    declared = {one.cluster for one in rendered.declared if location.overlaps(one)} - {""}
    clusters = defaultdict[str, set[str]](set)
    for one in rendered.applications:
        if one.location.cluster and location.overlaps(one.location):
            clusters[one.deployment] |= {one.location.cluster, *declared}
    return clusters


def _read_side(
    rendered: RenderedLocations, location: Location, shared: Set[str], secrets: Secrets
) -> _Side:
    """Choose each application's cluster. Prefer one whose name the other side has too."""
    applications = rendered.group(location)
    clusters = _list_clusters(rendered, location)
    incomplete = {one.location for one in rendered.applications if one.may_hide_applications}

    shown: list[LocatedApplication] = []
    uneven = []
    for name, group in applications.items():
        by_cluster = defaultdict[str, list[LocatedApplication]](list)
        for application in group:
            by_cluster[application.location.cluster].append(application)
        shown += by_cluster.pop("", ())
        if not by_cluster:
            continue

        failed = {one.location.cluster for one in group if one.problems}
        chosen = min(by_cluster, key=lambda one: (one in failed, one not in shared, one))
        shown += by_cluster[chosen]
        lacking = set[str]().union(*(clusters[one.deployment] for one in group)) - by_cluster.keys()
        others = [one for one in lacking if Location(location.environment, one) not in incomplete]
        for cluster in by_cluster.keys() - {chosen}:
            if _differ(by_cluster[chosen], by_cluster[cluster], secrets):
                others.append(cluster)
        if others:
            uneven.append(UnevenApplication(str(location), name, chosen, tuple(sorted(others))))
    return _Side(location, applications, shown, uneven)


def _differ(
    old: Sequence[LocatedApplication], new: Sequence[LocatedApplication], secrets: Secrets
) -> bool:
    """Return whether an application is known to differ between two clusters."""
    erasers = make_erasers(list_spellings(*old[0].location), list_spellings(*new[0].location))
    paired = pair_members(old, new, erasers)
    for unpaired, other_side in ((paired.only_old, new), (paired.only_new, old)):
        if unpaired and not any(one.problems for one in other_side):
            return True
    aligner = Aligner(erasers, secrets, map_generated_names(paired, erasers))
    return any(
        not is_equal(aligner.align(one.value, other.value), other.value)
        for one, other in paired.pairs
    )


def _group_unpaired(
    members: Sequence[ApplicationMember], side: _Side, other: _Side, secrets: Secrets
) -> Iterator[UnpairedObjects]:
    titles = defaultdict[str, list[str]](list)
    for member in members:
        titles[member.application].append(secrets.mask_title(member.identity.title))
    for name, objects in sorted(titles.items()):
        is_whole = name not in other.applications
        yield UnpairedObjects(str(side.location), name, tuple(sorted(objects)), is_whole)


def _without_predictions(change: ResourceChange) -> ResourceChange:
    """Nothing is updated from one side to the other, so no field is immutable and no hook runs."""
    fields = tuple(structs.replace(field, is_immutable=False) for field in change.fields)
    return assess_change(replace(change, fields=fields, immutable_fields=(), hook_phases=()))
