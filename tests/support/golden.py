"""Compare output with golden files."""

import os
from pathlib import Path

WRITE_VARIABLE = "FORETELL_WRITE_GOLDEN"


def assert_golden(path: Path, text: str) -> None:
    if os.environ.get(WRITE_VARIABLE):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8", newline="")
    assert path.is_file(), f"{path} is missing: run with {WRITE_VARIABLE}=1 and review the file"
    assert path.read_bytes().decode() == text
