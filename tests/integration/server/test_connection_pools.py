"""The API and the worker of a server have their own database connections."""

from contextlib import AsyncExitStack
from pathlib import Path

import httpx
import pytest
from pydantic import SecretStr

from foretell.server.setup import open_backend, serve_api
from foretell.system.settings import Settings

WORKER_CONNECTIONS = 3
"""The size of the pool of a worker that runs one step at a time."""


@pytest.mark.slow
async def test_the_api_responds_while_the_worker_uses_all_its_connections(
    new_database: str, tmp_path: Path
) -> None:
    settings = Settings(
        database_url=SecretStr(new_database), data_dir=tmp_path, port=0, worker_concurrency=1
    )
    async with (
        open_backend(settings) as backend,
        serve_api(backend) as address,
        httpx.AsyncClient(base_url=address) as client,
        AsyncExitStack() as transactions,
    ):
        for number in range(WORKER_CONNECTIONS):
            tx = await transactions.enter_async_context(backend.store.begin())
            await tx.lock_pr_or_commit(str(number))
        assert (await client.get("/readyz")).status_code == 200
