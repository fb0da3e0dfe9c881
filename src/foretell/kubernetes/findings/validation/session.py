"""Perform a dry run: deploy a change to a private, empty API server, and record its refusals.

Each step of a dry run is one object. The session *stores* the current version, ignoring errors,
then *applies* the proposed version, and finally removes it so that the server can be reused.
CRDs are slow to install and remove, so they stay until a session needs other ones.

Objects are sent kind by kind, because some decide whether others are admitted: a new LimitRange
must be in force before a Deployment's pod is tried. Admission reads such kinds from caches, so the
session also waits for these to catch up, with the marker objects of `markers.py`.
"""

import asyncio
from collections.abc import Collection, Sequence
from datetime import timedelta

from foretell.errors import ForetellError, Unavailable
from foretell.frozen import replace
from foretell.kubernetes.findings.validation.client import (
    POLL_SECONDS,
    DryRunClient,
    get_namespace,
    is_accepted,
)
from foretell.kubernetes.findings.validation.dry_run import (
    DEFINITIONS,
    LIMIT_KINDS,
    LIMIT_RANGE,
    POLICY,
    POLICY_AND_BINDING,
    QUOTA,
    SERVICE,
    STORAGE_CLASS,
    DryRun,
    DryRunResult,
    DryRunStep,
    StepErrors,
    StepFailure,
    make_object,
    read_parameter_kind,
)
from foretell.kubernetes.findings.validation.markers import make_marker
from foretell.kubernetes.findings.validation.stand_ins import make_pod
from foretell.kubernetes.objects.identity import (
    CRD,
    NAMESPACE,
    GroupKind,
    KubeObject,
    read_group_kind,
    read_hook_phases,
)
from foretell.system.api_server import ApiServer, ApiServers, CannotStart
from foretell.system.cache_keys import encode
from foretell.system.isolation.cpu_time import OutOfTime, limit_cpu_time
from foretell.system.isolation.limit_factor import advise_higher_limit, read_limit_factor
from foretell.system.net.http import Response

_TIMEOUT = timedelta(minutes=4)
_MARKER_POLLS = (80, 240, 720)
"""How often each attempt asks for its marker. Unlike seconds, polls get longer on a busy machine.

A marker StorageClass can lose to a manifest's default class from the same second, so each attempt
writes a newer marker."""


async def perform_dry_run(servers: ApiServers, dry_run: DryRun) -> DryRunResult:
    """Return the result of a dry run. Equal dry runs share a cached result.

    Raises:
        CannotStart: No server could be started.
        Unavailable: The server failed during the dry run, and the one retry failed too.
    """
    cache = servers.results
    result = await cache.call(_perform_steps, servers, dry_run.steps, dry_run.kube_version)
    if not dry_run.deletions:
        return result
    deletions = await cache.call(_perform_steps, servers, dry_run.deletions, dry_run.kube_version)
    return replace(result, deletions=deletions)


async def _perform_steps(
    servers: ApiServers, steps: Sequence[DryRunStep], kube_version: str
) -> DryRunResult:
    async def run_once() -> DryRunResult:
        async with servers.borrow(kube_version) as server:
            try:
                async with limit_cpu_time(server.pids, _TIMEOUT * read_limit_factor()):
                    return await _Session(server, steps).run()
            except OutOfTime as error:
                advice = advise_higher_limit()
                raise Unavailable(f"it didn't finish within {error}: {advice}") from error
            except TimeoutError as error:
                raise Unavailable("it didn't finish in time") from error
            except ForetellError as error:
                raise Unavailable("it stopped responding") from error

    try:
        return await run_once()
    except CannotStart:
        raise
    except Unavailable as crash:
        try:
            return await run_once()
        except CannotStart:
            # A crash blocks the change, and must not pass for a missing server, which doesn't.
            raise crash from None


