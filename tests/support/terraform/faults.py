"""Install a fake `terraform` executable that fails on demand."""

import sys
from pathlib import Path

SECRET = "S3cr3t-Value-42"
KEY = "k" * 32
FAKE = Path(__file__).with_name("fake_terraform.py")


def write_fake(directory: Path) -> Path:
    """Write the tool to a directory of its own."""
    directory.mkdir()
    path = directory / "terraform"
    path.write_text(f"#!{sys.executable} -S\n{FAKE.read_text()}")
    path.chmod(0o755)
    return path
