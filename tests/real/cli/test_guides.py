"""The tutorial and the guides show real output. `FORETELL_WRITE_GOLDEN=1` updates the pages."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from anyio.from_thread import start_blocking_portal

from foretell.system.api_server import _BETA_OPTIONS, _serve
from tests.real.cli.lent_api_server import lend
from tests.support.paths import ROOT
from tests.support.server.installation import FORETELL
from tests.support.walkthrough import START_MARKER, Terminal, follow_steps

TOOLS = (
    *("helm4", "helmfile", "kustomize", "tofu", "terragrunt"),
    *("opa", "conftest", "kube-apiserver", "etcd", "kyverno"),
)
PAGES_WITH_SERVICES = ("argo-cd-server.md", "terraform-cloud.md")
"""These have their own tests, which start the service first."""
PAGES = [
    page
    for page in (ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md")))
    if START_MARKER in page.read_text() and page.name not in PAGES_WITH_SERVICES
]
PAGE_WITH_OWN_SERVER = "kustomize.md"
"""Its plan starts an API server, as a reader's does. The other pages share one."""


@pytest.fixture(scope="module")
def foretell(find_real_tool, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    start = _serve(find_real_tool("kube-apiserver"), find_real_tool("etcd"), _BETA_OPTIONS)
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(start) as server:
        yield lend(server, tmp_path_factory.mktemp("lent"))


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_the_page_has_the_real_output(
    real_tool, foretell: Path, tmp_path: Path, page: Path
) -> None:
    command = FORETELL if page.name == PAGE_WITH_OWN_SERVER else foretell
    follow_steps(page, Terminal(tmp_path, map(real_tool, TOOLS), command))
