"""Find the Applications on an Argo CD server that a commit affects.

A commit can change an Application's files, but also its definition, if a *parent* (an app of apps
or an ApplicationSet) defines it. Parents can be nested:

    Application/root              the commit adds a cluster to a file in its directory
    └── ApplicationSet/web        so this child gets a new list element
        └── Application/web-eu    and generates a new Application

To *expand* a parent, Argo CD renders its children with and without the commit. A changed child may
be a parent too, so this repeats until no parent is left to expand.

If the current version of a parent isn't rendered, its children are taken from the live state.
That provides only their names, so their manifests are empty (`{}`).
"""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from typing import NamedTuple

from foretell.engine.agent.errors import mask_quoted_secrets
from foretell.errors import Forbidden, ForetellError, InvalidRequest
from foretell.kubernetes.argocd.affected import (
    AffectedApplication,
    CommitRange,
    find_affected_applications,
)
from foretell.kubernetes.argocd.application import (
    APPLICATION,
    APPLICATION_SET,
    GROUP,
    ApplicationSummary,
    NamespacedName,
    has_cascade_finalizer,
    parse_argo_objects,
    pin_git_generators,
    read_application,
)
from foretell.kubernetes.argocd.definitions import (
    ChildDefinitions,
    Documents,
    apply_definitions,
    index_documents,
    merge_renamed,
)
from foretell.kubernetes.argocd.server.client import ArgoCD
from foretell.kubernetes.argocd.server.config import ProposedCommit
from foretell.kubernetes.argocd.server.models import Application
from foretell.kubernetes.argocd.server.parents import generate_applications, render_parent
from foretell.model.plan import JsonObject
from foretell.secrets.names import DEFAULT_NAMES

MAX_DEPTH = 10
"""The number of levels of apps of apps that are rendered."""
_MAX_PARALLEL_RENDERS = 16
_KINDS = (APPLICATION, APPLICATION_SET)
_MISSING_PERMISSION = (
    "the token may not read ApplicationSets. "
    "Allow it in policy.csv: p, ROLE, applicationsets, get, */*, allow"
)


@dataclass(frozen=True, slots=True)
class ArgoDiscovery:
    """The Applications that a commit affects.

    Attributes:
        unknown: An error message for each parent that couldn't be expanded, by its name.
    """

    affected: Sequence[AffectedApplication]
    unknown: Mapping[str, str]


async def discover_applications(
    client: ArgoCD,
    live_apps: Sequence[Application],
    commit: ProposedCommit,
    change: CommitRange,
) -> ArgoDiscovery:
    """Return the Applications that a commit affects, following apps of apps and ApplicationSets.

    `live_apps` are all Applications of the server. If a live Application belongs to an
    ApplicationSet that the token may not read, the result has an error for that ApplicationSet.
    Raises Forbidden if the token may not read ApplicationSets, the server lists none, and no live
    Application belongs to one.
    """
    return await _ApplicationFinder(client, live_apps, commit).run(change)


def convert_applications(
    live_apps: Sequence[Application], repository: str
) -> dict[NamespacedName, ApplicationSummary]:
    """Convert the server's Applications to the inventory's model, skipping temporary ones."""
    applications = {}
    for live_app in live_apps:
        metadata = live_app.metadata.model_dump(by_alias=True, mode="json")
        types = live_app.status.detected_types
        application = read_application(metadata, live_app.spec.fields, repository, types)
        if not application.is_temporary:
            applications[application.key] = application
    return applications


class _Parent(NamedTuple):
    kind: str
    key: NamespacedName


class _Children(NamedTuple):
    applications: ChildDefinitions
    application_sets: ChildDefinitions


class _SetChange(NamedTuple):
    """An ApplicationSet's manifest without and with the commit. None if it doesn't exist."""

    old: JsonObject | None
    new: JsonObject | None


