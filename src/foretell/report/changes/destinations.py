"""Write where a change happens: "on prod-eu", "in orders on staging" or "on 12 clusters".

A target's deployment, environment, cluster and application often have the same name, so a report
uses only two names: the application, and the *destination*, which is a cluster or an environment.

    environment   cluster   destination
    production    prod-eu   prod-eu       normally the cluster
    dev           shared    dev           the environment, if the cluster hosts several
    qa            shared    qa/shared     both, if that environment also has other clusters
    qa            qa-2      qa-2

A discovered cluster may have no name. If there are several, each is named after its root directory.
If a hub deploys an application to another cluster, the destination is that cluster, or its
environment if the inventory names one.

A *guessed* target has no known destination, and is never counted as one. It's named by what was
rendered: "in `overlays/prod`" or "with `values-prod.yaml`".

Terraform stacks have destinations too, which are counted separately. So "8 of 9 clusters" and
"production" describe the Kubernetes targets in the same way with and without stacks in the report.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import filterfalse

from foretell.frozen import Frozen
from foretell.model.change import DEPLOYER_KINDS, ResourceChange
from foretell.model.diagnostic import is_unknown
from foretell.model.impact import is_destructive, scales_to_zero
from foretell.model.names import DEFAULTS_DESTINATION, is_collection
from foretell.model.rollup import TargetRollup
from foretell.prose import ObjectKey
from foretell.report.changes.application_names import (
    ApplicationNamer,
    is_application,
    is_stack,
)
from foretell.report.changes.quoting import format_code, quote_name
from foretell.report.changes.sentences import name_object
from foretell.text.stages import is_production, rank_stage
from foretell.text.wording import format_count, join_with_and

Scopes = frozenset[tuple[str, str]]
"""Pairs of (Terraform stack, destination). Kubernetes targets have `_NO_STACK`."""
_NO_STACK = ""
_MAX_NAMES = 3


class _InputWording(Frozen):
    """The words for one kind of rendered input.

    Attributes:
        prepositions: Replacements for those that fit a cluster.
    """

    plural: str
    prepositions: Mapping[str, str]


_PATHS = _InputWording("paths", {"on": "in", "also on": "also in"})
_VALUES = _InputWording(
    "sets of values",
    {"on": "with", "also on": "also with", "from": "with", "to": "with"},
)


class Destinations:
    """Names the destinations and applications of one report.

    The `describe*` methods return a noun phrase, such as "prod". The `locate*` methods return a
    suffix for a clause, such as " on prod", which starts with a space or is empty.

    Args:
        targets: All targets, including unaffected ones, because names and totals depend on them.
        deployment: The deployment name for targets that have none of their own.

    Attributes:
        count: The number of distinct destinations.
        namer: Names the application or stack of a target, or of one of its changes.
    """

    def __init__(
        self,
        targets: Sequence[TargetRollup],
        deployment: str = "",
        *,
        has_guessed_stacks: bool = False,
    ) -> None:
        self._has_guessed_stacks = has_guessed_stacks
        self._targets_by_id = {rollup.target.id: rollup for rollup in targets}
        self._root_names = _name_unnamed_clusters(targets)
        self._remote_names = {
            rollup.target.id: name for rollup in targets if (name := _find_remote_cluster(rollup))
        }

        self._by_target_id: dict[str, str] = {}
        self._by_environment = defaultdict[str, set[str]](set)
        for rollup, name in zip(targets, self._name_all(targets, deployment), strict=True):
            self._by_target_id[rollup.target.id] = name
            if not is_guessed(rollup):
                self._by_environment[rollup.target.environment_name].add(name)
        names = set(self._by_target_id.values())
        self.count = len(names)

        # A target without an agent could be of either type, so it belongs to both sets.
        self._stack_destinations = set(
            self.list_names(rollup for rollup in targets if is_stack(rollup) or not rollup.agents)
        )
        named = filterfalse(self.is_unnamed, filterfalse(is_guessed, targets))
        self._cluster_destinations = set(self.list_names(filterfalse(is_stack, named)))
        self._unknown_destinations = set(
            self.list_names(rollup for rollup in targets if is_unknown(rollup.diagnostics))
        )

        names.update(rollup.target.environment_name for rollup in targets)
        names.update(rollup.names.destination for rollup in targets if rollup.names)
        self.namer = ApplicationNamer(targets, deployment, names)
        affected = {self.namer.name_target(rollup) for rollup in targets if rollup.is_affected}
        self._has_one_application = len(affected) <= 1

    @cached_property
    def _namespaces(self) -> dict[ObjectKey, dict[str, set[str]]]:
        """For the short key of each object in the report, its namespaces by destination."""
        namespaces: dict[ObjectKey, dict[str, set[str]]] = {}
        for id, rollup in self._targets_by_id.items():
            subjects = (finding.about for finding in rollup.findings if finding.about)
            for key in (*subjects, *(change.key for change in rollup.resources)):
                by_destination = namespaces.setdefault(key.short, {})
                by_destination.setdefault(self._by_target_id[id], set()).add(key.namespace)
        return namespaces

    @cached_property
    def _namesakes(self) -> set[ObjectKey]:
        return {key for key, found in self._namespaces.items() if max(map(len, found.values())) > 1}

    def identify(self, key: ObjectKey) -> ObjectKey:
        """Drop an object's namespace, unless it tells two objects of one destination apart."""
        return key if key.short in self._namesakes else key.short

    def name_object(self, change: ResourceChange) -> str:
        """Return "Deployment `web`", with the namespace if `identify` keeps it."""
        return name_object(change, with_namespace=bool(self.identify(change.key).namespace))

    def generalize(self, rollup: TargetRollup, key: ObjectKey) -> ObjectKey:
        """Also drop the destination from the name: `dev-web` on dev is `prod-web` on prod."""
        key = self.identify(key)
        by_destination = self._namespaces.get(key.short, {}).values()
        if sum(not key.namespace or key.namespace in found for found in by_destination) > 1:
            return key  # several destinations have this very name

        def drop_destination(name: str) -> str:
            words = f"-{name}-"
            for own in (self._by_target_id[rollup.target.id], rollup.target.environment_name):
                words = words.replace(f"-{own}-", "-*-")
            return name if words == "-*-" else words[1:-1]

        return ObjectKey(key.kind, drop_destination(key.namespace), drop_destination(key.name))

    def _name_all(self, targets: Sequence[TargetRollup], deployment: str) -> Iterator[str]:
        """Yield the destination of each target, as in the table at the top of this module."""
        locations = []
        for rollup in targets:
            root = self._find_root(rollup)
            environment = rollup.target.environment_name
            if environment != root.target.environment_name:  # the inventory states the destination
                locations.append((environment, environment))
            elif name := self._get_substitute_name(rollup):
                locations.append((name, name))
            else:
                locations.append((environment, _name_cluster(root, deployment)))

        environments_per_cluster = Counter(cluster for _, cluster in set(locations))
        clusters_per_environment = Counter(environment for environment, _ in set(locations))
        for environment, cluster in locations:
            if environments_per_cluster[cluster] == 1:
                yield cluster
            elif clusters_per_environment[environment] == 1:
                yield environment
            else:
                yield f"{environment}/{cluster}"

    def _get_substitute_name(self, rollup: TargetRollup) -> str | None:
        """Return the destination of a target whose own names don't identify one."""
        if rollup.names and rollup.names.rendered_input:
            return rollup.names.rendered_input
        root = self._find_root(rollup)
        return self._remote_names.get(rollup.target.id) or self._root_names.get(root.target.id)

    def _find_root(self, rollup: TargetRollup) -> TargetRollup:
        """Return the target that planned an application's cluster, or else the target itself."""
        if rollup.target.parent_id in self._targets_by_id:
            return self._find_root(self._targets_by_id[rollup.target.parent_id])
        return rollup

    def are_listed(self, targets: Iterable[TargetRollup]) -> bool:
        """Return whether the inventory lists these targets. Only then is their total a fact."""
        for rollup in targets:
            if rollup.names and not rollup.names.is_listed:
                return False
            if self._has_guessed_stacks and is_stack(rollup):
                return False
        return True

    def list_names(self, targets: Iterable[TargetRollup]) -> list[str]:
        """Return the destinations of these targets, each once."""
        return list(dict.fromkeys(self._by_target_id[rollup.target.id] for rollup in targets))

    def describe(
        self,
        targets: Sequence[TargetRollup],
        limit: int = _MAX_NAMES,
        *,
        counts: bool = False,
    ) -> str:
        """Return `prod-eu and prod-us`, a whole environment such as `production`, or `12 clusters`.

        Args:
            limit: With more names than this, the destinations are only counted.
            counts: Add sizes and totals: `production (4)`, `8 of 9 clusters`, `all 9 clusters`.
        """
        phrases = [phrase for _, phrase in _describe_guessed(targets, limit)]
        if declared := list(filterfalse(is_guessed, targets)):
            phrases.insert(0, self._describe_declared(declared, limit, counts=counts))
        return ", and ".join(phrases)

    def _describe_declared(
        self, targets: Sequence[TargetRollup], limit: int, *, counts: bool
    ) -> str:
        unnamed = list(filter(self.is_unnamed, targets))
        if unnamed and self.count > 1:
            if named := list(filterfalse(self.is_unnamed, targets)):
                return f"{self.describe(named, limit, counts=counts)}, plus an unnamed cluster"
            return join_applications(list(dict.fromkeys(map(self.namer.name_target, unnamed))))

        labels = self._list_labels(targets, counts=counts)
        if len(labels) <= limit:
            return join_with_and(labels)

        count = len(self.list_names(targets))
        noun = self.choose_noun(targets)
        # Only the remote clusters with changes are known, so there is no total.
        if not counts or self._remote_names or not self.are_listed(targets):
            return format_count(count, noun)

        peers = self._find_peers(targets)
        # "4 of 5" would claim that the fifth doesn't get the change.
        if (peers & self._unknown_destinations).difference(self.list_names(targets)):
            return format_count(count, noun)

        total = len(peers)
        if count < total:
            return f"{count:,} of {format_count(total, noun)}"
        return f"all {format_count(count, noun)}"

    def _find_peers(self, targets: Sequence[TargetRollup]) -> set[str]:
        """Return all destinations of the same type as these targets: stacks, clusters or both."""
        if all(map(is_stack, targets)):
            return self._stack_destinations
        if any(map(is_stack, targets)):
            return self._stack_destinations | self._cluster_destinations
        return self._cluster_destinations

    def spell_out(self, targets: Sequence[TargetRollup]) -> Iterator[str]:
        """Yield a line such as "4 of 9 clusters: a, b, c, d" for each count in `describe`."""
        named = list(filterfalse(self.is_unnamed, filterfalse(is_guessed, targets)))
        names = sorted(self.list_names(named))
        has_all = len(names) == len(self._find_peers(named)) and not self._remote_names
        if not has_all and len(self._list_labels(named, counts=False)) > _MAX_NAMES:
            yield f"{self.describe(named, counts=True)}: {', '.join(map(quote_name, names))}"

        for wording, labels in _group_labels(targets, _MAX_NAMES):
            if len(labels) > _MAX_NAMES:
                yield f"{len(labels):,} {wording.plural}: {', '.join(sorted(labels))}"

    def _list_labels(self, targets: Sequence[TargetRollup], *, counts: bool) -> list[str]:
        """Return quoted destinations, replacing those that make up an environment with its name."""
        names = self.list_names(targets)
        remaining = set(names)
        peers = self._find_peers(targets)
        labels = []
        for environment in dict.fromkeys(rollup.target.environment_name for rollup in targets):
            members = self._by_environment[environment] & peers
            # The name of an environment adds nothing if it has one destination, or all of them.
            is_informative = 1 < len(members) < len(peers)
            # In `clusters/fleet/{staging,production}`, the environment `fleet` is only a directory.
            hides_production = any(map(is_production, members)) and not is_production(environment)
            if is_informative and not hides_production and members <= remaining:
                size = f" ({len(members):,})" if counts else ""
                labels.append(quote_name(environment) + size)
                remaining -= members
        return labels + [quote_name(name) for name in names if name in remaining]

    def locate(
        self,
        targets: Sequence[TargetRollup],
        limit: int = _MAX_NAMES,
        preposition: str = "on",
    ) -> str:
        """Return ` on prod-eu` to append to a clause, or "" if the destination needs no name."""
        phrases = []
        declared = list(filterfalse(is_guessed, targets))
        if self._needs_name(declared):
            phrases.append(f" {preposition} {self.describe(declared, limit)}")
        elif declared:
            return ""  # the guessed inputs alone would read as the complete list
        for wording, phrase in _describe_guessed(targets, limit):
            phrases.append(f" {wording.prepositions.get(preposition, preposition)} {phrase}")
        return ", and".join(phrases)

    def _needs_name(self, targets: Sequence[TargetRollup]) -> bool:
        if all(map(self.is_unnamed, targets)):
            return False
        # The only destination is obvious, but is still shown if the user's inventory declares it.
        declared = (rollup.names and rollup.names.is_declared for rollup in targets)
        return self.count > 1 or any(declared)

    def is_unnamed(self, rollup: TargetRollup) -> bool:
        """Return whether a target's destination is only a placeholder, such as the repository."""
        if self._get_substitute_name(rollup):
            return False
        return rollup.names is not None and not rollup.names.destination

    def locate_without_cluster(
        self, changes: Sequence[tuple[TargetRollup, ResourceChange]], preposition: str = "in"
    ) -> str:
        """Return ` in the namespace shop-prod` or ` in ferry-crew`, if no cluster has a name.

        The application's name decides what else the reader needs:

            api, found in the target ferry-crew      the target, as others may have an `api` too
            api, in the namespace shop-prod          the namespace, as it names a stage
            api, found in the target `apps`          its namespace, such as that of a tenant
            the target api stops or deletes objects  its namespace, as it may deploy to several
            the target api has another change        ""
        """
        applications = {self.namer.name_change(rollup, change) for rollup, change in changes}
        target_names = {self.namer.name_target(rollup) for rollup, _ in changes}
        # Unlike the name of a target, one that was guessed from the objects may not be unique.
        is_from_objects = applications != target_names
        parents = {rollup.target.parent_id for rollup, _ in changes}
        peers = [peer for peer in self._targets_by_id.values() if peer.target.parent_id in parents]
        has_path = any(is_guessed(rollup) for rollup, _ in changes)
        if is_from_objects and len(target_names) == 1 and len(peers) > 1 and not has_path:
            (name,) = target_names
            is_readable = quote_name(name) == name  # a long name would lose its distinct end
            if is_readable and not (is_collection(name) or name in applications):
                return f" {preposition} {name}"

        namespaces = _list_shared_namespaces(change for _, change in changes)
        stages = set(map(rank_stage, namespaces)) - {None, *map(rank_stage, applications)}
        is_loss = any(scales_to_zero(change) or is_destructive(change) for _, change in changes)
        has_new_name = any(not (is_collection(name) or name in applications) for name in namespaces)
        if not (stages or (has_new_name and (is_from_objects or is_loss))):
            return ""

        noun = "namespace" if len(namespaces) == 1 else "namespaces"
        return f" {preposition} the {noun} {join_applications(namespaces, 'namespace')}"

    def locate_applications(self, targets: Sequence[TargetRollup]) -> str:
        """Return ` in orders on prod`. The application is left out if no other is affected."""
        applications = self._describe_applications(targets)
        return (f" in {applications}" if applications else "") + self.locate(targets)

    def _describe_applications(self, targets: Sequence[TargetRollup]) -> str:
        counts = Counter(map(self.namer.name_concerned, targets))
        names = [name for name, _ in counts.most_common() if name]
        is_obvious = self._has_one_application and names == [self.namer.name_target(targets[0])]
        if is_obvious or not names:
            return ""
        return join_applications(names, "stack" if all(map(is_stack, targets)) else "application")

    def locate_object(self, targets: Sequence[TargetRollup]) -> str:
        """Like `locate`, but add the application or stack if the object's name is ambiguous.

        A Terraform address is unique only in its stack. A cluster can run several copies of one
        base, such as `shop-staging` and `shop-prod`.
        """
        if not all(map(is_stack, targets)):
            target_count = len({rollup.target.id for rollup in targets})
            if target_count == len(self.list_names(targets)):
                return self.locate(targets)
            names = dict.fromkeys(map(self.namer.name_target, targets))
            return f" in {join_applications(list(names))}{self.locate(targets)}"

        by_stack = defaultdict[str, list[TargetRollup]](list)
        for rollup in targets:
            by_stack[self.namer.name_target(rollup)].append(rollup)
        # "in db and net on dev and prod" would claim all four combinations.
        if len(by_stack) <= _MAX_NAMES and len(set(map(self.locate, by_stack.values()))) > 1:
            return ", and".join(map(self.locate_applications, by_stack.values()))
        return self.locate_applications(targets)

    def list_scopes(self, targets: Iterable[TargetRollup]) -> Scopes:
        """Return the scopes in which the names of these targets' objects are unique."""
        scopes = set()
        for rollup in targets:
            stack = self.namer.name_target(rollup) if is_stack(rollup) else _NO_STACK
            scopes.add((stack, self._by_target_id[rollup.target.id]))
        return frozenset(scopes)

    def describe_scopes(self, targets: Sequence[TargetRollup]) -> str:
        """Return the cell "Where" of a table: `production (4)`, or `shop on prod` for stacks."""
        if self._has_one_application or not all(map(is_stack, targets)):
            return self.describe(targets, counts=True)
        return self._describe_applications(targets) + self.locate(targets)

    def choose_noun(self, targets: Sequence[TargetRollup]) -> str:
        """Return the noun for counting these destinations, such as "cluster" or "stack"."""
        if all(map(self._is_named_after_environment, targets)):
            return "cluster" if any(map(is_application, targets)) else "environment"
        if all(map(is_stack, targets)):
            return "stack"
        if self._cluster_destinations.issuperset(self.list_names(targets)):
            return "cluster"
        return "destination"

    def _is_named_after_environment(self, rollup: TargetRollup) -> bool:
        name = self._by_target_id[rollup.target.id]
        return name in (rollup.target.environment_name, DEFAULTS_DESTINATION)


