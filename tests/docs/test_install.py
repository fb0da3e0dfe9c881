"""The install guide's commands select the Python that all dependencies support."""

import re

from tests.support.paths import ROOT


def test_each_command_selects_the_python_of_the_project() -> None:
    # Unlike `uv run`, these installers don't read `.python-version`.
    option = f"--python {(ROOT / '.python-version').read_text().strip()} "
    page = (ROOT / "docs/guides/install.md").read_text()
    commands = re.findall(r"(?:uv tool|pipx) install .*", page)

    assert commands
    assert [command for command in commands if option not in command] == []