class _ApplicationFinder:
    """Expands parents level by level, and collects the children that they define."""

    def __init__(
        self, client: ArgoCD, live_apps: Sequence[Application], commit: ProposedCommit
    ) -> None:
        self._client = client
        self._commit = commit
        self._live_apps = {(app.metadata.namespace, app.name): app for app in live_apps}
        self._live_summaries = convert_applications(live_apps, commit.repository)
        self._generated_apps = _group_by_application_set(live_apps)
        self._render_semaphore = asyncio.Semaphore(_MAX_PARALLEL_RENDERS)

        # The input of each parent's last expansion. A parent is expanded again if its own parent
        # changes that input.
        self._expanded_apps: dict[NamespacedName, ApplicationSummary] = {}
        self._expanded_sets: dict[NamespacedName, _SetChange] = {}
        # The result of that expansion:
        self._children: dict[_Parent, _Children] = {}
        self._errors: dict[_Parent, str] = {}

    async def run(self, change: CommitRange) -> ArgoDiscovery:
        live_sets = await self._read_application_sets()
        pending_apps = self._list_pending_apps(change)
        for _ in range(MAX_DEPTH):
            # Apps of apps go first, because they may define ApplicationSets.
            async with asyncio.TaskGroup() as group:
                for application in pending_apps:
                    group.create_task(self._expand_app(application))
            async with asyncio.TaskGroup() as group:
                for key, set_change in self._find_pending_sets(live_sets):
                    group.create_task(self._expand_set(key, set_change))

            pending_apps = self._list_pending_apps(change)
            if not pending_apps:
                break

        for application in pending_apps:
            parent = _Parent(APPLICATION, application.key)
            self._errors[parent] = f"it is more than {MAX_DEPTH} levels deep"
        return self._make_result(change)

    def _make_result(self, change: CommitRange) -> ArgoDiscovery:
        unknown = {}
        for parent, error in sorted(self._errors.items()):
            _namespace, name = parent.key
            unknown[name] = f"cannot tell which Applications {name} would define: {error}"

        # The children of a failed parent may have changed, so they count as affected.
        applications = merge_renamed(self._list_applications(), self._live_summaries)
        for index, application in enumerate(applications):
            if application.parent in unknown and not application.definition_change:
                note = f"cannot tell how {application.parent} would define this Application"
                applications[index] = replace(application, definition_change=note)
        return ArgoDiscovery(find_affected_applications(applications, change), unknown)

    def _list_applications(self) -> list[ApplicationSummary]:
        """Return all Applications, with the changes from the parents expanded so far."""
        definitions = [self._children[parent].applications for parent in sorted(self._children)]
        return apply_definitions(self._live_summaries, definitions, self._commit.repository)

    @contextmanager
    def _reset_and_catch_errors(
        self, parent: _Parent, definition: JsonObject | None
    ) -> Iterator[None]:
        """Discard a parent's previous result, and record an error instead of raising it.

        Argo CD's errors may quote the parent's `definition`, so its secrets are masked.
        """
        self._errors.pop(parent, None)
        self._children.pop(parent, None)
        try:
            yield
        except ForetellError as error:
            self._errors[parent] = mask_quoted_secrets(str(error), definition, DEFAULT_NAMES)

    # Apps of apps

    def _list_pending_apps(self, change: CommitRange) -> list[ApplicationSummary]:
        """Return the affected apps of apps that weren't expanded with their latest definition."""
        candidates = (
            application
            for application in self._list_applications()
            if self._expanded_apps.get(application.key) != application
            and self._may_have_children(application)
        )
        return [affected.application for affected in find_affected_applications(candidates, change)]

    def _may_have_children(self, application: ApplicationSummary) -> bool:
        """Guess from the objects in its live status whether an Application is an app of apps."""
        key = application.key
        current = self._live_summaries.get(key)
        is_new_or_moved = current is None or current.path != application.path
        if is_new_or_moved or not self._live_apps[key].status.resources:
            return True  # there is no status that could rule it out
        return any(self._list_children_in_status(key, kind) for kind in _KINDS)

    async def _expand_app(self, application: ApplicationSummary) -> None:
        key = application.key
        parent = _Parent(APPLICATION, key)
        self._expanded_apps[key] = application

        with self._reset_and_catch_errors(parent, application.spec.fields):
            if not application.is_removed:
                new = await self._render_children(application, commits=(self._commit,))
            elif has_cascade_finalizer(application.finalizers):
                new = {kind: {} for kind in _KINDS}
            else:
                return  # without the finalizer, the children outlive their parent

            # If no child remains, the old names are enough. They are also the fallback for a
            # parent that is broken without the commit.
            old = {kind: self._list_children_in_status(key, kind) for kind in _KINDS}
            if key in self._live_summaries and any(new.values()):
                with suppress(InvalidRequest):
                    old = await self._render_children(self._live_summaries[key], commits=())

            name = application.name
            self._children[parent] = _Children(
                applications=ChildDefinitions(name, old[APPLICATION], new[APPLICATION]),
                application_sets=ChildDefinitions(name, old[APPLICATION_SET], new[APPLICATION_SET]),
            )

    async def _render_children(
        self, parent: ApplicationSummary, *, commits: tuple[ProposedCommit, ...]
    ) -> dict[str, Documents]:
        """Return the children of an app of apps, by kind, after merging `commits`."""
        live_app = self._live_apps.get(parent.key)
        async with self._render_semaphore:
            manifests = await render_parent(self._client, parent, live_app, commits)
        namespace = parent.spec.destination.namespace
        return {
            kind: index_documents(parse_argo_objects(manifests, kind), namespace) for kind in _KINDS
        }

    def _list_children_in_status(self, parent: NamespacedName, kind: str) -> Documents:
        """Return the children in the status of an app of apps, each with an empty document."""
        resources = self._live_apps[parent].status.resources if parent in self._live_apps else ()
        return {
            (resource.namespace, resource.name): {}
            for resource in resources
            if (resource.group, resource.kind) == (GROUP, kind)
        }

    # ApplicationSets

    async def _read_application_sets(self) -> Documents:
        """Return the live ApplicationSets, and record an error for each one that RBAC hides."""
        # Argo CD silently omits the ApplicationSets that the token may not read. An empty list is
        # a sign of that, and so is an owner reference to an ApplicationSet that isn't listed.
        readable = index_documents(await self._client.list_application_sets())
        missing = self._generated_apps.keys() - readable.keys()
        looks_complete = bool(readable) and not missing
        if looks_complete or await self._client.can_read_application_sets():
            return readable

        if not missing:
            raise Forbidden(_MISSING_PERMISSION)
        for key in missing:
            self._errors[_Parent(APPLICATION_SET, key)] = _MISSING_PERMISSION
        return readable

    def _find_pending_sets(
        self, live_sets: Documents
    ) -> Iterator[tuple[NamespacedName, _SetChange]]:
        """Yield the changed ApplicationSets that weren't expanded with their latest definition."""
        old_sets: dict[NamespacedName, JsonObject] = {}
        new_sets: dict[NamespacedName, JsonObject] = {}
        for children in self._children.values():
            old_sets.update(children.application_sets.before)
            new_sets.update(children.application_sets.after)
        # An ApplicationSet that no expanded parent defines keeps its live manifest.
        for key in live_sets.keys() - old_sets.keys():
            old_sets[key] = live_sets[key]
            new_sets.setdefault(key, live_sets[key])

        commit = self._commit
        for key in {*old_sets, *new_sets, *self._expanded_sets}:
            old = old_sets.get(key)
            new = new_sets.get(key)
            if new:
                # A git generator that reads the commit's branch now counts as changed, since the
                # commit may add a directory that it matches.
                new = pin_git_generators(new, commit.repository, commit.commit, commit.branch)

            set_change = _SetChange(old, new)
            last_expanded = self._expanded_sets.get(key)
            if last_expanded is None and old == new:
                continue
            if set_change != last_expanded:
                yield key, set_change

    async def _expand_set(self, key: NamespacedName, set_change: _SetChange) -> None:
        parent = _Parent(APPLICATION_SET, key)
        self._expanded_sets[key] = set_change

        with self._reset_and_catch_errors(parent, set_change.new):
            new = (
                await generate_applications(self._client, set_change.new) if set_change.new else {}
            )
            old: Documents = {child: {} for child in self._generated_apps.get(key, ())}
            if set_change.old and new:
                with suppress(InvalidRequest):  # the commit may repair a broken ApplicationSet
                    old = await generate_applications(self._client, set_change.old)

            _namespace, name = key
            self._children[parent] = _Children(
                applications=ChildDefinitions(name, old, new),
                application_sets=ChildDefinitions(name),
            )


def _group_by_application_set(
    live_apps: Sequence[Application],
) -> dict[NamespacedName, list[NamespacedName]]:
    """Return the Applications of each ApplicationSet, according to their owner references."""
    children: dict[NamespacedName, list[NamespacedName]] = {}
    for app in live_apps:
        namespace = app.metadata.namespace
        for reference in app.metadata.owner_references:
            if reference.kind == APPLICATION_SET:
                children.setdefault((namespace, reference.name), []).append((namespace, app.name))
    return children
