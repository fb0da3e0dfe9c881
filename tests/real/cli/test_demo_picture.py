"""The picture in the guide on installing is what `make demo` prints.

`FORETELL_WRITE_GOLDEN=1 pytest tests/real/cli/test_demo_picture.py` regenerates it.
"""

import os
import re
import subprocess
from collections.abc import Callable, Sequence
from io import StringIO
from pathlib import Path

from rich.console import Console
from rich.text import Text

from tests.support.paths import ROOT

PICTURE = ROOT / "docs" / "assets" / "demo.svg"
WINDOW_WIDTH, WINDOW_HEIGHT = 100, 30


def run_demo(helm: Path, tofu: Path, opa: Path, data_directory: str) -> list[Text]:
    """Return the colored lines that the demo prints."""
    process = subprocess.run(
        # `setup` would reinstall the environment of these tests.
        ["make", "--silent", "--old-file=setup", "demo"],
        cwd=ROOT,
        env={
            "FORETELL_VALIDATE_OBJECTS": "false",
            "PATH": f"{tofu.parent}:{os.environ['PATH']}",
            "FORETELL_HELM": str(helm),
            "FORETELL_OPA": str(opa),
            "FORETELL_DATA_DIR": data_directory,
            "FORETELL_CACHE_DIR": f"{data_directory}/cache",
            "TF_WORKSPACE": "of-another-project",
            "FORCE_COLOR": "1",
            "TERM": "xterm-256color",
            "COLUMNS": str(WINDOW_WIDTH),
        },
        capture_output=True,
        check=True,
        text=True,
    )
    return [Text.from_ansi(line) for line in process.stdout.splitlines()]


def select_verdict(lines: Sequence[Text]) -> list[Text]:
    """Return the lines from the first line of the verdict to its footer."""
    start = next(index for index, line in enumerate(lines) if " will fail on " in line.plain)
    end = next(index for index, line in enumerate(lines) if " compared with " in line.plain)
    return list(lines[start : end + 1])


def render_svg(lines: Sequence[Text]) -> str:
    width = max(line.cell_len for line in lines) + 1
    console = Console(record=True, width=width, file=StringIO(), force_terminal=True)
    for line in lines:
        console.print(line, soft_wrap=True)
    svg = console.export_svg(title="foretell", unique_id="demo")
    # An SVG image can't load fonts from other servers.
    return re.sub(r"<!--.*?-->\s*|@font-face \{.*?\}\s*", "", svg, flags=re.DOTALL) + "\n"


def test_the_demo_reports_the_clusters_and_the_stack_as_in_the_picture(
    real_tool: Callable[[str], Path], data_directory: str
) -> None:
    lines = run_demo(real_tool("helm4"), real_tool("tofu"), real_tool("opa"), data_directory)

    output = "\n".join(line.plain for line in lines)
    assert re.search(r"gets a new image: 1.8.2 → 1.9.0 +.*production", output)
    assert re.search(
        r"`terraform_data.database` changes `input` from `small` to\s.*\n?`large`", output
    )
    assert re.search("Denied .*on production by `two-replicas`", output)
    assert re.search(r"manifest +\+\d+ -\d+\n +values +\+\d+ -\d+", output)

    # The verdict has to be in the window when the demo ends.
    verdict = select_verdict(lines[-WINDOW_HEIGHT:])
    assert max(line.cell_len for line in verdict) <= WINDOW_WIDTH
    picture = render_svg([Text("$ make demo"), Text("…"), *verdict])
    if os.environ.get("FORETELL_WRITE_GOLDEN"):
        PICTURE.write_text(picture)
    assert picture == PICTURE.read_text()
