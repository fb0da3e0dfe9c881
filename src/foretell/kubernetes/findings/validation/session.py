"""Perform a dry run: store the current objects, apply the proposed ones, and remove them."""

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import replace
from time import monotonic

from foretell.errors import ForetellError, Unavailable
from foretell.kubernetes.diff.identity import CRD, NAMESPACE, GroupKind, KubeObject, read_group_kind
from foretell.kubernetes.findings.validation.client import (
    POLL_SECONDS,
    DryRunClient,
    get_namespace,
    is_accepted,
)
from foretell.kubernetes.findings.validation.dry_run import (
    DEFINITIONS,
    LIMIT_RANGE,
    POD_GUARDS,
    POLICIES,
    POLICY,
    QUOTA,
    SERVICE,
    STORAGE_CLASS,
    DryRun,
    DryRunResult,
    DryRunStep,
    StepResult,
    read_parameter_kind,
)
from foretell.kubernetes.findings.validation.markers import make_marker, make_object
from foretell.kubernetes.findings.validation.stand_ins import make_pod
from foretell.model.digest import digest
from foretell.system.api_server import ApiServer, ApiServers, CannotStart
from foretell.system.http import Response
from foretell.text.exact_json import dumps

_TIMEOUT_SECONDS = 240
_MARKER_SECONDS = (2, 6, 18)
"""How long to wait for a marker, before the next one is written. A newer default class wins."""
_GUARDS = (*POD_GUARDS, *POLICIES)


async def perform_dry_run(servers: ApiServers, dry_run: DryRun) -> DryRunResult:
    """Return the result of a dry run, or of an equal one.

    Raises CannotStart, or Unavailable if two servers in a row fail during the dry run.
    """

    async def run_once() -> DryRunResult:
        async with servers.borrow(dry_run.kube_version) as server:
            try:
                async with asyncio.timeout(_TIMEOUT_SECONDS):
                    return await _Session(server, dry_run.steps).run()
            except TimeoutError as error:
                raise Unavailable("it didn't finish in time") from error
            except ForetellError as error:
                raise Unavailable("it stopped responding") from error

    async def run_twice() -> DryRunResult:
        try:
            return await run_once()
        except CannotStart:
            raise
        except Unavailable as crash:
            try:
                return await run_once()
            except CannotStart:
                raise crash from None

    content = dumps([[step.before, step.after, step.is_context] for step in dry_run.steps])
    key = digest("trial", dry_run.kube_version, content)
    return await servers.results.get_or_create(key, run_twice)


