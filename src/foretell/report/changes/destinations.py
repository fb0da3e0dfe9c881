"""Write where a change happens: "on prod-eu", "in orders on staging" or "on 12 clusters".

A target's deployment, environment, cluster and application often have the same name, so a report
uses only two names: the application, and the *destination*, which is a cluster or an environment.

    environment   cluster   destination
    production    prod-eu   prod-eu       normally the cluster
    dev           shared    dev           the environment, if the cluster hosts several
    qa            shared    qa/shared     both, if that environment also has other clusters
    qa            qa-2      qa-2

A discovered cluster may have no name. If there are several, each is named after its root directory.
If a hub deploys an application to another cluster, the destination is that cluster. If the
inventory gives the cluster an environment, it's `prod/eu-1`, or `prod` if that has no other.
Resources that share both a name and an environment are named by their identifiers.

A *guessed* target has no known destination. It's named by what was rendered: "in `overlays/prod`"
or "with `values-prod.yaml`". A *variant* is one of several listed overlays of the same objects in
one cluster. It has both: "in `overlays/blue` on live".

A sentence must hold for each name in it on each destination in it. So `group_by_scopes` lets names
share a sentence only if they have exactly the same destinations. In one statement, `web-dev` on dev
and `web-prod` on prod get one name, `web-<env>`.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from copy import copy
from functools import cached_property
from itertools import filterfalse
from typing import NamedTuple

from foretell.model.message import Message
from foretell.model.plan import TargetId
from foretell.model.results.change import ResourceChange
from foretell.model.status.rollup import TargetRollup, select_affected
from foretell.model.status.summary_text import select_namesakes
from foretell.prose import ObjectKey
from foretell.report.changes.name_patterns import make_error_pattern, merge_patterns, replace_words
from foretell.report.changes.quoting import format_code, quote_name
from foretell.report.changes.sentences import name_object, wrap_names
from foretell.report.changes.target_status import is_application, is_stack
from foretell.text.ordering import make_name_sort_key
from foretell.text.stages import is_production, rank_rollout, rank_stage
from foretell.text.wording import format_count, join_with_and

Scopes = frozenset[tuple[str, str]]
"""Pairs of (stack or variant, destination), in each of which the names of objects are unique."""
_WIDTH = 100
"""Destinations whose names have more characters than this are counted."""
_MAX_APPLICATIONS = 6
MAX_NAMESPACES = 3
ACROSS = "across"
"""The preposition for a count that is true only of all its destinations together."""


class NameGroup(NamedTuple):
    """Names of which the same is true, on each destination of these targets."""

    names: list[str]
    targets: list[TargetRollup]


class _Count(NamedTuple):
    """A phrase such as "12 clusters", and the names that it stands for.

    Attributes:
        label: `text` as it's printed, with "(set 2)" if an earlier count has the same text.
        results: A suffix such as " with changes".
    """

    text: str
    names: frozenset[str]
    label: str
    results: str


class Written[T](NamedTuple):
    """A part of a report, and the destinations that have its counts and those of earlier parts."""

    value: T
    destinations: Destinations


class Destinations:
    """Names the destinations, applications and objects of one report.

    The `describe*` methods return a noun phrase, such as "prod". The `locate*` methods return a
    suffix for a clause, such as " on prod", which starts with a space or is empty. They count names
    that don't fit. To list those names later, call them through `write`.

    Args:
        targets: All targets, including unaffected ones, because the names depend on them.
        deployment: The deployment name for targets that have none of their own.
    """

    def __init__(self, targets: Sequence[TargetRollup], deployment: str = "") -> None:
        self._counts: tuple[_Count, ...] = ()
        self._new_counts: list[_Count] | None = None
        self._deployment = deployment
        self._object_names: dict[tuple[str, ...], str] = {}
        # A report may have only the fallback render that replaces a listed target.
        all_names = filter(None, (rollup.names for rollup in targets))
        self.has_list = any(names.is_listed or names.is_unlisted for names in all_names)
        self._targets_by_id = {rollup.target.id: rollup for rollup in targets}
        self._root_names = _name_unnamed_clusters(targets)
        self._remote_names = {
            rollup.target.id: name for rollup in targets if (name := _find_remote_cluster(rollup))
        }

        self._by_target_id: dict[str, str] = {}
        self._by_environment = defaultdict[str, set[str]](set)
        for rollup, name in zip(targets, self._name_all(targets), strict=True):
            self._by_target_id[rollup.target.id] = name
            if not is_guessed(rollup):
                self._by_environment[rollup.target.environment_name].add(name)
        by_stage = sorted(targets, key=self._rank_rollout)
        self._positions = {rollup.target.id: index for index, rollup in enumerate(by_stage)}
        self._count = len(set(self._by_target_id.values()))

        # A target without an agent could be of either type, so it belongs to both sets.
        self._stack_destinations = set(
            self.list_names(rollup for rollup in targets if is_stack(rollup) or not rollup.agents)
        )
        named = filterfalse(self.is_unnamed, filterfalse(is_guessed, targets))
        self._cluster_destinations = set(self.list_names(filterfalse(is_stack, named)))

        affected = select_affected(targets)
        self._has_one_application = len(set(map(self.name_application, affected))) <= 1
        self._stacks_by_environment = defaultdict[str, set[str]](set)
        for rollup in filter(is_stack, targets):
            stacks = self._stacks_by_environment[rollup.target.environment_name]
            stacks.add(self.name_application(rollup))
        self._affected_ids = defaultdict[str, set[TargetId]](set)
        for rollup in affected:
            self._affected_ids[self._by_target_id[rollup.target.id]].add(rollup.target.id)

    # Objects and applications

    @cached_property
    def _keys_with_own_place(self) -> set[ObjectKey]:
        """The short keys of the objects that their destination alone doesn't locate."""
        namespaces = defaultdict[tuple[ObjectKey, Hashable], set[str]](set)
        keys = set()
        for id, rollup in self._targets_by_id.items():
            place = _name_variant(rollup), self._by_target_id[id]
            for key in set(_list_keys(rollup)):
                short = key.short
                namespaces[short, place].add(key.namespace)
                if self._may_have_unchanged_namesake(key, rollup):
                    keys.add(short)
            for change in rollup.resources:
                if change.has_namesake:
                    keys.update((change.key.short, change.key_without_hash.short))
        return keys | {key for (key, _), found in namespaces.items() if len(found) > 1}

    def _may_have_unchanged_namesake(self, key: ObjectKey, rollup: TargetRollup) -> bool:
        """Return whether another release of its chart, or another stage, may have this name too."""
        if _is_release(rollup) and self.name_application(rollup) not in key.name:
            return has_own_namespace(key)

        # For example, the cluster `eks-dev` has the namespace `shop-prod`.
        stage = rank_stage(key.namespace)
        names = (self._by_target_id[rollup.target.id], rollup.target.environment_name)
        return stage is not None and stage not in map(rank_stage, names)

    @cached_property
    def _ambiguous_keys(self) -> set[ObjectKey]:
        """Those keys, and the short keys of objects whose cluster has no name."""
        ambiguous = set(self._keys_with_own_place)
        for rollup in self._targets_by_id.values():
            has_no_stage = is_guessed(rollup) and not (rollup.names and rollup.names.destination)
            if has_no_stage or self.is_unnamed(rollup):
                ambiguous.update(key.short for key in _list_keys(rollup) if has_own_namespace(key))
        return ambiguous

    def identify(self, key: ObjectKey) -> ObjectKey:
        """Drop an object's namespace, unless the reader needs it to tell which object is meant."""
        return key if key.short in self._ambiguous_keys else key.short

    def locate_namespaces(self, copies: Iterable[tuple[ObjectKey, TargetRollup]]) -> str:
        """Return " in shop-dev and shop-prod", if the destinations alone don't locate the objects.

        Returns "" if the list wouldn't be true of each destination. A long one names production.
        """
        by_destination = defaultdict[str, set[str]](set)
        for key, rollup in copies:
            namespaces = by_destination[self._by_target_id[rollup.target.id]]
            if key.namespace and key.short in self._keys_with_own_place:
                namespaces.add(key.namespace)

        first, *others = by_destination.values()
        if not first or any(other != first for other in others):
            return ""
        ordered = sorted(first, key=lambda name: (is_production(name), rank_stage(name) or 0, name))
        names = list(map(quote_name, ordered))
        if len(names) > MAX_NAMESPACES:
            names = [names[-1], format_count(len(names) - 1, "other namespace")]
        return f" in {join_with_and(names)}"

    def name_object(self, change: ResourceChange) -> str:
        """Return "Deployment `web`", with the namespace if `identify` keeps it."""
        key = change.kind, change.namespace, change.name, change.result_kind
        if key not in self._object_names:
            with_namespace = bool(self.identify(change.key).namespace)
            self._object_names[key] = name_object(change, with_namespace=with_namespace)
        return self._object_names[key]

    def merge_names(self, pairs: Iterable[tuple[str, TargetRollup]]) -> dict[str, str]:
        """Map each object's name to its pattern if another name has the same, or else to itself."""
        return merge_patterns((name, self.make_pattern(name, rollup)) for name, rollup in pairs)

    def make_pattern(self, text: str, rollup: TargetRollup) -> str:
        """Replace the target's cluster and environment in the quoted names of a text."""
        if not any(name in text for name in self.list_placeholders(rollup)):
            return text

        parts = text.split("`")
        parts[1::2] = (self.replace_names(part, rollup) for part in parts[1::2])
        return "`".join(parts)

    def replace_names(self, text: str, rollup: TargetRollup) -> str:
        """Replace the target's cluster and environment anywhere in a text."""
        pattern = replace_words(text, self.list_placeholders(rollup))
        # People approve a Terraform plan by its addresses.
        return text if pattern == text or is_stack(rollup) else pattern

    def make_error_pattern(self, message: str, rollup: TargetRollup) -> str:
        """Replace the target's names in one of its errors."""
        return make_error_pattern(message, self.list_placeholders(rollup))

    def list_placeholders(self, rollup: TargetRollup) -> dict[str, str]:
        """Map the names of a target's cluster and environment to `<cluster>` and `<env>`."""
        return self._placeholders[rollup.target.id]

    @cached_property
    def _placeholders(self) -> dict[TargetId, dict[str, str]]:
        placeholders = {}
        for id, rollup in self._targets_by_id.items():
            destination = "" if is_guessed(rollup) else self._by_target_id[id]
            cluster = destination.rpartition("/")[2]
            placeholders[id] = {cluster: "<cluster>", rollup.target.environment_name: "<env>"}
        return placeholders

    def name_application(self, rollup: TargetRollup) -> str:
        """Return the quoted name of a target's application or stack, or "" if none is declared."""
        resource_name = rollup.target.resource_name
        if is_application(rollup):
            return quote_name(resource_name.rpartition("/")[2])  # `cluster/application`
        if names := rollup.names:
            return quote_name(names.application) if names.is_listed or names.is_declared else ""
        name = rollup.deployment or self._deployment or resource_name
        return name and quote_name(name)

    def name_only_application(self, targets: Sequence[TargetRollup]) -> str:
        """Return the one application of these targets, or "" if its name would add nothing."""
        name, *others = set(map(self.name_application, targets))
        clusters = {rollup.target.parent_id for rollup in self._targets_by_id.values()}
        for rollup in targets:
            is_declared = is_application(rollup) or rollup.names is not None
            if not is_declared or is_stack(rollup) or rollup.target.id in clusters:
                return ""
            if _name_variant(rollup):
                return ""  # `locate` names it
            if name in map(quote_name, filter(None, self.list_placeholders(rollup))):
                return ""  # "of prod on prod"
        return "" if others else name

    # The names of destinations

    def _name_all(self, targets: Sequence[TargetRollup]) -> Iterator[str]:
        """Yield the destination of each target, as in the table at the top of this module."""
        resources = [one for one in targets if not one.names and not is_application(one)]
        namesake_ids = {rollup.target.id for rollup in select_namesakes(resources)}

        locations = []
        for rollup in targets:
            root = self._find_root(rollup)
            environment = rollup.target.environment_name
            clusters = [agent.invocation.evidence.cluster_name for agent in rollup.agents]
            if is_application(rollup) and any(clusters):
                locations.append((environment, f"{environment}/{max(clusters)}"))
            elif environment != root.target.environment_name:  # the inventory states it
                locations.append((environment, environment))
            elif name := self._get_substitute_name(rollup):
                locations.append((name, name))
            elif root.target.id in namesake_ids:
                locations.append((environment, root.target.resource_identifier))
            else:
                locations.append((environment, _name_cluster(root, self._deployment)))

        environments_per_cluster = Counter(cluster for _, cluster in set(locations))
        clusters_per_environment = Counter(environment for environment, _ in set(locations))
        for environment, cluster in locations:
            if environments_per_cluster[cluster] == 1:
                yield cluster
            elif clusters_per_environment[environment] == 1:
                yield environment
            else:
                yield f"{environment}/{cluster}"

    def _rank_rollout(self, rollup: TargetRollup) -> tuple[int, int]:
        destination = self._by_target_id[rollup.target.id]
        return rank_rollout(rollup.target.environment_name), rank_rollout(destination)

    def sort(self, targets: Iterable[TargetRollup]) -> list[TargetRollup]:
        """Return the targets in rollout order, as in the tables of a page."""
        return sorted(targets, key=lambda rollup: self._positions[rollup.target.id])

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

    def is_unnamed(self, rollup: TargetRollup) -> bool:
        """Return whether a target's destination is only a placeholder, such as the repository."""
        if self._get_substitute_name(rollup):
            return False
        return rollup.names is not None and not rollup.names.destination

    def list_names(self, targets: Iterable[TargetRollup]) -> list[str]:
        """Return the destinations of these targets, each once."""
        return list(dict.fromkeys(self._by_target_id[rollup.target.id] for rollup in targets))

    def list_scopes(self, targets: Iterable[TargetRollup]) -> Scopes:
        """Return the scopes in which the names of these targets' objects are unique."""
        return frozenset(self._scopes[rollup.target.id] for rollup in targets)

    @cached_property
    def _scopes(self) -> dict[TargetId, tuple[str, str]]:
        scopes = {}
        for id, rollup in self._targets_by_id.items():
            part = self.name_application(rollup) if is_stack(rollup) else _name_variant(rollup)
            scopes[id] = part, self._by_target_id[id]
        return scopes

    def group_by_scopes(self, pairs: Iterable[tuple[str, TargetRollup]]) -> list[NameGroup]:
        """Merge pairs of (object, target) into as few true statements as possible, in order."""
        pairs = list(pairs)
        merged = self.merge_names(pairs)
        return _group_names(((merged[name], rollup) for name, rollup in pairs), self.list_scopes)

    def group_applications(self, targets: Iterable[TargetRollup]) -> list[NameGroup]:
        """Likewise for the applications of these targets. One without a name stands alone."""
        pairs = [
            ("" if _name_variant(rollup) else self.name_application(rollup), rollup)
            for rollup in targets
        ]
        named = (pair for pair in pairs if pair[0])
        statements = _group_names(named, lambda group: frozenset(self.list_names(group)))
        unnamed = [rollup for name, rollup in pairs if not name]
        return [*statements, NameGroup([], unnamed)] if unnamed else statements

    # Phrases

    def write[T](self, write_part: Callable[[Destinations], T]) -> Written[T]:
        """Return a part with what it has counted. This object stays as it is."""
        writer = copy(self)
        writer._new_counts = counts = list(self._counts)
        part = write_part(writer)
        writer._counts, writer._new_counts = tuple(counts), None
        return Written(part, writer)

    def describe(self, targets: Sequence[TargetRollup], width: int = _WIDTH) -> str:
        """Return "prod-eu and prod-us", a whole environment, or else "12 clusters"."""
        phrases = [phrase for _, phrase in self._describe_guessed(targets, width)]
        declared = list(filterfalse(is_guessed, targets))
        if not self._has_all_variants(declared):
            phrases = [*self._describe_variants(declared, width), *phrases]
            declared = list(filterfalse(_name_variant, declared))
        named = list(filterfalse(self.is_unnamed, declared))
        if len(named) < len(declared):
            phrases.insert(0, "an unnamed cluster")
        if named:
            phrases.insert(0, self._describe_named(named, width))
        return ", and ".join(phrases)

    def _describe_named(self, targets: Sequence[TargetRollup], width: int) -> str:
        targets = self.sort(targets)
        names = list(map(quote_name, self.list_names(targets)))
        nouns = self._choose_noun(targets)
        return self._join(self._list_labels(targets), width, nouns, names, targets=targets)

    def _has_all_variants(self, targets: Sequence[TargetRollup]) -> bool:
        """Return whether the destinations of these targets have no other variants."""
        scopes = self.list_scopes(filter(_name_variant, targets))
        return all(self._variant_scopes[name] <= scopes for name in {name for _, name in scopes})

    @cached_property
    def _variant_scopes(self) -> dict[str, set[tuple[str, str]]]:
        by_destination = defaultdict[str, set[tuple[str, str]]](set)
        for scope in self.list_scopes(filter(_name_variant, self._targets_by_id.values())):
            by_destination[scope[1]].add(scope)
        return by_destination

    def _describe_variants(self, targets: Sequence[TargetRollup], width: int) -> Iterator[str]:
        """Yield phrases such as "`overlays/blue` and `overlays/green` on live"."""
        pairs = ((name, one) for one in self.sort(targets) if (name := _name_variant(one)))
        for labels, group in _group_names(pairs, lambda group: frozenset(self.list_names(group))):
            paths = self._join(labels, width, "paths", labels, targets=group)
            yield f"{paths} on {self._describe_named(group, width)}"

    def _describe_guessed(
        self, targets: Sequence[TargetRollup], width: int
    ) -> Iterator[tuple[str, str]]:
        """Yield a preposition and a phrase for the rendered paths, and for the values files."""
        guessed = self.sort(filter(is_guessed, targets))
        all_names = [rollup.names for rollup in guessed if rollup.names]
        paths = dict.fromkeys(names.rendered_path for names in all_names)
        files = dict.fromkeys(names.rendered_values for names in all_names)
        for preposition, noun, inputs in (
            ("in", "paths", paths),
            ("with", "sets of values", files),
        ):
            if labels := [format_code(name) for name in inputs if name]:
                yield preposition, self._join(labels, width, noun, labels, targets=targets)

    def _join(
        self,
        labels: Sequence[str],
        width: int,
        nouns: str,
        names: Sequence[str],
        *,
        targets: Sequence[TargetRollup],
    ) -> str:
        """Join the labels if they fit. Otherwise, count the names."""
        text = join_with_and(labels)
        if len(text) <= width or len(labels) <= 2:
            return text
        count = f"{len(names):,} {nouns}"
        counts = list(self._counts) if self._new_counts is None else self._new_counts
        same_size = [known for known in counts if known.text == count]
        for known in same_size:
            if known.names == frozenset(names):
                return known.label
        label = f"{count} (set {len(same_size) + 1})" if same_size else count
        counts.append(_Count(count, frozenset(names), label, _describe_results(targets)))
        return label

    def list_counted(self) -> Iterator[str]:
        """Yield a line such as "12 clusters with changes: a, b, c" for each count of the parts."""
        texts = list(dict.fromkeys(count.text for count in self._counts))
        for count in sorted(self._counts, key=lambda count: texts.index(count.text)):
            first, *others = wrap_names(sorted(count.names, key=make_name_sort_key))
            yield from (f"{count.label}{count.results}: {first}", *others)

    def _list_labels(self, targets: Sequence[TargetRollup]) -> list[str]:
        """Return quoted destinations, replacing those that make up an environment with its name."""
        names = self.list_names(targets)
        if len(names) == 1:
            return [quote_name(names[0])]

        comparable = self._find_comparable(targets)
        environments: dict[str, str] = {}  # by destination
        for environment in dict.fromkeys(rollup.target.environment_name for rollup in targets):
            members = self._by_environment[environment] & comparable
            # The name of an environment adds nothing if it has one destination, or all of them.
            is_whole = members <= set(names) - environments.keys()
            if not (is_whole and 1 < len(members) < len(comparable)):
                continue
            # In `clusters/fleet/{staging,production}`, the environment `fleet` is only a directory.
            if is_production(environment) or not any(map(is_production, members)):
                environments |= dict.fromkeys(members, environment)
        return list(dict.fromkeys(quote_name(environments.get(name, name)) for name in names))

    def _find_comparable(self, targets: Sequence[TargetRollup]) -> set[str]:
        """Return all destinations of the same type as these targets: stacks, clusters or both."""
        if all(map(is_stack, targets)):
            return self._stack_destinations
        if any(map(is_stack, targets)):
            return self._stack_destinations | self._cluster_destinations
        return self._cluster_destinations

    def _choose_noun(self, targets: Sequence[TargetRollup]) -> str:
        """Return the noun for counting these destinations, such as "clusters"."""
        environments = {rollup.target.environment_name for rollup in targets}
        if environments.issuperset(self.list_names(targets)):
            return "clusters" if any(map(is_application, targets)) else "environments"
        if all(map(is_stack, targets)):
            return "stacks"
        return "destinations" if any(map(is_stack, targets)) else "clusters"

    def locate(
        self, targets: Sequence[TargetRollup], preposition: str = "on", width: int = _WIDTH
    ) -> str:
        """Return " on prod-eu" to append to a clause, or "" if the destination needs no name."""
        word = ACROSS if preposition == ACROSS else "in"
        phrases = [f" {word} {text}" for text in self._describe_variants(targets, width)]
        declared = [one for one in targets if not (is_guessed(one) or _name_variant(one))]
        if self._needs_name(declared):
            phrases.append(f" {preposition} {self.describe(declared, width)}")
        elif declared:
            return ""  # the guessed inputs alone would read as the complete list
        for word, text in self._describe_guessed(targets, width):
            phrases.append(f" {ACROSS if preposition == ACROSS else word} {text}")
        return ", and".join(phrases)

    def _needs_name(self, targets: Sequence[TargetRollup]) -> bool:
        if all(map(self.is_unnamed, targets)):
            return False
        # The only destination is obvious, but is still shown if the user's list states it.
        return self._count > 1 or any(rollup.names and rollup.names.is_listed for rollup in targets)

    def locate_applications(self, targets: Sequence[TargetRollup], width: int = _WIDTH) -> str:
        """Return " in orders on prod", or " on prod" if the application is obvious."""
        if self._is_application_obvious(targets) or self._are_alone(targets):
            return self.locate(targets, width=width)

        statements = self.group_applications(targets)
        names = [name for statement in statements for name in statement.names]
        if len(names) > _MAX_APPLICATIONS:
            noun = "stacks" if all(map(is_stack, targets)) else "applications"
            if all(map(_is_release, targets)):
                noun = "releases"
            count = self._join(names, 0, noun, names, targets=targets)
            return f" in {count}{self.locate(targets, width=width) if len(statements) == 1 else ''}"

        phrases = []
        self_named = []
        for names, group in statements:
            where = self.locate(group, width=width)
            if where and self.is_named_after_destination(group):
                self_named += group
            else:
                phrases.append(f" in {join_with_and(names)}{where}" if names else where)
        phrases.append(self.locate(self_named, width=width))
        return ", and".join(filter(None, phrases))

    def _is_application_obvious(self, targets: Sequence[TargetRollup]) -> bool:
        """Return whether only one is affected. A stack must also be alone in its environment."""
        environments = (rollup.target.environment_name for rollup in filter(is_stack, targets))
        return self._has_one_application and all(
            len(self._stacks_by_environment[name]) <= 1 for name in environments
        )

    def is_named_after_destination(self, targets: Sequence[TargetRollup]) -> bool:
        """Return whether these are one stack, whose name would repeat in "blue on blue"."""
        names = {*map(self.name_application, targets), *self.list_names(targets)}
        return len(names) == 1 and all(map(is_stack, targets))

    def _are_alone(self, targets: Sequence[TargetRollup]) -> bool:
        """Return whether these are paths, each the only affected one of its named cluster."""
        needs_name = is_stack, is_application, _is_release, self.is_unnamed
        if any(test(rollup) for rollup in targets for test in needs_name):
            return False
        ids = {rollup.target.id for rollup in targets}
        return all(self._affected_ids[name] <= ids for name in self.list_names(targets))

    def locate_object(
        self, targets: Sequence[TargetRollup], width: int = _WIDTH, preposition: str = "on"
    ) -> str:
        """Like `locate`, but add the stacks, because an address is unique only in its stack."""
        if all(map(is_stack, targets)):
            return self.locate_applications(targets, width)
        return self.locate(targets, preposition, width)

    def locate_unless(self, targets: Sequence[TargetRollup], implied: Scopes | None) -> str:
        """Like `locate_object`, but return "" for the `implied` scopes."""
        return "" if self.list_scopes(targets) == implied else self.locate_object(targets)

    def describe_scopes(self, targets: Sequence[TargetRollup]) -> str:
        """Return the cell "Where" of a table: "production", or "shop on prod" for stacks."""
        if self._is_application_obvious(targets) or not all(map(is_stack, targets)):
            return self.describe(targets)
        return self.locate_applications(targets).removeprefix(" in ").replace(", and in ", "; ")


