"""Find the Applications that a commit affects, through apps of apps and ApplicationSets."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace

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

    `unknown` has an error message for each app of apps or ApplicationSet whose children couldn't be
    determined, by its name.
    """

    affected: Sequence[AffectedApplication]
    unknown: Mapping[str, str]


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


async def discover_applications(
    client: ArgoCD,
    live_apps: Sequence[Application],
    commit: ProposedCommit,
    change: CommitRange,
) -> ArgoDiscovery:
    """Return the Applications that a commit affects, following apps of apps and ApplicationSets.

    `live_apps` are all Applications of the server. If a live Application belongs to an
    ApplicationSet that the token may not read, the result has an error for that ApplicationSet.
    Raises Forbidden if the token may not read ApplicationSets and no live Application belongs to
    one.
    """
    return await _ApplicationFinder(client, live_apps, commit).run(change)


class _ApplicationFinder:
    """Renders parents level by level, and collects the children that they define.

    A parent is an app of apps or an ApplicationSet. Its children are Applications or
    ApplicationSets.
    """

    def __init__(
        self, client: ArgoCD, live_apps: Sequence[Application], commit: ProposedCommit
    ) -> None:
        self._client = client
        self._commit = commit
        self._live_apps = {(item.metadata.namespace, item.name): item for item in live_apps}
        self._current_apps = convert_applications(live_apps, commit.repository)
        self._render_semaphore = asyncio.Semaphore(_MAX_PARALLEL_RENDERS)
        self._rendered_parents: dict[NamespacedName, ApplicationSummary] = {}
        # The current and proposed manifest of each ApplicationSet when it was last previewed:
        self._previewed_sets: dict[NamespacedName, tuple[JsonObject | None, JsonObject | None]] = {}
        # The children of each parent, as `[child kind][parent kind, parent key]`:
        self._definitions: dict[str, dict[tuple[str, NamespacedName], ChildDefinitions]] = {
            kind: {} for kind in _KINDS
        }
        self._errors: dict[tuple[str, NamespacedName], str] = {}

    async def run(self, change: CommitRange) -> ArgoDiscovery:
        """Expand apps of apps and ApplicationSets, and return the affected Applications."""
        application_sets = await self._read_application_sets()
        for _ in range(MAX_DEPTH):
            async with asyncio.TaskGroup() as group:
                for parent in self._list_parents_to_render(change):
                    group.create_task(self._record_children(parent))
            await self._preview_changed_application_sets(application_sets)
            if not self._list_parents_to_render(change):
                break
        for parent in self._list_parents_to_render(change):
            self._errors[APPLICATION, parent.key] = f"it is more than {MAX_DEPTH} levels deep"
        render_errors = {
            name: f"cannot tell which Applications {name} would define: {error}"
            for (_kind, (_namespace, name)), error in sorted(self._errors.items())
        }
        applications = list(merge_renamed(self._list_applications(), self._current_apps))
        for index, application in enumerate(applications):
            if application.parent in render_errors and not application.definition_change:
                note = f"cannot tell how {application.parent} would define this Application"
                applications[index] = replace(application, definition_change=note)
        return ArgoDiscovery(find_affected_applications(applications, change), render_errors)

    def _list_applications(self) -> list[ApplicationSummary]:
        """Return all Applications, with changes from rendered apps of apps and ApplicationSets."""
        parents = [parent for _, parent in sorted(self._definitions[APPLICATION].items())]
        return apply_definitions(self._current_apps, parents, self._commit.repository)

    def _list_parents_to_render(self, change: CommitRange) -> list[ApplicationSummary]:
        """Return the affected apps of apps that weren't rendered with their latest definition."""
        candidates = (
            application
            for application in self._list_applications()
            if self._rendered_parents.get(application.key) != application
            and self._may_have_children(application)
        )
        return [item.application for item in find_affected_applications(candidates, change)]

    def _may_have_children(self, application: ApplicationSummary) -> bool:
        """Return whether this may be an app of apps. False if its live status rules that out."""
        key = application.key
        if key not in self._current_apps or self._current_apps[key].path != application.path:
            return True
        has_status = bool(self._live_apps[key].status.resources)
        return not has_status or any(self._list_children_in_status(key, kind) for kind in _KINDS)

    def _list_children_in_status(self, parent: NamespacedName, kind: str) -> Documents:
        """Return the children in the status of an app of apps, each with an empty document."""
        resources = self._live_apps[parent].status.resources if parent in self._live_apps else ()
        return {
            (resource.namespace, resource.name): {}
            for resource in resources
            if (resource.group, resource.kind) == (GROUP, kind)
        }

    async def _record_children(self, parent: ApplicationSummary) -> None:
        """Record the children that an app of apps defines before and after the commit."""
        key = parent.key
        self._rendered_parents[key] = parent
        with self._record_errors(APPLICATION, key, parent.spec.fields):
            if parent.is_removed and not has_cascade_finalizer(parent.finalizers):
                return  # deleting the parent doesn't delete its children
            after = {} if parent.is_removed else await self._render_children(parent, self._commit)
            before = {kind: self._list_children_in_status(key, kind) for kind in _KINDS}
            if key in self._current_apps and any(after.values()):
                # If the current parent fails to render, keep the children from its status.
                with suppress(InvalidRequest):
                    before = await self._render_children(self._current_apps[key])
            for kind in _KINDS:
                definitions = ChildDefinitions(parent.name, before[kind], after.get(kind, {}))
                self._definitions[kind][APPLICATION, key] = definitions

    async def _render_children(
        self, parent: ApplicationSummary, *commits: ProposedCommit
    ) -> dict[str, Documents]:
        """Return the Applications and ApplicationSets of `parent` after merging `commits`."""
        live_app = self._live_apps.get(parent.key)
        async with self._render_semaphore:
            manifests = await render_parent(self._client, parent, live_app, commits)
        namespace = parent.spec.destination.namespace
        return {
            kind: index_documents(parse_argo_objects(manifests, kind), namespace) for kind in _KINDS
        }

    async def _read_application_sets(self) -> Documents:
        """Return the ApplicationSets that the token may read. Argo CD silently omits the others.

        The owner references of live Applications reveal omitted ApplicationSets. If the token lacks
        the permission, record an error for each of them. Raises Forbidden if it lacks the
        permission and neither the list nor the owner references show any ApplicationSet.
        """
        readable = index_documents(await self._client.list_application_sets())
        unreadable = {owner for owner, _ in self._list_generated_applications()} - readable.keys()
        if (unreadable or not readable) and not await self._client.can_read_application_sets():
            if not unreadable:
                raise Forbidden(_MISSING_PERMISSION)
            self._errors |= {(APPLICATION_SET, key): _MISSING_PERMISSION for key in unreadable}
        return readable

    def _list_generated_applications(self) -> Iterator[tuple[NamespacedName, NamespacedName]]:
        """Yield (ApplicationSet, Application) for each generated Application on the server."""
        for key, live_app in self._live_apps.items():
            for owner in live_app.metadata.owner_references:
                if owner.kind == APPLICATION_SET:
                    yield (live_app.metadata.namespace, owner.name), key

    async def _preview_changed_application_sets(self, existing: Documents) -> None:
        """Generate the Applications of each ApplicationSet that changed since the last call."""
        parents, commit = self._definitions[APPLICATION_SET].values(), self._commit
        before = {key: item for parent in parents for key, item in parent.before.items()}
        after = {key: item for parent in parents for key, item in parent.after.items()}
        without_parent = {key: item for key, item in existing.items() if key not in before}
        before, after = without_parent | before, without_parent | after
        async with asyncio.TaskGroup() as group:
            for key in {*before, *after, *self._previewed_sets}:
                current, proposed = before.get(key), after.get(key)
                if proposed:
                    proposed = pin_git_generators(
                        proposed, commit.repository, commit.commit, commit.branch
                    )
                # The first time, compare with `(current, current)`, so that an ApplicationSet is
                # skipped if the commit doesn't change it.
                last_previewed = self._previewed_sets.get(key, (current, current))
                if (current, proposed) != last_previewed:
                    group.create_task(self._preview_application_set(key, current, proposed))

    async def _preview_application_set(
        self, key: NamespacedName, current: JsonObject | None, proposed: JsonObject | None
    ) -> None:
        """Record the Applications that an ApplicationSet generates before and after the commit."""
        self._previewed_sets[key] = current, proposed
        with self._record_errors(APPLICATION_SET, key, proposed):
            after = await generate_applications(self._client, proposed) if proposed else {}
            before: Documents = {
                child: {} for owner, child in self._list_generated_applications() if owner == key
            }
            if current and after:
                with suppress(InvalidRequest):  # `current` may be broken, and fixed by the commit
                    before = await generate_applications(self._client, current)
            _, name = key
            self._definitions[APPLICATION][APPLICATION_SET, key] = ChildDefinitions(
                name, before, after
            )

    @contextmanager
    def _record_errors(self, kind: str, key: NamespacedName, document: object) -> Iterator[None]:
        """Record an error in the `with` block for the parent `key`, instead of raising it.

        First clears the children and the error from an earlier render of this app of apps or
        ApplicationSet. Secrets in `document` are masked in the error's message.
        """
        self._errors.pop((kind, key), None)
        for definitions in self._definitions.values():
            definitions.pop((kind, key), None)
        try:
            yield
        except ForetellError as error:
            self._errors[kind, key] = mask_quoted_secrets(str(error), document, DEFAULT_NAMES)