def is_guessed(rollup: TargetRollup) -> bool:
    """Return whether nothing declares where a target is deployed."""
    return bool(rollup.names and rollup.names.rendered_input)


def _group_labels(
    targets: Iterable[TargetRollup], limit: int
) -> list[tuple[_InputWording, list[str]]]:
    """Return the quoted paths and the quoted values files of the guessed targets.

    More than `limit` labels get counted, so then each application has its own.
    """
    paths = defaultdict[str, set[str]](set)
    values = defaultdict[str, set[str]](set)
    for names in filter(None, (rollup.names for rollup in targets)):
        if names.rendered_values == DEFAULTS_DESTINATION:
            values["the default values"].add(names.application)
        elif names.rendered_values:
            values[format_code(names.rendered_values)].add(names.application)
        elif names.rendered_path:
            paths[format_code(names.rendered_path)].add(names.application)

    return [
        (wording, list(labels if len(labels) <= limit else _separate_applications(labels)))
        for wording, labels in ((_PATHS, paths), (_VALUES, values))
        if labels
    ]


def _separate_applications(applications_by_label: Mapping[str, set[str]]) -> Iterator[str]:
    """Yield labels that can be counted: the `overlays/prod` of two applications are two paths."""
    for label, applications in applications_by_label.items():
        if len(applications) == 1:
            yield label
        else:
            yield from (f"{label} of {quote_name(name)}" for name in sorted(applications))