class _Session:
    """One dry run on a server that no one else uses."""

    def __init__(self, server: ApiServer, steps: Sequence[DryRunStep]) -> None:
        self._server, self._steps = server, steps
        self._client = DryRunClient(server)
        self._namespaces: dict[str, Response] = {}
        self._failures: dict[int, StepResult] = {}
        self._stored: set[int] = set()

    async def run(self) -> DryRunResult:
        """Return the result, and leave the server empty."""
        kinds = {read_group_kind(step.after or step.before or {}) for step in self._steps}
        others = kinds - {*DEFINITIONS, *_GUARDS}
        await self._store(DEFINITIONS)
        await self._store([QUOTA])  # to count the current objects
        await self._wait_for_caches(kinds & {CRD, QUOTA})
        await self._store(others)
        await self._store([LIMIT_RANGE])  # the current objects may be older than other guards
        await self._apply(DEFINITIONS)
        await self._apply(POD_GUARDS)
        for step in self._steps:
            await self._create_namespace(step.after or step.before or {})
        await self._wait_for_caches({NAMESPACE} | (kinds & {*DEFINITIONS, *POD_GUARDS}))
        sides = (side for step in self._steps for side in (step.before, step.after) if side)
        if parameter_kinds := set(filter(None, map(read_parameter_kind, sides))):
            # The server never refreshes its cache of a kind after the last policy for it is gone.
            self._server.is_reusable = False
            await self._apply(parameter_kinds & others)
        await self._store(POLICIES)
        await self._apply(POLICIES)
        await self._wait_for_caches({POLICY} if kinds.issuperset(POLICIES) else ())
        await self._apply(others)
        # A Service may need a port that a later one gives up. Deployers try again too.
        await self._apply([SERVICE], only=set(self._failures))
        if self._server.is_reusable:
            await self._remove_all(kinds)
        return DryRunResult(self._server.version, self._failures, frozenset(self._stored))

    async def _store(self, kinds: Collection[GroupKind]) -> None:
        """Store the current versions. One that is refused makes the proposed one a new object."""
        for index, value in enumerate(step.before for step in self._steps):
            if not value or read_group_kind(value) not in kinds or await self._prepare(value):
                continue
            if is_accepted(await self._client.apply(value)):
                self._stored.add(index)
            else:
                await self._client.apply_client_side(value)

    async def _apply(
        self, kinds: Collection[GroupKind], only: Collection[int] | None = None
    ) -> None:
        for index, step in enumerate(self._steps):
            is_due = not step.is_context and (only is None or index in only)
            if is_due and step.after and read_group_kind(step.after) in kinds:
                self._failures.pop(index, None)
                result = await self._prepare(step.after) or await self._validate(step.after)
                if result != StepResult():
                    self._failures[index] = result

    async def _prepare(self, value: KubeObject) -> StepResult | None:
        """Create the object's namespace. Return why the object can't be sent, or None."""
        if status := await self._client.find_missing_api(value):
            return StepResult(status)
        response = await self._create_namespace(value)
        if response is None or is_accepted(response):
            return None
        error = _read_body(response).replace("metadata.name", "metadata.namespace")
        return StepResult(server_side=error, client_side=error)

    async def _create_namespace(self, value: KubeObject) -> Response | None:
        name = get_namespace(value)
        if not await self._client.is_namespaced(value):
            return None
        if name not in self._namespaces and f"/api/v1/namespaces/{name}" not in self._client.stored:
            self._namespaces[name] = await self._client.apply(make_object("v1", "Namespace", name))
        return self._namespaces.get(name)

    async def _validate(self, value: KubeObject) -> StepResult:
        result = StepResult()
        if not is_accepted(response := await self._client.apply(value)):
            fallback = await self._client.apply_client_side(value)
            warnings = fallback.headers.get("warning", "")
            result = StepResult(server_side=_read_body(response), warnings=warnings)
            if not is_accepted(fallback):
                return replace(result, client_side=_read_body(fallback))
        pod = make_pod(value)
        if pod and not is_accepted(response := await self._client.create(pod, dry_run=True)):
            return replace(result, pod=_read_body(response))
        return result

    async def _wait_for_caches(self, kinds: Collection[GroupKind]) -> None:
        """Wait until admission has seen all changes of these kinds."""
        # While its cache is empty, admission reads the first quota or range from the storage.
        for kind in (*kinds, *(kind for kind in kinds if kind in POD_GUARDS)):
            for seconds in _MARKER_SECONDS:
                if await self._wait_for_marker(kind, seconds):
                    break
            else:
                raise TimeoutError

    async def _wait_for_marker(self, kind: GroupKind, seconds: float) -> bool:
        """Write a new marker, and return whether admission sees it in time."""
        client = DryRunClient(self._server)  # markers stay on the server
        marker = make_marker(kind, self._server.marker_name, next(self._server.numbers))
        for value in marker.objects:
            if await client.find_missing_api(value):
                return True  # an old server has no admission policies
            await client.apply(value)
        deadline = monotonic() + seconds
        while True:
            response = await client.apply(marker.probe, dry_run=True)
            is_seen = marker.text in _read_body(response) + response.headers.get("warning", "")
            if is_seen or monotonic() > deadline:
                break
            await asyncio.sleep(POLL_SECONDS)
        if kind == STORAGE_CLASS:
            await client.remove(next(reversed(client.stored)))
        return is_seen

    async def _remove_all(self, kinds: set[GroupKind]) -> None:
        """Remove the policies first, because they can deny the removal of other objects."""
        for path, value in list(self._client.stored.items()):
            if read_group_kind(value) in POLICIES:
                await self._client.remove(path)
        await self._wait_for_caches({POLICY} if kinds & {*POLICIES} else ())
        for path in reversed(list(self._client.stored)):
            self._server.is_reusable &= await self._client.remove(path)
        await self._wait_for_caches(kinds & {*POD_GUARDS})


def _read_body(response: Response) -> str:
    return response.body.decode(errors="replace")
