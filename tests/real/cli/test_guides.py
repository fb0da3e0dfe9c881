"""The tutorial and the guides show real output. `FORETELL_WRITE_GOLDEN=1` updates the pages."""

from pathlib import Path

import pytest

from tests.support.paths import ROOT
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


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_the_page_has_the_real_output(real_tool, tmp_path: Path, page: Path) -> None:
    follow_steps(page, Terminal(tmp_path, map(real_tool, TOOLS)))
