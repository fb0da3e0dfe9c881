"""The guide for an Argo CD server shows real output."""

from collections.abc import Callable
from pathlib import Path

from tests.support.argocd.server import ArgoCd
from tests.support.paths import ROOT
from tests.support.walkthrough import Terminal, follow_steps


def test_the_page_has_the_real_output(
    argo_cd: ArgoCd, real_tool: Callable[[str], Path], tmp_path: Path
) -> None:
    terminal = Terminal(tmp_path, [real_tool("argocd")])
    host = argo_cd.address.removeprefix("http://")
    terminal.run(f"""
        git init -q --bare -b main ~/origin.git
        export REPOSITORY_URL=file://$HOME/origin.git
        export ARGOCD_URL={argo_cd.address} PLAN_TOKEN={argo_cd.tokens["foretell"]}

        # These stand in for `argocd login`.
        export ARGOCD_SERVER={host} ARGOCD_OPTS=--plaintext
        export ARGOCD_AUTH_TOKEN={argo_cd.tokens["developer"]}
    """)

    try:
        follow_steps(ROOT / "docs/guides/argo-cd-server.md", terminal)
    finally:
        argo_cd.delete_applications()
