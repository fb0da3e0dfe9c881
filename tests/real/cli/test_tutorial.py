"""Replay docs/tutorial.md. `FORETELL_WRITE_GOLDEN=1` updates the output on the page."""

import os
import re
import subprocess
import sys
from pathlib import Path

from tests.support.paths import ROOT

TUTORIAL = ROOT / "docs" / "tutorial.md"
STEP = re.compile(r"(?s)```sh\n(.*?)```\n(?:\n```text\n(.*?)```\n)?")
COMMIT_ID = re.compile(r"\b[0-9a-f]{7,40}\b")


def test_the_tutorial_has_the_real_output(real_tool, tmp_path: Path) -> None:
    tools = tmp_path / "bin"
    tools.mkdir()
    for tool in (
        *(real_tool("kustomize"), real_tool("opa")),
        *(real_tool("kube-apiserver"), real_tool("etcd")),
        Path(sys.executable).with_name("foretell"),
    ):
        (tools / tool.name).symlink_to(tool)
    (tmp_path / ".gitconfig").write_text("[user]\nuseConfigOnly = true\n")  # git can't guess one
    environment = {
        "PATH": f"{tools}:{os.environ['PATH']}",
        "HOME": str(tmp_path),
        "COLUMNS": "90",
        "FORETELL_DATA_DIR": str(tmp_path / "data"),
        "FORETELL_DOWNLOAD_TOOLS": "false",
    }
    exit_codes = []

    def replay(step: re.Match[str]) -> str:
        process = subprocess.run(
            ["sh", "-ec", step[1]],
            cwd=tmp_path / "shop" if exit_codes else tmp_path,
            env=environment,
            capture_output=True,
            text=True,
        )
        print(process.stderr)
        exit_codes.append(process.returncode)
        output = re.sub(r"(?m) +$", "", process.stdout)
        return f"```sh\n{step[1]}```\n" + (f"\n```text\n{output}```\n" if output else "")

    page = STEP.sub(replay, TUTORIAL.read_text())
    if os.environ.get("FORETELL_WRITE_GOLDEN"):
        TUTORIAL.write_text(page)
    assert COMMIT_ID.sub("…", page) == COMMIT_ID.sub("…", TUTORIAL.read_text())
    assert exit_codes == [0, 0, 3, 0, 3]
