"""Find which application a target or a changed object belongs to.

An application usually has the name of its target. But a *collection*, which has a generic name such
as `apps` or `infra`, can hold many applications. Its objects are then named after the first of
these that exists:

    the Helm release             deployed by HelmRelease/shop/cart      ->  cart
    the directory                in apps/orders/prod/config.yaml        ->  orders
    a changed workload           `web-config`, beside Deployment `web`  ->  web

Any other object keeps the name of the collection, because its neighbors may belong to another
application. The name is only a label. No verdict depends on it (ADR 47).
"""

import posixpath
from collections.abc import Sequence, Set

from foretell.model.change import Action, ResourceChange
from foretell.model.finding import Finding
from foretell.model.names import is_collection
from foretell.model.rollup import TargetRollup

WORKLOAD_KINDS = ("Deployment", "StatefulSet", "DaemonSet", "CronJob", "Rollout")
APPLICATION_KINDS = ("Application", "ApplicationSet", "Kustomization")
_RELEASE_KINDS = ("HelmRelease", "Release", "Application")


class ApplicationNamer:
    """Names the applications of one report.

    Args:
        default_deployment: The name for targets that have no deployment name of their own.
        destination_names: All clusters and environments. A directory with such a name isn't an
            application.
    """

    def __init__(
        self, targets: Sequence[TargetRollup], default_deployment: str, destination_names: Set[str]
    ) -> None:
        self._default_deployment = default_deployment
        self._destination_names = destination_names
        self._cluster_names = {
            rollup.target.resource_name for rollup in targets if not is_application(rollup)
        }
        self._workloads_by_target: dict[str, dict[str, list[str]]] = {}

    def name_target(self, rollup: TargetRollup) -> str:
        """Return the name of a target's application or stack, which may be a collection."""
        resource_name = rollup.target.resource_name
        if is_application(rollup):
            return resource_name.rpartition("/")[2]  # `cluster/application`
        if rollup.names:
            return rollup.names.application
        return rollup.deployment or self._default_deployment or resource_name

    def name_change(self, rollup: TargetRollup, change: ResourceChange) -> str:
        """Return the application that one of a target's changes belongs to."""
        target_name = self.name_target(rollup)
        if not change.is_object or is_stack(rollup):
            return target_name
        if rollup.names and rollup.names.is_declared and not is_application(rollup):
            return target_name  # the user chose it in the inventory

        guess = self._guess_from_object(rollup, change, target_name)
        if guess is None or self._is_alias(guess, target_name.lower()):
            return target_name
        return guess

    def name_finding(self, rollup: TargetRollup, finding: Finding) -> str:
        """Return the application of a finding's object, which the target doesn't change."""
        if is_collection(finding.application or self.name_target(rollup)):
            is_declared = rollup.names and rollup.names.is_declared and not is_application(rollup)
            if finding.kind in WORKLOAD_KINDS and not is_declared:
                return finding.name
        return finding.application or self.name_concerned(rollup)

    def name_concerned(self, rollup: TargetRollup) -> str:
        """Return the application to name in a statement about a whole target, such as its error.

        If several applications of a collection change, the statement may be true of only one. The
        collection is named then.
        """
        target_name = self.name_target(rollup)
        if is_application(rollup) and not is_collection(target_name):
            return target_name  # and not a child Application that it changes
        first, *others = set(self._name_changed_applications(rollup))
        return target_name if others else first

    def _name_changed_applications(self, rollup: TargetRollup) -> list[str]:
        if rollup.resources:
            return [self.name_change(rollup, change) for change in rollup.resources]

        target_name = self.name_target(rollup)
        if not is_collection(target_name):
            return [target_name]

        # Without changed objects, as in an unknown result, only the changed files are left.
        names = []
        for path in _list_changed_directories(rollup):
            if candidates := self._list_candidates_in_path(path):
                names.append(candidates[0])
        return names or [target_name]

    def _is_alias(self, name: str, application: str) -> bool:
        """Return whether `name` is `application`, with or without a cluster as prefix or suffix.

        An Argo CD Application is often named after its cluster too, as in `dev-1-payment`.
        """
        if name == application:
            return True
        cluster = name.removesuffix(f"-{application}").removeprefix(f"{application}-")
        return cluster != name and cluster in self._cluster_names

    def _guess_from_object(
        self, rollup: TargetRollup, change: ResourceChange, target_name: str
    ) -> str | None:
        """Return a better name for an object's application than `target_name`, if there is one.

        The evidence goes from strong to weak: the object itself, its release, its directory and
        its name. Each `return None` stops where the target's name beats all that follows.
        """
        if change.kind in APPLICATION_KINDS and not is_collection(change.name):
            return change.name

        is_single_application = is_application(rollup) and not is_collection(target_name)
        # An application that is named after its namespace often has several releases.
        if is_single_application and target_name != change.namespace:
            return None

        release = _find_release(change)
        if release is not None:
            return release
        if is_single_application or is_helm_chart(rollup):
            return None

        if is_collection(target_name):
            return self._find_directory(rollup, change) or self._find_workload(rollup, change)
        is_in_target_directory = target_name in _get_own_file(change).split("/")
        return None if is_in_target_directory else self._find_directory(rollup, change)

    def _find_directory(self, rollup: TargetRollup, change: ResourceChange) -> str | None:
        """Return the directory that an object is named after, or else the one that contains it."""
        if file := _get_own_file(change):
            candidates = self._list_candidates_in_path(posixpath.dirname(file))
            fallback = candidates[0] if candidates else None
        else:
            # A deleted object has no file, so try the directories of all changed files.
            emptied = self._list_candidates_in_path("/".join(reversed(change.emptied_directories)))
            paths = _list_changed_directories(rollup)
            changed = [name for path in paths for name in self._list_candidates_in_path(path)]
            candidates = emptied or changed
            fallback = emptied[0] if emptied else None
        return next((name for name in candidates if _is_named_after(change, name)), fallback)

    def _list_candidates_in_path(self, path: str) -> list[str]:
        """Return the directories in a path that could name an application, innermost first."""
        return [
            name
            for name in reversed(path.split("/"))
            if name not in self._destination_names and not is_collection(name)
        ]

    def _find_workload(self, rollup: TargetRollup, change: ResourceChange) -> str | None:
        """Return the changed workload or Namespace that an object is named after."""
        if rollup.target.id not in self._workloads_by_target:
            self._workloads_by_target[rollup.target.id] = _group_workloads_by_namespace(rollup)

        namespace = change.name if change.kind == "Namespace" else change.namespace
        workloads = self._workloads_by_target[rollup.target.id].get(namespace, [])
        namesakes = (name for name in workloads if _is_named_after(change, name))
        fallback = namespace if change.kind == "Namespace" else None
        name = max(namesakes, key=len, default=fallback)
        return name if name and not is_collection(name) else None


