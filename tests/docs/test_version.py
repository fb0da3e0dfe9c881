"""pyproject.toml is the source of the version."""

import subprocess
import sys
import tomllib
from pathlib import Path

import yaml

from tests.support.paths import ROOT


def test_the_chart_has_the_version_of_the_package() -> None:
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    chart = yaml.safe_load((ROOT / "charts" / "foretell" / "Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"]) == (version, version), "run `make version`"


def test_a_tag_needs_its_version_and_its_section_of_the_changelog(tmp_path: Path) -> None:
    def release(tag: str, version: str) -> str:
        (tmp_path / "pyproject.toml").write_text(f'project.version = "{version}"')
        command = [sys.executable, str(ROOT / "tools/release_notes.py"), tag, "https://git"]
        process = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
        return f"failed: {process.stderr}" if process.returncode else process.stdout

    notes = "### Added\n\n- [a](%sdocs/a.md), [b](https://b)\n"
    sections = f"## [Unreleased]\n\n## [1.1.0] - 2027-01-01\n\n{notes % ''}\n## [1.0.0]\n\n- Old\n"
    (tmp_path / "CHANGELOG.md").write_text(f"# Changelog\n\n{sections}")
    assert release("v1.1.0", "1.1.0") == notes % "https://git/blob/v1.1.0/"
    assert release("v1.1.0", "1.2.0").startswith("failed: the tag is v1.1.0")
    assert release("v1.2.0", "1.2.0").startswith("failed: CHANGELOG.md has no entries")
