"""Leader election and certificate rotation with several replicas of the operator."""

import asyncio
import base64
import ssl
from datetime import timedelta

import pytest
import yaml

from foretell.errors import NotFound
from foretell.operator.certificate import NAME, Certificate
from foretell.operator.election import LEASE, LEASE_DURATION, Election
from foretell.operator.setup import make_webhook_app
from foretell.system.clock import SystemClock
from foretell.system.net.http_server import serve_app
from foretell.testing.clock import ManualClock
from tests.support.operator.admission_cases import plan
from tests.support.operator.cluster import SYSTEM
from tests.support.waiting import TIMEOUT

KIND = "ValidatingWebhookConfiguration"
WEBHOOKS = f"/apis/admissionregistration.k8s.io/v1/{KIND.lower()}s"


async def test_a_candidate_takes_over_only_after_the_lease_expired(cluster, manager_client):
    namespace, clock = cluster.create_namespace().name, ManualClock()
    first, second = (Election(manager_client, clock, namespace, name) for name in "ab")
    for _ in range(2):
        assert (await first.try_acquire(), await second.try_acquire()) == (True, False)
        clock.advance(LEASE_DURATION)
    assert (await second.try_acquire(), await first.try_acquire()) == (True, False)


async def test_a_leader_stops_without_the_lease_and_releases_it_at_the_end(cluster, manager_client):
    namespace, changes = cluster.create_namespace(), asyncio.Queue[str]()
    election = Election(manager_client, ManualClock(), namespace.name, "a")
    election.renew_deadline_seconds, election.retry_seconds = 2, 0.2

    async def lead() -> None:
        changes.put_nowait("started")
        try:
            await asyncio.Event().wait()
        finally:
            changes.put_nowait("stopped")

    async with asyncio.timeout(TIMEOUT), asyncio.TaskGroup() as group:
        task = group.create_task(election.run(lead))
        assert await changes.get() == "started"
        namespace.patch("Lease", LEASE, spec={"holderIdentity": "b"})
        assert await changes.get() == "stopped"
        namespace.delete("Lease", LEASE)
        assert await changes.get() == "started"
        task.cancel()
    assert "holderIdentity" not in namespace.get("Lease", LEASE)["spec"]


async def test_a_new_certificate_is_trusted_before_it_is_served(cluster, manager_client, request):
    namespace, clock = cluster.create_namespace(), ManualClock(SystemClock().now() - timedelta(61))
    first, second = (Certificate(manager_client, clock, namespace.name) for _ in range(2))
    with pytest.raises(NotFound, match="install the chart"):
        await first.refresh()
    manifests = yaml.safe_load_all(
        cluster.shell(f"helm get manifest foretell-operator -n {SYSTEM}")
    )
    [body] = [item for item in manifests if item and item["kind"] == KIND]
    selector = {"matchLabels": {"kubernetes.io/metadata.name": namespace.name}}
    body["webhooks"][0]["namespaceSelector"] = selector
    cluster.api.request_json("POST", WEBHOOKS, json=body)
    request.addfinalizer(lambda: cluster.api.request_json("DELETE", f"{WEBHOOKS}/{NAME}"))

    async def refresh_and_connect(url: str) -> str:
        await asyncio.gather(first.refresh(), second.refresh())
        [webhook] = cluster.api.request_json("GET", f"{WEBHOOKS}/{NAME}")["webhooks"]
        trust = ssl.create_default_context(
            cadata=base64.b64decode(webhook["clientConfig"]["caBundle"]).decode()
        )
        _, writer = await asyncio.open_connection(
            "127.0.0.1", url.rpartition(":")[2], ssl=trust, server_hostname=f"{NAME}.{SYSTEM}.svc"
        )
        serial = writer.get_extra_info("peercert")["serialNumber"]
        writer.close()
        await writer.wait_closed()
        return serial

    async with serve_app(make_webhook_app(""), "127.0.0.1", 0, first.tls) as url:
        old = await refresh_and_connect(url)
        clock.advance(timedelta(61))
        assert await refresh_and_connect(url) == old
        assert await refresh_and_connect(url) != old

    # Nothing serves the webhook here, so it's down.
    with pytest.raises(AssertionError, match="failed calling webhook"):
        namespace.create("TerraformPlan", "demo", spec=plan()["spec"])
