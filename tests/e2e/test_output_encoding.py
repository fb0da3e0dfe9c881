"""The output is whole, whichever encoding the locale has."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.everyday.lists import write_manifest
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("output", ["table", "json", "markdown"])
def test_the_output_is_utf8(tmp_path: Path, output: str) -> None:
    for name, city in (("old.yaml", "Köln"), ("new.yaml", "東京")):
        manifest = write_manifest("v1", "ConfigMap", "web", data={"city": city})
        (tmp_path / name).write_text(manifest)

    foretell = Path(sys.executable).with_name("foretell")
    completed = subprocess.run(
        [foretell, "diff", "old.yaml", "new.yaml", "--no-validate", "-o", output],
        cwd=tmp_path,
        env=os.environ | {"PYTHONIOENCODING": "cp1252"},
        capture_output=True,
        timeout=TIMEOUT,
        check=True,
    )
    assert "Köln" in completed.stdout.decode()
    assert "東京" in completed.stdout.decode()
