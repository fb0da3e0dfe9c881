"""A "Reviewed" mark covers only what its group had, in its pull request."""

import re
from typing import Any

import psycopg
import pytest
from httpx import AsyncClient

from foretell.frozen import replace
from foretell.inventory.identity import make_workspace_id
from foretell.kubernetes.diff import compare, make_kind_result
from foretell.model.digest import Key
from foretell.model.results.result import Kind, KindResult
from tests.support.server.fleet import CLUSTERS, PULL_REQUEST, Fleet
from tests.support.server.pages import NEXT_PUSH

pytestmark = pytest.mark.slow

RELEASED_DIGEST = "review2:e0e17cbd1807bc7bc6792fbf68dde742936ed43c6b79c621c71168c634407773"
"""The row that the first release stores for a mark on `sandbox/flags`."""
FLAGS = """\
apiVersion: v1
kind: ConfigMap
metadata: {{name: flags, namespace: {}}}
data: {{checkout: "{}"}}
"""


def render_flags(changed_namespace: str) -> tuple[KindResult, ...]:
    namespaces = ("payments", "sandbox")
    old = "---\n".join(FLAGS.format(name, False) for name in namespaces)
    new = "---\n".join(FLAGS.format(name, name == changed_namespace) for name in namespaces)
    return (make_kind_result(Kind("manifest"), compare(old, new), Key(b"k" * 32)),)


async def plan_flags(fleet: Fleet, namespaces: dict[str, str], **request: Any) -> str:
    """Plan a change of the ConfigMap `flags` in one namespace of each of these clusters."""
    fleet.render = render_flags
    await fleet.put_clusters(dict.fromkeys(CLUSTERS, "unchanged") | namespaces)
    return await fleet.plan(**request)


async def find_checkbox(client: AsyncClient, path: str) -> str:
    page = await client.get(f"{path}?view=groups")
    (checkbox,) = re.findall("<input[^>]* data-review=[^>]*>", page.text)
    return checkbox


async def is_marked(client: AsyncClient, path: str) -> bool:
    return (await find_checkbox(client, path)).endswith(" checked>")


async def mark(client: AsyncClient, path: str, *, reviewed: str = "true") -> None:
    (digest,) = re.findall('data-review="(.*?)"', await find_checkbox(client, path))
    response = await client.post(f"{path}/reviews", data={"digest": digest, "reviewed": reviewed})
    assert response.status_code == 204


async def test_a_mark_covers_only_its_targets_and_namespaces(fleet: Fleet) -> None:
    client = await fleet.sign_in()
    seen = {"stage-01": "sandbox", "stage-02": "sandbox"}
    await mark(client, await plan_flags(fleet, seen, github=PULL_REQUEST))

    for namespaces, expected in (
        (seen, True),
        ({"stage-01": "sandbox"}, True),
        (seen | {"stage-02": "payments"}, False),
        (seen | {"eu-west-01": "sandbox"}, False),
    ):
        pushed = await plan_flags(fleet, namespaces, github=NEXT_PUSH)
        assert await is_marked(client, pushed) is expected, namespaces


async def test_a_mark_stays_in_its_pull_request(fleet: Fleet) -> None:
    client, seen = await fleet.sign_in(), {"stage-01": "sandbox"}
    path = await plan_flags(fleet, seen, github=PULL_REQUEST)
    await mark(client, path)

    for ref in (replace(PULL_REQUEST, pr_number=483), replace(PULL_REQUEST, repo="other"), None):
        assert not await is_marked(client, await plan_flags(fleet, seen, github=ref))
    assert await is_marked(client, path)

    await mark(client, path, reviewed="false")
    assert not await is_marked(client, path)


async def test_without_a_pull_request_only_retries_keep_a_mark(fleet: Fleet) -> None:
    client, seen = await fleet.sign_in(), {"stage-01": "sandbox", "stage-02": "expired"}
    path = await plan_flags(fleet, seen)
    await mark(client, path)

    for _ in range(2):
        path = await plan_flags(fleet, seen, retry_of=path.rpartition("/")[2])
        assert await is_marked(client, path)
    assert not await is_marked(client, await plan_flags(fleet, seen))


async def test_a_released_mark_covers_no_later_plan(fleet: Fleet) -> None:
    client = await fleet.sign_in()
    path = await plan_flags(fleet, {"stage-01": "sandbox"}, github=PULL_REQUEST)
    async with await psycopg.AsyncConnection.connect(fleet.api.dsn) as connection:
        await connection.execute(
            "INSERT INTO reviewed_edit (deployment_id, person, digest) VALUES (%s, 'admin', %s)",
            [make_workspace_id("storefront"), RELEASED_DIGEST],
        )

    pushed = await plan_flags(fleet, {"stage-01": "payments"}, github=NEXT_PUSH)
    assert await is_marked(client, path)
    assert not await is_marked(client, pushed)

    await mark(client, path, reviewed="false")
    assert not await is_marked(client, path)