def is_stack(rollup: TargetRollup) -> bool:
    """Return whether Terraform plans the target."""
    types = [agent.invocation.agent.type for agent in rollup.agents]
    return bool(types) and all(name.startswith("terra") for name in types)


def is_application(rollup: TargetRollup) -> bool:
    """Return whether the target is one Flux or Argo CD application within a cluster."""
    return bool(rollup.target.parent_id or rollup.target.cluster)


def is_helm_chart(rollup: TargetRollup) -> bool:
    """Return whether the target is a chart that helm installs directly."""
    return any(agent.invocation.agent.type == "helm" for agent in rollup.agents)


def _is_named_after(change: ResourceChange, name: str) -> bool:
    return f"{change.name}-".startswith(f"{name}-")


def _get_own_file(change: ResourceChange) -> str:
    """Return the object's file, or "" for a deleted one, which may have its deployer's file."""
    return "" if change.action is Action.DELETE else change.file


def _find_release(change: ResourceChange) -> str | None:
    """Return the name of the release that the object is, or is deployed by."""
    if change.kind in _RELEASE_KINDS:
        return change.name
    deployer = change.deployer_key
    return deployer.name if deployer and deployer.kind in _RELEASE_KINDS else None


def _group_workloads_by_namespace(rollup: TargetRollup) -> dict[str, list[str]]:
    names: dict[str, list[str]] = {}
    for change in rollup.resources:
        if change.kind in WORKLOAD_KINDS:
            names.setdefault(change.namespace, []).append(change.name)
    return names


def _list_changed_directories(rollup: TargetRollup) -> list[str]:
    files = (
        file for agent in rollup.agents for file in agent.invocation.evidence.changed_files or ()
    )
    return list(dict.fromkeys(posixpath.dirname(file).lstrip("/") for file in files))
