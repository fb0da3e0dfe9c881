"""Watch the cluster, and reconcile the targets that each change affects.

A target is queued when it changes, when one of its Jobs or TerraformPlans changes, when its timer
fires, or when an object changes that its last reconcile subscribed to, such as a Secret with
variables.

Watches only trigger reconciles. Each reconcile reads from the API server, without a cache.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from typing import Final

import structlog

from foretell.errors import Conflict, ForetellError, NotFound
from foretell.operator.client.client import KubernetesClient, Object
from foretell.operator.decisions.names import CLUSTER, POOL, TargetRef
from foretell.operator.pods import RESULT_FINALIZER, TARGET_ANNOTATION, list_pods, release_pod
from foretell.operator.reconcile import reconcile
from foretell.operator.scope import CLUSTER_LABEL, MANAGED_LABEL, Scope, find_controller
from foretell.system.clock import Clock
from foretell.system.net.http import RetryPolicy
from foretell.text.nested import get_field

_TARGET_KINDS: Final = (CLUSTER, POOL)
_OWNED_KINDS: Final = ("TerraformPlan", "Job")
_INPUT_KINDS: Final = ("Cluster", "MachinePool", "Secret", "ConfigMap")
_WORKERS: Final = 8
_BACKOFF: Final = RetryPolicy(max_delay=timedelta(minutes=1))
_HEALTHY_WATCH_SECONDS: Final = 20

_log = structlog.get_logger()


class Manager:
    """Reconciles targets concurrently, with at most one reconcile per target.

    While it runs, `watch_errors` has the error of each kind that it can't watch.
    """

    watch_backoff = RetryPolicy(initial_delay=timedelta(seconds=1))

    def __init__(self, client: KubernetesClient, clock: Clock, runner_image: str) -> None:
        self.watch_errors: dict[str, str] = {}
        self._client = client
        self._clock = clock
        self._runner_image = runner_image

        # A target that needs a reconcile is in `_queue` exactly once, unless it's in `_running`.
        # In that case, its worker queues it when the current reconcile has ended.
        self._queue: asyncio.Queue[TargetRef] = asyncio.Queue()
        self._needs_reconcile: set[TargetRef] = set()
        self._running: set[TargetRef] = set()

        self._timers: dict[TargetRef, asyncio.TimerHandle] = {}
        self._failures: Counter[TargetRef] = Counter()
        # Maps an object's kind, namespace and name to the targets that depend on it.
        self._subscribers: defaultdict[tuple[str, str, str], set[TargetRef]] = defaultdict(set)

    async def run(self) -> None:
        """Run until canceled."""
        try:
            async with asyncio.TaskGroup() as group:
                for kind in (*_TARGET_KINDS, *_OWNED_KINDS, *_INPUT_KINDS, "Pod"):
                    group.create_task(self._watch(kind))
                for _ in range(_WORKERS):
                    group.create_task(self._run_worker())
        finally:
            for timer in self._timers.values():
                timer.cancel()
            self.watch_errors.clear()

    async def reconcile(self, target: TargetRef) -> timedelta | None:
        """Reconcile a target once. Return when to do it again, or None if it doesn't exist."""

        def subscribe(kind: str, name: str) -> None:
            self._subscribers[kind, target.namespace, name].add(target)

        if document := await self._client.get(*target):
            scope = Scope(
                self._client,
                target,
                document,
                now=self._clock.now(),
                subscribe=subscribe,
                runner_image=self._runner_image,
            )
            return await reconcile(scope)

        # The target is gone, so nothing else would remove our finalizer from its pods.
        for pod in await list_pods(self._client, target):
            await release_pod(self._client, pod)
        return None

    async def _watch(self, kind: str) -> None:
        """Watch a kind in all namespaces until canceled, and reconnect after errors."""
        on_change: Callable[[Object], None]
        if kind == "Pod":
            on_change = self._enqueue_target_of_deleted_pod
            labels = MANAGED_LABEL
        else:
            on_change = partial(self._enqueue_affected_targets, kind)
            labels = ""

        resource_version = ""  # without a version, a watch first reports all existing objects
        failures = 0

        def mark_healthy() -> None:
            nonlocal failures
            failures = 0
            self.watch_errors.pop(kind, None)

        while True:
            # A broken watch can deliver its initial events before it fails. So it counts as healthy
            # only after it has stayed open for a while, or has ended normally.
            timer = asyncio.get_running_loop().call_later(_HEALTHY_WATCH_SECONDS, mark_healthy)
            try:
                resource_version = await self._client.watch(
                    kind, resource_version, on_change, labels
                )
                mark_healthy()
            except (ForetellError, ValueError) as error:
                resource_version = ""
                failures += 1
                # Don't warn about the first failure in a row, which is often HTTP 429. Don't warn
                # about NotFound for a kind such as MachinePool: Cluster API may not be installed.
                if failures > 1 and not (isinstance(error, NotFound) and kind in _INPUT_KINDS):
                    _log.warning("watch.failed", kind=kind, error=str(error))
                    self.watch_errors[kind] = str(error)
            finally:
                timer.cancel()
            await asyncio.sleep(self.watch_backoff.compute_delay(failures))

    def _enqueue_target_of_deleted_pod(self, metadata: Object) -> None:
        """Enqueue the target of a deleted pod that our finalizer keeps, so that it's released."""
        kind, _, name = (get_field(metadata, "annotations", TARGET_ANNOTATION) or "").partition("/")
        has_finalizer = RESULT_FINALIZER in metadata.get("finalizers", ())
        is_kept = "deletionTimestamp" in metadata and has_finalizer
        if is_kept and kind in _TARGET_KINDS and name:
            self._enqueue(TargetRef(kind, metadata["namespace"], name))

    def _enqueue_affected_targets(self, kind: str, metadata: Object) -> None:
        """Enqueue the changed object if it's a target, and the targets that own or depend on it."""
        namespace = metadata["namespace"]
        name = metadata["name"]
        # It's safe to remove the subscriptions: each reconcile subscribes again.
        targets = self._subscribers.pop((kind, namespace, name), set())
        if kind in _TARGET_KINDS:
            targets.add(TargetRef(kind, namespace, name))

        # Machine pools need the exports of their TerraformCluster. They subscribe to the Cluster,
        # so look up the Cluster's subscribers.
        if kind == CLUSTER:
            cluster = metadata.get("labels", {}).get(CLUSTER_LABEL)
            targets |= self._subscribers.pop(("Cluster", namespace, cluster), set())

        owner = find_controller(metadata) if kind in _OWNED_KINDS else None
        if owner and owner["kind"] in _TARGET_KINDS:
            targets.add(TargetRef(owner["kind"], namespace, owner["name"]))

        for target in targets:
            self._enqueue(target)

    def _enqueue(self, target: TargetRef) -> None:
        if timer := self._timers.pop(target, None):
            timer.cancel()
        if target not in self._needs_reconcile and target not in self._running:
            self._queue.put_nowait(target)
        self._needs_reconcile.add(target)

    async def _run_worker(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            target = await self._queue.get()
            self._needs_reconcile.remove(target)
            self._running.add(target)
            with structlog.contextvars.bound_contextvars(target="/".join(target)):
                delay = await self._try_reconcile(target)
            self._running.remove(target)
            if target in self._needs_reconcile:
                self._queue.put_nowait(target)
            elif delay is not None:
                self._timers[target] = loop.call_later(delay.total_seconds(), self._enqueue, target)

    async def _try_reconcile(self, target: TargetRef) -> timedelta | None:
        """Reconcile, and return the requeue delay. On an error, log it and back off."""
        try:
            delay = await self.reconcile(target)
        except Conflict as error:
            _log.info("reconcile.conflict", error=error.message)
        except ForetellError as error:
            _log.warning("reconcile.failed", error=error.message)
        except Exception:  # one broken target must not stop the others
            _log.exception("reconcile.crashed")
        else:
            del self._failures[target]
            return delay
        self._failures[target] += 1
        return timedelta(seconds=_BACKOFF.compute_delay(self._failures[target]))
