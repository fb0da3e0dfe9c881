"""`foretell serve --demo` prints a link that signs in once and opens the example's plan."""

from collections.abc import Callable
from pathlib import Path

from tests.support.server.installation import open_installation


def test_the_link_opens_the_plan(real_tool: Callable[[str], Path], cache_with_opa: Path) -> None:
    helm = str(real_tool("helm4"))
    with open_installation() as installation:
        server = installation.serve(
            "--demo", FORETELL_HELM=helm, FORETELL_CACHE_DIR=str(cache_with_opa)
        )
        assert server.process.stdout
        link = next(line.strip() for line in server.process.stdout if "/login?code=" in line)
        with server.client("") as browser, server.client("") as other:
            path = browser.get(link).headers["location"]
            assert browser.get(f"{path}/events").text.endswith("event: end\n\n")
            assert "two-replicas" in browser.get(path).text
            assert other.get(link).status_code == 403
        assert link.partition("code=")[2].partition("&")[0] not in server.log.read_text()