def _describe_guessed(
    targets: Iterable[TargetRollup], limit: int
) -> Iterator[tuple[_InputWording, str]]:
    for wording, labels in _group_labels(targets, limit):
        is_short = len(labels) <= limit
        yield wording, join_with_and(labels) if is_short else f"{len(labels):,} {wording.plural}"


def join_applications(names: Sequence[str], noun: str = "application") -> str:
    """Return `orders`, `orders and menu`, or `orders, menu and 3 other applications`."""
    words = list(map(quote_name, names))
    if len(words) > _MAX_NAMES:
        words.sort(key=lambda word: not is_production(word))  # a count mustn't hide `shop-prod`
        shown = words[: _MAX_NAMES - 1]
        words = [*shown, format_count(len(words) - len(shown), f"other {noun}")]
    return join_with_and(words)


def _list_shared_namespaces(changes: Iterable[ResourceChange]) -> list[str]:
    """Return the namespaces, production first, or none if different objects change in each."""
    objects = defaultdict[str, set[tuple[str, str]]](set)
    for change in changes:
        # A deployer is usually in the namespace of its controller.
        if change.namespace and change.kind not in DEPLOYER_KINDS:
            objects[change.namespace].add((change.short_title, change.summary))
    if len(set(map(frozenset, objects.values()))) > 1:
        return []
    return sorted(objects, key=lambda name: not is_production(name))


