"""Name targets in the reader's words: which application changes, and in which destinations.

A target has up to four names: its deployment, environment, cluster and application. Most of them
repeat each other, so a report uses only one for the application, and one for the destination.
"""

import operator
import posixpath
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from itertools import takewhile

from foretell.model.names import DEFAULTS_DESTINATION, is_collection
from foretell.model.result import ResourceChange
from foretell.model.rollup import ASSUMED, TargetRollup
from foretell.text.wording import abbreviate_hashes, format_count, join_with_and, shorten

Scopes = frozenset[tuple[str, str]]
"""Pairs of a stack, or "" for Kubernetes, and a destination. Each pair has its own objects."""
MAX_NAMED_DESTINATIONS = 3
_MAX_NAME_LENGTH = 40
_KEPT_PREFIX_LENGTH = len("sha-1234567")
_CONTEXT_LENGTH = 4
_PLAIN_WORD = re.compile(r"[A-Za-z0-9](?:[\w./+-]{0,38}[A-Za-z0-9])?", re.ASCII)
_OWN_WORDS = frozenset({"no", "nothing", "none", "zero", "0", "all", "it", "the", "routine"})
"""As a name, one of these would read like Foretell's verdict: "No changes on prod"."""
_WORKLOAD_KINDS = ("Deployment", "StatefulSet", "DaemonSet", "CronJob", "Rollout")
_APPLICATION_KINDS = ("Application", "ApplicationSet", "Kustomization")
_RELEASE_KINDS = ("HelmRelease", "Release", "Application")


def quote_name(name: str) -> str:
    """Return a name or a version that an author chose, so that it can't pass for our words."""
    name = abbreviate_hashes(name)
    if _PLAIN_WORD.fullmatch(name) and name.lower() not in _OWN_WORDS:
        return name
    return format_code(name, _MAX_NAME_LENGTH)


def quote_change(old: str, new: str) -> tuple[str, str]:
    """Return two values like `quote_name`, but keep the part in which they differ.

    Two commits with the same abbreviation become `sha-9b98c57…0a0a1` and `sha-9b98c57…0a0a2`.
    """
    if old == new or quote_name(old) != quote_name(new):
        return quote_name(old), quote_name(new)

    common_length = len(list(takewhile(bool, map(operator.eq, old, new))))
    start = max(common_length - _CONTEXT_LENGTH, _KEPT_PREFIX_LENGTH)

    def quote_excerpt(text: str) -> str:
        excerpt = shorten(text[start:], _KEPT_PREFIX_LENGTH)
        return format_code(f"{text[:_KEPT_PREFIX_LENGTH]}…{excerpt}")

    return quote_excerpt(old), quote_excerpt(new)


def format_code(text: str, limit: int = 120) -> str:
    """Return a text in backticks, which no character of it can close."""
    return "`" + (shorten(" ".join(text.split()), limit).replace("`", "'") or " ") + "`"


def is_stack(rollup: TargetRollup) -> bool:
    """Return whether Terraform plans the target."""
    types = [agent.invocation.agent.type for agent in rollup.agents]
    return bool(types) and all(name.startswith("terra") for name in types)