class _Session:
    """One dry run on a server that no one else uses."""

    def __init__(self, server: ApiServer, steps: Sequence[DryRunStep]) -> None:
        self._server = server
        self._steps = steps
        self._manifests = [step.after or step.before or {} for step in steps]
        self._kinds = set(map(read_group_kind, self._manifests))
        self._ordinary_kinds = self._kinds - {*DEFINITIONS, *LIMIT_KINDS, *POLICY_AND_BINDING}
        self._client = DryRunClient(server)
        self._unchanged_crds = _list_unchanged_crds(steps)
        self._namespace_responses: dict[str, Response] = {}
        self._failures: dict[int, StepFailure] = {}
        self._stored: set[int] = set()

    async def run(self) -> DryRunResult:
        """Return the result, and leave the server with only CRDs, or marked as not reusable."""
        await self._reuse_or_remove_crds()
        await self._store_base_cluster()
        await self._enforce_definitions_and_limits()
        await self._enforce_policies()
        await self._apply(self._ordinary_kinds)
        await self._retry_services()
        await self._try_deletions()

        if self._server.is_reusable:
            await self._remove_all()
        return DryRunResult(self._server.version, self._failures, frozenset(self._stored))

    async def _reuse_or_remove_crds(self) -> None:
        left = self._server.crds
        self._client.stored.update(left)
        if encode(list(left.values())) != encode(self._unchanged_crds):
            for path in left:
                if not await self._client.remove(path):
                    raise Unavailable("an earlier CRD can't be removed")
        left.clear()

    async def _store_base_cluster(self) -> None:
        # Quotas come early, to count the objects. LimitRanges and policies come late, because a
        # current object may predate them, and violate them.
        await self._store(DEFINITIONS)
        await self._store([QUOTA])
        await self._wait_for_caches(self._kinds & {CRD, QUOTA})
        await self._store(self._ordinary_kinds)
        await self._store([LIMIT_RANGE])

    async def _enforce_definitions_and_limits(self) -> None:
        await self._apply(DEFINITIONS)
        await self._apply(LIMIT_KINDS)
        for manifest in self._manifests:
            await self._create_namespace(manifest)
        applied_kinds = self._kinds & {*DEFINITIONS, *LIMIT_KINDS}
        await self._wait_for_caches({NAMESPACE} | applied_kinds)

    async def _enforce_policies(self) -> None:
        """Apply the admission policies, after the objects that they read through `paramKind`."""
        versions = (value for step in self._steps for value in (step.before, step.after) if value)
        parameter_kinds = set(filter(None, map(read_parameter_kind, versions)))
        if parameter_kinds:
            # The server never refreshes its cache of a kind after the last policy for it is gone.
            self._server.is_reusable = False
            await self._apply(parameter_kinds & self._ordinary_kinds)

        await self._store(POLICY_AND_BINDING)
        await self._apply(POLICY_AND_BINDING)
        if self._kinds.issuperset(POLICY_AND_BINDING):  # a policy has no effect without a binding
            await self._wait_for_caches([POLICY])

    async def _store(self, kinds: Collection[GroupKind]) -> None:
        """Store the current versions. If that fails, the proposed one is tried as a creation."""
        for index, step in enumerate(self._steps):
            old = step.before
            if not old or read_group_kind(old) not in kinds:
                continue
            failure = await self._prepare_namespace(old)
            if failure:
                continue
            if is_accepted(await self._client.apply(old)):
                self._stored.add(index)
            else:
                await self._client.apply_client_side(old)  # tolerates unknown fields

    async def _apply(self, kinds: Collection[GroupKind]) -> None:
        for index, step in enumerate(self._steps):
            if step.after and read_group_kind(step.after) in kinds:
                await self._apply_step(index, step.after)

    async def _retry_services(self) -> None:
        """Retry refused Services, as a later one may have given up the node port that they need."""
        for index in sorted(self._failures):
            new = self._steps[index].after
            if new and read_group_kind(new) == SERVICE:
                await self._apply_step(index, new)

    async def _try_deletions(self) -> None:
        for index, step in enumerate(self._steps):
            old = step.before
            if not (old and step.is_deletion) or await self._client.find_missing_api(old):
                continue
            response = await self._client.try_deletion(old)
            if response is None:
                self._stored.discard(index)  # some kinds are accepted, but never stored
                continue
            self._stored.add(index)
            if not is_accepted(response):
                self._failures[index] = StepErrors(client_side=_read_body(response))

    async def _apply_step(self, index: int, value: KubeObject) -> None:
        """Apply a proposed version. The outcome replaces that of an earlier attempt."""
        self._failures.pop(index, None)
        failure = await self._prepare_namespace(value) or await self._apply_with_pod(value)
        if failure:
            self._failures[index] = failure

    async def _prepare_namespace(self, value: KubeObject) -> StepFailure | None:
        """Create the object's namespace. Return why the object can't be sent, or None."""
        if missing_api := await self._client.find_missing_api(value):
            return missing_api
        response = await self._create_namespace(value)
        if response is None or is_accepted(response):
            return None
        # An invalid name of the Namespace is a mistake in this object's `metadata.namespace`.
        error = _read_body(response).replace("metadata.name", "metadata.namespace")
        return StepErrors(server_side=error, client_side=error)

    async def _create_namespace(self, value: KubeObject) -> Response | None:
        """Create the object's namespace once. Return that response, or None if none was needed."""
        name = get_namespace(value)
        if not await self._client.is_namespaced(value):
            return None
        if not self._client.has_namespace(name) and name not in self._namespace_responses:
            namespace = make_object("v1", "Namespace", name)
            self._namespace_responses[name] = await self._client.apply(namespace)
        return self._namespace_responses.get(name)

    async def _apply_with_pod(self, value: KubeObject) -> StepErrors | None:
        """Apply an object and try its pod. Return the errors, or None if there are none."""
        server_side = warnings = pod_error = ""
        if read_hook_phases(value):  # another application may have run a hook of this name
            await self._client.remove_job(value)
        response = await self._client.apply(value)
        if not is_accepted(response):
            # The real deployment may use client-side apply, which is more lenient.
            fallback = await self._client.apply_client_side(value)
            warnings = fallback.headers.get("warning", "")
            server_side = _read_body(response)
            if not is_accepted(fallback):
                return StepErrors(
                    server_side=server_side, client_side=_read_body(fallback), warnings=warnings
                )

        # Pod Security, quotas and LimitRanges refuse the pods, and not their workload.
        if pod := make_pod(value):
            response = await self._client.create(pod, dry_run=True)
            if not is_accepted(response):
                pod_error = _read_body(response)

        if server_side or warnings or pod_error:
            return StepErrors(server_side=server_side, warnings=warnings, pod=pod_error)
        return None

    async def _wait_for_caches(self, kinds: Collection[GroupKind]) -> None:
        """Wait until admission has seen all changes of these kinds, or raise TimeoutError."""
        # Quotas and LimitRanges need two markers. While its cache is empty, admission reads them
        # directly from the storage, so the first marker may prove nothing about the cache.
        repeated_kinds = [kind for kind in kinds if kind in LIMIT_KINDS]
        for kind in (*kinds, *repeated_kinds):
            for polls in _MARKER_POLLS:
                if await self._wait_for_marker(kind, polls):
                    break
            else:
                raise TimeoutError

    async def _wait_for_marker(self, kind: GroupKind, polls: int) -> bool:
        """Write a new marker, and return whether admission sees it in time."""
        client = DryRunClient(self._server)  # a separate client, so `_remove_all` keeps markers
        marker = make_marker(kind, self._server.marker_name, next(self._server.numbers))
        for value in marker.objects:
            if await client.find_missing_api(value):
                return True  # an old server has no admission policies
            await client.apply(value)

        is_seen = False
        for _ in range(polls):
            response = await client.apply(marker.probe, dry_run=True)
            is_seen = marker.text in _read_body(response) + response.headers.get("warning", "")
            if is_seen:
                break
            await asyncio.sleep(POLL_SECONDS)

        if kind == STORAGE_CLASS:  # the marker is a default class, which real claims must not get
            class_path = next(reversed(client.stored))
            await client.remove(class_path)
        return is_seen

    async def _remove_all(self) -> None:
        # Policies go first, because they can deny the removal of other objects.
        for path, value in list(self._client.stored.items()):
            if read_group_kind(value) in POLICY_AND_BINDING:
                await self._client.remove(path)
        if not self._kinds.isdisjoint(POLICY_AND_BINDING):
            await self._wait_for_caches([POLICY])

        for path, value in reversed(list(self._client.stored.items())):
            if read_group_kind(value) != CRD and not await self._client.remove(path):
                self._server.is_reusable = False
        for path, crd in self._client.stored.items():
            # An edited one may hide objects in a version that it no longer serves.
            never_reused: KubeObject = crd | {"spec": {}}  # no stored CRD equals it
            self._server.crds[path] = crd if self._unchanged_crds else never_reused
        await self._wait_for_caches(self._kinds & {*LIMIT_KINDS})


def _list_unchanged_crds(steps: Sequence[DryRunStep]) -> list[KubeObject]:
    """Return the CRDs that a dry run stores, or none if it also applies or deletes one."""
    crds = [step for step in steps if read_group_kind(step.after or step.before or {}) == CRD]
    if any(step.after or step.is_deletion for step in crds):
        return []
    return [step.before for step in crds if step.before]


def _read_body(response: Response) -> str:
    return response.body.decode(errors="replace")
