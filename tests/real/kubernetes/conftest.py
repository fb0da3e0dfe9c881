"""A remote chart, and agent tools that may download it."""

import threading
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path

import pytest

from foretell.engine.agent.interface import AgentTools
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools
from tests.support.helm.remote import (
    CANARY,
    CONFIG_MAP,
    PASSWORD,
    FakeRemote,
    kubeconfig,
    pack_chart,
)


@pytest.fixture
def remote() -> Iterator[FakeRemote]:
    remote = FakeRemote()
    thread = threading.Thread(target=remote.http.serve_forever, args=(0.05,), daemon=True)
    thread.start()
    yield remote
    remote.http.shutdown()
    remote.http.server_close()
    thread.join()


@pytest.fixture
def archive(tmp_path: Path) -> Path:
    return pack_chart(tmp_path, CONFIG_MAP % "{{ .Values.a }}")


@pytest.fixture(params=["helm4", "helm3"])
async def tools(
    request: pytest.FixtureRequest,
    real_tool: Callable[[str], Path],
    tmp_path: Path,
    remote: FakeRemote,
) -> AsyncIterator[AgentTools]:
    settings = make_settings(
        helm=real_tool(request.param),
        cache_dir=tmp_path / "cache",
        chart_roots=(tmp_path,),
        private_hosts=("127.0.0.1", "localhost"),
    )
    environ = {
        "KUBECONFIG_TEXT": kubeconfig(remote.url),
        "PASSWORD": PASSWORD,
        "REPOSITORY": remote.url.replace("://", f"://reader:{CANARY}@"),
        "REGISTRY": f"oci://reader:{CANARY}@localhost:{remote.http.server_port}/charts",
        "EXEC": kubeconfig(remote.url).replace(f"token: {CANARY}", "exec: {command: sh}"),
        "FILES": kubeconfig(remote.url).replace(f"token: {CANARY}", "tokenFile: /etc/hostname"),
    }
    async with agent_tools(settings, environ=environ) as tools:
        yield tools
