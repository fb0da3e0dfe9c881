"""The built docs site keeps the logo, and the references to files outside of `docs/`."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.support.paths import ROOT

WORKFLOW = {
    "GITHUB_SERVER_URL": "https://github.example",
    "GITHUB_REPOSITORY": "acme/foretell",
    "GITHUB_SHA": "4a6bd27",
}
ALL_PAGES = {"strict": True}
ONE_PAGE = {"exclude_docs": "*.md\n!/specification.md", "strict": False}
"""Links between pages are the same on a laptop, so one build checks them."""


@pytest.mark.parametrize(
    ("variables", "settings", "reference"),
    [
        ({}, ONE_PAGE, "<code>{path}</code>"),
        (WORKFLOW, ALL_PAGES, 'href="https://github.example/acme/foretell/blob/4a6bd27/{path}"'),
    ],
    ids=["laptop", "workflow"],
)
def test_the_site_has_the_logo_and_all_references(
    tmp_path: Path, variables: dict[str, str], settings: dict[str, object], reference: str
) -> None:
    env = {name: value for name, value in os.environ.items() if name not in WORKFLOW}
    # Without `--old-file`, make could reinstall the environment of these tests.
    install = ["make", "--old-file=.venv/.installed", ".venv/docs/.installed"]
    subprocess.run(["flock", "mkdocs.yml", *install], cwd=ROOT, check=True)
    build = [".venv/docs/bin/mkdocs", "build", "--config-file=-", f"--site-dir={tmp_path}"]
    config = json.dumps({"INHERIT": "mkdocs.yml", **settings})
    subprocess.run(build, cwd=ROOT, env=env | variables, input=config, text=True, check=True)
    page = (tmp_path / "specification/index.html").read_text().replace("<wbr>", "")

    paths = re.findall(r"\]\(\.\./([^)#]+)\)", (ROOT / "docs/specification.md").read_text())
    assert paths
    assert [path for path in paths if reference.format(path=path) not in page] == []

    logo = ROOT / "src/foretell/report/html/static/icon.svg"
    assert (tmp_path / "assets/logo.svg").read_text() == logo.read_text()
    assert '<link rel="icon" href="../assets/logo.svg">' in page
    assert '<img src="../assets/logo.svg"' in page
