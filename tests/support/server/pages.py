"""Read the pages of a plan."""

import re
from html import unescape

from httpx import AsyncClient

from foretell.frozen import replace
from tests.support.canary import assert_absent
from tests.support.server.api_harness import CANARY
from tests.support.server.fleet import PULL_REQUEST

NEXT_PUSH = replace(PULL_REQUEST, sha="b" * 40)


async def read_page(client: AsyncClient, path: str) -> str:
    """Return the text of a page on one line."""
    response = await client.get(path)
    assert response.status_code == 200, response.text
    assert_absent(CANARY, response.text)
    return " ".join(unescape(re.sub("<[^>]*>", "", response.text.replace("</td>", " "))).split())


async def find_target(client: AsyncClient, path: str, name: str) -> str:
    return re.findall(rf'group=([\w-]+)">{name}<', (await client.get(path)).text)[0]