class Destinations:
    """The names of all targets of a report, also the unaffected ones.

    `deployment` is the name for targets that don't have their own.
    """

    def __init__(self, targets: Sequence[TargetRollup], deployment: str = "") -> None:
        self._deployment = deployment
        self._workloads: dict[str, defaultdict[str, list[str]]] = {}
        self._resource_names = {
            rollup.target.resource_name for rollup in targets if not _is_application(rollup)
        }
        self._by_id = {rollup.target.id: rollup for rollup in targets}
        clusters = {rollup.target.id: self._find_cluster(rollup) for rollup in targets}
        environments_by_cluster = defaultdict[str, set[str]](set)
        clusters_by_environment = defaultdict[str, set[str]](set)
        for rollup in targets:
            cluster, environment = clusters[rollup.target.id], rollup.target.environment_name
            environments_by_cluster[cluster].add(environment)
            clusters_by_environment[environment].add(cluster)
        self._names: dict[str, str] = {}
        self._by_environment = defaultdict[str, set[str]](set)
        for rollup in targets:
            name, environment = clusters[rollup.target.id], rollup.target.environment_name
            if len(environments_by_cluster[name]) > 1:  # one cluster hosts several environments
                is_only_cluster = len(clusters_by_environment[environment]) == 1
                name = environment if is_only_cluster else f"{environment}/{name}"
            self._names[rollup.target.id] = name
            self._by_environment[environment].add(name)
        self._destination_names = {*self._by_environment, *self._names.values()}
        self.count = len(set(self._names.values()))
        affected = (rollup for rollup in targets if rollup.is_affected)
        self._has_one_application = len(set(map(self._name_target, affected))) <= 1

    def _find_cluster(self, rollup: TargetRollup) -> str:
        target = rollup.target
        if target.parent_id in self._by_id:
            return self._find_cluster(self._by_id[target.parent_id])
        deployment, environment = self._get_deployment(rollup), target.environment_name
        if rollup.names:
            # A table needs some word for a target without a destination.
            return rollup.names.destination or (
                rollup.names.application if environment == ASSUMED else environment
            )
        if _is_application(rollup):
            return target.resource_name.rpartition("/")[0] or environment
        if target.resource_name in (deployment, target.deployment):  # as discovery names them
            return deployment if environment == "default" else environment
        return target.resource_name

    def _get_deployment(self, rollup: TargetRollup) -> str:
        return rollup.deployment or self._deployment

    def list_names(self, targets: Iterable[TargetRollup]) -> list[str]:
        """Return the destinations of these targets, each once."""
        return list(dict.fromkeys(self._names[rollup.target.id] for rollup in targets))

    def describe(
        self,
        targets: Sequence[TargetRollup],
        limit: int = MAX_NAMED_DESTINATIONS,
        *,
        counts: bool = False,
    ) -> str:
        """Return `prod-eu and prod-us`, a whole environment such as `production`, or `12 clusters`.

        `limit` is the number of names. `counts` gives `production (4)` and `8 of 9 clusters`.
        """
        names, words = self.list_names(targets), self._list_words(targets, counts=counts)
        if len(words) <= limit:
            return join_with_and(words)
        total = format_count(len(names), self.choose_noun(targets))
        if counts and len(names) < self.count:
            return f"{len(names):,} of {format_count(self.count, self.choose_noun(targets))}"
        return f"all {total}" if counts else total

    def is_counted(self, targets: Sequence[TargetRollup]) -> bool:
        """Return whether `describe` only counts these destinations."""
        return len(self._list_words(targets, counts=False)) > MAX_NAMED_DESTINATIONS

    def _list_words(self, targets: Sequence[TargetRollup], *, counts: bool) -> list[str]:
        """Name each environment whose destinations are all there, and each other destination."""
        names = self.list_names(targets)
        words = []
        remaining = set(names)
        for environment in dict.fromkeys(rollup.target.environment_name for rollup in targets):
            members = self._by_environment[environment]
            is_informative = len(members) > 1 and len(members) < self.count
            if is_informative and members <= remaining:
                count = f" ({len(members):,})" if counts else ""
                words.append(quote_name(environment) + count)
                remaining -= members
        words += (quote_name(name) for name in names if name in remaining)
        return words

    def locate(
        self,
        targets: Sequence[TargetRollup],
        limit: int = MAX_NAMED_DESTINATIONS,
        preposition: str = "on",
    ) -> str:
        """Return ` on prod-eu` to append to a clause, or "" if the destination needs no name."""
        all_names = [rollup.names for rollup in targets]
        if all(names and not names.destination for names in all_names):
            return ""
        if self.count == 1 and not any(names and names.is_declared for names in all_names):
            return ""
        return f" {preposition} {self.describe(targets, limit)}"

    def locate_applications(self, targets: Sequence[TargetRollup]) -> str:
        """Return ` in orders on prod`. The application is left out if no other is affected."""
        names = [name for name in self.name_applications(targets) if name]
        is_obvious = self._has_one_application and names == [self._name_target(targets[0])]
        if is_obvious or not names:
            return self.locate(targets)
        noun = "stack" if all(map(is_stack, targets)) else "application"
        return f" in {join_applications(names, noun)}{self.locate(targets)}"

    def locate_object(self, targets: Sequence[TargetRollup]) -> str:
        """Return where an object is. A resource's address, unlike a name, needs its stack."""
        are_stacks = all(map(is_stack, targets))
        return self.locate_applications(targets) if are_stacks else self.locate(targets)

    def list_scopes(self, targets: Iterable[TargetRollup]) -> Scopes:
        """Return the scopes of these targets."""
        return frozenset(
            (self._name_target(rollup) if is_stack(rollup) else "", self._names[rollup.target.id])
            for rollup in targets
        )

    def describe_scopes(self, targets: Sequence[TargetRollup]) -> str:
        """Return the cell "Where" of a table: `production (4)`, or `shop on prod` for stacks."""
        if self._has_one_application or not all(map(is_stack, targets)):
            return self.describe(targets, counts=True)
        return self.locate_applications(targets).removeprefix(" in ")

    def choose_noun(self, targets: Sequence[TargetRollup]) -> str:
        """Return what to call the destinations of these targets."""
        if all(
            self._names[x.target.id] in (x.target.environment_name, DEFAULTS_DESTINATION)
            for x in targets
        ):
            return "cluster" if any(map(_is_application, targets)) else "environment"
        return "stack" if all(map(is_stack, targets)) else "cluster"

    def name_application(self, rollup: TargetRollup, change: ResourceChange | None = None) -> str:
        """Return the application or the stack that a target, or one of its changes, belongs to.

        A Kustomization such as `apps` has many applications. Their releases or directories name
        them.
        """
        name = self._name_target(rollup)
        if change is None or not change.is_object or is_stack(rollup):
            return name
        if rollup.names and rollup.names.is_declared and not _is_application(rollup):
            return name

        # An Argo CD Application is often named after its cluster too, as in `dev-1-payment`.
        own_name = self._name_by_change(rollup, change, name)
        application = name.lower()
        cluster = own_name.removesuffix(f"-{application}").removeprefix(f"{application}-")
        is_qualified = cluster != own_name and cluster in self._resource_names
        return name if own_name == application or is_qualified else own_name

    def _name_by_change(self, rollup: TargetRollup, change: ResourceChange, name: str) -> str:
        """Return the application of a changed object. `name` is that of its target."""
        if change.kind in _APPLICATION_KINDS and not is_collection(change.name):
            return change.name
        # An application that is named after its namespace often has several releases.
        if _is_application(rollup) and not is_collection(name) and name != change.namespace:
            return name
        deployer_kind, _, deployer_name = change.deployer.partition("/")
        if change.kind in _RELEASE_KINDS:
            return change.name
        if deployer_kind in _RELEASE_KINDS:
            return deployer_name.rpartition("/")[2]
        if _is_application(rollup) and not is_collection(name):
            return name
        is_chart = any(agent.invocation.agent.type == "helm" for agent in rollup.agents)
        if is_chart or (name in change.file.split("/") and not is_collection(name)):
            return name
        directory = self._find_own_directory(rollup, change)
        if not directory and is_collection(name):
            namespace = change.name if change.kind == "Namespace" else change.namespace
            directory = self._find_workload(rollup, change) or namespace
        return name if is_collection(directory) else directory

    def _find_workload(self, rollup: TargetRollup, change: ResourceChange) -> str:
        """Return the only workload that changes in an object's namespace, or ""."""
        if rollup.target.id not in self._workloads:
            by_namespace = self._workloads[rollup.target.id] = defaultdict(list)
            for other in rollup.resources:
                if other.kind in _WORKLOAD_KINDS:
                    by_namespace[other.namespace].append(other.name)
        namespace = change.name if change.kind == "Namespace" else change.namespace
        names = self._workloads[rollup.target.id][namespace]
        return names[0] if len(names) == 1 else ""

    def name_applications(self, targets: Iterable[TargetRollup]) -> list[str]:
        """Return the applications of these targets, going by their changes if they have any."""
        counts = Counter[str]()
        for rollup in targets:
            names = [self.name_application(rollup, change) for change in rollup.resources]
            counts.update(dict.fromkeys(names or self._name_by_inputs(rollup), 1))
        return [name for name, _ in counts.most_common()]

    def _name_by_inputs(self, rollup: TargetRollup) -> list[str]:
        """Name the applications of a target without changed objects, such as an unknown one."""
        name = self._name_target(rollup)
        if not is_collection(name):
            return [name]
        directories = (
            self._list_significant_directories(x) for x in _list_changed_directories(rollup)
        )
        return [names[0] for names in directories if names] or [name]

    def _find_own_directory(self, rollup: TargetRollup, change: ResourceChange) -> str:
        """Return the directory that an object is named after, or else the one that has it, or "".

        A deleted object has no file, so it may be named after the directory of any changed one.
        """
        paths = (
            [posixpath.dirname(change.file)] if change.file else _list_changed_directories(rollup)
        )
        names = [name for path in paths for name in self._list_significant_directories(path)]
        innermost = names[0] if names and change.file else ""
        return next((name for name in names if change.name.startswith(name)), innermost)

    def _name_target(self, rollup: TargetRollup) -> str:
        resource, deployment = rollup.target.resource_name, self._get_deployment(rollup)
        if _is_application(rollup):
            return resource.rpartition("/")[2]
        return rollup.names.application if rollup.names else deployment or resource

    def _list_significant_directories(self, path: str) -> list[str]:
        """Return directories that are neither a destination nor a common word, innermost first."""
        names = []
        for name in reversed(path.split("/")):
            if not (name in self._destination_names or is_collection(name)):
                names.append(name)
        return names


def _list_changed_directories(rollup: TargetRollup) -> list[str]:
    files = (
        file for agent in rollup.agents for file in agent.invocation.evidence.changed_files or ()
    )
    return list(dict.fromkeys(posixpath.dirname(file).lstrip("/") for file in files))


def _is_application(rollup: TargetRollup) -> bool:
    return bool(rollup.target.parent_id or rollup.target.cluster)


def join_applications(names: Sequence[str], noun: str = "application") -> str:
    """Return `orders`, `orders and menu`, or `orders, menu and 3 other applications`."""
    words = list(map(quote_name, names))
    if len(words) > MAX_NAMED_DESTINATIONS:
        words = [*words[:2], format_count(len(words) - 2, f"other {noun}")]
    return join_with_and(words)