def _find_remote_cluster(rollup: TargetRollup) -> str | None:
    """Return the cluster to which a hub deploys an application, if the hub isn't for one stage."""
    is_for_stage = rank_stage(rollup.target.environment_name) is not None
    if is_for_stage or not (rollup.names and is_application(rollup)):
        return None

    # An Application or ApplicationSet is in the hub, wherever its objects go.
    objects = (change for change in rollup.resources if not change.kind.startswith("Application"))
    clusters = {change.cluster.removeprefix("https://") for change in objects}
    return clusters.pop() if len(clusters) == 1 else None


def _name_unnamed_clusters(targets: Sequence[TargetRollup]) -> dict[str, str]:
    """Map each Flux or Argo CD root without a destination to its own name, if there are several."""
    applications = defaultdict[str | None, list[str]](list)
    for rollup in targets:
        applications[rollup.target.parent_id].append(rollup.target.resource_name)
    name_counts = Counter(rollup.target.resource_name for rollup in targets)

    names: dict[str, str] = {}
    for rollup in targets:
        if not rollup.names or rollup.names.destination or is_guessed(rollup):
            continue
        # A root such as `web-argo` is no cluster if it only holds the one Application `web`.
        words = set(rollup.names.application.split("-"))
        children = applications[rollup.target.id]
        if any(name_counts[name] > 1 or words.isdisjoint(name.split("-")) for name in children):
            names[rollup.target.id] = rollup.names.application
    return names if len(set(names.values())) > 1 else {}


def _name_cluster(rollup: TargetRollup, default_deployment: str) -> str:
    """Return the name of a target's cluster, or the best substitute if it has none."""
    target = rollup.target
    environment = target.environment_name
    if rollup.names:  # set by discovery
        return rollup.names.destination or environment

    if is_application(rollup):
        return target.resource_name.rpartition("/")[0] or environment  # `cluster/application`

    # Discovery can name a resource after its deployment, which doesn't identify a cluster.
    deployment = rollup.deployment or default_deployment
    if target.resource_name in (deployment, target.deployment):
        return deployment if environment == "default" else environment
    return target.resource_name