def has_own_namespace(key: ObjectKey) -> bool:
    """Return False for `default`, which a plan assumes if nothing sets a namespace."""
    return key.namespace not in ("", "default")


def is_guessed(rollup: TargetRollup) -> bool:
    """Return whether nothing declares where a target is deployed."""
    return bool(rollup.names and rollup.names.rendered_input)


def _name_variant(rollup: TargetRollup) -> str:
    """Return a variant's quoted path, or "" for any other target and for its applications."""
    names = rollup.names
    if names and names.is_listed and names.rendered_path and not is_application(rollup):
        return format_code(names.rendered_path)
    return ""


def _list_keys(rollup: TargetRollup) -> list[ObjectKey]:
    """Return the objects that a report may name."""
    messages: list[Message] = [*rollup.findings, *rollup.diagnostics]
    subjects = (message.about for message in messages if message.about)
    regenerated = (one.key_without_hash for one in rollup.resources if one.is_regenerated)
    return [*subjects, *(change.key for change in rollup.resources), *regenerated]


def _describe_results(targets: Sequence[TargetRollup]) -> str:
    """Return a suffix such as " without changes", or "" if the results differ."""
    flag, *others = {rollup.has_changes for rollup in targets}
    suffixes = {True: " with changes", False: " without changes", None: " with unknown changes"}
    return "" if others else suffixes[flag]


def _is_release(rollup: TargetRollup) -> bool:
    return bool(rollup.names and rollup.names.is_release) and not is_application(rollup)


def _group_names(
    pairs: Iterable[tuple[str, TargetRollup]], make_key: Callable[[list[TargetRollup]], Hashable]
) -> list[NameGroup]:
    by_name = defaultdict[str, dict[TargetId, TargetRollup]](dict)
    for name, rollup in pairs:
        by_name[name][rollup.target.id] = rollup

    statements: dict[Hashable, tuple[list[str], dict[TargetId, TargetRollup]]] = {}
    for name, targets in by_name.items():
        names, all_targets = statements.setdefault(make_key(list(targets.values())), ([], {}))
        names.append(name)
        all_targets.update(targets)
    return [NameGroup(names, list(targets.values())) for names, targets in statements.values()]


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
