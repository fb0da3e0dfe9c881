"""Compare output with snapshots in `tests/golden`. `make snapshots` updates them."""

import os
from pathlib import Path

from tests.support.paths import ROOT

GOLDEN = ROOT / "tests" / "golden"


def assert_golden(path: Path, text: str) -> None:
    """Fail unless the file contains `text`. With FORETELL_WRITE_GOLDEN set, write it first."""
    if os.environ.get("FORETELL_WRITE_GOLDEN"):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8", newline="")

    assert path.is_file(), f"{path} is missing: run `make snapshots`, and review the file"
    assert text == path.read_bytes().decode(), "if this change is intended, run `make snapshots`"
