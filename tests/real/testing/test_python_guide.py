"""The test in docs/guides/write-an-agent.md works as printed, with the real kustomize."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from tests.support.git import write_files
from tests.support.server.live_server import read_code_block

PAGE = "guides/write-an-agent.md"


def test_the_example_agent_passes_its_contract(
    tmp_path: Path, real_tool: Callable[[str], Path]
) -> None:
    files = {
        "my_package/agent.py": read_code_block(PAGE, "class OverlayAgent"),
        "test_overlay.py": read_code_block(PAGE, "class TestOverlay"),
    }
    write_files(tmp_path, files)
    search_path = Path(sys.executable).parent, real_tool("kustomize").parent, os.environ["PATH"]

    process = subprocess.run(
        read_code_block(PAGE, "python -m pytest").split(),
        cwd=tmp_path,
        env=os.environ | {"PATH": os.pathsep.join(map(str, search_path))},
        capture_output=True,
        text=True,
        check=False,
    )

    assert process.returncode == 0, process.stdout
    assert "10 passed" in process.stdout
